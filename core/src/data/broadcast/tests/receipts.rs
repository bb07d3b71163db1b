//! Markers and their receipts (rule C16).

use super::*;
use crate::base::limits::MTU_MIN;

#[test]
fn lost_fragment_is_repeated_without_an_offer() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.send_text(1, &"x".repeat(8_000));
    let fragment = lan.in_flight.iter().find(|(_, (_, _, bytes))| bytes.len() > 1_000).map(|(key, _)| *key);
    lan.in_flight.remove(&fragment.expect("the fragments are in flight"));

    lan.run(100);
    assert_eq!((lan.delivered(2).len(), lan.kinds[&Kind::Publish]), (1, 8 + 1));
}

#[test]
fn flood_arrives_despite_loss_and_the_minimum_mtu() {
    for (mtu, loss) in [(1_400, 10), (MTU_MIN, 0), (MTU_MIN, 10)] {
        let mut lan = Lan::with(2, &Config { mtu, ..Config::lan("test") });
        lan.run(2_000);
        lan.loss = loss;
        for _ in 0..10 {
            lan.send_text(1, &"x".repeat(20_000));
        }

        lan.run(10_000);
        assert_eq!(lan.delivered(2).len(), 10, "{mtu}, {loss} %");
        assert!(lan.kinds.contains_key(&Kind::Marker));
    }
}
