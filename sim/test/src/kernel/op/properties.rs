//! The properties of operations that plans and the shrinker use, such as nesting and timing.

use core::time::Duration;

use super::Op;
use crate::network::Lost;

impl Op {
    /// Returns this operation, followed by all operations that are nested in it.
    #[doc(hidden)]
    pub fn flatten(&self) -> Vec<&Self> {
        let mut all = vec![self];
        if let Self::Every { ops, .. } = self {
            all.extend(ops.iter().flat_map(Self::flatten));
        } else if let Self::AwaitLeader { then, .. } = self {
            all.extend(then.flatten());
        }
        all
    }

    /// Whether the operation configures the whole run, and must therefore be scheduled at time zero.
    pub(crate) const fn applies_to_whole_run(&self) -> bool {
        matches!(
            self,
            Self::Set { .. }
                | Self::SetFor { .. }
                | Self::TinyLimits
                | Self::HealQuorumFirst
                | Self::NewCluster
                | Self::Reboots
                | Self::WithoutCoordination { .. }
                | Self::MembershipOnly
        )
    }

    /// Returns how long the operation lasts, if it is a fault that targets the leader.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations target the leader")]
    #[doc(hidden)]
    pub fn leader_fault_duration(&self) -> Option<Duration> {
        match *self {
            Self::Leader { lasts, .. } | Self::HandOver { lasts, .. } => Some(lasts),
            Self::PauseLeader { lasts, isolated, .. } => Some(lasts.max(isolated.unwrap_or_default())),
            Self::CrashLoop { node: None, count, down, up } => {
                Some(down.saturating_add(up).saturating_mul(count))
            }
            _ => None,
        }
    }

    /// Returns the datagrams of an [`Op::Lose`], or `None` for any other operation.
    pub(crate) fn lost(&self) -> Option<&[Lost]> {
        if let Self::Lose { datagrams } = self { Some(datagrams) } else { None }
    }

    /// Returns whether the operation affects how processes start. At time zero, such an operation is applied
    /// before the first spawn.
    pub(crate) const fn affects_startup(&self) -> bool {
        matches!(
            self,
            Self::Interface { .. }
                | Self::Nat { .. }
                | Self::Service { .. }
                | Self::Learn { .. }
                | Self::KeyFile { .. }
                | Self::NameVoters { .. }
                | Self::SetLease { .. }
                | Self::NewCluster
                | Self::Lose { .. }
        )
    }

    /// Returns the number of processes that the operation starts.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations start processes")]
    pub const fn births(&self) -> u32 {
        match self {
            Self::Spawn { count, .. } => *count,
            Self::Clone { .. } | Self::Copy { .. } | Self::Replace { .. } | Self::Arrive { .. } => 1,
            _ => 0,
        }
    }
}
