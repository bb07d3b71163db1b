//! The protocol of the local socket: each request and each response is one line of JSON. A few requests have several
//! responses. Ids, incarnations and tokens are texts, because many JSON readers round large numbers.
//!
//! The requests and responses in `docs/control-protocol.md` are stable.

pub(crate) mod election;
pub(crate) mod event;
pub(crate) mod health;
pub(crate) mod info;
pub(crate) mod keyring;
pub(crate) mod line;
pub(crate) mod locks;
pub(crate) mod maps;
pub(crate) mod member;
pub(crate) mod messages;
pub(crate) mod probation;
pub(crate) mod prometheus;
pub(crate) mod queries;
pub(crate) mod quorum;
pub(crate) mod refusal;
pub(crate) mod reload;
pub(crate) mod rotation;
pub(crate) mod shards;
pub(crate) mod top;
pub(crate) mod unknown_senders;
pub(crate) mod warnings;
pub(crate) mod words;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bruit_udp::core::{Node, NodeId, Obituary, Time};
use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::duration::millis;
use crate::base::label::node_label;
use crate::base::roster::RosterFile;
use crate::config::SettingView;
use crate::protocol::election::LeaderView;
use crate::protocol::health::HealthView;
use crate::protocol::info::InfoView;
use crate::protocol::keyring::KeyView;
use crate::protocol::line::LineView;
use crate::protocol::locks::{LockRequest, LockView, LockedView};
use crate::protocol::maps::{KvView, SnapshotView, ValueView, WriteView};
use crate::protocol::messages::{LevelView, LostView, MessageView};
use crate::protocol::probation::ListedView;
use crate::protocol::queries::{AnsweredView, AskView, EndView, QueriedView, ReplyView};
use crate::protocol::quorum::{DomainView, StatusView};
use crate::protocol::refusal::{Refusal, RefusalFormat};
use crate::protocol::reload::ReloadView;
use crate::protocol::rotation::RotatedView;
use crate::protocol::shards::{ShardOwnerView, ShardSetView};
use crate::protocol::top::TopView;
use crate::protocol::unknown_senders::StrangerView;
use crate::protocol::warnings::WarningView;

/// The revision of the stable subset. It increases when requests or request fields are added.
pub(crate) const REVISION: u32 = 1;

/// The maximum size of a request. It holds the largest payload even if JSON needs six bytes for each character.
pub(crate) const REQUEST_BYTES_MAX: usize = 1024 * 1024;

/// The refusal of a request that exceeds [`REQUEST_BYTES_MAX`].
pub(crate) const REQUEST_TOO_LARGE: &str =
    "request too large: the control socket accepts at most 1 MiB per request";

/// A change of the roster waits for so long until the last one has settled.
pub(crate) const SETTLES_WITHIN: Duration = Duration::from_secs(60);

/// How long a member that leaves permanently waits for its vote to be removed.
pub(crate) const GIVES_UP_WITHIN: Duration = Duration::from_secs(60);
/// The longest time that a leave waits for acknowledgements.
pub(crate) const LEAVES_WITHIN: Duration = Duration::from_secs(5);

