//! Arguments for commands. About half of them are ordinary, so that an extreme value in one field is not
//! always masked by the rejection of another field.

use core::net::{Ipv6Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::broadcast::FirstPhase;
use bruit_core::quorum::{Roster, RosterChange, Rule, Seat};
use bruit_core::shards::ShardSet;
use bruit_core::{Broadcast, Discovery, Expect, NodeId, Query, Reply, Version, Write, virtual_addr};

use super::choices::Choices;
use super::voters::{self, CONTENDED_LOCK};

/// Boundary values for lengths: at and just above the maximum size of a name, a payload or a length field.
const BOUNDARY_LENGTHS: [usize; 16] =
    [0, 32, 33, 64, 65, 190, 191, 255, 256, 512, 513, 1_024, 1_025, 65_000, 65_536, 65_537];

pub(super) struct Arguments<'a>(pub(super) Choices<'a>);

impl Arguments<'_> {
    pub(super) fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.0.position(values.len())]
    }

    pub(super) fn flag(&mut self) -> bool {
        self.one_of(&[false, true])
    }

    fn optional<T>(&mut self, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.flag().then(|| value(self))
    }

    /// Returns a list of any length. `item` builds each element from its position, so that a long list
    /// consumes no additional fuzz input.
    fn numbered<T>(&mut self, item: impl FnMut(u64) -> T) -> Vec<T> {
        (1..=self.one_of(&[0, 0, 0, 1, 3, 63, 64, 256])).map(item).collect()
    }

    pub(super) fn number<T: Copy + From<u8>>(&mut self, max: T) -> T {
        self.one_of(&[1.into(), 2.into(), 8.into(), 0.into(), max])
    }

    pub(super) fn duration(&mut self) -> Duration {
        match self.0.byte() % 10 {
            0 => Duration::ZERO,
            1 => Duration::from_nanos(1),
            2 => Duration::from_secs(3_600),
            3 => Duration::from_nanos(u64::MAX),
            4 => Duration::MAX,
            ordinary => Duration::from_millis(500) * ordinary.into(),
        }
    }

    pub(super) fn text(&mut self) -> String {
        match self.0.byte() % 8 {
            0..=3 => CONTENDED_LOCK.to_owned(),
            4 => String::from_utf8_lossy(self.0.bytes(12)).into_owned(),
            // Use a multi-byte character, so that truncation can split it.
            5 => "€".repeat(self.one_of(&BOUNDARY_LENGTHS).div_ceil(3)),
            _ => "x".repeat(self.one_of(&BOUNDARY_LENGTHS)),
        }
    }

    pub(super) fn id(&mut self) -> NodeId {
        NodeId(self.one_of(&[1, 2, 3, 4, 0, u64::MAX]))
    }

    pub(super) fn ids(&mut self) -> Vec<NodeId> {
        let mut ids = self.numbered(NodeId);
        ids.extend(self.optional(Self::id));
        ids
    }

    pub(super) fn addr(&mut self) -> SocketAddr {
        match self.0.byte() % 7 {
            4 => ([0, 0, 0, 0], 0).into(),
            5 => ([239, 1, 1, 1], 1).into(),
            6 => (Ipv6Addr::from_bits(u128::MAX >> 2), u16::MAX).into(),
            index => virtual_addr(u64::from(index) + 1),
        }
    }

    pub(super) fn addrs(&mut self) -> Vec<SocketAddr> {
        let mut addrs = self.numbered(virtual_addr);
        addrs.extend(self.optional(Self::addr));
        addrs
    }

    pub(super) fn tags(&mut self) -> BTreeMap<String, String> {
        let numbered = self.numbered(|number| (number.to_string(), String::new()));
        numbered.into_iter().chain(self.optional(|arguments| (arguments.text(), arguments.text()))).collect()
    }

    pub(super) fn writes(&mut self) -> Vec<Write> {
        let mut writes = self.numbered(|number| Write::put(format!("k{number}"), "v"));
        for _ in 0..self.0.position(3) {
            let version = Version { epoch: u64::MAX, number: u64::MAX };
            let mut write = Write::delete(self.text());
            write.value = self.optional(Self::text).map(String::into_bytes);
            write.ttl = self.optional(Self::duration);
            write.expect =
                self.one_of(&[Expect::Anything, Expect::Anything, Expect::Nothing, Expect::Version(version)]);
            writes.push(write);
        }
        writes
    }

    pub(super) fn broadcast(&mut self) -> Broadcast {
        let mut broadcast = Broadcast::new(self.text(), self.text());
        broadcast.report = self.optional(Self::duration);
        broadcast.first = self.optional(Self::first_phase);
        broadcast
    }

    fn first_phase(&mut self) -> FirstPhase {
        match self.0.byte() % 5 {
            0 => FirstPhase::None,
            1 => FirstPhase::Relay { fanout: self.number(u8::MAX) },
            2 => FirstPhase::Collect { every: self.duration() },
            3 => FirstPhase::Multicast { group: self.optional(Self::addr) },
            _ => FirstPhase::Push { fanout: self.number(u8::MAX) },
        }
    }

    pub(super) fn query(&mut self) -> Query {
        let mut query = Query::new(self.text(), self.text());
        query.zone = self.optional(Self::text).unwrap_or_default();
        query.tags = self.optional(Self::tags).unwrap_or_default();
        query.within(self.duration())
    }

    pub(super) fn reply(&mut self) -> Reply {
        match self.0.byte() % 3 {
            0 => Reply::Nothing,
            1 => Reply::Payload(self.text().into_bytes()),
            _ => Reply::Failed(self.text()),
        }
    }

    pub(super) fn discovery(&mut self) -> Discovery {
        match self.0.byte() % 4 {
            0 => Discovery::Complete,
            1 => Discovery::Started,
            2 => Discovery::Found(self.addrs()),
            _ => Discovery::Failed,
        }
    }

    pub(super) fn roster_change(&mut self) -> RosterChange {
        match self.0.byte() % 6 {
            0 => RosterChange::Replace(self.roster()),
            1 => RosterChange::Force(self.roster()),
            2 => RosterChange::Add { id: self.id(), seat: self.seat() },
            3 => RosterChange::Remove(self.id()),
            4 => RosterChange::SetActive { domain: self.text(), active: self.flag() },
            _ => RosterChange::Move { domain: self.text() },
        }
    }

    fn roster(&mut self) -> Roster {
        let mut roster = if self.flag() { Roster::default() } else { voters::roster() };
        roster.rule = self.one_of(&[Rule::Majority, Rule::ActiveDomains, Rule::Always]);
        roster.closed = self.flag();
        roster.inactive.extend(self.optional(Self::text));

        let seat = self.seat();
        roster.nodes.extend(self.ids().into_iter().map(|id| (id, seat.clone())));
        roster
    }

    fn seat(&mut self) -> Seat {
        Seat {
            name: self.text(),
            voter: self.flag(),
            domain: self.text(),
            addr: self.optional(Self::addr),
            removed: self.flag(),
        }
    }

    pub(super) fn shard_set(&mut self) -> ShardSet {
        let mut set = ShardSet::new(self.text(), self.one_of(&[4, 4, 4, 1, 0, 4_096, 4_097, u16::MAX]));
        set.weight = self.number(u16::MAX);
        set.min_members = self.number(u32::MAX);
        set.moves_max = self.number(u32::MAX);
        set.rebalance_after = self.optional(Self::duration);
        set.release_within = self.optional(Self::duration);
        set.ttl = self.optional(Self::duration);
        set
    }
}
