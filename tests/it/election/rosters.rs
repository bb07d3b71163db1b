//! Leases and changes of the roster: two members never lead at a time, and the change that a leader makes leaves a group that can elect the next one.

use bruit_core::quorum::{Roster, RosterChange, Rule, Seat};
use bruit_core::{Answer, Command, ElectionMode, NodeId, Rejected};
use bruit_sim::{Index, Memory, Partition, Violation};

use super::{config, group, mixed};
use crate::support::{Checked, Lan, indices, millis, secs};

fn roster(ids: impl IntoIterator<Item = u64>) -> Roster {
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("n{id}")));
    Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() }
}

fn id(index: u32) -> NodeId {
    NodeId(u64::from(index) + 1)
}

/// Lets a member change the roster, and tries again as long as the last change is unsettled.
fn change(lan: &mut Lan, by: u32, change: &RosterChange) -> Result<Result<Answer, Rejected>, Violation> {
    loop {
        let answer = lan.command(by, Command::ChangeRoster(change.clone()))?;
        if answer != Err(Rejected::RosterUnsettled) {
            return Ok(answer);
        }
        lan.sim.run_for(millis(500))?;
    }
}

/// Who grants a lease for a shorter time than its owner has it would soon grant it to the next.
// Rule E3.
#[test]
fn voters_with_another_lease_grant_none() -> Checked {
    for seed in 0..5 {
        let config = config(ElectionMode::Lease);
        let config_of = config.clone();
        let (mut lan, leader) = mixed(seed, 3, &config, move |id| {
            let mut config = config_of.clone();
            config.election.lease *= if id == NodeId(3) { 8 } else { 1 };
            config
        })?;
        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        lan.sim.run_for(secs(60))?;
    }
    Ok(())
}

// Rule E2.
#[test]
fn a_member_without_elections_does_not_change_the_roster_of_a_leader() -> Checked {
    let config = config(ElectionMode::Lease);
    let config_of = config.clone();
    let (mut lan, _) = mixed(1, 7, &config, move |id| {
        let mut config = config_of.clone();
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

/// One of three voters is isolated, and a second voter's disk rejects writes. The leader adds a fourth and a
/// fifth voter. A partition then puts the two faulty voters on the same side, with the first roster.
// Rule E2.
#[test]
fn a_voter_whose_disk_fails_does_not_count_as_one_that_holds_the_roster() -> Checked {
    let mut config = config(ElectionMode::Lease);
    config.election.durable = true;
    let config_of = config.clone();
    let (mut lan, leader) = mixed(1, 7, &config, move |_| config_of.clone())?;
    let [forgets, away] = [1, 2].map(|step| Index((leader + step) % 3));
    lan.sim.run_for(secs(7))?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![away] })?;
    lan.sim.set_disk_fails(forgets, true)?;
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
    lan.sim.crash(forgets)?;
    lan.sim.set_disk_fails(forgets, false)?;
    lan.sim.heal_all()?;
    lan.sim.partition(&Partition::Split { groups: vec![vec![forgets, away]] })?;
    lan.sim.restart(forgets, Memory::Disk)?;
    change(&mut lan, &mut voters)?;
    lan.sim.run_for(secs(60))
}

// Rule E2.
#[test]
fn a_change_after_which_nobody_could_lead_is_refused() -> Checked {
    let (mut lan, leader) = group(1, 5, &config(ElectionMode::Lease))?;
    let mut domains = Roster { rule: Rule::ActiveDomains, ..roster(1..=5) };
    for (node, seat) in &mut domains.nodes {
        let is_west = *node == id(leader) || *node == id((leader + 1) % 5);
        seat.domain = if is_west { "west" } else { "east" }.to_owned();
    }
    change(&mut lan, leader, &RosterChange::Replace(domains))?.expect("it leads");
    lan.sim.run_for(secs(3))?;
    let silent = |domain: &str| RosterChange::SetActive { domain: domain.to_owned(), active: false };
    assert_eq!(change(&mut lan, leader, &silent("east"))?, Err(Rejected::TooFewVoters), "three of five");
    let none = RosterChange::Replace(Roster::default());
    assert_eq!(change(&mut lan, leader, &none)?, Err(Rejected::TooFewVoters));
    assert!(lan.leads(leader));
    // The leader is in the west, and hands over before it falls silent.
    change(&mut lan, leader, &silent("west"))?.expect("a majority stays");
    let took = lan.until(secs(30), |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    assert!(took < secs(20), "{took:?}");
    Ok(())
}

#[test]
fn a_leader_that_is_removed_hands_over_and_a_removed_voter_does_not_lead() -> Checked {
    let (mut lan, leader) = group(1, 5, &config(ElectionMode::Lease))?;
    let closed = Roster { closed: true, ..roster(1..=5) };
    change(&mut lan, leader, &RosterChange::Replace(closed))?.expect("it leads");
    lan.sim.run_for(secs(3))?;
    change(&mut lan, leader, &RosterChange::Remove(id(leader)))?.expect("it leads");
    lan.until(secs(2), |cluster| cluster.leaders().any(|index| index.0 != leader))?;

    let (mut lan, leader) = group(2, 5, &config(ElectionMode::Lease))?;
    let heir = (0..5).rev().find(|index| *index != leader).expect("five");
    change(&mut lan, leader, &RosterChange::Remove(id(heir)))?.expect("it leads");
    lan.sim.run_for(secs(10))?;
    lan.command(leader, Command::Resign)?.expect("it runs");
    lan.until(secs(2), |cluster| cluster.leaders().next().is_some())?;
    assert!(!lan.leads(heir));
    Ok(())
}

// Rule E16.
#[test]
fn a_leader_that_ceases_to_vote_hands_over() -> Checked {
    let (mut lan, leader) = group(1, 4, &config(ElectionMode::Lease))?;
    let rest = (0..4).filter(|index| *index != leader).map(|index| id(index).0);
    change(&mut lan, leader, &RosterChange::Replace(roster(rest)))?.expect("it leads");
    lan.until(secs(2), |cluster| cluster.leaders().next().is_some()).map(drop)
}

#[test]
fn a_bully_that_a_closed_roster_does_not_name_does_not_lead() -> Checked {
    let (mut lan, _) = group(1, 4, &config(ElectionMode::Bully))?;
    let closed = Roster { closed: true, ..roster(1..=3) };
    lan.command(0, Command::ChangeRoster(RosterChange::Replace(closed)))?.expect("free");
    lan.sim.run_for(secs(60))?;
    assert!(lan.sim.cluster().leaders().map(|index| index.0).eq([2]));
    Ok(())
}
