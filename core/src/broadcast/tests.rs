//! Broadcast among a few nodes on a network without loss, and with single faults.

mod polls;
mod rounds;

use core::time::Duration;
use std::collections::BTreeMap;
use std::format;
use std::string::String;
use std::vec::Vec;

use super::log::cache::Cache;
use super::queue::Queue;
use crate::api::action::{Notice, Reached};
use crate::api::command::{Broadcast, Command};
use crate::api::event::Event;
use crate::base::id::{NodeId, Slot};
use crate::base::time::Time;
use crate::config::{BroadcastConfig, Config, FirstPhase, History, Order, PersistSeen, Repair};
use crate::error::{Field, Rejected};
use crate::lan::{Lan, addr, boot};
use crate::node::Node;
use crate::wire::{AckCount, Kind, Progress, describe};

fn presets() -> [BroadcastConfig; 5] {
    [
        BroadcastConfig::relay(),
        BroadcastConfig::collected(),
        BroadcastConfig::bimodal(),
        BroadcastConfig::push_ack(),
        BroadcastConfig::pull(),
    ]
}

fn config(broadcast: BroadcastConfig) -> Config {
    Config { broadcast, ..Config::lan("test") }
}

/// Makes `members` nodes that know each other.
fn lan(members: u64, broadcast: BroadcastConfig) -> Lan {
    let mut lan = Lan::with(members, &config(broadcast));
    lan.run(2_000);
    lan
}

impl Lan {
    fn say(&mut self, id: u64, text: &str) {
        self.command(id, Command::Broadcast(Broadcast::new("t", text)));
    }

    /// The notices that one node gave its application, in order: deliveries as their texts, a loss as `lost 3-5`.
    fn heard(&self, id: u64) -> Vec<String> {
        let heard = |(at, notice): &(u64, Notice<'static>)| {
            if *at != id {
                None
            } else if let Notice::Delivered { payload, .. } = notice {
                Some(String::from_utf8_lossy(payload).into_owned())
            } else if let Notice::Lost { first, last, .. } = notice {
                Some(format!("lost {first}-{last}"))
            } else {
                None
            }
        };
        self.notices.iter().filter_map(heard).collect()
    }

    fn reached(&self, id: u64) -> Vec<Reached> {
        let reached = |(at, notice): &(u64, Notice<'static>)| {
            let Notice::Report { reached, .. } = notice else { return None };
            (*at == id).then(|| reached.clone())
        };
        self.notices.iter().filter_map(reached).collect()
    }

    fn sent_of(&self, kind: Kind) -> u64 {
        self.kinds.get(&kind).copied().unwrap_or(0)
    }
}

#[test]
fn every_preset_delivers_once_to_all_and_at_the_origin() {
    for (preset, broadcast) in presets().into_iter().enumerate() {
        let mut lan = lan(10, broadcast);
        lan.say(3, "a");
        assert_eq!(lan.heard(3), ["a"], "in the call");
        lan.say(7, "b");
        lan.run(5_000);
        for id in 1..=10 {
            let mut heard = lan.heard(id);
            heard.sort();
            assert_eq!(heard, ["a", "b"], "preset {preset} at {id}");
        }
        assert!(lan.agree(), "the marks are equal");
    }
}

#[test]
fn a_relayed_message_is_one_copy_for_each_member_also_the_first_one() {
    let mut lan = lan(20, BroadcastConfig::relay());
    let copies = |lan: &Lan| lan.nodes.values().map(|node| node.stats().broadcasts_received).sum::<u64>();
    // Newcomers have asked what was sent before.
    let repairs = |lan: &Lan| lan.sent_of(Kind::Request) + lan.sent_of(Kind::States);
    let before = repairs(&lan);
    for round in 1..=5 {
        lan.say(round, "a");
        lan.run(1_000);
        assert_eq!(copies(&lan), 19 * round);
        assert_eq!(lan.sent_of(Kind::Publish), 19 * round, "nothing is offered before it is sent");
    }
    assert_eq!(repairs(&lan), before, "nothing is left for the repair");
}

#[test]
fn a_delivery_names_the_number_of_nodes_that_have_sent_the_message_on_its_way() {
    let mut lan = lan(20, BroadcastConfig::relay());
    lan.say(1, "a");
    lan.run(1_000);
    let mut hops = [0; 3];
    for (_, notice) in &lan.notices {
        if let Notice::Delivered { hops: after, .. } = notice {
            hops[usize::from(*after)] += 1;
        }
    }
    assert_eq!(hops, [1, 5, 14], "the origin, its delegates, and theirs");
}

