//! CE1: two members never have the lease of one life at one instant of true time (rules E1 to E8).

use std::collections::BTreeSet;

use bruit_core::quorum::RosterChange;
use bruit_core::{Command, ElectionMode, Time};

use super::token;
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CE1: judged whenever a process that leads has handled something. A paused process has its lease until its clock says otherwise.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclusion {
    /// The processes that led when they last handled something.
    leaders: BTreeSet<Index>,
    /// Whether the current command forces a roster.
    is_forcing: bool,
    /// Once a roster was forced, the latest time at which the members had different rosters.
    diverged: Option<Time>,
}

impl Exclusion {
    fn track_forced_rosters(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) {
        match happening {
            Happening::Command { command, .. } => {
                self.is_forcing = matches!(command, Command::ChangeRoster(RosterChange::Force(_)));
            }
            Happening::Answered { answer: Ok(_), .. } if self.is_forcing => self.diverged = Some(scene.at),
            Happening::Handled { .. } if self.diverged.is_some() && !rosters_agree(scene) => {
                self.diverged = Some(scene.at);
            }
            _ => {}
        }
    }
}

fn rosters_agree(scene: &CheckContext<'_>) -> bool {
    let members = scene.world.indices().filter(|index| scene.nodes.is_member(*index));
    let mut versions = members.filter_map(|index| Some(scene.node(index)?.quorum().version()));
    versions.next().is_none_or(|first| versions.all(|version| version == first))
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
        if scene.config.election.mode != ElectionMode::Lease || scene.world.has_duplicate_voter() {
            return Ok(());
        }
        self.track_forced_rosters(happening, scene);

        let Happening::Handled { node } = *happening else { return Ok(()) };
        let Some(own) = token(node, scene) else {
            self.leaders.remove(&node);
            return Ok(());
        };
        scene.judges();
        self.leaders.insert(node);

        let has_forced = self.diverged.is_some_and(|at| scene.at < at + scene.config.election.grant());
        let mut others = self
            .leaders
            .iter()
            .filter(|other| **other != node && !are_apart(node, **other, has_forced, scene));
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

    use bruit_core::quorum::Roster;
    use bruit_core::{Answer, Rejected};

    use super::super::fixture::{leader, leased};
    use super::*;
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

    #[test]
    fn two_leaders_without_generations_are_found_unless_a_roster_was_really_forced() {
        let overlap = |answer| {
            let (one, at) = leader(1, Duration::ZERO);
            let (other, _) = leader(2, Duration::ZERO);
            let mut history = Fixture::configured(2, "CE1", leased());
            history.commanded(0, &Command::ChangeRoster(RosterChange::Force(Roster::default())));
            history.sees(&Happening::Answered { node: Index(0), answer: &answer });
            history.after(at).becomes(0, one.without_lives()).becomes(1, other.without_lives());
            history
        };
        overlap(Ok(Answer::Done)).is_silent();
        overlap(Err(Rejected::Stopped)).fires("two leaders");
    }
}
