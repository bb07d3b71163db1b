//! The repair of a member whose oldest missing messages have left all caches, or that was forgotten.

use core::time::Duration;
use std::format;
use std::vec::Vec;

use super::{config, lan};
use crate::api::command::{Broadcast, Command};
use crate::api::config::{BroadcastConfig, Config};
use crate::api::notice::Notice;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

/// Runs while member 4 receives only short datagrams.
fn run_without_payloads(lan: &mut Lan, millis: u64) {
    for _ in 0..millis {
        lan.in_flight.retain(|_, (_, to, bytes)| *to != addr(4) || bytes.len() < 1_000);
        lan.run(1);
    }
}

// Rule C7.
#[test]
#[ignore = "long"]
fn repair_turns_to_the_cached_messages_after_many_failed_requests() {
    let small_cache = BroadcastConfig {
        cache_bytes_max: 256 << 10,
        pending_bytes_max: 128 << 10,
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(4, small_cache);
    let payload = |number: u32| format!("{number:1000}");
    for number in 1..=600 {
        lan.send_text(1, &payload(number));
        run_without_payloads(&mut lan, 10);
    }
    run_without_payloads(&mut lan, 12_000);

    // Each timeout costs one request for the oldest messages, and one for those that the member offers.
    let before = lan.sent_count(Kind::Request);
    run_without_payloads(&mut lan, 3_000);
    let requests = lan.sent_count(Kind::Request) - before;
    assert!((1..=6).contains(&requests), "{requests} requests");

    // This ends before `lost_after`, at which the final poll would find the messages.
    lan.run(6_000);
    assert!(lan.delivered(4).contains(&payload(500)));
}

// Rule C18.
#[test]
fn forgotten_member_returns_from_a_partition_without_a_repeated_broadcast() {
    let mut config = config(BroadcastConfig::relay());
    config.membership.members_max = 4;
    config.membership.tombstones_max = 1;
    config.membership.forget_after = Duration::from_secs(600);
    let mut lan = Lan::with(3, &config);
    lan.run(2_000);
    lan.send_text(3, "before");
    lan.run(1_000);

    lan.side.insert(3, 1);
    lan.send_text(3, "during");
    for id in 10..60 {
        lan.start(boot(id, lan.now.as_nanos()), &config);
        lan.run(1_000);
        lan.nodes.remove(&id);
        lan.run(15_000);
        if lan.member_state(1, 3).is_none() {
            break;
        }
    }
    assert_eq!(lan.member_state(1, 3), None);

    lan.side.clear();
    lan.command(3, Command::Join { seeds: Vec::from([addr(1)]) });
    lan.run(40_000);
    for id in 1..=3 {
        assert_eq!(lan.delivered(id), ["before", "during"], "member {id}");
    }
}

/// The formula of `docs/broadcast.md`.
#[test]
#[ignore = "long"]
fn cache_of_the_documented_size_survives_a_partition() {
    let (per_second, bytes, partition_seconds) = (500_u32, 100, 60);
    let mut config = Config::lan("test");
    config.broadcast.cache_bytes_max = per_second * (bytes + 130) * (partition_seconds + 15) * 11 / 10;
    let mut lan = Lan::with(3, &config);
    lan.has_large_caches = true;
    lan.run(13_000);

    // The stream continues while the partition heals.
    let total = per_second * (partition_seconds + 30);
    lan.side.insert(3, 1);
    for number in 0..total {
        if number == per_second * partition_seconds {
            lan.side.clear();
        }
        lan.command(1, Command::Broadcast(Broadcast::new("", std::vec![7; bytes as usize])));
        lan.run((1_000 / per_second).into());
    }
    lan.run(60_000);

    let delivered = lan.notices.iter().filter(|notice| matches!(notice, (3, Notice::Delivered { .. })));
    assert_eq!(delivered.count(), total as usize);
}
