//! A builder for the histories that the checker tests use.

use bruit_core::Time;

use crate::bench::history::{Add, History, Moment, Read};

pub(crate) struct HistoryBuilder {
    history: History,
    millis: u64,
}

impl HistoryBuilder {
    pub(crate) fn new() -> Self {
        Self { history: History::default(), millis: 0 }
    }

    fn moment(&mut self) -> Moment {
        self.history.moment(Time::from_millis(self.millis))
    }

    /// Advances the clock by `millis` milliseconds.
    pub(crate) fn wait(mut self, millis: u64) -> Self {
        self.millis += millis;
        self
    }

    /// Adds a broadcast that is acknowledged.
    pub(crate) fn add(mut self, element: u64) -> Self {
        let invoked = self.moment();
        let ok = self.moment();
        self.history.adds.push(Add { element, invoked, ok: Some(ok) });
        self
    }

    /// Adds a broadcast that is not acknowledged.
    pub(crate) fn failed_add(mut self, element: u64) -> Self {
        let invoked = self.moment();
        self.history.adds.push(Add { element, invoked, ok: None });
        self
    }

    pub(crate) fn read(self, node: usize, elements: &[u64]) -> Self {
        self.push_read(node, elements, false)
    }

    pub(crate) fn final_read(self, node: usize, elements: &[u64]) -> Self {
        self.push_read(node, elements, true)
    }

    fn push_read(mut self, node: usize, elements: &[u64], is_final: bool) -> Self {
        let invoked = self.moment();
        let ok = self.moment();
        let array = format!("{elements:?}");
        self.history.reads.push(Read::new(node, invoked, ok, is_final, &array));
        self
    }

    pub(crate) fn history(self) -> History {
        self.history
    }
}
