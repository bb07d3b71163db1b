//! The members that have opened a connection, and the way back to those that cannot be dialled.
//!
//! Such a member is behind NAT or a firewall. The core then sees the real source of its connection, as it would
//! over UDP, and validates that address (rule B16). Only datagrams to that source take the connection, so a
//! greeting cannot divert those to the address that it claims.
//!
//! A member whose gateway does not loop its public address back is first tried at the address of its own host, which
//! is also the source of its datagrams over UDP.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bruit_core::Backoff;
use bruit_core::sorted::SortedMap;
use mio::Token;

use crate::connections::frames::Greeting;
use crate::options::Protocol;

/// A failed dial counts only if the member was heard this shortly before. Otherwise it may be down or isolated.
const HEARD_RECENTLY: Duration = Duration::from_secs(2);
/// A single failure can be the start of an outage.
const FAILURES_TO_REPLY: u32 = 2;
/// The pauses between the dials that test whether the member has become reachable.
const TRIAL_PAUSE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// A caller is remembered for longer than an idle connection lasts.
const MEMORY: Duration = Duration::from_secs(200);
/// Further callers are assumed to be reachable.
const CALLERS_MAX: usize = 4_096;

/// An accepted connection that has just been read.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) token: Token,
    pub(super) greeting: Greeting,
    pub(super) source: SocketAddr,
    pub(super) protocol: Protocol,
}

/// How this member responds to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// It sends to the address in the greeting.
    Direct,
    /// It sends to this address, at which the caller listens on its own host.
    Bound(SocketAddr),
    /// It replies over the connection, which has this address for the core.
    Back(SocketAddr),
    /// It cannot respond.
    OneWay,
    /// The source of the connection stands for another member, so the caller must open a new one.
    Taken,
}

/// One process that has opened a connection.
struct Caller {
    heard_at: Instant,
    /// Whether the current dial has started shortly after this process was heard.
    is_tested: bool,
    /// The number of such dials that have failed in a row.
    failures: u32,
    next_trial_at: Instant,
    /// The source of the first TLS connection that has carried replies. It stands for the later ones too, so that
    /// their replacement costs no validation.
    source: Option<SocketAddr>,
}

#[derive(Default)]
pub(super) struct Callers {
    by_process: SortedMap<(SocketAddr, u64), Caller>,
    /// The connections that each real source stands for. The one that was read last is at the end.
    ways_back: HashMap<SocketAddr, Vec<Token>>,
}

impl Callers {
    /// Records that a member was heard, and decides how this member, which sends with `sent`, responds.
    pub(super) fn on_call(&mut self, call: Call, sent: Protocol, now: Instant) -> Route {
        let Call { token, greeting, source, protocol } = call;

        // A member that sends datagrams makes no dial that could fail. A sidecar connects from loopback.
        if sent == Protocol::Udp {
            let is_translated = source.ip() != greeting.sender.ip() && !source.ip().is_loopback();
            return if is_translated { Route::OneWay } else { Route::Direct };
        }

        let id = (greeting.sender, greeting.process);
        // During a migration, callers without a certificate must leave room for the others.
        let callers_max = if protocol == sent { CALLERS_MAX } else { CALLERS_MAX / 2 };
        if self.by_process.len() >= callers_max && !self.by_process.contains_key(&id) {
            return Route::Direct;
        }

        // A restarted member would otherwise lose the responses to such a caller until two dials have timed out.
        let failures = if greeting.is_unreachable && protocol == sent { FAILURES_TO_REPLY } else { 0 };
        let new = Caller { heard_at: now, is_tested: false, failures, next_trial_at: now, source: None };
        let caller = self.by_process.entry(id).or_insert(new);
        caller.heard_at = now;

        if caller.failures < FAILURES_TO_REPLY {
            return Route::Direct;
        }
        if let Some(bound) = greeting.bound {
            let greeting = Greeting { sender: bound, bound: None, ..greeting };
            let route = self.on_call(Call { greeting, ..call }, sent, now);
            return if route == Route::Direct { Route::Bound(bound) } else { route };
        }

        // A reply over another transport could expose what TLS protects.
        if protocol != sent {
            return Route::OneWay;
        }

        // Without TLS, anybody could claim to be this process.
        let source = if protocol == Protocol::Tls { self.lasting_source(id, source) } else { Some(source) };
        let Some(source) = source else { return Route::Taken };
        let ways = self.ways_back.entry(source).or_default();
        ways.retain(|way| *way != token);
        ways.push(token);
        Route::Back(source)
    }

    fn lasting_source(&mut self, id: (SocketAddr, u64), source: SocketAddr) -> Option<SocketAddr> {
        if let known @ Some(_) = self.by_process.get(&id)?.source {
            return known;
        }

        let is_taken = self.by_process.values().any(|other| other.source == Some(source));
        let caller = self.by_process.get_mut(&id).filter(|_| !is_taken)?;
        Some(*caller.source.insert(source))
    }

    /// Returns whether it is time to dial a caller's address again, after its dials have failed.
    pub(super) fn start_trial(&mut self, addr: SocketAddr, process: u64, now: Instant) -> bool {
        let caller = self.by_process.get_mut(&(addr, process));
        let Some(caller) = caller.filter(|caller| caller.failures > 0 && caller.next_trial_at <= now) else {
            return false;
        };
        caller.next_trial_at = now + TRIAL_PAUSE.nth(caller.failures - 1);
        true
    }

