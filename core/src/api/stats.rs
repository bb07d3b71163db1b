//! A node's counters of traffic, dropped input and protocol decisions.

use serde::{Deserialize, Serialize};

use crate::api::error::{DecodeError, Misbehavior};

macro_rules! stats {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// Monotonic counters since the node was created. Dropped input is counted separately for each
        /// reason.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[non_exhaustive]
        pub struct Stats { $($(#[doc = $doc])+ pub $name: u64,)+ }

        impl Stats {
            /// Returns the name, value and description of each counter, in a fixed order.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64, &'static str)> {
                [$((stringify!($name), self.$name, concat!($($doc),+).trim_ascii()),)+].into_iter()
            }
        }
    };
}

stats! {
    /// Datagrams received.
    datagrams_received,
    /// Bytes received in datagrams.
    bytes_received,
    /// Datagrams passed to the driver for sending.
    datagrams_sent,
    /// Bytes passed to the driver for sending.
    bytes_sent,
    /// Datagrams or messages dropped because they are truncated.
    dropped_truncated,
    /// Datagrams dropped because their wire format version is unsupported.
    dropped_version,
    /// Datagrams dropped because they belong to a different cluster.
    dropped_other_cluster,
    /// Datagrams dropped because the checksum does not match.
    dropped_checksum,
    /// Encrypted datagrams dropped because this member has no keys or does not support the cipher.
    dropped_sealed,
    /// Datagrams dropped because they are encrypted with a key that is not in the key file.
    dropped_unknown_key,
    /// Encrypted datagrams dropped because authentication failed: they are forged or corrupt.
    dropped_forged,
    /// Encrypted datagrams that were replayed or addressed to an earlier process of this member. Only the
    /// requests in them are handled.
    repeated,
    /// Unencrypted datagrams dropped because the key file does not contain `unsealed`.
    dropped_unsealed,
    /// Datagrams or messages dropped because a field has an invalid value.
    dropped_invalid,
    /// Datagrams dropped because they were addressed to a different member.
    dropped_wrong_receiver,
    /// Datagrams dropped because this member sent them itself.
    dropped_own,
    /// Datagrams dropped because this member is not running.
    dropped_stopped,
    /// Messages ignored because the sender is not a member.
    ignored_unknown_sender,
    /// Messages ignored because they come from an earlier epoch of the sender.
    ignored_stale,
    /// Messages ignored because this release does not know their kind or table.
    ignored_unknown,
    /// New or returning members ignored because `membership.members_max` members are live.
    ignored_table_full,
    /// Indirect probe requests ignored because too many are in flight.
    ignored_relays_full,
    /// Protocol violations: incarnations out of range.
    misbehavior_incarnation,
    /// Protocol violations: rosters that do not match their version, or whose version is too far ahead.
    misbehavior_roster,
    /// Protocol violations: conflicting records for the same member, incarnation and boot.
    misbehavior_two_contents,
    /// Protocol violations: broadcasts larger than `broadcast.payload_bytes_max`.
    misbehavior_oversized,
    /// Protocol violations: writes to the store with a timestamp out of range.
    misbehavior_stamp,
    /// Broadcasts submitted by the local application.
    broadcasts_submitted,
    /// Broadcasts received, including duplicates.
    broadcasts_received,
    /// Duplicate broadcasts received.
    broadcasts_duplicate,
    /// Broadcasts delivered to the application, including its own.
    broadcasts_delivered,
    /// Broadcasts declared lost because no reachable member could supply them.
    broadcasts_lost,
    /// Missing broadcasts requested from other members.
    broadcasts_requested,
    /// Broadcasts sent in response to repair requests.
    broadcasts_served,
    /// Repair requests ignored because their round had ended or its budget was used up.
    requests_ignored,
    /// Broadcast transmissions left to repair because the send queue was full.
    broadcasts_unqueued,
    /// Fragments and incomplete messages left to repair because they expired or their buffer was full.
    incomplete_dropped,
    /// Member maps requested from other members, in whole or in part.
    maps_pulled,
    /// Member maps sent on request, in whole or in part.
    maps_served,
    /// Conflicting copies of one version of a member map, which means that two processes wrote to it.
    maps_divided,
    /// Batches of KV entries sent to members that were missing them.
    kv_served,
    /// KV entries dropped because the KV store would exceed four times `store.quota_bytes`.
    kv_refused,
    /// Queries ignored because they arrived after their deadline.
    queries_late,
    /// Queries ignored because too many are awaiting a response, from one member or in total.
    queries_refused,
    /// Lock requests ignored by this member as leader because it has too many holders and waiters.
    locks_refused,
    /// Register requests refused by this member as leader because they could not finish in time.
    register_requests_refused,
    /// Rounds of register writes that this member as leader has enlarged beyond 16 KiB.
    register_rounds_enlarged,
    /// Responses ignored because the query had ended.
    responses_late,
    /// Duplicate responses ignored.
    responses_repeated,
    /// Responses ignored because the query is unknown or was not sent to that member.
    responses_unasked,
    /// Probes started.
    probes,
    /// Probes that received neither a direct nor an indirect ack in time.
    probes_failed,
    /// Suspicions raised locally or received from other members.
    suspicions,
    /// Members that this member declared Down.
    downs_declared,
    /// Down declarations postponed because this member received no traffic and may be isolated.
    verdicts_postponed,
    /// Wake-ups so late that the failure detector's deadlines were extended.
    late_wakes,
    /// Suspicions and Down reports about this member that it refuted.
    refutations,
    /// Anti-entropy reconciliations started.
    reconciliations,
    /// Member records and states sent in reconciliations.
    reconciled_sent,
    /// Members added or updated by reconciliations.
    reconciled_changes,
    /// Down and Left members forgotten early to make room (`membership.tombstones_max`).
    tombstones_evicted,
}

impl Stats {
    pub(crate) const fn count_undecodable(&mut self, error: DecodeError) {
        let counter = match error {
            DecodeError::Truncated => &mut self.dropped_truncated,
            DecodeError::Version(_) => &mut self.dropped_version,
            DecodeError::OtherCluster => &mut self.dropped_other_cluster,
            DecodeError::Checksum => &mut self.dropped_checksum,
            DecodeError::Sealed => &mut self.dropped_sealed,
            DecodeError::UnknownKey(_) => &mut self.dropped_unknown_key,
            DecodeError::Forged => &mut self.dropped_forged,
            DecodeError::Repeated => &mut self.repeated,
            DecodeError::Unsealed => &mut self.dropped_unsealed,
            DecodeError::Invalid(_) => &mut self.dropped_invalid,
        };
        *counter += 1;
    }

    pub(crate) const fn count_misbehavior(&mut self, misbehavior: Misbehavior) {
        let counter = match misbehavior {
            Misbehavior::Incarnation => &mut self.misbehavior_incarnation,
            Misbehavior::Oversized => &mut self.misbehavior_oversized,
            Misbehavior::Stamp => &mut self.misbehavior_stamp,
            Misbehavior::Roster => &mut self.misbehavior_roster,
            Misbehavior::TwoContents => &mut self.misbehavior_two_contents,
        };
        *counter += 1;
    }
}
