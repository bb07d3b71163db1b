//! Broadcast floods: memory and queues stay within their limits (check CB7), other origins are unaffected,
//! and the traffic stops afterwards.

use core::time::Duration;

use bruit_core::{Answer, Broadcast, BroadcastConfig, MessageId, Rejected};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Index, Link, NetworkConfig, Release, Violation};

use super::group::{BroadcastCluster, config_with, presets};
use crate::support::{Checked, ROUND_TRIP, millis, secs};

fn with_small_limits(broadcast: BroadcastConfig) -> BroadcastConfig {
    with!(
        broadcast,
        cache_bytes_max = 256 << 10,
        pending_bytes_max = 64 << 10,
        rate_bytes_max = 1 << 20,
        lost_after = secs(3)
    )
}

/// Broadcasts from `senders` as fast as they accept messages. Returns the accepted messages and the number of
/// `Busy` rejections.
fn flood(
    group: &mut BroadcastCluster,
    senders: &[u32],
    duration: Duration,
) -> Result<(Vec<MessageId>, usize), Violation> {
    let mut accepted = Vec::new();
    let mut busy = 0;
    let end = group.lan.sim.now() + duration;

    while group.lan.sim.now() < end {
        for index in senders {
            for _ in 0..30 {
                match group.submit(*index, Broadcast::new("flood", vec![7; 1_000]))? {
                    Ok(Answer::Sent(id)) => accepted.push(id),
                    Err(Rejected::Busy { pending, max }) => {
                        assert_eq!(max, 64 << 10);
                        assert!(pending > 0);
                        busy += 1;
                        break;
                    }
                    other => panic!("expected Sent or Busy: {other:?}"),
                }
            }
        }
        group.lan.sim.run_for(millis(10))?;
    }

    Ok((accepted, busy))
}

#[test]
#[ignore = "deep"]
fn a_flooding_sender_does_not_evict_the_messages_of_other_senders() -> Checked {
    for preset in presets() {
        check_single_origin_flood(preset)?;
    }
    Ok(())
}

fn check_single_origin_flood((name, broadcast): (&str, BroadcastConfig)) -> Checked {
    let mut group = BroadcastCluster::of(360, 8, with_small_limits(broadcast))?;
    let quiet: Vec<MessageId> =
        (1..8).map(|index| group.broadcast_text(index, "quiet")).collect::<Result<_, _>>()?;
    group.until_delivered(&quiet, secs(20))?;

    let (accepted, _) = flood(&mut group, &[0], secs(2))?;
    assert!(accepted.len() > 256, "{name}: more than any cache holds, {}", accepted.len());

    let after = group.broadcast_text(3, "after the flood")?;
    group.until_delivered(&[after], secs(60))?;
    for index in 0..8 {
        let node = group.lan.node(index);
        assert!(
            quiet.iter().all(|id| node.cached(*id).is_some()),
            "{name}: n{} evicted other origins",
            index + 1
        );
    }

    let is_resolved =
        |id: &MessageId| (0..8).all(|at| group.deliveries.has(at, *id) || group.deliveries.is_lost(at, *id));
    group.lan.sim.run_for(secs(60))?;
    let missing = accepted.iter().filter(|id| !is_resolved(id)).count();
    assert_eq!(missing, 0, "{name}: each of {} is delivered or reported as lost", accepted.len());
    group.finish()
}

// Rule C13: flow control for bursts.
#[test]
#[ignore = "deep"]
fn flood_from_all_members_is_throttled() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(361, 8, with_small_limits(broadcast))?;
        let all: Vec<u32> = (0..8).collect();
        let (accepted, busy) = flood(&mut group, &all, secs(2))?;
        assert!(!accepted.is_empty(), "{name}");
        // Pushes are rate-limited. The pull preset sends only on request, so it never returns `Busy`.
        assert!(busy > 0 || name == "pull", "{name}: a sender is throttled");

        group.lan.sim.run_for(secs(60))?;
        let last = group.broadcast_text(0, "the last")?;
        group.until_delivered(&[last], secs(60))?;

        group.lan.sim.run_for(secs(1))?;
        assert!((0..8).all(|index| group.lan.node(index).pending().messages == 0), "{name}");
        let downs = group.lan.notices.downs();
        assert_eq!(downs, [], "{name}: no busy member is marked Down");
        group.finish()?;
    }
    Ok(())
}

/// Starts a cluster with a link delay of 100 µs, and with only the delivery and limit checks.
fn low_latency_cluster(members: u32, broadcast: BroadcastConfig) -> Result<BroadcastCluster, Violation> {
    let config = config_with(broadcast);
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CB1", "CB2", "CB3", "CB7"]);
    let mut group = BroadcastCluster::with_checks(364, members, &config, checks)?;
    let link = Link::with_delay(Delay::Constant(Duration::from_micros(100)));
    group.lan.sim.set_network(NetworkConfig::uniform(link))?;
    Ok(group)
}

