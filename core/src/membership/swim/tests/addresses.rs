//! Address handling: loopback seeds, NAT, and seed addresses that another process has taken over (rules A2b,
//! A6, B10).

use core::net::SocketAddr;

use crate::api::boot::Phase;
use crate::api::config::Config;
use crate::base::id::MemberState;
use crate::tests::lan::{Lan, addr};

const ANY: &str = "0.0.0.0:7";
const LOOPBACK: &str = "127.0.0.1:7";

fn parse_addr(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

#[track_caller]
fn assert_all_alive(lan: &Lan, keys: core::ops::RangeInclusive<u64>) {
    for (one, other) in keys.clone().flat_map(|one| keys.clone().map(move |other| (one, other))) {
        assert_eq!(lan.member_state(one, other), Some(MemberState::Alive), "{other} at {one}");
    }
}

// Rule A6.
#[test]
fn node_does_not_adopt_loopback_address_from_its_seed_list() {
    for uses_loopback in [vec![1, 2, 3], vec![2]] {
        let mut lan = Lan::with_hosts();
        for key in 1..=3 {
            let list = (1..=3).map(|other| {
                if other == key && uses_loopback.contains(&key) { parse_addr(LOOPBACK) } else { addr(other) }
            });
            lan.spawn(key, parse_addr(ANY), list.collect(), &Config::lan("test"));
        }

        lan.run(60_000);
        assert_all_alive(&lan, 1..=3);
        assert!(lan.nodes.values().all(|node| !node.addr().ip().is_loopback()));
    }
}

// Rule A6.
#[test]
fn learned_loopback_address_is_replaced_by_routable_address() {
    // Member 1 starts the cluster. A process on the same host joins through loopback, and then a remote
    // process joins.
    let mut lan = Lan::with_hosts();
    lan.spawn(1, parse_addr(ANY), vec![], &Config::lan("test"));
    lan.nat.insert(2, parse_addr("127.0.0.1:9"));
    lan.spawn(2, parse_addr("127.0.0.1:9"), vec![addr(1)], &Config::lan("test"));
    lan.run(5_000);

    lan.spawn(3, parse_addr(ANY), vec![addr(1)], &Config::lan("test"));
    lan.run(60_000);
    assert_eq!((lan.nodes[&1].addr(), lan.member_state(3, 1)), (addr(1), Some(MemberState::Alive)));
}

// Rule A3.
#[test]
fn epoch_from_clock_decades_ahead_is_accepted() {
    let mut lan = Lan::with_hosts();
    for key in 1..=2 {
        lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
    }
    lan.spawn_as(3, 3, 2_900_000_000_000_000_000, addr(3), vec![addr(1)], &Config::lan("test"));
    lan.run(60_000);
    assert_all_alive(&lan, 1..=3);
}

// Rule B18.
#[test]
fn member_behind_a_nat_that_rewrites_ports_joins_whichever_join_is_answered_first() {
    for outage_ms in (0..8_000).step_by(500) {
        let mut lan = Lan::with_hosts();
        lan.maps_new_ports = true;
        lan.nat.insert(2, SocketAddr::new(addr(102).ip(), 40_000));
        lan.set_broken_links([(1, 2)]);
        lan.spawn(1, addr(1), vec![addr(1)], &Config::lan("test"));
        lan.spawn(2, parse_addr(ANY), vec![addr(1)], &Config::lan("test"));
        lan.run(outage_ms);

        lan.broken.clear();
        lan.run(30_000);
        assert_eq!(lan.member_state(1, 2), Some(MemberState::Alive), "after an outage of {outage_ms} ms");
    }
}

// Rule B10.
#[test]
#[ignore = "long"]
fn member_behind_nat_learns_of_joins_during_partition() {
    for seed in 0..4 {
        let mut lan = Lan::with_hosts();
        for _ in 0..seed {
            lan.rng.next_u64();
        }
        lan.nat.insert(2, addr(102));
        for key in 1..=3 {
            lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
        }
        lan.run(5_000 + seed);

        lan.set_broken_links((1..=5).filter(|other| *other != 2).map(|other| (2, other)));
        for key in 4..=5 {
            lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
        }
        lan.run(60_000);

        lan.broken.clear();
        lan.run(300_000);
        assert_all_alive(&lan, 1..=5);
    }
}

// Rule A2b.
#[test]
#[ignore = "long"]
fn one_of_two_duplicate_processes_survives_meeting_through_a_seed() {
    for seed in 0..4 {
        // Member 3 is partitioned away. The other members move, and a duplicate claims id 3 with the
        // original's address as a seed.
        let mut lan = Lan::with_hosts();
        for _ in 0..seed {
            lan.rng.next_u64();
        }
        for key in 1..=3 {
            lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
        }
        lan.run(10_000);

        lan.side.insert(3, 1);
        for key in [1, 2] {
            lan.nodes.remove(&key);
            lan.moved.insert(key, addr(key + 10));
        }
        for key in 1..=2 {
            lan.spawn(key, addr(key + 10), vec![addr(11)], &Config::lan("test"));
        }
        lan.run(5_000);

        lan.spawn_as(4, 3, 90, addr(4), vec![addr(11), addr(3)], &Config::lan("test"));
        lan.run(60_000);
        assert_eq!(lan.running(3), [3, 4]);

        lan.side.clear();
        lan.run(300_000);
        assert_eq!(lan.running(3).len(), 1, "seed {seed}: they reach each other");
        assert_eq!(lan.nodes.values().filter(|node| node.phase() == Phase::Running).count(), 3);
    }
}
