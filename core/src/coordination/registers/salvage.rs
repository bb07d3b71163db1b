//! Reads and marks the register slots outside a node. Drivers use this for damaged and archived files.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::codec::Codec;
use super::list::ListReader;
use super::log::{LogHeader, LogReader};
use super::message::{Change, Entry, Stamp};
use super::table::TableHead;
use crate::api::register::Register;
use crate::base::id::hash64;
use crate::wire::Reader;

/// The registers that remain in one member's copy. They may include writes that were never committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Salvage {
    /// The latest surviving value of each key.
    pub registers: BTreeMap<String, Register>,
    /// Whether the log refers to changes that neither slot contains. Keys may then be missing or outdated.
    pub has_gaps: bool,
}

impl Salvage {
    /// Decodes as much as possible of [`Slot::Registers`](crate::Slot::Registers) and
    /// [`Slot::RegistersLog`](crate::Slot::RegistersLog). Pass an empty slice for a missing slot.
    #[must_use]
    pub fn read(snapshot: &[u8], log: &[u8]) -> Self {
        let mut reader = Reader::new(snapshot);
        let mut rows = ListReader::default();
        if TableHead::read(&mut reader).is_some() {
            let _ = rows.push(reader.rest());
        }

        let mut salvage =
            Self { registers: rows.into_readable().to_vec().into_iter().collect(), has_gaps: false };
        salvage.has_gaps = replay(snapshot, log, |entry| salvage.apply(entry));
        salvage
    }

    /// Returns [`has_gaps`](Self::has_gaps) without decoding the registers.
    #[must_use]
    pub fn finds_gaps(snapshot: &[u8], log: &[u8]) -> bool {
        replay(snapshot, log, drop)
    }

    fn apply(&mut self, entry: Entry) {
        let version = entry.stamp.version();
        for change in entry.changes {
            match change {
                Change::Row { key, value: Some(value) } => {
                    _ = self.registers.insert(key, Register { value, version })
                }
                Change::Row { key, value: None } => _ = self.registers.remove(&key),
                Change::DeletePrefix(prefix) => self.registers.retain(|key, _| !key.starts_with(&prefix)),
                Change::Fence(_) | Change::EvictFence(_) | Change::Sets(_) | Change::Origin(_) => {}
            }
        }
    }
}

/// Passes on the entries that follow a snapshot, and returns whether some are missing.
fn replay(snapshot: &[u8], log: &[u8], mut apply: impl FnMut(Entry)) -> bool {
    let Some(mut reader) = LogReader::new(log) else { return false };
    let mut stamp = TableHead::read(&mut Reader::new(snapshot)).map(|head| head.stamp()).unwrap_or_default();

    // The log may start before the snapshot.
    let mut has_gaps = false;
    for entry in &mut reader {
        if entry.stamp > stamp {
            has_gaps |= entry.previous != stamp;
            stamp = entry.stamp;
            apply(entry);
        }
    }
    has_gaps || reader.header.stamp.has_data() && stamp < reader.header.stamp
}

/// What a driver knows about the writes that a restored [`Slot::RegistersLog`](crate::Slot::RegistersLog) is
/// missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogLoss {
    /// Acknowledged writes may be missing. The voter counts once it is admitted again, or once all replicas
    /// have responded, so a sole voter serves.
    Possible,
    /// Acknowledged writes are missing. The voter counts as wiped, but a recovery can use the rest of its
    /// log.
    Certain,
}

impl LogLoss {
    /// Returns `log` with this loss recorded in it. Store and restore the result in place of `log`, which is
    /// empty if nothing of it remains.
    #[must_use]
    pub fn mark(self, log: &[u8]) -> Vec<u8> {
        let Some(mut reader) = LogReader::new(log) else {
            return LogHeader { stamp: Stamp::LOST, ..LogHeader::default() }.encode();
        };
        reader.by_ref().for_each(drop);
        let LogReader { mut header, header_at, .. } = reader;

        match self {
            Self::Possible => header.may_be_rolled_back = true,
            Self::Certain => {
                header.disk_id = hash64(log);
                // The lost writes may have created the table, so it must not be created again.
                header.stamp = header.stamp.max(Stamp::LOST);
            }
        }
        let header = header.encode();
        [&log[..header_at], &header, &log[header_at + header.len()..]].concat()
    }
}
