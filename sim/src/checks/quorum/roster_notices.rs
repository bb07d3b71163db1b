//! CQ4: a member archives the state of a former cluster and reports that. It also reports when its roster stays unverified for a long time (rule
//! E17).

use bruit_core::quorum::RosterVersion;
use bruit_core::sorted::SortedMap;
use bruit_core::{ArchiveTag, Generation, Notice, Phase, Time};
use bruit_test::internal::Archive;

use super::is_same_cluster;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that a member notifies its application when it archives an old generation's state (CQ4). The check
/// runs when a process adopts a roster of another generation, and on each tick while its roster is
/// unverified.
#[derive(Clone, Debug, Default)]
pub(crate) struct RosterNotices {
    processes: SortedMap<Index, Reported>,
    /// The process that is handling a tick.
    ticked: Option<Index>,
}

/// The state that has been reported to the application of one process.
#[derive(Clone, Debug, Default)]
struct Reported {
    /// The generation and version of the process's latest roster.
    last_roster: Option<(Generation, RosterVersion)>,
    /// The generations that were reported as archived in the current call.
    archived: Vec<Generation>,
    /// The local time since which the process has been running with an unverified roster.
    unverified_since: Option<Time>,
    has_reported_unverified: bool,
}

impl RosterNotices {
    fn check(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let was_ticked = self.ticked.take() == Some(index);
        let Some(node) = cx.node(index) else { return Ok(()) };
        let reported = self.processes.entry(index).or_default();

        let archived = core::mem::take(&mut reported.archived);
        let generation = node.quorum().generation();
        let version = node.quorum().version();
        let last = reported
            .last_roster
            .replace((generation, version))
            .filter(|(generation, _)| !generation.is_unknown());

        if let Some((before, _)) = last.filter(|last| !is_same_cluster(*last, (generation, version)))
            && cx.finds(!archived.contains(&before), None)
        {
            let text = format!("moved from generation {before} to {generation} without a notice");
            return cx.fail(index, text);
        }

        let now = cx.nodes.local_now(index);
        if !node.quorum().is_unverified() || node.phase() != Phase::Running {
            reported.unverified_since = None;
            return Ok(());
        }

        let since = *reported.unverified_since.get_or_insert(now);
        if was_ticked && !reported.has_reported_unverified && since + cx.config.quorum.timeout < now {
            return cx
                .fail(index, "its roster is unverified, and no notice names the voters that it waits for");
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for RosterNotices {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Archived { generation, .. } } => {
                let is_missing = |archives: &[Archive]| {
                    !archives.iter().any(|(tag, _)| *tag == ArchiveTag::Generation(*generation))
                };
                if cx.nodes.archives(node).is_some_and(is_missing) {
                    return cx.fail(
                        node,
                        format!("left generation {generation}, and its disk has no archive of it"),
                    );
                }
                self.processes.entry(node).or_default().archived.push(*generation);
            }
            Happening::Notice { node, notice: Notice::RosterUnverified { .. } } => {
                self.processes.entry(node).or_default().has_reported_unverified = true;
            }
            Happening::Crashed { node } => _ = self.processes.remove(&node),
            Happening::Ticked { node } => self.ticked = Some(node),
            Happening::Handled { node } => return self.check(node, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use bruit_core::quorum::Roster;
    use bruit_core::{
        ArchiveTag, Boot, Command, Config, Event, Generation, Node, NodeId, Notice, Time, virtual_addr,
    };

    use super::super::voter;
    use crate::checks::tests::fixture::Fixture;
    use crate::process::foreign;

    /// Returns a node that started from another cluster's disk, so that its roster is unverified.
    fn unverified_node() -> Node {
        let mut boot = Boot::new(NodeId(1), "n1", virtual_addr(1), 9, [9; 32]);
        let mut disk = super::SortedMap::from_iter(foreign::disk(NodeId(1), [4; 32]));
        boot.restore(|slot| disk.remove(&slot));
        let mut node = Node::new(boot, Config::lan("fixture"), Time::ZERO)
            .expect("the boot and the configuration are valid");
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        node
    }

    #[test]
    fn generation_change_without_a_notice_is_detected() {
        let mut history = Fixture::new(1, "CQ4");
        history.sets_node(0, unverified_node()).assert_passes();
        history.sets_node(0, voter(1, 3, 1)).assert_violation("without a notice");
    }

    #[test]
    fn generation_change_without_an_archive_is_detected() {
        let node = unverified_node();
        let (generation, version) = (node.quorum().generation(), node.quorum().version());
        let notice =
            Notice::Archived { generation, version, roster: Roster::default(), keys: 0, to: NodeId(3) };
        Fixture::new(1, "CQ4").sets_node(0, node).notices(0, &notice).assert_violation("no archive");
    }

    #[test]
    fn two_generations_may_be_archived_in_one_call() {
        let mut history = Fixture::new(1, "CQ4");
        let node = unverified_node();
        let first = node.quorum().generation();
        let version = node.quorum().version();
        history.sets_node(0, node).assert_passes();

        for generation in [first, Generation(first.0 + 1)] {
            let roster = Roster::default();
            history
                .archives(0, ArchiveTag::Generation(generation))
                .notices(0, &Notice::Archived { generation, version, roster, keys: 0, to: NodeId(3) });
        }
        history.sets_node(0, voter(1, 3, 1)).assert_passes();
    }

    #[test]
    fn unreported_wait_for_roster_verification_is_detected() {
        let mut history = Fixture::new(1, "CQ4");
        history.sets_node(0, unverified_node()).after_secs(59).ticks(0).handles(0).assert_passes();
        history.after_secs(2).ticks(0).handles(0).assert_violation("its roster is unverified");
    }
}