/// Broadcasts from n1 for `duration` milliseconds, up to 100 payloads per millisecond. Returns the accepted
/// messages.
fn flood_from_first(
    group: &mut BroadcastCluster,
    bytes: usize,
    duration: u32,
) -> Result<Vec<MessageId>, Violation> {
    let mut accepted = Vec::new();
    for _ in 0..duration {
        for _ in 0..100 {
            let Ok(Answer::Sent(id)) = group.submit(0, Broadcast::new("", vec![7; bytes]))? else { break };
            accepted.push(id);
        }
        group.lan.sim.run_for(millis(1))?;
    }
    Ok(accepted)
}

// Rule C13: flow control for bursts.
#[test]
#[ignore = "deep"]
fn frequently_paused_member_loses_nothing_in_flood() -> Checked {
    // The 16 KiB case has a higher limit, because its ratio of duplicates is 0.5 to 0.8, depending on the
    // seed.
    let cases = [(64, 8, 0.5), (1_000, 30, 0.5), (16 << 10, 30, 0.9), (65_000, 30, 0.5)];
    for (bytes, pauses, redundancy_max) in cases {
        let mut group = low_latency_cluster(3, BroadcastConfig::relay())?;
        let mut accepted = Vec::new();
        for _ in 0..pauses {
            group.lan.sim.pause(Index(2))?;
            accepted.extend(flood_from_first(&mut group, bytes, 90)?);
            group.lan.sim.resume(Index(2), Release::InboxFirst)?;
            accepted.extend(flood_from_first(&mut group, bytes, 10)?);
        }
        group.lan.sim.run_for(secs(10))?;

        assert!(
            accepted.iter().any(|id| group.lan.node(0).cached(*id).is_none()),
            "more than the cache holds"
        );
        let missing = accepted.iter().filter(|id| !group.deliveries.has(2, **id)).count();
        assert_eq!(missing, 0, "of {} messages of {bytes} bytes", accepted.len());

        let redundancy = group.costs.report().redundancy;
        assert!(redundancy < redundancy_max, "{redundancy} of the messages of {bytes} bytes are duplicates");
    }
    Ok(())
}

// Rule C13: flow control for bursts.
#[test]
#[ignore = "deep"]
fn survivors_stay_within_resource_limits_after_a_crash_during_a_flood() -> Checked {
    // With the default cache, the flood would wait for the cache before it reached the limit on forward tasks.
    let mut group = low_latency_cluster(3, with!(BroadcastConfig::relay(), cache_bytes_max = 32 << 20))?;
    let mut accepted = flood_from_first(&mut group, 8, 10)?;
    group.lan.sim.crash(Index(2))?;
    accepted.extend(flood_from_first(&mut group, 8, 300)?);
    group.lan.sim.run_for(secs(5))?;

    assert!(accepted.len() > 20_000, "the flood continues: {}", accepted.len());
    assert_eq!(accepted.iter().filter(|id| !group.deliveries.has(1, **id)).count(), 0);
    Ok(())
}

#[test]
#[ignore = "long"]
fn small_messages_in_a_burst_are_batched_into_shared_datagrams() -> Checked {
    let mut group = BroadcastCluster::of(350, 6, with!(BroadcastConfig::relay(), batch = millis(2)))?;
    group.costs.clear();
    let ids: Vec<MessageId> =
        (0..100).map(|_| group.broadcast_text(0, "a small one")).collect::<Result<_, _>>()?;
    group.until_delivered(&ids, secs(5))?;

    let report = group.costs.report();
    assert_eq!((report.broadcasts, report.deliveries), (100, 500));
    assert!(report.redundancy <= 0.02 && report.datagrams_per_broadcast < 1.0, "{report:?}");
    group.finish()
}

#[test]
#[ignore = "deep"]
fn broadcast_traffic_stops_after_burst() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(363, 8, broadcast)?;
        for round in 0..10 {
            for index in 0..8 {
                group.broadcast_text(index, &format!("{round}"))?;
            }
            group.lan.sim.run_for(millis(100))?;
        }

        let members = 8;
        let bounds = group.lan.bounds().broadcast;
        group.lan.sim.run_for(bounds.quiet + bounds.transfer(10_000, members))?;

        group.costs.clear();
        group.lan.sim.run_for(secs(30))?;
        let report = group.costs.report();
        // The pull preset keeps sending digests, but they cause no deliveries.
        assert!(report.datagrams_per_broadcast == 0.0 || name == "pull", "{name}: {report:?}");
        assert_eq!(report.deliveries, 0);
    }
    Ok(())
}
