//! Experiments that have broken promises of the broadcast, each with what must come out of it.

use core::time::Duration;

use bruit_core::wire::{Gossip, Kind, Message};
use bruit_core::{
    Broadcast, BroadcastConfig, Command, Config, MessageId, Notice,
    broadcast::{FirstPhase, History, Order, PersistSeen, Reached},
};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Filter, Index, Link, Memory, NetworkConfig, Partition, Violation};

use super::group::{Group, presets, with};
use crate::support::{Checked, ROUND_TRIP, link, millis, secs};

/// A group that one check accompanies, because these tests ask for more than the checks can.
fn plain(seed: u64, members: u32, config: &Config) -> Result<Group, Violation> {
    Group::judged(seed, members, config, Checks::new(config, ROUND_TRIP, 0).only(&["CB7"]))
}

/// Lets the first member broadcast at this rate. Returns the messages that were accepted.
fn stream(group: &mut Group, a_second: u64, lasts: Duration) -> Result<Vec<MessageId>, Violation> {
    let end = group.lan.sim.now() + lasts;
    let mut taken = Vec::new();
    while group.lan.sim.now() < end {
        for _ in 0..a_second / 200 {
            if let Ok(bruit_core::Answer::Sent(id)) = group.submit(0, Broadcast::new("", vec![7; 900]))? {
                taken.push(id);
            }
        }
        group.lan.sim.run_for(millis(5))?;
    }
    Ok(taken)
}

// Rule C1.
#[test]
#[ignore = "deep"]
fn nothing_is_lost_at_thousands_of_messages_a_second() -> Checked {
    for (name, broadcast) in presets() {
        for (a_second, slowest, loss) in [(4_000, 10, 0), (1_000, 100, 0), (4_000, 10, 50_000)] {
            let mut group = plain(5, 5, &with(broadcast.clone()))?;
            let delay = Delay::Uniform { min: Duration::from_micros(500), max: millis(slowest) };
            group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(delay).with_loss(loss)))?;
            let taken = stream(&mut group, a_second, secs(1))?;
            assert!(taken.len() > 400, "{name}: {} accepted", taken.len());
            group.until_all_have(&taken, secs(40))?;
        }
    }
    Ok(())
}

// Rule C7.
#[test]
#[ignore = "long"]
fn an_origin_that_has_restarted_twice_causes_no_storm() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = plain(50, 5, &with(broadcast))?;
        for _ in 0..50 {
            group.broadcasts_bytes(4, 900)?;
            group.lan.sim.run_for(millis(50))?;
        }
        for _ in 0..2 {
            group.lan.sim.crash(Index(4))?;
            group.lan.sim.run_for(secs(15))?;
            group.lan.sim.restart(Index(4), Memory::Disk)?;
            group.lan.sim.run_for(secs(15))?;
            group.broadcasts(4, "again")?;
        }
        group.lan.sim.run_for(secs(60))?;
        group.costs.clear();
        group.lan.sim.run_for(secs(60))?;
        assert_eq!(group.costs.sent(Kind::Publish).0, 0, "{name}: a minute after the last broadcast");
    }
    Ok(())
}

// Rule C1.
#[test]
#[ignore = "long"]
fn nothing_is_delivered_twice_after_a_cut_longer_than_members_are_remembered() -> Checked {
    for (name, broadcast) in presets() {
        let mut config = with(broadcast);
        config.membership.forget_after = secs(600);
        let mut group = plain(3, 6, &config)?;
        let ids: Vec<MessageId> =
            (0..6).map(|index| group.broadcasts(index, "x")).collect::<Result<_, _>>()?;
        group.until_all_have(&ids, secs(30))?;
        let cut = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(4), Index(5)]] })?;
        group.lan.sim.run_for(secs(700))?;
        group.lan.sim.heal(cut)?;
        group.lan.sim.run_for(secs(120))?;
        assert!(group.lan.sim.cluster().all_know_all(), "{name}");
        assert!(ids.iter().all(|id| group.given_once(*id) == 6), "{name}");
    }
    Ok(())
}

