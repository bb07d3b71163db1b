//! CF5: replaying a recorded datagram has no effect (rule F5).

use bruit_core::wire::describe;
use bruit_core::{Event, Incarnation, MemberState, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CF5: checked for each repeated datagram in an encrypted cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplaySafety {
    /// The process that handles such a datagram, its node before that, and the sender.
    before: Option<(Index, Box<Node>, NodeId)>,
}

/// The state that a datagram could change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct View {
    incarnation: Incarnation,
    roots: [u64; 3],
    members: Vec<(NodeId, MemberState)>,
    /// When the node has heard the sender of the datagram.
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
    fn is_at(&self, node: Index) -> bool {
        self.before.as_ref().is_some_and(|(at, ..)| *at == node)
    }
}

impl Check<CheckContext<'_>> for ReplaySafety {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Replayed { to, bytes } => {
                // A datagram that names no receiver is new to a process that has started since.
                let header = describe(bytes).ok().map(|datagram| datagram.header);
                let header = header.filter(|header| header.receiver != NodeId::NOBODY);
                // What a process has read since its snapshot is new to it when it goes on from there.
                let header = header.filter(|_| !scene.world.is_copied(scene.world.id(to)));
                self.before =
                    header.and_then(|header| Some((to, scene.node(to)?.clone().into(), header.sender)));
            }
            Happening::Notice { node, notice: Notice::Delivered { .. } } if self.is_at(node) => {
                return Err(scene.violation(node, "a replayed datagram delivered a broadcast"));
            }
            Happening::Handled { node } if self.is_at(node) => {
                let Some((_, mut without, sender)) = self.before.take() else { return Ok(()) };
                // Any event shows a node whose tick is late what time has done, such as the end of its quorum.
                let now = scene.node(node).map_or(Time::ZERO, Node::now);
                without.handle(Event::Datagram { from: without.addr(), bytes: &[] }, now);
                let before = View::of(&without, sender);
                let after = scene.node(node).map(|node| View::of(node, sender));
                scene.judges();
                if after.as_ref() != Some(&before) {
                    let text = format!("a replayed datagram has changed {before:?} to {after:?}");
                    return Err(scene.violation(node, text));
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
    use crate::checks::fixture::{Fixture, config, node};
    use crate::network::forge;

    /// A datagram comes again to a process, which changes its metadata meanwhile or does not.
    fn comes_again(changes: bool) -> Fixture {
        let bytes =
            forge::datagram(&forge::header("fixture", NodeId(2), NodeId(1)), &[Nack { seq: 7 }.into()]);
        let mut fixture = Fixture::new(2, "CF5");
        let mut inside = node(1, 1, config());
        inside.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        fixture.becomes(0, inside.clone()).sees(&Happening::Replayed { to: Index(0), bytes: &bytes });
        if changes {
            inside.handle(Event::Command(Command::SetMeta(vec![7])), Time::ZERO);
        }
        fixture.becomes(0, inside).sees(&Happening::Handled { node: Index(0) });
        fixture
    }

    #[test]
    fn a_recorded_datagram_that_changes_a_node_is_found() {
        comes_again(true).fires("has changed");
    }

    #[test]
    fn one_that_changes_nothing_is_fine() {
        comes_again(false).is_silent();
    }
}
