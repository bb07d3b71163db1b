//! Restarts: redelivery at a receiver, and the epoch and sequence numbers of an origin.

use core::time::Duration;

use bruit_core::{
    Broadcast, BroadcastConfig, MessageId,
    broadcast::{History, Order, PersistSeen},
};
use bruit_sim::{Cluster, Index, Memory};

use super::group::{BroadcastCluster, presets};
use crate::support::{Checked, millis, secs};

/// Restarts the last of five members after it has received ten messages. Returns its delivery count for each
/// message.
fn deliveries_after_restart(
    broadcast: BroadcastConfig,
    memory: Memory,
) -> Result<Vec<usize>, bruit_sim::Violation> {
    let mut group = BroadcastCluster::of(330, 5, with!(broadcast, history = History::Cached))?;
    let mut ids = Vec::new();
    for number in 0..10 {
        ids.push(group.broadcast_text(number % 3, &format!("m{number}"))?);
        group.lan.sim.run_for(millis(200))?;
    }
    group.until_delivered(&ids, secs(20))?;
    group.lan.sim.run_for(secs(3))?;

    group.lan.sim.crash(Index(4))?;
    group.lan.sim.run_for(secs(1))?;
    let missed = group.broadcast_text(0, "missed")?;
    group.lan.sim.run_for(secs(20))?;
    group.lan.sim.restart(Index(4), memory)?;

    let within = group.lan.bounds().broadcast.repair;
    group.until_delivered(&[missed], within)?;
    group.lan.sim.run_for(within)?;

    let times = ids.iter().map(|id| group.deliveries.times(4, *id).len()).collect();
    group.finish()?;
    Ok(times)
}

