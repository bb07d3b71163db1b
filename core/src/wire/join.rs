//! The messages of the join handshake, which verifies that a joiner is reachable at its address (rule B10).

use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::member::{decode_state, encode_state};
use super::record::Record;
use crate::base::id::{Incarnation, MemberState};

/// Requests membership. If the cookie is valid, the receiver accepts the record and responds with a
/// [`JoinAnswer`]. Otherwise it sends a [`JoinEcho`] to the record's address and keeps no state (rule B10).
///
/// If the receiver knows the joiner at a higher incarnation or as departed, it responds with an
/// [`Accused`](super::Accused), and the joiner must first raise its incarnation. A member of a different
/// cluster responds with a `JoinEcho` without a cookie, which tells the joiner only that the other cluster
/// exists (rule B13).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Join<'a> {
    /// The cookie of the last join echo, or 0, or [`TO_GROUP`](Self::TO_GROUP).
    pub cookie: u64,
    /// The full cluster name (rule B13).
    pub cluster: &'a str,
    /// The record of the joiner.
    pub record: Record<'a>,
}

/// Sends a joiner a cookie and the state of its id. Once the id is free (rule A2a), the joiner repeats its
/// [`Join`] with the cookie, which validates its address.
///
/// A member also sends an echo to a node that it does not know, so that the node introduces itself. The
/// receiver ignores an unsolicited echo unless it comes from a known member's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinEcho {
    /// The cookie for the next [`Join`].
    pub cookie: u64,
    /// The source address of the join. A joiner without a configured address adopts it (rule A6).
    pub seen: SocketAddr,
    /// The state of the joiner's id in the sender's member table.
    pub name: NameState,
}

/// A node's knowledge of the id that a joiner is claiming (rule A2a).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameState {
    /// The id is unknown, but the node itself has not joined yet.
    NotJoined,
    /// The id is unknown.
    Unknown,
    /// A process is using the id, or has used it.
    Held(Holder),
}

/// The current or most recent process with an id, according to one member's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The state of the process.
    pub state: MemberState,
    /// The incarnation of the process.
    pub incarnation: Incarnation,
    /// The boot number of the process, or 0 if its record is unknown.
    pub boot: u64,
    /// The seniority of the process ([`Rank`](crate::base::id::Rank)); `u64::MAX` if its record is not known.
    pub seniority: u64,
    /// The address of the process; unspecified if it is not known.
    pub addr: SocketAddr,
}

impl Holder {
    /// The placeholder for an unknown address.
    pub(crate) const UNKNOWN_ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
}

/// Confirms a join. The receiver stops contacting seeds, and reconciles its member table with the sender's.
/// The receiver does not gossip the records that follow in the datagram, because other members already have
/// them.
///
/// The receiver ignores a confirmation from an address to which it has not sent a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinAnswer {
    /// The source address of the join.
    pub seen: SocketAddr,
    /// The digest of the sender's shared settings (rule G4).
    pub shared: u64,
    /// The number of members that the sender knows.
    pub members: u32,
}

/// Refuses a join, because the sender's table is full of live members (rule B11). The receiver notifies its
/// application, and keeps trying. It ignores a refusal from an address to which it has not sent a cookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinRefusal {
    /// The sender's `membership.members_max`.
    pub members_max: u32,
}

impl Join<'_> {
    /// The reserved cookie value for a join that is sent to a multicast group. Only some receivers respond
    /// (rule B15).
    pub const TO_GROUP: u64 = 1;
}

impl<'a> Body<'a> for Join<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let cookie = body.u64()?;
        let len = usize::from(body.u8()?);
        let cluster = core::str::from_utf8(body.bytes(len)?);
        let cluster = cluster.map_err(|_| DecodeError::Invalid("cluster id"))?;
        Ok(Self { cookie, cluster, record: Record::read(body.rest())? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.cookie);
        out.put_u8(u8::try_from(self.cluster.len()).expect("the cluster id is bounded by validation"));
        out.put(self.cluster.as_bytes());
        out.put(self.record.bytes());
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}@{}", self.record.id(), self.record.incarnation())
    }
}

// The response codes for a joiner whose id is unknown. Every other code encodes a `MemberState`.
const NOT_JOINED_CODE: u8 = 0x41;
const UNKNOWN_ID_CODE: u8 = 0x40;

impl Body<'_> for JoinEcho {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let cookie = body.u64()?;
        let seen = body.addr()?;

        let name = match body.u8()? {
            NOT_JOINED_CODE => NameState::NotJoined,
            UNKNOWN_ID_CODE => NameState::Unknown,
            byte => NameState::Held(Holder {
                state: decode_state(byte)?.0,
                incarnation: body.incarnation()?,
                boot: body.u64()?,
                seniority: body.u64()?,
                addr: body.addr()?,
            }),
        };
        Ok(Self { cookie, seen, name })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.cookie);
        out.put_addr(self.seen);

        match self.name {
            NameState::NotJoined => out.put_u8(NOT_JOINED_CODE),
            NameState::Unknown => out.put_u8(UNKNOWN_ID_CODE),
            NameState::Held(holder) => {
                out.put_u8(encode_state(holder.state, false));
                out.put_incarnation(holder.incarnation);
                out.put_u64(holder.boot);
                out.put_u64(holder.seniority);
                out.put_addr(holder.addr);
            }
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} to {}: ", self.seen)?;
        match self.name {
            NameState::NotJoined => f.write_str("not joined"),
            NameState::Unknown => f.write_str("unknown"),
            NameState::Held(Holder { state, incarnation, .. }) => {
                write!(f, "{} at {incarnation}", state.name())
            }
        }
    }
}

impl Body<'_> for JoinAnswer {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { seen: body.addr()?, shared: body.u64()?, members: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_addr(self.seen);
        out.put_u64(self.shared);
        out.put_u32(self.members);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} ({} members)", self.members)
    }
}

impl Body<'_> for JoinRefusal {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { members_max: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.members_max);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} ({} members)", self.members_max)
    }
}
