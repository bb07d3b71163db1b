//! The command that runs under a lock, the witness of a shard, and the log that both write.
//!
//! A job logs its token and takes a kernel `flock` on a file named after the lock. The kernel releases the
//! `flock` when the job exits for any reason, so a refusal proves that two jobs run concurrently.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, thread};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use signal_hook::consts::SIGTERM;

use super::context::{Context, lock, monotonic, open_log};
use crate::options::JobOptions;
use crate::oracle::{AgentId, Event, Job, SHARD_PREFIX, Time};

const LOG: &str = "jobs.log";

pub(super) fn run(options: &JobOptions) -> io::Result<()> {
    if options.ignore_sigterm {
        signal_hook::flag::register(SIGTERM, Arc::default())?;
    }
    let lock = env::var("BRUIT_LOCK").map_err(io::Error::other)?;
    let token = env::var("BRUIT_TOKEN").map_err(io::Error::other)?;
    let end = monotonic() + Duration::from_millis(options.hold_ms);
    let Start { job, file, has_flock } = start(&options.dir, &lock, AgentId(options.agent), &token)?;
    if !has_flock {
        // Take over when the holder exits, so that an overlap with the next job is detected too.
        while monotonic() < end && !try_acquire(&file, &job)? {
            thread::sleep(Duration::from_millis(20));
        }
    }
    thread::sleep(end.saturating_sub(monotonic()));
    Ok(())
}

/// A job whose start has been logged.
struct Start {
    /// The identity of the job in the log.
    job: String,
    file: File,
    has_flock: bool,
}

/// Logs the start of a job, tries to take its `flock`, and logs a refusal.
fn start(dir: &Path, lock: &str, agent: AgentId, token: &str) -> io::Result<Start> {
    let job = format!("{lock} {} {token} {}", agent.0, monotonic().as_micros());
    let mut log = open_log(&dir.join(LOG))?;
    log.write_all(format!("start {job}\n").as_bytes())?;

    let path = dir.join(format!("{lock}.flock"));
    let file = File::options().create(true).write(true).truncate(false).open(&path)?;
    let attempted = monotonic();
    let has_flock = try_acquire(&file, &job)?;
    if !has_flock {
        let holder = fs::read_to_string(&path)?;
        log.write_all(format!("overlap {} {job} {}\n", attempted.as_micros(), holder.trim()).as_bytes())?;
    }
    Ok(Start { job, file, has_flock })
}

/// Holds the `flock` of a shard while a worker works on it.
#[derive(Debug)]
pub(super) struct ShardWitness {
    job: String,
    /// `None` once the work has ended.
    file: Arc<Mutex<Option<File>>>,
    log: PathBuf,
}

impl ShardWitness {
    pub(super) fn start(dir: &Path, agent: AgentId, shard: u16, token: u64) -> io::Result<Self> {
        let Start { job, file, has_flock } =
            start(dir, &format!("{SHARD_PREFIX}{shard}"), agent, &token.to_string())?;
        let file = Arc::new(Mutex::new(Some(file)));
        if !has_flock {
            // Take over when the holder stops, so that an overlap with the next owner is detected too.
            let (file, job) = (Arc::clone(&file), job.clone());
            let is_refused =
                move || lock(&file).as_ref().is_some_and(|file| matches!(try_acquire(file, &job), Ok(false)));
            thread::spawn(move || {
                while is_refused() {
                    thread::sleep(Duration::from_millis(250));
                }
            });
        }
        Ok(Self { job, file, log: dir.join(LOG) })
    }
}

impl Drop for ShardWitness {
    fn drop(&mut self) {
        let logged =
            open_log(&self.log).and_then(|mut log| log.write_all(format!("end {}\n", self.job).as_bytes()));
        logged.expect("the start was logged to the same file");
        *lock(&self.file) = None;
    }
}

/// Takes the `flock` if it is free, and writes the holder's identity to the file.
fn try_acquire(file: &File, job: &str) -> io::Result<bool> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => file.write_all_at(format!("{job:100}").as_bytes(), 0).map(|()| true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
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
        let path = context.dir.join(LOG);
        File::create(&path)?;
        Ok(Self { reader: BufReader::new(File::open(path)?), line: String::new() })
    }

    /// Passes the complete new lines to the oracle.
    pub(super) fn poll(&mut self, context: &Context) -> io::Result<()> {
        while self.reader.read_line(&mut self.line)? > 0 && self.line.ends_with('\n') {
            let malformed = || io::Error::other(format!("malformed line in {LOG}: {:?}", self.line));
            let (at, event) = parse(&self.line, context.origin).ok_or_else(malformed)?;
            context.oracle().record(at, event);
            self.line.clear();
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
        ["end", fields @ ..] => job(fields).map(|job| (job.started, Event::ShardEnded(job))),
        ["overlap", at, fields @ ..] => {
            let (refused, holder) = fields.split_at_checked(4)?;
            Some((time(at)?, Event::Overlap { job: job(refused)?, holder: job(holder) }))
        }
        _ => None,
    }
}
