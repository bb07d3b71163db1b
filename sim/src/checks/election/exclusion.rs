//! CE1: two members never have the lease of one life at one instant of true time (rules E1 to E8).

use std::collections::BTreeSet;

use bruit_core::quorum::RosterChange;
use bruit_core::{Command, ElectionMode};

use super::token;
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CE1: judged whenever a process that leads has handled something. A paused process has its lease until its clock says otherwise.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclusion {
    /// The processes that led when they last handled something.
    leaders: BTreeSet<Index>,
    /// Whether an operator has forced a roster.
    has_forced: bool,
}

/// Returns whether two processes follow rosters of different generations, which each have a leader until one
/// replaces the other (rule E17). No voter supports both, unless the two rosters have the same version. A member
/// of version 0.1.0 names no generation, so after a forced roster it may be in either one.
fn are_apart(one: Index, other: Index, has_forced: bool, scene: &CheckContext<'_>) -> bool {
    let version = |index| scene.node(index).map(|node| node.quorum().version());
    let (life, others) = (super::life(one, scene), super::life(other, scene));
    if life.is_unknown() || others.is_unknown() {
        return has_forced;
    }
    life != others && version(one) != version(other)
}

impl Check<CheckContext<'_>> for Exclusion {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        // Two processes of one voter can vote for two leaders (rule E8).
        if scene.config.election.mode != ElectionMode::Lease || scene.world.has_twins() {
            return Ok(());
        }
        self.has_forced |= matches!(
            happening,
            Happening::Command { command: Command::ChangeRoster(RosterChange::Force(_)), .. }
        );
        let Happening::Handled { node } = *happening else { return Ok(()) };
        let Some(own) = token(node, scene) else {
            self.leaders.remove(&node);
            return Ok(());
        };
        scene.judges();
        self.leaders.insert(node);
        let mut others = self
            .leaders
            .iter()
            .filter(|other| **other != node && !are_apart(node, **other, self.has_forced, scene));
        match others.find_map(|other| Some((other, token(*other, scene)?))) {
            Some((other, token)) => {
                let text = format!(
                    "two leaders: this member leads with token {own}, and {other} with token {token}"
                );
                Err(scene.violation(node, text))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::fixture::{leader, leased};
    use crate::checks::fixture::Fixture;

    #[test]
    fn two_leases_at_one_time_are_found() {
        let ((one, at), (other, _)) = (leader(1, Duration::ZERO), leader(2, Duration::ZERO));
        let mut history = Fixture::configured(2, "CE1", leased());
        history.after(at).becomes(0, one).is_silent();
        history.becomes(1, other).fires("leads with token");
    }

    #[test]
    fn a_lease_that_has_ended_is_none() {
        let ((one, at), (other, _)) = (leader(1, Duration::ZERO), leader(2, Duration::ZERO));
        let mut history = Fixture::configured(2, "CE1", leased());
        history.after(at).becomes(0, one).after(Duration::from_secs(6)).becomes(1, other).is_silent();
    }
}