#[test]
#[ignore = "deep"]
fn persisting_delivered_ids_prevents_redelivery_after_a_restart() -> Checked {
    for (name, broadcast) in presets() {
        for persist_seen in [PersistSeen::BeforeDelivery, PersistSeen::Every(millis(500))] {
            for order in [Order::Arrival, Order::Origin] {
                let broadcast = with!(broadcast.clone(), persist_seen = persist_seen, order = order);
                let times = deliveries_after_restart(broadcast, Memory::Disk)?;
                assert_eq!(times, [1; 10], "{name}, {persist_seen:?}, {order:?}");
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn messages_are_redelivered_if_their_ids_were_not_persisted() -> Checked {
    // This is the negative control for the previous test. A member that does not persist the ids of delivered
    // messages delivers them again.
    let never = with!(BroadcastConfig::relay(), persist_seen = PersistSeen::Never);
    assert_eq!(deliveries_after_restart(never, Memory::Disk)?, [2; 10]);
    let wiped = with!(BroadcastConfig::relay(), persist_seen = PersistSeen::BeforeDelivery);
    assert_eq!(deliveries_after_restart(wiped, Memory::Amnesia)?, [2; 10]);
    Ok(())
}

#[test]
#[ignore = "deep"]
fn crash_between_persisting_and_delivering_causes_no_duplicate() -> Checked {
    let durable = with!(BroadcastConfig::relay(), persist_seen = PersistSeen::BeforeDelivery);
    for number in 0..20 {
        let mut group = BroadcastCluster::of(340 + number, 4, durable.clone())?;
        group.lan.sim.set_disk_delay(millis(20));
        let id = group.broadcast_text(0, "x")?;
        group.lan.sim.run_for(Duration::from_millis(3 * number))?;

        group.lan.sim.crash(Index(3))?;
        group.lan.sim.run_for(secs(10))?;
        group.lan.sim.restart(Index(3), Memory::Disk)?;

        let within = group.lan.bounds().broadcast.repair;
        group.lan.sim.run_for(within)?;
        assert!(group.deliveries.times(3, id).len() <= 1);
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
fn a_sender_abandons_an_epoch_that_an_earlier_boot_used() -> Checked {
    // The sender restarts with its clock set back, so it reuses its first epoch. Unless it moves to a new
    // epoch, all members would discard its new messages as duplicates (rule A1).
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(331, 5, broadcast)?;
        let mut ids: Vec<MessageId> = Vec::new();
        for number in 0..10 {
            ids.push(group.broadcast_text(2, &format!("old {number}"))?);
        }
        group.until_delivered(&ids, secs(20))?;

        group.lan.sim.crash(Index(2))?;
        group.lan.sim.run_for(millis(300))?;
        group.lan.sim.restart(Index(2), Memory::AmnesiaClockBack)?;
        let early = group.submit(2, Broadcast::new("", "too early"))?;
        assert_eq!(
            early,
            Err(bruit_core::Rejected::NotJoined),
            "{name}: the origin does not know yet that its epoch was used"
        );

        group.lan.until(secs(30), |cluster| {
            cluster.all_know_all() && cluster.node(Index(2)).is_some_and(|node| node.incarnation().epoch > 1)
        })?;
        // The view may converge before the join response arrives.
        group.lan.sim.run_for(secs(2))?;

        let mut new_ids = Vec::new();
        for number in 0..10 {
            new_ids.push(group.broadcast_text(2, &format!("new {number}"))?);
        }
        assert!(new_ids[0].epoch > 1 && new_ids[0].seq == 1, "{name}: {}", new_ids[0]);
        group.until_delivered(&new_ids, secs(20))?;
        assert!(new_ids.iter().all(|id| group.count_delivered_once(*id) == 5), "{name}");
        group.finish()?;
    }
    Ok(())
}

/// After the restarts, no member knows when the messages of the previous boots were sent.
// Rule C4: messages from before a join are not reported lost.
#[test]
#[ignore = "long"]
fn fast_rolling_restart_reports_no_earlier_message_as_lost() -> Checked {
    for seed in 340..352 {
        let mut group = BroadcastCluster::of(seed, 9, BroadcastConfig::relay())?;
        let broadcast_from_all = |group: &mut BroadcastCluster| -> Checked {
            for index in 0..9 {
                if group.lan.sim.cluster().node(Index(index)).is_some() {
                    let _ = group.submit(index, Broadcast::new("", "w"))?;
                }
            }
            group.lan.sim.run_for(millis(200))
        };

        for _ in 0..20 {
            broadcast_from_all(&mut group)?;
        }

        for index in 0..9 {
            group.lan.sim.crash(Index(index))?;
            group.lan.sim.run_for(millis(50))?;
            group.lan.sim.restart(Index(index), Memory::Amnesia)?;
            broadcast_from_all(&mut group)?;
        }

        for _ in 0..20 {
            broadcast_from_all(&mut group)?;
        }
        group.lan.sim.run_for(secs(60))?;

        let lost: Vec<_> = (0..9).flat_map(|index| group.deliveries.lost(index)).collect();
        assert_eq!(lost, [], "seed {seed}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn rejoined_member_resumes_sending_and_receiving() -> Checked {
    let cached = with!(BroadcastConfig::relay(), history = History::Cached);
    let mut group = BroadcastCluster::of(332, 5, cached)?;
    let before = group.broadcast_text(3, "before")?;
    group.until_delivered(&[before], secs(5))?;

    group.lan.sim.command(Index(3), bruit_core::Command::Leave { within: secs(1) })?;
    group.lan.sim.run_for(secs(5))?;
    let refused = group.submit(3, Broadcast::new("", "gone"))?;
    assert_eq!(refused, Err(bruit_core::Rejected::Stopped));
    let meanwhile = group.broadcast_text(0, "meanwhile")?;
    group.lan.sim.run_for(secs(5))?;
    assert!(!group.deliveries.has(3, meanwhile), "a member that has left gets nothing");

    let seed = group.lan.sim.cluster().addr(Index(0));
    group.lan.sim.command(Index(3), bruit_core::Command::Join { seeds: vec![seed] })?;
    group.lan.until(secs(30), Cluster::all_know_all)?;
    group.lan.sim.run_for(secs(2))?;

    let after = group.broadcast_text(3, "after")?;
    group.until_delivered(&[after, meanwhile], secs(60))?;
    assert_eq!(group.count_delivered_once(after), 5);
    group.finish()
}
