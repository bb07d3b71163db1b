//! Election tests with a few nodes on a lossless network.

mod lost_voters;
#[cfg(any(clippy, not(debug_assertions)))]
mod model;
mod procedures;
mod recovery_model;
mod slow;
#[cfg(any(clippy, not(debug_assertions)))]
mod summary_model;
#[cfg(any(clippy, not(debug_assertions)))]
mod timing_model;

use std::vec::Vec;

use super::Leadership;
use super::acceptor::Owner;
use super::proposer::Stage;
use crate::api::command::{Command, Write};
use crate::api::config::{Config, ElectionMode};
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::tests::lan::{Lan, boot, with_ctx};
use crate::transport::context::Ctx;
use crate::wire::Kind;

fn config(mode: ElectionMode) -> Config {
    let mut config = Config::lan("test");
    config.election.mode = mode;
    config
}

fn voters(ids: impl IntoIterator<Item = u64>) -> RosterChange {
    let seat = |id: u64| (NodeId(id), Seat::voter(std::format!("node-{id}")));
    RosterChange::Replace(Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() })
}

/// Returns a cluster that has elected a leader in bully mode.
fn bully_cluster(n: u64) -> Lan {
    let mut lan = Lan::with(n, &config(ElectionMode::Bully));
    lan.run(5_000);
    lan
}

/// Returns a cluster of `n` voters that has had time to grant a lease.
fn lease_cluster(n: u64, config: &Config) -> Lan {
    let mut lan = Lan::with(n, config);
    lan.run(4_000);
    lan.command(1, Command::ChangeRoster(voters(1..=n)));
    lan.run(8_000);
    lan
}

impl Lan {
    /// Returns the id and the token of each node that leads.
    fn leaders(&self) -> Vec<(u64, u64)> {
        let token = |(id, node): (&u64, &crate::node::Node)| Some((*id, node.election().token(self.now)?));
        self.nodes.iter().filter_map(token).collect()
    }

    /// Asserts that all nodes agree on one leader, and returns its id and token.
    #[track_caller]
    fn leader(&self) -> (u64, u64) {
        let [(leader, token)] = self.leaders()[..] else { panic!("{:?}", self.leaders()) };
        for (id, node) in self.nodes.iter().filter(|(id, _)| **id != leader) {
            let leadership = node.election().leadership();
            let follows = matches!(leadership, Leadership::Following { leader: id, token: leader_token, .. }
                if (id.0, leader_token) == (leader, token));
            assert!(follows, "{id}: {leadership}");
        }
        (leader, token)
    }

    fn reported(&self, id: u64) -> Vec<Leadership> {
        let reported = self.notices.iter().filter(|(observer, _)| *observer == id);
        reported
            .filter_map(
                |(_, notice)| {
                    if let Notice::Leadership(leadership) = notice { Some(*leadership) } else { None }
                },
            )
            .collect()
    }
}

#[test]
fn bully_mode_elects_the_highest_ranked_member() {
    let mut lan = bully_cluster(5);
    let (leader, first) = lan.leader();
    assert_eq!(leader, 5);
    assert_eq!(lan.reported(1).len(), 1, "{:?}", lan.reported(1));

    lan.start(boot(200, 1), &config(ElectionMode::Bully));
    lan.run(5_000);
    let (leader, second) = lan.leader();
    assert!(leader == 200 && second > first, "a higher member takes over");

    lan.nodes.remove(&200);
    lan.run(20_000);
    let (leader, third) = lan.leader();
    assert!(leader == 5 && third > second, "the next highest member takes over");
}

/// Returns a cluster whose leader has a key, and a higher candidate that cannot fetch the key.
fn bully_cluster_with_unsynced_candidate() -> (Lan, u64) {
    let mut lan = bully_cluster(3);
    lan.run(5_000);
    let (leader, _) = lan.leader();
    lan.command(leader, Command::Kv([Write::put("limit", "chosen")].into()));
    lan.run(3_000);

    lan.dropped_kinds.push(Kind::Publish);
    lan.start(boot(200, 1), &config(ElectionMode::Bully));
    lan.run(5_000);
    assert_eq!(lan.leader().0, leader);
    (lan, leader)
}

// Rule E7.
#[test]
fn bully_candidate_displaces_a_leader_as_soon_as_it_is_synced() {
    let (mut lan, _) = bully_cluster_with_unsynced_candidate();
    lan.dropped_kinds.clear();
    while !lan.nodes[&200].readiness(lan.now).is_ready() {
        assert_eq!(lan.nodes[&200].election().token(lan.now), None);
        lan.run(1);
    }
    assert!(lan.nodes[&200].election().token(lan.now).is_some());
}

