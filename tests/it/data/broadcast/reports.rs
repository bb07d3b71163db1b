//! Delivery reports (rule C6).

use bruit_core::wire::Kind;
use bruit_core::{Broadcast, BroadcastConfig, MessageId, NodeId, Notice, Rejected, broadcast::Reached};
use bruit_sim::{Filter, Index, Partition};

use super::group::{BroadcastCluster, config_with, presets};
use crate::support::{Checked, millis, secs};

/// Returns the delivery reports that the application received for a broadcast.
pub(super) fn reports(group: &BroadcastCluster, id: MessageId) -> Vec<Reached> {
    let reached = |notice: &Notice<'static>| match notice {
        Notice::Report { id: of, reached } if *of == id => Some(reached.clone()),
        _ => None,
    };
    group.lan.notices.all().iter().filter_map(|(_, _, notice)| reached(notice)).collect()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn delivery_to_a_majority_is_reported_before_delivery_to_all() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(380, 9, broadcast)?;
        let id = group.accepted(2, Broadcast::new("", "x").report(secs(30)))?;
        let spread = group.lan.node(2).report(id).expect("the report is pending");
        assert_eq!((spread.of, spread.have), (9, 1), "{name}");
        assert_eq!(spread.missing.len(), 8, "{name}");

        group.lan.sim.run_for(secs(25))?;
        let expected = [Reached::Majority, Reached::All { without: Vec::new() }];
        assert_eq!(reports(&group, id), expected, "{name}");
        assert_eq!(group.lan.node(2).report(id), None, "{name}: the report is complete");
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn timed_out_report_lists_missing_members() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = BroadcastCluster::of(381, 5, broadcast)?;

        // The report times out before the two isolated members are marked Down.
        group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(3), Index(4)]] })?;
        let id = group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
        group.lan.sim.run_for(millis(1_900))?;
        let missing = vec![NodeId(4), NodeId(5)];
        assert_eq!(group.lan.node(0).report(id).expect("the report is pending").missing, missing, "{name}");

        group.lan.sim.run_for(millis(200))?;
        assert_eq!(reports(&group, id), [Reached::Majority, Reached::TimedOut { missing }], "{name}");

        group.lan.sim.heal_all()?;
        group.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn delivery_report_covers_only_the_members_present_at_send_time() -> Checked {
    let mut group = BroadcastCluster::of(382, 5, BroadcastConfig::relay())?;
    group.lan.sim.crash(Index(4))?;
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(120)))?;
    group.lan.sim.spawn_many(2)?;
    group.lan.sim.run_for(secs(100))?;
    let expected = [Reached::Majority, Reached::All { without: vec![NodeId(5)] }];
    assert_eq!(reports(&group, id), expected);
    group.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn minority_side_does_not_report_delivery_to_a_majority() -> Checked {
    let mut group = BroadcastCluster::of(383, 5, BroadcastConfig::relay())?;
    group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(0), Index(1)]] })?;
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
    group.lan.sim.run_for(secs(3))?;
    let missing = vec![NodeId(3), NodeId(4), NodeId(5)];
    assert_eq!(reports(&group, id), [Reached::TimedOut { missing }]);
    group.lan.sim.heal_all()?;
    group.finish()
}

#[test]
fn single_member_cluster_reports_full_delivery() -> Checked {
    let mut group = BroadcastCluster::of(384, 1, BroadcastConfig::relay())?;
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
    group.lan.sim.run_for(secs(3))?;
    assert_eq!(reports(&group, id).last(), Some(&Reached::All { without: Vec::new() }));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn report_completes_after_lost_acks() -> Checked {
    let mut group = BroadcastCluster::of(385, 6, BroadcastConfig::relay())?;
    group.lan.sim.set_filter(Some(Filter::without(&[Kind::PublishAck])));
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(60)))?;
    group.lan.sim.run_for(secs(2))?;
    assert_eq!(reports(&group, id), []);

    group.lan.sim.set_filter(None);
    group.lan.sim.run_for(secs(58))?;
    assert_eq!(reports(&group, id), [Reached::Majority, Reached::All { without: Vec::new() }]);
    group.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn concurrent_reports_are_limited() -> Checked {
    let mut group = BroadcastCluster::configured(386, 2, &config_with(BroadcastConfig::relay()))?;
    group.lan.sim.partition(&Partition::Isolate { nodes: vec![Index(0)] })?;
    for _ in 0..64 {
        group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
    }

    let answer = group.submit(0, Broadcast::new("", "x").report(secs(2)))?;
    core::assert_matches!(answer, Err(Rejected::TooMany { len: 65, max: 64, .. }));

    group.lan.sim.run_for(secs(3))?;
    group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
    group.lan.sim.heal_all()?;
    group.finish()
}
