//! The tasks that wait for a result: requests to shards, and locks for which members compete.
//!
//! Each task has a fixed cadence. Requests are independent of each other, and are tried three times. The
//! other tasks retry until they succeed, and skip their turns meanwhile.

use core::fmt::Debug;
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::locks::LockState;
use bruit_core::requests::{self, ShardRequest};
use bruit_core::{Answer, Command};

use super::server::SHARD_SET;
use super::{Context, Timer};
use crate::situations::load::{Load, LoadKind};
use crate::situations::situation::whole;

const REQUEST_TRIES: usize = 3;
const DEFAULT_REQUEST_TIMEOUT: f64 = 10.0;
const LOCK_HOLD_TIME: f64 = 0.005;

struct Task {
    kind: LoadKind,
    /// The task's lock.
    name: String,
    period: f64,
    /// The start of the unfinished operation. Always `None` for requests.
    busy_since: Option<f64>,
}

/// One try of an operation.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    task: usize,
    /// The start of the first try.
    since: f64,
    number: usize,
}

#[derive(Default)]
pub(super) struct Callers {
    tasks: Vec<Task>,
    requests: BTreeMap<requests::RequestId, Attempt>,
    locks: BTreeMap<String, Attempt>,
}

impl Callers {
    pub(super) fn start(&mut self, load: &Load, cx: &mut Context<'_, '_>) {
        let rate = load.rate_per_member();
        let count = if load.kind == LoadKind::Requests { 1.0 } else { (rate * load.period).ceil() };

        for number in 0..whole(count) {
            let name = format!("contended/{number}");
            let period = count / rate;
            cx.set_first_turn(period, Timer::Call(self.tasks.len()));
            self.tasks.push(Task { kind: load.kind, name, period, busy_since: None });
        }
    }

    pub(super) fn on_turn(&mut self, index: usize, cx: &mut Context<'_, '_>) {
        let task = &mut self.tasks[index];
        cx.set_next_turn(task.period, Timer::Call(index));
        cx.meter.on_due(cx.member, task.kind);

        if task.busy_since.is_none() {
            task.busy_since = (task.kind != LoadKind::Requests).then_some(cx.now());
            self.submit(Attempt { task: index, since: cx.now(), number: 1 }, cx);
        }
    }

    pub(super) fn submit(&mut self, attempt: Attempt, cx: &mut Context<'_, '_>) {
        let task = &self.tasks[attempt.task];
        let command = task.command(cx);

        match cx.submit(command) {
            Some(Answer::RequestStarted(id)) => {
                self.requests.insert(id, attempt);
            }
            Some(_) => {
                self.locks.insert(task.name.clone(), attempt);
            }
            None => self.retry(attempt, cx),
        }
    }

    fn retry(&self, attempt: Attempt, cx: &mut Context<'_, '_>) {
        let kind = self.tasks[attempt.task].kind;
        if kind != LoadKind::Requests || attempt.number < REQUEST_TRIES {
            let delay = cx.load(kind).retry_delay * (0.5 + cx.random.fraction());
            cx.set_timer(delay, Timer::Retry(Attempt { number: attempt.number + 1, ..attempt }));
        }
    }

    pub(super) fn on_response<T>(
        &mut self,
        id: requests::RequestId,
        result: Result<T, impl Debug>,
        cx: &mut Context<'_, '_>,
    ) {
        let attempt = self.requests.remove(&id).expect("a request ends once");
        if let Err(error) = result {
            cx.meter.note(error);
            return self.retry(attempt, cx);
        }

        let task = &mut self.tasks[attempt.task];
        task.busy_since = None;
        cx.meter.on_completed(cx.member, task.kind, cx.now() - attempt.since);
    }

    pub(super) fn on_lock(&mut self, name: &str, state: LockState, cx: &mut Context<'_, '_>) {
        if matches!(state, LockState::Held { .. })
            && let Some(attempt) = self.locks.remove(name)
        {
            cx.meter.on_completed(cx.member, LoadKind::Locks, cx.now() - attempt.since);
            cx.set_timer(LOCK_HOLD_TIME, Timer::Unlock(attempt.task));
        }
    }

    pub(super) fn unlock(&mut self, index: usize, cx: &mut Context<'_, '_>) {
        let task = &mut self.tasks[index];
        task.busy_since = None;
        cx.submit(Command::Unlock(task.name.clone()));
    }

    /// Returns the start of each unfinished operation.
    pub(super) fn busy_since(&self) -> impl Iterator<Item = (LoadKind, f64)> {
        self.tasks.iter().filter_map(|task| Some((task.kind, task.busy_since?)))
    }
}

impl Task {
    fn command(&self, cx: &mut Context<'_, '_>) -> Command {
        let Load { bytes, timeout, .. } = *cx.load(self.kind);
        let value = vec![1; bytes];

        if self.kind == LoadKind::Requests {
            let key = cx.random.fraction().to_le_bytes();
            let within = Duration::from_secs_f64(timeout.unwrap_or(DEFAULT_REQUEST_TIMEOUT));
            Command::Request(ShardRequest::new(SHARD_SET, key, value).within(within))
        } else {
            Command::Lock(self.name.clone())
        }
    }
}
