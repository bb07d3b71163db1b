//! The callers that wait for a flush, or for the cluster's data during `connect`. No notice announces either.

use std::io;
use std::time::Duration;

use bruit_core::{Command, Event, Node, Slot};

use super::Driver;
use crate::base::waiters::Topic;

/// The longest time for which `connect` waits for the keys and maps.
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(10);
/// The longest time for which a flush waits. It ends before a client of the agent gives up.
pub(crate) const FLUSH_WAIT: Duration = Duration::from_secs(8);

/// The data that a flush stores.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FlushTarget {
    Kv,
    Map,
}

impl FlushTarget {
    pub(crate) const fn command(self) -> Command {
        match self {
            Self::Kv => Command::FlushKv,
            Self::Map => Command::FlushMap,
        }
    }

    const fn slot(self) -> Slot {
        match self {
            Self::Kv => Slot::Kv,
            Self::Map => Slot::Map,
        }
    }
}

/// A flush that the node has started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flush {
    pub(crate) target: FlushTarget,
    pub(crate) number: u64,
}

impl Flush {
    fn is_stored(self, node: &Node) -> bool {
        match self.target {
            FlushTarget::Kv => node.kv().is_stored(self.number),
            FlushTarget::Map => node.store().is_stored(self.number),
        }
    }
}

pub(super) fn may_end_flush(event: &Event<'_>) -> bool {
    matches!(event, Event::Stored { slot: Slot::Kv | Slot::Map, .. })
}

impl Driver {
    /// Makes the end of the fetch a change of the status.
    pub(crate) fn begin_fetch_wait(&mut self) {
        self.lifecycle.awaits_data = self.node.is_fetching_data();
    }

    pub(crate) const fn has_fetched_data(&self) -> bool {
        !self.lifecycle.awaits_data
    }

    /// Returns the warning for a fetch that has not ended in time.
    pub(crate) fn end_fetch_wait(&mut self) -> Option<&'static str> {
        std::mem::take(&mut self.lifecycle.awaits_data).then_some(
            "initial sync incomplete: `connect` has returned after 10 s, and existing keys may still read as missing; \
             wait for them with `kv().complete`",
        )
    }

    pub(super) fn wake_data_waiters(&mut self, has_stored_data: bool) {
        if has_stored_data {
            self.waiters.wake(&Topic::DataStored);
        }
        if self.lifecycle.awaits_data && !self.node.is_fetching_data() {
            self.lifecycle.awaits_data = false;
            self.on_status_change();
        }
    }

    fn unwritten_slot_of(&self, flush: Flush) -> Option<Slot> {
        self.unwritten_slots().into_iter().find(|slot| *slot == flush.target.slot())
    }

    /// Returns whether waiting for this flush is no longer useful.
    pub(crate) fn has_flush_ended(&self, flush: Flush) -> bool {
        flush.is_stored(&self.node) || self.unwritten_slot_of(flush).is_some()
    }

    pub(crate) fn flush_result(&self, flush: Flush) -> io::Result<()> {
        if flush.is_stored(&self.node) {
            return Ok(());
        }

        Err(match self.unwritten_slot_of(flush) {
            Some(slot) => io::Error::other(format!("cannot write {}; see the log", slot.file_name())),
            None if self.is_stopped() => {
                io::Error::other("the member has stopped before its disk confirmed the write")
            }
            None => {
                io::Error::new(io::ErrorKind::TimedOut, "the disk has not confirmed the write within 8 s")
            }
        })
    }
}
