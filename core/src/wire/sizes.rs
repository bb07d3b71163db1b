//! The sizes of headers, messages and fields in bytes, with compile-time checks that messages fit the minimum
//! MTU (rule G6).
use crate::base::limits::{
    CLUSTER_BYTES_MAX, EXTENSION_BYTES_MAX, FRAGMENT_BYTES, META_BYTES_MAX, MTU_MIN, NAME_BYTES_MAX,
    QUERY_BYTES_MAX, TAGS_BYTES_MAX, ZONE_BYTES_MAX,
};

/// The number of tables whose root hashes are in each ping and ack. The tables hold the members, the versions
/// of the member maps, and each member's highest broadcast sequence number.
pub(crate) const TABLES: usize = 3;
/// The number of sub-ranges into which reconciliation divides a range.
pub(crate) const SUB_RANGES: usize = 16;

/// The header: version, cipher, reserved, key id, cluster tag, sender, incarnation, boot, receiver, sequence.
pub(crate) const HEADER_BYTES: usize = 1 + 1 + 2 + 4 + 8 + 8 + 12 + 8 + 8 + 8;
/// The checksum at the end of an unencrypted datagram.
pub(crate) const CRC_BYTES: usize = 4;
/// The overhead of encryption: the receiver's boot number and the authentication tag.
const ENCRYPTION_BYTES: usize = 8 + 16;
/// The maximum overhead of a datagram: the header and 32 further bytes, of which encryption uses 24.
pub const ENVELOPE_BYTES_MAX: usize = HEADER_BYTES + 16 + 16;
const _: () = assert!(HEADER_BYTES + ENCRYPTION_BYTES <= ENVELOPE_BYTES_MAX);
/// The tag and the length before the body of each message.
pub(crate) const MESSAGE_BYTES: usize = 1 + 2;
/// The space for messages in a datagram at the minimum MTU.
const MESSAGE_SPACE_MIN: usize = MTU_MIN as usize - ENVELOPE_BYTES_MAX;
/// The most message bytes in a datagram that every path is assumed to carry: a fragment and a marker.
pub(crate) const SHORT_DATAGRAM_BYTES: usize = FRAGMENT_BYTES + 2 * PUBLISH_BYTES;
/// The UDP payload that fits the minimum MTU of IPv6.
const IPV6_PAYLOAD_MIN: usize = 1_232;
const _: () = assert!(SHORT_DATAGRAM_BYTES + ENVELOPE_BYTES_MAX <= IPV6_PAYLOAD_MIN);

/// The longest address: family, port, an IPv6 address.
const ADDR_BYTES_MAX: usize = 1 + 2 + 16;
/// An incarnation: epoch, counter.
const INCARNATION_BYTES: usize = 8 + 4;

/// The size of a ping, or of an ack with root hashes: tag, length, sequence number, root hashes.
pub(crate) const PROBE_BYTES: usize = MESSAGE_BYTES + SHORT_ACK_BYTES + 8 * TABLES;

/// The bytes of a [`LeaseAsk`](super::LeaseAsk), with its length and kind.
pub(crate) const LEASE_ASK_BYTES: usize = MESSAGE_BYTES + 1 + 6 * 8;
/// The body size of an ack without root hashes, which contains only the sequence number.
pub(crate) const SHORT_ACK_BYTES: usize = 4;
/// The body size of a `Verdict` message: id, incarnation, member state, age, author.
pub(super) const VERDICT_BYTES: usize = 8 + INCARNATION_BYTES + 1 + 4 + 8;
/// The body size of an `Accused` message: incarnation, member state, boot number.
pub(crate) const ACCUSED_BYTES: usize = INCARNATION_BYTES + 1 + 8;
// To prevent amplification, the response to a ping from an unvalidated address must be no larger than the
// ping. That response is an ack plus an `Accused` message (rules A4 and F6).
const _: () = assert!(MESSAGE_BYTES + SHORT_ACK_BYTES + MESSAGE_BYTES + ACCUSED_BYTES <= PROBE_BYTES);

/// The size of a `Rank`, which resolves id conflicts: seniority, reseed count, boot number.
const RANK_BYTES: usize = 8 + 2 + 8;
/// The fields of a record that have a fixed width: id, incarnation, rank, shared digest, roster version,
/// priority, protocol range, flags.
pub(crate) const RECORD_FIXED_BYTES: usize = 8 + INCARNATION_BYTES + RANK_BYTES + 8 + 4 + 4 + 2 + 1;
/// The fixed-width fields of a profile: shared digest, roster version, priority, protocol range, flags.
pub(super) const PROFILE_FIXED_BYTES: usize = 8 + 4 + 4 + 2 + 1;
/// The shortest address: family, port, an IPv4 address.
const ADDR_BYTES_MIN: usize = 1 + 2 + 4;
/// The shortest record, which has no name, zone, metadata, tags or key ids.
const RECORD_BYTES_MIN: usize = RECORD_FIXED_BYTES + ADDR_BYTES_MIN + 1 + 1 + 2 + 1 + 1;
/// The shortest Join: tag, length, cookie, a one-byte cluster name, the shortest record.
const JOIN_BYTES_MIN: usize = MESSAGE_BYTES + 8 + 1 + 1 + RECORD_BYTES_MIN;
/// The maximum size of a join response (`JoinEcho`). It contains a cookie, the joiner's observed address and
/// a status code. It also describes the process that holds the id: incarnation, boot, seniority, address.
const JOIN_ECHO_BYTES_MAX: usize =
    MESSAGE_BYTES + 8 + ADDR_BYTES_MAX + 1 + INCARNATION_BYTES + 8 + 8 + ADDR_BYTES_MAX;