/// A request to the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Request {
    /// Enables error codes on this connection.
    Hello {},
    Members {},
    Join {
        seeds: Vec<String>,
    },
    PeersAdd {
        addr: SocketAddr,
    },
    ForceLeave {
        member: String,
    },
    PeersList {},
    Keyring {},
    /// Who has lately sent what this agent cannot read.
    Strangers {},
    /// Makes a key that replaces the others. With `now` these end as soon as all live members have it.
    RotateKeys {
        now: bool,
        within_ms: u64,
    },
    Ping {
        member: String,
        addr: Option<SocketAddr>,
    },
    Stats {},
    Leave {
        within_ms: u64,
        /// Whether the member gives up its vote first.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_good: bool,
    },
    Why {
        member: String,
    },
    /// Answered by `Sent`. With `report_ms`, `Majority` may follow, and `All` or `TimedOut` is the last.
    Broadcast {
        topic: String,
        payload: Bytes,
        report_ms: Option<u64>,
    },
    /// Answered by `Listening`, then by every `Delivered`, `Lost` and `Missed`; `Ended` is the last.
    Listen {
        topic: Option<String>,
    },
    Messages {
        topic: Option<String>,
        max: usize,
    },
    Pending {},
    Top {},
    /// Measures the round trip for the live table.
    TopPing {
        id: String,
    },
    /// Answered by `Asked`, then by every `Answered`; `QueryEnded` is the last.
    Query(AskView),
    /// Like `Query`, for these members only. It is a separate request because an older agent would ignore a new
    /// field of `Query`, and query all members.
    QueryTo {
        members: Vec<String>,
        query: AskView,
    },
    /// Answered by `Listening`, then by every `Queried`, which `Respond` answers; `Ended` is the last.
    Queries {
        name: String,
    },
    Respond {
        query: String,
        reply: ReplyView,
    },
    Write(WriteView),
    /// The latest value of a key, or that of one member.
    Get {
        key: String,
        owner: Option<String>,
    },
    /// The value of each member for a key.
    GetAll {
        key: String,
    },
    Keys {
        prefix: String,
    },
    Snapshot {},
    /// Answered by `Listening`, then by every `Changed` and `MissedChanges`; `Ended` is the last.
    Watch {
        prefix: String,
        /// Whether `Initial` and the current values follow `Listening`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        initial: bool,
    },
    /// Writes to the KV store: either all keys or none.
    KvWrite {
        writes: Vec<WriteView>,
    },
    /// Writes keys of a backup. Those with an `expect` are left out if they have a value.
    KvImport {
        writes: Vec<WriteView>,
    },
    KvGet {
        key: String,
    },
    KvList {
        prefix: String,
    },
    /// Answered by `Listening`, then by every `KvChanged` and `MissedChanges`; `Ended` is the last.
    KvWatch {
        prefix: String,
        /// Whether `Initial` and the current values follow `Listening`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        initial: bool,
    },
    Status {},
    Health {},
    Info {},
    /// Answered by `Listening`, then by every `Line` that the agent prints.
    Monitor {},
    /// The settings in force.
    Config {},
    /// Reads the configuration again.
    Reload {},
    Domains {},
    Leader {},
    /// The token, if this member leads.
    Token {},
    Elect {
        priority: Option<u32>,
    },
    Resign {},
    /// Answered by any number of `LockWaits`, and then by `LockBusy`, or by `Locked` and every `LockHolds`. The
    /// lock is held until `ReleaseLock` or `LockLost`.
    Lock(LockRequest),
    /// Accepts the grant that `Locked` has offered on this connection.
    AcceptLock {},
    /// Declares that the job has ended, and releases the lock of this connection. Answered by `Done`.
    ReleaseLock {
        /// Whether the job was never started, so that the minimum hold time does not apply.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unused: bool,
    },
    /// The group of processes that must end with the lock of a caller; none if it has ended.
    GuardLock {
        user: u64,
        group: Option<i32>,
    },
    Locks {
        prefix: String,
    },
    Shards {
        name: Option<String>,
        key: Option<String>,
    },
    Roster {},
    SetRoster {
        roster: RosterFile,
        force: bool,
    },
    SetDomain {
        domain: String,
        active: bool,
    },
    /// The tags of a member, or of this one.
    Tags {
        member: Option<String>,
    },
    /// Sets these own tags, removes those with these keys, and keeps all others.
    ChangeTags {
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    },
}

/// A response of the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    Ok(Reply),
    Refused(Refusal),
}

impl Response {
    /// Encodes the response, with its line break.
    pub(crate) fn to_line(&self, format: RefusalFormat) -> Vec<u8> {
        let encoded = match self {
            Self::Refused(Refusal { code, text }) if format == RefusalFormat::WithCode => {
                serde_json::to_vec(&serde_json::json!({ "refused": text, "code": code }))
            }
            Self::Ok(_) | Self::Refused(_) => serde_json::to_vec(self),
        };

        let mut line = encoded.expect("all maps of a response have strings as keys");
        line.push(b'\n');
        line
    }
}

