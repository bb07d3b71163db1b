//! Operations on a cluster as data, so that scenarios and fault plans can be printed and replayed.

use core::time::Duration;

use bruit_core::{Admission, Command};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::assertion::Assertion;
use super::happening::Memory;
use crate::base::Index;
use crate::network::{Cut, CutId, Family, Flap, Gray, InFlight, Lost, NetworkConfig, Translation};
use crate::process::{Answers, WallClock};

/// One operation on a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, remote = "Self", rename_all = "kebab-case", tag = "op")]
#[non_exhaustive]
pub enum Op {
    /// Starts new processes.
    Spawn {
        /// How many processes to start.
        count: u32,
        /// The process that they join through, instead of the first process of all. A process that joins through itself
        /// is a cluster of one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        through: Option<Index>,
        /// How many of the first processes they join through, unless `through` names one. With 0 they wait until they are told an address.
        #[serde(default = "one")]
        seeds: u32,
    },
    /// Cuts the network.
    Cut {
        /// The shape of the cut.
        cut: Cut,
        /// The treatment of the datagrams in flight.
        #[serde(default)]
        in_flight: InFlight,
        /// Lets the cut come and go.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        flap: Option<Flap>,
        /// Heals the cut after this time. Without it the cut stands until a `heal`.
        #[serde(
            default,
            rename = "for",
            with = "crate::base::span::option",
            skip_serializing_if = "Option::is_none"
        )]
        lasts: Option<Duration>,
        /// Lets the cut lose only some datagrams and delay the others.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gray: Option<Gray>,
    },
    /// Removes one cut.
    Heal {
        /// The number of the cut in the run, counted from 1.
        cut: CutId,
    },
    /// Removes all cuts.
    HealAll,
    /// Crashes a process.
    Crash {
        /// The process to crash.
        node: Index,
    },
    /// Restarts a crashed process at its address.
    Restart {
        /// The process to restart.
        node: Index,
        /// The memory that it has of earlier boots.
        memory: Memory,
    },
    /// Pauses a process.
    Pause {
        /// The process to pause.
        node: Index,
    },
    /// Resumes a paused process.
    Resume {
        /// The process to resume.
        node: Index,
        /// The order in which the process handles its inbox and its timers.
        #[serde(default)]
        release: Release,
    },
    /// Moves a running process to a new address; the old one becomes unreachable. The node is told by
    /// [`Command::SetAddr`].
    Move {
        /// The process to move.
        node: Index,
    },
    /// Starts a second process with the same id, which has a boot of its own and joins through the first three processes.
    Clone {
        /// The process to clone.
        node: Index,
        /// The wall clock that the second process takes its epoch from.
        #[serde(default, skip_serializing_if = "is_right")]
        clock: WallClock,
    },
    /// Moves a running process to the address of a crashed process, which gets a new one.
    TakeOver {
        /// The process to move.
        node: Index,
        /// The crashed process.
        former: Index,
    },
    /// Starts a process with a new id at the address of a crashed process, which gets a new one.
    Replace {
        /// The crashed process.
        former: Index,
    },
    /// Makes a snapshot of a process and of its disk. A later `copy`, or a `restart` with the memory `snapshot`, goes on from
    /// it.
    Save {
        /// The process to save.
        node: Index,
    },
    /// Lets the latest snapshot of a process go on as another process at a new address, which it is told. The original
    /// is left as it is.
    Copy {
        /// The process that was saved.
        node: Index,
    },
    /// Sets the wall clock of a process, which decides the epoch of its next start.
    WallClock {
        /// The process.
        node: Index,
        /// The error of the clock.
        clock: WallClock,
    },
    /// Lets the disk of a process refuse all writes, or accept them again. Refused writes are tried again.
    Disk {
        /// The process that owns the disk.
        node: Index,
        /// Whether the disk refuses all writes.
        fails: bool,
    },
    /// Sets the capacity of the inbox that a process has while it is paused.
    Inbox {
        /// The process.
        node: Index,
        /// The capacity in bytes; 212 992 by default.
        #[serde(default = "inbox_bytes")]
        bytes: u32,
    },
    /// Lets the clock of a process run fast or slow from now on.
    ClockRate {
        /// The process.
        node: Index,
        /// By how many parts per million the clock runs fast, or slow if negative.
        ppm: i32,
    },
    /// Delivers each tick of a process late, by a random time.
    LateTicks {
        /// The process.
        node: Index,
        /// The greatest delay.
        #[serde(with = "crate::base::span")]
        by: Duration,
    },
    /// Replaces the settings of the network.
    Network {
        /// The new settings.
        network: NetworkConfig,
    },
    /// Lets a process join as it did after its start. One that has left joins again.
    Join {
        /// The process.
        node: Index,
    },
    /// Gives a member new metadata, made up of a serial number.
    SetMeta {
        /// The member.
        node: Index,
        /// The length of the metadata; at most 512.
        bytes: u32,
    },
    /// Lets a member declare that another one has left, by [`Command::RemovePeer`].
    RemovePeer {
        /// The member that is told.
        node: Index,
        /// The member that is removed.
        peer: Index,
    },
    /// Sets how the operator of a member answers when it asks for the admission of another one (`membership.admission`).
    Answers {
        /// The member that asks.
        node: Index,
        /// The answers.
        answers: Answers,
        /// The time until each answer.
        #[serde(with = "crate::base::span")]
        after: Duration,
    },
    /// Lets a member show another one in its view, or hide it, by [`Command::Admit`].
    Admit {
        /// The member whose view it is.
        node: Index,
        /// The member that is shown or hidden.
        peer: Index,
        /// Whether it is shown.
        admission: Admission,
    },
    /// Lets a member leave.
    Leave {
        /// The member.
        node: Index,
        /// How long the member waits for acknowledgements.
        #[serde(with = "crate::base::span")]
        within: Duration,
    },
    /// Lets a member broadcast.
    Broadcast {
        /// The member.
        node: Index,
        /// The topic of the message.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        topic: String,
        /// The payload. Without it, a payload is made up.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        text: Option<String>,
        /// The length of a made-up payload; at least that of its stamp, 24 bytes.
        #[serde(default)]
        bytes: u32,
        /// How many messages the member broadcasts, all at the same time.
        #[serde(default = "one")]
        count: u32,
        /// How long the member wants reports on the broadcast; `None` asks for no reports.
        #[serde(default, with = "crate::base::span::option", skip_serializing_if = "Option::is_none")]
        report: Option<Duration>,
    },
    /// Lets a member write keys of the cluster: several at once, named `c` and a number.
    Kv {
        /// The member.
        node: Index,
        /// The number of the first key.
        key: u32,
        /// The number of keys.
        #[serde(default = "one")]
        count: u32,
        /// The length of the made-up values, at least that of their stamp, 24 bytes; 0 deletes the keys.
        #[serde(default)]
        bytes: u32,
        /// The time after which the values end; `None` if they do not.
        #[serde(default, with = "crate::base::span::option", skip_serializing_if = "Option::is_none")]
        ttl: Option<Duration>,
        /// Whether they are written only if the keys have no values.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        if_absent: bool,
    },
    /// Lets a member ask all members. Most of them respond.
    Query {
        /// The member.
        node: Index,
        /// The length of the made-up payload, at least that of its stamp, 24 bytes.
        #[serde(default)]
        bytes: u32,
        /// For how long it waits for responses.
        #[serde(with = "crate::base::span")]
        within: Duration,
    },
    /// Lets a member write to its map of the store: several keys at once, named `k` and a number.
    Write {
        /// The member.
        node: Index,
        /// The number of the first key.
        key: u32,
        /// The number of keys.
        #[serde(default = "one")]
        count: u32,
        /// The length of the made-up values, at least that of their stamp, 24 bytes; 0 deletes the keys.
        #[serde(default)]
        bytes: u32,
        /// The time after which the values end; `None` if they do not.
        #[serde(default, with = "crate::base::span::option", skip_serializing_if = "Option::is_none")]
        ttl: Option<Duration>,
    },
    /// Lets a member replace the roster: the first processes vote, and the next ones do not.
    Roster {
        /// The member.
        node: Index,
        /// The number of voters.
        voters: u32,
        /// The number of nodes that do not vote.
        #[serde(default)]
        others: u32,
        /// The number of domains over which the nodes are spread in turn; 0 for a majority of all voters.
        #[serde(default)]
        domains: u32,
    },
    /// Lets a member replace the roster by one in which some processes in a row vote.
    Voters {
        /// The member.
        node: Index,
        /// The first voter.
        first: Index,
        /// The number of voters.
        voters: u32,
        /// Whether the roster is forced, as an operator does when a majority of the voters is gone for good.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        force: bool,
    },
    /// Names the members of a version that knows nothing of the lives of a cluster. They are made like that
    /// when the plan begins.
    Former {
        /// The members.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
    /// Writes the key file of a process, which encrypts its datagrams from then on.
    KeyFile {
        /// The process; all that have no key file of their own, if none is named. At time zero they have it from their start on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<Index>,
        /// The keys, by their numbers in the run: 0 to 3.
        #[serde(default)]
        keys: Vec<u8>,
        /// Whether unencrypted datagrams are read, too.
        #[serde(default)]
        unsealed: bool,
    },
    /// Makes a new key that replaces all others of a key file. Members pass it on.
    Rotate {
        /// The process whose key file gets it.
        node: Index,
        /// Whether the old keys end as soon as all live members have the new one.
        #[serde(default)]
        now: bool,
    },
    /// Sends datagrams again that somebody has recorded in an encrypted cluster. They record all the time.
    Replay {
        /// How many.
        count: u32,
    },
    /// Hits the member that leads: the first one, if several do. If nobody leads, the first process is hit.
    Leader {
        /// The fault that hits it.
        fault: LeaderFault,
        /// How long that lasts.
        #[serde(with = "crate::base::span")]
        lasts: Duration,
    },
    /// Tells a member the address of another one, by [`Command::AddPeer`].
    AddPeer {
        /// The member that is told.
        node: Index,
        /// The member whose address it is told.
        peer: Index,
    },
    /// Gives a command to a process.
    Command {
        /// The process.
        node: Index,
        /// The command.
        command: Command,
    },
    /// Gives processes an address in one more network. At time zero they have it from their start on.
    Face {
        /// The processes.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
        /// The number of the network: 0 is the usual one, and 80 the last.
        #[serde(default = "first_network")]
        network: u8,
        /// The version of the Internet protocol. With the other one the network is another network.
        #[serde(default)]
        family: Family,
        /// Whether the processes lose their addresses in all other networks.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        only: bool,
    },
    /// Changes the address of a process. Nobody tells it.
    Slip {
        /// The process.
        node: Index,
    },
    /// Puts a translator (NAT) in front of a process. At time zero it is there from the start on.
    Translate {
        /// The process.
        node: Index,
        /// The kind of the translator.
        #[serde(default)]
        kind: Translation,
    },
    /// Makes an address that leads to one of these processes, by the source address and port. They join
    /// through it.
    Service {
        /// The processes.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
    /// Lets somebody speak in the name of a process, from an address of their own.
    Thief {
        /// The process.
        node: Index,
        /// How long that lasts.
        #[serde(with = "crate::base::span")]
        lasts: Duration,
        /// Whether they also answer what comes to their address, as the process would.
        #[serde(default)]
        answers: bool,
    },
    /// Lets processes start without an address (`0.0.0.0`), which they learn from others.
    Learn {
        /// The processes.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
    /// Gives a process a request of a client: [`Process::request`](crate::Process::request). Bare nodes ignore it.
    Request {
        /// The process.
        node: Index,
        /// The number of the request in its run.
        number: u64,
    },
    /// Names the datagrams that links lose, instead of drawing them: of the datagrams that could be lost at
    /// random, exactly these are.
    Lose {
        /// The datagrams.
        datagrams: Vec<Lost>,
    },
    /// Sustains a load: applies one operation per period, and starts over at the end of the list.
    Every {
        /// The time between two operations; at least 1 ms.
        #[serde(with = "crate::base::span")]
        period: Duration,
        /// The time since the start of the run at which the load stops. In a plan, it may be after healing.
        #[serde(with = "crate::base::span")]
        until: Duration,
        /// The operations. They must not start processes.
        #[serde(rename = "do")]
        ops: Vec<Op>,
    },
    /// Releases a lock if the member holds it, and otherwise requests it. A waiting member keeps waiting.
    ToggleLock {
        /// The member.
        node: Index,
        /// The name of the lock.
        name: String,
    },
    /// Pauses the leader, or the first process if there is no leader.
    PauseLeader {
        /// The length of the pause.
        #[serde(with = "crate::base::span")]
        lasts: Duration,
        /// The order in which the process handles its inbox and its timers when it resumes.
        #[serde(default)]
        release: Release,
        /// For how long the process is also isolated, from the start of the pause.
        #[serde(default, with = "crate::base::span::option", skip_serializing_if = "Option::is_none")]
        isolated: Option<Duration>,
    },
    /// Drops all datagrams from one process to another. In a plan, healing does not repair the link.
    BreakLink {
        /// The sender.
        from: Index,
        /// The receiver.
        to: Index,
        /// Whether the opposite direction still works.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        one_way: bool,
        /// The time since the start of the run at which the link works again.
        #[serde(with = "crate::base::span")]
        until: Duration,
    },
    /// Changes one setting of all members for the whole run. Its time must be zero.
    Set {
        /// The path of the setting in [`Config`](bruit_core::Config), such as `election.mode`.
        setting: String,
        /// The value. A duration is a string such as `2s`.
        value: Value,
    },
    /// Gives all members tiny limits for locks, queries and the smallest KV slot, so that a run reaches them.
    /// Its time must be zero.
    TinyLimits,
    /// Fails the run unless an assertion becomes true in time.
    Expect {
        /// The assertion.
        that: Assertion,
        /// The time that it has. Without it, the assertion must be true immediately.
        #[serde(default, with = "crate::base::span")]
        within: Duration,
    },
}

const fn first_network() -> u8 {
    1
}

const fn one() -> u32 {
    1
}

fn is_right(clock: &WallClock) -> bool {
    *clock == WallClock::Right
}

const fn inbox_bytes() -> u32 {
    crate::process::host::INBOX_BYTES
}

/// A fault that hits a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeaderFault {
    /// It is cut off from all others.
    Isolate,
    /// It is paused.
    Pause,
    /// It crashes, and restarts with its disk.
    Crash,
    /// It is cut off from all others, and these restart at once with their disks: nobody else remembers the lease.
    RestartOthers,
}

/// The order in which a resumed process handles its inbox and its timers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Release {
    /// The datagrams in the inbox come first, then the timers, as in a good driver.
    #[default]
    InboxFirst,
    /// The timers come first, then the datagrams in the inbox.
    TimersFirst,
    /// The timers come at a random place between the datagrams.
    Random,
}

