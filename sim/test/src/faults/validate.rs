//! The validation that fault plans and scenarios share.
//!
//! Validation rejects input that cannot work in any run, such as a number beyond a limit or a process that
//! never starts. A command that a member rejects because of its state can only be reported during the run.

mod network;
mod operation;
mod range;

use core::time::Duration;

use super::Act;
use crate::base::Index;
use crate::kernel::Op;
use crate::network::NetworkConfig;
pub use operation::validate_against_settings;
pub use range::duration_at_most;
use range::out_of_range;
pub use range::{LASTS_MAX, NODES_MAX};

/// The parts that a fault plan and a scenario have in common.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct Schedule<'a> {
    pub nodes: u32,
    pub network: &'a NetworkConfig,
    pub acts: &'a [Act],
    /// The file format's word for a scheduled operation, used in error messages.
    pub act_noun: &'static str,
    /// The latest time at which an operation may be scheduled.
    pub end: Duration,
}

impl Schedule<'_> {
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), String> {
        if !(1..=NODES_MAX).contains(&self.nodes) {
            return out_of_range("nodes", self.nodes, format_args!("1 to {NODES_MAX}"));
        }

        let mut spawned = 0;
        let processes = self.processes();
        self.validate_each(|act| {
            self.validate_time(act)?;
            act.op.flatten().into_iter().try_for_each(operation::validate)?;

            spawned += u64::from(act.op.births());
            if spawned > NODES_MAX.into() {
                return Err(format!("{spawned} processes are added, and at most {NODES_MAX} may be"));
            }
            match first_unknown(&act.op.subjects(), processes) {
                Some(node) => Err(format!("names {node}, and must name n1 to n{processes}")),
                None => Ok(()),
            }
        })?;

        network::validate(self.network)
    }

    /// Applies a validation rule to every scheduled operation. The error names the first invalid operation.
    #[doc(hidden)]
    pub fn validate_each(&self, mut rule: impl FnMut(&Act) -> Result<(), String>) -> Result<(), String> {
        for (number, act) in (1..).zip(self.acts) {
            rule(act).map_err(|error| format!("{} {number} ({}): {error}", self.act_noun, act.op.name()))?;
        }
        Ok(())
    }

    /// Checks that the run starts every process in `named`. `key` identifies the field in the error message.
    #[doc(hidden)]
    pub fn validate_members(&self, key: &str, named: &[Index]) -> Result<(), String> {
        let processes = self.processes();
        match first_unknown(named, processes) {
            Some(node) => {
                out_of_range(key, node, format_args!("n1 to n{processes}: the run has no other members"))
            }
            None => Ok(()),
        }
    }

    /// Checks that no step of a scenario needs a process before that process starts.
    #[doc(hidden)]
    pub fn validate_order(&self) -> Result<(), String> {
        let births: Vec<_> = self.acts.iter().zip(1..).filter(|(act, _)| act.op.births() > 0).collect();
        let started_before = |at: Duration, number: u64| {
            let earlier = births.iter().filter(|(birth, position)| (birth.at, *position) < (at, number));
            u64::from(self.nodes) + earlier.map(|(birth, _)| u64::from(birth.op.births())).sum::<u64>()
        };

        let mut number = 0;
        self.validate_each(|act| {
            number += 1;
            for (at, op) in first_applications(act) {
                // The processes of a `spawn` may form a cluster of their own, through the first of them.
                let started = started_before(at, number) + u64::from(matches!(op, Op::Spawn { .. }));
                if let Some(node) = first_unknown(&op.required_processes(), started) {
                    return Err(format!("names {node} before it starts; move this step after its `spawn`"));
                }
            }
            Ok(())
        })
    }

    fn processes(&self) -> u64 {
        u64::from(self.nodes) + self.acts.iter().map(|act| u64::from(act.op.births())).sum::<u64>()
    }

    fn validate_time(&self, act: &Act) -> Result<(), String> {
        duration_at_most("at", act.at, self.end)?;

        if act.op.applies_to_whole_run() && !act.at.is_zero() {
            return Err("`at` must be 0s, because it applies to the whole run".into());
        }
        if act.lasts_until().is_some_and(|until| until <= act.at) {
            return Err("`until` must be after `at`".into());
        }
        if let Op::Expect { within, .. } = act.op {
            duration_at_most("at + within", act.at.saturating_add(within), self.end)?;
        }
        Ok(())
    }
}

/// Returns each operation of an act, with the time at which it is first applied.
fn first_applications(act: &Act) -> Vec<(Duration, &Op)> {
    let Op::Every { period, ops, .. } = &act.op else { return vec![(act.at, &act.op)] };
    (0..).map(|turn| act.at.saturating_add(period.saturating_mul(turn))).zip(ops).collect()
}

fn first_unknown(named: &[Index], processes: u64) -> Option<Index> {
    named.iter().copied().find(|node| u64::from(node.0) >= processes)
}
