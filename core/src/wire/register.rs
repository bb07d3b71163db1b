//! The envelope of the register protocol. The `registers` module encodes the messages in it.

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;

/// The names of the messages in traces, indexed by their first byte.
const MESSAGE_NAMES: [&str; 16] = [
    "request",
    "poll",
    "reply",
    "prepare",
    "accept",
    "ack",
    "transfer",
    "offered-request",
    "unknown",
    "unknown",
    "entries",
    "watch-read",
    "await-changes",
    "changed",
    "behind",
    "retrying",
];

/// One or more messages of the register protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegisterBatch<'a> {
    /// The origin of the sender's generation. A member of another generation ignores the batch.
    pub origin: u64,
    /// The messages, each preceded by its length as a varint.
    pub bytes: &'a [u8],
}

impl<'a> RegisterBatch<'a> {
    /// Wraps encoded messages.
    #[must_use]
    pub const fn new(origin: u64, bytes: &'a [u8]) -> Self {
        Self { origin, bytes }
    }

    /// Iterates over the encoded messages, up to the first that is truncated.
    pub fn messages(self) -> impl Iterator<Item = &'a [u8]> {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || {
            let len = usize::try_from(reader.varint().ok()?).ok()?;
            reader.bytes(len).ok()
        })
    }
}

impl<'a> Body<'a> for RegisterBatch<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { origin: body.u64()?, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.origin);
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name)?;
        for message in self.messages() {
            let name = message.first().and_then(|tag| MESSAGE_NAMES.get(usize::from(*tag)));
            write!(f, " {}", name.unwrap_or(&"unknown"))?;
        }
        Ok(())
    }
}
