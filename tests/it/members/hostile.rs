//! Replayed, forged and corrupt datagrams, and datagrams from other versions, fed directly to nodes (rules
//! B2, B10, A3 and G5).

use bruit_core::wire::{Alive, Candidacy, Message, Nack, Ping, PingReq, Record, RecordFields, Verdict};
use bruit_core::{
    ElectionMode, Event, Incarnation, MemberChange, MemberState, NodeId, Notice, Time, virtual_addr,
};
use bruit_sim::{BRUIT_PORT, Index, Random, forge};

use crate::support::{BareCluster, Capture, Checked, Lan, lan, secs};

const fn at(epoch: u64, counter: u32) -> Incarnation {
    Incarnation { epoch, counter }
}

fn record(id: u64, incarnation: Incarnation, addr: u64) -> Vec<u8> {
    RecordFields { addr: virtual_addr(addr), ..forge::record(id, incarnation) }.encode()
}

fn verdict(id: u64, incarnation: Incarnation, state: MemberState) -> Message<'static> {
    Verdict { id: NodeId(id), incarnation, state, removed: false, age: 0, author: NodeId(2) }.into()
}

/// Delivers `messages` to node 1 as if node 2 had sent them.
fn inject(bench: &mut BareCluster, messages: &[Message<'_>]) {
    let node = bench.node(2);
    let mut header = forge::header("test", NodeId(2), NodeId(1));
    header.incarnation = node.incarnation();
    header.boot = node.boot();
    let bytes = forge::datagram(&header, messages);
    bench.datagram(1, virtual_addr(2), &bytes);
}

fn pair() -> BareCluster {
    let mut bench = BareCluster::of(2, &lan());
    bench.join(1, 1);
    bench.join(2, 1);
    assert_eq!(bench.node(1).member_count(), 2);
    bench
}

#[test]
fn member_updates_give_the_same_result_in_any_order() {
    // A member's record and its state are merged separately, so the new address wins in any order (rule B2).
    let old = record(9, at(5, 0), 90);
    let new = record(9, at(7, 0), 91);
    let records = [Record::read(&old), Record::read(&new)].map(|record| record.expect("the record is valid"));
    let messages =
        [Alive(records[0]).into(), verdict(9, at(7, 0), MemberState::Suspect), Alive(records[1]).into()];

    let mut roots = Vec::new();
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut bench = pair();
        for i in order {
            inject(&mut bench, &[messages[i]]);
        }

        let member = bench.node(1).member(NodeId(9)).expect("the member is known");
        assert_eq!(member.addr, virtual_addr(91), "{order:?}");
        assert_eq!(member.incarnation, at(7, 0), "{order:?}");
        roots.push(bench.node(1).roots());
    }

    assert!(roots.iter().all(|root| *root == roots[0]), "one table in any order");
}

#[test]
fn gossiped_down_verdict_is_treated_as_a_suspicion() {
    // Rule B1: a Down report from another member only starts a suspicion.
    let mut bench = pair();
    let bytes = record(9, at(1, 0), 9);
    inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
    inject(&mut bench, &[verdict(9, at(1, 0), MemberState::Down)]);

    assert_eq!(bench.node(1).member(NodeId(9)).map(|member| member.state), Some(MemberState::Suspect));
    let down = bench
        .notices
        .iter()
        .any(|(_, notice)| matches!(notice, Notice::Member { change: MemberChange::Down, .. }));
    assert!(!down);
}

#[test]
fn a_stale_record_cannot_revive_a_member_first_seen_as_down() {
    // A stale Alive that arrives after the verdict must not revive the member (rule B2, check CM3).
    let mut bench = pair();
    inject(&mut bench, &[verdict(9, at(4, 2), MemberState::Down)]);
    assert!(bench.node(1).member(NodeId(9)).is_none(), "a tombstone without content is not shown");

    for counter in [0, 1, 2] {
        let bytes = record(9, at(4, counter), 9);
        inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
    }
    assert!(bench.node(1).member(NodeId(9)).is_none_or(|member| member.state == MemberState::Down));

    let bytes = record(9, at(4, 3), 9);
    inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
    assert_eq!(bench.node(1).member(NodeId(9)).map(|member| member.state), Some(MemberState::Alive));
}

