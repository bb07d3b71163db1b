//! Broadcasts: delivery, reports, backpressure and slow readers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use bruit::DriverNotice;
use bruit::core::broadcast::{FirstPhase, Reached, Repair};
use bruit::core::wire::Kind as MessageKind;
use bruit::core::{Broadcast, BroadcastConfig, Field, MessageId, Notice, Rejected, limits};
use bruit::diagnostics::Direction;
use bruit::settings::Interface;

use crate::multicast::{GROUP_V4, probe_multicast};
use crate::support::{
    DriverKind, Node, Options, TIMEOUT, cluster_of_three, cluster_of_three_with, config, free_port, skip,
    until, wait,
};

/// A delivery: the id, the topic and the payload.
type Delivery = (MessageId, String, Vec<u8>);

/// Reads notices until this many broadcasts were delivered, and returns them.
#[track_caller]
pub(crate) fn deliveries(node: &mut Node, count: usize) -> Vec<Delivery> {
    let mut read = Vec::new();
    while read.len() < count {
        wait(node, &format!("delivery {} of {count}", read.len() + 1), |notice| {
            assert!(!matches!(notice, Notice::Lost { .. }), "{notice:?}");
            let Notice::Delivered { id, topic, payload, .. } = notice else { return false };
            read.push((*id, topic.to_string(), payload.to_vec()));
            true
        });
    }
    read
}

/// Returns the deliveries that are already queued.
pub(crate) fn delivered_so_far(node: &mut Node) -> Vec<Delivery> {
    let delivery = |notice| match notice {
        DriverNotice::Node(Notice::Delivered { id, topic, payload, .. }) => {
            Some((id, topic.into_owned(), payload.into_owned()))
        }
        DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => None,
    };
    std::iter::from_fn(|| node.try_recv()).filter_map(delivery).collect()
}

/// Waits until all nodes have received the same broadcasts from each sender, without gaps.
#[track_caller]
pub(crate) fn wait_for_convergence(nodes: &[&Node]) {
    let marks = |node: &Node| node.read(|node| node.marks().collect::<Vec<_>>());
    until("the broadcast logs converge", || {
        let known = nodes.iter().map(|node| marks(node)).collect::<Vec<_>>();
        known.iter().all(|marks| *marks == known[0] && marks.iter().all(|mark| mark.gaps.is_empty()))
    });
}

fn with_broadcast(broadcast: BroadcastConfig) -> Options {
    Options { broadcast: Some(broadcast), ..Options::default() }
}

pub(crate) fn every_member_including_the_sender_delivers_a_broadcast_once(kinds: [DriverKind; 3]) {
    let mut nodes = cluster_of_three(kinds);
    let mut sent = Vec::new();
    for (i, node) in (0_u8..).zip(&nodes) {
        for topic in ["news", "sport"] {
            let payload = vec![i, 0xff, 0];
            let id = node.broadcast(topic, payload.clone()).expect("accepted");
            assert_eq!(id.origin, node.id());
            sent.push((id, topic.to_owned(), payload));
        }
    }
    sent.sort();

    let [a, b, c] = nodes.each_mut();
    for node in [a, b, c] {
        let mut read = deliveries(node, sent.len());
        read.sort();
        assert_eq!(read, sent);

        let is_news = |(_, topic, _): &&Delivery| topic == "news";
        assert_eq!(read.iter().filter(is_news).count(), 3, "each member sent one broadcast on the topic");
        let recent: BTreeSet<_> = node.recent("news").into_iter().collect();
        assert_eq!(recent, sent.iter().filter(is_news).map(|(id, _, bytes)| (*id, bytes.clone())).collect());
    }

    wait_for_convergence(&[&nodes[0], &nodes[1], &nodes[2]]);
    let [a, b, c] = nodes.each_mut();
    for node in [a, b, c] {
        assert_eq!(delivered_so_far(node), [], "once");
    }
}

