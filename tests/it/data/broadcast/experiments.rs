//! Regression scenarios for the broadcast guarantees.

use core::time::Duration;

use bruit_core::wire::{BroadcastMessage, Kind, Message};
use bruit_core::{
    Broadcast, BroadcastConfig, Command, Config, MessageId, Notice,
    broadcast::{FirstPhase, History, Order, PersistSeen, Reached},
};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Filter, Index, Link, Memory, NetworkConfig, Partition, Violation};

use super::group::{BroadcastCluster, config_with, presets};
use crate::support::{Checked, ROUND_TRIP, link, millis, secs};

/// Starts a cluster in which the simulator checks only resource limits (CB7). The tests in this file replace
/// the other checks with stricter assertions.
fn cluster_with_limit_check(seed: u64, members: u32, config: &Config) -> Result<BroadcastCluster, Violation> {
    BroadcastCluster::with_checks(seed, members, config, Checks::new(config, ROUND_TRIP, 0).only(&["CB7"]))
}

/// Broadcasts from the first member at the given rate. Returns the ids of the accepted messages.
fn stream(
    group: &mut BroadcastCluster,
    per_second: u64,
    duration: Duration,
) -> Result<Vec<MessageId>, Violation> {
    let end = group.lan.sim.now() + duration;
    let mut accepted = Vec::new();
    while group.lan.sim.now() < end {
        for _ in 0..per_second / 200 {
            if let Ok(bruit_core::Answer::Sent(id)) = group.submit(0, Broadcast::new("", vec![7; 900]))? {
                accepted.push(id);
            }
        }
        group.lan.sim.run_for(millis(5))?;
    }
    Ok(accepted)
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_message_is_lost_at_thousands_per_second() -> Checked {
    for (name, broadcast) in presets() {
        for (per_second, delay_max_ms, loss) in [(4_000, 10, 0), (1_000, 100, 0), (4_000, 10, 50_000)] {
            let mut group = cluster_with_limit_check(5, 5, &config_with(broadcast.clone()))?;
            let delay = Delay::Uniform { min: Duration::from_micros(500), max: millis(delay_max_ms) };
            group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(delay).with_loss(loss)))?;

            let accepted = stream(&mut group, per_second, secs(1))?;
            assert!(accepted.len() > 400, "{name}: {} accepted", accepted.len());
            group.until_delivered(&accepted, secs(40))?;
        }
    }
    Ok(())
}

// Rule C7: at most one request is in flight for each missing message.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn restarting_a_sender_twice_causes_no_retransmission_storm() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = cluster_with_limit_check(50, 5, &config_with(broadcast))?;
        for _ in 0..50 {
            group.broadcast_bytes(4, 900)?;
            group.lan.sim.run_for(millis(50))?;
        }

        for _ in 0..2 {
            group.lan.sim.crash(Index(4))?;
            group.lan.sim.run_for(secs(15))?;
            group.lan.sim.restart(Index(4), Memory::Disk)?;
            group.lan.sim.run_for(secs(15))?;
            group.broadcast_text(4, "again")?;
        }

        group.lan.sim.run_for(secs(60))?;
        group.costs.clear();
        group.lan.sim.run_for(secs(60))?;
        assert_eq!(group.costs.sent(Kind::Publish).0, 0, "{name}: a minute after the last broadcast");
    }
    Ok(())
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_message_is_redelivered_after_partitioned_members_forget_each_other() -> Checked {
    for (name, broadcast) in presets() {
        let mut config = config_with(broadcast);
        config.membership.forget_after = secs(600);
        let mut group = cluster_with_limit_check(3, 6, &config)?;
        let ids: Vec<MessageId> =
            (0..6).map(|index| group.broadcast_text(index, "x")).collect::<Result<_, _>>()?;
        group.until_delivered(&ids, secs(30))?;

        let partition =
            group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(4), Index(5)]] })?;
        group.lan.sim.run_for(secs(700))?;
        group.lan.sim.heal(partition)?;
        group.lan.sim.run_for(secs(120))?;

        assert!(group.lan.sim.cluster().all_know_all(), "{name}");
        assert!(ids.iter().all(|id| group.count_delivered_once(*id) == 6), "{name}");
    }
    Ok(())
}