impl Serialize for Op {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Op {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// The one reader of operations, for files of every format: it is large, and compiled once.
fn read(value: Value) -> Result<Op, serde_json::Error> {
    Op::deserialize(value)
}

impl Op {
    /// The names of the first operations.
    pub const NAMES: [&'static str; 32] = [
        "spawn",
        "cut",
        "heal",
        "heal-all",
        "crash",
        "restart",
        "pause",
        "resume",
        "move",
        "clone",
        "take-over",
        "replace",
        "save",
        "copy",
        "wall-clock",
        "disk",
        "inbox",
        "clock-rate",
        "late-ticks",
        "network",
        "join",
        "set-meta",
        "remove-peer",
        "answers",
        "admit",
        "leave",
        "broadcast",
        "write",
        "roster",
        "leader",
        "add-peer",
        "command",
    ];

    /// The names of the other operations that plans draw.
    pub(crate) const MORE_NAMES: [&'static str; 17] = [
        "kv",
        "voters",
        "former",
        "key-file",
        "rotate",
        "replay",
        "face",
        "slip",
        "translate",
        "service",
        "thief",
        "learn",
        "every",
        "pause-leader",
        "break-link",
        "set",
        "tiny-limits",
    ];

    /// The name of the operation, as scenarios and plans write it.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Spawn { .. } => "spawn",
            Self::Cut { .. } => "cut",
            Self::Heal { .. } => "heal",
            Self::HealAll => "heal-all",
            Self::Crash { .. } => "crash",
            Self::Restart { .. } => "restart",
            Self::Pause { .. } => "pause",
            Self::Resume { .. } => "resume",
            Self::Move { .. } => "move",
            Self::Clone { .. } => "clone",
            Self::TakeOver { .. } => "take-over",
            Self::Replace { .. } => "replace",
            Self::Save { .. } => "save",
            Self::Copy { .. } => "copy",
            Self::WallClock { .. } => "wall-clock",
            Self::Disk { .. } => "disk",
            Self::Inbox { .. } => "inbox",
            Self::ClockRate { .. } => "clock-rate",
            Self::LateTicks { .. } => "late-ticks",
            Self::Network { .. } => "network",
            Self::Join { .. } => "join",
            Self::SetMeta { .. } => "set-meta",
            Self::RemovePeer { .. } => "remove-peer",
            Self::Answers { .. } => "answers",
            Self::Admit { .. } => "admit",
            Self::Leave { .. } => "leave",
            Self::Broadcast { .. } => "broadcast",
            Self::Write { .. } => "write",
            Self::Kv { .. } => "kv",
            Self::Query { .. } => "query",
            Self::Roster { .. } => "roster",
            Self::Voters { .. } => "voters",
            Self::Former { .. } => "former",
            Self::KeyFile { .. } => "key-file",
            Self::Rotate { .. } => "rotate",
            Self::Replay { .. } => "replay",
            Self::Leader { .. } => "leader",
            Self::AddPeer { .. } => "add-peer",
            Self::Command { .. } => "command",
            Self::Face { .. } => "face",
            Self::Slip { .. } => "slip",
            Self::Translate { .. } => "translate",
            Self::Service { .. } => "service",
            Self::Thief { .. } => "thief",
            Self::Learn { .. } => "learn",
            Self::Request { .. } => "request",
            Self::Lose { .. } => "lose",
            Self::Every { .. } => "every",
            Self::ToggleLock { .. } => "toggle-lock",
            Self::PauseLeader { .. } => "pause-leader",
            Self::BreakLink { .. } => "break-link",
            Self::Set { .. } => "set",
            Self::TinyLimits => "tiny-limits",
            Self::Expect { .. } => "expect",
        }
    }

