//! The shrinking passes.

use core::time::Duration;

use bruit_core::Time;

use super::renumber::retain;
use super::{Search, Subject, simpler};
use crate::base::Index;
use crate::faults::Act;
use crate::kernel::Op;
use crate::network::Lost;

/// The number of additional seeds to try after removing members or operations.
const EXTRA_SEEDS: u64 = 6;

/// If removing an operation makes the run pass, the shrinker retries with other seeds. It does so only for
/// runs with at most this many operations.
const RESEED_ACTS_MAX: usize = 12;

/// The run duration at which the shrinker stops halving the times of operations.
const DURATION_MIN: Duration = Duration::from_secs(2);

impl<S: Subject> Search<'_, S> {
    /// Repeats all passes until no pass makes the run smaller.
    pub(super) fn run_passes(&mut self) {
        self.shrink_to_fixpoint();
        if self.pin_losses() {
            self.remove_losses();
            self.shrink_to_fixpoint();
        }
        self.round_times();
    }

    fn shrink_to_fixpoint(&mut self) {
        loop {
            let before = self.size();
            self.truncate();
            self.remove_acts();
            self.remove_members();
            self.reset_settings();
            self.simplify_acts();
            self.compress_time();
            if self.timed_out || self.size() >= before {
                return;
            }
        }
    }

    /// Truncates the run just after the violation.
    fn truncate(&mut self) {
        let mut shorter = self.best.clone();
        let failed_at = self.failed.violation.at.since(Time::ZERO);
        let millis = u64::try_from(failed_at.as_millis()).unwrap_or(u64::MAX);
        let end = Duration::from_millis(millis.saturating_add(1));
        if end < shorter.end() {
            shorter.set_end(end);
            self.try_until(shorter, end);
        }

        // Also try ending the fault phase earlier. This can shorten a run that fails only after all faults
        // have healed.
        let last = self.best.acts().last().map_or(Duration::ZERO, |act| act.at);
        for end in [last + Duration::from_secs(1), self.best.end() * 3 / 4] {
            if end < self.best.end() && end > Duration::from_millis(100) {
                let mut shorter = self.best.clone();
                shorter.set_end(end);
                self.try_until(shorter, end);
            }
        }
    }

    /// Removes the operations after `end` from `shorter`, and tries the result as a candidate.
    fn try_until(&mut self, shorter: S, end: Duration) -> bool {
        let is_before: Vec<bool> = shorter.acts().iter().map(|act| act.at <= end).collect();
        self.try_candidate(with_acts(&shorter, |position| is_before[position]))
    }

    /// Removes chunks of operations, and halves the chunk size down to one.
    fn remove_acts(&mut self) {
        let mut chunk = self.best.acts().len();
        while chunk > 0 && !self.timed_out {
            let mut start = 0;
            while start < self.best.acts().len() && !self.timed_out {
                let removed = start..start + chunk;
                // Keep the list of lost datagrams, or loss would become random again.
                let is_loss_list = |position: usize| self.best.acts()[position].op.lost().is_some();
                let smaller =
                    with_acts(&self.best, |position| !removed.contains(&position) || is_loss_list(position));

                let tries = if self.best.acts().len() <= RESEED_ACTS_MAX { EXTRA_SEEDS } else { 0 };
                if !self.try_with_seeds(&smaller, tries) {
                    start += chunk;
                }
            }
            chunk /= 2;
        }
    }

    /// Removes chunks of members, and halves the chunk size down to one.
    fn remove_members(&mut self) {
        let mut chunk = self.best.members() / 2;
        while chunk > 0 && !self.timed_out {
            let mut end = self.best.members();
            while end > 0 && self.best.members() > 1 && !self.timed_out {
                let removed = end.saturating_sub(chunk)..end;
                end = removed.start;

                let keeps = |member: Index| !removed.contains(&member.0);
                if removed.len() < self.best.members() as usize {
                    let smaller = filtered(&self.best, keeps, |_| true);
                    self.try_with_seeds(&smaller, EXTRA_SEEDS);
                }
            }
            chunk /= 2;
        }
    }

    /// Resets member and link settings to their defaults.
    fn reset_settings(&mut self) {
        let network = simpler::without_faults(self.best.network());
        self.try_candidate(with_network(&self.best, network));

        let mut position = 0;
        while let Some(network) = simpler::network(self.best.network()).into_iter().nth(position) {
            position += usize::from(!self.try_candidate(with_network(&self.best, network)));
        }

        let mut position = 0;
        while let Some(simpler) = self.best.with_fewer_settings().into_iter().nth(position) {
            position += usize::from(!self.try_with_seeds(&simpler, 1));
        }
    }

    /// Simplifies each operation, for example with fewer messages, smaller groups or no flapping.
    fn simplify_acts(&mut self) {
        for position in 0..self.best.acts().len() {
            let mut tried = 0;
            while let Some(op) = simpler::op(&self.best.acts()[position].op).into_iter().nth(tried) {
                let mut acts = self.best.acts().to_vec();
                acts[position].op = op;
                tried += usize::from(!self.try_candidate(replace_acts(&self.best, acts)));
            }
        }
    }

    /// Halves all times for as long as the run still fails.
    fn compress_time(&mut self) {
        while self.best.end() > DURATION_MIN {
            let acts =
                self.best.acts().iter().map(|act| Act { at: act.at / 2, op: simpler::faster(&act.op) });
            let mut faster = replace_acts(&self.best, acts.collect());
            faster.set_end(self.best.end() / 2);
            if !self.try_candidate(faster) {
                return;
            }
        }
    }

    /// Replaces random loss with the list of datagrams that were lost. Returns whether the run has such a
    /// list.
    fn pin_losses(&mut self) -> bool {
        let is_pinned = self.best.acts().iter().any(|act| act.op.lost().is_some());
        is_pinned || self.best.has_random_loss() && self.try_losses(self.failed.lost.clone())
    }

    fn try_losses(&mut self, datagrams: Vec<Lost>) -> bool {
        let others = self.best.acts().iter().filter(|act| act.op.lost().is_none()).cloned();
        let pinned = Act { at: Duration::ZERO, op: Op::Lose { datagrams } };
        let acts = core::iter::once(pinned).chain(others).collect();
        self.try_candidate(replace_acts(&self.best, acts))
    }

    /// Removes entries from the list of lost datagrams.
    fn remove_losses(&mut self) {
        let pinned = |search: &Self| -> Vec<Lost> {
            search.best.acts().iter().filter_map(|act| act.op.lost()).flatten().copied().collect()
        };

        let mut chunk = pinned(self).len();
        while chunk > 0 && !self.timed_out {
            let mut start = 0;
            loop {
                let all = pinned(self);
                if start >= all.len() || self.timed_out {
                    break;
                }

                let end = (start + chunk).min(all.len());
                let remaining = all[..start].iter().chain(&all[end..]).copied();
                if !self.try_losses(remaining.collect()) {
                    start = end;
                }
            }
            chunk /= 2;
        }
    }

    /// Rounds the times of operations, to make the result easier to read.
    fn round_times(&mut self) {
        let mut rounded = self.best.clone();
        rounded.set_end(Duration::from_secs(self.best.end().as_secs() + 1));
        self.try_candidate(rounded);

        for step in [Duration::from_secs(1), Duration::from_millis(100), Duration::from_millis(10)] {
            let round = |at: Duration| {
                let steps = (at + step / 2).as_nanos() / step.as_nanos();
                step * u32::try_from(steps).unwrap_or(u32::MAX)
            };

            for position in 0..self.best.acts().len() {
                let mut acts = self.best.acts().to_vec();
                acts[position].at = round(acts[position].at);

                let is_in_order = acts.is_sorted_by_key(|act| act.at);
                let is_within = acts[position].at <= self.best.end();
                // Later iterations keep this rounding, because each `step` is a multiple of the next one.
                if is_in_order && is_within {
                    self.try_candidate(replace_acts(&self.best, acts));
                }
            }
        }
    }
}

fn replace_acts<S: Subject>(subject: &S, acts: Vec<Act>) -> S {
    let mut replaced = subject.clone();
    replaced.set_acts(acts);
    replaced
}

fn with_network<S: Subject>(subject: &S, network: crate::network::NetworkConfig) -> S {
    let mut changed = subject.clone();
    changed.set_network(network);
    changed
}

fn with_acts<S: Subject>(subject: &S, keeps_act: impl Fn(usize) -> bool) -> S {
    filtered(subject, |_| true, keeps_act)
}

/// Returns a copy of `subject` with only the selected members and operations.
fn filtered<S: Subject>(
    subject: &S,
    keeps_member: impl Fn(Index) -> bool,
    keeps_act: impl Fn(usize) -> bool,
) -> S {
    let (members, map, acts) = retain(subject.members(), subject.acts(), keeps_member, keeps_act);
    let mut smaller = replace_acts(subject, acts);
    smaller.renumber(members, &map);
    smaller
}
