//! Tests of the waits after a start, for voters that trust their disks and for declared predecessors.

use core::time::Duration;
use std::format;
use std::vec::Vec;

use super::lease_config;
use crate::api::boot::{Boot, Phase};
use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::coordination::election::WaitReason;
use crate::membership::quorum::{RosterChange, Voters};
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};

const VOTERS: [u64; 3] = [1, 2, 3];
const WORKER: u64 = 4;
/// The wait for unknown locks, in milliseconds.
const LONG_WAIT_MS: u64 = 20_000;

fn config() -> Config {
    let mut config = lease_config();
    config.election.durable = true;
    config
}

fn voters() -> Voters {
    Voters::with_ids(VOTERS.map(|id| (NodeId(id), format!("node-{id}"))))
}

impl Lan {
    fn with_disks() -> Self {
        let mut lan = Self::new(0);
        lan.confirms_all_writes = true;
        lan
    }

    /// Returns a new cluster of three voters and a worker, which grants locks.
    fn founded() -> Self {
        let mut lan = Self::with_disks();
        for id in 1..=WORKER {
            lan.start_voting(boot(id, 1), None);
        }

        let elapsed = lan.millis_to_lock(WORKER, "first");
        assert!(elapsed > LONG_WAIT_MS, "empty disks prove nothing, but the wait took {elapsed} ms");
        lan.unlock(WORKER, "first");
        lan.run(6_000);
        lan
    }

    fn start_voting(&mut self, boot: Boot, first: Option<Command>) {
        self.start_voting_with(config(), boot, first);
    }

    fn start_voting_with(&mut self, config: Config, boot: Boot, first: Option<Command>) {
        let id = boot.id.0;
        let node = Node::new(boot, self.configured(config), self.now);
        self.nodes.insert(id, node.expect("a valid configuration"));

        let join = Command::Join { seeds: VOTERS.map(addr).into() };
        for command in first.into_iter().chain([Command::NameVoters(voters()), join]) {
            self.command(id, command);
        }
    }

    /// Stops members together, and returns their boot numbers.
    fn stop_gracefully(&mut self, ids: &[u64]) -> Vec<u64> {
        for &id in ids {
            self.command(id, Command::Leave { within: Duration::from_secs(2) });
        }
        self.run(100);
        for &id in ids {
            self.command(id, Command::Unlock("job".into()));
        }
        self.run(2_000);

        ids.iter().map(|id| self.nodes.remove(id).expect("the member has run").boot()).collect()
    }

    fn restart_from_disk(&mut self, ids: &[u64]) {
        for &id in ids {
            self.start_voting(self.boot_from_disk(id), None);
        }
    }

    /// Crashes a member, and restarts it with a declaration about the boot number that `ended` returns.
    fn crash_and_declare(&mut self, id: u64, ended: impl FnOnce(u64) -> u64) {
        let declaration =
            Command::PredecessorEnded { boot: ended(self.nodes[&id].boot()), stopped_for: Duration::ZERO };
        self.start_voting(self.boot_from_disk(id), Some(declaration));
    }

    fn reported_waits(&self) -> Vec<WaitReason> {
        let wait = |(_, notice): &(u64, Notice<'_>)| {
            if let Notice::StartupWait(wait) = notice { Some(wait.reason) } else { None }
        };
        self.notices.iter().filter_map(wait).collect()
    }
}

// Rule E17.
#[test]
fn two_wiped_voters_create_no_roster_without_the_third() {
    let mut lan = Lan::founded();
    lan.nodes.clear();
    for id in [1, 2] {
        lan.start_voting(boot(id, lan.now.as_nanos()), None);
    }

    lan.run(200_000);
    assert!(lan.nodes.values().all(|node| node.quorum().roster().is_none()));
}

// Rule E25.
#[test]
fn wiped_voters_outwait_a_holder_that_they_cannot_reach() {
    let mut lan = Lan::founded();
    lan.lock(WORKER, "job");
    lan.nodes.clear();
    for id in VOTERS {
        lan.start_voting(boot(id, lan.now.as_nanos()), None);
    }

    assert!(lan.millis_to_lock(1, "job") > LONG_WAIT_MS);
}

