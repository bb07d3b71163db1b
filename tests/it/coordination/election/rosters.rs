//! Roster changes under leases: there is never more than one leader, and the new roster can always elect a
//! leader.

use bruit_core::quorum::{Roster, RosterChange, Rule, Seat};
use bruit_core::{Answer, Command, ElectionMode, NodeId, Rejected};
use bruit_sim::{Index, Memory, Partition, Violation};

use super::{config, elected_cluster, elected_cluster_with};
use crate::support::{Checked, Lan, indices, millis, secs};

fn roster(ids: impl IntoIterator<Item = u64>) -> Roster {
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("n{id}")));
    Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() }
}

fn id(index: u32) -> NodeId {
    NodeId(u64::from(index) + 1)
}

/// Submits a roster change at member `by`, and retries until the previous change is committed.
fn change(lan: &mut Lan, by: u32, change: &RosterChange) -> Result<Result<Answer, Rejected>, Violation> {
    loop {
        let answer = lan.command(by, Command::ChangeRoster(change.clone()))?;
        if answer != Err(Rejected::RosterUncommitted) {
            return Ok(answer);
        }
        lan.sim.run_for(millis(500))?;
    }
}

/// The risk: a voter that is configured with a shorter lease could elect a second leader while the first
/// leader's lease is still valid.
// Rule E3: a restarted voter waits for one lease.
#[test]
fn mismatched_lease_durations_do_not_cause_two_leaders() -> Checked {
    for seed in 0..5 {
        let config = config(ElectionMode::Lease);
        let node_config = config.clone();
        let (mut lan, leader) = elected_cluster_with(seed, 3, &config, move |id| {
            let mut config = node_config.clone();
            config.election.lease *= if id == NodeId(3) { 8 } else { 1 };
            config
        })?;

        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        lan.sim.run_for(secs(60))?;
    }
    Ok(())
}

// Rule E2: rosters change one voter at a time.
#[test]
fn member_with_elections_off_cannot_change_roster() -> Checked {
    let config = config(ElectionMode::Lease);
    let node_config = config.clone();
    let (mut lan, _) = elected_cluster_with(1, 7, &config, move |id| {
        let mut config = node_config.clone();
        if id == NodeId(7) {
            config.election.mode = ElectionMode::Off;
        }
        config
    })?;

    lan.sim.partition(&Partition::Split { groups: vec![indices(0..3)] })?;
    let answer = lan.command(6, Command::ChangeRoster(RosterChange::Replace(roster(4..=6))))?;
    assert_eq!(answer, Err(Rejected::NotLeader));
    lan.sim.run_for(secs(15))
}

/// The leader tries to add two voters while one of the three original voters is isolated and another cannot
/// write to disk. Those two faulty voters then form one side of a partition. They are a majority of the
/// original roster, so they could elect a second leader.
// Rule E2: rosters change one voter at a time.
#[test]
fn a_voter_with_a_failing_disk_cannot_confirm_a_roster_change() -> Checked {
    let mut config = config(ElectionMode::Lease);
    config.election.durable = true;
    let node_config = config.clone();
    let (mut lan, leader) = elected_cluster_with(1, 7, &config, move |_| node_config.clone())?;
    let [failing_disk, isolated] = [1, 2].map(|step| Index((leader + step) % 3));
    lan.sim.run_for(secs(7))?;

    lan.sim.partition(&Partition::Isolate { nodes: vec![isolated] })?;
    lan.sim.set_disk_fails(failing_disk, true)?;

    let mut voters = 4;
    let change = |lan: &mut Lan, voters: &mut u64| -> Checked {
        for _ in 0..20 {
            let answer =
                lan.command(leader, Command::ChangeRoster(RosterChange::Replace(roster(1..=*voters))))?;
            *voters += u64::from(answer.is_ok() && *voters < 5);
            lan.sim.run_for(millis(500))?;
        }
        Ok(())
    };
    change(&mut lan, &mut voters)?;

    lan.sim.crash(failing_disk)?;
    lan.sim.set_disk_fails(failing_disk, false)?;
    lan.sim.heal_all()?;
    lan.sim.partition(&Partition::Split { groups: vec![vec![failing_disk, isolated]] })?;
    lan.sim.restart(failing_disk, Memory::Disk)?;

    change(&mut lan, &mut voters)?;
    lan.sim.run_for(secs(60))
}