// Rule C4: messages from before a join are not reported lost.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn concurrent_joiners_see_no_loss_or_delay() -> Checked {
    for (name, broadcast) in presets() {
        for order in [Order::Arrival, Order::Origin] {
            let mut group =
                cluster_with_limit_check(2, 2, &config_with(with!(broadcast.clone(), order = order)))?;
            for _ in 0..20 {
                group.broadcast_text(0, "old")?;
                group.lan.sim.run_for(millis(100))?;
            }

            group.lan.sim.crash(Index(1))?;
            group.lan.sim.spawn_many(2)?;
            group.lan.sim.run_for(secs(20))?;
            for _ in 0..5 {
                group.broadcast_text(0, "later")?;
                group.lan.sim.run_for(secs(1))?;
            }

            group.lan.sim.spawn_many(2)?;
            group.lan.sim.run_for(secs(20))?;

            let new = group.broadcast_text(0, "new")?;
            group.until_delivered(&[new], secs(2))?;

            group.lan.sim.run_for(secs(90))?;
            for index in 2..6 {
                assert_eq!(group.deliveries.lost(index), [], "{name}, {order:?}, n{}", index + 1);
            }
        }
    }
    Ok(())
}

// Rule C4: messages from before a join are not reported lost.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn disabling_history_does_not_skip_messages_sent_after_the_join() -> Checked {
    for (name, broadcast) in presets() {
        for seed in 0..5 {
            let config = config_with(with!(broadcast.clone(), history = History::SinceJoin));
            let mut group = cluster_with_limit_check(1_900 + seed, 8, &config)?;
            group.lan.sim.run_for(secs(10))?;
            group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;

            let ids: Vec<MessageId> =
                (0..5).map(|_| group.broadcast_text(0, "w")).collect::<Result<_, _>>()?;
            group.until_delivered(&ids, secs(60))?;
            assert!(ids.iter().all(|id| group.count_delivered_once(*id) == 8), "{name}");
        }
    }
    Ok(())
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn messages_stay_in_order_across_a_restart_of_their_sender() -> Checked {
    for (name, broadcast) in presets() {
        let config = config_with(with!(broadcast, order = Order::Origin));
        let mut group = cluster_with_limit_check(7, 8, &config)?;

        // Send one message first, so that all members learn the sender's current epoch. They would not wait
        // for messages from an epoch that they have never seen.
        let first = group.broadcast_text(0, "first")?;
        group.until_delivered(&[first], secs(60))?;

        let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(7)]] })?;
        let old: Vec<MessageId> = (0..5).map(|_| group.broadcast_text(0, "old")).collect::<Result<_, _>>()?;
        group.lan.sim.run_for(secs(2))?;

        group.lan.sim.crash(Index(0))?;
        group.lan.sim.run_for(millis(200))?;
        group.lan.sim.restart(Index(0), Memory::Disk)?;
        group.lan.sim.run_for(secs(3))?;
        let new = group.broadcast_text(0, "new")?;

        group.lan.sim.heal(partition)?;
        group.lan.sim.run_for(secs(60))?;

        let expected: Vec<MessageId> = [first].into_iter().chain(old).chain([new]).collect();
        let delivered: Vec<MessageId> =
            group.deliveries.of(7).into_iter().filter(|id| id.origin.0 == 1).collect();
        assert_eq!((delivered, group.deliveries.lost(7)), (expected, vec![]), "{name}");
    }
    Ok(())
}

// Rule C6: delivery reports identify the members.
#[test]
fn a_delivery_timeout_is_reported_once_if_the_sender_leaves() -> Checked {
    let mut group = cluster_with_limit_check(29, 4, &config_with(BroadcastConfig::relay()))?;
    group.lan.sim.partition(&Partition::Isolate { nodes: vec![Index(0)] })?;
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;

    group.lan.command(0, Command::Leave { within: secs(1) })?.ok();
    group.lan.sim.run_for(secs(20))?;

    let notices = group.lan.notices.all();
    let is_timeout = |notice: &Notice<'static>| {
        matches!(notice, Notice::Report { id: of, reached: Reached::TimedOut { .. } }
            if *of == id)
    };
    assert_eq!(notices.iter().filter(|(_, _, notice)| is_timeout(notice)).count(), 1);
    Ok(())
}

