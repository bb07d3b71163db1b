//! Messages that are longer than a datagram (rule C8).

use core::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;

use bruit_core::wire::{BroadcastMessage, Content, Fragment, Kind, Message, Progress, Publish};
use bruit_core::{Broadcast, BroadcastConfig, Field, Rejected};
use bruit_sim::{Filter, Index, NetworkConfig};

use super::group::{BroadcastCluster, gossip, presets};
use crate::support::{Capture, Checked, link, millis, secs};

/// Returns the fragment in `message`, if any.
const fn fragment<'a>(message: &Message<'a>) -> Option<Fragment<'a>> {
    match message {
        Message::Gossip(BroadcastMessage::Publish(Publish { content: Content::Piece(fragment), .. })) => {
            Some(*fragment)
        }
        _ => None,
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn only_missing_fragments_are_retransmitted() -> Checked {
    let mut group = BroadcastCluster::of(350, 2, BroadcastConfig::relay())?;
    let capture = Capture::default();
    group.lan.sim.check(capture.clone());

    let lost = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&lost);
    // Drop the first transmission of the fourth and the seventh fragment.
    group.lan.sim.set_filter(Some(Filter::new(move |passing| {
        let Some(fragment) = fragment(&passing.message) else { return true };
        let is_lost = matches!(fragment.index, 3 | 6) && counter.load(Ordering::Relaxed) < 2;
        counter.fetch_add(usize::from(is_lost), Ordering::Relaxed);
        !is_lost
    })));

    let id = group.broadcast_bytes(0, 10_000)?;
    group.until_delivered(&[id], secs(5))?;
    assert_eq!(lost.load(Ordering::Relaxed), 2);

    let mut sent = [0; 10];
    let mut requested = Vec::new();
    for captured in capture.datagrams() {
        for message in gossip(&captured.bytes) {
            match message {
                BroadcastMessage::Publish(Publish { content: Content::Piece(fragment), .. }) => {
                    sent[usize::from(fragment.index)] += 1
                }
                BroadcastMessage::PublishAck(ack) => {
                    requested.extend(ack.iter(0).filter_map(|(_, progress)| match progress {
                        Progress::Want { pieces } => Some(pieces),
                        _ => None,
                    }))
                }
                BroadcastMessage::Request(request) => panic!("nothing is left for the repair: {request:?}"),
                _ => {}
            }
        }
    }

    assert_eq!(sent, [1, 1, 1, 2, 1, 1, 2, 1, 1, 1]);
    assert_eq!(requested, [1 << 3 | 1 << 6]);
    group.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn payloads_of_all_sizes_are_reassembled_under_loss() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(351, 6, broadcast)?;
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;

        let mut ids = Vec::new();
        for (index, bytes) in [(0, 1_000), (1, 1_024), (2, 1_100), (3, 1_300), (4, 5_000), (5, 65_536)] {
            ids.push(group.broadcast_bytes(index, bytes)?);
        }
        group.until_delivered(&ids, secs(60))?;
        assert!(ids.iter().all(|id| group.count_delivered_once(*id) == 6), "{name}");

        group.lan.sim.set_network(NetworkConfig::uniform(link()))?;
        group.finish()?;
    }
    Ok(())
}

#[test]
fn oversized_payload_and_invalid_topic_are_rejected() -> Checked {
    let mut group = BroadcastCluster::of(352, 2, BroadcastConfig::relay())?;
    let max = group.lan.config.broadcast.payload_bytes_max as usize;
    let answer = group.submit(0, Broadcast::new("", vec![0; max + 1]))?;
    assert_eq!(answer, Err(Rejected::Oversized { what: Field::Payload, len: max + 1, max }));
    let answer = group.submit(0, Broadcast::new("t".repeat(65), "x"))?;
    assert_eq!(answer, Err(Rejected::Oversized { what: Field::Topic, len: 65, max: 64 }));
    let answer = group.submit(0, Broadcast::new("bruit.x", "x"))?;
    assert_eq!(answer, Err(Rejected::ReservedTopic));
    Ok(())
}

#[test]
fn a_member_with_a_smaller_mtu_can_retransmit_every_fragment() -> Checked {
    // The fragment size is a protocol constant, independent of the MTU (rule C8).
    let config = super::group::config_with(BroadcastConfig::relay());
    let smaller = with!(config.clone(), mtu = 1_200);
    let mut lan = crate::support::Lan::mixed(353, &config.clone(), move |boot| {
        if boot.id.0 == 2 { smaller.clone() } else { config.clone() }
    })?;
    let deliveries = super::group::Deliveries::default();
    lan.sim.check(deliveries.clone());
    lan.sim.spawn_many(2)?;
    lan.until_converged(secs(10))?;

    lan.sim.broadcast(Index(0), 20_000)?;
    let recorded = deliveries.clone();
    lan.until(secs(5), move |_| recorded.of(1).len() == 1)?;

    // After the origin crashes, the joiner can fetch the message only from n2.
    lan.sim.crash(Index(0))?;
    lan.sim.spawn(bruit_sim::Spawn::new().join(bruit_sim::Join::Through(Index(1))))?;
    lan.until(secs(60), move |_| deliveries.of(2).len() == 1)?;
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn partly_reassembled_message_is_requested_again_after_eviction() -> Checked {
    // Twenty origins compete for sixteen reassembly buffers. The last fragment of each message is dropped at
    // first.
    let mut group = BroadcastCluster::of(354, 21, BroadcastConfig::relay())?;
    group.lan.sim.set_filter(Some(Filter::new(|passing| {
        fragment(&passing.message).is_none_or(|fragment| fragment.index + 1 < fragment.count)
    })));

    let mut ids = Vec::new();
    for index in 0..20 {
        ids.push(group.broadcast_bytes(index, 3_000)?);
    }
    group.lan.sim.run_for(millis(500))?;
    assert!(group.lan.node(20).usage().reassemblies > 0);
    assert!(group.deliveries.of(20).is_empty());

    group.lan.sim.set_filter(None);
    group.until_delivered(&ids, secs(60))?;
    assert!(group.costs.sent(Kind::PublishAck).0 > 0);
    group.finish()
}

/// The link to the last member carries 200 fragments per second (2 Mbit/s) and queues 27 fragments (30 kB).
// Rule C8: fragments have a fixed size.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn large_messages_are_delivered_over_a_slow_link_with_a_short_queue() -> Checked {
    const QUEUED_FRAGMENTS_MAX: usize = 27;
    let mut group = BroadcastCluster::of(351, 3, BroadcastConfig::relay())?;

    let free_slots = Arc::new(AtomicUsize::new(QUEUED_FRAGMENTS_MAX));
    let left = Arc::clone(&free_slots);
    group.lan.sim.set_filter(Some(Filter::new(move |passing| {
        let take = || left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        passing.to != Some(Index(2)) || fragment(&passing.message).is_none() || take().is_ok()
    })));

    let ids = (0..14).map(|_| group.broadcast_bytes(0, 64_000)).collect::<Result<Vec<_>, _>>()?;
    // The link needs 4.4 s to carry all fragments.
    for _ in 0..1_500 {
        group.lan.sim.run_for(millis(10))?;
        free_slots
            .store((free_slots.load(Ordering::Relaxed) + 2).min(QUEUED_FRAGMENTS_MAX), Ordering::Relaxed);
    }

    assert_eq!(ids.iter().filter(|id| group.deliveries.has(2, **id)).count(), ids.len());
    Ok(())
}
