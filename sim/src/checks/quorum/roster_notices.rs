//! CQ4: a member reports when it archives state, and when it waits for a long time (rule E17).

use std::collections::BTreeMap;

use bruit_core::quorum::RosterVersion;
use bruit_core::{Life, Notice, Phase, Time};

use super::is_one_cluster;
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CQ4: checked when a process adopts a roster of another generation, and on each tick while its roster is
/// unverified.
#[derive(Clone, Debug, Default)]
pub(crate) struct RosterNotices {
    processes: BTreeMap<Index, Known>,
    /// The process that is given a tick.
    ticked: Option<Index>,
}

/// The state that has been reported to the application of one process.
#[derive(Clone, Debug, Default)]
struct Known {
    /// The roster that the process has had last, with its life.
    held: Option<(Life, RosterVersion)>,
    /// The lives that it was told to have left in this call: there can be several.
    left: Vec<Life>,
    /// Since when the process runs with a roster that sleeps, by its own clock, and whether it was told.
    sleeps_since: Option<Time>,
    knows_sleep: bool,
}

impl RosterNotices {
    fn judge(&mut self, index: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let was_ticked = self.ticked.take() == Some(index);
        let Some(node) = scene.node(index) else { return Ok(()) };
        let known = self.processes.entry(index).or_default();
        let left = core::mem::take(&mut known.left);
        let (life, version) = (node.quorum().life(), node.quorum().version());
        let last = known.held.replace((life, version)).filter(|(life, _)| !life.is_unknown());
        if let Some((before, _)) = last.filter(|last| !is_one_cluster(*last, (life, version))) {
            scene.judges();
            if !left.contains(&before) {
                let text = format!("moved from generation {before} to {life} without a notice");
                return Err(scene.violation(index, text));
            }
        }
        let now = scene.nodes.local_now(index);
        if !node.quorum().sleeps() || node.phase() != Phase::Running {
            known.sleeps_since = None;
            return Ok(());
        }
        let since = *known.sleeps_since.get_or_insert(now);
        if was_ticked && !known.knows_sleep && since + scene.config.quorum.timeout < now {
            return Err(scene.violation(
                index,
                "its roster is unverified, and no notice names the voters that it waits for",
            ));
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for RosterNotices {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice: Notice::LeftAside { life, .. } } => {
                self.processes.entry(node).or_default().left.push(*life);
            }
            Happening::Notice { node, notice: Notice::RosterSleeps { .. } } => {
                self.processes.entry(node).or_default().knows_sleep = true;
            }
            Happening::Crashed { node } => _ = self.processes.remove(&node),
            Happening::Ticked { node } => self.ticked = Some(node),
            Happening::Handled { node } => return self.judge(node, scene),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::quorum::Roster;
    use bruit_core::{Boot, Command, Config, Event, Life, Node, NodeId, Notice, Time, virtual_addr};

    use super::super::voter;
    use crate::checks::fixture::Fixture;
    use crate::process::foreign;

    /// A node that has started with the disk of another cluster.
    fn sleeper() -> Node {
        let mut boot = Boot::new(NodeId(1), "n1", virtual_addr(1), 9, [9; 32]);
        boot.restored = foreign::disk(NodeId(1), [4; 32]);
        let mut node = Node::new(boot, Config::lan("fixture"), Time::ZERO).expect("valid");
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        node
    }

    #[test]
    fn a_life_that_is_left_without_a_word_is_found() {
        let mut history = Fixture::new(1, "CQ4");
        history.becomes(0, sleeper()).is_silent();
        history.becomes(0, voter(1, 3, 1)).fires("without a notice");
    }

    #[test]
    fn two_lives_can_be_left_in_one_call() {
        let mut history = Fixture::new(1, "CQ4");
        let node = sleeper();
        let (first, version) = (node.quorum().life(), node.quorum().version());
        history.becomes(0, node).is_silent();
        for life in [first, Life(first.0 + 1)] {
            let roster = Roster::default();
            history.notices(0, &Notice::LeftAside { life, version, roster, keys: 0, to: NodeId(3) });
        }
        history.becomes(0, voter(1, 3, 1)).is_silent();
    }

    #[test]
    fn a_long_sleep_that_nobody_was_told_of_is_found() {
        let mut history = Fixture::new(1, "CQ4");
        history.becomes(0, sleeper()).after(Duration::from_secs(59)).ticks(0).handles(0).is_silent();
        history.after(Duration::from_secs(2)).ticks(0).handles(0).fires("its roster is unverified");
    }
}
