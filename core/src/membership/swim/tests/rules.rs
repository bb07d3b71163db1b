//! Individual membership rules: forged datagrams, paused, moving and leaving members, and full tables.

use core::time::Duration;
use std::string::ToString as _;

use super::support::{datagram, forged_datagram, live_and_gone, table, verdict};
use crate::api::command::{Admission, Command};
use crate::api::config::AdmissionPolicy;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, Rank};
use crate::membership::swim::*;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Kind, Record, Verdict};

// Rule B11.
#[test]
#[ignore = "long"]
fn tables_converge_after_more_crashes_than_tombstones_max() {
    let mut config = Config::lan("test");
    config.membership.tombstones_max = 6;
    let mut lan = Lan::with(20, &config);
    lan.run(10_000);

    for id in 11..=20 {
        lan.nodes.remove(&id);
    }
    lan.run(60_000);
    let before: u64 = lan.nodes.values().map(|node| node.stats().reconciliations).sum();
    lan.run(60_000);
    let after: u64 = lan.nodes.values().map(|node| node.stats().reconciliations).sum();

    for id in 1..=10 {
        assert_eq!(live_and_gone(&lan, id), ((1..=10).collect(), (11..=20).collect()), "at {id}");
    }
    assert!(lan.has_converged() && after == before, "{} comparisons in a minute of calm", after - before);
}

#[test]
fn removal_at_outdated_incarnation_stops_the_member_and_leaves_equal_tables() {
    // Rule A7: member 1 removes member 3 at the outdated incarnation 1.0, and then receives a Down for 1.1.
    for crashes in [true, false] {
        let mut lan = Lan::new(4);
        lan.run(5_000);

        lan.inbound_blocked = vec![1];
        lan.command(3, Command::SetMeta(b"new".to_vec()));
        lan.run(1_000);
        let incarnation = lan.nodes[&3].incarnation();
        let ping = datagram(&lan, 3, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        if crashes {
            lan.nodes.remove(&3);
        }

        lan.command(1, Command::RemovePeer(NodeId(3)));
        let down = Verdict { incarnation, author: NodeId(2), ..verdict(3, MemberState::Down) };
        let bytes = datagram(&lan, 2, 1, &[down.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });

        lan.inbound_blocked.clear();
        lan.in_flight.clear();
        lan.event(1, Event::Datagram { from: addr(3), bytes: &ping });
        lan.run(120_000);

        assert_eq!(lan.notices.contains(&(3, Notice::Removed)), !crashes);
        lan.nodes.remove(&3);
        assert_eq!(live_and_gone(&lan, 1).0, [1, 2, 4]);
        assert!(lan.has_converged(), "crashed: {crashes}");
    }
}

// Rule B12.
#[test]
fn admission_request_is_repeated_after_rejoin() {
    let mut config = Config::lan("test");
    config.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(60));
    let mut lan = Lan::with(3, &config);
    lan.run(3_000);
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Veto });

    lan.command(1, Command::Leave { within: Duration::from_secs(2) });
    lan.run(3_000);
    lan.command(1, Command::Join { seeds: vec![addr(2)] });
    lan.run(30_000);

    let is_request =
        |(id, notice): &&(u64, Notice<'_>)| *id == 1 && *notice == Notice::AdmissionAsked { id: NodeId(2) };
    assert_eq!(lan.notices.iter().filter(is_request).count(), 2);
    lan.run(60_000);
    assert_eq!(lan.states(1), [(1, MemberState::Alive), (2, MemberState::Alive)], "a veto stays");
}

// Rule B12.
#[test]
fn pending_pings_fail_exactly_once_when_the_node_leaves() {
    for within in [Duration::ZERO, Duration::from_secs(2)] {
        let mut lan = Lan::new(2);
        lan.run(3_000);

        lan.inbound_blocked = vec![2];
        lan.command(1, Command::Ping { id: NodeId(2), addr: addr(2) });
        lan.command(1, Command::Leave { within });
        let failed = Notice::PingFailed { ping: crate::base::id::PingId(1), id: NodeId(2) };
        assert_eq!(lan.notices.iter().filter(|(_, notice)| *notice == failed).count(), 1);

        lan.run(5_000);
        lan.inbound_blocked.clear();
        lan.command(1, Command::Join { seeds: vec![addr(2)] });
        lan.run(60_000);
        assert_eq!(lan.notices.iter().filter(|(_, notice)| *notice == failed).count(), 1, "{within:?}");
    }
}

