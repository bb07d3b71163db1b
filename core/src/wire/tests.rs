//! Golden bytes and round-trip properties of the codecs.

use proptest::prelude::*;
use smallvec::SmallVec;

use super::sizes::RECORD_BYTES_MAX;
use super::*;
use crate::base::id::{Incarnation, MemberState, MessageId, NodeId, Rank};
use crate::base::key_id::KeyId;
use alloc::borrow::ToOwned;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use std::fs;
use std::path::Path;

use crate::base::sorted::SortedSet;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn encoded(message: &Message<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    message.encode(&mut out);
    out
}

fn fields() -> RecordFields<'static> {
    RecordFields {
        id: NodeId(0x0102),
        incarnation: Incarnation { epoch: 0x0304, counter: 5 },
        rank: Rank { seniority: 0x0304, draws: 2, boot: 0x0607 },
        shared: 0x0809,
        roster: 0,
        candidacy: Candidacy { priority: 10, stands: true, leads: 0 },
        gives_up_vote: false,
        protocol: (1, 1),
        addr: "10.0.0.1:7000".parse().expect("the address is valid"),
        name: "web-1",
        zone: "eu",
        meta: b"m",
        tags: b"\x01k\x01v",
    }
}

fn header() -> Header {
    Header {
        cluster: cluster_tag("golden"),
        sender: NodeId(1),
        incarnation: Incarnation { epoch: 2, counter: 3 },
        boot: 4,
        receiver: NodeId(5),
        sequence: 6,
    }
}

const RECORD: &str = "0201000000000000 0403000000000000 05000000 0403000000000000 0200 0706000000000000 0908000000000000 00000000 0a000000 \
    01 01 05 04 581b 0a000001 05 7765622d31 02 6575 0100 6d 04 016b0176 00 06 03 2008ae";

#[test]
fn record_matches_golden_bytes() {
    assert_eq!(hex(&fields().encode()), RECORD.replace(' ', ""));
}

#[test]
fn envelope_matches_golden_bytes() {
    let ping = Message::from(Ping { seq: 7, roots: [8, 9, 10], kv: None });
    let bytes = compose(&header(), &encoded(&ping));

    let mut written = Vec::new();
    let prefix = HeaderPrefix::new(cluster_tag("golden"), NodeId(1), Incarnation { epoch: 2, counter: 3 }, 4);
    prefix.begin(NodeId(5), 6, &mut written);
    ping.encode(&mut written);
    written.put(&[0; CRC_BYTES]);
    finish(&mut written, prefix.checksum());
    assert_eq!(written, bytes, "a cached prefix must produce the same bytes");

    let golden = "01 00 0000 00000000 c75e33153e749d83 0100000000000000 0200000000000000 03000000 0400000000000000 \
        0500000000000000 0600000000000000 01 1c00 07000000 0800000000000000 0900000000000000 0a00000000000000 9a344e4c";
    assert_eq!(hex(&bytes), golden.replace(' ', ""));

    let opened = open(&bytes, cluster_tag("golden")).expect("the encoding is valid");
    assert_eq!(opened.header, header());
    assert_eq!(opened.messages.collect::<Vec<_>>(), [Ok(ping)]);
    insta::assert_snapshot!(describe(&bytes).expect("the encoding is valid"), @"n1@2.0+3 -> n5 #6: ping 7");
}

/// The message kinds whose golden bytes have been checked.
#[derive(Default)]
struct GoldenChecker(SortedSet<Kind>);

impl GoldenChecker {
    /// Checks a message's encoding, trace text and round trip, and records its kind.
    #[track_caller]
    fn check<'a>(&mut self, message: impl Into<Message<'a>>, printed: &str, golden: &str) {
        let message = message.into();
        let bytes = encoded(&message);
        assert_eq!(hex(&bytes), golden.replace(' ', ""), "{message}");
        assert_eq!(message.to_string(), printed);
        assert_eq!(Message::decode(bytes[0], &bytes[3..]), Ok(message), "decoding inverts encoding");
        assert_eq!(message.kind().tag(), Some(bytes[0]));
        self.0.insert(message.kind());
    }
}

