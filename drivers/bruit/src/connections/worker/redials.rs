//! Decides when an address may be dialled again after a failure.
//!
//! An address that has worked is retried quickly, so that an outage ends promptly. One that never has is probably
//! behind NAT, and its member is reached through others.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The pause after a failed attempt. Datagrams to that address are dropped meanwhile, and their retries back
/// off.
pub(super) const REDIAL_PAUSE: Duration = Duration::from_millis(250);
/// An address that has never worked pauses for as long as it has failed beyond this time, which covers the start of
/// a cluster.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(120);
/// An address is forgotten when it has not been dialled for this long.
const MEMORY: Duration = Duration::from_secs(3_600);
/// Beyond this many addresses, all are forgotten.
const ADDRESSES_MAX: usize = 16_384;

struct Address {
    /// The first failure, unless a dial has ever succeeded.
    failing_since: Option<Instant>,
    /// The end of the latest dial, and its error.
    dialled_at: Instant,
    error: Option<ErrorKind>,
}

#[derive(Default)]
pub(super) struct Redials(HashMap<SocketAddr, Address>);

impl Redials {
    /// Returns whether a dial must wait. A member without any connection has no other way, and so never waits long.
    pub(super) fn must_wait(
        &self,
        to: SocketAddr,
        is_connected: impl FnOnce() -> bool,
        now: Instant,
    ) -> bool {
        let Some(address) = self.0.get(&to) else { return false };
        let waited = now - address.dialled_at;

        let pause = address
            .failing_since
            .map_or(Duration::ZERO, |since| (address.dialled_at - since).saturating_sub(PATIENCE));

        // A timeout has been a pause already.
        let has_failed_quickly = address.error.is_some_and(|error| error != ErrorKind::TimedOut);
        has_failed_quickly && waited < REDIAL_PAUSE || waited < pause.min(PAUSE_MAX) && is_connected()
    }

    pub(super) fn has_worked(&self, to: SocketAddr) -> bool {
        self.0.get(&to).is_some_and(|address| address.failing_since.is_none())
    }

    pub(super) fn on_failure(&mut self, to: SocketAddr, error: ErrorKind, now: Instant) {
        let failing_since = self.0.get(&to).map_or(Some(now), |address| address.failing_since);
        self.insert(to, Address { failing_since, dialled_at: now, error: Some(error) });
    }

    pub(super) fn on_reached(&mut self, to: SocketAddr, now: Instant) {
        self.insert(to, Address { failing_since: None, dialled_at: now, error: None });
    }

    /// Ends the long pause of an address whose member has just opened a connection, and may be reachable now.
    pub(super) fn on_greeting(&mut self, from: SocketAddr, now: Instant) {
        if let Some(since) = self.0.get_mut(&from).and_then(|address| address.failing_since.as_mut()) {
            *since = now;
        }
    }

    fn insert(&mut self, to: SocketAddr, address: Address) {
        if self.0.len() >= ADDRESSES_MAX {
            self.0.clear();
        }
        self.0.insert(to, address);
    }

    /// Forgets the addresses that have been neither dialled nor connected for a long time.
    pub(super) fn expire(&mut self, is_open: impl Fn(SocketAddr) -> bool, now: Instant) {
        self.0.retain(|to, address| now - address.dialled_at < MEMORY || is_open(*to));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the dials in the last of ten minutes, if a datagram is sent each second.
    fn late_dials(mut redials: Redials, error: ErrorKind, is_connected: bool) -> usize {
        let (to, start) = (([10, 0, 0, 1], 1).into(), Instant::now());
        let dials = (1..600).filter(|second| {
            let now = start + Duration::from_secs(*second);
            let is_dialled = !redials.must_wait(to, || is_connected, now);
            if is_dialled {
                redials.on_failure(to, error, now);
            }
            is_dialled
        });
        dials.filter(|second| *second >= 540).count()
    }

    #[test]
    fn only_a_connected_member_backs_off_from_an_address_that_has_never_responded() {
        assert!(late_dials(Redials::default(), ErrorKind::TimedOut, true) <= 1);
        assert!(late_dials(Redials::default(), ErrorKind::ConnectionRefused, true) <= 1);
        assert_eq!(late_dials(Redials::default(), ErrorKind::TimedOut, false), 60);

        let mut reached = Redials::default();
        reached.on_reached(([10, 0, 0, 1], 1).into(), Instant::now());
        assert_eq!(late_dials(reached, ErrorKind::TimedOut, true), 60);
    }
}