// Rule C4.
#[test]
#[ignore = "long"]
fn a_newcomer_among_newcomers_is_told_of_no_loss_and_waits_for_nothing() -> Checked {
    for (name, broadcast) in presets() {
        for order in [Order::Arrival, Order::Origin] {
            let mut group = plain(2, 2, &with(BroadcastConfig { order, ..broadcast.clone() }))?;
            for _ in 0..20 {
                group.broadcasts(0, "old")?;
                group.lan.sim.run_for(millis(100))?;
            }
            group.lan.sim.crash(Index(1))?;
            group.lan.sim.spawn_many(2)?;
            group.lan.sim.run_for(secs(20))?;
            for _ in 0..5 {
                group.broadcasts(0, "later")?;
                group.lan.sim.run_for(secs(1))?;
            }
            group.lan.sim.spawn_many(2)?;
            group.lan.sim.run_for(secs(20))?;
            let new = group.broadcasts(0, "new")?;
            group.until_all_have(&[new], secs(2))?;
            group.lan.sim.run_for(secs(90))?;
            for index in 2..6 {
                assert_eq!(group.deliveries.lost(index), [], "{name}, {order:?}, n{}", index + 1);
            }
        }
    }
    Ok(())
}

// Rule C4.
#[test]
fn who_was_there_gets_the_first_burst_of_an_origin_also_without_history() -> Checked {
    for (name, broadcast) in presets() {
        for seed in 0..5 {
            let config = with(BroadcastConfig { history: History::SinceJoin, ..broadcast.clone() });
            let mut group = plain(1_900 + seed, 8, &config)?;
            group.lan.sim.run_for(secs(10))?;
            group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;
            let ids: Vec<MessageId> = (0..5).map(|_| group.broadcasts(0, "w")).collect::<Result<_, _>>()?;
            group.until_all_have(&ids, secs(60))?;
            assert!(ids.iter().all(|id| group.given_once(*id) == 8), "{name}");
        }
    }
    Ok(())
}

// Rule C1.
#[test]
#[ignore = "long"]
fn an_epoch_of_an_origin_that_has_restarted_is_finished_before_the_next_one() -> Checked {
    for (name, broadcast) in presets() {
        let config = with(BroadcastConfig { order: Order::Origin, ..broadcast });
        let mut group = plain(7, 8, &config)?;

        // A member waits only for an epoch that it knows of.
        let first = group.broadcasts(0, "first")?;
        group.until_all_have(&[first], secs(60))?;

        let cut = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(7)]] })?;
        let old: Vec<MessageId> = (0..5).map(|_| group.broadcasts(0, "old")).collect::<Result<_, _>>()?;
        group.lan.sim.run_for(secs(2))?;
        group.lan.sim.crash(Index(0))?;
        group.lan.sim.run_for(millis(200))?;
        group.lan.sim.restart(Index(0), Memory::Disk)?;
        group.lan.sim.run_for(secs(3))?;
        let new = group.broadcasts(0, "new")?;
        group.lan.sim.heal(cut)?;
        group.lan.sim.run_for(secs(60))?;
        let expected: Vec<MessageId> = [first].into_iter().chain(old).chain([new]).collect();
        let given: Vec<MessageId> =
            group.deliveries.of(7).into_iter().filter(|id| id.origin.0 == 1).collect();
        assert_eq!((given, group.deliveries.lost(7)), (expected, vec![]), "{name}");
    }
    Ok(())
}

// Rule C6.
#[test]
fn a_report_that_is_open_at_a_leave_ends() -> Checked {
    let mut group = plain(29, 4, &with(BroadcastConfig::relay()))?;
    group.lan.sim.partition(&Partition::Isolate { nodes: vec![Index(0)] })?;
    let id = group.accepted(0, Broadcast::new("", "x").report(secs(2)))?;
    group.lan.command(0, Command::Leave { within: secs(1) })?.ok();
    group.lan.sim.run_for(secs(20))?;
    let notices = group.lan.notices.all();
    let ends = |notice: &Notice<'static>| matches!(notice, Notice::Report { id: of, reached: Reached::TimedOut { .. } } if *of == id);
    assert_eq!(notices.iter().filter(|(_, _, notice)| ends(notice)).count(), 1);
    Ok(())
}

