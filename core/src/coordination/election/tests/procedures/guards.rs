//! The fresh evidence that a stop check, a recovery and a leader without a summary need.

use std::string::{String, ToString as _};
use std::vec::Vec;

use super::*;
use crate::membership::quorum::{Rule, Seat};

fn fast(start: &mut Start) {
    start.config.election.lease = FAST_LEASE;
}

impl Cluster {
    /// Returns the warnings of a stop check, or its obstacle.
    fn check_stop(&mut self, stopped: Option<u64>) -> Result<String, String> {
        let request =
            AdminRequest::new(AdminOp::CheckStop(stopped.map(NodeId))).within(Duration::from_secs(8));
        self.call(Command::Administer(request), |notice| {
            let Notice::Administered { result, .. } = notice else { return None };
            Some(result.as_ref().map(|response| format!("{response:?}")).map_err(AdminError::to_string))
        })
    }

    fn leading_voters(&self) -> Vec<u64> {
        (1..=3).filter(|id| self.lan.nodes[id].election().token(self.lan.now).is_some()).collect()
    }

    fn holds(&self, id: u64) -> bool {
        self.lan.nodes[&id].locks().token("job", self.lan.now).is_some()
    }
}

// Rule J9.
#[test]
fn stop_check_finds_a_failed_idle_disk_without_costing_the_leader() {
    let mut cluster = Cluster::running(3);
    assert!(cluster.check_stop(None).is_ok(), "the first start ends");
    let started = cluster.lan.now;
    assert!(cluster.check_stop(None).is_ok());
    assert!(cluster.lan.now.since(started) <= Duration::from_millis(250));

    let leaders = cluster.lan.leaders();
    cluster.lan.stalled_slot = Some(Slot::Lease);
    let obstacle = cluster.check_stop(Some(3)).expect_err("no voter can write");
    assert!(obstacle.contains("test write of lease.slot"), "{obstacle}");
    assert_eq!(cluster.lan.leaders(), leaders);

    cluster.lan.stalled_slot = None;
    assert!(cluster.check_stop(Some(3)).is_ok());
}

// Rule J9.
#[test]
fn stop_check_refuses_to_stop_the_only_member_between_two_voters() {
    let mut cluster = Cluster::running(3);
    cluster.lan.broken = vec![(2, 3), (3, 2)];
    for stopped in [Some(1), None] {
        let obstacle = cluster.check_stop(stopped).expect_err("the others would be apart");
        assert!(obstacle.contains("without the help of node-1"), "{obstacle}");
    }
    assert!(cluster.check_stop(Some(2)).is_ok());

    cluster.start([4], |_| {});
    assert!(cluster.check_stop(None).is_ok(), "a member without a vote forwards too");
}

// Rule J9.
#[test]
fn stop_check_refuses_if_the_majority_needs_a_voter_with_a_flag() {
    let mut cluster = Cluster::running(3);
    assert!(cluster.check_stop(None).is_ok());
    cluster.lan.flag_link(3, true);
    cluster.lan.flag_link(2, true);
    assert!(!cluster.lan.nodes[&1].has_bad_link(NodeId(3)), "two flags among three are ignored");

    let obstacle = cluster.check_stop(Some(2)).expect_err("the third voter is needed");
    assert!(obstacle.contains("node-3 reports a bad link"), "{obstacle}");

    cluster.lan.flag_link(3, false);
    assert!(cluster.check_stop(Some(2)).is_ok());
}

// Rule J9.
#[test]
fn stop_check_refuses_if_a_needed_voter_misses_most_calls() {
    let mut cluster = Cluster::running(3);
    assert!(cluster.check_stop(None).is_ok());

    cluster.lan.lossy_senders = vec![3];
    for _ in 0..3 {
        assert!(cluster.check_stop(Some(2)).is_err());
    }
}

// Rule J9.
#[test]
#[ignore = "long"]
fn stop_check_passes_quickly_despite_a_loss_of_ten_percent() {
    let mut cluster = Cluster::running(3);
    assert!(cluster.check_stop(None).is_ok());
    cluster.lan.loss = 10;

    let mut quick = 0;
    for _ in 0..50 {
        let started = cluster.lan.now;
        let has_passed = cluster.check_stop(None).is_ok();
        quick += usize::from(has_passed && cluster.lan.now.since(started) <= Duration::from_secs(2));
    }
    assert!(quick >= 45, "{quick} of 50");
}

// Rule J9.
#[test]
fn voters_without_directories_may_increase_their_lease_but_not_reduce_it() {
    let standard = config(ElectionMode::Lease).election.lease;
    for (before, after) in [(standard, FAST_LEASE), (FAST_LEASE, standard)] {
        let mut cluster = Cluster::stopped(3);
        cluster.lan.overrides.clear();
        for (ids, lease) in [(1..=3, before), (1..=1, after)] {
            cluster.lan.stored.clear();
            cluster.start(ids, |start| {
                start.boot.restored = None;
                start.config.election.lease = lease;
            });
            cluster.lan.run(10_000);
        }

        for stopped in [Some(2), None] {
            match cluster.check_stop(stopped) {
                Ok(_) => assert!(after > before),
                Err(obstacle) => {
                    assert!(after < before && obstacle.contains("stop all voters"), "{obstacle}")
                }
            }
        }
    }
}

