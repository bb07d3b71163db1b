//! The readers of one node's notices. Each reader has a separate queue, so a slow reader neither delays other
//! readers nor makes quicker ones miss notices.

use std::fmt;

use crate::subscriptions::notices::{DriverNotice, NoticeSender, Notices, QueueLimits, notices_within};

/// The queues with default limits together take at most the bytes of this many full ones.
const FULL_QUEUES_MAX: usize = 8;

/// Fans notices out to any number of readers, each with a separate queue.
#[derive(Debug, Default)]
pub struct Readers {
    open: Vec<Reader>,
    ended: bool,
}

/// A reader's queue and notice filter.
struct Reader {
    notice_filter: Box<dyn Fn(&DriverNotice) -> bool + Send + Sync>,
    sender: NoticeSender,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("sender", &self.sender).finish_non_exhaustive()
    }
}

impl Readers {
    /// Adds a reader of the future notices that `notice_filter` accepts, with a queue capacity of `max`.
    ///
    /// The reader always receives [`DriverNotice::Lagged`]. A reader that is added after [`end`](Self::end)
    /// receives nothing.
    pub fn add(
        &mut self,
        max: usize,
        notice_filter: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static,
    ) -> Notices {
        self.add_within(QueueLimits::with_capacity(max), notice_filter)
    }

    /// Like [`add`](Self::add), with any limits.
    pub fn add_within(
        &mut self,
        limits: QueueLimits,
        notice_filter: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static,
    ) -> Notices {
        let (sender, notices) = notices_within(limits);
        if !self.ended {
            self.open.push(Reader { notice_filter: Box::new(notice_filter), sender });
        }
        notices
    }

    /// Returns the number of readers that have not been dropped.
    pub fn count(&mut self) -> usize {
        self.open.retain(|reader| !reader.sender.is_abandoned());
        self.open.len()
    }

    /// Queues a notice for each interested reader, and returns how many older notices were dropped to make
    /// room.
    pub fn push(&mut self, notice: DriverNotice) -> u64 {
        self.open.retain(|reader| !reader.sender.is_abandoned());

        let is_for_all = matches!(notice, DriverNotice::Lagged { .. });
        let mut interested = self.open.iter().filter(|reader| is_for_all || (reader.notice_filter)(&notice));
        let Some(last) = interested.next_back() else { return 0 };
        let dropped: u64 = interested.map(|reader| reader.sender.push(notice.clone())).sum();
        dropped + last.sender.push(notice) + self.shorten_longest_queues()
    }

    pub(crate) fn is_wanted(&self, notice: &DriverNotice) -> bool {
        self.open.iter().any(|reader| !reader.sender.is_abandoned() && (reader.notice_filter)(notice))
    }

    /// Drops the oldest notice of each reader that is interested in `next`, and returns how many.
    pub(crate) fn drop_oldest_before(&self, next: &DriverNotice) -> u64 {
        let interested = self.open.iter().filter(|reader| (reader.notice_filter)(next));
        interested.map(|reader| u64::from(reader.sender.drop_oldest())).sum()
    }

    /// Drops notices until the queues are within their common limit, and returns how many.
    fn shorten_longest_queues(&self) -> u64 {
        let mut dropped = 0;
        while self.open.len() > FULL_QUEUES_MAX {
            let queues = self.open.iter().filter_map(|reader| Some((reader.sender.shared_bytes()?, reader)));
            let total: usize = queues.clone().map(|((bytes, _), _)| bytes).sum();

            let Some(((_, limit), longest)) = queues.max_by_key(|((bytes, _), _)| *bytes) else { break };
            if total <= limit.saturating_mul(FULL_QUEUES_MAX) || !longest.sender.drop_oldest() {
                break;
            }
            dropped += 1;
        }
        dropped
    }

    /// Closes all queues. Readers can still drain the queued notices.
    pub fn end(&mut self) {
        self.ended = true;
        self.open.clear();
    }