pub(crate) fn large_payload_arrives_intact(kinds: [DriverKind; 3]) {
    let [a, mut b, mut c] = cluster_of_three(kinds);
    let payload: Vec<u8> = (0..60 << 10).map(|i: u32| (i % 251) as u8).collect();
    let id = a.broadcast("long", payload.clone()).expect("accepted");
    for node in [&mut b, &mut c] {
        assert_eq!(deliveries(node, 1), [(id, "long".to_owned(), payload.clone())]);
    }
}

pub(crate) fn delivery_is_reported_first_for_a_majority_then_for_all_members(kinds: [DriverKind; 3]) {
    let [mut a, _b, _c] = cluster_of_three(kinds);
    let id = a.submit(Broadcast::new("t", b"x").report(TIMEOUT)).expect("accepted");
    let is_report = |wanted: Reached| move |notice: &Notice<'_>| matches!(notice, Notice::Report { id: reported, reached } if *reported == id && *reached == wanted);
    wait(&mut a, "a majority", is_report(Reached::Majority));
    wait(&mut a, "all", is_report(Reached::All { without: vec![] }));
    assert_eq!(a.read(|node| node.report(id)), None, "the completed report is removed");
}

pub(crate) fn a_delivery_report_lists_the_missing_members_after_a_timeout(kinds: [DriverKind; 3]) {
    let [mut a, _b, c] = cluster_of_three(kinds);
    let c_id = c.id();
    drop(c);

    let within = Duration::from_millis(20);
    let id = a.submit(Broadcast::new("t", b"x").report(within)).expect("accepted");
    wait(&mut a, "the end", |notice| {
        matches!(notice, Notice::Report { id: reported, reached: Reached::TimedOut { missing } }
            if *reported == id && missing.contains(&c_id))
    });
}

pub(crate) fn a_broadcast_that_cannot_be_sent_is_rejected_with_the_reason(kinds: [DriverKind; 3]) {
    let a = kinds[0].start("a");
    let send = |topic: &str, len: usize| a.broadcast(topic, vec![0; len]);
    assert_eq!(send("t", 1), Err(Rejected::NotStarted));

    a.join(["127.0.0.1:9"]).expect("joins");
    assert_eq!(send("t", 1), Err(Rejected::NotJoined));

    let b = kinds[1].start("b");
    b.join([a.local_addr()]).expect("joins");
    until("a has joined", || a.status().joined);

    assert_eq!(send("bruit.x", 1), Err(Rejected::ReservedTopic));
    let max = config().broadcast.payload_bytes_max as usize;
    let long = Rejected::Oversized { what: Field::Payload, len: max + 1, max };
    assert_eq!(send("t", max + 1), Err(long));
    let topic = "t".repeat(limits::TOPIC_BYTES_MAX + 1);
    std::assert_matches!(send(&topic, 1), Err(Rejected::Oversized { what: Field::Topic, .. }));
    send("t", max).expect("accepted");

    a.stop();
    assert_eq!(send("t", 1), Err(Rejected::Stopped));
}

pub(crate) fn no_accepted_broadcast_is_lost_when_the_send_queue_is_full(kinds: [DriverKind; 3]) {
    let mut settings = config().broadcast;
    settings.rate_bytes_max = 1 << 18;
    settings.pending_bytes_max = 1 << 15;
    let [a, mut b, mut c] = cluster_of_three_with(kinds, &with_broadcast(settings));

    let mut accepted = Vec::new();
    let mut busy = 0;
    let started = Instant::now();
    // Continue after the first rejection, so that some broadcasts are accepted once the queue has space
    // again.
    while busy == 0 || accepted.len() < 100 {
        match a.broadcast("flood", vec![0; 1_000]) {
            Ok(id) => accepted.push(id),
            Err(Rejected::Busy { pending, max }) => {
                assert!(pending > max && max == 1 << 15, "{pending} of {max}");
                busy += 1;
                std::thread::sleep(Duration::from_millis(1));
            }
            Err(rejected) => panic!("{rejected}"),
        }
        assert!(started.elapsed() < TIMEOUT, "{} taken, {busy} refused", accepted.len());
    }

    for node in [&mut b, &mut c] {
        let mut read: Vec<_> = deliveries(node, accepted.len()).into_iter().map(|(id, ..)| id).collect();
        read.sort();
        assert_eq!(read, accepted);
    }
    until("the send queue is empty", || a.read(|node| node.pending().messages) == 0);
}

