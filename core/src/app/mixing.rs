//! The integer hashing that random streams share with the simulator. Every trace depends on it, so it must not change.

pub const K0: u64 = 0x9e37_79b9_7f4a_7c15;
pub const K1: u64 = 0xd6e8_feb8_6659_fd93;

#[expect(clippy::cast_possible_truncation, reason = "folds the two halves of a double word")]
#[inline]
pub const fn fold(a: u64, b: u64) -> u64 {
    let wide = a as u128 * b as u128;
    (wide as u64) ^ (wide >> 64) as u64
}

/// Hashes two words to one.
#[must_use]
#[inline]
pub const fn mix(a: u64, b: u64) -> u64 {
    fold(fold(a ^ K0, b ^ K1) ^ K1, K0)
}

/// Scales 64 random bits to a number below `bound`: `bits / 2^64 * bound`, rounded down.
#[inline]
pub const fn scale(bits: u64, bound: u64) -> u64 {
    ((bits as u128 * bound as u128) >> 64) as u64
}
