//! Where everything goes that is logged: the agent's lines to standard output, and what other parts of the program tell `tracing` to
//! standard error. The events of the drivers are left out, because the lines tell the same with more words.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use bruit_udp::core::Time;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::reload::Handle;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, fmt, reload};

use crate::base::duration::millis;
use crate::cli::LogLevel;
use crate::member::log_line::Line;
use crate::protocol::line::LineView;

/// The target of the agent's lines.
const LINES: &str = "bruit::agent";

/// Changes the level while the agent runs.
static LEVEL: OnceLock<Handle<LevelFilter, Registry>> = OnceLock::new();

/// Prints what is logged from now on, in the whole process.
pub(crate) fn start(level: LogLevel, json: bool) {
    let (filter, handle) = reload::Layer::new(level.filter());
    let is_foreign =
        filter_fn(|about| !about.target().starts_with("bruit::") || about.target() == "bruit::network");
    let others = fmt::layer().with_ansi(false).with_writer(std::io::stderr).with_filter(is_foreign);
    // It fails if the process has a subscriber already, and then that one decides.
    if tracing_subscriber::registry().with(filter).with(Lines { json }).with(others).try_init().is_ok() {
        let _ = LEVEL.set(handle);
    }
}

/// Prints only what is as urgent as this from now on.
pub(crate) fn set_level(level: LogLevel) {
    if let Some(handle) = LEVEL.get() {
        let _ = handle.modify(|filter| *filter = level.filter());
    }
}

/// Logs a line of an agent. `at_ms` is the time by the clock of its node.
pub(crate) fn tell(agent: &str, line: &Line, at_ms: u64) {
    let Line { event, text, fields, level } = line;
    let fields = fields.to_string();
    match *level {
        Level::ERROR => tracing::error!(target: LINES, agent, event, at_ms, fields, "{text}"),
        Level::WARN => tracing::warn!(target: LINES, agent, event, at_ms, fields, "{text}"),
        _ => tracing::info!(target: LINES, agent, event, at_ms, fields, "{text}"),
    }
}

/// Prints the lines.
struct Lines {
    json: bool,
}

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() != LINES {
            return;
        }
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut line = LineView {
            time_ms: millis(since),
            level: event.metadata().level().as_str().to_lowercase(),
            ..LineView::default()
        };
        event.record(&mut line);
        let text = if self.json { line.json() } else { line.text() };
        // If the output has no reader any more, the member still goes on.
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{text}").and_then(|()| out.flush());
        drop(out);
        FOLLOWERS.lock().unwrap_or_else(PoisonError::into_inner).retain(|follower| follower.pass(&line));
    }
}

/// The callers that read the lines as well.
static FOLLOWERS: Mutex<Vec<Follower>> = Mutex::new(Vec::new());
/// The most lines that wait for a caller who reads slowly.
const WAITING_MAX: usize = 1_024;

#[derive(Debug)]
struct Follower {
    lines: SyncSender<LineView>,
    missed: Arc<AtomicU64>,
}

impl Follower {
    /// Gives the line to the caller. Returns whether the caller is still there.
    fn pass(&self, line: &LineView) -> bool {
        match self.lines.try_send(line.clone()) {
            Ok(()) => true,
            Err(TrySendError::Full(_)) => {
                self.missed.fetch_add(1, Ordering::Relaxed);
                true
            }
            Err(TrySendError::Disconnected(_)) => false,
        }
    }
}

/// The lines from now on, for one caller.
#[derive(Debug)]
pub(crate) struct Followed {
    lines: Receiver<LineView>,
    missed: Arc<AtomicU64>,
}

impl Followed {
    pub(crate) fn recv_timeout(&self, within: Duration) -> Result<LineView, RecvTimeoutError> {
        self.lines.recv_timeout(within)
    }

    /// How many lines were left out since the last call, because they were not read in time.
    pub(crate) fn take_missed(&self) -> u64 {
        self.missed.swap(0, Ordering::Relaxed)
    }
}

/// Reads the lines that are printed from now on.
pub(crate) fn follow() -> Followed {
    let (sender, lines) = sync_channel(WAITING_MAX);
    let missed = Arc::new(AtomicU64::new(0));
    let follower = Follower { lines: sender, missed: Arc::clone(&missed) };
    FOLLOWERS.lock().unwrap_or_else(PoisonError::into_inner).push(follower);
    Followed { lines, missed }
}

/// Prints the lines of one agent, each with its name and the time of day in UTC, so that those of several agents can be mixed.
#[derive(Clone, Debug)]
pub(crate) struct Printer {
    pub(crate) name: String,
}

impl Printer {
    /// Prints a line; `at` is the time by the node's clock. If the output has no reader any more, the member still goes on.
    pub(crate) fn print(&self, line: &Line, at: Time) {
        tell(&self.name, line, at.as_millis());
    }
}