// The response to an unknown joiner must be no larger than its request (rule F6).
const _: () = assert!(JOIN_ECHO_BYTES_MAX <= JOIN_BYTES_MIN);

/// The leader extension of a record: tag, length, fencing token.
pub(super) const LEADER_EXTENSION_BYTES: usize = 2 + 8;
/// The roster extension of a record: tag, length, generation, version, a reserved field.
pub(super) const ROSTER_EXTENSION_BYTES: usize = 2 + 8 + 4 + 4;
/// The longest key id extension of a record: tag, length, key ids.
const KEY_IDS_BYTES: usize = 2 + 4 * KEY_IDS_MAX;
/// The maximum number of key ids that are decoded from the extension.
pub(super) const KEY_IDS_MAX: usize = 5;
/// The longest founders extension of a record: tag, length, four bytes of each boot number.
const FOUNDERS_EXTENSION_BYTES: usize = 2 + FOUNDER_BYTES * FOUNDERS_MAX;
/// Boot numbers are random, so their lowest bytes identify a founder's process.
pub(super) const FOUNDER_BYTES: usize = 4;
pub(super) const FOUNDERS_MAX: usize = 9;
/// The predecessor extension of a record: tag, length, the boot number of a process that has exited.
const PREDECESSOR_EXTENSION_BYTES: usize = 2 + 8;
/// The lease extension of a record: tag, length, milliseconds.
const GRANT_EXTENSION_BYTES: usize = 2 + 4;
/// The extension of a member with a restored map: tag, length, timestamp.
const RESTORED_STAMP_EXTENSION_BYTES: usize = 2 + 8;
/// The longest capability extension of a record: tag, length, bits.
pub(super) const CAPABILITIES_EXTENSION_BYTES: usize = 2 + CAPABILITY_BYTES_MAX;
pub(super) const CAPABILITY_BYTES_MAX: usize = 4;
/// The extension space that is still free.
const FREE_EXTENSION_BYTES: usize = 8;
// Members drop a record whose extensions exceed `EXTENSION_BYTES_MAX`.
const _: () = assert!(
    LEADER_EXTENSION_BYTES
        + ROSTER_EXTENSION_BYTES
        + KEY_IDS_BYTES
        + FOUNDERS_EXTENSION_BYTES
        + PREDECESSOR_EXTENSION_BYTES
        + GRANT_EXTENSION_BYTES
        + RESTORED_STAMP_EXTENSION_BYTES
        + CAPABILITIES_EXTENSION_BYTES
        + FREE_EXTENSION_BYTES
        == EXTENSION_BYTES_MAX
);

/// The maximum number of entries in the unused list of key ids that precedes a record's extensions.
pub(super) const RESERVED_KEY_IDS_MAX: usize = 4;
/// The longest record.
pub(crate) const RECORD_BYTES_MAX: usize = RECORD_FIXED_BYTES
    + ADDR_BYTES_MAX
    + (1 + NAME_BYTES_MAX)
    + (1 + ZONE_BYTES_MAX)
    + (2 + META_BYTES_MAX)
    + (1 + TAGS_BYTES_MAX)
    + (1 + 4 * RESERVED_KEY_IDS_MAX)
    + EXTENSION_BYTES_MAX;
/// The longest Join without its record: tag, length, cookie, cluster name.
const JOIN_BYTES_MAX: usize = MESSAGE_BYTES + 8 + 1 + CLUSTER_BYTES_MAX;
const _: () = assert!(JOIN_BYTES_MAX + RECORD_BYTES_MAX <= MESSAGE_SPACE_MIN);
/// The longest leave announcement: an Alive, a Verdict, and a Ping with the KV root hash.
const LEAVE_BYTES_MAX: usize =
    MESSAGE_BYTES + RECORD_BYTES_MAX + MESSAGE_BYTES + VERDICT_BYTES + PROBE_BYTES + 8;
const _: () = assert!(LEAVE_BYTES_MAX <= MESSAGE_SPACE_MIN);

