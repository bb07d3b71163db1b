//! Whether the kinds of fault in a plan had an effect (check CS9).

use super::{Kind, Plan};
use crate::kernel::{Applied, Op};
use crate::network::Partition;

impl Plan {
    /// Returns the kinds of fault in the plan that had no effect (check CS9).
    #[must_use]
    pub fn idle_kinds(&self, applied: &Applied) -> Vec<Kind> {
        self.kinds.iter().copied().filter(|kind| !had_effect(*kind, applied)).collect()
    }
}

fn had_effect(kind: Kind, applied: &Applied) -> bool {
    let count = match kind {
        Kind::Loss | Kind::Bursts | Kind::RareLoss => applied.lost,
        Kind::Duplicates => applied.duplicated,
        Kind::Reordering => applied.reordered,
        Kind::Damage => applied.damaged,
        Kind::Crashes => applied.crashes,
        Kind::Amnesia | Kind::RepeatedAmnesia => {
            applied.restarts_without_memory + applied.restarts_with_stale_disk
        }
        Kind::Pauses | Kind::ShortPause => applied.pauses,
        Kind::Clocks => applied.clock_changes,
        Kind::LateTicks | Kind::LongLateTicks => applied.late_ticks,
        Kind::Moves => applied.moves,
        Kind::Twins | Kind::SeveralTwins | Kind::Newcomers => applied.clones,
        Kind::Leaves => applied.leaves,
        Kind::Rejoins => applied.rejoins,
        Kind::LateJoins => applied.late_starts,
        Kind::Peers => applied.peers_added,
        Kind::Removals => applied.peers_removed,
        Kind::Metadata => applied.meta_changes,
        Kind::Admission => applied.admissions_asked,
        Kind::Takeovers => applied.addresses_taken,
        Kind::Replacements => applied.replacements,
        Kind::Copies => applied.copies,
        Kind::Snapshots => applied.snapshots,
        Kind::ClockSteps => applied.wall_clock_changes,
        Kind::DiskFailures => applied.refused_writes,
        Kind::EarlyFaults => applied.crashes + applied.pauses,
        Kind::NarrowLinks => applied.over_mtu,
        Kind::FullInboxes => applied.inbox_full,
        Kind::Elections => applied.leaders_hit,
        Kind::ForeignDisks => applied.restarts_with_foreign_disk,
        Kind::OldDisks => applied.restarts_with_saved_disk,
        Kind::FirstRosters => applied.first_rosters.saturating_sub(1),
        Kind::ForcedRosters => applied.forced_rosters,
        Kind::FullStops => applied.restarts_with_disk,
        Kind::Rebuilds => applied.restarts_without_memory,
        Kind::Faces => applied.addresses_added,
        Kind::Slips => applied.slips,
        Kind::Translators => applied.translators,
        Kind::Services => applied.services,
        Kind::Thieves => applied.forged,
        Kind::Blackouts | Kind::LastWrites => applied.crashes,
        Kind::LateNames => applied.peers_added,
        Kind::Renewals => applied.leaves,
        Kind::Locks => applied.locks,
        // Every datagram has a delay.
        Kind::Delays => 1,
        Kind::Split
        | Kind::Isolation
        | Kind::OneWay
        | Kind::Bridge
        | Kind::Flapping
        | Kind::Gray
        | Kind::ManySplits => partition_hits(kind, applied),
    };
    count > 0
}

/// Counts the datagrams that were affected by partitions of one kind.
fn partition_hits(kind: Kind, applied: &Applied) -> u64 {
    let has_kind =
        |id| applied.cut_ops.iter().any(|(cut, op)| *cut == id && partition_kind(op) == Some(kind));
    applied.cuts.iter().filter(|(id, _)| has_kind(*id)).map(|(_, hits)| hits).sum()
}

const fn partition_kind(op: &Op) -> Option<Kind> {
    let Op::Partition { cut, flap, gray, .. } = op else { return None };
    Some(match cut {
        _ if flap.is_some() => Kind::Flapping,
        _ if gray.is_some() => Kind::Gray,
        Partition::Split { groups } if groups.len() > 1 => Kind::ManySplits,
        Partition::Split { .. } | Partition::Zone { .. } => Kind::Split,
        Partition::Isolate { .. } => Kind::Isolation,
        Partition::OneWay { .. } | Partition::Egress { .. } | Partition::Ingress { .. } => Kind::OneWay,
        Partition::Pair { .. } | Partition::Bridge { .. } => Kind::Bridge,
    })
}
