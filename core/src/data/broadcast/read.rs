//! Read access to the broadcast, and the check of its invariants.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::Broadcast;
use crate::api::config::Config;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{FORWARD_TASKS_MAX, QUEUE_MAX, RANGES_MAX, REASSEMBLIES_MAX};
use crate::base::time::Time;

/// This node's broadcasts whose [first phase](crate::broadcast::FirstPhase) (the initial send) has not
/// completed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// The number of messages.
    pub messages: usize,
    /// The bytes of their topics and payloads.
    pub bytes: usize,
}

/// The delivery progress of a broadcast that requested reports (rule C6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The id of the broadcast.
    pub id: MessageId,
    /// The number of members alive when the broadcast was submitted, this node included.
    pub of: usize,
    /// How many of the members counted in `of` have received the broadcast.
    pub have: usize,
    /// The members that have not acknowledged the broadcast yet, ordered by id.
    pub missing: Vec<NodeId>,
}

/// A high-water mark, which records the broadcasts that this node has received from one origin (sending
/// member) in one [epoch](crate::Incarnation).
#[doc(alias = "high-water mark")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The member that sent the broadcasts.
    pub origin: NodeId,
    /// The origin's epoch when it sent the broadcasts.
    pub epoch: u64,
    /// The sequence number up to which every message was received or declared lost. Messages skipped because
    /// they predate this node's join count as lost (rule C4).
    pub contiguous: u64,
    /// The highest sequence number known to exist.
    pub highest: u64,
    /// The ranges below `highest` that are missing and not yet declared lost, in ascending order.
    pub gaps: Vec<(u64, u64)>,
}

/// The current memory use of the broadcast subsystem, for comparison with its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of cached payloads.
    pub cached: usize,
    /// The bytes of cached broadcasts; at most `broadcast.cache_bytes_max`.
    pub cached_bytes: usize,
    /// The number of messages waiting for in-order delivery or for a disk write.
    pub held_back: usize,
    /// The number of epochs for which missing messages are being requested.
    pub wanted: usize,
    /// The number of gaps across all origins.
    pub gaps: usize,
    /// The number of tasks to relay, push or batch messages that are in progress or still tracked.
    pub errands: usize,
    /// The number of queued transmissions.
    pub queued: usize,
    /// The number of partially received messages.
    pub reassemblies: usize,
}

impl Broadcast {
    pub(crate) fn recent(&self, topic: &str) -> impl Iterator<Item = (MessageId, &[u8])> {
        let all = self.recent_all();
        all.filter(move |(_, item_topic, _)| *item_topic == topic).map(|(id, _, payload)| (id, payload))
    }

    pub(crate) fn recent_all(&self) -> impl Iterator<Item = (MessageId, &str, &[u8])> {
        let visible = self.log.cache.latest().filter(|cached| !cached.hidden);
        let items = visible.map(|cached| (cached.id.into(), cached.item()));
        let items = items.filter(|(_, item)| !self.queries.is_query(item));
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

    /// Returns the members in the tables that must not outlast the member table's entries.
    pub(crate) fn tracked_members(&self) -> impl Iterator<Item = NodeId> {
        self.queue.members().chain(self.links.members()).chain(self.repair.members())
    }

    pub(crate) fn check(&self, config: &Config) {
        self.log.check();
        self.queue.check();
        self.relay.check();
        self.repair.check(&self.log);

        let usage = self.usage();
        assert!(usage.queued <= QUEUE_MAX, "queued transmissions are bounded");
        assert!(usage.errands <= FORWARD_TASKS_MAX * 4, "unacknowledged transmissions are bounded");
        assert!(usage.gaps <= RANGES_MAX * self.log.all().count(), "gaps are bounded");
        assert!(usage.reassemblies <= REASSEMBLIES_MAX, "reassemblies are bounded");
        let pending = config.broadcast.pending_bytes_max as usize;
        let backlog = self.pending();
        assert!(backlog.bytes <= pending || backlog.messages == 1, "pending bytes are bounded");

        let cache_max = config.broadcast.cache_bytes_max as usize;
        assert!(self.log.cache.bytes() <= cache_max, "the cache is bounded");
        assert!(self.log.cache.store_bytes() <= 2 * cache_max, "store payloads are bounded");
    }
}
