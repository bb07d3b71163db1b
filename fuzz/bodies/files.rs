//! The body of the fuzz target `files`: corrupted journal segments and state files.
//!
//! It is not in `bruit_rig::bytes`, because that library does not depend on the drivers. The target and the
//! test that replays its corpus both include this file.

use core::hint::black_box;
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use bruit::internal::journal::{replay, replay_or_list};
use bruit::internal::state::Archive;
use bruit::internal::{Journal, JournalError, StateDir};
use bruit::settings::JournalSettings;
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::state_file::{self, Condition, LogFile};
use bruit_core::{
    Boot, Command, Config, Event, MemorySlots, Node, NodeId, Outbox, Slot, SlotWrite, Time, Write,
    virtual_addr,
};
use crc::{CRC_32_ISCSI, Crc};

const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);
const OWNER: NodeId = NodeId(1);
const PATCHES_MAX: usize = 4;
/// The length of a segment's magic and format version.
const OPENING_BYTES: usize = 10;
/// The index of the frame that contains the serialised node.
const CHECKPOINT: usize = 1;
/// The length of a state file's header.
const HEADER_BYTES: usize = 24;

static SAMPLE: LazyLock<Sample> = LazyLock::new(Sample::record);

/// Corrupts a journal segment or a state file and reads it. Half of the inputs also repair the checksums,
/// which reaches the decoders behind them.
///
/// # Panics
/// A reader panics, or returns corrupted data although the checksum was not repaired.
pub(crate) fn files(bytes: &[u8]) {
    let mut input = Input(bytes);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    match input.byte() % 5 {
        4 => corrupted_log_file(dir, &mut input),
        0 => corrupted_segment(dir, &mut input),
        1 => forged_segment(dir, &mut input),
        2 => corrupted_state_file(dir, &mut input),
        _ => forged_state_file(dir, &mut input),
    }
}

/// Reads a corrupted segment that follows an intact one. The intact segment must be replayed.
fn corrupted_segment(dir: &Path, input: &mut Input<'_>) {
    // Segment 2 would have to continue the running hash of segment 1.
    let number = u32::from_le_bytes([(); 4].map(|()| input.byte())).max(3);
    let mut segment = SAMPLE.segment.clone();
    input.corrupt(&mut segment);
    write_segment(dir, 1, &SAMPLE.segment);
    write_segment(dir, number, &segment);
    match replay_or_list(dir, |_| {}) {
        Ok((report, _)) => {
            let expected = SAMPLE.events..=2 * SAMPLE.events;
            assert!(expected.contains(&report.events), "{} events were replayed", report.events);
        }
        // The fuzzer can insert a whole valid record, which only the running hash detects.
        Err(error) => assert!(matches!(error, JournalError::Diverged { .. }), "{error}"),
    }
}

/// Reads a segment with one changed frame and valid checksums. The checkpoint stays intact, because a replay
/// trusts it: deserialisation does not check the invariants of a node.
fn forged_segment(dir: &Path, input: &mut Input<'_>) {
    let (opening, mut rest) = SAMPLE.segment.split_at(OPENING_BYTES);
    let mut payloads = Vec::new();
    while let Some((&[l0, l1, l2, l3, ..], tail)) = rest.split_first_chunk::<8>() {
        let (payload, tail) = tail.split_at(u32::from_le_bytes([l0, l1, l2, l3]) as usize);
        payloads.push(payload.to_vec());
        rest = tail;
    }
    // A segment of another version is listed instead of replayed. The head starts with the version string.
    payloads[0][1] ^= input.byte() % 2;
    let index = usize::from(input.byte()) % payloads.len();
    if index != CHECKPOINT {
        input.corrupt(&mut payloads[index]);
    }
    let mut segment = opening.to_vec();
    for payload in payloads {
        segment.extend(u32::try_from(payload.len()).expect("a frame is short").to_le_bytes());
        segment.extend(CRC.checksum(&payload).to_le_bytes());
        segment.extend(payload);
    }
    write_segment(dir, 1, &segment);
    let strict = replay(dir, |_| {}).map_err(|error| error.to_string());
    let lenient = replay_or_list(dir, |_| {}).map_err(|error| error.to_string());
    if let (Ok(strict), Ok((lenient, _))) = (strict, lenient) {
        assert_eq!(strict, lenient, "both readers replay a valid segment in the same way");
    }
}

fn corrupted_state_file(dir: &Path, input: &mut Input<'_>) {
    let (slot, original) = SAMPLE.state_file(input);
    let mut file = original.to_vec();
    input.corrupt(&mut file);
    let content = read_state_file(dir, slot, &file);
    assert_eq!(content.is_some(), file == original, "only an intact file is accepted");
}

/// Reads a file with the input's appends, which is then corrupted.
fn corrupted_log_file(dir: &Path, input: &mut Input<'_>) {
    let slot = [Slot::Kv, Slot::Map, Slot::RegistersLog][usize::from(input.byte() % 3)];
    let (_, first) = state_file::decode(slot, &SAMPLE.state_files[&slot]).expect("the sample is intact");
    let (mut log, mut file) = LogFile::create(OWNER, slot, 0x5eed_5eed_5eed_5eed, first);

    let mut whole = first.to_vec();
    let mut changes = Vec::new();
    for _ in 0..input.byte() % 8 {
        let len = usize::from(input.byte());
        let bytes = input.take(len);
        whole.extend(bytes);
        changes.extend(log.append(bytes));
    }
    changes.extend((input.byte() % 2 == 1).then(|| log.seal()));
    for (offset, bytes) in changes {
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..][..bytes.len()].copy_from_slice(&bytes);
    }

    input.corrupt(&mut file);
    black_box(read_state_file(dir, slot, &file));
    if let Ok(read) = state_file::read(slot, file) {
        assert!(whole.starts_with(&read.content), "no corrupted byte is restored");
        assert!(read.content == whole || read.condition != Condition::Intact, "a loss is reported");
    }
}