#[test]
fn every_message_kind_matches_golden_bytes() {
    let mut golden = GoldenChecker::default();
    check_membership(&mut golden);
    check_reconciliation(&mut golden);
    check_broadcast(&mut golden);
    check_queries(&mut golden);
    check_maps_and_rosters(&mut golden);
    check_leases_locks_and_forwarding(&mut golden);

    let missing: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| !golden.0.contains(kind)).collect();
    assert_eq!(missing, [Kind::Unknown]);
}

#[rustfmt::skip]
fn check_membership(golden: &mut GoldenChecker) {
    let incarnation = Incarnation { epoch: 1, counter: 2 };
    let addr = "[fd00::1]:9".parse().expect("the address is valid");
    const ADDR: &str = "06 0900 fd000000000000000000000000000001";
    let record = fields().encode();
    let record = Record::read(&record).expect("the encoding is valid");
    let verdict =
        Verdict { id: NodeId(3), incarnation, state: MemberState::Left, removed: true, age: 4, author: NodeId(5) };

    golden.check(Ping { seq: 1, roots: [2, 3, 4], kv: None }, "ping 1", "01 1c00 01000000 0200000000000000 0300000000000000 0400000000000000");
    golden.check(Ping { seq: 1, roots: [2, 3, 4], kv: Some(6) }, "ping 1", "01 2400 01000000 0200000000000000 0300000000000000 0400000000000000 0600000000000000");
    golden.check(Ack { seq: 1, roots: None, kv: None }, "ack 1", "02 0400 01000000");
    golden.check(Ack { seq: 1, roots: Some([2, 3, 4]), kv: None }, "ack 1", "02 1c00 01000000 0200000000000000 0300000000000000 0400000000000000");
    golden.check(Ack { seq: 1, roots: Some([2, 3, 4]), kv: Some(6) }, "ack 1", "02 2400 01000000 0200000000000000 0300000000000000 0400000000000000 0600000000000000");
    golden.check(PingReq { seq: 1, target: NodeId(2), calls: false, relayed: false }, "ping-req 1 for n2", "03 0c00 01000000 0200000000000000");
    golden.check(Nack { seq: 1 }, "nack 1", "04 0400 01000000");
    golden.check(RelayedAck { seq: 1, author: NodeId(2), incarnation, via: NodeId::NOBODY }, "relayed-ack 1 of n2@1.0+2", "05 1800 01000000 0200000000000000 0100000000000000 02000000");

    golden.check(Alive(record), "alive n258@772.0+5", &format!("06 5700 {RECORD}"));
    golden.check(verdict, "left n3@1.0+2 by n5 (removed)", "07 2100 0300000000000000 0100000000000000 02000000 83 04000000 0500000000000000");
    golden.check(Accused { incarnation, state: MemberState::Down, removed: false, boot: 6 }, "accused down@1.0+2", "08 1500 0100000000000000 02000000 02 0600000000000000");

    golden.check(Join { cookie: 1, cluster: "c", record }, "join n258@772.0+5", &format!("09 6100 0100000000000000 01 63 {RECORD}"));
    let echo = |name| JoinEcho { cookie: 1, seen: addr, name };
    golden.check(echo(NameState::Unknown), "join-echo to [fd00::1]:9: unknown", &format!("0a 1c00 0100000000000000 {ADDR} 40"));
    golden.check(echo(NameState::NotJoined), "join-echo to [fd00::1]:9: not joined", &format!("0a 1c00 0100000000000000 {ADDR} 41"));
    let held = NameState::Held(Holder { state: MemberState::Down, incarnation, boot: 6, seniority: 7, addr });
    golden.check(echo(held), "join-echo to [fd00::1]:9: down at 1.0+2", &format!("0a 4b00 0100000000000000 {ADDR} 02 0100000000000000 02000000 0600000000000000 0700000000000000 {ADDR}"));
    golden.check(JoinAnswer { seen: addr, shared: 1, members: 2 }, "join-answer (2 members)", &format!("0b 1f00 {ADDR} 0100000000000000 02000000"));
    golden.check(JoinRefusal { members_max: 8 }, "join-refusal (8 members)", "0f 0400 08000000");

    let id = NodeId(3);
    let nonce = 4;
    let rank = Rank { seniority: 5, draws: 6, boot: 7 };
    golden.check(Ask { id, nonce, rank }, "ask n3 by boot 7", "0c 2200 0300000000000000 0400000000000000 0500000000000000 0600 0700000000000000");
    let replaces = KeyIds::new([KeyId(0x81aa_03ff)]);
    golden.check(NewKey { secret: &[7; 32], age: 8, replaces }, "new-key for 81aa03ff", &format!("0e 2900 {} 08000000 01 ff03aa81", "07".repeat(32)));
    golden.check(Claim { id, nonce, rank }, "claim n3 by boot 7", "0d 2200 0300000000000000 0400000000000000 0500000000000000 0600 0700000000000000");
}

