//! The trace hash: a fast hash over 64-bit words (multiply and fold) that is chained over all events of a run
//! and recorded at the end of each simulated second.
//!
//! The hash is not cryptographic. Bytes are read as little-endian and lengths as 64 bits, so the value is the
//! same on every platform.

use bruit_core::Time;

use bruit_core::app::mixing::{K0, K1, fold, mix};

/// The hash of a byte string.
#[must_use]
#[doc(hidden)]
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut state = K0 ^ bytes.len() as u64;
    let (pairs, rest) = bytes.as_chunks::<16>();
    for pair in pairs {
        let (low, high) = pair.split_at(8);
        state = fold(word(low) ^ state, word(high) ^ K1);
    }

    if !rest.is_empty() {
        let mut last = [0; 16];
        last[..rest.len()].copy_from_slice(rest);
        state = fold(word(&last[..8]) ^ state, word(&last[8..]) ^ K1);
    }
    fold(state ^ K1, K0)
}

fn word(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("eight bytes"))
}

const SECOND: u64 = 1_000_000_000;

/// A running hash of all trace events in a run, with a checkpoint at the end of each simulated second.
#[derive(Clone, Debug)]
pub struct TraceHash {
    state: u64,
    seconds: Vec<u64>,
    next_checkpoint: u64,
}

impl TraceHash {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { state: mix(seed, K1), seconds: Vec::new(), next_checkpoint: SECOND }
    }

    /// Records the hash for every second that has ended by `now`.
    pub(crate) fn advance(&mut self, now: Time) {
        while now.as_nanos() >= self.next_checkpoint {
            self.seconds.push(self.state);
            self.next_checkpoint += SECOND;
        }
    }

    pub(crate) const fn add(&mut self, word: u64) {
        self.state = fold(self.state ^ word, K0).wrapping_add(K1);
    }

    /// Returns the hash of all trace events so far.
    #[must_use]
    pub const fn value(&self) -> u64 {
        self.state
    }

    /// Returns the hash at the end of each whole second so far.
    #[must_use]
    pub fn seconds(&self) -> &[u64] {
        &self.seconds
    }

    /// Returns the first second in which the hashes of two runs differ, or `None` if the hashes are equal
    /// until the shorter run ends.
    #[must_use]
    pub fn diverges(&self, other: &Self) -> Option<usize> {
        self.seconds.iter().zip(&other.seconds).position(|(ours, theirs)| ours != theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_changes_when_any_byte_or_the_length_changes() {
        let bytes = [3; 40];
        let whole = hash_bytes(&bytes);
        assert_eq!(whole, hash_bytes(&bytes));
        assert_ne!(whole, hash_bytes(&bytes[..39]));
        assert_ne!(hash_bytes(&[0; 3]), hash_bytes(&[0; 4]));

        for i in 0..bytes.len() {
            let mut other = bytes;
            other[i] ^= 1;
            assert_ne!(whole, hash_bytes(&other), "byte {i}");
        }
    }

    #[test]
    fn trace_comparison_returns_the_second_in_which_traces_diverge() {
        let mut a = TraceHash::new(1);
        let mut b = TraceHash::new(1);
        for second in 1..=5 {
            a.add(second);
            b.add(if second == 3 { 99 } else { second });
            a.advance(Time::from_secs(second));
            b.advance(Time::from_secs(second));
        }

        assert_eq!(a.diverges(&b), Some(2));
        assert_eq!(a.diverges(&a.clone()), None);
    }
}
