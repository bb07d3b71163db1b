//! The sizes of headers, messages and fields in bytes, and the proofs that they fit the least mtu (rule G6).
#![allow(dead_code, reason = "Rust 1.88 does not count a use in a constant assertion")]

use crate::base::limits::{
    CLUSTER_BYTES_MAX, EXTENSION_BYTES_MAX, FRAGMENT_BYTES, META_BYTES_MAX, MTU_MIN, NAME_BYTES_MAX,
    QUERY_BYTES_MAX, TAGS_BYTES_MAX, ZONE_BYTES_MAX,
};

/// The number of tables whose roots ride on each ping and ack: members, the store's frontiers, and the
/// broadcast's marks.
pub(crate) const TABLES: usize = 3;
/// The number of parts that a range of a reconciliation is divided into.
pub(crate) const WAYS: usize = 16;

/// The header: version, cipher, reserved, key id, cluster tag, sender, incarnation, boot, receiver, sequence.
pub(crate) const HEADER_BYTES: usize = 1 + 1 + 2 + 4 + 8 + 8 + 12 + 8 + 8 + 8;
/// The checksum at the end of an unsealed datagram.
pub(crate) const CRC_BYTES: usize = 4;
/// The bytes behind the header and at the end of a sealed datagram: the boot number of the receiver, and the tag.
const SEAL_BYTES: usize = 8 + 16;
/// The most bytes around the messages of a datagram. A seal takes 24 of the 32 bytes beside the header.
pub const ENVELOPE_BYTES_MAX: usize = HEADER_BYTES + 16 + 16;
const _: () = assert!(HEADER_BYTES + SEAL_BYTES <= ENVELOPE_BYTES_MAX);
/// The tag and the length before the body of each message.
pub(crate) const MESSAGE_BYTES: usize = 1 + 2;
/// The room for messages in a datagram of the least mtu.
const ROOM_MIN: usize = MTU_MIN as usize - ENVELOPE_BYTES_MAX;

/// The longest address: family, port, an IPv6 address.
const ADDR_BYTES_MAX: usize = 1 + 2 + 16;
/// An incarnation: epoch, counter.
const INCARNATION_BYTES: usize = 8 + 4;

/// A ping, or an ack with roots: tag, length, seq, roots.
pub(crate) const PROBE_BYTES: usize = MESSAGE_BYTES + SHORT_ACK_BYTES + 8 * TABLES;

/// The bytes of a [`LeaseAsk`](super::LeaseAsk), with its length and kind.
pub(crate) const LEASE_ASK_BYTES: usize = MESSAGE_BYTES + 1 + 6 * 8;
/// The body of an ack without roots: seq.
pub(crate) const SHORT_ACK_BYTES: usize = 4;
/// The body of a verdict: id, incarnation, code, age, author.
pub(super) const VERDICT_BYTES: usize = 8 + INCARNATION_BYTES + 1 + 4 + 8;
/// The body of an Accused: incarnation, code, boot.
pub(crate) const ACCUSED_BYTES: usize = INCARNATION_BYTES + 1 + 8;
// A node tells an unvalidated sender that it is accused in an answer no longer than the sender's ping (rules A4 and F6).
const _: () = assert!(MESSAGE_BYTES + SHORT_ACK_BYTES + MESSAGE_BYTES + ACCUSED_BYTES <= PROBE_BYTES);

/// A rank: seniority, draws, boot.
const RANK_BYTES: usize = 8 + 2 + 8;
/// The fields of a record that have a fixed width: id, incarnation, rank, shared digest, roster version, priority,
/// protocol range, flags.
pub(crate) const RECORD_FIXED_BYTES: usize = 8 + INCARNATION_BYTES + RANK_BYTES + 8 + 4 + 4 + 2 + 1;
/// Of these, the ones from the shared digest on, which most members have alike.
pub(super) const PROFILE_FIXED_BYTES: usize = 8 + 4 + 4 + 2 + 1;
/// The shortest address: family, port, an IPv4 address.
const ADDR_BYTES_MIN: usize = 1 + 2 + 4;
/// The shortest record: no name, zone, metadata, tags and keys.
const RECORD_BYTES_MIN: usize = RECORD_FIXED_BYTES + ADDR_BYTES_MIN + 1 + 1 + 2 + 1 + 1;
/// The shortest Join: tag, length, cookie, a cluster id of one byte.
const JOIN_BYTES_MIN: usize = MESSAGE_BYTES + 8 + 1 + 1 + RECORD_BYTES_MIN;
/// The longest JoinEcho: cookie, seen address, code, and the holder: incarnation, boot, seniority, address.
const JOIN_ECHO_BYTES_MAX: usize =
    MESSAGE_BYTES + 8 + ADDR_BYTES_MAX + 1 + INCARNATION_BYTES + 8 + 8 + ADDR_BYTES_MAX;
// The answer to an unknown joiner is no longer than its question (rule F6).
const _: () = assert!(JOIN_ECHO_BYTES_MAX <= JOIN_BYTES_MIN);

/// The extensions of a record with their tags and lengths: the token of a leader, the roster that the member holds, the ids of the
/// keys that it reads.
pub(super) const LEADS_BYTES: usize = 2 + 8;
pub(super) const HELD_BYTES: usize = 2 + 8 + 4 + 4;
const KEY_IDS_BYTES: usize = 2 + 4 * KEY_IDS_MAX;
/// The most ids that are read of a record.
pub(super) const KEY_IDS_MAX: usize = 5;
/// What other uses may take: 8 more bytes beside the roster.
const RESERVED_BYTES: usize = 8;
/// These stay free.
const SPARE_BYTES: usize = 32;
// Every member drops a record with longer extensions.
const _: () =
    assert!(LEADS_BYTES + HELD_BYTES + KEY_IDS_BYTES + RESERVED_BYTES + SPARE_BYTES <= EXTENSION_BYTES_MAX);

