//! Fuzzes one member of a three-member cluster with arbitrary KV entries from its peers.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::wire::{
    self, Ack, Content, ForwardTask, Header, Item, KvItem, KvPurpose, KvState, KvWriter, Message, Ping,
    Publish,
};
use bruit_core::{
    Command, Config, Event, Expect, MessageId, Node, Outbox, Time, Version, Write, virtual_addr,
};

use super::choices::Choices;
use super::group::{CLUSTER, Group, dispatch};

/// Runs the fuzz target `kv`. A node receives KV entries in any order, and root hashes, from two peers. It
/// also writes and ticks. After each event its invariants hold, every datagram fits the MTU, and no visible
/// key returns to an earlier version.
///
/// # Panics
/// One of these guarantees is violated.
pub fn kv(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.store.kv_grace = Duration::from_secs(1 + u64::from(choices.byte()));
    config.store.quota_bytes = if choices.byte() < 128 { 2_000 } else { 1 << 20 };

    let Group { node, peers, now, .. } = Group::joined(&config);
    let mut harness = Harness { node, peers, now, out: Outbox::new(), versions: BTreeMap::new() };
    while !choices.is_empty() {
        harness.step(&mut choices);
    }
}

struct Harness {
    node: Node,
    peers: Vec<Header>,
    now: Time,
    out: Outbox,
    /// The version of each visible value.
    versions: BTreeMap<String, Version>,
}

/// Chooses a number that is usually small, and occasionally arbitrary.
fn number(choices: &mut Choices<'_>) -> u64 {
    match choices.byte() {
        255 => choices.next_u64(),
        small => u64::from(small),
    }
}

fn key(choices: &mut Choices<'_>) -> String {
    format!("k{}", choices.byte() % 8)
}

impl Harness {
    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 8 {
            0..=3 => self.receive_entries(choices),
            4 => self.receive_root_hash(choices),
            5 => self.write(choices),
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

    fn write(&mut self, choices: &mut Choices<'_>) {
        let value = (choices.byte() < 160).then(|| choices.bytes(300).to_vec());
        let ttl = (choices.byte() < 60).then(|| Duration::from_millis(u64::from(choices.byte()) * 20));
        let expect = if choices.byte() < 40 { Expect::Nothing } else { Expect::Anything };
        let mut write = Write::delete(key(choices));
        write.ttl = ttl;
        write.value = value;
        write.expect = expect;
        self.dispatch(Event::Command(Command::Kv(vec![write])));
    }

    /// Delivers a KV root hash in a ping or an ack.
    fn receive_root_hash(&mut self, choices: &mut Choices<'_>) {
        let kv = (choices.byte() < 200).then(|| number(choices));
        let seq = choices.byte().into();
        let roots = self.node.roots();
        let ping = Ping { seq, roots, kv }.into();
        let ack = Ack { seq, roots: Some(roots), kv }.into();
        let message: Message<'_> = if choices.byte() < 128 { ping } else { ack };
        self.send(choices, &message);
    }

    fn receive_entries(&mut self, choices: &mut Choices<'_>) {
        let entries = entries(choices);
        let mut list = vec![0, 0];
        list.extend(u32::try_from(entries.len()).expect("the length fits in its field").to_le_bytes());
        list.extend(entries);

        let header = self.peers[choices.position(self.peers.len())];
        let epoch = header.incarnation.epoch | 1 << 63;
        let id = MessageId { origin: header.sender, epoch, seq: 1 + choices.next_u64() / 2 };
        let item = Item::read(&list).expect("the bytes were just encoded");
        let errand = ForwardTask::Keep { age: 0 };
        self.send(choices, &Publish { id, hops: 1, errand, content: Content::Whole(item) }.into());
    }

    fn send(&mut self, choices: &mut Choices<'_>, message: &Message<'_>) {
        let header = self.peers[choices.position(self.peers.len())];
        let mut body = Vec::new();
        message.encode(&mut body);
        let bytes = wire::compose(&header, &body);
        self.dispatch(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn dispatch(&mut self, event: Event<'_>) {
        dispatch(&mut self.node, event, self.now, &mut self.out);

        let values = self.node.kv().list("").map(|entry| (entry.key.into_owned(), entry.version));
        let versions: BTreeMap<String, Version> = values.collect();
        for (key, version) in &versions {
            let before = self.versions.get(key);
            assert!(
                before.is_none_or(|before| before <= version),
                "{key} was at {before:?}, and is at {version}"
            );
        }
        self.versions = versions;
    }
}

/// Returns a KV payload. It contains a few valid entries, or arbitrary bytes after the prefix that marks KV
/// payloads.
fn entries(choices: &mut Choices<'_>) -> Vec<u8> {
    if choices.byte() < 30 {
        return [&[0; 4], choices.bytes(200)].concat();
    }

    let has_more = choices.byte() < 60;
    let repair = KvPurpose::Repair { has_more };
    let mut writer = KvWriter::new(if choices.byte() < 128 { KvPurpose::Fresh } else { repair });
    for _ in 0..choices.byte() % 5 {
        let key = key(choices);
        let value = choices.bytes(60).to_vec();
        let hash = number(choices);
        let rest = number(choices);
        let state = match choices.byte() % 6 {
            0 => KvState::Deleted { rest },
            1 => KvState::Ended { hash, rest },
            2 => KvState::Unsure { hash, rest },
            3 => KvState::Mortal { value: &value, life: rest },
            _ => KvState::Value(&value),
        };

        // The difference between consecutive timestamps must be below 2⁶³.
        writer.push(&KvItem { stamp: number(choices) >> 1, key: &key, state });
    }
    writer.finish()
}
