//! Delivery and loss reports while members are unreachable, slow, or blocked on their disks.

use bruit_core::broadcast::{Order, PersistSeen, Reached};
use bruit_core::wire::{BroadcastMessage, Message};
use bruit_core::{Broadcast, BroadcastConfig, Config, MessageId, NodeId, Notice};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Filter, Index, Link, NetworkConfig, Partition, Violation};

use super::group::{BroadcastCluster, config_with, presets};
use crate::support::{Checked, millis, secs};

/// Returns settings whose cache fits four messages of the maximum size.
fn with_small_caches(order: Order) -> BroadcastConfig {
    with!(
        BroadcastConfig::relay(),
        order = order,
        cache_bytes_max = 256 << 10,
        pending_bytes_max = 128 << 10,
        lost_after = secs(5)
    )
}

fn group(seed: u64, members: u32, config: &Config) -> Result<BroadcastCluster, Violation> {
    BroadcastCluster::with_checks(seed, members, config, Checks::of_the_simulator())
}

/// Broadcasts a message while n6 is isolated, and heals the partition after all caches have evicted the
/// message.
fn broadcast_and_evict(group: &mut BroadcastCluster) -> Result<MessageId, Violation> {
    let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(5)]] })?;
    let id = group.broadcast_bytes(0, 60_000)?;
    for _ in 0..7 {
        group.lan.sim.run_for(secs(1))?;
        group.broadcast_bytes(0, 60_000)?;
    }
    group.lan.sim.heal(partition)?;
    Ok(id)
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
fn missed_broadcast_is_reported_lost_even_if_one_link_is_broken() -> Checked {
    for order in [Order::Arrival, Order::Origin] {
        let mut group = group(21, 6, &config_with(with_small_caches(order)))?;
        let id = broadcast_and_evict(&mut group)?;
        group.lan.sim.partition(&Partition::Pair { a: Index(4), b: Index(5) })?;
        group.lan.sim.run_for(secs(120))?;
        assert!(group.deliveries.is_lost(5, id), "n5 never answers n6, {order:?}");
    }
    Ok(())
}

// Rule C1: exactly-once delivery with bounded memory.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn loss_is_reported_when_round_trip_exceeds_request_timeout() -> Checked {
    for (round_trip_ms, order) in [(100, Order::Arrival), (350, Order::Origin), (450, Order::Arrival)] {
        let config = with!(Config::wan("test"), broadcast = with_small_caches(order));
        let mut group = group(22, 8, &config)?;
        let delay = Delay::Constant(millis(round_trip_ms / 2));
        group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(delay)))?;
        group.lan.sim.run_for(secs(30))?;

        let id = broadcast_and_evict(&mut group)?;
        group.lan.sim.run_for(secs(300))?;
        assert!(group.deliveries.is_lost(5, id), "round trip {round_trip_ms} ms, {order:?}");
    }
    Ok(())
}

// Rule C5: the cache is limited by its size in bytes, not by a number of gossip rounds.
#[test]
fn a_full_reorder_buffer_still_accepts_the_next_expected_message() -> Checked {
    let mut group = group(61, 4, &config_with(with_small_caches(Order::Origin)))?;
    let is_first = |message: &Message<'_>| {
        let Message::Gossip(BroadcastMessage::Publish(publish)) = message else { return false };
        (publish.id.origin.0, publish.id.seq) == (1, 1)
    };
    group.lan.sim.set_filter(Some(Filter::new(move |passing| !is_first(&passing.message))));

    let first = group.broadcast_bytes(0, 65_536)?;
    group.lan.sim.run_for(secs(1))?;
    let second = group.broadcast_bytes(0, 65_536)?;
    group.lan.sim.run_for(secs(1))?;

    group.lan.sim.set_filter(None);
    group.until_delivered(&[first, second], secs(60))?;
    Ok(())
}

// Rule C6: delivery reports identify the members.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn delivery_report_lists_a_member_with_a_failed_disk_as_missing() -> Checked {
    for (name, preset) in presets() {
        let config = config_with(with!(preset, persist_seen = PersistSeen::BeforeDelivery));
        let mut group = group(25, 5, &config)?;
        let sent = |group: &BroadcastCluster| {
            (0..5).map(|index| group.lan.node(index).stats().datagrams_sent).sum::<u64>()
        };
        let before = sent(&group);
        group.lan.sim.run_for(secs(60))?;
        let idle = sent(&group) - before;

        group.lan.sim.set_disk_fails(Index(2), true)?;
        let id = group.accepted(0, Broadcast::new("", "x").report(secs(30)))?;
        group.lan.sim.run_for(secs(60))?;
        let is_reported = group.lan.notices.all().iter().any(|(_, _, notice)| {
            matches!(notice, Notice::Report { id: of, reached: Reached::TimedOut { missing } }
                if *of == id && *missing == [NodeId(3)])
        });
        assert!(is_reported, "{name}: n3 is reported as missing");

        let before = sent(&group);
        group.lan.sim.run_for(secs(60))?;
        let polling = sent(&group) - before;
        assert!(
            polling < idle * 5 / 4,
            "{name}: {polling} datagrams a minute, and {idle} without a broadcast"
        );
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn sender_respects_rate_limit() -> Checked {
    let rate = 1 << 16;
    let broadcast = with!(BroadcastConfig::bimodal(), rate_bytes_max = rate);
    let mut group = group(28, 12, &config_with(broadcast))?;

    let before = group.lan.node(0).stats().bytes_sent;
    for _ in 0..5_000 {
        _ = group.submit(0, Broadcast::new("", vec![1; 1_000]))?;
        group.lan.sim.run_for(millis(1))?;
    }

    let sent = (group.lan.node(0).stats().bytes_sent - before) / 5;
    // The margin allows for data that is piggybacked on pings and acks.
    assert!(sent < u64::from(rate) * 3 / 2, "{sent} bytes a second");
    Ok(())
}

// Rule C16: one congestion window for each member.
#[test]
fn a_broadcast_does_not_stay_pending_if_every_copy_is_lost() -> Checked {
    let mut group = group(61, 4, &config_with(with_small_caches(Order::Origin)))?;
    let is_publish = |message: &Message<'_>| matches!(message, Message::Gossip(BroadcastMessage::Publish(_)));
    group.lan.sim.set_filter(Some(Filter::new(move |passing| !is_publish(&passing.message))));
    group.broadcast_bytes(0, 65_536)?;

    group.lan.sim.run_for(secs(5))?;
    assert_eq!(group.lan.node(0).pending().messages, 0);
    Ok(())
}