#[test]
fn a_member_that_sleeps_does_not_hold_the_next_messages_back() {
    let mut lan = lan(6, BroadcastConfig::relay());
    lan.deaf.push(4);
    lan.say(1, "a");
    assert_eq!(lan.nodes[&1].pending().messages, 1);
    lan.run(40);
    assert_eq!(lan.nodes[&1].pending().messages, 0, "the others have it");
}

// Rule C10.
#[test]
fn a_relayed_message_passes_by_a_member_that_has_crashed() {
    let mut lan = lan(20, BroadcastConfig::relay());
    lan.deaf = vec![4, 9, 16];
    lan.say(1, "a");
    lan.run(400);
    let without = |id: &u64| lan.heard(*id) != ["a"];
    assert_eq!((1..=20).filter(without).collect::<Vec<u64>>(), [4, 9, 16]);
}

// Rule C10.
#[test]
fn the_end_of_a_task_that_took_long_is_known_soon_if_its_first_answer_is_lost() {
    // The millisecond in which the origin knows that all have it, if it hears nothing in that one.
    let known_at = |lost_at: Option<u64>| {
        let mut lan = lan(20, BroadcastConfig::relay());
        lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(5))));
        lan.run(1);
        let late = (2..=20).find(|id| lan.heard(*id).is_empty()).expect("most get it from a delegate");
        (2..1_000).find(|now| {
            lan.deaf = if *now < 70 {
                vec![late]
            } else {
                lost_at.filter(|at| at == now).map_or(vec![], |_| vec![1])
            };
            lan.run(1);
            matches!(lan.reached(1).last(), Some(Reached::All { .. }))
        })
    };
    let first = known_at(None).expect("all get it");
    let second = known_at(Some(first)).expect("all get it");
    assert!((first + 1..=first + 6).contains(&second), "after {first} ms without the loss, {second} with it");
}

#[test]
fn collected_messages_of_many_origins_are_few_datagrams() {
    let mut lan = lan(10, BroadcastConfig::collected());
    lan.kinds.clear();
    for id in 1..=10 {
        lan.say(id, "a");
    }
    lan.run(1_000);
    assert!((1..=10).all(|id| lan.heard(id).len() == 10));
    assert!(
        lan.sent_of(Kind::Publish) <= 10 * 10 + 9,
        "each message once to the hub, and once to each member"
    );
}

#[test]
fn a_multicast_is_one_datagram_to_each_and_none_beyond() {
    let broadcast = BroadcastConfig { repair: Repair::None, ..BroadcastConfig::bimodal() };
    let mut lan = lan(9, broadcast);
    lan.say(1, "a");
    lan.run(1_000);
    assert_eq!(lan.sent_of(Kind::Publish), 8);
}

#[test]
fn the_first_phase_may_be_another_for_one_message() {
    let mut lan = lan(9, BroadcastConfig::relay());
    let first = Some(FirstPhase::Multicast { group: None });
    lan.command(1, Command::Broadcast(Broadcast { first, ..Broadcast::new("t", "a") }));
    lan.run(100);
    assert_eq!(lan.sent_of(Kind::Publish), 8);
    assert!((1..=9).all(|id| lan.heard(id) == ["a"]));
}

// Rule C8.
#[test]
fn long_payloads_go_in_pieces_and_only_what_is_missing_is_asked_for_again() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.run(3_000);
    lan.kinds.clear();
    let text = "0123456789abcdef".repeat(4 << 10);
    assert_eq!(text.len(), 64 << 10);
    lan.say(1, &text);
    let wires: Vec<_> = lan.wires.keys().copied().collect();
    let lost = wires[wires.len() / 2];
    lan.wires.remove(&lost);
    lan.run(3_000);
    assert_eq!(lan.heard(2), [text]);

    // The 65 fragments arrive once each, and the relay retransmits the lost one without a repair.
    assert_eq!(lan.nodes[&2].stats().broadcasts_received, 65);
    assert_eq!(lan.sent_of(Kind::Request), 0);
}

