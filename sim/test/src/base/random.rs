//! Seeded randomness: ChaCha8, of which only `next_u64` is used, with a separate stream for each purpose and
//! node. The key of a stream is the hash of the seed, the purpose and a number.
//!
//! Streams are independent, so adding a node, a check or a trace line does not change any other stream.

pub use bruit_core::app::Random;

/// The denominator of all probabilities, which the simulator expresses in parts per million.
pub const MILLION: u32 = 1_000_000;

/// What a stream of random numbers is used for. The discriminants must never change, because every trace
/// depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Purpose {
    Boot = 1,
    Delay = 2,
    Loss = 3,
    Duplicate = 4,
    Reorder = 5,
    Corrupt = 6,
    Cut = 7,
    Late = 8,
    Release = 9,
    Tie = 10,
    Offset = 11,
    Plan = 12,
    Workload = 13,
    Wide = 14,
    Settings = 15,
    Answers = 16,
    Entropy = 17,
    Keys = 18,
    Recorder = 19,
    Mixed = 20,
    App = 900_000,
    Request = 900_001,
    Requests = 900_002,
}

impl From<Purpose> for u64 {
    fn from(purpose: Purpose) -> Self {
        purpose as Self
    }
}

/// One stream of random numbers per node, created on first use. All these streams have the same `Purpose`.
#[derive(Clone, Debug)]
pub(crate) struct Streams {
    seed: u64,
    purpose: Purpose,
    nodes: Vec<Option<Box<Random>>>,
}

impl Streams {
    pub(crate) const fn new(seed: u64, purpose: Purpose) -> Self {
        Self { seed, purpose, nodes: Vec::new() }
    }

    pub(crate) fn of(&mut self, node: usize) -> &mut Random {
        if self.nodes.len() <= node {
            self.nodes.resize(node + 1, None);
        }
        let Self { seed, purpose, nodes } = self;
        nodes[node].get_or_insert_with(|| Box::new(Random::of(*seed, *purpose, node as u64)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_stream_is_determined_by_its_seed_purpose_and_number() {
        let draw = |purpose, number| Random::of(1, purpose, number).next_u64();
        assert_eq!(draw(Purpose::Delay, 0), draw(Purpose::Delay, 0));
        assert_ne!(draw(Purpose::Delay, 0), draw(Purpose::Delay, 1));
        assert_ne!(draw(Purpose::Delay, 0), draw(Purpose::Loss, 0));
    }

    #[test]
    fn random_numbers_stay_within_bounds() {
        let mut random = Random::new(7, 100, 0);
        assert!((0..1_000).all(|_| (5..=7).contains(&random.between(5, 7))));
        assert!((0..1_000).all(|_| random.below(3) < 3));
        assert_eq!(random.below(0), 0);
        assert!(!random.chance(0));
        assert!(random.chance(MILLION));
    }
}
