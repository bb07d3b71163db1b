//! Shared helpers for the membership unit tests.

use crate::api::event::Event;
use crate::base::id::{Incarnation, Rank};
use crate::membership::swim::*;
use crate::tests::lan::Lan;
use crate::wire::{self, Header, RecordFields, Verdict};

/// Returns the ids of the live members and of the tombstones in node `id`'s table.
pub(super) fn live_and_gone(lan: &Lan, id: u64) -> (Vec<u64>, Vec<u64>) {
    let (live, gone): (Vec<_>, Vec<_>) = table(lan, id).iter().partition(|entry| entry.is_live());
    let ids = |entries: Vec<table::Entry<'_>>| entries.iter().map(|entry| entry.id().0).collect();
    (ids(live), ids(gone))
}

pub(super) fn table(lan: &Lan, id: u64) -> &Table {
    &lan.nodes[&id].subsystems().membership.members.table
}

pub(super) fn membership_mut(lan: &mut Lan, id: u64) -> &mut Membership {
    &mut lan.nodes.get_mut(&id).expect("the node is running").subsystems.membership
}

/// Returns `members` nodes that know each other.
pub(super) fn converged(members: u64) -> Lan {
    let mut lan = Lan::new(members);
    lan.run(5_000);
    lan
}

/// Delivers a message of the running member `sender` to node 1, with the source address `from`.
pub(super) fn deliver(lan: &mut Lan, sender: u64, from: SocketAddr, message: Message<'_>) {
    let bytes = datagram(lan, sender, 1, &[message]);
    lan.event(1, Event::Datagram { from, bytes: &bytes });
}

/// Returns the messages that node 1 has sent to an address without a process.
pub(super) fn undelivered(lan: &Lan, at: SocketAddr) -> impl Iterator<Item = Message<'_>> {
    let datagrams = lan.undeliverable.iter().filter(move |(sender, to, _)| (*sender, *to) == (1, at));
    datagrams.flat_map(|(.., bytes)| {
        wire::open(bytes, wire::cluster_tag("test")).expect("nodes send valid datagrams").messages.flatten()
    })
}

/// Builds a datagram from the running member `sender` to `receiver`.
pub(super) fn datagram(lan: &Lan, sender: u64, receiver: u64, messages: &[Message<'_>]) -> Vec<u8> {
    let node = &lan.nodes[&sender];
    forged_datagram(sender, node.incarnation(), node.boot(), receiver, messages)
}

/// Builds a datagram with an arbitrary header.
pub(in crate::membership::swim) fn forged_datagram(
    sender: u64,
    incarnation: Incarnation,
    boot: u64,
    receiver: u64,
    messages: &[Message<'_>],
) -> Vec<u8> {
    let header = Header {
        cluster: wire::cluster_tag("test"),
        sender: NodeId(sender),
        incarnation,
        boot,
        receiver: NodeId(receiver),
        sequence: 1 << 40,
    };

    let mut body = Vec::new();
    for message in messages {
        message.encode(&mut body);
    }
    wire::compose(&header, &body)
}

/// Builds a verdict about member `id` at the first incarnation of epoch 1.
pub(super) fn verdict(id: u64, state: MemberState) -> Verdict {
    Verdict {
        id: NodeId(id),
        incarnation: Incarnation::first(1),
        state,
        removed: false,
        age: 0,
        author: NodeId::NOBODY,
    }
}

/// Encodes a record with an empty name.
pub(super) fn record(id: u64, incarnation: Incarnation, rank: Rank, at: SocketAddr) -> Vec<u8> {
    let fields = RecordFields { rank, ..RecordFields::new(NodeId(id), incarnation, at) };
    fields.encode()
}

/// Delivers `datagrams` to node 1 and runs for `millis`. Returns the number of datagrams and bytes sent to
/// `victim`.
pub(super) fn traffic_to_victim(
    lan: &mut Lan,
    datagrams: &[(SocketAddr, Vec<u8>)],
    victim: SocketAddr,
    millis: u64,
) -> (usize, usize) {
    let mut count = 0;
    let mut total = 0;
    let mut collect = |lan: &mut Lan| {
        lan.in_flight.retain(|_, (_, to, bytes)| {
            if *to == victim {
                count += 1;
                total += bytes.len();
            }
            *to != victim
        });
    };

    for (from, bytes) in datagrams {
        lan.event(1, Event::Datagram { from: *from, bytes });
        collect(lan);
    }

    for _ in 0..millis {
        lan.run(1);
        collect(lan);
    }
    (count, total)
}
