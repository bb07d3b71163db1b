//! Splits a segment into checksummed frames, without decoding their payloads.

use std::path::{Path, PathBuf};

use super::error::JournalError;
use super::{FORMAT, FRAME_HEADER_BYTES, HASH_BYTES, MAGIC, PREAMBLE_BYTES};
use crate::disk::state::CRC;

/// The error text for a segment without events. A full disk or a crash during its creation leaves such a
/// segment behind.
const NO_EVENTS_REASON: &str = "it ends before its first event";

impl JournalError {
    /// Returns whether the segment ends before its first event, so that skipping it loses nothing.
    pub(super) fn is_empty_segment(&self) -> bool {
        matches!(self, Self::Damaged { reason: NO_EVENTS_REASON, .. })
    }
}

/// A segment that is being read, frame by frame.
#[derive(Debug)]
pub(super) struct Frames<'a> {
    path: PathBuf,
    bytes: &'a [u8],
    at: usize,
    /// Whether the segment ended in the middle of a record.
    pub(super) torn: bool,
}

impl<'a> Frames<'a> {
    /// Checks that the file is a segment in the format of this version.
    pub(super) fn open(path: PathBuf, bytes: &'a [u8]) -> Result<Self, JournalError> {
        let mut frames = Self { path, bytes, at: 0, torn: false };
        if MAGIC.starts_with(bytes) {
            return Err(frames.damaged(NO_EVENTS_REASON));
        }

        let preamble = bytes.get(..PREAMBLE_BYTES).ok_or_else(|| frames.damaged("it is too short"))?;
        let (magic, format) = preamble.split_at(MAGIC.len());
        if magic != MAGIC {
            return Err(frames.damaged("it is not a journal segment"));
        }

        frames.at = MAGIC.len();
        if format != FORMAT.to_le_bytes() {
            return Err(frames.damaged("it has another format version"));
        }

        frames.at = PREAMBLE_BYTES;
        Ok(frames)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads a mandatory frame: the header or the serialised node.
    pub(super) fn required_frame(&mut self) -> Result<&'a [u8], JournalError> {
        match next_frame(self.bytes, &mut self.at) {
            Frame::Payload(payload) => Ok(payload),
            Frame::Bad(reason) => Err(self.damaged(reason)),
            Frame::Torn | Frame::End => Err(self.damaged(NO_EVENTS_REASON)),
        }
    }

    /// Reads the next record, or returns `None` at the end. A record consists of a serialised event with its
    /// time, and the hash of all the node's actions so far.
    pub(super) fn record(&mut self) -> Result<Option<(&'a [u8], u64)>, JournalError> {
        let payload = match next_frame(self.bytes, &mut self.at) {
            Frame::Payload(payload) => payload,
            Frame::Bad(reason) => return Err(self.damaged(reason)),
            Frame::End => return Ok(None),
            Frame::Torn => {
                self.torn = true;
                return Ok(None);
            }
        };

        let split = payload.split_last_chunk::<HASH_BYTES>();
        let (body, hash) = split.ok_or_else(|| self.damaged("a record has no hash"))?;
        Ok(Some((body, u64::from_le_bytes(*hash))))
    }

    pub(super) fn damaged(&self, reason: &'static str) -> JournalError {
        JournalError::Damaged { path: self.path.clone(), at: self.at, reason }
    }
}

enum Frame<'a> {
    Payload(&'a [u8]),
    Bad(&'static str),
    Torn,
    End,
}

fn next_frame<'a>(bytes: &'a [u8], at: &mut usize) -> Frame<'a> {
    let rest = &bytes[*at..];
    if rest.is_empty() {
        return Frame::End;
    }

    let Some((&[l0, l1, l2, l3, c0, c1, c2, c3], rest)) = rest.split_first_chunk::<FRAME_HEADER_BYTES>()
    else {
        return Frame::Torn;
    };
    let Some(payload) = rest.get(..u32::from_le_bytes([l0, l1, l2, l3]) as usize) else { return Frame::Torn };
    if payload.is_empty() || CRC.checksum(payload) != u32::from_le_bytes([c0, c1, c2, c3]) {
        return Frame::Bad("the checksum does not match");
    }

    *at += FRAME_HEADER_BYTES + payload.len();
    Frame::Payload(payload)
}