fn forged_state_file(dir: &Path, input: &mut Input<'_>) {
    let (slot, original) = SAMPLE.state_file(input);
    let mut body = original[..original.len() - 4].to_vec();
    input.corrupt(&mut body);
    if let Some((header, content)) = body.split_first_chunk_mut::<HEADER_BYTES>()
        && input.byte() < 240
    {
        let len = u32::try_from(content.len()).expect("a slot is short");
        header[HEADER_BYTES - 4..].copy_from_slice(&len.to_le_bytes());
    }
    let file = [&body[..], &CRC.checksum(&body).to_le_bytes()].concat();
    if let Some(content) = read_state_file(dir, slot, &file) {
        assert_eq!(content, body[HEADER_BYTES..], "the content lies between the header and the checksum");
    }
}

fn write_segment(dir: &Path, number: u32, bytes: &[u8]) {
    fs::write(dir.join(format!("journal-{number:06}.bruit")), bytes).expect("the directory is writable");
}

/// Reads a file as the current and as an archived slot. Returns its content, unless the file is refused.
fn read_state_file(dir: &Path, slot: Slot, file: &[u8]) -> Option<Vec<u8>> {
    let current = dir.join(slot.file_name());
    for path in [&current, &current.with_extension("of-0000000000000001.slot")] {
        fs::write(path, file).expect("the directory is writable");
    }
    black_box(Archive::list(dir).expect("the directory is readable"));
    black_box(StateDir::owner_name(dir));
    let restored = StateDir::open(dir, OWNER).expect("the directory is not in use").restore();
    Some(restored.map_err(|error| error.to_string()).ok()?.pop()?.1)
}

/// The intact files of one short run of a node.
struct Sample {
    segment: Vec<u8>,
    /// The number of events in the segment.
    events: u64,
    state_files: BTreeMap<Slot, Vec<u8>>,
}

impl Sample {
    fn record() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (journal_dir, state_dir) = (dir.path().join("journal"), dir.path().join("state"));
        let boot = Boot::new(OWNER, "one", virtual_addr(1), 5, [3; 32]);
        let mut node = Node::new(boot.clone(), Config::local("fuzz"), Time::ZERO).expect("it is valid");
        let settings = JournalSettings::new(&journal_dir);
        let mut journal = Journal::create(settings, boot, &node, Time::ZERO).expect("it is writable");
        let state = StateDir::open(&state_dir, OWNER).expect("it is writable");
        let mut disk = MemorySlots::default();
        let (mut pending, mut out, mut events) = (script(), Outbox::new(), 0);
        while let Some(event) = pending.pop_front() {
            let now = Time::from_millis(events * 500);
            out.clear();
            journal.begin(&event, now);
            node.handle_into(event, now, &mut out);
            journal.finish(out.iter(), &node).expect("it is writable");
            events += 1;
            for action in out.iter() {
                if let Some(write @ SlotWrite { slot, serial, .. }) = SlotWrite::of(&action) {
                    disk.write(write);
                    state.write(slot, &disk.slots[&slot]).expect("it is writable");
                    pending.push_front(Event::Stored { slot, serial });
                }
            }
        }
        // The script elects no leader, so it writes no registers. The target `registers` covers their
        // content.
        for slot in [Slot::Registers, Slot::RegistersLog] {
            state.write(slot, &[7; 100]).expect("it is writable");
        }
        let read = |slot: &Slot| Some((*slot, fs::read(state_dir.join(slot.file_name())).ok()?));
        let state_files: BTreeMap<_, _> = Slot::ALL.iter().filter_map(read).collect();
        for slot in [Slot::Epoch, Slot::Roster, Slot::Generations, Slot::Map, Slot::Kv] {
            assert!(state_files.contains_key(&slot), "the script writes {slot:?}");
        }
        let segment = fs::read(journal_dir.join("journal-000001.bruit")).expect("it was written");
        Self { segment, events, state_files }
    }

    fn state_file(&self, input: &mut Input<'_>) -> (Slot, &[u8]) {
        let file = self.state_files.iter().nth(usize::from(input.byte()) % self.state_files.len());
        file.map(|(slot, file)| (*slot, &file[..])).expect("the index is in range")
    }
}

/// Returns events that make a node write its roster, its map and its KV store.
fn script() -> VecDeque<Event<'static>> {
    let roster = Roster { nodes: [(OWNER, Seat::voter("one"))].into(), ..Roster::default() };
    let commands = [
        Command::Join { seeds: Vec::new() },
        Command::ChangeRoster(RosterChange::Replace(roster)),
        Command::Write(vec![Write::put("m", "v")]),
        Command::Kv(vec![Write::put("k", "v"), Write::put("j", "w")]),
    ];
    let others = [Event::Datagram { from: virtual_addr(2), bytes: &[7; 60] }, Event::Seed([4; 32])];
    commands.into_iter().map(Event::Command).chain(others).chain(vec![Event::Tick; 6]).collect()
}

/// The unread part of the fuzzer's input. After its end, every byte is zero.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }

    fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// Replaces a few ranges of `bytes` with input, or truncates `bytes`.
    fn corrupt(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..usize::from(self.byte()) % (PATCHES_MAX + 1) {
            let at = usize::from(u16::from_le_bytes([self.byte(), self.byte()])) % (bytes.len() + 1);
            let len = usize::from(self.byte() % 32);
            let removed = match self.byte() % 4 {
                0 | 1 => len,
                2 => 0,
                _ => bytes.len(),
            };
            bytes.splice(at..bytes.len().min(at + removed), self.take(len).iter().copied());
        }
    }
}
