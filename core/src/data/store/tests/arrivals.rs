//! The maps of members that join or leave (rule D15), and the writes that need the disk (rule D7).

use super::*;
use crate::api::boot::Phase;
use crate::api::readiness::Readiness;

fn readiness(lan: &Lan, id: u64) -> Readiness {
    lan.nodes[&id].readiness(lan.now)
}

/// Returns five members that have completed their initial sync.
fn synced_lan(config: &Config) -> Lan {
    let mut lan = Lan::with(5, config);
    lan.run(13_000);
    lan
}

#[test]
fn joiner_is_ready_only_with_all_maps_even_if_they_never_stop_changing() {
    for is_busy in [false, true] {
        let mut lan = synced_lan(&config());
        for owner in 1..=5 {
            lan.put(owner, "address", "x");
        }
        lan.run(if is_busy { 100 } else { 5_000 });

        lan.start(boot(6, 1), &config());
        for _ in 0..500 {
            lan.run(1);
            if readiness(&lan, 6).is_ready() {
                break;
            }
        }

        assert_eq!(readiness(&lan, 6), Readiness::Ready);
        assert_eq!(lan.nodes[&6].store().values("address").count(), 5, "busy: {is_busy}");
    }
}

#[test]
fn joiner_asks_again_for_a_busy_map_whose_offer_is_lost() {
    let mut lan = synced_lan(&config());
    lan.put(1, "address", "x");
    lan.run(100);

    lan.dropped_kinds.push(Kind::Frontiers);
    lan.start(boot(6, 1), &config());
    while !lan.nodes[&6].kv().is_complete() {
        lan.run(1);
    }
    lan.run(20);
    assert_eq!(readiness(&lan, 6), Readiness::LacksMaps);

    lan.dropped_kinds.clear();
    lan.run(300);
    assert_eq!(readiness(&lan, 6), Readiness::Ready);
    assert_eq!(lan.nodes[&6].store().values("address").count(), 1);
}

#[test]
fn partners_list_reveals_a_busy_map_whose_offers_are_all_lost() {
    let mut lan = synced_lan(&config());
    lan.put(1, "address", "x");
    lan.run(100);

    lan.dropped_kinds.push(Kind::Frontiers);
    lan.start(boot(6, 1), &config());
    lan.run(1_000);
    assert_eq!(readiness(&lan, 6), Readiness::LacksMaps);

    lan.dropped_kinds.clear();
    lan.run(1_000);
    assert_eq!(readiness(&lan, 6), Readiness::Ready);
    assert_eq!(lan.nodes[&6].store().values("address").count(), 1);
}

#[test]
#[ignore = "long"]
fn simultaneous_joiners_do_not_count_each_other_as_the_older_members() {
    let mut config = config();
    config.membership.reconcile_credit = 1_024;
    let mut lan = Lan::with(30, &config);
    lan.run(13_000);
    for owner in 1..=30 {
        lan.put(owner, "address", "x");
    }
    lan.run(5_000);

    let joiners: Vec<u64> = (31..=60).collect();
    for &id in &joiners {
        let seeds: Vec<u64> = [1].into_iter().chain(joiners.iter().copied()).collect();
        lan.start_with_seeds(id, boot(id, 1), &config, &seeds);
    }

    for _ in 0..1_000 {
        lan.run(5);
        for id in joiners.iter().filter(|id| readiness(&lan, **id).is_ready()) {
            assert_eq!(lan.nodes[id].store().values("address").count(), 30, "the maps of {id}");
        }
    }
    assert!(joiners.iter().any(|id| readiness(&lan, *id).is_ready()));
}

#[test]
fn maps_of_departed_members_do_not_delay_a_joiner() {
    let mut config = config();
    config.store.keep_left = true;
    config.membership.members_max = 6;
    config.membership.tombstones_max = 1;
    let mut lan = synced_lan(&config);

    // The later leaves displace the tombstones of the first ones.
    for id in 10..30 {
        lan.start(boot(id, id << 32), &config);
        lan.run(500);
        assert_eq!(readiness(&lan, id), Readiness::Ready, "member {id}");

        lan.put(id, "address", "x");
        lan.command(id, Command::Leave { within: Duration::from_secs(1) });
        lan.run(3_000);
        lan.nodes.remove(&id);
    }
}

#[test]
fn joiner_waits_for_maps_for_ten_probe_intervals_at_most() {
    let mut lan = synced_lan(&config());
    lan.put(1, "address", "x");
    lan.run(5_000);

    lan.dropped_kinds.push(Kind::Pull);
    lan.start(boot(6, 1), &config());
    lan.run(8_000);
    assert_eq!(readiness(&lan, 6), Readiness::LacksMaps);

    lan.run(1_000);
    assert_eq!(readiness(&lan, 6), Readiness::Ready);
}

fn leave_after_writes(dropped_kinds: &[Kind]) -> Lan {
    let mut config = config();
    config.store.keep_left = true;
    let mut lan = synced_lan(&config);
    lan.dropped_kinds.extend(dropped_kinds);

    for position in 1..=500 {
        lan.put(5, "position", &position.to_string());
    }
    lan.command(5, Command::Leave { within: Duration::from_secs(5) });
    assert_eq!(lan.refused(5, Command::Write([Write::put("late", "x")].into())), Rejected::Leaving);
    lan.run(6_000);
    lan
}

