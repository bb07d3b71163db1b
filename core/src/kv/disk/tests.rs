//! One member with a disk that counts its bytes and takes its time. A crash is tried after each single write.

use alloc::collections::BTreeMap;
use core::time::Duration;
use std::format;
use std::string::String;
use std::vec::Vec;

use super::LATEST_BYTES;
use crate::api::action::Action;
use crate::api::boot::Boot;
use crate::api::command::{Command, Write};
use crate::api::event::Event;
use crate::base::id::{Slot, Version};
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::config::Config;
use crate::lan::boot;
use crate::node::Node;

const SECOND: Duration = Duration::from_secs(1);

/// The values that stay, with their versions.
type Values = BTreeMap<String, Version>;

fn values(node: &Node) -> Values {
    let stay = node.kv().list("").filter(|entry| entry.life.is_none());
    stay.map(|entry| (entry.key.into_owned(), entry.version)).collect()
}

/// A write that waits for the disk, and what the member had when it asked for it.
struct Waiting {
    serial: u64,
    bytes: Vec<u8>,
    values: Values,
    at: Time,
}

struct Machine {
    config: Config,
    node: Node,
    now: Time,
    boots: u64,
    /// At most one write of each slot waits, as in the drivers.
    waiting: BTreeMap<Slot, Waiting>,
    disk: BTreeMap<Slot, Vec<u8>>,
    /// What a process has that starts with this disk, and the time of the write that brought it there.
    saved: (Values, Time),
    written: usize,
}

impl Machine {
    fn new(config: Config) -> Self {
        let node = Node::new(boot(1, 1), config.clone(), Time::ZERO).expect("a good configuration");
        let (waiting, disk, saved) = (BTreeMap::new(), BTreeMap::new(), (Values::new(), Time::ZERO));
        let mut machine = Self { config, node, now: Time::ZERO, boots: 1, waiting, disk, saved, written: 0 };
        machine.start();
        machine
    }

    /// A boot with what the disk has.
    fn boot(&self) -> Boot {
        let mut boot = boot(1, self.now.as_nanos() + self.boots);
        boot.restore(|slot| self.disk.get(&slot).cloned());
        boot
    }

    fn restored(&self) -> Node {
        Node::new(self.boot(), self.config.clone(), self.now).expect("its disk is good")
    }

    /// Ends the process, with all that has not reached the disk, and starts the next one.
    fn start(&mut self) {
        self.boots += 1;
        self.waiting.clear();
        self.node = self.restored();
        self.give(Event::Command(Command::Join { seeds: Vec::new() }));
    }

    fn give(&mut self, event: Event<'_>) {
        let actions = self.node.handle(event, self.now);
        for action in actions {
            let Action::Store { slot, serial, bytes } = action else { continue };
            if matches!(slot, Slot::Kv | Slot::KvRecent | Slot::KvLatest) {
                let values = values(&self.node);
                self.waiting
                    .insert(slot, Waiting { serial, bytes: bytes.into_owned(), values, at: self.now });
            }
        }
    }

    fn write(&mut self, writes: Vec<Write>) {
        self.give(Event::Command(Command::Kv(writes)));
    }

    /// Makes the waiting write of a slot durable. Its confirmation follows.
    fn sync(&mut self, slot: Slot) -> Option<(Slot, u64)> {
        let Waiting { serial, bytes, values, at } = self.waiting.remove(&slot)?;
        self.written += bytes.len();
        self.disk.insert(slot, bytes);
        if at >= self.saved.1 {
            self.saved = (values, at);
        }
        Some((slot, serial))
    }

    fn sync_all(&mut self) {
        while let Some((slot, _)) = self.waiting.first_key_value() {
            let (slot, serial) = self.sync(*slot).expect("it waits");
            self.give(Event::Stored { slot, serial });
        }
    }

    /// Lets time pass, on a disk without delay.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(wake) = self.node.next_wake().filter(|wake| *wake <= end) {
            self.now = self.now.max(wake);
            self.give(Event::Tick);
            self.sync_all();
        }
        self.now = end;
    }
}

fn config() -> Config {
    Config::local("test")
}

