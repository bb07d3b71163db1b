//! `bruit lock`: runs a command while this member holds a lock.
//!
//! On Linux, the job stays in the caller's process group, so no terminal job control is needed:
//!
//! | process | group | task |
//! |---|---|---|
//! | `wrapper` | the caller's | waits for the grant, forwards signals, and exits as the job did |
//! | `supervisor` | its own session | starts the job, ends all its descendants, and releases the lock |
//! | `job` | the caller's | the command |
//! | `witness` | the caller's | tells the wrapper whether a signal went to the whole group |
//!
//! Without a subreaper or `/proc`, the job runs in its own process group, under the same supervisor. `group`
//! is the wrapper for that case, and `terminal` implements its job control. `scope` finds a job's processes
//! in both cases. `session` is the connection to the agent, and `timer` measures the lock's deadlines.

#[cfg(target_os = "linux")]
mod descendants;
mod dispatch;
mod group;
#[cfg(target_os = "linux")]
mod hidden;
mod internal;
mod job;
pub(super) mod schedule;
mod scope;
mod session;
mod signals;
mod stderr;
mod supervisor;
mod terminal;
mod timer;
#[cfg(target_os = "linux")]
mod witness;
#[cfg(target_os = "linux")]
mod wrapper;

use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::{env, io};

use rustix::process::{Resource, Rlimit, setrlimit};
use serde::{Deserialize, Serialize};
use serde_json::json;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::base::duration::millis;
use crate::base::failure::Failure;
use crate::base::label::harmless;
use crate::base::output::{flush_output, print};
use crate::base::paths;
use crate::cli::{EXIT_LOCK_REFUSED, LockArgs};
use crate::client::registers::cluster_variable;
use crate::protocol::locks::LockRequest;
pub(crate) use dispatch::run_internal;
use session::Session;
use signals::{Pid1SignalGuard, SignalPipe, not_ignored};
use timer::Timer;

/// The exit codes for failures of `bruit lock` itself. They match those of `timeout` and `env`.
const EXIT_BUSY: u8 = 124;
const EXIT_NOT_RUNNABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;
const EXIT_LOCK_LOST: u8 = 143;

/// The environment variable that lists the fencing tokens of all locks under which a command runs, separated
/// by spaces. Nested `bruit lock` commands each add a token.
const LOCK_TOKENS_VARIABLE: &str = "BRUIT_LOCK_TOKENS";

/// How a request waits for its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Queueing {
    InOrder,
    /// The newest waiter usually wins, because a rolling restart has already passed its host (rule E36).
    Standby,
}

/// A command, and the environment variables that are added for it.
#[derive(Debug, Serialize, Deserialize)]
struct Job {
    command: Vec<OsString>,
    variables: Vec<(String, OsString)>,
}

/// The result of a job whose processes have all exited.
#[derive(Debug, Serialize, Deserialize)]
enum Outcome {
    /// The job exited with this wait status while the lock was held.
    Exited(i32),
    /// Like `Exited`, but the supervisor had to stop background processes of the job.
    LeftProcesses(i32),
    /// The job was stopped because the lock was lost or the supervisor was killed. Contains the reason.
    Lost(String),
    NotStarted(String),
}

/// Waits for a lock and runs the command. The failure carries the exit code.
pub(crate) fn lock(args: &LockArgs, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    run(args, Queueing::InOrder, control, json).map_err(|failure| {
        let code = if let Failure::Exit(code, _) = failure { code } else { EXIT_LOCK_REFUSED };
        stderr::exit_failure(code, failure.to_string())
    })
}

