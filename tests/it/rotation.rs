//! New keys for encrypted groups, and datagrams that somebody has recorded.

use bruit_core::{Command, KeyId, Node, Notice};
use bruit_sim::checks::Checks;
use bruit_sim::{Index, Memory, NetworkConfig, Partition};

use crate::support::{
    Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, indices, is_gone, lan, link, millis, secs, state,
};

/// An encrypted group.
fn sealed(seed: u64, members: u32) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::new(seed, &lan())?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(members)?;
    let within = lan.bounds().join;
    lan.until_all_know_all(within)?;
    Ok(lan)
}

/// How many keys the running members have, if all have the same.
fn all_have(lan: &Lan) -> Option<usize> {
    let ids = |node: &Node| -> Vec<KeyId> { node.keyring().expect("it has keys").ids().collect() };
    let mut held: Vec<_> = lan.sim.cluster().nodes().map(|(_, node)| ids(node)).collect();
    held.dedup();
    (held.len() == 1).then(|| held.remove(0).len())
}

#[test]
#[ignore = "deep"]
fn a_rotation_reaches_300_members_within_20_s() -> Checked {
    let config = lan();
    // The checks of membership compare all pairs of members at each event.
    let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CF1", "CF2"]);
    let config_of = config.clone();
    let mut lan = Lan::judged(41, &config, move |_| config_of.clone(), checks)?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(300)?;
    lan.until_all_know_all(secs(60))?;
    lan.sim.rotate_keys(Index(7), false)?;
    let read = |node: &Node| node.keyring().is_some_and(|keyring| keyring.ids().count() == 2);
    lan.until(secs(20), |cluster| cluster.nodes().all(|(_, node)| read(node)))?;
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

// Rule F4.
#[test]
#[ignore = "long"]
fn who_was_away_at_a_rotation_comes_back() -> Checked {
    let mut lan = sealed(42, 6)?;
    lan.sim.crash(Index(5))?;
    lan.sim.rotate_keys(Index(1), false)?;
    lan.sim.run_for(secs(20))?;
    // The member that has made the key goes before the other one returns.
    lan.sim.crash(Index(1))?;
    lan.sim.restart(Index(5), Memory::Disk)?;
    lan.sim.run_for(secs(60))?;
    lan.sim.restart(Index(1), Memory::Disk)?;
    let within = lan.bounds().join;
    lan.until_all_know_all(within)?;
    lan.sim.run_for(secs(70))?;
    assert_eq!(all_have(&lan), Some(2));
    lan.rest()
}

// Rule F4.
#[test]
#[ignore = "long"]
fn the_member_that_has_made_a_key_fails_at_once() -> Checked {
    let mut lan = sealed(43, 6)?;
    lan.sim.rotate_keys(Index(2), false)?;
    lan.sim.run_for(millis(1_500))?;
    lan.sim.crash(Index(2))?;
    lan.sim.run_for(secs(100))?;
    assert_eq!(all_have(&lan), Some(2), "it had told somebody");
    lan.rest()
}

#[test]
#[ignore = "long"]
fn who_was_away_for_longer_than_a_day_is_told_and_so_are_the_others() -> Checked {
    let mut config = lan();
    config.membership.forget_after = secs(1_200);
    // It stays apart, to which the checks of membership would object.
    let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CF1", "CF2", "CF4", "CF5"]);
    let config_of = config.clone();
    let mut lan = Lan::judged(44, &config, move |_| config_of.clone(), checks)?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(4)?;
    lan.until_all_know_all(secs(30))?;
    lan.sim.crash(Index(3))?;
    lan.sim.rotate_keys(Index(0), false)?;
    lan.sim.run_for(secs(1_300))?;
    assert_eq!(all_have(&lan), Some(1), "the old key has ended");
    lan.sim.restart(Index(3), Memory::Disk)?;
    lan.sim.run_for(secs(120))?;
    assert!(is_gone(state(lan.sim.cluster(), 0, 3)) && is_gone(state(lan.sim.cluster(), 3, 0)));
    let unknown = |notice: &Notice<'_>| matches!(notice, Notice::UnknownKey { .. });
    assert!((0..3).any(|member| lan.notices.has(member, unknown)));
    assert!(lan.notices.has(3, |notice| matches!(notice, Notice::SeedSilent { .. })));
    lan.sim.conclude()
}

/// A hundred members at a loss of 5 % change their keys, with a cut in the middle.
fn a_hundred(seed: u64, unsealed: bool) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::new(seed, &lan())?;
    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;
    lan.sim.set_key_file(None, if unsealed { &[] } else { &[0] }, unsealed)?;
    lan.sim.spawn_many(100)?;
    let within = lan.bounds().join;
    lan.until_all_know_all(within)?;
    Ok(lan)
}

fn cut_for(lan: &mut Lan, seconds: u64) -> Checked {
    let cut = lan.sim.partition(&Partition::Split { groups: vec![indices(0..30)] })?;
    lan.sim.run_for(secs(seconds))?;
    lan.sim.heal(cut)
}

#[test]
#[ignore = "deep"]
fn a_hundred_members_become_encrypted_with_a_cut_in_the_middle() -> Checked {
    let mut lan = a_hundred(45, true)?;
    for (keys, unsealed) in [(&[0], true), (&[0], false)] {
        for index in 0..100 {
            lan.sim.set_key_file(Some(Index(index * 37 % 100)), keys, unsealed)?;
            lan.sim.run_for(millis(200))?;
            if unsealed && index == 50 {
                cut_for(&mut lan, 40)?;
            }
        }
        // The operator looks at `bruit keyring` before the next step.
        let within = lan.bounds().agreement;
        lan.until_all_know_all(within)?;
    }
    assert_eq!(all_have(&lan), Some(1));
    lan.rest()
}

// Rule F4.
#[test]
#[ignore = "deep"]
fn a_hundred_members_get_a_new_key_with_a_cut_in_the_middle() -> Checked {
    let mut lan = a_hundred(46, false)?;
    lan.sim.run_for(secs(600))?;
    lan.sim.rotate_keys(Index(3), true)?;
    lan.sim.run_for(secs(1))?;
    let cut = lan.sim.partition(&Partition::Split { groups: vec![indices(0..30)] })?;
    // The members hold each other alive when it heals, so nobody has ended the old key.
    lan.sim.run_for(secs(3))?;
    lan.sim.heal(cut)?;
    lan.sim.run_for(secs(120))?;
    assert_eq!(all_have(&lan), Some(1), "the old key has ended everywhere");
    lan.rest()
}

// Rule F5.
#[test]
#[ignore = "deep"]
fn a_recorded_hour_does_nothing_to_a_restarted_member() -> Checked {
    let mut lan = sealed(47, 5)?;
    lan.sim.record();
    for hour in 0..60 {
        let command = Command::Broadcast(bruit_core::Broadcast::new("news", format!("{hour}")));
        lan.command(hour % 5, command)?.expect("it is taken");
        lan.sim.run_for(secs(60))?;
    }
    lan.sim.crash(Index(2))?;
    lan.sim.restart(Index(2), Memory::Amnesia)?;
    let within = lan.bounds().join;
    lan.until_all_know_all(within)?;
    lan.sim.crash(Index(4))?;
    // CF5 objects if one of them changes a view, and CM1 if they keep the failed member alive.
    for _ in 0..200 {
        lan.sim.replay(100)?;
        lan.sim.run_for(millis(500))?;
    }
    assert!(lan.sim.cluster().nodes().all(|(_, node)| node.stats().repeated > 1_000));
    assert!(is_gone(lan.state(2, 4)));
    lan.rest()
}
