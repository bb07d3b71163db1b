//! Network partitions with the shapes of Jepsen's partition nemesis.

use bruit_sim::Random;

/// Whether messages are dropped, indexed by receiver and then by sender. Jepsen calls this a grudge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DropMatrix(Vec<Vec<bool>>);

/// The shape of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionShape {
    /// Isolates one node.
    One,
    /// Separates less than a third of the nodes from the rest.
    MinorityThird,
    /// Separates the smaller half from the rest.
    Majority,
    /// Connects each node to a different majority.
    MajoritiesRing,
}

impl PartitionShape {
    const ALL: [Self; 4] = [Self::One, Self::MinorityThird, Self::Majority, Self::MajoritiesRing];

    pub(super) fn random(random: &mut Random) -> Self {
        Self::ALL[random.position(Self::ALL.len())]
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::One => "one",
            Self::MinorityThird => "minority-third",
            Self::Majority => "majority",
            Self::MajoritiesRing => "majorities-ring",
        }
    }

    /// Generates a random partition of this shape among `count` nodes.
    pub(super) fn partition(self, count: usize, random: &mut Random) -> DropMatrix {
        let mut nodes: Vec<usize> = (0..count).collect();
        random.shuffle(&mut nodes);
        match self {
            Self::One => DropMatrix::split(&nodes, 1),
            Self::MinorityThird => DropMatrix::split(&nodes, count.saturating_sub(1) / 3),
            Self::Majority => DropMatrix::split(&nodes, count / 2),
            Self::MajoritiesRing if count <= 5 => DropMatrix::ring(&nodes),
            Self::MajoritiesRing => DropMatrix::majorities(count, random),
        }
    }
}

impl DropMatrix {
    /// Returns a fully connected network.
    pub(super) fn none(count: usize) -> Self {
        Self(vec![vec![false; count]; count])
    }

    /// True if `to` drops the messages of `from`.
    pub(super) fn drops(&self, from: usize, to: usize) -> bool {
        self.0[to][from]
    }

    /// Separates the first `size` of `nodes` from the rest.
    fn split(nodes: &[usize], size: usize) -> Self {
        let mut drop_matrix = Self::none(nodes.len());
        for (position, node) in nodes.iter().enumerate() {
            for (other_position, other) in nodes.iter().enumerate() {
                drop_matrix.0[*node][*other] = (position < size) != (other_position < size);
            }
        }
        drop_matrix
    }

    /// Arranges the nodes in a ring. Each node receives only from its nearest neighbours, with which it forms
    /// a majority.
    fn ring(nodes: &[usize]) -> Self {
        let count = nodes.len();
        let majority = nodes.len() / 2 + 1;
        let mut drop_matrix = Self(vec![vec![true; count]; count]);
        for start in 0..count {
            let node_at = |position: usize| nodes[(start + position) % count];
            for position in 0..majority {
                drop_matrix.0[node_at(majority / 2)][node_at(position)] = false;
            }
        }
        drop_matrix
    }

    /// Builds a partition in which each node reaches a majority. It starts without links, and repeatedly
    /// links the nodes that have the fewest.
    fn majorities(count: usize, random: &mut Random) -> Self {
        let majority = count / 2 + 1;
        let mut drop_matrix = Self(vec![vec![true; count]; count]);
        let mut degrees = vec![1; count];
        for (node, row) in drop_matrix.0.iter_mut().enumerate() {
            row[node] = false;
        }

        loop {
            let mut order: Vec<usize> = (0..count).collect();
            random.shuffle(&mut order);
            order.sort_by_key(|node| degrees[*node]);
            let Some(&node) = order.first().filter(|node| degrees[**node] < majority) else {
                return drop_matrix;
            };

            let other = order.into_iter().find(|other| drop_matrix.0[node][*other]);
            let other = other.expect("a node without a majority has a blocked link");
            for (from, to) in [(node, other), (other, node)] {
                drop_matrix.0[to][from] = false;
                degrees[to] += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of senders that reach each node, including the node itself, in ascending order.
    fn in_degrees(drop_matrix: &DropMatrix) -> Vec<usize> {
        let mut in_degrees: Vec<_> =
            drop_matrix.0.iter().map(|row| row.iter().filter(|drops| !**drops).count()).collect();
        in_degrees.sort_unstable();
        in_degrees
    }

    #[test]
    fn partitions_have_expected_shapes() {
        let mut random = Random::new(1, 0, 0);
        let mut degrees_of =
            |target: PartitionShape, count| in_degrees(&target.partition(count, &mut random));
        assert_eq!(degrees_of(PartitionShape::One, 5), [1, 4, 4, 4, 4]);
        assert_eq!(degrees_of(PartitionShape::Majority, 5), [2, 2, 3, 3, 3]);
        assert_eq!(degrees_of(PartitionShape::MinorityThird, 25)[..9], [8, 8, 8, 8, 8, 8, 8, 8, 17]);
        assert_eq!(degrees_of(PartitionShape::MajoritiesRing, 5), [3; 5]);
        let ring = degrees_of(PartitionShape::MajoritiesRing, 25);
        assert!(ring.iter().all(|in_degrees| (13..=14).contains(in_degrees)), "{ring:?}");
        assert_eq!(degrees_of(PartitionShape::MajoritiesRing, 1), [1]);
    }

    #[test]
    fn no_node_is_partitioned_from_itself() {
        for seed in 0..20 {
            let mut random = Random::new(seed, 0, 0);
            let count = 1 + random.position(12);
            let drop_matrix = PartitionShape::random(&mut random).partition(count, &mut random);
            assert!((0..count).all(|node| !drop_matrix.drops(node, node)));
        }
    }
}
