//! The messages that resolve conflicts between processes with the same id (rules A2b and A2c).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use crate::base::id::{NodeId, Rank};

/// Tests whether another process is running with an id. Such a process responds with a [`Claim`] of the same
/// size.
///
/// Any other member forwards the challenge to its address for that id, and returns the response. Two
/// duplicates may be able to reach each other only through other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The challenged id.
    pub id: NodeId,
    /// A fresh random number, which the response echoes.
    pub nonce: u64,
    /// The rank of the challenger.
    pub rank: Rank,
}

/// Responds to an [`Ask`]: the sender is running with the id. The process with the greater rank stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The challenged id.
    pub id: NodeId,
    /// The nonce of the challenge.
    pub nonce: u64,
    /// The rank of the responding process.
    pub rank: Rank,
}

fn decode_fields(mut body: Reader<'_>) -> Result<(NodeId, u64, Rank), DecodeError> {
    Ok((body.id()?, body.u64()?, body.rank()?))
}

fn encode_fields(id: NodeId, nonce: u64, rank: Rank, out: &mut Vec<u8>) {
    out.put_id(id);
    out.put_u64(nonce);
    out.put_rank(rank);
}

impl Body<'_> for Ask {
    fn decode(body: Reader<'_>) -> Result<Self, DecodeError> {
        let (id, nonce, rank) = decode_fields(body)?;
        Ok(Self { id, nonce, rank })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        encode_fields(self.id, self.nonce, self.rank, out);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {} by boot {:x}", self.id, self.rank.boot)
    }
}

impl Body<'_> for Claim {
    fn decode(body: Reader<'_>) -> Result<Self, DecodeError> {
        let (id, nonce, rank) = decode_fields(body)?;
        Ok(Self { id, nonce, rank })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        encode_fields(self.id, self.nonce, self.rank, out);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {} by boot {:x}", self.id, self.rank.boot)
    }
}
