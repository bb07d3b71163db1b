//! Tests of the waits after a start, for voters that trust their disks and for declared predecessors.

use core::time::Duration;
use std::format;
use std::vec::Vec;

use super::lease_config;
use crate::api::action::Notice;
use crate::api::boot::{Boot, Phase};
use crate::api::command::Command;
use crate::api::config::Config;
use crate::base::id::{NodeId, Slot};
use crate::coordination::election::WaitReason;
use crate::membership::quorum::{RosterChange, Voters};
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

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
    fn trusting_disks() -> Self {
        let mut lan = Self::new(0);
        lan.confirms_all_writes = true;
        lan.configure(|config| config.election.trust_disk = true);
        lan
    }

    /// Returns a new cluster of three voters and a worker, which grants locks.
    fn founded() -> Self {
        let mut lan = Self::trusting_disks();
        for id in 1..=WORKER {
            lan.start_voting(boot(id, 1), None);
        }

        let elapsed = lan.millis_to_lock(WORKER, "first");
        assert!(elapsed < 2_000, "{elapsed} ms");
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

// Rule E25.
#[test]
fn majority_of_founders_grants_locks_without_the_third_voter() {
    let mut lan = Lan::trusting_disks();
    for id in [1, 2] {
        lan.start_voting(boot(id, 1), None);
    }

    assert!(lan.millis_to_lock(1, "job") < 7_000);
    assert_eq!(lan.reported_waits(), []);
}

// Rule E25.
#[test]
fn voters_of_a_manual_roster_wait_and_report_it() {
    let mut lan = Lan::trusting_disks();
    lan.configure(|config| config.election.confirm_roster = true);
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
fn wiped_voter_is_no_founder() {
    let mut lan = Lan::founded();
    lan.start_voting(boot(2, lan.now.as_nanos()), None);
    lan.run(2_000);
    assert_eq!(lan.nodes[&2].startup_wait(lan.now).map(|wait| wait.reason), Some(WaitReason::Abstention));
}

// Rule E25.
#[test]
fn voter_with_a_ballot_is_no_founder() {
    let mut lan = Lan::trusting_disks();
    for id in VOTERS {
        let mut boot = boot(id, 1);
        boot.restore(|slot| (slot == Slot::Ballot && id == 2).then(|| 7_u64.to_le_bytes().into()));
        lan.start_voting(boot, None);
    }

    lan.run(2_000);
    assert_eq!(lan.reported_waits(), [WaitReason::Abstention]);
}

// Rule E25.
#[test]
fn author_without_acks_founds_no_cluster() {
    let mut lan = Lan::trusting_disks();
    lan.dropped_kinds = vec![Kind::Ack, Kind::RelayedAck];
    for id in VOTERS {
        lan.start_voting(boot(id, 1), None);
    }

    lan.run(4_500);
    assert_eq!(lan.nodes[&1].startup_wait(lan.now).map(|wait| wait.reason), Some(WaitReason::Abstention));
}

// Rule E25.
#[test]
fn diskless_voters_found_no_cluster() {
    let mut lan = Lan::trusting_disks();
    for id in VOTERS {
        lan.start_voting_with(lease_config(), boot(id, 1), None);
    }

    lan.run(4_500);
    assert_eq!(lan.reported_waits(), [WaitReason::Abstention; 3]);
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
fn saved_votes_need_the_setting_and_an_unused_disk() {
    let without_setting = |lan: &mut Lan| lan.configure(|config| config.election.trust_disk = false);
    let after_a_crash = |lan: &mut Lan| {
        lan.restart_from_disk(&VOTERS);
        lan.run(2_000);
        lan.nodes.retain(|id, _| *id == WORKER);
    };

    for change in [without_setting, after_a_crash] {
        let mut lan = Lan::founded();
        lan.stop_gracefully(&VOTERS);
        change(&mut lan);

        lan.restart_from_disk(&VOTERS);
        assert!(lan.millis_to_lock(1, "job") > LONG_WAIT_MS);
    }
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
fn known_length_of_a_stop_counts_towards_the_expiry_of_held_locks() {
    for (stopped_for, wait) in [(0, LONG_WAIT_MS..23_000), (15, 8_000..13_000), (30, 0..2_000)] {
        let mut lan = Lan::founded();
        lan.lock(WORKER, "kept");
        lan.nodes.remove(&WORKER);
        let boots = lan.stop_gracefully(&VOTERS);

        lan.run(30_000);
        for (id, boot) in VOTERS.into_iter().zip(boots) {
            let declaration =
                Command::PredecessorEnded { boot, stopped_for: Duration::from_secs(stopped_for) };
            lan.start_voting(lan.boot_from_disk(id), Some(declaration));
        }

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
