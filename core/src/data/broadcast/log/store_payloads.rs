//! Store payloads in the log. The relay delivers them like messages, but high-water marks do not count them,
//! repair does not request them, and they are dropped after a few seconds.

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::Serialize;

use super::cache::{Cache, Handle, NewMessage};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::wire::StoreWrite;

/// How long a store payload is cached for retransmissions.
const RETENTION: Duration = Duration::from_secs(30);

/// The store payloads whose bytes are in the cache.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct StorePayloads {
    handles: SortedMap<StoreWrite, Handle>,
    oldest_first: VecDeque<(Time, StoreWrite)>,
}

impl StorePayloads {
    pub(super) fn find(&self, id: StoreWrite) -> Option<Handle> {
        self.handles.get(&id).copied()
    }

    pub(super) fn len(&self) -> usize {
        self.handles.len()
    }

    /// Adds a store payload to the cache.
    pub(in crate::data::broadcast) fn insert(
        &mut self,
        id: StoreWrite,
        payload: &NewMessage<'_>,
        cache: &mut Cache,
        now: Time,
    ) -> Handle {
        // The cache treats a store payload as a delivered message that is hidden from the application.
        let handle = cache.insert(&NewMessage { hidden: true, ..*payload }, now);
        cache.deliver(handle);
        self.handles.insert(id, handle);
        self.oldest_first.push_back((now, id));
        handle
    }

    /// Evicts expired store payloads, and then the oldest ones until the rest fit in `bytes_max`. Keeps a
    /// payload from this node until each receiver has acknowledged it or is overdue (rule C5).
    pub(in crate::data::broadcast) fn evict(&mut self, bytes_max: usize, cache: &mut Cache, now: Time) {
        let mut index = 0;
        while let Some(&(since, id)) = self.oldest_first.get(index)
            && (now.since(since) >= RETENTION || cache.store_bytes() > bytes_max)
        {
            if self.find(id).is_some_and(|handle| !cache.is_evictable(handle)) {
                index += 1;
                continue;
            }

            self.oldest_first.remove(index);
            if let Some(handle) = self.handles.remove(&id) {
                cache.remove(handle);
            }
        }
    }
}
