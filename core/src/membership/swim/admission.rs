//! The local view: which members the application sees, and which changes it is notified of (rule B5).
//!
//! The view is a filter over the table. A member that is vetoed or not yet admitted is still stored and
//! gossiped, so that the fingerprints of all nodes agree.

use alloc::vec::Vec;

use super::rules::{self, Visibility};
use super::table::Entry;
use super::{Members, Timer};
use crate::api::boot::Phase;
use crate::api::command::{Admission, Answer};
use crate::api::config::AdmissionPolicy;
use crate::api::error::Rejected;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId};
use crate::transport::context::{Ctx, Signal};

impl Members {
    /// Notifies the application and the other subsystems of a member's change from the state `before`.
    pub(super) fn announce(&mut self, id: NodeId, before: MemberState, cx: &mut Ctx<'_>) {
        self.signal_roster_difference(id, cx);
        self.signal_register_use(id, cx);
        self.report_change(id, before, cx);
        if self.table.get(id).is_some_and(|entry| entry.shown_state().is_live()) {
            self.failure_reports.remove(&id);
        }
    }

    fn report_change(&mut self, id: NodeId, before: MemberState, cx: &mut Ctx<'_>) {
        if id == self.local.id {
            return;
        }
        let Some(entry) = self.table.get(id) else { return };

        if entry.state() == MemberState::Left && before != MemberState::Left {
            cx.signals.push(Signal::MemberLeft(id));
        }
        if before == MemberState::Down && entry.is_live() {
            cx.signals.push(Signal::MemberBack);
        }
        if before.is_live() && !entry.is_live() {
            self.sync.forget(id);
            cx.signals.push(Signal::MemberGone(id));
        }

        if self.apply_flap_damping(id, before, cx) {
            return;
        }

        let Some(entry) = self.table.get(id).filter(|entry| entry.is_shown()) else { return };
        let visibility = entry.visibility();
        let changes = rules::changes(before, entry.state(), visibility);
        if changes.first() == Some(&MemberChange::Up) {
            if visibility == Visibility::New
                && (self.apply_roster_filter(id, cx) || self.request_admission(id, cx))
            {
                return;
            }
            self.table.set_visibility(id, Visibility::Announced);
            cx.signals.push(Signal::MemberShown(id));
        }

        for change in changes {
            self.notify(id, *change, cx);
        }
    }

    /// Requests admission of a new member if the policy requires it, and hides the member until the
    /// application decides. Returns whether a request was made.
    fn request_admission(&mut self, id: NodeId, cx: &mut Ctx<'_>) -> bool {
        let AdmissionPolicy::Ask(within) = cx.config.membership.admission else { return false };
        self.table.set_visibility(id, Visibility::Hidden);
        cx.out.notify(Notice::AdmissionAsked { id });
        self.deadlines.arm(Timer::Admit(id), cx.now + within, cx.now);
        true
    }

    /// Cancels the pending admission requests when the node stops. They are repeated at the next start.
    pub(super) fn cancel_admission_requests(&mut self) {
        for timer in self.deadlines.keys() {
            if let Timer::Admit(id) = timer {
                self.table.set_visibility(id, Visibility::New);
            }
        }
    }

    /// Resumes the work that was pending when the node stopped: announcing new members to the application,
    /// requesting their admission, and flap damping (rule B12).
    pub(super) fn announce_new_members(&mut self, cx: &mut Ctx<'_>) {
        let is_new = |entry: &Entry<'_>| {
            let is_unannounced = matches!(entry.visibility(), Visibility::New | Visibility::Admitted);
            entry.is_on_probation() || is_unannounced
        };
        let new: Vec<_> =
            self.table.live_entries().filter(is_new).map(|entry| (entry.id(), entry.state())).collect();
        for (id, state) in new {
            self.announce(id, state, cx);
        }
    }

    /// Notifies the application of one change to an announced member. If several changes are reported
    /// together, each notice shows the state after its own change.
    pub(super) fn notify(&self, id: NodeId, change: MemberChange, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| entry.is_shown()) else { return };
        if matches!(
            change,
            MemberChange::Up | MemberChange::Down | MemberChange::Left | MemberChange::Restarted
        ) {
            cx.signals.push(Signal::LivenessShown(id));
        }

        if entry.visibility() == Visibility::Announced
            && let Some(record) = entry.parts()
        {
            // A member with a bad link is reported as Down, although its entry is live.
            let state = if change == MemberChange::Up {
                MemberState::Alive
            } else if change == MemberChange::Down {
                MemberState::Down
            } else {
                entry.state()
            };
            cx.out.notify_member(change, &record, entry.incarnation(), state);
        }
    }

    /// Applies the application's admission decision. A veto is possible at any time, and a later acceptance
    /// lifts it.
    pub(crate) fn admit(
        &mut self,
        id: NodeId,
        admission: Admission,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        self.ensure_started()?;
        if id == self.local.id {
            return Err(Rejected::Oneself);
        }
        if self.table.get(id).is_none() {
            return Err(Rejected::UnknownMember(id));
        }
        self.ensure_listed(id, admission)?;

        match admission {
            Admission::Accept => self.accept(id, cx),
            Admission::Veto => self.hide(id, cx),
        }
        Ok(Answer::Done)
    }

    /// Hides a member that the application has vetoed, or that a closed roster does not list.
    pub(super) fn hide(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        if self.table.get(id).is_some_and(Entry::is_on_probation) {
            self.end_probation(id, Visibility::Announced);
        }

        let Some(entry) = self.table.get(id) else { return };
        let change = if entry.is_live() { MemberChange::Left } else { MemberChange::Forgotten };
        self.notify(id, change, cx);

        self.deadlines.cancel(Timer::Admit(id));
        cx.signals.push(Signal::MemberGone(id));
        self.table.set_visibility(id, Visibility::Hidden);
    }

    /// Shows a hidden or flap-damped member, after the application has admitted it or a timeout has expired.
    pub(crate) fn accept(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        self.deadlines.cancel(Timer::Admit(id));
        let is_damped = |entry: &Entry<'_>| entry.is_on_probation() && !self.has_bad_link(id);
        let hidden = |entry: &Entry<'_>| entry.visibility() == Visibility::Hidden || is_damped(entry);
        if let Some(state) = self.table.get(id).filter(hidden).map(Entry::state) {
            self.end_probation(id, Visibility::Admitted);
            // A node that is waiting for its id announces members only after it has claimed the id.
            if self.phase == Phase::Running {
                self.announce(id, state, cx);
            }
        }
    }
}
