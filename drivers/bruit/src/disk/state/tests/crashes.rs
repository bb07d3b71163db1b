//! Interrupts the life of a state directory at each file operation, combined with I/O errors and damage.
//!
//! The next start must restore the acknowledged state, or report the damage and keep the files.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bruit_core::sorted::SortedMap;
use bruit_core::{Generation, Generations, NodeId, Slot, state_file};

use super::fake_disk::{FakeDisk, Files, Rng, SECTOR_BYTES};
use crate::base::trouble::Trouble;
use crate::disk::state::archive_names::{REGISTER_FILES, WAL_FILE};
use crate::disk::state::{REGISTER_SLOTS, RegisterWriter, Restored, SpaceBudget, StateDir, StateError};

const OWNER: NodeId = NodeId(1);
const CLUSTER: &str = "home";

/// The layout of the log slot's header.
const DISK_ID: [u8; 8] = *b"disk id.";
const ROLLED_BACK_AT: usize = 8;
const PROMISE_AT: usize = 9;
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

type Process = (StateDir, RegisterWriter);

/// Uses a directory as a driver does. Its methods return `None` once the host has crashed.
#[derive(Default)]
struct Workload {
    disk: FakeDisk,
    /// The acknowledged content of each slot.
    acknowledged: SortedMap<Slot, Vec<u8>>,
    in_flight: Option<(Slot, Vec<u8>)>,
    /// The archived files that must exist.
    archived: Files,
    log: Vec<u8>,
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

        // A stopping member does not retry its checkpoint.
        let _ = process.1.checkpoint(&process.0);
        drop(process);
        let mut process = self.start(path, CLUSTER)?;
        self.write_other_slots(&mut process, 1)?;
        self.retry(|| process.0.archive_slots(bruit_core::ArchiveTag::Generation(Generation(1))))?;
        self.archived.extend([self.archived_file(Slot::Kv, "life-0000000000000001")]);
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

    fn start(&self, path: &Path, cluster: &str) -> Option<Process> {
        let (mut dir, _) = self.retry(|| start(&self.disk, path, cluster))?;
        let writer = RegisterWriter::new(&mut dir);
        Some((dir, writer))
    }

    fn write(&mut self, (dir, writer): &mut Process, slot: Slot, content: Vec<u8>) -> Option<()> {
        self.in_flight = Some((slot, content.clone()));
        let is_register = REGISTER_SLOTS.contains(&slot);
        self.retry(
            || if is_register { writer.write(dir, slot, &content) } else { dir.write(slot, &content) },
        )?;
        self.acknowledged.extend(self.in_flight.take());
        Some(())
    }

    fn write_other_slots(&mut self, process: &mut Process, version: u8) -> Option<()> {
        for &slot in Slot::ALL.iter().filter(|slot| !REGISTER_SLOTS.contains(slot)) {
            let content = if slot == Slot::Generations { owner_record(version) } else { vec![version; 100] };
            self.write(process, slot, content)?;
        }
        Some(())
    }

    fn commit(&mut self, process: &mut Process, count: usize) -> Option<()> {
        for _ in 0..count {
            self.log[PROMISE_AT] += 1;
            // A user's value may look like a record.
            self.log.extend(state_file::encode(OWNER, Slot::RegistersLog, &[self.log[PROMISE_AT]]));
            self.write(process, Slot::RegistersLog, self.log.clone())?;
        }
        Some(())
    }

    fn snapshot(&mut self, process: &mut Process) -> Option<()> {
        self.write(process, Slot::Registers, self.log.clone())?;
        self.log.truncate(ENTRIES_AT);
        self.log[INDEX_AT] += 2;
        Some(())
    }

    fn archived_file(&self, slot: Slot, tag: &str) -> (String, Vec<u8>) {
        let name = slot.file_name().replace('.', &format!(".{tag}."));
        (name, state_file::encode(OWNER, slot, &self.acknowledged[&slot]))
    }