// Rules B8 and E17.
#[test]
fn worker_tells_wiped_voters_of_their_roster_before_they_create_another() {
    for outage in (60_000..90_000).step_by(3_000) {
        let mut lan = Lan::founded();
        let generation = lan.nodes[&WORKER].quorum().generation();
        lan.stop_gracefully(&VOTERS);
        lan.run(outage);
        for id in VOTERS {
            lan.start_voting(boot(id, lan.now.as_nanos()), None);
        }

        lan.run(20_000);
        assert!(lan.nodes.values().all(|node| node.quorum().generation() == generation), "after {outage} ms");
    }
}

// Rule E25.
#[test]
fn saved_votes_count_for_one_lease() {
    for (stop, is_resumed) in [(1_000, true), (5_100, false)] {
        let mut lan = Lan::founded();
        lan.stop_gracefully(&VOTERS);
        lan.run(stop);

        lan.restart_from_disk(&VOTERS);
        let elapsed = lan.millis_to_lock(1, "job");
        assert!(
            if is_resumed { elapsed < 2_000 } else { elapsed > LONG_WAIT_MS },
            "{elapsed} ms after {stop} ms"
        );
    }
}

// Rule E25.
#[test]
fn voters_of_a_manual_roster_wait_and_report_it() {
    let mut lan = Lan::with_disks();
    for id in VOTERS {
        lan.start(boot(id, 1), &config());
    }
    lan.run(1_000);
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters().roster())));

    lan.run(11_000);
    for node in lan.nodes.values() {
        let wait = node.startup_wait(lan.now).expect("every voter knows of the wait");
        assert_eq!(wait.reason, WaitReason::UnknownLocks);
        assert!((13..=15).contains(&wait.remaining.as_secs()), "{wait:?}");
    }

    assert!(lan.millis_to_lock(1, "job") > 13_000);
    let abstention = WaitReason::Abstention;
    assert_eq!(lan.reported_waits(), [abstention, abstention, abstention, WaitReason::UnknownLocks]);
}

// Rule E25.
#[test]
fn abstaining_voter_saves_no_votes() {
    let mut lan = Lan::founded();
    lan.restart_from_disk(&[1]);
    lan.run(1_500);

    lan.stop_gracefully(&[1]);
    assert!(lan.stored.iter().all(|(_, slot, ..)| *slot != Slot::Locks));
}

// Rule E25.
#[test]
fn voters_that_stop_together_release_their_locks_and_resume_at_once() {
    for holder in VOTERS {
        let mut lan = Lan::founded();
        lan.lock(holder, "job");
        lan.lock(WORKER, "kept");

        lan.stop_gracefully(&VOTERS);
        lan.restart_from_disk(&VOTERS);
        let elapsed = lan.millis_to_lock(1, "job");
        assert!(elapsed < 2_000, "{elapsed} ms after {holder} had the lock");

        lan.lock(1, "kept");
        lan.run(30_000);
        assert_eq!(lan.holder("kept").map(|(id, _)| id), Some(WORKER));
    }
}

// Rule E25.
#[test]
fn saved_votes_need_an_unused_disk() {
    let mut lan = Lan::founded();
    lan.stop_gracefully(&VOTERS);
    lan.restart_from_disk(&VOTERS);
    lan.run(2_000);
    lan.nodes.retain(|id, _| *id == WORKER);

    lan.restart_from_disk(&VOTERS);
    assert!(lan.millis_to_lock(1, "job") > LONG_WAIT_MS);
}

// Rule E25.
#[test]
fn resumed_voter_grants_no_renewal_before_its_saved_votes_are_outdated() {
    let mut lan = Lan::founded();
    let leader = lan.lease_owner();
    let [resumed, crashed] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    lan.stop_gracefully(&[resumed]);

    lan.stalled_slot = Some(Slot::Ballot);
    lan.restart_from_disk(&[resumed]);
    lan.nodes.remove(&crashed);
    lan.run(6_000);
    assert_eq!(lan.nodes[&leader].election().token(lan.now), None);
}

