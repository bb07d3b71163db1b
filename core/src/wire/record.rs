//! A member's record: what the member says of itself. It is stored, hashed and relayed as the bytes received (rule G5),
//! and read in place.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::codec::{Put, Reader, addr_bytes, short, utf8};
use super::election::Candidacy;
use super::error::DecodeError;
use super::key_ids::KeyIds;
use super::profile::{
    ANSWERS_DIRECT, CHECKED, COMPARES_RECENT, GIVES_UP_VOTE, HeldRoster, KEEPS_KV, LEADS, Profile, STANDS,
};
use super::sizes::{HELD_BYTES, KEYS_MAX, LEADS_BYTES, PROFILE_FIXED_BYTES, RECORD_FIXED_BYTES};
use crate::base::id::{Incarnation, NodeId, Rank};
use crate::base::limits::{
    EXTENSION_BYTES_MAX, META_BYTES_MAX, NAME_BYTES_MAX, TAGS_BYTES_MAX, ZONE_BYTES_MAX,
};
use crate::base::tags::are_tags;

/// A member's record, checked when it was read and kept as its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record<'a> {
    bytes: &'a [u8],
}

/// The known fields of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFields<'a> {
    /// The id of the member.
    pub id: NodeId,
    /// The incarnation in which the member has made the record.
    pub incarnation: Incarnation,
    /// The rank of the member's process among all that use its id; it contains the boot.
    pub rank: Rank,
    /// The digest of the settings that all members must share (rule G4).
    pub shared: u64,
    /// The version of the roster that the member follows; 0 for none, and while its roster sleeps.
    pub roster: u32,
    /// The part of the member in elections.
    pub candidacy: Candidacy,
    /// Whether the member gives up its vote, so that the leader takes it away (rule E18).
    pub gives_up_vote: bool,
    /// Whether the member has a KV store (rule D13).
    pub keeps_kv: bool,
    /// Whether the member compares also what has changed a moment ago with one that has just started (rule D12).
    pub compares_recent: bool,
    /// Whether the member responds to direct queries (rule C15).
    pub answers_direct: bool,
    /// The least and the greatest protocol version that the member speaks (rule B5).
    pub protocol: (u8, u8),
    /// The address that datagrams for the member go to.
    pub addr: SocketAddr,
    /// The name of the member.
    pub name: &'a str,
    /// The failure zone of the member; empty if it has none.
    pub zone: &'a str,
    /// The metadata: bytes of the application.
    pub meta: &'a [u8],
    /// The tags of the member, as their bytes.
    pub tags: &'a [u8],
}

impl RecordFields<'_> {
    /// Encodes the record, without keys.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(
            RECORD_FIXED_BYTES
                + addr_bytes(self.addr)
                + 6
                + self.name.len()
                + self.zone.len()
                + self.meta.len()
                + self.tags.len()
                + LEADS_BYTES
                + HELD_BYTES,
        );
        out.put_id(self.id);
        out.put_incarnation(self.incarnation);
        out.put_rank(self.rank);
        out.put_u64(self.shared);
        out.put_u32(self.roster);
        out.put_u32(self.candidacy.priority);
        out.put_u8(self.protocol.0);
        out.put_u8(self.protocol.1);
        let flag = |is: bool, flag| if is { flag } else { 0 };
        out.put_u8(
            flag(self.candidacy.stands, STANDS)
                | flag(self.gives_up_vote, GIVES_UP_VOTE)
                | flag(self.keeps_kv, KEEPS_KV)
                | flag(self.compares_recent, COMPARES_RECENT)
                | flag(self.answers_direct, ANSWERS_DIRECT),
        );
        out.put_addr(self.addr);
        put_short(&mut out, self.name.as_bytes());
        put_short(&mut out, self.zone.as_bytes());
        out.put_u16(u16::try_from(self.meta.len()).expect("metadata is bounded when it is set"));
        out.put(self.meta);
        put_short(&mut out, self.tags);
        out.put_u8(0);
        if self.candidacy.leads != 0 {
            out.put_u8(LEADS);
            out.put_u8(8);
            out.put_u64(self.candidacy.leads);
        }
        out
    }
}

fn put_short(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u8(u8::try_from(bytes.len()).expect("names, zones and tags are bounded when they are set"));
    out.put(bytes);
}

