//! The journal records every event that a node handles, so that the run can be replayed step by step on
//! another host (rule G1).
//!
//! A journal is a directory of segments, starting with `journal-000001.bruit`. Each segment starts with a
//! header (version, boot, settings) and a serialised node, so a replay can start at any segment. Each record
//! then contains an `(event, now)` pair and the running hash of all actions. Segments are bounded in size and
//! number, and the oldest are deleted.
//!
//! ```text
//! segment = "bruitjnl", format u16, frames
//! frames  = head, node, record …
//! frame   = length u32, crc-32c u32, payload      (little-endian)
//! record  = (now, event) by postcard, running hash u64
//! ```
//!
//! Only the version that wrote a segment can replay it, because other versions may behave differently. Other
//! versions can still list the segment's events.
//!
//! **Treat a journal as confidential**: it contains the random seed, the metadata and every datagram. Its
//! files are readable only by their owner. A replay opens no sockets (rule F1).

mod error;
mod frames;
#[cfg(any(test, feature = "replay"))]
mod listing;
#[cfg(any(test, feature = "replay"))]
mod reader;
mod record;
mod release;
mod writer;

pub use error::JournalError;
#[cfg(any(test, feature = "replay"))]
pub use listing::{Entry, Listing};
#[cfg(any(test, feature = "replay"))]
pub use reader::{Item, Report, Step, replay, replay_or_list, replay_or_list_with};
pub(crate) use writer::PendingJournal;
pub use writer::{Journal, JournalSettings};

const MAGIC: &[u8; 8] = b"bruitjnl";
const FORMAT: u16 = 1;
const PREAMBLE_BYTES: usize = 8 + 2;
const FRAME_HEADER_BYTES: usize = 4 + 4;
const HASH_BYTES: usize = 8;
/// The version recorded in each segment. Only the same version can replay the segment, because other versions
/// may behave differently.
const CRATE_VERSION: &str = env!("CARGO_PKG_VERSION");

fn file_name(segment: u32) -> String {
    format!("journal-{segment:06}.bruit")
}

fn segment_number(file_name: &str) -> Option<u32> {
    file_name.strip_prefix("journal-")?.strip_suffix(".bruit")?.parse().ok()
}

/// Returns whether a directory contains a journal.
pub(crate) fn exists_in(dir: &std::path::Path) -> bool {
    segments(dir).is_ok_and(|segments| !segments.is_empty())
}

/// Returns the numbers of the segments in a directory, in ascending order.
fn segments(dir: &std::path::Path) -> std::io::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        numbers.extend(entry?.file_name().to_str().and_then(segment_number));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

#[cfg(test)]
mod tests;