    /// Returns whether a slot has its acknowledged content, or that of the write in flight.
    fn allows(&self, slot: Slot, content: Option<&Vec<u8>>) -> bool {
        let first_owner = (slot == Slot::Generations).then(|| owner_record(0));
        content == self.acknowledged.get(&slot).or(first_owner.as_ref())
            || self.in_flight.as_ref().is_some_and(|write| write.0 == slot && Some(&write.1) == content)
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
        let names = Slot::ALL.iter().map(|slot| slot.file_name()).chain([WAL_FILE]);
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
        let has_lost = self.check_slots(&restored);
        assert!(!has_lost || !restored.damaged.is_empty(), "silent loss: {}", self.label);
        let operations = disk.state().operations;

        // Only a change of the cluster needs a writable disk.
        if !self.files.keys().any(|name| name.contains(".of-")) {
            let disk = FakeDisk::with(self.files.clone());
            disk.state().is_read_only = true;
            let (_, unrepaired) = start(&disk, path, CLUSTER).expect(&self.label);
            self.check_slots(&unrepaired);
            assert_eq!(unrepaired.damaged.len(), restored.damaged.len(), "{}", self.label);
        }

        // Lose power again, during or after the repair.
        let disk = FakeDisk::with(self.files.clone());
        disk.state().crash_at = Some(rng.below(operations * 5 / 4 + 1));
        drop(start(&disk, path, CLUSTER));
        let disk = FakeDisk::with(disk.state().after_power_loss(rng));
        let (_, restored) = start(&disk, path, CLUSTER).expect(&self.label);
        self.check_slots(&restored);
        self.check_kept_files(&disk.state().after_power_loss(rng), has_lost);
    }

    /// Checks that only the damaged slot differs, and visibly. Returns whether that must be reported.
    fn check_slots(&self, restored: &Restored) -> bool {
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
            assert!(file == slot.file_name() || (is_log && file == WAL_FILE), "{slot:?} is lost: {label}");

            let is_reset = slots.get(&slot).is_none_or(|content| *content == owner_record(0));
            assert!(is_reset || (is_log && is_marked), "an old {slot:?} passes for intact: {label}");
            has_lost |= damage != Damage::Delete || self.has_dependent_file(slot);
        }
        has_lost
    }

    /// Returns whether another file shows that this slot has existed. No checksum reveals other deletions.
    fn has_dependent_file(&self, slot: Slot) -> bool {
        if slot == Slot::Registers {
            return self.workload.acknowledged[&Slot::RegistersLog][INDEX_AT] > 0;
        }
        slot == Slot::RegistersLog && REGISTER_FILES.iter().any(|name| self.files.contains_key(*name))
    }

    fn check_kept_files(&self, files: &Files, has_lost: bool) {
        for (name, bytes) in &self.workload.archived {
            assert_eq!(files.get(name), Some(bytes), "{name}: {}", self.label);
        }

        if has_lost && self.damage.is_some_and(|(file, _)| REGISTER_FILES.contains(&file)) {
            for (name, bytes) in REGISTER_FILES.iter().filter_map(|name| self.files.get_key_value(*name)) {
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
fn a_snapshot_that_does_not_fit_takes_the_space_of_the_wal() {
    let temp = tempfile::tempdir().expect("a directory for the lock");
    let mut workload = Workload { log: vec![0; ENTRIES_AT], ..Workload::default() };
    let mut process = workload.start(temp.path(), CLUSTER).expect("it starts");
    workload.commit(&mut process, 2);
    let (dir, mut writer) = process;
    assert!(dir.fs.exists(Path::new(WAL_FILE)));

    let next = workload.disk.state().operations;
    workload.disk.state().failure = Some((next..next + 1, ErrorKind::StorageFull));
    writer.write(&dir, Slot::Registers, b"snapshot").expect("the second attempt fits");
    assert!(!dir.fs.exists(Path::new(WAL_FILE)));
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
        RegisterWriter::new(&mut dir).write(&dir, Slot::Registers, b"snapshot").expect("written");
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
            writer.write(&dir, Slot::Registers, snapshot).expect("written");
        }
        let cost = accesses() - before;

        let files = disk.state().after_power_loss(&mut Rng(0));
        assert!((1..=archives).map(archive).all(|(name, bytes)| files[&name] == bytes));
        assert!(files[&archive(archives + 2).0].windows(3).any(|bytes| bytes == b"one"));
        cost
    };

    assert_eq!(cost_after(50), cost_after(1));
}
