//! The precondition of the progress checks: no fault is active, all members consider each other alive, and a
//! path connects each pair. Load is not a fault, and neither is a broken link that a third member bridges.

use core::time::Duration;
use std::collections::BTreeSet;

use bruit_core::{Command, MemberChange, MemberState, Node, Notice, Time};

use super::nodes::Nodes;
use super::scene::Scene;
use crate::base::Index;
use crate::kernel::Happening;

/// A tick that is later than this counts as a fault of its process.
const LATE: Duration = Duration::from_millis(50);

/// The precondition compares all pairs, so it is not evaluated for more processes than this.
const PROCESSES_MAX: usize = 64;

/// The changes that interrupt progress, in addition to those that [`World`](super::world::World) records.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    latest: Time,
    failing_disks: BTreeSet<Index>,
}

impl Changes {
    pub(super) fn observe(&mut self, at: Time, happening: &Happening<'_>, nodes: &dyn Nodes) {
        match *happening {
            Happening::DiskChanged { node, fails: true } => _ = self.failing_disks.insert(node),
            Happening::DiskChanged { node, fails: false } => _ = self.failing_disks.remove(&node),
            Happening::Ticked { node } if is_late(node, nodes) => {}
            Happening::Notice { notice: Notice::Member { change, .. }, .. }
                if *change != MemberChange::Updated => {}
            Happening::Forged { .. }
            | Happening::Command {
                command:
                    Command::SetKeyring(_)
                    | Command::SetPriority(_)
                    | Command::Resign
                    | Command::Stand
                    | Command::GiveUpVote
                    | Command::ChangeRoster(_),
                ..
            }
            | Happening::Notice {
                notice:
                    Notice::Roster { .. }
                    | Notice::NoSharedKey { .. }
                    | Notice::UnknownKey { .. }
                    | Notice::Unsealed { .. },
                ..
            } => {}
            _ => return,
        }
        self.latest = at;
    }
}

/// Returns whether a timer of a process is overdue.
fn is_late(index: Index, nodes: &dyn Nodes) -> bool {
    nodes.node(index).and_then(Node::next_wake).is_some_and(|wake| wake + LATE < nodes.local_now(index))
}

/// A period in which the cluster must make progress.
pub(super) struct Steady {
    pub(super) since: Time,
    pub(super) members: Vec<Index>,
    /// Whether some members reach each other only through a third one.
    pub(super) has_broken_link: bool,
}

impl Scene<'_> {
    /// Returns the current steady period, if it began no later than `before`.
    pub(super) fn steady_since(&self, before: Time) -> Option<Steady> {
        let Self { world, nodes, .. } = self;
        let since = world.calm()?.max(world.changes.latest);
        if since > before
            || !world.changes.failing_disks.is_empty()
            || nodes.is_translated()
            || nodes.len() > PROCESSES_MAX
        {
            return None;
        }
        let members: Vec<Index> = world.indices().filter(|index| nodes.is_member(*index)).collect();
        let is_linked = |a, b| a == b || world.is_connected(a, b) && self.finds(a, b) && self.finds(b, a);
        let is_fine = |a: Index, b: Index| {
            let is_alive = a == b || nodes.shown(a, world.id(b)) == Some(MemberState::Alive);
            is_alive && members.iter().any(|via| is_linked(a, *via) && is_linked(*via, b))
        };
        let pairs = || members.iter().flat_map(|a| members.iter().map(move |b| (*a, *b)));
        // A crashed member that is still considered alive delays requests until it is detected.
        let is_healthy = |index: &Index| {
            !is_late(*index, *nodes)
                && !world.has_twin(world.id(*index))
                && world.is_up(*index)
                && nodes.live(*index).len() == members.len()
        };
        if !members.iter().all(is_healthy) || !pairs().all(|(a, b)| is_fine(a, b)) {
            return None;
        }
        let has_broken_link = pairs().any(|(a, b)| !is_linked(a, b));
        Some(Steady { since, members, has_broken_link })
    }
}