// Rule E7.
#[test]
fn unsynced_bully_candidate_leads_if_there_is_no_leader() {
    let (mut lan, leader) = bully_cluster_with_unsynced_candidate();
    lan.command(leader, Command::Leave { within: core::time::Duration::from_secs(1) });
    lan.run(1_500);
    assert!(lan.nodes[&200].election().token(lan.now).is_some() && !lan.nodes[&200].kv().is_complete());
}

#[test]
fn bully_leader_keeps_leading_when_lower_ranked_members_join() {
    let mut lan = bully_cluster(1);
    lan.command(1, Command::SetPriority(1));
    for id in 2..5 {
        lan.start(boot(id, 1), &config(ElectionMode::Bully));
        lan.run(3_000);
    }

    assert_eq!(lan.leader().0, 1);
    assert_eq!(lan.reported(1).len(), 1, "{:?}", lan.reported(1));
}

// Rule E11.
#[test]
fn priority_set_at_runtime_takes_precedence_over_the_member_id() {
    let mut lan = bully_cluster(4);
    // Only a synced member displaces a leader.
    lan.run(5_000);
    lan.command(2, Command::SetPriority(7));
    lan.run(2_000);
    assert_eq!(lan.leader().0, 2);

    lan.command(2, Command::Resign);
    lan.run(2_000);
    assert_eq!(lan.leader().0, 4);

    lan.command(2, Command::Stand);
    lan.run(2_000);
    assert_eq!(lan.leader().0, 2);
}

/// Isolates node 3 until each side has a leader, then heals the partition. Returns the tokens of nodes 2 and
/// 3 during the partition, and the token of the final leader.
#[track_caller]
fn partition_and_heal(lan: &mut Lan) -> [u64; 3] {
    lan.inbound_blocked = vec![3];
    lan.run(30_000);
    let [(2, rival), (3, first)] = lan.leaders()[..] else { panic!("{:?}", lan.leaders()) };

    lan.inbound_blocked.clear();
    lan.run(30_000);
    let (leader, last) = lan.leader();
    assert_eq!(leader, 3);
    [rival, first, last]
}

#[test]
#[ignore = "long"]
fn leader_token_after_partition_exceeds_tokens_of_both_sides() {
    let [rival, first, last] = partition_and_heal(&mut bully_cluster(3));
    assert!(first < rival && rival < last, "{first}, {rival}, {last}");

    // Each node leads in turn, so all nodes know the greatest token. Both sides of the partition then choose
    // the same next token, unless one side sees the other side's token first.
    let tokens_collide = |wait: u64| {
        let mut lan = bully_cluster(4);
        for id in 1..=4 {
            lan.command(id, Command::SetPriority(u32::try_from(id).expect("the id is small")));
            lan.run(2_000 + 100 * wait);
        }

        lan.nodes.remove(&4);
        let [rival, first, last] = partition_and_heal(&mut lan);
        assert!(first <= rival && rival < last, "{first}, {rival}, {last}");
        first == rival
    };
    assert!((0..6).map(tokens_collide).filter(|is_same| *is_same).count() > 3);
}

#[test]
fn node_with_elections_off_does_not_block_election() {
    let mut lan = bully_cluster(3);
    lan.start(boot(9, 1), &config(ElectionMode::Off));
    assert_eq!(lan.refused(9, Command::Stand), Rejected::NoElection);
    lan.run(5_000);
    assert_eq!(lan.leader().0, 3);
}

#[test]
fn leader_keeps_its_fencing_token_across_lease_renewals() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    let first = lan.leader();
    assert_eq!(first.0, 3);

    lan.run(60_000);
    assert_eq!(lan.leader(), first, "the lease is extended, and its token stays");

    let reported = lan.reported(1);
    assert!(
        matches!(reported[..], [.., Leadership::Following { .. }])
            && !reported.contains(&Leadership::NoQuorum),
        "{reported:?}"
    );
}

#[test]
fn leader_keeps_lease_when_any_other_voter_fails() {
    for crashed in 1..=2 {
        let config = config(ElectionMode::Lease);
        let mut lan = Lan::with(1, &config);
        // Node 2 has a high epoch, so its minimum round is far above the first round of the other nodes.
        lan.start(boot(2, 1 << 40), &config);
        lan.start(boot(3, 1), &config);
        lan.run(8_000);
        lan.command(1, Command::ChangeRoster(voters(1..=3)));
        lan.run(8_000);

        let leader = lan.leader();
        lan.nodes.remove(&crashed);
        lan.run(20_000);
        assert_eq!(lan.leader(), leader, "without {crashed}");
    }
}

