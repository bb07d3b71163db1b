//! The roster, which lists a cluster's nodes with their votes and domains, and its encoding. Plain data.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::error::{DecodeError, Field, Rejected};
use crate::base::id::{NodeId, hash64, is_reachable};
use crate::base::limits::{NAME_BYTES_MAX, ROSTER_BYTES_MAX, ZONE_BYTES_MAX};
use crate::wire::{Put as _, Reader};

/// The list of a cluster's configured nodes. The roster also specifies which nodes vote and how they form a
/// quorum. It is replicated to all members.
///
/// ```
/// use bruit_core::quorum::{Roster, Seat};
///
/// let mut roster = Roster::of_voters(["db-1", "db-2", "db-3"]);
/// roster.add(Seat::new("web-1").domain("east"));
/// assert_eq!(roster.nodes.values().filter(|seat| seat.voter).count(), 3);
/// ```
#[doc(alias("voters", "voter set"))]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// How the quorum is formed.
    pub rule: Rule,
    /// Whether the local view hides members that are not in the roster.
    pub closed: bool,
    /// Whether the voters grant leases, in which case only the leader can change the roster. Every change
    /// sets this flag if most voters are in [`Lease`](crate::ElectionMode::Lease) mode. Only a forced change clears
    /// it, once all voters run in another mode.
    pub leased: bool,
    /// The nodes, by id.
    pub nodes: BTreeMap<NodeId, Seat>,
    /// The inactive domains. A domain is a group of nodes, such as a data centre. All other domains are
    /// active. Used only with [`Rule::ActiveDomains`].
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
    /// More than half of the voters in active domains must be up. Nodes in an inactive domain leave the
    /// cluster, and rejoin when the domain is activated.
    ActiveDomains,
    /// Every running node has a quorum.
    Always,
}

/// A node's entry in a [`Roster`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The name of the node, at most 64 bytes.
    pub name: String,
    /// Whether the node votes.
    pub voter: bool,
    /// The domain of the node, such as a data centre, at most 32 bytes; empty for none.
    pub domain: String,
    /// The node's address. Members use it to join, to heal partitions, and to check whether an unreachable
    /// domain is still running.
    pub addr: Option<SocketAddr>,
    /// Whether the node was removed without resizing the quorum. A removed voter counts as a voter that is
    /// down.
    pub removed: bool,
}

impl Seat {
    /// Creates an entry for a non-voting node.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Creates an entry for a voter.
    #[must_use]
    pub fn voter(name: impl Into<String>) -> Self {
        Self { voter: true, ..Self::new(name) }
    }

    /// Sets the node's domain.
    #[must_use]
    pub fn domain(mut self, domain: impl Into<String>) -> Self {
        self.domain = domain.into();
        self
    }

    /// Sets the node's address.
    #[must_use]
    pub const fn addr(mut self, addr: SocketAddr) -> Self {
        self.addr = Some(addr);
        self
    }
}

/// A change to the roster. Each change creates a new roster version, which replicates to all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RosterChange {
    /// Replaces the roster. The new voters determine the quorum size.
    ///
    /// With [`ElectionMode::Lease`](crate::ElectionMode::Lease), submit the first roster to one node that
    /// runs in `Lease` mode. After that, only the leader can change the roster. Each change may add or remove
    /// at most one voter. The next change of voters must wait until a majority has adopted the previous
    /// change and one lease duration has passed
    /// ([`Rejected::RosterUncommitted`](crate::Rejected::RosterUncommitted)).
    Replace(Roster),
    /// Replaces the roster without safety checks, to recover from the permanent loss of a majority of the
    /// voters.
    ///
    /// This risks split brain: if the old majority is only partitioned, it keeps its own leader until it
    /// receives this roster.
    #[doc(alias = "split brain")]
    Force(Roster),
    /// Adds a node or replaces its entry. The quorum size does not change, so only an existing voter may be
    /// given a vote.
    Add {
        /// The id of the node.
        id: NodeId,
        /// The node's entry.
        seat: Seat,
    },
    /// Removes a node. The quorum size does not change, so a removed voter counts as down.
    Remove(NodeId),
    /// Activates or deactivates a domain.
    SetActive {
        /// The name of the domain.
        domain: String,
        /// Whether it is active.
        active: bool,
    },
    /// Moves this node to a different domain.
    Move {
        /// The name of the domain.
        domain: String,
    },
}

/// A roster version: a number that increases with each change, and a hash that orders concurrent changes. The
/// greater version wins (rule E12).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RosterVersion(pub(crate) u32);

/// The number of low bits of a version that hold the roster's hash.
const HASH_BITS: u32 = 12;

impl RosterVersion {
    /// The version that means that there is no roster.
    pub const NONE: Self = Self(0);

