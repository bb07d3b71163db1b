//! The poll of all members that precedes `Notice::Lost`.

use core::time::Duration;

use super::{config, lan};
use crate::api::command::Command;
use crate::api::config::{BroadcastConfig, History, Order};
use crate::base::id::MemberState;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

const LOST_AFTER_MILLIS: u64 = 5_000;

fn polling(members: u64) -> Lan {
    lan(
        members,
        BroadcastConfig {
            lost_after: Duration::from_millis(LOST_AFTER_MILLIS),
            ..BroadcastConfig::bimodal()
        },
    )
}

/// Runs while all datagrams that contain `text` are lost.
fn run_without(lan: &mut Lan, text: &str, millis: u64) {
    for _ in 0..millis {
        lan.in_flight
            .retain(|_, (_, _, bytes)| !bytes.windows(text.len()).any(|part| part == text.as_bytes()));
        lan.run(1);
    }
}

// Rule C1.
#[test]
fn message_is_not_declared_lost_on_outdated_responses() {
    let mut lan = polling(3);
    lan.send_text(1, "payload");
    run_without(&mut lan, "payload", LOST_AFTER_MILLIS - 1_000);
    // Node 3 cannot reach the origin, so its search for the message is slow. Node 2 first responds that it
    // lacks the message, and receives it afterwards.
    lan.broken.extend([(1, 3), (3, 1)]);
    run_without(&mut lan, "payload", 5_000);
    lan.run(30_000);
    assert_eq!([lan.delivered(2), lan.delivered(3)], [["payload"]; 2]);
}

// Rule C1.
#[test]
fn repair_requests_stay_rate_limited_after_an_overdue_message_arrives() {
    let mut lan = polling(8);
    lan.send_text(1, "payload 1");
    run_without(&mut lan, "payload", LOST_AFTER_MILLIS + 2_000);
    lan.send_text(1, "payload 2");
    run_without(&mut lan, "payload 2", 2_500);
    assert!((2..=8).all(|id| lan.delivered(id) == ["payload 1"]));

    let before = lan.sent_count(Kind::Request);
    let millis = 2_000;
    run_without(&mut lan, "payload 2", millis);
    let requests = u128::from(lan.sent_count(Kind::Request) - before);
    let per_member = u128::from(millis).div_ceil(BroadcastConfig::bimodal().request_timeout.as_millis());
    assert!((1..=7 * per_member).contains(&requests), "{requests} requests");
}

// Rule C1.
#[test]
fn member_behind_a_one_way_link_does_not_block_ordered_delivery() {
    let lost_after = Duration::from_millis(LOST_AFTER_MILLIS);
    let mut lan = lan(4, BroadcastConfig { lost_after, order: Order::Origin, ..BroadcastConfig::relay() });
    lan.broken.push((2, 3));
    lan.send_text(1, "blocked");
    run_without(&mut lan, "blocked", 100);
    lan.send_text(1, "later");

    // Node 1 offers the first message, but its datagrams are lost. Node 3 gets no request from node 2.
    run_without(&mut lan, "blocked", LOST_AFTER_MILLIS * 30);
    assert_eq!(lan.delivered(2), ["lost 1-1", "later"]);
}

// Rule C1.
#[test]
#[ignore = "long"]
fn many_silent_members_do_not_restart_the_poll_forever() {
    let lost_after = Duration::from_secs(90);
    let mut lan = lan(14, BroadcastConfig { lost_after, order: Order::Origin, ..BroadcastConfig::relay() });

    // Only node 3 responds to node 2. The others send the long message, which its link drops.
    lan.small_mtu.extend([2, 3]);
    lan.send_text(1, &"x".repeat(900));
    lan.run(1_000);
    lan.send_text(1, "later");

    lan.run(300_000);
    assert_eq!(lan.delivered(2), ["lost 1-1", "later"]);
}

// Rule C1.
#[test]
fn member_without_a_direct_link_delays_a_loss_report_only_briefly() {
    let lost_after = Duration::from_millis(LOST_AFTER_MILLIS);
    let mut lan = lan(4, BroadcastConfig { lost_after, order: Order::Origin, ..BroadcastConfig::relay() });
    lan.set_broken_links([(2, 3)]);
    lan.run(40_000);

    lan.send_text(1, "blocked");
    run_without(&mut lan, "blocked", 100);
    lan.send_text(1, "later");
    run_without(&mut lan, "blocked", 1_000);
    lan.nodes.remove(&1);

    run_without(&mut lan, "blocked", LOST_AFTER_MILLIS * 4);
    assert_eq!(lan.delivered(2), ["lost 1-1", "later"]);
}

