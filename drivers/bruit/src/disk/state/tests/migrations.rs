//! Converts the directories of earlier releases, with a power loss at each file operation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::Salvage;
use bruit_core::{
    Boot, Command, Config, ElectionMode, Event, Node, NodeId, Slot, SlotWrite, Time, Write, state_file,
};

use super::fake_disk::{FakeDisk, Files, Rng};
use crate::disk::state::archive_names::read_generations;
use crate::disk::state::{REGISTER_SLOTS, RegisterWriter, StateDir, WrittenFiles};

/// The key whose write makes the node convert its KV store and its map.
const NEW_KEY: &str = "written after the upgrade";

type Slots = Vec<(Slot, Vec<u8>)>;

/// A state directory of an earlier release.
struct Fixture {
    files: Files,
    owner: NodeId,
    cluster: String,
    epoch: u64,
    /// The real directory that has the lock.
    temp: tempfile::TempDir,
}

impl Fixture {
    fn read(path: &Path) -> Self {
        let files: Files = super::files(path).into_iter().collect();
        let (owner, epoch) =
            state_file::decode(Slot::Epoch, &files["epoch.slot"]).expect("the epoch is intact");
        let epoch = u64::from_le_bytes(epoch.try_into().expect("an epoch has eight bytes"));

        let recorded = read_generations(&FakeDisk::with(files.clone()), Path::new("life.slot"));
        let cluster = recorded.expect("readable").map_or("fixture".into(), |(_, record)| record.cluster);
        Self { files, owner, cluster, epoch, temp: tempfile::tempdir().expect("a directory for the lock") }
    }

    fn open(&self, disk: &FakeDisk) -> Option<(StateDir, Slots)> {
        let mut dir =
            StateDir::open_on(Arc::new(disk.clone()), self.temp.path().to_owned(), self.owner).ok()?;
        let restored = dir.take_over(&self.cluster, "a").ok()?;
        assert!(!dir.has_damaged_registers() || disk.state().has_crashed(), "{:?}", restored.damaged);
        Some((dir, restored.slots))
    }

    fn node(&self, slots: &[(Slot, Vec<u8>)]) -> Node {
        let mut boot = Boot::new(self.owner, "a", bruit_core::virtual_addr(1), self.epoch + 1, [7; 32]);
        boot.restore(|slot| slots.iter().find(|(stored, _)| *stored == slot).map(|(_, bytes)| bytes.clone()));

        let mut config = Config::lan(&self.cluster);
        config.election.mode = ElectionMode::Lease;
        Node::new(boot, config, Time::ZERO).expect("the slots are valid")
    }

    /// Describes the keys, the local map and the registers that a start on these files finds.
    fn contents(&self, files: Files) -> Vec<String> {
        let (_, slots) = self.open(&FakeDisk::with(files)).expect("it starts");
        let node = self.node(&slots);
        let slot =
            |wanted| slots.iter().find(|(slot, _)| *slot == wanted).map_or(&[][..], |(_, bytes)| bytes);
        let salvage = Salvage::read(slot(Slot::Registers), slot(Slot::RegistersLog));
        assert!(!salvage.has_gaps);

        let keys = node.kv().list("").map(|entry| format!("key {}: {:?}", entry.key, entry.bytes));
        let values = node.store().values("").map(|value| format!("value {}: {:?}", value.key, value.bytes));
        let registers = salvage.registers.iter().map(|register| format!("register {register:?}"));
        keys.chain(values).chain(registers).filter(|line| !line.contains(NEW_KEY)).collect()
    }

    /// Returns the writes of a member that runs alone for half a minute.
    fn writes(&self) -> Vec<SlotWrite> {
        let (_, slots) = self.open(&FakeDisk::with(self.files.clone())).expect("it starts");
        let mut node = self.node(&slots);
        let put = || vec![Write::put(NEW_KEY, "")];
        let mut writes = Vec::new();
        let mut now = Time::ZERO;

        let mut events = Vec::from(
            [Command::Kv(put()), Command::Write(put()), Command::Join { seeds: Vec::new() }]
                .map(Event::Command),
        );
        while now < Time::ZERO + Duration::from_secs(30) {
            let event = events.pop().unwrap_or_else(|| {
                now = now.max(node.next_wake().expect("a member has timers"));
                Event::Tick
            });
            for write in node.handle(event, now).iter().filter_map(SlotWrite::of) {
                events.insert(0, Event::Stored { slot: write.slot, serial: write.serial });
                writes.push(write);
            }
        }
        writes
    }

    /// Starts on the fixture and performs the writes, until the disk crashes.
    fn migrate(&self, writes: &[SlotWrite], crash_at: Option<usize>) -> FakeDisk {
        let disk = FakeDisk::with(self.files.clone());
        disk.state().crash_at = crash_at;

        if let Some((mut dir, _)) = self.open(&disk) {
            let mut files = WrittenFiles::open(&dir, Slot::ALL.iter().copied());
            let mut registers = RegisterWriter::new(&mut dir);
            _ = writes.iter().try_for_each(|write| {
                if REGISTER_SLOTS.contains(&write.slot) {
                    registers.write(&dir, &mut files, write)
                } else {
                    files.write(&dir, write)
                }
            });
        }
        disk
    }
}

fn assert_opens_whole_after_each_crash(path: &Path) {
    let fixture = Fixture::read(path);
    let expected = fixture.contents(fixture.files.clone());
    let writes = fixture.writes();
    let mut rng = Rng(0);

    let converted = fixture.migrate(&writes, None);
    let is_retired =
        |name: &String| name.contains("-recent.") || name.contains("-latest.") || name.ends_with(".wal");
    assert!(!converted.state().after_power_loss(&mut rng).keys().any(is_retired), "{}", path.display());

    let operations = converted.state().operations;
    for crash_at in 0..=operations {
        let files = fixture.migrate(&writes, Some(crash_at)).state().after_power_loss(&mut rng);
        assert!(
            fixture.contents(files) == expected,
            "{} differs after a crash at {crash_at}",
            path.display()
        );
    }
}

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../agent/tests/fixtures")
}

#[test]
fn directories_of_the_last_release_open_whole_after_a_crash_at_each_write() {
    for state in ["state-sole", "state-layers"] {
        assert_opens_whole_after_each_crash(&releases().join("c49e410").join(state));
    }
}

#[test]
#[ignore = "long"]
fn directories_of_all_releases_open_whole_after_a_crash_at_each_write() {
    let listed =
        |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let states = listed(releases()).flat_map(listed).chain(["a", "b", "c"].map(super::fixture));
    let states: Vec<_> = states.filter(|state| state.join("epoch.slot").exists()).collect();

    assert!(states.len() > 40, "{states:?}");
    states.iter().for_each(|state| assert_opens_whole_after_each_crash(state));
}