    /// Returns whether [`end`](Self::end) has been called.
    #[must_use]
    pub const fn have_ended(&self) -> bool {
        self.ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::{Config, MessageId, NodeId, Notice};

    const JOINED: DriverNotice = DriverNotice::Node(Notice::Joined { via: NodeId(1) });

    #[test]
    fn a_reader_receives_only_the_notices_that_match_its_filter() {
        let mut readers = Readers::default();
        let all = readers.add(9, |_| true);
        let none = readers.add(9, |_| false);
        readers.push(JOINED);
        readers.push(DriverNotice::Lagged { missed: 2 });
        readers.end();

        assert_eq!(all.collect::<Vec<_>>(), [JOINED, DriverNotice::Lagged { missed: 2 }]);
        assert_eq!(none.collect::<Vec<_>>(), [DriverNotice::Lagged { missed: 2 }]);
        assert_eq!(readers.add(9, |_| true).next(), None, "a late reader sees the end");
    }

    #[test]
    fn slow_reader_does_not_affect_other_readers() {
        let mut readers = Readers::default();
        let slow = readers.add(1, |_| true);
        let quick = readers.add(9, |_| true);
        assert_eq!((0..3).map(|_| readers.push(JOINED)).sum::<u64>(), 2);
        readers.end();
        assert_eq!(slow.collect::<Vec<_>>(), [DriverNotice::Lagged { missed: 2 }, JOINED]);
        assert_eq!(quick.count(), 3);
    }

    fn broadcast(len: usize) -> DriverNotice {
        let id = MessageId { origin: NodeId(1), epoch: 1, seq: 1 };
        DriverNotice::Node(Notice::Delivered { id, topic: "".into(), payload: vec![0; len].into(), hops: 0 })
    }

    fn default_limits() -> QueueLimits {
        QueueLimits::for_config(&Config::lan("test"))
    }

    #[test]
    fn default_queue_holds_a_full_cache_of_broadcasts() {
        let mut config = Config::lan("test");
        for cache_bytes in [4 << 20, 32 << 20] {
            config.broadcast.cache_bytes_max = cache_bytes;
            let mut readers = Readers::default();
            let _reader = readers.add_within(QueueLimits::for_config(&config), |_| true);
            assert_eq!((0..cache_bytes / 230).map(|_| readers.push(broadcast(100))).sum::<u64>(), 0);
        }
    }

    #[test]
    fn default_queue_bounds_empty_broadcasts_and_counts_other_notices() {
        for (notice, capacity) in [(broadcast(0), (16 << 20) / 130), (JOINED, 4_096)] {
            let mut readers = Readers::default();
            let _reader = readers.add_within(default_limits(), |_| true);
            assert_eq!((0..capacity + 5).map(|_| readers.push(notice.clone())).sum::<u64>(), 5);
        }
    }

    #[test]
    fn chosen_capacity_includes_the_broadcasts() {
        let mut readers = Readers::default();
        let _reader = readers.add(4_096, |_| true);
        assert_eq!((0..4_100).map(|_| readers.push(broadcast(1))).sum::<u64>(), 4);
    }

    #[test]
    fn longest_queues_drop_at_the_limit_of_all_readers() {
        let mut readers = Readers::default();
        let stuck: Vec<Notices> = (0..16).map(|_| readers.add_within(default_limits(), |_| true)).collect();
        let mut dropped: u64 = (0..12).map(|_| readers.push(broadcast(1_000_000))).sum();
        let late = readers.add_within(default_limits(), |_| true);
        dropped += (0..3).map(|_| readers.push(broadcast(1_000_000))).sum::<u64>();
        readers.end();

        let broadcasts = |reader: Notices| reader.filter(|notice| notice.node().is_some()).count();
        assert_eq!(broadcasts(late), 3);
        let kept: usize = stuck.into_iter().map(broadcasts).sum();
        assert_eq!((kept + 3, dropped), (134, 16 * 15 - 131), "128 MiB hold 134 of these broadcasts");
    }

    #[test]
    fn dropped_readers_are_removed() {
        let mut readers = Readers::default();
        let one = readers.add(9, |_| true);
        let _two = readers.add(9, |_| true);
        assert_eq!(readers.count(), 2);
        drop(one);
        assert_eq!(readers.count(), 1);
    }
}
