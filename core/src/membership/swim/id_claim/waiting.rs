//! Decides when this node's id is free (rule A2a). This logic is independent of the wire format, the table
//! and the clock.
//!
//! A starting process publishes nothing until it knows that no other process uses its id. It polls its join
//! targets, and each response ([`NameState`]) reports what that member knows about the id.

use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;
use smallvec::SmallVec;

use crate::api::config::MembershipConfig;
use crate::base::id::{Incarnation, MemberState};
use crate::base::time::Time;
use crate::membership::swim::rules::Claim;
use crate::wire::{Holder, NameState};

/// If the id's holder is marked Down, the id counts as free after this many unanswered challenges.
const CHALLENGE_ATTEMPTS: u8 = 2;

/// A process that waits for its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Waiting {
    since: Time,
    /// When the join targets are polled next.
    next_poll: Time,
    /// The newest report about the id's holder.
    holder: Option<Holder>,
    /// The best (lowest) seniority that peers have reported for a process with this id, or `u64::MAX` if
    /// there is none.
    seniority: u64,
    /// The time of the last report about the holder.
    last_report: Time,
    /// The join targets that have reported the id as unknown.
    reported_unknown: SmallVec<SocketAddr, 4>,
    /// The join targets that have reported that they have not joined a cluster yet.
    not_joined: SmallVec<SocketAddr, 4>,
    /// Whether the application has been notified that the id is in use.
    is_notified: bool,
    challenge: Option<HolderChallenge>,
}

/// A challenge that tests whether a holder that is marked Down is still running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct HolderChallenge {
    nonce: u64,
    sent: u8,
    due: Time,
    answered: bool,
}

/// The inputs of a process that is waiting to claim its id.
#[derive(Clone, Copy, Debug)]
pub(in crate::membership::swim) struct WaitContext<'a> {
    /// This process's configured address and its observed address.
    pub(in crate::membership::swim) local: &'a [SocketAddr],
    /// The current join targets, excluding the local address and multicast groups.
    pub(in crate::membership::swim) join_targets: &'a [SocketAddr],
    /// Whether a multicast group is polled too, so that the number of responders is unknown.
    pub(in crate::membership::swim) polls_multicast: bool,
    /// Whether the first lookup of seed names is in progress, so that `join_targets` is incomplete (rule
    /// D16).
    pub(in crate::membership::swim) is_resolving: bool,
    /// The boot number of this process.
    pub(in crate::membership::swim) boot: u64,
    pub(in crate::membership::swim) settings: &'a MembershipConfig,
}

/// The next step of a waiting process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership::swim) enum Next {
    /// Wait until this time.
    Sleep(Time),
    /// Poll all join targets.
    Poll,
    /// Challenge the holder.
    Ask { to: SocketAddr, nonce: u64 },
    /// Notify the application that the id is in use.
    NotifyInUse(Holder),
    /// Claim the id, which is free.
    ClaimId,
    /// Stop, because the wait has timed out.
    GiveUp(Holder),
}

impl Waiting {
    pub(in crate::membership::swim) fn new(now: Time) -> Self {
        Self {
            since: now,
            next_poll: now,
            holder: None,
            seniority: u64::MAX,
            last_report: now,
            reported_unknown: SmallVec::new(),
            not_joined: SmallVec::new(),
            is_notified: false,
            challenge: None,
        }
    }

    /// The process that has the id, or had it last.
    pub(in crate::membership::swim) const fn holder(&self) -> Option<Holder> {
        self.holder
    }

    /// Returns the highest incarnation reported for the id.
    pub(in crate::membership::swim) fn reported(&self) -> Option<Incarnation> {
        self.holder.map(|holder| holder.incarnation)
    }

    /// Returns the seniority with which this process claims the id, if any was reported.
    ///
    /// A successor outranks all its predecessors. But if the last report showed a live holder elsewhere, only
    /// this process has lost contact, and it must not stop that holder when the contact returns.
    pub(in crate::membership::swim) fn seniority(&self) -> Option<u64> {
        // A live holder is challenged only after the reports about it have stopped.
        let may_serve = |holder: &Holder| holder.state.is_live() && self.challenge.is_some();
        match self.holder.filter(may_serve) {
            Some(holder) => holder.seniority.checked_add(1),
            None => (self.seniority != u64::MAX).then(|| self.seniority.saturating_sub(1)),
        }
    }

