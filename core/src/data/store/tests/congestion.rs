//! Busy maps, and members with thin uplinks (rules D3, D4 and C17).

use super::*;
use crate::api::stats::Stats;

impl Lan {
    /// Writes this many values of 1 kB to a member's map.
    fn fill(&mut self, id: u64, values: usize) {
        for number in 0..values {
            self.write(id, [Write::put(format!("old/{number}"), [0; 1_000])]);
        }
    }

    /// Lets member 1 rewrite one of `keys` values of 1 kB every `period_millis`, for some seconds.
    fn keep_writing(&mut self, keys: u64, period_millis: u64, seconds: u64) {
        for _ in 0..seconds * 1_000 / period_millis {
            let key = self.now.as_nanos() / 1_000_000 / period_millis % keys;
            self.write(1, [Write::put(format!("busy/{key}"), [0; 1_000])]);
            self.run(period_millis);
        }
    }

    /// Returns by how many versions a reader's replica of a map is behind.
    fn versions_behind(&self, reader: u64, owner: u64) -> u64 {
        let number = |id| self.nodes[&id].store().version(NodeId(owner)).map_or(0, |version| version.number);
        number(owner) - number(reader)
    }

    fn sum(&self, counter: fn(&Stats) -> u64) -> u64 {
        self.nodes.values().map(|node| counter(node.stats())).sum()
    }
}

// Rule D3.
#[test]
fn backlog_on_a_thin_uplink_drains_without_pulls() {
    let mut lan = lan(3);
    lan.limit_uplink(1, 80_000);
    lan.fill(1, 100);

    // The two copies of each write take more than half of the link.
    lan.keep_writing(200, 50, 15);
    assert!(lan.versions_behind(2, 1) + lan.versions_behind(3, 1) <= 4);

    // The full link drops datagrams, and several losses in a row can make a reader ask.
    assert!(lan.sum(|stats| stats.maps_served) <= 1);
}

// Rule D4.
#[test]
fn readers_see_a_map_advance_although_its_owner_writes_faster_than_the_link_carries() {
    let mut lan = lan(2);
    lan.limit_uplink(1, 30_000);
    lan.keep_writing(100, 20, 15);
    assert!(lan.versions_behind(2, 1) < 500, "{} of 750 writes", lan.versions_behind(2, 1));
}

// Rules D2 and B9.
#[test]
fn busy_map_causes_few_exchanges_and_no_pulls_after_a_join() {
    let mut lan = lan(2);
    lan.delay = Duration::from_millis(40);
    lan.put(1, "address", "x");
    lan.run(3_000);
    lan.keep_writing(10, 100, 1);
    lan.start(boot(3, 1), &config());
    lan.keep_writing(10, 100, 20);

    let counts = |lan: &Lan| [lan.sum(|stats| stats.reconciliations), lan.sum(|stats| stats.maps_pulled)];
    let [exchanges, pulls] = counts(&lan);
    lan.keep_writing(10, 100, 10);
    assert!(counts(&lan)[0] - exchanges <= 9, "{} exchanges", counts(&lan)[0] - exchanges);
    assert_eq!(counts(&lan)[1], pulls);
}

// Rule C17.
#[test]
fn joiner_leaves_a_slow_source_of_maps() {
    let mut lan = Lan::with(3, &config());
    lan.run(10_000);
    for owner in 1..=3 {
        lan.fill(owner, 100);
    }
    lan.run(3_000);
    lan.limit_uplink(1, 32_000);

    // The joiner reaches only the thin member until that has become its partner.
    lan.set_broken_links([(2, 4), (3, 4)]);
    lan.start(boot(4, 1), &config());
    while lan.nodes[&4].stats().maps_pulled == 0 {
        lan.run(1);
    }
    lan.broken.clear();

    lan.run(2_000);
    assert_eq!([1, 2, 3].map(|owner| lan.versions_behind(4, owner)), [0; 3]);
}
