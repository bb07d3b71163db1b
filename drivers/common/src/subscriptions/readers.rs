//! The readers of one node's notices. Each reader has a separate queue, so a slow reader neither delays other
//! readers nor makes them miss notices.

use std::fmt;

use crate::subscriptions::notices::{DriverNotice, NoticeSender, Notices, notices};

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
        let (sender, notices) = notices(max);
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
        dropped + last.sender.push(notice)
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
    use bruit_core::{NodeId, Notice};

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
