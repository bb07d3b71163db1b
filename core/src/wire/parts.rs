//! A record in parts, for a table of many members: what each member has of its own, and the [profile](super::profile), which most
//! members have alike.

use alloc::vec::Vec;
use core::net::{SocketAddr, SocketAddrV4, SocketAddrV6};

use super::codec::{Put, Reader, short, utf8};
use super::error::DecodeError;
use super::profile::{CHECKED, Profile};
use super::record::{Record, RecordFields};
use super::sizes::{MESSAGE_BYTES, RECORD_BYTES_MAX, RECORD_FIXED_BYTES};
use crate::base::id::{Incarnation, NodeId, Rank};
use crate::base::limits::{TAGS_BYTES_MAX, ZONE_BYTES_MAX};

/// A record in parts. Together they are all its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordParts<'a> {
    pub(crate) id: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) rank: Rank,
    pub(crate) addr: SocketAddr,
    pub(crate) name: &'a [u8],
    pub(crate) profile: Profile<'a>,
}

/// What a record says in texts and bytes of any length.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Texts<'a> {
    pub(crate) name: &'a str,
    pub(crate) zone: &'a str,
    pub(crate) meta: &'a [u8],
    pub(crate) tags: &'a [u8],
}

/// Room for a record. It is made when the first one is written.
#[derive(Debug)]
pub(crate) struct RecordBuffer(Option<[u8; RECORD_BYTES_MAX]>);

impl RecordBuffer {
    #[inline(always)]
    pub(crate) const fn new() -> Self {
        Self(None)
    }
}

/// The most bytes of a message up to the name in its record.
const FRONT_BYTES_MAX: usize = MESSAGE_BYTES + RECORD_FIXED_BYTES + 19 + 1;

/// An IPv4 address as it stands in a record.
fn addr_v4(addr: SocketAddrV4) -> [u8; 7] {
    let ([low, high], [a, b, c, d]) = (addr.port().to_le_bytes(), addr.ip().octets());
    [4, low, high, a, b, c, d]
}

/// An IPv6 address as it stands in a record.
fn addr_v6(addr: SocketAddrV6) -> [u8; 19] {
    let mut bytes = [6; 19];
    bytes[1..3].copy_from_slice(&addr.port().to_le_bytes());
    bytes[3..].copy_from_slice(&addr.ip().octets());
    bytes
}

impl<'a> RecordParts<'a> {
    /// The bytes of a message up to the name, and their number. Its tag and length, which come first, are left empty.
    #[inline]
    pub(super) fn front(&self) -> ([u8; FRONT_BYTES_MAX], usize) {
        let mut message = [0; FRONT_BYTES_MAX];
        let front = &mut message[MESSAGE_BYTES..];
        front[..8].copy_from_slice(&self.id.0.to_le_bytes());
        front[8..16].copy_from_slice(&self.incarnation.epoch.to_le_bytes());
        front[16..20].copy_from_slice(&self.incarnation.counter.to_le_bytes());
        front[20..28].copy_from_slice(&self.rank.seniority.to_le_bytes());
        front[28..30].copy_from_slice(&self.rank.draws.to_le_bytes());
        front[30..38].copy_from_slice(&self.rank.boot.to_le_bytes());
        front[38..RECORD_FIXED_BYTES].copy_from_slice(self.profile.fixed);
        let len = match self.addr {
            SocketAddr::V4(addr) => {
                front[RECORD_FIXED_BYTES..][..7].copy_from_slice(&addr_v4(addr));
                RECORD_FIXED_BYTES + 7
            }
            SocketAddr::V6(addr) => {
                front[RECORD_FIXED_BYTES..][..19].copy_from_slice(&addr_v6(addr));
                RECORD_FIXED_BYTES + 19
            }
        };
        front[len] = u8::try_from(self.name.len()).expect("a name was checked when it was read");
        (message, MESSAGE_BYTES + len + 1)
    }

    /// Appends the bytes of the record.
    pub(crate) fn append_to(&self, out: &mut Vec<u8>) {
        let (front, len) = self.front();
        [&front[MESSAGE_BYTES..len], self.name, self.profile.rest].into_iter().for_each(|part| out.put(part));
    }

    /// Writes the bytes of the record into `buffer`.
    pub(crate) fn write<'b>(&self, buffer: &'b mut RecordBuffer) -> &'b [u8] {
        let record = buffer.0.get_or_insert([0; RECORD_BYTES_MAX]);
        let (front, len) = self.front();
        let mut len = len - MESSAGE_BYTES;
        record[..FRONT_BYTES_MAX - MESSAGE_BYTES].copy_from_slice(&front[MESSAGE_BYTES..]);
        for part in [self.name, self.profile.rest] {
            record[len..][..part.len()].copy_from_slice(part);
            len += part.len();
        }
        &record[..len]
    }

    /// Reads all known fields.
    pub(crate) fn fields(&self) -> RecordFields<'a> {
        let Self { id, incarnation, rank, addr, profile, .. } = *self;
        let Texts { name, zone, meta, tags } = self.texts();
        RecordFields {
            id,
            incarnation,
            rank,
            shared: profile.shared(),
            roster: profile.roster(),
            candidacy: profile.candidacy(),
            gives_up_vote: profile.gives_up_vote(),
            keeps_kv: profile.keeps_kv(),
            compares_recent: profile.compares_recent(),
            answers_direct: profile.answers_direct(),
            protocol: profile.protocol(),
            addr,
            name,
            zone,
            meta,
            tags,
        }
    }

    pub(crate) fn texts(&self) -> Texts<'a> {
        self.read_texts().expect(CHECKED)
    }

    fn read_texts(&self) -> Result<Texts<'a>, DecodeError> {
        let mut rest = Reader::new(self.profile.rest);
        let zone = utf8(short(&mut rest, ZONE_BYTES_MAX, "zone")?)?;
        let meta = usize::from(rest.u16()?);
        let meta = rest.bytes(meta)?;
        Ok(Texts { name: utf8(self.name)?, zone, meta, tags: short(&mut rest, TAGS_BYTES_MAX, "tags")? })
    }
}

impl<'a> Record<'a> {
    /// The record in parts.
    pub(crate) fn parts(self) -> RecordParts<'a> {
        let (addr, name, profile) = self.split();
        RecordParts { id: self.id(), incarnation: self.incarnation(), rank: self.rank(), addr, name, profile }
    }

    /// Reads all known fields.
    #[must_use]
    pub fn fields(self) -> RecordFields<'a> {
        self.parts().fields()
    }

    /// What an application may see: address, name, and the bytes of zone, metadata and tags.
    pub(crate) fn described(self) -> (SocketAddr, &'a [u8], &'a [u8]) {
        let RecordParts { addr, name, profile, .. } = self.parts();
        (addr, name, profile.described())
    }
}
