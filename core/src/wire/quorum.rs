//! The messages that replicate the roster, and that test a new voter.

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;

/// Requests a part of a roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RosterAsk {
    /// The roster version that the receiver advertises in its record.
    pub version: u32,
    /// The number of bytes that the sender has already received.
    pub offset: u32,
}

/// A part of a roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RosterPart<'a> {
    /// The version of the roster.
    pub version: u32,
    /// The length of the whole roster in bytes.
    pub len: u32,
    /// The byte offset of this part in the roster.
    pub offset: u32,
    /// The bytes of the part.
    pub bytes: &'a [u8],
}

impl<'a> Body<'a> for RosterAsk {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { version: body.u32()?, offset: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.version);
        out.put_u32(self.offset);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {:x} from {}", self.version, self.offset)
    }
}

impl<'a> Body<'a> for RosterPart<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { version: body.u32()?, len: body.u32()?, offset: body.u32()?, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.version);
        out.put_u32(self.len);
        out.put_u32(self.offset);
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = u64::from(self.offset) + self.bytes.len() as u64;
        write!(f, "{name} {:x} {}..{end} of {}", self.version, self.offset, self.len)
    }
}

/// Asks a member to show that it can vote, before the leader adds it as a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrialAsk {
    /// A random number, which the vote echoes. A retransmission has the same number.
    pub ticket: u64,
    /// The leader's `election.lease` in nanoseconds. A member with another value does not respond.
    pub lease: u64,
    /// The leader's `election.drift_ppm`. A member with another value does not respond.
    pub drift_ppm: u32,
}

/// Shows that the sender could vote now. It promises nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrialVote {
    /// The number of the request.
    pub ticket: u64,
}

impl<'a> Body<'a> for TrialAsk {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { ticket: body.u64()?, lease: body.u64()?, drift_ppm: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64s([self.ticket, self.lease]);
        out.put_u32(self.drift_ppm);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {:x}", self.ticket)
    }
}

impl<'a> Body<'a> for TrialVote {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { ticket: body.u64()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.ticket);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {:x}", self.ticket)
    }
}
