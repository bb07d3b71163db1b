//! Reads `registers-log.wal`, the write-ahead log (WAL) that a release before 0.3 leaves after a crash.
//!
//! ```text
//! file:    "bruitwal"  salt u64  file size u64  record …  filler …                      (little-endian)
//! record:  a state file that contains:  salt u64  offset in the WAL u64  kind u8  data …
//! ```

use bruit_core::{NodeId, Slot, state_file};

use crate::disk::migrations::PlainWal;

const SLOT: Slot = Slot::RegistersLog;
const MAGIC: &[u8; 8] = b"bruitwal";
const HEADER_BYTES: usize = 24;
const FILLER: u8 = 0xA5;
/// The size of the log slot's header, which each commit changes. The rest only grows until the next snapshot.
const LOG_HEADER_BYTES: usize = 65;

/// The kind of a record that contains the whole slot.
const WHOLE: u8 = 0;
/// The kind of a record that contains the slot's new header, and the bytes to append.
const INCREMENT: u8 = 1;

/// The layout of a [`state_file`].
const LENGTH_AT: usize = 20;
const CONTENT_AT: usize = 24;
const CRC_BYTES: usize = 4;

/// How much of a WAL could be replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    /// Some bytes are unreadable, but no record depends on them. Both a crash and damage can cause this.
    Doubtful,
    /// A record that was completely written is unreadable.
    #[default]
    Broken,
}

/// The result of reading a WAL.
#[derive(Debug, Default)]
pub(super) struct Replay<'a> {
    pub(super) condition: Condition,
    pub(super) owner: Option<NodeId>,
    /// Whether release 0.1.3 wrote the WAL.
    pub(super) is_legacy: bool,
    /// The versions of the slot that the WAL contains whole.
    pub(super) versions: Vec<&'a [u8]>,
    /// The latest version of the slot that depends on no unreadable record.
    pub(super) content: Vec<u8>,
    /// The log entries that follow an unreadable increment. They may be exported, but never restored.
    pub(super) stranded: Vec<u8>,
}

impl<'a> Replay<'a> {
    pub(super) fn read(wal: &'a [u8]) -> Self {
        let first = Record::at(wal, HEADER_BYTES);
        if first.is_none() && !wal.starts_with(MAGIC) {
            return Self::read_legacy(wal);
        }
        let salt = first.map(|record| record.salt).or(u64_at(wal, MAGIC.len()));
        let record_at = |offset| Record::at(wal, offset).filter(|record| Some(record.salt) == salt);

        let mut replay = Self::default();
        let mut end = HEADER_BYTES;
        let filler_at = wal.iter().rposition(|byte| *byte != FILLER).map_or(0, |last| last + 1);
        while let Some(record) = (end..filler_at).find_map(record_at) {
            if record.start != end {
                replay.condition = Condition::Broken;
            }
            replay.apply(&record);
            end = record.end;
        }

        let has_its_size = u64_at(wal, HEADER_BYTES - size_of::<u64>()) == Some(wal.len() as u64);
        if replay.condition == Condition::Intact && (end < filler_at || !has_its_size) {
            replay.condition = Condition::Doubtful;
        }
        replay
    }

    fn apply(&mut self, record: &Record<'a>) {
        self.owner = Some(record.owner);

        if record.kind == WHOLE {
            if record.start == HEADER_BYTES {
                self.condition = Condition::Intact;
            } else if self.condition == Condition::Broken {
                self.condition = Condition::Doubtful;
            }
            self.versions.push(record.data);
            self.content = record.data.to_vec();
            self.stranded.clear();
            return;
        }

        let (header, entries) = record.data.split_at(LOG_HEADER_BYTES);
        if self.condition == Condition::Broken || self.content.len() < LOG_HEADER_BYTES {
            self.condition = Condition::Broken;
            self.stranded.extend_from_slice(entries);
        } else {
            self.content[..LOG_HEADER_BYTES].copy_from_slice(header);
            self.content.extend_from_slice(entries);
        }
    }

    fn read_legacy(wal: &'a [u8]) -> Self {
        let PlainWal { records, is_intact } = PlainWal::read(wal);
        let Some((owner, content)) = records.last() else { return Self::default() };
        Self {
            condition: if is_intact { Condition::Intact } else { Condition::Doubtful },
            owner: Some(*owner),
            is_legacy: true,
            versions: records.iter().map(|(_, content)| *content).collect(),
            content: content.to_vec(),
            stranded: Vec::new(),
        }
    }

    /// Returns a log with all readable entries, including the stranded ones.
    pub(super) fn into_salvage(mut self) -> Vec<u8> {
        self.content.resize(self.content.len().max(LOG_HEADER_BYTES), 0);
        [self.content, self.stranded].concat()
    }
}

struct Record<'a> {
    owner: NodeId,
    salt: u64,
    kind: u8,
    data: &'a [u8],
    start: usize,
    end: usize,
}

