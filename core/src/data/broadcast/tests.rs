//! Broadcast among a few nodes on a network without loss, and with single faults.

mod delegates;
mod evictions;
mod floods;
mod hand_over;
mod history;
mod limits;
mod overflow;
mod polls;
mod receipts;
mod responses;
mod rounds;
mod snapshots;
mod store_payloads;

use core::time::Duration;
use std::format;
use std::string::String;
use std::vec::Vec;

use super::log::cache::Cache;
use super::queue::Queue;
use crate::api::command::{Admission, Broadcast, Command};
use crate::api::config::{
    AdmissionPolicy, BroadcastConfig, Config, FirstPhase, History, Order, PersistSeen, Repair,
};
use crate::api::error::{Field, Rejected};
use crate::api::event::Event;
use crate::api::notice::{Notice, Reached};
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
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
    fn send_text(&mut self, id: u64, text: &str) {
        self.command(id, Command::Broadcast(Broadcast::new("t", text)));
    }

    /// Returns a node's deliveries and losses in order, as payload strings or as `lost 3-5`.
    fn delivered(&self, id: u64) -> Vec<String> {
        let delivered = |(at, notice): &(u64, Notice<'static>)| {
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
        self.notices.iter().filter_map(delivered).collect()
    }

    fn reached(&self, id: u64) -> Vec<Reached> {
        let reached = |(at, notice): &(u64, Notice<'static>)| {
            let Notice::Report { reached, .. } = notice else { return None };
            (*at == id).then(|| reached.clone())
        };
        self.notices.iter().filter_map(reached).collect()
    }

    fn sent_count(&self, kind: Kind) -> u64 {
        self.kinds.get(&kind).copied().unwrap_or(0)
    }
}

#[test]
fn every_preset_delivers_exactly_once_to_all_members() {
    for (preset, broadcast) in presets().into_iter().enumerate() {
        let mut lan = lan(10, broadcast);
        lan.send_text(3, "a");
        assert_eq!(lan.delivered(3), ["a"], "the origin delivers synchronously");
        lan.send_text(7, "b");
        lan.run(5_000);

        for id in 1..=10 {
            let mut delivered = lan.delivered(id);
            delivered.sort();
            assert_eq!(delivered, ["a", "b"], "preset {preset} at {id}");
        }
        assert!(lan.has_converged(), "the marks are equal");
    }
}

#[test]
fn relay_sends_each_member_exactly_one_copy() {
    let mut lan = lan(20, BroadcastConfig::relay());
    let copies = |lan: &Lan| lan.nodes.values().map(|node| node.stats().broadcasts_received).sum::<u64>();
    // Do not count the requests for earlier messages that the members sent when they joined.
    let repairs = |lan: &Lan| lan.sent_count(Kind::Request) + lan.sent_count(Kind::States);
    let before = repairs(&lan);

    for round in 1..=5 {
        lan.send_text(round, "a");
        lan.run(1_000);
        assert_eq!(copies(&lan), 19 * round);
        assert_eq!(lan.sent_count(Kind::Publish), 19 * round, "nothing is offered before it is sent");
    }
    assert_eq!(repairs(&lan), before, "nothing is left for the repair");
}

#[test]
fn delivered_message_includes_its_hop_count() {
    let mut lan = lan(20, BroadcastConfig::relay());
    lan.send_text(1, "a");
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
fn paused_member_does_not_keep_message_pending() {
    let mut lan = lan(6, BroadcastConfig::relay());
    lan.inbound_blocked.push(4);
    lan.send_text(1, "a");
    assert_eq!(lan.nodes[&1].pending().messages, 1);
    lan.run(40);
    assert_eq!(lan.nodes[&1].pending().messages, 0, "the others have it");
}

// Rule C10.
#[test]
fn relay_bypasses_crashed_members() {
    let mut lan = lan(20, BroadcastConfig::relay());
    lan.inbound_blocked = vec![4, 9, 16];
    lan.send_text(1, "a");
    lan.run(400);
    let without = |id: &u64| lan.delivered(*id) != ["a"];
    assert_eq!((1..=20).filter(without).collect::<Vec<u64>>(), [4, 9, 16]);
}

// Rule C10.
#[test]
fn lost_final_ack_delays_a_delivery_report_by_only_milliseconds() {
    // Returns the millisecond in which the report completes, if the origin receives nothing at `lost_at`.
    let completed_at = |lost_at: Option<u64>| {
        let mut lan = lan(20, BroadcastConfig::relay());
        lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(5))));
        lan.run(1);
        let late = (2..=20).find(|id| lan.delivered(*id).is_empty()).expect("most members are two hops away");

        (2..1_000).find(|now| {
            lan.inbound_blocked = if *now < 70 {
                vec![late]
            } else {
                lost_at.filter(|at| at == now).map_or(vec![], |_| vec![1])
            };
            lan.run(1);
            matches!(lan.reached(1).last(), Some(Reached::All { .. }))
        })
    };

    let first = completed_at(None).expect("the report completes");
    let second = completed_at(Some(first)).expect("the report completes");
    assert!((first + 1..=first + 6).contains(&second), "after {first} ms without the loss, {second} with it");
}