#[test]
fn successor_of_a_crashed_leader_has_a_higher_fencing_token() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    let (_, first) = lan.leader();

    lan.nodes.remove(&3);
    lan.run(25_000);
    let (leader, second) = lan.leader();
    assert!(leader == 2 && second > first);
}

#[test]
fn resigning_or_leaving_leader_hands_over_within_three_round_trips() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    lan.command(3, Command::Resign);
    assert!(lan.leaders().is_empty(), "the leader steps down before it sends the release");
    lan.run(6);
    assert_eq!(lan.leaders().first().map(|(id, _)| *id), Some(2));
    lan.run(1_000);
    assert_eq!(lan.leader().0, 2);

    lan.command(3, Command::Stand);
    lan.run(10_000);
    assert_eq!(lan.leader().0, 2, "a higher candidate does not preempt the leader");

    lan.command(2, Command::Leave { within: core::time::Duration::from_secs(1) });
    lan.run(6);
    assert_eq!(lan.leaders().first().map(|(id, _)| *id), Some(3));
}

#[test]
fn leader_without_majority_steps_down_when_lease_expires() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    let lease = config(ElectionMode::Lease).election.lease;

    lan.inbound_blocked = vec![1, 2];
    let since = lan.now;
    lan.run(4_990);
    lan.run(20);

    assert!(lan.now.since(since) >= lease && lan.leaders().is_empty(), "{:?}", lan.leaders());
    assert_eq!(lan.nodes[&3].election().token(since), None, "the node has seen a later time");
}

// Rule E5.
#[test]
fn durable_voter_persists_promise_before_voting() {
    let mut config = config(ElectionMode::Lease);
    config.election.durable = true;
    let mut lan = lease_cluster(1, &config);
    assert!(lan.leaders().is_empty(), "the disk has confirmed nothing yet");

    let (_, slot, serial, bytes) = lan
        .stored
        .iter()
        .find(|(_, slot, ..)| *slot == Slot::Ballot)
        .cloned()
        .expect("the ballot was written");
    lan.event(1, Event::Stored { slot, serial });
    let (_, token) = lan.leader();
    assert!(token < u64::from_le_bytes(bytes.as_slice().try_into().expect("a ballot has 8 bytes")));
}

#[test]
fn missing_roster_or_majority_is_reported_as_no_quorum() {
    let mut lan = Lan::with(3, &config(ElectionMode::Lease));
    lan.run(10_000);
    assert_eq!(lan.nodes[&1].election().leadership(), Leadership::NoQuorum);

    lan.start(boot(4, 1), &config(ElectionMode::Lease));
    lan.run(3_000);
    lan.command(1, Command::ChangeRoster(voters(1..=7)));
    lan.nodes.remove(&4);
    lan.run(90_000);
    assert_eq!(lan.nodes[&1].election().leadership(), Leadership::NoQuorum, "only 3 of 7 voters run");

    let RosterChange::Replace(three) = voters(1..=3) else { panic!("expected `Replace`") };
    assert_eq!(lan.refused(1, Command::ChangeRoster(voters(1..=3))), Rejected::NotLeader);
    lan.command(1, Command::ChangeRoster(RosterChange::Force(three)));
    lan.run(12_000);
    assert_eq!(lan.leader().0, 3);
}

// Rule E2.
#[test]
fn leader_keeps_its_lease_while_changing_one_voter_at_a_time() {
    let mut lan = lease_cluster(4, &config(ElectionMode::Lease));
    let leader = lan.leader();
    let change = |ids: core::ops::RangeInclusive<u64>| Command::ChangeRoster(voters(ids));
    assert_eq!(lan.refused(1, change(2..=4)), Rejected::NotLeader);
    assert_eq!(lan.refused(4, change(3..=4)), Rejected::SeveralVotersChanged);
    assert_eq!(lan.refused(4, change(2..=4)), Rejected::RosterUncommitted, "a new leader republishes first");

    lan.run(6_000);
    lan.command(4, change(2..=4));
    lan.run(1_000);
    assert_eq!(lan.refused(4, change(3..=4)), Rejected::RosterUncommitted);

    lan.run(6_000);
    lan.command(4, change(3..=4));
    lan.run(30_000);
    assert_eq!(lan.leader(), leader);
}

