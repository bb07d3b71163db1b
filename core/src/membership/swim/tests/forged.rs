//! Forged datagrams: what an unknown sender or an address spoofer cannot achieve (rules B10, B12, F6).

use core::time::Duration;
use std::vec;

use super::support::{forged_datagram, record, traffic_to_victim};
use crate::api::action::Action;
use crate::api::command::Command;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, Rank};
use crate::base::rng::Stream;
use crate::membership::swim::*;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Accused, Join, JoinAnswer, JoinEcho, Kind, NameState, PingReq, Record, Want};

/// Sends node 1 six forged datagrams about a higher epoch of its id, about a minute apart, from a victim's
/// address. Asserts that the victim receives no more bytes than were forged.
fn assert_no_amplification(forge: impl Fn(Incarnation, SocketAddr) -> Vec<u8>) {
    let mut lan = Lan::new(3);
    lan.run(3_000);

    let victim = addr(200);
    let mut sent = 0;
    let mut received = 0;
    for _ in 0..6 {
        let above = Incarnation::first(lan.nodes[&1].incarnation().epoch + 1);
        let bytes = forge(above, victim);
        sent += bytes.len();
        received += traffic_to_victim(&mut lan, &[(victim, bytes)], victim, 70_000).1;
    }

    assert!(received <= sent, "{received} bytes for {sent}");
}

// Rule F6: an unknown sender forges records with the receiver's id.
#[test]
#[ignore = "long"]
fn forged_record_with_local_id_is_not_amplified() {
    assert_no_amplification(|above, victim| {
        let forged = record(1, above, Rank { seniority: 0, draws: 0, boot: 5 }, victim);
        forged_datagram(50, Incarnation::first(1), 99, 1, &[Alive(Record::trusted(&forged)).into()])
    });
}

// Rule F6: an unknown sender forges accusations.
#[test]
#[ignore = "long"]
fn forged_accusation_is_not_amplified() {
    assert_no_amplification(|incarnation, _| {
        let accused = Accused { incarnation, state: MemberState::Suspect, removed: false, boot: 5 };
        forged_datagram(50, Incarnation::first(1), 99, 1, &[accused.into()])
    });
    assert_no_amplification(|incarnation, _| {
        let accused = Accused { incarnation, state: MemberState::Down, removed: false, boot: 5 };
        forged_datagram(50, Incarnation::first(1), 99, 1, &[accused.into()])
    });
}

// Rule F6: a spoofer sends ping-reqs in a member's name, with a non-member as their target.
#[test]
fn forged_ping_reqs_for_non_member_are_not_amplified() {
    let mut lan = Lan::new(3);
    lan.run(3_000);

    let victim = addr(200);
    let reqs: Vec<Message<'_>> = (0..50)
        .map(|seq| PingReq { seq, target: NodeId(200), calls: false, relayed: false }.into())
        .collect();
    let incarnation = lan.nodes[&2].incarnation();
    let boot = lan.nodes[&2].boot();
    let bytes = forged_datagram(2, incarnation, boot, 1, &reqs);

    let len = bytes.len();
    let received = traffic_to_victim(&mut lan, &[(addr(2), bytes)], victim, 3_000);
    assert!(received.1 <= len, "{received:?} for {len} bytes");
}

// Rule F6: a header with a higher incarnation must not start a reconciliation with an unvalidated address.
#[test]
fn forged_header_does_not_start_reconciliation_with_victim() {
    let mut lan = Lan::new(30);
    lan.run(5_000);

    let victim = addr(200);
    let incarnation = lan.nodes[&2].incarnation();
    let boot = lan.nodes[&2].boot();
    let ping = Ping { seq: 1, roots: [1; 3], kv: None };
    let first = forged_datagram(2, incarnation, boot, 1, &[ping.into()]);
    let second = forged_datagram(
        2,
        Incarnation { counter: incarnation.counter + 1, ..incarnation },
        boot,
        1,
        &[ping.into()],
    );

    for datagram in [first, second] {
        let len = datagram.len();
        let received = traffic_to_victim(&mut lan, &[(victim, datagram)], victim, 0);
        assert!(received.1 <= len, "{received:?} for {len} bytes");
    }
}

