//! Generates permanent departures: a member gives up its vote and leaves a few seconds later. A separate
//! random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use bruit_core::Command;

use super::Act;
use crate::base::{Purpose, Random};
use crate::kernel::Op;

/// The maximum time between giving up a vote and leaving. The leader needs about one lease duration to remove
/// each vote.
const WAIT_MS_MAX: u64 = 20_000;

/// Makes half of the leaving members give up their vote first. Skips late joiners, which may not be running
/// yet.
pub(super) fn generate(seed: u64, nodes: u32, acts: &[Act]) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 4);
    let mut vote_removal_for = |act: &Act| {
        let Op::Leave { node, .. } = act.op else { return None };
        let wait = Duration::from_millis(random.below(WAIT_MS_MAX));
        let gives_up = random.chance(500_000) && node.0 < nodes;

        // For short waits, start a permanent leave instead. The plan's ordinary leave then interrupts it.
        let (wait, command) = if wait < Duration::from_millis(WAIT_MS_MAX / 4) {
            (wait / 5, Command::LeavePermanently { within: wait })
        } else {
            (wait, Command::GiveUpVote)
        };
        gives_up.then_some(Act { at: act.at.saturating_sub(wait), op: Op::Command { node, command } })
    };
    acts.iter().filter_map(&mut vote_removal_for).collect()
}