// Rule B12.
#[test]
#[ignore = "long"]
fn leaving_during_a_probe_causes_no_later_suspicion() {
    let mut lan = Lan::new(6);
    lan.run(5_000);

    // Wait until a probe is in flight.
    while !lan.nodes[&1].subsystems().membership.detector.prober.has_unacked_probes() {
        lan.run(1);
    }

    lan.command(1, Command::Leave { within: Duration::ZERO });
    lan.in_flight.clear();
    lan.run(600_000);
    lan.command(1, Command::Join { seeds: vec![addr(2)] });
    lan.run(3_000);

    assert_eq!(lan.nodes[&1].stats().suspicions, 0);
    assert_eq!(lan.nodes[&1].health(), 1);
}

#[test]
fn missing_record_of_moved_member_is_requested_at_source_address() {
    // Rule B2: member 3 has moved, and all announcements of that were lost.
    let mut lan = Lan::new(5);
    lan.run(5_000);

    lan.dropped_kinds = vec![Kind::Alive];
    lan.command(3, Command::SetAddr("10.0.0.33:7".parse().expect("an address")));
    lan.run(1_500);
    let stored_addr = |lan: &Lan| lan.nodes[&1].member(NodeId(3)).map(|member| member.addr);
    assert_eq!(stored_addr(&lan), Some(addr(3)));

    lan.dropped_kinds.clear();
    lan.in_flight.clear();
    let from = lan.nodes[&3].addr();
    // Every ping triggers the request, because the response to an earlier ping may have been lost.
    for receiver in [1, 1] {
        let ping = datagram(&lan, 3, receiver, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        lan.in_flight.clear();
        lan.event(receiver, Event::Datagram { from, bytes: &ping });
        let longest = lan.in_flight.values().filter(|(_, to, _)| *to == from).map(|wire| wire.2.len()).max();
        assert!(longest.is_some_and(|len| len <= ping.len()), "rule F6");
    }

    lan.run(5);
    assert_eq!(stored_addr(&lan), Some(from));
}

#[test]
fn new_incarnation_is_gossiped_even_if_its_record_is_missing() {
    // Rules A4 and B2: only member 1 sees member 3's new incarnation, and it cannot fetch the record.
    let mut lan = Lan::new(5);
    lan.run(5_000);

    lan.dropped_kinds = vec![Kind::Alive];
    let incarnation = lan.nodes[&3].incarnation();
    let refuted = Incarnation { counter: 1, ..incarnation };
    let suspicion = Verdict { incarnation, ..verdict(3, MemberState::Suspect) };
    for id in [2, 4, 5] {
        let bytes = datagram(&lan, 1, id, &[Verdict { author: NodeId(1), ..suspicion }.into()]);
        lan.event(id, Event::Datagram { from: addr(1), bytes: &bytes });
        assert_eq!(table(&lan, id).get(NodeId(3)).map(table::Entry::state), Some(MemberState::Suspect));
    }

    let boot = lan.nodes[&3].boot();
    lan.nodes.remove(&3);
    lan.in_flight.clear();
    let bytes = forged_datagram(3, refuted, boot, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
    lan.event(1, Event::Datagram { from: "10.0.0.33:7".parse().expect("an address"), bytes: &bytes });
    lan.run(600);

    for id in [1, 2, 4, 5] {
        let stored = table(&lan, id).get(NodeId(3)).map(table::Entry::claim);
        assert_eq!(stored, Some(Claim::new(refuted, MemberState::Alive)), "at {id}");
    }
}

// Rule B10.
#[test]
fn boot_address_with_port_0_is_rejected() {
    let boot_at = |text: &str| {
        let addr = text.parse().expect("an address");
        Node::new(Boot { addr, ..boot(2, 1) }, Config::lan("test"), Time::ZERO).map(drop)
    };
    let refused = boot_at("10.0.0.2:0").expect_err("port 0 is not a valid destination");
    assert_eq!(refused.to_string(), "the port of boot.addr is 0, but must lie between 1 and 65535");
    assert_eq!((boot_at("0.0.0.0:0"), boot_at("10.0.0.2:7")), (Ok(()), Ok(())), "unknown, and given");
}

// Rule B10.
#[test]
fn each_cookie_is_echoed_only_once() {
    let mut lan = Lan::new(1);
    lan.inbound_blocked = vec![1];
    lan.start(boot(2, 1), &Config::lan("test"));
    let echo = |cookie| {
        let echo = wire::JoinEcho { cookie, seen: addr(2), name: wire::NameState::Unknown };
        forged_datagram(1, Incarnation::first(1), 1, 2, &[echo.into()])
    };

    let mut joins = Vec::new();
    for cookie in [7, 7, 7, 8, 8] {
        let before = lan.kinds.get(&Kind::Join).copied();
        lan.event(2, Event::Datagram { from: addr(1), bytes: &echo(cookie) });
        joins.push(lan.kinds.get(&Kind::Join).copied() != before);
    }
    assert_eq!(joins, [true, false, false, true, false]);
}

// Rule B10.
#[test]
fn join_echo_is_ignored_if_its_sender_already_knows_the_node() {
    let mut lan = Lan::new(3);
    lan.run(10_000);
    let incarnation = |lan: &Lan, id| lan.nodes[&3].member(NodeId(id)).expect("a member").incarnation;
    let local = incarnation(&lan, 3);
    let other = incarnation(&lan, 2);
    let alive =
        wire::Holder { state: MemberState::Alive, incarnation: local, boot: 1, seniority: 0, addr: addr(3) };

    let joins = [alive, wire::Holder { addr: addr(9), ..alive }].map(|holder| {
        let echo = wire::JoinEcho { cookie: 7, seen: addr(3), name: wire::NameState::Held(holder) };
        let before = lan.kinds.get(&Kind::Join).copied();
        lan.event(
            3,
            Event::Datagram { from: addr(2), bytes: &forged_datagram(2, other, 1, 3, &[echo.into()]) },
        );
        lan.kinds.get(&Kind::Join).copied() != before
    });
    assert_eq!(joins, [false, true]);
}

// Rule B20.
#[test]
fn three_of_four_probes_go_to_ring_successor() {
    let mut lan = Lan::new(8);
    lan.run(10_000);

    let mut next = 0;
    let mut all = 0;
    for _ in 0..60_000 {
        lan.run(1);
        for (from, to, bytes) in lan.in_flight.values().filter(|(from, ..)| *from == addr(8)) {
            let described = wire::describe(bytes).expect("the bytes were just encoded");
            if described.kinds().any(|kind| kind == Kind::Ping) {
                all += 1;
                // The ring wraps around from the highest id to the lowest.
                next += u32::from((*from, *to) == (addr(8), addr(1)));
            }
        }
    }

    assert!(all > 50 && (70..=85).contains(&(next * 100 / all)), "{next} of {all}");
}

#[test]
fn node_sends_probes_less_often_while_its_local_health_is_poor() {
    // Lifeguard's local health: member 1 receives neither acks nor nacks.
    let mut lan = Lan::new(8);
    lan.run(10_000);

    let probes = |lan: &Lan| lan.nodes[&1].stats().probes;
    let start = probes(&lan);
    lan.run(9_000);
    let healthy = probes(&lan) - start;

    lan.inbound_blocked = vec![1];
    lan.run(9_000);
    let unhealthy = probes(&lan) - start - healthy;
    assert!(unhealthy < healthy, "{unhealthy} probes in the time of {healthy}");
    assert!(lan.nodes[&1].health() > 1);

    lan.inbound_blocked.clear();
    lan.run(60_000);
    assert_eq!(lan.nodes[&1].health(), 1);
}

#[test]
fn tombstones_are_eventually_purged() {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(60);
    let mut lan = Lan::with(4, &config);
    lan.run(2_000);

    lan.command(3, Command::Leave { within: Duration::ZERO });
    lan.nodes.remove(&3);
    lan.nodes.remove(&4);
    lan.run(20_000);
    assert_eq!(live_and_gone(&lan, 1), (vec![1, 2], vec![3, 4]));

    lan.run(60_000);
    assert_eq!(live_and_gone(&lan, 1), (vec![1, 2], vec![]));
}

#[test]
fn leave_is_repeated_until_acknowledged() {
    let mut lan = Lan::new(4);
    lan.run(2_000);

    lan.dropped_kinds = vec![Kind::Verdict];
    lan.command(3, Command::Leave { within: Duration::from_secs(5) });
    lan.run(500);
    lan.dropped_kinds.clear();
    lan.run(1_000);

    assert!(lan.notices.contains(&(3, Notice::Departed { acknowledged: true, alone: false })));
    for id in [1, 2, 4] {
        assert_eq!(lan.changes(id, 3), [MemberChange::Up, MemberChange::Left], "at {id}");
    }
}

#[test]
fn outdated_record_of_live_member_is_not_gossiped() {
    // Member 1 has member 3's record at 1.0 and its verdict at 1.2, and then receives the record at 1.1.
    let mut lan = Lan::new(2);
    lan.run(2_000);

    let fields = |counter: u32| wire::RecordFields {
        rank: Rank { seniority: 1, draws: 0, boot: 7 },
        shared: Config::lan("test").shared_digest(),
        name: "three",
        ..wire::RecordFields::new(NodeId(3), Incarnation { epoch: 1, counter: counter << 16 }, addr(3))
    };
    let receive = |lan: &mut Lan, message: Message<'_>| {
        let bytes = datagram(lan, 2, 1, &[message]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    };

    let records = [0, 1].map(|counter| fields(counter).encode());
    receive(&mut lan, Alive(Record::read(&records[0]).expect("a valid record")).into());
    let incarnation = Incarnation { epoch: 1, counter: 2 << 16 };
    receive(&mut lan, Verdict { incarnation, ..verdict(3, MemberState::Alive) }.into());
    while lan.nodes[&1].subsystems().membership.members.has_updates() {
        lan.run(100);
    }

    receive(&mut lan, Alive(Record::read(&records[1]).expect("a valid record")).into());
    assert!(!lan.nodes[&1].subsystems().membership.members.has_updates());
}

#[test]
fn verdict_about_local_member_is_refuted_instead_of_stored() {
    for state in [MemberState::Suspect, MemberState::Down, MemberState::Left] {
        let mut lan = Lan::new(3);
        lan.run(2_000);

        let before = lan.nodes[&1].incarnation();
        let received = Verdict { incarnation: before, author: NodeId(3), ..verdict(1, state) };
        let bytes = datagram(&lan, 2, 1, &[received.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });

        let stored = table(&lan, 1).get(NodeId(1)).expect("the local entry exists").claim();
        assert_eq!(stored, Claim::new(before.refuted(), MemberState::Alive), "{state:?}");
        assert_eq!(lan.changes(1, 1), [MemberChange::Up]);
    }
}

#[test]
fn returning_member_is_announced_with_its_new_record() {
    let mut lan = Lan::new(3);
    lan.run(2_000);
    lan.nodes.remove(&3);
    lan.run(20_000);

    let stored = table(&lan, 1)
        .get(NodeId(3))
        .and_then(table::Entry::parts)
        .expect("the tombstone has a record")
        .fields();
    let incarnation = Incarnation::first(stored.incarnation.epoch + 1);
    let rank = Rank { boot: 77, ..stored.rank };
    let bytes = wire::RecordFields { incarnation, rank, meta: b"new", ..stored }.encode();
    let record = Record::read(&bytes).expect("a valid record");
    let bytes = datagram(&lan, 2, 1, &[Alive(record).into()]);

    lan.notices.clear();
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    let notices = lan.notices.iter().filter_map(|(_, notice)| {
        let Notice::Member { change, member } = notice else { return None };
        Some((*change, member.boot, member.meta.to_vec()))
    });
    assert_eq!(notices.collect::<Vec<_>>(), [(MemberChange::Up, 77, b"new".to_vec())]);
}