#[rustfmt::skip]
fn check_reconciliation(golden: &mut GoldenChecker) {
    let mut compared = Vec::new();
    let mut listed = Vec::new();
    put_compare_range(&mut compared, KeyRange::new(0xa000_0000, 1).expect("valid"), &[1; 16]);
    put_items_range(&mut listed, KeyRange::ROOT, &[(NodeId(1), 2), (NodeId(3), 4)]);

    let parts = "0100000000000000".repeat(16);
    golden.check(Compare::of(0, 1, &compared), "compare 1 ranges", &format!("20 8a00 00 01000000 000000a0 01 {parts}"));
    golden.check(Items::of(0, 1, &listed), "items 2", "21 2b00 00 01000000 00000000 00 02 0100000000000000 0200000000000000 0300000000000000 0400000000000000");
    golden.check(Want::of(0, 1, &[1; 16]), "want 2", "22 1500 00 01000000 0101010101010101 0101010101010101");
    golden.check(Delta { table: 2 }, "delta 2", "23 0100 02");
}

#[rustfmt::skip]
fn check_broadcast(golden: &mut GoldenChecker) {
    let id = MessageId { origin: NodeId(1), epoch: 2, seq: 3 };
    const ID: &str = "0100000000000000 0200000000000000 0300000000000000";
    let item = encode_item("t", b"hi");
    let whole = Content::Whole(Item::read(&item).expect("the encoding is valid"));
    let fragment = Content::Piece(Fragment { index: 1, count: 2, bytes: b"end" });
    let arc = RingArc { first: 5, last: 6 };
    let publish = |task, content| Publish { id, hops: 1, errand: task, content };

    golden.check(publish(ForwardTask::Keep { age: 4 }, whole), "publish n1:2:3 hop 1", &format!("40 2700 {ID} 01 04 04000000 00 01 74 02000000 6869"));
    golden.check(publish(ForwardTask::Relay { tag: 4, arc }, Content::Offer), "offer n1:2:3 to relay", &format!("40 2e00 {ID} 01 01 04000000 0500000000000000 0600000000000000"));
    golden.check(publish(ForwardTask::Push { tag: 4 }, fragment), "publish n1:2:3 2/2 to push", &format!("40 2300 {ID} 01 0a 04000000 01 02 656e64"));
    golden.check(publish(ForwardTask::Collect, whole), "publish n1:2:3 hop 1 to collect", &format!("40 2300 {ID} 01 07 00 01 74 02000000 6869"));

    let ack_count = AckCount { count: 2, sum: 3, missing: Vec::from([NodeId(4)]) };
    let all = [
        Progress::Want { pieces: u128::MAX }, Progress::Want { pieces: 2 }, Progress::Held, Progress::Done(AckCount::one(9)),
        Progress::Done(ack_count), Progress::Declined, Progress::Full, Progress::Waits,
    ];
    let mut bytes = Vec::new();
    for (progress, tag) in all.iter().zip(1..) {
        put_progress(&mut bytes, tag, progress, 9);
    }
    let ack = PublishAck::of(&bytes);
    assert!(ack.iter(9).map(|(_, progress)| progress).eq(all));
    golden.check(ack, "publish-ack want want held done 1 done 2 declined full waits",
        "41 4d00 01000000 00 02000000 01 02000000000000000000000000000000 03000000 02 04000000 03 05000000 04 02000000 0300000000000000 01 0400000000000000 06000000 05 07000000 06 08000000 07");
    golden.check(AppDatagram { port: 7, bytes: b"hi" }, "app-datagram port 7, 2 bytes", "c0 0400 0700 6869");
    golden.check(Marker { number: 7 }, "marker 7", "b0 0400 07000000");
    golden.check(Receipt { latest: 7, missing: 0x102 }, "receipt 7", "b1 0700 07000000 02 0201");

    let mut bytes = Vec::new();
    let gaps = SmallVec::from([(4, 4)]);
    State { origin: id.origin, epoch: id.epoch, before: 1, low: 3, top: 5, idle: 6, from: 0, more: true, gaps }.put(&mut bytes);
    const STATE: &str = "0100000000000000 0200000000000000 0100000000000000 0300000000000000 0500000000000000 06000000 81 0400000000000000 0400000000000000";
    golden.check(States::of(Purpose::Tell, &bytes), "states n1:2:5", &format!("42 3e00 00 {STATE}"));
    golden.check(States::of(Purpose::Ask, &[]), "states (asks)", "42 0100 01");
    golden.check(States::of(Purpose::Answer(7), &bytes), "states n1:2:5 (answers)", &format!("42 4200 02 07000000 {STATE}"));

    let mut bytes = Vec::new();
    State { origin: id.origin, epoch: id.epoch, before: 1, low: 3, top: 5, idle: 6, from: 4, more: false, gaps: SmallVec::new() }.put(&mut bytes);
    golden.check(States::of(Purpose::Answer(7), &bytes), "states n1:2:5 (answers)",
        "42 3a00 02 07000000 0100000000000000 0200000000000000 0100000000000000 0300000000000000 0500000000000000 06000000 40 0400000000000000");

    let mut runs = Vec::new();
    put_run(&mut runs, Run { origin: NodeId(1), epoch: 2, first: 3, last: 5 });
    let request = Request { age: 4, history: true, is_offer: false, pieces: u128::MAX, runs: Runs::of(&runs) };
    golden.check(request, "request n1:2:3-5", &format!("43 2500 04000000 01 {ID} 0500000000000000"));
    let offer = Request { history: false, is_offer: true, ..request };
    golden.check(offer, "request a receipt for n1:2:3-5", &format!("43 2500 04000000 04 {ID} 0500000000000000"));

    let mut runs = Vec::new();
    put_run(&mut runs, Run { origin: NodeId(1), epoch: 2, first: 3, last: 3 });
    let request = Request { age: 4, history: false, is_offer: false, pieces: 5, runs: Runs::of(&runs) };
    golden.check(request, "request 2 fragments of n1:2:3", &format!("43 3500 04000000 02 05000000000000000000000000000000 {ID} 0300000000000000"));
}

