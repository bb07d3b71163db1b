//! Changes of the roster at bad moments: by a newcomer, by a holder that dies, while nodes fall silent, after long cuts.

use bruit_core::{Notice, Phase, Rejected};
use bruit_sim::{NetworkConfig, Violation};

use super::*;
use crate::support::link;

fn add(node: u64) -> RosterChange {
    RosterChange::Add { id: NodeId(node), seat: Seat::new("spare") }
}

// Rule E12.
#[test]
fn a_newcomer_changes_no_part_of_a_roster_that_it_has_not_read() -> Checked {
    let mut lan = Lan::of_voters(620, 3)?;
    lan.sim.spawn_many(1)?;
    let answer = lan.command(3, Command::ChangeRoster(add(99)))?;
    assert!(matches!(answer, Err(Rejected::NoRoster | Rejected::RosterOutdated)), "{answer:?}");
    lan.sim.run_for(secs(5))?;
    lan.change_roster(3, add(99))?;
    lan.until_all_have_the_roster()?;
    let rosters = (0..4).map(|index| lan.node(index).quorum().roster().map(|roster| roster.nodes.len()));
    assert!(rosters.eq([Some(4); 4]), "three voters and the spare one");
    Ok(())
}

// Rule E12.
#[test]
fn a_roster_is_read_from_others_if_its_first_holder_dies() -> Checked {
    let mut lan = Lan::of_voters(621, 5)?;
    // The word reaches one member only before its source is gone.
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
fn sides_that_have_forgotten_each_other_meet_through_the_roster() -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(600);
    let mut lan = Lan::configured(622, 5, &config)?;
    lan.set_roster(0, voters(0..5))?;
    lan.until_all_have_the_roster()?;
    // The member through which all have joined is gone.
    lan.sim.crash(Index(0))?;
    lan.sim.run_for(secs(60))?;
    lan.sim.partition(&Partition::Split { groups: vec![indices(1..3)] })?;
    lan.sim.run_for(secs(1_800))?;
    assert_eq!(lan.state(1, 3), None, "forgotten");
    lan.sim.heal_all()?;
    lan.until_all_stand(secs(120), 1..5, Up)?;
    assert!(lan.sim.run_until(secs(120), Cluster::all_know_all)?.is_some());
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_outsider_stays_hidden_when_it_was_forgotten_and_returns() -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(300);
    let mut lan = Lan::configured(623, 4, &config)?;
    lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
    lan.until_all_have_the_roster()?;
    assert!((0..3).all(|index| lan.state(index, 3).is_none()));
    lan.sim.crash(Index(3))?;
    lan.sim.run_for(secs(1_200))?;
    lan.notices.clear();
    lan.sim.restart(Index(3), Memory::Amnesia)?;
    lan.sim.run_for(secs(30))?;
    assert!((0..3).all(|index| lan.state(index, 3).is_none()));
    let tells = |notice: &Notice<'_>| matches!(notice, Notice::Member { member, .. } if member.id == id(3));
    assert!((0..3).all(|index| !lan.notices.has(index, tells)));
    lan.set_roster(0, voters(0..3))?;
    lan.sim.run_for(secs(2))?;
    assert!((0..3).all(|index| lan.state(index, 3).is_some()), "an open roster shows it");
    Ok(())
}