// Rule C2: persisting the seen set.
#[test]
fn delivery_is_blocked_while_the_disk_is_stalled() -> Checked {
    let durable = with!(BroadcastConfig::relay(), persist_seen = PersistSeen::BeforeDelivery);
    let mut group = cluster_with_limit_check(11, 2, &config_with(durable))?;
    group.lan.sim.set_disk_delay(secs(3_600));
    group.broadcast_text(0, "x")?;
    group.lan.sim.run_for(secs(30))?;

    let notices = group.lan.notices.all();
    let is_reported = |index: u32| {
        notices
            .iter()
            .any(|(_, by, notice)| by.0 == index && matches!(notice, Notice::Unstored { messages: 1, .. }))
    };
    assert!(is_reported(0) && is_reported(1));
    assert!(group.deliveries.of(1).is_empty());
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn node_state_does_not_grow_with_message_count() -> Checked {
    for (name, broadcast) in presets() {
        let small = with!(broadcast, cache_bytes_max = 256 << 10, pending_bytes_max = 128 << 10);
        let mut group = cluster_with_limit_check(1, 3, &config_with(small))?;
        let mut sizes = Vec::new();
        for _ in 0..4 {
            stream(&mut group, 1_000, secs(2))?;
            group.lan.sim.run_for(secs(40))?;
            sizes.push(group.lan.node(1).to_bytes().len());
        }

        assert!(sizes[3] <= sizes[1] + sizes[1] / 10, "{name}: {sizes:?} bytes after each 2 000 messages");
    }
    Ok(())
}

/// Isolates the last of four members while the first member broadcasts `count` payloads of `len` bytes, then
/// heals the partition.
fn broadcast_during_partition(
    broadcast: BroadcastConfig,
    count: usize,
    len: usize,
) -> Result<(BroadcastCluster, Vec<MessageId>), Violation> {
    let mut group = cluster_with_limit_check(1, 4, &config_with(broadcast))?;
    let first = group.broadcast_text(0, "first")?;
    group.until_delivered(&[first], secs(10))?;

    let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(3)]] })?;
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(group.broadcast_bytes(0, len)?);
        group.lan.sim.run_for(secs(10) / u32::try_from(count).expect("the count fits"))?;
    }

    group.lan.sim.heal(partition)?;
    Ok((group, ids))
}

// Rule C8: fragments have a fixed size.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn large_messages_are_repaired_after_partition() -> Checked {
    for (_, broadcast) in presets() {
        let (mut group, ids) = broadcast_during_partition(broadcast, 30, 60_000)?;
        group.until_delivered(&ids, secs(30))?;
    }
    Ok(())
}

