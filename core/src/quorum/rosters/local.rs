//! This node's roster, and the values derived solely from it and the member table.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::life::{Life, Lives};
use crate::api::roster::{Roster, RosterVersion, Seat};
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::error::Rejected;
use crate::membership::Peers;
use crate::status::Tally;

/// This node's current roster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LocalRoster {
    pub(crate) me: NodeId,
    pub(crate) roster: Option<Roster>,
    pub(crate) held: RosterRef,
    /// The bytes of the roster, as other members ask for them.
    pub(super) bytes: Vec<u8>,
}

impl LocalRoster {
    /// Reads the roster from its slot on the disk, if there is one. It sleeps: it may be an old one.
    pub(super) fn new(me: NodeId, slot: Option<&[u8]>, lives: &Lives) -> Option<Self> {
        let Some(slot) = slot else {
            return Some(Self { me, roster: None, held: RosterRef::NONE, bytes: Vec::new() });
        };
        let (version, bytes) = slot.split_first_chunk()?;
        let version = RosterVersion(u32::from_le_bytes(*version));
        let held = RosterRef { life: Some(lives.of(version)), version, is_verified: false };
        Some(Self { me, roster: Some(Roster::read(bytes).ok()?), held, bytes: bytes.to_vec() })
    }

    /// The roster that this node follows: the one that it holds, unless that sleeps.
    pub(super) fn followed(&self) -> Option<&Roster> {
        self.roster.as_ref().filter(|_| self.held.is_verified)
    }

    /// All nodes that vote, by id, also those that are inactive or removed. None while the roster sleeps.
    pub(crate) fn voters(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        self.followed().into_iter().flat_map(Roster::voters)
    }

    /// Whether the roster names a node, and not as one that was removed.
    pub(crate) fn names(&self, id: NodeId) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.nodes.get(&id).is_some_and(|seat| !seat.removed))
    }

    /// Whether the roster names a node at this address.
    pub(crate) fn is_at(&self, id: NodeId, addr: SocketAddr) -> bool {
        let is_there = |seat: &Seat| seat.addr == Some(addr);
        self.roster.as_ref().is_some_and(|roster| roster.nodes.get(&id).is_some_and(is_there))
    }

    /// Whether the roster names this node as a voter, also while it sleeps.
    pub(super) fn votes(&self) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.votes(self.me))
    }

    /// Whether this node votes, and no other one can.
    pub(super) fn is_last_voter(&self) -> bool {
        let mut voters = self.roster.iter().flat_map(Roster::voters);
        self.votes() && !voters.any(|(id, seat)| id != self.me && !seat.removed)
    }

    /// Whether the domain of this node is inactive. A roster that sleeps may be old, and keeps nobody away.
    pub(crate) fn is_inactive(&self) -> bool {
        self.followed().is_some_and(|roster| roster.is_silent(self.me))
    }

    /// The life of the roster. If nobody knows it, it is made from the roster.
    pub(super) fn life(&self) -> Life {
        let life = self.held.known_life();
        if life.is_unknown() { Life::made_from(self.held.version, &self.bytes) } else { life }
    }

    /// Refuses a roster with which nobody could lead: then nobody could change it back (rule E2).
    pub(super) fn must_have_majority(&self, roster: &Roster, peers: Peers<'_>) -> Result<(), Rejected> {
        let is_first = self.roster.is_none();
        // The first voters need not have started yet.
        let is_able = |(id, seat): &(NodeId, &Seat)| {
            let runs = is_first || *id == self.me || peers.live_addr(*id).is_some();
            runs && !seat.removed && roster.is_active(&seat.domain)
        };
        // A member that holds the roster of another life follows that one.
        let is_of_this_life = |id| is_first || id == self.me || self.held.counts(peers.held(id));
        let able = roster.voters().filter(is_able).map(|(id, _)| id);
        let (able, others): (Vec<_>, Vec<_>) = able.partition(|id| is_of_this_life(*id));
        if able.len() > roster.voters().count() / 2 {
            return Ok(());
        }
        Err(others.first().map_or(Rejected::TooFewVoters, |other| Rejected::OtherRoster(*other)))
    }

    /// The nodes whose majority wakes a roster that sleeps: the voters that count, or else all nodes.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        let roster = self.roster.as_ref();
        let has_voters = roster.is_some_and(|roster| roster.active_voters().next().is_some());
        let voters = roster.into_iter().flat_map(Roster::active_voters);
        let all = roster.filter(|_| !has_voters).into_iter().flat_map(|roster| &roster.nodes);
        voters.chain(all.map(|(id, seat)| (*id, seat)))
    }

    /// The awaited nodes that are together again, this node included (rule E17).
    pub(crate) fn together(&self, peers: Peers<'_>) -> Tally {
        let back = self.back(peers);
        Tally::of(self.awaited().map(|(id, seat)| !seat.removed && back(id)))
    }

    /// Tells which nodes are back: those that live and hold the same life. Without a roster they have lost
    /// their disks, and count unless somebody holds one of another origin: nobody could tell the last one.
    pub(super) fn back(&self, peers: Peers<'_>) -> impl Fn(NodeId) -> bool {
        let is_same_generation = |held: RosterRef| !held.is_some() || held.is_of_one_origin(self.held);
        let is_undisputed = peers.live_held().all(|(_, held)| is_same_generation(held));
        move |id| {
            let held = peers.held(id);
            let holds = self.held.counts(held) || is_undisputed && !held.is_some();
            id == self.me || peers.live_addr(id).is_some() && holds
        }
    }

    /// Whether members that do not vote here follow another roster. A lone voter must not wake beside them.
    pub(super) fn is_stranger(&self, peers: Peers<'_>) -> bool {
        let is_awaited = |id| self.awaited().any(|(voter, _)| voter == id);
        peers
            .live_held()
            .any(|(id, held)| held.is_verified && !held.is_same_generation(self.held) && !is_awaited(id))
    }

    /// Whether more members hold a roster of another origin than one of this origin.
    pub(super) fn is_outnumbered(&self, peers: Peers<'_>) -> bool {
        let held = peers.all_held().filter(|held| held.is_some());
        let (kin, others): (Vec<RosterRef>, Vec<RosterRef>) =
            held.partition(|held| held.is_of_one_origin(self.held));
        kin.len() < others.len()
    }

    pub(crate) fn check(&self) {
        let Some(roster) = &self.roster else { return };
        assert_eq!(roster.bytes(), self.bytes, "others are sent the roster that is held");
        let knows_life = self.held.life.is_none_or(|life| !life.is_unknown());
        assert!(knows_life || !self.held.is_verified, "who follows a roster knows its life");
    }
}
