//! Chooses which of the two connections to a member carries a datagram.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::connections::connection::Lane;

/// A datagram of this length takes the bulk connection if it is part of a burst.
const LONG_BYTES: usize = 512;
/// A burst is this many bytes to one member, beyond a steady rate of [`CALM_BYTES_PER_SECOND`].
const BURST_BYTES: u128 = 8 << 10;
const CALM_BYTES_PER_SECOND: u128 = 32 << 10;

/// A leaky bucket of the bytes for each address.
#[derive(Default)]
pub(super) struct Lanes(HashMap<SocketAddr, (Instant, u128)>);

impl Lanes {
    pub(super) fn choose(&mut self, to: SocketAddr, len: usize, now: Instant) -> Lane {
        let (filled_at, level) = self.0.entry(to).or_insert((now, 0));
        let leaked =
            (now - std::mem::replace(filled_at, now)).as_micros() * CALM_BYTES_PER_SECOND / 1_000_000;
        *level = (level.saturating_sub(leaked) + len as u128).min(BURST_BYTES * 3 / 2);

        if len >= LONG_BYTES && *level >= BURST_BYTES { Lane::Bulk } else { Lane::Main }
    }

    /// Forgets the buckets that have run empty, which takes less than a second.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (filled_at, _)| now - *filled_at < Duration::from_secs(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_datagrams_of_a_burst_take_the_bulk_connection() {
        let (mut lanes, to, start) = (Lanes::default(), ([10, 0, 0, 1], 1).into(), Instant::now());
        let mut is_bulk =
            |len, millis| lanes.choose(to, len, start + Duration::from_millis(millis)) == Lane::Bulk;

        assert_eq!((0..20).filter(|_| is_bulk(1_024, 0)).count(), 13);
        assert!(!is_bulk(100, 0));
        assert!(!(0..100).any(|index| is_bulk(1_024, 500 + index * 40)));
    }
}
