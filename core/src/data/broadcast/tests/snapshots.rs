//! A process that resumes from a snapshot, with an outdated clock and random numbers that it has used before.

use core::time::Duration;
use std::vec::Vec;

use super::lan;
use crate::api::config::BroadcastConfig;
use crate::api::event::Event;
use crate::base::id::{MessageId, NodeId};
use crate::tests::lan::{addr, with_ctx};
use crate::wire::{
    Content, ForwardTask, Header, Item, Message, Publish, RingArc, StoreWrite, cluster_tag, compose,
    encode_item,
};

// Rule C4.
#[test]
fn reseeded_process_requests_messages_that_seem_to_predate_its_join() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.reseed(1);

    let mut log = lan.nodes[&1].subsystems().upper.get().broadcast.log.clone();
    let id = MessageId { origin: NodeId(2), epoch: 1, seq: 1 };
    let (is_missing, _) = with_ctx(lan.now, |cx| log.learn(id, Duration::from_secs(60), cx));
    assert!(is_missing);
}

// Rule C8.
#[test]
fn different_writes_get_different_ids_from_one_random_number() {
    let [first, second] = [b"a", b"b"].map(|content| StoreWrite::for_content(NodeId(1), 1, 7, content));
    assert_ne!(first, second);
}

#[test]
fn message_is_relayed_although_its_tag_was_used_before() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.run(3_000);
    let origin = lan.nodes.remove(&2).expect("the node is running");
    let incarnation = origin.incarnation();
    let item = encode_item("t", b"x");
    let content = Content::Whole(Item::read(&item).expect("the item was just encoded"));

    for seq in 1..=2 {
        let id = MessageId { origin: NodeId(2), epoch: incarnation.epoch, seq };
        let errand = ForwardTask::Relay { tag: 7, arc: RingArc::RING };
        let mut body = Vec::new();
        Message::from(Publish { id, hops: 1, errand, content }).encode(&mut body);

        let header = Header {
            cluster: cluster_tag("test"),
            sender: NodeId(2),
            incarnation,
            boot: origin.boot(),
            receiver: NodeId(1),
            sequence: seq << 40,
        };
        lan.event(1, Event::Datagram { from: addr(2), bytes: &compose(&header, &body) });
        lan.run(10);
    }
    assert_eq!(lan.delivered(3), ["x", "x"]);
}
