//! Counts the effects of each fault kind (check CS9). A fault that had no effect was not tested.

use serde::{Deserialize, Serialize};

use super::op::Op;
use crate::network::{DropReason, Network, PartitionId};

macro_rules! counters {
    ($($field:ident)*) => {
        /// Counts how often each kind of fault had an effect in a run.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[expect(missing_docs, reason = "each field counts what its name says")]
        #[serde(default)]
        #[non_exhaustive]
        pub struct Applied {
            $(pub $field: u64,)*
            /// Each partition, with the number of datagrams that it blocked or delayed.
            pub cuts: Vec<(PartitionId, u64)>,
            /// The partitions that an [`Op::Partition`] created, each with that operation. Other faults create
            /// partitions too.
            #[serde(skip)]
            pub(crate) cut_ops: Vec<(PartitionId, Op)>,
        }

        impl Applied {
            /// Returns each counter with its name, in a fixed order. One counter, `cut_hits`, sums the
            /// datagrams that all partitions affected.
            pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
                let cuts = self.cuts.iter().map(|(_, hits)| hits).sum();
                [$((stringify!($field), self.$field),)* ("cut_hits", cuts)].into_iter()
            }
        }
    };
}

counters! {
    crashes
    restarts_with_disk
    restarts_with_stale_disk
    restarts_without_memory
    restarts_with_saved_disk
    restarts_with_foreign_disk
    first_rosters
    forced_rosters
    pauses
    moves
    clones
    copies
    snapshots
    addresses_taken
    replacements
    late_starts
    leaves
    votes_given_up
    rejoins
    peers_added
    peers_removed
    meta_changes
    admissions_asked
    admitted
    vetoed
    refused_writes
    wall_clock_changes
    clock_changes
    late_ticks
    leaders_hit
    locks
    lost
    duplicated
    reordered
    damaged
    over_mtu
    inbox_full
    held
    addresses_added
    slips
    translators
    services
    forged
    replayed
    rotations
    kv_writes
    limit_cache_bytes
    limit_pending_bytes
    limit_quota
    limit_quota_after_merge
    torn_appends
    limit_member_locks
    limit_leader_locks
    limit_lock_tokens
    limit_queries
    limit_register_round
    slow_writes
    loop_crashes
    round_trip_rises
    queue_drops
    delayed_reads
    register_results
    register_writes
    register_conflicts
    register_fenced
    register_unknown
    register_unavailable
    register_recoveries
    register_history_restarts
    register_results_unchecked
    limit_register_quota
    checked_roster_changes
    votes_kept
    quorum_stages
    quorum_stages_with_leases
    quorum_stages_with_registers
    quorum_locks
    quorum_shards
    quorum_registers
    quorum_broadcasts
    quorum_kv_writes
    quorum_left_members_out
    crashes_at_writes
}

impl Applied {
    pub(crate) fn with_network(&self, network: &Network, queue_drops: u64) -> Self {
        let counters = network.counters();
        Self {
            lost: counters.dropped(DropReason::Loss) - queue_drops,
            queue_drops,
            duplicated: counters.duplicated,
            reordered: counters.reordered,
            damaged: counters.damaged,
            over_mtu: counters.dropped(DropReason::Mtu),
            inbox_full: counters.dropped(DropReason::InboxFull),
            held: counters.held,
            cuts: network.partition_hits().collect(),
            ..self.clone()
        }
    }
}
