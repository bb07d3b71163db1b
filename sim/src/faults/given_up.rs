//! Members that leave a plan permanently: they give up their votes, and leave a few seconds later. These
//! choices have their own random stream, so that a change here affects nothing else.

use core::time::Duration;

use bruit_core::Command;

use super::Act;
use crate::base::{Purpose, Random};
use crate::kernel::Op;

/// The longest time between the two steps, in milliseconds: the leader needs about a lease for each vote.
const WAIT: u64 = 20_000;

/// Lets half of the members that leave give up their votes before. Those that start later are left out: they might not run yet.
pub(super) fn draw(seed: u64, nodes: u32, acts: &[Act]) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 4);
    let mut before = |act: &Act| {
        let Op::Leave { node, .. } = act.op else { return None };
        let wait = Duration::from_millis(random.below(WAIT));
        let gives_up = random.chance(500_000) && node.0 < nodes;

        // The plain leave that follows shortens a permanent one.
        let (wait, command) = if wait < Duration::from_millis(WAIT / 4) {
            (wait / 5, Command::LeavePermanently { within: wait })
        } else {
            (wait, Command::GiveUpVote)
        };
        gives_up.then_some(Act { at: act.at.saturating_sub(wait), op: Op::Command { node, command } })
    };
    acts.iter().filter_map(&mut before).collect()
}
