//! Records connectivity, so that a correctly detected partition does not count as an outdated view.

use bruit_core::Time;

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::process::Process;

/// Records which side of a partition each process is on, starting at `since`. A side is a set of processes
/// that are connected by intact links, directly or through other processes.
#[derive(Clone, Debug)]
pub(super) struct Sides {
    pub(super) since: Time,
    /// The side number of each process. Trailing zeros are omitted, so the list is empty in a connected
    /// network.
    pub(super) by_process: Vec<usize>,
}

/// The changes of connectivity so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Reach(pub(super) Vec<Sides>);

impl Reach {
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        // Starts and crashes can change connectivity, because one process can be the only connection between
        // two sides.
        let may_change = matches!(
            happening,
            Happening::CutMade { .. }
                | Happening::Healed { .. }
                | Happening::NetworkChanged
                | Happening::Started { .. }
                | Happening::Cloned { .. }
                | Happening::Crashed { .. }
                | Happening::Restarted { .. }
        );
        if !may_change {
            return;
        }

        let now = cluster.now();
        let sides = find_sides(cluster);
        self.0.pop_if(|last| last.since == now);
        if sides != self.sides_at(now) {
            self.0.push(Sides { since: now, by_process: sides });
        }
    }

    /// Returns the sides at a time, in the form of [`Sides::by_process`].
    pub(super) fn sides_at(&self, at: Time) -> &[usize] {
        let past = self.0.partition_point(|sides| sides.since <= at);
        self.0[..past].last().map_or(&[], |sides| &sides.by_process)
    }
}

/// Numbers the connected components of the network. A link counts as broken even if it is only one-way, lossy
/// or flapping because of a partition, since any of these faults justifies marking a member down.
fn find_sides<P: Process>(cluster: &Cluster<P>) -> Vec<usize> {
    let mut sides = vec![0; cluster.len()];
    let mut unvisited: Vec<Index> = cluster.alive().collect();
    let mut side = 0;

    while let Some(start) = unvisited.pop() {
        let mut stack = vec![start];
        while let Some(node) = stack.pop() {
            sides[node.get()] = side;
            let is_linked =
                |other: &mut Index| cluster.untouched(node, *other) && cluster.untouched(*other, node);
            stack.extend(unvisited.extract_if(.., is_linked));
        }
        side += 1;
    }

    sides.truncate(sides.iter().rposition(|side| *side != 0).map_or(0, |last| last + 1));
    sides
}
