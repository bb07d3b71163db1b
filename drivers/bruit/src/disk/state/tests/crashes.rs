//! Interrupts the life of a state directory at each file operation, combined with I/O errors and damage.
//!
//! The next start must restore the acknowledged state, or report the damage and keep the files.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bruit_core::sorted::SortedMap;
use bruit_core::{Destination, Generation, Generations, MemorySlots, NodeId, Slot, SlotWrite, state_file};

use super::fake_disk::{FakeDisk, Files, Rng, SECTOR_BYTES};
use crate::base::trouble::Trouble;
use crate::disk::state::archive_names::REGISTER_FILES;
use crate::disk::state::{
    REGISTER_SLOTS, RegisterWriter, Restored, SpaceBudget, StateDir, StateError, WrittenFiles,
};

const OWNER: NodeId = NodeId(1);
const CLUSTER: &str = "home";

/// The layout of the log slot's header.
const DISK_ID: [u8; 8] = *b"disk id.";
const ROLLED_BACK_AT: usize = 8;
const INDEX_AT: usize = 57;
const ENTRIES_AT: usize = 65;

fn start(disk: &FakeDisk, path: &Path, cluster: &str) -> Result<(StateDir, Restored), StateError> {
    let mut dir = StateDir::open_on(Arc::new(disk.clone()), path.to_owned(), OWNER)?;
    let restored = dir.take_over(cluster, "a")?;
    Ok((dir, restored))
}

fn owner_record(generation: u8) -> Vec<u8> {
    Generations {
        map: Generation(u64::from(generation) << 16),
        cluster: CLUSTER.into(),
        name: "a".into(),
        ..Generations::default()
    }
    .bytes()
}

type Process = (StateDir, RegisterWriter, WrittenFiles);

/// Uses a directory as a driver does. Its methods return `None` once the host has crashed.
#[derive(Default)]
struct Workload {
    disk: FakeDisk,
    /// The acknowledged content of each slot.
    acknowledged: MemorySlots,
    /// The same after the write in flight.
    in_flight: MemorySlots,
    /// The archived files that must exist, with their contents.
    archived: Vec<(String, Slot, Vec<u8>)>,
    log: Vec<u8>,
    /// Whether this process has replaced the log.
    has_log: bool,
}

impl Workload {
    fn run(path: &Path, failure: Option<(Range<usize>, ErrorKind)>, crash_at: Option<usize>) -> Self {
        let mut workload = Self { log: DISK_ID.to_vec(), ..Self::default() };
        workload.log.resize(ENTRIES_AT, 0);
        workload.disk.state().failure = failure;
        workload.disk.state().crash_at = crash_at;
        workload.live(path);
        workload
    }

    fn live(&mut self, path: &Path) -> Option<()> {
        let mut process = self.start(path, CLUSTER)?;
        self.write(&mut process, Slot::Generations, owner_record(0))?;
        self.commit(&mut process, 4)?;
        self.snapshot(&mut process)?;
        self.commit(&mut process, 8)?;

        // The process is killed, and the next one replaces the table.
        drop(process);
        let mut process = self.start(path, CLUSTER)?;
        self.commit(&mut process, 3)?;
        let replaced = REGISTER_SLOTS.map(|slot| self.archived_file(slot, "replaced-1"));
        process.1.back_up_before_next_write();
        self.snapshot(&mut process)?;
        self.archived.extend(replaced);
        self.commit(&mut process, 2)?;

        process.2.seal(&process.0);
        drop(process);
        let mut process = self.start(path, CLUSTER)?;
        self.write_other_slots(&mut process, 1)?;
        process.2.stop_appending(&[Slot::Kv, Slot::Map]);
        self.retry(|| process.0.archive_slots(bruit_core::ArchiveTag::Generation(Generation(1))))?;
        self.archived.extend([self.archived_file(Slot::Kv, "life-0000000000000001")]);
        self.append(&mut process, Slot::Kv, Destination::Slot, 200, &[9; 100])?;
        self.write_other_slots(&mut process, 2)?;
        self.commit(&mut process, 3)?;

        let (name, bytes) = super::empty_archive(OWNER, "other");
        self.retry(|| process.0.replace(&path.join(&name), &bytes, SpaceBudget::All))?;
        drop(process);
        self.start(path, "other")?;
        self.start(path, CLUSTER).map(drop)
    }

    fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T, StateError>) -> Option<T> {
        for _ in 0..10 {
            let result = attempt();
            if self.disk.state().has_crashed() {
                return None;
            }
            if result.is_ok() {
                return result.ok();
            }
        }
        panic!("the error has outlasted its cause: {:?}", attempt().err());
    }

    fn start(&mut self, path: &Path, cluster: &str) -> Option<Process> {
        let (mut dir, _) = self.retry(|| start(&self.disk, path, cluster))?;
        let files = WrittenFiles::open(&dir, Slot::ALL.iter().copied());
        let writer = RegisterWriter::new(&mut dir);
        self.has_log = false;
        Some((dir, writer, files))
    }

    fn perform(&mut self, (dir, writer, files): &mut Process, write: &SlotWrite) -> Option<()> {
        self.in_flight.write(write.clone());
        let is_register = REGISTER_SLOTS.contains(&write.slot);
        self.retry(|| if is_register { writer.write(dir, files, write) } else { files.write(dir, write) })?;
        self.acknowledged.clone_from(&self.in_flight);
        Some(())
    }

    fn write(&mut self, process: &mut Process, slot: Slot, content: Vec<u8>) -> Option<()> {
        self.perform(process, &SlotWrite::replacing(slot, 1, content))
    }

    fn append(
        &mut self,
        process: &mut Process,
        slot: Slot,
        to: Destination,
        offset: usize,
        bytes: &[u8],
    ) -> Option<()> {
        self.perform(process, &SlotWrite::appending(slot, 1, to, offset, bytes.to_vec()))
    }

    fn write_other_slots(&mut self, process: &mut Process, version: u8) -> Option<()> {
        for &slot in Slot::ALL.iter().filter(|slot| !REGISTER_SLOTS.contains(slot)) {
            let content = if slot == Slot::Generations { owner_record(version) } else { vec![version; 100] };
            self.write(process, slot, content)?;
            if slot.is_log() {
                self.append(process, slot, Destination::Slot, 100, &[!version; 100])?;
            }
        }
        Some(())
    }

    fn commit(&mut self, process: &mut Process, count: usize) -> Option<()> {
        for _ in 0..count {
            // A user's value may look like a record. The bytes before it keep it from passing for an entry.
            let (_, record) =
                state_file::LogFile::create(OWNER, Slot::RegistersLog, 0, &self.log[..ENTRIES_AT]);
            let value = [&[0xee; 80][..], &record].concat();
            let offset = self.log.len();
            self.log.extend(&value);

            if std::mem::replace(&mut self.has_log, true) {
                self.append(process, Slot::RegistersLog, Destination::Slot, offset, &value)?;
            } else {
                self.write(process, Slot::RegistersLog, self.log.clone())?;
            }
        }
        Some(())
    }

    /// Replaces both slots through drafts, with a commit between two parts.
    fn snapshot(&mut self, process: &mut Process) -> Option<()> {
        let snapshot = self.log.clone();
        let (first, rest) = snapshot.split_at(snapshot.len() / 2);
        self.append(process, Slot::Registers, Destination::Draft, 0, first)?;
        self.commit(process, 1)?;
        self.append(process, Slot::Registers, Destination::CompleteDraft, first.len(), rest)?;

        self.log.truncate(ENTRIES_AT);
        self.log[INDEX_AT] += 2;
        let log = self.log.clone();
        self.append(process, Slot::RegistersLog, Destination::Draft, 0, &log[..10])?;
        self.append(process, Slot::RegistersLog, Destination::CompleteDraft, 10, &log[10..])
    }

    fn archived_file(&self, slot: Slot, tag: &str) -> (String, Slot, Vec<u8>) {
        (slot.file_name().replace('.', &format!(".{tag}.")), slot, self.acknowledged.slots[&slot].clone())
    }

    /// Returns whether a slot has its acknowledged content, or that of the write in flight.
    fn allows(&self, slot: Slot, content: Option<&Vec<u8>>) -> bool {
        let first_owner = (slot == Slot::Generations).then(|| owner_record(0));
        content == self.acknowledged.slots.get(&slot).or(first_owner.as_ref())
            || content.is_some() && content == self.in_flight.slots.get(&slot)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    FlipBit,
    ZeroSector,
    ZeroEnd,
    Truncate,
    Delete,
}

impl Damage {
    /// Lists each damage of each state file.
    fn all(files: &Files) -> Vec<(&'static str, Self)> {
        let names = Slot::ALL.iter().map(|slot| slot.file_name());
        let kinds = [Self::FlipBit, Self::ZeroSector, Self::ZeroEnd, Self::Truncate, Self::Delete];
        names
            .filter(|name| files.contains_key(*name))
            .flat_map(|name| kinds.map(|kind| (name, kind)))
            .collect()
    }