impl<'a> Record<'a> {
    fn at(wal: &'a [u8], start: usize) -> Option<Self> {
        let (owner, content, end) = state_file_at(wal, start)?;
        let (salt, rest) = content.split_first_chunk()?;
        let (&kind, data) = rest.strip_prefix(&(start as u64).to_le_bytes())?.split_first()?;

        let is_valid = kind == WHOLE || (kind == INCREMENT && data.len() >= LOG_HEADER_BYTES);
        is_valid.then_some(Self { owner, salt: u64::from_le_bytes(*salt), kind, data, start, end })
    }
}

/// Returns the owner, the content and the end of the valid state file at `start`, if there is one.
fn state_file_at(wal: &[u8], start: usize) -> Option<(NodeId, &[u8], usize)> {
    let end = length_at(wal, start + LENGTH_AT)?.checked_add(start + CONTENT_AT + CRC_BYTES)?;
    let (owner, content) = state_file::decode(SLOT, wal.get(start..end)?).ok()?;
    Some((owner, content, end))
}

fn length_at(bytes: &[u8], offset: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?) as usize)
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use bruit_core::registers::LogLoss;

    use super::*;

    const OWNER: NodeId = NodeId(1);

    fn log(entries: &[u8]) -> Vec<u8> {
        [&LogLoss::Certain.mark(&[]), entries].concat()
    }

    /// Returns a WAL of logs with these entries, and the offsets of the appended records.
    fn wal_of(salt: u64, versions: &[&[u8]]) -> (Vec<u8>, Vec<usize>) {
        let mut wal = [*MAGIC, salt.to_le_bytes(), 1_024_u64.to_le_bytes()].concat();
        let mut offsets = Vec::new();
        let mut previous: Option<&[u8]> = None;
        for &entries in versions {
            let increment = previous.replace(entries).and_then(|previous| entries.strip_prefix(previous));
            let kind = if increment.is_some() { INCREMENT } else { WHOLE };
            let place = [salt, wal.len() as u64].map(u64::to_le_bytes);
            let record = [place.as_flattened(), &[kind], &log(increment.unwrap_or(entries))].concat();

            offsets.push(wal.len());
            wal.extend(state_file::encode(OWNER, SLOT, &record));
        }
        wal.resize(1_024, FILLER);
        (wal, offsets.split_off(1))
    }

    fn replayed(wal: &[u8]) -> (Condition, Vec<u8>) {
        let replay = Replay::read(wal);
        (replay.condition, replay.content)
    }

    #[test]
    fn no_flipped_bit_truncation_or_zeroed_end_passes_for_an_older_log() {
        let (wal, _) = wal_of(1, &[b"a", b"ab", b"c", b"cd"]);
        assert_eq!(replayed(&wal), (Condition::Intact, log(b"cd")));

        for at in 0..wal.len() {
            let mut flipped = wal.clone();
            flipped[at] ^= 1;
            let mut zeroed = wal.clone();
            zeroed[at..].fill(0);

            for (condition, content) in [&flipped, &zeroed, &wal[..at]].map(replayed) {
                assert!(condition != Condition::Intact || content == log(b"cd"), "offset {at}");
            }
        }
    }

    #[test]
    fn replay_ends_at_a_damaged_increment_unless_a_whole_record_follows() {
        let (mut wal, offsets) = wal_of(1, &[b"a", b"ab", b"abc"]);
        wal[offsets[0]] ^= 1;
        assert_eq!(replayed(&wal), (Condition::Broken, log(b"a")));
        assert_eq!(Replay::read(&wal).into_salvage(), log(b"ac"));

        let (mut wal, offsets) = wal_of(1, &[b"a", b"ab", b"abc", b"d", b"de"]);
        wal[offsets[0]] ^= 1;
        assert_eq!(replayed(&wal), (Condition::Doubtful, log(b"de")));
    }

    #[test]
    fn a_record_of_another_wal_is_not_replayed() {
        let (mut wal, _) = wal_of(1, &[b"a"]);
        let (other, offsets) = wal_of(2, &[b"a", b"ab"]);
        wal[offsets[0]..].copy_from_slice(&other[offsets[0]..]);
        assert_eq!(replayed(&wal), (Condition::Doubtful, log(b"a")));
    }

    #[test]
    fn a_wal_of_release_0_1_3_is_read_up_to_its_last_valid_record() {
        let record =
            |content: &[u8; 3]| [vec![31, 0, 0, 0], state_file::encode(OWNER, SLOT, content)].concat();
        let mut wal = [b"old", b"mid", b"new"].map(record).concat();
        assert_eq!(replayed(&wal), (Condition::Intact, b"new".to_vec()));
        assert_eq!(replayed(&wal[..wal.len() - 1]), (Condition::Doubtful, b"mid".to_vec()));

        wal[10] ^= 1;
        assert_eq!(replayed(&wal), (Condition::Doubtful, b"new".to_vec()));
    }
}
