//! Sustained load: operations that repeat, clients that contend for locks, and assertions that are polled.

use core::time::Duration;

use bruit_core::locks::LockState;
use bruit_core::{Command, Time};

use super::{Assertion, Op, Sim, Violation};
use crate::base::Index;
use crate::process::Process;

/// The time between two evaluations of an assertion that is not true yet.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Op {
    /// The shortest period of [`Op::Every`].
    #[doc(hidden)]
    pub const PERIOD_MIN: Duration = Duration::from_millis(1);
}

#[doc(hidden)]
pub fn lock_command(name: String, ttl: Option<Duration>) -> Command {
    match ttl {
        Some(ttl) => Command::LockFor { name, ttl },
        None => Command::Lock(name),
    }
}

impl<P: Process> Sim<P> {
    /// Runs one step of a repeating load: applies the first of `ops`, and schedules the next for one `period`
    /// later.
    pub(super) fn repeat(
        &mut self,
        period: Duration,
        until: Duration,
        mut ops: Vec<Op>,
    ) -> Result<(), Violation> {
        let Some(op) = ops.first().cloned() else { return Ok(()) };
        let next = self.cluster.now + period.max(Op::PERIOD_MIN);
        if next < Time::ZERO + until {
            ops.rotate_left(1);
            self.schedule(next, Op::Every { period, until, ops });
        }
        self.apply(op)
    }

    /// Cancels the scheduled ends of partitions, and stops all repeating loads. Returns those loads.
    #[doc(hidden)]
    pub fn suspend_plan(&mut self) -> Vec<Op> {
        let is_suspended = |op: &mut Op| matches!(op, Op::Every { .. } | Op::Heal { .. });
        let suspended = self.plan.iter_mut().filter_map(|op| op.take_if(is_suspended));
        suspended.filter(|op| matches!(op, Op::Every { .. })).collect()
    }

    pub(super) fn toggle_lock(
        &mut self,
        node: Index,
        name: String,
        ttl: Option<Duration>,
    ) -> Result<(), Violation> {
        match self.cluster.node(node).and_then(|member| member.locks().state(&name)) {
            Some(LockState::Waiting { .. }) => Ok(()),
            Some(_) => self.command(node, Command::Unlock(name)),
            None => self.command(node, lock_command(name, ttl)),
        }
    }

    pub(super) fn expect(&mut self, that: Assertion, within: Duration) -> Result<(), Violation> {
        if that.subject().is_none_or(|node| node.get() < self.cluster.len()) && that.is_true(&self.cluster) {
            return Ok(());
        }
        if within.is_zero() {
            return Err(Violation::new(
                "expect",
                self.cluster.now,
                format!("expectation not met in time: {that}"),
            ));
        }

        let wait = within.min(POLL_INTERVAL);
        self.schedule(self.cluster.now + wait, Op::Expect { that, within: within - wait });
        Ok(())
    }
}
