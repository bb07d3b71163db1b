//! Tests of one member with a slow simulated disk, which counts bytes and can crash after any write.

use core::time::Duration;
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::api::boot::Boot;
use crate::api::command::{Command, Write};
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::slot_write::{MemorySlots, SlotWrite};
use crate::base::id::{Slot, Version};
use crate::base::rng::{Rng, Stream};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::boot;
use crate::wire::{KvChanges, KvItem, KvPurpose, KvState, KvWriter};

const SECOND: Duration = Duration::from_secs(1);
/// The most that the change of one short key may write.
const SMALL_WRITE_BYTES: usize = 100;

/// The versions of the values without a TTL.
type Values = SortedMap<String, Version>;

fn values(node: &Node) -> Values {
    let permanent = node.kv().list("").filter(|entry| entry.life.is_none());
    permanent.map(|entry| (entry.key.into_owned(), entry.version)).collect()
}

/// A pending disk write, with the member's values at the time of the request.
struct PendingWrite {
    write: SlotWrite,
    values: Values,
    at: Time,
}

struct Host {
    config: Config,
    node: Node,
    now: Time,
    boots: u64,
    /// Each slot has at most one pending write, as in the drivers.
    pending: SortedMap<Slot, PendingWrite>,
    disk: MemorySlots,
    /// The values that a restart must restore, and the time of the write that persisted them.
    saved: (Values, Time),
    written: usize,
}

impl Host {
    fn new(config: Config) -> Self {
        let node = Node::new(boot(1, 1), config.clone(), Time::ZERO).expect("the configuration is valid");
        let pending = SortedMap::new();
        let disk = MemorySlots::default();
        let saved = (Values::new(), Time::ZERO);
        let mut host = Self { config, node, now: Time::ZERO, boots: 1, pending, disk, saved, written: 0 };
        host.start();
        host
    }

    /// Returns a boot with the contents of the disk.
    fn boot(&self) -> Boot {
        let mut boot = boot(1, self.now.as_nanos() + self.boots);
        boot.restore(|slot| self.disk.slots.get(&slot).cloned());
        boot
    }

    fn restored(&self) -> Node {
        Node::new(self.boot(), self.config.clone(), self.now).expect("the disk is valid")
    }

    /// Restarts the process, discarding its pending writes.
    fn start(&mut self) {
        self.boots += 1;
        self.pending.clear();
        self.node = self.restored();
        self.handle(Event::Command(Command::Join { seeds: Vec::new() }));
    }

    fn handle(&mut self, event: Event<'_>) {
        let actions = self.node.handle(event, self.now);
        for action in actions {
            let Some(mut write) =
                SlotWrite::of(&action).filter(|it| it.slot == Slot::Kv || it.slot.is_retired())
            else {
                continue;
            };
            if let Some(earlier) = self.pending.remove(&write.slot) {
                let next = core::mem::replace(&mut write, earlier.write);
                write.merge(next);
            }
            self.pending.insert(write.slot, PendingWrite { write, values: values(&self.node), at: self.now });
        }
    }

    fn write(&mut self, writes: Vec<Write>) {
        self.handle(Event::Command(Command::Kv(writes)));
    }

    /// Makes the pending write of a slot durable, and returns the confirmation to deliver.
    fn sync(&mut self, slot: Slot) -> Option<(Slot, u64)> {
        let PendingWrite { write, values, at } = self.pending.remove(&slot)?;
        self.written += write.bytes.len();
        if slot == Slot::Kv {
            self.saved = (values, at);
        }

        let serial = write.serial;
        self.disk.write(write);
        Some((slot, serial))
    }

    fn sync_all(&mut self) {
        while let Some((slot, _)) = self.pending.first_key_value() {
            let (slot, serial) = self.sync(*slot).expect("a write is pending");
            self.handle(Event::Stored { slot, serial });
        }
    }

    /// Advances the clock, completing all disk writes immediately.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(wake) = self.node.next_wake().filter(|wake| *wake <= end) {
            self.now = self.now.max(wake);
            self.handle(Event::Tick);
            self.sync_all();
        }
        self.now = end;
    }
}

fn config() -> Config {
    Config::local("test")
}