fn run(args: &LockArgs, queueing: Queueing, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    let inherited = internal::InheritedFds::list();
    #[cfg(target_os = "linux")]
    let can_find_descendants = hidden::is_discovery_supported();
    let pid1_guard = Pid1SignalGuard::install().map_err(Failure::refused)?;

    let enclosing = env::var(LOCK_TOKENS_VARIABLE).unwrap_or_default();
    let request = LockRequest {
        name: args.name.clone(),
        wait_ms: args.wait.map(millis),
        attempt: args.attempt,
        accept: true,
        min_hold_ms: args.min_hold.map(millis),
        ttl_ms: args.ttl.map(millis),
        inside: enclosing.split_whitespace().map(str::to_owned).collect(),
        stops_on_close: true,
        standby: queueing == Queueing::Standby,
    };
    let session = Session::acquire(request, control.clone())?;
    if args.command.is_empty() {
        return hold(session, pid1_guard, json);
    }

    let token = &session.grant().token;
    let tokens = format!("{enclosing} {token}");
    let variables =
        [("BRUIT_LOCK", &*args.name), ("BRUIT_TOKEN", token), (LOCK_TOKENS_VARIABLE, tokens.trim())];
    let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value.into()));
    let variables = variables.chain([cluster_variable(session.grant())]);
    let control = control.map(paths::socket_for_job);
    let variables = variables.chain(control.map(|path| ("BRUIT_CONTROL".to_owned(), path.into()))).collect();
    let job = Job { command: args.command.clone(), variables };

    #[cfg(target_os = "linux")]
    if let Some(inherited) = inherited
        && can_find_descendants
    {
        return wrapper::run(session, job, inherited).exit();
    }
    group::run(session, job, pid1_guard).exit()
}

/// Prints the token, and holds the lock until a signal arrives.
fn hold(mut session: Session, pid1_guard: Pid1SignalGuard, json: bool) -> Result<(), Failure> {
    let signals = SignalPipe::new(not_ignored([SIGHUP, SIGINT, SIGTERM])).map_err(Failure::refused)?;
    drop(pid1_guard);
    let timer = Timer::new().map_err(Failure::refused)?;

    print(if json { json!(session.grant()).to_string() } else { session.grant().token.clone() });
    flush_output()?;

    while session.update() && !signals.take() {
        timer.wait([session.source(), Some(signals.as_fd())], Some(session.deadline()));
    }

    let is_lost = !session.update();
    let reason = session.release();
    if is_lost { Err(Failure::Exit(EXIT_LOCK_LOST, reason)) } else { Ok(()) }
}

/// The failure of a command that cannot be executed.
fn not_runnable(program: &OsStr, error: &io::Error) -> Failure {
    let code = if error.kind() == io::ErrorKind::NotFound { EXIT_NOT_FOUND } else { EXIT_NOT_RUNNABLE };
    stderr::exit_failure(code, format!("{}: {error}", harmless(&program.to_string_lossy())))
}

impl Outcome {
    /// Propagates the job's exit code or fatal signal to the caller.
    fn exit(self) -> Result<(), Failure> {
        let status = match self {
            Self::Exited(status) => ExitStatus::from_raw(status),
            Self::LeftProcesses(status) => {
                stderr::warn_if_writable(
                    "stopped background processes that the command left running; to let them finish, make the \
                     command wait for them",
                );
                ExitStatus::from_raw(status)
            }
            Self::Lost(reason) => {
                return Err(Failure::Exit(EXIT_LOCK_LOST, format!("{reason}; the command was stopped")));
            }
            Self::NotStarted(reason) => {
                return Err(Failure::Exit(
                    EXIT_LOCK_REFUSED,
                    format!("{reason}; the command was not started"),
                ));
            }
        };

        if let Some(signal) = status.signal()
            && !signals::is_init()
        {
            // Die from the same signal as the job. After Ctrl-C, a shell aborts its script only if its child
            // was killed by the signal.
            let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
            let _ = signal_hook::low_level::emulate_default_handler(signal);
        }

        match status.code().or_else(|| status.signal().map(|signal| 128 + signal)) {
            Some(0) => Ok(()),
            code => {
                Err(Failure::Exit(code.and_then(|code| code.try_into().ok()).unwrap_or(1), String::new()))
            }
        }
    }
}