    fn at(&mut self, addr: SocketAddr) -> impl Iterator<Item = &mut Caller> {
        self.by_process.range_mut((addr, 0)..=(addr, u64::MAX)).map(|(_, caller)| caller)
    }

    pub(super) fn on_dial(&mut self, to: SocketAddr, now: Instant) {
        for caller in self.at(to) {
            caller.is_tested = now - caller.heard_at <= HEARD_RECENTLY;
        }
    }

    pub(super) fn on_dial_failed(&mut self, to: SocketAddr) {
        for caller in self.at(to) {
            caller.failures = caller.failures.saturating_add(std::mem::take(&mut caller.is_tested).into());
        }
    }

    /// Ends the use of real sources. The ways back stay, because the core may still send to them.
    pub(super) fn on_reached(&mut self, to: SocketAddr) {
        for caller in self.at(to) {
            caller.is_tested = false;
            caller.failures = 0;
        }
    }

    /// Returns the connections to a real source, the best one first. Some may have been closed.
    pub(super) fn ways_back(&self, to: SocketAddr) -> impl Iterator<Item = Token> {
        self.ways_back.get(&to).into_iter().flatten().rev().copied()
    }

    pub(super) fn expire(&mut self, is_open: impl Fn(&Token) -> bool, now: Instant) {
        self.ways_back.retain(|_, ways| {
            ways.retain(&is_open);
            !ways.is_empty()
        });
        self.by_process.retain(|_, caller| now - caller.heard_at < MEMORY);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    const PRIVATE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(172, 17, 0, 2)), 7_946);

    fn call(port: u16, protocol: Protocol) -> Call {
        let greeting =
            Greeting { sender: PRIVATE, dialled: PRIVATE, process: 1, bound: None, is_unreachable: false };
        Call { token: Token(port.into()), greeting, source: ([10, 0, 9, 9], port).into(), protocol }
    }

    /// Returns a table in which two dials have failed, each `delay` after a call.
    fn after_failures(sent: Protocol, delay: Duration, now: Instant) -> Callers {
        let mut callers = Callers::default();
        for _ in 0..FAILURES_TO_REPLY {
            assert_eq!(callers.on_call(call(1, sent), sent, now), Route::Direct);
            callers.on_dial(PRIVATE, now + delay);
            callers.on_dial_failed(PRIVATE);
        }
        callers
    }

    #[test]
    fn only_tls_lets_a_new_connection_take_over_a_source() {
        let now = Instant::now();
        for (protocol, port) in [(Protocol::Tls, 1), (Protocol::Tcp, 2)] {
            let mut callers = after_failures(protocol, Duration::ZERO, now);
            callers.on_call(call(1, protocol), protocol, now);

            let source = call(port, protocol).source;
            assert_eq!(callers.on_call(call(2, protocol), protocol, now), Route::Back(source));
            assert_eq!(
                (callers.ways_back(source).next(), callers.ways_back(PRIVATE).next()),
                (Some(Token(2)), None)
            );
        }
    }

    #[test]
    fn a_caller_is_tried_at_its_bound_address_before_it_gets_replies() {
        let (now, bound) = (Instant::now(), ([10, 0, 9, 9], 7_946).into());
        let mut callers = after_failures(Protocol::Tls, Duration::ZERO, now);
        let mut call = call(1, Protocol::Tls);
        call.greeting.bound = Some(bound);

        for _ in 0..FAILURES_TO_REPLY {
            assert_eq!(callers.on_call(call, Protocol::Tls, now), Route::Bound(bound));
            callers.on_dial(bound, now);
            callers.on_dial_failed(bound);
        }
        assert_eq!(callers.on_call(call, Protocol::Tls, now), Route::Back(call.source));
    }

    #[test]
    fn an_unreachable_caller_gets_replies_until_a_dial_succeeds() {
        let (mut callers, now) = (Callers::default(), Instant::now());
        let mut call = call(1, Protocol::Tls);
        call.greeting.is_unreachable = true;

        assert_eq!(callers.on_call(call, Protocol::Tls, now), Route::Back(call.source));
        assert!(callers.start_trial(PRIVATE, 1, now));
        callers.on_reached(PRIVATE);
        assert_eq!(callers.on_call(call, Protocol::Tls, now), Route::Direct);
    }

    #[test]
    fn replies_need_the_sent_transport() {
        let now = Instant::now();
        let mut callers = after_failures(Protocol::Tls, Duration::ZERO, now);
        let call = call(2, Protocol::Tcp);
        assert_eq!(callers.on_call(call, Protocol::Tls, now), Route::OneWay);
        assert_eq!(callers.ways_back(call.source).next(), None);
    }

    #[test]
    fn an_outage_or_a_successful_dial_leaves_the_route_direct() {
        let now = Instant::now();
        let isolated = after_failures(Protocol::Tls, HEARD_RECENTLY * 2, now);
        let mut reached = after_failures(Protocol::Tls, Duration::ZERO, now);
        reached.on_reached(PRIVATE);

        for mut callers in [isolated, reached] {
            assert_eq!(callers.on_call(call(2, Protocol::Tls), Protocol::Tls, now), Route::Direct);
        }
    }
}
