//! CK9: the current map of a member was published by the process that the view shows (rule D17).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{NodeId, Notice};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that the map of a member's previous process is never shown as current (CK9). The check records
/// which process uses each epoch, and checks a member's map whenever a view of that member changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentMaps {
    /// The boot numbers of the processes that have used each epoch of each member.
    boots: SortedMap<(NodeId, u64), SortedSet<u64>>,
}

impl CurrentMaps {
    fn check(&self, reader: Index, owner: NodeId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node) = cx.node(reader).filter(|node| node.id() != owner) else { return Ok(()) };
        let (Some(member), Some(value)) = (node.member(owner), node.store().current(owner, "").next()) else {
            return Ok(());
        };

        cx.count_evaluation();
        let belongs_to_other_boot =
            |epoch| self.boots.get(&(owner, epoch)).is_some_and(|boots| !boots.contains(&member.boot));
        // Check the member's epoch too, because gossip can announce a new process's epoch before its record
        // arrives.
        if belongs_to_other_boot(value.version.epoch) || belongs_to_other_boot(member.incarnation.epoch) {
            return cx.fail(reader, format!("shows {owner} with the map of a different process"));
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for CurrentMaps {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Notice { node, notice } = *event else { return Ok(()) };
        if let (Notice::Member { .. } | Notice::Reincarnated { .. }, Some(node_state)) =
            (notice, cx.node(node))
        {
            self.boots
                .entry((node_state.id(), node_state.incarnation().epoch))
                .or_default()
                .insert(node_state.boot());
        }
        if let Notice::Member { member, .. } = notice { self.check(node, member.id, cx) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::MemberChange::Up;
    use bruit_core::{Action, Boot, Command, Event, Node, NodeId, Notice, Time, Write, virtual_addr};

    use crate::checks::tests::fixture::{Fixture, config, node};

    /// Two nodes, of which the first has replicated the map of the second.
    fn reader_and_owner() -> [Node; 2] {
        let boot = Boot::new(NodeId(2), "n2", virtual_addr(2), 1, [9; 32]);
        let mut nodes = [
            node(1, 1, config()),
            Node::new(boot, config(), Time::ZERO).expect("the boot and the configuration are valid"),
        ];
        let mut events = vec![
            (1, Event::Command(Command::Write(vec![Write::put("k", "v")]))),
            (1, Event::Command(Command::Join { seeds: vec![virtual_addr(1)] })),
            (0, Event::Command(Command::Join { seeds: Vec::new() })),
        ];

        for now in (0..100).map(|tick| Time::from_millis(tick * 100)) {
            let mut actions: Vec<_> = events
                .drain(..)
                .rev()
                .map(|(index, event)| (index, nodes[index].handle(event, now)))
                .collect();
            while let Some((from, list)) = actions.pop() {
                for action in list {
                    if let Action::Send { bytes, .. } = action {
                        let datagram = Event::Datagram { from: nodes[from].addr(), bytes: &bytes };
                        actions.push((1 - from, nodes[1 - from].handle(datagram, now)));
                    }
                }
            }
            events.extend([(0, Event::Tick), (1, Event::Tick)]);
        }
        nodes
    }

    #[test]
    fn map_from_a_different_process_is_detected() {
        let [reader, owner] = reader_and_owner();
        let started = Notice::Reincarnated { incarnation: owner.incarnation() };
        let history = |process: Node| {
            let mut history = Fixture::new(2, "CK9");
            history.sets_node(1, process).notices(1, &started);
            history.sets_node(0, reader.clone()).reports(0, Up, 2);
            history
        };

        history(node(2, owner.incarnation().epoch, config()))
            .assert_violation("the map of a different process");
        history(owner).assert_passes();
    }
}
