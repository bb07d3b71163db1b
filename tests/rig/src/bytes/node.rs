//! Fuzzes a single node with arbitrary datagrams.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::wire::{self, Header, Message, Swim, cluster_tag};
use bruit_core::{
    Action, Admission, Boot, Broadcast, Command, Config, Event, Incarnation, Keyring, Node, NodeId, Outbox,
    Query, Time, virtual_addr,
};

use super::choices::Choices;
use super::{keyring, message};
use crate::process::ZERO_OFFSET_SEED;

const CLUSTER: &str = "fuzz";
const PEERS: u64 = 6;
/// The capacity of the fuzzed node's member table. It is small, so that fuzz inputs can fill the table.
const MEMBERS_MAX: u32 = 16;

/// Runs the fuzz target `node`. One node receives commands, ticks and arbitrary datagrams. Most datagrams
/// have a valid envelope, so that they reach the message handlers. The input selects bruit's or memberlist's
/// settings, with or without encryption.
///
/// After each event the node's invariants hold, its datagrams fit the MTU, and its member table is bounded.
/// After a tick, the next timer is in the future.
///
/// # Panics
/// One of these guarantees is violated.
pub fn node(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let first = choices.byte();
    let preset = if first & 1 == 0 { Config::lan } else { Config::memberlist_lan };
    let mut config = preset(CLUSTER);
    config.membership.members_max = MEMBERS_MAX;
    config.membership.tombstones_max = MEMBERS_MAX;

    let boot = Boot::new(NodeId(1), "one", virtual_addr(1), 5, ZERO_OFFSET_SEED);
    let mut harness = Harness {
        node: Node::new(boot, config, Time::ZERO).expect("the configuration is valid"),
        out: Outbox::new(),
        now: Time::ZERO,
        cookies: Vec::new(),
        keys: (first >= 128).then(|| keyring(true)),
    };

    if let Some(keys) = harness.keys.clone() {
        harness.dispatch(Event::Command(Command::SetKeyring(keys)));
    }
    harness.dispatch(Event::Command(Command::Join { seeds: vec![virtual_addr(2)] }));

    while !choices.is_empty() {
        harness.step(&mut choices);
    }
}

struct Harness {
    node: Node,
    out: Outbox,
    now: Time,
    /// The join cookies that the node has sent. The fuzzer echoes them, so that its joins can succeed.
    cookies: Vec<u64>,
    /// The node's keyring, if it has one. The keyring also accepts unencrypted datagrams.
    keys: Option<Keyring>,
}

impl Harness {
    fn step(&mut self, choices: &mut Choices<'_>) {
        self.now = self.now + choices.step();

        match choices.byte() % 8 {
            0 => {
                let bytes = choices.bytes(1_500).to_vec();
                self.dispatch(Event::Datagram { from: peer(choices), bytes: &bytes });
            }
            1..=4 => {
                let header = header(choices, &self.node);
                let messages = self.messages(choices);
                let mut bytes = wire::compose(&header, &messages);
                if let Some(keys) = &self.keys
                    && header.sequence % 2 == 1
                {
                    bytes = keys.seal(&bytes, header.boot);
                }
                self.dispatch(Event::Datagram { from: peer(choices), bytes: &bytes });
            }
            5 | 6 => self.tick(),
            _ => {
                let command = command(choices);
                self.dispatch(Event::Command(command));
            }
        }
    }

    /// Returns messages of any kind, with valid lengths and arbitrary bodies.
    fn messages(&self, choices: &mut Choices<'_>) -> Vec<u8> {
        let mut messages = Vec::new();
        for _ in 0..=choices.byte() % 3 {
            let tag = choices.tag();
            let mut body = choices.bytes(400).to_vec();
            if let (9, Some(cookie), Some(start)) = (tag, self.cookies.last(), body.first_chunk_mut::<8>()) {
                *start = cookie.to_le_bytes();
            }
            messages.extend(message(tag, &body));
        }
        messages
    }

    fn tick(&mut self) {
        self.dispatch(Event::Tick);
        let wake = self.node.next_wake();
        assert!(
            wake.is_none_or(|wake| wake > self.now),
            "after a tick at {} the next is due at {wake:?}",
            self.now
        );
    }

