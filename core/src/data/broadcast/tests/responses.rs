//! Repair responses with fragmented messages (rules C7, C8 and C16).

use super::*;

/// Lets member 2 miss 100 messages of two fragments, and runs until the first response begins.
fn lan_at_first_response() -> Lan {
    // A relay would still owe these messages, and deliver them itself.
    let mut lan = Lan::with(2, &config(BroadcastConfig::pull()));
    lan.run(5_000);

    lan.dropped_kinds.extend([Kind::Publish, Kind::Request]);
    for number in 0..100 {
        lan.send_text(1, &format!("{number:2000}"));
    }
    lan.run(15_000);
    lan.dropped_kinds.clear();

    let deadline = lan.now + Duration::from_secs(60);
    while lan.nodes[&1].stats().broadcasts_served == 0 {
        assert!(lan.now < deadline, "a repair begins");
        lan.run(1);
    }
    lan
}

// Rule C8.
#[test]
fn response_is_limited_by_bytes_and_not_by_twelve_messages() {
    assert!(lan_at_first_response().nodes[&1].stats().broadcasts_served >= 24);
}

// Rule C16.
#[test]
fn lost_fragment_of_a_response_is_repeated_without_a_request() {
    let mut lan = lan_at_first_response();
    lan.dropped_kinds.push(Kind::Request);

    // The response begins with the oldest message.
    let is_fragment = |bytes: &[u8]| bytes.len() > 1_000;
    while !lan.in_flight.values().any(|(_, _, bytes)| is_fragment(bytes)) {
        lan.run(1);
    }
    let first = lan.in_flight.iter().find(|(_, (_, _, bytes))| is_fragment(bytes)).map(|(key, _)| *key);
    lan.in_flight.remove(&first.expect("a fragment is in flight"));

    lan.run(2_000);
    assert!(lan.delivered(2).iter().any(|text| text.trim() == "0"));
}
