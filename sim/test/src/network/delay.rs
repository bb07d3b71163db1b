//! The delay of a datagram.

use super::link::LinkProfile;
use crate::base::{Index, Purpose, Random, mix, scale};

pub(super) fn draw(profile: &LinkProfile, random: &mut Random) -> u64 {
    let mut delay = profile.delay_min;
    if profile.delay_spread > 0 {
        delay += random.below(profile.delay_spread.saturating_add(1));
    }
    if profile.delay_mean > 0 {
        delay += random.exponential(profile.delay_mean);
    }
    delay
}

/// Returns the fixed extra delay of the link from `from` to `to`, in `0..=max`.
pub(super) fn pair_offset(seed: u64, max: u64, from: Index, to: Index) -> u64 {
    let pair = u64::from(from.0) << 32 | u64::from(to.0);
    scale(mix(mix(seed, Purpose::Offset as u64), pair), max.saturating_add(1))
}