    fn apply(self, files: &mut Files, name: &str, rng: &mut Rng) {
        let bytes = files.get_mut(name).expect("the file exists");
        let at = rng.below(bytes.len());
        match self {
            Self::FlipBit => bytes[at] ^= 1 << rng.below(8),
            Self::ZeroSector => {
                bytes.chunks_mut(SECTOR_BYTES).nth(at / SECTOR_BYTES).expect("a sector").fill(0)
            }
            Self::ZeroEnd => bytes[at..].fill(0),
            Self::Truncate => bytes.truncate(at),
            Self::Delete => drop(files.remove(name)),
        }
    }
}

/// The state of a disk when the host boots again.
struct Reboot<'a> {
    workload: &'a Workload,
    files: Files,
    damage: Option<(&'static str, Damage)>,
    /// Describes the faults, for a failed assertion.
    label: String,
}

impl Reboot<'_> {
    fn check(&self, path: &Path, rng: &mut Rng) {
        let disk = FakeDisk::with(self.files.clone());
        let (_, restored) = start(&disk, path, CLUSTER).expect(&self.label);
        let has_lost = self.check_slots(&restored, true);
        assert!(!has_lost || !restored.damaged.is_empty(), "silent loss: {}", self.label);
        let operations = disk.state().operations;

        // Only a change of the cluster needs a writable disk.
        if !self.files.keys().any(|name| name.contains(".of-")) {
            let disk = FakeDisk::with(self.files.clone());
            disk.state().is_read_only = true;
            let (_, unrepaired) = start(&disk, path, CLUSTER).expect(&self.label);
            self.check_slots(&unrepaired, true);
            assert_eq!(unrepaired.damaged.len(), restored.damaged.len(), "{}", self.label);
        }

        // Lose power again, during or after the repair.
        let disk = FakeDisk::with(self.files.clone());
        disk.state().crash_at = Some(rng.below(operations * 5 / 4 + 1));
        drop(start(&disk, path, CLUSTER));
        let disk = FakeDisk::with(disk.state().after_power_loss(rng));
        let (_, restored) = start(&disk, path, CLUSTER).expect(&self.label);
        self.check_slots(&restored, false);
        self.check_kept_files(&disk.state().after_power_loss(rng), has_lost);
    }

    /// Checks that only the damaged slot differs, and visibly. Returns whether that must be reported.
    fn check_slots(&self, restored: &Restored, is_first_start: bool) -> bool {
        let label = &self.label;
        let needs_operator = restored.damaged.iter().any(|it| matches!(it, Trouble::Damaged { .. }));
        assert!(self.damage.is_some() || !needs_operator, "a crash counts as damage: {label}");

        let mut slots: SortedMap<_, _> = restored.slots.iter().cloned().collect();
        let log = slots.get_mut(&Slot::RegistersLog);
        let is_marked = log
            .is_some_and(|log| std::mem::take(&mut log[ROLLED_BACK_AT]) == 1 || !log.starts_with(&DISK_ID));

        let mut has_lost = false;
        for &slot in Slot::ALL.iter().filter(|slot| !self.workload.allows(**slot, slots.get(slot))) {
            let (file, damage) = self.damage.unwrap_or_else(|| panic!("{slot:?} is lost: {label}"));
            let is_log = slot == Slot::RegistersLog;
            assert!(file == slot.file_name(), "{slot:?} is lost: {label}");

            let is_reset = slots.get(&slot).is_none_or(|content| *content == owner_record(0));
            let is_shortened =
                restored.damaged.iter().any(|it| matches!(it, Trouble::ChangesMayBeLost { .. }));
            assert!(
                is_reset || if is_log { is_marked } else { is_shortened || !is_first_start },
                "an old {slot:?} passes for intact: {label}"
            );
            has_lost |= damage != Damage::Delete || self.has_dependent_file(slot);
        }
        has_lost
    }

    /// Returns whether another file shows that this slot has existed. No checksum reveals other deletions.
    fn has_dependent_file(&self, slot: Slot) -> bool {
        if slot == Slot::Registers {
            return self.workload.acknowledged.slots[&Slot::RegistersLog][INDEX_AT] > 0;
        }
        slot == Slot::RegistersLog && REGISTER_FILES.iter().any(|name| self.files.contains_key(*name))
    }

    fn check_kept_files(&self, files: &Files, has_lost: bool) {
        for (name, slot, content) in &self.workload.archived {
            let file = files.get(name).and_then(|file| state_file::read(*slot, file.clone()).ok());
            assert_eq!(file.as_ref().map(|file| &file.content), Some(content), "{name}: {}", self.label);
        }

        if let Some((file, _)) = self.damage.filter(|_| has_lost) {
            let names = if REGISTER_FILES.contains(&file) { &REGISTER_FILES[..] } else { &[file] };
            for (name, bytes) in names.iter().filter_map(|name| self.files.get_key_value(*name)) {
                let is_kept = files.iter().any(|(name, kept)| name.contains(".damaged.") && kept == bytes);
                assert!(is_kept, "{name} is not kept: {}", self.label);
            }
        }
    }
}