#[test]
fn leave_hands_over_the_last_writes() {
    let lan = leave_after_writes(&[]);

    for reader in 1..=4 {
        assert_eq!(lan.text(reader, 5, "position").as_deref(), Some("500"));
    }
    assert!(!lan.notices.contains(&(5, Notice::MapNotHandedOver)));
}

#[test]
fn leave_reports_a_map_that_nobody_has_confirmed() {
    let mut lan = leave_after_writes(&[Kind::Frontiers]);
    assert!(lan.notices.contains(&(5, Notice::MapNotHandedOver)));

    for phase in [Phase::Waiting, Phase::Running] {
        lan.leave_during_a_rejoin(5, phase);
        assert!(lan.notices.contains(&(5, Notice::MapNotHandedOver)), "{phase:?}");
    }
}

/// Lets two of three members write and leave, while the third receives nothing for a moment.
fn leave_together(order: [u64; 2], pause_millis: u64) -> Lan {
    let mut config = config();
    config.store.keep_left = true;
    let mut lan = Lan::with(3, &config);
    lan.run(10_000);

    lan.inbound_blocked.push(1);
    for id in order {
        lan.put(id, "count", "7");
        lan.command(id, Command::Leave { within: Duration::from_secs(5) });
        lan.run(pause_millis);
    }
    lan.run(200);
    lan.inbound_blocked.clear();
    lan.run(6_000);
    lan
}

// Rule D15.
#[test]
fn members_that_leave_together_hand_both_maps_to_the_one_that_stays() {
    for (order, pause_millis) in [([2, 3], 0), ([2, 3], 60), ([3, 2], 60)] {
        let lan = leave_together(order, pause_millis);

        for owner in order {
            assert_eq!(lan.text(1, owner, "count").as_deref(), Some("7"), "{order:?}, {pause_millis} ms");
            assert!(!lan.notices.contains(&(owner, Notice::MapNotHandedOver)));
        }
    }
}

/// Lets member 1 leave while only member 2, which keeps departed maps, receives its datagrams. Member 2 then
/// leaves too. Member 3 keeps such maps if `keeps_left`.
fn leave_with_a_departed_map(keeps_left: bool) -> Lan {
    let mut lan = Lan::with(0, &config());
    for id in 1..=8 {
        let mut config = config();
        config.store.keep_left = id == 2 || id == 3 && keeps_left;
        lan.start(boot(id, 1), &config);
    }
    lan.run(13_000);

    lan.broken.extend((3..=8).map(|id| (1, id)));
    lan.put(1, "count", "7");
    lan.command(1, Command::Leave { within: Duration::from_secs(5) });
    while lan.member_state(3, 1) != Some(MemberState::Left) {
        lan.run(100);
    }
    lan.run(500);

    lan.put(2, "count", "8");
    lan.command(2, Command::Leave { within: Duration::from_secs(5) });
    lan.run(500);
    lan
}

// Rule D15.
#[test]
fn leave_does_not_wait_for_a_map_that_nobody_else_keeps() {
    let lan = leave_with_a_departed_map(false);
    assert_eq!(lan.member_state(3, 2), Some(MemberState::Left));
    assert!(lan.notices.iter().all(|(_, notice)| *notice != Notice::MapNotHandedOver));
}

// Rule D15.
#[test]
fn departed_map_reaches_the_one_member_that_does_not_decline_it() {
    let lan = leave_with_a_departed_map(true);
    assert_eq!(lan.member_state(3, 2), Some(MemberState::Left));
    assert_eq!([lan.text(3, 1, "count"), lan.text(3, 2, "count")], [some("7"), some("8")]);
}

// Rule D15.
#[test]
fn whole_cluster_leaves_without_waiting_for_the_timeout() {
    for has_keys in [false, true] {
        let mut lan = synced_lan(&config());
        if has_keys {
            lan.command(1, Command::Kv([Write::put("k", "v")].into()));
        }
        // The members with the greatest ids have no map to hand over, but must still confirm the others.
        for id in 1..=3 {
            lan.put(id, "count", "7");
        }
        lan.run(3_000);

        for id in 1..=5 {
            lan.command(id, Command::Leave { within: Duration::from_secs(10) });
        }
        lan.run(3_000);
        assert_eq!(lan.departures.len(), 5, "with keys: {has_keys}");
        assert!(lan.notices.iter().all(|(_, notice)| *notice != Notice::MapNotHandedOver));
    }
}

#[test]
fn only_changes_to_values_without_a_ttl_rewrite_the_file() {
    let mut lan = lan(1);
    let mut writes_file = |write: Write| {
        lan.stored.clear();
        lan.write(1, [write]);
        lan.run(10_000);
        lan.stored.iter().any(|(_, slot, ..)| *slot == Slot::Map)
    };
    let ttl = Duration::from_secs(5);

    assert!(writes_file(Write::put("address", "x")));
    assert!(!writes_file(Write::put("ready", "yes").ttl(ttl)));
    assert!(writes_file(Write::put("address", "y").ttl(ttl)), "a restart must not restore the old value");
}