    /// Handles a join target's response.
    pub(in crate::membership::swim) fn on_answer(&mut self, from: SocketAddr, name: NameState, now: Time) {
        match name {
            NameState::NotJoined if !self.not_joined.contains(&from) => self.not_joined.push(from),
            NameState::Unknown if !self.reported_unknown.contains(&from) => self.reported_unknown.push(from),
            NameState::NotJoined | NameState::Unknown => {}
            NameState::Held(holder) => {
                self.seniority = self.seniority.min(holder.seniority);

                let claim = |holder: Holder| Claim::new(holder.incarnation, holder.state);
                let newest = self.holder.is_none_or(|stored| claim(stored) <= claim(holder));

                // A holder can fail before its last record has spread. The members that miss that record report an
                // older one as Down, which is no sign of life.
                if newest || holder.state.is_live() {
                    self.last_report = now;
                }
                // A join target that lacks the holder's record reports no address. Such a report must not
                // replace a complete report of the same state and incarnation.
                let complete = self.holder.is_none_or(|stored| {
                    claim(stored) != claim(holder) || stored.boot == 0 || holder.boot != 0
                });
                if newest && complete {
                    if self.holder.is_some_and(|stored| claim(stored) != claim(holder)) {
                        self.challenge = None;
                    }
                    self.holder = Some(holder);
                }
            }
        }
    }

    /// Records a response from the holder itself, which proves that it is running. Returns false if the
    /// response matches no open request.
    pub(in crate::membership::swim) fn on_claim(&mut self, nonce: u64) -> bool {
        let Some(challenge) = self.challenge.as_mut().filter(|challenge| challenge.nonce == nonce) else {
            return false;
        };
        challenge.answered = true;
        true
    }

    /// Gives addresses that were just resolved the full time to respond.
    pub(in crate::membership::swim) const fn on_resolved(&mut self, now: Time) {
        if self.holder.is_none() {
            self.since = now;
        }
    }

    /// Extends the wait by the time for which this process was paused, because responses may still be queued.
    pub(in crate::membership::swim) fn postpone(&mut self, delay: Duration) {
        self.since = self.since + delay;
        self.last_report = self.last_report + delay;
        self.challenge = None;
    }

    /// Returns the next step. `nonce` must be a fresh random number.
    pub(in crate::membership::swim) fn step(
        &mut self,
        context: WaitContext<'_>,
        now: Time,
        nonce: u64,
    ) -> Next {
        if self.is_free(context, now) {
            return Next::ClaimId;
        }

        // At `Time::MAX`, the next poll would always be due, and the caller would loop forever.
        if now >= self.next_poll && now < Time::MAX {
            let settings = context.settings;
            let answered =
                !self.reported_unknown.is_empty() || self.holder.is_some() || !self.not_joined.is_empty();
            let interval = if answered { settings.probe_interval } else { settings.join_interval };
            self.next_poll = now + interval;
            self.challenge = self.challenge.filter(|challenge| !challenge.answered);
            return Next::Poll;
        }

        let next = self.holder.and_then(|holder| self.step_with_holder(holder, context.settings, now, nonce));
        next.unwrap_or_else(|| Next::Sleep(self.next_due(context, now)))
    }

    /// Returns whether no other process uses the id (rule B15).
    fn is_free(&self, context: WaitContext<'_>, now: Time) -> bool {
        let Some(holder) = self.holder else {
            let has_waited = now >= self.since + context.settings.probe_timeout;
            let is_group_done = !context.polls_multicast || has_waited && !self.not_joined.is_empty();
            // Only current join targets count, not responses from this process itself or from former join
            // targets.
            let alone = is_group_done
                && !context.is_resolving
                && context.join_targets.iter().all(|join_target| self.not_joined.contains(join_target));

            let answered = |join_target| {
                self.not_joined.contains(join_target) || self.reported_unknown.contains(join_target)
            };
            let all_answered = !context.polls_multicast
                && !context.is_resolving
                && context.join_targets.iter().all(answered);
            // Wait for the other join targets, which may know more than the first responder.
            let reported_unknown = !self.reported_unknown.is_empty() && (all_answered || has_waited);
            return reported_unknown || alone || now >= self.since + context.settings.join_wait;
        };

        // If this process's leave was lost, the reported holder has this process's own boot number.
        if context.local.contains(&holder.addr) || holder.boot == context.boot {
            return true;
        }

        match self.effective_state(holder, context.settings, now) {
            MemberState::Left => true,
            MemberState::Alive | MemberState::Suspect => false,
            MemberState::Down => {
                let silent = |challenge: HolderChallenge| {
                    !challenge.answered && challenge.sent == CHALLENGE_ATTEMPTS && now >= challenge.due
                };
                holder.addr.port() == 0 || self.challenge.is_some_and(silent)
            }
        }
    }