/// The most key ids of a record.
pub(super) const KEYS_MAX: usize = 4;
/// The longest record.
pub(crate) const RECORD_BYTES_MAX: usize = RECORD_FIXED_BYTES
    + ADDR_BYTES_MAX
    + (1 + NAME_BYTES_MAX)
    + (1 + ZONE_BYTES_MAX)
    + (2 + META_BYTES_MAX)
    + (1 + TAGS_BYTES_MAX)
    + (1 + 4 * KEYS_MAX)
    + EXTENSION_BYTES_MAX;
/// A Join without its record: tag, length, cookie, cluster id.
const JOIN_BYTES_MAX: usize = MESSAGE_BYTES + 8 + 1 + CLUSTER_BYTES_MAX;
const _: () = assert!(JOIN_BYTES_MAX + RECORD_BYTES_MAX <= ROOM_MIN);
/// A leave with the record of the member: an Alive, a Verdict, and a Ping with the root of the cluster's keys.
const LEAVE_BYTES_MAX: usize =
    MESSAGE_BYTES + RECORD_BYTES_MAX + MESSAGE_BYTES + VERDICT_BYTES + PROBE_BYTES + 8;
const _: () = assert!(LEAVE_BYTES_MAX <= ROOM_MIN);

/// A range of a reconciliation: prefix, depth.
pub(super) const RANGE_BYTES: usize = 4 + 1;
/// A Compare, an Items or a Want without its list: tag, length, table, credit.
pub(crate) const RECONCILE_BYTES: usize = MESSAGE_BYTES + 1 + 4;
/// One range of a Compare: the range, the fingerprints of its parts.
pub(crate) const COMPARE_RANGE_BYTES: usize = RANGE_BYTES + 8 * WAYS;
/// One item of an Items: id, fingerprint.
pub(crate) const ITEM_BYTES: usize = 8 + 8;

/// A broadcast's content with an empty topic and payload: flags, and the lengths of both.
pub(super) const CONTENT_BYTES_MIN: usize = 1 + 1 + 4;
/// One run of message ids: origin, epoch, first, last.
pub(crate) const RUN_BYTES: usize = 8 + 8 + 8 + 8;
/// A Request without its runs: tag, length, age, flags, fragments.
pub(crate) const REQUEST_BYTES: usize = MESSAGE_BYTES + 4 + 1 + 16;
/// One frontier of a map: owner, epoch, version, fingerprint.
pub(crate) const FRONTIER_BYTES: usize = 4 * 8;
/// One position of a Pull: owner, epoch, floor, version.
pub(crate) const PULL_BYTES: usize = 4 * 8;
/// The most gaps of one state; one with more says so.
pub(crate) const STATE_GAPS_MAX: usize = 16;
/// The longest state: origin, epoch, before, low, top, idle, count, from, gaps.
const STATE_BYTES_MAX: usize = 6 * 8 + 4 + 1 + 16 * STATE_GAPS_MAX;
const _: () = assert!(MESSAGE_BYTES + 5 + STATE_BYTES_MAX <= ROOM_MIN);
/// The longest Publish without the bytes of its content: tag, length, id, hops, code, number, arc, place and count of a fragment.
pub(crate) const PUBLISH_BYTES: usize = MESSAGE_BYTES + 24 + 1 + 1 + 4 + 16 + 1 + 1;
const _: () = assert!(PUBLISH_BYTES + FRAGMENT_BYTES <= ROOM_MIN);
/// The longest response to a query: tag, length, epoch, seq, code, bytes.
const RESPONSE_BYTES_MAX: usize = MESSAGE_BYTES + 8 + 8 + 1 + QUERY_BYTES_MAX;
const _: () = assert!(RESPONSE_BYTES_MAX <= ROOM_MIN);

/// The larger envelope of a forwarded message: tag, length, sender, boot.
pub(crate) const FORWARDED_BYTES: usize = MESSAGE_BYTES + 8 + 8;
/// Room that is kept in a lease renewal for a summary of the held locks.
const LEASE_SUMMARY_BYTES: usize = 1_033;
/// The longest part of a roster: tag, length, version, length of the roster, offset, bytes.
const ROSTER_PART_BYTES_MAX: usize = MESSAGE_BYTES + 3 * 4 + FRAGMENT_BYTES;
const _: () = assert!(FORWARDED_BYTES + LEASE_ASK_BYTES + LEASE_SUMMARY_BYTES <= ROOM_MIN);
const _: () = assert!(FORWARDED_BYTES + RESPONSE_BYTES_MAX <= ROOM_MIN);
/// The longest direct query: tag, length, epoch, seq, boot, timeout, count, and name and payload with their lengths.
const DIRECT_QUERY_BYTES_MAX: usize = MESSAGE_BYTES + 3 * 8 + 4 + 1 + 1 + 2 + QUERY_BYTES_MAX;
const _: () = assert!(FORWARDED_BYTES + DIRECT_QUERY_BYTES_MAX <= ROOM_MIN);
const _: () = assert!(FORWARDED_BYTES + ROSTER_PART_BYTES_MAX <= ROOM_MIN);
