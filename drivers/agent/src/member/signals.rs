//! The signals that make the agent leave, or read its configuration again.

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

/// The exit code after a second Ctrl-C, which is the one that shells use.
const INTERRUPTED: i32 = 130;
/// Signals that follow the first one this soon are one event with it. `timeout` and some service managers signal a process and its group,
/// and nobody presses Ctrl-C twice within this time to end a leave that has lasted too long.
const ONE_EVENT: Duration = Duration::from_millis(100);

/// What SIGHUP means. It is decided once, at the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HangUp {
    /// The terminal of the agent is closed.
    Leave,
    /// A service manager or an administrator asks a service to read its configuration again.
    Reload,
}

impl HangUp {
    fn meant(has_file: bool) -> Self {
        // Only a process with a controlling terminal can open it by this name.
        let has_terminal = || std::fs::File::open("/dev/tty").is_ok();
        if has_file && !has_terminal() { Self::Reload } else { Self::Leave }
    }
}

/// The signals that the agent waits for.
#[derive(Debug)]
pub(crate) struct Signals {
    waiting: signal_hook::iterator::Signals,
    hang_up: HangUp,
}

impl Signals {
    /// Waits for signals from now on. `has_file` says whether there is a configuration that can be read again. A signal that was ignored
    /// when the agent started stays ignored: `nohup` does that with SIGHUP, and a shell with SIGINT for the background jobs of a script.
    ///
    /// A file that reaches the limit of `ulimit -f` is a write that fails, as on a full disk. Without a handler SIGXFSZ would end the agent.
    pub(crate) fn register(has_file: bool) -> io::Result<Self> {
        flag::register(SIGXFSZ, Arc::default())?;
        let signals = [SIGHUP, SIGINT, SIGTERM].into_iter().filter(|signal| !is_ignored(*signal));
        let waiting = signal_hook::iterator::Signals::new(signals)?;
        Ok(Self { waiting, hang_up: HangUp::meant(has_file) })
    }

    /// Ends the agent at the first signal, and the process at a later one. A closed terminal is one event although several processes tell
    /// of it: SIGHUP does not count as the second signal.
    pub(crate) fn watch(mut self, ends: Sender<End>, reload: impl Fn() + Send + 'static) -> io::Result<()> {
        let watch = move || {
            let mut first = None;
            for signal in self.waiting.forever() {
                if signal == SIGHUP && self.hang_up == HangUp::Reload {
                    if first.is_none() {
                        reload();
                    }
                    continue;
                }
                let asked = *first.get_or_insert_with(Instant::now);
                if signal != SIGHUP && asked.elapsed() > ONE_EVENT {
                    process::exit(INTERRUPTED);
                }
                let _ = ends.send(End::Signal(signal));
            }
        };
        thread::Builder::new().name("bruit-signals".to_owned()).spawn(watch).map(drop)
    }
}

/// The line for a signal that makes the member leave.
pub(crate) fn leaving(signal: i32) -> Line {
    let name = signal_name(signal).unwrap_or("a signal");
    let why = if signal == SIGHUP {
        " (SIGHUP reloads the configuration only if the agent has --config and no terminal)"
    } else {
        ""
    };
    Line::new("signal", format!("received {name}, leaving the cluster{why}"), json!({ "signal": name }))
}

/// The reason why the agent ends.
#[derive(Debug)]
pub(crate) enum End {
    /// This signal arrived.
    Signal(i32),
    /// `bruit leave` has ended, and its answer was sent.
    Left,
    /// The node has stopped by itself, for this reason.
    Stopped(String),
}
