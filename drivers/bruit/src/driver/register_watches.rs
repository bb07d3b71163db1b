//! Shares the node's watches of the registers among the handles, and keeps the latest item of each.

use std::time::Duration;

use bruit_core::registers::{RegisterError as ErrorKind, RegisterSnapshot};
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Event, Outbox, Rejected, Time};

use super::Driver;
use crate::base::waiters::Topic;
use crate::error::lock_wait::LockWait;
use crate::error::register::RegisterError;

/// The pause before a watch that the node has rejected is started again, for example after the join.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// An item of a watch: a snapshot, or the reason why the last one may be stale.
pub(crate) type WatchItem = Result<RegisterSnapshot, RegisterError>;

#[derive(Debug, Default)]
struct SharedWatch {
    readers: usize,
    /// The number of items so far.
    serial: u64,
    latest: Option<WatchItem>,
    is_rejected: bool,
}

#[derive(Debug, Default)]
pub(super) struct RegisterWatches {
    by_prefix: SortedMap<String, SharedWatch>,
    pub(super) retry_at: Option<Time>,
}

impl RegisterWatches {
    pub(super) fn has(&self, prefix: &str) -> bool {
        self.by_prefix.contains_key(prefix)
    }
}

impl Driver {
    /// Adds a reader of a prefix. Returns the serial number after which the items are later than this call.
    pub(crate) fn begin_register_watch(&mut self, prefix: &str, out: &mut Outbox) -> u64 {
        let has_older_item = self.node.registers().is_listing(prefix);
        let watch = self.callers.register_watches.by_prefix.entry(prefix.to_owned()).or_default();
        watch.readers += 1;
        let seen = watch.serial + u64::from(has_older_item);

        self.start_register_watch(prefix, out);
        seen
    }

    fn start_register_watch(&mut self, prefix: &str, out: &mut Outbox) {
        let answer = self.step(Event::Command(Command::WatchRegisters(prefix.to_owned())), out);
        let rejected = answer.map_or(Some(Rejected::Stopped), Result::err);
        let watches = &mut self.callers.register_watches;
        if let Some(watch) = watches.by_prefix.get_mut(prefix) {
            watch.is_rejected = rejected.is_some();
        }

        if let Some(rejected) = rejected {
            watches.retry_at.get_or_insert(self.clock.now() + RETRY_INTERVAL);
            self.on_registers_changed(prefix, Err(rejected.into()));
        }
    }

    pub(super) fn retry_register_watches(&mut self, out: &mut Outbox) {
        let watches = &mut self.callers.register_watches;
        if watches.retry_at.take_if(|at| *at <= self.clock.now()).is_none() || self.is_stopped() {
            return;
        }

        let rejected = self.callers.register_watches.by_prefix.iter().filter(|(_, watch)| watch.is_rejected);
        for prefix in rejected.map(|(prefix, _)| prefix.clone()).collect::<Vec<_>>() {
            self.start_register_watch(&prefix, out);
        }
    }

    pub(crate) fn end_register_watch(&mut self, prefix: &str, out: &mut Outbox) {
        let watches = &mut self.callers.register_watches.by_prefix;
        let Some(watch) = watches.get_mut(prefix) else { return };
        watch.readers -= 1;

        if watch.readers == 0 {
            watches.remove(prefix);
            self.step(Event::Command(Command::UnwatchRegisters(prefix.to_owned())), out);
        }
    }

    pub(super) fn on_registers_changed(&mut self, prefix: &str, result: Result<RegisterSnapshot, ErrorKind>) {
        let Some(watch) = self.callers.register_watches.by_prefix.get_mut(prefix) else { return };
        let item = result.map_err(|kind| {
            RegisterError::with_member_names(kind, &self.node)
                .with_wait(|| LockWait::for_leader(&self.node, &self.monitoring.voters, self.clock.now()))
        });
        watch.serial += 1;
        watch.latest = Some(item);
        self.waiters.wake(&Topic::Registers(prefix.to_owned()));
    }

    /// Returns the latest item with its serial number, if that exceeds `seen`.
    pub(crate) fn register_watch_item(&self, prefix: &str, seen: u64) -> Option<(u64, &WatchItem)> {
        let watch =
            self.callers.register_watches.by_prefix.get(prefix).filter(|watch| watch.serial > seen)?;
        Some((watch.serial, watch.latest.as_ref()?))
    }
}