/// Crashes at each operation. Also fails each operation, and crashes soon afterwards. Combines each crash
/// with each damage. Only one in `sparseness` of the crashes and of the damages is tried.
fn explore(seed: u64, sparseness: usize) {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let path = temp.path();
    let mut rng = Rng(seed);
    let operations = Workload::run(path, None, None).disk.state().operations;

    for at in 0..=operations {
        let mut faults = vec![(None, at)];
        for kind in [ErrorKind::Other, ErrorKind::StorageFull] {
            let failures = [1, 1, 2, 5][rng.below(4)];
            faults.push((Some((at..at + failures, kind)), at + 1 + rng.below(30)));
        }
        faults.retain(|_| rng.below(sparseness) == 0);

        for (failure, crash_at) in faults {
            let workload = Workload::run(path, failure.clone(), Some(crash_at));
            let files = workload.disk.state().after_power_loss(&mut rng);
            let mut damages = Damage::all(&files);
            damages.retain(|_| rng.below(sparseness) == 0);

            for damage in damages.into_iter().map(Some).chain([None]) {
                let mut files = files.clone();
                if let Some((name, damage)) = damage {
                    damage.apply(&mut files, name, &mut rng);
                }
                let label = format!("seed {seed}, errors {failure:?}, crash at {crash_at}, {damage:?}");
                Reboot { workload: &workload, files, damage, label }.check(path, &mut rng);
            }
        }
    }
}

#[test]
fn sampled_crashes_with_errors_and_damage_lose_nothing_silently() {
    explore(0, 10);
}

#[test]
#[ignore = "deep"]
fn a_crash_with_errors_and_any_single_damage_loses_nothing_silently() {
    explore(1, 1);
}

#[test]
fn a_failed_write_leaves_only_the_old_file() {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let disk = FakeDisk::default();
    let (dir, restored) = start(&disk, temp.path(), CLUSTER).expect("it starts");

    let after_create = disk.state().operations + 1;
    disk.state().failure = Some((after_create..after_create + 1, ErrorKind::StorageFull));
    assert!(dir.write(Slot::Generations, b"new").is_err_and(|error| error.is_full_disk()));
    assert!(!dir.fs.exists(Path::new("life.new")));
    assert_eq!(dir.restore().expect("readable"), restored.slots);
}

#[test]
fn a_file_that_another_process_has_replaced_is_not_changed_in_place() {
    for appends in [false, true] {
        let temp = tempfile::tempdir().expect("a directory for the lock");
        let mut workload = Workload::default();
        let mut process = workload.start(temp.path(), CLUSTER).expect("it starts");
        workload.write(&mut process, Slot::Kv, b"own".to_vec());

        let replacement = SlotWrite::replacing(Slot::Kv, 1, b"other".to_vec());
        WrittenFiles::default().write(&process.0, &replacement).expect("written");
        if appends {
            workload.append(&mut process, Slot::Kv, Destination::Slot, 3, b" change");
        }
        process.2.seal(&process.0);

        let expected = if appends { &b"own change"[..] } else { b"other" };
        assert_eq!(process.0.restore_slot(Slot::Kv).expect("readable").as_deref(), Some(expected));
    }
}