// Rule F6, for random combinations of forged messages.
// Rule B10.
#[test]
#[ignore = "long"]
fn random_forged_datagrams_are_not_amplified() {
    let mut rng = Rng::new([8; 32], Stream::Membership);
    let victim = addr(200);
    for round in 0..400 {
        let mut lan = Lan::new(3);
        lan.run(3_000);

        let stored = lan.nodes[&2].incarnation();
        let mut sent = 0;
        let mut received = 0;
        for _ in 0..6 {
            let mut messages: Vec<Message<'_>> = Vec::new();
            let rank = Rank { seniority: 1, draws: 0, boot: 5 };
            let subject = [2, 3, 50][rng.below(3)];
            // `record_from_unknown_sender_does_not_validate_address` covers records with the victim's
            // address.
            let at = addr(2);
            let counter = [0, 1, 2][rng.below(3)];
            let bytes = record(subject, Incarnation { epoch: stored.epoch, counter }, rank, at);
            let joiner = record(50, Incarnation::first(1), rank, victim);

            for _ in 0..1 + rng.below(4) {
                let incarnation = Incarnation { epoch: stored.epoch, counter: [0, 1, 2][rng.below(3)] };
                let verdict = wire::Verdict {
                    id: NodeId([2, 3, 50][rng.below(3)]),
                    incarnation,
                    state: [MemberState::Alive, MemberState::Suspect, MemberState::Down, MemberState::Left]
                        [rng.below(4)],
                    removed: false,
                    age: 0,
                    author: NodeId(0),
                };
                messages.push(match rng.below(6) {
                    0 => Ping { seq: 1, roots: [7; 3], kv: None }.into(),
                    1 => Ack { seq: [0, 1, 2, 3][rng.below(4)], roots: Some([7; 3]), kv: None }.into(),
                    2 => Ack { seq: 1, roots: None, kv: None }.into(),
                    3 => Alive(Record::trusted(&bytes)).into(),
                    4 => verdict.into(),
                    _ => Join { cookie: 3, cluster: "test", record: Record::trusted(&joiner) }.into(),
                });
            }

            // The datagram comes from the victim's address, in the name of an unknown sender or of member 2.
            let (id, boot) = [(50, 5), (2, lan.nodes[&2].boot()), (2, 5)][rng.below(3)];
            let incarnation = if id == 50 { Incarnation::first(1) } else { stored };
            let datagram = forged_datagram(id, incarnation, boot, 1, &messages);
            sent += datagram.len();

            // Count only immediate responses. Probes of a fake member at the victim's address are covered by
            // rule B10.
            let now = lan.now;
            let actions = lan
                .nodes
                .get_mut(&1)
                .expect("the node exists")
                .handle(Event::Datagram { from: victim, bytes: &datagram }, now);
            for action in actions {
                if let Action::Send { to, bytes } = action {
                    received += if to == victim { bytes.len() } else { 0 };
                }
            }
        }

        assert!(received <= sent, "round {round}: {received} bytes for {sent}");
    }
}

// Rule F6: if the forged record were accepted, the next datagram from the victim's address would count as
// `Validated`, although the victim never echoed a cookie.
// Rule B10.
#[test]
#[ignore = "long"]
fn record_from_unknown_sender_does_not_validate_address() {
    let mut lan = Lan::new(40);
    lan.run(5_000);
    for id in 2..=40 {
        lan.command(id, Command::SetMeta(vec![1; 512]));
    }
    lan.run(10_000);

    let victim = addr(200);
    let rank = Rank { seniority: 1, draws: 0, boot: 5 };
    let first = Incarnation::first(1);
    let forged = record(60, first, rank, victim);
    let introduction = forged_datagram(50, first, 99, 1, &[Alive(Record::trusted(&forged)).into()]);
    let ids: Vec<u8> = (2..=40_u64).flat_map(u64::to_le_bytes).collect();
    let want = Want::of(MEMBERS, 64 * 1024, &ids);
    let request = forged_datagram(60, first, 5, 1, &[want.into()]);

    let len = introduction.len() + request.len();
    let received = traffic_to_victim(&mut lan, &[(addr(250), introduction), (victim, request)], victim, 0);
    assert!(received.1 <= len, "{received:?} for {len} bytes");
}

// Rules B10 and F6: a new address must echo a cookie before it enters the table.
#[test]
fn record_from_unknown_sender_does_not_change_member_address() {
    let mut lan = Lan::new(5);
    lan.run(5_000);

    let victim = addr(200);
    let rank = Rank { seniority: 1, draws: 0, boot: u64::MAX };
    let forged = record(2, lan.nodes[&2].incarnation(), rank, victim);
    let bytes = forged_datagram(50, Incarnation::first(1), 99, 1, &[Alive(Record::trusted(&forged)).into()]);
    let received = traffic_to_victim(&mut lan, &[(addr(250), bytes.clone())], victim, 3_000);
    assert!(received.1 <= bytes.len(), "{received:?} for {} bytes", bytes.len());
}

// The forged record arrives with the member's own header, but from a different address.
#[test]
fn record_from_unvalidated_source_does_not_change_member_address() {
    let mut lan = Lan::new(5);
    lan.run(5_000);

    let victim = addr(200);
    let incarnation = lan.nodes[&2].incarnation();
    let boot = lan.nodes[&2].boot();
    let rank = Rank { seniority: 1, draws: 0, boot: u64::MAX };
    let forged = record(2, incarnation, rank, victim);
    let bytes = forged_datagram(2, incarnation, boot, 1, &[Alive(Record::trusted(&forged)).into()]);
    let received = traffic_to_victim(&mut lan, &[(addr(250), bytes.clone())], victim, 3_000);
    assert!(received.1 <= bytes.len(), "{received:?} for {} bytes", bytes.len());
}

