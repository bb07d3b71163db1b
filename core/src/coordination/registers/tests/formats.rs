//! The bytes of messages and slots, and the rules that need no cluster.

use std::string::String;
use std::vec::Vec;

use crate::api::command::Expect;
use crate::api::write::Write;
use crate::base::id::NodeId;
use crate::base::limits::{FRAGMENT_BYTES, KEY_BYTES_MAX, REPLICAS_MAX, SHORT_REGISTER_BYTES};
use crate::base::time::Time;
use crate::coordination::registers::codec::Codec;
use crate::coordination::registers::log::LogHeader;
use crate::coordination::registers::message::{
    Accept, Ack, Ballot, Blob, Change, Entry, GAPS_MAX, Gap, Message, Outcome, Process, ReplicaSet, Reply,
    SPAN_BYTES, Span, Stamp, Status, Transfer, Wait,
};
use crate::coordination::registers::replica::Replica;
use crate::coordination::registers::rounds::Rounds;
use crate::coordination::registers::table::Table;
use crate::coordination::registers::{Fence, RegisterRequest, RegisterState};
use crate::wire::REGISTER_BATCH_BYTES;

const BALLOT: Ballot = Ballot { round: 0xa1, boot: 0xa2 };
const PROCESS: Process = Process { disk: 0xd1, boot: 0xd2 };

const fn stamp(index: u64) -> Stamp {
    Stamp { era: 9, ballot: BALLOT, index }
}

/// Returns one message of each kind, with keys, values, blobs and replica sets of the given sizes. The optional
/// fields are present if `trailing` is.
fn messages(
    key_len: usize,
    value_len: usize,
    blob_len: usize,
    replicas: usize,
    trailing: Option<()>,
) -> Vec<Message> {
    let table_id = 8;
    let gaps = trailing.map(|()| vec![Gap { first: 2, last: 3 }; if replicas == 1 { 1 } else { GAPS_MAX }]);
    let key = "k".repeat(key_len);
    let value = vec![b'v'; value_len];
    let blob = || Blob::Inline(vec![7; blob_len]);
    let fence = Fence::leader(5);
    let sets = vec![(1..=replicas as u64).map(|id| (NodeId(id), PROCESS)).collect::<ReplicaSet>(); 2];
    let request =
        RegisterRequest::put(&key, value.clone()).expect(Expect::Version(stamp(1).version())).fenced(fence);
    let prefix = key.clone();
    let several =
        RegisterRequest::write([Write::delete(&key), Write::put("", &value[..value_len.saturating_sub(14)])])
            .fenced(fence);
    let accept = |changes| {
        Message::Accept(Accept {
            ticket: 3,
            head: stamp(2),
            previous: stamp(1),
            entries: vec![changes],
            table_id,
        })
    };
    let span = Span { after: Some(stamp(1)), stamp: stamp(2), count: 100_000 };
    let reply = |reply| Message::Reply { boot: 1, reply };
    let status =
        Status { process: PROCESS, promised: BALLOT, stamp: stamp(2), has_disk: true, ..Status::default() };

    vec![
        Message::Request { boot: 1, seq: 3, floor: 2, term: BALLOT, request, time_left: 8 },
        Message::Poll { boot: 1, number: 2, term: BALLOT, seqs: vec![3] },
        reply(Reply::Done { seq: 3, outcome: Outcome::Listed(blob()), wait: trailing.map(|()| Wait::None) }),
        reply(Reply::NotExecuted { seq: 3, term: BALLOT }),
        reply(Reply::Missing { seq: 3, poll: 2 }),
        reply(Reply::State { term: BALLOT, state: RegisterState::WaitingFor(vec![NodeId(2); replicas]) }),
        Message::Prepare { ballot: BALLOT, ticket: 3 },
        accept(vec![Change::EvictFence(4), Change::Fence(fence), Change::Row { key, value: Some(value) }]),
        accept(vec![Change::Origin(6), Change::Sets(sets.clone())]),
        Message::Ack(Ack { ballot: BALLOT, ticket: 3, status, sets, table_id }),
        Message::Transfer(Transfer::Open { id: 1, after: Some(stamp(1)), gaps }),
        Message::Transfer(Transfer::Opened { id: 1, blob: blob() }),
        Message::Transfer(Transfer::Opened { id: 1, blob: Blob::Remote { handle: 2, len: 3_000 } }),
        Message::Transfer(Transfer::Fetch { handle: 2, tag: 3, parts: vec![4] }),
        Message::Transfer(Transfer::Part { handle: 2, index: 4_000, bytes: vec![7; blob_len] }),
        Message::Transfer(Transfer::Echo { handle: 2, tag: 3 }),
        Message::Transfer(Transfer::Close { handle: 2 }),
        Message::Request { boot: 1, seq: 3, floor: 2, term: BALLOT, request: several, time_left: 8 },
        Message::Request {
            boot: 1,
            seq: 3,
            floor: 2,
            term: BALLOT,
            request: RegisterRequest::list_first(&prefix, 6),
            time_left: 8,
        },
        Message::OfferedRequest { boot: 1, seq: 3, floor: 2, term: BALLOT },
        reply(Reply::Done {
            seq: 3,
            outcome: Outcome::OfferedValue(blob()),
            wait: trailing.map(|()| Wait::None),
        }),
        reply(Reply::Done {
            seq: 3,
            outcome: Outcome::ConflictAt { index: 1, version: None },
            wait: trailing.map(|()| Wait::None),
        }),
        Message::Entries {
            first: 1,
            accept: Accept { ticket: 3, head: stamp(2), previous: stamp(1), entries: vec![vec![]], table_id },
        },
        Message::WatchRead {
            boot: 1,
            seq: 3,
            floor: 2,
            term: BALLOT,
            prefix: prefix.clone(),
            since: Some(stamp(1)),
            time_left: 8,
        },
        Message::AwaitChanges { prefix: prefix.clone(), since: stamp(1) },
        Message::Changed {
            prefix: prefix.clone(),
            span,
            rows: vec![7; value_len.saturating_sub(SPAN_BYTES)],
        },
        Message::Behind { prefix: prefix.clone() },
        Message::Retrying { key: prefix, pause_millis: 9 },
        reply(Reply::InTransit { seq: 3 }),
        reply(Reply::Done { seq: 3, outcome: Outcome::Deferred, wait: trailing.map(|()| Wait::None) }),
        reply(Reply::Done {
            seq: 3,
            outcome: Outcome::Changes {
                span,
                rows: Blob::Inline(vec![7; (key_len + value_len).saturating_sub(SPAN_BYTES)]),
            },
            wait: trailing.map(|()| Wait::None),
        }),
    ]
}

