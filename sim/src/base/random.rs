//! Seeded randomness: ChaCha8, of which only `next_u64` is used, with a separate stream for each purpose and
//! node. The key of a stream is the hash of the seed, the purpose and a number.
//!
//! Streams are independent, so adding a node, a check or a trace line does not change any other stream.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng};

use super::exponential::exponential;
use super::hash::mix;

/// The denominator of all probabilities, which the simulator expresses in parts per million.
pub const MILLION: u32 = 1_000_000;

/// What a stream of random numbers is used for. The discriminants must never change, because every trace
/// depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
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

/// A deterministic stream of random numbers.
#[derive(Clone, Debug)]
pub struct Random(ChaCha8Rng);

impl Random {
    /// Creates a stream from a seed, a purpose and a number. Each combination gives an independent stream.
    /// The purpose identifies what the stream is used for, and the number can be a node index or a round.
    ///
    /// The simulator reserves the purposes 1 to 20, and 900,000 and above.
    #[must_use]
    pub fn new(seed: u64, purpose: u64, number: u64) -> Self {
        let mut key = [0; 32];
        for (lane, chunk) in (0_u64..).zip(key.chunks_exact_mut(8)) {
            chunk.copy_from_slice(&mix(mix(seed, purpose), mix(number, lane)).to_le_bytes());
        }
        Self(ChaCha8Rng::from_seed(key))
    }

    pub(crate) fn of(seed: u64, purpose: Purpose, number: u64) -> Self {
        Self::new(seed, purpose as u64, number)
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, or zero if `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        scale(self.next_u64(), bound)
    }

    /// Returns a position in a sequence of `len` items, or zero if the sequence is empty.
    pub fn position(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).expect("the value is less than a usize")
    }

    /// Returns true with a probability of `ppm` parts per million.
    pub fn chance(&mut self, ppm: u32) -> bool {
        self.below(MILLION.into()) < ppm.into()
    }

    /// Returns a number in the range `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below((high - low).saturating_add(1))
    }

    /// Samples an exponential distribution with this mean.
    pub fn exponential(&mut self, mean: u64) -> u64 {
        exponential(self.next_u64(), mean)
    }

    /// Shuffles the items (Fisher and Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.position(last + 1));
        }
    }

    /// Returns 32 random bytes to seed a node's generator.
    pub fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        for chunk in seed.chunks_exact_mut(8) {
            chunk.copy_from_slice(&self.next_u64().to_le_bytes());
        }
        seed
    }
}

/// Scales 64 random bits to a number below `bound`: `bits / 2^64 * bound`, rounded down.
pub(crate) const fn scale(bits: u64, bound: u64) -> u64 {
    ((bits as u128 * bound as u128) >> 64) as u64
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
