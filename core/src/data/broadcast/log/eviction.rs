//! Chooses the payloads that a full cache drops (rule C5).

use alloc::vec::Vec;

use super::Log;
use crate::base::id::{MessageId, NodeId};
use crate::context::Ctx;

/// What happens to a local message that a member has not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needed {
    Keep,
    Evict,
}

impl Log {
    /// Records that a member may be missing a local message. It is kept until that member's search has ended.
    pub(in crate::data::broadcast) fn mark_needed(&mut self, id: MessageId, cx: &Ctx<'_>) {
        if id.origin == self.me && self.find(id.into()).is_some() {
            self.needed.insert((id.epoch, id.seq), cx.now + cx.config.broadcast.lost_after * 2);
        }
    }

    /// Records that all members have acknowledged a message.
    pub(in crate::data::broadcast) fn mark_received(&mut self, id: MessageId) {
        if id.origin == self.me {
            self.needed.remove(&(id.epoch, id.seq));
        }
    }

    /// Evicts broadcasts until they fit in the cache (rule C5).
    pub(in crate::data::broadcast) fn evict(&mut self, cx: &Ctx<'_>) {
        let settings = &cx.config.broadcast;
        let bytes_max = settings.cache_bytes_max as usize;
        while let Some(oldest) = self.needed.first_entry().filter(|oldest| *oldest.get() <= cx.now) {
            oldest.remove();
        }

        // A small cache may hold fewer messages than there are origins. Equal shares per origin would then
        // evict the newest messages, so evict by age.
        while settings.is_compact()
            && self.cache.bytes() > bytes_max
            && self
                .cache
                .oldest_evictable_origin()
                .is_some_and(|origin| self.evict_oldest(origin, Needed::Evict))
        {}

        // A message that a member is missing goes last, unless such messages would displace half of the cache.
        while self.cache.bytes() > bytes_max {
            let is_modest = self.origins.get(self.me).is_none_or(|local| local.bytes <= bytes_max / 2);
            self.shrink(bytes_max, if is_modest { Needed::Keep } else { Needed::Evict });
            if self.cache.bytes() > bytes_max && !self.evict_oldest(self.me, Needed::Evict) {
                return;
            }
        }
    }

    /// Evicts broadcasts until they take at most `bytes_max` bytes. Keeps undelivered messages, and local
    /// messages whose initial dissemination is still running.
    fn shrink(&mut self, bytes_max: usize, needed: Needed) {
        while self.cache.bytes() > bytes_max {
            let (largest, others) = self.largest;
            let bytes = self.origins.get(largest).map_or(0, |known| known.bytes);
            if (bytes == 0 || bytes < others || !self.evict_oldest(largest, needed))
                && !self.evict_from_largest(needed)
            {
                return;
            }
        }
    }

    /// Evicts one payload: the oldest of the origin with the most cached bytes. Skips origins that have
    /// nothing evictable.
    fn evict_from_largest(&mut self, needed: Needed) -> bool {
        let mut by_bytes: Vec<(usize, NodeId)> =
            self.origins.iter().map(|(origin, known)| (known.bytes, origin)).collect();
        by_bytes.sort_unstable_by(|one, other| other.cmp(one));
        let second = by_bytes.get(1).map_or(0, |(bytes, _)| *bytes);
        self.largest = by_bytes.first().map_or((self.me, 0), |(_, origin)| (*origin, second));
        by_bytes
            .into_iter()
            .take_while(|(bytes, _)| *bytes > 0)
            .any(|(_, origin)| self.evict_oldest(origin, needed))
    }

    /// Evicts the oldest evictable payload of an origin. Returns false if there is none.
    fn evict_oldest(&mut self, origin: NodeId, needed: Needed) -> bool {
        let Some(known) = self.origins.get_mut(origin) else { return false };
        for epoch in &mut known.epochs {
            let evictable = epoch.cached.iter().position(|(_, handle)| self.cache.is_evictable(*handle));
            let Some(index) = evictable else { continue };

            let (seq, handle) = epoch.cached[index];
            if origin == self.me && !self.needed.is_empty() {
                if needed == Needed::Keep && self.needed.contains_key(&(epoch.epoch, seq)) {
                    return false;
                }
                self.needed.remove(&(epoch.epoch, seq));
            }

            epoch.cached.remove(index);
            epoch.uncached.add(seq, seq);
            epoch.trim_uncached();
            self.drop_payload(origin, handle);
            return true;
        }
        false
    }
}
