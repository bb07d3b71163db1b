//! Shard sets among a few nodes on a network without loss.

mod failures;

use core::time::Duration;
use std::collections::BTreeMap;
use std::vec::Vec;

use super::{ShardChange, ShardSet, ShardsState};
use crate::lan::{Lan, addr, boot};
use crate::quorum::Voters;
use crate::{Command, Config, ElectionMode, Field, Node, NodeId, Notice, Rejected, Write};

const SET: &str = "orders";

fn start(lan: &mut Lan, id: u64) {
    let mut config = Config::lan("test");
    config.election.mode = ElectionMode::Lease;
    let epoch = lan.now.as_nanos();
    lan.nodes.insert(id, Node::new(boot(id, epoch), config, lan.now).expect("a valid node"));
    if epoch == 0 {
        lan.command(id, Command::NewCluster);
    }
    lan.command(
        id,
        Command::NameVoters(Voters::with_ids((1..=3).map(|id| (NodeId(id), format!("node-{id}"))))),
    );
    lan.command(id, Command::Join { seeds: vec![addr(1)] });
}

/// Five members, of which the first four share twelve shards. Member 3 leads.
fn cluster(set: &ShardSet) -> Lan {
    let mut lan = Lan::new(0);
    (1..=5).for_each(|id| start(&mut lan, id));
    (1..=4).for_each(|id| lan.command(id, Command::OpenShards(set.clone())));
    lan.work(5_000);
    assert_eq!(lan.shares(), [(1, 3), (2, 3), (3, 3), (4, 3)]);
    lan
}

fn set() -> ShardSet {
    ShardSet::new(SET, 12).min_members(4)
}

impl Lan {
    /// Runs with applications that release immediately. Returns the number of shards that were gained.
    fn work(&mut self, millis: u64) -> usize {
        let mut gained = 0;
        for _ in 0..millis / 10 {
            self.run(10);
            for (id, notice) in core::mem::take(&mut self.notices) {
                let Notice::Shard { set, shard, change } = notice else { continue };
                match change {
                    ShardChange::Gained { .. } => gained += 1,
                    ShardChange::Release { token } | ShardChange::Lost { token } => {
                        self.command(id, Command::ReleaseShard { set: set.into(), shard, token });
                    }
                }
            }
            self.owners();
        }
        gained
    }

    /// The member that has a valid token for each shard (rule H1).
    fn owners(&self) -> BTreeMap<u16, u64> {
        let mut owners = BTreeMap::new();
        for (id, set) in self.nodes.iter().filter_map(|(id, node)| Some((*id, node.shards(SET)?))) {
            for (shard, _) in set.owned().filter(|(shard, _)| set.final_token(*shard, self.now).is_some()) {
                assert_eq!(owners.insert(shard, id), None, "shard {shard} has two owners");
            }
        }
        owners
    }

    fn shares(&self) -> Vec<(u64, usize)> {
        let mut shares = BTreeMap::new();
        self.owners().into_values().for_each(|id| *shares.entry(id).or_default() += 1);
        shares.into_iter().collect()
    }

    fn state(&self, id: u64) -> Option<ShardsState> {
        self.nodes[&id].shards(SET).map(|set| set.state())
    }
}

#[test]
fn a_new_member_takes_the_minimum_after_its_delay_and_all_routes_follow() {
    let mut lan = cluster(&set());
    lan.command(5, Command::OpenShards(set().weight(2)));
    assert_eq!(lan.work(9_000), 0);
    assert_eq!(lan.work(2_000), 4);
    assert_eq!(lan.shares(), [(1, 2), (2, 2), (3, 2), (4, 2), (5, 4)]);
    for (shard, owner) in lan.owners() {
        let route = |node: &Node| node.shards(SET)?.owner_of(shard);
        assert!(lan.nodes.values().all(|node| route(node) == Some(NodeId(owner))));
    }
    assert!(lan.nodes.values().all(|node| node.locks().own().next().is_none()), "the locks are internal");
}

#[test]
fn only_the_write_of_a_shard_record_causes_a_review() {
    let mut lan = cluster(&set());
    let last_review = |lan: &Lan| lan.nodes[&1].machines.siblings.get().shards.sets[SET].last_review;
    lan.run(2_000);
    let before = last_review(&lan);

    for id in [1, 2] {
        lan.command(id, Command::Write(vec![Write::put("load", "high")]));
    }
    lan.run(200);
    assert_eq!(last_review(&lan), before);

    lan.command(2, Command::OpenShards(set().weight(2)));
    lan.run(200);
    assert!(last_review(&lan) > before);
}