    /// The maximum number of roster changes that a version can count.
    pub(crate) const NUMBER_MAX: u32 = u32::MAX >> HASH_BITS;

    /// Computes the version of a roster from its change number (at most 2²⁰ − 1) and its
    /// [bytes](Roster::bytes).
    #[must_use]
    pub fn of(number: u32, bytes: &[u8]) -> Self {
        let hash = u32::try_from(hash64(bytes) >> (u64::BITS - HASH_BITS)).expect("only `HASH_BITS` remain");
        Self(number << HASH_BITS | hash)
    }

    /// Returns the version as encoded in member records.
    #[must_use]
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// Returns the number of changes that led to this version.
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

/// The random number that voters have drawn when they last continued a roster by attendance (rule E33). Later changes
/// keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Founding(pub(crate) u64);

impl Founding {
    /// The founding of a first roster.
    pub(crate) const FIRST: Self = Self(0);

    /// The bytes that any other founding adds to an encoded roster.
    pub(crate) const BYTES: usize = size_of::<u64>();

    pub(crate) const fn from_random(random: u64) -> Self {
        Self(random | 1)
    }
}

// The flags of an encoded roster.
const CLOSED_FLAG: u8 = 1;
const LEASED_FLAG: u8 = 2;
const HAS_FOUNDING: u8 = 4;

// The flags of an encoded roster entry.
const VOTER_FLAG: u8 = 1;
const REMOVED_FLAG: u8 = 2;
const INACTIVE_FLAG: u8 = 4;
const HAS_ADDR: u8 = 8;

impl Roster {
    /// Creates a roster in which all of the named nodes vote.
    #[must_use]
    pub fn of_voters<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        let mut roster = Self::default();
        for name in names {
            roster.add(Seat::voter(name));
        }
        roster
    }

    /// Adds a node. Its id is derived from its name, as in the drivers.
    pub fn add(&mut self, seat: Seat) {
        self.nodes.insert(NodeId::from_name(&seat.name), seat);
    }

