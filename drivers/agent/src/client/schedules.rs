//! `bruit schedules` lists the records of all schedules, and `bruit run-now` requests a run.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bruit::internal::schedule::{
    KEY_PREFIX, PendingRequest, REQUEST_PREFIX, RunRequest, RunState, ScheduleStatus,
};
use jiff::Timestamp;
use serde_json::json;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag::register_usize;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::{harmless, quoted};
use crate::base::output::{print, print_raw, warn};
use crate::base::table::table;
use crate::client::registers::{self, Session};
use crate::protocol::Request;

/// A schedule is overdue if no run has started or succeeded this many seconds after a due time.
const START_TOLERANCE: u64 = 10;
/// A running job is overdue after this many seconds, as in the documented alert. Its member may have crashed.
const RUN_TOLERANCE: u64 = 3_600;
/// A shell reports a process that a signal has ended with this exit code, plus the number of the signal.
const SIGNAL_EXIT_BASE: u8 = 128;
/// How often `run-now` checks whether its run has started.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Why a schedule needs an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Problem {
    Blocked,
    Overdue,
    RulesDiffer,
}

impl Problem {
    fn of(status: &ScheduleStatus, now: SystemTime) -> Option<Self> {
        if status.is_blocked(now) {
            return Some(Self::Blocked);
        }

        let tolerance = if status.is_running() { RUN_TOLERANCE } else { START_TOLERANCE };
        let is_late = unix_seconds(now).saturating_sub(status.success_due) > tolerance;
        let overdue = (is_late && status.state != RunState::Unreadable).then_some(Self::Overdue);
        overdue.or(status.rule_reverted.then_some(Self::RulesDiffer))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Blocked => "blocked",
            Self::Overdue => "overdue",
            Self::RulesDiffer => "rules-differ",
        }
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::Blocked => {
                "blocked: the record was written in the future, so no run starts. Correct the clocks, and then run \
                 `bruit register delete bruit.schedule/NAME`"
            }
            Self::Overdue => {
                "overdue: a due run has not succeeded. If `bruit locks` shows no holder, start the schedule again. \
                 `bruit run-now NAME` repeats a failed run, and `bruit register delete bruit.schedule/NAME` retires a job"
            }
            Self::RulesDiffer => {
                "rules-differ: the rule has changed back, so a host may still have an earlier one. The log of \
                 `bruit schedule` names both; give all hosts the same rule and zone"
            }
        }
    }
}

pub(super) fn list(control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let registers = registers::list(&Session::open(control)?, KEY_PREFIX)?;
    let schedules: Vec<ScheduleStatus> = registers
        .iter()
        .filter_map(|register| ScheduleStatus::read(&register.key, &register.value.to_vec()?))
        .collect();
    let problems: Vec<_> = schedules.iter().map(|status| Problem::of(status, SystemTime::now())).collect();

    if json {
        let mut entries = json!(schedules);
        for (index, problem) in problems.iter().enumerate() {
            entries[index]["problem"] = json!(problem.map(Problem::name));
        }
        print(json!({ "schedules": entries }));
        return Ok(());
    }

    let rows: Vec<_> =
        schedules.iter().zip(&problems).map(|(status, problem)| row(status, *problem)).collect();
    print_raw(&table(["NAME", "RULE", "LAST", "RESULT", "MEMBER", "NEXT", "ERROR"], &rows));
    for problem in [Problem::Blocked, Problem::Overdue, Problem::RulesDiffer] {
        if problems.contains(&Some(problem)) {
            print(problem.remedy());
        }
    }
    Ok(())
}