/// A key range: prefix, depth.
pub(super) const RANGE_BYTES: usize = 4 + 1;
/// The size of the fields that start each `Compare`, `Items` and `Want` message: tag, length, table, credit.
pub(crate) const RECONCILE_BYTES: usize = MESSAGE_BYTES + 1 + 4;
/// One range of a Compare: the key range and the fingerprints of its sub-ranges.
pub(crate) const COMPARE_RANGE_BYTES: usize = RANGE_BYTES + 8 * SUB_RANGES;
/// One entry of an Items message: id, fingerprint.
pub(crate) const ITEM_BYTES: usize = 8 + 8;

/// A broadcast's content with an empty topic and payload: flags, and the lengths of both.
pub(super) const CONTENT_BYTES_MIN: usize = 1 + 1 + 4;
/// The size of one range of message ids: origin, epoch, first and last sequence number.
pub(crate) const RUN_BYTES: usize = 8 + 8 + 8 + 8;
/// The size of a `Request` message without its ranges of message ids: tag, length, age, flags, fragments.
pub(crate) const REQUEST_BYTES: usize = MESSAGE_BYTES + 4 + 1 + 16;
/// One map version: owner, epoch, version, fingerprint.
pub(crate) const MAP_VERSION_BYTES: usize = 4 * 8;
/// The size of one entry of a Pull message: owner, epoch, floor, version.
pub(crate) const PULL_BYTES: usize = 4 * 8;
/// The maximum number of ranges of missing broadcasts that a `State` lists. A flag indicates further ranges.
pub(crate) const STATE_GAPS_MAX: usize = 16;
/// The maximum size of an encoded broadcast `State`. Its fields are `origin`, `epoch`, `before`, `low`,
/// `top`, `idle`, the gap count, `from` and the gaps.
const STATE_BYTES_MAX: usize = 6 * 8 + 4 + 1 + 16 * STATE_GAPS_MAX;
const _: () = assert!(MESSAGE_BYTES + 5 + STATE_BYTES_MAX <= MESSAGE_SPACE_MIN);
/// The maximum overhead of a `Publish` message: tag, length, id, hops, code, relay tag, ring arc, fragment
/// index and fragment count.
pub(crate) const PUBLISH_BYTES: usize = MESSAGE_BYTES + 24 + 1 + 1 + 4 + 16 + 1 + 1;
const _: () = assert!(PUBLISH_BYTES + FRAGMENT_BYTES <= MESSAGE_SPACE_MIN);
/// The longest response to a query: tag, length, epoch, seq, code, bytes.
const RESPONSE_BYTES_MAX: usize = MESSAGE_BYTES + 8 + 8 + 1 + QUERY_BYTES_MAX;
const _: () = assert!(RESPONSE_BYTES_MAX <= MESSAGE_SPACE_MIN);

/// The maximum overhead of forwarding a message through another member: tag, length, sender, boot number.
pub(crate) const FORWARDED_BYTES: usize = MESSAGE_BYTES + 8 + 8;
/// The space that a lease renewal reserves for the summary of the held locks.
const LEASE_SUMMARY_BYTES: usize = 1_037;
/// The longest part of a roster: tag, length, version, length of the roster, offset, bytes.
const ROSTER_PART_BYTES_MAX: usize = MESSAGE_BYTES + 3 * 4 + FRAGMENT_BYTES;
const _: () = assert!(FORWARDED_BYTES + LEASE_ASK_BYTES + LEASE_SUMMARY_BYTES <= MESSAGE_SPACE_MIN);
const _: () = assert!(FORWARDED_BYTES + RESPONSE_BYTES_MAX <= MESSAGE_SPACE_MIN);
/// The longest direct query: tag, length, epoch, seq, boot, timeout, count, and name and payload with their
/// lengths.
const DIRECT_QUERY_BYTES_MAX: usize = MESSAGE_BYTES + 3 * 8 + 4 + 1 + 1 + 2 + QUERY_BYTES_MAX;
const _: () = assert!(FORWARDED_BYTES + DIRECT_QUERY_BYTES_MAX <= MESSAGE_SPACE_MIN);
const _: () = assert!(FORWARDED_BYTES + ROSTER_PART_BYTES_MAX <= MESSAGE_SPACE_MIN);

/// The space for register messages in a forwarded batch, after its tag, length and origin. A test in the
/// `registers` module checks that the largest messages fit.
pub(crate) const REGISTER_BATCH_BYTES: usize = MESSAGE_SPACE_MIN - FORWARDED_BYTES - MESSAGE_BYTES - 8;

/// A channel frame without its lists: tag, length, two boot numbers, two piece numbers, marker, two counts.
pub(crate) const CHANNEL_FRAME_BYTES: usize = MESSAGE_BYTES + 4 * 8 + 4 + 1 + 1;
/// The fields before the bytes of a piece: offset, index, count, time left, length.
pub(super) const PIECE_HEADER_BYTES: usize = 2 + 1 + 1 + 4 + 2;
const _: () =
    assert!(FORWARDED_BYTES + CHANNEL_FRAME_BYTES + PIECE_HEADER_BYTES + FRAGMENT_BYTES <= MESSAGE_SPACE_MIN);
