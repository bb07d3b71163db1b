//! CR7: while the registers serve, a leader removes a voter only if a majority of the others can write (rule
//! I6).
//!
//! CR3 misses such a removal, because it does not apply while a disk fails.

use bruit_core::registers::RegisterState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Generation, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::election::token;
use crate::checks::world::voters_of;
use crate::kernel::{Check, Happening, Violation};

/// Checks that no removal of a voter makes the registers depend on failed disks (CR7). The check runs at each
/// roster that a leader adopts.
#[derive(Clone, Debug, Default)]
pub(crate) struct SafeRemovals {
    /// The members whose disks fail, each with the start of the fault.
    failed_disks: SortedMap<NodeId, Time>,
    /// The generation and the voters of each process's latest roster.
    rosters: SortedMap<Index, (Generation, Vec<NodeId>)>,
    /// Whether the current event is a command that does not wait for evidence.
    is_unchecked: bool,
}

impl SafeRemovals {
    fn on_roster(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node) = cx.node(index) else { return Ok(()) };
        let generation = node.quorum().generation();
        let voters = voters_of(node);

        let before = self.rosters.insert(index, (generation, voters.clone()));
        let is_removal =
            before.is_some_and(|(earlier, ids)| earlier == generation && ids.len() > voters.len());
        let is_serving =
            token(index, cx).is_some() && node.registers().state() == Some(RegisterState::Serving);
        if !is_removal || !is_serving {
            return Ok(());
        }

        // A disk that fails during the roll call equals one that fails just after the change.
        let lease = cx.config.election.lease;
        let evidence_from = cx.at - lease - cx.world.delays.worst_since(cx.at - lease).round_trip;
        let has_failed = |id: &&NodeId| self.failed_disks.get(id).is_some_and(|since| *since < evidence_from);
        let failed = voters.iter().filter(has_failed).count();

        let exemption = cx.duplicate_voter().or(Exemption::UncheckedRemoval.when(self.is_unchecked));
        if !cx.finds(voters.len() - failed <= voters.len() / 2, exemption) {
            return Ok(());
        }
        let text = format!("removed a voter, although {failed} of the other {} cannot write", voters.len());
        cx.fail(index, text)
    }
}

impl Check<CheckContext<'_>> for SafeRemovals {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::DiskChanged { node, fails: true } => {
                self.failed_disks.entry(cx.world.id(node)).or_insert(cx.at);
            }
            Happening::DiskChanged { node, fails: false } => _ = self.failed_disks.remove(&cx.world.id(node)),
            Happening::Command { command, .. } => {
                self.is_unchecked = matches!(command, Command::ChangeRoster(_))
            }
            Happening::Handled { .. } => self.is_unchecked = false,
            Happening::Crashed { node } => _ = self.rosters.remove(&node),
            Happening::Notice { node, notice: Notice::Roster { .. } } => return self.on_roster(node, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::Event;

    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::registers::tests::histories::put;
    use crate::checks::tests::fixture::{Fixture, config, join_with_voters, node};

    /// Returns a history in which member 1 becomes the sole voter, after the disk of the process `failed` has
    /// been failing for a minute.
    fn removal(failed: u32) -> Fixture {
        // With leases, a roster would need both voters to run.
        let mut before = node(1, 1, config());
        join_with_voters(&mut before, [1, 2], Time::ZERO);
        let adopted = Notice::Roster { version: before.quorum().version(), overruled: false };

        let (mut after, at) = leader(1, Duration::from_secs(60));
        after.handle(Event::Command(Command::Register(put("a"))), Time::ZERO + at);

        let mut history = Fixture::with_leases(2, "CR7");
        history.sets_node(0, before).notices(0, &adopted);
        history.observes(&Happening::DiskChanged { node: Index(failed), fails: true });
        history.after(at).sets_node(0, after).notices(0, &adopted);
        history
    }

    #[test]
    fn removal_that_leaves_only_a_failed_disk_is_detected() {
        removal(0).assert_violation("cannot write");
        removal(1).assert_passes();
    }
}
