//! The cost of reconciling two synthetic member tables, in message bytes and round trips.

use bruit_core::wire::{Alive, Kind, Message, Ping, Record, describe};
use bruit_core::{Event, Incarnation, Node, NodeId, virtual_addr};
use bruit_sim::forge;

use crate::support::{BareCluster, lan};

fn record(id: u64, counter: u32) -> Vec<u8> {
    forge::record(id, Incarnation { epoch: 1, counter }).encode()
}

/// The forged member that sends the synthetic records to both nodes.
const RECORD_SOURCE: NodeId = NodeId(1_000_000);

/// Adds `members` synthetic records to the tables of nodes 1 and 2.
fn fill_tables(bench: &mut BareCluster, members: u64) {
    for receiver in [1, 2] {
        let now = bench.now;
        forge::introduce(bench.node_mut(receiver), "test", RECORD_SOURCE, now);
        let header = forge::header("test", RECORD_SOURCE, NodeId(receiver));

        for first in (1_000..1_000 + members).step_by(10) {
            let records: Vec<Vec<u8>> =
                (first..(first + 10).min(1_000 + members)).map(|id| record(id, 0)).collect();
            let read = |bytes| Message::from(Alive(Record::read(bytes).expect("the record is valid")));
            let messages: Vec<Message<'_>> = records.iter().map(|bytes| read(bytes)).collect();
            let bytes = forge::datagram(&header, &messages);

            // Discard the output, because the two nodes must not gossip with each other yet.
            bench.handle(receiver, Event::Datagram { from: virtual_addr(RECORD_SOURCE.0), bytes: &bytes });
        }
    }
}

/// Starts two nodes whose tables also contain `members` synthetic members and [`RECORD_SOURCE`].
fn tables(members: u64) -> BareCluster {
    let mut bench = BareCluster::of(2, &lan());
    bench.join(1, 1);
    bench.join(2, 1);
    fill_tables(&mut bench, members);
    assert_eq!(bench.node(1).roots(), bench.node(2).roots());
    assert_eq!(bench.node(1).member_count() as u64, members + 3);
    bench
}

/// Returns the size of a datagram without its envelope.
fn payload_len(bytes: &[u8]) -> usize {
    let empty = forge::datagram(&forge::header("test", NodeId(1), NodeId(2)), &[]);
    bytes.len() - empty.len()
}

fn ping(node: &Node, to: u64) -> Vec<u8> {
    let mut header = forge::header("test", node.id(), NodeId(to));
    header.incarnation = node.incarnation();
    header.boot = node.boot();
    forge::datagram(&header, &[Ping { seq: 1, roots: node.roots(), kv: None }.into()])
}

// Rule B4: the hash of a member table excludes node-local state.
#[test]
#[ignore = "deep"]
fn comparing_equal_member_tables_has_a_constant_cost() {
    for members in [10, 10_000] {
        let mut bench = tables(members);

        // The new records are still being gossiped; wait until that ends.
        while bench.sent.len() < 100_000 {
            bench.sent.clear();
            let request = ping(bench.node(1), 2);
            let (_, responses) = bench.handle(2, Event::Datagram { from: virtual_addr(1), bytes: &request });
            assert!(payload_len(&request) <= 32, "{} bytes in the ping", payload_len(&request));

            let (_, _, response) = &responses[0];
            if describe(response).expect("the datagram is valid").kinds().eq([Kind::Ack]) {
                assert!(payload_len(response) <= 32, "{} bytes in the ack", payload_len(response));
                break;
            }
        }
    }
}

// Rule B9: reconciliation (anti-entropy) is triggered by root hashes.
#[test]
#[ignore = "deep"]
fn anti_entropy_finds_one_change_among_10_000_records_cheaply() {
    let mut bench = tables(10_000);
    let changed = record(4_711, 1);
    let header = forge::header("test", RECORD_SOURCE, NodeId(1));
    let update =
        forge::datagram(&header, &[Alive(Record::read(&changed).expect("the record is valid")).into()]);
    bench.handle(1, Event::Datagram { from: virtual_addr(RECORD_SOURCE.0), bytes: &update });
    assert_ne!(bench.node(1).roots(), bench.node(2).roots());

    // Only the messages of the reconciliation are delivered; gossip is dropped.
    let is_reconciliation =
        |kind: Kind| matches!(kind, Kind::Compare | Kind::Items | Kind::Want | Kind::Delta);
    let mut queue = Vec::new();
    let mut until = bench.now;
    while queue.is_empty() {
        // Wait for anti-entropy, which starts only after gossip has had time to resolve the difference.
        until = until + bruit_core::Estimate::new(&lan(), 10_002).spread;
        bench.now = until;
        let request = ping(bench.node(1), 2);
        let (_, sent) = bench.handle(2, Event::Datagram { from: virtual_addr(1), bytes: &request });
        queue.extend(sent.into_iter().filter(|(_, _, bytes)| {
            describe(bytes).expect("the datagram is valid").kinds().any(is_reconciliation)
        }));
        assert!(bench.now.as_millis() < 600_000, "a difference that stays starts an exchange");
    }

    // Deliver the exchange one direction at a time, and count its bytes.
    let mut bytes = 0;
    let mut legs = 0;
    while !queue.is_empty() {
        legs += 1;
        let mut next = Vec::new();
        for (from, to, datagram) in queue {
            let id = if to == virtual_addr(1) { 1 } else { 2 };
            let read = bruit_core::wire::open(&datagram, bruit_core::wire::cluster_tag("test"))
                .expect("the datagram is valid");
            let messages: Vec<Message<'_>> =
                read.messages.map(|message| message.expect("the datagram is valid")).collect();

            let delta = messages.iter().position(|message| message.kind() == Kind::Delta);
            // Keep the records that follow a Delta message, which are part of the reconciliation. Other
            // records are gossip.
            let kept: Vec<Message<'_>> = messages
                .iter()
                .enumerate()
                .filter(|(position, message)| {
                    is_reconciliation(message.kind()) || delta.is_some_and(|delta| *position > delta)
                })
                .map(|(_, message)| *message)
                .collect();
            let kept = forge::datagram(&read.header, &kept);
            bytes += payload_len(&kept);

            let (_, sent) = bench.handle(id, Event::Datagram { from, bytes: &kept });
            next.extend(sent.into_iter().filter(|(_, _, bytes)| {
                describe(bytes).expect("the datagram is valid").kinds().any(is_reconciliation)
            }));
        }
        queue = next;
    }

    assert_eq!(bench.node(1).roots(), bench.node(2).roots(), "after {legs} legs and {bytes} bytes");
    assert!(legs <= 8, "{legs} one-way legs");
    assert!(bytes <= 2_048, "{bytes} bytes");
}