/// Makes the second zone inactive and active again after a time, and returns once all are up.
fn toggle(seed: u64, wait: Duration) -> Checked {
    let mut lan = Lan::configured(seed, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(wait)?;
    lan.change_roster(0, zone(1, true))?;
    lan.until_all_stand(secs(120), 0..6, Up)?;
    Ok(())
}

// Rule E15.
#[test]
#[ignore = "long"]
fn a_zone_that_is_active_again_returns_at_any_moment_of_its_silence() -> Checked {
    (0..40).try_for_each(|step| toggle(630 + step, millis(100 * step)))
}

// Rule E15.
#[test]
fn a_silent_node_that_leaves_and_joins_returns_with_its_zone() -> Checked {
    let mut lan = Lan::configured(624, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(20))?;
    assert!([2, 3].iter().all(|index| lan.node(*index).phase() == Phase::Left));
    [2, 3].iter().try_for_each(|index| {
        let answer = lan.command(*index, Command::Leave { within: secs(1) })?;
        assert!(answer.is_ok(), "{answer:?}");
        Ok(())
    })?;
    let answer = lan.command(2, Command::Join { seeds: vec![addr(0)] })?;
    assert!(answer.is_ok(), "{answer:?}");
    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.node(2).phase(), Phase::Left, "its zone is still inactive");
    lan.change_roster(0, zone(1, true))?;
    lan.until_all_stand(secs(30), 2..3, Up)?;
    assert_eq!(lan.node(3).phase(), Phase::Left, "it has left permanently");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_newcomer_on_the_side_without_the_quorum_is_not_up() -> Checked {
    for seed in 670..674 {
        let mut lan = Lan::of_voters(seed, 5)?;
        lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
        lan.sim.spawn_many(1)?;
        lan.sim.partition(&Partition::Split { groups: vec![vec![Index(0), Index(1), Index(5)]] })?;
        for _ in 0..300 {
            lan.sim.run_for(millis(100))?;
            // The first seconds belong to the members: they have not found the others failed yet.
            let may_be_up = lan.standing(0) == Up || lan.standing(1) == Up;
            assert!(may_be_up || lan.standing(5) != Up, "{}", lan.node(5).quorum().reason());
        }
    }
    Ok(())
}

#[test]
fn a_silent_node_changes_nothing_behind_the_back_of_the_others() -> Checked {
    let mut lan = Lan::configured(625, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(30))?;
    let answer = lan.command(2, Command::ChangeRoster(add(90)))?;
    assert_eq!(answer, Err(Rejected::InactiveDomain));
    // If all are silent, somebody must begin.
    lan.change_roster(0, zone(2, false))?;
    lan.change_roster(0, zone(0, false))?;
    lan.sim.run_for(secs(30))?;
    lan.change_roster(0, zone(0, true))?;
    lan.until_all_stand(secs(5), 0..2, NotInQuorum)?;
    lan.change_roster(0, zone(2, true))?;
    lan.change_roster(0, zone(1, true))?;
    lan.until_all_stand(secs(60), 0..6, Up)?;
    Ok(())
}

/// Makes the second zone inactive, lets `meanwhile` happen, and calls the zone back.
fn call_back(
    seed: u64,
    roster: Roster,
    meanwhile: impl FnOnce(&mut Lan) -> Result<u32, Violation>,
) -> Checked {
    let mut config = config();
    config.membership.forget_after = secs(600);
    let mut lan = Lan::configured(seed, 6, &config)?;
    lan.set_roster(0, roster)?;
    lan.until_all_have_the_roster()?;
    lan.change_roster(0, zone(1, false))?;
    lan.sim.run_for(secs(30))?;
    let by = meanwhile(&mut lan)?;
    lan.change_roster(by, zone(1, true))?;
    lan.until_all_stand(secs(60), 2..4, Up)?;
    Ok(())
}

fn restart(lan: &mut Lan, nodes: &[u32]) -> Checked {
    nodes.iter().try_for_each(|index| lan.sim.crash(Index(*index)))?;
    nodes.iter().try_for_each(|index| lan.sim.restart(Index(*index), Memory::Disk))?;
    lan.sim.run_for(secs(20))
}

#[test]
#[ignore = "long"]
fn a_silent_zone_returns_after_restarts_and_when_it_was_forgotten() -> Checked {
    let mut bare = zones();
    bare.nodes.values_mut().for_each(|seat| seat.addr = None);
    call_back(626, bare.clone(), |lan| restart(lan, &[0, 1, 4, 5]).map(|()| 0))?;
    call_back(627, bare, |lan| lan.sim.run_for(secs(1_800)).map(|()| 0))?;
    call_back(628, zones(), |lan| {
        // Those that call the zone back were inactive when it last read the roster.
        lan.change_roster(0, zone(2, false))?;
        lan.sim.run_for(secs(30))?;
        restart(lan, &[2, 3])?;
        lan.change_roster(0, zone(2, true))?;
        lan.until_all_stand(secs(60), 4..6, Up)?;
        lan.change_roster(4, zone(0, false))?;
        lan.sim.run_for(secs(30))?;
        Ok(4)
    })
}

/// Its domain is inactive, and it runs on for some moments, so that the others read the roster.
// Rule E15.
#[test]
fn who_joins_shortly_before_the_silence_falls_silent() -> Checked {
    let mut lan = Lan::configured(629, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    lan.change_roster(0, zone(1, false))?;
    lan.until_all_have_the_roster()?;
    let joined = lan.command(2, Command::Join { seeds: vec![addr(0)] })?;
    assert!(joined.is_ok(), "{joined:?}");
    lan.until_all_stand(secs(30), 2..4, NotInQuorum)?;
    let sent = |lan: &Lan| lan.node(2).stats().datagrams_sent;
    let before = sent(&lan);
    lan.sim.run_for(secs(60))?;
    assert_eq!(sent(&lan), before);
    Ok(())
}