    /// Returns the holder's effective state. A live holder counts as Down if no join target has reported it
    /// for `join_wait`.
    fn effective_state(&self, holder: Holder, settings: &MembershipConfig, now: Time) -> MemberState {
        let may_run = matches!(holder.state, MemberState::Alive | MemberState::Suspect);
        let is_silent = now >= self.last_report + settings.join_wait;
        if may_run && is_silent { MemberState::Down } else { holder.state }
    }

    /// Returns the next due step, if any, while another process may still be using the id.
    fn step_with_holder(
        &mut self,
        holder: Holder,
        settings: &MembershipConfig,
        now: Time,
        nonce: u64,
    ) -> Option<Next> {
        let state = self.effective_state(holder, settings, now);
        let is_running = match state {
            MemberState::Down => {
                let unsent = HolderChallenge { nonce: nonce.max(1), sent: 0, due: now, answered: false };
                let challenge = self.challenge.get_or_insert(unsent);
                if !challenge.answered && challenge.sent < CHALLENGE_ATTEMPTS && now >= challenge.due {
                    challenge.sent += 1;
                    challenge.due = now + settings.probe_timeout / u32::from(CHALLENGE_ATTEMPTS);
                    return Some(Next::Ask { to: holder.addr, nonce: challenge.nonce });
                }
                challenge.answered
            }
            MemberState::Alive => true,
            MemberState::Suspect | MemberState::Left => false,
        };

        if is_running && now.since(self.since) >= settings.name_wait {
            return Some(Next::GiveUp(holder));
        }
        if (is_running || state == MemberState::Suspect) && !core::mem::replace(&mut self.is_notified, true) {
            return Some(Next::NotifyInUse(holder));
        }
        None
    }