#[rustfmt::skip]
fn check_queries(golden: &mut GoldenChecker) {
    const QUERY: &str = "0200000000000000 0300000000000000";
    let response = |body| Response { epoch: 2, seq: 3, says: body };
    golden.check(response(ResponseBody::Payload(b"hi")), "response 2:3 (2 bytes)", &format!("44 1300 {QUERY} 00 6869"));
    golden.check(response(ResponseBody::Nothing), "response 2:3 (nothing)", &format!("44 1100 {QUERY} 01"));
    golden.check(response(ResponseBody::Arrived), "response 2:3 (arrived)", &format!("44 1100 {QUERY} 02"));
    golden.check(response(ResponseBody::Failed("é")), "response 2:3 (failed: \"é\")", &format!("44 1300 {QUERY} 03 c3a9"));

    let direct = DirectQuery { epoch: 2, seq: 1 << 63, boot: 4, within: 5, others: 6, name: "n", payload: b"hi" };
    let bytes = "45 2300 0200000000000000 0000000000000080 0400000000000000 05000000 06 016e 0200 6869";
    golden.check(direct, "direct-query 2:9223372036854775808 \"n\" (2 bytes)", bytes);
}

#[rustfmt::skip]
fn check_maps_and_rosters(golden: &mut GoldenChecker) {
    let mut bytes = Vec::new();
    MapVersion { owner: NodeId(1), epoch: 2, version: 3, sum: 4 }.put(&mut bytes);
    golden.check(Frontiers::of(&bytes), "frontiers n1:2:3", "50 2000 0100000000000000 0200000000000000 0300000000000000 0400000000000000");

    bytes.clear();
    Position { owner: NodeId(1), epoch: 2, floor: 3, from: 4 }.put(&mut bytes);
    golden.check(Pull::of(&bytes), "pull n1:2 above 4", "51 2000 0100000000000000 0200000000000000 0300000000000000 0400000000000000");

    golden.check(RosterAsk { version: 0x1abc, offset: 5 }, "roster-ask 1abc from 5", "60 0800 bc1a0000 05000000");
    let part = RosterPart { version: 0x1abc, len: 7, offset: 5, bytes: &[8, 9] };
    golden.check(part, "roster-part 1abc 5..7 of 7", "61 0e00 bc1a0000 07000000 05000000 0809");
    let trial = TrialAsk { ticket: 1, lease: 2, drift_ppm: 3 };
    golden.check(trial, "trial-ask 1", "62 1400 0100000000000000 0200000000000000 03000000");
    golden.check(TrialVote { ticket: 1 }, "trial-vote 1", "63 0800 0100000000000000");
}

