//! Searches the seeds of a test, their aimed runs and their extra runs for a failure.
//!
//! The search uses all cores, but its result does not depend on the core count.

use core::ops::Range;
use core::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, available_parallelism};

use super::extra_run::ExtraRun;
use super::progress::Progress;
use super::run::Runner;
use super::summary::Situations;
use crate::base::panics;
use crate::faults::Plan;
use crate::kernel::Violation;

/// A run that has failed.
pub(super) struct Found {
    pub(super) plan: Plan,
    pub(super) violation: Violation,
    /// The fault and the step of an aimed run.
    pub(super) aim: Option<String>,
    pub(super) extra_runs: Vec<ExtraRun>,
}

impl Found {
    /// Returns the order in which failures are preferred.
    const fn rank(&self) -> (bool, bool, u64) {
        (!self.extra_runs.is_empty(), self.aim.is_some() && self.extra_runs.is_empty(), self.plan.seed)
    }
}

/// The seeds that the workers share.
struct Seeds {
    first: u64,
    next: AtomicU64,
    /// The lowest seed that has failed, or else the end of the range.
    end: AtomicU64,
    /// The lowest seed whose aimed run has failed, or else the end of the range.
    aimed_end: AtomicU64,
    /// The same for the extra runs. It is zero once an aimed run has failed.
    extra_end: AtomicU64,
}

impl Runner<'_> {
    /// Returns the failure of the lowest seed. An aimed run counts only if no seed fails by itself, and an
    /// extra run only if no other run fails. Neither thus changes how a test fails that would fail without
    /// them.
    pub(super) fn first_failure(&self, seeds: Range<u64>, progress: &Progress) -> Option<Found> {
        let Range { start, end } = seeds;
        let seeds = Seeds {
            first: start,
            next: start.into(),
            end: end.into(),
            aimed_end: end.into(),
            extra_end: end.into(),
        };
        let work = || panics::quietly(|| panics::catch(|| self.work(&seeds, progress)));

        let cores = available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
            let results =
                workers.into_iter().map(|worker| worker.join().expect("the worker catches its panics"));
            results
                .filter_map(|found| {
                    found.unwrap_or_else(|text| panic!("the test panicked outside a run: {text}"))
                })
                .min_by_key(Found::rank)
        })
    }

    /// Runs seeds until none is left. The other runs directly follow their seed, so that all share a budget.
    fn work(&self, seeds: &Seeds, progress: &Progress) -> Option<Found> {
        let mut best = None;
        loop {
            let seed = seeds.next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end.load(Ordering::Relaxed) || seed > seeds.first && !progress.has_time() {
                return best;
            }

            if let Some(found) = self.try_seed(seed, progress) {
                seeds.end.fetch_min(seed, Ordering::Relaxed);
                return Some(found);
            }
            best =
                best.into_iter().chain(self.try_further_runs(seed, seeds, progress)).min_by_key(Found::rank);
        }
    }

    fn try_further_runs(&self, seed: u64, seeds: &Seeds, progress: &Progress) -> Option<Found> {
        if seed >= seeds.aimed_end.load(Ordering::Relaxed) {
            return None;
        }
        let aimed_runs = match self.try_aimed(seed, progress) {
            Ok(plans) => plans,
            Err(found) => {
                seeds.aimed_end.fetch_min(seed, Ordering::Relaxed);
                seeds.extra_end.store(0, Ordering::Relaxed);
                return Some(*found);
            }
        };

        if seed >= seeds.extra_end.load(Ordering::Relaxed) {
            return None;
        }
        let found = self.try_extra(seed, aimed_runs, progress)?;
        seeds.extra_end.fetch_min(seed, Ordering::Relaxed);
        Some(found)
    }

    fn try_seed(&self, seed: u64, progress: &Progress) -> Option<Found> {
        let situations = Situations::default();
        let plan = self.plan(seed);
        let (sim, result) = self.run(&plan, vec![Box::new(situations.clone())]);
        if let Err(violation) = result {
            return Some(Found { plan, violation, aim: None, extra_runs: Vec::new() });
        }

        situations.finish(&plan, sim.app_warnings().clone());
        progress.on_passed(&situations);
        None
    }
}