// F6, SECURITY.md: an unvalidated address gets at most one response, no larger than its datagram.
#[test]
#[ignore = "long"]
fn unsolicited_join_answer_does_not_validate_seed() {
    let mut lan = Lan::new(40);
    lan.run(5_000);
    for id in 2..=40 {
        lan.command(id, Command::SetMeta(vec![1; 512]));
    }
    lan.run(10_000);

    let victim = addr(200);
    lan.command(1, Command::AddPeer(victim));
    lan.run(10);

    let ids: Vec<u8> = (2..=40_u64).flat_map(u64::to_le_bytes).collect();
    let mut sent = 0;
    let mut received = 0;
    for sender in 1_000..1_010 {
        let answer = JoinAnswer { seen: addr(1), shared: 0, members: 1 };
        let want = Want::of(MEMBERS, 64 * 1024, &ids);
        let bytes = forged_datagram(sender, Incarnation::first(1), 99, 1, &[answer.into(), want.into()]);
        sent += bytes.len();
        received += traffic_to_victim(&mut lan, &[(victim, bytes.clone())], victim, 0).1;
    }

    assert!(received <= sent, "the seed's address got {received} bytes for {sent}");
}

// Rule B18: an echo from another address may respond to a Join to a seed, but its cookie is returned to the
// seed.
#[test]
fn spoofed_join_echo_does_not_redirect_the_join_to_a_victim() {
    let seed = addr(201);
    let victim = addr(200);
    for (to, joins) in [(victim, 0), (seed, 1)] {
        let mut lan = Lan::new(3);
        lan.run(5_000);
        lan.command(1, Command::AddPeer(seed));
        lan.run(10);

        let echo = JoinEcho { cookie: 7, seen: addr(1), name: NameState::Unknown };
        let bytes = forged_datagram(50, Incarnation::first(1), 99, 1, &[echo.into()]);
        assert_eq!(traffic_to_victim(&mut lan, &[(victim, bytes)], to, 10).0, joins, "to {to}");
    }
}

// Rule B10: records of other members are ignored if their sender is unknown.
#[test]
fn unsolicited_join_answer_adds_no_member() {
    let mut lan = Lan::new(4);
    lan.run(5_000);
    let seed = addr(201);
    let victim = addr(200);
    lan.command(1, Command::AddPeer(seed));
    lan.run(5_000);

    let rank = Rank { seniority: 1, draws: 0, boot: 5 };
    let forged = record(60, Incarnation::first(1), rank, victim);
    let answer = JoinAnswer { seen: addr(1), shared: 0, members: 1 };
    let bytes = forged_datagram(
        50,
        Incarnation::first(1),
        99,
        1,
        &[answer.into(), Alive(Record::trusted(&forged)).into()],
    );

    let received = traffic_to_victim(&mut lan, &[(seed, bytes.clone())], victim, 10_000);
    assert!(received.1 <= bytes.len(), "{received:?} for {} bytes", bytes.len());
}

// Rule F6: a Join may advertise an address other than its source, but the response must go to a single host.
#[test]
fn join_echo_is_never_sent_to_multicast_or_broadcast_address() {
    let mut lan = Lan::new(2);
    lan.run(3_000);

    for to in ["224.0.0.1:7", "255.255.255.255:7", "[ff02::1]:7"] {
        let group: SocketAddr = to.parse().expect("an address");
        let rank = Rank { seniority: 1, draws: 0, boot: 99 };
        let local = record(50, Incarnation::first(1), rank, group);
        let join = Join { cookie: 0, cluster: "test", record: Record::trusted(&local) };
        let bytes = forged_datagram(50, Incarnation::first(1), 99, 1, &[join.into()]);
        let received = traffic_to_victim(&mut lan, &[(addr(250), bytes.clone())], group, 0);
        assert_eq!(received, (0, 0), "{to}");
    }
}

// Rule B12: forged acks must not complete a leave, which would then appear as a failure.
#[test]
fn acks_from_unknown_senders_do_not_complete_leave() {
    let mut lan = Lan::new(5);
    lan.run(20_000);
    lan.inbound_blocked = vec![1, 2, 3, 4];
    lan.command(5, Command::Leave { within: Duration::from_secs(5) });

    for sender in 1_000..1_003 {
        for from in (0..600_u32).step_by(60) {
            let acks: Vec<Message<'_>> =
                (from..from + 60).map(|seq| Ack { seq, roots: None, kv: None }.into()).collect();
            let bytes = forged_datagram(sender, Incarnation::first(1), 99, 5, &acks);
            lan.event(5, Event::Datagram { from: addr(250), bytes: &bytes });
        }
    }

    lan.run(500);
    lan.inbound_blocked.clear();
    lan.run(30_000);
    let notices = lan.changes(1, 5);
    assert!(!notices.contains(&MemberChange::Down), "{notices:?} {:?}", lan.notices.last());
}

