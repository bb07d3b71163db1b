//! The relay (rules C9 to C13): redundancy, failed members, and zones.

use core::time::Duration;

use bruit_core::broadcast::Reached;
use bruit_core::{Broadcast, BroadcastConfig, Config, MessageId};
use bruit_sim::{Index, NetworkConfig, Partition, Spawn, Violation};

use super::group::{BroadcastCluster, config_with};
use super::reports::reports;
use crate::support::{Checked, link, millis, secs};

fn broadcast_round_robin(
    group: &mut BroadcastCluster,
    origins: &[u32],
    count: usize,
) -> Result<Vec<MessageId>, Violation> {
    let mut ids = Vec::new();
    for number in 0..count {
        ids.push(group.broadcast_bytes(origins[number % origins.len()], 500)?);
        group.lan.sim.run_for(millis(100))?;
    }
    Ok(ids)
}

#[test]
#[ignore = "deep"]
fn relaying_sends_at_most_2_percent_duplicates() -> Checked {
    let mut group = BroadcastCluster::of(390, 50, BroadcastConfig::relay())?;
    group.costs.clear();
    let ids = broadcast_round_robin(&mut group, &[0, 7, 23], 60)?;
    group.until_delivered(&ids, secs(10))?;

    let report = group.costs.report();
    assert_eq!(report.deliveries, 60 * 49);
    assert!(report.redundancy <= 0.02, "{report:?}");
    group.finish()
}

// Rule C10: a relay acknowledges a message on receipt, and again when all its targets have the message.
#[test]
#[ignore = "deep"]
fn messages_are_only_briefly_delayed_when_relays_crash() -> Checked {
    let mut group = BroadcastCluster::of(391, 30, BroadcastConfig::relay())?;
    for index in 20..25 {
        group.lan.sim.crash(Index(index))?;
    }

    // The crashes have not been detected yet. One origin in three chooses no crashed delegate.
    let first: Result<Vec<_>, _> = (0..8).map(|origin| group.broadcast_text(origin, "at once")).collect();
    let elapsed = group.until_delivered(&first?, millis(600))?;
    let ids = broadcast_round_robin(&mut group, &[0, 1, 2], 30)?;
    group.until_delivered(&ids, millis(600))?;
    assert!(elapsed > millis(20), "a crashed relay delays the message: {elapsed:?}");
    group.finish()
}

/// The first member cannot reach the last two members, so other members must forward its messages to them.
// Rule B17: a node remembers which peer can reach a member that it cannot reach directly.
#[test]
#[ignore = "long"]
fn message_is_forwarded_around_broken_links() -> Checked {
    let mut group = BroadcastCluster::of(396, 8, BroadcastConfig::relay())?;
    for other in [6, 7] {
        group.lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(other) })?;
    }
    group.lan.sim.run_for(secs(20))?;
    group.costs.clear();

    let mut worst = Duration::ZERO;
    for round in 0..60 {
        let id = group.broadcast_bytes([0, 6, 0, 3][round % 4], 500)?;
        worst = worst.max(group.until_delivered(&[id], secs(10))?);
        group.lan.sim.run_for(millis(250))?;
    }

    let report = group.costs.report();
    // Allow for three hops of 10 ms and a short batching delay.
    assert!(worst <= millis(3 * 10 + 10), "{worst:?}");
    assert!(report.redundancy <= 0.1, "{report:?}");
    group.finish()
}

// Rule B17: the peer that reaches a member may be the origin of the message.
#[test]
#[ignore = "long"]
fn origin_forwards_its_own_write_for_a_delegate_with_a_broken_link() -> Checked {
    let mut group = BroadcastCluster::of(397, 20, BroadcastConfig::relay())?;
    for other in 1..19 {
        group.lan.sim.partition(&Partition::Pair { a: Index(19), b: Index(other) })?;
    }
    group.lan.sim.run_for(secs(120))?;

    for round in 0..20 {
        let key = format!("k{round}");
        group.lan.sim.command(Index(0), bruit_core::Command::Kv(vec![bruit_core::Write::put(&key, "v")]))?;
        group.lan.sim.run_for(millis(150))?;
        assert!(group.lan.node(19).kv().get(&key).is_some(), "{key} is missing");
    }
    Ok(())
}

