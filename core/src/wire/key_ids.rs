//! The record extension that lists the encryption keys that a member accepts.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::codec::{Put, Reader};
use super::error::DecodeError;
use super::sizes::KEY_IDS_MAX;
use crate::base::key_id::KeyId;

/// The tag of the member record extension that lists key ids.
const KEY_IDS_TAG: u8 = 3;

/// The ids of the encryption keys that a member accepts, in key-file order. [`KeyId::UNSEALED`] represents
/// unencrypted datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyIds {
    ids: [KeyId; KEY_IDS_MAX],
    len: u8,
}

impl KeyIds {
    /// The list for a member without keys.
    pub const UNSEALED: Self = Self { ids: [KeyId::UNSEALED; KEY_IDS_MAX], len: 1 };

    /// Creates a list from the first five of these ids.
    pub fn new(ids: impl IntoIterator<Item = KeyId>) -> Self {
        let mut list = Self { len: 0, ..Self::UNSEALED };
        for (slot, id) in list.ids.iter_mut().zip(ids) {
            *slot = id;
            list.len += 1;
        }
        list
    }

    /// Iterates over the ids in order.
    pub fn iter(&self) -> impl Iterator<Item = KeyId> {
        self.ids.iter().copied().take(self.len.into())
    }

    /// Returns whether the member accepts datagrams encrypted with this key.
    #[must_use]
    pub fn contains(&self, id: KeyId) -> bool {
        self.iter().any(|other| other == id)
    }

    /// Appends the list to an encoded record as an extension, unless the member has no keys.
    pub fn append_to(&self, record: &mut Vec<u8>) {
        if *self == Self::UNSEALED {
            return;
        }

        record.put_u8(KEY_IDS_TAG);
        record.put_u8(4 * self.len);
        for id in self.iter() {
            record.put_u32(id.0);
        }
    }

    /// Finds and decodes the key ids among a record's extensions. `reader` must be positioned after the
    /// record's tags.
    pub(super) fn find(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let reserved = usize::from(reader.u8()?);
        reader.bytes(4 * reserved)?;

        while reader.remaining() > 0 {
            let tag = reader.u8()?;
            let len = reader.u8()?;
            let mut value = Reader::new(reader.bytes(len.into())?);
            if tag == KEY_IDS_TAG {
                return Ok(Self::new(core::iter::from_fn(|| value.u32().ok().map(KeyId))));
            }
        }
        Ok(Self::UNSEALED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_ids_round_trip_through_the_record_extension() {
        let keys = KeyIds::new([KeyId(0x0102_0304), KeyId::UNSEALED]);
        let mut tail = alloc::vec![0, 1, 2, 7, 7];

        KeyIds::UNSEALED.append_to(&mut tail);
        assert_eq!(tail.len(), 5);
        assert_eq!(KeyIds::find(&mut Reader::new(&tail)), Ok(KeyIds::UNSEALED));

        keys.append_to(&mut tail);
        assert_eq!(tail[5..], [3, 8, 4, 3, 2, 1, 0, 0, 0, 0]);
        assert_eq!(KeyIds::find(&mut Reader::new(&tail)), Ok(keys));
        assert!(keys.contains(KeyId::UNSEALED) && !keys.contains(KeyId(1)));
    }
}
