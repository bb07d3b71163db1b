//! The arguments of `bruit lock`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use crate::base::duration::{duration, positive};

/// The lock, how long to wait for it, and the command to run.
#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    /// The name of the lock, at most 255 bytes.
    pub(crate) name: String,
    /// Wait at most this long, for example 30s. The default is to wait without a limit.
    ///
    /// If the agent or this process is suspended, `bruit lock` gives up one second after the deadline, and
    /// never starts the command after that.
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "attempt")]
    pub(crate) wait: Option<Duration>,
    /// Do not wait. Exit with 124 if the lock is held, and with 125 if its state is unknown.
    ///
    /// If the agent does not respond, `bruit lock` gives up after 5s.
    #[arg(long = "try")]
    pub(crate) attempt: bool,
    /// Keep the lock for at least this long after acquiring it, even if the command exits earlier. For
    /// periodic jobs, prefer `bruit schedule`.
    ///
    /// `bruit lock` still exits when the command does. The lock ends earlier if the agent stops, or if the
    /// command cannot be started.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) min_hold: Option<Duration>,
    /// The lock's time to live: 1.2s to 15s (the default) with the lan preset.
    ///
    /// If this host crashes, another host acquires the lock after about 4/3 of the TTL. If no leader renews
    /// the lock within the TTL, the command is stopped, and has less than a third of the TTL to exit. A lock
    /// with a TTL below two lease durations (10s) may be lost when the leader crashes.
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(crate) ttl: Option<Duration>,
    /// The command to run under the lock, with its arguments. Without a command, `bruit lock` prints the
    /// fencing token and holds the lock until Ctrl-C.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}
