//! CF5: replaying a recorded datagram has no effect (rule F5).

use bruit_core::wire::describe;
use bruit_core::{Event, Incarnation, MemberState, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that replayed datagrams have no effect (CF5). The check runs for each repeated datagram in an
/// encrypted cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplaySafety {
    /// The process that is handling a replayed datagram, its node before the replay, and the datagram's
    /// sender.
    before: Option<(Index, Box<Node>, NodeId)>,
    exemption: Option<Exemption>,
}

/// The state that a datagram could change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct View {
    incarnation: Incarnation,
    roots: [u64; 3],
    members: Vec<(NodeId, MemberState)>,
    /// When the node last received from the datagram's sender.
    heard: Option<Time>,
}

impl View {
    fn of(node: &Node, sender: NodeId) -> Self {
        Self {
            incarnation: node.incarnation(),
            roots: node.roots(),
            members: node.members().map(|member| (member.id, member.state)).collect(),
            heard: node.last_heard(sender),
        }
    }
}

impl ReplaySafety {
    fn is_replaying_at(&self, node: Index) -> bool {
        self.before.as_ref().is_some_and(|(receiver, ..)| *receiver == node)
    }
}

impl Check<CheckContext<'_>> for ReplaySafety {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Replayed { to, bytes } => {
                // A process that started after the original was sent may accept a copy that names no
                // receiver.
                let header = describe(bytes).ok().map(|datagram| datagram.header);
                let is_unaddressed = header.as_ref().is_some_and(|header| header.receiver == NodeId::NOBODY);
                self.exemption = Exemption::UnaddressedReplay.when(is_unaddressed).or(cx.snapshot(to));
                self.before =
                    header.and_then(|header| Some((to, cx.node(to)?.clone().into(), header.sender)));
            }
            Happening::Notice { node, notice: Notice::Delivered { .. } }
                if self.is_replaying_at(node) && !cx.is_excused(self.exemption) =>
            {
                return cx.fail(node, "a replayed datagram delivered a broadcast");
            }
            Happening::Handled { node } if self.is_replaying_at(node) => {
                let Some((_, mut baseline, sender)) = self.before.take() else { return Ok(()) };
                // Any datagram also triggers overdue timeouts, such as the loss of quorum. Give the saved
                // copy of the node an empty datagram, so that these timeouts do not look like effects of the
                // replay.
                let now = cx.node(node).map_or(Time::ZERO, Node::now);
                baseline.handle(Event::Datagram { from: baseline.addr(), bytes: &[] }, now);
                let before = View::of(&baseline, sender);
                let after = cx.node(node).map(|node| View::of(node, sender));

                if cx.finds(after.as_ref() != Some(&before), self.exemption) {
                    let text = format!("a replayed datagram has changed {before:?} to {after:?}");
                    return cx.fail(node, text);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Command;
    use bruit_core::wire::Nack;

    use super::*;
    use crate::checks::tests::fixture::{Fixture, datagram};

    /// Returns a history with a replayed datagram. `changes` selects whether the receiver's metadata changes
    /// during the replay.
    fn replayed(changes: bool) -> Fixture {
        let bytes = datagram(2, 1, Nack { seq: 7 });
        let mut fixture = Fixture::new(2, "CF5");
        fixture.executes(0, Command::Join { seeds: Vec::new() });
        fixture.observes(&Happening::Replayed { to: Index(0), bytes: &bytes });
        if changes {
            fixture.executes(0, Command::SetMeta(vec![7]));
        }
        fixture.handles(0);
        fixture
    }

    #[test]
    fn replay_that_changes_a_node_is_detected() {
        replayed(true).assert_violation("has changed");
    }

    #[test]
    fn replay_without_effect_is_accepted() {
        replayed(false).assert_passes();
    }
}