// Rule H5.
#[test]
fn a_closed_set_is_drained_first_and_its_record_is_deleted() {
    let mut lan = cluster(&set());
    lan.command(3, Command::CloseShards(SET.into()));
    assert_eq!(lan.work(500), 3);
    assert_eq!((lan.shares(), lan.state(3)), (vec![(1, 4), (2, 4), (4, 4)], None));
    assert_eq!(lan.nodes[&5].shard_participants(SET).len(), 3);
    assert_eq!(lan.nodes[&5].shard_set_names(), [SET]);
}

#[test]
fn the_shards_of_a_crashed_member_move_when_their_ttl_has_passed() {
    let mut lan = cluster(&set().ttl(Duration::from_secs(6)));
    lan.nodes.remove(&4);
    assert_eq!(lan.work(6_900), 0);
    assert_eq!(lan.work(2_000), 3);
}

// Rule H2.
#[test]
fn an_owner_that_never_releases_loses_the_token_and_keeps_the_lock_while_it_stops() {
    let mut lan = cluster(&set().release_within(Duration::from_secs(1)));
    lan.command(4, Command::OpenShards(set().weight(0).release_within(Duration::from_secs(1))));
    lan.run(500);
    let (view, now) = (lan.nodes[&4].shards(SET).expect("it is open"), lan.now);
    assert!(
        view.owned()
            .all(|(shard, token)| (view.token(shard, now), view.final_token(shard, now))
                == (None, Some(token)))
    );
    assert_eq!(lan.state(4), Some(ShardsState::Draining));
    lan.run(5_400);
    assert_eq!(lan.owners().len(), 9);
    lan.run(1_500);
    assert_eq!((lan.owners().len(), lan.state(4)), (12, Some(ShardsState::Drained)));
}

// Rules H3 and H4.
#[test]
fn a_member_that_cannot_reach_the_leader_gets_no_shard_and_leaves_none_unowned() {
    let mut lan = cluster(&set());
    lan.broken.push((4, 3));
    lan.lost.push(crate::wire::Kind::Forward);
    lan.work(45_000);
    assert_eq!(lan.owners().len(), 12);
    assert_eq!((lan.work(20_000), lan.shares().len()), (0, 3));
}

// Rule H6.
#[test]
fn a_member_with_another_count_takes_nothing() {
    let mut lan = cluster(&set());
    lan.command(5, Command::OpenShards(ShardSet::new(SET, 24)));
    assert_eq!(lan.work(15_000), 0);
    assert_eq!(lan.state(5), Some(ShardsState::OtherCount { count: 12, member: NodeId(1) }));
}

// Rule H6.
#[test]
fn a_router_with_another_count_reports_it_and_can_still_drain() {
    let mut lan = cluster(&set());
    let router = ShardSet::new(SET, 24).weight(0);
    lan.command(5, Command::OpenShards(router.clone()));
    lan.work(100);
    assert_eq!(lan.state(5), Some(ShardsState::OtherCount { count: 12, member: NodeId(1) }));
    assert!(lan.nodes[&5].shards(SET).is_some_and(super::View::is_drained));

    lan.command(5, Command::OpenShards(router));
    lan.work(100);
    assert_eq!(lan.state(5), Some(ShardsState::Drained));
}

// Rule H7.
#[test]
#[ignore = "long"]
fn small_sets_spread_over_members_that_start_a_minute_apart() {
    let mut lan = Lan::new(0);
    (1..=3).for_each(|id| start(&mut lan, id));
    for (id, millis) in [(1, 60_000), (2, 60_000), (3, 12_000)] {
        for number in 0..12 {
            lan.command(id, Command::OpenShards(ShardSet::new(format!("job-{number}"), 1)));
        }
        lan.work(millis);
    }

    let shares = [1, 2, 3].map(|id| lan.nodes[&id].open_shards().flat_map(super::View::owned).count());
    assert!(shares.iter().sum::<usize>() == 12 && shares.iter().all(|it| (1..=8).contains(it)), "{shares:?}");
}

#[test]
fn a_shard_that_is_released_unasked_returns_with_a_greater_token_after_a_backoff() {
    let mut lan = cluster(&set());
    let first = |lan: &Lan| lan.nodes[&1].shards(SET)?.owned().next();
    let (shard, token) = first(&lan).expect("it owns three");
    lan.command(1, Command::ReleaseShard { set: SET.into(), shard, token: token + 1 });
    assert_eq!(first(&lan), Some((shard, token)), "another token has no effect");
    lan.command(1, Command::ReleaseShard { set: SET.into(), shard, token });
    assert_eq!((lan.work(900), lan.work(1_000)), (0, 1));
    assert!(first(&lan).is_some_and(|again| again.0 == shard && again.1 > token));
}