// Rule E2: rosters change one voter at a time.
#[test]
fn roster_change_with_too_few_voters_is_rejected() -> Checked {
    let (mut lan, leader) = elected_cluster(1, 5, &config(ElectionMode::Lease))?;
    let mut domains = Roster { rule: Rule::ActiveDomains, ..roster(1..=5) };
    for (node, seat) in &mut domains.nodes {
        let is_west = *node == id(leader) || *node == id((leader + 1) % 5);
        seat.domain = if is_west { "west" } else { "east" }.to_owned();
    }
    change(&mut lan, leader, &RosterChange::Replace(domains))?.expect("the member is the leader");
    lan.sim.run_for(secs(3))?;

    let deactivate = |domain: &str| RosterChange::SetActive { domain: domain.to_owned(), active: false };
    assert_eq!(change(&mut lan, leader, &deactivate("east"))?, Err(Rejected::TooFewVoters), "three of five");
    let none = RosterChange::Replace(Roster::default());
    assert_eq!(change(&mut lan, leader, &none)?, Err(Rejected::TooFewVoters));
    assert!(lan.leads(leader));

    // Deactivating "west" takes the leader itself out of the cluster, so it must hand over first.
    change(&mut lan, leader, &deactivate("west"))?.expect("a majority stays");
    let elapsed = lan.until(secs(30), |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    assert!(elapsed < secs(20), "{elapsed:?}");
    Ok(())
}

#[test]
fn member_removed_from_the_roster_no_longer_leads() -> Checked {
    let (mut lan, leader) = elected_cluster(1, 5, &config(ElectionMode::Lease))?;
    let closed = Roster { closed: true, ..roster(1..=5) };
    change(&mut lan, leader, &RosterChange::Replace(closed))?.expect("the member is the leader");
    lan.sim.run_for(secs(3))?;
    change(&mut lan, leader, &RosterChange::Remove(id(leader)))?.expect("the member is the leader");
    lan.until(secs(2), |cluster| cluster.leaders().any(|index| index.0 != leader))?;

    let (mut lan, leader) = elected_cluster(2, 5, &config(ElectionMode::Lease))?;
    let successor = (0..5).rev().find(|index| *index != leader).expect("the cluster has other members");
    change(&mut lan, leader, &RosterChange::Remove(id(successor)))?.expect("the member is the leader");
    lan.sim.run_for(secs(10))?;
    lan.command(leader, Command::Resign)?.expect("the node is running");
    lan.until(secs(2), |cluster| cluster.leaders().next().is_some())?;
    assert!(!lan.leads(successor));
    Ok(())
}

// Rule E16: a released lease ends promptly.
#[test]
fn leader_hands_over_when_it_stops_being_a_voter() -> Checked {
    let (mut lan, leader) = elected_cluster(1, 4, &config(ElectionMode::Lease))?;
    let remaining = (0..4).filter(|index| *index != leader).map(|index| id(index).0);
    change(&mut lan, leader, &RosterChange::Replace(roster(remaining)))?.expect("the member is the leader");
    lan.until(secs(2), |cluster| cluster.leaders().any(|index| index.0 != leader)).map(drop)
}

#[test]
fn bully_does_not_elect_member_outside_closed_roster() -> Checked {
    let (mut lan, _) = elected_cluster(1, 4, &config(ElectionMode::Bully))?;
    let closed = Roster { closed: true, ..roster(1..=3) };
    lan.command(0, Command::ChangeRoster(RosterChange::Replace(closed)))?
        .expect("any member may create the first roster");
    lan.sim.run_for(secs(60))?;
    assert!(lan.sim.cluster().leaders().map(|index| index.0).eq([2]));
    Ok(())
}
