//! Confirmations that wait for a round, and the quick failovers that rely on them (rules E30, E38 and E39).

use super::*;
use crate::api::status::{Leadership, WaitReason};

const TTL: Duration = Duration::from_secs(3);

impl Lan {
    fn lock_briefly(&mut self, id: u64, name: &str) {
        self.command(id, Command::LockFor { name: name.into(), ttl: TTL });
        self.run(20);
    }

    /// Returns the milliseconds until a condition holds.
    #[track_caller]
    fn millis_until(&mut self, holds: impl Fn(&Self) -> bool) -> u64 {
        let waited = (0..40_000).step_by(10).find(|_| {
            let is_done = holds(self);
            self.run(if is_done { 0 } else { 10 });
            is_done
        });
        waited.expect("the condition holds within 40 s")
    }

    fn millis_until_holder(&mut self, id: u64, name: &str) -> u64 {
        self.millis_until(|lan| lan.holder(name).is_some_and(|(holder, _)| holder == id))
    }

    fn application_leader(&self) -> Option<u64> {
        self.nodes.iter().find_map(|(id, node)| node.election().token(self.now).map(|_| *id))
    }

    fn leading_notices(&self) -> usize {
        self.notices
            .iter()
            .filter(|(_, notice)| matches!(notice, Notice::Leadership(Leadership::Leading { .. })))
            .count()
    }

    fn renewals(&self) -> u64 {
        self.kinds[&Kind::LeaseAsk] / 2
    }
}

// Rule E38.
#[test]
fn leader_confirms_no_lock_without_a_round() {
    // A whole lease outlasts the TTL.
    let mut config = lease_config();
    config.election.lease_term = Some(config.election.lease);
    let mut lan = cluster_with(&config);
    let leader = lan.lease_owner();
    lan.lock_briefly(4, "x");

    lan.dropped_kinds = vec![Kind::LeaseVote, Kind::Forwarded];
    let lost_after = lan.millis_until(|lan| lan.holder("x").is_none());
    assert!((2_400..=3_000).contains(&lost_after) && lan.lease_owner() == leader, "{lost_after} ms");
}

// Rules E30 and E38.
#[test]
fn lock_of_a_crashed_leader_moves_one_reservation_after_its_last_round() {
    for (ttl, reservation) in [(TTL, 4_091), (TTL * 5, 20_414)] {
        let mut lan = cluster();
        let leader = lan.lease_owner();
        for id in [leader, 4] {
            lan.command(id, Command::LockFor { name: "x".into(), ttl });
            lan.run(1_000);
        }

        lan.nodes.remove(&leader);
        let waited = lan.millis_until_holder(4, "x");
        assert!((reservation - 260..reservation + 60).contains(&waited), "{waited} ms");
    }
}

// Rule E19.
#[test]
fn lock_of_a_crashed_holder_moves_when_its_reservation_ends() {
    for phase in [0, 150, 300, 450] {
        let mut lan = cluster();
        lan.run(phase);
        lan.lock_briefly(4, "x");
        lan.nodes.remove(&4);
        lan.lock_briefly(1, "x");

        let waited = lan.millis_until_holder(1, "x") + 40;
        assert!((4_091..4_130).contains(&waited), "{waited} ms");
    }
}

// Rule E38.
#[test]
fn contended_lock_changes_hands_without_rounds() {
    let mut lan = cluster();
    lan.lock(1, "x");
    lan.lock(2, "x");

    let before = lan.renewals();
    for holder in [1, 2].repeat(50) {
        assert_eq!(lan.holder("x").map(|(id, _)| id), Some(holder));
        lan.command(holder, Command::Lock("x".into()));
        lan.run(10);
    }
    assert!(lan.renewals() - before <= 6, "{} rounds in a second", lan.renewals() - before);
}

// Rule E24.
#[test]
fn member_without_a_vote_knows_of_the_wait_for_unknown_locks_until_it_ends() {
    let mut lan = cluster_with_new_roster(&lease_config());
    let wait = |lan: &Lan| lan.nodes[&4].startup_wait(lan.now).map(|wait| wait.reason);

    lan.millis_until(|lan| wait(lan) == Some(WaitReason::UnknownLocks));
    lan.command(4, Command::Lock("x".into()));
    lan.millis_until_holder(4, "x");
    assert!(lan.millis_until(|lan| wait(lan).is_none()) < 1_500);
}

// Rule E38.
#[test]
fn rounds_do_not_grow_with_the_renewed_locks() {
    let mut lan = cluster();
    for (id, number) in (1..=4).flat_map(|id| (0..900).map(move |number| (id, number))) {
        lan.command(id, Command::Lock(format!("lock-{id}-{number}")));
    }
    lan.run(5_000);

    let before = lan.renewals();
    lan.run(5_000);
    assert!(lan.renewals() - before <= 40, "{} rounds in five seconds", lan.renewals() - before);
    assert!(lan.holder("lock-4-899").is_some());
}

