//! The envelopes that carry a message through one other member (rule B24).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use crate::base::id::NodeId;

/// Asks the receiver to pass a message on to another member, as a [`Forwarded`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forward<'a> {
    /// The member that the message is for.
    pub to: NodeId,
    /// One whole message: tag, length and body.
    pub message: &'a [u8],
}

/// A message that the sender passes on for another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forwarded<'a> {
    /// The original sender.
    pub from: NodeId,
    /// The original sender's boot number.
    pub boot: u64,
    /// One whole message: tag, length and body.
    pub message: &'a [u8],
}

impl<'a> Body<'a> for Forward<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { to: body.id()?, message: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.to.0);
        out.put(self.message);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} to {}", self.to)
    }
}

impl<'a> Body<'a> for Forwarded<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { from: body.id()?, boot: body.u64()?, message: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64s([self.from.0, self.boot]);
        out.put(self.message);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} from {}", self.from)
    }
}
