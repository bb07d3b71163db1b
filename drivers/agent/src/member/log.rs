//! Log output. The agent's own log goes to standard output, and other `tracing` events go to standard error.
//! The drivers' events are omitted, because the agent logs the same notices in more detail.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use bruit::core::Time;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::reload::Handle;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, fmt, reload};

use crate::base::duration::millis;
use crate::base::output;
use crate::cli::LogLevel;
use crate::member::dev;
use crate::member::log_line::Line;
use crate::protocol::line::LineView;

/// The `tracing` target of the agent's log lines.
const LOG_TARGET: &str = "bruit::agent";
/// The target of the library's lines about certificates. They have no notice from which the agent could log them.
const TLS_TARGET: &str = "bruit::tls";

/// The name of this member, as of the first line.
static AGENT: OnceLock<String> = OnceLock::new();

/// The handle for changing the log level at run time.
static LEVEL: OnceLock<Handle<LevelFilter, Registry>> = OnceLock::new();

/// The format of the log on standard output. `bruit monitor` clients receive every line regardless of the
/// format.
#[derive(Debug)]
pub(crate) enum Format {
    Json,
    Text,
    /// Text for `--dev`. Routine lines appear only with `--log-level debug`.
    Dev(dev::LogFilter),
}

impl Format {
    /// Formats a line, or returns `None` if the line is hidden.
    fn render(&self, line: &LineView) -> Option<String> {
        match self {
            Self::Json => Some(line.json()),
            Self::Dev(filter) if filter.hides(line) && !is_debug_enabled() => None,
            Self::Text | Self::Dev(_) => Some(line.text()),
        }
    }
}

fn is_debug_enabled() -> bool {
    LEVEL.get().and_then(Handle::clone_current).is_some_and(|level| level >= LevelFilter::DEBUG)
}

/// Installs the process-wide `tracing` subscriber.
pub(crate) fn start(level: LogLevel, format: Format) {
    let (filter, handle) = reload::Layer::new(level.filter());
    let is_foreign = filter_fn(|metadata| {
        !metadata.target().starts_with("bruit::") || metadata.target() == "bruit::network"
    });
    let stderr_layer = fmt::layer().with_ansi(false).with_writer(std::io::stderr).with_filter(is_foreign);

    // If the process already has a subscriber, that subscriber stays in effect.
    if tracing_subscriber::registry()
        .with(filter)
        .with(LogLayer { format, has_journal: output::is_journal(std::io::stdout()) })
        .with(stderr_layer)
        .try_init()
        .is_ok()
    {
        let _ = LEVEL.set(handle);
    }
}

/// Changes the minimum log level.
pub(crate) fn set_level(level: LogLevel) {
    if let Some(handle) = LEVEL.get() {
        let _ = handle.modify(|filter| *filter = level.filter());
    }
}

/// Emits a log line. `at_ms` is the time on the node's clock.
pub(crate) fn emit(agent: &str, line: &Line, at_ms: u64) {
    let Line { event, text, fields, level } = line;
    let fields = fields.to_string();
    AGENT.get_or_init(|| agent.to_owned());

    match *level {
        Level::ERROR => tracing::error!(target: LOG_TARGET, agent, event, at_ms, fields, "{text}"),
        Level::WARN => tracing::warn!(target: LOG_TARGET, agent, event, at_ms, fields, "{text}"),
        _ => tracing::info!(target: LOG_TARGET, agent, event, at_ms, fields, "{text}"),
    }
}

/// The `tracing` layer that writes log lines to standard output and to monitors.
struct LogLayer {
    format: Format,
    has_journal: bool,
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if ![LOG_TARGET, TLS_TARGET].contains(&event.metadata().target()) {
            return;
        }

        let unix_time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut line = LineView {
            time_ms: millis(unix_time),
            level: event.metadata().level().as_str().to_lowercase(),
            ..LineView::default()
        };
        event.record(&mut line);
        if event.metadata().target() == TLS_TARGET {
            line.agent = AGENT.get().cloned().unwrap_or_default();
            line.fields.insert("text".to_owned(), line.text.as_str().into());
        }

        if let Some(text) = self.format.render(&line) {
            let priority = match *event.metadata().level() {
                Level::ERROR if self.has_journal => output::JOURNAL_ERROR,
                Level::WARN if self.has_journal => output::JOURNAL_WARNING,
                _ => "",
            };

            // Write errors are ignored, so that a closed standard output does not stop the member.
            let mut out = std::io::stdout().lock();
            let _ = writeln!(out, "{priority}{text}").and_then(|()| out.flush());
        }

        MONITORS.lock().unwrap_or_else(PoisonError::into_inner).retain(|monitor| monitor.send(&line));
    }
}

/// The connected `bruit monitor` clients.
static MONITORS: Mutex<Vec<MonitorSender>> = Mutex::new(Vec::new());
/// The maximum number of lines that are queued for a slow monitor.
const MONITOR_QUEUE_MAX: usize = 1_024;

#[derive(Debug)]
struct MonitorSender {
    lines: SyncSender<LineView>,
    missed: Arc<AtomicU64>,
}

impl MonitorSender {
    /// Queues a line for the monitor. Returns `false` if the monitor has disconnected.
    fn send(&self, line: &LineView) -> bool {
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

/// The receiving end of one monitor's queue.
#[derive(Debug)]
pub(crate) struct MonitorReceiver {
    lines: Receiver<LineView>,
    missed: Arc<AtomicU64>,
}

impl MonitorReceiver {
    pub(crate) fn recv_timeout(&self, within: Duration) -> Result<LineView, RecvTimeoutError> {
        self.lines.recv_timeout(within)
    }

    /// Returns the number of lines that were dropped since the previous call because the queue was full.
    pub(crate) fn take_missed(&self) -> u64 {
        self.missed.swap(0, Ordering::Relaxed)
    }
}

/// Subscribes to all subsequent log lines.
pub(crate) fn subscribe() -> MonitorReceiver {
    let (sender, lines) = sync_channel(MONITOR_QUEUE_MAX);
    let missed = Arc::new(AtomicU64::new(0));
    let monitor = MonitorSender { lines: sender, missed: Arc::clone(&missed) };
    MONITORS.lock().unwrap_or_else(PoisonError::into_inner).push(monitor);
    MonitorReceiver { lines, missed }
}

/// Writes an agent's log lines. Each line has the agent's name and a UTC timestamp, so that logs can be
/// merged.
#[derive(Clone, Debug)]
pub(crate) struct Logger {
    pub(crate) name: String,
}

impl Logger {
    /// Logs a line. `at` is the time on the node's clock.
    pub(crate) fn print(&self, line: &Line, at: Time) {
        emit(&self.name, line, at.as_millis());
    }
}
