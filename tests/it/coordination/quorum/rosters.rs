//! Roster changes that coincide with joins, crashes, domain deactivation and long partitions.

use bruit_core::{Notice, Phase, Rejected};
use bruit_sim::{NetworkConfig, Violation};

use super::*;
use crate::support::link;

fn add(node: u64) -> RosterChange {
    RosterChange::Add { id: NodeId(node), seat: Seat::new("spare") }
}

// Rule E12: the highest roster version wins.
#[test]
fn joiner_cannot_change_roster_before_fetching_it() -> Checked {
    let mut lan = Lan::of_voters(620, 3)?;
    lan.sim.spawn_many(1)?;
    let answer = lan.command(3, Command::ChangeRoster(add(99)))?;
    core::assert_matches!(answer, Err(Rejected::NoRoster | Rejected::RosterOutdated));

    lan.sim.run_for(secs(5))?;
    lan.change_roster(3, add(99))?;
    lan.until_roster_converged()?;
    let rosters = (0..4).map(|index| lan.node(index).quorum().roster().map(|roster| roster.nodes.len()));
    assert!(rosters.eq([Some(4); 4]), "three voters and the spare one");
    Ok(())
}

// Rule E12: the highest roster version wins.
#[test]
fn roster_spreads_after_its_author_crashes() -> Checked {
    let mut lan = Lan::of_voters(621, 5)?;

    // The new roster reaches only one member before its author crashes.
    lan.sim.partition(&Partition::OneWay { from: vec![Index(0)], to: indices(2..5) })?;
    lan.change_roster(0, add(99))?;
    lan.until(secs(2), |cluster| {
        let version =
            |index| cluster.node(Index(index)).map(|node: &bruit_core::Node| node.quorum().version());
        version(0) == version(1)
    })?;

    lan.sim.crash(Index(0))?;
    lan.sim.heal_all()?;
    let version = lan.node(1).quorum().version();
    lan.until(secs(5), |cluster| {
        cluster.nodes().filter(|(index, _)| index.0 > 0).all(|(_, node)| node.quorum().version() == version)
    })?;
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn long_partition_heals_through_roster_addresses() -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(600);
    let mut lan = Lan::configured(622, 5, &config)?;
    lan.set_roster(0, voters(0..5))?;
    lan.until_roster_converged()?;

    // Crash the only seed, so that it cannot heal the partition.
    lan.sim.crash(Index(0))?;
    lan.sim.run_for(secs(60))?;
    lan.sim.partition(&Partition::Split { groups: vec![indices(1..3)] })?;
    lan.sim.run_for(secs(1_800))?;
    assert_eq!(lan.state(1, 3), None, "forgotten");

    lan.sim.heal_all()?;
    lan.until_quorum_state(secs(120), 1..5, Up)?;
    assert!(lan.sim.run_until(secs(120), Cluster::all_know_all)?.is_some());
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn an_unlisted_member_stays_hidden_when_it_rejoins_after_being_forgotten() -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(300);
    let mut lan = Lan::configured(623, 4, &config)?;
    lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
    lan.until_roster_converged()?;
    assert!((0..3).all(|index| lan.state(index, 3).is_none()));

    lan.sim.crash(Index(3))?;
    lan.sim.run_for(secs(1_200))?;
    lan.notices.clear();
    lan.sim.restart(Index(3), Memory::Amnesia)?;
    lan.sim.run_for(secs(30))?;

    assert!((0..3).all(|index| lan.state(index, 3).is_none()));
    let mentions_outsider =
        |notice: &Notice<'_>| matches!(notice, Notice::Member { member, .. } if member.id == id(3));
    assert!((0..3).all(|index| !lan.notices.has(index, mentions_outsider)));

    lan.set_roster(0, voters(0..3))?;
    lan.sim.run_for(secs(2))?;
    assert!((0..3).all(|index| lan.state(index, 3).is_some()), "an open roster shows it");
    Ok(())
}

/// Deactivates the second zone, reactivates it after `wait`, and runs until all members are in quorum.
fn toggle_zone(seed: u64, wait: Duration) -> Checked {
    let mut lan = Lan::configured(seed, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(wait)?;
    lan.change_roster(0, zone(1, true))?;
    lan.until_quorum_state(secs(120), 0..6, Up)?;
    Ok(())
}

// Rule E15: the nodes of an inactive domain rejoin when it is reactivated.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn zone_can_be_reactivated_at_any_stage_of_deactivation() -> Checked {
    for step in 0..40 {
        toggle_zone(630 + step, millis(100 * step))?;
    }
    Ok(())
}

