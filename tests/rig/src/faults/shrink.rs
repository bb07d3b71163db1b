//! Shrinks a failing fault plan, as [`bruit_test::shrink`] describes.

use core::time::Duration;

use bruit_sim::shrink::{Progress, Shrunk, time_limit, violation_of};
use bruit_test::internal::shrink::{Deadline, FailedRun, Search};

use super::{Plan, trial};
use crate::kernel::Op;

/// Shrinks a fault plan, or returns `None` if all its checks pass.
///
/// If the time limit `limit` expires, returns the smallest failing plan found so far. Calls `progress` after
/// each run.
pub fn shrink(plan: &Plan, limit: Duration, progress: &mut dyn FnMut(&Progress)) -> Option<Shrunk<Plan>> {
    let mut shrunk = Search::run(plan.clone(), &time_limit(limit), progress, &mut |plan, until| {
        let (outcome, lost) = trial::run_recording_losses(plan, vec![Box::new(Deadline(until))]);
        Some(FailedRun { violation: violation_of(outcome.verdict)?, lost })
    })?;

    // Remove the fault kinds and `stay_down` entries that no longer have an effect.
    let outcome = trial::run(&shrunk.smallest, Vec::new());
    let idle = shrunk.smallest.idle_kinds(&outcome.applied);
    let Plan { kinds, stay_down, acts, .. } = &mut shrunk.smallest;
    kinds.retain(|kind| !idle.contains(kind));
    stay_down.retain(|node| acts.iter().any(|act| act.op == Op::Crash { node: *node }));
    Some(shrunk)
}
