//! Finds the steps with which an application recovers from the outage of an aimed run.
//!
//! A rehearsal without faults never runs that code.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::shards::ShardChange;
use bruit_core::{Notice, Time};

use super::steps::{Step, Steps};
use crate::base::{Index, Random};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Untyped;

/// How long after a restart or a takeover a member's steps count as its recovery.
const RECOVERY_TIME: Duration = Duration::from_secs(1);
/// Only the first steps of a recovery are aimed at, because the later ones are mostly routine.
const RECOVERY_STEPS_MAX: usize = 3;

/// Records the steps that directly follow a restart or a takeover. Clones share the recording.
#[derive(Clone, Default)]
pub(super) struct RecoverySteps {
    steps: Steps,
    times: Rc<RefCell<Times>>,
}

#[derive(Default)]
struct Times {
    outage: Option<Time>,
    /// The restarts, and the gains of a lease, a lock or a shard, since the outage.
    recoveries: Vec<(Index, Time)>,
}

impl RecoverySteps {
    /// Returns a step of the first recovery that has any, and its time after the start of the outage.
    pub(super) fn choose(&self, random: &mut Random) -> Option<(Step, Duration)> {
        let Times { outage, recoveries } = self.times.take();
        let mut steps: Vec<Step> = self.steps.of_application();
        steps.sort_by_key(|step| step.at);

        let belongs_to = |step: &Step, (node, start): &(Index, Time)| {
            step.node == *node && (*start..*start + RECOVERY_TIME).contains(&step.at)
        };
        let recovery =
            recoveries.iter().find(|recovery| steps.iter().any(|step| belongs_to(step, recovery)))?;
        steps.retain(|step| belongs_to(step, recovery));
        steps.truncate(RECOVERY_STEPS_MAX);

        let step = steps.swap_remove(random.position(steps.len()));
        let delay = step.at.since(outage?);
        Some((step, delay))
    }
}

const fn is_takeover(notice: &Notice<'_>) -> bool {
    matches!(
        notice,
        Notice::Leadership(Leadership::Leading { .. })
            | Notice::Lock { state: LockState::Held { .. }, .. }
            | Notice::Shard { change: ShardChange::Gained { .. }, .. }
    )
}

impl Check<Cluster<Untyped>> for RecoverySteps {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events begin an outage or a recovery")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        let now = cluster.now();
        let mut times = self.times.borrow_mut();
        match *happening {
            Happening::Crashed { .. } | Happening::Paused { .. } | Happening::CutMade { .. }
                if times.outage.is_none() =>
            {
                times.outage = Some(now);
                self.steps.remember_state(cluster);
            }
            _ if times.outage.is_none() => {}
            Happening::Restarted { node, .. } => times.recoveries.push((node, now)),
            Happening::Notice { node, notice } if is_takeover(notice) => times.recoveries.push((node, now)),
            _ => {}
        }

        // Formatting the state after every event of the run would be slow.
        let is_recovering = times.recoveries.last().is_some_and(|(_, start)| now < *start + RECOVERY_TIME);
        if is_recovering { self.steps.observe(happening, cluster) } else { Ok(()) }
    }
}