    /// The processes that the operation names.
    #[must_use]
    pub fn subjects(&self) -> Vec<Index> {
        match self {
            Self::Crash { node }
            | Self::Restart { node, .. }
            | Self::Pause { node }
            | Self::Resume { node, .. }
            | Self::Move { node }
            | Self::Clone { node, .. }
            | Self::Save { node }
            | Self::Copy { node }
            | Self::WallClock { node, .. }
            | Self::Disk { node, .. }
            | Self::Inbox { node, .. }
            | Self::ClockRate { node, .. }
            | Self::LateTicks { node, .. }
            | Self::Join { node }
            | Self::SetMeta { node, .. }
            | Self::Answers { node, .. }
            | Self::Leave { node, .. }
            | Self::Broadcast { node, .. }
            | Self::Write { node, .. }
            | Self::Kv { node, .. }
            | Self::Query { node, .. }
            | Self::Roster { node, .. }
            | Self::Voters { node, .. }
            | Self::Command { node, .. }
            | Self::Slip { node }
            | Self::Rotate { node, .. }
            | Self::Translate { node, .. }
            | Self::Request { node, .. }
            | Self::ToggleLock { node, .. }
            | Self::Thief { node, .. } => vec![*node],
            Self::BreakLink { from, to, .. } => vec![*from, *to],
            Self::Every { ops, .. } => ops.iter().flat_map(Self::subjects).collect(),
            Self::Expect { that, .. } => that.subject().into_iter().collect(),
            Self::AddPeer { node, peer }
            | Self::RemovePeer { node, peer }
            | Self::Admit { node, peer, .. } => {
                vec![*node, *peer]
            }
            Self::TakeOver { node, former } => vec![*node, *former],
            Self::Replace { former } => vec![*former],
            Self::Former { nodes }
            | Self::Face { nodes, .. }
            | Self::Service { nodes }
            | Self::Learn { nodes } => nodes.clone(),
            Self::Spawn { through: node, .. } | Self::KeyFile { node, .. } => node.iter().copied().collect(),
            Self::Cut { cut, .. } => cut.subjects(),
            Self::Lose { datagrams } => datagrams.iter().flat_map(|lost| [lost.from, lost.to]).collect(),
            Self::Network { network } => network.links.iter().flat_map(|pair| [pair.from, pair.to]).collect(),
            Self::Heal { .. }
            | Self::HealAll
            | Self::Leader { .. }
            | Self::Replay { .. }
            | Self::PauseLeader { .. }
            | Self::Set { .. }
            | Self::TinyLimits => Vec::new(),
        }
    }

    /// The datagrams that the operation names as lost; `None` if it is another operation.
    pub(crate) fn lost(&self) -> Option<&[Lost]> {
        if let Self::Lose { datagrams } = self { Some(datagrams) } else { None }
    }

    /// Whether the operation decides how a process starts, so that at time zero it comes before the first
    /// start.
    pub(crate) const fn is_for_starts(&self) -> bool {
        matches!(
            self,
            Self::Face { .. }
                | Self::Translate { .. }
                | Self::Service { .. }
                | Self::Learn { .. }
                | Self::KeyFile { .. }
                | Self::Lose { .. }
        )
    }

    /// The number of processes that the operation starts.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations start processes")]
    pub const fn births(&self) -> u32 {
        match self {
            Self::Spawn { count, .. } => *count,
            Self::Clone { .. } | Self::Copy { .. } | Self::Replace { .. } => 1,
            _ => 0,
        }
    }
}