#[test]
fn rate_limited_repair_loses_no_message_silently() -> Checked {
    let slow = with!(
        BroadcastConfig::relay(),
        order = Order::Origin,
        cache_bytes_max = 256 << 10,
        pending_bytes_max = 64 << 10,
        rate_bytes_max = 192 << 10
    );
    let (mut group, ids) = broadcast_during_partition(slow, 400, 1_000)?;
    group.lan.sim.run_for(secs(200))?;

    let is_resolved = |id: &&MessageId| group.deliveries.has(3, **id) || group.deliveries.is_lost(3, **id);
    assert_eq!(ids.iter().filter(is_resolved).count(), 400);
    assert!(group.deliveries.of(3).len() > 200, "cached messages are delivered");
    Ok(())
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_message_is_not_reported_lost_while_a_peer_caches_it() -> Checked {
    for (name, broadcast) in presets() {
        for seed in 6_009..6_020 {
            let mut group = cluster_with_limit_check(seed, 6, &config_with(broadcast.clone()))?;
            let first = [group.broadcast_text(2, "first")?, group.broadcast_text(3, "first")?];
            group.until_delivered(&first, secs(20))?;

            // Only n2 receives the second message of n3. No member receives the second message of n4.
            group.lan.sim.set_filter(Some(Filter::new(|passing| match passing.message {
                Message::Gossip(BroadcastMessage::Publish(publish)) if publish.id.seq == 2 => {
                    publish.id.origin.0 == 3 && passing.to == Some(Index(1))
                }
                _ => true,
            })));
            let kept = group.broadcast_text(2, "n2 has it")?;
            group.broadcast_text(3, "nobody gets it")?;
            group.broadcast_text(3, "third")?;
            group.lan.sim.run_for(secs(3))?;

            group.lan.sim.crash(Index(2))?;
            group.lan.sim.crash(Index(3))?;

            // The filter also drops the repairs of n2, so it counts as unreachable after twice `lost_after`.
            group.lan.sim.run_for(broadcast.lost_after * 2 - secs(4))?;

            let is_reported = |index: &u32| group.deliveries.is_lost(*index, kept);
            let is_cached = group.lan.node(1).cached(kept).is_some();
            assert!(!is_cached || ![0, 4, 5].iter().any(is_reported), "{name}, seed {seed}: n2 holds {kept}");
        }
    }
    Ok(())
}

#[test]
fn messages_buffered_for_ordering_are_delivered_after_restart() -> Checked {
    for persist_seen in [PersistSeen::Every(millis(100)), PersistSeen::BeforeDelivery] {
        let order = Order::Origin;
        let history = History::Cached;
        let config = config_with(with!(
            BroadcastConfig::relay(),
            order = order,
            history = history,
            persist_seen = persist_seen
        ));
        let mut group = cluster_with_limit_check(400, 5, &config)?;
        group.lan.sim.set_filter(Some(Filter::new(|passing| match passing.message {
            Message::Gossip(BroadcastMessage::Publish(publish)) => {
                publish.id.seq != 3 || passing.to != Some(Index(4))
            }
            _ => true,
        })));

        let ids: Vec<MessageId> = (0..10).map(|_| group.broadcast_text(0, "x")).collect::<Result<_, _>>()?;
        group.lan.sim.run_for(secs(2))?;
        assert_eq!(group.deliveries.of(4), ids[..2], "later messages wait for the third");

        group.lan.sim.crash(Index(4))?;
        group.lan.sim.set_filter(None);
        group.lan.sim.run_for(secs(1))?;
        group.lan.sim.restart(Index(4), Memory::Disk)?;

        group.until_delivered(&ids, secs(60))?;
        assert_eq!(group.deliveries.of(4), ids);
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn cache_stays_within_its_limit_while_the_disk_fails() -> Checked {
    let small = with!(
        BroadcastConfig::relay(),
        persist_seen = PersistSeen::BeforeDelivery,
        cache_bytes_max = 256 << 10,
        pending_bytes_max = 64 << 10
    );
    let mut group = cluster_with_limit_check(500, 4, &config_with(small))?;

    group.lan.sim.set_disk_fails(Index(1), true)?;
    stream(&mut group, 400, secs(5))?;
    assert!(group.lan.node(1).usage().cached_bytes <= 256 << 10, "{:?}", group.lan.node(1).usage());
    Ok(())
}

#[test]
fn payloads_larger_than_the_send_buffer_are_accepted_one_at_a_time() -> Checked {
    let small = with!(BroadcastConfig::relay(), pending_bytes_max = 32 << 10);
    let mut group = cluster_with_limit_check(700, 3, &config_with(small))?;
    let id = group.broadcast_bytes(0, 60_000)?;
    assert!(group.submit(0, Broadcast::new("", vec![0; 60_000]))?.is_err(), "a second payload is rejected");
    group.until_delivered(&[id], secs(5))?;
    Ok(())
}

#[test]
fn long_batch_interval_does_not_delay_other_messages() -> Checked {
    let mut group = cluster_with_limit_check(600, 5, &config_with(BroadcastConfig::collected()))?;
    for index in 0..5 {
        let first = Some(FirstPhase::Collect { every: secs(60) });
        group.accepted(index, with!(Broadcast::new("", "it may wait"), first = first))?;
        let id = group.broadcast_text(index, "at once")?;
        group.until_delivered(&[id], millis(500))?;
    }
    Ok(())
}
