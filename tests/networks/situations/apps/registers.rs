//! The callers of the registers. Their requests pass through the queue that a handle uses.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::registers::{
    Dequeued, RegisterError, RegisterRequest, RegisterResponse, RequestId, RequestQueue,
};
use bruit_core::{Answer, Command, Expect, Time, Version};
use serde_json::json;

use super::large_prefix::LargePrefix;
use super::{Context, Timer};
use crate::situations::load::{Load, LoadKind, Usage};
use crate::situations::situation::whole;

const KIND: LoadKind = LoadKind::Registers;
/// The keys that all arrivals together write.
const ARRIVAL_KEYS: usize = 2_000;
/// The default of `registers.timeout`.
const DEFAULT_TIMEOUT_LEASES: u32 = 2;
const UPDATED_KEY: &str = "counter";
/// The longest pause after the first conflict of an update, and after any later one.
const CONFLICT_DELAYS: (f64, f64) = (0.004, 0.5);

pub(crate) enum RegisterTimer {
    /// It is the turn of the task with this index, or of all tasks of a batch.
    Turn(usize),
    Retry(Operation),
    Queue,
}

#[derive(Clone, Copy)]
pub(crate) struct Operation {
    task: usize,
    since: f64,
}

struct Attempt {
    operation: Operation,
    started_at: Time,
}

#[derive(Clone, Default)]
struct Task {
    /// The start of the unfinished operation. Always `None` for arrivals.
    busy_since: Option<f64>,
    has_written: bool,
}

/// The updates that share one read and one write, as those of a handle do.
#[derive(Default)]
struct Updates {
    /// The start of each unfinished update.
    waiting: Vec<f64>,
    /// How many of them the current write contains.
    written: usize,
    conflicts: i32,
}

pub(super) struct RegisterCallers {
    tasks: Vec<Task>,
    /// The time between two turns.
    period: f64,
    arrivals: usize,
    updates: Updates,
    large_prefix: LargePrefix,
    /// The latest write that the watch has shown, and the later ones of this member.
    watched: Option<Version>,
    unwatched: BTreeMap<Version, Operation>,
    default_timeout: Duration,
    queue: RequestQueue<(RegisterRequest, Attempt)>,
    queue_timer: Time,
    in_flight: BTreeMap<RequestId, Attempt>,
}

impl RegisterCallers {
    pub(super) fn start(load: &Load, cx: &mut Context<'_, '_>) -> Self {
        let rate = load.rate_per_member();
        let has_tasks = !matches!(load.usage, Usage::Arrivals | Usage::Updates);
        let count = if has_tasks { (rate * load.period).ceil() } else { 1.0 };
        let period = count / rate;

        let timers = if load.usage == Usage::ReadBatches { 1 } else { whole(count) };
        for task in 0..timers {
            cx.set_first_turn(period, Timer::Register(RegisterTimer::Turn(task)));
        }

        let default_timeout = cx.node().config().election.lease * DEFAULT_TIMEOUT_LEASES;
        Self {
            tasks: vec![Task::default(); whole(count)],
            period,
            arrivals: 0,
            updates: Updates::default(),
            large_prefix: LargePrefix::start(load, cx),
            watched: None,
            unwatched: BTreeMap::new(),
            default_timeout,
            queue: RequestQueue::new(default_timeout),
            queue_timer: Time::MAX,
            in_flight: BTreeMap::new(),
        }
    }

    pub(super) fn on_timer(&mut self, timer: RegisterTimer, cx: &mut Context<'_, '_>) {
        match timer {
            RegisterTimer::Turn(task) => {
                cx.set_next_turn(self.period, Timer::Register(RegisterTimer::Turn(task)));
                self.large_prefix.on_turn(cx);

                let is_batch = cx.load(KIND).usage == Usage::ReadBatches;
                for task in if is_batch { 0..self.tasks.len() } else { task..task + 1 } {
                    self.on_turn(task, cx);
                }
            }
            RegisterTimer::Retry(operation) => self.attempt(operation, cx),
            RegisterTimer::Queue => self.queue_timer = Time::MAX,
        }
        self.submit_queued(cx);
    }

