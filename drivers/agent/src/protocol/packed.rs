//! A list of KV entries in one buffer. The agent copies a large store quickly and into little memory this way, and
//! produces the JSON of one entry at a time, after it has unlocked the node.

use bruit::core::kv::Entry;
use serde::{Serialize, Serializer};

use super::maps::KvView;

/// A buffer above this size grows to [`MAPPED_BYTES`] in one step.
const SMALL_BYTES_MAX: usize = 64 * 1_024;
/// glibc may keep a smaller allocation after it is freed. Pages that are never written take no memory.
const MAPPED_BYTES: usize = 32 << 20;

/// In JSON, this is an array of [`KvView`]s.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedEntries {
    bytes: Vec<u8>,
    len: usize,
}

impl PackedEntries {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = KvView> {
        let mut unread = self.bytes.as_slice();
        (0..self.len).map(move |_| {
            let (entry, rest) = postcard::take_from_bytes(unread).expect("the buffer has `len` entries");
            unread = rest;
            KvView::of(&entry)
        })
    }
}

impl<'a> FromIterator<Entry<'a>> for PackedEntries {
    fn from_iter<I: IntoIterator<Item = Entry<'a>>>(entries: I) -> Self {
        let mut packed = Self::default();
        for entry in entries {
            postcard::to_extend(&entry, &mut packed.bytes).expect("an entry is plain data");
            packed.len += 1;
            if packed.bytes.len() > SMALL_BYTES_MAX {
                packed.bytes.reserve(MAPPED_BYTES.saturating_sub(packed.bytes.len()));
            }
        }
        packed
    }
}

impl Serialize for PackedEntries {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}