#[test]
fn out_of_range_incarnation_is_rejected() {
    // One forged record with the maximum incarnation would remove its member forever (rule A3).
    let mut bench = pair();
    let before = bench.node(1).incarnation();
    for incarnation in [at(u64::MAX, 0), at(1 << 63, 0), at(1, u32::MAX), at(1, 1 << 31)] {
        let bytes = record(1, incarnation, 1);
        inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
        inject(&mut bench, &[verdict(1, incarnation, MemberState::Down)]);
        let bytes = record(9, incarnation, 9);
        inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
    }

    assert!(bench.node(1).member(NodeId(9)).is_none());
    assert_eq!(bench.node(1).incarnation(), before);
    assert!(bench.node(1).stats().misbehavior_incarnation >= 12);
}

#[test]
fn unknown_record_extension_is_relayed_unchanged() {
    // An older node stores, hashes and relays unknown fields unchanged (rule G5).
    let mut bench = pair();
    let mut newer = record(9, at(1, 0), 9);
    newer.extend([0xE1, 5, 1, 2, 3, 4, 5]);
    inject(&mut bench, &[Alive(Record::read(&newer).expect("an extension is legal")).into()]);

    bench.sent.clear();
    bench.add(3, &lan());
    bench.join(3, 1);
    bench.run_for(secs(5));

    assert!(bench.node(3).member(NodeId(9)).is_some());
    let relayed = bench.sent.iter().any(|(from, to, bytes)| {
        *from == virtual_addr(1)
            && *to == virtual_addr(3)
            && bytes.windows(newer.len()).any(|window| window == newer)
    });
    assert!(relayed, "with its extension");
    assert_eq!(bench.node(1).roots(), bench.node(3).roots());
}

// Rule G5: records are relayed byte for byte.
#[test]
fn messages_of_an_unknown_kind_are_skipped() {
    let mut bench = pair();
    let mut header = forge::header("test", NodeId(2), NodeId(1));
    header.incarnation = bench.node(2).incarnation();
    header.boot = bench.node(2).boot();
    let mut body = vec![200, 3, 0, 1, 2, 3];
    Message::from(Ping { seq: 4_711, roots: [0; 3], kv: None }).encode(&mut body);
    body.extend([77, 0, 0]);

    bench.sent.clear();
    bench.datagram(1, virtual_addr(2), &forge::raw(&header, &body));

    assert_eq!(bench.node(1).stats().ignored_unknown, 2);
    let acked = bench.sent.iter().any(|(_, _, bytes)| {
        bruit_core::wire::describe(bytes).is_ok_and(|read| read.to_string().contains("ack 4711"))
    });
    assert!(acked, "the message that it understands is used");
}

#[test]
fn requests_to_reconcile_unknown_tables_are_ignored() {
    // A newer version may reconcile tables that this version does not have. Only known tables get a response.
    let reconcile_table = |table: u8| {
        let mut bench = pair();
        let mut header = forge::header("test", NodeId(2), NodeId(1));
        header.incarnation = bench.node(2).incarnation();
        header.boot = bench.node(2).boot();

        // A `Compare` message for the whole table: its `credit` field, then one key range with 16 hashes.
        let mut body = vec![32, 138, 0, table, 0, 0, 1, 0];
        body.extend([0; 5]);
        body.extend([1; 128]);
        // The other three anti-entropy messages: an empty `Items`, a `Want` for id 1, and a `Delta`.
        body.extend([33, 5, 0, table, 0, 0, 1, 0]);
        body.extend([34, 13, 0, table, 0, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0]);
        body.extend([35, 1, 0, table]);

        let before = *bench.node(1).stats();
        bench.sent.clear();
        bench.datagram(1, virtual_addr(2), &forge::raw(&header, &body));
        let stats = bench.node(1).stats();
        assert_eq!(bench.sent.is_empty(), stats.reconciled_sent == before.reconciled_sent);
        (stats.ignored_unknown - before.ignored_unknown, stats.reconciled_sent - before.reconciled_sent)
    };

    assert_eq!(reconcile_table(7), (4, 0));
    assert_eq!(reconcile_table(9), (4, 0));
    let (ignored, sent) = reconcile_table(0);
    assert!(ignored == 0 && sent > 0, "the table of members is answered: {ignored} ignored, {sent} sent");
}