/// Lets a member write, delete and restart at random, with a disk that confirms late, and starts another process after each write.
fn crash_after_each_write(seed: u8, grace: Duration) -> BTreeMap<Slot, usize> {
    let mut config = config();
    config.store.kv_grace = grace;
    let mut machine = Machine::new(config);
    let mut rng = Rng::new([seed; 32], Stream::Kv);
    let mut below = move |end: u64| rng.next_u64() % end;
    let (mut writes, mut confirmations) = (BTreeMap::new(), Vec::new());
    for step in 0..250 {
        let many = if step < 20 || below(20) == 0 { 12 } else { below(3) };
        for _ in 0..many {
            let key = format!("{}", below(150));
            let put = Write::put(
                key.as_str(),
                std::vec![seed; 9_000 + usize::try_from(below(1_000)).expect("it is small")],
            );
            machine.write(Vec::from([match below(6) {
                0 => Write::delete(key.as_str()),
                1 => put.ttl(Duration::from_secs(1 + below(20))),
                _ => put,
            }]));
        }
        let end = machine.now + Duration::from_millis(100 + below(1_500));
        while let Some(wake) = machine.node.next_wake().filter(|wake| *wake <= end) {
            machine.now = machine.now.max(wake);
            machine.give(Event::Tick);
        }
        machine.now = end;
        let waiting: Vec<Slot> = machine.waiting.keys().copied().filter(|_| below(3) > 0).collect();
        for slot in waiting {
            confirmations.extend(machine.sync(slot));
            *writes.entry(slot).or_insert(0) += 1;
            let restored = machine.restored();
            restored.check();
            assert_eq!(
                values(&restored),
                machine.saved.0,
                "seed {seed}, step {step}, after a write of {slot:?}"
            );
        }
        if below(30) == 0 {
            confirmations.clear();
            machine.start();
        }
        for (slot, serial) in confirmations.extract_if(.., |_| below(2) == 0).collect::<Vec<_>>() {
            machine.give(Event::Stored { slot, serial });
        }
        machine.node.check();
    }
    writes
}

// Rule D14.
#[test]
#[ignore = "long"]
fn a_crash_after_any_write_leaves_all_that_was_written_up_to_it() {
    let mut writes = BTreeMap::new();
    for seed in 0..4 {
        // A short memory forgets deletes while a larger slot has the value.
        let grace = if seed % 2 == 0 { Duration::from_secs(20) } else { config().store.kv_grace };
        for (slot, count) in crash_after_each_write(seed, grace) {
            *writes.entry(slot).or_insert(0) += count;
        }
    }
    assert!(writes.len() == 3 && writes.values().all(|count| *count > 20), "{writes:?}");
}

/// A member with 15 MB of keys, all of them on the disk.
fn large() -> Machine {
    let mut machine = Machine::new(config());
    for key in 0..250 {
        machine.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 60_000])]));
    }
    machine.run(60 * SECOND);
    machine.written = 0;
    machine
}

// Rule D14.
#[test]
#[ignore = "long"]
fn a_small_change_beside_many_keys_writes_little_within_a_second() {
    let mut machine = large();
    machine.write(Vec::from([Write::put("flag", "on")]));
    machine.run(SECOND);
    assert!(machine.saved.0.contains_key("flag"));
    machine.run(60 * SECOND);
    assert!(machine.written <= LATEST_BYTES, "{} bytes for one flag", machine.written);

    machine.written = 0;
    let seconds = 120;
    for second in 0..seconds {
        let before = machine.now;
        let flag = |flag| Write::put(format!("flags/{}", (second * 100 + flag) % 7_000), format!("{second}"));
        machine.write((0..100).map(flag).collect());
        machine.run(SECOND);
        assert!(machine.saved.1 >= before, "the disk is late in second {second}");
    }
    assert!(machine.written <= seconds << 20, "{} bytes in {seconds} s", machine.written);
    assert_eq!(values(&machine.restored()), machine.saved.0);
}

#[test]
fn a_small_change_behind_a_long_import_is_on_the_disk_within_a_second() {
    let mut machine = large();
    for key in 0..250 {
        machine.write(Vec::from([Write::put(format!("long/{key}"), std::vec![8; 60_000])]));
    }
    machine.run(SECOND);
    machine.write(Vec::from([Write::put("flag", "on")]));
    machine.run(SECOND);
    assert!(machine.saved.0.contains_key("flag"));
}

// Rule D14.
#[test]
fn a_driver_that_may_not_restore_the_small_slots_is_given_the_whole_table() {
    let mut machine = large();
    let mut boot = machine.boot();
    boot.restored.retain(|(slot, _)| *slot != Slot::KvLatest && *slot != Slot::KvRecent);
    machine.node = Node::new(boot, config(), machine.now).expect("its disk is good");
    machine.give(Event::Command(Command::Join { seeds: Vec::new() }));
    machine.disk.clear();
    machine.write(Vec::from([Write::put("flag", "on")]));
    machine.run(60 * SECOND);
    assert_eq!(machine.disk.keys().collect::<Vec<_>>(), [&Slot::Kv]);
    assert_eq!(values(&machine.restored()), values(&machine.node));
}

