//! The options of `bruit agent`.

use std::net::SocketAddr;
use std::path::PathBuf;

use bruit::internal::options::{Protocol, switch};
use clap::{ArgAction, Args, ValueEnum};
use tracing::level_filters::LevelFilter;

use crate::cli::values::Kinds;

use super::HookArgs;
use super::values::{addr, id, kinds, priority, tag, trimmed, unicast_addr};

/// The value of `--lease-term`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseTerm(pub(crate) Option<std::time::Duration>);

fn lease_term(text: &str) -> Result<LeaseTerm, String> {
    bruit::internal::options::lease_term(text).map(LeaseTerm)
}

#[derive(Debug, Args)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    /// Run a temporary cluster of one member for development, whose locks and KV store work immediately.
    ///
    /// The agent picks a random cluster name, binds a free loopback port, is named `dev`, and is the only
    /// voter. It keeps no state. Options that connect it to another cluster or to an earlier run are refused.
    ///
    /// With BRUIT_DEV=3 instead, the programs and agents that start in one directory are the three voters of such a
    /// cluster; up to 7 are possible. While one of them runs, --dev in that directory joins it without a vote. The
    /// commands then find that agent. A voter's own socket is .bruit-dev/dev-1.sock, and so on.
    ///
    /// Until another member joins, routine events are logged only with --json or --log-level debug.
    #[arg(long)]
    pub(crate) dev: bool,
    /// The address to bind, as host:port. Port 0 selects a free port. The default is port 7946 on all IPv4
    /// and IPv6 addresses. Docker Swarm also uses that port, so choose a different one on Swarm hosts.
    ///
    /// The address decides which families the agent reaches. The default reaches both, but uses only the IPv4
    /// addresses of a DNS name that has both, if the host has an IPv4 route. It uses only IPv4 if the host
    /// has no IPv6, or the --multicast group is IPv4. `[::]:7946` uses all addresses of a name.
    /// `0.0.0.0:7946` and `:7946` use IPv4, and a specific address uses its own family.
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true, value_parser = trimmed)]
    pub(crate) bind: String,
    /// The member name, which must be unique in the cluster. The default is the host name and the port.
    ///
    /// A name has at most 64 bytes. Of two agents with one name, the second exits. An agent that has been
    /// running alone counts as the second.
    #[arg(long, value_parser = trimmed)]
    pub(crate) name: Option<String>,
    /// The numeric member id. By default it is derived from the name.
    #[arg(long, value_parser = id, allow_negative_numbers = true)]
    pub(crate) id: Option<u64>,
    /// The seeds: addresses of members to contact in order to join the cluster. Give them as host:port,
    /// separated by commas or spaces. If the list is empty, the agent starts a new cluster.
    ///
    /// Write IPv6 as `[2001:db8::7]:7946`, or with an interface as `[fe80::7%eth0]:7946`.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) join: Vec<String>,
    /// The directory for state that must survive a restart.
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,
    /// The address to advertise to other members. The default is the bound address. If the bound address is a
    /// wildcard, this member learns its address from the other members.
    #[arg(long, value_name = "ADDR", value_parser = unicast_addr)]
    pub(crate) advertise: Option<SocketAddr>,
    /// A multicast group in which members on the same network discover each other without --join. If the
    /// `broadcast.first` setting selects multicast, the group also carries broadcasts.
    #[arg(long, value_name = "GROUP:PORT", value_parser = addr)]
    pub(crate) multicast: Option<SocketAddr>,
    /// The network interface for multicast, by name or address. The default is the interface of the bound
    /// address. If there is no such interface, the operating system chooses one.
    #[arg(long, value_name = "INTERFACE")]
    pub(crate) interface: Option<String>,
    /// Enable leader election. All agents must use the same mode.
    ///
    /// With `bully`, the live member with the highest priority is the leader, so each side of a partition
    /// elects its own leader (split brain). With `lease`, a majority of the voters grants a lease to one
    /// member at a time. Set the voters with --voters or `bruit roster set`.
    #[arg(long, value_enum, ignore_case = true, value_name = "MODE")]
    pub(crate) elect: Option<Elect>,
    /// The member names of the voters, separated by commas. Voters elect the leader, and locks require them.
    /// Implies --elect lease.
    ///
    /// Pass the same names in the same order to all agents. The voters then create the roster (the cluster's
    /// replicated list of voters), so you do not need `bruit roster set`. If a roster already exists, it
    /// takes precedence over this option.
    #[arg(long, value_name = "NAMES")]
    pub(crate) voters: Vec<String>,
    /// Whether a voter needs --state.
    ///
    /// With --persistent-voters=false, a voter without a state directory counts as wiped at each start. The
    /// registers are then lost once all voters restart.
    #[arg(long, value_name = "BOOL", value_parser = switch, action = ArgAction::Set, default_value = "true")]
    pub(crate) persistent_voters: bool,
    /// The duration of the leader's renewals, such as 1s, or `off` for a whole lease. A failover takes about this
    /// long.
    ///
    /// A leader that pauses for longer loses its role. This option sets `election.lease_term`.
    #[arg(long, value_name = "DURATION", value_parser = lease_term)]
    pub(crate) lease_term: Option<LeaseTerm>,
    /// This member's election priority, from 0 to 4294967295. The highest priority wins.
    #[arg(long, value_name = "N", value_parser = priority, allow_negative_numbers = true)]
    pub(crate) priority: Option<u32>,
    /// This member's failure zone: a label for members that can fail together, such as a rack or a data
    /// centre.
    #[arg(long, default_value = "", hide_default_value = true, value_parser = trimmed)]
    pub(crate) zone: String,
    /// Free-form metadata about this member, visible to all members.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) meta: String,
    /// A tag that is visible to all members, such as role=db. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag, alias = "tags")]
    pub(crate) tag: Vec<(String, String)>,
    /// A file of seed addresses to join through, one host:port per line. The file is reloaded when it
    /// changes.
    #[arg(long, value_name = "FILE")]
    pub(crate) peers_file: Option<PathBuf>,
    /// Encrypt traffic with the keys in this file. Create the file with `bruit keygen --add FILE`. All agents
    /// need the same key. The file is reloaded when it changes.
    ///
    /// Alternatively, set BRUIT_KEYRING to the path of the file, or set BRUIT_KEYRING_TEXT to the keys
    /// themselves, separated by commas.
    #[arg(long, value_name = "FILE")]
    pub(crate) keyring: Option<PathBuf>,
    /// How members reach each other: udp, tcp or tls. All agents need the same transport.
    ///
    /// Choose tcp if the network blocks UDP, and tls if it requires certificates. Both use the port of
    /// --bind. They are slower under packet loss, and do not support --multicast.
    #[arg(long, value_name = "TRANSPORT", default_value = "udp")]
    pub(crate) transport: Protocol,
    /// A second transport that this agent accepts, while the cluster changes its transport.
    ///
    /// As long as an agent accepts udp or tcp, a member without a certificate can join.
    #[arg(long, value_name = "TRANSPORT")]
    pub(crate) also_accept: Option<Protocol>,
    /// For tls: a PEM file with the CAs that sign the members' certificates. All three TLS files are reloaded
    /// when they change.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca_file: Option<PathBuf>,
    /// For tls: a PEM file with this member's certificate, followed by any intermediate ones. The certificate
    /// needs the usages serverAuth and clientAuth.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert_file: Option<PathBuf>,
    /// For tls: a PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key_file: Option<PathBuf>,
    /// For tls: the DNS name that every member's certificate must have. The default is the cluster name.
    #[arg(long, value_name = "NAME", value_parser = trimmed)]
    pub(crate) tls_server_name: Option<String>,
    /// Record every event in a journal in this directory, for `bruit replay`.
    #[arg(long, value_name = "DIR")]
    pub(crate) journal: Option<PathBuf>,
    /// Let the users of this Unix group, given by name or id, use the control socket. They get full control
    /// of the agent. Requires --control with a path in a directory that the group can enter.
    #[arg(long, value_name = "GROUP", value_parser = trimmed)]
    pub(crate) control_group: Option<String>,
    /// Send each datagram separately, without UDP segmentation offload (GSO).
    #[arg(long)]
    pub(crate) no_gso: bool,
    #[command(flatten)]
    pub(crate) hooks: HookArgs,
    /// The minimum log level.
    ///
    /// `debug` also logs datagram send errors to standard error. To print the datagrams themselves, use
    /// --trace.
    #[arg(long, value_enum, ignore_case = true, value_name = "LEVEL", default_value_t = LogLevel::Info)]
    pub(crate) log_level: LogLevel,
    /// Print each datagram that contains a message of one of these kinds. Use `all` to select every kind.
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = kinds)]
    pub(crate) trace: Vec<Kinds>,
}

/// The arguments for the shared settings.
#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// The cluster name, which must be the same on all members.
    #[arg(long, value_name = "NAME", value_parser = trimmed)]
    pub(crate) cluster: Option<String>,
    /// The preset that provides the default settings.
    #[arg(long, value_enum, ignore_case = true, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// A TOML configuration file. It can contain command-line options as top-level keys, and settings that
    /// override the preset. `bruit config --example` prints a template.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Preset {
    /// For one data centre.
    Lan,
    /// Like lan, with a quarter of the lease. A pause of four seconds costs a lock.
    Fast,
    /// For a cluster across continents.
    Wan,
    /// For a single host.
    Local,
    /// The LAN settings of hashicorp/memberlist.
    MemberlistLan,
    /// The WAN settings of hashicorp/memberlist.
    MemberlistWan,
}

/// How a leader is elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Elect {
    /// The live member with the highest priority is the leader.
    Bully,
    /// A majority of the voters grants a lease.
    Lease,
}

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogLevel {
    /// Fatal errors.
    Error,
    /// Problems that need an operator's attention.
    Warn,
    /// Changes in the cluster.
    Info,
    /// Datagram send errors.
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