#[test]
#[ignore = "long"]
fn long_timeout_does_not_multiply_with_the_members_that_miss_probes() {
    let lost_after = Duration::from_millis(LOST_AFTER_MILLIS);
    let request_timeout = Duration::from_secs(3);
    let settings =
        BroadcastConfig { lost_after, request_timeout, order: Order::Origin, ..BroadcastConfig::relay() };
    let mut lan = lan(11, settings);
    lan.set_broken_links((4..=11).map(|other| (2, other)));
    lan.run(40_000);

    lan.send_text(1, "blocked");
    run_without(&mut lan, "blocked", 100);
    lan.send_text(1, "later");
    run_without(&mut lan, "blocked", 1_000);
    lan.nodes.remove(&1);

    run_without(&mut lan, "blocked", LOST_AFTER_MILLIS + 75_000);
    assert_eq!(lan.delivered(2), ["lost 1-1", "later"]);
}

// Rule C4.
#[test]
fn joiner_keeps_searching_for_history_that_its_seed_lacks() {
    let broadcast = BroadcastConfig {
        history: History::Cached,
        lost_after: Duration::from_millis(LOST_AFTER_MILLIS),
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(2, broadcast.clone());
    lan.send_text(1, "payload");
    run_without(&mut lan, "payload", 4_000);
    lan.set_broken_links([(1, 2), (2, 1)]);
    lan.run(20_000);
    assert_eq!(lan.member_state(2, 1), Some(MemberState::Down));

    // The seed knows that the message exists, and is at first the only member to ask.
    lan.start_with_seeds(3, boot(3, 1), &config(broadcast), &[2]);
    lan.run(1_000);
    assert!(lan.delivered(3).is_empty());

    lan.command(3, Command::AddPeer(addr(1)));
    lan.run(LOST_AFTER_MILLIS);
    assert_eq!(lan.delivered(3), ["payload"]);
}

// Rule C17.
#[test]
fn stream_of_new_messages_does_not_postpone_a_request() {
    // One of the two origins is the collector, whose batches look like responses.
    for (origin, receiver) in [(1, 2), (2, 1)] {
        let mut lan = lan(2, BroadcastConfig::collected());
        lan.send_text(origin, "payload");
        for step in 0..60 {
            lan.send_text(origin, "stream");
            run_without(&mut lan, if step < 20 { "payload" } else { "nothing" }, 70);
        }
        assert!(lan.delivered(receiver).contains(&"payload".into()), "from {origin}");
    }
}

// Rule C1.
#[test]
fn a_healed_member_waits_for_the_holders_of_an_old_message() {
    let settings = BroadcastConfig::relay();
    let mut lan = lan(3, settings.clone());
    lan.side.insert(3, 1);
    lan.send_text(1, "payload");
    lan.run(10_000);
    lan.start(boot(2, 1 << 40), &config(settings));
    lan.run(50_000);

    // Member 2 returns first. It knows of the message, but has lost its copy.
    lan.side.insert(2, 1);
    lan.run(15_000);
    lan.command(3, Command::Join { seeds: vec![addr(2)] });
    lan.run(5_000);
    lan.side.clear();
    lan.command(3, Command::Join { seeds: vec![addr(1)] });
    lan.run(20_000);
    assert_eq!(lan.delivered(3), ["payload"]);
}

/// Returns ordered members, of which members 2 and 3 cannot receive the long message that the others offer.
fn blocked_by_a_small_mtu(rate_bytes_max: u32) -> Lan {
    let lost_after = Duration::from_millis(LOST_AFTER_MILLIS);
    let mut lan = lan(
        4,
        BroadcastConfig { lost_after, rate_bytes_max, order: Order::Origin, ..BroadcastConfig::relay() },
    );
    lan.small_mtu.extend([2, 3]);
    lan.send_text(1, &"x".repeat(40_900));
    lan.run(1_000);
    lan.send_text(1, "later");
    lan
}

// Rule C1.
#[test]
#[ignore = "long"]
fn only_a_low_rate_limit_prolongs_the_wait_for_an_offered_message() {
    let [high, low] = [1 << 20, 100 << 10].map(|rate_bytes_max| {
        let mut lan = blocked_by_a_small_mtu(rate_bytes_max);
        lan.run(LOST_AFTER_MILLIS + 100_000);
        lan.delivered(2)
    });
    assert_eq!(high, ["lost 1-1", "later"]);
    assert!(low.is_empty(), "{low:?}");
}

// Rule C1.
#[test]
#[ignore = "long"]
fn loss_of_a_later_message_does_not_restart_the_wait_for_the_first_gap() {
    let mut lan = blocked_by_a_small_mtu(u32::MAX);
    lan.run(10_000);
    lan.send_text(1, "blocked");
    run_without(&mut lan, "blocked", 100);
    lan.send_text(1, "last");
    run_without(&mut lan, "blocked", 1_000);
    lan.nodes.remove(&1);

    run_without(&mut lan, "blocked", 38_000);
    assert_eq!(lan.delivered(2)[..3], ["lost 3-3", "lost 1-1", "later"]);
}