#[test]
fn batched_message_is_sent_once_to_each_member() {
    let mut lan = lan(10, BroadcastConfig::collected());
    lan.kinds.clear();
    for id in 1..=10 {
        lan.send_text(id, "a");
    }
    lan.run(1_000);

    assert!((1..=10).all(|id| lan.delivered(id).len() == 10));
    assert!(
        lan.sent_count(Kind::Publish) <= 10 * 10 + 9,
        "each message once to the hub, and once to each member"
    );
}

#[test]
fn multicast_sends_one_datagram_per_member() {
    let broadcast = BroadcastConfig { repair: Repair::None, ..BroadcastConfig::bimodal() };
    let mut lan = lan(9, broadcast);
    lan.send_text(1, "a");
    lan.run(1_000);
    assert_eq!(lan.sent_count(Kind::Publish), 8);
}

#[test]
fn message_can_override_the_configured_dissemination_method() {
    let mut lan = lan(9, BroadcastConfig::relay());
    let first = Some(FirstPhase::Multicast { group: None });
    lan.command(1, Command::Broadcast(Broadcast { first, ..Broadcast::new("t", "a") }));
    lan.run(100);
    assert_eq!(lan.sent_count(Kind::Publish), 8);
    assert!((1..=9).all(|id| lan.delivered(id) == ["a"]));
}

// Rule C8.
#[test]
fn only_lost_fragment_is_retransmitted() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.run(3_000);
    lan.kinds.clear();

    let text = "0123456789abcdef".repeat(4 << 10);
    assert_eq!(text.len(), 64 << 10);
    lan.send_text(1, &text);

    let in_flight: Vec<_> = lan.in_flight.keys().copied().collect();
    let lost = in_flight[in_flight.len() / 2];
    lan.in_flight.remove(&lost);
    lan.run(3_000);
    assert_eq!(lan.delivered(2), [text]);

    // The 65 fragments arrive once each, and the relay retransmits the lost one without a repair.
    assert_eq!(lan.nodes[&2].stats().broadcasts_received, 65);
    assert_eq!(lan.sent_count(Kind::Request), 0);
}

#[test]
fn ordered_delivery_waits_for_earlier_messages() {
    let broadcast = BroadcastConfig { order: Order::Origin, ..BroadcastConfig::bimodal() };
    let mut lan = lan(3, broadcast);
    lan.send_text(1, "a");
    lan.run(500);

    lan.dropped_kinds.push(Kind::Publish);
    lan.send_text(1, "b");
    lan.dropped_kinds.clear();
    lan.send_text(1, "c");
    lan.run(20);
    assert_eq!(lan.delivered(2), ["a"], "c waits for b");

    lan.run(2_000);
    assert_eq!(lan.delivered(2), ["a", "b", "c"]);
}

// Rule C3.
#[test]
fn anti_entropy_repairs_last_message_of_idle_origin() {
    let broadcast = BroadcastConfig { repair: Repair::None, ..BroadcastConfig::bimodal() };
    let mut lan = lan(4, broadcast);
    lan.dropped_kinds.push(Kind::Publish);
    lan.send_text(1, "last");
    lan.dropped_kinds.clear();
    lan.run(1_000);
    assert!(lan.delivered(2).is_empty());
    lan.run(9_000);
    assert!((1..=4).all(|id| lan.delivered(id) == ["last"]));
}

#[test]
fn failing_repair_requests_are_paced() {
    let mut lan = lan(5, BroadcastConfig::bimodal());
    lan.dropped_kinds.push(Kind::Publish);
    lan.send_text(1, "a");
    lan.run(10_000);
    let asked = lan.sent_count(Kind::Request);
    assert!((8..400).contains(&asked), "four members have asked {asked} times");
}

