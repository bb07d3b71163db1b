//! Searches the seeds of a test and their aimed runs for a failure.
//!
//! The search uses all cores, but its result does not depend on the core count.

use core::fmt;
use core::ops::Range;
use core::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, available_parallelism};

use super::progress::Progress;
use super::run::Runner;
use super::summary::Situations;
use crate::base::panics;
use crate::faults::Plan;
use crate::kernel::Violation;
use crate::process::Process;

/// A run that has failed.
pub(super) struct Found {
    pub(super) plan: Plan,
    pub(super) violation: Violation,
    /// The fault and the step of an aimed run.
    pub(super) aim: Option<String>,
}

/// The seeds that the workers share.
struct Seeds {
    first: u64,
    next: AtomicU64,
    /// The lowest seed that has failed, or else the end of the range.
    end: AtomicU64,
    /// The lowest seed whose aimed run has failed, or else the end of the range.
    aimed_end: AtomicU64,
}

impl<P: Process + fmt::Debug + 'static> Runner<'_, P> {
    /// Returns the failure of the lowest seed. An aimed run counts only if no seed fails by itself, so the
    /// aimed runs never change how a test fails that would fail without them.
    pub(super) fn first_failure(&self, seeds: Range<u64>, progress: &Progress) -> Option<Found> {
        let Range { start, end } = seeds;
        let seeds = Seeds { first: start, next: start.into(), end: end.into(), aimed_end: end.into() };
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
                .min_by_key(|found| (found.aim.is_some(), found.plan.seed))
        })
    }

    /// Runs seeds until none is left. The aimed runs directly follow their seed, so that both share a budget.
    fn work(&self, seeds: &Seeds, progress: &Progress) -> Option<Found> {
        let mut aimed = None;
        loop {
            let seed = seeds.next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end.load(Ordering::Relaxed) || seed > seeds.first && !progress.has_time() {
                return aimed;
            }

            if let Some(found) = self.try_seed(seed, progress) {
                seeds.end.fetch_min(seed, Ordering::Relaxed);
                return Some(found);
            }
            if seed < seeds.aimed_end.load(Ordering::Relaxed)
                && let Some(found) = self.try_aimed(seed, progress)
            {
                seeds.aimed_end.fetch_min(seed, Ordering::Relaxed);
                aimed = Some(found);
            }
        }
    }

    fn try_seed(&self, seed: u64, progress: &Progress) -> Option<Found> {
        let situations = Situations::default();
        let plan = self.plan(seed);
        let (sim, result) = self.run(&plan, vec![Box::new(situations.clone())]);
        if let Err(violation) = result {
            return Some(Found { plan, violation, aim: None });
        }

        situations.finish(&plan, sim.app_warnings().clone());
        progress.on_passed(&situations);
        None
    }
}