// Rule J10.
#[test]
fn recovery_is_refused_if_a_voter_without_a_record_responds_within_ten_seconds() {
    let mut cluster = Cluster::running(3);
    cluster.lan.side.insert(1, 1);
    cluster.start([1], |_| {});
    cluster.lan.run(20_000);

    cluster.lan.command(1, Command::Administer(AdminRequest::new(AdminOp::RecoverMajority(vec![NodeId(1)]))));
    cluster.lan.run(9_000);
    cluster.lan.dropped_kinds = vec![Kind::Join];
    cluster.lan.side.clear();
    cluster.lan.run(2_000);

    let is_refusal = |notice: &Notice<'_>| {
        let Notice::Administered { result: Err(error), .. } = notice else { return false };
        matches!(error.reason(), Some(Rejected::VoterAlive(_)))
    };
    assert!(cluster.lan.notices.iter().any(|(_, notice)| is_refusal(notice)));
}

// Rule J10.
#[test]
fn advice_beside_a_wiped_voter_leads_to_a_recovery() {
    let mut cluster = Cluster::running(3);
    assert!(!cluster.lan.nodes[&1].quorum().needs_unconfirmed_voters());
    cluster.lan.nodes.remove(&3);
    cluster.lan.stored.retain(|(id, ..)| *id != 2);
    cluster.start([2], |_| {});
    cluster.lan.run(20_000);
    assert!(cluster.lan.nodes[&1].quorum().needs_unconfirmed_voters());

    let refusal = cluster.administer(AdminOp::RecoverMajority(vec![NodeId(1), NodeId(2)]));
    assert!(refusal.expect_err("one survivor is wiped").to_string().contains("lost its disk, stop it"));

    cluster.lan.nodes.remove(&2);
    assert!(cluster.administer(AdminOp::RecoverMajority(vec![NodeId(1)])).is_ok());
}

// Rule E3.
#[test]
#[ignore = "long"]
fn voter_that_is_replaced_during_a_reduction_of_the_lease_causes_no_second_holder() {
    for is_claimed in [false, true] {
        let mut cluster = Cluster::running(3);
        cluster.start([1], fast);
        cluster.start([4], |_| {});
        cluster.lan.run(10_000);
        cluster.lan.command(4, Command::Lock("job".into()));
        cluster.lan.run(25_000);
        assert!(cluster.holds(4));

        cluster.lan.side.insert(4, u8::from(!is_claimed));
        cluster.lan.stored.retain(|(id, ..)| *id != 2);
        cluster.start([2], fast);
        cluster.lan.command(1, Command::Lock("job".into()));
        cluster.lan.run(8_000);

        // The wait must also outlast the short reservation of a claim, and a change of the leader.
        cluster.lan.side.insert(4, 1);
        let leader =
            [1, 2].into_iter().find(|id| cluster.lan.nodes[id].election().token(cluster.lan.now).is_some());
        let command = if is_claimed { Command::Stand } else { Command::Resign };
        cluster.lan.command(leader.expect("the shorter lease has a majority"), command);
        cluster.lan.run(16_000);
        assert!(!cluster.holds(1));
        cluster.lan.run(5_000);
        assert!(cluster.holds(1) && !cluster.holds(4));
    }
}

// Rule E3.
#[test]
fn voter_that_is_replaced_during_a_reduction_of_the_lease_elects_no_second_leader() {
    // After a second start, the new disk already shows the shorter lease.
    for starts in [1, 2] {
        let mut cluster = Cluster::running(3);
        cluster.start([1], fast);
        cluster.lan.run(35_000);
        let former_leader = cluster.leading_voters()[0];
        let replaced = if former_leader == 2 { 3 } else { 2 };

        cluster.lan.stored.retain(|(id, ..)| *id != replaced);
        for _ in 0..starts {
            cluster.start([replaced], fast);
            cluster.lan.run(200);
        }
        for _ in 0..80 {
            cluster.lan.run(100);
            assert!(cluster.leading_voters().len() <= 1);
        }
        core::assert_matches!(cluster.leading_voters()[..], [leader] if leader != former_leader);
    }
}

// Rule E3.
#[test]
fn much_longer_lease_delays_only_a_voter_that_may_have_granted_it() {
    let mut cluster = Cluster::running(3);
    let wipe = |cluster: &mut Cluster| {
        cluster.lan.stored.retain(|(id, ..)| *id != 2);
        cluster.start([2], |_| {});
    };
    let has_leader = |cluster: &mut Cluster| {
        cluster.lan.run(20_000);
        cluster.leading_voters().len() == 1
    };

    wipe(&mut cluster);
    assert!(has_leader(&mut cluster));
    cluster.lan.run(10_000); // the new directory completes its history after five leases
    cluster.start([3], |start| start.config.election.lease = Duration::from_secs(600));
    assert!(has_leader(&mut cluster), "voter 2 has voted since its start");
    cluster.start([2], |_| {});
    assert!(has_leader(&mut cluster), "its disk shows all its votes");

    wipe(&mut cluster);
    assert!(!has_leader(&mut cluster), "it may have granted the longer lease");
    cluster.start([3], |_| {});
    assert!(has_leader(&mut cluster), "no process has that lease any more");
}