#[test]
fn a_stop_after_a_failed_completion_of_a_draft_leaves_a_readable_file() {
    for step in 0..12 {
        let temp = tempfile::tempdir().expect("a directory for the lock");
        let mut workload = Workload::default();
        let mut process = workload.start(temp.path(), CLUSTER).expect("it starts");
        workload.write(&mut process, Slot::RegistersLog, b"old".to_vec());
        workload.append(&mut process, Slot::RegistersLog, Destination::Draft, 0, b"ne");

        let failing = workload.disk.state().operations + step;
        workload.disk.state().failure = Some((failing..failing + 1, ErrorKind::Other));
        let (dir, _, files) = &mut process;
        let _ = files.write(
            dir,
            &SlotWrite::appending(Slot::RegistersLog, 1, Destination::CompleteDraft, 2, b"w".to_vec()),
        );
        workload.disk.state().failure = None;
        files.seal(dir);

        let content = dir.restore_slot(Slot::RegistersLog).expect("readable");
        std::assert_matches!(content.as_deref(), Some(b"old" | b"new"), "step {step}");
    }
}

/// Writes a snapshot and then the first log, like a voter that is added during a term.
fn join_during_a_term(path: &Path, crash_at: Option<usize>) -> Workload {
    let mut workload = Workload { log: DISK_ID.to_vec(), ..Workload::default() };
    workload.log.resize(ENTRIES_AT, 0);
    workload.disk.state().crash_at = crash_at;

    if let Some(mut process) = workload.start(path, CLUSTER)
        && workload.write(&mut process, Slot::Registers, b"table".to_vec()).is_some()
    {
        workload.commit(&mut process, 1);
    }
    workload
}

#[test]
fn a_crash_between_the_first_snapshot_and_the_first_log_is_no_damage() {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let mut rng = Rng(0);
    let operations = join_during_a_term(temp.path(), None).disk.state().operations;

    for crash_at in (0..=operations).flat_map(|at| [at; 8]) {
        let workload = join_during_a_term(temp.path(), Some(crash_at));
        let disk = FakeDisk::with(workload.disk.state().after_power_loss(&mut rng));
        let (dir, restored) = start(&disk, temp.path(), CLUSTER).expect("it starts");
        assert!(restored.damaged.is_empty() && !dir.has_damaged_registers(), "{crash_at}: {restored:?}");

        // The node treats an empty slot as missing, and then draws a new disk id.
        let log = restored.slots.iter().find(|(slot, log)| *slot == Slot::RegistersLog && !log.is_empty());
        assert!(workload.allows(Slot::RegistersLog, log.map(|(_, log)| log)), "{crash_at}");
    }
}

#[test]
fn a_deleted_log_is_reported_even_after_a_further_snapshot() {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let mut files = join_during_a_term(temp.path(), None).disk.state().after_power_loss(&mut Rng(0));
    files.remove(Slot::RegistersLog.file_name());
    let disk = FakeDisk::with(files);

    for _ in 0..2 {
        let (mut dir, restored) = start(&disk, temp.path(), CLUSTER).expect("it starts");
        std::assert_matches!(restored.damaged[..], [Trouble::Damaged { .. }], "{restored:?}");
        assert!(restored.slots.iter().all(|(slot, _)| *slot != Slot::RegistersLog));
        let write = SlotWrite::replacing(Slot::Registers, 1, b"snapshot".to_vec());
        RegisterWriter::new(&mut dir).write(&dir, &mut WrittenFiles::default(), &write).expect("written");
    }
}

#[test]
fn earlier_archives_are_kept_and_add_no_work_to_a_backup() {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let cost_after = |archives: u32| {
        let mut files = join_during_a_term(temp.path(), None).disk.state().after_power_loss(&mut Rng(0));
        let archive = |number: u32| (format!("registers.replaced-{number}.slot"), number.to_string().into());
        files.extend((1..=archives).map(archive));
        let disk = FakeDisk::with(files);
        let (mut dir, _) = start(&disk, temp.path(), CLUSTER).expect("it starts");
        let mut writer = RegisterWriter::new(&mut dir);

        let accesses = || {
            let state = disk.state();
            state.operations + state.lookups
        };
        let before = accesses();
        for snapshot in [b"one", b"two"] {
            writer.back_up_before_next_write();
            let write = SlotWrite::replacing(Slot::Registers, 1, snapshot.to_vec());
            writer.write(&dir, &mut WrittenFiles::default(), &write).expect("written");
        }
        let cost = accesses() - before;

        let files = disk.state().after_power_loss(&mut Rng(0));
        assert!((1..=archives).map(archive).all(|(name, bytes)| files[&name] == bytes));
        assert!(files[&archive(archives + 2).0].windows(3).any(|bytes| bytes == b"one"));
        cost
    };

    assert_eq!(cost_after(50), cost_after(1));
}
