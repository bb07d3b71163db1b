//! CS5: a crashed or paused process does nothing, and no boot receives the timers or write confirmations of
//! an earlier boot.

use bruit_core::sorted::SortedMap;
use bruit_core::{Node, NodeId, Slot, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};
use crate::process::Status;

/// Checks that only running processes have inputs and outputs (CS5). Also checks that no tick is early, and
/// that each confirmed disk write belongs to the current boot.
///
/// The tick at the end of a pause may be early, because the kernel always ticks a resumed process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Silence {
    /// The time at which each process was last resumed.
    resumed: SortedMap<Index, Time>,
    /// The writes of each process's current boot that are not durable yet.
    pending_writes: SortedMap<Index, Vec<(Slot, u64)>>,
    /// The writes that were pending at the latest snapshot of each id.
    saved: SortedMap<NodeId, Vec<(Slot, u64)>>,
}

impl Silence {
    fn acting_process(event: &Happening<'_>) -> Option<Index> {
        if let Happening::Delivered { to: node, .. }
        | Happening::Sent { from: node, .. }
        | Happening::Ticked { node }
        | Happening::Handled { node }
        | Happening::Notice { node, .. }
        | Happening::Storing { node, .. }
        | Happening::Answered { node, .. } = event
        {
            return Some(*node);
        }
        None
    }

    fn check_tick(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node_state) = cx.node(node) else { return Ok(()) };
        let requested = Node::next_wake(node_state);
        let local = cx.nodes.local_now(node);
        if requested.is_some_and(|requested| requested <= local) || self.resumed.get(&node) == Some(&cx.at) {
            return Ok(());
        }

        let requested = requested.map_or("none".to_owned(), |requested| format!("one at {requested}"));
        cx.fail(node, format!("received a tick at local time {local}, but requested {requested}"))
    }

    fn check_durable(
        &mut self,
        node: Index,
        (slot, serial): (Slot, u64),
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let pending_writes = self.pending_writes.entry(node).or_default();
        let Some(position) = pending_writes.iter().position(|begun| *begun == (slot, serial)) else {
            return cx.fail(
                node,
                format!("write {serial} of {slot:?} became durable, but this boot did not begin it"),
            );
        };
        pending_writes.remove(position);
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Silence {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match Self::acting_process(event).map(|node| (node, cx.nodes.status(node))) {
            Some((node, status @ (Status::Crashed | Status::Paused))) => {
                return cx.fail(node, format!("is active while {status:?}"));
            }
            Some((_, Status::Running)) => cx.count_evaluation(),
            None => {}
        }

        match *event {
            Happening::Ticked { node } => return self.check_tick(node, cx),
            Happening::Resumed { node } => _ = self.resumed.insert(node, cx.at),
            Happening::Storing { node, slot, serial } => {
                self.pending_writes.entry(node).or_default().push((slot, serial));
            }
            Happening::Durable { node, slot, serial } => return self.check_durable(node, (slot, serial), cx),
            Happening::Crashed { node } => _ = self.pending_writes.remove(&node),
            Happening::Saved { node } => {
                let pending_writes = self.pending_writes.get(&node).cloned().unwrap_or_default();
                self.saved.insert(cx.world.id(node), pending_writes);
            }
            // Writes that were pending at the snapshot are repeated.
            Happening::Restarted { node, memory: Memory::Snapshot } | Happening::Cloned { node, .. }
                if cx.nodes.has_begun(node) =>
            {
                let saved = self.saved.get(&cx.world.id(node)).cloned();
                self.pending_writes.insert(node, saved.unwrap_or_default());
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use bruit_core::{Command, Event, Time};

    use crate::checks::tests::fixture::{Fixture, config, node};

    #[test]
    fn send_by_a_crashed_process_is_detected() {
        let mut history = Fixture::new(2, "CS5");
        history.sends(1, b"?").assert_passes();
        history.crashes(1).sends(1, b"?").assert_violation("is active while Crashed");
    }

    #[test]
    fn activity_of_a_paused_process_is_detected() {
        let mut history = Fixture::new(2, "CS5");
        history.pauses(1).delivers(0, 1, b"?").assert_violation("is active while Paused");
        let mut history = Fixture::new(2, "CS5");
        history.pauses(1).resumes(1).stores(1, 1).assert_passes();
        history.pauses(1).stores(1, 2).assert_violation("is active while Paused");
    }

    #[test]
    fn unrequested_tick_is_detected() {
        let mut idle = Fixture::new(2, "CS5");
        idle.ticks(1).assert_violation("but requested none");

        // This tick stands for a timer of the previous boot. The current boot needs its first tick later.
        let join = Command::Join { seeds: Vec::new() };
        let mut joined = node(2, 2, config());
        joined.handle(Event::Command(join.clone()), Time::ZERO);
        let wake = joined.next_wake().expect("a member always has a probe timer").since(Time::ZERO);

        let mut history = Fixture::new(2, "CS5");
        history
            .crashes(1)
            .restarts(1, 2)
            .executes(1, join.clone())
            .ticks(1)
            .assert_violation("but requested one at");

        let mut history = Fixture::new(2, "CS5");
        history.crashes(1).restarts(1, 2).executes(1, join).after(wake).ticks(1).assert_passes();
    }

    #[test]
    fn write_confirmation_from_an_earlier_boot_is_detected() {
        let mut history = Fixture::new(2, "CS5");
        history.stores(1, 1).stores(1, 2).is_durable(1, 1).assert_passes();
        history.crashes(1).restarts(1, 2).is_durable(1, 2).assert_violation("did not begin it");
    }

    #[test]
    fn events_that_normally_accompany_a_pause_are_accepted() {
        let mut history = Fixture::new(2, "CS5");
        history.stores(1, 1).pauses(1).is_durable(1, 1).after_secs(1).resumes(1).ticks(1);
        history.assert_passes();
    }
}
