//! How much each check has judged. A check that judged nothing in a run proves nothing about it.

use core::cell::Cell;
use std::rc::Rc;

/// Counts the cases that each check has evaluated.
///
/// A case counts if it met all preconditions of the check, so that the check could have failed. The counts
/// are shared with the running checks.
#[derive(Clone, Debug)]
pub struct Audit(Rc<[(&'static str, Cell<u64>)]>);

impl Audit {
    pub(super) fn new(ids: impl Iterator<Item = &'static str>) -> Self {
        Self(ids.map(|id| (id, Cell::new(0))).collect())
    }

    /// Returns the id and case count of each check, in execution order.
    pub fn counts(&self) -> impl ExactSizeIterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(id, count)| (*id, count.get()))
    }

    /// Returns the case count of the check with this id, or 0 if there is no such check.
    #[must_use]
    pub fn of(&self, id: &str) -> u64 {
        self.counts().find(|(of, _)| *of == id).map_or(0, |(_, count)| count)
    }

    pub(super) fn counter(&self, check: usize) -> &Cell<u64> {
        &self.0[check].1
    }
}
