//! Lease handover: the successor leads within a few round trips, even if messages are reordered.

use bruit_core::election::Leadership;
use bruit_core::{Command, ElectionMode};
use bruit_sim::{Index, Link, Memory, NetworkConfig, Partition, Reorder};

use super::{config, elected_cluster};
use crate::support::{Checked, ROUND_TRIP, link, millis, secs};

// Rule E16: a released lease ends promptly.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn resigning_leader_hands_over_within_three_round_trips() -> Checked {
    for seed in 0..120 {
        let (mut lan, leader) = elected_cluster(seed, 5, &config(ElectionMode::Lease))?;
        lan.command(leader, Command::Resign)?.expect("the node is running");
        let elapsed = lan.until(secs(16), |cluster| cluster.leaders().next().is_some())?;
        assert!(elapsed <= ROUND_TRIP * 3, "seed {seed}: {elapsed:?}");
    }
    Ok(())
}

/// Members ignore messages from a member that has left. The handover must therefore work even if they learn
/// of the leader's leave before they receive its lease release.
// Rule E16: a released lease ends promptly.
#[test]
fn leader_hands_over_its_lease_when_it_leaves() -> Checked {
    for seed in 0..20 {
        let (mut lan, leader) = elected_cluster(seed, 5, &config(ElectionMode::Lease))?;
        lan.command(leader, Command::Leave { within: secs(1) })?.expect("the node is running");
        lan.until(secs(1), |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    }
    Ok(())
}

// Rule E16: a released lease ends promptly.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn late_duplicate_of_a_lease_release_does_not_unseat_the_new_leader() -> Checked {
    for seed in 0..20 {
        let (mut lan, leader) = elected_cluster(seed, 5, &config(ElectionMode::Lease))?;
        let reorder = Reorder { ppm: 300_000, by: millis(200) };
        let link = Link { duplicate_ppm: 1_000_000, reorder, ..link() };
        lan.sim.set_network(NetworkConfig::uniform(link))?;

        lan.command(leader, Command::Resign)?.expect("the node is running");
        lan.until(secs(8), |cluster| cluster.leaders().next().is_some())?;
        let lost = lan.sim.run_until(secs(3), |cluster| cluster.leaders().next().is_none())?;
        assert_eq!(lost, None, "seed {seed}: the successor has lost its lease");
    }
    Ok(())
}

// Rule E16: a released lease ends promptly.
#[test]
fn resigning_candidate_releases_its_votes() -> Checked {
    for wait in 10..30 {
        let (mut lan, leader) = elected_cluster(3, 5, &config(ElectionMode::Lease))?;
        let successor = (0..5).rev().find(|index| *index != leader).expect("the cluster has other members");

        lan.command(leader, Command::Resign)?.expect("the node is running");
        lan.sim.run_for(millis(wait))?;
        lan.command(successor, Command::Resign)?.expect("the node is running");

        let elapsed = lan.until(secs(30), |cluster| cluster.leaders().next().is_some())?;
        assert!(elapsed < secs(3), "it resigns {wait} ms after the leader: {elapsed:?}");
    }
    Ok(())
}

#[test]
fn departed_member_follows_no_leader() -> Checked {
    let (mut lan, leader) = elected_cluster(1, 5, &config(ElectionMode::Lease))?;
    let other = (leader + 1) % 5;
    lan.command(other, Command::Leave { within: secs(1) })?.expect("the node is running");
    lan.sim.run_for(secs(3))?;
    lan.sim.crash(Index(leader))?;
    lan.sim.run_for(secs(60))?;

    let leadership = lan.node(other).election().leadership();
    assert!(!matches!(leadership, Leadership::Following { .. }), "{leadership}");
    Ok(())
}

#[test]
fn restarted_voters_abstain_for_one_lease_duration() -> Checked {
    for seed in 0..5 {
        let (mut lan, leader) = elected_cluster(seed, 3, &config(ElectionMode::Lease))?;
        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        for index in (0..3).filter(|index| *index != leader) {
            lan.sim.crash(Index(index))?;
            lan.sim.restart(Index(index), Memory::Disk)?;
        }

        // The restarted voters do not remember the old lease, so they must wait for as long as any lease lasts.
        let lease = lan.config.election.lease;
        let waited = lan.until(lease * 10, |cluster| cluster.leaders().any(|index| index.0 != leader))?;
        assert!(waited >= lease, "seed {seed}: a new leader after {waited:?}");
    }
    Ok(())
}
