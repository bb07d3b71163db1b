//! The relay (rules C9 to C13): one payload for each member from the first message on, members that have failed, and zones.

use core::time::Duration;

use bruit_core::broadcast::Reached;
use bruit_core::{Broadcast, BroadcastConfig, Config, MessageId};
use bruit_sim::{Index, NetworkConfig, Partition, Spawn, Violation};

use super::group::{Group, with};
use super::reports::reports;
use crate::support::{Checked, link, millis, secs};

fn talk(group: &mut Group, origins: &[u32], count: usize) -> Result<Vec<MessageId>, Violation> {
    let mut ids = Vec::new();
    for number in 0..count {
        ids.push(group.broadcasts_bytes(origins[number % origins.len()], 500)?);
        group.lan.sim.run_for(millis(100))?;
    }
    Ok(ids)
}

#[test]
#[ignore = "deep"]
fn hardly_any_payload_is_sent_twice() -> Checked {
    let mut group = Group::of(390, 50, BroadcastConfig::relay())?;
    group.costs.clear();
    let ids = talk(&mut group, &[0, 7, 23], 60)?;
    group.until_all_have(&ids, secs(10))?;
    let report = group.costs.report();
    assert_eq!(report.deliveries, 60 * 49);
    assert!(report.redundancy <= 0.02, "{report:?}");
    group.rest()
}

// Rule C10.
#[test]
#[ignore = "deep"]
fn members_that_crash_cost_a_moment_and_no_message() -> Checked {
    let mut group = Group::of(391, 30, BroadcastConfig::relay())?;
    for index in 20..25 {
        group.lan.sim.crash(Index(index))?;
    }
    // Nobody knows yet that they are gone.
    let first = group.broadcasts(0, "at once")?;
    let took = group.until_all_have(&[first], millis(600))?;
    let ids = talk(&mut group, &[0, 1, 2], 30)?;
    group.until_all_have(&ids, millis(600))?;
    assert!(took > millis(20), "somebody had to wait for a member that is gone: {took:?}");
    group.rest()
}

/// The first member does not reach the last two, and the others reach all. Who has a message passes it on to those two.
// Rule B17.
#[test]
#[ignore = "long"]
fn who_reaches_a_member_that_the_sender_does_not_brings_it_the_message() -> Checked {
    let mut group = Group::of(396, 8, BroadcastConfig::relay())?;
    for other in [6, 7] {
        group.lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(other) })?;
    }
    group.lan.sim.run_for(secs(20))?;
    group.costs.clear();
    let mut worst = Duration::ZERO;
    for turn in 0..60 {
        let id = group.broadcasts_bytes([0, 6, 0, 3][turn % 4], 500)?;
        worst = worst.max(group.until_all_have(&[id], secs(10))?);
        group.lan.sim.run_for(millis(250))?;
    }
    let report = group.costs.report();
    // Three datagrams, one after the other, and a moment for company.
    assert!(worst <= millis(3 * 10 + 10), "{worst:?}");
    assert!(report.redundancy <= 0.1, "{report:?}");
    group.rest()
}

/// Writes have no numbers by which a gap would show, so the repair finds them only after seconds.
// Rule B17.
#[test]
#[ignore = "long"]
fn a_write_goes_round_a_cut_that_no_probe_has_found_yet() -> Checked {
    for seed in 400..406 {
        let mut group = Group::of(seed, 8, BroadcastConfig::relay())?;
        group.lan.sim.run_for(secs(10))?;
        group.lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(6) })?;
        group.lan.sim.command(Index(0), bruit_core::Command::Kv(vec![bruit_core::Write::put("k", "v")]))?;
        let has_it = |cluster: &bruit_sim::Cluster<bruit_core::Node>| {
            cluster.nodes().all(|(_, node)| node.kv().get("k").is_some())
        };
        // Twelve sends, and the way round.
        assert!(group.lan.sim.run_until(millis(1_500), has_it)?.is_some(), "seed {seed}");
    }
    Ok(())
}

/// The payload bytes between zones for forty messages in three zones of eight members, and the redundancy.
fn across(seed: u64, prefer_zone: bool) -> Result<(u64, f64), Violation> {
    let config: Config = with(BroadcastConfig { prefer_zone, ..BroadcastConfig::relay() });
    let mut group = Group::empty(seed, &config)?;
    for index in 0..24 {
        group.lan.sim.spawn(Spawn::new().zone(format!("zone-{}", index % 3)))?;
    }
    let within = group.lan.bounds().join;
    group.lan.until_all_know_all(within)?;
    group.costs.clear();
    let ids = talk(&mut group, &[0, 1, 2, 12], 40)?;
    group.until_all_have(&ids, secs(20))?;
    let report = group.costs.report();
    assert_eq!(report.deliveries, 40 * 23);
    group.rest()?;
    Ok((report.bytes_across_zones, report.redundancy))
}

#[test]
#[ignore = "deep"]
fn members_that_prefer_their_zone_send_less_across() -> Checked {
    for seed in 392..395 {
        let ((without, _), (with, redundancy)) = (across(seed, false)?, across(seed, true)?);
        // Each payload must cross twice.
        let needed = 40 * 500 * 2;
        assert!(without >= needed * 2, "seed {seed}: {without} bytes across without the preference");
        assert!(
            with * 2 <= without && with <= needed * 3,
            "seed {seed}: {with} bytes across, {needed} are needed"
        );
        assert!(redundancy < 0.5, "seed {seed}: {redundancy}");
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
fn a_thousand_members_are_reached_within_40_ms_and_reported_within_80() -> Checked {
    // The goal: at most 0.04 s and 300 B a node for the first message; 0.5 s at 25 % loss. Its sender knows after twice the
    // time that all have it, and after 0.25 s at 5 % loss.
    let config = with(BroadcastConfig::relay());
    let checks = bruit_sim::checks::Checks::new(&config, millis(20), 0).only(&["CB1", "CB2", "CB7"]);
    let own = config.clone();
    let mut lan = crate::support::Lan::judged(395, &config, move |_| own.clone(), checks)?;
    let (deliveries, costs) =
        (super::group::Deliveries::default(), bruit_sim::checks::costs::Costs::default());
    lan.sim.check(deliveries.clone());
    lan.sim.check(costs.clone());
    lan.sim.spawn_many(1_000)?;
    lan.until_all_know_all(secs(10))?;
    let mut group = Group { lan, deliveries, costs };
    group.lan.sim.run_for(secs(10))?;
    group.costs.clear();
    let id = group.broadcasts_bytes(3, 64)?;
    let took = group.until_all_have(&[id], millis(40))?;
    group.lan.sim.run_for(secs(5))?;
    let bytes = group.costs.report().bytes_per_broadcast / 1_000.0;
    assert!(bytes <= 300.0, "{bytes} bytes a node, after {took:?}");
    // Each member has been told of each other one.
    group.lan.notices.clear();
    for (loss_ppm, within) in [(0, 80), (50_000, 250)] {
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(loss_ppm)))?;
        for index in 3..23 {
            let id = group.accepted(index, Broadcast::new("", vec![7; 64]).report(secs(30)))?;
            group.lan.sim.run_for(millis(within))?;
            let last = reports(&group, id).pop();
            assert_eq!(last, Some(Reached::All { without: Vec::new() }), "{loss_ppm} lost of a million");
        }
    }
    group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
    let id = group.broadcasts_bytes(3, 64)?;
    group.until_all_have(&[id], millis(500))?;
    Ok(())
}