/// The content of a response to a request that was not refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Done {},
    Hello {
        protocol: u32,
        version: String,
    },
    Members(Vec<ListedView>),
    Peers(Vec<PeerView>),
    Keyring(Vec<KeyView>),
    Strangers(Vec<StrangerView>),
    Rotated(RotatedView),
    Pong {
        member: String,
        addr: SocketAddr,
        round_trip_us: u64,
    },
    Stats(StatsView),
    /// `votes` says that the member still counts as a voter, and `vote` what that means.
    Left {
        acknowledged: bool,
        alone: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        votes: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        vote: Option<String>,
    },
    Why(WhyView),
    /// `alone` says that there was no other member to send it to.
    Sent {
        id: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        alone: bool,
    },
    Majority {
        id: String,
    },
    All {
        id: String,
        without: Vec<String>,
    },
    TimedOut {
        id: String,
        missing: Vec<String>,
    },
    Listening {},
    Delivered(MessageView),
    Lost(LostView),
    Missed {
        notices: u64,
    },
    Ended {},
    Messages(Vec<MessageView>),
    Top(Box<TopView>),
    Asked {
        id: String,
    },
    Answered(AnsweredView),
    QueryEnded(EndView),
    Queried(QueriedView),
    Pending(Vec<LevelView>),
    /// `shown` is the value that is read from now on, if it is that of another member.
    Written {
        version: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shown: Option<ValueView>,
    },
    Value(ValueView),
    Values(Vec<ValueView>),
    Keys(Vec<String>),
    Snapshot(SnapshotView),
    Changed(ValueView),
    /// `replaced` of the keys had a value at this agent, and `without` members do not support the KV store.
    KvWritten {
        version: String,
        replaced: usize,
        #[serde(default, skip_serializing_if = "is_zero")]
        without: usize,
    },
    /// `kept` of the keys had a value, and were not written.
    KvImported {
        kept: usize,
    },
    KvEntry(KvView),
    KvEntries(Vec<KvView>),
    KvChanged(KvView),
    /// This many current values follow, and then the changes.
    Initial {
        values: usize,
    },
    /// A watcher was so slow that not all changes are known any more. So many present values follow, and replace all that it has read
    /// before.
    MissedChanges {
        values: usize,
    },
    Status(StatusView),
    Health(HealthView),
    Info(Box<InfoView>),
    Line(LineView),
    Config(Vec<SettingView>),
    Reloaded(ReloadView),
    Domains(Vec<DomainView>),
    Leader(LeaderView),
    Token {
        token: String,
    },
    LockWaits {
        text: String,
    },
    LockBusy {
        text: String,
    },
    Locked(LockedView),
    /// The lock is held for `left_ms`, unless this comes again. `deadline_ms` is the same moment, counted from
    /// `AcceptLock` on a clock that counts suspend, so it is also valid for a client that reads it late.
    LockHolds {
        left_ms: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        deadline_ms: Option<u64>,
    },
    LockLost {
        text: String,
    },
    Locks(Vec<LockView>),
    Shards(Vec<ShardSetView>),
    ShardOwner(ShardOwnerView),
    Roster(RosterFile),
    /// `absent` are the names of nodes that are no members.
    Adopted {
        roster: String,
        absent: Vec<String>,
        /// How many members hold it, and how many there are, if it has not reached a majority in time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        held_by: Option<(usize, usize)>,
    },
    Tags(BTreeMap<String, String>),
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
const fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// A peer and its source: given on the command line, or the peers file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PeerView {
    pub(crate) peer: String,
    pub(crate) from: String,
    pub(crate) addrs: Vec<SocketAddr>,
    /// Whether all addresses are of the family that this agent is not bound to.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unreachable: bool,
    /// The ids of the members that have responded at these addresses. An older agent omits the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) members: Option<Vec<String>>,
}

/// All counters and gauges of an agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StatsView {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) cluster: String,
    /// Numbers that only rise.
    pub(crate) counters: Vec<NumberView>,
    /// Numbers that rise and fall.
    pub(crate) gauges: Vec<NumberView>,
    /// What an operator should look at.
    #[serde(default)]
    pub(crate) concerns: Vec<WarningView>,
}

/// One number with its meaning.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NumberView {
    pub(crate) name: String,
    pub(crate) value: u64,
    pub(crate) help: String,
}

impl NumberView {
    pub(crate) fn new(name: &str, value: u64, help: &str) -> Self {
        Self { name: name.to_owned(), value, help: help.to_owned() }
    }
}

/// The reason why this node holds a member Down.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WhyView {
    pub(crate) member: String,
    pub(crate) incarnation: String,
    pub(crate) declared_by: String,
    pub(crate) declared_ms_ago: u64,
    pub(crate) suspected_ms_ago: Option<u64>,
    pub(crate) suspected_by: Vec<String>,
    pub(crate) heard_ms_ago: Option<u64>,
    /// The time until the member is shown as up again, if it is alive and on probation.
    pub(crate) probation_ms: Option<u64>,
}

impl WhyView {
    pub(crate) fn of(node: &Node, id: NodeId, obituary: &Obituary, now: Time) -> Self {
        let ago = |at: Time| millis(now.since(at));
        Self {
            member: node_label(node, id),
            incarnation: obituary.incarnation.to_string(),
            declared_by: node_label(node, obituary.author),
            declared_ms_ago: ago(obituary.declared),
            suspected_ms_ago: obituary.suspected.map(ago),
            suspected_by: obituary.suspected_by.iter().map(|id| node_label(node, *id)).collect(),
            heard_ms_ago: obituary.last_heard.map(ago),
            probation_ms: probation::left_ms(node, id, now),
        }
    }
}

/// An agent that has just started waits for so long until it knows all keys.
pub(crate) const COMPLETE_WITHIN: Duration = Duration::from_secs(20);
