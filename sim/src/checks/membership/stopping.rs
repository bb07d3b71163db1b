//! CM14: a node stops permanently only if another process with its id is or was just running (rules A2a and
//! A2b), or if an operator removed it (rule A7). It notifies its application.

use core::time::Duration;

use bruit_core::quorum::Reason;
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Node, NodeId, Notice, Phase, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// How long a stopped process may still be reported as a duplicate. Its datagrams may be in flight, or other
/// members may still consider it alive.
const REPORT_WINDOW: Duration = Duration::from_secs(60);
/// A process may stop in favour of a duplicate only if the duplicate was running within this time. This is
/// twice the time limit for the duplicate's claim (rule A2b), to allow for clock drift.
const STOP_WINDOW: Duration = Duration::from_secs(2);

/// Checks that no member stops without cause (CM14). The check inspects each notice that a node has stopped,
/// and each node that ceases to be a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopping {
    /// The boot number of each process that is running as a member.
    running: SortedMap<Index, u64>,
    /// When the last process with this id and boot number stopped, or chose a new boot number.
    ended: SortedMap<(NodeId, u64), Time>,
}

impl Stopping {
    /// Returns whether another process with the same id has had this boot number at or after `since`. A
    /// previous boot of `node` counts as another process.
    fn has_duplicate_boot_since(&self, node: Index, boot: u64, since: Time, cx: &CheckContext<'_>) -> bool {
        let id = cx.world.id(node);
        let is_running = self
            .running
            .iter()
            .any(|(other, other_boot)| *other != node && *other_boot == boot && cx.world.id(*other) == id);
        is_running || self.ended.get(&(id, boot)).is_some_and(|ended| *ended >= since)
    }

    fn check_notice(&self, node: Index, notice: &Notice<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let id = cx.world.id(node);
        match notice {
            Notice::IdentityConflict { other, stopped } => {
                cx.count_evaluation();
                let window = if *stopped { STOP_WINDOW } else { REPORT_WINDOW };
                if self.has_duplicate_boot_since(node, *other, cx.at - window, cx) {
                    return Ok(());
                }

                let verb = if *stopped { "stops because of" } else { "reports" };
                let text = format!(
                    "it {verb} another process with the id {id}, whose boot is {other:x}, but none \
                     has run in the last {window:?}"
                );
                cx.fail(node, text)
            }
            Notice::NameTaken { .. } => {
                cx.count_evaluation();
                if cx.world.has_duplicate_since(node, cx.at - REPORT_WINDOW) {
                    return Ok(());
                }
                cx.fail(node, format!("gave up the id {id}, but no other process has it"))
            }
            Notice::Removed => {
                cx.count_evaluation();
                if cx.world.is_removed(id) {
                    return Ok(());
                }
                cx.fail(node, format!("stopped as removed, but no member removed {id}"))
            }
            _ => Ok(()),
        }
    }

    /// Records the current boot number of a node, and checks that the node has not stopped without a notice.
    fn on_handled(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let boot = if cx.nodes.is_member(node) { cx.nodes.node(node).map(Node::boot) } else { None };
        let former = match boot {
            Some(boot) => self.running.insert(node, boot),
            None => self.running.remove(&node),
        };
        if let Some(former) = former.filter(|former| Some(*former) != boot) {
            self.ended.insert((cx.world.id(node), former), cx.at);
        }

        // A leaving node can still reseed. Its new boot counts as ended, like the one that it replaces.
        if let Some(leaving) = cx.node(node).filter(|node| node.phase() == Phase::Leaving) {
            self.ended.entry((cx.world.id(node), leaving.boot())).or_insert(cx.at);
        }

        // A node that stops because its roster domain is inactive needs no stop notice. A quorum state notice
        // has already told the application.
        let is_domain_inactive =
            cx.node(node).is_some_and(|node_state| node_state.quorum().reason() == Reason::InactiveDomain);
        if boot.is_none() && former.is_some() && !is_domain_inactive && cx.world.joined(node).is_some() {
            return cx.fail(node, "stopped without notifying its application");
        }
        Ok(())
    }

    fn end_boot(&mut self, node: Index, cx: &CheckContext<'_>) {
        if let Some(boot) = self.running.remove(&node) {
            self.ended.insert((cx.world.id(node), boot), cx.at);
        }
    }
}

impl Check<CheckContext<'_>> for Stopping {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice } => self.check_notice(node, notice, cx)?,
            Happening::Handled { node } => self.on_handled(node, cx)?,
            Happening::Crashed { node }
            | Happening::Command {
                node,
                command: Command::Leave { .. } | Command::LeavePermanently { .. },
            } => {
                self.end_boot(node, cx);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{REPORT_WINDOW, STOP_WINDOW};
    use crate::checks::tests::fixture::{Fixture, config, node};
    use bruit_core::{Command, NodeId, Notice};
    use core::time::Duration;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns a notice about a duplicate with the boot number that all fixture nodes share.
    fn conflict(stopped: bool) -> Notice<'static> {
        Notice::IdentityConflict { other: node(1, 1, config()).boot(), stopped }
    }

    #[test]
    fn stopping_for_a_duplicate_that_is_not_running_is_detected() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).notices(1, &conflict(true)).assert_violation("none has run in the last 2s");

        let mut history = Fixture::new(2, "CM14");
        history.cloned(1).handles(2).crashes(2).after(STOP_WINDOW + SECOND).notices(1, &conflict(true));
        history.assert_violation("it stops because of another process with the id n2");
    }

    #[test]
    fn report_of_a_nonexistent_duplicate_is_detected() {
        let mut history = Fixture::new(2, "CM14");
        history.notices(0, &conflict(false)).assert_violation("it reports another");

        let mut history = Fixture::new(2, "CM14");
        let other = Notice::IdentityConflict { other: 7, stopped: false };
        history
            .handles(0)
            .cloned(0)
            .handles(2)
            .notices(0, &other)
            .assert_violation("whose boot is 7, but none has run");
    }

    #[test]
    fn previous_boot_may_be_reported_as_a_duplicate_for_a_minute() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).crashes(1).restarts(1, 2).joins(1).handles(1);
        history.after(REPORT_WINDOW).notices(1, &conflict(false)).assert_passes();
        history.after(SECOND).notices(1, &conflict(false)).assert_violation("none has run in the last 60s");
    }

    #[test]
    fn false_removal_notice_is_detected() {
        let mut history = Fixture::new(3, "CM14");
        history
            .receives_command(0, &Command::RemovePeer(NodeId(3)))
            .notices(2, &Notice::Removed)
            .assert_passes();
        history.notices(1, &Notice::Removed).assert_violation("no member removed n2");
    }

    #[test]
    fn node_that_stops_without_a_notice_is_detected() {
        let mut history = Fixture::new(2, "CM14");
        history.handles(1).stops(1).assert_violation("without notifying its application");
    }

    #[test]
    fn node_may_stop_because_of_a_duplicate_or_a_leave() {
        let mut history = Fixture::new(2, "CM14");
        history
            .handles(0)
            .handles(1)
            .cloned(1)
            .handles(2)
            .notices(2, &conflict(true))
            .stops(2)
            .assert_passes();

        let mut history = Fixture::new(2, "CM14");
        history.handles(1).cloned(1).handles(2).crashes(2).after(STOP_WINDOW / 2);
        history.notices(1, &conflict(true)).stops(1);
        history.receives_command(0, &Command::Leave { within: SECOND }).stops(0).assert_passes();
    }
}