impl<'a> Record<'a> {
    /// Checks every field and length of a record.
    ///
    /// # Errors
    /// A field is out of its range, or the record ends too early or too late.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.id()? == NodeId::NOBODY {
            return Err(DecodeError::Invalid("record id"));
        }
        reader.bytes(RECORD_FIXED_BYTES - 8)?;
        reader.addr()?;
        utf8(short(&mut reader, NAME_BYTES_MAX, "name")?)?;
        utf8(short(&mut reader, ZONE_BYTES_MAX, "zone")?)?;
        let meta = usize::from(reader.u16()?);
        if meta > META_BYTES_MAX {
            return Err(DecodeError::Invalid("metadata length"));
        }
        reader.bytes(meta)?;
        if !are_tags(short(&mut reader, TAGS_BYTES_MAX, "tags")?) {
            return Err(DecodeError::Invalid("tags"));
        }
        let keys = usize::from(reader.u8()?);
        if keys > KEYS_MAX {
            return Err(DecodeError::Invalid("key count"));
        }
        reader.bytes(4 * keys)?;
        if reader.remaining() > EXTENSION_BYTES_MAX {
            return Err(DecodeError::Invalid("extensions"));
        }
        while reader.remaining() > 0 {
            let _tag = reader.u8()?;
            let len = reader.u8()?;
            reader.bytes(len.into())?;
        }
        Ok(Self { bytes })
    }

    /// A record from bytes that [`Record::read`] has accepted before.
    pub(crate) const fn trusted(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// The id and the incarnation in bytes that were not checked yet.
    pub(crate) fn peek(bytes: &[u8]) -> Option<(NodeId, Incarnation)> {
        let mut reader = Reader::new(bytes);
        Some((reader.id().ok()?, reader.incarnation().ok()?))
    }

    /// The bytes of the record.
    #[must_use]
    pub const fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The fields that have a fixed width.
    fn head(self) -> &'a [u8; RECORD_FIXED_BYTES] {
        self.bytes.first_chunk().expect(CHECKED)
    }

    /// Reads the eight-byte number at `offset` in the fixed part.
    fn word(self, offset: usize) -> u64 {
        u64::from_le_bytes(*self.head()[offset..].first_chunk().expect(CHECKED))
    }

    /// The id of the member.
    #[must_use]
    pub fn id(self) -> NodeId {
        NodeId(self.word(0))
    }

    /// The incarnation in which the member has made the record.
    #[must_use]
    pub fn incarnation(self) -> Incarnation {
        let [a, b, c, d] = *self.head()[16..].first_chunk().expect(CHECKED);
        Incarnation { epoch: self.word(8), counter: u32::from_le_bytes([a, b, c, d]) }
    }

    /// The boot of the member: the random number of its process.
    #[must_use]
    pub fn boot(self) -> u64 {
        self.word(30)
    }

    /// The rank of the member's process among all that use its id.
    #[must_use]
    pub fn rank(self) -> Rank {
        let [low, high] = *self.head()[28..].first_chunk().expect(CHECKED);
        Rank { seniority: self.word(20), draws: u16::from_le_bytes([low, high]), boot: self.boot() }
    }

    /// The digest of the settings that all members must share.
    #[must_use]
    pub fn shared(self) -> u64 {
        self.word(PROFILE_START)
    }

    /// The version of the roster that the member follows; 0 for none, and while its roster sleeps.
    #[must_use]
    pub fn roster(self) -> u32 {
        self.profile().roster()
    }

    /// The part of the member in elections.
    #[must_use]
    pub fn candidacy(self) -> Candidacy {
        self.profile().candidacy()
    }

    /// Whether the member gives up its vote.
    #[must_use]
    pub fn gives_up_vote(self) -> bool {
        self.profile().gives_up_vote()
    }

    /// The roster that the member holds, if the record has this extension.
    #[must_use]
    pub fn held(self) -> Option<HeldRoster> {
        self.profile().held()
    }

    /// The ids of the keys that the member reads.
    #[must_use]
    pub fn key_ids(self) -> KeyIds {
        self.profile().key_ids()
    }

    /// The least and the greatest protocol version that the member speaks.
    #[must_use]
    pub fn protocol(self) -> (u8, u8) {
        self.profile().protocol()
    }

    /// The address that datagrams for the member go to.
    #[must_use]
    pub fn addr(self) -> SocketAddr {
        Reader::new(&self.bytes[RECORD_FIXED_BYTES..]).addr().expect(CHECKED)
    }

    /// The part of the [`Profile`] that stands before the address.
    #[inline(always)]
    pub(crate) fn fixed_profile(self) -> &'a [u8; PROFILE_FIXED_BYTES] {
        self.head()[PROFILE_START..].first_chunk().expect(CHECKED)
    }

    /// The part that most members have alike.
    pub(crate) fn profile(self) -> Profile<'a> {
        self.split().2
    }

    /// The address, the name and the profile.
    pub(super) fn split(self) -> (SocketAddr, &'a [u8], Profile<'a>) {
        let mut reader = Reader::new(&self.bytes[RECORD_FIXED_BYTES..]);
        let addr = reader.addr().expect(CHECKED);
        let name = short(&mut reader, NAME_BYTES_MAX, "name").expect(CHECKED);
        (addr, name, Profile { fixed: self.fixed_profile(), rest: reader.rest() })
    }
}

/// The place in a record from which on most members have it alike, up to the address.
const PROFILE_START: usize = RECORD_FIXED_BYTES - PROFILE_FIXED_BYTES;
