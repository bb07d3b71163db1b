//! Encodes the datagrams of a report as columns of numbers and a string table.

use core::fmt::Write as _;
use std::collections::HashMap;

use bruit_core::Time;
use serde::Serialize;

use super::datagrams::Datagrams;
use crate::network::DropReason;

/// The size of the string table, in bytes, above which descriptions are abbreviated.
const TEXTS_MAX: usize = 1_000_000;

/// The datagrams in send order, with one list per column.
#[derive(Default, Serialize)]
pub(super) struct Columns {
    /// The number of older datagrams that were discarded.
    forgotten: u64,
    /// The time since the previous datagram was sent.
    sent: Vec<u64>,
    from: Vec<u32>,
    /// The receiver, or -1 if no process had the destination address.
    to: Vec<i64>,
    /// The time until the datagram arrived or was dropped.
    took: Vec<u64>,
    /// One digit per datagram: 0 if it arrived, otherwise a 1-based index into `reasons`.
    lost: String,
    reasons: Vec<String>,
    text: Vec<u32>,
}

/// Converts the datagrams to columns, and returns them with a table of their descriptions. If that table
/// grows too large, the oldest datagrams are described only by their message types.
pub(super) fn columns(datagrams: &Datagrams) -> (Columns, Vec<String>) {
    let mut all: Vec<_> = datagrams.ended.iter().collect();
    all.sort_by_key(|datagram| datagram.sent);

    let mut texts = StringTable::default();
    let mut indices: Vec<u32> = all.iter().rev().map(|datagram| texts.intern(&datagram.text)).collect();
    indices.reverse();

    let mut columns = Columns { forgotten: datagrams.forgotten, text: indices, ..Columns::default() };
    let mut last = 0;
    for datagram in all {
        let sent = micros(datagram.sent);
        columns.sent.push(sent - last);
        last = sent;
        columns.from.push(datagram.from.0);
        columns.to.push(datagram.to.map_or(-1, |to| i64::from(to.0)));
        columns.took.push(micros(datagram.ended) - sent);
        let reason = datagram.lost.map_or(0, |reason| columns.reason(reason));
        let _ = write!(columns.lost, "{reason}");
    }
    (columns, texts.all)
}

impl Columns {
    /// Returns the 1-based index of a drop reason, and adds the reason if it is new.
    fn reason(&mut self, reason: DropReason) -> usize {
        let reason = reason.to_string();
        let known = self.reasons.iter().position(|known| *known == reason);
        known.unwrap_or_else(|| {
            self.reasons.push(reason);
            self.reasons.len() - 1
        }) + 1
    }
}

/// Deduplicated descriptions of datagrams.
#[derive(Default)]
struct StringTable {
    all: Vec<String>,
    indices: HashMap<String, u32>,
    used_bytes: usize,
}

impl StringTable {
    fn intern(&mut self, text: &str) -> u32 {
        if let Some(index) = self.indices.get(text) {
            return *index;
        }

        if self.used_bytes > TEXTS_MAX {
            let words = text.split(", ").map(|message| message.split(' ').next().unwrap_or_default());
            let kinds =
                words.filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'));
            let kinds = kinds.collect::<Vec<_>>().join(", ");
            let kinds = if self.used_bytes > 2 * TEXTS_MAX { "" } else { &*kinds };
            return self.indices.get(kinds).copied().unwrap_or_else(|| self.add(kinds));
        }
        self.add(text)
    }

    fn add(&mut self, text: &str) -> u32 {
        let index = u32::try_from(self.all.len()).expect("fewer texts than datagrams");
        self.used_bytes += json_len(text);
        self.all.push(text.to_owned());
        self.indices.insert(text.to_owned(), index);
        index
    }
}

/// Returns an upper bound on the size of `text` as an escaped JSON string in the page.
pub(super) fn json_len(text: &str) -> usize {
    let plain = text.bytes().filter(|byte| !matches!(byte, 0..0x20 | b'<' | b'"' | b'\\')).count();
    plain + (text.len() - plain) * 6 + 3
}

pub(super) const fn micros(at: Time) -> u64 {
    at.as_nanos() / 1_000
}
