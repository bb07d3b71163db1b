//! A member of a group of three that receives any entries of the cluster's keys from the other two.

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
use super::group::{CLUSTER, Group, give};

/// The body of the fuzz target `kv`. A node that knows two other members receives entries in any order, and roots. It also writes, and
/// ticks. After each event its own invariants hold, every datagram fits the mtu, and no key that still has a value goes back to an
/// earlier one.
///
/// # Panics
/// One of these promises is broken.
pub fn kv(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.store.kv_grace = Duration::from_secs(1 + u64::from(choices.byte()));
    config.store.quota_bytes = if choices.byte() < 128 { 2_000 } else { 1 << 20 };
    let Group { node, others, now, .. } = Group::acquainted(&config);
    let mut fuzzed = Fuzzed { node, others, now, out: Outbox::new(), shown: BTreeMap::new() };
    while !choices.is_empty() {
        fuzzed.step(&mut choices);
    }
}

struct Fuzzed {
    node: Node,
    others: Vec<Header>,
    now: Time,
    out: Outbox,
    /// The version of each value that is shown.
    shown: BTreeMap<String, Version>,
}

/// Chooses a number: mostly a small one, sometimes any.
fn number(choices: &mut Choices<'_>) -> u64 {
    match choices.byte() {
        255 => choices.word(),
        small => u64::from(small),
    }
}

fn key(choices: &mut Choices<'_>) -> String {
    format!("k{}", choices.byte() % 8)
}

impl Fuzzed {
    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 8 {
            0..=3 => self.receive(choices),
            4 => self.hear(choices),
            5 => self.write(choices),
            _ => {
                self.now = self.now + choices.step();
                self.give(Event::Tick);
                assert!(self.node.next_wake().is_none_or(|wake| wake > self.now), "a tick does what is due");
            }
        }
    }

    fn write(&mut self, choices: &mut Choices<'_>) {
        let value = (choices.byte() < 160).then(|| choices.bytes(300).to_vec());
        let ttl = (choices.byte() < 60).then(|| Duration::from_millis(u64::from(choices.byte()) * 20));
        let expect = if choices.byte() < 40 { Expect::Nothing } else { Expect::Anything };
        let write = Write { ttl, value, expect, ..Write::delete(key(choices)) };
        self.give(Event::Command(Command::Kv(vec![write])));
    }

    /// Receives a root in a ping or an ack.
    fn hear(&mut self, choices: &mut Choices<'_>) {
        let kv = (choices.byte() < 200).then(|| number(choices));
        let (seq, roots) = (choices.byte().into(), self.node.roots());
        let ping = Ping { seq, roots, kv }.into();
        let ack = Ack { seq, roots: Some(roots), kv }.into();
        let message: Message<'_> = if choices.byte() < 128 { ping } else { ack };
        self.send(choices, &message);
    }

    fn receive(&mut self, choices: &mut Choices<'_>) {
        let entries = entries(choices);
        let mut list = vec![0, 0];
        list.extend(u32::try_from(entries.len()).expect("short").to_le_bytes());
        list.extend(entries);
        let header = self.others[choices.position(self.others.len())];
        let epoch = header.incarnation.epoch | 1 << 63;
        let id = MessageId { origin: header.sender, epoch, seq: 1 + choices.word() / 2 };
        let item = Item::read(&list).expect("it was just written");
        let errand = ForwardTask::Keep { age: 0 };
        self.send(choices, &Publish { id, hops: 1, errand, content: Content::Whole(item) }.into());
    }

    fn send(&mut self, choices: &mut Choices<'_>, message: &Message<'_>) {
        let header = self.others[choices.position(self.others.len())];
        let mut body = Vec::new();
        message.encode(&mut body);
        let bytes = wire::compose(&header, &body);
        self.give(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn give(&mut self, event: Event<'_>) {
        give(&mut self.node, event, self.now, &mut self.out);
        let values = self.node.kv().list("").map(|entry| (entry.key.into_owned(), entry.version));
        let shown: BTreeMap<String, Version> = values.collect();
        for (key, version) in &shown {
            let before = self.shown.get(key);
            assert!(
                before.is_none_or(|before| before <= version),
                "{key} was at {before:?}, and is at {version}"
            );
        }
        self.shown = shown;
    }
}

/// A few entries, or any bytes behind the mark.
fn entries(choices: &mut Choices<'_>) -> Vec<u8> {
    if choices.byte() < 30 {
        return [&[0; 4], choices.bytes(200)].concat();
    }
    let has_more = choices.byte() < 60;
    let repair = KvPurpose::Repair { has_more };
    let mut writer = KvWriter::new(if choices.byte() < 128 { KvPurpose::Fresh } else { repair });
    for _ in 0..choices.byte() % 5 {
        let (key, value) = (key(choices), choices.bytes(60).to_vec());
        let (hash, rest) = (number(choices), number(choices));
        let state = match choices.byte() % 6 {
            0 => KvState::Deleted { rest },
            1 => KvState::Ended { hash, rest },
            2 => KvState::Unsure { hash, rest },
            3 => KvState::Mortal { value: &value, life: rest },
            _ => KvState::Value(&value),
        };
        // Differences from one stamp to the next are below 2⁶³.
        writer.push(&KvItem { stamp: number(choices) >> 1, key: &key, state });
    }
    writer.finish()
}
