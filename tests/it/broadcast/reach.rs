//! What is lost, late or held back while some members are out of reach, slow, or wait for their disks.

use bruit_core::broadcast::{Order, PersistSeen, Reached};
use bruit_core::wire::{Gossip, Message};
use bruit_core::{Broadcast, BroadcastConfig, Config, MessageId, NodeId, Notice};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Filter, Index, Link, NetworkConfig, Partition, Violation};

use super::group::{Group, presets, with};
use crate::support::{Checked, millis, secs};

/// Caches that hold four of the longest messages.
fn with_small_caches(order: Order) -> BroadcastConfig {
    BroadcastConfig {
        order,
        cache_bytes_max: 256 << 10,
        pending_bytes_max: 128 << 10,
        lost_after: secs(5),
        ..BroadcastConfig::relay()
    }
}

fn group(seed: u64, members: u32, config: &Config) -> Result<Group, Violation> {
    Group::judged(seed, members, config, Checks::of_the_simulator())
}

/// Sends a message of which n6 hears only once nobody holds it any more.
fn one_that_nobody_holds(group: &mut Group) -> Result<MessageId, Violation> {
    let cut = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(5)]] })?;
    let id = group.broadcasts_bytes(0, 60_000)?;
    for _ in 0..7 {
        group.lan.sim.run_for(secs(1))?;
        group.broadcasts_bytes(0, 60_000)?;
    }
    group.lan.sim.heal(cut)?;
    Ok(id)
}

// Rule C1.
#[test]
fn a_loss_is_told_although_one_link_is_down() -> Checked {
    for order in [Order::Arrival, Order::Origin] {
        let mut group = group(21, 6, &with(with_small_caches(order)))?;
        let id = one_that_nobody_holds(&mut group)?;
        group.lan.sim.partition(&Partition::Pair { a: Index(4), b: Index(5) })?;
        group.lan.sim.run_for(secs(120))?;
        assert!(group.deliveries.is_lost(5, id), "n5 never answers n6, {order:?}");
    }
    Ok(())
}

// Rule C1.
#[test]
#[ignore = "long"]
fn a_loss_is_told_over_links_that_are_slower_than_the_request_timeout() -> Checked {
    for (trip, order) in [(100, Order::Arrival), (350, Order::Origin), (450, Order::Arrival)] {
        let config = Config { broadcast: with_small_caches(order), ..Config::wan("test") };
        let mut group = group(22, 8, &config)?;
        let delay = Delay::Constant(millis(trip / 2));
        group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(delay)))?;
        group.lan.sim.run_for(secs(30))?;
        let id = one_that_nobody_holds(&mut group)?;
        group.lan.sim.run_for(secs(300))?;
        assert!(group.deliveries.is_lost(5, id), "round trip {trip} ms, {order:?}");
    }
    Ok(())
}

// Rule C5.
#[test]
fn the_next_message_in_order_is_taken_however_much_waits_for_it() -> Checked {
    let mut group = group(61, 4, &with(with_small_caches(Order::Origin)))?;
    let is_first = |message: &Message<'_>| {
        let Message::Gossip(Gossip::Publish(publish)) = message else { return false };
        (publish.id.origin.0, publish.id.seq) == (1, 1)
    };
    group.lan.sim.set_filter(Some(Filter::new(move |passing| !is_first(&passing.message))));
    let first = group.broadcasts_bytes(0, 65_536)?;
    group.lan.sim.run_for(secs(1))?;
    let second = group.broadcasts_bytes(0, 65_536)?;
    group.lan.sim.run_for(secs(1))?;
    group.lan.sim.set_filter(None);
    group.until_all_have(&[first, second], secs(60))?;
    Ok(())
}

// Rule C6.
#[test]
#[ignore = "long"]
fn a_member_whose_disk_is_dead_is_not_counted_and_is_asked_ever_more_rarely() -> Checked {
    for (name, preset) in presets() {
        let config = with(BroadcastConfig { persist_seen: PersistSeen::BeforeDelivery, ..preset });
        let mut group = group(25, 5, &config)?;
        let sent =
            |group: &Group| (0..5).map(|index| group.lan.node(index).stats().datagrams_sent).sum::<u64>();
        let before = sent(&group);
        group.lan.sim.run_for(secs(60))?;
        let idle = sent(&group) - before;
        group.lan.sim.set_disk_fails(Index(2), true)?;
        let id = group.accepted(0, Broadcast::new("", "x").report(secs(30)))?;
        group.lan.sim.run_for(secs(60))?;
        let told = group.lan.notices.all().iter().any(|(_, _, notice)| {
            matches!(notice, Notice::Report { id: of, reached: Reached::TimedOut { missing } }
                if *of == id && *missing == [NodeId(3)])
        });
        assert!(told, "{name}: n3 was given nothing");
        let before = sent(&group);
        group.lan.sim.run_for(secs(60))?;
        let now = sent(&group) - before;
        assert!(now < idle * 5 / 4, "{name}: {now} datagrams a minute, and {idle} without a broadcast");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_member_sends_no_more_than_its_rate() -> Checked {
    let rate = 1 << 16;
    let broadcast = BroadcastConfig { rate_bytes_max: rate, ..BroadcastConfig::bimodal() };
    let mut group = group(28, 12, &with(broadcast))?;
    let before = group.lan.node(0).stats().bytes_sent;
    for _ in 0..5_000 {
        _ = group.submit(0, Broadcast::new("", vec![1; 1_000]))?;
        group.lan.sim.run_for(millis(1))?;
    }
    let sent = (group.lan.node(0).stats().bytes_sent - before) / 5;
    // What fits into pings and acks comes on top.
    assert!(sent < u64::from(rate) * 3 / 2, "{sent} bytes a second");
    Ok(())
}

// Rule C16.
#[test]
fn a_message_stops_being_pending_if_no_marker_is_echoed() -> Checked {
    let mut group = group(61, 4, &with(with_small_caches(Order::Origin)))?;
    let is_publish = |message: &Message<'_>| matches!(message, Message::Gossip(Gossip::Publish(_)));
    group.lan.sim.set_filter(Some(Filter::new(move |passing| !is_publish(&passing.message))));
    group.broadcasts_bytes(0, 65_536)?;

    group.lan.sim.run_for(secs(5))?;
    assert_eq!(group.lan.node(0).pending().messages, 0);
    Ok(())
}