#[rustfmt::skip]
fn check_leases_locks_and_forwarding(golden: &mut GoldenChecker) {
    let ask = LeaseAsk { step: Step::Propose, ticket: 1, round: 2, boot: 3, voters: 4, heir: NodeId(5), ended: 6 };
    golden.check(ask, "lease-ask to propose round 2",
        "70 3100 02 0100000000000000 0200000000000000 0300000000000000 0400000000000000 0500000000000000 0600000000000000");
    golden.check(LeaseVote { ticket: 1, granted: true, promised: 2, wait: 0 }, "lease-vote yes",
        "71 1500 0100000000000000 01 0200000000000000 00000000");

    let mut entries = Vec::new();
    LockEntry { says: LockOp::Holds, wish: 5, number: 6, age: 0, name: "x" }.put(&mut entries);
    golden.check(Lock { lease: 1, boot: 2, sent: 3, lasts: 4, words: LockEntries::of(&entries) }, "lock answer, names: 1",
        "72 2f00 0100000000000000 0200000000000000 0300000000000000 04000000 02 0500000000000000 0600000000000000 01 78");

    entries.clear();
    LockEntry { says: LockOp::Lists, wish: 5, number: 6, age: 7, name: "x" }.put(&mut entries);
    golden.check(Lock { lease: 1, boot: 2, sent: 3, lasts: 4, words: LockEntries::of(&entries) }, "lock answer, names: 1",
        "72 3300 0100000000000000 0200000000000000 0300000000000000 04000000 03 0500000000000000 0600000000000000 07000000 01 78");

    let message = &[0x60, 8, 0, 1, 0, 0, 0, 2, 0, 0, 0];
    golden.check(Forward { to: NodeId(3), message: &[] }, "forward to n3", "80 0800 0300000000000000");
    let Some(Message::Quorum(ask)) = forwardable(message) else { panic!("a roster request may be forwarded") };
    golden.check(Forwarded { from: NodeId(3), boot: 4, message }, &std::format!("forwarded from n3: {}", Message::Quorum(ask)),
        "81 1b00 0300000000000000 0400000000000000 60 0800 01000000 02000000");
    golden.check(RegisterBatch::new(7, &[1, 3]), "registers prepare", "90 0a00 0700000000000000 01 03");
    let frame = ChannelFrame {
        sender_boot: 1, receiver_boot: 2, floor: 3, received_below: 4, marker: 5,
        echoes: &[[6, 0, 0, 0]], received: &[[64, 0, 0, 0, 0, 0, 0, 0]], pieces: &[7, 0, 0, 1, 9, 0, 0, 0, 1, 0, 0xaa],
    };
    golden.check(frame, "channel has <4 piece 10 marker 5 echo 6",
        "a0 3d00 0100000000000000 0200000000000000 0300000000000000 0400000000000000 05000000 01 01 06000000 \
         4000000000000000 0700 00 01 09000000 0100 aa");
    golden.check(Padding { len: 2 }, "padding of 2 bytes", "a1 0200 0000");
}