// Rule B3: tombstones carry their age.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn replayed_join_does_not_revive_forgotten_member() -> Checked {
    // The replay must fail both from the member's original address and from a different address (rule B10).
    let mut config = lan();
    config.membership.forget_after = secs(60);
    let mut lan = Lan::new(300, &config)?;
    let capture = Capture::default();
    lan.sim.check(capture.clone());
    lan.sim.spawn_many(4)?;
    lan.until_converged(secs(5))?;

    let joins: Vec<Vec<u8>> =
        capture.datagrams().into_iter().filter(|sent| sent.from == Index(3)).map(|sent| sent.bytes).collect();
    capture.clear();

    lan.sim.crash(Index(3))?;
    lan.sim.run_for(secs(180))?;
    assert!(lan.node(0).member(NodeId(4)).is_none(), "forgotten");

    let addr = lan.sim.cluster().addr(Index(3));
    for from in [addr, "10.9.9.9:7569".parse().expect("an address")] {
        for bytes in &joins {
            lan.sim.at(Index(0), |node, now, io| io.drive(node, Event::Datagram { from, bytes }, now))?;
            lan.sim.run_for(secs(1))?;
        }
    }

    let changes = lan.notices.changes();
    assert!(!changes.iter().any(|change| change.of == NodeId(4)
        && change.change == MemberChange::Up
        && change.at > Time::from_secs(100)));
    lan.finish()
}

#[test]
fn unknown_sender_causes_no_amplification() {
    // An unvalidated address gets at most one response, which is no larger than the request (rule F6).
    let mut bench = pair();
    let unknown = "[fdb7:7569::ffff]:1".parse().expect("an address");
    let bytes = record(66, at(1, 0), 66);
    let messages = [
        Message::from(Ping { seq: 1, roots: [9; 3], kv: None }),
        PingReq { seq: 2, target: NodeId(2), calls: false, relayed: false }.into(),
        Alive(Record::read(&bytes).expect("the record is valid")).into(),
        Nack { seq: 3 }.into(),
    ];

    for message in messages {
        let header = forge::header("test", NodeId(66), NodeId(1));
        let request = forge::datagram(&header, &[message]);
        let (_, responses) = bench.handle(1, Event::Datagram { from: unknown, bytes: &request });
        let responses: Vec<_> = responses.iter().filter(|(_, to, _)| *to == unknown).collect();
        assert!(responses.len() <= 1, "{message}: {} answers", responses.len());
        let longest = responses.iter().map(|(_, _, bytes)| bytes.len()).max().unwrap_or(0);
        assert!(longest <= request.len(), "{message}: {longest} bytes for {}", request.len());
    }
}

#[test]
fn joiner_is_added_only_after_address_validation() {
    // Rule B10: the first Join, whose source may be forged, changes nothing.
    let mut bench = BareCluster::of(2, &lan());
    bench.join(1, 1);
    let bytes = record(66, at(1, 0), 66);
    let join = bruit_core::wire::Join {
        cookie: 0,
        cluster: "test",
        record: Record::read(&bytes).expect("the record is valid"),
    };
    let header = forge::header("test", NodeId(66), NodeId::NOBODY);
    let request = forge::datagram(&header, &[join.into()]);

    let (_, responses) = bench.handle(1, Event::Datagram { from: virtual_addr(66), bytes: &request });
    assert_eq!(responses.len(), 1, "an echo");
    assert!(responses[0].2.len() <= request.len());
    assert_eq!(bench.node(1).member_count(), 1);
}

