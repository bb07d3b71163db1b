//! The command that runs under a lock, its counterpart for shards, and their shared log.
//!
//! A job logs its token and takes a kernel `flock` on a file named after the lock. The kernel releases the
//! `flock` when the job exits for any reason, so a refusal proves that two jobs run concurrently.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, thread};

use signal_hook::consts::SIGTERM;

use super::context::{Context, lock, monotonic, open_log};
use super::processes::parent_age;
use crate::options::JobOptions;
use crate::oracle::{AgentId, Event, Job, Launch, SHARD_PREFIX, Time};

const LOG: &str = "jobs.log";
/// The interval at which a job logs that it is still running. Logging the exit would not be enough, because
/// the job may receive SIGKILL.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run(options: &JobOptions) -> io::Result<()> {
    if options.ignore_sigterm {
        signal_hook::flag::register(SIGTERM, Arc::default())?;
    }
    let lock = env::var("BRUIT_LOCK").map_err(io::Error::other)?;
    let token = env::var("BRUIT_TOKEN").map_err(io::Error::other)?;
    let end = monotonic() + Duration::from_millis(options.hold_ms);

    // The launch time must precede the last check that the lock is held. The parent process (the supervisor
    // of `bruit lock`) makes that check, so use the parent's start time.
    let at = monotonic().saturating_sub(parent_age().unwrap_or_default());
    let launch = Launch { at, ttl: Duration::from_millis(options.ttl_ms) };
    let StartedJob { job, file, mut has_flock } =
        start(&options.dir, &lock, AgentId(options.agent), &token, launch)?;

    let mut heartbeat = monotonic() + HEARTBEAT_INTERVAL;
    while monotonic() < end {
        if monotonic() >= heartbeat {
            append(&options.dir, "running", &job)?;
            heartbeat = monotonic() + HEARTBEAT_INTERVAL;
        }

        // Keep trying to take the `flock`, so that an overlap with the next job is detected too.
        has_flock = has_flock || try_acquire(&file, &job)?;
        let pause = if has_flock { HEARTBEAT_INTERVAL } else { Duration::from_millis(20) };
        thread::sleep(pause.min(end.saturating_sub(monotonic())));
    }
    Ok(())
}

/// Returns the fields that identify a job that starts now.
pub(super) fn identity(lock: &str, agent: AgentId, token: &str) -> String {
    format!("{lock} {} {token} {}", agent.0, monotonic().as_micros())
}

/// Logs an event with the current time.
pub(super) fn append(dir: &Path, kind: &str, fields: &str) -> io::Result<()> {
    let line = format!("{kind} {} {fields}\n", monotonic().as_micros());
    open_log(&dir.join(LOG))?.write_all(line.as_bytes())
}

/// A job whose start has been logged.
struct StartedJob {
    /// The identity of the job in the log.
    job: String,
    file: File,
    has_flock: bool,
}

/// Logs the start of a job and tries to take its `flock`. Logs an overlap if another job holds the `flock`.
fn start(dir: &Path, lock: &str, agent: AgentId, token: &str, launch: Launch) -> io::Result<StartedJob> {
    let job = identity(lock, agent, token);
    let mut log = open_log(&dir.join(LOG))?;
    let launch = format!("launch {} {} {job}", launch.at.as_micros(), launch.ttl.as_millis());
    log.write_all(format!("{launch}\nstart {job}\n").as_bytes())?;

    let path = dir.join(format!("{lock}.flock"));
    let file = File::options().create(true).write(true).truncate(false).open(&path)?;
    let attempted = monotonic();
    let has_flock = try_acquire(&file, &job)?;
    if !has_flock {
        let holder = fs::read_to_string(&path)?;
        log.write_all(format!("overlap {} {job} {}\n", attempted.as_micros(), holder.trim()).as_bytes())?;
    }
    Ok(StartedJob { job, file, has_flock })
}

/// Holds the `flock` of a shard while a worker works on it.
#[derive(Debug)]
pub(super) struct ShardFlockGuard {
    job: String,
    /// `None` once the work has ended.
    file: Arc<Mutex<Option<File>>>,
    dir: PathBuf,
}