    fn dispatch(&mut self, event: Event<'_>) {
        let is_command = matches!(event, Event::Command(_));
        self.out.clear();
        self.node.handle_into(event, self.now, &mut self.out);

        let mtu = usize::from(self.node.config().mtu);
        let mut results = 0;
        for action in self.out.iter() {
            match action {
                Action::Send { bytes, .. } | Action::SendFromNewPort { bytes, .. } => {
                    assert!(bytes.len() <= mtu, "a datagram of {} bytes, with an mtu of {mtu}", bytes.len());
                    assert!(wire::describe(&bytes).is_ok(), "a node sends readable datagrams");
                    let plain = self.keys.as_ref().and_then(|keys| keys.open(&bytes).ok());
                    self.cookies.extend(cookie(plain.as_deref().unwrap_or(&bytes)));
                }
                Action::Answer(_) => results += 1,
                Action::Notify(_)
                | Action::Store { .. }
                | Action::Append { .. }
                | Action::Archive { .. }
                | Action::ChangeKeys(_)
                | Action::Reseed
                | Action::WakeAt(_) => {}
            }
        }
        assert_eq!(results, usize::from(is_command), "each command has exactly one result");

        self.node.check();
        let members = self.node.members().count();
        let max = 2 * MEMBERS_MAX as usize + 1;
        assert!(members <= max, "{members} members, and at most {max} are kept");
    }
}

/// Returns the cookie of a JoinEcho in this datagram.
fn cookie(bytes: &[u8]) -> Option<u64> {
    let datagram = wire::open(bytes, cluster_tag(CLUSTER)).ok()?;
    datagram.messages.map_while(Result::ok).find_map(|message| {
        if let Message::Swim(Swim::JoinEcho(echo)) = message { Some(echo.cookie) } else { None }
    })
}

fn peer(choices: &mut Choices<'_>) -> SocketAddr {
    virtual_addr(u64::from(choices.byte()) % PEERS + 1)
}

fn id(choices: &mut Choices<'_>) -> NodeId {
    match u64::from(choices.byte()) {
        255 => NodeId(choices.next_u64()),
        small => NodeId(small % PEERS + 1),
    }
}

fn header(choices: &mut Choices<'_>, node: &Node) -> Header {
    let incarnation =
        Incarnation { epoch: u64::from(choices.byte() % 8), counter: u32::from(choices.byte() % 4) };
    let receiver = if choices.byte() < 240 { node.id() } else { id(choices) };
    Header {
        cluster: cluster_tag(CLUSTER),
        sender: NodeId(id(choices).0.max(1)),
        incarnation,
        boot: u64::from(choices.byte() % 4),
        receiver,
        sequence: u64::from(choices.byte()),
    }
}

/// Returns up to three tags, which may be too long or have no key.
fn tags(choices: &mut Choices<'_>) -> BTreeMap<String, String> {
    let text = |choices: &mut Choices<'_>| String::from_utf8_lossy(choices.bytes(100)).into_owned();
    (0..choices.byte() % 4).map(|_| (text(choices), text(choices))).collect()
}

fn command(choices: &mut Choices<'_>) -> Command {
    let kind = choices.byte();
    if kind >= 240 {
        return Command::Broadcast(Broadcast::new("", choices.bytes(2_000)));
    }

    if kind >= 236 {
        let query =
            bruit_core::MessageId { origin: id(choices), epoch: 5, seq: u64::from(choices.byte() % 8) };
        let variant = choices.byte();
        return if variant < 128 {
            let name = String::from("load");
            let within = Duration::from_millis(choices.next_u64() >> 40);
            let query = Query::new(name, choices.bytes(1_100)).within(within);
            if variant < 64 {
                return Command::Query(query);
            }
            Command::QueryTo { members: (0..choices.byte() % 70).map(|_| id(choices)).collect(), query }
        } else {
            Command::Respond { query, response: choices.reply(1_100) }
        };
    }

    match kind % 9 {
        0 => Command::Join { seeds: (0..choices.byte() % 70).map(|i| virtual_addr(u64::from(i))).collect() },
        1 => Command::Leave { within: Duration::from_millis(u64::from(choices.byte()) * 50) },
        2 if kind >= 128 => Command::SetTags(tags(choices)),
        2 => Command::SetMeta(choices.bytes(600).to_vec()),
        3 => Command::SetAddr(peer(choices)),
        4 => Command::Ping { id: id(choices), addr: peer(choices) },
        5 => Command::AddPeer(peer(choices)),
        6 => Command::SetPeers((0..choices.byte() % 70).map(|i| virtual_addr(u64::from(i))).collect()),
        7 => Command::RemovePeer(id(choices)),
        _ => {
            let admission = if choices.byte() < 128 { Admission::Accept } else { Admission::Veto };
            Command::Admit { id: id(choices), admission }
        }
    }
}