#[test]
fn in_order_mode_a_message_waits_for_those_before_it() {
    let broadcast = BroadcastConfig { order: Order::Origin, ..BroadcastConfig::bimodal() };
    let mut lan = lan(3, broadcast);
    lan.say(1, "a");
    lan.run(500);
    lan.lost.push(Kind::Publish);
    lan.say(1, "b");
    lan.lost.clear();
    lan.say(1, "c");
    lan.run(20);
    assert_eq!(lan.heard(2), ["a"], "c waits for b");
    lan.run(2_000);
    assert_eq!(lan.heard(2), ["a", "b", "c"]);
}

// Rule C3.
#[test]
fn the_last_message_of_a_silent_origin_is_found_by_the_marks() {
    let broadcast = BroadcastConfig { repair: Repair::None, ..BroadcastConfig::bimodal() };
    let mut lan = lan(4, broadcast);
    lan.lost.push(Kind::Publish);
    lan.say(1, "last");
    lan.lost.clear();
    lan.run(1_000);
    assert!(lan.heard(2).is_empty());
    lan.run(9_000);
    assert!((1..=4).all(|id| lan.heard(id) == ["last"]));
}

#[test]
fn what_does_not_come_is_not_asked_for_at_every_moment() {
    let mut lan = lan(5, BroadcastConfig::bimodal());
    lan.lost.push(Kind::Publish);
    lan.say(1, "a");
    lan.run(10_000);
    let asked = lan.sent_of(Kind::Request);
    assert!((8..400).contains(&asked), "four members have asked {asked} times");
}

#[test]
fn an_answer_to_a_request_that_was_under_way_for_long_ends_no_wait() {
    let broadcast = BroadcastConfig { history: History::SinceJoin, ..BroadcastConfig::bimodal() };
    let mut lan = lan(3, broadcast.clone());
    lan.start(boot(4, 1), &config(broadcast));
    lan.run(1_000);
    lan.deaf.push(4);
    lan.say(1, "a");
    lan.run(10);
    lan.deaf.clear();
    let is_request =
        |bytes: &[u8]| describe(bytes).is_ok_and(|all| all.kinds().any(|kind| kind == Kind::Request));
    let mut first = None;
    for _ in 0..9_000 {
        lan.run(1);
        let all = core::mem::take(&mut lan.wires).into_iter();
        let (requests, others): (BTreeMap<_, _>, _) = all.partition(|(_, (_, _, bytes))| is_request(bytes));
        lan.wires = others;
        first = first.or_else(|| requests.into_values().next());
    }
    // To who answers now, the message is older than the membership of node 4 was when it asked.
    lan.wires.insert((lan.now, 0), first.expect("node 4 knows of the message"));
    lan.run(8_000);
    assert_eq!(lan.heard(4), ["a"]);
}

// Rule C1.
#[test]
#[ignore = "long"]
fn what_nobody_holds_any_more_is_told_as_lost_and_never_delivered() {
    let broadcast = BroadcastConfig {
        repair: Repair::None,
        lost_after: Duration::from_secs(5),
        order: Order::Origin,
        ..BroadcastConfig::bimodal()
    };
    let mut lan = lan(3, broadcast);
    lan.say(1, "a");
    lan.run(500);
    // There are so many messages that the origin itself cannot keep all, and nobody else hears of any.
    lan.lost.push(Kind::Publish);
    for _ in 0..100 {
        lan.say(1, &"big".repeat(21_000));
        lan.run(100);
    }
    lan.lost.clear();
    lan.say(1, "z");
    lan.run(40_000);
    let heard: Vec<String> = lan.heard(2).into_iter().map(|text| text.chars().take(9).collect()).collect();
    assert_eq!(heard[..1], ["a"]);
    assert!(heard[1].starts_with("lost 2-"), "{heard:?}");
    assert_eq!(heard.last().map(String::as_str), Some("z"));
    let lost = usize::try_from(lan.nodes[&2].stats().broadcasts_lost).expect("few");
    assert!(lost > 30, "{lost}");
    let told = heard.iter().filter(|text| text.starts_with("lost")).count();
    assert_eq!(lost + heard.len() - told, 102, "each is delivered or told");
}

