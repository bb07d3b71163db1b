//! The behaviour of broadcast at its limits.

use core::time::Duration;
use std::vec::Vec;

use crate::api::action::Action;
use crate::api::command::{Broadcast, Command, Write};
use crate::api::config::Config;
use crate::api::error::{ConfigError, Field, Rejected};
use crate::api::event::Event;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{
    FORWARD_TASKS_MAX, FRAGMENT_BYTES, FRAGMENTS_MAX, MISSING_MAX, QUEUE_MAX, TOPIC_BYTES_MAX,
};
use crate::data::broadcast::incomplete;
use crate::data::broadcast::log::cache::NewMessage;
use crate::data::broadcast::queue::Transmission;
use crate::tests::lan::{Lan, addr, with_ctx};
use crate::wire::{
    self, AckCount, BroadcastMessage, Content, ForwardTask, Header, Item, Message, Progress, Publish,
    RingArc, encode_broadcast_item, encode_item,
};

#[test]
fn ack_lists_a_bounded_number_of_silent_members() {
    let mut sum = AckCount::default();
    for id in 1..=20 {
        sum.add(&AckCount::missing(NodeId(id)));
    }
    assert!(sum.missing.iter().map(|id| id.0).eq(1..=MISSING_MAX as u64));
    assert_eq!(sum.count, 0, "no silent member counts as reached");
}

#[test]
fn message_size_limit_is_exact() {
    let mut config = Config::lan("test");
    config.broadcast.payload_bytes_max = u32::MAX;
    let Err(ConfigError::OutOfRange { max, .. }) = config.validate() else {
        panic!("the setting has a limit")
    };
    config.broadcast.payload_bytes_max = u32::try_from(max).expect("the number fits");
    let max = usize::try_from(max).expect("the number fits");
    let topic = "t".repeat(TOPIC_BYTES_MAX);
    assert_eq!(encode_broadcast_item(&topic, &vec![0; max]).len().div_ceil(FRAGMENT_BYTES), FRAGMENTS_MAX);

    let mut lan = Lan::with(2, &config);
    lan.run(3_000);
    let message = |len| Command::Broadcast(Broadcast::new(topic.clone(), vec![0; len]));
    assert_eq!(
        lan.refused(1, message(max + 1)),
        Rejected::Oversized { what: Field::Payload, len: max + 1, max }
    );

    lan.command(1, message(max));
    lan.run(1_000);
    assert_eq!(lan.nodes[&2].recent(&topic).count(), 1);
}

#[test]
fn full_queue_rejects_transmissions_and_broadcasts() {
    let mut lan = Lan::new(2);
    lan.run(3_000);
    let subsystems = lan.nodes[&1].subsystems();
    let mut broadcast = subsystems.upper.get().broadcast.clone();

    let id = MessageId { origin: NodeId(2), epoch: 1, seq: 1 }.into();
    let item = encode_item("t", b"x");
    let message = NewMessage { id, item: &item, age: Duration::ZERO, hops: 1, hidden: false };
    let handle = broadcast.log.cache.insert(&message, lan.now);
    let transmission = Transmission { handle, task: ForwardTask::Keep { age: 0 }, fragment_mask: 1 };

    let mut add = || broadcast.queue.add(NodeId(2), transmission, lan.now, &mut broadcast.log.cache);
    assert!((0..QUEUE_MAX).all(|_| add().is_some()));
    assert_eq!(add(), None);

    let (answer, _) = with_ctx(lan.now, |cx| {
        broadcast.submit(&Broadcast::new("t", "x"), subsystems.membership.peers(), cx)
    });
    core::assert_matches!(answer, Err(Rejected::Busy { pending, max }) if pending < max);
}

/// A datagram in which member 2 asks member 1 to relay one message for each of these sequence numbers.
fn relay_requests(lan: &Lan, seqs: &[u32]) -> Vec<u8> {
    let incarnation = lan.nodes[&2].incarnation();
    let boot = lan.nodes[&2].boot();
    let item = encode_item("t", b"x");
    let content = Content::Whole(Item::read(&item).expect("the item was just encoded"));

    let mut body = Vec::new();
    for &seq in seqs {
        let id = MessageId { origin: NodeId(2), epoch: incarnation.epoch, seq: seq.into() };
        let task = ForwardTask::Relay { tag: seq, arc: RingArc::RING };
        Message::from(Publish { id, hops: 1, errand: task, content }).encode(&mut body);
    }

    let cluster = wire::cluster_tag("test");
    let sequence = (1 << 40) + u64::from(seqs[0]);
    let header = Header { cluster, sender: NodeId(2), incarnation, boot, receiver: NodeId(1), sequence };
    wire::compose(&header, &body)
}

