//! Backpressure and rate limits during a flood of broadcasts.

use core::time::Duration;

use super::lan;
use crate::api::command::{Broadcast, Command};
use crate::api::config::BroadcastConfig;
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::wire::Kind;

// Rule C5.
#[test]
#[ignore = "long"]
fn backpressure_during_a_flood_loses_no_accepted_message() {
    let mut lan = lan(3, BroadcastConfig { batch: Duration::from_millis(50), ..BroadcastConfig::bimodal() });
    let mut accepted = 0;
    let busy = loop {
        lan.event(1, Event::Command(Command::Broadcast(Broadcast::new("t", vec![b'x'; 1_000]))));
        match lan.answers.pop().expect("answered").1 {
            Ok(_) => accepted += 1,
            Err(refused) => break refused,
        }
    };

    let pending = lan.nodes[&1].pending();
    assert_eq!((pending.messages, pending.bytes), (accepted, accepted * 1_007));
    assert_eq!(busy, Rejected::Busy { pending: pending.bytes + 1_007, max: 1 << 20 });

    lan.run(3_000);
    assert_eq!(lan.nodes[&1].pending().messages, 0);
    assert!((1..=3).all(|id| lan.delivered(id).len() == accepted));
}

// Rule C13.
#[test]
#[ignore = "long"]
fn removing_the_rate_limit_increases_throughput() {
    let accepted = |rate_bytes_max| {
        let mut lan = lan(2, BroadcastConfig { rate_bytes_max, ..BroadcastConfig::relay() });
        for _ in 0..100 {
            while lan.nodes[&1].pending().bytes < 1 << 19 {
                lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 64 << 10])));
            }
            lan.run(1);
        }
        lan.nodes[&2].stats().broadcasts_delivered
    };

    let [fixed, unlimited] = [16 << 20, u32::MAX].map(accepted);
    assert!(unlimited > 2 * fixed, "{fixed} and {unlimited} messages of 64 KiB");
}

// Rule C13.
#[test]
#[ignore = "long"]
fn lagging_member_throttles_a_sender_that_has_no_rate_limit() {
    const MESSAGE_BYTES: usize = 16 << 10;
    let config = BroadcastConfig { rate_bytes_max: u32::MAX, ..BroadcastConfig::relay() };
    let lead_max = u64::from(config.cache_bytes_max) / 2 / MESSAGE_BYTES as u64;
    let mut lan = lan(3, config);

    let mut longest_lead = 0;
    for millis in 0..400 {
        lan.inbound_blocked = if millis % 40 < 30 { vec![3] } else { vec![] };
        while lan.nodes[&1].pending().bytes < 1 << 19 {
            lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; MESSAGE_BYTES])));
        }
        lan.run(1);

        let [fast, slow] = [2, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered);
        longest_lead = longest_lead.max(fast.saturating_sub(slow));
    }
    assert!((lead_max / 2..=lead_max).contains(&longest_lead), "a lead of {longest_lead} messages");

    lan.run(3_000);
    let [sent, received] = [1, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered);
    assert_eq!(received, sent, "the lagging member loses nothing");
}

// Rule C16.
#[test]
fn trickle_of_short_messages_costs_no_receipts() {
    let mut lan = lan(2, BroadcastConfig::relay());
    for _ in 0..40 {
        lan.send_text(1, "a");
        lan.run(500);
    }
    assert_eq!((lan.delivered(2).len(), lan.sent_count(Kind::Receipt)), (40, 0));
}

// Rule C13.
#[test]
fn sender_briefly_keeps_messages_cached_for_a_paused_member() {
    let mut lan = lan(
        3,
        BroadcastConfig { cache_bytes_max: 1 << 19, pending_bytes_max: 1 << 17, ..BroadcastConfig::relay() },
    );

    let mut flood = |millis, inbound_blocked: &[u64]| {
        lan.inbound_blocked = inbound_blocked.to_vec();
        for _ in 0..millis {
            if lan.nodes[&1].pending().messages == 0 {
                lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 16 << 10])));
            }
            lan.run(1);
        }
        [2, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered)
    };

    let [ahead, _] = flood(150, &[3]);
    assert!((12..=18).contains(&ahead), "{ahead} messages, of which the cache holds 31");
    let [ahead, _] = flood(400, &[3]);
    assert!(ahead > 40, "{ahead} messages: the wait is bounded");
}

// Rule C13.
#[test]
fn paused_member_gets_few_retransmissions_during_flood() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.inbound_blocked = vec![2];
    for _ in 0..200 {
        lan.send_text(1, "a");
    }
    lan.run(90);
    let sent = lan.sent_count(Kind::Publish);
    assert!((200..250).contains(&sent), "200 messages were sent {sent} times");
    lan.inbound_blocked.clear();
    lan.run(5_000);
    assert_eq!(lan.delivered(2).len(), 200);
}

// Rule C13.
#[test]
fn flood_waits_for_a_lagging_member_that_is_still_heard() {
    let mut lan = lan(
        3,
        BroadcastConfig { cache_bytes_max: 1 << 19, pending_bytes_max: 1 << 17, ..BroadcastConfig::relay() },
    );

    // Member 3 receives only short datagrams, for four times as long as a flood waits for a silent member.
    lan.small_mtu = vec![3];
    for millis in 0..1_000 {
        if millis % 100 == 0 {
            lan.send_text(3, "a");
        }
        if lan.nodes[&1].pending().messages == 0 {
            lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 16 << 10])));
        }
        lan.run(1);
    }
    let accepted = lan.nodes[&1].stats().broadcasts_submitted;
    assert!((12..=31).contains(&accepted), "{accepted} messages, of which the cache holds 31");

    lan.small_mtu.clear();
    lan.run(3_000);
    let [sent, received] = [1, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered);
    assert_eq!(received, sent, "the lagging member loses nothing");
}

// Rule C13.
#[test]
fn multicast_queues_large_messages_for_a_member_that_is_two_messages_behind() {
    // Each message exceeds an eighth of the limit on pending bytes.
    let mut lan = lan(3, BroadcastConfig { pending_bytes_max: 60_000, ..BroadcastConfig::bimodal() });
    lan.inbound_blocked = vec![3];

    let mut longest_queue = 0;
    for _ in 0..30 {
        lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 8_000])));
        lan.run(5);
        longest_queue = longest_queue.max(lan.nodes[&1].pending().messages);
    }
    assert_eq!(longest_queue, 3, "member 3 is skipped only when it is three messages behind");
}
