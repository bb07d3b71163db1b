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
pub use leaders::is_last_tiny_token;
pub(super) use locks::{Holders, LockLiveness, LockTokens};
pub(super) use progress::LockProgress;
pub(super) use stop::TimeToStop;
pub(super) use tokens::{TokenHistory, Tokens, record_token};

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::{Roster, RosterChange};
use bruit_core::{Command, ElectionMode, Generation};

use super::Exemption;
use super::context::CheckContext;
use crate::base::Index;
use crate::kernel::{Check, Happening, Violation};

/// Runs a check only with leases, and suppresses its violations once a fault allows a second leader.
#[derive(Default)]
pub(super) struct Leased<C>(C);

impl<'a, C: Check<CheckContext<'a>>> Check<CheckContext<'a>> for Leased<C> {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'a>) -> Result<(), Violation> {
        with_leases(cx, |cx| self.0.observe(event, cx))
    }

    fn conclude(&mut self, cx: &CheckContext<'a>) -> Result<(), Violation> {
        with_leases(cx, |cx| self.0.conclude(cx))
    }
}

fn with_leases<'a>(
    cx: &CheckContext<'a>,
    check: impl FnOnce(&CheckContext<'a>) -> Result<(), Violation>,
) -> Result<(), Violation> {
    if cx.config.election.mode != ElectionMode::Lease {
        return Ok(());
    }

    let forged_vote = Exemption::ForgedVote.when(cx.world.forgeries.has_vote);
    let outdated_roster = Exemption::OutdatedRoster.when(cx.world.voters.has_outdated_leader);
    cx.unless(cx.duplicate_voter().or(outdated_roster).or(forged_vote), check)
}

/// Returns the fencing token of a process, if it is the leader according to its own clock.
pub(super) fn token(index: Index, cx: &CheckContext<'_>) -> Option<u64> {
    cx.node(index)?.election().elected_token(cx.nodes.local_now(index))
}

/// Returns the generation of a process's roster.
pub(super) fn generation_of(index: Index, cx: &CheckContext<'_>) -> Generation {
    cx.node(index).map_or(Generation::UNKNOWN, |node| node.quorum().generation())
}

/// Returns the roster change that a command requests.
pub(super) const fn roster_change(command: &Command) -> Option<&RosterChange> {
    match command {
        Command::ChangeRoster(change)
        | Command::ChangeRosterChecked(change)
        | Command::Administer(AdminRequest { op: AdminOp::ChangeRoster(change), .. }) => Some(change),
        _ => None,
    }
}

/// Returns the roster that a command forces.
pub(super) const fn forced_roster(command: &Command) -> Option<&Roster> {
    if let Some(RosterChange::Force(roster)) = roster_change(command) { Some(roster) } else { None }
}

/// Returns whether a command changes the candidates or the roster.
const fn changes_candidates(command: &Command) -> bool {
    matches!(
        command,
        Command::SetPriority(_)
            | Command::Resign
            | Command::Stand
            | Command::ChangeRoster(_)
            | Command::ChangeRosterChecked(_)
            | Command::Administer(_)
    )
}

/// Returns the requester and the name of a request for a lock.
const fn lock_request<'a>(event: &Happening<'a>) -> Option<(Index, &'a String)> {
    let Happening::Command { node, command } = *event else { return None };
    match command {
        Command::Lock(name) | Command::LockAsStandby(name) | Command::LockFor { name, .. } => {
            Some((node, name))
        }
        _ => None,
    }
}

#[cfg(test)]
pub(super) mod fixture {
    use core::time::Duration;

    use bruit_core::{Config, ElectionMode, Event, Node, Time};

    use crate::checks::tests::fixture::{config, join_with_voters, node};

    pub(in crate::checks) fn lease_config() -> Config {
        let mut config = config();
        config.election.mode = ElectionMode::Lease;
        config
    }

    /// Runs a sole voter for at least `after`, until it holds the lease. Returns the node and the time.
    pub(in crate::checks) fn leader(id: u64, after: Duration) -> (Node, Duration) {
        leader_from(id, 1, Duration::ZERO, after)
    }

    /// Like [`leader`], for a node with this epoch that joins at `start`.
    pub(in crate::checks) fn leader_from(
        id: u64,
        epoch: u64,
        start: Duration,
        after: Duration,
    ) -> (Node, Duration) {
        let mut node = node(id, epoch, lease_config());
        let mut now = Time::ZERO + start;
        join_with_voters(&mut node, [id], now);

        while now < Time::ZERO + after || node.election().elected_token(now).is_none() {
            now = node.next_wake().expect("a running node always has a timer");
            node.handle(Event::Tick, now);
        }
        (node, now.since(Time::ZERO))
    }
}
