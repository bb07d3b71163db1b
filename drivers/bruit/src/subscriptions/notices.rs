//! The bounded queue of notices between a node and the application. A slow reader never blocks the node: the
//! oldest notices are dropped, and the reader receives their count.
//!
//! A reader that missed notices catches up by reading the members again, and broadcasts by
//! [`Node::recent`](bruit_core::Node::recent).

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bruit_core::{Config, Notice};

use crate::base::trouble::Trouble;

/// The default number of notices in a queue. Broadcasts count only towards its bytes.
pub const NOTICES_MAX: usize = 4_096;
/// The bytes of broadcasts, queries and responses in a notice queue, unless the node's cache is larger. A
/// single larger notice is still queued.
pub const NOTICES_BYTES_MAX: usize = 16 << 20;
/// The bytes that a broadcast takes besides its topic and payload, as in the node's cache.
const BROADCAST_OVERHEAD_BYTES: usize = 130;

/// The limits of one notice queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLimits {
    notices: usize,
    bytes: usize,
    /// Whether the application has chosen `notices`, which then includes the broadcasts.
    is_custom: bool,
}

impl QueueLimits {
    /// Returns the default limits for the readers of a node. A repair can deliver the node's whole cache
    /// faster than anybody reads, so all of it must fit.
    #[must_use]
    pub fn for_config(config: &Config) -> Self {
        let bytes = NOTICES_BYTES_MAX.max(config.broadcast.cache_bytes_max as usize);
        Self { notices: NOTICES_MAX, bytes, is_custom: false }
    }

    /// Returns the limits of a queue with this many notices of any kind, or one if `max` is 0.
    #[must_use]
    pub fn with_capacity(max: usize) -> Self {
        Self { notices: max.max(1), bytes: NOTICES_BYTES_MAX, is_custom: true }
    }

    /// Returns the bytes that the queue holds.
    #[must_use]
    pub const fn bytes(self) -> usize {
        self.bytes
    }

    /// Returns the bytes that a notice takes. Only broadcasts, queries, responses and snapshots take any, because other
    /// members control their size.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other notices are short")]
    pub fn bytes_of(self, notice: &Notice<'_>) -> usize {
        let overhead = if self.is_custom { 0 } else { BROADCAST_OVERHEAD_BYTES };
        match notice {
            Notice::Delivered { topic, payload, .. } => topic.len() + payload.len() + overhead,
            Notice::Query { name, payload, .. } => name.len() + payload.len(),
            Notice::Response { reply, .. } => reply.bytes(),
            // A snapshot shares the rest with the previous one.
            Notice::RegistersChanged { result: Ok(snapshot), .. } => snapshot
                .changed()
                .map(|(key, register)| key.len() + register.map_or(0, |new| new.value.len()))
                .sum(),
            _ => 0,
        }
    }

    fn size_of(self, notice: &DriverNotice) -> Size {
        let is_counted = self.is_custom || !matches!(notice.node(), Some(Notice::Delivered { .. }));
        Size { notices: is_counted.into(), bytes: notice.node().map_or(0, |notice| self.bytes_of(notice)) }
    }
}

/// What counts towards the [`QueueLimits`].
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    notices: usize,
    bytes: usize,
}

/// A notification for the application, from the node or from its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverNotice {
    /// A notice from the node.
    Node(Notice<'static>),
    /// A non-fatal driver error, such as a failed disk write or DNS lookup.
    Trouble(Trouble),
    /// Earlier notices were dropped because they were not read in time.
    Lagged {
        /// The number of dropped notices.
        missed: u64,
    },
}

impl DriverNotice {
    /// Returns the inner notice if it came from the node. Example:
    /// `if let Some(Notice::Joined { .. }) = notice.node()`.
    #[must_use]
    pub const fn node(&self) -> Option<&Notice<'static>> {
        match self {
            Self::Node(notice) => Some(notice),
            Self::Trouble(_) | Self::Lagged { .. } => None,
        }
    }
}

#[derive(Debug)]
struct Queue {
    pending: VecDeque<DriverNotice>,
    limits: QueueLimits,
    size: Size,
    missed: u64,
    ended: bool,
    abandoned: bool,
    /// Wakes the reading task, if the reader is asynchronous and waits.
    waker: Option<Waker>,
    /// Whether the reading thread is blocked on the condition variable. If not, the sender skips the system
    /// call that wakes the thread.
    is_reader_blocked: bool,
}

impl Queue {
    fn pop(&mut self) -> Option<DriverNotice> {
        match std::mem::take(&mut self.missed) {
            0 => self.pop_front(),
            missed => Some(DriverNotice::Lagged { missed }),
        }
    }

    fn pop_front(&mut self) -> Option<DriverNotice> {
        let notice = self.pending.pop_front()?;
        let size = self.limits.size_of(&notice);
        self.size.notices -= size.notices;
        self.size.bytes -= size.bytes;
        Some(notice)
    }

