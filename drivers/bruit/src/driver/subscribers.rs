//! The subscriptions to notices, and the snapshot of the view.

use std::sync::Arc;

use bruit_core::Notice;

use super::Driver;
use super::queries::QueryReaders;
use crate::platform::simulator::Simulator;
use crate::subscriptions::messages::Messages;
use crate::subscriptions::notices::{DriverNotice, Notices, QueueLimits};
use crate::subscriptions::readers::Readers;
use crate::subscriptions::view::View;

#[derive(Debug, Default)]
pub(super) struct Subscribers {
    pub(super) readers: Readers,
    pub(super) query_readers: QueryReaders,
    /// The capacity of each reader's notice queue, if the application has chosen one.
    pub(super) notices_max: Option<usize>,
    pub(super) notices_sent: u64,
    pub(super) notices_missed: u64,
    /// The number of member changes so far.
    pub(super) view_version: u64,
    /// The number of change notices for the member maps so far.
    pub(super) store_version: u64,
    /// Why the members and their maps were stale after the last step.
    pub(super) staleness: Option<bruit_core::Staleness>,
    /// The cached snapshot of the view, which may be outdated.
    pub(super) view: Option<Arc<View>>,
}

impl Subscribers {
    /// Lets a simulator treat the queues of a broadcast's readers as full.
    pub(super) fn lag_if_due(&mut self, notice: &DriverNotice, simulator: &dyn Simulator) {
        if matches!(notice.node(), Some(Notice::Delivered { .. })) {
            simulator.let_readers_lag(&mut || {
                let dropped = self.readers.drop_oldest_before(notice);
                self.notices_missed += dropped;
                dropped > 0
            });
        }
    }
}

impl Driver {
    fn add_reader(&mut self, filter: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static) -> Notices {
        let chosen = self.subscribers.notices_max.map(QueueLimits::with_capacity);
        let limits = chosen.unwrap_or_else(|| QueueLimits::for_config(self.node.config()));
        self.subscribers.readers.add_within(limits, filter)
    }

    /// Subscribes to all future notices, with a separate queue.
    pub(crate) fn notices(&mut self) -> Notices {
        self.add_reader(|_| true)
    }

    /// Subscribes to future broadcasts on a topic, with a separate queue.
    pub(crate) fn messages(&mut self, topic: String) -> Messages {
        let is_of_topic = move |notice: &DriverNotice| matches!(notice.node(), Some(Notice::Delivered { topic: actual, .. }) if *actual == topic);
        Messages::new(self.add_reader(is_of_topic))
    }

    /// Returns the version of the current view: the number of member changes so far.
    #[must_use]
    pub(crate) const fn view_version(&self) -> u64 {
        self.subscribers.view_version
    }

    pub(crate) const fn store_version(&self) -> u64 {
        self.subscribers.store_version
    }

    /// Returns the current view. It is built on demand, once per version.
    pub(crate) fn view(&mut self) -> Arc<View> {
        let cached =
            self.subscribers.view.as_ref().filter(|view| view.version() == self.subscribers.view_version);
        let view =
            cached.map_or_else(|| Arc::new(View::of(&self.node, self.subscribers.view_version)), Arc::clone);
        self.subscribers.view = Some(Arc::clone(&view));
        view
    }

    /// Returns the current view, unless its version is `seen`.
    pub(crate) fn view_after(&mut self, seen: Option<u64>) -> Option<Arc<View>> {
        (seen != Some(self.subscribers.view_version)).then(|| self.view())
    }

    /// Returns the number of notices emitted so far. A caller that waits for a condition on the node should
    /// check it again whenever this number increases.
    #[must_use]
    pub(crate) const fn notices_sent(&self) -> u64 {
        self.subscribers.notices_sent
    }

    /// Counts notices that a further queue behind a reader has dropped.
    pub(crate) const fn count_missed_notices(&mut self, count: u64) {
        self.subscribers.notices_missed += count;
    }

    /// Returns the number of notices dropped because of slow readers, summed over all readers.
    #[must_use]
    pub(crate) const fn notices_missed(&self) -> u64 {
        self.subscribers.notices_missed
    }
}
