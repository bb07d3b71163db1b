//! Combines the concurrent updates of each register.
//!
//! Only one of a member's concurrent compare-and-sets of a key could succeed, so its updates of that key take
//! [turns](super::update_turns). This file keeps the turns of all keys, and their timers.

use std::collections::VecDeque;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bruit_core::Time;
use bruit_core::registers::RegisterRequest;
use bruit_core::sorted::{SortedMap, SortedSet};

use super::update_batch::UpdateId;
use super::update_turns::{TurnRequest, Turns};
use crate::error::register::RegisterError;

#[derive(Debug, Default)]
pub(super) struct Updates {
    by_key: SortedMap<Arc<str>, Turns>,
    /// The next deadline of each key that has one.
    deadlines: SortedSet<(Time, Arc<str>)>,
    /// The requests that the driver must start.
    requests: VecDeque<(Arc<str>, TurnRequest)>,
    last_id: u64,
}

impl Updates {
    pub(super) const fn next_id(&mut self) -> UpdateId {
        self.last_id += 1;
        UpdateId(self.last_id)
    }

    pub(super) fn get(&self, key: &str) -> Option<&Turns> {
        self.by_key.get(key)
    }

    /// Returns the keys with updates that a request sets or deletes.
    pub(super) fn keys_changed_by(&self, request: &RegisterRequest) -> Vec<Arc<str>> {
        let single =
            request.changes().filter(|(key, ..)| self.by_key.contains_key(*key)).map(|(key, ..)| key.into());
        let with_prefix = |prefix| {
            let later = self.by_key.range::<str, _>((Included(prefix), Unbounded)).map(|(key, _)| key);
            later.take_while(move |key| key.starts_with(prefix)).cloned()
        };
        single.chain(request.deleted_prefixes().flat_map(with_prefix)).collect()
    }

    /// Passes an input to the turns of a key, and then lets them continue.
    pub(super) fn change<R>(&mut self, key: &Arc<str>, now: Time, input: impl FnOnce(&mut Turns) -> R) -> R {
        let turns = self.by_key.entry(Arc::clone(key)).or_default();
        if let Some(deadline) = turns.next_deadline() {
            self.deadlines.remove(&(deadline, Arc::clone(key)));
        }

        let result = input(turns);
        self.requests.extend(turns.advance(key, now).map(|request| (Arc::clone(key), request)));

        self.deadlines.extend(turns.next_deadline().map(|deadline| (deadline, Arc::clone(key))));
        if turns.is_idle() {
            self.by_key.remove(key);
        }
        result
    }

    pub(super) fn pop_request(&mut self) -> Option<(Arc<str>, TurnRequest)> {
        self.requests.pop_front()
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns a key whose deadline has passed.
    pub(super) fn due_key(&self, now: Time) -> Option<Arc<str>> {
        self.deadlines.first().filter(|(deadline, _)| *deadline <= now).map(|(_, key)| Arc::clone(key))
    }

    /// Returns whether the driver has nothing to start, and no timer to check.
    pub(super) fn is_quiet(&self) -> bool {
        self.requests.is_empty() && self.deadlines.is_empty()
    }

    /// Fails all updates. The results of their requests in flight must have been delivered.
    pub(super) fn fail_all(&mut self, error: &RegisterError) {
        self.deadlines.clear();
        self.requests.clear();
        for turns in std::mem::take(&mut self.by_key).into_values() {
            turns.fail_all(error);
        }
    }
}