#[test]
fn a_member_that_stops_writes_the_whole_table() {
    let mut machine = large();
    machine.write(Vec::from([Write::put("flag", "on")]));
    machine.run(5 * SECOND);
    machine.give(Event::Command(Command::Leave { within: SECOND }));
    machine.run(2 * SECOND);
    machine.sync_all();
    machine.disk.retain(|slot, _| *slot == Slot::Kv);
    assert_eq!(values(&machine.restored()).len(), 251, "an earlier version reads this slot only");
}

#[test]
fn a_delete_that_was_forgotten_hides_the_value_of_a_table_that_is_still_on_the_disk() {
    let mut config = config();
    config.store.kv_grace = 20 * SECOND;
    let mut machine = Machine::new(config);
    for key in 0..10 {
        machine.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 10_000])]));
    }
    machine.run(10 * SECOND);
    machine.write(Vec::from([Write::delete("long/0")]));
    for second in 0..60 {
        machine.write(Vec::from([Write::put("flag", format!("{second}"))]));
        let end = machine.now + SECOND;
        while let Some(wake) = machine.node.next_wake().filter(|wake| *wake <= end) {
            machine.now = machine.now.max(wake);
            machine.give(Event::Tick);
            // The disk is slow, and the next table takes a minute.
            for slot in [Slot::KvRecent, Slot::KvLatest] {
                if let Some((slot, serial)) = machine.sync(slot) {
                    machine.give(Event::Stored { slot, serial });
                }
            }
        }
        machine.now = end;
    }
    assert!(machine.waiting.contains_key(&Slot::Kv));
    let restored = values(&machine.restored());
    assert!(restored.contains_key("flag") && !restored.contains_key("long/0"), "{restored:?}");
}

// Rule D14.
#[test]
fn changes_of_another_table_are_left_out() {
    let mut machine = large();
    let former = machine.disk.clone();
    machine.write(Vec::from([Write::put("flag", "on")]));
    machine.run(5 * SECOND);
    assert!(machine.disk.contains_key(&Slot::KvLatest));
    assert!(values(&machine.restored()).contains_key("flag"));
    // An operator removes the table, or an earlier version goes on with it.
    let table = machine.disk.remove(&Slot::Kv).expect("a table");
    assert_eq!(values(&machine.restored()), Values::new());
    assert_eq!(former.get(&Slot::Kv), Some(&table));
    machine.disk.insert(Slot::Kv, table[..5].to_vec());
    assert_eq!(values(&machine.restored()), Values::new());
}

#[test]
fn a_table_above_16_mib_is_stored_whole_with_its_tombstones() {
    let mut config = config();
    config.store.quota_bytes = 64 << 20;
    let mut machine = Machine::new(config);
    machine.write(Vec::from([Write::put("deleted", "x")]));
    machine.write(Vec::from([Write::delete("deleted")]));
    for key in 0..340 {
        machine.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 60_000])]));
    }
    machine.run(SECOND);
    assert_eq!(machine.restored().kv().usage(), machine.node.kv().usage());
}

// Rule D14.
#[test]
fn the_disk_keeps_up_with_steady_writes_after_an_import() {
    let mut machine = large();
    machine.start();
    for key in 0..250 {
        machine.write(Vec::from([Write::put(format!("long/{key}"), std::vec![8; 60_000])]));
    }
    for second in 0..20 {
        let before = machine.now;
        machine.write(Vec::from([Write::put(format!("hot/{}", second % 4), std::vec![second; 60_000])]));
        machine.write(Vec::from([Write::put("hot", std::vec![second; 40_000])]));
        machine.run(SECOND);
        assert!(machine.saved.1 > before, "the disk is late in second {second}");
    }
    assert!(machine.written < 40_000_000, "{} bytes for 17 MB of changes", machine.written);
}

// Rule D14.
#[test]
fn a_quiet_member_compacts_its_recent_changes_into_the_table() {
    let mut machine = large();
    for key in 0..10 {
        machine.write(Vec::from([Write::put(format!("new/{key}"), std::vec![8; 60_000])]));
    }
    machine.run(20 * SECOND);
    machine.disk.retain(|slot, _| *slot == Slot::Kv);
    assert_eq!(values(&machine.restored()).len(), 260);
    machine.written = 0;
    machine.run(600 * SECOND);
    assert_eq!(machine.written, 0, "it compacts once");
}