#[test]
fn corrupt_datagrams_are_dropped() {
    let mut bench = pair();
    let mut random = Random::new(1, 1, 1);
    let roots = bench.node(1).roots();
    let good: Vec<Vec<u8>> = bench.sent.iter().map(|(_, _, bytes)| bytes.clone()).collect();

    for round in 0..20_000_usize {
        let mut bytes = good[round % good.len()].clone();
        match round % 4 {
            0 => bytes.truncate(random.position(bytes.len())),
            1 => {
                for byte in &mut bytes {
                    *byte = random.next_u64().to_le_bytes()[0];
                }
            }
            _ => {
                let position = random.position(bytes.len());
                bytes[position] ^= 1 << random.below(8);
            }
        }

        let (_, sent) = bench.handle(1, Event::Datagram { from: virtual_addr(99), bytes: &bytes });
        assert!(sent.iter().all(|(_, to, _)| *to != virtual_addr(99)), "no answer to a damaged datagram");
    }

    assert_eq!(bench.node(1).roots(), roots);
    let stats = bench.node(1).stats();
    assert!(stats.dropped_checksum > 0 && stats.dropped_truncated > 0 && stats.dropped_version > 0);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn random_message_bodies_preserve_invariants() {
    // Any peer can wrap arbitrary bytes in a valid envelope.
    let mut bench = pair();
    let mut random = Random::new(2, 2, 2);
    for _ in 0..20_000 {
        let len = random.position(300);
        let mut body: Vec<u8> = (0..len).map(|_| random.next_u64().to_le_bytes()[0]).collect();
        if let [tag, low, high, ..] = body.as_mut_slice() {
            *tag %= 40;
            let rest = u16::try_from(len - 3).expect("the length fits");
            if random.chance(700_000) {
                [*low, *high] = rest.to_le_bytes();
            }
        }

        let mut header = forge::header("test", NodeId(2), NodeId(1));
        header.incarnation = bench.node(2).incarnation();
        header.boot = bench.node(2).boot();
        let bytes = forge::raw(&header, &body);
        bench.handle(1, Event::Datagram { from: virtual_addr(2), bytes: &bytes });
    }

    assert!(bench.node(1).members().count() <= 20_000);
    let _ = BRUIT_PORT;
}

// Rule B11: tombstones are bounded under churn.
#[test]
fn member_table_stops_growing_at_limit() {
    let mut config = lan();
    config.membership.members_max = 50;
    let mut bench = BareCluster::of(2, &config);
    bench.join(1, 1);
    bench.join(2, 1);

    for id in 100..300 {
        let bytes = record(id, at(1, 0), id);
        inject(&mut bench, &[Alive(Record::read(&bytes).expect("the record is valid")).into()]);
    }

    assert_eq!(bench.node(1).member_count(), 50);
    assert_eq!(bench.node(1).stats().ignored_table_full, 152);
}

/// A forged record claims the maximum fencing token, which no later leader could exceed (rule A3).
#[test]
fn forged_maximum_token_is_ignored() {
    for mode in [ElectionMode::Bully, ElectionMode::Lease] {
        let mut config = lan();
        config.election.mode = mode;
        let mut bench = BareCluster::of(2, &config);
        bench.join(1, 1);
        bench.join(2, 1);

        let candidacy = Candidacy { priority: 0, stands: true, leads: u64::MAX };
        let record = RecordFields { candidacy, ..forge::record(3, at(5, 0)) }.encode();
        inject(&mut bench, &[Alive(Record::read(&record).expect("the record is valid")).into()]);
        bench.run_for(secs(60));

        for id in 1..=2 {
            let token = bench.node(id).election().token(bench.now);
            assert!(token.is_none_or(|token| token < u64::MAX), "{token:?}");
        }
    }
}