    /// Returns the next deadline.
    fn next_due(&self, context: WaitContext<'_>, now: Time) -> Time {
        let settings = context.settings;
        let has_no_holder = self.holder.is_none();
        let has_responses =
            !self.reported_unknown.is_empty() || context.polls_multicast && !self.not_joined.is_empty();
        let may_run = matches!(self.holder, Some(Holder { state: MemberState::Alive, .. }));
        let challenge = self.challenge.filter(|challenge| !challenge.answered);

        let deadlines = [
            has_no_holder.then_some(self.since + settings.join_wait),
            (has_no_holder && has_responses).then_some(self.since + settings.probe_timeout),
            (!has_no_holder).then_some(self.last_report + settings.join_wait),
            may_run.then_some(self.since + settings.name_wait),
            challenge.map(|challenge| challenge.due),
        ];
        deadlines.into_iter().flatten().filter(|due| *due > now).fold(self.next_poll, Time::min)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::api::config::Config;

    const START: Time = Time::from_secs(100);

    fn addr(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], 7))
    }

    fn holder_in(state: MemberState, epoch: u64) -> Holder {
        Holder { state, incarnation: Incarnation::first(epoch), boot: 8, seniority: 4, addr: addr(9) }
    }

    /// Runs the steps that are due at `now`, and returns them without the final sleep.
    fn steps(waiting: &mut Waiting, now: Time) -> Vec<Next> {
        let config = Config::lan("test");
        let join_targets = &[addr(2), addr(3)];
        let context = WaitContext {
            local: &[addr(1)],
            join_targets,
            polls_multicast: false,
            is_resolving: false,
            boot: 5,
            settings: &config.membership,
        };

        let mut steps = Vec::new();
        loop {
            let next = waiting.step(context, now, 41);
            if let Next::Sleep(until) = next {
                assert!(until > now);
                return steps;
            }
            steps.push(next);
            if let Some(Next::ClaimId | Next::GiveUp(_)) = steps.last() {
                return steps;
            }
        }
    }

    fn waiting(answers: &[(u8, NameState)]) -> Waiting {
        let mut waiting = Waiting::new(START);
        assert_eq!(steps(&mut waiting, START), [Next::Poll]);
        for (from, name) in answers {
            waiting.on_answer(addr(*from), *name, START);
        }
        waiting
    }

    // Rule A2a.
    #[test]
    fn id_is_claimed_immediately_if_its_holder_is_certainly_gone() {
        let here = Holder { addr: addr(1), ..holder_in(MemberState::Alive, 5) };
        let left = holder_in(MemberState::Left, 5);
        for name in [NameState::Held(left), NameState::Held(here)] {
            assert_eq!(steps(&mut waiting(&[(2, name)]), START), [Next::ClaimId], "{name:?}");
        }
    }

    // Rule A2a.
    #[test]
    fn holder_is_challenged_if_the_members_report_only_its_older_record_as_down() {
        let mut waiting = waiting(&[(2, NameState::Held(holder_in(MemberState::Alive, 6)))]);
        let now = START + Config::lan("test").membership.join_wait;
        waiting.on_answer(addr(3), NameState::Held(holder_in(MemberState::Down, 5)), now);

        assert!(steps(&mut waiting, now).contains(&Next::Ask { to: addr(9), nonce: 41 }));
    }

    // Rule A2a.
    #[test]
    fn unknown_id_is_claimed_after_all_seeds_respond_or_time_out() {
        let mut some = waiting(&[(2, NameState::Unknown)]);
        assert_eq!(steps(&mut some, START), [], "another member may know more");

        let mut all = some.clone();
        all.on_answer(addr(3), NameState::NotJoined, START);
        assert_eq!(steps(&mut all, START), [Next::ClaimId]);

        let mut is_notified = some.clone();
        is_notified.on_answer(addr(3), NameState::Held(holder_in(MemberState::Alive, 5)), START);
        core::assert_matches!(steps(&mut is_notified, START)[..], [Next::NotifyInUse(_)]);

        let timeout = Config::lan("test").membership.probe_timeout;
        assert_eq!(steps(&mut some, START + timeout), [Next::ClaimId]);
    }

    #[test]
    fn id_holder_is_treated_as_down_when_no_peer_reports_it_any_more() {
        let mut waiting = waiting(&[(2, NameState::Held(holder_in(MemberState::Alive, 5)))]);
        let settings = Config::lan("test").membership;
        let silent = START + settings.join_wait;
        assert!(!steps(&mut waiting, START).contains(&Next::ClaimId));

        let asks = steps(&mut waiting, silent);
        assert!(asks.contains(&Next::Ask { to: addr(9), nonce: 41 }), "{asks:?}");
        steps(&mut waiting, silent + settings.probe_timeout / 2);
        assert_eq!(steps(&mut waiting, silent + settings.probe_timeout), [Next::ClaimId]);
    }

    #[test]
    fn id_is_free_if_no_seed_has_joined_a_cluster() {
        let mut waiting = waiting(&[(2, NameState::NotJoined), (2, NameState::NotJoined)]);
        assert_eq!(steps(&mut waiting, START), []);
        waiting.on_answer(addr(3), NameState::NotJoined, START);
        assert_eq!(steps(&mut waiting, START), [Next::ClaimId]);
    }

    #[test]
    fn id_is_claimed_if_no_seed_responds_within_join_wait() {
        let mut waiting = waiting(&[]);
        let wait = Config::lan("test").membership.join_wait;
        assert_eq!(steps(&mut waiting, START + wait / 2), [Next::Poll]);
        assert_eq!(steps(&mut waiting, START + wait), [Next::ClaimId]);
    }

    #[test]
    fn waiting_process_gives_up_if_its_id_stays_in_use() {
        let alive = holder_in(MemberState::Alive, 5);
        let mut waiting = waiting(&[(2, NameState::Held(alive))]);
        assert_eq!(steps(&mut waiting, START), [Next::NotifyInUse(alive)]);

        let second = START + Duration::from_secs(1);
        assert_eq!(steps(&mut waiting, second), [Next::Poll], "the notice is not repeated");

        let end = START + Config::lan("test").membership.name_wait;
        waiting.on_answer(addr(2), NameState::Held(alive), end);
        assert_eq!(steps(&mut waiting.clone(), end), [Next::Poll, Next::GiveUp(alive)]);

        // A suspect may have failed, so the process waits for the verdict.
        waiting.on_answer(addr(3), NameState::Held(holder_in(MemberState::Suspect, 5)), end);
        assert_eq!(steps(&mut waiting, end), [Next::Poll]);

        waiting.on_answer(addr(2), NameState::Held(holder_in(MemberState::Left, 5)), end);
        assert_eq!(steps(&mut waiting, end), [Next::ClaimId], "the newest answer counts");
        assert_eq!((waiting.reported(), waiting.seniority()), (Some(Incarnation::first(5)), Some(3)));
    }

    // Rule A2a.
    #[test]
    fn id_of_a_down_member_is_claimed_only_after_two_challenges() {
        let down = holder_in(MemberState::Down, 5);
        let mut silent = waiting(&[(2, NameState::Held(down))]);
        let ask = Next::Ask { to: addr(9), nonce: 41 };
        let timeout = Config::lan("test").membership.probe_timeout;
        assert_eq!(steps(&mut silent, START), [ask]);

        let mut alive = silent.clone();
        assert_eq!(steps(&mut silent, START + timeout / 2), [ask]);
        assert_eq!(steps(&mut silent, START + timeout), [Next::ClaimId]);

        alive.on_claim(41);
        assert_eq!(steps(&mut alive, START + timeout), [Next::NotifyInUse(down)], "the holder has responded");
    }
}
