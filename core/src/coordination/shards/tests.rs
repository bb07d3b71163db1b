//! Shard set tests with a few nodes on a lossless network.

mod failures;

use core::time::Duration;
use std::vec::Vec;

use super::{ShardChange, ShardSet, ShardsState};
use crate::api::command::{Command, Write};
use crate::api::config::{Config, ElectionMode};
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::membership::quorum::Voters;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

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

/// Returns five members, of which the first four share twelve shards. Member 3 leads.
fn cluster(set: &ShardSet) -> Lan {
    let mut lan = Lan::new(0);
    for id in 1..=5 {
        start(&mut lan, id);
    }
    for id in 1..=4 {
        lan.command(id, Command::OpenShards(set.clone()));
    }
    lan.run_workers(5_000);
    assert_eq!(lan.shares(), [(1, 3), (2, 3), (3, 3), (4, 3)]);
    lan
}

fn set() -> ShardSet {
    ShardSet::new(SET, 12).min_members(4)
}

impl Lan {
    /// Runs the cluster with applications that release shards immediately. Returns the number of shards
    /// gained.
    fn run_workers(&mut self, millis: u64) -> usize {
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

            // Asserts that no shard has two owners.
            self.owners();
        }
        gained
    }

    /// Returns the owner of each shard, and asserts that no shard has two valid tokens (rule H1).
    fn owners(&self) -> SortedMap<u16, u64> {
        let mut owners = SortedMap::new();
        for (id, set) in self.nodes.iter().filter_map(|(id, node)| Some((*id, node.shards(SET)?))) {
            for (shard, _) in set.owned().filter(|(shard, _)| set.final_token(*shard, self.now).is_some()) {
                assert_eq!(owners.insert(shard, id), None, "shard {shard} has two owners");
            }
        }
        owners
    }

    fn shares(&self) -> Vec<(u64, usize)> {
        let mut shares = SortedMap::new();
        for id in self.owners().into_values() {
            *shares.entry(id).or_default() += 1;
        }
        shares.into_iter().collect()
    }

    fn state(&self, id: u64) -> Option<ShardsState> {
        self.nodes[&id].shards(SET).map(|set| set.state())
    }
}

#[test]
fn new_member_gets_its_share_after_the_rebalance_delay() {
    let mut lan = cluster(&set());
    lan.command(5, Command::OpenShards(set().weight(2)));
    assert_eq!(lan.run_workers(9_000), 0);
    assert_eq!(lan.run_workers(2_000), 4);
    assert_eq!(lan.shares(), [(1, 2), (2, 2), (3, 2), (4, 2), (5, 4)]);

    for (shard, owner) in lan.owners() {
        let route = |node: &Node| node.shards(SET)?.owner_of(shard);
        assert!(lan.nodes.values().all(|node| route(node) == Some(NodeId(owner))));
    }
    assert!(lan.nodes.values().all(|node| node.locks().own().next().is_none()), "the locks are internal");
}

