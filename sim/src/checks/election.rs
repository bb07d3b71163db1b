//! The checks of the election and of named locks: CE1 to CE10.

mod availability;
mod exclusion;
mod handover;
mod health;
mod leaders;
mod locks;
mod progress;
mod stop;
mod tokens;

pub(super) use availability::Availability;
pub(super) use exclusion::Exclusion;
pub(super) use handover::Handover;
pub(super) use leaders::Leaders;
pub(super) use locks::{Holders, LockLiveness, LockTokens, are_judged, has_tiny_limits, is_copy};
pub(super) use progress::LockProgress;
pub(super) use stop::TimeToStop;
pub(super) use tokens::Tokens;

use bruit_core::Life;

use super::scene::CheckContext;
use crate::base::Index;

/// The fencing token of a process that leads now, by its own clock.
pub(super) fn token(index: Index, scene: &CheckContext<'_>) -> Option<u64> {
    scene.node(index)?.election().token(scene.nodes.local_now(index))
}

/// The life of the roster that a process follows. A member that knows nothing of lives names none.
pub(super) fn life(index: Index, scene: &CheckContext<'_>) -> Life {
    scene.node(index).map_or(Life::UNKNOWN, |node| node.quorum().life())
}

#[cfg(test)]
pub(super) mod fixture {
    use core::time::Duration;

    use bruit_core::quorum::{Roster, RosterChange, Seat};
    use bruit_core::{Command, Config, ElectionMode, Event, Node, NodeId, Time};

    use crate::checks::fixture::{config, node};

    pub(in crate::checks) fn leased() -> Config {
        let mut config = config();
        config.election.mode = ElectionMode::Lease;
        config
    }

    /// A node that runs alone, with a lease that it has granted to itself, and a time after this one at which it has it.
    pub(in crate::checks) fn leader(id: u64, after: Duration) -> (Node, Duration) {
        leader_from(id, 1, Duration::ZERO, after)
    }

    /// The same for a node with this epoch that joins at `start`.
    pub(in crate::checks) fn leader_from(
        id: u64,
        epoch: u64,
        start: Duration,
        after: Duration,
    ) -> (Node, Duration) {
        let mut node = node(id, epoch, leased());
        let nodes = [(NodeId(id), Seat::voter(format!("n{id}")))].into();
        let roster = Roster { nodes, ..Roster::default() };
        let mut now = Time::ZERO + start;
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), now);
        node.handle(Event::Command(Command::ChangeRoster(RosterChange::Replace(roster))), now);
        while now < Time::ZERO + after || node.election().token(now).is_none() {
            now = node.next_wake().expect("it has something to do");
            node.handle(Event::Tick, now);
        }
        (node, now.since(Time::ZERO))
    }
}