/// Stores a request for a run, waits until a holder has taken it, and removes it again.
pub(super) fn run_now(
    name: &str,
    wait: Duration,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let session = Session::open(control)?;
    let (before, request) = read(&session, name)?;
    if before.is_blocked(SystemTime::now()) {
        return Err(Failure::Refused(Problem::Blocked.remedy().to_owned()));
    }
    if before.is_running() {
        warn(&format!("waiting for the current run on {}", harmless(&before.member)));
    }

    let key = format!("{REQUEST_PREFIX}{name}");
    let signal = catch_interrupts()?;
    let expires = unix_seconds(SystemTime::now()).saturating_add(wait.as_secs()).saturating_add(1);
    let value = Bytes::of(json!(PendingRequest::new(request, expires)).to_string().as_bytes());
    session.request(&Request::RegisterPut { key: key.clone(), value, expect: None, fence: None })?;

    let started = Instant::now();
    let interrupted_by = || u8::try_from(signal.load(Ordering::SeqCst)).ok().filter(|signal| *signal != 0);
    while started.elapsed() < wait && interrupted_by().is_none() && read(&session, name)?.1 == request {
        thread::sleep(POLL_INTERVAL);
    }
    session.request(&Request::RegisterDelete { key, expect: None, fence: None })?;

    // A regular run that has fallen due meanwhile also serves the request.
    let (after, next_request) = read(&session, name)?;
    if let Some(signal) = interrupted_by().filter(|_| next_request == request) {
        return Err(Failure::Exit(
            SIGNAL_EXIT_BASE + signal,
            format!("the request to run {} is withdrawn", quoted(name)),
        ));
    }
    if next_request == request || after.rule != before.rule || after.state == RunState::Skipped {
        return Err(not_started(&after));
    }

    let text = format!(
        "{} has started on {}; `bruit schedules` shows the result",
        quoted(name),
        harmless(&after.member)
    );
    print(if json { json!(after).to_string() } else { text });
    Ok(())
}

/// Returns the number of the signal that has asked this process to stop, or 0. The process must withdraw its request
/// first.
fn catch_interrupts() -> Result<Arc<AtomicUsize>, Failure> {
    let caught = Arc::new(AtomicUsize::new(0));
    for signal in
        [SIGHUP, SIGINT, SIGTERM].into_iter().filter(|signal| !crate::base::process::is_ignored(*signal))
    {
        register_usize(signal, Arc::clone(&caught), signal.unsigned_abs() as usize)
            .map_err(Failure::refused)?;
    }
    Ok(caught)
}

/// Returns a schedule's status, and the request that its holder would take next.
fn read(session: &Session, name: &str) -> Result<(ScheduleStatus, RunRequest), Failure> {
    let key = format!("{KEY_PREFIX}{name}");
    let unknown =
        || Failure::Refused(format!("unknown schedule {}; `bruit schedules` lists them", quoted(name)));
    let record = session.get(&key, None)?.ok_or_else(unknown)?;

    let request = RunRequest::new(&record).map_err(|text| Failure::Refused(harmless(&text)))?;
    Ok((ScheduleStatus::read(&key, &record).ok_or_else(unknown)?, request))
}

fn not_started(status: &ScheduleStatus) -> Failure {
    let cause = if status.is_running() {
        "the current run has not ended; repeat this command later, or pass a longer --wait"
    } else {
        "no holder has taken the request. Check that `bruit locks` shows one"
    };
    Failure::Refused(format!("{} was not started: {cause}", quoted(&status.name)))
}

pub(super) fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn row(status: &ScheduleStatus, problem: Option<Problem>) -> [String; 7] {
    let is_stopped = status.state == RunState::Running && !status.is_running();
    let mut result =
        if is_stopped { "interrupted".to_owned() } else { format!("{:?}", status.state).to_lowercase() };
    if status.attempt > 1 {
        result += &format!(" (attempt {})", status.attempt);
    }
    if let Some(problem) = problem {
        result += &format!(", {}", problem.name());
    }

    let zone = status.rule.rsplit(' ').next().unwrap_or_default();
    let format = |time: Option<u64>| time.and_then(|time| local_time(time, zone)).unwrap_or_default();
    let last = format(status.due);
    let next = format((status.state != RunState::Unreadable).then_some(status.next));
    [&status.name, &status.rule, &last, &result, &status.member, &next, &status.error]
        .map(|text| harmless(text))
}

/// Formats seconds since 1970 in a time zone, or in UTC if the zone is unknown.
pub(super) fn local_time(seconds: u64, zone: &str) -> Option<String> {
    let time = Timestamp::from_second(seconds.try_into().ok()?).ok()?;
    let local = time.in_tz(zone.trim()).or_else(|_| time.in_tz("UTC")).ok()?;
    Some(local.strftime("%a %Y-%m-%d %H:%M:%S %Z").to_string())
}
