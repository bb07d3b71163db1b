//! Voters that all members name alike. The first of them that runs makes the first roster, as the drivers do it.

use core::time::Duration;

use bruit_core::quorum::FirstRoster;
use bruit_core::{Command, Node, NodeId, Time};

/// The pause between two looks at who is there.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// For so many probe intervals the same member must be the one to make the roster.
const SETTLES: u32 = 3;

/// The list, and since when this member is to make the roster.
#[derive(Debug, Default)]
pub(super) struct Voters {
    ids: Vec<NodeId>,
    pub(super) look_at: Option<Time>,
    own_since: Option<Time>,
}

impl Voters {
    /// So many members from `n1` on.
    pub(super) fn first(count: u32) -> Self {
        let ids = (1..=count.into()).map(NodeId).collect();
        Self { ids, look_at: (count > 0).then_some(Time::ZERO + LOOK_EVERY), own_since: None }
    }

    /// The command that makes the first roster, if it is time for that. Once there is one, nobody looks any more.
    pub(super) fn look(&mut self, node: &Node, now: Time) -> Option<Command> {
        self.look_at.filter(|at| *at <= now)?;
        let first = node.quorum().first_roster_of(&self.ids);
        self.look_at = (first != FirstRoster::Exists).then_some(now + LOOK_EVERY);
        let FirstRoster::Own(change) = first else {
            self.own_since = None;
            return None;
        };
        let waited = now.since(*self.own_since.get_or_insert(now));
        (waited >= node.config().membership.probe_interval * SETTLES).then_some(Command::ChangeRoster(change))
    }
}
