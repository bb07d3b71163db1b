//! The changes that interrupt a steady period: late ticks, failing disks, and changes of membership, voters
//! or keys.

use core::time::Duration;
use std::collections::BTreeSet;

use bruit_core::{Command, MemberChange, Notice, Time};

use super::nodes::Nodes;
use crate::base::Index;
use crate::kernel::Happening;

/// A tick that is overdue by more than this counts as a fault of its process.
const LATENESS_MAX: Duration = Duration::from_millis(50);

/// Tracks events that may stall the cluster, such as disk faults, late ticks and roster changes. `World`
/// itself tracks crashes, pauses and partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    pub(super) latest: Time,
    pub(super) failing_disks: BTreeSet<Index>,
}

impl Changes {
    pub(super) fn observe(&mut self, at: Time, event: &Happening<'_>, nodes: &dyn Nodes) {
        match *event {
            Happening::DiskChanged { node, fails: true } => _ = self.failing_disks.insert(node),
            Happening::DiskChanged { node, fails: false } => _ = self.failing_disks.remove(&node),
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
                    | Command::ChangeRoster(_),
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