// An unknown sender tries to flood the application with `IdentityConflict` notices.
// Rule A2c.
#[test]
fn forged_challenges_are_reported_once_per_boot() {
    let mut lan = Lan::new(2);
    lan.run(3_000);

    for round in 0..100 {
        let rank = Rank { seniority: 1, draws: 0, boot: 5 + round % 2 };
        let ask = wire::Ask { id: NodeId(1), nonce: round + 1, rank };
        let bytes = forged_datagram(50, Incarnation::first(1), 99, 1, &[ask.into()]);
        lan.event(1, Event::Datagram { from: addr(200), bytes: &bytes });
    }

    let notices =
        lan.notices.iter().filter(|(_, notice)| matches!(notice, Notice::IdentityConflict { .. })).count();
    assert!(notices <= 2, "{notices} notices of two invented processes");
}

// Rules A2a and A2b.
#[test]
fn removal_of_another_boot_does_not_stop_the_node() {
    let mut lan = Lan::new(3);
    lan.run(5_000);

    let node = &lan.nodes[&3];
    let accused =
        Accused { incarnation: node.incarnation(), state: MemberState::Left, removed: true, boot: 77 };
    let bytes = forged_datagram(1, lan.nodes[&1].incarnation(), lan.nodes[&1].boot(), 3, &[accused.into()]);
    lan.event(3, Event::Datagram { from: addr(1), bytes: &bytes });
    assert_eq!(lan.nodes[&3].phase(), Phase::Running);
}

// The replayed datagram predates this process, so its incarnation is erased. Its accusation concerns an
// earlier boot.
// Rule F5.
#[test]
fn replayed_accusation_does_not_raise_incarnation() {
    let mut lan = Lan::new(3);
    lan.run(5_000);

    let before = lan.nodes[&3].incarnation();
    let incarnation = Incarnation::first(before.epoch + 1);
    let accused = Accused { incarnation, state: MemberState::Down, removed: false, boot: 77 };
    let sender = (lan.nodes[&1].incarnation(), lan.nodes[&1].boot());

    for (sent, moves) in [(Incarnation::NONE, false), (sender.0, true)] {
        let bytes = forged_datagram(1, sent, sender.1, 3, &[accused.into()]);
        lan.event(3, Event::Datagram { from: addr(1), bytes: &bytes });
        assert_eq!(lan.nodes[&3].incarnation() > before, moves, "sent at {sent}");
    }
}

// Rule F6: a member that a full table keeps rejecting must not cause a storm of Joins and echoes.
#[test]
fn member_rejected_by_full_table_causes_bounded_traffic() {
    let mut config = Config::lan("test");
    config.membership.members_max = 3;
    let mut lan = Lan::with(5, &config);
    lan.run(60_000);

    lan.kinds.clear();
    lan.run(60_000);
    let count = |kind| lan.kinds.get(&kind).copied().unwrap_or(0);
    // Each member sends about one probe per second.
    assert!(count(Kind::JoinEcho) <= 2 * count(Kind::Ping) && count(Kind::Join) <= 2 * count(Kind::Ping));
}

// Rule B10: Joins and echoes must stop, even with the minimum MTU and the largest records.
#[test]
#[ignore = "long"]
fn join_traffic_ends_even_if_joiners_have_maximum_size_records() {
    let mut config = Config::lan("test");
    config.mtu = 1_200;
    let mut lan = Lan::with(0, &config);
    let ipv6_addr = |id: u64| -> SocketAddr {
        std::format!("[2001:db8:1111:2222:3333:4444:5555:{id:x}]:7").parse().expect("an address")
    };

    for id in 1..=60 {
        let mut boot = boot(id, 1);
        boot.addr = ipv6_addr(id);
        boot.meta = vec![1; 512];
        boot.name = "n".repeat(64);
        boot.zone = "z".repeat(32);
        lan.nodes.insert(id, Node::new(boot, config.clone(), lan.now).expect("a valid configuration"));
        lan.event(id, Event::Command(Command::Join { seeds: vec![ipv6_addr(1)] }));
    }

    lan.run(20_000);
    assert!(lan.has_converged());
    assert!(lan.nodes.values().all(|node| node.member_count() == 60));

    lan.kinds.clear();
    lan.run(20_000);
    let count = |kind| lan.kinds.get(&kind).copied().unwrap_or(0);
    assert_eq!([count(Kind::Join), count(Kind::JoinEcho)], [0, 0]);
}