#[test]
fn new_member_gets_a_missed_message_although_its_request_is_delayed() {
    let broadcast = BroadcastConfig { history: History::SinceJoin, ..BroadcastConfig::bimodal() };
    let mut lan = lan(3, broadcast.clone());
    lan.start(boot(4, 1), &config(broadcast));
    lan.run(1_000);

    lan.inbound_blocked.push(4);
    lan.send_text(1, "a");
    lan.run(10);
    lan.inbound_blocked.clear();

    let is_request =
        |bytes: &[u8]| describe(bytes).is_ok_and(|all| all.kinds().any(|kind| kind == Kind::Request));
    let mut first = None;
    for _ in 0..9_000 {
        lan.run(1);
        let all = core::mem::take(&mut lan.in_flight).into_iter();
        let (requests, others): (SortedMap<_, _>, _) = all.partition(|(_, (_, _, bytes))| is_request(bytes));
        lan.in_flight = others;
        first = first.or_else(|| requests.into_values().next());
    }

    // Deliver node 4's first request late. Its outdated time since joining makes the message seem to predate
    // the join.
    lan.in_flight.insert((lan.now, 0), first.expect("node 4 knows of the message"));
    lan.run(8_000);
    assert_eq!(lan.delivered(4), ["a"]);
}

// Rule C1.
#[test]
#[ignore = "long"]
fn message_evicted_everywhere_is_reported_lost() {
    let broadcast = BroadcastConfig {
        repair: Repair::None,
        lost_after: Duration::from_secs(5),
        order: Order::Origin,
        ..BroadcastConfig::bimodal()
    };
    let mut lan = lan(3, broadcast);
    lan.send_text(1, "a");
    lan.run(500);

    // The messages overflow the origin's cache, and no other member receives them.
    lan.dropped_kinds.extend([Kind::Publish, Kind::Marker]);
    for _ in 0..100 {
        lan.send_text(1, &"big".repeat(21_000));
        lan.run(100);

        // The loss closes the congestion windows, until their queues are dropped (rule C16).
        if lan.nodes[&1].pending().messages > 0 {
            lan.run(3_000);
        }
    }

    lan.dropped_kinds.clear();
    lan.send_text(1, "z");
    lan.run(40_000);

    let delivered: Vec<String> =
        lan.delivered(2).into_iter().map(|text| text.chars().take(9).collect()).collect();
    assert_eq!(delivered[..1], ["a"]);
    assert!(delivered[1].starts_with("lost 2-"), "{delivered:?}");
    assert_eq!(delivered.last().map(String::as_str), Some("z"));

    let lost = usize::try_from(lan.nodes[&2].stats().broadcasts_lost).expect("the count fits in usize");
    assert!(lost > 30, "{lost}");
    let loss_notices = delivered.iter().filter(|text| text.starts_with("lost")).count();
    assert_eq!(lost + delivered.len() - loss_notices, 102, "each message is delivered or reported lost");
}

// Rule C2.
#[test]
fn persisted_seen_set_prevents_redelivery_after_restart() {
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

    lan.send_text(1, "a");
    lan.run(1_000);
    assert!((1..=3).all(|id| lan.delivered(id).is_empty()), "nothing before it is durable");

    let seen_set = lan.stored.iter().rfind(|(id, slot, ..)| *id == 2 && *slot == Slot::SeenSet);
    let seen_set = seen_set.expect("the seen set was stored").3.clone();
    confirm(&mut lan);
    assert!((1..=3).all(|id| lan.delivered(id) == ["a"]));

    lan.nodes.remove(&2);
    let mut reboot = boot(2, 2);
    reboot.set_slot(Slot::SeenSet, Some(seen_set));
    lan.start(reboot, &config(broadcast));
    for _ in 0..20 {
        lan.run(500);
        confirm(&mut lan);
    }

    lan.send_text(1, "b");
    for _ in 0..4 {
        lan.run(500);
        confirm(&mut lan);
    }
    assert_eq!(lan.delivered(2), ["a", "b"], "a before the restart, b after it");
}

// Rule C3.
#[test]
fn anti_entropy_ignores_a_sender_that_is_known_only_from_disk() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(3, broadcast.clone());
    lan.send_text(3, "a");
    lan.run(5_000);

    let seen_set = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let seen_set = seen_set.expect("the seen set was stored").3.clone();

    // All members crash, and all but the origin restart. Node 1 must not announce the origin's messages,
    // because node 2 does not know the origin and would reject them forever.
    lan.nodes.clear();
    let mut reboot = boot(1, 2);
    reboot.set_slot(Slot::SeenSet, Some(seen_set));
    lan.start(reboot, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast.clone()));
    lan.run(60_000);
    assert!(lan.has_converged(), "the mark of an origin that is no member differs for ever");

    let before = lan.nodes[&2].roots();
    lan.start(boot(3, 2), &config(broadcast));
    lan.run(60_000);
    assert!(lan.has_converged() && lan.nodes[&2].roots()[2] != before[2], "node 2 has learnt the mark");
}

