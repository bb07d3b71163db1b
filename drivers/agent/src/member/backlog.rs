//! The event queue of an `--on-event` handler. Membership and leader changes take priority over broadcasts.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bruit_driver::{NOTICES_BYTES_MAX, NOTICES_MAX};
use bruit_udp::core::Notice;

/// The interval at which dropped events are reported during a sustained overload.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// An event and its arrival time.
#[derive(Debug)]
pub(crate) struct QueuedEvent {
    pub(crate) notice: Notice<'static>,
    /// Unix time in milliseconds.
    pub(crate) time_ms: u64,
}

impl QueuedEvent {
    fn bytes(&self) -> usize {
        if let Notice::Delivered { topic, payload, .. } = &self.notice {
            topic.len() + payload.len()
        } else {
            0
        }
    }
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
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    queues: Mutex<Queues>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queues {
    members: VecDeque<QueuedEvent>,
    broadcasts: VecDeque<QueuedEvent>,
    /// The total size of the queued broadcasts.
    bytes: usize,
    lost: u64,
    reported_at: Option<Instant>,
    is_running: bool,
    is_closed: bool,
}

impl Queues {
    fn add(&mut self, event: QueuedEvent) {
        if !matches!(event.notice, Notice::Delivered { .. }) {
            if self.members.len() >= NOTICES_MAX {
                self.members.pop_front();
                self.lost += 1;
            }
            return self.members.push_back(event);
        }

        let bytes = event.bytes();
        while self.broadcasts.len() >= NOTICES_MAX || self.bytes + bytes > NOTICES_BYTES_MAX {
            let Some(oldest) = self.broadcasts.pop_front() else { break };
            self.bytes -= oldest.bytes();
            self.lost += 1;
        }

        self.bytes += bytes;
        self.broadcasts.push_back(event);
    }

    fn take(&mut self) -> Option<QueuedEvent> {
        self.members.pop_front().or_else(|| {
            let event = self.broadcasts.pop_front()?;
            self.bytes -= event.bytes();
            Some(event)
        })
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
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an event. If its queue is full, the oldest events in that queue are dropped.
    pub(crate) fn add(&self, event: QueuedEvent) {
        self.lock().add(event);
        self.changed.notify_all();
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
    use bruit_udp::core::{Boot, Command, Config, Event, MemberChange, MessageId, Node, NodeId, Time};

    use super::*;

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
        let backlog = Backlog::default();
        for event in [broadcast(1, 0), broadcast(2, 0), change(3), change(4)] {
            backlog.add(event);
        }
        assert_eq!([0; 4].map(|_| run(&backlog)), [3, 4, 1, 2]);
    }

    #[test]
    fn full_queue_drops_the_oldest_events() {
        let backlog = Backlog::default();
        for seq in 0..NOTICES_MAX as u64 + 3 {
            backlog.add(broadcast(seq, 0));
        }
        backlog.record_dropped(2);
        assert!(matches!(backlog.next(), Task::ReportDropped(5)));
        assert_eq!(run(&backlog), 3, "the oldest are lost");

        backlog.add(broadcast(9_999, NOTICES_BYTES_MAX));
        assert_eq!(run(&backlog), 4, "an empty message takes no room");
        backlog.add(broadcast(10_000, 1));
        assert_eq!(
            backlog.close(Duration::ZERO),
            (1, NOTICES_MAX as u64 - 1),
            "drops are reported at shutdown"
        );
        assert!(matches!(backlog.next(), Task::Stop));
    }
}
