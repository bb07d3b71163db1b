//! The gossip rounds of the repair.

use super::lan;
use crate::config::BroadcastConfig;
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