// Rule E15: the nodes of an inactive domain rejoin when it is reactivated.
#[test]
fn a_rejoin_in_an_inactive_zone_takes_effect_on_reactivation() -> Checked {
    let mut lan = Lan::configured(624, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(20))?;
    assert!([2, 3].iter().all(|index| lan.node(*index).phase() == Phase::Left));

    for index in [2, 3] {
        let answer = lan.command(index, Command::Leave { within: secs(1) })?;
        assert!(answer.is_ok(), "{answer:?}");
    }

    let answer = lan.command(2, Command::Join { seeds: vec![addr(0)] })?;
    assert!(answer.is_ok(), "{answer:?}");
    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.node(2).phase(), Phase::Left, "its zone is still inactive");

    lan.change_roster(0, zone(1, true))?;
    lan.until_quorum_state(secs(30), 2..3, Up)?;
    assert_eq!(lan.node(3).phase(), Phase::Left, "it has left permanently");
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn joiner_on_minority_side_has_no_quorum() -> Checked {
    for seed in 670..674 {
        let mut lan = Lan::of_voters(seed, 5)?;
        lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
        lan.sim.spawn_many(1)?;
        lan.sim.partition(&Partition::Split { groups: vec![vec![Index(0), Index(1), Index(5)]] })?;

        // The joiner may be Up until the existing members have detected the partition, and that news has reached it.
        let mut up_until = lan.sim.now();
        for _ in 0..300 {
            lan.sim.run_for(millis(100))?;
            if lan.quorum_state(0) == Up || lan.quorum_state(1) == Up {
                up_until = lan.sim.now() + secs(2);
            }

            let may_be_up = lan.sim.now() <= up_until;
            assert!(may_be_up || lan.quorum_state(5) != Up, "{}", lan.node(5).quorum().reason());
        }
    }
    Ok(())
}

#[test]
fn an_inactive_node_rejects_all_roster_changes_except_reactivation() -> Checked {
    let mut lan = Lan::configured(625, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(30))?;

    let answer = lan.command(2, Command::ChangeRoster(add(90)))?;
    assert_eq!(answer, Err(Rejected::InactiveDomain));

    // If all zones are inactive, a node must be able to reactivate them although it is inactive itself.
    lan.change_roster(0, zone(2, false))?;
    lan.change_roster(0, zone(0, false))?;
    lan.sim.run_for(secs(30))?;
    lan.change_roster(0, zone(0, true))?;
    lan.until_quorum_state(secs(5), 0..2, NotInQuorum)?;

    lan.change_roster(0, zone(2, true))?;
    lan.change_roster(0, zone(1, true))?;
    lan.until_quorum_state(secs(60), 0..6, Up)?;
    Ok(())
}

/// Deactivates the second zone and calls `meanwhile`. The member that `meanwhile` returns then reactivates
/// the zone.
fn check_reactivation(
    seed: u64,
    roster: Roster,
    meanwhile: impl FnOnce(&mut Lan) -> Result<u32, Violation>,
) -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(600);
    let mut lan = Lan::configured(seed, 6, &config)?;
    lan.set_roster(0, roster)?;
    lan.until_roster_converged()?;

    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(30))?;

    let by = meanwhile(&mut lan)?;
    lan.change_roster(by, zone(1, true))?;
    lan.until_quorum_state(secs(60), 2..4, Up)?;
    Ok(())
}

fn restart(lan: &mut Lan, nodes: &[u32]) -> Checked {
    for index in nodes {
        lan.sim.crash(Index(*index))?;
    }
    for index in nodes {
        lan.sim.restart(Index(*index), Memory::Disk)?;
    }
    lan.sim.run_for(secs(20))
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_zone_can_be_reactivated_after_its_members_were_forgotten() -> Checked {
    let mut without_addrs = zones();
    for seat in without_addrs.nodes.values_mut() {
        seat.addr = None;
    }
    check_reactivation(626, without_addrs.clone(), |lan| restart(lan, &[0, 1, 4, 5]).map(|()| 0))?;
    check_reactivation(627, without_addrs, |lan| lan.sim.run_for(secs(1_800)).map(|()| 0))?;

    check_reactivation(628, zones(), |lan| {
        // Zone 2 will reactivate zone 1, although the last roster that zone 1 has seen lists zone 2 as
        // inactive.
        lan.change_roster(0, zone(2, false))?;
        lan.sim.run_for(secs(30))?;
        restart(lan, &[2, 3])?;
        lan.change_roster(0, zone(2, true))?;
        lan.until_quorum_state(secs(60), 4..6, Up)?;
        lan.change_roster(4, zone(0, false))?;
        lan.sim.run_for(secs(30))?;
        Ok(4)
    })
}

/// After its domain is deactivated, a node keeps running briefly so that other members can fetch the roster.
// Rule E15: the nodes of an inactive domain rejoin when it is reactivated.
#[test]
fn a_join_command_does_not_cancel_the_deactivation_of_a_node() -> Checked {
    let mut lan = Lan::configured(629, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;
    lan.change_roster(0, zone(1, false))?;
    lan.until_roster_converged()?;

    let joined = lan.command(2, Command::Join { seeds: vec![addr(0)] })?;
    assert!(joined.is_ok(), "{joined:?}");
    lan.until_quorum_state(secs(30), 2..4, NotInQuorum)?;

    let sent = |lan: &Lan| lan.node(2).stats().datagrams_sent;
    let before = sent(&lan);
    lan.sim.run_for(secs(60))?;
    assert_eq!(sent(&lan), before);
    Ok(())
}
