//! Command-line definitions of the client commands.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bruit_udp::core::{MemberState, Version};
use clap::{Args, Subcommand, ValueEnum};

use super::values::{addr, count, priority, tag, tag_filter, version};
use super::{AnswerArgs, KvCommand, LockArgs, PutArgs, QueryArgs};

/// The commands that ask a running agent.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// List the known members, sorted by name.
    Members(MembersArgs),
    /// Remove a permanently failed member.
    ///
    /// All members mark it as left. If it is still running, it stops as soon as it learns of its removal.
    ForceLeave {
        /// The member's name, or its id such as n42.
        member: String,
        /// Confirm the removal. Required.
        #[arg(long)]
        yes: bool,
    },
    /// Show or change member tags.
    Tags {
        #[command(subcommand)]
        does: Option<Tags>,
    },
    /// Join the cluster through additional seeds.
    ///
    /// Reports which seeds have responded so far.
    Join {
        /// The seeds, as host:port, separated by commas or spaces. They are retried indefinitely.
        #[arg(required = true, value_name = "HOST:PORT")]
        seeds: Vec<String>,
        /// Wait up to this long, such as 30s, for a seed to respond. The exit code is 1 if none does.
        #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        wait: Option<Duration>,
    },
    /// Add or list seed addresses.
    Peers {
        #[command(subcommand)]
        does: Peers,
    },
    /// Measure the round-trip time to a member.
    Ping {
        /// The member's name, or its id such as n42.
        member: String,
        /// The member's address. Optional if the agent knows the member.
        #[arg(value_parser = addr)]
        addr: Option<SocketAddr>,
    },
    /// List or rotate encryption keys.
    ///
    /// Lists each key and the members that are missing it. A second table lists addresses that recently sent
    /// datagrams unencrypted or with an unknown key. The agent ignores those datagrams, and reports each
    /// address at most every ten minutes.
    Keyring {
        #[command(subcommand)]
        does: Option<Keys>,
    },
    /// Print the agent's counters and gauges.
    Stats {
        /// The output format.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
    },
    /// Make the agent leave the cluster and exit.
    ///
    /// A voter that has left still counts towards the quorum size, so that a cluster keeps its voters across
    /// a full restart. Use --permanent if the member will not return.
    Leave {
        /// Also remove this member from the voters. The exit code is 1 if it is still a voter afterwards.
        #[arg(long = "permanent", alias = "for-good")]
        for_good: bool,
        /// How long to wait for acknowledgements, such as 5s or 500ms. With --permanent, how long to wait for
        /// the vote to be removed [default: 5s, or 1m with --permanent].
        #[arg(long, value_parser = crate::base::duration::duration, allow_hyphen_values = true)]
        within: Option<Duration>,
    },
    /// Explain why this agent considers a member down.
    Why {
        /// The member's name, or its id such as n42.
        member: String,
    },
    /// Send a message to all members.
    ///
    /// The message is rejected if the agent has not contacted another member yet, or if the send queue is
    /// full.
    Broadcast {
        /// The topic, at most 64 bytes. It must not begin with "bruit.".
        #[arg(long, default_value = "", hide_default_value = true)]
        topic: String,
        /// Wait up to this long, such as 10s, and report when a majority and when all members have the
        /// message. The exit code is 1 if not all members acknowledge it in time.
        #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        report: Option<Duration>,
        /// The message, or - to read raw bytes from standard input.
        #[arg(allow_negative_numbers = true)]
        text: OsString,
    },
    /// Show a live view of members and recent events.
    ///
    /// For each member, the table shows the time since the last contact, the round-trip time, and the number
    /// of changes in the last ten minutes. Members with problems are listed first.
    Top,
    /// Send a query to members and print their responses.
    ///
    /// Members respond through `bruit agent --on-query` or `bruit answer`. Members that do not respond are
    /// listed on standard error. The exit code is 1 if no member responds.
    Query(QueryArgs),
    /// Respond to queries with a given name until Ctrl-C.
    Answer(AnswerArgs),
    /// Print incoming broadcasts until Ctrl-C.
    ///
    /// Also reports lost broadcasts, and the number of notices dropped because the output was read too
    /// slowly.
    Listen {
        /// Only broadcasts on this topic.
        #[arg(long)]
        topic: Option<String>,
    },
    /// List cached broadcasts, newest first.
    Messages {
        /// Only broadcasts on this topic.
        #[arg(long)]
        topic: Option<String>,
        /// The maximum number of broadcasts to list.
        #[arg(short = 'n', value_name = "N", default_value_t = 20, value_parser = count, allow_negative_numbers = true)]
        max: usize,
    },
    /// Show the quorum state and the status of each roster node.
    Status {
        /// Fail with exit code 1 if this member does not see a majority of the voters. Before the first roster exists,
        /// the voters are those of --voters.
        #[arg(long)]
        check: bool,
    },
    /// Summarise this member, its cluster, its health and the leader.
    Info,
    /// Follow the agent's log until Ctrl-C.
    ///
    /// The agent's --log-level also applies to this output.
    Monitor,
    /// Print the effective configuration, or validate a file.
    ///
    /// By default, prints each setting of the running agent with its source. The output is a valid file for
    /// `bruit agent --config`. To inspect a file without a running agent, use --check.
    Config {
        /// Print only values that differ from the defaults.
        #[arg(long, conflicts_with_all = ["example", "check"])]
        changed: bool,
        /// Print a template with all options, settings and defaults as comments. Needs no agent.
        #[arg(long, conflicts_with = "check")]
        example: bool,
        /// Validate this file together with the current environment variables, and print the resulting
        /// configuration. Needs no agent.
        #[arg(long, value_name = "FILE")]
        check: Option<PathBuf>,
    },
    /// Reload the agent's configuration file.
    ///
    /// Changes to tags, metadata, seeds, the priority and the log level apply immediately. The output lists
    /// the changes that need a restart. An invalid file changes nothing. Key files and peers files are
    /// reloaded automatically.
    ///
    /// SIGHUP also reloads if the agent runs with --config and without a terminal, as a service does.
    /// Otherwise SIGHUP makes the agent leave the cluster.
    Reload,
    /// Check this member's health, for scripts and readiness probes.
    ///
    /// A member is healthy if it has joined, receives traffic from another member, has a quorum (if there is
    /// a roster), and has completed the initial KV sync. A first member without seeds becomes healthy a few
    /// seconds after it starts.
    ///
    /// Exit codes: 0 healthy, 1 not healthy, 2 no agent reachable.
    Health,
    /// Show or replace the roster of voters and their domains.
    ///
    /// The roster is replicated to all members.
    Roster {
        #[command(subcommand)]
        does: RosterCommand,
    },
    /// List, activate or deactivate roster domains.
    ///
    /// The nodes of an inactive domain leave the cluster, and rejoin when the domain is activated.
    Domains {
        #[command(subcommand)]
        does: Option<Domains>,
    },
    /// Run a command while holding a cluster-wide lock.
    ///
    /// Commands that use the same lock name run one at a time across the cluster. The command gets
    /// BRUIT_LOCK, and a fencing token in BRUIT_TOKEN that is greater than any earlier holder's: storage
    /// should reject smaller tokens. Signals are forwarded to the command. If the lock is lost, the command
    /// and its descendants get SIGTERM, and SIGKILL before another member can take the lock. The agents must
    /// run with --voters, or with --elect lease and a roster.
    ///
    /// Exit codes: the command's own; 124 the lock was not free in time; 125 rejected, no agent, or unknown
    /// state with --try; 126 and 127 the command cannot be run; 143 the lock was lost.
    Lock(LockArgs),
    /// List lock holders and waiters.
    Locks {
        /// Only locks whose names have this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show the current leader.
    ///
    /// Agents elect a leader if they run with --elect or --voters.
    Leader {
        /// Print only the fencing token, and fail unless this member is the leader.
        #[arg(long)]
        token: bool,
    },
    /// Become a candidate for leader again after `resign`.
    Elect {
        /// The new election priority. The highest priority wins.
        #[arg(long, value_name = "N", value_parser = priority, allow_negative_numbers = true)]
        priority: Option<u32>,
    },
    /// Step down as leader and stop being a candidate.
    ///
    /// The next candidate takes over immediately.
    Resign,
    /// Show the usage and limits of the broadcast queues and cache.
    Pending,
    /// Read, write and watch the replicated key-value store.
    ///
    /// The KV store is eventually consistent, and the last write wins. Use it for feature flags,
    /// configuration and shared lists.
    ///
    /// `bruit kv put` writes to the KV store, which outlives the writer. `bruit put` writes to this member's
    /// map, which is removed when the member leaves.
    Kv {
        #[command(subcommand)]
        does: KvCommand,
    },
    /// Write a key to this member's map and print its new version.
    ///
    /// All members can read the map. It is removed when this member leaves. For values that outlive the
    /// writer, use `bruit kv put`.
    Put(PutArgs),
    /// Print the newest value of a key across all member maps.
    Get {
        /// The key.
        key: String,
        /// Read only the map of this member, given by name or by id such as n42.
        #[arg(long, value_name = "MEMBER", conflicts_with = "all")]
        owner: Option<String>,
        /// List each member's value for the key. A member with an empty map is listed without a value.
        #[arg(long)]
        all: bool,
    },
    /// Delete a key from this member's map.
    ///
    /// Other members' values for the key are kept. If this member has no value for the key, the command fails
    /// and lists the members that have one.
    Delete {
        /// The key.
        key: String,
        /// Delete only if the key has this version.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        if_version: Option<Version>,
    },
    /// List the keys in all member maps.
    Keys {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print changes to member maps until Ctrl-C.
    Watch {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print the current values first. No later change is missed.
        #[arg(long)]
        initial: bool,
    },
    /// List the keys and values in all member maps.
    Snapshot,
}

/// The filters and the level of detail of the member list.
#[derive(Debug, Args)]
pub(crate) struct MembersArgs {
    /// Only members in one of these states.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) status: Vec<Status>,
    /// Only members in this failure zone.
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Only members that have all of these tags. A key without a value matches any value.
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = tag_filter)]
    pub(crate) tag: Vec<(String, Option<String>)>,
    /// Also show metadata, ids, incarnations and boot ids.
    #[arg(long)]
    pub(crate) long: bool,
}

