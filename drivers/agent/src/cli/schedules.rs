//! The arguments of `bruit schedule`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use crate::base::duration::positive;

/// The schedule, and the command to run.
#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// The name of the schedule and of its lock, at most 240 bytes.
    pub(crate) name: String,
    /// The five time fields of a crontab line in quotes, such as '0 3 * * mon-fri', or a word such as @daily.
    #[arg(required_unless_present = "every")]
    pub(crate) expression: Option<String>,
    /// The time zone of the expression, such as Europe/Berlin. The default is UTC, whatever the host's zone
    /// is.
    #[arg(long, value_name = "ZONE")]
    pub(crate) time_zone: Option<String>,
    /// Run at each multiple of this period, such as 30s or 1h, instead of using an expression.
    #[arg(long, value_name = "DURATION", value_parser = positive, conflicts_with_all = ["expression", "time_zone"])]
    pub(crate) every: Option<Duration>,
    /// How often the command may start for one due time. 1 means at most once. With a higher number, graceful
    /// stops do not count.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub(crate) attempts: u32,
    /// Skip a run that cannot start within this time after it was due. By default, there is no limit.
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(crate) start_within: Option<Duration>,
    /// The lock's time to live, as for `bruit lock`. A shorter one speeds up a failover, but with this option
    /// a rolling restart can move the job at each step.
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(crate) ttl: Option<Duration>,
    /// The task of an internal process.
    #[arg(long, hide = true, ignore_case = true, overrides_with = "role")]
    pub(crate) role: Option<ScheduleRole>,
    /// For an internal process, the time at which `bruit schedule` has started, in seconds since 1970.
    #[arg(long, hide = true, overrides_with = "started")]
    pub(crate) started: Option<u64>,
    /// The command to run, with its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ScheduleRole {
    /// Acts as `bruit lock`, with the holder as its command.
    Lock,
    /// Waits for one run, and starts the user's command.
    Holder,
}
