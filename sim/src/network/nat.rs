//! A NAT in front of a process. It maps outgoing datagrams to an external port and admits the responses.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::Time;
use serde::{Deserialize, Serialize};

use super::address::SOCKET_PORT;
use crate::base::{mix, of_bytes};

/// The time after which a translator forgets a port through which nothing passes.
const OPEN_FOR: Duration = Duration::from_secs(30);
/// The first port that is lent.
const LENT: u16 = 20_000;
/// The published port.
pub(super) const PUBLISHED: u16 = 17_569;

/// The type of a NAT.
#[doc(alias = "NAT")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Translation {
    /// All receivers see the same external port, and each receiver can send to that port for 30 s.
    #[default]
    Cone,
    /// Each receiver sees a different external port. Only that receiver can send to the port, for 30 s.
    Symmetric,
    /// Like `Cone`, but one external port is always forwarded to the process. The process advertises that
    /// port as its address.
    Published,
}

/// The port mappings of one NAT.
#[derive(Clone, Debug)]
pub(super) struct Nat {
    pub(super) kind: Translation,
    /// The lent ports by port and receiver: when something last passed, and the port of the process behind
    /// it.
    open: BTreeMap<(u16, SocketAddr), (Time, u16)>,
    /// Who has sent something to the published port, and when something last passed. They are answered from
    /// there.
    guests: BTreeMap<SocketAddr, Time>,
}

impl Nat {
    pub(super) const fn new(kind: Translation) -> Self {
        Self { kind, open: BTreeMap::new(), guests: BTreeMap::new() }
    }

    /// The port that `to` sees of a datagram that the process sends from `port`.
    pub(super) fn leave(&mut self, now: Time, port: u16, to: SocketAddr) -> u16 {
        if let Some(last) = self.guests.get_mut(&to).filter(|last| now.since(**last) <= OPEN_FOR) {
            *last = now;
            return PUBLISHED;
        }
        let own = match self.kind {
            Translation::Symmetric => 1 + mix(of_bytes(to.to_string().as_bytes()), 0) % 9_000,
            Translation::Cone | Translation::Published => 0,
        };
        let lent = LENT + port % 1_000 + u16::try_from(own).expect("at most 9 000");
        self.open.insert((lent, to), (now, port));
        lent
    }

    /// The port of the process that a datagram from `source` is for; `None` if the translator drops it.
    pub(super) fn enter(&mut self, now: Time, port: u16, source: SocketAddr) -> Option<u16> {
        if self.kind == Translation::Published && port == PUBLISHED {
            self.guests.insert(source, now);
            return Some(SOCKET_PORT);
        }
        let (last, inner) = self.open.get_mut(&(port, source))?;
        if now.since(*last) > OPEN_FOR {
            self.open.remove(&(port, source));
            return None;
        }
        *last = now;
        Some(*inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], SOCKET_PORT))
    }

    #[test]
    fn only_who_was_sent_something_may_answer_and_only_for_a_while() {
        let mut cone = Nat::new(Translation::Cone);
        let port = cone.leave(Time::ZERO, SOCKET_PORT, peer(1));
        assert_eq!(cone.enter(Time::ZERO, port, peer(2)), None);
        assert_eq!(cone.enter(Time::from_secs(29), port, peer(1)), Some(SOCKET_PORT));
        assert_eq!(cone.enter(Time::from_secs(58), port, peer(1)), Some(SOCKET_PORT), "it was used since");
        assert_eq!(cone.enter(Time::from_secs(89), port, peer(1)), None);
        assert_eq!(cone.leave(Time::ZERO, SOCKET_PORT, peer(2)), port);
    }

    #[test]
    fn a_symmetric_translator_shows_each_receiver_another_port() {
        let mut symmetric = Nat::new(Translation::Symmetric);
        let ports = [1, 2].map(|number| symmetric.leave(Time::ZERO, SOCKET_PORT, peer(number)));
        assert_ne!(ports[0], ports[1]);
        assert_eq!(symmetric.enter(Time::ZERO, ports[0], peer(2)), None);
    }

    #[test]
    fn a_published_port_is_always_open_and_answers_come_from_there() {
        let mut published = Nat::new(Translation::Published);
        assert_ne!(published.leave(Time::ZERO, SOCKET_PORT, peer(9)), PUBLISHED);
        assert_eq!(published.enter(Time::from_secs(100), PUBLISHED, peer(9)), Some(SOCKET_PORT));
        assert_eq!(published.leave(Time::from_secs(130), SOCKET_PORT, peer(9)), PUBLISHED);
        assert_ne!(published.leave(Time::from_secs(161), SOCKET_PORT, peer(9)), PUBLISHED);
    }
}
