//! Invalid broadcast messages: from unknown senders or addresses, with out-of-range numbers, or replayed.
//! They must not cause traffic amplification, deliveries or memory growth (check CB10, rule F6).

use bruit_core::broadcast::Order;
use bruit_core::wire::Header;
use bruit_core::{Broadcast, BroadcastConfig, Command, Event, Node, NodeId, Notice, virtual_addr};
use bruit_sim::forge;

use super::group::config_with;
use crate::support::{BareCluster, millis, secs};

const PUBLISH: u8 = 64;
const PUBLISH_ACK: u8 = 65;
const STATES: u8 = 66;
const REQUEST: u8 = 67;

const PURPOSE_ANNOUNCE: u8 = 0;
const PURPOSE_REQUEST: u8 = 1;

/// Encodes a message with an arbitrary tag and body.
fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag];
    bytes.extend(u16::try_from(body.len()).expect("the length fits").to_le_bytes());
    bytes.extend(body);
    bytes
}

fn words(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn encode_run(origin: u64, epoch: u64, first: u64, last: u64) -> Vec<u8> {
    words(&[origin, epoch, first, last])
}

/// Encodes a `Publish` message from raw parts. `forward_task` holds the fields that tell the receiver how to
/// forward the broadcast.
fn publish(id: [u64; 3], code: u8, forward_task: &[u8], content: &[u8]) -> Vec<u8> {
    let mut body = words(&id);
    body.extend([1, code]);
    body.extend(forward_task);
    body.extend(content);
    message(PUBLISH, &body)
}

/// Encodes an unfragmented `Publish` message that the receiver is not asked to forward.
fn plain_publish(origin: u64, epoch: u64, seq: u64, payload: &[u8]) -> Vec<u8> {
    publish([origin, epoch, seq], 4, &[0; 4], &encode_item(payload))
}

fn encode_item(payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0, 0];
    bytes.extend(u32::try_from(payload.len()).expect("the length fits").to_le_bytes());
    bytes.extend(payload);
    bytes
}

/// Encodes a States message which claims that the sender has messages 1 to `top` of one origin.
fn state(purpose: u8, origin: u64, epoch: u64, top: u64) -> Vec<u8> {
    let mut body = vec![purpose];
    body.extend(words(&[origin, epoch, 0, 1, top]));
    body.extend([0; 5]);
    message(STATES, &body)
}

/// Encodes a Request for `runs`, as sent by a joiner that wants the full history.
fn request(runs: &[u8]) -> Vec<u8> {
    let mut body = vec![0, 0, 0, 0, 1];
    body.extend(runs);
    message(REQUEST, &body)
}

/// Returns the epoch of a member of [`pair`], or 1 for any other origin.
fn epoch(origin: u64) -> u64 {
    if origin > 2 {
        return 1;
    }
    BareCluster::of(2, &config_with(BroadcastConfig::relay())).node(origin).incarnation().epoch
}

/// Returns one message of each kind that could trigger a response.
fn messages_of_each_kind(origin: u64) -> Vec<Vec<u8>> {
    let epoch = epoch(origin);
    let id = [origin, epoch, 7];
    let mut relay = vec![1, 0, 0, 0];
    relay.extend(words(&[0, u64::MAX]));

    vec![
        plain_publish(origin, epoch, 7, b"forged"),
        publish(id, 1 | 4, &relay, &encode_item(b"forged")),
        publish(id, 1, &relay, &[]),
        publish(id, 2 | 4, &[1, 0, 0, 0], &encode_item(b"forged")),
        publish(id, 3 | 4, &[], &encode_item(b"forged")),
        message(PUBLISH_ACK, &[1, 0, 0, 0, 0]),
        state(PURPOSE_ANNOUNCE, origin, epoch, 1_000),
        message(STATES, &[PURPOSE_REQUEST]),
        request(&encode_run(origin, epoch, 1, 1_000)),
    ]
}

/// Starts two members. Both have cached 50 broadcasts from the first member.
fn pair(broadcast: BroadcastConfig) -> BareCluster {
    let mut bench = BareCluster::of(2, &config_with(broadcast));
    bench.join(1, 1);
    bench.join(2, 1);
    bench.run_for(secs(5));

    for _ in 0..50 {
        bench.dispatch(1, Event::Command(Command::Broadcast(Broadcast::new("", vec![1; 1_000]))));
    }
    bench.run_for(secs(5));
    assert_eq!(bench.node(2).recent("").count(), 50);

    bench.sent.clear();
    bench.notices.clear();
    bench
}

