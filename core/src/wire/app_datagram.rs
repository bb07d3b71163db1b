//! The message that carries a datagram from one member's application to another's (rule G10).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{ENVELOPE_BYTES_MAX, MESSAGE_BYTES};

/// A datagram of the sender's application. It is neither acknowledged nor repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppDatagram<'a> {
    /// The port that the application has chosen.
    pub port: u16,
    /// The content.
    pub bytes: &'a [u8],
}

impl AppDatagram<'_> {
    pub(crate) fn bytes_max(mtu: u16) -> usize {
        usize::from(mtu) - ENVELOPE_BYTES_MAX - MESSAGE_BYTES - size_of::<u16>()
    }
}

impl<'a> Body<'a> for AppDatagram<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { port: body.u16()?, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u16(self.port);
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} port {}, {} bytes", self.port, self.bytes.len())
    }
}
