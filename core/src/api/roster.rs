//! The roster: the nodes that belong to a group, which of them vote, and the domain of each. Plain data, and its bytes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::id::{NodeId, hash64, is_reachable};
use crate::base::limits::{NAME_BYTES_MAX, ROSTER_BYTES_MAX, ZONE_BYTES_MAX};
use crate::error::{DecodeError, Field, Rejected};
use crate::wire::{Put as _, Reader};

/// The nodes that belong to a group, and how they form a quorum. All members hold the same one.
///
/// ```
/// use bruit_core::quorum::{Roster, Seat};
///
/// let mut roster = Roster::of_voters(["db-1", "db-2", "db-3"]);
/// roster.add(Seat::new("web-1").domain("east"));
/// assert_eq!(roster.nodes.values().filter(|seat| seat.voter).count(), 3);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// How the quorum is formed.
    pub rule: Rule,
    /// Whether the local view leaves out all members that the roster does not name.
    pub closed: bool,
    /// Whether the voters grant leases, so that only the leader changes the roster. A member whose mode is
    /// [`Lease`](crate::ElectionMode::Lease) sets it with each change.
    pub leased: bool,
    /// The nodes, by id.
    pub nodes: BTreeMap<NodeId, Seat>,
    /// The domains that are inactive; all others are active. It matters with [`Rule::ActiveDomains`] only.
    pub inactive: BTreeSet<String>,
}

/// How a quorum is formed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Rule {
    /// More than half of all voters must be up.
    #[default]
    Majority,
    /// More than half of the voters in active domains must be up. The nodes of an inactive domain leave the group, and join it again when
    /// the domain is active.
    ActiveDomains,
    /// Every node that runs is in the quorum.
    Always,
}

/// One node of a [`Roster`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The name of the node, at most 64 bytes.
    pub name: String,
    /// Whether the node votes.
    pub voter: bool,
    /// The domain of the node, such as a data centre, at most 32 bytes; empty for none.
    pub domain: String,
    /// An address of the node. Members join and heal through it, and ask there whether a domain that is silent still runs.
    pub addr: Option<SocketAddr>,
    /// Whether the node was removed without a change of the quorum: if it votes, it counts as a voter that is not up.
    pub removed: bool,
}

impl Seat {
    /// A node of this name that does not vote.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// A node of this name that votes.
    #[must_use]
    pub fn voter(name: impl Into<String>) -> Self {
        Self { voter: true, ..Self::new(name) }
    }

    /// This node in a domain.
    #[must_use]
    pub fn domain(mut self, domain: impl Into<String>) -> Self {
        self.domain = domain.into();
        self
    }

    /// This node with an address.
    #[must_use]
    pub const fn addr(mut self, addr: SocketAddr) -> Self {
        self.addr = Some(addr);
        self
    }
}

/// A change of the roster. Each one gives the roster a new version, which then spreads to all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RosterChange {
    /// Replace the roster. The size of the quorum follows from its voters.
    ///
    /// With [`ElectionMode::Lease`](crate::ElectionMode::Lease) only the leader changes the roster, except the first one, which must be given
    /// to one node with that mode. One node may begin or cease to vote with each change, and the next such change must wait until a majority has adopted
    /// this one and a lease has passed ([`Rejected::RosterUnsettled`](crate::Rejected::RosterUnsettled)).
    Replace(Roster),
    /// Replace the roster, whichever voters change: a majority of them is gone for good. If it is only cut off, it has a leader of its own until it
    /// hears of this roster.
    Force(Roster),
    /// Add a node, or replace what the roster says of it. The quorum keeps its size: only a node that votes already may vote.
    Add {
        /// The id of the node.
        id: NodeId,
        /// What the roster says of it.
        seat: Seat,
    },
    /// Remove a node. The quorum keeps its size: a voter that was removed counts as one that is not up.
    Remove(NodeId),
    /// Make a domain active, or inactive.
    SetActive {
        /// The name of the domain.
        domain: String,
        /// Whether it is active.
        active: bool,
    },
    /// Move this node to another domain.
    Move {
        /// The name of the domain.
        domain: String,
    },
}

/// The version of a roster: a number that rises with each change, and a hash that tells two changes apart that were made at the same time.
/// Of two versions the greater one wins (rule E12).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RosterVersion(pub(crate) u32);

