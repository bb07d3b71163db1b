//! The search for the smallest run that still fails.

use core::time::Duration;
use std::time::Instant;

use bruit_core::Time;

use super::{Reason, Size, Subject};
use crate::base::panics;
use crate::kernel::Violation;
use crate::network::Lost;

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
pub(crate) struct Failed {
    pub(crate) violation: Violation,
    /// The datagrams that were lost at random.
    pub(crate) lost: Vec<Lost>,
}

/// Runs what is shrunk, up to a time. `None` if it does not fail until then.
pub(crate) type Test<'a, S> = &'a mut dyn FnMut(&S, Time) -> Option<Failed>;

pub(crate) struct Search<'a, S> {
    pub(super) best: S,
    pub(super) failed: Failed,
    reason: Reason,
    test: Test<'a, S>,
    progress: &'a mut dyn FnMut(&Progress),
    until: Instant,
    runs: u32,
    pub(super) is_over: bool,
}

impl<'a, S: Subject> Search<'a, S> {
    /// Shrinks a run that fails; `None` if it does not.
    pub(crate) fn run(
        mut first: S,
        limit: Duration,
        progress: &'a mut dyn FnMut(&Progress),
        test: Test<'a, S>,
    ) -> Option<Shrunk<S>> {
        panics::quietly(|| {
            let mut acts = first.acts().to_vec();
            acts.sort_by_key(|act| act.at);
            first.set_acts(acts);
            let until = Instant::now() + limit;
            let failed = test(&first, Time::MAX)?;
            let reason = Reason::of(&failed.violation);
            let before = size(&first, &failed.violation);
            let mut search =
                Search { best: first, failed, reason, test, progress, until, runs: 1, is_over: false };
            search.all_passes();
            let after = size(&search.best, &search.failed.violation);
            let Search { best, failed, runs, is_over, .. } = search;
            Some(Shrunk {
                smallest: best,
                violation: failed.violation,
                before,
                after,
                runs,
                complete: !is_over,
            })
        })
    }

    pub(super) fn size(&self) -> Size {
        size(&self.best, &self.failed.violation)
    }

    /// Keeps a smaller run if it fails for the same reason.
    pub(super) fn keep_if_it_fails(&mut self, candidate: S) -> bool {
        if self.is_over || candidate == self.best {
            return false;
        }
        if Instant::now() >= self.until {
            self.is_over = true;
            return false;
        }
        self.runs += 1;
        // What needs much longer to fail is no simpler.
        let at = self.failed.violation.at;
        let until = at + at.since(Time::ZERO) / 8 + Duration::from_secs(1);
        let failed = (self.test)(&candidate, until);
        let failed = failed.filter(|failed| Reason::of(&failed.violation) == self.reason);
        let fails = failed.is_some();
        if let Some(failed) = failed {
            (self.best, self.failed) = (candidate, failed);
        }
        let progress = Progress { runs: self.runs, size: self.size() };
        (self.progress)(&progress);
        fails
    }

    /// The same, with other random numbers if it does not fail with these.
    pub(super) fn keep_if_any_fails(&mut self, candidate: &S, tries: u64) -> bool {
        (0..=tries).any(|number| {
            let mut candidate = candidate.clone();
            // Trials with seeds that differ by a multiple of four wait equally long at their end.
            candidate.set_seed(candidate.seed().wrapping_add(4 * number));
            self.keep_if_it_fails(candidate)
        })
    }
}

pub(crate) fn size<S: Subject>(subject: &S, violation: &Violation) -> Size {
    let named = subject.acts().iter().find_map(|act| act.op.lost());
    let named = named.map(<[_]>::len);
    Size {
        members: subject.members() as usize,
        operations: subject.acts().len() - usize::from(named.is_some()),
        settings: subject.settings() + super::simpler::network(subject.network()).len(),
        lost: named.or_else(|| (!subject.loses()).then_some(0)),
        lasts: violation.at.since(Time::ZERO),
    }
}