pub(crate) fn lagging_reader_catches_up_from_recent_broadcasts(kinds: [DriverKind; 3]) {
    const SENT: usize = 50;
    let options = Options { notices_max: Some(4), ..Options::default() };
    let [a, mut b, _c] = cluster_of_three_with(kinds, &options);
    let send = |number: usize| a.broadcast("t", number.to_string()).expect("accepted");
    let first = send(0);
    wait(&mut b, "the first", |notice| matches!(notice, Notice::Delivered { id, .. } if *id == first));

    let sent: BTreeSet<_> = (1..SENT).map(send).collect();
    until("all broadcasts are delivered", || b.stats().broadcasts_delivered == SENT as u64);
    std::assert_matches!(b.recv(TIMEOUT), Ok(DriverNotice::Lagged { missed }) if missed >= SENT as u64 - 5);

    // `recent` is ordered newest first, so read until the last broadcast that was received.
    let recent = b.recent("t");
    let missed: BTreeSet<_> = recent.iter().map(|(id, _)| *id).take_while(|id| *id != first).collect();
    assert_eq!(missed, sent);
    for (id, ..) in delivered_so_far(&mut b) {
        assert!(missed.contains(&id), "queued notices are among the recent broadcasts");
    }
}

pub(crate) fn a_broadcast_reaches_every_member_with_every_preset(kinds: [DriverKind; 3]) {
    let presets = [
        BroadcastConfig::relay(),
        BroadcastConfig::collected(),
        BroadcastConfig::bimodal(),
        BroadcastConfig::push_ack(),
        BroadcastConfig::pull(),
    ];

    for preset in presets {
        let [mut a, mut b, mut c] = cluster_of_three_with(kinds, &with_broadcast(preset));
        let id = c.broadcast("t", b"x").expect("accepted");
        for node in [&mut a, &mut b, &mut c] {
            assert_eq!(deliveries(node, 1), [(id, "t".to_owned(), b"x".to_vec())]);
        }
    }
}

/// The test does not join the multicast group explicitly. The driver joins the group set in
/// `broadcast.first`.
pub(crate) fn one_multicast_datagram_reaches_every_member(kinds: [DriverKind; 3]) {
    let group = SocketAddr::from((GROUP_V4, free_port()));
    if let Err(error) = probe_multicast(group, Interface::Addr(Ipv4Addr::LOCALHOST)) {
        return skip(&format!("this host has no multicast on loopback: {error}"));
    }

    let first = FirstPhase::Multicast { group: Some(group) };
    // Without repair, only the multicast can deliver the broadcast this quickly.
    let mut settings = BroadcastConfig::bimodal();
    settings.first = first;
    settings.repair = Repair::None;
    let [a, mut b, mut c] = cluster_of_three_with(kinds, &with_broadcast(settings));

    let (sender, traced) = channel();
    a.trace([MessageKind::Publish], move |datagram| {
        if datagram.direction == Direction::Out {
            let _ = sender.send(datagram.peer);
        }
    });

    let id = a.broadcast("t", b"x").expect("accepted");
    assert_eq!(traced.recv_timeout(TIMEOUT), Ok(group));
    for node in [&mut b, &mut c] {
        assert_eq!(deliveries(node, 1), [(id, "t".to_owned(), b"x".to_vec())]);
        assert_eq!(node.stats().broadcasts_requested, 0);
    }
    assert!(traced.try_recv().is_err(), "one datagram for all");
    assert_eq!(a.driver_stats().send_errors, 0);
}
