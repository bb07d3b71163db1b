//! Partitions, pauses, and the recovery from both.

use bruit_core::{Config, MemberState, NodeId};
use bruit_sim::{Flap, Gray, InFlight, Index, Partition, PartitionId, Release, Violation};

use crate::support::{Checked, Lan, all_views_match, indices, is_gone, lan, millis, secs, state};

/// Partitions the first `left` members from the rest.
fn split_at(lan: &mut Lan, left: u32) -> Result<PartitionId, Violation> {
    lan.sim.partition(&Partition::Split { groups: vec![indices(0..left)] })
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn partition_of_25_hours_heals_through_seed() -> Checked {
    // Rule B8: after 24 hours the two sides have forgotten each other, and only the seed is still contacted.
    let mut lan = Lan::of(100, 4)?;
    split_at(&mut lan, 2)?;
    lan.sim.run_for(secs(25 * 3_600))?;
    assert_eq!(lan.state(0, 2), None, "forgotten");
    assert_eq!(lan.state(3, 0), None, "forgotten");

    lan.sim.heal_all()?;
    let within = lan.bounds().merge;
    lan.until_converged(within)?;
    lan.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn long_partition_causes_no_false_down_within_either_side() -> Checked {
    // Rule B1: a Down report from another member only starts a suspicion.
    for seed in 101..105 {
        let mut lan = Lan::of(seed, 20)?;
        split_at(&mut lan, 10)?;
        lan.sim.run_for(secs(600))?;
        let side = |index: u64| index <= 10;
        assert!(
            lan.notices.downs().iter().all(|change| side(change.of.0) != side(u64::from(change.by.0) + 1))
        );

        lan.notices.clear();
        lan.sim.heal_all()?;
        lan.until_converged(secs(30))?;
        lan.sim.run_for(secs(60))?;
        assert_eq!(lan.notices.downs(), [], "seed {seed}: no member is marked Down while healing");
        lan.finish()?;
    }
    Ok(())
}

// Rule B1: a Down report from another member only starts a suspicion.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn sides_merge_within_30_s_after_a_partition_of_10_minutes() -> Checked {
    // Each side has 100 members. `bruit-sim bench` measures sides of 500.
    let mut lan = Lan::of(105, 200)?;
    split_at(&mut lan, 100)?;
    lan.sim.run_for(secs(600))?;

    lan.notices.clear();
    lan.sim.heal_all()?;
    lan.until_converged(secs(30))?;
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_member_is_marked_down_during_a_short_partition() -> Checked {
    let mut lan = Lan::of(106, 10)?;
    split_at(&mut lan, 5)?;
    lan.sim.run_for(secs(2))?;
    lan.sim.heal_all()?;
    lan.sim.run_for(secs(30))?;
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

// Rule B6: an isolated node waits for a bounded time before it marks members Down.
#[test]
fn isolated_member_rejoins_after_being_marked_down() -> Checked {
    let mut lan = Lan::of(107, 3)?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(2)] })?;
    let within = lan.bounds().completeness;
    lan.until(within, |cluster| {
        all_views_match(cluster, 2, is_gone) && (0..2).all(|other| is_gone(state(cluster, 2, other)))
    })?;

    lan.sim.heal_all()?;
    let within = lan.bounds().merge;
    lan.until_converged(within)?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_that_resumes_with_a_full_inbox_does_not_mark_peers_down() -> Checked {
    // A late wake-up must extend the probe deadlines (rule B7), even if the driver fires its timers before it
    // reads the socket.
    for (seed, release) in [(108, Release::TimersFirst), (109, Release::InboxFirst), (110, Release::Random)] {
        let mut lan = Lan::of(seed, 20)?;
        lan.sim.set_inbox(Index(7), 212_992);
        lan.sim.pause(Index(7))?;
        lan.sim.run_for(secs(60))?;

        lan.notices.clear();
        lan.sim.resume(Index(7), release)?;
        lan.sim.run_for(secs(30))?;

        let false_downs: Vec<_> =
            lan.notices.downs().into_iter().filter(|change| change.of != NodeId(8)).collect();
        assert_eq!(false_downs, [], "{release:?}: a member that was paused calls no other Down");
        assert!(
            all_views_match(lan.sim.cluster(), 7, |state| state == Some(MemberState::Alive)),
            "it is a member again"
        );
        lan.finish()?;
    }
    Ok(())
}

// Rule B7: late wake-ups extend deadlines.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_member_is_marked_down_during_short_pauses() -> Checked {
    let mut lan = Lan::of(111, 20)?;
    for round in 0..20 {
        let index = Index(round % 20);
        lan.sim.pause(index)?;
        lan.sim.run_for(millis(700))?;
        lan.sim.resume(index, Release::TimersFirst)?;
        lan.sim.run_for(secs(3))?;
    }
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_tables_stay_in_sync_while_a_tombstone_expires() -> Checked {
    // The members, including two late joiners, learn of a crash at different times. All must eventually drop
    // the tombstone (rule B3).
    let mut config = lan();
    config.membership.forget_after = secs(120);
    let mut lan = Lan::configured(112, 6, &config)?;

    lan.sim.crash(Index(5))?;
    let within = lan.bounds().completeness;
    lan.until(within, |cluster| all_views_match(cluster, 5, is_gone))?;
    lan.sim.run_for(secs(20))?;
    lan.sim.spawn_many(2)?;

    let mut seconds_diverged = 0;
    for _ in 0..150 {
        lan.sim.run_for(secs(1))?;
        let mut roots = lan
            .sim
            .cluster()
            .running()
            .filter_map(|index| lan.sim.cluster().node(index))
            .map(bruit_core::Node::roots);
        let first = roots.next();
        seconds_diverged = if roots.all(|root| Some(root) == first) { 0 } else { seconds_diverged + 1 };
        assert!(seconds_diverged <= 4, "roots differ for {seconds_diverged} s at {}", lan.sim.now());
    }

    assert!(
        lan.sim.cluster().nodes().all(|(_, node)| node.member(NodeId(6)).is_none()),
        "forgotten everywhere"
    );
    lan.finish()
}

// Rule B1: a Down report from another member only starts a suspicion.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_member_is_marked_down_when_a_link_flaps() -> Checked {
    let mut lan = Lan::of(113, 10)?;
    let flap = Flap { down: secs(3), up: secs(3) };
    lan.sim.partition_with(
        &Partition::Pair { a: Index(2), b: Index(3) },
        InFlight::Drop,
        Some(flap),
        None,
    )?;

    lan.sim.run_for(secs(300))?;
    assert_eq!(lan.notices.downs(), []);
    lan.sim.heal_all()?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn healthy_members_stay_up_when_one_member_cannot_receive() -> Checked {
    // All datagrams to n10 are dropped for ten minutes. The other members may mark only n10 Down.
    let mut lan = Lan::of(114, 10)?;
    lan.sim.partition(&Partition::Ingress { nodes: vec![Index(9)] })?;
    lan.sim.run_for(secs(600))?;

    let false_downs: Vec<_> = lan
        .notices
        .downs()
        .into_iter()
        .filter(|change| change.of != NodeId(10) && change.by != Index(9))
        .collect();
    assert_eq!(false_downs, []);

    lan.sim.heal_all()?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_with_lossy_link_causes_no_false_down() -> Checked {
    let mut lan = Lan::of(115, 10)?;
    let gray = Gray { loss_ppm: 500_000, delay: millis(200) };
    lan.sim.partition_with(
        &Partition::Isolate { nodes: vec![Index(9)] },
        InFlight::Drop,
        None,
        Some(gray),
    )?;
    lan.sim.run_for(secs(600))?;

    let false_downs: Vec<_> = lan
        .notices
        .downs()
        .into_iter()
        .filter(|change| change.of != NodeId(10) && change.by != Index(9))
        .collect();
    assert_eq!(false_downs, []);

    lan.sim.heal_all()?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn partition_heals_with_memberlist_preset() -> Checked {
    let config = Config::memberlist_lan("test");
    let mut lan = Lan::configured(116, 10, &config)?;
    split_at(&mut lan, 5)?;
    lan.sim.run_for(secs(120))?;
    lan.sim.heal_all()?;
    let within = lan.bounds().merge;
    lan.until_converged(within)?;
    lan.finish()
}