#[test]
fn unrelated_map_writes_do_not_cause_the_assignment_to_be_recomputed() {
    let mut lan = cluster(&set());
    let last_review = |lan: &Lan| lan.nodes[&1].subsystems.upper.get().shards.sets[SET].last_review;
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
fn shard_set_is_drained_before_it_is_closed() {
    let mut lan = cluster(&set());
    lan.command(3, Command::CloseShards(SET.into()));
    assert_eq!(lan.run_workers(500), 3);
    assert_eq!((lan.shares(), lan.state(3)), (vec![(1, 4), (2, 4), (4, 4)], None));
    assert_eq!(lan.nodes[&5].shard_participants(SET).len(), 3);
    assert_eq!(lan.nodes[&5].shard_set_names(), [SET]);
}

#[test]
fn shards_of_crashed_member_move_when_their_ttl_has_passed() {
    let mut lan = cluster(&set().ttl(Duration::from_secs(6)));
    lan.nodes.remove(&4);
    assert_eq!(lan.run_workers(6_900), 0);
    assert_eq!(lan.run_workers(2_000), 3);
}

// Rule H2.
#[test]
fn shard_that_is_not_released_in_time_stays_locked_for_the_grace_period() {
    let mut lan = cluster(&set().release_within(Duration::from_secs(1)));
    lan.command(4, Command::OpenShards(set().weight(0).release_within(Duration::from_secs(1))));
    lan.run(500);

    let view = lan.nodes[&4].shards(SET).expect("the set is open");
    let now = lan.now;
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

// Rule H2.
#[test]
fn abandoned_shard_loses_its_token_at_once_and_moves_after_the_time_to_stop() {
    let mut lan = cluster(&set());
    let view = lan.nodes[&4].shards(SET).expect("the set is open");
    let (shard, token) = view.owned().next().expect("the member has shards");
    let abandon = |token| Command::AbandonShard { set: SET.into(), shard, token };

    lan.command(4, abandon(token - 1));
    assert_eq!(lan.owners().get(&shard), Some(&4), "another token has no effect");

    // The application does not report that the work has stopped.
    lan.command(4, abandon(token));
    lan.notices.clear();
    lan.command(4, Command::OpenShards(set().weight(0)));
    lan.run_workers(4_900);
    assert_eq!((lan.owners().len(), lan.owners().get(&shard)), (11, None));
    lan.run_workers(2_000);
    assert_eq!(lan.owners().len(), 12);
}

// Rules H3 and H4.
#[test]
fn shards_move_away_from_member_that_cannot_reach_leader() {
    let mut lan = cluster(&set());
    lan.broken.push((4, 3));
    lan.dropped_kinds.push(Kind::Forward);
    lan.run_workers(45_000);
    assert_eq!(lan.owners().len(), 12);
    assert_eq!((lan.run_workers(20_000), lan.shares().len()), (0, 3));
}

// Rule H6.
#[test]
fn member_with_different_shard_count_gets_no_shards() {
    let mut lan = cluster(&set());
    lan.command(5, Command::OpenShards(ShardSet::new(SET, 24)));
    assert_eq!(lan.run_workers(15_000), 0);
    assert_eq!(lan.state(5), Some(ShardsState::OtherCount { count: 12, member: NodeId(1) }));
}

// Rule H6.
#[test]
fn member_with_zero_weight_reports_a_shard_count_mismatch() {
    let mut lan = cluster(&set());
    let router = ShardSet::new(SET, 24).weight(0);
    lan.command(5, Command::OpenShards(router.clone()));
    lan.run_workers(100);
    assert_eq!(lan.state(5), Some(ShardsState::OtherCount { count: 12, member: NodeId(1) }));
    assert!(lan.nodes[&5].shards(SET).is_some_and(super::View::is_drained));

    lan.command(5, Command::OpenShards(router));
    lan.run_workers(100);
    assert_eq!(lan.state(5), Some(ShardsState::Drained));
}

// Rule H7.
#[test]
#[ignore = "long"]
fn small_shard_sets_are_balanced_despite_staggered_member_starts() {
    let mut lan = Lan::new(0);
    for id in 1..=3 {
        start(&mut lan, id);
    }
    for (id, millis) in [(1, 60_000), (2, 60_000), (3, 12_000)] {
        for number in 0..12 {
            lan.command(id, Command::OpenShards(ShardSet::new(format!("job-{number}"), 1)));
        }
        lan.run_workers(millis);
    }

    let shares = [1, 2, 3].map(|id| lan.nodes[&id].open_shards().flat_map(super::View::owned).count());
    assert!(
        shares.iter().sum::<usize>() == 12 && shares.iter().all(|share| (1..=8).contains(share)),
        "{shares:?}"
    );
}

#[test]
fn dropped_shard_is_regained_with_higher_token_after_backoff() {
    let mut lan = cluster(&set());
    let first = |lan: &Lan| lan.nodes[&1].shards(SET)?.owned().next();
    let (shard, token) = first(&lan).expect("member 1 owns three shards");
    lan.command(1, Command::ReleaseShard { set: SET.into(), shard, token: token + 1 });
    assert_eq!(first(&lan), Some((shard, token)), "another token has no effect");

    lan.command(1, Command::ReleaseShard { set: SET.into(), shard, token });
    assert_eq!((lan.run_workers(900), lan.run_workers(1_000)), (0, 1));
    assert!(first(&lan).is_some_and(|regained| regained.0 == shard && regained.1 > token));
}

#[test]
fn leaving_member_hands_over_all_its_shards() {
    let mut lan = cluster(&set());
    lan.command(4, Command::Leave { within: Duration::from_secs(5) });
    assert_eq!(lan.owners().len(), 12, "the tokens last until the hand-over");
    assert_eq!(lan.refused(4, Command::OpenShards(set())), Rejected::Leaving);
    assert_eq!((lan.run_workers(1_000), lan.state(4)), (3, None));
}

// Rule B28.
#[test]
fn leave_asks_for_the_release_of_a_shard_without_a_successor_before_the_shard_is_lost() {
    let mut lan = cluster(&set());
    lan.nodes.retain(|id, _| *id == 4);
    lan.command(4, Command::Leave { within: Duration::from_secs(2) });

    lan.run(1_100);
    let is_release =
        |notice: &Notice<'_>| matches!(notice, Notice::Shard { change: ShardChange::Release { .. }, .. });
    assert_eq!(lan.notices.iter().filter(|(_, notice)| is_release(notice)).count(), 3);
    assert_eq!(lan.shares(), [(4, 3)], "the tokens are still valid for the last writes");
}

// Rule B28.
#[test]
fn leave_meets_its_deadline_if_no_shard_is_released() {
    let mut lan = cluster(&set());
    lan.command(4, Command::Leave { within: Duration::from_secs(60) });
    lan.command(4, Command::Leave { within: Duration::from_secs(2) });

    lan.run(1_400);
    lan.command(4, Command::Leave { within: Duration::from_secs(60) });
    assert_eq!(lan.shares().len(), 4);
    lan.run(200);
    assert_eq!(lan.shares().len(), 3);
    lan.run(400);
    assert_eq!(lan.nodes[&4].phase(), crate::api::boot::Phase::Left);
}

// Rule B28.
#[test]
fn member_that_leaves_permanently_gives_up_its_vote_and_shards() {
    let mut lan = cluster(&set());
    lan.command(2, Command::LeavePermanently { within: Duration::from_secs(60) });
    assert_eq!(lan.run_workers(15_000), 3);
    assert_eq!(lan.nodes[&2].phase(), crate::api::boot::Phase::Left);
    assert!(!lan.nodes[&2].quorum().votes(NodeId(2)));
}

#[test]
fn shard_sets_above_their_limits_are_refused() {
    let mut lan = Lan::new(1);
    let open = |name: &str, count| Command::OpenShards(ShardSet::new(name, count));
    let too_many = |what, len, max| Rejected::TooMany { what, len, max };
    assert_eq!(lan.refused(1, open("a", 0)), Rejected::NoShards);
    assert_eq!(lan.refused(1, open("a", 4_097)), too_many(Field::Shards, 4_097, 4_096));
    core::assert_matches!(lan.refused(1, open("", 1)), Rejected::Oversized { len: 0, .. });

    lan.command(1, open("a", 4_096));
    assert_eq!(lan.refused(1, open("a", 8)), Rejected::ShardsOpen { name: "a".into(), count: 4_096 });

    for number in 0..14 {
        lan.command(1, open(&format!("set-{number}"), 1));
    }
    assert_eq!(lan.refused(1, open("b", 4_096)), too_many(Field::Shards, 8_206, 8_192));
    lan.command(1, open("b", 1));
    assert_eq!(lan.refused(1, open("c", 1)), too_many(Field::ShardSets, 17, 16));

    lan.run(100);
    assert_eq!(lan.nodes[&1].shards("a").map(|set| set.state()), Some(ShardsState::NoLeader));
}

#[test]
fn application_cannot_use_the_names_reserved_by_an_open_shard_set() {
    let mut lan = cluster(&set());
    let lock = "bruit.orders/3";
    let key = "bruit.shards/orders";
    for command in [Command::Lock(lock.into()), Command::Unlock(lock.into())] {
        assert_eq!(lan.refused(1, command), Rejected::ReservedName(lock.into()));
    }
    assert_eq!(lan.refused(1, Command::Write(vec![Write::delete(key)])), Rejected::ReservedName(key.into()));

    lan.command(5, Command::Lock(lock.into()));
    assert_eq!(lan.refused(5, Command::OpenShards(set())), Rejected::ReservedName(lock.into()));
}

// Rule D9.
#[test]
fn wall_clock_jump_does_not_affect_leases_ttls_or_epochs() {
    let mut lan = cluster(&set());
    lan.command(1, Command::Kv(vec![Write::put("k", "v").ttl(Duration::from_secs(10))]));
    let state = |lan: &Lan| -> Vec<(_, Vec<_>)> {
        let tokens = |node: &Node| node.open_shards().flat_map(super::View::owned).collect();
        lan.nodes.values().map(|node| (node.incarnation(), tokens(node))).collect()
    };
    let before = state(&lan);

    for (days, has_key) in [(365, true), (0, false)] {
        let nanos = (lan.now + Duration::from_secs(days * 24 * 3_600)).as_nanos();
        for id in 1..=5 {
            lan.command(id, Command::SetWallClock { nanos });
        }
        lan.run_workers(6_000);
        assert_eq!(state(&lan), before);
        assert!(lan.nodes.values().all(|node| node.kv().entry("k").is_some() == has_key));
    }
}

#[test]
fn idle_member_renews_lock_and_shards_in_one_datagram() {
    let mut lan = Lan::new(0);
    for id in 1..=4 {
        start(&mut lan, id);
    }
    lan.run(5_000);
    lan.command(4, Command::Lock("x".into()));

    let idle_traffic = |lan: &mut Lan| {
        lan.run(20_000);
        lan.kinds.clear();
        lan.run(60_000);
        lan.kinds[&Kind::Lock]
    };
    let lock_alone = idle_traffic(&mut lan.clone());

    lan.command(4, Command::OpenShards(ShardSet::new(SET, 3)));
    let with_shards = idle_traffic(&mut lan);

    assert_eq!(lan.shares(), [(4, 3)]);
    assert!(lan.nodes[&4].locks().token("x", lan.now).is_some());
    assert!(with_shards <= lock_alone, "{with_shards} with shards, {lock_alone} without");
}

#[test]
fn shard_set_starts_although_a_member_map_stays_missing() {
    let mut config = Config::lan("test");
    config.election.mode = ElectionMode::Lease;
    config.election.lease = Duration::from_secs(1);
    config.election.patience = Duration::from_millis(100);
    config.membership.probe_timeout = Duration::from_millis(100);
    let mut lan = Lan::with(2, &config);
    lan.command(1, Command::NameVoters(Voters::with_ids([(NodeId(1), std::string::String::from("node-1"))])));
    lan.run(10_000);

    let is_missing_maps = |lan: &Lan| {
        let node = lan.nodes[&2].subsystems();
        node.upper.get().store.is_missing_maps(node.membership.peers())
    };
    lan.dropped_kinds = vec![Kind::Publish];
    lan.command(1, Command::Write(vec![Write::put("key", "value")]));
    lan.run(10_000);
    assert!(is_missing_maps(&lan));

    lan.command(2, Command::OpenShards(set()));
    lan.run(5 * config.election.lease.as_secs() * 1_000);
    assert!(is_missing_maps(&lan));
    assert!(!matches!(lan.state(2), None | Some(ShardsState::Starting | ShardsState::NoLeader)));
}

#[test]
fn member_that_crashed_long_ago_does_not_become_an_owner_again() {
    let mut lan = cluster(&set());
    lan.nodes.remove(&4);
    lan.run(60_000);
    assert_eq!(lan.shares(), [(1, 4), (2, 4), (3, 4)]);

    for id in 1..=3 {
        lan.command(id, Command::OpenShards(set().weight(0)));
    }
    lan.run_workers(1_000);
    let shards = lan.nodes[&1].shards(SET).expect("the set is open");
    assert_eq!((0..12).find_map(|shard| shards.owner_of(shard)), None);
}
