//! Command-line definitions of the client commands.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bruit::core::{MemberState, Version};
use clap::{Args, Subcommand, ValueEnum};

use super::values::{addr, count, priority, tag, tag_filter, version};
use super::{AnswerArgs, KvCommand, LockArgs, PutArgs, QueryArgs, RegisterCommand};

/// The commands that send a request to a running agent.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// List the known members, sorted by name.
    Members(MembersArgs),
    /// Remove a permanently failed member.
    ///
    /// All members mark the removed member as left. If that member is still running, it stops as soon as it
    /// learns of its removal.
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
        subcommand: Option<Tags>,
    },
    /// Join the cluster through additional seeds.
    ///
    /// A seed is the address of a member to contact. The command reports which seeds have responded so far.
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
        subcommand: Peers,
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
    /// Lists each key and the members that are missing it. A second table lists the addresses that recently
    /// sent unencrypted datagrams, or datagrams encrypted with an unknown key. The agent ignores those
    /// datagrams, and reports each address at most once every ten minutes.
    Keyring {
        #[command(subcommand)]
        subcommand: Option<Keys>,
    },
    /// Print the agent's counters and gauges.
    Stats {
        /// The output format.
        #[arg(long, value_enum, ignore_case = true, default_value_t = Format::Text)]
        format: Format,
    },
    /// Make the agent leave the cluster and exit.
    ///
    /// A voter remains a voter after it leaves, and still counts towards the quorum size. The cluster
    /// therefore keeps its voters when all members restart. Use --permanent if the member will not return.
    ///
    /// The agent exits with 1 if it could neither hand over its KV values nor save them in its state
    /// directory.
    Leave {
        /// Also remove this member from the voters. The exit code is 1 if it is still a voter afterwards.
        #[arg(long = "permanent")]
        for_good: bool,
        /// Stay in the cluster, and exit with 1, if the vote is not removed in time. Jobs keep running until
        /// the vote is gone. A removal that is in flight at the timeout can still take effect.
        #[arg(long, requires = "for_good")]
        stay_on_timeout: bool,
        /// How long to wait for other members to acknowledge the leave, such as 5s or 500ms. With
        /// --permanent, this is how long to wait for this member's removal from the voters [default: 5s, or
        /// 1m with --permanent].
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
        /// Wait up to this long for acknowledgements, such as 10s. The command reports when a majority has
        /// the message, and again when all members have it. The exit code is 1 if not all members acknowledge
        /// it in time.
        #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        report: Option<Duration>,
        /// The message, or - to read raw bytes from standard input.
        #[arg(allow_negative_numbers = true)]
        text: OsString,
    },
    /// Show a live view of members and recent events.
    ///
    /// For each member, the table shows the time since the last contact, the round-trip time, and how often
    /// the member has changed in the last ten minutes. Members with problems are listed first.
    ///
    /// The second line shows the agent's health. It starts with OLD if the agent has not responded for 3
    /// seconds, and with WAITING if the agent has exited. Press q to quit.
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
    /// The command also reports lost broadcasts. If its output is read too slowly, the agent drops
    /// notifications, and the command reports how many.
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
    ///
    /// The quorum state shows whether this member sees a majority of the voters. The roster lists the
    /// cluster's nodes and which of them vote; see `bruit roster`.
    Status {
        /// Fail with exit code 1 if this member does not see a majority of the voters. Until the first roster
        /// (list of voters) exists, the check uses the names passed to `bruit agent --voters`.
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
    /// If the agent runs with --config and without a terminal (for example as a service), SIGHUP also reloads
    /// the file. Otherwise SIGHUP makes the agent leave the cluster.
    Reload,
    /// Check this member's health, for scripts and readiness probes.
    ///
    /// A member is healthy if it has joined, receives traffic from another member, and has completed the
    /// initial sync of the KV store. If the cluster has a roster (list of voters), the member must also have
    /// a quorum. The first member of a cluster, started without seeds, becomes healthy a few seconds after it
    /// starts.
    ///
    /// A voter must also vote again after its start, and have a confirmed roster and a current copy of the
    /// registers. A member that is not in its --voters list must reach a voter or learn the roster. A member
    /// with a bad link is not healthy.
    ///
    /// Exit codes: 0 healthy, 1 not healthy, 2 no agent reachable.
    Health,
    /// Check that it is safe to stop a voter.
    ///
    /// It is safe if all other voters respond, are healthy and form a majority, and the registers serve or are
    /// unused. Any member can run the check. It reserves nothing, so stop only one voter at a time.
    ///
    /// Each remaining voter rehearses the stop: it writes to its disk, and must reach a majority without the
    /// help of the voter that will stop. That path may lead through a member without a vote, so stop no other
    /// member meanwhile.
    ///
    /// Differing leases are only a warning, so that a rolling restart can change them. However, the check
    /// refuses the stop of a voter that has the longer lease and no state directory to remember it.
    ///
    /// Exit codes: 0 safe, 1 not safe, 2 no agent reachable.
    CanStop {
        /// The voter's name. Without it, all voters must be healthy, so that any one may stop.
        voter: Option<String>,
        /// How long to wait until the stop is safe, such as 2m.
        #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        wait: Duration,
    },
    /// Recover from the permanent loss of most voters.
    ///
    /// Makes the survivors the only voters, waits for their leader, and recovers the registers from their latest
    /// copy. Acknowledged writes may be lost. Afterwards, add new voters with `bruit roster add`.
    ///
    /// The first survivor calls the other voters for ten seconds, and the command refuses if one is alive. It
    /// cannot see a voter behind a network partition or with other keys, so make sure that the others have
    /// stopped, or a lock can have two holders. It is safe to repeat the command.
    ///
    /// Leave five former leases between a rolling reduction of the lease and this command, in either order.
    /// If you cannot finish the reduction, first stop all voters for that long.
    ///
    /// Exit codes: 0 recovered, 1 refused or timed out, 2 no agent reachable, 3 usage error, 5 outcome unknown.
    Recover {
        /// The names of the voters that run and have kept their state directories, or were restored from backups.
        #[arg(required = true, value_name = "SURVIVOR", value_delimiter = ',')]
        survivors: Vec<String>,
        /// Confirm that all other voters are permanently lost. Required.
        #[arg(long)]
        yes: bool,
    },
    /// Show or replace the roster of voters and their domains.
    ///
    /// The roster lists the cluster's nodes and which of them vote. It can also assign nodes to domains, such
    /// as data centres. The roster is replicated to all members.
    Roster {
        #[command(subcommand)]
        subcommand: RosterCommand,
    },
    /// List, activate or deactivate roster domains.
    ///
    /// A domain is a group of nodes in the roster, such as a data centre. The nodes of an inactive domain
    /// leave the cluster, and rejoin when the domain is activated.
    ///
    /// If a whole domain stops responding, it may only be partitioned. Its nodes are therefore suspect-down
    /// instead of down for the first minute (`quorum.probation`).
    Domains {
        #[command(subcommand)]
        subcommand: Option<Domains>,
    },
    /// Run a command while holding a cluster-wide lock.
    ///
    /// Commands that use the same lock name run one at a time across the cluster. The agents must run with
    /// --voters, or with --elect lease and a roster (see `bruit roster`).
    ///
    /// The command receives the lock name in BRUIT_LOCK and a fencing token in BRUIT_TOKEN. The token is
    /// greater than the token of any earlier holder. Storage that the command writes to should reject tokens
    /// lower than the highest that it has seen. The command's `bruit register` requests are fenced in that way.
    ///
    /// Signals are forwarded to the command. If the lock is lost, the command and its descendants receive
    /// SIGTERM. If they keep running, they receive SIGKILL before another member can take the lock.
    ///
    /// The exit code is normally the command's own. It is 124 if the lock was not free in time, 126 or 127 if
    /// the command cannot be run, and 143 if the lock was lost. It is 125 if the request was rejected, no
    /// agent is reachable, or --try cannot determine the lock's state.
    ///
    /// If a signal kills the command, `bruit lock` ends with the same signal, or as PID 1 with 128 plus its
    /// number. A suspended command keeps its lock, and a suspended waiter is skipped. Background processes
    /// get 2s to finish after the command exits, or 0.2s if a signal killed it. A nested request for the same
    /// lock fails; it is detected through BRUIT_LOCK_TOKENS.
    ///
    /// A supervisor process stops the job, with these limits. A process of another user, as under sudo, keeps
    /// the lock held, but survives its loss. The job also survives if the supervisor is suspended or the host
    /// is paused. If `bruit lock` and the supervisor both get SIGKILL, only the command's first process dies,
    /// unless it is setuid or has a file capability. With hidepid on /proc, hidden descendants of a hidden
    /// process get SIGKILL without SIGTERM.
    ///
    /// SIGKILL comes one second before the lock's time to stop ends, or halfway through that time if that is
    /// later. The forwarded signals are SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1 and SIGUSR2. If writing to
    /// standard error would block, `bruit lock` drops its own messages.
    ///
    /// On macOS, and on Linux if /proc does not show the job's processes, the supervisor stops the job's
    /// process group instead. Processes that leave that group are not stopped, and do not keep the lock held.
    /// On Linux without /proc, `argv[0]` must name the bruit executable.
    ///
    /// Such a process group takes over the terminal when it starts, or in a pipeline when it first uses the
    /// terminal. Ctrl-C and Ctrl-Z then reach only the command, and a pager in the same pipeline cannot read
    /// the terminal. Before the takeover, a command that ignores SIGTTIN, as `timeout` does, can hang on
    /// terminal input while it holds the lock.
    Lock(LockArgs),
    /// List lock holders and waiters.
    Locks {
        /// Only locks whose names have this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Run a command on time, on one member, like cron.
    ///
    /// Keep the same command line running on every host that may run the job. It continues across restarts of
    /// the agent, until it receives a signal. The first SIGTERM lets a running job finish. A second one, or
    /// Ctrl-C, stops the job, and another host repeats the run. The agents need --voters.
    ///
    /// Each run is supervised as under `bruit lock`. The command also receives BRUIT_DUE (the due time in
    /// seconds since 1970), BRUIT_SINCE (the due time of the last success, or empty) and BRUIT_ATTEMPT. It must
    /// exit with 0 only if its work is complete. If bruit has signalled it, it is interrupted whatever its
    /// exit code.
    ///
    /// A failed or interrupted run is retried, so a run that completes just before a crash can repeat. After an
    /// outage, only the latest missed run starts.
    ///
    /// Example: bruit schedule backup '0 3 * * *' --time-zone Europe/Berlin -- ./backup.sh
    Schedule(super::schedules::ScheduleArgs),
    /// List schedules, with their last and next runs.
    Schedules,
    /// Repeat the latest run of a schedule now.
    ///
    /// The member that holds the schedule starts the job, so runs cannot overlap. The job gets the latest due
    /// time again, and all its attempts. This command exits once the job has started; `bruit schedules` shows
    /// the result.
    RunNow {
        /// The name of the schedule.
        name: String,
        /// Withdraw the request and exit with 1 if no run has started after this time.
        #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        wait: Duration,
    },
    /// Show shard sets and their owners.
    ///
    /// Applications open shard sets with the library. This command reads what they publish in their member
    /// maps, which can lag behind the locks.
    Shards {
        /// Only the set with this name.
        name: Option<String>,
        /// Show the shard of this key, and its owner.
        #[arg(long, requires = "name")]
        key: Option<String>,
    },
    /// Show the current leader.
    ///
    /// Agents elect a leader if they run with --elect or --voters.
    Leader {
        /// Print only the fencing token. The command fails if this member is not the leader.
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
    /// own key-value map, which is removed when the member leaves.
    Kv {
        #[command(subcommand)]
        subcommand: KvCommand,
    },
    /// Read and write keys with compare-and-set and fencing.
    ///
    /// Registers are linearizable: a write succeeds once a majority of the voters has stored it, and every
    /// later read returns it. Use them for checkpoints, counters and pointers. They hold 64 MiB, and need
    /// --voters.
    ///
    /// Exit codes: 0 success, 1 rejected (such as not found, conflict or fenced), 2 no agent reachable, 3
    /// usage error, 4 unavailable, 5 outcome unknown, 6 a fenced read, or a lock from another cluster of the
    /// same name. A failed put or delete can have taken effect only after 5.
    #[command(alias = "registers")]
    Register {
        #[command(subcommand)]
        subcommand: RegisterCommand,
    },
    /// Write a key to this member's map and print its new version.
    ///
    /// Each member has a key-value map that only it can write and that all members can read. The map is
    /// removed when this member leaves. For values that outlive the writer, use `bruit kv put`.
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
        /// Print the current values first, then every later change without a gap.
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
    #[arg(long, value_enum, ignore_case = true, value_delimiter = ',')]
    pub(crate) status: Vec<Status>,
    /// Only members in this failure zone.
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Only members that have all of these tags. If you give a tag key without a value, any value matches.
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = tag_filter)]
    pub(crate) tag: Vec<(String, Option<String>)>,
    /// Also show each member's metadata, id, incarnation (the version of its membership record) and boot id
    /// (which identifies one run of its process).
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
    /// Returns the corresponding member state.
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
    ///
    /// With a state directory, the change survives a restart. `bruit agent --tag` overrides it only if that
    /// option's value has changed since the previous start.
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

/// The subcommands of `bruit keyring`.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Generate a key that replaces all current keys.
    ///
    /// Members distribute the new key to each other and write it to their key files. The old keys are still
    /// accepted for `membership.forget_after` (one day by default), so that offline members can rejoin
    /// automatically.
    ///
    /// After two concurrent rotations, all members have both new keys. The next rotation replaces both.
    ///
    /// Do not use this command after a key has leaked: an attacker with an old key could read the new one.
    /// Instead, add a new key to every key file with `bruit keygen --add`.
    Rotate {
        /// Stop accepting the old keys as soon as all live members have the new key, and this agent has been in
        /// contact with them for ten minutes. Offline members then need a copy of another member's key file.
        #[arg(long)]
        now: bool,
        /// How long to wait for all members to receive the key. After a timeout the exit code is 1, but the
        /// members continue to distribute the key.
        #[arg(long, default_value = "30s", value_parser = crate::base::duration::duration)]
        within: Duration,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RosterCommand {
    /// Print the roster in the TOML format that `set` accepts.
    Show,
    /// Give a vote to a member. Waits up to a minute for it to join.
    Add {
        /// The member's name.
        member: String,
    },
    /// Take the vote from a voter, whether or not it runs. The quorum shrinks accordingly.
    Remove {
        /// The voter's name.
        member: String,
    },
    /// Replace the roster.
    ///
    /// With --elect lease, the leader runs the command. It first waits until the previous change of voters is
    /// committed, which takes a few seconds. The exit code is 5 if the outcome is unknown.
    ///
    /// The file is either a list of voter names, one per line, or TOML with one line per node: `nodes."db-1"
    /// = { voter = true }`. A node may also have a `domain` and an `addr`.
    ///
    /// Three TOML options may precede the nodes. `rule` selects the quorum rule: "majority" (the default),
    /// "active-domains" or "always". `closed = true` hides members that are not in the roster.
    /// `inactive = ["east"]` deactivates the listed domains.
    ///
    /// Under "active-domains", only the voters of active domains count. Under "always", every running member
    /// has the quorum. The other rules need at least one voter.
    ///
    /// Quote names that contain dots. A domain has at most 32 bytes. A node needs an `id` if its agent runs
    /// with --id. `removed = true` marks a removed voter, which counts as down. The output of `bruit roster
    /// show --json` is also accepted.
    Set {
        /// The file, or - for standard input.
        file: PathBuf,
        /// Change the voters even though a majority of the current voters is permanently lost. If those
        /// voters are in fact running, lease elections can produce two leaders for a few seconds (split
        /// brain). Prefer `bruit recover`, which refuses in that case, and also recovers the registers.
        #[arg(long)]
        force: bool,
        /// Force the roster on this member, such as a service without a control socket. By default, the
        /// agent that gets the command forces it.
        #[arg(long, value_name = "MEMBER", requires = "force")]
        on: Option<String>,
        /// Do not ask on a terminal before a running voter loses its vote.
        #[arg(long, requires = "force")]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Domains {
    /// Activate a domain: its nodes rejoin the cluster, and its voters count towards the quorum.
    Activate {
        /// The name of the domain.
        domain: String,
    },
    /// Deactivate a domain: its nodes leave the cluster.
    ///
    /// This does not end a lock before its deadline. The roster must have the rule "active-domains".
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
    /// List the seeds, each with its source: a command-line argument or the peers file.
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