// Rule C2.
#[test]
fn a_disk_that_never_answers_is_told_of() -> Checked {
    let durable = BroadcastConfig { persist_seen: PersistSeen::BeforeDelivery, ..BroadcastConfig::relay() };
    let mut group = plain(11, 2, &with(durable))?;
    group.lan.sim.set_disk_delay(secs(3_600));
    group.broadcasts(0, "x")?;
    group.lan.sim.run_for(secs(30))?;
    let notices = group.lan.notices.all();
    let told = |index: u32| {
        notices
            .iter()
            .any(|(_, by, notice)| by.0 == index && matches!(notice, Notice::Unstored { messages: 1, .. }))
    };
    assert!(told(0) && told(1));
    assert!(group.deliveries.of(1).is_empty());
    Ok(())
}

#[test]
#[ignore = "deep"]
fn what_a_node_keeps_does_not_grow_with_the_messages_that_it_has_seen() -> Checked {
    for (name, broadcast) in presets() {
        let small = BroadcastConfig { cache_bytes_max: 256 << 10, pending_bytes_max: 128 << 10, ..broadcast };
        let mut group = plain(1, 3, &with(small))?;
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

/// Cuts the fourth of four members off while the first one sends these payloads, and lets it back.
fn after_a_cut(
    broadcast: BroadcastConfig,
    count: usize,
    len: usize,
) -> Result<(Group, Vec<MessageId>), Violation> {
    let mut group = plain(1, 4, &with(broadcast))?;
    let first = group.broadcasts(0, "first")?;
    group.until_all_have(&[first], secs(10))?;
    let cut = group.lan.sim.partition(&Partition::Split { groups: vec![vec![Index(3)]] })?;
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(group.broadcasts_bytes(0, len)?);
        group.lan.sim.run_for(secs(10) / u32::try_from(count).expect("few"))?;
    }
    group.lan.sim.heal(cut)?;
    Ok((group, ids))
}

// Rule C8.
#[test]
#[ignore = "long"]
fn many_long_messages_are_made_up_after_a_cut() -> Checked {
    for (_, broadcast) in presets() {
        let (mut group, ids) = after_a_cut(broadcast, 30, 60_000)?;
        group.until_all_have(&ids, secs(30))?;
    }
    Ok(())
}

#[test]
fn at_a_low_rate_what_is_lost_is_told_and_the_rest_follows_in_order() -> Checked {
    let slow = BroadcastConfig {
        order: Order::Origin,
        cache_bytes_max: 256 << 10,
        pending_bytes_max: 64 << 10,
        rate_bytes_max: 192 << 10,
        ..BroadcastConfig::relay()
    };
    let (mut group, ids) = after_a_cut(slow, 400, 1_000)?;
    group.lan.sim.run_for(secs(200))?;
    let settled = |id: &&MessageId| group.deliveries.has(3, **id) || group.deliveries.is_lost(3, **id);
    assert_eq!(ids.iter().filter(settled).count(), 400);
    assert!(group.deliveries.of(3).len() > 200, "what the others hold is delivered");
    Ok(())
}

// Rule C1.
#[test]
#[ignore = "long"]
fn an_answer_about_one_origin_refuses_no_message_of_another() -> Checked {
    for (name, broadcast) in presets() {
        for seed in 6_009..6_020 {
            let mut group = plain(seed, 6, &with(broadcast.clone()))?;
            let first = [group.broadcasts(2, "first")?, group.broadcasts(3, "first")?];
            group.until_all_have(&first, secs(20))?;
            // n2 alone gets the second message of n3, and nobody that of n4.
            group.lan.sim.set_filter(Some(Filter::new(|passing| match passing.message {
                Message::Gossip(Gossip::Publish(publish)) if publish.id.seq == 2 => {
                    publish.id.origin.0 == 3 && passing.to == Some(Index(1))
                }
                _ => true,
            })));
            let kept = group.broadcasts(2, "n2 has it")?;
            group.broadcasts(3, "nobody gets it")?;
            group.broadcasts(3, "third")?;
            group.lan.sim.run_for(secs(3))?;
            group.lan.sim.crash(Index(2))?;
            group.lan.sim.crash(Index(3))?;
            group.lan.sim.run_for(secs(60))?;
            let told = |index: &u32| group.deliveries.is_lost(*index, kept);
            let holds = group.lan.node(1).cached(kept).is_some();
            assert!(!holds || ![0, 4, 5].iter().any(told), "{name}, seed {seed}: n2 holds {kept}");
        }
    }
    Ok(())
}

#[test]
fn what_waited_for_its_order_at_a_crash_is_delivered_after_it() -> Checked {
    for persist_seen in [PersistSeen::Every(millis(100)), PersistSeen::BeforeDelivery] {
        let (order, history) = (Order::Origin, History::Cached);
        let config = with(BroadcastConfig { order, history, persist_seen, ..BroadcastConfig::relay() });
        let mut group = plain(400, 5, &config)?;
        group.lan.sim.set_filter(Some(Filter::new(|passing| match passing.message {
            Message::Gossip(Gossip::Publish(publish)) => publish.id.seq != 3 || passing.to != Some(Index(4)),
            _ => true,
        })));
        let ids: Vec<MessageId> = (0..10).map(|_| group.broadcasts(0, "x")).collect::<Result<_, _>>()?;
        group.lan.sim.run_for(secs(2))?;
        assert_eq!(group.deliveries.of(4), ids[..2], "the others wait for the third");
        group.lan.sim.crash(Index(4))?;
        group.lan.sim.set_filter(None);
        group.lan.sim.run_for(secs(1))?;
        group.lan.sim.restart(Index(4), Memory::Disk)?;
        group.until_all_have(&ids, secs(60))?;
        assert_eq!(group.deliveries.of(4), ids);
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_failing_disk_does_not_fill_the_memory() -> Checked {
    let small = BroadcastConfig {
        persist_seen: PersistSeen::BeforeDelivery,
        cache_bytes_max: 256 << 10,
        pending_bytes_max: 64 << 10,
        ..BroadcastConfig::relay()
    };
    let mut group = plain(500, 4, &with(small))?;
    group.lan.sim.set_disk_fails(Index(1), true)?;
    stream(&mut group, 400, secs(5))?;
    assert!(group.lan.node(1).usage().cached_bytes <= 256 << 10, "{:?}", group.lan.node(1).usage());
    Ok(())
}

#[test]
fn a_payload_above_the_limit_of_what_is_pending_is_sent_alone() -> Checked {
    let small = BroadcastConfig { pending_bytes_max: 32 << 10, ..BroadcastConfig::relay() };
    let mut group = plain(700, 3, &with(small))?;
    let id = group.broadcasts_bytes(0, 60_000)?;
    assert!(group.submit(0, Broadcast::new("", vec![0; 60_000]))?.is_err(), "a second one has to wait");
    group.until_all_have(&[id], secs(5))?;
    Ok(())
}

#[test]
fn one_message_that_may_wait_keeps_no_other_waiting() -> Checked {
    let mut group = plain(600, 5, &with(BroadcastConfig::collected()))?;
    for index in 0..5 {
        let first = Some(FirstPhase::Collect { every: secs(60) });
        group.accepted(index, Broadcast { first, ..Broadcast::new("", "it may wait") })?;
        let id = group.broadcasts(index, "at once")?;
        group.until_all_have(&[id], millis(500))?;
    }
    Ok(())
}
