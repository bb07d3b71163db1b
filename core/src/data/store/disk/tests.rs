//! Tests of one member with a slow simulated disk, which counts bytes and can crash after any write.

use alloc::collections::BTreeMap;
use core::time::Duration;
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::api::action::Action;
use crate::api::command::{Answer, Command, Write};
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::slot_write::{MemorySlots, SlotWrite};
use crate::base::id::{NodeId, Slot};
use crate::base::rng::{Rng, Stream};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::boot;

const SECOND: Duration = Duration::from_secs(1);

/// The values without a TTL.
type Values = BTreeMap<String, Vec<u8>>;

fn values(node: &Node) -> Values {
    let permanent = node.store().map(NodeId(1), "").filter(|value| value.life.is_none());
    permanent.map(|value| (value.key.into_owned(), value.bytes.into_owned())).collect()
}

struct Host {
    node: Node,
    now: Time,
    /// The merged requests, and the values at the time of the last one.
    pending: Option<(SlotWrite, Values)>,
    disk: MemorySlots,
    written: usize,
}

fn restore(disk: &MemorySlots, now: Time) -> Node {
    let mut config = Config::lan("test");
    config.store.grace = 20 * SECOND;
    let mut boot = boot(1, now.as_nanos() + 1);
    boot.restore(|slot| disk.slots.get(&slot).cloned());

    let mut node = Node::new(boot, config, now).expect("the disk is valid");
    node.handle(Event::Command(Command::Join { seeds: Vec::new() }), now);
    node
}

impl Host {
    /// Returns a member whose disk has a map of 20 kB.
    fn new() -> Self {
        let disk = MemorySlots::default();
        let node = restore(&disk, Time::ZERO);
        let mut host = Self { node, now: Time::ZERO, pending: None, disk, written: 0 };
        for key in 0..100 {
            host.write(Write::put(format!("{key}"), [0; 200]));
        }
        host.run(2 * SECOND);
        host.sync();
        host
    }

    fn handle(&mut self, event: Event<'_>) -> Option<Answer> {
        let mut answer = None;
        for action in self.node.handle(event, self.now) {
            if let Some(mut write) = SlotWrite::of(&action).filter(|write| write.slot == Slot::Map) {
                if let Some((earlier, _)) = self.pending.take() {
                    let next = core::mem::replace(&mut write, earlier);
                    write.merge(next);
                }
                self.pending = Some((write, values(&self.node)));
            } else if let Action::Answer(result) = action {
                answer = result.ok();
            }
        }
        answer
    }

    fn flush(&mut self) -> u64 {
        let answer = self.handle(Event::Command(Command::FlushMap));
        let Some(Answer::Flushing(flush)) = answer else { panic!("{answer:?}") };
        flush
    }

    fn write(&mut self, write: Write) {
        self.handle(Event::Command(Command::Write(Vec::from([write]))));
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(wake) = self.node.next_wake().filter(|wake| *wake <= end) {
            self.now = self.now.max(wake);
            self.handle(Event::Tick);
        }
        self.now = end;
    }

    /// Completes the pending write, and returns whether it appends, and its values.
    fn sync(&mut self) -> Option<(bool, Values)> {
        let (write @ SlotWrite { slot, serial, append, .. }, values) = self.pending.take()?;
        self.written += write.bytes.len();
        self.disk.write(write);
        self.handle(Event::Stored { slot, serial });
        Some((append.is_some(), values))
    }
}

// Rule D7.
#[test]
fn small_change_of_a_large_map_writes_a_small_file() {
    let mut host = Host::new();
    host.written = 0;
    for second in 0..60 {
        host.write(Write::put("load", [second]));
        host.run(SECOND);
        host.sync();
    }

    assert!(host.written < 60 * 40, "{} bytes", host.written);
    assert_eq!(values(&restore(&host.disk, host.now))["load"], [59]);
}

