//! CM13: if two processes with the same id can reach each other, one of them issues a notice and stops, and
//! they do not keep raising each other's incarnation (rules A2a to A2c).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{NodeId, Notice, Phase, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// How many epochs two processes with the same id may use while they resolve their conflict. Each further
/// duplicate is a separate conflict with its own allowance. Refutations within an epoch are left to the
/// incarnation check (CM4).
const EPOCHS_MAX: u64 = 8;
/// From a round trip of one second on, challenges time out, and duplicates keep using epochs (rule A2b).
const EPOCHS_PER_MINUTE: u64 = 2;

/// Checks that when two processes have the same id, one of them stops (CM13).
#[derive(Clone, Debug, Default)]
pub(crate) struct DuplicateId {
    conflicts: SortedMap<NodeId, Conflict>,
}

#[derive(Clone, Debug, Default)]
struct Conflict {
    /// The time at which the second process was started.
    cloned: Time,
    /// The processes that have reported a duplicate in their current boot.
    reported: SortedSet<Index>,
    /// The number of epochs that the processes have used since the conflict began.
    epochs: u64,
}

impl Check<CheckContext<'_>> for DuplicateId {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Cloned { id, .. } => {
                let conflict = self.conflicts.entry(id).or_default();
                conflict.cloned = cx.at;
                conflict.epochs = 0;
            }
            // A restart of any process with this id resets the conflict's epoch count.
            Happening::Restarted { node, .. } => {
                if let Some(conflict) = self.conflicts.get_mut(&cx.world.id(node)) {
                    conflict.epochs = 0;
                }
            }
            Happening::Crashed { node } => {
                if let Some(conflict) = self.conflicts.get_mut(&cx.world.id(node)) {
                    conflict.reported.remove(&node);
                }
            }
            Happening::Notice {
                node,
                notice: Notice::IdentityConflict { .. } | Notice::NameTaken { .. },
            } => {
                if let Some(conflict) = self.conflicts.get_mut(&cx.world.id(node)) {
                    conflict.reported.insert(node);
                }
            }
            Happening::Notice { node, notice: Notice::Reincarnated { incarnation } }
                if incarnation.counter == 0 =>
            {
                let id = cx.world.id(node);
                let Some(conflict) = self.conflicts.get_mut(&id) else { return Ok(()) };
                conflict.epochs += 1;

                let duplicates = cx.world.processes(id).len().saturating_sub(1) as u64;
                let is_slow = cx.world.delays.worst_since(conflict.cloned).round_trip.as_secs() >= 1;
                let minutes = if is_slow { cx.at.since(conflict.cloned).as_secs() / 60 } else { 0 };
                if conflict.epochs > (EPOCHS_MAX + EPOCHS_PER_MINUTE * minutes) * duplicates {
                    let text = format!(
                        "{id} and its duplicate keep refuting each other: they are at {incarnation}, \
                         in epoch {} since they met",
                        conflict.epochs
                    );
                    return cx.fail(node, text);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for (id, conflict) in &self.conflicts {
            let processes = cx.world.processes(*id);
            let running: Vec<_> = processes.iter().copied().filter(|node| cx.runs(*node)).collect();

            let should_run = |node: &&Index| cx.world.should_be_running(**node);
            let waits =
                |node: &Index| cx.nodes.node(*node).is_some_and(|node| node.phase() == Phase::Waiting);
            let stopped = |node: &&Index| should_run(node) && !cx.nodes.is_member(**node) && !waits(node);
            for stopped in processes.iter().filter(stopped) {
                cx.count_evaluation();
                if !conflict.reported.contains(stopped) {
                    let text = format!("stopped without reporting the other process with the id {id}");
                    return cx.fail(*stopped, text);
                }
            }

            let [first, second, ..] = running.as_slice() else { continue };
            let met = cx.world.link_undisturbed_since(*first, *second);
            let due = met.map(|met| met.max(conflict.cloned) + cx.bounds.conflict);
            if due.is_none_or(|due| cx.at < due) {
                continue;
            }

            cx.count_evaluation();
            let reported = if conflict.reported.is_empty() {
                "and none reported it"
            } else {
                "and one reported the other"
            };
            let text = format!("two processes with the id {id} keep running, {reported}");
            return cx.fail(*first, text);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, incarnation};
    use bruit_core::Notice;

    #[test]
    fn two_processes_that_keep_running_with_one_id_are_detected() {
        let mut history = Fixture::new(2, "CM13");
        let bound = history.bounds().conflict;
        history.cloned(1).after(bound * 2).ends().assert_violation("none reported it");
    }

    #[test]
    fn duplicate_that_stops_without_a_notice_is_detected() {
        let mut history = Fixture::new(2, "CM13");
        history.cloned(1).notices(1, &Notice::IdentityConflict { other: 1, stopped: false }).stops(2);
        history.ends().assert_violation("stopped without reporting");
    }

    #[test]
    fn endless_mutual_refutation_is_detected() {
        let mut history = Fixture::new(2, "CM13");
        history.cloned(1).after_secs(600);
        for epoch in 0..9 {
            history.notices(1, &Notice::Reincarnated { incarnation: incarnation(epoch, 0) });
        }
        history.assert_violation("keep refuting each other");
    }

    #[test]
    fn second_duplicate_process_doubles_the_allowed_number_of_epochs() {
        let mut history = Fixture::new(2, "CM13");
        history.cloned(1).cloned(1);
        for epoch in 0..16 {
            history.notices(1, &Notice::Reincarnated { incarnation: incarnation(epoch, 0) });
        }
        history.assert_passes();
        history
            .notices(1, &Notice::Reincarnated { incarnation: incarnation(16, 0) })
            .assert_violation("keep refuting each other");
    }

    #[test]
    fn duplicate_process_may_stop_after_notifying_its_application() {
        let mut history = Fixture::new(2, "CM13");
        let bound = history.bounds().conflict;
        history.cloned(1).notices(1, &Notice::Reincarnated { incarnation: incarnation(2, 0) });
        history.notices(1, &Notice::IdentityConflict { other: 1, stopped: true }).crashes(1);
        history.after(bound * 2).ends().assert_passes();
    }
}
