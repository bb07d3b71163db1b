//! Tests of the time to acquire a lock after a failover, a holder crash or a start.

use core::time::Duration;
use std::format;
use std::string::String;
use std::vec::Vec;

use super::{cluster, lease_config};
use crate::api::boot::Boot;
use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::base::id::{NodeId, Slot, hash64};
use crate::membership::quorum::Voters;
use crate::node::Node;
use crate::node::readiness::Readiness;
use crate::tests::lan::{Lan, boot};
use crate::wire::{Kind, LockSummary, describe};

const LEAVE: Command = Command::Leave { within: Duration::from_secs(1) };

/// How long the leader reserves a lock with the default TTL, in milliseconds, excluding the drift margin.
const RESERVATION_MS: u64 = 20_000;

impl Lan {
    /// Runs until a member holds a lock, and returns the milliseconds that this took.
    #[track_caller]
    pub(super) fn millis_until_held(&mut self, id: u64, name: &str) -> u64 {
        let mut times = (0..60_000).step_by(50);
        let is_held = |_: &u64| {
            let is_held = self.holder(name).is_some_and(|(holder, _)| holder == id);
            self.run(if is_held { 0 } else { 50 });
            is_held
        };
        times.find(is_held).expect("the lock is granted within a minute")
    }

    #[track_caller]
    pub(super) fn millis_to_lock(&mut self, id: u64, name: &str) -> u64 {
        self.command(id, Command::Lock(name.into()));
        self.millis_until_held(id, name)
    }

    /// Starts a process that names the voters `1..=voters`. Node 1 is the seed of the others.
    fn start_with_voters(&mut self, boot: Boot, config: &Config, voters: u64, first: Option<Command>) {
        let id = boot.id.0;
        self.nodes.insert(id, Node::new(boot, config.clone(), self.now).expect("a valid configuration"));
        let voters = Voters::with_ids((1..=voters).map(|id| (NodeId(id), format!("node-{id}"))));
        let seeds = (id != 1).then(|| crate::tests::lan::addr(1)).into_iter().collect();
        for command in first.into_iter().chain([Command::NameVoters(voters), Command::Join { seeds }]) {
            self.command(id, command);
        }
    }
}

/// Returns another lock name that hashes to the same counter of the lock summary as `name`.
pub(super) fn colliding_name(name: &str) -> String {
    let counter = |name: &str| hash64(name.as_bytes()) % u64::from(LockSummary::COUNTERS);
    (0..100_000)
        .map(|number| format!("{number}"))
        .find(|other| counter(other) == counter(name))
        .expect("a collision")
}

// Rule E24.
#[test]
fn free_lock_is_granted_immediately_after_failover() {
    for (command, limit) in [(Some(Command::Resign), 1_000), (Some(LEAVE), 1_000), (None, 8_000)] {
        let mut lan = cluster();
        let leader = lan.lease_owner();
        lan.lock(4, "held");

        match command.clone() {
            Some(command) => lan.command(leader, command),
            None => drop(lan.nodes.remove(&leader)),
        }

        let elapsed = lan.millis_to_lock(4, "free");
        assert!(elapsed < limit, "{elapsed} ms after {command:?}");
        assert_ne!(lan.lease_owner(), leader);
    }
}

// Rule E24.
#[test]
fn new_leader_delays_a_lock_whose_hash_collides_with_a_held_lock() {
    for name in ["x".into(), colliding_name("x")] {
        let mut lan = cluster();
        lan.lock(4, "x");
        lan.nodes.remove(&4);
        lan.command(lan.lease_owner(), Command::Resign);
        let elapsed = lan.millis_to_lock(1, &name);
        assert!((RESERVATION_MS..RESERVATION_MS + 2_000).contains(&elapsed), "{elapsed} ms for {name}");
    }
}

// Rule E24.
#[test]
fn hash_collision_stops_blocking_locks_once_the_leader_knows_the_holder() {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.command(lan.lease_owner(), Command::Resign);
    assert!(lan.millis_to_lock(1, &colliding_name("x")) < 1_000);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
}

