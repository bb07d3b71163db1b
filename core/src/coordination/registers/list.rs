//! A list of registers that is frozen at one stamp. It is encoded as it is sent, and decoded as it arrives (rule I10).

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Codec;
use crate::api::register::Register;
use crate::api::rows::{Rows, RowsBuilder};
use crate::base::limits::REGISTER_BYTES_MAX;
use crate::wire::Reader;

/// No encoded row is longer.
const ENCODED_ROW_BYTES_MAX: usize = REGISTER_BYTES_MAX + 32;

/// Some encoded bytes, and the rows that follow them.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct FrozenList {
    head: Vec<u8>,
    rows: Rows,
}

impl FrozenList {
    pub(super) const fn new(rows: Rows) -> Self {
        Self { head: Vec::new(), rows }
    }

    pub(super) fn preceded_by(mut self, bytes: Vec<u8>) -> Self {
        self.head.splice(..0, bytes);
        self
    }

    pub(super) fn len(&self) -> usize {
        self.head.len() + self.rows.size().bytes
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.encode_part(0, self.len())
    }

    /// Returns up to `len` bytes of the encoding, from an offset.
    pub(super) fn encode_part(&self, offset: usize, len: usize) -> Vec<u8> {
        let len = len.min(self.len().saturating_sub(offset));
        let (before, mut rows) = self.rows.at_offset(offset.saturating_sub(self.head.len()));

        let mut out = Vec::with_capacity(len);
        let mut skipped = offset - before.bytes;
        let mut put = |bytes: &[u8]| {
            let rest = &bytes[skipped.min(bytes.len())..];
            out.extend_from_slice(&rest[..rest.len().min(len - out.len())]);
            skipped = skipped.saturating_sub(bytes.len());
            out.len() < len
        };

        let mut has_room = put(&self.head);
        let mut row_head = Vec::new();
        while has_room && let Some(row) = rows.next() {
            row_head.clear();
            row.key.write(&mut row_head);
            row.register.version.write(&mut row_head);
            row.register.value.len().write(&mut row_head);
            has_room = put(&row_head) && put(&row.register.value);
        }
        out
    }
}

/// Decodes the rows of a [`FrozenList`] from consecutive pieces.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ListReader {
    rows: RowsBuilder,
    /// The start of a row whose end is missing.
    rest: Vec<u8>,
}

impl ListReader {
    /// Returns `None` if the bytes are invalid.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Option<()> {
        self.rest.extend_from_slice(bytes);

        let mut reader = Reader::new(&self.rest);
        let mut undecoded = reader.remaining();
        while let Some(key) = String::read(&mut reader)
            && let Some(register) = Register::read(&mut reader)
        {
            (key.len() + register.value.len() <= REGISTER_BYTES_MAX).then_some(())?;
            self.rows.push(key, register)?;
            undecoded = reader.remaining();
        }

        self.rest.drain(..self.rest.len() - undecoded);
        (undecoded < ENCODED_ROW_BYTES_MAX).then_some(())
    }

    /// Returns the rows before the first invalid one.
    pub(super) fn into_readable(self) -> Rows {
        self.rows.into()
    }

    /// Returns `None` if the last row is incomplete.
    pub(super) fn finish(self) -> Option<Rows> {
        self.rest.is_empty().then(|| self.rows.into())
    }
}

/// Decodes the output of [`FrozenList::encode`].
pub(super) fn decode_list(bytes: &[u8]) -> Option<Rows> {
    let mut reader = ListReader::default();
    reader.push(bytes)?;
    reader.finish()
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
        let rows: Rows = [0, 127, 128, 16_383, 16_384].map(row).into_iter().collect();
        let list = FrozenList::new(rows.clone());
        let with_head = list.clone().preceded_by(vec![1; 100]);

        for size in [1_024, 61] {
            let mut reader = ListReader::default();
            for offset in (0..list.len()).step_by(size) {
                reader.push(&list.encode_part(offset, size)).expect("the part is valid");
            }
            assert_eq!(reader.finish().as_ref(), Some(&rows));

            let parts =
                (0..with_head.len()).step_by(size).flat_map(|offset| with_head.encode_part(offset, size));
            assert_eq!(parts.collect::<Vec<u8>>(), [vec![1; 100], list.encode()].concat());
        }
        assert!(list.encode_part(usize::MAX, 1_024).is_empty());
    }
}
