//! CE1: two members of one generation never hold the lease at the same instant of real time (rules E1 to E8).

use std::collections::BTreeSet;

use bruit_core::Time;

use super::{forced_roster, token};
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that leader leases never overlap (CE1). The check runs after each event of a leader. A paused
/// process keeps its lease until the lease expires on its own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclusion {
    /// The processes that were leaders after their latest event.
    leaders: BTreeSet<Index>,
    /// Whether the current command forces a roster.
    is_forcing: bool,
    /// Whether a release without generations has forced a roster, which then continues the previous generation.
    has_old_force: bool,
    /// The latest time at which the members had different rosters. Tracking starts when a roster is forced.
    diverged: Option<Time>,
}

impl Exclusion {
    fn track_forced_rosters(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) {
        match event {
            Happening::Command { command, .. } => self.is_forcing = forced_roster(command).is_some(),
            Happening::Answered { node, answer: Ok(_) } if self.is_forcing => {
                self.diverged = Some(cx.at);
                self.has_old_force |= super::generation_of(*node, cx).is_unknown();
            }
            Happening::Handled { .. } if self.diverged.is_some() && !rosters_agree(cx) => {
                self.diverged = Some(cx.at);
            }
            _ => {}
        }
    }
}

fn rosters_agree(cx: &CheckContext<'_>) -> bool {
    let members = cx.world.indices().filter(|index| cx.nodes.is_member(*index));
    let mut versions = members.filter_map(|index| Some(cx.node(index)?.quorum().version()));
    versions.next().is_none_or(|first| versions.all(|version| version == first))
}

/// Returns whether two processes follow rosters of different generations. Each generation may have its own
/// leader until one generation replaces the other (rule E17). No voter supports both leaders, unless the two
/// rosters have the same version.
fn in_different_generations(one: Index, other: Index, cx: &CheckContext<'_>) -> bool {
    let version = |index| cx.node(index).map(|node| node.quorum().version());
    let generation = super::generation_of(one, cx);
    let other_generation = super::generation_of(other, cx);
    let are_known = !generation.is_unknown() && !other_generation.is_unknown();
    are_known && generation != other_generation && version(one) != version(other)
}

impl Check<CheckContext<'_>> for Exclusion {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.track_forced_rosters(event, cx);

        let Happening::Handled { node } = *event else { return Ok(()) };
        let Some(own_token) = token(node, cx) else {
            self.leaders.remove(&node);
            return Ok(());
        };
        cx.count_evaluation();
        self.leaders.insert(node);

        let has_forced = self.diverged.is_some_and(|at| cx.at < at + cx.config.election.grant());
        let is_excused = |other| {
            let is_old = [node, other].iter().any(|index| super::generation_of(*index, cx).is_unknown());
            cx.is_excused(Exemption::OldReleaseLeader.when(has_forced && (is_old || self.has_old_force)))
        };

        for other in self.leaders.iter().copied().filter(|other| *other != node) {
            if let Some(token) = token(other, cx)
                && !in_different_generations(node, other, cx)
                && !is_excused(other)
            {
                let text = format!(
                    "two leaders: this member leads with token {own_token}, and {other} with token {token}"
                );
                return cx.fail(node, text);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::quorum::{Roster, RosterChange};
    use bruit_core::{Answer, Command, Rejected};

    use super::super::fixture::leader;

    use crate::checks::tests::fixture::Fixture;

    /// Returns a history in which a second process has a lease this many seconds after the first.
    fn second_leader_after(seconds: u64) -> Fixture {
        let (one, at) = leader(1, Duration::ZERO);
        let mut history = Fixture::with_leases(2, "CE1");
        history.after(at).sets_node(0, one).assert_passes();
        history.after_secs(seconds).sets_node(1, leader(2, Duration::ZERO).0);
        history
    }

    #[test]
    fn only_overlapping_leases_are_detected() {
        second_leader_after(0).assert_violation("leads with token");
        second_leader_after(6).assert_passes();
    }

    #[test]
    fn two_leaders_that_report_no_generation_are_detected() {
        let overlap = |answer| {
            let (one, at) = leader(1, Duration::ZERO);
            let (other, _) = leader(2, Duration::ZERO);
            let mut history = Fixture::with_leases(2, "CE1");
            history.receives_command(0, &Command::ChangeRoster(RosterChange::Force(Roster::default())));
            history.answers(0, answer);
            history.after(at).sets_node(0, one.without_lives()).sets_node(1, other.without_lives());
            history
        };

        overlap(Ok(Answer::Done)).assert_passes();
        overlap(Err(Rejected::Stopped)).assert_violation("two leaders");
    }
}
