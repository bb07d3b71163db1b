//! CM14: a node stops permanently only if another process with its id is or was just running (rules A2a and
//! A2b), or if an operator removed it (rule A7). It notifies its application.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::quorum::Reason;
use bruit_core::{Command, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The time for which a process that no longer runs may still be reported as a running one with the same id: what it sent
/// is under way, or others hold it alive.
const RECENTLY: Duration = Duration::from_secs(60);
/// The time since which another process must have run for a process to stop because of it: twice the time in which its
/// claim must come (rule A2b), because clocks run fast and slow.
const JUST_NOW: Duration = Duration::from_secs(2);

/// CM14: judges each notice that a node has stopped, and each node that is not a member any more.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopping {
    /// The boot number of each process that was told to join, has handled that, and runs.
    running: BTreeMap<Index, u64>,
    /// When the last process with this id and boot number stopped, or drew another number.
    ended: BTreeMap<(NodeId, u64), Time>,
}

impl Stopping {
    /// Whether another process than this one has this boot number, or had it at this time or later. A former life of the
    /// process is another one.
    fn has_other_since(&self, node: Index, boot: u64, since: Time, scene: &CheckContext<'_>) -> bool {
        let id = scene.world.id(node);
        let now = self
            .running
            .iter()
            .any(|(other, has)| *other != node && *has == boot && scene.world.id(*other) == id);
        now || self.ended.get(&(id, boot)).is_some_and(|ended| *ended >= since)
    }

    fn notified(&self, node: Index, notice: &Notice<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let id = scene.world.id(node);
        match notice {
            Notice::IdentityConflict { other, stopped } => {
                scene.judges();
                let lately = if *stopped { JUST_NOW } else { RECENTLY };
                if self.has_other_since(node, *other, scene.at - lately, scene) {
                    return Ok(());
                }
                let verb = if *stopped { "stops because of" } else { "reports" };
                let text = format!(
                    "it {verb} another process with the id {id}, whose boot is {other:x}, but none \
                     has run in the last {lately:?}"
                );
                Err(scene.violation(node, text))
            }
            Notice::NameTaken { .. } => {
                scene.judges();
                if scene.world.has_rival_since(node, scene.at - RECENTLY) {
                    return Ok(());
                }
                Err(scene.violation(node, format!("gave up the id {id}, but no other process has it")))
            }
            Notice::Removed => {
                scene.judges();
                if scene.world.is_removed(id) {
                    return Ok(());
                }
                Err(scene.violation(node, format!("stopped as removed, but no member removed {id}")))
            }
            _ => Ok(()),
        }
    }

    /// Whether a node that was a member has stopped being one although no notice said so.
    fn handled(&mut self, node: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let boot = scene.nodes.node(node).filter(|_| scene.nodes.is_member(node)).map(Node::boot);
        let former = match boot {
            Some(boot) => self.running.insert(node, boot),
            None => self.running.remove(&node),
        };
        if let Some(former) = former.filter(|former| Some(*former) != boot) {
            self.ended.insert((scene.world.id(node), former), scene.at);
        }
        // A change of the standing has said that the domain is inactive.
        let is_silent =
            scene.node(node).is_some_and(|inside| inside.quorum().reason() == Reason::InactiveDomain);
        if boot.is_none() && former.is_some() && !is_silent && scene.world.joined(node).is_some() {
            return Err(scene.violation(node, "stopped without notifying its application"));
        }
        Ok(())
    }

    fn ended(&mut self, node: Index, scene: &CheckContext<'_>) {
        if let Some(boot) = self.running.remove(&node) {
            self.ended.insert((scene.world.id(node), boot), scene.at);
        }
    }
}

impl Check<CheckContext<'_>> for Stopping {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice } => self.notified(node, notice, scene)?,
            Happening::Handled { node } => self.handled(node, scene)?,
            Happening::Crashed { node }
            | Happening::Command {
                node,
                command: Command::Leave { .. } | Command::LeavePermanently { .. },
            } => {
                self.ended(node, scene);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{JUST_NOW, RECENTLY};
    use crate::checks::fixture::{Fixture, config, node};
    use bruit_core::{Command, NodeId, Notice};
    use core::time::Duration;

    const SECOND: Duration = Duration::from_secs(1);

    /// The notice about another process with the boot number that all processes have here.
    fn conflict(stopped: bool) -> Notice<'static> {
        Notice::IdentityConflict { other: node(1, 1, config()).boot(), stopped }
    }

    #[test]
    fn a_member_that_stops_without_another_process_of_its_id_is_found() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).notices(1, &conflict(true)).fires("none has run in the last 2s");
        let mut history = Fixture::new(2, "CM14");
        history.cloned(1).handles(2).crashes(2).after(JUST_NOW + SECOND).notices(1, &conflict(true));
        history.fires("it stops because of another process with the id n2");
    }

    #[test]
    fn a_conflict_with_nobody_is_found() {
        let mut history = Fixture::new(2, "CM14");
        history.notices(0, &conflict(false)).fires("it reports another");
        let mut history = Fixture::new(2, "CM14");
        let other = Notice::IdentityConflict { other: 7, stopped: false };
        history.handles(0).cloned(0).handles(2).notices(0, &other).fires("whose boot is 7, but none has run");
    }

    #[test]
    fn a_former_life_may_be_reported_for_a_minute() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).crashes(1).restarts(1, node(2, 2, config())).joins(1).handles(1);
        history.after(RECENTLY).notices(1, &conflict(false)).is_silent();
        history.after(SECOND).notices(1, &conflict(false)).fires("none has run in the last 60s");
    }

    #[test]
    fn a_member_that_stops_as_removed_and_was_not_is_found() {
        let mut history = Fixture::new(3, "CM14");
        history.commanded(0, &Command::RemovePeer(NodeId(3))).notices(2, &Notice::Removed).is_silent();
        history.notices(1, &Notice::Removed).fires("no member removed n2");
    }

    #[test]
    fn a_member_that_stops_without_a_notice_is_found() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).stops(1).fires("without notifying its application");
    }

    #[test]
    fn a_member_that_stops_for_a_twin_or_leaves_is_fine() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(0).handles(1).cloned(1).handles(2).notices(2, &conflict(true)).stops(2).is_silent();
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).cloned(1).handles(2).crashes(2).after(JUST_NOW / 2);
        history.notices(1, &conflict(true)).stops(1);
        history.commanded(0, &Command::Leave { within: SECOND }).stops(0).is_silent();
    }
}
