//! Fuzzes one member of a three-member cluster with arbitrary member map messages from its peers.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::wire::Part;
use bruit_core::wire::{
    self, Content, ForwardTask, Frontiers, Header, Item, MapVersion, Message, Position, Publish, Pull,
    SegmentWriter,
};
use bruit_core::{
    Command, Config, Event, MessageId, Node, NodeId, Outbox, Time, Version, Write, virtual_addr,
};

use super::choices::Choices;
use super::group::{CLUSTER, Group, MEMBERS, dispatch};

/// Runs the fuzz target `store`. A node receives map segments in any order, map versions and pull requests
/// from two peers. It also writes and ticks. After each event its invariants hold, every datagram fits the
/// MTU, and no replica returns to an earlier version.
///
/// # Panics
/// One of these guarantees is violated.
pub fn store(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.store.grace = Duration::from_secs(1 + u64::from(choices.byte()));
    config.store.quota_bytes = if choices.byte() < 128 { 2_000 } else { 1 << 20 };

    let Group { node, peers, epochs, now } = Group::joined(&config);
    let mut harness = Harness { node, peers, epochs, now, out: Outbox::new(), versions: BTreeMap::new() };
    while !choices.is_empty() {
        harness.step(&mut choices);
    }
}

struct Harness {
    node: Node,
    peers: Vec<Header>,
    epochs: BTreeMap<NodeId, u64>,
    now: Time,
    out: Outbox,
    /// The latest version of each map.
    versions: BTreeMap<NodeId, Version>,
}

/// Chooses a number that is usually at most `max`, and occasionally arbitrary.
fn number(choices: &mut Choices<'_>, max: u64) -> u64 {
    match choices.byte() {
        255 => choices.next_u64(),
        small => u64::from(small) % (max + 1),
    }
}

fn key(choices: &mut Choices<'_>) -> String {
    format!("k{}", choices.byte() % 8)
}

impl Harness {
    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 8 {
            0..=4 => self.receive(choices),
            5 => {
                let value = (choices.byte() < 160).then(|| choices.bytes(300).to_vec());
                let ttl =
                    (choices.byte() < 60).then(|| Duration::from_millis(u64::from(choices.byte()) * 20));
                let mut write = Write::delete(key(choices));
                write.ttl = ttl;
                write.value = value;
                self.dispatch(Event::Command(Command::Write(vec![write])));
            }
            _ => {
                self.now = self.now + choices.step();
                self.dispatch(Event::Tick);
                assert!(
                    self.node.next_wake().is_none_or(|wake| wake > self.now),
                    "a tick handles all due timers"
                );
            }
        }
    }

    /// Chooses an owner, and an epoch near that owner's initial epoch.
    fn owner(&self, choices: &mut Choices<'_>) -> (NodeId, u64) {
        let owner = NodeId(number(choices, MEMBERS));
        let initial_epoch = self.epochs.get(&owner).copied().unwrap_or(5);
        (owner, initial_epoch.wrapping_add([0, 0, 0, 1, u64::MAX][choices.position(5)]))
    }

    fn receive(&mut self, choices: &mut Choices<'_>) {
        let header = self.peers[choices.position(self.peers.len())];
        let (owner, epoch) = self.owner(choices);

        let mut body = Vec::new();
        let mut list = Vec::new();
        match choices.byte() % 4 {
            0 => {
                MapVersion { owner, epoch, version: number(choices, 40), sum: choices.next_u64() }
                    .put(&mut list);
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
                list.extend(
                    u32::try_from(segment.len()).expect("the length fits in its field").to_le_bytes(),
                );
                list.extend(segment);

                let id = MessageId { origin: owner, epoch: epoch | 1 << 63, seq: 1 + choices.next_u64() / 2 };
                let item = Item::read(&list).expect("the bytes were just encoded");
                let errand = ForwardTask::Keep { age: 0 };
                Message::from(Publish { id, hops: 1, errand, content: Content::Whole(item) })
                    .encode(&mut body);
            }
        }

        let bytes = wire::compose(&header, &body);
        self.dispatch(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn dispatch(&mut self, event: Event<'_>) {
        dispatch(&mut self.node, event, self.now, &mut self.out);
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

/// Returns a map segment with a few entries, or arbitrary bytes.
fn segment(choices: &mut Choices<'_>) -> Vec<u8> {
    if choices.byte() < 30 {
        return choices.bytes(200).to_vec();
    }

    let from = number(choices, 30) % (1 << 40);
    let mut writer = SegmentWriter::new(from);
    let mut version = from;
    for _ in 0..choices.byte() % 5 {
        version += 1 + u64::from(choices.byte() % 3);
        let key = key(choices);
        let value = choices.bytes(60).to_vec();
        let value = (choices.byte() < 180).then_some(&*value);
        let ttl = (choices.byte() < 60).then(|| number(choices, 5_000));
        let life = value.and(ttl);
        writer.push(&Part { version, stamp: number(choices, 90), key: &key, value, life });
    }

    let to = version.max(from + 1);
    writer.finish(number(choices, 10), to, to + u64::from(choices.byte() % 4))
}
