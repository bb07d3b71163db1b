//! What one replica downloads from another: entries or a snapshot. Both are decoded as they arrive.
//!
//! ```text
//! update:  0  length  entry …    or    1  length  snapshot
//! ```

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Codec;
use super::env::Env;
use super::list::{FrozenList, ListReader};
use super::message::{Entry, Gap, Stamp};
use super::table::{Table, TableHead};
use super::transfer::{Download, Fetched};
use crate::api::rows::Rows;
use crate::base::id::NodeId;
use crate::wire::Reader;

const ENTRIES: u8 = 0;
const SNAPSHOT: u8 = 1;
/// Neither an entry nor the head of a snapshot with all fences is longer.
const UNDECODED_BYTES_MAX: usize = 1 << 20;

/// An update as its source keeps it.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Update {
    Entries(FrozenList),
    Snapshot(FrozenList),
}

impl Update {
    pub(super) fn of_entries(entries: Vec<u8>) -> Self {
        Self::Entries(framed(ENTRIES, FrozenList::new(Rows::default()).preceded_by(entries)))
    }

    pub(super) fn of_table(table: &Table) -> Self {
        Self::Snapshot(framed(SNAPSHOT, table.freeze()))
    }

    pub(super) const fn content(&self) -> &FrozenList {
        let (Self::Entries(content) | Self::Snapshot(content)) = self;
        content
    }
}

fn framed(tag: u8, content: FrozenList) -> FrozenList {
    let mut head = vec![tag];
    content.len().write(&mut head);
    content.preceded_by(head)
}

/// The part of an update that has become usable.
#[derive(Debug)]
pub(super) enum Piece {
    Entries(Vec<Entry>),
    Table(Table),
}

#[derive(Debug)]
pub(super) enum Progress {
    Running(Piece),
    Complete(Piece),
    Failed,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Expecting {
    Tag,
    Entries,
    TableHead,
    Rows(Box<TableHead>, ListReader),
}

/// The receiving side of an update.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct UpdateDownload {
    pub(super) transfer: Download,
    expecting: Expecting,
    undecoded: Vec<u8>,
    /// Whether the pieces so far have moved the replica forward.
    pub(super) has_advanced: bool,
}

impl UpdateDownload {
    /// See [`Download::of_table`].
    pub(super) fn start(
        source: NodeId,
        after: Option<Stamp>,
        gaps: Option<Vec<Gap>>,
        env: &mut Env<'_>,
    ) -> Self {
        let transfer = Download::of_table(source, after, gaps, env);
        Self { transfer, expecting: Expecting::Tag, undecoded: Vec::new(), has_advanced: false }
    }

    pub(super) fn poll(&mut self, env: &mut Env<'_>) -> Progress {
        let progress = match self.transfer.poll(env) {
            Fetched::Piece(bytes) if bytes.is_empty() => Some(Progress::Running(Piece::Entries(Vec::new()))),
            Fetched::Piece(bytes) => {
                self.decode(bytes).map(|entries| Progress::Running(Piece::Entries(entries)))
            }
            Fetched::End(bytes) => {
                self.decode(bytes).and_then(|entries| self.finish(entries)).map(Progress::Complete)
            }
            Fetched::Failed => None,
        };
        progress.unwrap_or(Progress::Failed)
    }

    /// Returns the entries that these bytes complete, or `None` if the update is invalid.
    fn decode(&mut self, bytes: Vec<u8>) -> Option<Vec<Entry>> {
        let bytes = [core::mem::take(&mut self.undecoded), bytes].concat();
        let mut reader = Reader::new(&bytes);
        if matches!(self.expecting, Expecting::Tag) {
            self.expecting = match reader.u8().ok()? {
                ENTRIES => Expecting::Entries,
                SNAPSHOT => Expecting::TableHead,
                _ => return None,
            };
            usize::read(&mut reader)?;
        }

        let mut undecoded = reader.remaining();
        let mut entries = Vec::new();
        if matches!(self.expecting, Expecting::Entries) {
            while let Some(entry) = Entry::read(&mut reader) {
                entries.push(Some(entry).filter(Entry::is_valid)?);
                undecoded = reader.remaining();
            }
        } else if matches!(self.expecting, Expecting::TableHead)
            && let Some(head) = TableHead::read(&mut reader)
        {
            self.expecting = Expecting::Rows(Box::new(head), ListReader::default());
        }

        if let Expecting::Rows(_, rows) = &mut self.expecting {
            rows.push(reader.rest())?;
        } else {
            self.undecoded = bytes[bytes.len() - undecoded..].to_vec();
        }
        (self.undecoded.len() < UNDECODED_BYTES_MAX).then_some(entries)
    }

    fn finish(&mut self, entries: Vec<Entry>) -> Option<Piece> {
        match core::mem::replace(&mut self.expecting, Expecting::Tag) {
            Expecting::Entries => self.undecoded.is_empty().then_some(Piece::Entries(entries)),
            Expecting::Rows(head, rows) => head.with_rows(rows.finish()?).map(Piece::Table),
            Expecting::Tag | Expecting::TableHead => None,
        }
    }
}
