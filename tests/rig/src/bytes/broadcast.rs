//! Fuzzes one member of a three-member cluster with broadcast messages from its peers and from unknown
//! senders.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::limits::{QUEUE_MAX, RANGES_MAX, REASSEMBLIES_MAX};
use bruit_core::wire::{self, Content, ForwardTask, Header, Item, Message, Publish, Response, ResponseBody};
use bruit_core::{
    Action, Answer, Broadcast, BroadcastConfig, Command, Config, Event, MessageId, Node, NodeId, Notice,
    Outbox, Query, Slot, Time,
    broadcast::{FirstPhase, History, Order, PersistSeen},
    virtual_addr,
};

use super::choices::Choices;
use super::group::{CLUSTER, Group, MEMBERS};

/// Runs the fuzz target `broadcast`. A node receives well-formed and malformed broadcast messages from two
/// peers, from unknown senders, and from spoofed addresses. It also broadcasts, ticks, and receives write
/// confirmations. After each event:
///
/// - The node's invariants and limits hold.
/// - No message is delivered twice, or after it was reported as lost.
/// - A query has at most one response per member, and none after it completes.
/// - An address that belongs to no member receives no more bytes than it sent.
///
/// # Panics
/// One of these guarantees is violated.
pub fn broadcast(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.broadcast = settings(&mut choices);
    let mut harness = Harness::joined(&config);
    while !choices.is_empty() {
        harness.step(&mut choices);
    }
}

fn settings(choices: &mut Choices<'_>) -> BroadcastConfig {
    let kind = choices.byte();
    let flags = choices.byte();
    let bit = |bit: u8| flags >> bit & 1 == 1;

    let mut settings = match kind % 8 {
        0 => BroadcastConfig::bimodal(),
        1 => BroadcastConfig::push_ack(),
        2 => BroadcastConfig::pull(),
        3 => BroadcastConfig::collected(),
        _ => BroadcastConfig::relay(),
    };
    if let (FirstPhase::Multicast { group }, true) = (&mut settings.first, bit(0)) {
        *group = Some(SocketAddr::from(([239, 7, 5, 69], 7_569)));
    }

    settings.order = if bit(1) { Order::Origin } else { Order::Arrival };
    settings.history = if bit(2) { History::SinceJoin } else { History::Cached };
    settings.persist_seen = match (bit(3), bit(4)) {
        (false, _) => PersistSeen::Never,
        (true, false) => PersistSeen::BeforeDelivery,
        (true, true) => PersistSeen::Every(Duration::from_millis(500)),
    };
    settings.lost_peers = if bit(5) { 1 } else { 64 };
    settings.prefer_zone = bit(6);

    settings.cache_bytes_max = 256 << 10;
    settings.pending_bytes_max = 64 << 10;
    settings.lost_after = Duration::from_secs(5);
    settings
}

struct Harness {
    node: Node,
    /// The datagram headers that the other members used when they joined.
    peers: Vec<Header>,
    initial: InitialEpochs,
    out: Outbox,
    now: Time,
    delivered: BTreeSet<MessageId>,
    lost: Vec<(NodeId, u64, u64, u64)>,
    /// The serial numbers of the node's disk writes that have not been confirmed yet.
    pending_writes: Vec<u64>,
    queries: Queries,
}

/// The queries of the fuzzed node.
#[derive(Default)]
struct Queries {
    /// The open queries, each with the members that have responded.
    open: BTreeMap<MessageId, BTreeSet<NodeId>>,
    /// The latest query that the node received.
    last_received: Option<MessageId>,
    /// The direct queries that the node has run.
    direct: BTreeSet<MessageId>,
}

impl Queries {
    fn check(&mut self, notice: &Notice<'_>) {
        if let Notice::Response { query, from, .. } = notice {
            let responded =
                self.open.get_mut(query).expect("a response belongs to a query that has not ended");
            assert!(responded.insert(*from), "{from} has responded to {query} twice");
        }
        if let Notice::QueryEnded { query, .. } = notice {
            assert!(self.open.remove(query).is_some(), "{query} ends once");
        }
        if let Notice::Query { id, .. } = notice {
            self.last_received = Some(*id);
            assert!(!id.is_direct() || self.direct.insert(*id), "{id} runs twice");
        }
    }
}

