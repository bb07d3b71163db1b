//! The scheduled jobs, and the checks of each start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit::tokio::coordination::{RunState, ScheduleStatus};
use bruit::tokio::{Schedule, TaskResult};
use bruit_sim::tokio::Host;

pub(super) const NIGHTLY: &str = "0 3 * * *";
pub(super) const ZONE: &str = "Europe/Berlin";
pub(super) const PANIC: &str = "the job has panicked on purpose";
const STEP: Duration = Duration::from_millis(500);

pub(super) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// What has happened to one schedule. Times are due times, in seconds since 1970.
#[derive(Debug, Default)]
pub(super) struct History {
    latest_start: (u64, u32),
    /// The graceful stops of any member, and those before the first start of the latest run.
    leaves: u32,
    earlier_leaves: u32,
    /// The latest record that any member has listed.
    pub(super) status: Option<ScheduleStatus>,
    token_max: u64,
    violation: Option<String>,
    pub(super) completed: BTreeSet<u64>,
    pub(super) recorded_success: u64,
    pub(super) recorded_attempts: u32,
    pub(super) delay_max: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log(Arc<Mutex<BTreeMap<String, History>>>);

impl Log {
    pub(super) fn of<T>(&self, name: &str, access: impl FnOnce(&mut History) -> T) -> T {
        access(self.0.lock().unwrap().entry(name.to_owned()).or_default())
    }

    pub(super) fn first_violation(&self) -> Option<String> {
        let histories = self.0.lock().unwrap();
        histories.iter().find_map(|(name, history)| Some(format!("{name}: {}", history.violation.as_ref()?)))
    }

    pub(super) fn count_leave(&self) {
        for history in self.0.lock().unwrap().values_mut() {
            history.leaves += 1;
        }
    }

    /// Returns a schedule whose record has moved beyond a due time that no completed job covers, without
    /// showing it.
    pub(super) fn silent_loss(&self) -> Option<String> {
        let histories = self.0.lock().unwrap();
        histories.values().find_map(|history| {
            let status = history.status.as_ref()?;
            let due = status.due?;
            let is_overdue = status.success_due <= due && status.state != RunState::Succeeded;
            (!is_overdue && !history.completed.contains(&due)).then(|| format!("{status:?}"))
        })
    }

    pub(super) fn observe(&self, statuses: Vec<ScheduleStatus>) {
        for status in statuses {
            self.of(&status.name, |history| {
                history.recorded_success = history.recorded_success.max(status.last_success.unwrap_or(0));
                history.recorded_attempts = status.attempt;
                history.status = Some(status.clone());
            });
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) due: SystemTime,
    pub(super) number: u32,
    pub(super) since: Option<SystemTime>,
}

#[derive(Clone)]
pub(super) struct Job {
    pub(super) schedule: Schedule,
    pub(super) host: Host,
    log: Log,
    attempts: u32,
    window: Duration,
    steps: u32,
}

impl Job {
    pub(super) fn all(host: &Host, log: &Log) -> [Self; 8] {
        let every = |name, period| Schedule::every(name, Duration::from_secs(period)).unwrap();
        let nightly = |name| Schedule::cron(name, NIGHTLY, ZONE).unwrap();
        [
            (every("often", 2), 3, Duration::MAX, 1),
            (every("long", 5), 3, Duration::MAX, 24),
            (every("flaky", 25), 3, Duration::MAX, 6),
            (every("punctual", 10), 3, Duration::from_secs(3), 6),
            (nightly("nightly"), 3, Duration::MAX, 8),
            (nightly("backup"), 2, Duration::MAX, 80),
            (nightly("panicking"), 3, Duration::MAX, 1),
            (nightly("once"), 1, Duration::MAX, 8),
        ]
        .map(|(schedule, attempts, window, steps)| {
            let schedule = schedule.attempts(attempts).start_within(window);
            Self { schedule, host: host.clone(), log: log.clone(), attempts, window, steps }
        })
    }

    pub(super) async fn run(self, attempt: Attempt, token: impl Fn() -> Option<u64>) -> TaskResult {
        let name = self.schedule.name();
        self.log.of(name, |history| self.check_start(history, attempt));

        for _ in 0..self.steps {
            if let Some(token) = token() {
                self.log.of(name, |history| {
                    if std::mem::replace(&mut history.token_max, token) > token {
                        history.violation = Some("two runs overlap".to_owned());
                    }
                });
            }
            tokio::time::sleep(STEP).await;
        }

        assert!(name != "panicking" || attempt.number > 1, "{PANIC}");
        if name == "flaky" && self.host.random().is_multiple_of(2) {
            return Err("the job has failed".into());
        }
        self.log.of(name, |history| history.completed.insert(seconds(attempt.due)));
        Ok(())
    }

    fn check_start(&self, history: &mut History, attempt: Attempt) {
        let due = seconds(attempt.due);
        let since = attempt.since.map_or(0, seconds);
        let delay = self.host.wall_clock().duration_since(attempt.due).ok();
        if history.latest_start.0 != due {
            history.earlier_leaves = history.leaves;
        }

        let free_stops = if self.attempts > 1 { history.leaves - history.earlier_leaves } else { 0 };
        let rules = [
            (history.latest_start < (due, attempt.number), "an attempt repeats, or the runs go back"),
            (attempt.number <= self.attempts + free_stops, "too many attempts"),
            (due > history.recorded_success, "a recorded success runs again"),
            (since >= history.recorded_success, "`since` misses a recorded success"),
            (since == 0 || history.completed.contains(&since), "`since` names a run that did not complete"),
            (
                delay.is_some_and(|delay| delay.as_secs() <= self.window.as_secs()),
                "a start outside its window",
            ),
        ];
        if let Some((_, text)) = rules.iter().find(|(holds, _)| !holds) {
            history.violation = Some(format!("{text}: {attempt:?}"));
        }

        history.latest_start = (due, attempt.number);
        history.recorded_success = history.recorded_success.max(since);
        history.delay_max = history.delay_max.max(delay.unwrap_or_default());
    }
}