fn header(sender: &Node) -> Header {
    let mut header = forge::header("test", sender.id(), NodeId(1));
    header.incarnation = sender.incarnation();
    header.boot = sender.boot();
    header
}

fn delivered(bench: &BareCluster) -> usize {
    bench.notices.iter().filter(|(_, notice)| matches!(notice, Notice::Delivered { .. })).count()
}

#[test]
fn unknown_sender_causes_no_delivery_or_amplification() {
    for origin in [1, 2, 77] {
        for body in messages_of_each_kind(origin) {
            let mut bench = pair(BroadcastConfig::relay());
            let header = forge::header("test", NodeId(77), NodeId(1));
            let bytes = forge::raw(&header, &body);
            let (_, responses) = bench.handle(1, Event::Datagram { from: virtual_addr(77), bytes: &bytes });

            let response_bytes: usize = responses.iter().map(|(_, _, bytes)| bytes.len()).sum();
            assert!(
                response_bytes <= bytes.len(),
                "{response_bytes} bytes for {} of tag {}",
                bytes.len(),
                body[0]
            );
            assert!(responses.len() <= 1);
            assert_eq!(delivered(&bench), 0, "tag {}", body[0]);
        }
    }
}

// Rule C12: forged requests to forward a broadcast have a bounded cost.
#[test]
fn spoofed_source_address_causes_no_amplification() {
    // A forged datagram can combine a member's id and epoch with a victim's source address.
    for body in messages_of_each_kind(1) {
        let mut bench = pair(BroadcastConfig::relay());
        let bytes = forge::raw(&header(bench.node(2)), &body);
        let (_, responses) = bench.handle(1, Event::Datagram { from: virtual_addr(66), bytes: &bytes });
        bench.run_for(millis(500));

        let victim_bytes: usize = bench
            .sent
            .iter()
            .filter(|(_, to, _)| *to == virtual_addr(66))
            .map(|(_, _, bytes)| bytes.len())
            .sum();
        assert!(
            victim_bytes <= bytes.len(),
            "{victim_bytes} bytes for {} of tag {}: {}",
            bytes.len(),
            body[0],
            responses.len()
        );
    }
}

#[test]
fn request_to_forward_is_ignored_if_its_source_address_is_unvalidated() {
    let mut bench = BareCluster::of(3, &config_with(BroadcastConfig::relay()));
    for id in 1..=3 {
        bench.join(id, 1);
    }
    bench.run_for(secs(5));
    bench.sent.clear();

    let mut forward_task = vec![1, 0, 0, 0];
    forward_task.extend(words(&[0, u64::MAX]));
    let forged = publish([2, epoch(2), 1], 1 | 4, &forward_task, &encode_item(b"forged"));
    bench.handle(
        1,
        Event::Datagram { from: virtual_addr(66), bytes: &forge::raw(&header(bench.node(2)), &forged) },
    );

    assert_eq!(delivered(&bench), 1, "the message is delivered");
    assert!(bench.sent.iter().all(|(_, to, _)| *to != virtual_addr(3)), "the message is not relayed");
}

// Rule C12: forged requests to forward a broadcast have a bounded cost.
#[test]
fn repair_responses_use_at_most_quarter_of_rate_limit() {
    let mut bench = pair(with!(BroadcastConfig::bimodal(), rate_bytes_max = 1 << 20));
    let body = request(&encode_run(1, epoch(1), 1, 50));
    let bytes = forge::raw(&header(bench.node(2)), &body);
    for _ in 0..100 {
        bench.datagram(1, virtual_addr(2), &bytes);
        bench.run_for(millis(20));
    }

    let response_bytes: usize =
        bench.sent.iter().filter(|(from, ..)| *from == virtual_addr(1)).map(|(_, _, b)| b.len()).sum();
    // The limit allows 256 KiB per second for two seconds, plus a burst of one second.
    assert!(response_bytes <= 900_000, "{response_bytes} bytes");
    assert!(response_bytes >= 400_000, "{response_bytes} bytes are too few");
}

#[test]
fn out_of_range_numbers_and_unknown_epochs_are_ignored() {
    let mut bench = pair(BroadcastConfig::relay());
    let head = header(bench.node(2));
    let bodies = [
        plain_publish(2, u64::MAX, 1, b"x"),
        plain_publish(2, 1 << 63, 1, b"x"),
        plain_publish(2, epoch(2) + 1, 1, b"of no epoch that its origin has published"),
        plain_publish(2, epoch(2), 0, b"x"),
        plain_publish(2, epoch(2), 1 << 63, b"x"),
        plain_publish(99, 1, 1, b"of nobody"),
        state(PURPOSE_ANNOUNCE, 2, epoch(2), u64::MAX),
        state(PURPOSE_ANNOUNCE, 2, u64::MAX, 1),
        state(PURPOSE_ANNOUNCE, 1, epoch(1), 1 << 40),
        state(PURPOSE_ANNOUNCE, 99, 1, 7),
    ];

    for body in bodies {
        bench.datagram(1, virtual_addr(2), &forge::raw(&head, &body));
    }
    bench.run_for(secs(60));

    assert_eq!(delivered(&bench), 0);
    let local_highest =
        |node: &Node| node.marks().find(|mark| mark.origin == NodeId(1)).map(|mark| mark.highest);
    assert_eq!(local_highest(bench.node(1)), Some(50), "no other member changes its own numbers");
}