    /// Drops the oldest notice, and returns whether there was one.
    fn drop_oldest(&mut self) -> bool {
        let has_dropped = self.pop_front().is_some();
        self.missed += u64::from(has_dropped);
        has_dropped
    }

    const fn has_room(&self, size: Size) -> bool {
        self.size.notices + size.notices <= self.limits.notices
            && self.size.bytes + size.bytes <= self.limits.bytes
    }
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    arrived: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sending half of a notice queue. After the sender is dropped, the reader receives the remaining notices
/// and then the subscription ends.
#[derive(Debug)]
pub(crate) struct NoticeSender {
    shared: Arc<Shared>,
}

/// A subscription to a node's notices.
///
/// Read it as a blocking iterator, with a timeout, without waiting, or by polling. The queue is bounded: if
/// the reader falls behind, the oldest notices are dropped and [`DriverNotice::Lagged`] counts them. The
/// subscription ends when the node stops, and does not keep the node running.
pub struct Notices {
    shared: Arc<Shared>,
}

/// Prints no payloads or values.
impl fmt::Debug for Notices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Notices").finish_non_exhaustive()
    }
}

/// The reason why [`Notices::recv_timeout`] returned no notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecvError {
    /// No notice arrived in time.
    Timeout,
    /// The node has stopped, and every notice was read.
    Ended,
}

impl fmt::Display for RecvError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Timeout => "no notice arrived in time",
            Self::Ended => "the node has stopped",
        })
    }
}

impl std::error::Error for RecvError {}

/// Creates a notice queue with a capacity of `max`, or 1 if `max` is 0. [`Readers`](crate::subscriptions::readers::Readers) creates
/// one per subscriber.
#[must_use]
pub(crate) fn notices(max: usize) -> (NoticeSender, Notices) {
    notices_within(QueueLimits::with_capacity(max))
}

pub(crate) fn notices_within(limits: QueueLimits) -> (NoticeSender, Notices) {
    let queue = Queue {
        pending: VecDeque::new(),
        limits,
        size: Size::default(),
        missed: 0,
        ended: false,
        abandoned: false,
        waker: None,
        is_reader_blocked: false,
    };
    let shared = Arc::new(Shared { queue: Mutex::new(queue), arrived: Condvar::new() });
    (NoticeSender { shared: Arc::clone(&shared) }, Notices { shared })
}

impl NoticeSender {
    /// Queues a notice, and returns how many older notices were dropped to make room.
    pub(crate) fn push(&self, notice: DriverNotice) -> u64 {
        let mut queue = self.shared.lock();
        if queue.abandoned {
            return 0;
        }

        let size = queue.limits.size_of(&notice);
        let mut dropped = 0;
        while !queue.has_room(size) && queue.drop_oldest() {
            dropped += 1;
        }
        queue.size.notices += size.notices;
        queue.size.bytes += size.bytes;
        queue.pending.push_back(notice);

        let waker = queue.waker.take();
        let is_reader_blocked = std::mem::take(&mut queue.is_reader_blocked);
        drop(queue);
        if is_reader_blocked {
            self.shared.arrived.notify_one();
        }
        if let Some(waker) = waker {
            waker.wake();
        }
        dropped
    }

    /// Returns the queued bytes and their limit, unless the application has chosen the limits.
    pub(super) fn shared_bytes(&self) -> Option<(usize, usize)> {
        let queue = self.shared.lock();
        (!queue.limits.is_custom).then_some((queue.size.bytes, queue.limits.bytes))
    }

    /// Drops the oldest notice, and returns whether there was one.
    pub(super) fn drop_oldest(&self) -> bool {
        self.shared.lock().drop_oldest()
    }

    /// Returns whether the reader has been dropped.
    #[must_use]
    pub(crate) fn is_abandoned(&self) -> bool {
        self.shared.lock().abandoned
    }
}