/// Without forwarding, the write would take seconds to arrive. KV writes have no sequence numbers, so only
/// anti-entropy would notice that one is missing.
// Rule B17: a node remembers which peer can reach a member that it cannot reach directly.
#[test]
#[ignore = "long"]
fn kv_write_is_forwarded_around_undetected_broken_link() -> Checked {
    for seed in 400..406 {
        let mut group = BroadcastCluster::of(seed, 8, BroadcastConfig::relay())?;
        group.lan.sim.run_for(secs(10))?;

        group.lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(6) })?;
        group.lan.sim.command(Index(0), bruit_core::Command::Kv(vec![bruit_core::Write::put("k", "v")]))?;
        let all_have_key = |cluster: &bruit_sim::Cluster<bruit_core::Node>| {
            cluster.nodes().all(|(_, node)| node.kv().get("k").is_some())
        };
        // Allow for twelve direct attempts, followed by the indirect route.
        assert!(group.lan.sim.run_until(millis(1_500), all_have_key)?.is_some(), "seed {seed}");
    }
    Ok(())
}

/// Broadcasts 40 messages in three zones of eight members. Returns the cross-zone payload bytes and the
/// redundancy.
fn cross_zone_traffic(seed: u64, prefer_zone: bool) -> Result<(u64, f64), Violation> {
    let config: Config = config_with(with!(BroadcastConfig::relay(), prefer_zone = prefer_zone));
    let mut group = BroadcastCluster::empty(seed, &config)?;
    for index in 0..24 {
        group.lan.sim.spawn(Spawn::new().zone(format!("zone-{}", index % 3)))?;
    }
    let within = group.lan.bounds().join;
    group.lan.until_converged(within)?;

    group.costs.clear();
    let ids = broadcast_round_robin(&mut group, &[0, 1, 2, 12], 40)?;
    group.until_delivered(&ids, secs(20))?;

    let report = group.costs.report();
    assert_eq!(report.deliveries, 40 * 23);
    group.finish()?;
    Ok((report.bytes_across_zones, report.redundancy))
}

#[test]
#[ignore = "deep"]
fn zone_preference_reduces_cross_zone_traffic() -> Checked {
    for seed in 392..395 {
        let (without, _) = cross_zone_traffic(seed, false)?;
        let (with, redundancy) = cross_zone_traffic(seed, true)?;

        // Each payload must enter two other zones.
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
fn broadcast_reaches_1000_members_within_40_ms() -> Checked {
    // The first message must reach all members within 40 ms, at a cost of at most 300 bytes per member. At
    // 25% loss, it may take 500 ms. The delivery report must arrive within 80 ms, or 250 ms at 5% loss.
    let config = config_with(BroadcastConfig::relay());
    let checks = bruit_sim::checks::Checks::new(&config, millis(20), 0).only(&["CB1", "CB2", "CB7"]);
    let node_config = config.clone();
    let mut lan = crate::support::Lan::with_checks(395, &config, move |_| node_config.clone(), checks)?;
    let deliveries = super::group::Deliveries::default();
    let costs = super::costs::Costs::default();
    lan.sim.check(deliveries.clone());
    lan.sim.check(costs.clone());

    lan.sim.spawn_many(1_000)?;
    lan.until_converged(secs(10))?;
    let mut group = BroadcastCluster { lan, deliveries, costs };
    group.lan.sim.run_for(secs(10))?;

    group.costs.clear();
    let id = group.broadcast_bytes(3, 64)?;
    let elapsed = group.until_delivered(&[id], millis(40))?;
    group.lan.sim.run_for(secs(5))?;
    let bytes = group.costs.report().bytes_per_broadcast / 1_000.0;
    assert!(bytes <= 300.0, "{bytes} bytes a node, after {elapsed:?}");

    // Discard the million join notices, which `reports` would otherwise copy on each call.
    group.lan.notices.clear();

    // At 5% loss, about one report in 80 is later, because the same datagram is lost repeatedly.
    for (loss_ppm, within, count, late_max) in [(0, 80, 20, 0), (50_000, 250, 100, 5)] {
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(loss_ppm)))?;
        let mut late = 0;
        for index in (3..23).cycle().take(count) {
            let id = group.accepted(index, Broadcast::new("", vec![7; 64]).report(secs(30)))?;
            group.lan.sim.run_for(millis(within))?;
            let all = Some(Reached::All { without: Vec::new() });
            if reports(&group, id).pop() != all {
                // Each further loss adds a timeout. One report in a thousand takes more than 350 ms.
                late += 1;
                group.lan.sim.run_for(millis(350))?;
            }
            assert_eq!(reports(&group, id).pop(), all, "{loss_ppm} lost of a million");
        }
        assert!(late <= late_max, "{late} reports were late with {loss_ppm} lost of a million");
    }

    group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
    let id = group.broadcast_bytes(3, 64)?;
    group.until_delivered(&[id], millis(500))?;
    Ok(())
}
