//! Delegates that acknowledge repeatedly.

use super::*;
use crate::api::boot::Boot;
use crate::data::broadcast::has_delegates;

// Rule C10.
#[test]
fn repeated_acknowledgements_do_not_use_up_the_polls_of_a_delegate() {
    let mut lan = lan(20, BroadcastConfig::relay());
    lan.send_text(1, "a");
    lan.run(1);

    let acks: Vec<_> = lan.in_flight.values().filter(|(_, to, _)| *to == addr(1)).cloned().collect();
    assert!(!acks.is_empty());
    for ack in acks.iter().cycle().take(acks.len() * 20) {
        lan.sent += 1;
        lan.in_flight.insert((lan.now + lan.delay, lan.sent), ack.clone());
    }

    lan.run(1_000);
    assert_eq!(lan.sent_count(Kind::Publish), 19, "no part is reassigned");
}

// Rule C13.
#[test]
#[ignore = "long"]
fn distant_delegate_is_not_taken_for_a_slow_one() {
    let mut config = config(BroadcastConfig::relay());
    config.broadcast.prefer_zone = true;
    let mut lan = Lan::with(0, &config);
    lan.remote_site = ((2..=40).step_by(2).collect(), Duration::from_millis(40));
    for id in 1..=40 {
        let zone = if id % 2 == 1 { "near" } else { "far" };
        lan.start(Boot { zone: zone.into(), ..boot(id, 1) }, &config);
    }
    lan.run(15_000);

    // Most senders have not probed their delegate, so they do not know its round trip.
    lan.kinds.clear();
    for id in 1..=20 {
        lan.send_text(id, "hello");
        lan.run(500);
    }
    let copies = lan.kinds[&Kind::Publish];
    assert!(copies <= 20 * 39 * 11 / 10, "{copies} copies and offers of 20 messages to 39 members");
}

// Rule C7.
#[test]
fn only_a_shared_zone_other_than_the_origins_has_a_delegate() {
    let mut config = config(BroadcastConfig::relay());
    config.broadcast.prefer_zone = true;
    let mut lan = Lan::with(0, &config);
    for (id, zone) in (1..).zip(["centre", "centre", "north", "south"]) {
        lan.start(Boot { zone: zone.into(), ..boot(id, 1) }, &config);
    }
    lan.run(3_000);

    for node in lan.nodes.values() {
        let peers = node.subsystems().membership.peers();
        let delegates = [1, 3].map(|origin| has_delegates(NodeId(origin), &config.broadcast, peers));
        assert_eq!(delegates, [false, true]);
    }
}