// Rule E38.
#[test]
fn renewals_of_many_locks_share_rounds_that_omit_the_summary() {
    let mut lan = cluster();
    for number in 0..500 {
        lan.command(4, Command::Lock(format!("lock-{number}")));
    }
    lan.run(5_000);

    let (leader, renewals) = (lan.lease_owner(), lan.renewals());
    let bytes = lan.sent_bytes[&leader];
    lan.run(10_000);

    // The responses alone take about 55 kB, and each copy of the summary would add 1 kB.
    let (bytes, renewals) = (lan.sent_bytes[&leader] - bytes, lan.renewals() - renewals);
    assert!(renewals < 100 && bytes < 100_000, "{renewals} rounds, {bytes} bytes");
    assert!(lan.holder("lock-499").is_some());

    lan.nodes.remove(&leader);
    lan.command(1, Command::Lock("free".into()));
    assert!(lan.millis_until_holder(1, "free") < 5_000, "the voters have kept the summary");
}

// Rule E30.
#[test]
fn first_roster_grants_locks_five_leases_after_the_start() {
    let mut lan = cluster_before_its_first_grant(12_000);
    lan.command(4, Command::Lock("x".into()));

    let waited = lan.millis_until_holder(4, "x") + 12_100;
    assert!((25_500..25_800).contains(&waited), "{waited} ms");
}

// Rule E30.
#[test]
fn late_first_roster_counts_only_from_the_delay_before_it() {
    let mut lan = cluster_before_its_first_grant(60_000);
    lan.command(4, Command::Lock("x".into()));
    let waited = lan.millis_until_holder(4, "x") + 100;
    assert!((13_500..13_800).contains(&waited), "{waited} ms");
}

// Rule E30.
#[test]
fn forced_roster_waits_for_four_leases_from_its_election() {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.side.insert(1, 1);
    lan.run(60_000);

    let roster = Roster { nodes: [(NodeId(1), Seat::voter("node-1"))].into(), ..Roster::default() };
    lan.command(1, Command::ChangeRoster(RosterChange::Force(roster)));
    lan.command(1, Command::Lock("x".into()));
    let waited = lan.millis_until(|lan| lan.nodes[&1].locks().token("x", lan.now).is_some());
    assert!(waited > 20_400, "{waited} ms");
}

fn cluster_before_its_first_grant(roster_after: u64) -> Lan {
    let mut lan = Lan::with(4, &lease_config());
    lan.run(roster_after);
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("node-{id}")));
    let roster = Roster { nodes: (1..=3).map(seat).collect(), ..Roster::default() };
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster)));
    lan.run(100);
    lan
}

// Rule E39.
#[test]
fn locks_follow_after_the_term_and_the_application_after_the_whole_lease() {
    let mut lan = cluster();
    let notices = lan.leading_notices();
    lan.nodes.remove(&lan.lease_owner());
    lan.command(4, Command::Lock("x".into()));

    let granted = lan.millis_until_holder(4, "x");
    assert!(granted <= 1_200, "{granted} ms");
    assert_eq!((lan.application_leader(), lan.leading_notices()), (None, notices));

    let waited = granted + lan.millis_until(|lan| lan.application_leader().is_some());
    lan.run(10);
    assert!((4_850..5_150).contains(&waited) && lan.leading_notices() == notices + 1, "{waited} ms");
}

// Rule E39.
#[test]
fn release_passes_the_rest_of_the_wait_on() {
    let mut lan = cluster();
    lan.nodes.remove(&lan.lease_owner());
    lan.run(2_000);
    let successor = lan.lease_owner();
    lan.command(successor, Command::Resign);
    lan.run(100);

    assert_ne!(lan.lease_owner(), successor);
    let waited = 2_100 + lan.millis_until(|lan| lan.application_leader().is_some());
    assert!((4_850..5_150).contains(&waited), "{waited} ms");
}

// Rule E39.
#[test]
fn application_leads_at_once_after_a_release_or_with_an_explicit_term() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    lan.command(leader, Command::Resign);
    assert!(lan.millis_until(|lan| lan.application_leader().is_some()) < 50);

    let mut config = lease_config();
    config.election.lease_term = Some(Duration::from_secs(1));
    let mut lan = cluster_with(&config);
    lan.nodes.remove(&lan.lease_owner());
    assert!(lan.millis_until(|lan| lan.application_leader().is_some()) < 1_100);
}

// Rule E39.
#[test]
fn default_term_waits_for_the_last_voter_of_0_2_0() {
    let mut lan = cluster();
    let term = |lan: &Lan| lan.nodes[&lan.lease_owner()].election().lease_term().map(|term| term.as_secs());
    assert_eq!(term(&lan), Some(1));

    let node = Node::new(boot(1, 2), lease_config(), lan.now).expect("the configuration is valid");
    lan.nodes.insert(1, node.with_outdated_election());
    lan.command(1, Command::Join { seeds: vec![addr(2)] });
    lan.run(15_000);
    assert_eq!(term(&lan), Some(5));
}
