//! Membership updates, which are piggybacked on any datagram that has room (SWIM §4.1).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::record::Record;
use super::sizes::{ACCUSED_BYTES, VERDICT_BYTES};
use crate::base::id::{Incarnation, MemberState, NodeId};

/// Carries the record of a live member. The receiver stores the record if it is newer than the stored record.
/// The receiver then considers the member alive, unless a verdict at the same or a higher incarnation
/// overrides that (rule B2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alive<'a>(
    /// The record of the member that is alive at the record's incarnation.
    pub Record<'a>,
);

/// Carries a verdict about a member. If the verdict supersedes the receiver's entry for the member, the
/// receiver applies and gossips it (SWIM §4.2).
///
/// A Down verdict about a member that the receiver considers alive only starts a suspicion (rule B1). The
/// receiver refutes a verdict about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The member that the verdict is about; never 0.
    pub id: NodeId,
    /// The member's incarnation to which the verdict applies.
    pub incarnation: Incarnation,
    /// The reported state. `Alive` means that the member was seen at this incarnation, and that the sender is
    /// missing its record (rule B2).
    pub state: MemberState,
    /// Whether an operator removed the member. Applies only to `Left` (rule A7).
    pub removed: bool,
    /// The milliseconds since the verdict was issued, or 0 for a suspicion (rule B3).
    pub age: u32,
    /// The member that issued the verdict, or 0 if the sender does not know that member.
    pub author: NodeId,
}

/// Informs the receiver that the sender's entry for it has a higher incarnation, is not Alive, or names a
/// different process. The receiver refutes this with a higher incarnation and responds with its record (rule
/// A4). A receiver that was removed since its latest join stops (rule A7).
///
/// A node sends each member at most one accusation per probe interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accused {
    /// The receiver's incarnation in the sender's table.
    pub incarnation: Incarnation,
    /// The receiver's state in the sender's table.
    pub state: MemberState,
    /// Whether an operator removed the receiver. Applies only to `Left`.
    pub removed: bool,
    /// The boot number of the process that used this incarnation, or 0 if no record proves it (rule A1).
    pub boot: u64,
}

/// The bit of an encoded state that is set if an operator removed the member.
const REMOVED_FLAG: u8 = 0x80;

pub(super) const fn encode_state(state: MemberState, removed: bool) -> u8 {
    let state = match state {
        MemberState::Alive => 0,
        MemberState::Suspect => 1,
        MemberState::Down => 2,
        MemberState::Left => 3,
    };
    if removed { state | REMOVED_FLAG } else { state }
}

pub(super) const fn decode_state(byte: u8) -> Result<(MemberState, bool), DecodeError> {
    let state = match byte & 0x0f {
        0 => MemberState::Alive,
        1 => MemberState::Suspect,
        2 => MemberState::Down,
        3 => MemberState::Left,
        _ => return Err(DecodeError::Invalid("state")),
    };
    Ok((state, byte & REMOVED_FLAG != 0))
}

impl<'a> Body<'a> for Alive<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Record::read(body.rest()).map(Self)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(self.0.bytes());
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}@{}", self.0.id(), self.0.incarnation())
    }
}

impl Verdict {
    /// Encodes the body into a fixed-size array. Speed matters here, because each datagram carries many
    /// `Verdict` messages while members are failing.
    #[inline]
    pub(super) fn body(&self) -> [u8; VERDICT_BYTES] {
        let mut body = [0; VERDICT_BYTES];
        body[..8].copy_from_slice(&self.id.0.to_le_bytes());
        body[8..16].copy_from_slice(&self.incarnation.epoch.to_le_bytes());
        body[16..20].copy_from_slice(&self.incarnation.counter.to_le_bytes());
        body[20] = encode_state(self.state, self.removed);
        body[21..25].copy_from_slice(&self.age.to_le_bytes());
        body[25..].copy_from_slice(&self.author.0.to_le_bytes());
        body
    }
}

impl Body<'_> for Verdict {
    #[inline]
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let body: &[u8; VERDICT_BYTES] = body.rest().first_chunk().ok_or(DecodeError::Truncated)?;
        let mut body = Reader::new(body);

        let id = body.id()?;
        let incarnation = body.incarnation()?;
        let (state, removed) = decode_state(body.u8()?)?;
        if id == NodeId::NOBODY {
            return Err(DecodeError::Invalid("verdict"));
        }
        Ok(Self { id, incarnation, state, removed, age: body.u32()?, author: body.id()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(&self.body());
    }

    /// Prints the verdict's state instead of the message name.
    fn print(&self, _name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let removed = if self.removed { " (removed)" } else { "" };
        write!(f, "{} {}@{} by {}{removed}", self.state.name(), self.id, self.incarnation, self.author)
    }
}

impl Accused {
    #[inline]
    pub(super) fn body(&self) -> [u8; ACCUSED_BYTES] {
        let mut body = [0; ACCUSED_BYTES];
        body[..8].copy_from_slice(&self.incarnation.epoch.to_le_bytes());
        body[8..12].copy_from_slice(&self.incarnation.counter.to_le_bytes());
        body[12] = encode_state(self.state, self.removed);
        body[13..].copy_from_slice(&self.boot.to_le_bytes());
        body
    }
}

impl Body<'_> for Accused {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let incarnation = body.incarnation()?;
        let (state, removed) = decode_state(body.u8()?)?;
        Ok(Self { incarnation, state, removed, boot: body.u64()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(&self.body());
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}@{}", self.state.name(), self.incarnation)
    }
}