/// The bits of a version that are the hash.
const HASH_BITS: u32 = 12;

impl RosterVersion {
    /// The version of no roster.
    pub const NONE: Self = Self(0);

    /// The greatest number of a version.
    pub(crate) const NUMBER_MAX: u32 = u32::MAX >> HASH_BITS;

    /// The version of the roster with these [bytes](Roster::bytes) after so many changes, at most 2²⁰ − 1.
    #[must_use]
    pub fn of(number: u32, bytes: &[u8]) -> Self {
        let hash = u32::try_from(hash64(bytes) >> (u64::BITS - HASH_BITS)).expect("a few bits");
        Self(number << HASH_BITS | hash)
    }

    /// The version as the records of members name it.
    #[must_use]
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// The number of changes that have led to it.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0 >> HASH_BITS
    }
}

impl fmt::Display for RosterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:03x}", self.number(), self.0 & ((1 << HASH_BITS) - 1))
    }
}

const VOTER: u8 = 1;
const REMOVED: u8 = 2;
const INACTIVE: u8 = 4;
const HAS_ADDR: u8 = 8;

impl Roster {
    /// A roster of voters with these names.
    #[must_use]
    pub fn of_voters<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        let mut roster = Self::default();
        names.into_iter().for_each(|name| roster.add(Seat::voter(name)));
        roster
    }

    /// Adds a node, whose id is made from its name as the drivers do it.
    pub fn add(&mut self, seat: Seat) {
        self.nodes.insert(NodeId::from_name(&seat.name), seat);
    }

    /// Whether a node votes, also one that was removed.
    pub(crate) fn votes(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|seat| seat.voter)
    }

    /// This roster without the vote of a node. Where the rest of its entry has a meaning, that stays: whoever is in a closed roster is shown,
    /// and a domain may be inactive (rule E18).
    pub(crate) fn without_vote(&self, id: NodeId) -> Self {
        let mut roster = self.clone();
        if roster.closed || roster.rule == Rule::ActiveDomains {
            roster.nodes.entry(id).and_modify(|seat| (seat.voter, seat.removed) = (false, false));
        } else {
            roster.nodes.remove(&id);
        }
        roster
    }

    fn has_domain(&self, domain: &str) -> bool {
        !domain.is_empty() && self.nodes.values().any(|seat| seat.domain == domain)
    }

    /// All nodes that vote, by id, those of inactive domains and those that were removed included.
    pub(crate) fn voters(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        self.nodes.iter().filter(|(_, seat)| seat.voter).map(|(id, seat)| (*id, seat))
    }

    /// The voters that do not vote in another roster.
    pub(crate) fn voters_beside(&self, other: &Self) -> impl Iterator<Item = NodeId> {
        self.voters().map(|(id, _)| id).filter(|id| !other.nodes.get(id).is_some_and(|seat| seat.voter))
    }

    /// The voters that count: all, or those of active domains.
    pub(crate) fn active_voters(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        self.voters().filter(|(_, seat)| self.is_active(&seat.domain))
    }

    /// The domain of a node that the roster names.
    #[must_use]
    pub fn domain(&self, id: NodeId) -> Option<&str> {
        self.nodes.get(&id).map(|seat| seat.domain.as_str())
    }

    /// Whether the voters of this domain count, and its nodes take part in the group.
    #[must_use]
    pub fn is_active(&self, domain: &str) -> bool {
        self.rule != Rule::ActiveDomains || !self.inactive.contains(domain)
    }

    /// Whether a node must be silent, because its domain is inactive.
    #[must_use]
    pub fn is_silent(&self, id: NodeId) -> bool {
        self.domain(id).is_some_and(|domain| !self.is_active(domain))
    }

    /// The roster after a change that the node `me` was told to make.
    pub(crate) fn changed(&self, change: RosterChange, me: NodeId) -> Result<Self, Rejected> {
        let mut roster = self.clone();
        match change {
            RosterChange::Replace(other) | RosterChange::Force(other) => {
                if let Some(domain) = other.inactive.iter().find(|domain| !other.has_domain(domain)) {
                    return Err(Rejected::UnknownDomain(domain.clone()));
                }
                roster = other;
            }
            RosterChange::Add { id, seat } => {
                let votes = roster.nodes.get(&id).is_some_and(|seat| seat.voter);
                if votes != seat.voter {
                    return Err(Rejected::ChangesQuorum(id));
                }
                roster.nodes.insert(id, seat);
            }
            RosterChange::Remove(id) => {
                let seat = roster.nodes.get_mut(&id).ok_or(Rejected::UnknownMember(id))?;
                if seat.voter {
                    seat.removed = true;
                } else {
                    roster.nodes.remove(&id);
                }
            }
            RosterChange::SetActive { domain, active } => {
                if roster.rule != Rule::ActiveDomains {
                    return Err(Rejected::DomainsUnused);
                }
                if !roster.has_domain(&domain) {
                    return Err(Rejected::UnknownDomain(domain));
                }
                if active {
                    roster.inactive.remove(&domain);
                } else {
                    roster.inactive.insert(domain);
                }
            }
            RosterChange::Move { domain } => {
                roster.nodes.get_mut(&me).ok_or(Rejected::UnknownMember(me))?.domain = domain;
            }
        }
        // A domain that has no node any more is forgotten.
        let nodes = &roster.nodes;
        roster.inactive.retain(|domain| nodes.values().any(|seat| seat.domain == *domain));
        roster.validate()?;
        Ok(roster)
    }

    fn validate(&self) -> Result<(), Rejected> {
        let at_most = |what, len: usize, max| {
            if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
        };
        for (id, seat) in &self.nodes {
            if *id == NodeId::NOBODY {
                return Err(Rejected::UnknownMember(*id));
            }
            at_most(Field::Name, seat.name.len(), NAME_BYTES_MAX)?;
            at_most(Field::Domain, seat.domain.len(), ZONE_BYTES_MAX)?;
            if let Some(addr) = seat.addr.filter(|addr| !is_reachable(*addr)) {
                return Err(Rejected::Unreachable(addr));
            }
        }
        at_most(Field::Roster, self.bytes().len(), ROSTER_BYTES_MAX)
    }

    /// The bytes of the roster, as members send it (`docs/internals/wire-format.md`, §8). Equal rosters have equal bytes.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u8(match self.rule {
            Rule::Majority => 0,
            Rule::ActiveDomains => 1,
            Rule::Always => 2,
        });
        out.put_u8(u8::from(self.closed) | u8::from(self.leased) << 1);
        for (id, seat) in &self.nodes {
            let flag = |is: bool, flag| if is { flag } else { 0 };
            out.put_id(*id);
            out.put_u8(
                flag(seat.voter, VOTER)
                    | flag(seat.removed, REMOVED)
                    | flag(self.inactive.contains(&seat.domain), INACTIVE)
                    | flag(seat.addr.is_some(), HAS_ADDR),
            );
            seat.addr.into_iter().for_each(|addr| out.put_addr(addr));
            for text in [&seat.name, &seat.domain] {
                out.put_u8(u8::try_from(text.len()).unwrap_or(u8::MAX));
                out.put(text.as_bytes());
            }
        }
        out
    }

    /// Reads [`bytes`](Self::bytes).
    ///
    /// # Errors
    /// The bytes end too early, or are not those of a roster that could be set.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let rule = match reader.u8()? {
            0 => Rule::Majority,
            1 => Rule::ActiveDomains,
            2 => Rule::Always,
            _ => return Err(DecodeError::Invalid("rule")),
        };
        let flags = reader.u8()?;
        let mut roster = Self { rule, closed: flags & 1 == 1, leased: flags & 2 == 2, ..Self::default() };
        while reader.remaining() > 0 {
            let (id, flags) = (reader.id()?, reader.u8()?);
            let addr = if flags & HAS_ADDR == 0 { None } else { Some(reader.addr()?) };
            let [name, domain] = [(); 2].map(|()| {
                let len = usize::from(reader.u8()?);
                let text = core::str::from_utf8(reader.bytes(len)?);
                text.map(String::from).map_err(|_| DecodeError::Invalid("text"))
            });
            let (name, domain) = (name?, domain?);
            if flags & INACTIVE != 0 {
                roster.inactive.insert(domain.clone());
            }
            let (voter, removed) = (flags & VOTER != 0, flags & REMOVED != 0);
            roster.nodes.insert(id, Seat { name, voter, domain, addr, removed });
        }
        if roster.validate().is_err() || roster.bytes() != bytes {
            return Err(DecodeError::Invalid("roster"));
        }
        Ok(roster)
    }
}
