//! Tombstones: the entries of members that are Down or Left, and how they expire (rules B3 and B11).
//!
//! ```text
//! verdict ── forget_after / 2 ──► retired ── forget_after / 2 ──► forgotten
//!   hashed, spread, shown           only sent in response to an older Alive
//! ```
//!
//! Every verdict carries its age, so a member's tombstone expires at about the same time on all nodes.

use core::time::Duration;

use super::{Members, Timer};
use crate::api::action::MemberChange;
use crate::base::id::NodeId;
use crate::base::time::nanos;
use crate::context::{Ctx, Signal};

/// The stage of a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Spreading,
    Retired,
    Forgotten,
}

/// The stage of a tombstone that is `age` nanoseconds old.
fn stage(age: u64, forget_after: Duration) -> Stage {
    let end = nanos(forget_after);
    if age >= end {
        Stage::Forgotten
    } else if age >= end / 2 {
        Stage::Retired
    } else {
        Stage::Spreading
    }
}

/// The time until a tombstone that is `age` nanoseconds old reaches its next stage.
fn until_next_stage(age: u64, forget_after: Duration) -> Duration {
    let end = nanos(forget_after);
    let next = if stage(age, forget_after) == Stage::Spreading { end / 2 } else { end };
    Duration::from_nanos(next.saturating_sub(age))
}

impl Members {
    /// Schedules the next stage of a tombstone that is `age` nanoseconds old. If half of its lifetime has
    /// already passed, this node stops spreading it immediately, as the other members have done.
    pub(super) fn schedule_expiry(&mut self, id: NodeId, age: u64, cx: &mut Ctx<'_>) {
        let is_spreading = self.table.get(id).is_some_and(|entry| !entry.is_retired_tombstone());
        if is_spreading && stage(age, cx.config.membership.forget_after) != Stage::Spreading {
            self.notify(id, MemberChange::Forgotten, cx);
            cx.signals.push(Signal::MemberExpired(id));
            self.table.retire_tombstone(id);
            self.table.cancel_update(id);
        }

        self.table.expire_at(id, cx.now + until_next_stage(age, cx.config.membership.forget_after));
        self.arm_expiry(cx);
    }

    pub(super) fn arm_expiry(&mut self, cx: &Ctx<'_>) {
        if let Some(at) = self.table.next_expiry() {
            self.deadlines.arm(Timer::Expiry, at, cx.now);
        }
    }

    /// Moves the tombstones that are due to their next stage.
    pub(super) fn expire(&mut self, cx: &mut Ctx<'_>) {
        while let Some(id) = self.table.pop_expiry(cx.now) {
            if id == self.local.id {
                continue;
            }
            let Some(entry) = self.table.get(id) else { continue };
            if entry.is_live() {
                self.expire_incompatible(id, cx);
                continue;
            }

            let age = entry.age(cx.now);
            match stage(age, cx.config.membership.forget_after) {
                Stage::Forgotten => self.forget(id, cx),
                Stage::Retired | Stage::Spreading => self.schedule_expiry(id, age, cx),
            }
        }

        self.arm_expiry(cx);
    }

    /// Purges a member with an incompatible protocol after `forget_after` without an update. No compatible
    /// node probes that member, so nothing else would remove its entry (rule B5).
    fn expire_incompatible(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| entry.is_incompatible()) else { return };
        let end = entry.last_heard() + cx.config.membership.forget_after;
        if end <= cx.now { self.forget(id, cx) } else { self.table.expire_at(id, end) }
    }

    /// Makes room for one more member by evicting retired tombstones (those past half of their lifetime). If
    /// the table remains full, counts the event and returns false (rule B11).
    pub(super) fn make_room(&mut self, cx: &mut Ctx<'_>) -> bool {
        while self.table.members() >= cx.config.membership.members_max as usize {
            let Some(id) = self.table.first_evictable() else {
                cx.stats.ignored_table_full += 1;
                return false;
            };
            self.forget(id, cx);
        }
        true
    }

    /// Returns whether a member may become live: either it already counts towards `members_max`, or there is
    /// room for it.
    pub(super) fn may_be_live(&mut self, id: NodeId, cx: &mut Ctx<'_>) -> bool {
        self.table.get(id).is_some_and(|entry| !entry.is_never_live()) || self.make_room(cx)
    }

    /// Purges all state of a member.
    fn forget(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        self.notify(id, MemberChange::Forgotten, cx);
        cx.signals.push(Signal::MemberExpired(id));
        self.table.remove(id);
        self.obituaries.remove(&id);
        self.flap_counts.forget(id);
        self.forget_unlisted(id);
        self.deadlines.cancel(Timer::Admit(id));
        self.deadlines.cancel(Timer::Probation(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstone_is_spread_only_during_the_first_half_of_its_lifetime() {
        let forget_after = Duration::from_secs(100);
        let check = |age, expected, next| {
            let age = nanos(Duration::from_secs(age));
            assert_eq!(stage(age, forget_after), expected);
            assert_eq!(until_next_stage(age, forget_after), Duration::from_secs(next));
        };

        check(0, Stage::Spreading, 50);
        check(49, Stage::Spreading, 1);
        check(50, Stage::Retired, 50);
        check(99, Stage::Retired, 1);
        check(100, Stage::Forgotten, 0);
        check(1_000, Stage::Forgotten, 0);
    }
}
