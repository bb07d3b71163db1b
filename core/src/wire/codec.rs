//! Codecs for primitive fields, and the trait that each message implements.

use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::error::DecodeError;
use crate::base::id::{Incarnation, NodeId, Rank};

/// The codec of a message body. The table in `kind.rs` defines the message's tag and name.
pub(super) trait Body<'a>: Sized {
    /// Decodes the body. Bytes after the known fields are ignored, so that newer releases can add fields
    /// (rule G5).
    fn decode(body: Reader<'a>) -> Result<Self, DecodeError>;

    /// Appends the body to `out`.
    fn encode(&self, out: &mut Vec<u8>);

    /// Formats the message for a trace. `name` is the name of the message kind.
    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result;
}

/// Reads fields from the front of a byte string. Each method fails if too few bytes remain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the number of unread bytes.
    pub(crate) const fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Consumes and returns all remaining bytes.
    pub(crate) const fn rest(&mut self) -> &'a [u8] {
        let rest = self.rest;
        self.rest = &[];
        rest
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads a framed message, and returns its tag and body.
    pub(crate) fn message(&mut self) -> Result<(u8, &'a [u8]), DecodeError> {
        let ([tag, low, high], rest) = self.rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
        let len = usize::from(u16::from_le_bytes([*low, *high]));
        let (body, rest) = rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok((*tag, body))
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads `N` integers with a single bounds check.
    pub(crate) fn u64s<const N: usize>(&mut self) -> Result<[u64; N], DecodeError> {
        let (numbers, _) = self.bytes(8 * N)?.as_chunks();
        Ok(core::array::from_fn(|index| u64::from_le_bytes(numbers[index])))
    }

    pub(crate) fn u128(&mut self) -> Result<u128, DecodeError> {
        self.array().map(u128::from_le_bytes)
    }

    /// Reads a varint: 1 to 10 bytes with seven bits each, least significant first.
    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);

            // Reject bits that would overflow a `u64`.
            if bits << shift >> shift != bits {
                return Err(DecodeError::Invalid("number"));
            }

            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Invalid("number"))
    }

    /// Reads an integer that is encoded as its difference from `previous`, with the sign in the lowest bit.
    pub(super) fn delta_encoded(&mut self, previous: u64) -> Result<u64, DecodeError> {
        let encoded = self.varint()?;
        let magnitude = encoded >> 1;
        Ok(previous.wrapping_add(if encoded & 1 == 0 { magnitude } else { magnitude.wrapping_neg() }))
    }

    pub(crate) fn id(&mut self) -> Result<NodeId, DecodeError> {
        self.u64().map(NodeId)
    }

    pub(crate) fn incarnation(&mut self) -> Result<Incarnation, DecodeError> {
        Ok(Incarnation { epoch: self.u64()?, counter: self.u32()? })
    }

    pub(crate) fn rank(&mut self) -> Result<Rank, DecodeError> {
        Ok(Rank { seniority: self.u64()?, draws: self.u16()?, boot: self.u64()? })
    }

    /// Reads an address: the family byte (4 or 6), the port and the IP address.
    pub(crate) fn addr(&mut self) -> Result<SocketAddr, DecodeError> {
        let family = self.u8()?;
        let port = self.u16()?;
        let ip = match family {
            4 => IpAddr::V4(Ipv4Addr::from(self.array::<4>()?)),
            6 => IpAddr::V6(Ipv6Addr::from(self.array::<16>()?)),
            _ => return Err(DecodeError::Invalid("address family")),
        };
        Ok(SocketAddr::new(ip, port))
    }
}

/// Appends fields to a buffer.
pub(crate) trait Put {
    fn put(&mut self, bytes: &[u8]);

    fn put_u8(&mut self, value: u8) {
        self.put(&[value]);
    }

    fn put_u16(&mut self, value: u16) {
        self.put(&value.to_le_bytes());
    }

    fn put_u32(&mut self, value: u32) {
        self.put(&value.to_le_bytes());
    }

    fn put_u64(&mut self, value: u64) {
        self.put(&value.to_le_bytes());
    }

    /// Appends `N` integers in a single write.
    fn put_u64s<const N: usize>(&mut self, values: [u64; N]) {
        self.put(values.map(u64::to_le_bytes).as_flattened());
    }

    fn put_u128(&mut self, value: u128) {
        self.put(&value.to_le_bytes());
    }

    fn put_varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.put_u8(0x80 | (value & 0x7f).to_le_bytes()[0]);
            value >>= 7;
        }
        self.put_u8(value.to_le_bytes()[0]);
    }

    /// Appends an integer as its difference from `previous`, with the sign in the lowest bit. The absolute
    /// difference must be below 2⁶³.
    fn put_delta_encoded(&mut self, previous: u64, number: u64) {
        let delta = number.wrapping_sub(previous);
        self.put_varint(if number >= previous { delta << 1 } else { delta.wrapping_neg() << 1 | 1 });
    }

    fn put_id(&mut self, id: NodeId) {
        self.put_u64(id.0);
    }

    fn put_incarnation(&mut self, incarnation: Incarnation) {
        self.put_u64(incarnation.epoch);
        self.put_u32(incarnation.counter);
    }

    fn put_rank(&mut self, rank: Rank) {
        self.put_u64(rank.seniority);
        self.put_u16(rank.draws);
        self.put_u64(rank.boot);
    }

    fn put_addr(&mut self, addr: SocketAddr) {
        self.put_u8(if addr.is_ipv4() { 4 } else { 6 });
        self.put_u16(addr.port());
        match addr.ip() {
            IpAddr::V4(ip) => self.put(&ip.octets()),
            IpAddr::V6(ip) => self.put(&ip.octets()),
        }
    }
}

impl Put for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// Returns the encoded length of an address.
pub(crate) const fn addr_bytes(addr: SocketAddr) -> usize {
    if addr.is_ipv4() { 7 } else { 19 }
}

/// Reads a length byte and that many bytes. Fails with an error that names `field` if the length exceeds
/// `max`.
pub(super) fn read_prefixed<'a>(
    reader: &mut Reader<'a>,
    max: usize,
    field: &'static str,
) -> Result<&'a [u8], DecodeError> {
    let len = usize::from(reader.u8()?);
    if len > max {
        return Err(DecodeError::Invalid(field));
    }
    reader.bytes(len)
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, DecodeError> {
    if bytes.is_empty() {
        return Ok("");
    }
    core::str::from_utf8(bytes).map_err(|_| DecodeError::Invalid("text"))
}
