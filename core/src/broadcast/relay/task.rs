//! The state of one forward task.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Key;
use super::stall::Outcome;
use crate::base::time::Time;
use crate::broadcast::log::cache::Handle;
use crate::wire::{AckCount, Payload, Progress};

/// A member is slow if it takes this many times as long as the others.
const STRAGGLER_FACTOR: u32 = 8;

/// The obligation to bring one message to an arc.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Task {
    /// The member that delegated it, or `None` for a message of this node.
    pub(super) giver: Option<Key>,
    pub(super) id: Payload,
    pub(super) handle: Handle,
    /// The number of children that have not ended, and of those among them that have not been late.
    pub(super) open: u32,
    pub(super) prompt: u32,
    /// The number of children that it has had.
    pub(super) parts: u32,
    /// The longest time that a child has taken for its first acknowledgement.
    pub(super) others_took: Duration,
    /// Whether the message must be durable here before the task can end.
    pub(super) awaits_disk: bool,
    pub(super) ended: bool,
    /// Whether the giver has asked for its end, on which a report may wait. Store payloads have none.
    pub(super) asked: bool,
    /// Whether it goes to chosen members, and not to all.
    pub(super) is_addressed: bool,
    /// Whether it is the first phase of an own message, which ends here when all that remains is late.
    pub(super) holds: bool,
    /// The bytes that the message takes of the window until then, and when it entered the window.
    pub(super) counted: Option<(usize, Time)>,
    /// Where it stands among all bytes that have gone through the window; 0 if it has not.
    pub(super) offset: u64,
    pub(super) tally: AckCount,
}

impl Task {
    pub(super) fn new(giver: Option<Key>, id: Payload, handle: Handle) -> Self {
        let tally = AckCount::default();
        Self {
            giver,
            id,
            handle,
            open: 0,
            prompt: 0,
            parts: 0,
            others_took: Duration::ZERO,
            awaits_disk: false,
            ended: false,
            asked: false,
            is_addressed: false,
            holds: false,
            counted: None,
            offset: 0,
            tally,
        }
    }

    /// What the end of a task of this node says about the replication of the store.
    pub(super) const fn outcome(&self) -> Option<Outcome> {
        match (self.id.is_broadcast(), !self.is_addressed, self.tally.count) {
            (false, true, 0) => Some(Outcome::WriteFailed),
            (false, false, 0) => Some(Outcome::RepairFailed),
            (false, false, _) => Some(Outcome::Repaired),
            (false, true, _) | (true, ..) => None,
        }
    }

    /// Whether a child that has `waited` is so far behind the others that later messages need not wait for it
    /// (rule C13). If the local link is the bottleneck, every path waits and one of them is always last.
    pub(super) fn is_outlier(&self, waited: Duration) -> bool {
        let is_among_last = self.prompt < self.parts && self.prompt <= (self.parts / 3).max(1);
        is_among_last && waited >= self.others_took * STRAGGLER_FACTOR
    }

    pub(super) fn progress(&self) -> Progress {
        match *self {
            Self { ended: true, ref tally, .. } => Progress::Done(tally.clone()),
            Self { awaits_disk: true, .. } => Progress::Waits,
            _ => Progress::Held,
        }
    }
}
