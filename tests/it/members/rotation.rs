//! Key rotation and replayed datagrams in encrypted clusters.

use bruit_core::{Command, KeyId, Node, Notice};
use bruit_sim::checks::Checks;
use bruit_sim::{Index, Memory, NetworkConfig, Partition};

use crate::support::{
    Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, indices, is_gone, lan, link, millis, secs, state,
};

/// Starts an encrypted cluster.
fn encrypted_cluster(seed: u64, members: u32) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::new(seed, &lan())?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(members)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    Ok(lan)
}

/// Returns the number of keys, if all running members have the same keyring.
fn common_key_count(lan: &Lan) -> Option<usize> {
    let ids = |node: &Node| -> Vec<KeyId> { node.keyring().expect("the node has a keyring").ids().collect() };
    let mut keyrings: Vec<_> = lan.sim.cluster().nodes().map(|(_, node)| ids(node)).collect();
    keyrings.dedup();
    (keyrings.len() == 1).then(|| keyrings.remove(0).len())
}

#[test]
#[ignore = "deep"]
fn rotation_reaches_300_members_within_20_s() -> Checked {
    let config = lan();
    // Skip the membership checks, which compare all pairs of members at each event.
    let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CF1", "CF2"]);
    let node_config = config.clone();
    let mut lan = Lan::with_checks(41, &config, move |_| node_config.clone(), checks)?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(300)?;
    lan.until_converged(secs(60))?;

    lan.sim.rotate_keys(Index(7), false)?;
    let has_both_keys = |node: &Node| node.keyring().is_some_and(|keyring| keyring.ids().count() == 2);
    lan.until(secs(20), |cluster| cluster.nodes().all(|(_, node)| has_both_keys(node)))?;
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

// Rule F4: old keys are retired only when no longer needed.
#[test]
#[ignore = "long"]
fn member_that_missed_rotation_rejoins() -> Checked {
    let mut lan = encrypted_cluster(42, 6)?;
    lan.sim.crash(Index(5))?;
    lan.sim.rotate_keys(Index(1), false)?;
    lan.sim.run_for(secs(20))?;

    // The member that created the key crashes before the absent member returns.
    lan.sim.crash(Index(1))?;
    lan.sim.restart(Index(5), Memory::Disk)?;
    lan.sim.run_for(secs(60))?;

    lan.sim.restart(Index(1), Memory::Disk)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    lan.sim.run_for(secs(70))?;
    assert_eq!(common_key_count(&lan), Some(2));
    lan.finish()
}

// Rule F4: old keys are retired only when no longer needed.
#[test]
#[ignore = "long"]
fn rotation_completes_after_initiator_crashes() -> Checked {
    let mut lan = encrypted_cluster(43, 6)?;
    lan.sim.rotate_keys(Index(2), false)?;
    lan.sim.run_for(millis(1_500))?;
    lan.sim.crash(Index(2))?;
    lan.sim.run_for(secs(100))?;
    assert_eq!(common_key_count(&lan), Some(2), "the key spread before the crash");
    lan.finish()
}

#[test]
#[ignore = "long"]
fn expired_key_is_reported_on_both_sides() -> Checked {
    let mut config = lan();
    config.membership.forget_after = secs(1_200);
    // Skip the membership checks, because the member with the expired key never rejoins.
    let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CF1", "CF2", "CF4", "CF5"]);
    let node_config = config.clone();
    let mut lan = Lan::with_checks(44, &config, move |_| node_config.clone(), checks)?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.spawn_many(4)?;
    lan.until_converged(secs(30))?;

    lan.sim.crash(Index(3))?;
    lan.sim.rotate_keys(Index(0), false)?;
    lan.sim.run_for(secs(1_300))?;
    assert_eq!(common_key_count(&lan), Some(1), "the old key is retired");

    lan.sim.restart(Index(3), Memory::Disk)?;
    lan.sim.run_for(secs(120))?;
    assert!(is_gone(state(lan.sim.cluster(), 0, 3)) && is_gone(state(lan.sim.cluster(), 3, 0)));
    let unknown = |notice: &Notice<'_>| matches!(notice, Notice::UnknownKey { .. });
    assert!((0..3).any(|member| lan.notices.has(member, unknown)));
    assert!(lan.notices.has(3, |notice| matches!(notice, Notice::SeedSilent { .. })));
    lan.sim.conclude()
}

/// Starts 100 members on a network with 5% loss.
fn hundred_members(seed: u64, unencrypted: bool) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::new(seed, &lan())?;
    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;
    lan.sim.set_key_file(None, if unencrypted { &[] } else { &[0] }, unencrypted)?;
    lan.sim.spawn_many(100)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    Ok(lan)
}

fn partition_for(lan: &mut Lan, seconds: u64) -> Checked {
    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..30)] })?;
    lan.sim.run_for(secs(seconds))?;
    lan.sim.heal(partition)
}

#[test]
#[ignore = "deep"]
fn encryption_can_be_enabled_despite_a_partition() -> Checked {
    let mut lan = hundred_members(45, true)?;
    for (keys, unencrypted) in [(&[0], true), (&[0], false)] {
        for index in 0..100 {
            lan.sim.set_key_file(Some(Index(index * 37 % 100)), keys, unencrypted)?;
            lan.sim.run_for(millis(200))?;
            if unencrypted && index == 50 {
                partition_for(&mut lan, 40)?;
            }
        }

        // An operator would also wait for convergence (`bruit keyring`) before the next step.
        let within = lan.bounds().agreement;
        lan.until_converged(within)?;
    }

    assert_eq!(common_key_count(&lan), Some(1));
    lan.finish()
}

// Rule F4: old keys are retired only when no longer needed.
#[test]
#[ignore = "deep"]
fn rotation_among_100_members_survives_partition() -> Checked {
    let mut lan = hundred_members(46, false)?;
    lan.sim.run_for(secs(600))?;
    lan.sim.rotate_keys(Index(3), true)?;
    lan.sim.run_for(secs(1))?;

    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..30)] })?;
    // The partition heals before any member is marked Down, so no member has retired the old key.
    lan.sim.run_for(secs(3))?;
    lan.sim.heal(partition)?;

    lan.sim.run_for(secs(120))?;
    assert_eq!(common_key_count(&lan), Some(1), "the old key is retired everywhere");
    lan.finish()
}

// Rule F5: replay protection.
#[test]
#[ignore = "deep"]
fn replayed_traffic_does_not_affect_restarted_member() -> Checked {
    let mut lan = encrypted_cluster(47, 5)?;
    lan.sim.record();
    for minute in 0..60 {
        let command = Command::Broadcast(bruit_core::Broadcast::new("news", format!("{minute}")));
        lan.command(minute % 5, command)?.expect("the broadcast is accepted");
        lan.sim.run_for(secs(60))?;
    }

    lan.sim.crash(Index(2))?;
    lan.sim.restart(Index(2), Memory::Amnesia)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;

    lan.sim.crash(Index(4))?;
    // The simulator fails the run if a replay changes a view (check CF5) or keeps the crashed member alive
    // (check CM1).
    for _ in 0..200 {
        lan.sim.replay(100)?;
        lan.sim.run_for(millis(500))?;
    }

    assert!(lan.sim.cluster().nodes().all(|(_, node)| node.stats().repeated > 1_000));
    assert!(is_gone(lan.state(2, 4)));
    lan.finish()
}
