//! The commands that ask a running agent.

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
pub(crate) enum Ask {
    /// List the members that this agent knows, sorted by name.
    Members(MembersArgs),
    /// Declare that a member has left, for one that has failed for good. A member that runs stops as soon as it learns of it.
    ForceLeave {
        /// The member's name, or its id such as n42.
        member: String,
        /// Do it: without this, the command is refused.
        #[arg(long)]
        yes: bool,
    },
    /// Show or change tags, which every member sees.
    Tags {
        #[command(subcommand)]
        does: Option<Tags>,
    },
    /// Join the cluster through more members, and report which of them have responded so far.
    Join {
        /// Members to contact, as host:port, with commas or spaces between them. They are retried forever.
        #[arg(required = true, value_name = "HOST:PORT")]
        seeds: Vec<String>,
        /// Wait up to this time, such as 30s, until one of them responds. The exit code is 1 if none does.
        #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        wait: Option<Duration>,
    },
    /// Add the address of a member to contact, or list these addresses and their sources.
    Peers {
        #[command(subcommand)]
        does: Peers,
    },
    /// Measure the round trip to a member.
    Ping {
        /// The member's name, or its id such as n42.
        member: String,
        /// The member's address. It is not needed if the agent knows the member.
        #[arg(value_parser = addr)]
        addr: Option<SocketAddr>,
    },
    /// List the keys of an encrypted group, and the members that lack one, or make a new key.
    ///
    /// Below stand the addresses that have lately sent datagrams under a key that this agent does not have, or unencrypted ones. It
    /// ignores these, and notices an address again after ten minutes if it goes on.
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
    /// A voter that has left still counts, so that a cluster that is stopped and started again is the same.
    Leave {
        /// Give up the vote as well, because this member does not come back. The exit code is 1 if it still votes afterwards.
        #[arg(long)]
        for_good: bool,
        /// The longest time to wait for acknowledgements, such as 5s or 500ms; with --for-good, until the vote is gone [default:
        /// 5s, and 1m with --for-good].
        #[arg(long, value_parser = crate::base::duration::duration, allow_hyphen_values = true)]
        within: Option<Duration>,
    },
    /// Explain why this agent holds a member Down.
    Why {
        /// The member's name, or its id such as n42.
        member: String,
    },
    /// Send a message to every member.
    ///
    /// It is refused before the first contact with another member, and while too many messages wait to be sent.
    Broadcast {
        /// The topic, at most 64 bytes. It must not begin with "bruit.".
        #[arg(long, default_value = "", hide_default_value = true)]
        topic: String,
        /// Wait up to this time, such as 10s, and report when a majority and when all members have the message. The
        /// exit code is 1 if not all members acknowledge it in time.
        #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
        report: Option<Duration>,
        /// The message, or - to read it from standard input, as any bytes.
        #[arg(allow_negative_numbers = true)]
        text: OsString,
    },
    /// Show a live table of the members, with the last events below it.
    ///
    /// It shows when each member was heard last, how long a ping takes, and how often it has changed in the last ten minutes. Those
    /// with trouble come first.
    Top,
    /// Ask all members something, or some of them, and print their answers.
    ///
    /// `bruit agent --on-query` and `bruit answer` give the answers. Who has not answered is told on standard error. The exit
    /// code is 1 if nobody has.
    Query(QueryArgs),
    /// Answer the queries of one name for this agent's member, until Ctrl-C.
    Answer(AnswerArgs),
    /// Print the broadcasts delivered from now on, until Ctrl-C.
    ///
    /// It also prints which broadcasts are lost, and how many notices were dropped because they were read too slowly.
    Listen {
        /// Only broadcasts of this topic.
        #[arg(long)]
        topic: Option<String>,
    },
    /// List the broadcasts that this agent still keeps, the newest first.
    Messages {
        /// Only broadcasts of this topic.
        #[arg(long)]
        topic: Option<String>,
        /// The largest number of broadcasts to list.
        #[arg(short = 'n', value_name = "N", default_value_t = 20, value_parser = count, allow_negative_numbers = true)]
        max: usize,
    },
    /// Show whether this member sees a majority of the voters, and how each node of the roster is.
    Status {
        /// Fail with exit code 1 if this member does not see a majority of the voters. Before the first roster exists,
        /// the voters are those of --voters.
        #[arg(long)]
        check: bool,
    },
    /// Show the most important facts about this agent: its member, the cluster, its health, and who leads.
    Info,
    /// Print what the agent prints from now on, until Ctrl-C: changes of members, broadcasts, and what needs a look.
    ///
    /// Lines that `bruit agent --log-level` leaves out are missing here, too.
    Monitor,
    /// Print the settings in force, each with its source, or check a file for `bruit agent --config`.
    ///
    /// Without an option it asks the running agent, like the other commands. What it prints is itself such a file. To see
    /// what a file would do before an agent runs, use --check.
    Config {
        /// Print only what differs from the defaults.
        #[arg(long, conflicts_with_all = ["example", "check"])]
        changed: bool,
        /// Print a file with all options, settings and defaults as comments. This needs no agent.
        #[arg(long, conflicts_with = "check")]
        example: bool,
        /// Check this file as an agent with the same variables would, and print what they set. This needs no agent, and starts
        /// none.
        #[arg(long, value_name = "FILE")]
        check: Option<PathBuf>,
    },
    /// Make the agent read its --config file and variables again.
    ///
    /// Tags, metadata, the members to join through, the priority and the log level change at once. It names what needs a
    /// restart. A file with an error changes nothing. Key files and peers files are read again by themselves.
    ///
    /// SIGHUP does the same if the agent has --config and no terminal, as a service. Otherwise SIGHUP makes it leave the cluster.
    Reload,
    /// Say whether this agent's member is healthy, for scripts and health checks.
    ///
    /// It is healthy if it has joined, hears another member, is in the quorum if there is a roster, and knows the keys of the cluster.
    /// A first member that has nobody to join through is healthy some seconds after its start. Exit codes: 0 healthy, 1 not, 2 no agent.
    Health,
    /// Show or replace the roster: the nodes that vote, and their domains. All members adopt it.
    Roster {
        #[command(subcommand)]
        does: RosterCommand,
    },
    /// List the domains of the roster, or make one active or inactive.
    ///
    /// The nodes of an inactive domain leave the group, and join it again when the domain is active.
    Domains {
        #[command(subcommand)]
        does: Option<Domains>,
    },
    /// Run a command while this member holds a lock: on one machine at a time.
    ///
    /// Commands that use the same name run one after the other, in the whole cluster. The command gets BRUIT_LOCK, and a
    /// fencing token in BRUIT_TOKEN that is greater than any earlier holder's: storage should reject smaller tokens. Signals are
    /// forwarded to the command. If the lock is lost, the command and its descendants get SIGTERM, and SIGKILL before another
    /// member can take the lock. The agents must run with --voters, or with --elect lease and a roster.
    ///
    /// Exit codes: the command's own; 124 the lock was not free in time; 125 refused, no agent, or unknown state with --try; 126 and
    /// 127 the command cannot be run; 143 the lock was lost.
    Lock(LockArgs),
    /// List who holds which lock, and who waits for it.
    Locks {
        /// Only locks whose names begin like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show who leads. Agents elect a leader if they run with --elect.
    Leader {
        /// Print only the token of the leader, and fail if this agent's own member does not lead now.
        #[arg(long)]
        token: bool,
    },
    /// Stand for election again after `resign`, perhaps with another priority.
    Elect {
        /// The new priority: the highest leads.
        #[arg(long, value_name = "N", value_parser = priority, allow_negative_numbers = true)]
        priority: Option<u32>,
    },
    /// Stop leading, and do not stand for election any more. The next member takes over at once.
    Resign,
    /// Show how many broadcasts wait to be sent and how many are kept, with the limits.
    Pending,
    /// Write, read and watch keys that belong to the cluster: for feature flags, configuration and shared lists.
    ///
    /// `put` says something about this member and goes with it; `kv put` says something about the cluster and stays.
    Kv {
        #[command(subcommand)]
        does: KvCommand,
    },
    /// Give a key of this member's map a value, which every member can read. It prints the new version.
    ///
    /// `put` says something about this member and goes with it; `kv put` says something about the cluster and stays.
    Put(PutArgs),
    /// Print the value of a key that was written last, whichever member has written it.
    Get {
        /// The key.
        key: String,
        /// Print the value of this member instead: its name, or its id such as n42.
        #[arg(long, value_name = "MEMBER", conflicts_with = "all")]
        owner: Option<String>,
        /// List what each member has for the key. A member with an empty map is listed without a value.
        #[arg(long)]
        all: bool,
    },
    /// Delete a key of this member's map. The values that other members have for the key stay.
    ///
    /// It is refused if this member has no value for the key, and then names the members that have one.
    Delete {
        /// The key.
        key: String,
        /// Delete only if the key has this version.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        if_version: Option<Version>,
    },
    /// List the keys that any member has.
    Keys {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print the keys that change from now on, with their new values, until Ctrl-C.
    Watch {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print the current values first. No change between them and the watch is missed.
        #[arg(long)]
        initial: bool,
    },
    /// List all keys and values of all members.
    Snapshot,
}

/// Which members to list, and how much of each.
#[derive(Debug, Args)]
pub(crate) struct MembersArgs {
    /// Only members in one of these states.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) status: Vec<Status>,
    /// Only members of this failure zone.
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Only members with all of these tags: with this value, or with any value if only the key is given.
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = tag_filter)]
    pub(crate) tag: Vec<(String, Option<String>)>,
    /// Show metadata, ids, incarnations and boots, too.
    #[arg(long)]
    pub(crate) long: bool,
}

