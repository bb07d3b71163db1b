//! The search for the smallest run that still fails.

use core::time::Duration;

use bruit_core::Time;

use super::{Reason, Size, Subject};
use crate::base::panics;
use crate::faults::start::LONG_TRIAL_INTERVAL;
use crate::kernel::Violation;
use crate::kernel::{Check, Cluster, Happening};
use crate::network::Lost;
use crate::process::Process;

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk<S> {
    /// The smallest run that still fails.
    pub smallest: S,
    /// The violation in the smallest run.
    pub violation: Violation,
    /// The size before shrinking.
    pub before: Size,
    /// The size after shrinking.
    pub after: Size,
    /// The number of runs that shrinking took.
    pub runs: u32,
    /// True if shrinking completed, so that nothing more can be removed. False if shrinking stopped at the
    /// time limit.
    pub complete: bool,
}

impl<S> Shrunk<S> {
    /// Applies `f` to the smallest run.
    pub fn map<T>(self, f: impl FnOnce(S) -> T) -> Shrunk<T> {
        let Self { smallest, violation, before, after, runs, complete } = self;
        Shrunk { smallest: f(smallest), violation, before, after, runs, complete }
    }
}

/// The progress of shrinking.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// The number of runs so far.
    pub runs: u32,
    /// The size of the smallest failing run so far.
    pub size: Size,
}

/// A run that has failed.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct FailedRun {
    pub violation: Violation,
    /// The datagrams that were lost at random.
    pub lost: Vec<Lost>,
}

/// Runs a candidate up to the given time. Returns `None` if it has not failed by then.
pub(crate) type Test<'a, S> = &'a mut dyn FnMut(&S, Time) -> Option<FailedRun>;

#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct Search<'a, S> {
    pub(super) best: S,
    pub(super) failed: FailedRun,
    reason: Reason,
    test: Test<'a, S>,
    progress: &'a mut dyn FnMut(&Progress),
    /// Returns whether the search has reached its limit.
    is_spent: &'a dyn Fn() -> bool,
    runs: u32,
    pub(super) timed_out: bool,
}

impl<'a, S: Subject> Search<'a, S> {
    /// Shrinks a failing run. Returns `None` if the run passes.
    #[doc(hidden)]
    pub fn run(
        mut original: S,
        is_spent: &'a dyn Fn() -> bool,
        progress: &'a mut dyn FnMut(&Progress),
        test: Test<'a, S>,
    ) -> Option<Shrunk<S>> {
        panics::quietly(|| {
            let mut acts = original.acts().to_vec();
            acts.sort_by_key(|act| act.at);
            original.set_acts(acts);

            let failed = test(&original, Time::MAX)?;
            let reason = Reason::of(&failed.violation);
            let before = size(&original, &failed.violation);

            let mut search = Search {
                best: original,
                failed,
                reason,
                test,
                progress,
                is_spent,
                runs: 1,
                timed_out: false,
            };
            search.run_passes();

            let after = size(&search.best, &search.failed.violation);
            let Search { best, failed, runs, timed_out, .. } = search;
            Some(Shrunk {
                smallest: best,
                violation: failed.violation,
                before,
                after,
                runs,
                complete: !timed_out,
            })
        })
    }

    pub(super) fn size(&self) -> Size {
        size(&self.best, &self.failed.violation)
    }

    /// Runs `candidate`, and makes it the best run if it fails for the same reason.
    pub(super) fn try_candidate(&mut self, candidate: S) -> bool {
        if self.timed_out || candidate == self.best {
            return false;
        }
        if (self.is_spent)() {
            self.timed_out = true;
            return false;
        }

        self.runs += 1;
        // Limit the candidate's run time, because a candidate that takes much longer to fail is not simpler.
        let at = self.failed.violation.at;
        let deadline = at + at.since(Time::ZERO) / 8 + Duration::from_secs(1);
        let failed = (self.test)(&candidate, deadline);
        let failed = failed.filter(|failed| Reason::of(&failed.violation) == self.reason);

        let fails = failed.is_some();
        if let Some(failed) = failed {
            self.best = candidate;
            self.failed = failed;
        }

        let progress = Progress { runs: self.runs, size: self.size() };
        (self.progress)(&progress);
        fails
    }

    /// Like [`Self::try_candidate`], but retries with up to `tries` other seeds.
    pub(super) fn try_with_seeds(&mut self, candidate: &S, tries: u64) -> bool {
        // Another seed alone makes nothing smaller. If the run fails with every seed, the caller would never stop.
        if *candidate == self.best {
            return false;
        }

        (0..=tries).any(|attempt| {
            let mut candidate = candidate.clone();
            // The seed also selects the long trials. This step keeps a long one long, and a short one short.
            candidate.set_seed(candidate.seed().wrapping_add(LONG_TRIAL_INTERVAL * attempt));
            self.try_candidate(candidate)
        })
    }
}

pub(crate) fn size<S: Subject>(subject: &S, violation: &Violation) -> Size {
    let pinned = subject.acts().iter().find_map(|act| act.op.lost());
    let pinned = pinned.map(<[_]>::len);
    Size {
        members: subject.members() as usize,
        operations: subject.acts().len() - usize::from(pinned.is_some()),
        settings: subject.settings() + super::simpler::network(subject.network()).len(),
        lost: pinned.or_else(|| (!subject.has_random_loss()).then_some(0)),
        lasts: violation.at.since(Time::ZERO),
    }
}

/// The check name that [`Deadline`] reports in its violation.
#[doc(hidden)]
pub const DEADLINE: &str = "deadline";

/// Aborts a candidate run that has not failed by this time.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct Deadline(pub Time);

impl<P: Process> Check<Cluster<P>> for Deadline {
    fn observe(&mut self, _: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let now = cluster.now();
        if now > self.0 { Err(Violation::new(DEADLINE, now, "the run takes too long")) } else { Ok(()) }
    }
}
