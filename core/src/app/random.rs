//! The random numbers of an application. They come from the operating system, a seed, or a fuzzer's input.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng};

use super::exponential::exponential;
use super::mixing::{mix, scale};
use crate::base::rng::shuffle;

const MILLION: u32 = 1_000_000;

/// A deterministic stream of random numbers.
#[derive(Clone, Debug)]
pub struct Random {
    stream: ChaCha8Rng,
    /// The bytes that decide the next results. The stream continues after them, so that a loop that waits for a
    /// certain result still ends.
    script: VecDeque<u8>,
}

impl Random {
    /// Creates a stream from a seed, a purpose and a number. Each combination gives an independent stream.
    /// The purpose identifies what the stream is used for, and the number can be a node index or a round.
    ///
    /// The simulator reserves the purposes 1 to 20, and 900,000 and above.
    #[must_use]
    pub fn new(seed: u64, purpose: u64, number: u64) -> Self {
        let mut key = [0; 32];
        for (lane, chunk) in (0_u64..).zip(key.as_chunks_mut::<8>().0) {
            *chunk = mix(mix(seed, purpose), mix(number, lane)).to_le_bytes();
        }
        Self::from_seed(key)
    }

    /// Creates a stream like [`new`](Self::new), for one of the simulator's own purposes.
    #[doc(hidden)]
    pub fn of(seed: u64, purpose: impl Into<u64>, number: u64) -> Self {
        Self::new(seed, purpose.into(), number)
    }

    /// Creates a stream from 32 random bytes.
    #[must_use]
    pub fn from_seed(seed: [u8; 32]) -> Self {
        Self { stream: ChaCha8Rng::from_seed(seed), script: VecDeque::new() }
    }

    /// Lets a fuzzer's input decide the first results. Each takes as few bytes as its range needs.
    #[doc(hidden)]
    #[must_use]
    pub fn with_script(mut self, script: &[u8]) -> Self {
        self.script.extend(script);
        self
    }

    /// Reads a little-endian number with enough bytes to reach `max`.
    fn read_script(&mut self, max: u64) -> u64 {
        let len = (u64::BITS - max.leading_zeros()).div_ceil(8) as usize;
        let bytes = self.script.drain(..len.min(self.script.len()));
        bytes.rev().fold(0, |number, byte| number << 8 | u64::from(byte))
    }

    /// Returns the next 64 random bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        if self.script.is_empty() { self.stream.next_u64() } else { self.read_script(u64::MAX) }
    }

    /// Returns a number below `bound`, or zero if `bound` is zero.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        if self.script.is_empty() {
            return scale(self.stream.next_u64(), bound);
        }
        self.read_script(bound.saturating_sub(1)) % bound.max(1)
    }

    /// Returns up to `len_max` arbitrary bytes, such as the input of a parser. In the workload of a fuzz target, they
    /// come unchanged from the fuzzer's input.
    pub fn bytes(&mut self, len_max: usize) -> Vec<u8> {
        let len = self.position(len_max.saturating_add(1));
        (0..len).map(|_| self.below(256).to_le_bytes()[0]).collect()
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
        shuffle(items, |len| self.position(len));
    }

    /// Returns 32 random bytes to seed a node's generator.
    pub fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        for chunk in seed.as_chunks_mut::<8>().0 {
            *chunk = self.next_u64().to_le_bytes();
        }
        seed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_decides_the_first_results() {
        let mut random = Random::new(1, 100, 0).with_script(b"\x07\x02\x01\x03abc");
        assert_eq!((random.below(4), random.below(1_000)), (3, 258));
        assert_eq!(random.bytes(16), b"abc");
        assert_eq!(random.next_u64(), Random::new(1, 100, 0).next_u64());
    }
}
