//! Receipts, and the markers of the releases without them (rule C16).

use super::*;
use crate::base::limits::MTU_MIN;
use crate::wire::Capability;

const CURRENT: u64 = 1;
const EARLIER: u64 = 2;

impl Lan {
    /// Starts a process that does not announce receipts, in place of the member's current one.
    fn downgrade(&mut self, id: u64, config: &Config) {
        let node = Node::new(boot(id, 2), config.clone(), self.now).expect("a valid node");
        self.nodes.insert(id, node.without_capabilities_since(Capability::Receipts));
        self.command(id, Command::Join { seeds: vec![addr(CURRENT)] });
        self.run(5_000);
    }
}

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
fn member_without_receipts_gets_a_flood_despite_loss_and_the_minimum_mtu() {
    for (mtu, loss) in [(1_400, 10), (MTU_MIN, 0), (MTU_MIN, 10)] {
        let config = Config { mtu, ..Config::lan("test") };
        let mut lan = Lan::with(2, &config);
        lan.run(2_000);
        lan.send_text(CURRENT, &"x".repeat(20_000));
        lan.run(3_000);
        assert!(lan.kinds.remove(&Kind::Marker).is_some());

        lan.downgrade(EARLIER, &config);
        lan.notices.clear();
        lan.loss = loss;
        for _ in 0..10 {
            lan.send_text(CURRENT, &"x".repeat(20_000));
        }

        lan.run(10_000);
        assert_eq!(
            lan.delivered(EARLIER).iter().filter(|text| text.len() == 20_000).count(),
            10,
            "{mtu}, {loss} %"
        );
        assert!(!lan.kinds.contains_key(&Kind::Marker));
    }
}
