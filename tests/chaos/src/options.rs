//! The command line.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

/// Run bruit agents under load and a seeded schedule of faults.
///
/// The load is broadcasts, queries, KV writes and contended locks, some with
/// short TTLs. Clients increment a register under a lock, except with --other.
/// A worker beside each agent serves its share of 256 shards.
/// The faults are kills, graceful and rolling restarts, pauses, roster changes,
/// and slow, full or wiped disks. Disk faults need a C compiler, cc.
/// As root, each agent runs in its own network namespace, which adds
/// partitions, bridges, broken links, rate limits and packet loss. That needs
/// ip, nft, tc, nsenter and unshare.
///
/// Exit codes: 0 nothing was found; 1 something was found; 2 the test could
/// not run; 130 it was interrupted before it found anything.
#[derive(Debug, Parser)]
#[command(name = "bruit-chaos", verbatim_doc_comment)]
pub(crate) struct Options {
    /// The seed of the faults and settings [default: from the wall clock]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// How long to inject faults, such as 90s or 30m. A final check follows
    #[arg(long, default_value = "10m", value_parser = bruit::core::text::duration)]
    pub(crate) duration: Duration,
    /// The number of agents, 5 to 7. The first five are voters
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(5..=7))]
    pub(crate) agents: u8,
    /// The binary under test [default: bruit in this program's directory]
    #[arg(long, value_name = "PATH")]
    pub(crate) bruit: Option<PathBuf>,
    /// Start every second agent from this binary. Each rolling restart switches
    /// those agents between the two binaries
    #[arg(long, value_name = "PATH", verbatim_doc_comment)]
    pub(crate) other: Option<PathBuf>,
    /// With --other: two voters always run that binary, and run no jobs. Only
    /// overlapping jobs are findings
    #[arg(long, requires = "other", verbatim_doc_comment)]
    pub(crate) other_voters: bool,
    /// The agents' preset. The time limits scale with its lease duration
    #[arg(long, value_enum, default_value_t = Preset::Local)]
    pub(crate) preset: Preset,
    /// How the members reach each other. With tls, the test needs openssl
    #[arg(long, default_value = "udp", value_parser = ["udp", "tcp", "tls"], conflicts_with = "other")]
    pub(crate) transport: String,
    /// Run on loopback without network faults, even as root
    #[arg(long)]
    pub(crate) loopback: bool,
    /// Keep the logs and state directories even if nothing was found
    #[arg(long)]
    pub(crate) keep: bool,
    #[command(subcommand)]
    pub(crate) internal: Option<Internal>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Preset {
    Local,
    Lan,
    Fast,
}

impl Preset {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Lan => "lan",
            Self::Fast => "fast",
        }
    }

    /// Returns the documented `election.lease` of the preset.
    pub(crate) fn lease(self) -> Duration {
        match self {
            Self::Local => Duration::from_secs(2),
            Self::Lan => Duration::from_secs(5),
            Self::Fast => Duration::from_millis(1_250),
        }
    }

    /// Returns the documented minimum of a lock's TTL.
    pub(crate) fn ttl_min(self) -> Duration {
        match self {
            Self::Local => Duration::from_millis(400),
            Self::Lan | Self::Fast => Duration::from_millis(1_200),
        }
    }
}

/// The roles in which the test runs its own binary.
#[derive(Debug, Subcommand)]
pub(crate) enum Internal {
    /// Run as the command of `bruit lock`.
    #[command(hide = true)]
    Job(JobOptions),
    /// Run the sharded service.
    #[command(hide = true)]
    Worker(WorkerOptions),
    /// Execute a command that the kernel kills when the test exits.
    #[command(hide = true)]
    Exec {
        program: OsString,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<OsString>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct JobOptions {
    pub(crate) dir: PathBuf,
    pub(crate) agent: usize,
    pub(crate) hold_ms: u64,
    pub(crate) ttl_ms: u64,
    #[arg(long)]
    pub(crate) ignore_sigterm: bool,
}

#[derive(Debug, Args)]
pub(crate) struct WorkerOptions {
    pub(crate) dir: PathBuf,
    pub(crate) agent: usize,
    pub(crate) preset: Preset,
    pub(crate) bind: SocketAddr,
    pub(crate) seeds: Vec<SocketAddr>,
}
