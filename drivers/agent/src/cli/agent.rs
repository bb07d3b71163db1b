//! The options of `bruit agent`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use tracing::level_filters::LevelFilter;

use crate::cli::values::Kinds;

use super::HookArgs;
use super::values::{addr, id, kinds, own_addr, priority, tag, trimmed};

#[derive(Debug, Args)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    /// The address to bind, as host:port. Port 0 takes any free port. By default port 7946 on all addresses,
    /// those of IPv6 and of IPv4. Docker Swarm uses this port, too: choose another one beside it.
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true, value_parser = trimmed)]
    pub(crate) bind: String,
    /// The member's name, unique in the cluster. By default the host's name and the port.
    #[arg(long, value_parser = trimmed)]
    pub(crate) name: Option<String>,
    /// The member's id as a number. By default it is made from the name.
    #[arg(long, value_parser = id, allow_negative_numbers = true)]
    pub(crate) id: Option<u64>,
    /// Members to join through, as host:port, with commas or spaces between them. If the text is empty, the agent begins a
    /// cluster.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) join: Vec<String>,
    /// The directory for the data that must survive a restart.
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,
    /// The address that this member announces. By default the bound address; if that is unspecified, the member learns
    /// its address from the others.
    #[arg(long, value_name = "ADDR", value_parser = own_addr)]
    pub(crate) advertise: Option<SocketAddr>,
    /// A multicast group through which the members of one network find each other without --join. Broadcasts are sent to it if
    /// the settings choose multicast.
    #[arg(long, value_name = "GROUP:PORT", value_parser = addr)]
    pub(crate) multicast: Option<SocketAddr>,
    /// The network interface for the group: its name, or one of its addresses. By default that of the bound address, or else
    /// the operating system's choice.
    #[arg(long, value_name = "INTERFACE")]
    pub(crate) interface: Option<String>,
    /// Elect a leader: with `bully` the highest live member leads, so that each side of a cut has a leader; with `lease` a majority of the
    /// voters in the roster grants one member at a time a lease. All agents need the same.
    #[arg(long, value_enum, value_name = "MODE")]
    pub(crate) elect: Option<Elect>,
    /// The names of the voters, which elect a leader and give out locks, with commas between them, as --name gives them. Name the same on
    /// all machines, in the same order: then `bruit roster set` is not needed. A roster that exists counts more.
    #[arg(long, value_name = "NAMES")]
    pub(crate) voters: Vec<String>,
    /// The priority of this member in elections: the highest leads.
    #[arg(long, value_name = "N", value_parser = priority, allow_negative_numbers = true)]
    pub(crate) priority: Option<u32>,
    /// The failure zone, such as a rack or a data centre.
    #[arg(long, default_value = "", hide_default_value = true, value_parser = trimmed)]
    pub(crate) zone: String,
    /// A text that every member sees with this one.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) meta: String,
    /// A tag that every member sees, such as role=db. It can be given several times.
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag, alias = "tags")]
    pub(crate) tag: Vec<(String, String)>,
    /// A file with one host:port a line, to join through. It is read again when it changes.
    #[arg(long, value_name = "FILE")]
    pub(crate) peers_file: Option<PathBuf>,
    /// Encrypt with the keys in this file, which `bruit keygen --add FILE` makes. All agents need the same key. The file is
    /// read again when it changes.
    ///
    /// BRUIT_KEYRING=FILE does the same, and BRUIT_KEYRING_TEXT has the keys themselves, with commas between them.
    #[arg(long, value_name = "FILE")]
    pub(crate) keyring: Option<PathBuf>,
    /// The directory for a journal of every event, for replay.
    #[arg(long, value_name = "DIR")]
    pub(crate) journal: Option<PathBuf>,
    /// Send each datagram separately, without UDP segmentation offload (GSO).
    #[arg(long)]
    pub(crate) no_gso: bool,
    #[command(flatten)]
    pub(crate) hooks: HookArgs,
    /// Print only lines that are as urgent as this: `warn` for what an operator must look at, `error` for what ends the agent.
    /// `debug` also prints to standard error why a datagram could not be sent. --trace prints the datagrams themselves.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = LogLevel::Info)]
    pub(crate) log_level: LogLevel,
    /// Print each datagram that carries a message of one of these kinds, or `all`.
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = kinds)]
    pub(crate) trace: Vec<Kinds>,
}

/// The arguments for the shared settings.
#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// The cluster's name. It must be equal on all members.
    #[arg(long, value_name = "NAME", value_parser = trimmed)]
    pub(crate) cluster: Option<String>,
    /// The preset that the settings start from.
    #[arg(long, value_enum, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// A TOML file with any of these options at its top, and settings that differ from the preset. `bruit config --example`
    /// prints one.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Preset {
    /// For one data centre.
    Lan,
    /// For a cluster across continents.
    Wan,
    /// For one machine.
    Local,
    /// The settings of hashicorp/memberlist for a data centre.
    MemberlistLan,
    /// The settings of hashicorp/memberlist for a cluster across continents.
    MemberlistWan,
}

/// How a leader is elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Elect {
    /// The highest live member leads.
    Bully,
    /// A majority of the voters grants a lease.
    Lease,
}

/// How urgent a line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogLevel {
    /// What ends the agent.
    Error,
    /// What an operator must look at.
    Warn,
    /// What changes in the cluster.
    Info,
    /// Also why a datagram could not be sent.
    Debug,
    /// The same as debug.
    Trace,
}

impl LogLevel {
    #[cfg(unix)]
    pub(crate) const fn filter(self) -> LevelFilter {
        match self {
            Self::Error => LevelFilter::ERROR,
            Self::Warn => LevelFilter::WARN,
            Self::Info => LevelFilter::INFO,
            Self::Debug => LevelFilter::DEBUG,
            Self::Trace => LevelFilter::TRACE,
        }
    }
}