impl Harness {
    /// Forms a cluster of three nodes. Keeps the first node, and only the headers of the other two.
    fn joined(config: &Config) -> Self {
        let Group { node, peers, epochs, now } = Group::joined(config);
        let initial = InitialEpochs(epochs);
        let delivered = BTreeSet::new();
        let lost = Vec::new();
        let pending_writes = Vec::new();
        let out = Outbox::new();
        let queries = Queries::default();
        Self { node, peers, initial, out, now, delivered, lost, pending_writes, queries }
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 16 {
            0 => {
                let bytes = choices.bytes(1_500).to_vec();
                self.dispatch(Event::Datagram { from: virtual_addr(9), bytes: &bytes });
            }
            1..=7 => self.receive(choices, Sender::Member),
            8 => self.receive(choices, Sender::WrongAddress),
            9 => self.receive(choices, Sender::Unknown),
            10 | 11 => {
                self.now = self.now + choices.step();
                self.tick();
            }
            12 => self.tick(),
            13 => {
                if let Some(serial) = self.pending_writes.pop() {
                    self.dispatch(Event::Stored { slot: Slot::SeenSet, serial });
                }
            }
            14 => self.submit(choices),
            _ => self.query(choices),
        }
    }

    /// Makes the node send or receive a query or a response.
    fn query(&mut self, choices: &mut Choices<'_>) {
        let header = self.peers[choices.position(self.peers.len())];
        let mut body = Vec::new();
        let variant = choices.byte();

        match variant % 4 {
            0 if variant >= 128 => {
                let members =
                    (0..choices.byte() % 4).map(|_| NodeId(u64::from(choices.byte() % 5))).collect();
                let query = Query::new("load", choices.bytes(30));
                self.dispatch(Event::Command(Command::QueryTo { members, query }));
                return;
            }
            3 if variant >= 128 => {
                let epoch = header.incarnation.epoch;
                let seq = (1 << 63) + u64::from(choices.byte());
                let boot = self.node.boot();
                let within = u32::from(choices.byte()) * 20;
                let others = choices.byte();
                let payload = choices.bytes(30);
                let query = wire::DirectQuery { epoch, seq, boot, within, others, name: "load", payload };
                Message::from(query).encode(&mut body);
            }
            0 => {
                let within = Duration::from_millis(1 + u64::from(choices.byte()) * 20);
                let query = Query::new("load", choices.bytes(30)).within(within);
                self.dispatch(Event::Command(Command::Query(query)));
                return;
            }
            1 => {
                let Some(query) = self.queries.last_received else { return };
                let response = choices.reply(30);
                self.dispatch(Event::Command(Command::Respond { query, response }));
                return;
            }
            2 => {
                let latest = self.queries.open.keys().next_back().copied();
                let MessageId { epoch, seq, .. } =
                    latest.unwrap_or(MessageId { origin: NodeId(1), epoch: 5, seq: 1 });
                let reason;
                let says = match choices.byte() % 8 {
                    0 => ResponseBody::Nothing,
                    1 | 2 => ResponseBody::Arrived,
                    3 => {
                        reason = String::from_utf8_lossy(choices.bytes(10));
                        ResponseBody::Failed(&reason)
                    }
                    _ => ResponseBody::Payload(choices.bytes(30)),
                };
                let seq = seq.wrapping_add(number(choices, 2)).wrapping_sub(1);
                Message::from(Response { epoch, seq, says }).encode(&mut body);
            }
            _ => {
                let epoch = self.initial.0.get(&header.sender).copied().unwrap_or(5);
                let id = MessageId { origin: header.sender, epoch, seq: 1 + u64::from(choices.byte() % 64) };
                let mut encoded_query = u32::from(choices.byte()).to_le_bytes().to_vec();
                encoded_query.extend(*b"\x04load\0\0\x02\0hi");
                if choices.byte() < 30 {
                    encoded_query = choices.bytes(40).to_vec();
                }

                let mut item = b"\0\x0bbruit.query".to_vec();
                item.extend(
                    u32::try_from(encoded_query.len()).expect("the length fits in its field").to_le_bytes(),
                );
                item.extend(encoded_query);
                let content = Item::read(&item).expect("the bytes were just encoded");
                let errand = ForwardTask::Keep { age: 0 };
                let publish = Publish { id, hops: 1, errand, content: Content::Whole(content) };
                Message::from(publish).encode(&mut body);
            }
        }

        let bytes = wire::compose(&header, &body);
        self.dispatch(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn submit(&mut self, choices: &mut Choices<'_>) {
        let len = usize::from(choices.byte()) * 280;
        let mut broadcast = Broadcast::new(if choices.byte() < 200 { "" } else { "news" }, vec![7; len]);
        if choices.byte() >= 128 {
            broadcast = broadcast.report(Duration::from_secs(3));
        }
        self.dispatch(Event::Command(Command::Broadcast(broadcast)));
    }

    /// Delivers a datagram with up to four broadcast messages.
    fn receive(&mut self, choices: &mut Choices<'_>, sender: Sender) {
        let mut header = self.peers[choices.position(self.peers.len())];
        header.sequence = u64::from(choices.byte());
        let from = match sender {
            Sender::Member => virtual_addr(header.sender.0),
            Sender::WrongAddress => virtual_addr(8),
            Sender::Unknown => {
                header.sender = NodeId(7);
                virtual_addr(7)
            }
        };

        let mut body = Vec::new();
        for _ in 0..=choices.byte() % 4 {
            self.initial.put_message(choices, &mut body);
        }
        let bytes = wire::compose(&header, &body);
        let sent = self.dispatch(Event::Datagram { from, bytes: &bytes });

        let reflected: usize = sent.iter().filter(|(to, _)| *to == from).map(|(_, len)| len).sum();
        let trusted = matches!(sender, Sender::Member);
        assert!(
            trusted || reflected <= bytes.len(),
            "{reflected} bytes go to {from}, which has sent {}",
            bytes.len()
        );
    }

    fn tick(&mut self) {
        self.dispatch(Event::Tick);
        let wake = self.node.next_wake();
        assert!(
            wake.is_none_or(|wake| wake > self.now),
            "after a tick at {} the next is at {wake:?}",
            self.now
        );
    }

    /// Passes an event to the node and checks all guarantees. Returns the destination and length of each
    /// datagram that the node sends.
    fn dispatch(&mut self, event: Event<'_>) -> Vec<(SocketAddr, usize)> {
        self.out.clear();
        self.node.handle_into(event, self.now, &mut self.out);

        let out = core::mem::take(&mut self.out);
        let mut sent = Vec::new();
        for action in out.iter() {
            match action {
                Action::Send { to, bytes } | Action::SendFromNewPort { to, bytes, .. } => {
                    assert!(bytes.len() <= usize::from(self.node.config().mtu), "a datagram fits the mtu");
                    assert!(wire::describe(&bytes).is_ok(), "a node sends readable datagrams");
                    sent.push((to, bytes.len()));
                }
                Action::Store { slot: Slot::SeenSet, serial, .. } => self.pending_writes.push(serial),
                Action::Notify(notice) => self.check_notice(&notice),
                Action::Answer(Ok(Answer::Querying(id))) => _ = self.queries.open.insert(id, BTreeSet::new()),
                Action::Store { .. }
                | Action::Append { .. }
                | Action::Answer(_)
                | Action::Archive { .. }
                | Action::ChangeKeys(_)
                | Action::Reseed
                | Action::WakeAt(_) => {}
            }
        }
        self.out = out;

        self.node.check();
        self.check_limits();
        sent
    }

    fn check_notice(&mut self, notice: &Notice<'_>) {
        self.queries.check(notice);
        if let Notice::Delivered { id, .. } = notice {
            assert!(self.delivered.insert(*id), "{id} is delivered twice");
            let was_lost = self.lost.iter().any(|(origin, epoch, first, last)| {
                (*origin, *epoch) == (id.origin, id.epoch) && (*first..=*last).contains(&id.seq)
            });
            assert!(!was_lost, "{id} is delivered after it was lost");
        }

        if let Notice::Lost { origin, epoch, first, last } = notice {
            let id = |seq| MessageId { origin: *origin, epoch: *epoch, seq };
            let delivered = self.delivered.range(id(*first)..=id(*last)).next();
            assert!(delivered.is_none(), "{delivered:?} is lost after it was delivered");
            self.lost.push((*origin, *epoch, *first, *last));
        }
    }

    fn check_limits(&self) {
        let usage = self.node.usage();
        let pending = self.node.pending();
        let settings = &self.node.config().broadcast;
        assert!(usage.cached_bytes <= settings.cache_bytes_max as usize, "{usage:?}");
        // A message is accepted if no other is pending, even if its encoding exceeds the limit.
        assert!(pending.bytes <= settings.pending_bytes_max as usize || pending.messages == 1, "{pending:?}");
        assert!(usage.reassemblies <= REASSEMBLIES_MAX && usage.queued <= QUEUE_MAX, "{usage:?}");
        // The node may track missing messages for at most two epochs per member. It must not track them for
        // non-members.
        assert!(
            usage.gaps <= RANGES_MAX * 2 * usize::try_from(MEMBERS).expect("the cluster has three members"),
            "{usage:?}"
        );
    }
}

#[derive(Clone, Copy)]
enum Sender {
    Member,
    /// The datagram has a member's id, but not that member's source address.
    WrongAddress,
    Unknown,
}

/// Chooses a number that is usually at most `max`, and occasionally arbitrary.
fn number(choices: &mut Choices<'_>, max: u64) -> u64 {
    match choices.byte() {
        255 => choices.next_u64(),
        small => u64::from(small) % (max + 1),
    }
}

/// The initial epoch of each member.
struct InitialEpochs(BTreeMap<NodeId, u64>);

impl InitialEpochs {
    /// Writes an origin, an epoch and `numbers` sequence numbers: one for a message, or two for a range.
    fn put_id(&self, choices: &mut Choices<'_>, numbers: usize, body: &mut Vec<u8>) {
        let origin = number(choices, MEMBERS + 1);
        // The epoch ranges from three before the origin's initial epoch to two after it.
        let initial = self.0.get(&NodeId(origin)).copied().unwrap_or(5);
        let epoch = number(choices, 5).wrapping_add(initial - 3);
        let first = number(choices, 40);
        for word in [origin, epoch, first] {
            body.extend(word.to_le_bytes());
        }
        if numbers > 1 {
            body.extend(first.wrapping_add(number(choices, 20)).to_le_bytes());
        }
    }

    fn put_ranges(&self, choices: &mut Choices<'_>, body: &mut Vec<u8>) {
        for _ in 0..=choices.byte() % 3 {
            self.put_id(choices, 2, body);
        }
    }

    fn put_publish(&self, choices: &mut Choices<'_>, body: &mut Vec<u8>) {
        self.put_id(choices, 1, body);
        let code = choices.byte() % 16;
        body.extend([1 + choices.byte() % 3, code]);

        match code & 3 {
            0 => body.extend((u32::from(choices.byte()) * 100).to_le_bytes()),
            1 => {
                body.extend(u32::from(choices.byte()).to_le_bytes());
                let one = choices.next_u64();
                let other = choices.next_u64();
                body.extend(one.min(other).to_le_bytes());
                body.extend(one.max(other).to_le_bytes());
            }
            2 => body.extend(u32::from(choices.byte()).to_le_bytes()),
            _ => {}
        }

        match code >> 2 {
            1 => {
                let payload = choices.bytes(300);
                body.extend([0, 0]);
                body.extend(
                    u32::try_from(payload.len()).expect("the length fits in its field").to_le_bytes(),
                );
                body.extend(payload);
            }
            2 => {
                let index = choices.byte() % 4;
                let count = 1 + choices.byte() % 4;
                body.extend([index, count]);
                let len = if index + 1 == count { 100 } else { bruit_core::limits::FRAGMENT_BYTES };
                body.extend(vec![choices.byte(); len]);
            }
            _ => {}
        }
    }

    /// Writes a message of any kind, which is mostly well formed.
    fn put_message(&self, choices: &mut Choices<'_>, messages: &mut Vec<u8>) {
        let tag = 64 + choices.byte() % 4;
        let mut body = Vec::new();
        match tag {
            64 => self.put_publish(choices, &mut body),
            65 => {
                for _ in 0..=choices.byte() % 3 {
                    // Acknowledge a request to forward a broadcast. Such requests have random ids, so this
                    // ack rarely matches a real one. The `cluster` fuzz target covers matching acks.
                    body.extend(u32::from(choices.byte()).to_le_bytes());
                    body.push(choices.byte() % 8);
                }
            }
            66 => {
                body.push(choices.byte() % 4);
                for _ in 0..choices.byte() % 3 {
                    self.put_id(choices, 2, &mut body);
                    // `put_id` wrote an origin, an epoch and a range. Replace the range with the fields that
                    // this message has instead: `before`, `low`, `top` and `idle`.
                    let low = number(choices, 40);
                    let top = number(choices, 60);
                    body.truncate(body.len() - 16);
                    for word in [number(choices, 20), low, top] {
                        body.extend(word.to_le_bytes());
                    }
                    body.extend((u32::from(choices.byte()) * 100).to_le_bytes());
                    body.push(0);
                }
            }
            _ => {
                body.extend((u32::from(choices.byte()) * 100).to_le_bytes());
                body.push(choices.byte() & 1);
                self.put_ranges(choices, &mut body);
            }
        }

        // Occasionally truncate or extend the body.
        match choices.byte() {
            254 => body.truncate(body.len() / 2),
            255 => body.extend(choices.bytes(40)),
            _ => {}
        }

        messages.push(tag);
        messages.extend(u16::try_from(body.len()).expect("the length fits in its field").to_le_bytes());
        messages.extend(body);
    }
}
