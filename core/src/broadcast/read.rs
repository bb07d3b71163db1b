//! Read access to the broadcast, and the check of its invariants.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::Broadcast;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::REASSEMBLIES_MAX;
use crate::base::time::Time;
use crate::config::Config;

/// The own broadcasts whose first phase has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// The number of messages.
    pub messages: usize,
    /// The bytes of their topics and payloads.
    pub bytes: usize,
}

/// The progress of an own broadcast for which a report was requested (rule C6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The id of the broadcast.
    pub id: MessageId,
    /// The number of members alive when it was submitted, this node included.
    pub of: usize,
    /// The number of them that have it.
    pub have: usize,
    /// The members that have not acknowledged it yet, in the order of ids.
    pub missing: Vec<NodeId>,
}

/// The state in which this node knows the broadcasts of one origin in one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The member that sent the broadcasts.
    pub origin: NodeId,
    /// The epoch in which it sent them.
    pub epoch: u64,
    /// The number up to which every message has been received or given up. Messages below the base of a late joiner
    /// (rule C4) count as given up.
    pub contiguous: u64,
    /// The highest number that is known to exist.
    pub highest: u64,
    /// The ranges below `highest` that are missing and not given up, in ascending order.
    pub gaps: Vec<(u64, u64)>,
}

/// The memory that the broadcast uses at present, to compare with its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of payloads kept.
    pub cached: usize,
    /// The bytes of cached broadcasts; at most `broadcast.cache_bytes_max`.
    pub cached_bytes: usize,
    /// The number of messages that are held back for the order of their origin, or for the disk.
    pub held_back: usize,
    /// The number of epochs of which missing messages are requested.
    pub wanted: usize,
    /// The number of ranges of missing messages of all origins.
    pub gaps: usize,
    /// The number of errands, pushes and batches with messages that have not ended or are still remembered.
    pub errands: usize,
    /// The number of transmissions that wait for their turn.
    pub queued: usize,
    /// The number of messages of which some pieces were received, but not all.
    pub reassemblies: usize,
}

impl Broadcast {
    pub(crate) fn recent(&self, topic: &str) -> impl Iterator<Item = (MessageId, &[u8])> {
        let all = self.recent_all();
        all.filter(move |(_, of, _)| *of == topic).map(|(id, _, payload)| (id, payload))
    }

    pub(crate) fn recent_all(&self) -> impl Iterator<Item = (MessageId, &str, &[u8])> {
        let visible = self.log.cache.latest().filter(|cached| !cached.hidden);
        let items = visible.map(|cached| (cached.id.into(), cached.item()));
        let items = items.filter(|(_, item)| !self.questions.is_one(item));
        items.map(|(id, item)| (id, item.topic(), item.payload()))
    }

    pub(crate) fn batch_receivers(&self, now: Time) -> &[SocketAddr] {
        self.queue.batch_receivers(now)
    }

    pub(crate) const fn pending(&self) -> Pending {
        self.log.cache.pending()
    }

    pub(crate) fn report(&self, id: MessageId) -> Option<Report> {
        self.reports.get(id)
    }

    pub(crate) fn cached(&self, id: MessageId) -> Option<&[u8]> {
        self.log.cache.get(self.log.find(id.into())?).map(|cached| cached.item().payload())
    }

    pub(crate) fn marks(&self) -> impl Iterator<Item = Mark> {
        self.log.all().map(|(origin, epoch)| epoch.mark(origin))
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            cached: self.log.cache.len(),
            cached_bytes: self.log.cache.bytes(),
            held_back: self.log.cache.pinned(),
            wanted: self.repair.wanted(),
            gaps: self.log.all().map(|(_, epoch)| epoch.seen.missing().as_slice().len()).sum(),
            errands: self.relay.len() + self.pushes.len() + self.collector.len(),
            queued: self.queue.len(),
            reassemblies: self.log.reassembly.len(),
        }
    }

    pub(crate) fn check(&self, config: &Config) {
        self.log.check();
        self.relay.check();
        self.repair.check(&self.log);
        assert!(self.log.reassembly.len() <= REASSEMBLIES_MAX, "reassemblies are bounded");
        let pending = config.broadcast.pending_bytes_max as usize;
        let waits = self.pending();
        assert!(waits.bytes <= pending || waits.messages == 1, "what waits is bounded");
        let most = config.broadcast.cache_bytes_max as usize;
        assert!(self.log.cache.bytes() <= most, "the cache is bounded");
        assert!(self.log.cache.parcel_bytes() <= 2 * most, "store payloads are bounded");
    }
}