#[test]
fn segment_matches_golden_bytes() {
    let mut writer = SegmentWriter::new(5);
    writer.push(&Part { version: 6, stamp: 300, key: "k", value: Some(b"v"), life: None });
    writer.push(&Part { version: 8, stamp: 301, key: "l", value: Some(b"w"), life: Some(9) });
    writer.push(&Part { version: 9, stamp: 302, key: "m", value: None, life: None });
    let bytes = writer.finish(2, 9, 10);
    let expected = [2, 5, 4, 1, 1, 0xd8, 4, 1, b'k', 4, b'v', 2, 2, 1, b'l', 3, b'w', 9, 1, 2, 1, b'm', 0];
    assert_eq!(bytes, expected);
}

#[test]
fn documented_message_kinds_match_the_code() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/internals/wire-format.md");
    let page = fs::read_to_string(page).expect("the repository has a page on the format");
    let (_, section) = page.split_once("## 2. Messages").expect("the page has a section on messages");
    let (section, _) = section.split_once("## 3. ").expect("a section follows");

    let rows = section.lines().filter_map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let tag: u8 = cells.get(1)?.parse().ok()?;
        Some((tag, cells[2].to_owned(), cells[3].to_owned()))
    });
    let table = Kind::ALL.into_iter().filter_map(|kind| {
        Some((kind.tag()?, format!("{kind:?}"), format!("{:?}", kind.required_trust()).to_lowercase()))
    });

    assert_eq!(rows.collect::<Vec<_>>(), table.clone().collect::<Vec<_>>(), "left: page, right: code");
    assert!(table.is_sorted(), "the table must be sorted by tag");
}

#[test]
fn corrupt_or_foreign_datagram_is_rejected_with_the_matching_error() {
    let bytes = compose(&header(), &[]);
    let tag = cluster_tag("golden");
    let error_after = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = bytes.clone();
        change(&mut bytes);
        open(&bytes, tag).expect_err("the datagram is invalid")
    };

    assert_eq!(error_after(&|bytes| bytes.truncate(59)), DecodeError::Truncated);
    assert_eq!(error_after(&|bytes| bytes.truncate(62)), DecodeError::Checksum);
    assert_eq!(error_after(&|bytes| bytes[0] = 9), DecodeError::Version(9));
    assert_eq!(error_after(&|bytes| bytes[1] = 1), DecodeError::Sealed);
    assert_eq!(error_after(&|bytes| bytes[8] ^= 1), DecodeError::OtherCluster);
    assert_eq!(error_after(&|bytes| bytes[52] ^= 1), DecodeError::Checksum);
}