    fn on_turn(&mut self, task: usize, cx: &mut Context<'_, '_>) {
        let usage = cx.load(KIND).usage;
        let is_busy = self.tasks[task].busy_since.is_some();

        // A batch is due when it ends, or one in flight at the end of a measurement would count as lost.
        if is_busy || usage != Usage::ReadBatches {
            cx.meter.on_due(cx.member, KIND);
        }
        if usage == Usage::Updates {
            self.updates.waiting.push(cx.now());
        }

        if !is_busy {
            self.tasks[task].busy_since = (usage != Usage::Arrivals).then_some(cx.now());
            self.attempt(Operation { task, since: cx.now() }, cx);
        }
    }

    fn attempt(&mut self, operation: Operation, cx: &Context<'_, '_>) {
        let load = cx.load(KIND);
        let key = |number| format!("{}/{number}", cx.member);
        let request = match load.usage {
            Usage::Updates | Usage::SingleAttempts => RegisterRequest::get(UPDATED_KEY),
            Usage::ReadBatches | Usage::ReadsBesideLists if self.tasks[operation.task].has_written => {
                RegisterRequest::get(key(operation.task))
            }
            Usage::Writes | Usage::ReadBatches | Usage::ReadsBesideLists | Usage::Watches => {
                RegisterRequest::put(key(operation.task), vec![1; load.bytes])
            }
            Usage::Arrivals => {
                self.arrivals += 1;
                RegisterRequest::put(
                    key(self.arrivals % (ARRIVAL_KEYS / load.members.len())),
                    vec![1; load.bytes],
                )
            }
        };
        self.enqueue(request, operation, cx);
    }

    fn enqueue(&mut self, request: RegisterRequest, operation: Operation, cx: &Context<'_, '_>) {
        let started_at = cx.cluster.time();
        self.queue.push((request, Attempt { operation, started_at }), timeout(cx), started_at);
    }

    fn submit_queued(&mut self, cx: &mut Context<'_, '_>) {
        let now = cx.cluster.time();
        while let Some(dequeued) = self.queue.pop(has_room(cx), now) {
            match dequeued {
                Dequeued::Ready((request, attempt)) => self.submit(request, attempt, cx),
                Dequeued::Expired((_, attempt)) => {
                    cx.meter.note(format_args!("QueueTimeout"));
                    self.on_failure(&attempt, cx);
                }
            }
        }

        if let Some(deadline) = self.queue.next_deadline().filter(|at| *at < self.queue_timer) {
            self.queue_timer = deadline;
            // The microsecond covers the rounding of the timer.
            cx.set_timer(deadline.since(now).as_secs_f64() + 1e-6, Timer::Register(RegisterTimer::Queue));
        }
    }

    fn submit(&mut self, request: RegisterRequest, attempt: Attempt, cx: &mut Context<'_, '_>) {
        let remaining = timeout(cx).map(|timeout| (attempt.started_at + timeout).since(cx.cluster.time()));
        let command = match remaining {
            Some(within) => Command::RegisterWithin { request, within },
            None => Command::Register(request),
        };

        if let Some(Answer::Requested(id)) = cx.submit(command) {
            self.in_flight.insert(id, attempt);
        } else {
            self.on_failure(&attempt, cx);
        }
    }