// Rule E19.
#[test]
fn lock_request_from_before_a_restart_is_not_granted() {
    let mut lan = cluster();
    lan.millis_to_lock(1, "x");
    lan.lock(4, "x");
    lan.start_with_seeds(4, boot(4, lan.now.as_nanos()), &lease_config(), &[2]);
    lan.run(3_000);

    lan.lock(4, "x");
    lan.command(1, Command::Unlock("x".into()));
    assert!(lan.millis_until_held(4, "x") < 500);
}

// Rule E3.
#[test]
fn restarted_voter_is_not_ready_until_it_votes_again() {
    let mut lan = cluster();
    for id in [1, 4] {
        lan.start_with_seeds(id, boot(id, lan.now.as_nanos()), &lease_config(), &[2]);
    }
    lan.run(4_000);
    let readiness = |lan: &Lan| [1, 4].map(|id| lan.nodes[&id].readiness(lan.now));
    assert_eq!(readiness(&lan), [Readiness::Abstaining, Readiness::Ready]);
    lan.run(1_200);
    assert_eq!(readiness(&lan), [Readiness::Ready; 2]);
}

// Rule E24.
#[test]
fn new_leader_delays_locks_if_a_voter_lost_its_lock_summary() {
    for (uptime, wait) in [(0, RESERVATION_MS..30_000), (4_000, 0..8_000)] {
        let mut lan = cluster();
        let leader = lan.lease_owner();
        lan.confirms_all_writes = true;
        lan.start_with_seeds(1, lan.boot_from_disk(1), &lease_config(), &[2]);
        lan.run(uptime);

        lan.nodes.remove(&leader);
        let elapsed = lan.millis_to_lock(4, "free");
        assert!(wait.contains(&elapsed), "{elapsed} ms after {uptime} ms");
    }
}

// Rule E24.
#[test]
fn lock_released_during_election_is_free_after_failover() {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.nodes.remove(&lan.lease_owner());
    lan.unlock(4, "x");
    assert_eq!(lan.nodes[&4].locks().releasing().collect::<Vec<_>>(), ["x"]);

    let elapsed = lan.millis_to_lock(1, "x");
    assert!(elapsed < 8_000, "{elapsed} ms");
    assert_eq!(lan.nodes[&4].locks().releasing().count(), 0);
}

// Rule E24.
#[test]
fn lock_is_granted_only_after_a_majority_has_stored_the_lock_summary() {
    let mut lan = cluster();
    lan.dropped_kinds.extend([Kind::LeaseVote, Kind::Forwarded]);
    lan.lock(4, "x");
    lan.run(500);
    assert_eq!(lan.holder("x"), None);

    lan.dropped_kinds.clear();
    assert!(lan.millis_until_held(4, "x") < 1_000);
}

// Rule E24.
#[test]
fn lease_messages_grow_by_at_most_ten_bytes_while_no_lock_is_held() {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.unlock(4, "x");

    let mut longest = [0; 2];
    for _ in 0..4_000 {
        lan.run(1);
        for (.., bytes) in lan.in_flight.values() {
            // The first message follows the header, and starts with its tag and its length.
            let first = describe(bytes).expect("a valid datagram").kinds().next();
            if let Some(index) =
                [Kind::LeaseAsk, Kind::LeaseVote].iter().position(|kind| Some(*kind) == first)
            {
                longest[index] = longest[index].max(u16::from_le_bytes([bytes[61], bytes[62]]));
            }
        }
    }

    assert_eq!(longest, [49 + 9, 21 + 8]);
}

// Rule E19.
#[test]
fn ttl_outside_its_range_is_refused() {
    let mut lan = cluster();
    let min = lease_config().membership.probe_timeout * 4;
    let max = lease_config().election.lock_ttl();
    let lock = |ttl| Command::LockFor { name: "x".into(), ttl };
    for ttl in [Duration::ZERO, min * 99 / 100, max * 101 / 100, Duration::MAX] {
        assert_eq!(lan.refused(4, lock(ttl)), Rejected::LockTtl { ttl, min, max });
    }
    for ttl in [min, max] {
        lan.command(4, lock(ttl));
    }
}

