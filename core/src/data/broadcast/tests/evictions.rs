//! The repair of a member whose oldest missing messages have left all caches.

use std::format;

use super::lan;
use crate::config::BroadcastConfig;
use crate::lan::{Lan, addr};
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
