//! The state that all threads of a run share.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_gettime};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::processes::Children;
use super::settings::Settings;
use crate::options::{Options, Preset};
use crate::oracle::{AgentId, Check, Event, Limits, Oracle, Time};

/// Reads a clock that all processes of the machine share.
pub(super) fn monotonic() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("the monotonic clock is not negative")
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn open_log(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

/// The client processes of one agent. The harness locks this value while it injects a fault, so that no
/// client starts meanwhile.
#[derive(Debug, Default)]
pub(super) struct Clients {
    /// The binary of the running agent. `None` while no client may start.
    pub(super) binary: Option<PathBuf>,
    pub(super) pids: Vec<u32>,
}

/// Lets the main thread suspend the writes to the counter, and wait for those in flight.
#[derive(Debug, Default)]
pub(super) struct Increments {
    pub(super) is_suspended: bool,
    pub(super) in_flight: usize,
}

impl Increments {
    pub(super) fn begin(&mut self) -> io::Result<()> {
        if self.is_suspended {
            return Err(io::Error::other("increments are suspended"));
        }
        self.in_flight += 1;
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) seed: u64,
    pub(super) agents: usize,
    pub(super) preset: Preset,
    pub(super) settings: Settings,
    pub(super) limits: Limits,
    pub(super) dir: PathBuf,
    pub(super) bruit: PathBuf,
    pub(super) other: Option<PathBuf>,
    /// The agents that always run the `--other` binary because of `--other-voters`.
    pub(super) other_voters: &'static [AgentId],
    /// The path of this executable in `/proc`, which stays valid if the binary is rebuilt during the run.
    pub(super) program: PathBuf,
    /// The value of [`monotonic`] at the start of the run.
    pub(super) origin: Duration,
    pub(super) children: Children,
    pub(super) clients: Vec<Mutex<Clients>>,
    pub(super) writes_enabled: AtomicBool,
    pub(super) increments: Mutex<Increments>,
    /// The number of bytes of bulk broadcasts that the load generator has yet to send.
    pub(super) flood_bytes: Mutex<usize>,
    interrupted: Arc<AtomicBool>,
    oracle: Mutex<Oracle>,
    log: File,
}

impl Context {
    pub(super) fn new(
        options: &Options,
        seed: u64,
        dir: &Path,
        bruit: PathBuf,
        other: Option<PathBuf>,
    ) -> io::Result<Self> {
        let interrupted = Arc::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, Arc::clone(&interrupted))?;
        }

        let agents = usize::from(options.agents);
        let limits = Limits::new(options.preset.lease());
        let other_voters: &[AgentId] = if options.other_voters { &[AgentId(1), AgentId(3)] } else { &[] };
        let mut oracle = Oracle::new(agents, limits);
        let settings = Settings::new(seed, limits.lease);
        if other.is_some() {
            oracle.expect_no_increments();
        }
        if options.other_voters {
            oracle.check_only_exclusion(other_voters);
        }

        Ok(Self {
            seed,
            agents,
            preset: options.preset,
            settings,
            limits,
            dir: dir.to_owned(),
            bruit,
            other,
            other_voters,
            program: format!("/proc/{}/exe", std::process::id()).into(),
            origin: monotonic(),
            children: Children::default(),
            clients: (0..agents).map(|_| Mutex::default()).collect(),
            writes_enabled: AtomicBool::new(true),
            increments: Mutex::default(),
            flood_bytes: Mutex::default(),
            interrupted,
            oracle: Mutex::new(oracle),
            log: open_log(&dir.join("chaos.log"))?,
        })
    }

    pub(super) fn now(&self) -> Time {
        monotonic() - self.origin
    }

    pub(super) fn agent_ids(&self) -> impl Iterator<Item = AgentId> + use<> {
        (0..self.agents).map(AgentId)
    }

    /// Returns the path of one of an agent's files.
    pub(super) fn path(&self, agent: AgentId, extension: &str) -> PathBuf {
        self.dir.join(format!("{agent}.{extension}"))
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    pub(super) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        lock(&self.oracle)
    }

    pub(super) fn record(&self, event: Event) {
        // Reading the clock under the mutex keeps the history in order.
        let mut oracle = self.oracle();
        oracle.record(self.now(), event);
    }

    pub(super) fn add_finding(&self, check: Check, evidence: String) {
        self.oracle().report.add_finding(self.now(), check, evidence);
    }

    /// Prints a line, and appends it to the log file with the wall-clock time that the agents' logs use.
    pub(super) fn log(&self, text: &str) {
        let line = format!("{:7.1}s  {text}\n", self.now().as_secs_f64());
        let wall_clock = humantime::format_rfc3339_millis(SystemTime::now());
        // A closed pipe must not prevent the cleanup.
        let _ = io::stdout().write_all(line.as_bytes());
        let _ = (&self.log).write_all(format!("{wall_clock} {line}").as_bytes());
    }
}