// Rule E19.
#[test]
fn lock_of_a_crashed_holder_is_freed_according_to_its_custom_ttl() {
    let mut lan = cluster();
    let ttl = Duration::from_secs(3);
    lan.command(4, Command::LockFor { name: "x".into(), ttl });
    lan.run(20);
    lan.lock(1, "x");
    lan.run(8_000);
    let left = lan.nodes[&4].locks().left("x", lan.now).expect("the lock is held");
    assert!(left <= ttl, "{left:?}");

    lan.nodes.remove(&4);
    let elapsed = Duration::from_millis(lan.millis_until_held(1, "x"));
    assert!(left + ttl / 3 <= elapsed && elapsed <= Duration::from_secs(5), "{elapsed:?}");
}

// Rule E25.
#[test]
fn cluster_declared_as_new_is_usable_within_one_second() {
    for voters in [1, 3] {
        let mut lan = Lan::new(0);
        for id in 1..=voters {
            lan.start_with_voters(boot(id, 1), &lease_config(), voters, Some(Command::NewCluster));
        }
        let elapsed = lan.millis_to_lock(1, "x");
        assert!(elapsed < 1_000, "{elapsed} ms with {voters} voters");
        lan.run(1_000 - elapsed);
        assert!(lan.nodes.values().all(|node| node.kv().is_complete()));
    }
}

// Rule E25.
#[test]
fn new_cluster_command_is_rejected_after_joining_or_restoring_state() {
    let mut lan = sole_voter();
    assert_eq!(lan.refused(1, Command::NewCluster), Rejected::NotNew);
    for slot in [Slot::Roster, Slot::Ballot] {
        let disk = lan.boot_from_disk(1);
        let boot = disk.clone().with_slots(disk.slot(slot).map(|bytes| (slot, bytes.to_vec())));
        lan.nodes.insert(1, Node::new(boot, durable(), lan.now).expect("a valid disk"));
        assert_eq!(lan.refused(1, Command::NewCluster), Rejected::NotNew, "{slot:?}");
    }
}

fn durable() -> Config {
    let mut config = lease_config();
    config.election.durable = true;
    config
}

/// Returns a durable sole voter that has granted and released a lock.
fn sole_voter() -> Lan {
    let mut lan = Lan::new(0);
    lan.confirms_ballots = true;
    lan.start_with_voters(boot(1, 1), &durable(), 1, Some(Command::NewCluster));
    lan.millis_to_lock(1, "x");
    lan.unlock(1, "x");
    lan
}

fn leave(lan: &mut Lan) {
    lan.command(1, LEAVE);
    lan.run(1_500);
}

fn restart(lan: &mut Lan) {
    lan.start_with_voters(lan.boot_from_disk(1), &durable(), 1, None);
}

// Rule E25.
#[test]
fn sole_voter_skips_startup_wait_only_after_graceful_stop() {
    let mut lan = sole_voter();
    for _ in 0..2 {
        leave(&mut lan);
        restart(&mut lan);
        let elapsed = lan.millis_to_lock(1, "x");
        assert!(elapsed < 1_000, "{elapsed} ms");
        lan.unlock(1, "x");
    }

    restart(&mut lan);
    assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS, "the last process has crashed");
}

// Rule E25.
#[test]
fn held_locks_stay_reserved_after_a_restart_with_a_saved_lock_summary() {
    let mut lan = sole_voter();
    lan.start(boot(2, 1), &lease_config());
    lan.run(2_000);
    lan.millis_to_lock(2, "held");
    lan.nodes.remove(&2);

    leave(&mut lan);
    restart(&mut lan);
    assert!(lan.millis_to_lock(1, "held") >= RESERVATION_MS);
}

// Rule E25.
#[test]
fn saved_lock_summary_is_ignored_if_the_voter_has_run_since() {
    let mut lan = sole_voter();
    leave(&mut lan);
    lan.command(1, Command::Join { seeds: Vec::new() });
    lan.millis_to_lock(1, "x");
    restart(&mut lan);
    assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS, "the process has crashed after its rejoin");

    for changed in [Slot::Epoch, Slot::Ballot] {
        let mut lan = sole_voter();
        leave(&mut lan);
        let (.., bytes) =
            lan.stored.iter_mut().rfind(|(_, slot, ..)| *slot == changed).expect("the slot was written");
        bytes[4] += 1;
        restart(&mut lan);
        assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS, "{changed:?}");
    }
}

