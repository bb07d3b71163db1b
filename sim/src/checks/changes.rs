//! The changes that interrupt a steady period: late ticks, failing disks, and changes of membership, voters
//! or keys.

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::limits::LOCK_TOKENS;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, MemberChange, Notice, Time};

use super::nodes::Nodes;
use crate::base::Index;
use crate::kernel::Happening;

/// A tick that is overdue by more than this counts as a fault of its process.
pub(super) const LATENESS_MAX: Duration = Duration::from_millis(50);

/// Tracks events that may stall the cluster, such as disk faults, late ticks and roster changes. `World`
/// itself tracks crashes, pauses and partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    pub(super) latest: Time,
    pub(super) failing_disks: SortedSet<Index>,
    lease_tokens: SortedMap<Index, u64>,
    /// The highest token that was submitted as a fence for each lock.
    pub(super) fences: SortedMap<u64, u64>,
}

impl Changes {
    pub(super) fn observe(&mut self, at: Time, event: &Happening<'_>, nodes: &dyn Nodes) {
        match *event {
            Happening::DiskChanged { node, fails: true } => _ = self.failing_disks.insert(node),
            Happening::DiskChanged { node, fails: false } => _ = self.failing_disks.remove(&node),
            Happening::Command {
                command: Command::Register(request) | Command::RegisterWithin { request, .. },
                ..
            } => {
                if let Some(fence) = request.fence {
                    let highest = self.fences.entry(fence.lock).or_default();
                    *highest = fence.token.max(*highest);
                }
                return;
            }
            // A leader whose tokens are all below a fence steps down on purpose, to get higher ones (rule I9).
            Happening::Notice { node, notice: Notice::Leadership(leadership) } => {
                let ended = match leadership {
                    Leadership::Leading { token } => self.lease_tokens.insert(node, *token),
                    _ => self.lease_tokens.remove(&node),
                };
                if ended.is_none_or(|token| {
                    self.fences.values().all(|fence| *fence < token.saturating_add(LOCK_TOKENS))
                }) {
                    return;
                }
            }
            Happening::Ticked { node } if is_late(node, nodes) => {}
            Happening::Notice { notice: Notice::Member { change, .. }, .. }
                if *change != MemberChange::Updated => {}
            Happening::Forged { .. }
            | Happening::DiskDelayed { .. }
            | Happening::Command {
                command:
                    Command::SetKeyring(_)
                    | Command::SetPriority(_)
                    | Command::Resign
                    | Command::Stand
                    | Command::GiveUpVote
                    | Command::LeavePermanently { .. }
                    | Command::ChangeRoster(_)
                    | Command::ChangeRosterChecked(_)
                    | Command::Administer(_),
                ..
            }
            | Happening::Notice {
                notice:
                    Notice::Roster { .. }
                    | Notice::NoSharedKey { .. }
                    | Notice::UnknownKey { .. }
                    | Notice::Unsealed { .. },
                ..
            } => {}
            _ => return,
        }

        self.latest = at;
    }
}

/// Returns whether a timer of a process is overdue.
pub(super) fn is_late(index: Index, nodes: &dyn Nodes) -> bool {
    nodes.next_wake(index).is_some_and(|wake| wake + LATENESS_MAX < nodes.local_now(index))
}