#[test]
fn a_late_joiner_hears_what_is_cached_or_nothing_of_the_past() {
    for (history, expected) in [(History::Cached, vec!["a", "b"]), (History::SinceJoin, vec![])] {
        let mut lan = lan(3, BroadcastConfig { history, ..BroadcastConfig::relay() });
        lan.say(1, "a");
        lan.say(1, "b");
        lan.run(5_000);
        lan.start(boot(4, 1), &config(BroadcastConfig { history, ..BroadcastConfig::relay() }));
        lan.run(8_000);
        let mut heard = lan.heard(4);
        heard.sort();
        assert_eq!(heard, expected, "{history:?}");
        lan.say(1, "c");
        lan.run(2_000);
        assert_eq!(lan.heard(4).last().map(String::as_str), Some("c"));
        assert!(lan.heard(4).iter().all(|text| !text.starts_with("lost")), "the past is not lost");
    }
}

// Rule C4.
#[test]
fn history_begins_at_the_first_contact_and_not_at_the_start() {
    for (history, expected) in
        [(History::Cached, vec!["after", "before"]), (History::SinceJoin, vec!["after"])]
    {
        let config = config(BroadcastConfig { history, ..BroadcastConfig::relay() });
        let mut lan = Lan::with(1, &config);
        // Member 2 has no seed, and the seed of member 3 starts late.
        lan.start_with_seeds(2, boot(2, 1), &config, &[]);
        lan.start_with_seeds(3, boot(3, 1), &config, &[4]);
        lan.run(5_000);
        lan.say(1, "before");
        lan.run(5_000);
        lan.command(2, Command::AddPeer(addr(1)));
        lan.start(boot(4, 1), &config);
        lan.run(2_000);
        lan.say(1, "after");
        lan.run(15_000);
        for id in [2, 3] {
            let mut heard = lan.heard(id);
            heard.sort();
            assert_eq!(heard, expected, "member {id} with {history:?}");
        }
    }
}

// Rule C4.
#[test]
fn clusters_that_merge_exchange_their_earlier_broadcasts() {
    let config = config(BroadcastConfig::relay());
    let mut lan = Lan::with(2, &config);
    lan.start_with_seeds(3, boot(3, 1), &config, &[]);
    lan.start_with_seeds(4, boot(4, 1), &config, &[3]);
    lan.run(5_000);
    lan.say(1, "left");
    lan.say(3, "right");
    lan.run(5_000);
    lan.command(4, Command::AddPeer(addr(2)));
    lan.run(15_000);
    for id in 1..=4 {
        let mut heard = lan.heard(id);
        heard.sort();
        assert_eq!(heard, ["left", "right"], "member {id}");
    }
}

// Rule C2.
#[test]
fn a_seen_set_that_was_kept_ends_repetitions_across_a_restart() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::BeforeDelivery,
        history: History::Cached,
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(3, broadcast.clone());
    let confirm = |lan: &mut Lan| {
        for (id, slot, serial, _) in core::mem::take(&mut lan.stored) {
            lan.event(id, Event::Stored { slot, serial });
        }
    };
    lan.say(1, "a");
    lan.run(1_000);
    assert!((1..=3).all(|id| lan.heard(id).is_empty()), "nothing before it is durable");
    let kept = lan.stored.iter().rfind(|(id, slot, ..)| *id == 2 && *slot == Slot::SeenSet);
    let kept = kept.expect("node 2 has asked for it").3.clone();
    confirm(&mut lan);
    assert!((1..=3).all(|id| lan.heard(id) == ["a"]));
    lan.nodes.remove(&2);
    let mut again = boot(2, 2);
    again.restored.push((Slot::SeenSet, kept));
    lan.start(again, &config(broadcast));
    for _ in 0..20 {
        lan.run(500);
        confirm(&mut lan);
    }
    lan.say(1, "b");
    for _ in 0..4 {
        lan.run(500);
        confirm(&mut lan);
    }
    assert_eq!(lan.heard(2), ["a", "b"], "a before the restart, b after it");
}

// Rule C3.
#[test]
fn a_mark_from_the_disk_is_compared_once_its_origin_is_a_member_again() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(3, broadcast.clone());
    lan.say(3, "a");
    lan.run(5_000);
    let kept = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let kept = kept.expect("node 1 has asked for it").3.clone();
    // All fail, and only the origin does not come back: node 2 has never heard of it, and would refuse its mark for ever.
    lan.nodes.clear();
    let mut again = boot(1, 2);
    again.restored.push((Slot::SeenSet, kept));
    lan.start(again, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast.clone()));
    lan.run(60_000);
    assert!(lan.agree(), "the mark of an origin that is no member differs for ever");
    let before = lan.nodes[&2].roots();
    lan.start(boot(3, 2), &config(broadcast));
    lan.run(60_000);
    assert!(lan.agree() && lan.nodes[&2].roots()[2] != before[2], "node 2 has learnt the mark");
}

