//! Since when nobody can have run a schedule that this member holds or waits for.
//!
//! A schedule without a record may be new, or its record may have been deleted or lost. Its holder may make
//! up for a due time only if no other process can have started that run.

use std::time::Duration;

use bruit_core::locks::LockState;
use bruit_core::quorum::QuorumState;
use bruit_core::registers::RegisterState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Node, Notice, Time};

use super::Driver;

#[derive(Debug, Default)]
pub(super) struct Standbys {
    /// The requested locks whose records this member has not read.
    ///
    /// Each has the time of its request, or of the end of another member's turn. That is `None` during the
    /// turn.
    requests: SortedMap<String, Option<Time>>,
    /// The latest change of the quorum state or the roster, or the latest sign of a recovery.
    disturbed_at: Time,
}

impl Standbys {
    pub(super) fn on_requested(&mut self, name: &str, node: &Node) {
        let requested: Vec<&str> = node.locks().own().map(|(name, _)| name).collect();
        if self.requests.len() > 2 * requested.len() {
            self.requests.retain(|name, _| requested.contains(&name.as_str()));
        }

        self.requests.insert(name.to_owned(), Some(node.now()));
    }

    /// Ends the watch on a schedule, because this member may run it from now on.
    pub(super) fn on_record(&mut self, name: &str) {
        self.requests.remove(name);
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other notices say nothing about other holders")]
    pub(super) fn on_notice(&mut self, notice: &Notice<'_>, now: Time) {
        match notice {
            Notice::QuorumState { .. }
            | Notice::Roster { .. }
            | Notice::RegistersReplaced { .. }
            | Notice::RegisterState(RegisterState::NeedsRecovery(_)) => self.disturbed_at = now,
            Notice::Lock { name, state } => {
                let Some(since) = self.requests.get_mut(&**name) else { return };
                *since = match state {
                    LockState::Held { .. } => since.or(Some(now)),
                    LockState::Waiting { holder: None } => *since,
                    _ => None,
                };
            }
            _ => {}
        }
    }
}

impl Driver {
    /// Returns each lock of a schedule whose record this member has not read, with the time for which this
    /// member has held it, or has seen that nobody did.
    pub(crate) fn uncontested_standbys(&self) -> impl Iterator<Item = (&str, Duration)> {
        let is_up = self.node.quorum().quorum_state() == QuorumState::Up;
        self.standbys.requests.iter().filter_map(move |(name, since)| {
            let since = since.filter(|_| is_up)?.max(self.standbys.disturbed_at);
            Some((name.as_str(), self.clock.now().since(since)))
        })
    }
}