// Rule E3.
#[test]
fn voter_that_rejoins_outwaits_a_longer_lease_of_a_stand_in_even_if_it_restarts() {
    for restarts in [false, true] {
        let mut cluster = Cluster::running(3);
        cluster.lan.command(2, Command::Leave { within: Duration::from_secs(5) });
        cluster.lan.run(15_000);
        cluster.start([3], |start| start.config.election.lease = Duration::from_secs(30));

        cluster.lan.command(2, Command::Join { seeds: vec![addr(1)] });
        cluster.lan.run(2_000);
        if restarts {
            cluster.start([2], |_| {});
        }

        cluster.lan.run(23_000);
        assert!(cluster.leading_voters().is_empty(), "restarts: {restarts}");
        cluster.lan.run(20_000);
        assert_eq!(cluster.leading_voters().len(), 1, "restarts: {restarts}");
    }
}

// Rule E25.
#[test]
fn restart_after_a_rejoin_resumes_no_saved_votes() {
    for rejoins in [false, true] {
        let mut cluster = Cluster::running(3);
        cluster.lan.command(2, Command::Leave { within: Duration::from_secs(5) });
        cluster.lan.run(1_000);
        let clock_after_leave = cluster.lan.boot_from_disk(2).epoch;
        cluster.lan.run(14_000);

        // The leader's next renewal would void the saved votes too.
        cluster.lan.side.insert(2, 1);
        if rejoins {
            cluster.lan.command(2, Command::Join { seeds: vec![addr(1)] });
        }
        cluster.lan.run(4_000);

        // With a clock that is set back, the saved votes look recent. Only the rejoin has seen the absence.
        cluster.lan.side.clear();
        cluster.start([2], |start| start.boot.epoch = clock_after_leave);
        cluster.lan.run(2_000);
        assert_eq!(cluster.lan.nodes[&2].startup_wait(cluster.lan.now).is_some(), rejoins);
    }
}

// Rules E3 and E25.
#[test]
fn incomplete_history_adds_no_wait_to_a_rolling_restart() {
    let mut cluster = Cluster::running(3);
    cluster.lan.stored.retain(|(id, ..)| *id != 2);
    cluster.start([2], |_| {});
    cluster.lan.run(8_000);

    cluster.lan.command(2, Command::Leave { within: Duration::from_secs(5) });
    cluster.lan.run(1_000);
    cluster.start([2], |_| {});
    cluster.lan.run(500);
    let wait = |cluster: &Cluster| cluster.lan.nodes[&2].startup_wait(cluster.lan.now);
    assert_eq!(wait(&cluster), None, "a graceful stop has saved its votes");

    cluster.start([2], |_| {});
    cluster.lan.run(500);
    let remaining = wait(&cluster).expect("a crash has saved nothing").remaining;
    assert!(remaining <= config(ElectionMode::Lease).election.grant(), "{remaining:?}");
}

// Rule E3.
#[test]
fn longer_lease_counts_as_used_only_once_a_voter_leads_under_it() {
    let is_used = |cluster: &Cluster| cluster.lan.nodes[&1].election().has_seen_longer_lease_used();
    let longer = |start: &mut Start| start.config.election.lease = Duration::from_secs(8);

    let mut cluster = Cluster::running(3);
    cluster.start([3], longer);
    cluster.lan.run(12_000);
    assert!(!is_used(&cluster));

    cluster.start([2], longer);
    cluster.lan.run(20_000);
    assert!(is_used(&cluster));
}

// Rule E28.
#[test]
fn deactivated_domain_shortens_no_reservation() {
    let mut cluster = Cluster::running(3);
    cluster.start([4], |_| {});
    let mut roster = cluster.lan.nodes[&1].quorum().roster().expect("the voters run").clone();
    roster.rule = Rule::ActiveDomains;
    roster.nodes.insert(NodeId(4), Seat::new("node-4"));
    for (id, seat) in &mut roster.nodes {
        seat.domain = if id.0 == 4 { "west" } else { "east" }.into();
    }
    cluster.lan.run(1_000);
    cluster.administer(AdminOp::ChangeRoster(RosterChange::Replace(roster))).expect("the voters stay");

    for id in [4, 1] {
        cluster.lan.run(1_000);
        cluster.lan.command(id, Command::Lock("job".into()));
    }
    assert!(cluster.holds(4));

    let change = RosterChange::SetActive { domain: "west".into(), active: false };
    cluster.administer(AdminOp::ChangeRoster(change)).expect("the domain has no voter");
    cluster.lan.run(15_000);
    assert!(!cluster.holds(1) && !cluster.holds(4));
    cluster.lan.run(10_000);
    assert!(cluster.holds(1));
}
