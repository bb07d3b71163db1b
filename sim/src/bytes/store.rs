//! A member of a group of three that receives any messages of the store, and parts of maps, from the other two.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::wire::Part;
use bruit_core::wire::{
    self, Content, ForwardTask, Frontier, Frontiers, Header, Item, Message, Position, Publish, Pull,
    SegmentWriter,
};
use bruit_core::{
    Command, Config, Event, MessageId, Node, NodeId, Outbox, Time, Version, Write, virtual_addr,
};

use super::choices::Choices;
use super::group::{CLUSTER, Group, MEMBERS, give};

/// The body of the fuzz target `store`. A node that knows two other members receives parts of their maps in any order, frontiers and
/// questions. It also writes, and ticks. After each event its own invariants hold, every datagram fits the mtu, and no copy of a map goes
/// back to an earlier version.
///
/// # Panics
/// One of these promises is broken.
pub fn store(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.store.grace = Duration::from_secs(1 + u64::from(choices.byte()));
    config.store.quota_bytes = if choices.byte() < 128 { 2_000 } else { 1 << 20 };
    let Group { node, others, epochs, now } = Group::acquainted(&config);
    let mut fuzzed = Fuzzed { node, others, epochs, now, out: Outbox::new(), versions: BTreeMap::new() };
    while !choices.is_empty() {
        fuzzed.step(&mut choices);
    }
}

struct Fuzzed {
    node: Node,
    others: Vec<Header>,
    epochs: BTreeMap<NodeId, u64>,
    now: Time,
    out: Outbox,
    /// The latest version of each map.
    versions: BTreeMap<NodeId, Version>,
}

/// Chooses a number: mostly one up to `most`, sometimes any.
fn number(choices: &mut Choices<'_>, most: u64) -> u64 {
    match choices.byte() {
        255 => choices.word(),
        small => u64::from(small) % (most + 1),
    }
}

fn key(choices: &mut Choices<'_>) -> String {
    format!("k{}", choices.byte() % 8)
}

impl Fuzzed {
    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 8 {
            0..=4 => self.receive(choices),
            5 => {
                let value = (choices.byte() < 160).then(|| choices.bytes(300).to_vec());
                let ttl =
                    (choices.byte() < 60).then(|| Duration::from_millis(u64::from(choices.byte()) * 20));
                let write = Write { ttl, value, ..Write::delete(key(choices)) };
                self.give(Event::Command(Command::Write(vec![write])));
            }
            _ => {
                self.now = self.now + choices.step();
                self.give(Event::Tick);
                assert!(self.node.next_wake().is_none_or(|wake| wake > self.now), "a tick does what is due");
            }
        }
    }

    /// An owner, and an epoch near the one in which it began.
    fn owner(&self, choices: &mut Choices<'_>) -> (NodeId, u64) {
        let owner = NodeId(number(choices, MEMBERS));
        let began = self.epochs.get(&owner).copied().unwrap_or(5);
        (owner, began.wrapping_add([0, 0, 0, 1, u64::MAX][choices.position(5)]))
    }

    fn receive(&mut self, choices: &mut Choices<'_>) {
        let header = self.others[choices.position(self.others.len())];
        let (owner, epoch) = self.owner(choices);
        let mut body = Vec::new();
        let mut list = Vec::new();
        match choices.byte() % 4 {
            0 => {
                Frontier { owner, epoch, version: number(choices, 40), sum: choices.word() }.put(&mut list);
                Message::from(Frontiers::of(&list)).encode(&mut body);
            }
            1 => {
                Position { owner, epoch, floor: number(choices, 20), from: number(choices, 40) }
                    .put(&mut list);
                Message::from(Pull::of(&list)).encode(&mut body);
            }
            _ => {
                let segment = segment(choices);
                list.extend([0, 0]);
                list.extend(u32::try_from(segment.len()).expect("short").to_le_bytes());
                list.extend(segment);
                let id = MessageId { origin: owner, epoch: epoch | 1 << 63, seq: 1 + choices.word() / 2 };
                let item = Item::read(&list).expect("it was just written");
                let errand = ForwardTask::Keep { age: 0 };
                Message::from(Publish { id, hops: 1, errand, content: Content::Whole(item) })
                    .encode(&mut body);
            }
        }
        let bytes = wire::compose(&header, &body);
        self.give(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn give(&mut self, event: Event<'_>) {
        give(&mut self.node, event, self.now, &mut self.out);
        for owner in (1..=MEMBERS).map(NodeId) {
            let Some(version) = self.node.store().version(owner) else { continue };
            let before = self.versions.insert(owner, version);
            assert!(
                before.is_none_or(|before| before <= version),
                "{owner} was at {before:?}, and is at {version}"
            );
        }
    }
}

/// A part of a map with a few entries, or any bytes.
fn segment(choices: &mut Choices<'_>) -> Vec<u8> {
    if choices.byte() < 30 {
        return choices.bytes(200).to_vec();
    }
    let from = number(choices, 30) % (1 << 40);
    let mut writer = SegmentWriter::new(from);
    let mut version = from;
    for _ in 0..choices.byte() % 5 {
        version += 1 + u64::from(choices.byte() % 3);
        let (key, value) = (key(choices), choices.bytes(60).to_vec());
        let value = (choices.byte() < 180).then_some(&*value);
        let life = (choices.byte() < 60).then(|| number(choices, 5_000)).filter(|_| value.is_some());
        writer.push(&Part { version, stamp: number(choices, 90), key: &key, value, life });
    }
    let to = version.max(from + 1);
    writer.finish(number(choices, 10), to, to + u64::from(choices.byte() % 4))
}