#[test]
fn decoder_skips_unknown_messages_and_trailing_fields() {
    let bytes = compose(&header(), &[200, 2, 0, 1, 1, 4, 6, 0, 7, 0, 0, 0, 99, 99]);
    let messages: Vec<_> =
        open(&bytes, cluster_tag("golden")).expect("the envelope is valid").messages.collect();
    assert_eq!(messages, [Ok(Message::Unknown { tag: 200 }), Ok(Nack { seq: 7 }.into())]);
}

#[test]
fn ping_and_ack_encode_the_kv_root_hash_identically() {
    for (summary, in_ping) in [
        (KvSummary::new(0, true), None),
        (KvSummary::new(0, false), Some(1)),
        (KvSummary::new(6, true), Some(6)),
        (KvSummary::new(6, false), Some(7)),
    ] {
        let read = KvSummary::from_ping(summary.for_ping());
        assert_eq!((summary.for_ping(), read), (in_ping, summary));
        assert_eq!(summary.for_ack(true), Some(in_ping.unwrap_or(0)));
        assert_eq!(summary.for_ack(false), None, "an ack is no longer than its ping");
    }
}

// Rule G5: records are relayed byte for byte.
#[test]
fn unknown_record_extensions_are_relayed_unchanged() {
    let mut bytes = fields().encode();
    bytes.extend_from_slice(&[77, 3, 1, 2, 3]);
    let record = Record::read(&bytes).expect("an extended record");
    assert_eq!(record.fields(), fields());

    let relayed = encoded(&Alive(record).into());
    assert_eq!(&relayed[3..], bytes);

    bytes.push(1);
    assert_eq!(Record::read(&bytes), Err(DecodeError::Truncated));
}

proptest! {
    #[test]
    fn every_decodable_message_survives_a_round_trip(tag: u8, body in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(message) = Message::decode(tag, &body) {
            if !matches!(message, Message::Unknown { .. }) {
                let bytes = encoded(&message);
                prop_assert_eq!(Message::decode(bytes[0], &bytes[3..]), Ok(message));
            }
            let _ = format!("{message}");
        }
        let _ = open(&body, 0);
    }

    #[test]
    fn records_round_trip(
        id in 1..u64::MAX, epoch: u64, counter: u32, seniority: u64, draws: u16, boot: u64, v6: bool, port: u16,
        (priority, stands, leads, gives_up_vote) in any::<(u32, bool, u64, bool)>(),
        name in "[a-zé]{0,30}", zone in "[a-z]{0,32}", meta in prop::collection::vec(any::<u8>(), 0..=512),
        tags in prop::collection::btree_map("[a-zé]{1,9}", "[a-z=]{0,9}", 0..6),
    ) {
        let ip = if v6 { "2001:db8::7".parse().expect("the address is valid") } else { [10, 1, 2, 3].into() };
        let tags = crate::base::tags::encode(&tags).expect("short tags");
        let record = RecordFields {
            id: NodeId(id),
            incarnation: Incarnation { epoch, counter },
            rank: Rank { seniority, draws, boot },
            addr: core::net::SocketAddr::new(ip, port),
            name: &name,
            zone: &zone,
            meta: &meta,
            tags: &tags,
            candidacy: Candidacy { priority, stands, leads },
            gives_up_vote,
            ..fields()
        };

        let bytes = record.encode();
        prop_assert!(bytes.len() <= RECORD_BYTES_MAX);

        let read = Record::read(&bytes).expect("the encoding is valid");
        prop_assert_eq!(read.fields(), record);
        prop_assert_eq!((read.id(), read.incarnation()), (record.id, record.incarnation));
        prop_assert_eq!((read.rank(), read.boot()), (record.rank, boot));
        prop_assert_eq!((read.candidacy(), read.gives_up_vote()), (record.candidacy, gives_up_vote));
        prop_assert_eq!((read.addr(), read.shared(), read.protocol()), (record.addr, record.shared, record.protocol));
    }
}