/// Runs random writes, deletes and restarts on a slow disk. After each disk write, checks what a restart
/// would restore. Returns the numbers of snapshots and of appends.
fn crash_after_each_write(seed: u8, grace: Duration) -> SortedMap<bool, usize> {
    let mut config = config();
    config.store.kv_grace = grace;
    let mut host = Host::new(config);
    let mut rng = Rng::new([seed; 32], Stream::Kv);
    let mut below = move |end: u64| rng.next_u64() % end;
    let mut writes = SortedMap::new();
    let mut confirmations = Vec::new();

    for step in 0..250 {
        let count = if step < 20 || below(20) == 0 { 12 } else { below(3) };
        for _ in 0..count {
            let key = format!("{}", below(150));
            let put = Write::put(
                key.as_str(),
                std::vec![seed; 9_000 + usize::try_from(below(1_000)).expect("the number fits")],
            );
            host.write(Vec::from([match below(6) {
                0 => Write::delete(key.as_str()),
                1 => put.ttl(Duration::from_secs(1 + below(20))),
                _ => put,
            }]));
        }

        let end = host.now + Duration::from_millis(100 + below(1_500));
        while let Some(wake) = host.node.next_wake().filter(|wake| *wake <= end) {
            host.now = host.now.max(wake);
            host.handle(Event::Tick);
        }
        host.now = end;

        let pending: Vec<Slot> = host.pending.keys().copied().filter(|_| below(3) > 0).collect();
        for slot in pending {
            *writes.entry(host.pending[&slot].write.append.is_some()).or_insert(0) += 1;
            confirmations.extend(host.sync(slot));
            let restored = host.restored();
            restored.check();
            assert_eq!(
                values(&restored),
                host.saved.0,
                "seed {seed}, step {step}, after a write of {slot:?}"
            );
        }

        if below(30) == 0 {
            confirmations.clear();
            host.start();
        }
        for (slot, serial) in confirmations.extract_if(.., |_| below(2) == 0).collect::<Vec<_>>() {
            host.handle(Event::Stored { slot, serial });
        }
        host.node.check();
    }
    writes
}

// Rule D14.
#[test]
#[ignore = "long"]
fn crash_after_any_write_preserves_all_durable_changes() {
    let mut writes = SortedMap::new();
    for seed in 0..4 {
        // With a short grace period, a tombstone expires while an older disk write still contains the deleted
        // value.
        let grace = if seed % 2 == 0 { Duration::from_secs(20) } else { config().store.kv_grace };
        for (slot, count) in crash_after_each_write(seed, grace) {
            *writes.entry(slot).or_insert(0) += count;
        }
    }
    assert!(writes.len() == 2 && writes.values().all(|count| *count > 20), "{writes:?}");
}

/// A member with 15 MB of keys, all of them on the disk.
fn host_with_large_table() -> Host {
    let mut host = Host::new(config());
    for key in 0..250 {
        host.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 60_000])]));
    }
    host.run(60 * SECOND);
    host.written = 0;
    host
}

// Rule D14.
#[test]
#[ignore = "long"]
fn small_change_to_a_large_table_is_persisted_incrementally() {
    let mut host = host_with_large_table();
    host.write(Vec::from([Write::put("flag", "on")]));
    host.run(SECOND);
    assert!(host.saved.0.contains_key("flag"));
    host.run(60 * SECOND);
    assert!(host.written <= SMALL_WRITE_BYTES, "{} bytes for one flag", host.written);

    host.written = 0;
    let seconds = 120;
    for second in 0..seconds {
        let before = host.now;
        let flag = |flag| Write::put(format!("flags/{}", (second * 100 + flag) % 7_000), format!("{second}"));
        host.write((0..100).map(flag).collect());
        host.run(SECOND);
        assert!(host.saved.1 >= before, "the disk is late in second {second}");
    }
    assert!(host.written <= seconds << 20, "{} bytes in {seconds} s", host.written);
    assert_eq!(values(&host.restored()), host.saved.0);
}

#[test]
fn small_change_after_large_import_is_durable_within_a_second() {
    let mut host = host_with_large_table();
    for key in 0..250 {
        host.write(Vec::from([Write::put(format!("long/{key}"), std::vec![8; 60_000])]));
    }
    host.run(SECOND);
    host.write(Vec::from([Write::put("flag", "on")]));
    host.run(SECOND);
    assert!(host.saved.0.contains_key("flag"));
}