impl ShardFlockGuard {
    pub(super) fn start(
        dir: &Path,
        agent: AgentId,
        shard: u16,
        token: u64,
        launch: Launch,
    ) -> io::Result<Self> {
        let StartedJob { job, file, has_flock } =
            start(dir, &format!("{SHARD_PREFIX}{shard}"), agent, &token.to_string(), launch)?;
        let file = Arc::new(Mutex::new(Some(file)));

        if !has_flock {
            // Take the `flock` once its holder stops, so that an overlap with the shard's next owner is
            // detected too.
            let file = Arc::clone(&file);
            let job = job.clone();
            let is_refused =
                move || lock(&file).as_ref().is_some_and(|file| matches!(try_acquire(file, &job), Ok(false)));
            thread::spawn(move || {
                while is_refused() {
                    thread::sleep(Duration::from_millis(250));
                }
            });
        }
        Ok(Self { job, file, dir: dir.to_owned() })
    }
}

impl Drop for ShardFlockGuard {
    fn drop(&mut self) {
        append(&self.dir, "end", &self.job).expect("the start was logged to the same file");
        *lock(&self.file) = None;
    }
}

/// Takes the `flock` if it is free, and writes the holder's identity to the file.
fn try_acquire(file: &File, job: &str) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => file.write_all_at(format!("{job:100}").as_bytes(), 0).map(|()| true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Follows the log of all jobs.
#[derive(Debug)]
pub(super) struct JobLog {
    reader: BufReader<File>,
    line: String,
}

impl JobLog {
    pub(super) fn create(context: &Context) -> io::Result<Self> {
        File::create(context.dir.join(LOG))?;
        Self::open(&context.dir)
    }

    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self { reader: BufReader::new(File::open(dir.join(LOG))?), line: String::new() })
    }

    /// Returns the next complete line, with its times counted from `origin`.
    pub(super) fn read(&mut self, origin: Duration) -> io::Result<Option<(Time, Event)>> {
        self.reader.read_line(&mut self.line)?;
        if !self.line.ends_with('\n') {
            return Ok(None);
        }

        let line = std::mem::take(&mut self.line);
        parse(&line, origin)
            .map(Some)
            .ok_or_else(|| io::Error::other(format!("malformed line in {LOG}: {line:?}")))
    }

    /// Passes the complete new lines to the oracle.
    pub(super) fn poll(&mut self, context: &Context) -> io::Result<()> {
        while let Some((at, event)) = self.read(context.origin)? {
            context.oracle().record(at, event);
        }
        Ok(())
    }
}

fn parse(line: &str, origin: Duration) -> Option<(Time, Event)> {
    let time = |micros: &str| Duration::from_micros(micros.parse().ok()?).checked_sub(origin);
    let job = |fields: &[&str]| {
        let &[lock, agent, token, started] = fields else { return None };
        let agent = AgentId(agent.parse().ok()?);
        Some(Job { lock: lock.to_owned(), agent, token: token.parse().ok()?, started: time(started)? })
    };

    match line.split_whitespace().collect::<Vec<_>>().as_slice() {
        ["start", fields @ ..] => job(fields).map(|job| (job.started, Event::JobStarted(job))),
        ["launch", at, ttl, fields @ ..] => {
            // The launch time is the start time of the job's parent. Clamp it to zero, because an orphaned
            // job may have been adopted by a process that is older than the test.
            let launch =
                Launch { at: time(at).unwrap_or_default(), ttl: Duration::from_millis(ttl.parse().ok()?) };
            Some((launch.at, Event::Launched(job(fields)?, launch)))
        }
        ["running", at, fields @ ..] => Some((time(at)?, Event::JobRunning(job(fields)?))),
        ["end", at, fields @ ..] => Some((time(at)?, Event::ShardEnded(job(fields)?))),
        ["lost", at, fields @ ..] => {
            let Job { agent, lock, .. } = job(fields)?;
            Some((time(at)?, Event::LockLost { agent, lock }))
        }
        ["stale", at, recorded, fields @ ..] => {
            Some((time(at)?, Event::StaleToken { job: job(fields)?, recorded: recorded.parse().ok()? }))
        }
        ["overlap", at, fields @ ..] => {
            let (refused, holder) = fields.split_at_checked(4)?;
            Some((time(at)?, Event::Overlap { job: job(refused)?, holder: job(holder) }))
        }
        _ => None,
    }
}
