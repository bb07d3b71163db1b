//! The event queue of an `--on-event` handler. Membership and leader changes take priority over broadcasts.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bruit::core::Notice;
use bruit::internal::{NOTICES_MAX, QueueLimits};

/// The interval at which dropped events are reported during a sustained overload.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// An event and its arrival time.
#[derive(Debug)]
pub(crate) struct QueuedEvent {
    pub(crate) notice: Notice<'static>,
    /// Unix time in milliseconds.
    pub(crate) time_ms: u64,
}

/// The next task of the handler thread.
#[derive(Debug)]
pub(crate) enum Task {
    Run(Box<QueuedEvent>),
    /// Report that this many events were dropped since the previous report.
    ReportDropped(u64),
    Stop,
}

/// The event queue of one handler. One thread adds events, and another thread runs the handler.
#[derive(Debug)]
pub(crate) struct Backlog {
    limits: QueueLimits,
    queues: Mutex<Queues>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queues {
    members: VecDeque<QueuedEvent>,
    /// Each broadcast with its size.
    broadcasts: VecDeque<(QueuedEvent, usize)>,
    /// The total size of the queued broadcasts.
    bytes: usize,
    lost: u64,
    reported_at: Option<Instant>,
    is_running: bool,
    is_closed: bool,
}

impl Queues {
    fn add(&mut self, event: QueuedEvent, limits: QueueLimits) {
        if !matches!(event.notice, Notice::Delivered { .. }) {
            if self.members.len() >= NOTICES_MAX {
                self.members.pop_front();
                self.lost += 1;
            }
            return self.members.push_back(event);
        }

        let bytes = limits.bytes_of(&event.notice);
        while self.bytes + bytes > limits.bytes() && self.take_broadcast().is_some() {
            self.lost += 1;
        }

        self.bytes += bytes;
        self.broadcasts.push_back((event, bytes));
    }

    fn take(&mut self) -> Option<QueuedEvent> {
        self.members.pop_front().or_else(|| self.take_broadcast())
    }

    fn take_broadcast(&mut self) -> Option<QueuedEvent> {
        let (event, bytes) = self.broadcasts.pop_front()?;
        self.bytes -= bytes;
        Some(event)
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty() && self.broadcasts.is_empty()
    }

    /// Returns and resets the number of dropped events, if a report is due.
    fn take_dropped_count(&mut self) -> Option<u64> {
        let is_due = self.is_empty()
            || self.reported_at.is_none_or(|reported_at| reported_at.elapsed() >= REPORT_INTERVAL);
        if self.lost == 0 || !is_due {
            return None;
        }
        self.reported_at = Some(Instant::now());
        Some(std::mem::take(&mut self.lost))
    }
}

impl Backlog {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { limits, queues: Mutex::default(), changed: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an event. If its queue is full, the oldest events in that queue are dropped. Returns how many.
    pub(crate) fn add(&self, event: QueuedEvent) -> u64 {
        let mut queues = self.lock();
        let lost_before = queues.lost;
        queues.add(event, self.limits);
        self.changed.notify_all();
        queues.lost - lost_before
    }

    /// Counts events that were dropped before they reached this queue.
    pub(crate) fn record_dropped(&self, count: u64) {
        self.lock().lost += count;
        self.changed.notify_all();
    }

    /// Marks the previous task as complete, and waits for the next task.
    pub(crate) fn next(&self) -> Task {
        let mut queues = self.lock();
        queues.is_running = false;
        self.changed.notify_all();

        loop {
            if let Some(lost) = queues.take_dropped_count() {
                queues.is_running = true;
                return Task::ReportDropped(lost);
            }
            if let Some(event) = queues.take() {
                queues.is_running = true;
                return Task::Run(Box::new(event));
            }
            if queues.is_closed {
                return Task::Stop;
            }
            queues = self.changed.wait(queues).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits up to `within` for the queue to drain, and then closes it. Returns the number of events
    /// discarded now, and the number of earlier drops that were not yet reported.
    pub(crate) fn close(&self, within: Duration) -> (u64, u64) {
        let is_busy = |queues: &mut Queues| queues.is_running || !queues.is_empty();
        let waited = self.changed.wait_timeout_while(self.lock(), within, is_busy);
        let mut queues = waited.unwrap_or_else(PoisonError::into_inner).0;

        let mut dropped = 0;
        while queues.take().is_some() {
            dropped += 1;
        }
        queues.is_closed = true;
        self.changed.notify_all();
        (dropped, std::mem::take(&mut queues.lost))
    }
}

#[cfg(test)]
mod tests {
    use bruit::core::{Boot, Command, Config, Event, MemberChange, MessageId, Node, NodeId, Time};
    use bruit::internal::NOTICES_BYTES_MAX;

    use super::*;

    fn backlog() -> Backlog {
        Backlog::new(QueueLimits::for_config(&Config::lan("test")))
    }

    fn broadcast(seq: u64, len: usize) -> QueuedEvent {
        let id = MessageId { origin: NodeId(1), epoch: 1, seq };
        let notice = Notice::Delivered { id, topic: "".into(), payload: vec![0; len].into(), hops: 0 };
        QueuedEvent { notice, time_ms: seq }
    }

    fn change(time_ms: u64) -> QueuedEvent {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        let member = node.me().expect("the node has started").into_owned();
        QueuedEvent { notice: Notice::Member { change: MemberChange::Down, member }, time_ms }
    }

    fn run(backlog: &Backlog) -> u64 {
        match backlog.next() {
            Task::Run(event) => event.time_ms,
            other @ (Task::ReportDropped(_) | Task::Stop) => panic!("{other:?}"),
        }
    }

    #[test]
    fn member_changes_take_priority_over_broadcasts() {
        let backlog = backlog();
        for event in [broadcast(1, 0), broadcast(2, 0), change(3), change(4)] {
            backlog.add(event);
        }
        assert_eq!([0; 4].map(|_| run(&backlog)), [3, 4, 1, 2]);
    }

    #[test]
    fn full_queue_drops_the_oldest_events() {
        let backlog = backlog();
        let capacity = (NOTICES_BYTES_MAX / 230) as u64;
        assert_eq!((0..capacity + 3).map(|seq| backlog.add(broadcast(seq, 100))).sum::<u64>(), 3);
        backlog.record_dropped(2);
        std::assert_matches!(backlog.next(), Task::ReportDropped(5));
        assert_eq!(run(&backlog), 3, "the oldest are lost");

        backlog.add(broadcast(capacity + 3, NOTICES_BYTES_MAX));
        assert_eq!(backlog.close(Duration::ZERO), (1, capacity - 1), "drops are reported at shutdown");
        std::assert_matches!(backlog.next(), Task::Stop);
    }
}
