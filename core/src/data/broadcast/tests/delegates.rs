//! Delegates that acknowledge repeatedly.

use super::*;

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