// Rule A1.
#[test]
fn restarted_sender_raises_its_epoch_if_only_its_seen_set_has_a_higher_one() {
    let persist_seen = PersistSeen::Every(Duration::from_secs(1));
    let config = config(BroadcastConfig { persist_seen, ..BroadcastConfig::relay() });
    let previous_epoch = 1 << 40;
    let mut lan = Lan::new(0);
    lan.start(boot(1, previous_epoch), &config);
    lan.send_text(1, "a");
    lan.run(3_000);

    lan.stored.retain(|(_, slot, ..)| *slot == Slot::SeenSet);
    lan.start(lan.boot_from_disk(1), &config);
    lan.start(boot(2, 1), &config);
    lan.run(15_000);
    assert!(lan.nodes[&1].incarnation().epoch > previous_epoch);
    assert!(lan.has_converged());
}

// Rule A1.
#[test]
fn restarted_sender_raises_its_epoch_if_a_peer_remembers_a_higher_one() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = Lan::new(0);
    let previous_epoch = 1 << 40;
    lan.start(boot(1, 1), &config(broadcast.clone()));
    lan.start(boot(2, previous_epoch), &config(broadcast.clone()));
    lan.run(5_000);
    lan.send_text(2, "a");
    lan.run(5_000);

    let seen_set = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let seen_set = seen_set.expect("the seen set was stored").3.clone();

    // Both members crash. The origin loses its disk, and its clock is set back.
    lan.nodes.clear();
    let mut reboot = boot(1, 2);
    reboot.set_slot(Slot::SeenSet, Some(seen_set));
    lan.start(reboot, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast));
    lan.run(10_000);
    assert!(lan.nodes[&2].incarnation().epoch > previous_epoch, "{:?}", lan.nodes[&2].incarnation());

    lan.send_text(2, "b");
    lan.run(1_000);
    assert_eq!(lan.delivered(1), ["a", "b"]);
}

#[test]
#[ignore = "long"]
fn anti_entropy_ignores_an_origin_whose_record_has_expired() {
    let broadcast = BroadcastConfig::relay();
    let mut lan = lan(3, broadcast.clone());
    lan.send_text(3, "a");
    lan.run(5_000);
    lan.nodes.remove(&3);
    // The origin's record expires after a day.
    lan.run(90_000_000);

    // Node 4 never learns of the origin, so anti-entropy could not converge if it still included the origin.
    lan.start(boot(4, 2), &config(broadcast));
    lan.run(60_000);
    assert!(lan.has_converged(), "the mark of an origin that has gone differs for ever");
}

#[test]
fn messages_of_non_member_are_not_requested() {
    let broadcast = BroadcastConfig {
        persist_seen: PersistSeen::Every(Duration::from_secs(1)),
        ..BroadcastConfig::relay()
    };
    let mut lan = lan(3, broadcast.clone());
    lan.dropped_kinds.push(Kind::Publish);
    lan.send_text(3, "a");
    lan.run(5_000);

    let seen_set = lan.stored.iter().rfind(|(id, slot, ..)| *id == 1 && *slot == Slot::SeenSet);
    let seen_set = seen_set.expect("the seen set was stored").3.clone();

    lan.nodes.clear();
    lan.kinds.clear();
    let mut reboot = boot(1, 2);
    reboot.set_slot(Slot::SeenSet, Some(seen_set));
    lan.start(reboot, &config(broadcast.clone()));
    lan.start(boot(2, 2), &config(broadcast));
    lan.run(60_000);
    assert_eq!(lan.kinds.get(&Kind::Request), None);
}

// Rule C6.
#[test]
fn delivery_report_announces_the_majority_before_the_final_result() {
    let mut lan = lan(5, BroadcastConfig::relay());
    let report = |text: &str| Command::Broadcast(Broadcast::new("t", text).report(Duration::from_secs(3)));
    lan.command(1, report("a"));
    lan.run(1_000);
    assert_eq!(lan.reached(1), [Reached::Majority, Reached::All { without: vec![] }]);

    lan.notices.clear();
    lan.inbound_blocked.push(4);
    lan.command(1, report("b"));
    lan.run(2_000);
    assert_eq!(lan.reached(1), [Reached::Majority]);
    lan.run(2_000);
    assert_eq!(lan.reached(1)[1..], [Reached::TimedOut { missing: vec![NodeId(4)] }]);
}