    /// Returns whether a node is a voter. A removed voter still counts.
    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|seat| seat.voter)
    }

    /// Returns a copy of this roster in which the node `id` is not a voter.
    ///
    /// The node stays listed if its entry still matters: a closed roster hides unlisted nodes, and the entry
    /// may place the node in an inactive domain (rule E18).
    pub(crate) fn without_vote(&self, id: NodeId) -> Self {
        let mut roster = self.clone();
        if roster.closed || roster.rule == Rule::ActiveDomains {
            if let Some(seat) = roster.nodes.get_mut(&id) {
                seat.voter = false;
                seat.removed = false;
            }
        } else {
            roster.nodes.remove(&id);
        }
        roster
    }

    fn has_domain(&self, domain: &str) -> bool {
        !domain.is_empty() && self.nodes.values().any(|seat| seat.domain == domain)
    }

    /// Iterates over all voters in id order, including removed voters and voters in inactive domains.
    pub(crate) fn voters(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        self.nodes.iter().filter(|(_, seat)| seat.voter).map(|(id, seat)| (*id, seat))
    }

    /// Iterates over the voters of this roster that are not voters in `other`.
    pub(crate) fn voters_not_in(&self, other: &Self) -> impl Iterator<Item = NodeId> {
        self.voters().map(|(id, _)| id).filter(|id| !other.nodes.get(id).is_some_and(|seat| seat.voter))
    }

    /// Iterates over the voters that count towards the quorum, which excludes voters in inactive domains.
    pub(crate) fn active_voters(&self) -> impl Iterator<Item = (NodeId, &Seat)> {
        self.voters().filter(|(_, seat)| self.is_active(&seat.domain))
    }

    /// Iterates over the voters that are neither removed nor in an inactive domain.
    pub(crate) fn usable_voters(&self) -> impl Iterator<Item = NodeId> {
        self.active_voters().filter(|(_, seat)| !seat.removed).map(|(id, _)| id)
    }

    /// Returns the domain of a roster node.
    #[must_use]
    pub fn domain(&self, id: NodeId) -> Option<&str> {
        self.nodes.get(&id).map(|seat| seat.domain.as_str())
    }

    /// Returns whether a domain is active, so that its voters count and its nodes take part in the cluster.
    #[must_use]
    pub fn is_active(&self, domain: &str) -> bool {
        self.rule != Rule::ActiveDomains || !self.inactive.contains(domain)
    }

    /// Returns whether a node must stop sending because its domain is inactive.
    #[must_use]
    pub fn is_silent(&self, id: NodeId) -> bool {
        self.domain(id).is_some_and(|domain| !self.is_active(domain))
    }

    /// Returns the roster that results from applying `change` on the node `me`.
    pub(crate) fn with_change(&self, change: RosterChange, me: NodeId) -> Result<Self, Rejected> {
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
                // A removed voter keeps its entry, so that the quorum size does not change.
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

        // Drop inactive domains that no longer contain a node.
        let nodes = &roster.nodes;
        roster.inactive.retain(|domain| nodes.values().any(|seat| seat.domain == *domain));

        roster.validate()?;
        Ok(roster)
    }

    fn validate(&self) -> Result<(), Rejected> {
        let check_size = |what, len: usize, max| {
            if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
        };

        for (id, seat) in &self.nodes {
            if *id == NodeId::NOBODY {
                return Err(Rejected::UnknownMember(*id));
            }
            check_size(Field::Name, seat.name.len(), NAME_BYTES_MAX)?;
            check_size(Field::Domain, seat.domain.len(), ZONE_BYTES_MAX)?;
            if let Some(addr) = seat.addr.filter(|addr| !is_reachable(*addr)) {
                return Err(Rejected::Unreachable(addr));
            }
        }

        check_size(Field::Roster, self.bytes().len(), ROSTER_BYTES_MAX)
    }

    /// Encodes the roster in its wire format (`bruit::guides::wire_format`, §8). Equal rosters have equal
    /// encodings.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        self.bytes_with(Founding::FIRST)
    }

    /// Encodes the roster as members store and exchange it.
    pub(crate) fn bytes_with(&self, founding: Founding) -> Vec<u8> {
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        let has_founding = founding != Founding::FIRST;

        let mut out = Vec::new();
        out.put_u8(match self.rule {
            Rule::Majority => 0,
            Rule::ActiveDomains => 1,
            Rule::Always => 2,
        });
        out.put_u8(
            flag(self.closed, CLOSED_FLAG)
                | flag(self.leased, LEASED_FLAG)
                | flag(has_founding, HAS_FOUNDING),
        );
        if has_founding {
            out.put_u64(founding.0);
        }

        for (id, seat) in &self.nodes {
            out.put_id(*id);
            out.put_u8(
                flag(seat.voter, VOTER_FLAG)
                    | flag(seat.removed, REMOVED_FLAG)
                    | flag(self.inactive.contains(&seat.domain), INACTIVE_FLAG)
                    | flag(seat.addr.is_some(), HAS_ADDR),
            );

            if let Some(addr) = seat.addr {
                out.put_addr(addr);
            }
            for text in [&seat.name, &seat.domain] {
                out.put_u8(u8::try_from(text.len()).unwrap_or(u8::MAX));
                out.put(text.as_bytes());
            }
        }
        out
    }

    /// Decodes the output of [`bytes`](Self::bytes).
    ///
    /// # Errors
    /// Fails if the bytes are truncated, or are not the canonical encoding of a valid roster.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (roster, founding) = Self::read_with_founding(bytes)?;
        if founding == Founding::FIRST { Ok(roster) } else { Err(DecodeError::Invalid("roster")) }
    }

    /// Decodes the output of [`bytes_with`](Self::bytes_with).
    pub(crate) fn read_with_founding(bytes: &[u8]) -> Result<(Self, Founding), DecodeError> {
        let mut reader = Reader::new(bytes);
        let rule = match reader.u8()? {
            0 => Rule::Majority,
            1 => Rule::ActiveDomains,
            2 => Rule::Always,
            _ => return Err(DecodeError::Invalid("rule")),
        };
        let flags = reader.u8()?;
        let founding = if flags & HAS_FOUNDING == 0 { Founding::FIRST } else { Founding(reader.u64()?) };
        let mut roster = Self {
            rule,
            closed: flags & CLOSED_FLAG != 0,
            leased: flags & LEASED_FLAG != 0,
            ..Self::default()
        };

        while reader.remaining() > 0 {
            let id = reader.id()?;
            let flags = reader.u8()?;
            let addr = if flags & HAS_ADDR == 0 { None } else { Some(reader.addr()?) };
            let [name, domain] = [(); 2].map(|()| {
                let len = usize::from(reader.u8()?);
                let text = core::str::from_utf8(reader.bytes(len)?);
                text.map(String::from).map_err(|_| DecodeError::Invalid("text"))
            });
            let name = name?;
            let domain = domain?;

            if flags & INACTIVE_FLAG != 0 {
                roster.inactive.insert(domain.clone());
            }
            let voter = flags & VOTER_FLAG != 0;
            let removed = flags & REMOVED_FLAG != 0;
            roster.nodes.insert(id, Seat { name, voter, domain, addr, removed });
        }

        // A roster's version contains a hash of its bytes, so only the canonical encoding is valid.
        if roster.validate().is_err() || roster.bytes_with(founding) != bytes {
            return Err(DecodeError::Invalid("roster"));
        }
        Ok((roster, founding))
    }
}