// Rule E10.
#[test]
fn bully_without_a_quorum_withdraws_its_candidacy() {
    let mut config = config(ElectionMode::Bully);
    config.election.needs_quorum = true;
    let mut lan = lease_cluster(5, &config);
    let higher_candidates = |lan: &Lan| lan.nodes[&4].election().election.higher_candidates;
    assert_eq!(higher_candidates(&lan), 1);

    lan.set_broken_links((1..=3).flat_map(|id| [(id, 4), (id, 5)]));
    lan.run(40_000);
    assert_eq!(lan.member_state(4, 5), Some(crate::base::id::MemberState::Alive));
    assert_eq!(higher_candidates(&lan), 0);
}

#[test]
fn minority_repeats_its_pre_votes_slowly_and_directly() {
    let config = config(ElectionMode::Lease);
    let mut lan = lease_cluster(7, &config);
    lan.nodes.retain(|id, _| *id <= 3);
    lan.run(30_000);

    lan.kinds.clear();
    let leases = 4;
    lan.run(leases * config.election.lease.as_secs() * 1_000);

    // Each of three voters asks two others, at most three times in a lease.
    let requests = lan.kinds[&Kind::LeaseAsk];
    assert!(requests <= 3 * 2 * 3 * leases, "{requests} requests");
    assert_eq!(lan.kinds.get(&Kind::Forward), None);
}

/// A later step of the same event may reveal a member with a higher rank.
#[test]
fn bully_takes_the_lead_only_at_the_end_of_an_event() {
    let config = config(ElectionMode::Bully);
    let mut lan = Lan::with(2, &config);
    let mut before = lan.nodes[&2].clone();
    while lan.leaders().is_empty() {
        before = lan.nodes[&2].clone();
        lan.run(50);
        assert!(lan.now.as_millis() < 5_000, "member 2 leads in time");
    }

    let mut election = before.subsystems().upper.get().election.clone();
    with_ctx(lan.now, |cx| {
        let mut cx =
            Ctx { config: &config, out: cx.out, stats: cx.stats, link: cx.link, signals: cx.signals, ..*cx };
        election.on_tick(before.subsystems().membership.peers(), &mut cx);
    });
    assert_eq!(election.leads(&config, lan.now), None);
    assert!(election.has_bully_wait_expired);
}

#[test]
fn lower_of_two_candidates_that_prepare_the_same_round_gives_way() {
    let lan = lease_cluster(3, &config(ElectionMode::Lease));
    let stage_after_tie = |id: u64, rival: u64| {
        let subsystems = lan.nodes[&id].subsystems();
        let mut election = subsystems.upper.get().election.clone();
        let prepare = election.proposer.stand(Some(lan.leader().1), lan.now);

        // Each candidate has promised the round to itself, and so refuses its rival.
        let rival = Owner { id: NodeId(rival), boot: lan.nodes[&rival].boot() };
        with_ctx(lan.now, |cx| election.defer_to(rival, prepare, false, subsystems.membership.peers(), cx));
        election.proposer.stage
    };

    assert_eq!(stage_after_tie(1, 2), Stage::Idle);
    assert_eq!(stage_after_tie(2, 1), Stage::Prepare(lan.now));
}

// Rule E27.
#[test]
fn leader_with_a_bad_link_hands_over_and_then_ranks_last() {
    let mut lan = lease_cluster(5, &config(ElectionMode::Lease));
    assert_eq!(lan.leader().0, 5);

    lan.flag_link(5, true);
    assert_eq!(lan.leader().0, 4);

    lan.nodes.remove(&4);
    lan.flag_link(5, true);
    lan.run(15_000);
    assert_eq!(lan.leader().0, 3);
}

// Rule E27.
#[test]
fn voter_with_a_bad_link_leads_if_no_other_voter_stands() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    lan.flag_link(3, true);
    for id in [1, 2] {
        lan.command(id, Command::Resign);
    }
    lan.run(10_000);

    let leader = lan.leader();
    lan.run(60_000);
    assert_eq!((leader.0, lan.leader()), (3, leader));
}

// Rule E27.
#[test]
fn handovers_for_a_bad_link_back_off_if_the_others_cannot_win() {
    let mut lan = lease_cluster(3, &config(ElectionMode::Lease));
    lan.dropped_from = vec![(1, Kind::LeaseAsk), (2, Kind::LeaseAsk), (1, Kind::Forward), (2, Kind::Forward)];
    lan.notices.clear();
    lan.flag_link(3, true);
    lan.run(300_000);

    let terms =
        lan.reported(3).into_iter().filter(|state| matches!(state, Leadership::Leading { .. })).count();
    assert!((2..=6).contains(&terms), "{terms}");
    assert_eq!(lan.leader().0, 3);
}
