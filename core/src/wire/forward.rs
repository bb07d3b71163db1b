//! The envelopes that carry a message through one other member (rule B24).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::kind::Message;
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
    /// The boot of the original sender's process.
    pub boot: u64,
    /// One whole message: tag, length and body.
    pub message: &'a [u8],
}

/// Decodes the message of an envelope. Returns `None` unless it is exactly one message of a kind that may be
/// forwarded: those of queries, rosters, the election and locks.
pub(crate) fn forwardable(bytes: &[u8]) -> Option<Message<'_>> {
    let mut reader = Reader::new(bytes);
    let (tag, body) = reader.message().ok().filter(|_| reader.remaining() == 0)?;
    let message = Message::decode(tag, body).ok()?;
    let may = matches!(
        message,
        Message::Queries(_) | Message::Quorum(_) | Message::Election(_) | Message::Locks(_)
    );
    may.then_some(message)
}

fn print_content(message: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    forwardable(message).map_or(Ok(()), |message| write!(f, ": {message}"))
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
        write!(f, "{name} to {}", self.to)?;
        print_content(self.message, f)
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
        write!(f, "{name} from {}", self.from)?;
        print_content(self.message, f)
    }
}