// Rule C12: forged requests to forward a broadcast have a bounded cost.
#[test]
fn a_forged_sequence_number_does_not_block_later_messages() {
    for order in [Order::Arrival, Order::Origin] {
        let config = with!(BroadcastConfig::relay(), lost_after = secs(2), order = order);
        let mut bench = pair(config);
        let far_ahead = state(PURPOSE_ANNOUNCE, 2, epoch(2), 1 << 40);
        bench.datagram(1, virtual_addr(2), &forge::raw(&header(bench.node(2)), &far_ahead));

        for number in 0..60 {
            bench.dispatch(2, Event::Command(Command::Broadcast(Broadcast::new("", vec![number]))));
            bench.run_for(secs(1));
        }

        let lost = bench.notices.iter().filter(|(_, notice)| matches!(notice, Notice::Lost { .. })).count();
        assert_eq!(delivered(&bench), 2 * 60, "{order:?}");
        // When n2 learns of sequence numbers that it never used, it starts a new epoch. Its later messages
        // therefore do not wait for the forged sequence numbers.
        assert!(lost <= 2, "{lost}, {order:?}");
        assert!(bench.node(1).usage().gaps <= 1, "{:?}", bench.node(1).usage());
    }
}

#[test]
fn forged_fragment_does_not_block_reassembly() {
    let mut bench = pair(BroadcastConfig::relay());
    let mut fragment = vec![0, 72];
    fragment.extend([9; 1_024]);
    let forged = publish([2, epoch(2), 1], 8, &[0; 4], &fragment);
    bench.datagram(1, virtual_addr(66), &forge::raw(&header(bench.node(2)), &forged));
    assert_eq!(bench.node(1).usage().reassemblies, 1);

    bench.dispatch(2, Event::Command(Command::Broadcast(Broadcast::new("", vec![5; 5_000]))));
    bench.run_for(secs(5));
    assert_eq!(delivered(&bench), 2);
}

#[test]
fn replayed_publish_causes_no_delivery_or_response() {
    let mut bench = pair(BroadcastConfig::push_ack());
    bench.dispatch(2, Event::Command(Command::Broadcast(Broadcast::new("", "once"))));

    let has_publish = |bytes: &[u8]| {
        bruit_core::wire::describe(bytes)
            .is_ok_and(|datagram| datagram.kinds().any(|kind| kind == bruit_core::wire::Kind::Publish))
    };
    let captured = bench.sent.iter().find(|(from, _, bytes)| *from == virtual_addr(2) && has_publish(bytes));
    let (from, _, bytes) = captured.expect("n2 sent a Publish").clone();

    bench.run_for(secs(5));
    bench.sent.clear();
    bench.notices.clear();
    for _ in 0..1_000 {
        bench.datagram(1, from, &bytes);
    }

    assert_eq!(delivered(&bench), 0);
    assert_eq!(bench.sent.len(), 0, "a replay gets no response");
}

#[test]
fn a_node_eventually_stops_requesting_messages_that_never_existed() {
    let config = with!(BroadcastConfig::relay(), lost_after = secs(2));
    let mut bench = pair(config);
    bench.dispatch(2, Event::Command(Command::Broadcast(Broadcast::new("", "true"))));
    let far_ahead = state(PURPOSE_ANNOUNCE, 2, epoch(2), 1 << 60);
    bench.datagram(1, virtual_addr(2), &forge::raw(&header(bench.node(2)), &far_ahead));
    bench.run_for(secs(60));

    bench.sent.clear();
    bench.run_for(secs(30));

    let has_request = |bytes: &[u8]| {
        bruit_core::wire::describe(bytes)
            .is_ok_and(|datagram| datagram.kinds().any(|kind| kind == bruit_core::wire::Kind::Request))
    };
    let requests = bench.sent.iter().filter(|(_, _, bytes)| has_request(bytes)).count();
    assert_eq!(requests, 0, "requests in half a minute, a minute later");
}