/// The states of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Status {
    /// The member answers.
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
    /// List the tags of a member; this agent's own by default.
    List {
        /// The member's name, or its id such as n42.
        member: Option<String>,
    },
    /// Set tags of this agent's member. Its other tags stay.
    Set {
        /// The tags, such as role=db.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// Remove tags of this agent's member.
    Unset {
        /// The keys of the tags.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
}

/// What `bruit keyring` changes.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Make a key that replaces all others. Members give it to each other, and write it into their key files.
    ///
    /// The old keys are read for a day more (membership.forget_after), so that members that are away come back by themselves. Do
    /// not use it after a leak: who has an old key could read the new one. Add a key to every file then, with `bruit keygen --add`.
    Rotate {
        /// End the old keys as soon as all live members have the new one. Who is away then needs the key file of another
        /// member.
        #[arg(long)]
        now: bool,
        /// The longest time to wait until the members have it. It goes on afterwards, and the exit code is 1.
        #[arg(long, default_value = "30s", value_parser = crate::base::duration::duration)]
        within: Duration,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RosterCommand {
    /// Print the roster as a TOML file that `set` takes.
    Show,
    /// Replace the roster by the one in a file, or from standard input if it is -.
    ///
    /// With leases this waits until the last change of the voters has settled, which takes some seconds.
    ///
    /// The file is a list of the voters' names, one a line. For more than that it is TOML, with a line for each node:
    /// `nodes."db-1" = { voter = true }`. A node may also have a `domain` and an `addr`. Before the nodes may stand `rule = "majority"` (the
    /// default), "active-domains" or "always", `closed = true` to hide all other members, and `inactive = ["east"]`.
    Set {
        /// The file.
        file: PathBuf,
        /// Change the voters although a majority of the present ones is gone for good. With leases two leaders may lead for some seconds if
        /// that is not so.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Domains {
    /// Make a domain active: its nodes take part in the group, and its voters count.
    Activate {
        /// The name of the domain.
        domain: String,
    },
    /// Make a domain inactive.
    Deactivate {
        /// The name of the domain.
        domain: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Peers {
    /// Add the address of a member to contact. It is retried forever.
    Add {
        /// The address of the member.
        #[arg(value_parser = addr)]
        addr: SocketAddr,
    },
    /// List the peers with their sources: given as seeds, or the peers file.
    List,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A table of text.
    Text,
    /// JSON.
    Json,
    /// The text format of Prometheus.
    Prometheus,
}
