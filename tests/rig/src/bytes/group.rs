//! A three-member cluster in which the fuzzer impersonates two members to test the third.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::wire::{
    Alive, Candidacy, Header, HeldRoster, Message, Record, RecordFields, cluster_tag, describe,
};
use bruit_core::{Action, Boot, Command, Config, Event, Node, NodeId, Outbox, Rank, Time, virtual_addr};

pub(super) const CLUSTER: &str = "fuzz";
/// The size of the cluster, including the fuzzed member.
pub(super) const MEMBERS: u64 = 3;

/// A node that knows two other members.
pub(super) struct Group {
    pub(super) node: Node,
    /// The datagram headers that the other members used when they joined.
    pub(super) peers: Vec<Header>,
    /// The initial epoch of each member.
    pub(super) epochs: BTreeMap<NodeId, u64>,
    pub(super) now: Time,
}

impl Group {
    /// Forms a cluster of three nodes. Keeps the first node, and only the headers of the other two.
    pub(super) fn joined(config: &Config) -> Self {
        let node = |id: u64| {
            let boot =
                Boot::new(NodeId(id), format!("n{id}"), virtual_addr(id), 5, [id.to_le_bytes()[0]; 32]);
            Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
        };
        let mut nodes: Vec<Node> = (1..=MEMBERS).map(node).collect();
        let mut now = Time::ZERO;
        let mut datagrams = Vec::new();
        let dispatch = |node: &mut Node, event: Event<'_>, now: Time, datagrams: &mut Vec<_>| {
            for action in node.handle(event, now) {
                if let Action::Send { to, bytes } = action {
                    datagrams.push((node.addr(), to, bytes.into_owned()));
                }
            }
        };

        for node in &mut nodes {
            let seeds = vec![virtual_addr(1)];
            dispatch(node, Event::Command(Command::Join { seeds }), now, &mut datagrams);
        }

        while nodes.iter().any(|node| node.member_count() < nodes.len()) {
            now = now + Duration::from_millis(1);
            for (from, to, bytes) in core::mem::take(&mut datagrams) {
                if let Some(node) = nodes.iter_mut().find(|node| node.addr() == to) {
                    dispatch(node, Event::Datagram { from, bytes: &bytes }, now, &mut datagrams);
                }
            }
            for node in nodes.iter_mut().filter(|node| node.next_wake().is_some_and(|wake| wake <= now)) {
                dispatch(node, Event::Tick, now, &mut datagrams);
            }
            assert!(now < Time::from_secs(60), "three nodes join each other if nothing is lost");
        }

        let epochs = nodes.iter().map(|node| (node.id(), node.incarnation().epoch)).collect();
        let peers = nodes[1..].iter().map(|node| header(node.id(), node)).collect();
        let node = nodes.swap_remove(0);
        Self { node, peers, epochs, now }
    }
}

/// Passes an event to a node. Checks the node's invariants, and that its datagrams are readable and fit the
/// MTU.
pub(super) fn dispatch(node: &mut Node, event: Event<'_>, now: Time, out: &mut Outbox) {
    out.clear();
    node.handle_into(event, now, out);
    for action in out.iter() {
        if let Action::Send { bytes, .. } = action {
            assert!(bytes.len() <= usize::from(node.config().mtu), "a datagram fits the mtu");
            assert!(describe(&bytes).is_ok(), "a node sends readable datagrams");
        }
    }
    node.check();
}

/// Increases the incarnation in `header`, and returns an Alive message with that member's new record.
pub(super) fn record(header: &mut Header, roster: u32, candidacy: Candidacy) -> Vec<u8> {
    record_with(header, roster, candidacy, None, false)
}

/// Like [`record`], but can also announce which roster the member holds and that it gives up its vote.
pub(super) fn record_with(
    header: &mut Header,
    roster: u32,
    candidacy: Candidacy,
    held: Option<HeldRoster>,
    gives_up_vote: bool,
) -> Vec<u8> {
    header.incarnation = header.incarnation.next();
    let record = RecordFields {
        id: header.sender,
        incarnation: header.incarnation,
        rank: Rank { seniority: header.incarnation.epoch, draws: 0, boot: header.boot },
        shared: 0,
        roster,
        candidacy,
        gives_up_vote,
        protocol: (1, 1),
        addr: virtual_addr(header.sender.0),
        name: "other",
        zone: "",
        meta: &[],
        tags: &[],
    };

    let mut record = record.encode();
    if let Some(held) = held {
        held.append_to(&mut record);
    }

    let mut body = Vec::new();
    Message::from(Alive(Record::read(&record).expect("the bytes were just encoded"))).encode(&mut body);
    body
}

fn header(sender: NodeId, node: &Node) -> Header {
    Header {
        cluster: cluster_tag(CLUSTER),
        sender,
        incarnation: node.incarnation(),
        boot: node.boot(),
        receiver: NodeId(1),
        sequence: 0,
    }
}
