//! The part of a record that most members of a cluster have alike.

use alloc::vec::Vec;

use super::codec::{Put, Reader, short, utf8};
use super::election::Candidacy;
use super::error::DecodeError;
use super::key_ids::KeyIds;
use super::sizes::PROFILE_FIXED_BYTES;
use crate::base::limits::{TAGS_BYTES_MAX, ZONE_BYTES_MAX};

/// The part of a record that most members have alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Profile<'a> {
    /// The digest of the shared settings, the roster, the priority, the protocol versions and the flags.
    pub(super) fixed: &'a [u8; PROFILE_FIXED_BYTES],
    /// Everything behind the name: zone, metadata, tags, keys and extensions.
    pub(super) rest: &'a [u8],
}

impl<'a> Profile<'a> {
    /// The profile of a record without any text.
    pub(crate) const EMPTY: Profile<'static> = Profile { fixed: &[0; PROFILE_FIXED_BYTES], rest: &[0; 5] };

    /// The profile in these bytes, which [`Profile::write`] has written.
    pub(crate) fn trusted(bytes: &'a [u8]) -> Self {
        let (fixed, rest) = bytes.split_first_chunk().expect(CHECKED);
        Self { fixed, rest }
    }

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        self.parts().into_iter().for_each(|part| out.put(part));
    }

    /// The bytes that [`Profile::write`] appends.
    pub(crate) const fn parts(self) -> [&'a [u8]; 2] {
        [self.fixed, self.rest]
    }

    /// The digest of the shared settings, the roster, the priority, the protocol versions and the flags.
    #[inline(always)]
    pub(crate) const fn fixed(self) -> &'a [u8; PROFILE_FIXED_BYTES] {
        self.fixed
    }

    /// Everything behind the name.
    #[inline(always)]
    pub(crate) const fn rest(self) -> &'a [u8] {
        self.rest
    }

    /// The number of bytes that [`Profile::write`] appends.
    pub(crate) const fn len(self) -> usize {
        self.fixed.len() + self.rest.len()
    }

    pub(crate) fn shared(self) -> u64 {
        u64::from_le_bytes(*self.fixed.first_chunk().expect(CHECKED))
    }

    pub(crate) fn roster(self) -> u32 {
        u32::from_le_bytes(*self.fixed[8..].first_chunk().expect(CHECKED))
    }

    pub(crate) fn protocol(self) -> (u8, u8) {
        (self.fixed[16], self.fixed[17])
    }

    pub(crate) fn candidacy(self) -> Candidacy {
        let priority = u32::from_le_bytes(*self.fixed[12..].first_chunk().expect(CHECKED));
        Candidacy { priority, stands: self.fixed[18] & STANDS != 0, leads: self.extensions().leads }
    }

    /// Whether the member gives up its vote.
    pub(crate) const fn gives_up_vote(self) -> bool {
        self.fixed[18] & GIVES_UP_VOTE != 0
    }

    /// Returns whether the member has a KV store.
    pub(crate) const fn keeps_kv(self) -> bool {
        self.fixed[18] & KEEPS_KV != 0
    }

    /// Whether the member compares also the keys that have changed a moment ago.
    pub(crate) const fn compares_recent(self) -> bool {
        self.fixed[18] & COMPARES_RECENT != 0
    }

    /// Returns whether the member supports queries. Release 0.1.1 added queries and the KV store, so one flag
    /// covers both.
    pub(crate) const fn answers_queries(self) -> bool {
        self.keeps_kv()
    }

    /// Returns whether the member responds to direct queries.
    pub(crate) const fn answers_direct(self) -> bool {
        self.fixed[18] & ANSWERS_DIRECT != 0
    }

    pub(crate) fn held(self) -> Option<HeldRoster> {
        self.extensions().held
    }

    pub(crate) fn zone(self) -> &'a str {
        let mut rest = Reader::new(self.rest);
        short(&mut rest, ZONE_BYTES_MAX, "zone").and_then(utf8).expect(CHECKED)
    }

    /// The bytes that an application may see: zone, metadata and tags.
    pub(crate) fn described(self) -> &'a [u8] {
        let tail = self.tail().expect(CHECKED);
        &self.rest[..self.rest.len() - tail.remaining()]
    }

    /// Passes over zone, metadata and tags.
    fn tail(self) -> Result<Reader<'a>, DecodeError> {
        let mut rest = Reader::new(self.rest);
        short(&mut rest, ZONE_BYTES_MAX, "zone")?;
        let meta = usize::from(rest.u16()?);
        rest.bytes(meta)?;
        short(&mut rest, TAGS_BYTES_MAX, "tags")?;
        Ok(rest)
    }

    /// The ids of the keys that the member reads.
    pub(crate) fn key_ids(self) -> KeyIds {
        let mut tail = self.tail().expect(CHECKED);
        KeyIds::find(&mut tail).expect(CHECKED)
    }

    fn extensions(self) -> Extensions {
        self.tail().and_then(|mut tail| Extensions::read(&mut tail)).expect(CHECKED)
    }
}

/// The reason why the parts of a record are there.
pub(super) const CHECKED: &str = "a record was checked when it was read";

/// The extension that names the roster that a member holds, also while that sleeps (rule E17).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldRoster {
    /// The [life](crate::Life) of the roster; 0 if it is not known.
    pub life: u64,
    /// The version of the roster.
    pub version: u32,
    /// Reserved for the time since which the life has run; 0.
    pub since: u32,
}

impl HeldRoster {
    /// Appends the extension to the bytes of a record.
    pub fn append_to(self, record: &mut Vec<u8>) {
        record.put_u8(HELD);
        record.put_u8(16);
        record.put_u64(self.life);
        record.put_u32(self.version);
        record.put_u32(self.since);
    }

    /// Reads the value of the extension. More bytes may follow in later versions.
    pub(super) fn read(value: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(value);
        Some(Self { life: reader.u64().ok()?, version: reader.u32().ok()?, since: reader.u32().ok()? })
    }
}

/// The bits of the flags.
pub(super) const STANDS: u8 = 1;
pub(super) const GIVES_UP_VOTE: u8 = 2;
pub(super) const KEEPS_KV: u8 = 4;
pub(super) const COMPARES_RECENT: u8 = 8;
pub(super) const ANSWERS_DIRECT: u8 = 16;

/// The tag of the extension with the token of a leader.
pub(super) const LEADS: u8 = 1;
/// The tag of the extension with the roster that the member holds.
pub(super) const HELD: u8 = 2;

/// The known extensions of a record.
#[derive(Clone, Copy, Debug, Default)]
struct Extensions {
    /// The token of a leader; 0 if there is none.
    leads: u64,
    held: Option<HeldRoster>,
}

impl Extensions {
    /// Reads the keys and the extensions.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let keys = usize::from(reader.u8()?);
        reader.bytes(4 * keys)?;
        let mut extensions = Self::default();
        while reader.remaining() > 0 {
            let (tag, len) = (reader.u8()?, reader.u8()?);
            let value = reader.bytes(len.into())?;
            match tag {
                LEADS => extensions.leads = value.first_chunk().map_or(0, |token| u64::from_le_bytes(*token)),
                HELD => extensions.held = HeldRoster::read(value),
                _ => {}
            }
        }
        Ok(extensions)
    }
}
