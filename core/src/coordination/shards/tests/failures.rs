//! Tests with workers that crash or drop their shards.

use std::vec::Vec;

use super::{SET, cluster, set, start};
use crate::api::command::Command;
use crate::base::id::NodeId;
use crate::coordination::shards::{ShardSet, ShardsState};
use crate::tests::lan::{Lan, addr};

const TTL_SECS: u64 = 15;

impl Lan {
    fn owned(&self, id: u64) -> Vec<(u16, u64)> {
        self.nodes[&id].shards(SET).map_or_else(Vec::new, |set| set.owned().collect())
    }

    /// Runs for a second, while the application drops the shards for which `fails(member, shard)` holds.
    /// Returns the number of drops.
    fn fail_for_a_second(&mut self, fails: impl Fn(u64, u16) -> bool) -> usize {
        let mut drops = 0;
        for _ in 0..10 {
            self.run_workers(100);
            for id in 1..=4 {
                for (shard, token) in self.owned(id).into_iter().filter(|(shard, _)| fails(id, *shard)) {
                    self.command(id, Command::ReleaseShard { set: SET.into(), shard, token });
                    drops += 1;
                }
            }
        }
        drops
    }
}

/// Returns the number of seconds until `step` returns true. Each call must simulate one second.
#[track_caller]
fn seconds_until(limit: u64, mut step: impl FnMut() -> bool) -> u64 {
    (1..=limit).find(|_| step()).expect("the condition holds within the limit")
}

/// Crashes member 4, and then crashes each replacement once it has gained a shard.
fn crash_loop(replacements: [u64; 2]) {
    let mut lan = cluster(&set());
    let mut failing = 4;
    for (failures, id) in (1..).zip(replacements) {
        lan.nodes.remove(&failing);
        lan.run_workers(1_000);
        failing = id;
        start(&mut lan, id);
        lan.command(id, Command::OpenShards(set()));

        seconds_until(TTL_SECS * 2, || lan.run_workers(1_000) > 0 && lan.owners().len() == 12);
        assert_eq!(lan.shares(), [(1, 4), (2, 4), (3, 4)]);
        assert_eq!(lan.state(id), Some(ShardsState::BackingOff { failures }));

        let delay = seconds_until(60, || lan.run_workers(1_000) > 0);
        assert!(delay >= 5 << failures && !lan.owned(id).is_empty(), "{delay} s");
    }
}

// Rule H8.
#[test]
#[ignore = "long"]
fn crash_looping_member_regains_shards_with_exponential_backoff() {
    crash_loop([4, 4]);
}

// Rule H8.
#[test]
#[ignore = "long"]
fn crash_loop_is_recognised_even_if_each_replacement_has_a_new_name() {
    crash_loop([6, 7]);
}

// Rule H8.
#[test]
#[ignore = "long"]
fn member_dropping_all_shards_regains_them_with_exponential_backoff() {
    let mut lan = cluster(&set());
    let fails = |id, _| id == 4;
    for failures in 1..=2 {
        seconds_until(TTL_SECS, || {
            lan.fail_for_a_second(fails);
            lan.owners().len() == 12
        });
        assert_eq!(lan.state(4), Some(ShardsState::BackingOff { failures }));

        let delay = seconds_until(60, || lan.fail_for_a_second(fails) > 0);
        assert!(delay.abs_diff(5 << failures) <= 3, "{delay} s after {failures} failures");
    }
}

// Rule H8.
#[test]
#[ignore = "long"]
fn shard_failing_on_all_members_does_not_affect_other_shards() {
    let mut lan = cluster(&set());
    let mut drops = 0;
    for second in 0..60 {
        drops += lan.fail_for_a_second(|_, shard| shard == 0);
        if lan.owners().range(1..).count() < 11 {
            lan.run_workers(50); // a graceful hand-over may be in flight
        }
        assert_eq!(lan.owners().range(1..).count(), 11, "after {second} s");
    }
    assert!((12..30).contains(&drops), "all members try, with a backoff: {drops}");
}

#[test]
fn sole_participant_gets_all_shards_despite_backoff() {
    let mut lan = cluster(&set());
    seconds_until(TTL_SECS, || {
        lan.fail_for_a_second(|id, _| id == 4);
        lan.owners().len() == 12
    });
    for id in 1..=3 {
        lan.command(id, Command::CloseShards(SET.into()));
    }

    lan.run_workers(5_000);
    assert_eq!((lan.shares(), lan.state(4)), (vec![(4, 12)], Some(ShardsState::BackingOff { failures: 1 })));
}

// Rule H7.
#[test]
#[ignore = "long"]
fn flap_damping_does_not_affect_the_shard_assignment() {
    let mut lan = Lan::new(0);
    (1..=5).for_each(|id| start(&mut lan, id));
    lan.run(5_000);

    let is_damped = |lan: &Lan| lan.nodes[&1].probation(NodeId(4)).is_some();
    for _ in 0..lan.nodes[&1].config().membership.probation_returns + 1 {
        let paused = lan.nodes.remove(&4).expect("the node is running");
        seconds_until(60, || {
            lan.run(1_000);
            lan.nodes[&1].subsystems.membership.members.live_boot(NodeId(4)).is_none()
        });
        lan.nodes.insert(4, paused);
        lan.event(4, crate::api::event::Event::Tick);
        lan.run(3_000);
    }

    // A probation ends before a rebalancing would start, so the test uses the first assignment.
    for id in 1..=4 {
        lan.command(id, Command::OpenShards(set()));
    }
    lan.run_workers(5_000);
    assert!(is_damped(&lan));
    assert_eq!(lan.shares(), [(1, 3), (2, 3), (3, 3), (4, 3)]);
}

// Rule H2.
#[test]
fn lost_shards_stay_unowned_while_their_reconnected_owner_stops() {
    let mut lan = cluster(&set());
    lan.side.insert(4, 1);
    seconds_until(TTL_SECS, || {
        lan.run(1_000);
        lan.owned(4).is_empty()
    });

    // The application does not report that the work has stopped. Up to a second of its time has passed.
    lan.notices.clear();
    lan.side.clear();
    lan.command(4, Command::Join { seeds: vec![addr(1)] });
    assert_eq!(lan.run_workers((TTL_SECS / 3 - 1) * 1_000), 0);

    lan.run_workers(5_000);
    assert_eq!(lan.owners().len(), 12);
}

// Rule B29.
#[test]
fn a_member_with_a_bad_link_hands_over_its_shards_unless_it_is_the_last_owner() {
    let mut lan = cluster(&set());
    lan.flag_link(4, true);
    lan.run_workers(3_000);
    assert_eq!((lan.owned(4).len(), lan.owners().len()), (0, 12));

    for id in 1..=3 {
        lan.command(id, Command::OpenShards(ShardSet { weight: 0, ..set() }));
    }
    lan.run_workers(5_000);
    assert_eq!(lan.owned(4).len(), 12);
}