// Rule A1.
#[test]
fn an_origin_below_an_epoch_that_a_disk_remembers_is_told_of_it() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = Lan::new(0);
    let former = 1 << 40;
    lan.start(boot(1, 1), &config(broadcast.clone()));
    lan.start(boot(2, former), &config(broadcast.clone()));
    lan.run(5_000);
    lan.say(2, "a");
    lan.run(5_000);
    let kept = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let kept = kept.expect("node 1 has asked for it").3.clone();
    // Both fail, and the origin has lost its disk, and its clock is set back.
    lan.nodes.clear();
    let mut again = boot(1, 2);
    again.restored.push((Slot::SeenSet, kept));
    lan.start(again, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast));
    lan.run(10_000);
    assert!(lan.nodes[&2].incarnation().epoch > former, "{:?}", lan.nodes[&2].incarnation());
    lan.say(2, "b");
    lan.run(1_000);
    assert_eq!(lan.heard(1), ["a", "b"]);
}

#[test]
#[ignore = "long"]
fn the_mark_of_an_origin_that_has_gone_is_not_compared() {
    let broadcast = BroadcastConfig::relay();
    let mut lan = lan(3, broadcast.clone());
    lan.say(3, "a");
    lan.run(5_000);
    lan.nodes.remove(&3);
    // A day later it is no member any more.
    lan.run(90_000_000);
    // Node 4 has never heard of the origin, and would refuse its mark for ever.
    lan.start(boot(4, 2), &config(broadcast));
    lan.run(60_000);
    assert!(lan.agree(), "the mark of an origin that has gone differs for ever");
}

#[test]
fn what_is_missing_of_an_origin_that_is_no_member_is_not_asked_for() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(3, broadcast.clone());
    lan.lost.push(Kind::Publish);
    lan.say(3, "a");
    lan.run(5_000);
    let kept = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let kept = kept.expect("node 1 has asked for it").3.clone();
    lan.nodes.clear();
    lan.kinds.clear();
    let mut again = boot(1, 2);
    again.restored.push((Slot::SeenSet, kept));
    lan.start(again, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast));
    lan.run(60_000);
    assert_eq!(lan.kinds.get(&Kind::Request), None);
}

// Rule C6.
#[test]
fn a_report_says_majority_then_all_or_who_is_missing() {
    let mut lan = lan(5, BroadcastConfig::relay());
    let report = |text: &str| Command::Broadcast(Broadcast::new("t", text).report(Duration::from_secs(3)));
    lan.command(1, report("a"));
    lan.run(1_000);
    assert_eq!(lan.reached(1), [Reached::Majority, Reached::All { without: vec![] }]);
    lan.notices.clear();
    lan.deaf.push(4);
    lan.command(1, report("b"));
    lan.run(2_000);
    assert_eq!(lan.reached(1), [Reached::Majority]);
    lan.run(2_000);
    assert_eq!(lan.reached(1)[1..], [Reached::TimedOut { missing: vec![NodeId(4)] }]);
}

#[test]
fn a_report_waits_for_the_disks() {
    let broadcast = BroadcastConfig { persist_seen: PersistSeen::BeforeDelivery, ..BroadcastConfig::relay() };
    let mut lan = lan(3, broadcast);
    lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(9))));
    lan.run(2_000);
    assert_eq!(lan.reached(1), []);
    for _ in 0..5 {
        for (id, slot, serial, _) in core::mem::take(&mut lan.stored) {
            lan.event(id, Event::Stored { slot, serial });
        }
        lan.run(500);
    }
    assert_eq!(lan.reached(1), [Reached::Majority, Reached::All { without: vec![] }]);
}

#[test]
fn a_member_that_relays_waits_for_its_own_disk_too() {
    // Of four others two relay to the other two.
    let first = FirstPhase::Relay { fanout: 2 };
    let broadcast =
        BroadcastConfig { first, persist_seen: PersistSeen::BeforeDelivery, ..BroadcastConfig::relay() };
    for slow in 2..=5 {
        let mut lan = lan(5, broadcast.clone());
        lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(9))));
        for _ in 0..5 {
            lan.run(500);
            for (id, slot, serial, _) in core::mem::take(&mut lan.stored) {
                if id != slow {
                    lan.event(id, Event::Stored { slot, serial });
                }
            }
        }
        assert!(!lan.reached(1).contains(&Reached::All { without: vec![] }), "node {slow} has not stored it");
    }
}

