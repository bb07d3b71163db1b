//! The encodings of broadcast queries, direct queries and responses.

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader, read_prefixed, utf8};
use super::error::DecodeError;
use crate::base::id::MessageId;
use crate::base::limits::{QUERY_BYTES_MAX, QUERY_NAME_BYTES_MAX, TAGS_BYTES_MAX, ZONE_BYTES_MAX};
use crate::base::tags::{Tags, are_valid_tags};

/// The topic of broadcasts that carry a query.
pub(crate) const QUERY_TOPIC: &str = "bruit.query";

/// The payload of a broadcast that carries a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueryPayload<'a> {
    /// The query timeout, in milliseconds after the broadcast was first sent.
    pub(crate) within: u32,
    pub(crate) name: &'a str,
    /// Restricts the query to members in this zone. An empty string matches all zones.
    pub(crate) zone: &'a str,
    /// Restricts the query to members that have all of these tags.
    pub(crate) tags: Tags<'a>,
    pub(crate) payload: &'a [u8],
}

impl<'a> QueryPayload<'a> {
    /// Decodes a query. Bytes after the known fields are ignored, so that newer releases can add fields (rule
    /// G5).
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let within = reader.u32()?;
        let name = utf8(read_prefixed(&mut reader, QUERY_NAME_BYTES_MAX, "query name")?)?;
        let zone = utf8(read_prefixed(&mut reader, ZONE_BYTES_MAX, "zone")?)?;

        let tags = read_prefixed(&mut reader, TAGS_BYTES_MAX, "tags")?;
        if !are_valid_tags(tags) {
            return Err(DecodeError::Invalid("tags"));
        }

        let len = usize::from(reader.u16()?);
        if len > QUERY_BYTES_MAX {
            return Err(DecodeError::Invalid("query"));
        }
        Ok(Self { within, name, zone, tags: Tags::trusted(tags), payload: reader.bytes(len)? })
    }

    /// Encodes a query whose lengths the caller has checked. `tags` must be encoded as in a record.
    pub(crate) fn encode(within: u32, name: &str, zone: &str, tags: &[u8], payload: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u32(within);
        for part in [name.as_bytes(), zone.as_bytes(), tags] {
            out.put_u8(u8::try_from(part.len()).expect("the caller checked the length"));
            out.put(part);
        }
        out.put_u16(u16::try_from(payload.len()).expect("the caller checked the length"));
        out.put(payload);
        out
    }
}

/// Carries a response to the requester, or the requester's acknowledgement of that response.
///
/// The responder retransmits its response until it is acknowledged. The requester also acknowledges
/// duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The epoch in the query's message id. The origin is omitted.
    pub epoch: u64,
    /// The sequence number in the query's message id.
    pub seq: u64,
    /// The response or acknowledgement.
    pub says: ResponseBody<'a>,
}

/// The content of a [`Response`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseBody<'a> {
    /// The response, at most `limits::QUERY_BYTES_MAX` bytes.
    Payload(&'a [u8]),
    /// The sender has no response to this query.
    Nothing,
    /// The requester acknowledges the receiver's response.
    Arrived,
    /// The handler failed for this reason, at most `limits::QUERY_BYTES_MAX` bytes.
    Failed(&'a str),
}

impl<'a> Body<'a> for Response<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let epoch = body.u64()?;
        let seq = body.u64()?;
        let code = body.u8()?;

        let content = match code {
            0 | 3 if body.remaining() > QUERY_BYTES_MAX => return Err(DecodeError::Invalid("response")),
            0 => ResponseBody::Payload(body.rest()),
            1 => ResponseBody::Nothing,
            2 => ResponseBody::Arrived,
            3 => ResponseBody::Failed(utf8(body.rest())?),
            _ => return Err(DecodeError::Invalid("response")),
        };
        Ok(Self { epoch, seq, says: content })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.epoch);
        out.put_u64(self.seq);

        match self.says {
            ResponseBody::Payload(bytes) => {
                out.put_u8(0);
                out.put(bytes);
            }
            ResponseBody::Nothing => out.put_u8(1),
            ResponseBody::Arrived => out.put_u8(2),
            ResponseBody::Failed(reason) => {
                out.put_u8(3);
                out.put(reason.as_bytes());
            }
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, seq, says: content } = self;
        match content {
            ResponseBody::Payload(bytes) => write!(f, "{name} {epoch}:{seq} ({} bytes)", bytes.len()),
            ResponseBody::Nothing => write!(f, "{name} {epoch}:{seq} (nothing)"),
            ResponseBody::Arrived => write!(f, "{name} {epoch}:{seq} (arrived)"),
            ResponseBody::Failed(reason) => write!(f, "{name} {epoch}:{seq} (failed: {reason:?})"),
        }
    }
}

/// A query for one process. The requester retransmits it until the [`Response`] arrives (rule C15).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectQuery<'a> {
    /// The requester's epoch when it started the query.
    pub epoch: u64,
    /// The number of the query. The highest bit is set, and the lowest four bits are its slot.
    pub seq: u64,
    /// The boot number of the process that may run the query.
    pub boot: u64,
    /// The remaining timeout, in milliseconds.
    pub within: u32,
    /// The number of other members that receive the query.
    pub others: u8,
    /// The name of the query.
    pub name: &'a str,
    /// The payload. With the name, it has at most `limits::QUERY_BYTES_MAX` bytes.
    pub payload: &'a [u8],
}

impl<'a> Body<'a> for DirectQuery<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let epoch = body.u64()?;
        let seq = body.u64()?;
        let boot = body.u64()?;
        let within = body.u32()?;
        let others = body.u8()?;

        let name = utf8(read_prefixed(&mut body, QUERY_NAME_BYTES_MAX, "query name")?)?;
        let len = usize::from(body.u16()?);
        if seq < MessageId::DIRECT || name.len() + len > QUERY_BYTES_MAX {
            return Err(DecodeError::Invalid("query"));
        }
        Ok(Self { epoch, seq, boot, within, others, name, payload: body.bytes(len)? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64s([self.epoch, self.seq, self.boot]);
        out.put_u32(self.within);
        out.put_u8(self.others);
        out.put_u8(u8::try_from(self.name.len()).expect("the command checks the name"));
        out.put(self.name.as_bytes());
        out.put_u16(u16::try_from(self.payload.len()).expect("the command checks the payload"));
        out.put(self.payload);
    }

    fn print(&self, kind: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, seq, name, payload, .. } = self;
        write!(f, "{kind} {epoch}:{seq} {name:?} ({} bytes)", payload.len())
    }
}
