//! The gossip rounds of the repair.

use super::lan;
use crate::api::config::{BroadcastConfig, FirstPhase, Repair};
use crate::wire::Kind;

#[test]
fn jitter_does_not_change_the_number_of_digests_sent() {
    let mut lan = lan(2, BroadcastConfig::bimodal());
    for _ in 0..5 {
        lan.run(3_000);
        lan.kinds.clear();

        lan.send_text(1, "news");
        lan.run(1_500);
        assert_eq!(lan.kinds[&Kind::States], 2 * 10);
    }
}

// Rule C3.
#[test]
fn origin_that_never_pauses_is_noticed_without_a_first_phase() {
    let settings =
        BroadcastConfig { first: FirstPhase::None, repair: Repair::None, ..BroadcastConfig::relay() };
    let period = u64::try_from(settings.quiet_after.as_millis()).expect("the period is short") / 2;
    let mut lan = lan(3, settings);

    for _ in 0..20 {
        lan.send_text(1, "payload");
        lan.run(period);
    }
    assert!((2..=3).all(|id| !lan.delivered(id).is_empty()));
}