impl Drop for NoticeSender {
    fn drop(&mut self) {
        let mut queue = self.shared.lock();
        queue.ended = true;
        let waker = queue.waker.take();
        drop(queue);

        self.shared.arrived.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Notices {
    /// Waits for the next notice. Returns `None` once the node has stopped and all notices are read.
    pub fn recv(&mut self) -> Option<DriverNotice> {
        let mut queue = self.shared.lock();
        loop {
            if let Some(notice) = queue.pop() {
                return Some(notice);
            }
            if queue.ended {
                return None;
            }
            queue.is_reader_blocked = true;
            queue = self.shared.arrived.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits up to `timeout` for the next notice.
    ///
    /// # Errors
    ///
    /// Fails on timeout, or once the node has stopped and all notices are read.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Result<DriverNotice, RecvError> {
        let started = Instant::now();
        let mut queue = self.shared.lock();
        loop {
            if let Some(notice) = queue.pop() {
                return Ok(notice);
            }
            if queue.ended {
                return Err(RecvError::Ended);
            }

            let remaining = timeout.checked_sub(started.elapsed()).ok_or(RecvError::Timeout)?;
            queue.is_reader_blocked = true;
            let waited = self.shared.arrived.wait_timeout(queue, remaining);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Polls for the next notice, and registers the task for wakeup. Returns `Ready(None)` once the node has
    /// stopped and all notices are read.
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<DriverNotice>> {
        let mut queue = self.shared.lock();
        if let Some(notice) = queue.pop() {
            return Poll::Ready(Some(notice));
        }
        if queue.ended {
            return Poll::Ready(None);
        }
        queue.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Returns the next notice if one is queued, without waiting.
    pub fn try_recv(&mut self) -> Option<DriverNotice> {
        self.shared.lock().pop()
    }
}

impl Iterator for Notices {
    type Item = DriverNotice;

    /// Waits for the next notice as [`recv`](Self::recv) does.
    fn next(&mut self) -> Option<DriverNotice> {
        self.recv()
    }
}

impl Drop for Notices {
    fn drop(&mut self) {
        let mut queue = self.shared.lock();
        queue.abandoned = true;
        queue.pending = VecDeque::new();
        queue.size = Size::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::task::Wake;

    fn ping_failed(number: u64) -> DriverNotice {
        DriverNotice::Node(Notice::PingFailed { ping: bruit_core::PingId(number), id: bruit_core::NodeId(1) })
    }

    #[test]
    fn a_slow_reader_is_told_how_many_old_notices_were_dropped() {
        let (sender, mut notices) = notices(2);
        let dropped: Vec<_> = (0..5).map(|number| sender.push(ping_failed(number))).collect();
        assert_eq!(dropped, [0, 0, 1, 1, 1]);

        drop(sender);
        let read: Vec<_> = notices.by_ref().collect();
        assert_eq!(read, vec![DriverNotice::Lagged { missed: 3 }, ping_failed(3), ping_failed(4)]);
        assert_eq!(notices.recv_timeout(Duration::ZERO), Err(RecvError::Ended));
    }

    #[test]
    fn unread_broadcasts_are_bounded_in_bytes() {
        let (sender, mut notices) = notices(NOTICES_MAX);
        let delivered = |seq, len| {
            let id = bruit_core::MessageId { origin: bruit_core::NodeId(1), epoch: 1, seq };
            DriverNotice::Node(Notice::Delivered {
                id,
                topic: "".into(),
                payload: vec![0; len].into(),
                hops: 0,
            })
        };
        let mib = 1 << 20;

        assert_eq!((0..16).map(|seq| sender.push(delivered(seq, mib))).sum::<u64>(), 0);
        assert_eq!(sender.push(ping_failed(1)), 0, "a notice without a payload takes no bytes");

        assert_eq!(sender.push(delivered(16, 3 * mib)), 3);
        assert_eq!(notices.try_recv(), Some(DriverNotice::Lagged { missed: 3 }));
        assert_eq!(notices.try_recv(), Some(delivered(3, mib)));

        assert_eq!(sender.push(delivered(17, 99 * mib)), 14, "an oversized notice is still queued");
        drop(notices.try_recv());
        assert_eq!(notices.try_recv(), Some(delivered(17, 99 * mib)));
        assert_eq!(sender.push(delivered(18, mib)), 0);
    }

    #[derive(Default)]
    struct WakeCounter(AtomicU64);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_task_is_woken_when_a_notice_arrives_or_the_sender_is_dropped() {
        let (sender, mut notices) = notices(2);
        let woken = Arc::new(WakeCounter::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);

        assert_eq!(notices.poll_recv(&mut cx), Poll::Pending);
        assert_eq!((sender.push(ping_failed(0)), sender.push(ping_failed(1))), (0, 0));
        assert_eq!(woken.0.load(Ordering::Relaxed), 1, "one wake-up per pending poll");
        assert_eq!(notices.poll_recv(&mut cx), Poll::Ready(Some(ping_failed(0))));
        assert_eq!(notices.poll_recv(&mut cx), Poll::Ready(Some(ping_failed(1))));

        assert_eq!(notices.poll_recv(&mut cx), Poll::Pending);
        drop(sender);
        assert_eq!(woken.0.load(Ordering::Relaxed), 2);
        assert_eq!(notices.poll_recv(&mut cx), Poll::Ready(None));
    }

    #[test]
    fn notices_are_discarded_once_the_reader_is_dropped() {
        let (sender, mut notices) = notices(2);
        assert_eq!(notices.try_recv(), None);
        assert_eq!(notices.recv_timeout(Duration::from_millis(1)), Err(RecvError::Timeout));

        assert!(!sender.is_abandoned());
        drop(notices);
        assert!(sender.is_abandoned());
        assert!((0..9).all(|number| sender.push(ping_failed(number)) == 0));
    }
}