/// Returns a snapshot with one entry, and a log with a second entry.
fn slots() -> (Vec<u8>, Vec<u8>) {
    let row = |key: &str| Change::Row { key: key.into(), value: Some(vec![b'v']) };
    let sets = Change::Sets(vec![[(NodeId(1), PROCESS)].into()]);
    let changes = vec![Change::Origin(6), sets, Change::Fence(Fence::leader(5)), row("a")];
    let mut table = Table::default();
    table.apply(Entry { previous: Stamp::default(), stamp: stamp(1), changes });

    let header = LogHeader {
        disk_id: PROCESS.disk,
        may_be_rolled_back: false,
        promised: BALLOT,
        origin: 6,
        stamp: stamp(2),
    };
    let entry = Entry { previous: stamp(1), stamp: stamp(2), changes: vec![row("b")] };
    (table.freeze().encode(), [header.encode(), entry.encode()].concat())
}

#[test]
fn messages_and_slots_match_their_golden_bytes() {
    let (snapshot, log) = slots();
    let mut text =
        String::from("The messages, the snapshot and the log. A dot stands for seven zero bytes.\n");
    for bytes in messages(1, 1, 1, 1, None).iter().map(Message::encode).chain([snapshot, log]) {
        let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        text += &hex.join(" ").replace(&" 00".repeat(7), ".");
        text.push('\n');
    }

    insta::assert_snapshot!(text);
}

// Rules G5 and I12.
#[test]
fn trailing_fields_only_extend_their_messages() {
    for (short, current) in messages(1, 1, 1, 1, None).iter().zip(messages(1, 1, 1, 1, Some(()))) {
        let extension: &[u8] = match current {
            Message::Reply { reply: Reply::Done { .. }, .. } => &[1],
            Message::Transfer(Transfer::Open { .. }) => &[1, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0],
            Message::Request { .. }
            | Message::Accept(_)
            | Message::Ack(_)
            | Message::Poll { .. }
            | Message::Reply { .. }
            | Message::Prepare { .. }
            | Message::OfferedRequest { .. }
            | Message::Entries { .. }
            | Message::WatchRead { .. }
            | Message::AwaitChanges { .. }
            | Message::Changed { .. }
            | Message::Behind { .. }
            | Message::Retrying { .. }
            | Message::Transfer(_) => &[],
        };

        assert_eq!(current.encode(), [&short.encode(), extension].concat());
        assert_eq!(Message::decode(&short.encode()).as_ref(), Some(short));
    }
}

// Rule G6.
#[test]
fn largest_messages_fit_into_a_forwarded_datagram() {
    for message in
        messages(KEY_BYTES_MAX, SHORT_REGISTER_BYTES - KEY_BYTES_MAX, FRAGMENT_BYTES, REPLICAS_MAX, Some(()))
    {
        let bytes = message.encode();
        assert!(bytes.encode().len() <= REGISTER_BATCH_BYTES, "{message:?}");
        assert_eq!(Message::decode(&bytes).filter(Message::is_valid), Some(message));
    }
}

// Rule I1.
#[test]
fn replica_gets_a_new_disk_id_if_either_slot_is_missing() {
    let (snapshot, log) = slots();
    let restore = |snapshot: &[u8], log: &[u8]| {
        Replica::restore(snapshot, log, 99).map(|replica| (replica.process.disk, replica.table.keys()))
    };

    assert_eq!(restore(&snapshot, &log), Ok((PROCESS.disk, 2)));
    assert_eq!(restore(&snapshot, &[]), Ok((99, 1)));
    assert_eq!(restore(&[], &log), Ok((99, 0)));
}

// Rule I4.
#[test]
fn promise_is_restored_from_the_log() {
    let header = LogHeader {
        disk_id: 1,
        may_be_rolled_back: false,
        promised: BALLOT,
        origin: 0,
        stamp: Stamp::default(),
    };

    assert_eq!(Replica::restore(&[], &header.encode(), 99).map(|replica| replica.promised), Ok(BALLOT));
}

// Rule I2.
#[test]
fn process_that_started_during_a_round_must_respond_again() {
    let mut rounds = Rounds::new(BALLOT);
    rounds.add_follower(NodeId(1));
    let mut is_confirmed = |ticket, boot| {
        let status = Status { process: Process { disk: 1, boot }, ..Status::default() };
        rounds.on_ack(
            NodeId(1),
            Ack { ballot: BALLOT, ticket, status, sets: Vec::new(), table_id: 0 },
            Time::ZERO,
        );
        rounds.confirm_attendance(&[NodeId(1)])
    };

    assert!(!is_confirmed(1, 7));
    assert!(!is_confirmed(2, 8));
    assert!(is_confirmed(3, 8));
}
