//! The signals that make the agent leave the cluster or reload its configuration.

use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use std::{io, process, thread};

use serde_json::json;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGXFSZ};
use signal_hook::flag;
use signal_hook::low_level::signal_name;

use crate::base::process::is_ignored;
use crate::member::log_line::Line;

/// The exit code after a second Ctrl-C, following the shell convention of 128 + SIGINT.
const EXIT_INTERRUPTED: i32 = 130;
/// Signals within this time of the first signal count as duplicates. `timeout` and some service managers
/// signal both a process and its group, whereas a deliberate second Ctrl-C comes later.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);

/// The action on SIGHUP, which is chosen once at start-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SighupAction {
    /// SIGHUP means that the agent's terminal was closed.
    Leave,
    /// SIGHUP is a reload request from a service manager or an administrator.
    Reload,
}

impl SighupAction {
    fn detect(has_config_file: bool) -> Self {
        // Opening `/dev/tty` succeeds only in a process with a controlling terminal.
        let has_terminal = || std::fs::File::open("/dev/tty").is_ok();
        if has_config_file && !has_terminal() { Self::Reload } else { Self::Leave }
    }
}

/// The signals that the agent waits for.
#[derive(Debug)]
pub(crate) struct Signals {
    incoming: signal_hook::iterator::Signals,
    sighup_action: SighupAction,
}

impl Signals {
    /// Registers the signal handlers. `has_config_file` is whether there is a configuration file to reload. Signals
    /// that were ignored at start-up stay ignored, such as SIGHUP under `nohup`, or SIGINT in a script's
    /// background job.
    ///
    /// SIGXFSZ gets a handler, so that exceeding `ulimit -f` fails the write instead of killing the agent.
    pub(crate) fn register(has_config_file: bool) -> io::Result<Self> {
        flag::register(SIGXFSZ, Arc::default())?;
        let signals = [SIGHUP, SIGINT, SIGTERM].into_iter().filter(|signal| !is_ignored(*signal));
        let incoming = signal_hook::iterator::Signals::new(signals)?;
        Ok(Self { incoming, sighup_action: SighupAction::detect(has_config_file) })
    }

    /// Starts a graceful shutdown at the first signal, and exits immediately at the second. SIGHUP never
    /// counts as the second signal, because several processes send it when a terminal closes.
    pub(crate) fn watch(
        mut self,
        shutdown_tx: Sender<ShutdownReason>,
        reload: impl Fn() + Send + 'static,
    ) -> io::Result<()> {
        let watch = move || {
            let mut first = None;
            for signal in self.incoming.forever() {
                if signal == SIGHUP && self.sighup_action == SighupAction::Reload {
                    if first.is_none() {
                        reload();
                    }
                    continue;
                }

                let first_at = *first.get_or_insert_with(Instant::now);
                if signal != SIGHUP && first_at.elapsed() > DUPLICATE_WINDOW {
                    process::exit(EXIT_INTERRUPTED);
                }
                let _ = shutdown_tx.send(ShutdownReason::Signal(signal));
            }
        };
        thread::Builder::new().name("bruit-signals".to_owned()).spawn(watch).map(drop)
    }
}

/// Returns the log line for a signal that makes the member leave.
pub(crate) fn signal_line(signal: i32) -> Line {
    let name = signal_name(signal).unwrap_or("a signal");
    let hint = if signal == SIGHUP {
        " (SIGHUP reloads the configuration only if the agent has --config and no terminal)"
    } else {
        ""
    };
    Line::new("signal", format!("received {name}, leaving the cluster{hint}"), json!({ "signal": name }))
}

/// The reason why the agent shuts down.
#[derive(Debug)]
pub(crate) enum ShutdownReason {
    /// This signal arrived.
    Signal(i32),
    /// `bruit leave` has completed, and its response was sent.
    Left,
    /// All voters of the temporary cluster have ended.
    ClusterEnded,
    /// The node has stopped by itself, for this reason.
    Stopped(String),
}
