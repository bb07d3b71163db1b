//! The guarantees of gogossip: a member acknowledges the first copy of a push, and the origin falls back to
//! pull if no majority acknowledges.

use std::collections::BTreeSet;

use bruit_core::wire::{BroadcastMessage, Content, ForwardTask, Kind, Message, Progress, Publish};
use bruit_core::{BroadcastConfig, Notice, broadcast::Repair};
use bruit_sim::{Delay, Filter, Index, Link, NetworkConfig, Violation};

use super::group::{BroadcastCluster, DELIVERY_TIME, gossip};
use crate::support::{Capture, Checked, link, millis, secs};

/// Returns the push preset without its periodic repair rounds. Anti-entropy still compares each sender's
/// highest sequence number.
fn push_only() -> BroadcastConfig {
    with!(BroadcastConfig::push_ack(), repair = Repair::None)
}

/// Returns a pair for each `Pushed` notice: how many members acknowledged, and how many were contacted.
fn pushed(group: &BroadcastCluster) -> Vec<(u8, u8)> {
    let counts = |notice: &Notice<'static>| match notice {
        Notice::Pushed { acked, contacted, .. } => Some((*acked, *contacted)),
        _ => None,
    };
    group.lan.notices.all().iter().filter_map(|(_, _, notice)| counts(notice)).collect()
}

fn constant_delay_cluster(members: u32) -> Result<BroadcastCluster, Violation> {
    let mut group = BroadcastCluster::of(310, members, push_only())?;
    group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(millis(5)))))?;
    group.lan.sim.run_for(secs(1))?;
    Ok(group)
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn push_on_a_lossless_network_is_acknowledged_by_a_majority() -> Checked {
    for members in [3, 10, 50] {
        let mut group = constant_delay_cluster(members)?;
        let id = group.broadcast_text(1, "x")?;
        group.until_delivered(&[id], secs(10))?;
        group.lan.sim.run_for(secs(1))?;

        assert_eq!(group.count_delivered_once(id), members as usize);
        let [(acked, contacted)] = pushed(&group)[..] else {
            panic!("the push ends once: {:?}", pushed(&group))
        };
        assert_eq!(u32::from(contacted), 3.min(members - 1));
        assert!(acked > contacted / 2, "{acked} of {contacted} acknowledged among {members}");
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn unacknowledged_push_is_announced_to_more_members() -> Checked {
    let mut group = constant_delay_cluster(20)?;
    group.lan.sim.set_filter(Some(Filter::without(&[Kind::PublishAck])));
    let capture = Capture::default();
    group.lan.sim.check(capture.clone());

    let id = group.broadcast_text(0, "x")?;
    group.lan.sim.run_for(group.lan.config.broadcast.ack_timeout - millis(20))?;

    let announcements = |capture: &Capture| {
        let by_origin = |captured: &crate::support::Captured| captured.from == Index(0);
        let is_offer = |message: &BroadcastMessage<'_>| {
            matches!(message, BroadcastMessage::Publish(Publish { content: Content::Offer, .. }))
        };
        let announces = |bytes: &[u8]| gossip(bytes).iter().any(is_offer);
        capture.datagrams().iter().filter(|sent| by_origin(sent) && announces(&sent.bytes)).count()
    };
    assert_eq!((announcements(&capture), pushed(&group).len()), (0, 0), "the origin waits for acks");

    group.lan.sim.run_for(millis(40))?;
    assert_eq!(announcements(&capture), 6, "twice the push fanout");
    assert_eq!(pushed(&group), [(0, 3)]);

    group.until_delivered(&[id], secs(2))?;
    group.lan.sim.run_for(secs(5))?;
    assert_eq!(group.count_delivered_once(id), 20);
    group.lan.sim.set_filter(None);
    group.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn pull_delivers_message_if_all_pushes_are_lost() -> Checked {
    for broadcast in [push_only(), BroadcastConfig::push_ack()] {
        let mut group = BroadcastCluster::of(311, 12, broadcast)?;
        let is_pushed = |message: &Message<'_>| {
            matches!(
                message,
                Message::Gossip(BroadcastMessage::Publish(Publish { errand: ForwardTask::Push { .. }, .. }))
            )
        };
        group.lan.sim.set_filter(Some(Filter::new(move |passing| !is_pushed(&passing.message))));

        let id = group.broadcast_text(0, "x")?;
        let within = group.lan.bounds().broadcast.everywhere;
        group.until_delivered(&[id], within)?;
        assert_eq!(group.count_delivered_once(id), 12);

        group.lan.sim.set_filter(None);
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn duplicated_push_is_processed_only_once() -> Checked {
    let mut group = BroadcastCluster::of(312, 10, push_only())?;
    let duplicating = Link { duplicate_ppm: 1_000_000, ..link() };
    group.lan.sim.set_network(NetworkConfig::uniform(duplicating))?;
    let capture = Capture::default();
    group.lan.sim.check(capture.clone());

    let mut ids = Vec::new();
    for index in 0..10 {
        ids.push(group.broadcast_text(index, "x")?);
    }
    group.until_delivered(&ids, secs(10))?;
    group.lan.sim.run_for(secs(2))?;
    for id in &ids {
        assert_eq!(group.count_delivered_once(*id), 10);
    }

    let mut pushes = BTreeSet::new();
    let mut acknowledged = BTreeSet::new();
    for captured in capture.datagrams() {
        for message in gossip(&captured.bytes) {
            if let BroadcastMessage::Publish(Publish { errand: ForwardTask::Push { tag }, .. }) = message {
                pushes.insert(tag);
            }
            let BroadcastMessage::PublishAck(ack) = message else { continue };
            for (tag, progress) in ack.iter(0) {
                if pushes.contains(&tag) && matches!(progress, Progress::Done(_)) {
                    let new = acknowledged.insert((captured.from, tag));
                    assert!(new, "{} acknowledges push {tag} twice", captured.from);
                }
            }
        }
    }

    assert!(acknowledged.len() <= 10 * 9, "at most one first infection of each");
    assert!(acknowledged.len() >= 5 * 9, "most were infected by a push");
    group.finish()
}

#[test]
fn push_in_a_two_member_cluster_is_acknowledged_by_the_only_peer() -> Checked {
    let mut group = BroadcastCluster::of(313, 2, push_only())?;
    let id = group.broadcast_text(0, "x")?;
    group.until_delivered(&[id], DELIVERY_TIME)?;
    group.lan.sim.run_for(DELIVERY_TIME)?;
    assert_eq!(pushed(&group), [(1, 1)]);
    Ok(())
}

#[test]
fn push_without_peers_completes() -> Checked {
    let mut group = BroadcastCluster::of(314, 1, push_only())?;
    let id = group.broadcast_text(0, "x")?;
    group.lan.sim.run_for(secs(5))?;
    assert!(group.deliveries.has(0, id));
    assert_eq!(group.lan.node(0).pending(), bruit_core::broadcast::Pending::default());
    assert!(pushed(&group).iter().all(|(acked, contacted)| (*acked, *contacted) == (0, 0)));
    Ok(())
}