/// The tags of the relay requests that a datagram declines.
fn declined(datagram: &[u8]) -> Vec<u32> {
    let mut tags = Vec::new();
    for message in wire::open(datagram, wire::cluster_tag("test")).expect("the datagram is valid").messages {
        if let Ok(Message::Gossip(BroadcastMessage::PublishAck(acks))) = message {
            tags.extend(
                acks.iter(0).filter(|(_, progress)| *progress == Progress::Declined).map(|(tag, _)| tag),
            );
        }
    }
    tags
}

#[test]
fn relay_request_above_limit_is_declined() {
    let mut lan = Lan::new(3);
    lan.run(5_000);
    let last = u32::try_from(FORWARD_TASKS_MAX + 1).expect("the number fits");
    let seqs: Vec<u32> = (1..=last).collect();
    let requests: Vec<Vec<u8>> = seqs.chunks(16).map(|seqs| relay_requests(&lan, seqs)).collect();

    // No other member runs, so every forward task stays open.
    let node = lan.nodes.get_mut(&1).expect("the node is running");
    let mut tags = Vec::new();
    let datagrams = requests.iter().map(|bytes| (Event::Datagram { from: addr(2), bytes }, lan.now));
    for (event, now) in datagrams.chain([(Event::Tick, lan.now + Duration::from_millis(5))]) {
        for action in node.handle(event, now) {
            if let Action::Send { bytes, .. } = action {
                tags.extend(declined(&bytes));
            }
        }
    }

    assert_eq!(tags, [last]);
}

// Rule C8.
#[test]
fn small_node_keeps_few_incomplete_messages_and_lets_them_expire() {
    let config = Config::small("test");
    let mut lan = Lan::with(2, &config);
    lan.run(5_000);

    // Only the last fragment of each write arrives.
    lan.path_mtu = FRAGMENT_BYTES;
    for value in 0..40 {
        lan.command(2, Command::Write(std::vec![Write::put("state", [value; 1_300])]));
        lan.run(500);
    }
    let kept = lan.nodes[&1].usage().reassemblies;
    assert!((1..=incomplete::bytes_max(&config) / (2 * FRAGMENT_BYTES)).contains(&kept), "{kept}");

    lan.path_mtu = usize::MAX;
    lan.run(10_000);
    assert_eq!(lan.nodes[&1].store().get(NodeId(2), "state").map(|value| value.bytes[0]), Some(39));

    lan.run(incomplete::RETENTION.as_secs() * 1_000);
    assert_eq!(lan.nodes[&1].usage().reassemblies, 0);
}

// Rule C8.
#[test]
fn messages_of_an_unknown_origin_are_bounded_in_size_and_expire() {
    const MESSAGES: usize = 20;
    let config = Config::small("test");
    let mut lan = Lan::with(2, &config);
    lan.run(5_000);

    let item = encode_item("", &[0; 1_000]);
    for number in 0..MESSAGES as u64 {
        let id = wire::StoreWrite::new(NodeId(9), 1, number << 2).into();
        let content = Content::Whole(Item::read(&item).expect("the item is valid"));
        let publish = Publish { id, hops: 1, errand: ForwardTask::Keep { age: 0 }, content };
        let bytes = datagram_from_second(&lan, &publish.into());
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    }
    let dropped = |lan: &Lan| lan.nodes[&1].stats().incomplete_dropped;
    assert_eq!(dropped(&lan), (MESSAGES - incomplete::bytes_max(&config) / item.len()) as u64);

    lan.run(incomplete::RETENTION.as_secs() * 1_000);
    assert_eq!(dropped(&lan), MESSAGES as u64);
}

/// Builds a datagram from member 2 to member 1.
fn datagram_from_second(lan: &Lan, message: &Message<'_>) -> Vec<u8> {
    let sender = &lan.nodes[&2];
    let header = Header {
        cluster: wire::cluster_tag("test"),
        sender: sender.id(),
        incarnation: sender.incarnation(),
        boot: sender.boot(),
        receiver: NodeId(1),
        sequence: 1 << 40,
    };

    let mut body = Vec::new();
    message.encode(&mut body);
    wire::compose(&header, &body)
}
