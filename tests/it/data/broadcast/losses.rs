//! Packet loss, partitions and small caches. A member receives every message that a reachable member still
//! caches, and reports the other messages as lost.

use bruit_core::wire::Kind;
use bruit_core::{BroadcastConfig, MessageId, broadcast::Repair};
use bruit_sim::{Filter, Index, NetworkConfig, Partition};

use super::group::{BroadcastCluster, presets};
use crate::support::{Checked, link, millis, secs};

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn last_message_of_an_idle_sender_arrives_after_a_partition() -> Checked {
    // The receiver must discover the missing message through anti-entropy: no later message reveals the gap,
    // and members stop announcing the message before the partition heals (rule C3).
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(320, 6, broadcast)?;
        group.lan.sim.run_for(secs(5))?;

        let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(5)]] })?;
        group.lan.sim.run_for(millis(10))?;
        let id = group.broadcast_text(0, "the last")?;
        group.lan.sim.run_for(secs(60))?;
        assert!(!group.deliveries.has(5, id), "{name}");

        group.lan.sim.heal(partition)?;
        let within = group.lan.bounds().broadcast.repair;
        group.until_delivered(&[id], within)?;
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn message_sent_during_isolation_is_recovered_at_any_cluster_size() -> Checked {
    // Only the sender knows its latest sequence number, so anti-entropy must find a single differing entry
    // (rules B9 and C3). These cluster sizes put that entry among more than eight members in one of the 16
    // hash ranges that anti-entropy compares.
    for members in 28..=47 {
        let mut group = BroadcastCluster::of(330 + u64::from(members), members, BroadcastConfig::relay())?;
        let others: Vec<MessageId> =
            (0..members).map(|origin| group.broadcast_text(origin, "hello")).collect::<Result<_, _>>()?;
        group.until_delivered(&others, secs(20))?;

        let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(7)]] })?;
        group.lan.sim.run_for(millis(10))?;
        let id = group.broadcast_text(7, "the last")?;
        group.lan.sim.run_for(secs(30))?;

        group.lan.sim.heal(partition)?;
        group.until_delivered(&[id], secs(40))?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn last_message_of_a_crashed_sender_arrives_after_a_partition() -> Checked {
    let mut group = BroadcastCluster::of(321, 6, BroadcastConfig::relay())?;
    let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(5)]] })?;
    let id = group.broadcast_text(0, "the last")?;
    group.lan.sim.run_for(secs(10))?;
    group.lan.sim.crash(Index(0))?;
    group.lan.sim.run_for(secs(30))?;

    group.lan.sim.heal(partition)?;
    let within = group.lan.bounds().broadcast.repair;
    group.until_delivered(&[id], within)?;
    group.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn evicted_last_message_is_reported_as_lost() -> Checked {
    let small = with!(
        BroadcastConfig::bimodal(),
        cache_bytes_max = 256 << 10,
        pending_bytes_max = 128 << 10,
        lost_after = secs(5)
    );
    let mut group = BroadcastCluster::of(322, 6, small)?;
    let first = group.broadcast_text(0, "the first")?;
    group.until_delivered(&[first], secs(10))?;

    let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(5)]] })?;
    group.lan.sim.run_for(millis(10))?;
    let id = group.broadcast_bytes(0, 60_000)?;
    for number in 0..20 {
        group.broadcast_bytes(1 + number % 4, 60_000)?;
        group.lan.sim.run_for(secs(1))?;
    }
    assert!((0..5).all(|index| group.lan.node(index).cached(id).is_none()), "the caches have dropped it");

    group.lan.sim.heal(partition)?;
    let deliveries = group.deliveries.clone();
    let within = group.lan.bounds().broadcast.repair + secs(5);
    group.lan.until(within, move |_| deliveries.is_lost(5, id))?;
    group.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn oldest_messages_are_reported_as_lost_when_the_cache_is_too_small() -> Checked {
    for (name, broadcast) in presets() {
        let small = with!(
            broadcast,
            cache_bytes_max = 256 << 10,
            pending_bytes_max = 128 << 10,
            lost_after = secs(3)
        );
        let mut group = BroadcastCluster::of(323, 5, small)?;
        let first = group.broadcast_text(0, "before")?;
        group.until_delivered(&[first], secs(10))?;

        let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(4)]] })?;
        let mut ids: Vec<MessageId> = Vec::new();
        for _ in 0..30 {
            ids.push(group.broadcast_bytes(0, 30_000)?);
            group.lan.sim.run_for(secs(1))?;
        }
        assert!(
            (1..4).all(|index| ids.iter().all(|id| group.deliveries.has(index, *id))),
            "{name}: reachable members have all messages"
        );

        group.lan.sim.heal(partition)?;
        let within = group.lan.bounds().broadcast.repair + secs(10);
        let deliveries = group.deliveries.clone();
        let sent = ids.clone();
        group.lan.until(within, move |_| {
            sent.iter().all(|id| deliveries.has(4, *id) || deliveries.is_lost(4, *id))
        })?;

        let lost = ids.iter().filter(|id| group.deliveries.is_lost(4, **id)).count();
        let kept = ids.iter().filter(|id| group.deliveries.has(4, **id)).count();
        assert_eq!(lost + kept, 30, "{name}: each message is delivered or lost");
        // About eight messages fit in 256 KiB.
        assert!((5..=9).contains(&kept), "{name}: {kept} were still held");
        assert!(
            group.deliveries.has(4, *ids.last().expect("messages were sent")),
            "{name}: the newest is kept"
        );
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn all_messages_are_delivered_at_25_percent_loss() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(324, 12, broadcast)?;
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;

        let mut ids = Vec::new();
        for number in 0..40 {
            ids.push(group.broadcast_text(number % 12, &format!("m{number}"))?);
            group.lan.sim.run_for(millis(50))?;
        }

        group.until_delivered(&ids, secs(180))?;
        assert!(ids.iter().all(|id| group.count_delivered_once(*id) == 12), "{name}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn anti_entropy_on_sequence_numbers_is_enough_to_deliver_messages() -> Checked {
    let marks = with!(
        BroadcastConfig::relay(),
        first = bruit_core::broadcast::FirstPhase::None,
        repair = Repair::None
    );
    let mut group = BroadcastCluster::of(325, 16, marks)?;

    let ids: Vec<MessageId> =
        (0..8).map(|index| group.broadcast_text(index, "x")).collect::<Result<_, _>>()?;
    let within = group.lan.bounds().broadcast.everywhere;
    group.until_delivered(&ids, within)?;
    group.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn unanswered_requests_do_not_mark_message_lost() -> Checked {
    let short_timeout = with!(BroadcastConfig::relay(), lost_after = secs(3));
    let mut group = BroadcastCluster::of(326, 5, short_timeout)?;
    let partition = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(4)]] })?;
    let missed = group.broadcast_text(0, "missed")?;
    group.lan.sim.run_for(millis(500))?;
    group.lan.sim.heal(partition)?;

    // The peers have the message, but their responses are dropped. The requester must not conclude from the
    // silence that the message is unavailable.
    group.lan.sim.set_filter(Some(Filter::without(&[Kind::Publish])));
    group.lan.sim.run_for(secs(20))?;
    assert!(
        !group.deliveries.has(4, missed) && !group.deliveries.is_lost(4, missed),
        "the members that have it did not refuse it"
    );

    group.lan.sim.set_filter(None);
    let within = group.lan.bounds().broadcast.repair;
    group.until_delivered(&[missed], within)?;
    group.finish()
}

#[test]
fn multicast_reaches_all_members_with_one_datagram() -> Checked {
    let address = "239.7.5.69:7569".parse().expect("an address");
    let first = bruit_core::broadcast::FirstPhase::Multicast { group: Some(address) };
    let mut group = BroadcastCluster::of(327, 10, with!(BroadcastConfig::bimodal(), first = first))?;
    group.lan.sim.run_for(secs(5))?;

    let copies = group.lan.sim.cluster().counters().fanned_out;
    let id = group.broadcast_text(3, "x")?;
    group.until_delivered(&[id], millis(20))?;
    assert_eq!(group.lan.sim.cluster().counters().fanned_out - copies, 8, "one datagram, nine copies");
    assert_eq!(group.costs.sent(Kind::Publish).0, 1);

    group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(90_000)))?;
    let mut ids = Vec::new();
    for number in 0..30 {
        ids.push(group.broadcast_text(number % 10, &format!("m{number}"))?);
        group.lan.sim.run_for(millis(30))?;
    }
    group.until_delivered(&ids, secs(60))?;
    Ok(())
}