// Rule D14.
#[test]
fn change_after_a_bulk_change_does_not_wait_for_an_unconfirmed_table() {
    let tick_for = |host: &mut Host, time| {
        let end = host.now + time;
        while let Some(wake) = host.node.next_wake().filter(|wake| *wake <= end) {
            host.now = host.now.max(wake);
            host.handle(Event::Tick);
        }
    };

    for leaves in [false, true] {
        let mut host = Host::new(config());
        for batch in 0..5 {
            host.write((0..1_000).map(|key| Write::put(format!("{batch}/{key}"), "1")).collect());
        }
        tick_for(&mut host, 2 * SECOND);
        host.write(Vec::from([Write::put("flag", "on")]));
        tick_for(&mut host, 2 * SECOND);
        assert!(host.pending.values().any(|write| write.values.contains_key("flag")));

        if leaves {
            host.handle(Event::Command(Command::Leave { within: SECOND }));
        }
        tick_for(&mut host, if leaves { 2 * SECOND } else { 10 * SECOND });
        host.sync(Slot::Kv);
        assert_eq!(values(&host.restored()).len(), 5_001);
    }
}

// Rule D14.
#[test]
fn node_without_a_disk_does_not_repeat_its_unconfirmed_changes() {
    let mut lan = crate::tests::lan::Lan::with(1, &config());
    for key in 0..10 {
        lan.command(1, Command::Kv(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 60_000])])));
        lan.run(2_000);
    }

    // This write may be the one after which the log has the size of the table.
    lan.command(1, Command::Kv(Vec::from([Write::put("first", "on")])));
    lan.run(2_000);
    let slot_len = |lan: &crate::tests::lan::Lan| lan.kv_slots(1)[0].1.len();
    let before = slot_len(&lan);

    lan.command(1, Command::Kv(Vec::from([Write::put("second", "on")])));
    lan.run(2_000);
    let written = slot_len(&lan) - before;
    assert!((1..=SMALL_WRITE_BYTES).contains(&written), "{written} bytes for one flag");
}

#[test]
#[ignore = "long"]
fn member_that_stops_writes_only_its_pending_changes() {
    let mut host = host_with_large_table();
    host.write(Vec::from([Write::put("flag", "on")]));
    host.handle(Event::Command(Command::Leave { within: Duration::ZERO }));
    host.sync_all();

    assert!(host.written <= SMALL_WRITE_BYTES, "{} bytes for one flag", host.written);
    assert_eq!(values(&host.restored()).len(), 251);
}

#[test]
fn deleted_value_is_not_restored_after_its_tombstone_expires() {
    let mut config = config();
    config.store.kv_grace = 20 * SECOND;
    let mut host = Host::new(config);
    for key in 0..10 {
        host.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 10_000])]));
    }
    host.run(10 * SECOND);

    // A flush on a slow disk holds back the delete until its tombstone has expired.
    host.write(Vec::from([Write::put("flag", "on")]));
    host.handle(Event::Command(Command::FlushKv));
    host.write(Vec::from([Write::delete("long/0")]));
    while let Some(wake) = host.node.next_wake().filter(|wake| *wake <= Time::from_secs(60)) {
        host.now = host.now.max(wake);
        host.handle(Event::Tick);
    }
    host.sync_all();
    host.run(2 * SECOND);

    let restored = values(&host.restored());
    assert!(restored.contains_key("flag") && !restored.contains_key("long/0"), "{restored:?}");
}

fn old_entries(stamp: u64, key: &str, state: KvState<'_>) -> Vec<u8> {
    let mut writer = KvWriter::new(KvPurpose::Fresh);
    writer.push(&KvItem { stamp, key, state });
    writer.finish()
}

// Rule D14.
#[test]
fn changes_of_an_earlier_release_survive_a_crash_at_each_write_of_their_migration() {
    let table = old_entries(1, "a", KvState::Value(b"1"));
    let changes = |entries: Vec<u8>| [&[1], &KvChanges::hash_of(&table).to_le_bytes()[..], &entries].concat();
    let keys = |host: &Host| Vec::from_iter(values(&host.restored()).into_keys());

    let mut host = Host::new(config());
    host.disk.slots.extend([
        (Slot::Kv, table.clone()),
        (Slot::KvRecent, changes(old_entries(2, "b", KvState::Value(b"2")))),
        (Slot::KvLatest, changes(old_entries(3, "a", KvState::Deleted { rest: 60_000 }))),
    ]);
    host.start();
    assert_eq!(keys(&host), ["b"]);

    host.write(Vec::from([Write::put("c", "3")]));
    host.handle(Event::Command(Command::FlushKv));
    for slot in [Slot::Kv, Slot::KvLatest, Slot::KvRecent] {
        let (slot, serial) = host.sync(slot).expect("the slot is written");
        assert_eq!(keys(&host), ["b", "c"]);
        host.handle(Event::Stored { slot, serial });
    }
    assert!(host.disk.slots.iter().all(|(slot, content)| content.is_empty() == slot.is_retired()));
}

