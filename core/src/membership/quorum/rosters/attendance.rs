//! Attendance lets the named voters continue a roster that no majority holds (rule E33).
//!
//! That roster may be an earlier one with the same voters, so attendance does not confirm it. A voter publishes
//! it again with a new [`Founding`]. Every roster that the voters may have lost then needs a confirmation.

use super::confirm::founders_suffice;
use super::{Rosters, Timer};
use crate::api::roster::{Founding, Roster};
use crate::base::id::NodeId;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::Capability;

/// How far attendance raises the version number. Like a new leader, it skips one that a lost change may have used.
/// A longer step would let wiped voters with an outdated list outrank the real cluster.
const ATTENDANCE_STEP: u32 = 2;

impl Rosters {
    /// Whether the voters of the roster are those of this member's configuration.
    pub(crate) fn has_named_roster(&self) -> bool {
        !self.named_voters.is_empty()
            && self.local.voters().map(|(id, _)| id).eq(self.named_voters.iter().copied())
    }

    /// Records the configured voters, whose attendance continues a roster.
    pub(crate) fn name_voters(&mut self, named: &Roster) {
        self.named_voters = named.voters().map(|(id, _)| id).collect();
        self.has_changed = true;
    }

    /// Continues the roster, whose voters are all present and have no other. They could create a first roster on
    /// the same evidence (rule E17).
    pub(super) fn on_attended(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A backup is no better evidence than an empty directory, so members that know more get the same time.
        let since = *self.confirmation.attended_since.get_or_insert(cx.now);
        let due = since + cx.config.first_roster_delay();
        if cx.now < due && !peers.live_roster_refs().any(|(id, _)| self.is_held_by(id, peers)) {
            return self.deadlines.arm_by(Timer::Attendance, due, cx.now);
        }

        // A member of 0.2.0 could not read the new roster.
        let is_outdated = |id: NodeId| peers.has_record(id) && !peers.supports(id, Capability::ReadsFounding);
        if peers.live_roster_refs().any(|(id, _)| is_outdated(id)) {
            return self.confirm();
        }

        let voters = self.named_voters.len();
        if self.local.is_voter() && self.fetch.is_none() && founders_suffice(voters - 1, 1, voters) {
            self.found_again(peers, cx);
        }
    }

    fn found_again(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let roster = self.local.roster.clone().expect("only a roster is attended");
        let founding = Founding::from_random(self.rng.next_u64());

        if self.publish(roster, self.local.generation(), founding, ATTENDANCE_STEP, cx).is_ok() {
            self.confirm();
            self.confirm_founders(peers);
        }
    }
}