#[test]
fn a_hub_that_fails_is_passed_by() {
    let mut lan = lan(6, BroadcastConfig::collected());
    let hub = (1..=6).min_by_key(|id| crate::base::id::hash64(&u64::to_le_bytes(*id))).expect("six");
    let other = hub % 6 + 1;
    lan.deaf = vec![hub];
    lan.say(other, "a");
    lan.run(1_000);
    assert!((1..=6).filter(|id| *id != hub).all(|id| lan.heard(id) == ["a"]));
}

// Rule C6.
#[test]
fn a_lost_answer_is_asked_for() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.lost.push(Kind::PublishAck);
    lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(9))));
    lan.run(300);
    lan.lost.clear();
    lan.run(4_000);
    assert_eq!(lan.reached(1), [Reached::Majority, Reached::All { without: vec![] }]);
}

#[test]
fn too_few_acknowledgements_of_a_push_tell_more_members() {
    let mut lan = lan(10, BroadcastConfig { repair: Repair::None, ..BroadcastConfig::push_ack() });
    lan.lost.push(Kind::PublishAck);
    lan.say(1, "a");
    lan.run(1_300);
    assert!((1..=10).all(|id| lan.heard(id) == ["a"]));
    let pushed = lan
        .notices
        .iter()
        .any(|(id, notice)| *id == 1 && matches!(notice, Notice::Pushed { acked: 0, contacted: 3, .. }));
    assert!(pushed, "the origin is told");
}

// Rule C1.
#[test]
fn a_message_from_a_member_unknown_here_waits_for_its_record() {
    let mut lan = lan(3, BroadcastConfig::bimodal());
    lan.deaf.push(2);
    lan.start(boot(4, 1), &config(BroadcastConfig::bimodal()));
    lan.run(150);
    lan.deaf.clear();
    assert!(lan.nodes[&2].member(NodeId(4)).is_none());
    assert!(lan.nodes[&4].member(NodeId(2)).is_some());
    lan.say(4, "hello");
    lan.run(1_500);
    assert_eq!(lan.heard(2), ["hello"]);
}

#[test]
fn commands_are_refused_with_their_limits() {
    let mut lan = Lan::with(1, &Config::lan("test"));
    let refused = |lan: &mut Lan, broadcast| lan.refused(1, Command::Broadcast(broadcast));
    let long = refused(&mut lan, Broadcast::new("t".repeat(65), ""));
    assert_eq!(long, Rejected::Oversized { what: Field::Topic, len: 65, max: 64 });
    let big = refused(&mut lan, Broadcast::new("", vec![0; 65_537]));
    assert_eq!(big, Rejected::Oversized { what: Field::Payload, len: 65_537, max: 65_536 });
    assert_eq!(refused(&mut lan, Broadcast::new("bruit.x", "")), Rejected::ReservedTopic);
    lan.start(boot(2, 1), &Config::lan("test"));
    assert_eq!(lan.refused(2, Command::Broadcast(Broadcast::new("t", ""))), Rejected::NotJoined);
    lan.say(1, "alone is a cluster of one");
}

// Rule C5.
#[test]
#[ignore = "long"]
fn a_flood_is_answered_busy_and_what_was_taken_arrives() {
    let mut lan = lan(3, BroadcastConfig { batch: Duration::from_millis(50), ..BroadcastConfig::bimodal() });
    let mut taken = 0;
    let busy = loop {
        lan.event(1, Event::Command(Command::Broadcast(Broadcast::new("t", vec![b'x'; 1_000]))));
        match lan.answers.pop().expect("answered").1 {
            Ok(_) => taken += 1,
            Err(refused) => break refused,
        }
    };
    let pending = lan.nodes[&1].pending();
    assert_eq!((pending.messages, pending.bytes), (taken, taken * 1_007));
    assert_eq!(busy, Rejected::Busy { pending: pending.bytes + 1_007, max: 1 << 20 });
    lan.run(3_000);
    assert_eq!(lan.nodes[&1].pending().messages, 0);
    assert!((1..=3).all(|id| lan.heard(id).len() == taken));
}

