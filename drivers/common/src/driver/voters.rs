//! The voters that all machines name alike: who stands first in the list gives them to the cluster as its first roster.

use std::time::Duration;

use bruit_core::quorum::FirstRoster;
use bruit_core::{Command, Event, Outbox, Time};

use super::Driver;

/// The pause between two looks at who is there.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// For so many probe intervals the same member must be the one to make the roster.
const SETTLES: u32 = 3;

/// The list, and since when this member is to make the roster.
#[derive(Debug, Default)]
pub(super) struct NamedVoters {
    names: Vec<String>,
    look_at: Option<Time>,
    own_since: Option<Time>,
}

impl Driver {
    /// Sets the initial voters. All members must use the same list. Has no effect if a roster exists.
    pub fn name_voters(&mut self, names: Vec<String>) {
        self.voters = NamedVoters { names, look_at: Some(self.clock().now()), own_since: None };
    }

    /// The time of the next look.
    pub(super) fn voters_due(&self) -> Option<Time> {
        self.voters.look_at
    }

    /// Looks whether this member is to make the roster, and does so. Once there is one, nobody looks any more.
    pub(super) fn look_at_voters(&mut self, out: &mut Outbox) {
        let now = self.clock().now();
        if self.voters.look_at.is_none_or(|at| at > now) {
            return;
        }
        self.voters.look_at = Some(now + LOOK_EVERY);
        match self.node().quorum().first_roster(&self.voters.names) {
            FirstRoster::Exists => self.voters.look_at = None,
            FirstRoster::Own(change) => {
                let since = *self.voters.own_since.get_or_insert(now);
                if now.since(since) >= self.node().config().membership.probe_interval * SETTLES {
                    // If it is refused, it is tried again.
                    drop(self.step(Event::Command(Command::ChangeRoster(change)), out));
                }
            }
            FirstRoster::Waits(_) | FirstRoster::Other(_) | _ => self.voters.own_since = None,
        }
    }
}