#[test]
#[ignore = "long"]
fn table_above_16_mib_is_stored_with_its_tombstones() {
    let mut config = config();
    config.store.quota_bytes = 64 << 20;
    let mut host = Host::new(config);
    host.write(Vec::from([Write::put("deleted", "x")]));
    host.write(Vec::from([Write::delete("deleted")]));
    for key in 0..340 {
        host.write(Vec::from([Write::put(format!("long/{key}"), std::vec![7; 60_000])]));
    }

    host.run(SECOND);
    assert_eq!(host.restored().kv().usage(), host.node.kv().usage());
}

// Rule D14.
#[test]
#[ignore = "long"]
fn disk_keeps_up_with_steady_writes_after_import() {
    let mut host = host_with_large_table();
    host.start();
    for key in 0..250 {
        host.write(Vec::from([Write::put(format!("long/{key}"), std::vec![8; 60_000])]));
    }

    for second in 0..20 {
        let before = host.now;
        host.write(Vec::from([Write::put(format!("hot/{}", second % 4), std::vec![second; 60_000])]));
        host.write(Vec::from([Write::put("hot", std::vec![second; 40_000])]));
        host.run(SECOND);
        assert!(host.saved.1 > before, "the disk is late in second {second}");
    }
    assert!(host.written < 40_000_000, "{} bytes for 17 MB of changes", host.written);
}

// Rule D14.
#[test]
#[ignore = "long"]
fn idle_member_keeps_recent_changes_without_rewriting_the_table() {
    let mut host = host_with_large_table();
    for key in 0..10 {
        host.write(Vec::from([Write::put(format!("new/{key}"), std::vec![8; 60_000])]));
    }
    host.run(600 * SECOND);

    assert_eq!(values(&host.restored()).len(), 260);
    assert!(host.written < 1 << 20, "{} bytes for ten keys", host.written);
}

#[test]
fn flush_is_reported_only_once_a_restart_restores_its_writes() {
    let mut host = Host::new(config());
    let mut rng = Rng::new([1; 32], Stream::Kv);
    let mut flushes: Vec<(u64, String)> = Vec::new();

    for number in 0..600 {
        let key = format!("{number}");
        host.write(Vec::from([Write::put(key.as_str(), [7; 1_000])]));
        host.handle(Event::Command(Command::FlushKv));
        flushes.push((number + 1, key));
        assert!(!host.node.kv().is_stored(number + 1));

        if let Some((slot, serial)) = (rng.below(4) == 0).then(|| host.sync(Slot::Kv)).flatten() {
            host.handle(Event::Stored { slot, serial });
            let restored = host.restored();
            for (_, key) in flushes.extract_if(.., |(flush, _)| host.node.kv().is_stored(*flush)) {
                assert!(restored.kv().get(&key).is_some(), "{key} is confirmed, but not on the disk");
            }
        }
    }

    host.sync_all();
    assert!(host.node.kv().is_stored(600), "no flush waits for the timer");
}

#[test]
fn flush_ends_under_continuing_writes_on_a_disk_that_is_slower_than_the_timer() {
    let mut host = Host::new(config());
    host.write(Vec::from([Write::put("first", "v")]));
    host.handle(Event::Command(Command::FlushKv));

    // The disk confirms the write that it has begun, whatever was submitted meanwhile.
    let (slot, serial) = host.sync(Slot::Kv).expect("the flush has begun a write");
    for number in 0..3 {
        host.write(Vec::from([Write::put(format!("{number}"), "v")]));
        host.now = host.now + SECOND * 2;
        host.handle(Event::Tick);
    }
    host.handle(Event::Stored { slot, serial });
    assert!(host.node.kv().is_stored(1));
}