// Rule E25.
#[test]
fn clone_of_a_sole_voter_ignores_the_saved_lock_summary() {
    let mut lan = sole_voter();
    leave(&mut lan);
    restart(&mut lan);
    lan.event(1, Event::Seed([7; 32]));
    assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS);
}

// Rule E25.
#[test]
fn saved_lock_summary_expires_five_leases_after_the_voter_stops() {
    for (clock_step, is_valid) in [(-2, false), (22, true), (24, false)] {
        let mut lan = sole_voter();
        lan.run(2_000);
        leave(&mut lan);

        let mut boot = lan.boot_from_disk(1);
        boot.epoch = boot.epoch.saturating_add_signed(clock_step * 1_000_000_000);
        lan.start_with_voters(boot, &durable(), 1, None);
        assert_eq!(lan.millis_to_lock(1, "x") < RESERVATION_MS, is_valid, "{clock_step} s");
    }
}

// Rule E25.
#[test]
fn saved_lock_summary_without_a_timestamp_is_ignored() {
    let mut lan = sole_voter();
    leave(&mut lan);

    // Version 0.1.2 wrote neither the format nor the time.
    let (.., bytes) =
        lan.stored.iter_mut().rfind(|write| write.1 == Slot::Locks).expect("the slot was written");
    bytes.drain(32..40);
    bytes.drain(..8);
    restart(&mut lan);
    assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS);
}

// Rule E28.
#[test]
fn only_a_directly_requested_lock_is_freed_early_when_its_holder_leaves() {
    for (is_forwarded, wait) in [(false, 5_000..7_000), (true, 19_000..22_000)] {
        let mut lan = cluster();
        if is_forwarded {
            lan.broken.push((4, lan.lease_owner()));
        }
        lan.millis_to_lock(4, "x");

        lan.command(4, Command::Leave { within: Duration::ZERO });
        let elapsed = lan.millis_to_lock(1, "x");
        assert!(wait.contains(&elapsed), "{elapsed} ms");
    }
}

// Rule E28.
#[test]
fn rejoining_member_gets_a_new_boot_number_in_the_same_epoch() {
    let mut lan = cluster();
    let before = lan.nodes[&4].clone();
    lan.command(4, LEAVE);
    lan.run(1_000);
    lan.command(4, Command::Join { seeds: Vec::new() });
    lan.run(3_000);
    lan.millis_to_lock(4, "x");

    assert_ne!(lan.nodes[&4].boot(), before.boot());
    assert_eq!(lan.nodes[&4].incarnation().epoch, before.incarnation().epoch);
}

// Rule E25.
#[test]
fn sole_voter_discards_its_lock_summary_if_it_rejoins_after_five_leases() {
    let mut lan = sole_voter();
    leave(&mut lan);
    lan.run(25_000);
    lan.command(1, Command::Join { seeds: Vec::new() });
    assert!(lan.millis_to_lock(1, "x") > RESERVATION_MS);
}

// Rule E19.
#[test]
fn holder_with_a_longer_lease_renews_and_stops_by_the_granted_ttl() {
    let mut lan = cluster();
    let mut config = lease_config();
    config.election.lease *= 8;
    lan.start(boot(5, 1), &config);
    lan.run(2_000);

    lan.millis_to_lock(5, "x");
    lan.run(RESERVATION_MS);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(5));

    // The application never unlocks, so the leave releases the lock after the time to stop.
    lan.command(5, Command::Leave { within: Duration::from_secs(60) });
    let elapsed = lan.millis_to_lock(1, "x");
    assert!((5_000..5_500).contains(&elapsed), "{elapsed} ms");

    let granted = |secs| lan.nodes[&5].locks().granted_ttl(Duration::from_secs(secs)).as_secs();
    assert_eq!([3, 120].map(granted), [3, 15]);
}
