//! Makes an operator's removal reach a process that has raised its incarnation since (rule A7).
//!
//! A hung process finds a suspicion in its socket when it resumes, and refutes it before it reads the removal.
//! The refutation overrides the removal in every table. The members that had the removal therefore repeat it,
//! and the process accepts it for an incarnation that it has left behind.

use alloc::collections::VecDeque;

use serde::Serialize;

use super::updates::accusation_of;
use super::{Members, Membership, Timer, send};
use crate::api::boot::Phase;
use crate::api::notice::Notice;
use crate::base::backoff::Backoff;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::base::sorted::SortedMap;
use crate::transport::context::Ctx;
use crate::wire::Accused;

/// The most epochs that a process remembers. Only conflicts about its id make it change the epoch.
const HELD_EPOCHS_MAX: usize = 16;
/// How often one member repeats a removal. All members that had the removal do so.
const REPEATS_MAX: u8 = 6;

/// The first incarnation of each epoch that this process has used since its latest join, oldest first.
///
/// A range would not suffice, because a change of the epoch skips the epochs of other processes.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct HeldEpochs(VecDeque<Incarnation>);

impl HeldEpochs {
    /// Notes an incarnation with which this process publishes its record.
    pub(super) fn note(&mut self, incarnation: Incarnation) {
        if self.0.back().is_some_and(|first| first.epoch == incarnation.epoch) {
            return;
        }
        if self.0.len() == HELD_EPOCHS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(incarnation);
    }
}

/// The removals that a later incarnation has overridden, and that this node still repeats.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct OverriddenRemovals(SortedMap<NodeId, OverriddenRemoval>);

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct OverriddenRemoval {
    incarnation: Incarnation,
    /// The removed process, or 0 if it is unknown.
    boot: u64,
    repeats: u8,
}

impl OverriddenRemovals {
    /// Ends all repetitions, because this node stops and cancels its timers.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Members {
    /// Returns whether this process has held this incarnation since its latest join.
    pub(super) fn has_held(&self, incarnation: Incarnation) -> bool {
        let is_start = |first: &Incarnation| first.epoch == incarnation.epoch && *first <= incarnation;
        incarnation <= self.local.incarnation() && self.local.held_epochs.0.iter().any(is_start)
    }

    /// Starts to repeat a member's removal, if it has one. Call this before a later incarnation replaces it.
    pub(super) fn keep_removal(&mut self, id: NodeId, cx: &Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| entry.is_removed()) else { return };
        let Accused { incarnation, boot, .. } = accusation_of(entry);

        self.overridden_removals.0.insert(id, OverriddenRemoval { incarnation, boot, repeats: 0 });
        self.deadlines.arm(Timer::Removal(id), cx.now, cx.now);
    }

    /// Sends an overridden removal to its subject, unless that process has stopped or was replaced.
    pub(super) fn repeat_removal(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(removal) = self.overridden_removals.0.remove(&id) else { return };
        let Some(entry) = self.table.get(id).filter(|entry| entry.state() != MemberState::Left) else {
            return;
        };
        let current = accusation_of(entry);
        let is_other_process = ![0, removal.boot].contains(&current.boot);
        if is_other_process && current.incarnation.epoch != removal.incarnation.epoch {
            return;
        }

        if let Some(to) = entry.send_addr() {
            let accused = Accused {
                incarnation: removal.incarnation,
                state: MemberState::Left,
                removed: true,
                boot: removal.boot,
            };
            send(to, id, &[accused.into()], cx);
        }

        let repeats = removal.repeats + 1;
        if repeats < REPEATS_MAX {
            let settings = &cx.config.membership;
            let delay = Backoff::new(settings.probe_timeout, settings.heal_interval).nth(removal.repeats);
            self.overridden_removals.0.insert(id, OverriddenRemoval { repeats, ..removal });
            self.deadlines.arm(Timer::Removal(id), cx.now + delay, cx.now);
        }
    }

    /// Tells a few members that this process is removed at its current incarnation. They would otherwise
    /// report a failure.
    fn confirm_removal(&mut self, cx: &mut Ctx<'_>) {
        let me = self.local.id;
        self.table.set_removed(me);
        let Some(verdict) = self.verdict_of(me, cx.now) else { return };

        let chosen = self.choose(cx.config.membership.gossip_fanout.into(), me);
        for id in &chosen {
            if let Some(to) = self.table.get(*id).and_then(|entry| entry.send_addr()) {
                send(to, *id, &[verdict.into()], cx);
            }
        }
        self.chosen = chosen;
    }
}

impl Membership {
    /// Stops, because an operator has removed this node.
    pub(super) fn on_removed(&mut self, cx: &mut Ctx<'_>) {
        if self.members.phase == Phase::Running {
            self.members.mark_self_left(cx);
            self.members.confirm_removal(cx);
            cx.out.notify(Notice::Removed);
            self.stop(Phase::Ended, cx);
        }
    }
}