    pub(super) fn on_result(
        &mut self,
        id: RequestId,
        result: Result<RegisterResponse, RegisterError>,
        cx: &mut Context<'_, '_>,
    ) {
        if self.large_prefix.on_result(id, result.is_ok(), cx) {
            return self.submit_queued(cx);
        }

        let attempt = self.in_flight.remove(&id).expect("a request ends once");
        let usage = cx.load(KIND).usage;
        match result {
            Ok(RegisterResponse::Value(register))
                if matches!(usage, Usage::Updates | Usage::SingleAttempts) =>
            {
                let expect = register.map_or(Expect::Nothing, |register| Expect::Version(register.version));
                let request = RegisterRequest::put(UPDATED_KEY, vec![1; cx.load(KIND).bytes]).expect(expect);
                self.updates.written = self.updates.waiting.len();
                self.enqueue(request, attempt.operation, cx);
            }
            Ok(_) if usage == Usage::Updates => self.finish_updates(attempt.operation, cx),
            Ok(RegisterResponse::Written(version))
                if usage == Usage::Watches && Some(version) > self.watched =>
            {
                self.unwatched.insert(version, attempt.operation);
            }
            Err(RegisterError::Conflict { .. }) if usage == Usage::Updates => {
                self.repeat_updates(attempt.operation, cx)
            }
            Ok(_) | Err(RegisterError::Conflict { .. }) => self.on_success(attempt.operation, cx),
            Err(error) => {
                cx.meter.note(error);
                self.on_failure(&attempt, cx);
            }
        }
        self.submit_queued(cx);
    }

    /// Completes the writes that a snapshot with this latest version shows.
    pub(super) fn on_snapshot(&mut self, latest: Option<Version>, cx: &mut Context<'_, '_>) {
        self.watched = latest;
        while let Some(shown) = self.unwatched.first_entry().filter(|write| Some(*write.key()) <= latest) {
            let operation = shown.remove();
            self.on_success(operation, cx);
        }
    }

    fn on_success(&mut self, operation: Operation, cx: &mut Context<'_, '_>) {
        self.tasks[operation.task] = Task { busy_since: None, has_written: true };
        if cx.load(KIND).usage == Usage::ReadBatches {
            cx.meter.on_due(cx.member, KIND);
        }
        cx.meter.on_completed(cx.member, KIND, cx.now() - operation.since);
    }

    fn on_failure(&self, attempt: &Attempt, cx: &mut Context<'_, '_>) {
        cx.meter.timeouts += usize::from(cx.cluster.time().since(attempt.started_at) >= self.default_timeout);

        let load = cx.load(KIND);
        if load.usage != Usage::Arrivals {
            let delay = load.retry_delay * (0.5 + cx.random.fraction());
            cx.set_timer(delay, Timer::Register(RegisterTimer::Retry(attempt.operation)));
        }
    }

    fn repeat_updates(&mut self, operation: Operation, cx: &mut Context<'_, '_>) {
        let delay_max = (CONFLICT_DELAYS.0 * 2_f64.powi(self.updates.conflicts)).min(CONFLICT_DELAYS.1);
        let delay = delay_max * cx.random.fraction();
        self.updates.conflicts += 1;
        cx.set_timer(delay, Timer::Register(RegisterTimer::Retry(operation)));

        // The command is built from JSON, so that this program also compiles with a release that lacks it.
        let retry =
            json!({ "AnnounceRetry": { "key": UPDATED_KEY, "after": Duration::from_secs_f64(delay) } });
        if let Ok(command) = serde_json::from_value(retry) {
            cx.submit(command);
        }
    }

    fn finish_updates(&mut self, operation: Operation, cx: &mut Context<'_, '_>) {
        self.updates.conflicts = 0;
        for since in self.updates.waiting.drain(..self.updates.written) {
            cx.meter.on_completed(cx.member, KIND, cx.now() - since);
        }

        self.tasks[operation.task].busy_since = self.updates.waiting.first().copied();
        if !self.updates.waiting.is_empty() {
            self.attempt(operation, cx);
        }
    }

    /// Returns the start of the oldest unfinished operation.
    pub(super) fn busy_since(&self) -> Option<f64> {
        self.tasks.iter().filter_map(|task| task.busy_since).min_by(f64::total_cmp)
    }
}

fn timeout(cx: &Context<'_, '_>) -> Option<Duration> {
    cx.load(KIND).timeout.map(Duration::from_secs_f64)
}

fn has_room(cx: &Context<'_, '_>) -> bool {
    let registers = cx.node().registers();
    registers.pending() < registers.capacity()
}