#[test]
fn a_leave_drains_the_shards_and_refuses_new_weights() {
    let mut lan = cluster(&set());
    lan.command(4, Command::Leave { within: Duration::from_secs(5) });
    assert_eq!(lan.owners().len(), 12, "the tokens last until the hand-over");
    assert_eq!(lan.refused(4, Command::OpenShards(set())), Rejected::Leaving);
    assert_eq!((lan.work(1_000), lan.state(4)), (3, None));
}

// Rule B28.
#[test]
fn a_leave_meets_its_deadline_if_no_shard_is_released() {
    let mut lan = cluster(&set());
    lan.command(4, Command::Leave { within: Duration::from_secs(60) });
    lan.command(4, Command::Leave { within: Duration::from_secs(2) });

    lan.run(1_400);
    lan.command(4, Command::Leave { within: Duration::from_secs(60) });
    assert_eq!(lan.shares().len(), 4);
    lan.run(200);
    assert_eq!(lan.shares().len(), 3);
    lan.run(400);
    assert_eq!(lan.nodes[&4].phase(), crate::Phase::Left);
}

// Rule B28.
#[test]
fn a_permanent_leave_removes_the_vote_and_drains() {
    let mut lan = cluster(&set());
    lan.command(2, Command::LeavePermanently { within: Duration::from_secs(60) });
    assert_eq!(lan.work(15_000), 3);
    assert_eq!(lan.nodes[&2].phase(), crate::Phase::Left);
    assert!(!lan.nodes[&2].quorum().votes(NodeId(2)));
}

#[test]
fn shard_sets_above_their_limits_are_refused() {
    let mut lan = Lan::new(1);
    let open = |name: &str, count| Command::OpenShards(ShardSet::new(name, count));
    let too_many = |what, len, max| Rejected::TooMany { what, len, max };
    assert_eq!(lan.refused(1, open("a", 0)), Rejected::NoShards);
    assert_eq!(lan.refused(1, open("a", 4_097)), too_many(Field::Shards, 4_097, 4_096));
    assert!(matches!(lan.refused(1, open("", 1)), Rejected::Oversized { len: 0, .. }));
    lan.command(1, open("a", 4_096));
    assert_eq!(lan.refused(1, open("a", 8)), Rejected::ShardsOpen { name: "a".into(), count: 4_096 });
    (0..14).for_each(|number| lan.command(1, open(&format!("set-{number}"), 1)));
    assert_eq!(lan.refused(1, open("b", 4_096)), too_many(Field::Shards, 8_206, 8_192));
    lan.command(1, open("b", 1));
    assert_eq!(lan.refused(1, open("c", 1)), too_many(Field::ShardSets, 17, 16));
    lan.run(100);
    assert_eq!(lan.nodes[&1].shards("a").map(|set| set.state()), Some(ShardsState::NoLeader));
}

#[test]
fn the_names_of_an_open_set_are_reserved() {
    let mut lan = cluster(&set());
    let (lock, key) = ("bruit.orders/3", "bruit.shards/orders");
    for command in [Command::Lock(lock.into()), Command::Unlock(lock.into())] {
        assert_eq!(lan.refused(1, command), Rejected::ReservedName(lock.into()));
    }
    assert_eq!(lan.refused(1, Command::Write(vec![Write::delete(key)])), Rejected::ReservedName(key.into()));
    lan.command(5, Command::Lock(lock.into()));
    assert_eq!(lan.refused(5, Command::OpenShards(set())), Rejected::ReservedName(lock.into()));
}

// Rule D9.
#[test]
fn a_wall_clock_jump_of_a_year_affects_no_lease_ttl_or_epoch() {
    let mut lan = cluster(&set());
    lan.command(1, Command::Kv(vec![Write::put("k", "v").ttl(Duration::from_secs(10))]));
    let state = |lan: &Lan| -> Vec<(_, Vec<_>)> {
        let tokens = |node: &Node| node.open_shards().flat_map(super::View::owned).collect();
        lan.nodes.values().map(|node| (node.incarnation(), tokens(node))).collect()
    };
    let before = state(&lan);

    for (days, has_key) in [(365, true), (0, false)] {
        let nanos = (lan.now + Duration::from_secs(days * 24 * 3_600)).as_nanos();
        (1..=5).for_each(|id| lan.command(id, Command::SetWallClock { nanos }));
        lan.work(6_000);
        assert_eq!(state(&lan), before);
        assert!(lan.nodes.values().all(|node| node.kv().entry("k").is_some() == has_key));
    }
}