// Rule C13.
#[test]
#[ignore = "long"]
fn what_arrives_makes_room_for_as_much() {
    let taken = |rate_bytes_max| {
        let mut lan = lan(2, BroadcastConfig { rate_bytes_max, ..BroadcastConfig::relay() });
        for _ in 0..100 {
            while lan.nodes[&1].pending().bytes < 1 << 19 {
                lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 64 << 10])));
            }
            lan.run(1);
        }
        lan.nodes[&2].stats().broadcasts_delivered
    };
    let [fixed, follows] = [16 << 20, u32::MAX].map(taken);
    assert!(follows > 2 * fixed, "{fixed} and {follows} messages of 64 KiB");
}

// Rule C13.
#[test]
#[ignore = "long"]
fn a_member_that_lags_keeps_the_sender_at_the_steady_rate() {
    let taken = |rate_bytes_max| {
        let mut lan = lan(3, BroadcastConfig { rate_bytes_max, ..BroadcastConfig::relay() });
        for millis in 0..400 {
            lan.deaf = if millis % 40 < 30 { vec![3] } else { vec![] };
            while lan.nodes[&1].pending().bytes < 1 << 19 {
                lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 16 << 10])));
            }
            lan.run(1);
        }
        lan.nodes[&2].stats().broadcasts_delivered
    };
    let [fixed, follows] = [16 << 20, u32::MAX].map(taken);
    assert!(follows < fixed * 4 / 3, "{fixed} and {follows} messages of 16 KiB");
}

// Rule C13.
#[test]
fn a_flood_waits_a_moment_before_it_pushes_out_what_a_sleeper_lacks() {
    let mut lan = lan(
        3,
        BroadcastConfig { cache_bytes_max: 1 << 19, pending_bytes_max: 1 << 17, ..BroadcastConfig::relay() },
    );
    let mut flood = |millis, deaf: &[u64]| {
        lan.deaf = deaf.to_vec();
        for _ in 0..millis {
            if lan.nodes[&1].pending().messages == 0 {
                lan.command(1, Command::Broadcast(Broadcast::new("", vec![7; 16 << 10])));
            }
            lan.run(1);
        }
        [2, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered)
    };
    let [ahead, _] = flood(150, &[3]);
    assert!((12..=18).contains(&ahead), "{ahead} messages, of which the cache holds 31");
    let [ahead, _] = flood(400, &[3]);
    assert!(ahead > 40, "{ahead} messages: nobody waits for long");
}

// Rule C13.
#[test]
fn a_member_that_sleeps_in_a_flood_is_spared_most_repetitions() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.deaf = vec![2];
    (0..200).for_each(|_| lan.say(1, "a"));
    lan.run(90);
    let sent = lan.sent_of(Kind::Publish);
    assert!((200..250).contains(&sent), "200 messages were sent {sent} times");
    lan.deaf.clear();
    lan.run(5_000);
    assert_eq!(lan.heard(2).len(), 200);
}

#[test]
fn more_answers_than_a_message_can_count_are_sent_in_several() {
    let (mut queue, mut cache) = (Queue::new(NodeId(1), &[], &BroadcastConfig::relay()), Cache::default());
    (0..4_000).for_each(|tag| {
        queue.answer(NodeId(2), tag, Progress::Done(AckCount::missing(NodeId(3))), Time::ZERO)
    });
    let mut sent = 0;
    while queue.has_for(NodeId(2)) {
        queue.pack(NodeId(2), &mut cache, Time::ZERO, |message| {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            let fits = bytes.len() <= 1_200;
            sent += if fits { bytes.len() - 3 } else { 0 };
            fits
        });
    }
    assert_eq!(sent, 4_000 * 26, "each is sent once");
}

#[test]
fn recent_messages_of_a_topic_come_newest_first() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.say(1, "a");
    lan.command(1, Command::Broadcast(Broadcast::new("other", "x")));
    lan.run(100);
    lan.say(2, "b");
    lan.run(100);
    let recent = |node: &Node| {
        let texts = node.recent("t").map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned());
        texts.collect::<Vec<_>>()
    };
    assert!(lan.nodes.values().all(|node| recent(node) == ["b", "a"]));
}

#[test]
fn queued_messages_are_sent_before_a_leave() {
    let mut lan = lan(3, BroadcastConfig { batch: Duration::from_millis(500), ..BroadcastConfig::bimodal() });
    lan.say(1, "bye");
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(300);
    assert_eq!((lan.heard(2), lan.heard(3)), (vec!["bye".into()], vec!["bye".into()]));
}
