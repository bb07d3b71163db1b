//! Leaders that give their lease up: the next one leads some round trips later, whatever overtakes what.

use bruit_core::election::Leadership;
use bruit_core::{Command, ElectionMode};
use bruit_sim::{Index, Link, Memory, NetworkConfig, Partition, Reorder};

use super::{config, group};
use crate::support::{Checked, ROUND_TRIP, link, millis, secs};

// Rule E16.
#[test]
#[ignore = "long"]
fn a_leader_that_resigns_hands_over_within_three_round_trips() -> Checked {
    for seed in 0..120 {
        let (mut lan, leader) = group(seed, 5, &config(ElectionMode::Lease))?;
        lan.command(leader, Command::Resign)?.expect("it runs");
        let took = lan.until(secs(16), |cluster| cluster.leaders().next().is_some())?;
        assert!(took <= ROUND_TRIP * 3, "seed {seed}: {took:?}");
    }
    Ok(())
}

/// Those who hear of the leave before the release ignore what the former leader sends.
// Rule E16.
#[test]
fn a_leader_that_leaves_hands_over() -> Checked {
    for seed in 0..20 {
        let (mut lan, leader) = group(seed, 5, &config(ElectionMode::Lease))?;
        lan.command(leader, Command::Leave { within: secs(1) })?.expect("it runs");
        lan.until(secs(1), |cluster| cluster.leaders().next().is_some())?;
    }
    Ok(())
}

// Rule E16.
#[test]
#[ignore = "long"]
fn an_heir_that_leads_is_not_unseated_by_a_late_copy_of_the_release() -> Checked {
    for seed in 0..20 {
        let (mut lan, leader) = group(seed, 5, &config(ElectionMode::Lease))?;
        let reorder = Reorder { ppm: 300_000, by: millis(200) };
        let link = Link { duplicate_ppm: 1_000_000, reorder, ..link() };
        lan.sim.set_network(NetworkConfig::uniform(link))?;
        lan.command(leader, Command::Resign)?.expect("it runs");
        lan.until(secs(8), |cluster| cluster.leaders().next().is_some())?;
        let lost = lan.sim.run_until(secs(3), |cluster| cluster.leaders().next().is_none())?;
        assert_eq!(lost, None, "seed {seed}: the heir has lost its lease");
    }
    Ok(())
}

// Rule E16.
#[test]
fn a_candidate_that_resigns_gives_back_what_it_was_granted() -> Checked {
    for wait in 10..30 {
        let (mut lan, leader) = group(3, 5, &config(ElectionMode::Lease))?;
        let heir = (0..5).rev().find(|index| *index != leader).expect("five");
        lan.command(leader, Command::Resign)?.expect("it runs");
        lan.sim.run_for(millis(wait))?;
        lan.command(heir, Command::Resign)?.expect("it runs");
        let took = lan.until(secs(30), |cluster| cluster.leaders().next().is_some())?;
        assert!(took < secs(3), "it resigns {wait} ms after the leader: {took:?}");
    }
    Ok(())
}

#[test]
fn who_has_left_follows_nobody() -> Checked {
    let (mut lan, leader) = group(1, 5, &config(ElectionMode::Lease))?;
    let other = (leader + 1) % 5;
    lan.command(other, Command::Leave { within: secs(1) })?.expect("it runs");
    lan.sim.run_for(secs(3))?;
    lan.sim.crash(Index(leader))?;
    lan.sim.run_for(secs(60))?;
    let says = lan.node(other).election().leadership();
    assert!(!matches!(says, Leadership::Following { .. }), "{says}");
    Ok(())
}

#[test]
fn voters_that_restart_are_silent_as_long_as_a_lease_can_last() -> Checked {
    for seed in 0..5 {
        let (mut lan, leader) = group(seed, 3, &config(ElectionMode::Lease))?;
        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        for index in (0..3).filter(|index| *index != leader) {
            lan.sim.crash(Index(index))?;
            lan.sim.restart(Index(index), Memory::Disk)?;
        }
        lan.sim.run_for(secs(10))?;
    }
    Ok(())
}