// Rules E25 and E30.
#[test]
fn known_length_of_a_sole_voters_stop_counts_towards_the_expiry_of_held_locks() {
    for (stopped_for, wait) in [(0, LONG_WAIT_MS..23_000), (15, 5_400..6_000)] {
        let mut lan = Lan::with_disks();
        for id in [1, WORKER] {
            lan.start(boot(id, 1), &config());
        }
        lan.run(1_000);
        let roster = Voters::with_ids([(NodeId(1), "node-1".into())]).roster();
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster)));
        lan.run(1_000);
        lan.millis_to_lock(WORKER, "kept");
        lan.run(6_000);
        lan.nodes.remove(&WORKER);
        let boot = lan.stop_gracefully(&[1])[0];

        lan.run(20_000);
        let declaration = Command::PredecessorEnded { boot, stopped_for: Duration::from_secs(stopped_for) };
        let node = Node::new(lan.boot_from_disk(1), lan.configured(config()), lan.now);
        lan.nodes.insert(1, node.expect("a valid configuration"));
        lan.command(1, declaration);
        lan.command(1, Command::Join { seeds: Vec::new() });

        let elapsed = lan.millis_to_lock(1, "kept");
        assert!(wait.contains(&elapsed), "{elapsed} ms after a stop of {stopped_for} s");
    }
}

// Rule E28.
#[test]
fn declaration_frees_only_the_locks_of_the_named_process_after_its_time_to_stop() {
    for (offset, wait) in [(0, 5_000..6_000), (1, 15_000..22_000)] {
        let mut lan = Lan::founded();
        lan.lock(WORKER, "job");
        lan.crash_and_declare(WORKER, |boot| boot ^ offset);

        let elapsed = lan.millis_to_lock(1, "job");
        assert!(wait.contains(&elapsed), "{elapsed} ms");
    }
}

// Rule E28.
#[test]
fn declaration_ends_the_lease_of_a_crashed_leader_and_is_withdrawn_later() {
    let mut lan = Lan::founded();
    let leader = lan.lease_owner();
    lan.crash_and_declare(leader, |boot| boot);

    assert!(lan.millis_to_lock(WORKER, "job") < 1_000);
    assert_ne!(lan.lease_owner(), leader);

    let declared = |lan: &Lan| lan.nodes[&WORKER].subsystems.membership.peers().ended_boot(NodeId(leader));
    assert!(declared(&lan).is_some());
    lan.run(27_000);
    assert_eq!(declared(&lan), None);
}

// Rule E35.
#[test]
fn unlock_that_crosses_a_hand_over_frees_the_lock() {
    let founded = super::cluster();
    let leader = founded.lease_owner();
    let waiter = leader % 3 + 1;

    for hand_over in [Command::Resign, Command::Leave { within: Duration::from_secs(2) }] {
        for delay in 0..5 {
            let mut lan = founded.clone();
            lan.lock(WORKER, "job");
            lan.lock(waiter, "job");

            lan.command(WORKER, Command::Unlock("job".into()));
            lan.run(delay);
            lan.command(leader, hand_over.clone());
            let elapsed = lan.millis_until_held(waiter, "job");
            assert!(elapsed < 1_000, "{elapsed} ms if {hand_over:?} follows after {delay} ms");
        }
    }
}

// Rules D15 and E35.
#[test]
fn leader_that_delays_its_release_stays_closed_for_writes() {
    let mut lan = super::cluster();
    let leader = lan.lease_owner();
    lan.command(WORKER, Command::Lock("job".into()));
    lan.run(5);

    lan.command(leader, Command::Leave { within: Duration::from_secs(2) });
    for _ in 0..100 {
        assert_ne!(lan.nodes[&leader].phase(), Phase::Running);
        lan.run(1);
    }
}
