//! A list of registers that is frozen at one stamp, and encoded only as it is sent (rule I10).

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Codec;
use crate::api::register::Register;
use crate::api::rows::Rows;
use crate::wire::Reader;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct FrozenList {
    rows: Rows,
    /// The part of the encoding of all rows that the list takes.
    start: usize,
    len: usize,
}

impl FrozenList {
    /// Freezes the rows with a prefix.
    pub(super) fn new(rows: &Rows, prefix: &str) -> Self {
        Self::of_page(rows, prefix, (None, usize::MAX))
    }

    /// Freezes the first `count` rows with a prefix that follow a key.
    pub(super) fn of_page(rows: &Rows, prefix: &str, (after, count): (Option<&str>, usize)) -> Self {
        let (before, size) = rows.extent_after(prefix, after, count);
        Self { rows: rows.clone(), start: before.bytes, len: size.bytes }
    }

    pub(super) fn of_all(rows: Rows) -> Self {
        Self { len: rows.size().bytes, start: 0, rows }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the size of the rows that the list keeps alive, if the table replaces all of them.
    pub(super) fn pinned_bytes(&self) -> usize {
        self.rows.size().bytes
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.encode_part(0, self.len)
    }

    /// Returns up to `len` bytes of the encoding, from an offset.
    pub(super) fn encode_part(&self, offset: usize, len: usize) -> Vec<u8> {
        let len = len.min(self.len.saturating_sub(offset));
        let start = self.start + offset.min(self.len);
        let (before, mut rows) = self.rows.at_offset(start);

        let mut out = Vec::with_capacity(len);
        let mut head = Vec::new();
        let mut skipped = start - before.bytes;
        while out.len() < len
            && let Some(row) = rows.next()
        {
            head.clear();
            row.key.write(&mut head);
            row.register.version.write(&mut head);
            row.register.value.len().write(&mut head);

            for bytes in [&head, &row.register.value] {
                let rest = &bytes[skipped.min(bytes.len())..];
                out.extend_from_slice(&rest[..rest.len().min(len - out.len())]);
                skipped = skipped.saturating_sub(bytes.len());
            }
        }
        out
    }
}

/// Decodes the output of [`FrozenList::encode`].
pub(super) fn decode_list(bytes: &[u8]) -> Option<Vec<(String, Register)>> {
    let mut reader = Reader::new(bytes);
    let mut rows = Vec::new();
    while reader.remaining() > 0 {
        rows.push((Codec::read(&mut reader)?, Codec::read(&mut reader)?));
    }
    Some(rows)
}

#[cfg(test)]
mod tests {
    use std::format;

    use super::*;
    use crate::base::id::Version;

    #[test]
    fn parts_of_any_size_add_up_to_the_list() {
        let row =
            |len| (format!("b/{len:05}"), Register { value: vec![7; len], version: Version::default() });
        let listed = [0, 127, 128, 16_383, 16_384].map(row);
        let others = ["a", "c"].map(|key| (key.into(), row(9).1));
        let list = FrozenList::new(&listed.iter().cloned().chain(others).collect(), "b/");

        for size in [1_024, 61] {
            let parts = (0..list.len()).step_by(size).flat_map(|offset| list.encode_part(offset, size));
            assert_eq!(decode_list(&parts.collect::<Vec<u8>>()).as_deref(), Some(&listed[..]));
        }
        assert!(list.encode_part(usize::MAX, 1_024).is_empty());
    }
}
