//! Evaluation counts of the checks. A check that evaluated no case in a run proves nothing about that run.

use core::cell::{Cell, RefCell};
use std::rc::Rc;

use bruit_core::sorted::SortedMap;

use super::Exemption;
use crate::kernel::Violation;

/// Counts the cases that each check has evaluated.
///
/// A case counts if it met all preconditions of the check, so that the check could have failed. The counts
/// are shared with the running checks.
#[derive(Clone, Debug)]
pub struct Audit {
    evaluations: Rc<[(&'static str, Cell<u64>)]>,
    /// The first miss of each timed check, or `None` if a miss fails the run.
    misses: Rc<RefCell<Option<Vec<Violation>>>>,
    /// How many violations of each check each exemption has suppressed.
    suppressed: Rc<RefCell<SortedMap<(Exemption, &'static str), u64>>>,
}

impl Audit {
    pub(super) fn new(ids: impl Iterator<Item = &'static str>) -> Self {
        let evaluations = ids.map(|id| (id, Cell::new(0))).collect();
        Self { evaluations, misses: Rc::default(), suppressed: Rc::default() }
    }

    /// Returns the id and case count of each check, in execution order.
    pub fn counts(&self) -> impl ExactSizeIterator<Item = (&'static str, u64)> {
        self.evaluations.iter().map(|(id, _)| (*id, self.of(id)))
    }

    /// Returns the case count of the check with this id, or 0 if there is no such check.
    #[must_use]
    pub fn of(&self, id: &str) -> u64 {
        self.counter_of(id).map_or(0, Cell::get)
    }

    /// Counts a case that the liveness oracle has evaluated for this check.
    #[doc(hidden)]
    pub fn count(&self, id: &str) {
        let counter = self.counter_of(id).expect("the oracle names only existing checks");
        counter.set(counter.get() + 1);
    }

    fn counter_of(&self, id: &str) -> Option<&Cell<u64>> {
        let id = super::REPLACED.iter().find(|(replaced, _)| *replaced == id).map_or(id, |(_, by)| by);
        self.evaluations.iter().find(|(check, _)| *check == id).map(|(_, counter)| counter)
    }

    pub(super) fn counter(&self, check: usize) -> &Cell<u64> {
        &self.evaluations[check].1
    }

    pub(super) fn tolerate_misses(&self) {
        self.misses.replace(Some(Vec::new()));
    }

    /// Records that a timed check has missed its deadline, or returns the violation if the run is not graded.
    pub(super) fn miss(&self, violation: Violation) -> Result<(), Violation> {
        let Some(misses) = &mut *self.misses.borrow_mut() else { return Err(violation) };
        if misses.iter().all(|miss| miss.check != violation.check) {
            misses.push(violation);
        }
        Ok(())
    }

    #[doc(hidden)]
    pub fn misses(&self) -> Vec<Violation> {
        self.misses.borrow().clone().unwrap_or_default()
    }

    #[doc(hidden)]
    pub fn count_suppressed(&self, check: &'static str, exemption: Exemption) {
        *self.suppressed.borrow_mut().entry((exemption, check)).or_default() += 1;
    }

    #[doc(hidden)]
    pub fn suppressed(&self) -> SortedMap<(Exemption, &'static str), u64> {
        self.suppressed.borrow().clone()
    }
}