/// The states of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Status {
    /// The member is responding.
    #[value(alias = "up")]
    Alive,
    /// The member may have failed.
    #[value(alias = "suspected")]
    Suspect,
    /// The member has failed.
    #[value(alias = "failed")]
    Down,
    /// The member has left.
    Left,
}

impl Status {
    /// The state of this name.
    pub(crate) const fn state(self) -> MemberState {
        match self {
            Self::Alive => MemberState::Alive,
            Self::Suspect => MemberState::Suspect,
            Self::Down => MemberState::Down,
            Self::Left => MemberState::Left,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Tags {
    /// List a member's tags. The default is this member.
    List {
        /// The member's name, or its id such as n42.
        member: Option<String>,
    },
    /// Set tags on this member. Its other tags are kept.
    Set {
        /// The tags, such as role=db.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// Remove tags from this member.
    Unset {
        /// The keys of the tags.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
}

/// What `bruit keyring` changes.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Generate a key that replaces all current keys.
    ///
    /// Members distribute the new key to each other and write it to their key files. The old keys are still
    /// accepted for `membership.forget_after` (one day by default), so that offline members can rejoin
    /// automatically.
    ///
    /// Do not use this command after a key has leaked: an attacker with an old key could read the new one.
    /// Instead, add a new key to every key file with `bruit keygen --add`.
    Rotate {
        /// Retire the old keys as soon as all live members have the new key. Offline members then need a copy
        /// of another member's key file.
        #[arg(long)]
        now: bool,
        /// How long to wait for all members to receive the key. After a timeout the exit code is 1, but
        /// distribution continues.
        #[arg(long, default_value = "30s", value_parser = crate::base::duration::duration)]
        within: Duration,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RosterCommand {
    /// Print the roster in the TOML format that `set` accepts.
    Show,
    /// Replace the roster.
    ///
    /// With lease elections, this first waits for the previous voter change to be committed, which takes a
    /// few seconds.
    ///
    /// The file is either a list of voter names, one per line, or TOML with one line per node: `nodes."db-1"
    /// = { voter = true }`. A node may also have a `domain` and an `addr`.
    ///
    /// These TOML options may precede the nodes: `rule` ("majority" by default, "active-domains" or
    /// "always"), `closed = true` to hide members that are not in the roster, and `inactive = ["east"]` to
    /// deactivate domains.
    Set {
        /// The file, or - for standard input.
        file: PathBuf,
        /// Change the voters even though a majority of the current voters is permanently lost. If those
        /// voters are in fact running, lease elections can produce two leaders for a few seconds (split
        /// brain).
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Domains {
    /// Activate a domain: its nodes rejoin the cluster and its voters count.
    Activate {
        /// The name of the domain.
        domain: String,
    },
    /// Deactivate a domain: its nodes leave the cluster.
    Deactivate {
        /// The name of the domain.
        domain: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Peers {
    /// Add a seed address. It is retried indefinitely.
    Add {
        /// The address of the member.
        #[arg(value_parser = addr)]
        addr: SocketAddr,
    },
    /// List the seeds, each with its source: an argument or the peers file.
    List,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A text table.
    Text,
    /// JSON.
    Json,
    /// The Prometheus text format.
    Prometheus,
}