#[test]
fn delivery_report_waits_for_the_disk_writes_of_the_receivers() {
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
fn relaying_member_acknowledges_only_after_its_own_disk_write() {
    // Two of the four other members relay to the remaining two.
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
fn message_is_delivered_when_the_batching_member_has_failed() {
    let mut lan = lan(6, BroadcastConfig::collected());
    let hub =
        (1..=6).min_by_key(|id| crate::base::id::hash64(&u64::to_le_bytes(*id))).expect("there are members");
    let other = hub % 6 + 1;
    lan.inbound_blocked = vec![hub];
    lan.send_text(other, "a");
    lan.run(1_000);
    assert!((1..=6).filter(|id| *id != hub).all(|id| lan.delivered(id) == ["a"]));
}

// Rule C6.
#[test]
fn delivery_report_completes_despite_lost_acks() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.dropped_kinds.push(Kind::PublishAck);
    lan.command(1, Command::Broadcast(Broadcast::new("t", "a").report(Duration::from_secs(9))));
    lan.run(300);
    lan.dropped_kinds.clear();
    lan.run(4_000);
    assert_eq!(lan.reached(1), [Reached::Majority, Reached::All { without: vec![] }]);
}

#[test]
fn unacknowledged_message_is_announced_to_more_members() {
    let mut lan = lan(10, BroadcastConfig { repair: Repair::None, ..BroadcastConfig::push_ack() });
    lan.dropped_kinds.push(Kind::PublishAck);
    lan.send_text(1, "a");
    lan.run(1_300);
    assert!((1..=10).all(|id| lan.delivered(id) == ["a"]));

    let pushed = lan
        .notices
        .iter()
        .any(|(id, notice)| *id == 1 && matches!(notice, Notice::Pushed { acked: 0, contacted: 3, .. }));
    assert!(pushed, "the origin is notified");
}

// Rule C1.
#[test]
fn message_from_unknown_origin_waits_for_member_record() {
    let mut lan = lan(3, BroadcastConfig::bimodal());
    lan.inbound_blocked.push(2);
    lan.start(boot(4, 1), &config(BroadcastConfig::bimodal()));
    lan.run(150);
    lan.inbound_blocked.clear();
    assert!(lan.nodes[&2].member(NodeId(4)).is_none());
    assert!(lan.nodes[&4].member(NodeId(2)).is_some());

    lan.send_text(4, "hello");
    lan.run(1_500);
    assert_eq!(lan.delivered(2), ["hello"]);
}

#[test]
fn invalid_broadcasts_are_rejected_with_reason() {
    let mut lan = Lan::with(1, &Config::lan("test"));
    let refused = |lan: &mut Lan, broadcast| lan.refused(1, Command::Broadcast(broadcast));
    let long = refused(&mut lan, Broadcast::new("t".repeat(65), ""));
    assert_eq!(long, Rejected::Oversized { what: Field::Topic, len: 65, max: 64 });
    let big = refused(&mut lan, Broadcast::new("", vec![0; 65_537]));
    assert_eq!(big, Rejected::Oversized { what: Field::Payload, len: 65_537, max: 65_536 });
    assert_eq!(refused(&mut lan, Broadcast::new("bruit.x", "")), Rejected::ReservedTopic);

    lan.start(boot(2, 1), &Config::lan("test"));
    assert_eq!(lan.refused(2, Command::Broadcast(Broadcast::new("t", ""))), Rejected::NotJoined);
    lan.send_text(1, "alone is a cluster of one");
}

#[test]
fn excess_acks_are_split_across_messages() {
    let mut queue = Queue::new(NodeId(1), &[], &BroadcastConfig::relay());
    let mut cache = Cache::default();
    for tag in 0..4_000 {
        queue.acknowledge(NodeId(2), tag, Progress::Done(AckCount::missing(NodeId(3))), Time::ZERO);
    }

    let mut sent = 0;
    while queue.has_for(NodeId(2)) {
        queue.pack(NodeId(2), &mut cache, Time::ZERO, |message, _| {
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
fn recent_messages_are_listed_newest_first() {
    let mut lan = lan(2, BroadcastConfig::relay());
    lan.send_text(1, "a");
    lan.command(1, Command::Broadcast(Broadcast::new("other", "x")));
    lan.run(100);
    lan.send_text(2, "b");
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
    lan.send_text(1, "bye");
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(300);
    assert_eq!((lan.delivered(2), lan.delivered(3)), (vec!["bye".into()], vec!["bye".into()]));
}
