//! Seeded random choices.

use std::ops::Range;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng};

#[derive(Debug)]
pub(super) struct Random(ChaCha8Rng);

impl Random {
    /// Returns one of the independent streams of a seed.
    pub(super) fn new(seed: u64, stream: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(stream);
        Self(rng)
    }

    pub(super) fn pick(&mut self, range: Range<usize>) -> usize {
        range.start + self.0.next_u32() as usize % range.len()
    }

    pub(super) fn one_in(&mut self, n: usize) -> bool {
        self.pick(0..n) == 0
    }

    pub(super) fn duration(&mut self, range: Range<Duration>) -> Duration {
        range.start + (range.end - range.start) * (self.0.next_u32() % 1000) / 1000
    }

    pub(super) fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        for index in 1..items.len() {
            items.swap(index, self.pick(0..index + 1));
        }
        items
    }
}