// Rule D7.
#[test]
fn changes_that_a_failing_disk_holds_stay_proportional_to_the_map() {
    let mut host = Host::new();
    for second in 0..100 {
        host.write(Write::put("long", [second; 30_000]));
        host.run(SECOND);
    }

    let (write, _) = host.pending.as_ref().expect("the map is being written");
    assert!(write.bytes.len() < 15 * 30_000, "{} bytes", write.bytes.len());
    host.run(SECOND);
    host.sync();
    assert_eq!(values(&restore(&host.disk, host.now))["long"], [99; 30_000]);
}

// Rule D7.
#[test]
fn crash_after_any_write_restores_the_latest_durable_map() {
    let mut rng = Rng::new([1; 32], Stream::Kv);
    let mut below = move |end: u64| rng.next_u64() % end;
    let mut host = Host::new();
    let mut counts = SortedMap::new();

    for step in 0..600_u64 {
        for _ in 0..below(3) {
            let key = format!("{}", below(150));
            let put = Write::put(key.as_str(), step.to_le_bytes().repeat(150));
            host.write(match below(12) {
                0 => Write::delete(key.as_str()),
                1 => put.ttl(5 * SECOND),
                _ => put,
            });
        }
        host.run(Duration::from_millis(100 + below(1_500)));

        if let Some((is_append, stored)) = (below(3) == 0).then(|| host.sync()).flatten() {
            *counts.entry(is_append).or_insert(0) += 1;
            assert_eq!(values(&restore(&host.disk, host.now)), stored, "step {step}");
        }

        if below(50) == 0 {
            host.node = restore(&host.disk, host.now);
            host.pending = None;
        }
    }
    assert!(counts.len() == 2 && counts.values().all(|count| *count > 10), "{counts:?}");
}

// Rule D7.
#[test]
fn flush_is_reported_only_once_a_restart_restores_its_writes() {
    let mut rng = Rng::new([2; 32], Stream::Kv);
    let mut host = Host::new();
    let mut flushes = Vec::new();

    // No time passes, so only the flushes cause writes.
    for step in 0..200_u64 {
        host.write(Write::put("step", step.to_be_bytes().repeat(200)));
        flushes.push((host.flush(), step));

        if rng.next_u64().is_multiple_of(2) {
            host.sync();
        }
        for (_, step) in flushes.extract_if(.., |(flush, _)| host.node.store().is_stored(*flush)) {
            let restored = values(&restore(&host.disk, host.now));
            assert!(restored["step"][..8] >= step.to_be_bytes()[..], "step {step}");
        }
    }

    host.sync();
    host.sync();
    assert!(flushes.iter().all(|(flush, _)| host.node.store().is_stored(*flush)));
}

// Rule D7.
#[test]
fn flush_stores_a_value_with_a_ttl_only_if_it_replaces_a_lasting_one() {
    let mut host = Host::new();
    host.write(Write::put("new", "x").ttl(60 * SECOND));
    let flush = host.flush();
    assert!(host.pending.is_none() && host.node.store().is_stored(flush));

    host.write(Write::put("1", "x").ttl(60 * SECOND));
    let flush = host.flush();
    assert!(!host.node.store().is_stored(flush));
    host.sync();
    assert!(host.node.store().is_stored(flush));
    assert!(!values(&restore(&host.disk, host.now)).contains_key("1"));
}

// Rule D7.
#[test]
fn flush_ends_under_continuing_writes_on_a_disk_that_is_slower_than_the_timer() {
    let mut host = Host::new();
    host.write(Write::put("load", "0"));
    let flush = host.flush();
    let (write @ SlotWrite { serial, .. }, _) = host.pending.take().expect("the flush has begun a write");
    host.disk.write(write);

    host.write(Write::put("load", "1"));
    host.run(3 * SECOND);
    host.handle(Event::Stored { slot: Slot::Map, serial });
    assert!(host.node.store().is_stored(flush));

    host.run(SECOND);
    host.sync();
    assert_eq!(values(&restore(&host.disk, host.now))["load"], b"1");
}
