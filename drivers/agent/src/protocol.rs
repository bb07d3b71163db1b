//! The protocol of the control socket: each request and each response is one line of JSON. Some requests have
//! several responses. Ids, incarnations and tokens are strings, because many JSON parsers round large
//! numbers.
//!
//! The requests and responses in `docs/control-protocol.md` are stable.

pub(crate) mod cluster;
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
pub(crate) mod packed;
pub(crate) mod probation;
pub(crate) mod queries;
pub(crate) mod quorum;
pub(crate) mod refusal;
pub(crate) mod registers;
pub(crate) mod reload;
pub(crate) mod rotation;
pub(crate) mod shards;
pub(crate) mod tags;
pub(crate) mod top;
pub(crate) mod unknown_senders;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bruit::core::{FailureReport, Node, NodeId, Time};
pub(crate) use bruit::internal::health as warnings;
use bruit::internal::metrics::gauges::QueueUsage;
pub(crate) use bruit::internal::metrics::{Metric, Metrics, prometheus};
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
use crate::protocol::maps::{KvView, LiveMemberView, SnapshotView, ValueView, WriteView};
use crate::protocol::messages::{LostView, MessageView};
use crate::protocol::packed::PackedEntries;
use crate::protocol::probation::MemberEntryView;
use crate::protocol::queries::{IncomingQueryView, QuerySummaryView, QueryView, ReplyView, ResponseView};
use crate::protocol::quorum::{DomainView, StatusView};
use crate::protocol::refusal::Refusal;
use crate::protocol::registers::{
    FenceView, RecoverySource, RegisterChangesView, RegisterStatusView, RegisterView,
};
use crate::protocol::reload::ReloadView;
use crate::protocol::rotation::RotatedView;
use crate::protocol::shards::{ShardOwnerView, ShardSetView};
use crate::protocol::top::TopView;
use crate::protocol::unknown_senders::UnknownSenderView;

/// The revision of the stable part of the control protocol. It increases when requests or request fields are
/// added.
pub(crate) const REVISION: u32 = 5;

/// The maximum size of a request. It holds the largest payload even if JSON needs six bytes for each
/// character.
pub(crate) const REQUEST_BYTES_MAX: usize = 1024 * 1024;

/// The refusal of a request that exceeds [`REQUEST_BYTES_MAX`].
pub(crate) const REQUEST_TOO_LARGE: &str =
    "request too large: the control socket accepts at most 1 MiB per request";

/// How long a roster change waits for the previous change to be committed.
pub(crate) const ROSTER_COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The time that a recovery may need to transfer the registers. 256 MiB take this long at 3.6 Mbit/s.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a member that leaves permanently waits for its vote to be removed.
pub(crate) const VOTE_REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a leave waits for acknowledgements by default.
pub(crate) const DEFAULT_LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// Lists the recent senders of datagrams that were unencrypted or used an unknown key.
    Strangers {},
    /// Generates a key that replaces all others. With `now`, the old keys are retired as soon as all live
    /// members have the new key.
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
        /// Whether to remove the member from the voters before it leaves.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_good: bool,
        /// Whether the member stays if its vote is not removed in time.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        stay_on_timeout: bool,
    },
    Why {
        member: String,
    },
    /// Replies with `Sent`. With `report_ms`, an optional `Majority` follows, and finally `All` or
    /// `TimedOut`.
    Broadcast {
        topic: String,
        payload: Bytes,
        report_ms: Option<u64>,
    },
    /// Replies with `Listening`, then a stream of `Delivered`, `Lost` and `Missed`, and finally `Ended`.
    Listen {
        topic: Option<String>,
    },
    Messages {
        topic: Option<String>,
        max: usize,
    },
    Pending {},
    Top {},
    /// Measures a round-trip time for `bruit top`.
    TopPing {
        id: String,
    },
    /// Replies with `Asked`, then one `Answered` per response, and finally `QueryEnded`.
    Query(QueryView),
    /// Like `Query`, for these members only.
    QueryTo {
        members: Vec<String>,
        query: QueryView,
    },
    /// Replies with `Listening`, then a stream of `Queried`, and finally `Ended`. The client sends `Respond`
    /// for each query.
    Queries {
        name: String,
    },
    Respond {
        query: String,
        reply: ReplyView,
    },
    Write(WriteView),
    /// Reads the newest value of a key in any member map, or its value in the map of `owner`.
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
    /// Replies with `Listening`, then a stream of `Changed` and `MissedChanges`, and finally `Ended`.
    Watch {
        prefix: String,
        /// Whether the agent sends `Initial` and the current values after `Listening`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        initial: bool,
    },
    /// Writes a value to this member's map, and replies with `Published`. The value ends with the connection.
    Publish {
        key: String,
        value: Bytes,
        /// The value also ends once the client has read nothing for this long.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
    },
    /// Sends a request to the owner of a key, and replies with `ShardResponse`.
    #[expect(clippy::enum_variant_names, reason = "the protocol calls it `shard_request`")]
    ShardRequest {
        set: String,
        key: Bytes,
        payload: Bytes,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout_ms: Option<u64>,
    },
    /// Replies with `Listening`, then a stream of `LiveView` and `Stale`, and finally `Ended`.
    LiveViews {
        prefix: String,
    },
    /// Writes to the KV store: either all keys or none.
    KvWrite {
        writes: Vec<WriteView>,
    },
    /// Imports a batch of a backup. A put-if-absent write is skipped if its key has a value.
    KvImport {
        writes: Vec<WriteView>,
        /// Whether another batch follows. Only the response to the last one waits for the disk.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        more: bool,
    },
    /// Returns the size and the quota of the KV store.
    KvUsage {},
    KvGet {
        key: String,
    },
    KvList {
        prefix: String,
    },
    /// Replies with `Listening`, then a stream of `KvChanged` and `MissedChanges`, and finally `Ended`.
    KvWatch {
        prefix: String,
        /// Whether the agent sends `Initial` and the current values after `Listening`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        initial: bool,
    },
    RegisterGet {
        key: String,
        fence: Option<FenceView>,
    },
    RegisterPut {
        key: String,
        value: Bytes,
        expect: Option<String>,
        fence: Option<FenceView>,
    },
    RegisterDelete {
        key: String,
        expect: Option<String>,
        fence: Option<FenceView>,
    },
    RegisterList {
        prefix: String,
        fence: Option<FenceView>,
        /// Whether the list leaves unused registers unused.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        inspect: Option<bool>,
        /// The most registers to return.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limit: Option<usize>,
        /// The key after which the list starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// Writes registers: either all keys or none.
    RegisterWrite {
        writes: Vec<WriteView>,
        fence: Option<FenceView>,
    },
    /// Replies with `Listening`, then a stream of `Registers` and `Stale`, and finally `Ended`.
    RegisterWatch {
        prefix: String,
        /// Whether to send `RegisterChanges` in place of `Registers`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        changes: Option<bool>,
    },
    /// Imports a batch of a backup. The keys must be distinct.
    RegisterImport {
        entries: Vec<(String, Bytes)>,
        if_absent: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fence: Option<FenceView>,
    },
    RegisterStatus {},
    /// Returns the leader's `registers.quota_bytes`.
    RegisterQuota {},
    /// Returns the agent's `registers.timeout`, which a client's own timeout must exceed.
    RegisterTimeout {},
    RegisterRecover {
        source: RecoverySource,
    },
    Status {},
    Health {},
    Info {},
    /// Replies with `Listening`, and then with a `Line` for each log line.
    Monitor {},
    /// Lists the effective settings.
    Config {},
    /// Reloads the configuration.
    Reload {},
    Domains {},
    Leader {},
    /// Returns the fencing token, if this member is the leader.
    Token {},
    Elect {
        priority: Option<u32>,
    },
    Resign {},
    /// Replies with any number of `LockWaits`, and then either with `LockBusy`, or with `Locked` and a stream
    /// of `LockHolds`. The lock is held until `ReleaseLock` or `LockLost`.
    Lock(LockRequest),
    /// Accepts the grant that `Locked` has offered on this connection.
    AcceptLock {},
    /// Releases this connection's lock after its job has exited. Replies with `Done`.
    ReleaseLock {
        /// Whether the job was never started, so that the minimum hold time does not apply.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unused: bool,
    },
    /// Registers the process group of a job that runs under a lock. `user` is the grant id from `Locked`. A
    /// `group` of `None` reports that the job has exited.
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
        /// The member that must run the change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<String>,
    },
    AddVoter {
        member: String,
    },
    RemoveVoter {
        member: String,
    },
    CanStop {
        voter: Option<String>,
        within_ms: u64,
    },
    Recover {
        survivors: Vec<String>,
    },
    SetDomain {
        domain: String,
        active: bool,
    },
    /// Lists a member's tags. The default is the local member.
    Tags {
        member: Option<String>,
    },
    /// Sets and removes tags of the local member. Its other tags are kept.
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
    #[serde(untagged)]
    Refused(Refusal),
}

impl Response {
    /// Encodes the response, with its line break.
    pub(crate) fn to_line(&self) -> Vec<u8> {
        let mut line = serde_json::to_vec(self).expect("all maps of a response have strings as keys");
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
    Members(Vec<MemberEntryView>),
    Peers(Vec<PeerView>),
    Keyring(Vec<KeyView>),
    Strangers(Vec<UnknownSenderView>),
    Rotated(RotatedView),
    Pong {
        member: String,
        addr: SocketAddr,
        round_trip_us: u64,
    },
    Stats(Metrics),
    /// The member has left. `votes` is whether it is still a voter, and `vote` is a message that explains
    /// this to the user.
    Left {
        acknowledged: bool,
        alone: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        votes: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        vote: Option<String>,
    },
    Why(DownReasonView),
    /// The broadcast was sent. `alone` is set if there was no other member to receive it.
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
    /// Broadcasts may be missing, because the cluster has forgotten their senders.
    PossiblyLost {},
    Missed {
        notices: u64,
    },
    Ended {},
    Messages(Vec<MessageView>),
    Top(Box<TopView>),
    Asked {
        id: String,
    },
    Answered(ResponseView),
    QueryEnded(QuerySummaryView),
    Queried(IncomingQueryView),
    Pending(Vec<QueueUsage>),
    /// This member's map was written. After a delete, `shown` is another member's value that reads of the key
    /// now return, if any.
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
    Published {},
    /// Gives the client of a publication with a TTL something to read.
    PublicationHolds {},
    ShardResponse {
        payload: Bytes,
    },
    LiveView(Vec<LiveMemberView>),
    /// The KV store was written. `replaced` counts the keys that had a local value. `without` counts the
    /// members that have no KV support.
    KvWritten {
        version: String,
        replaced: usize,
        #[serde(default, skip_serializing_if = "is_zero")]
        without: usize,
    },
    /// A batch was imported. `kept` counts the keys that were skipped because they already had a value.
    KvImported {
        kept: usize,
    },
    KvUsage {
        bytes: usize,
        quota_bytes: u32,
    },
    KvEntry(KvView),
    KvEntries(Vec<KvView>),
    /// The form in which the agent sends [`Self::KvEntries`].
    #[serde(rename = "kv_entries", skip_deserializing)]
    PackedKvEntries(PackedEntries),
    KvChanged(KvView),
    /// Announces the number of current values that the agent sends before it streams changes.
    Initial {
        values: usize,
    },
    /// Changes were dropped because the client read too slowly. The next `values` replies contain all current
    /// values, from which the client rebuilds its state.
    MissedChanges {
        values: usize,
    },
    Register(RegisterView),
    Registers(Vec<RegisterView>),
    /// The same reply, which the agent encodes as it is sent.
    #[serde(rename = "registers", skip_deserializing, serialize_with = "registers::serialize_all")]
    SharedRegisters(bruit::data::RegisterSnapshot),
    /// What distinguishes a snapshot of a watch from the previous one.
    RegisterChanges(RegisterChangesView),
    /// The last `Registers` or `LiveView` of a subscription may be outdated.
    Stale {
        text: String,
    },
    RegisterWritten {
        version: String,
    },
    /// A batch was imported. `kept` counts the registers that were skipped because they already had a value.
    RegistersImported {
        kept: usize,
    },
    RegistersRecovered {
        keys: usize,
    },
    RegisterStatus(RegisterStatusView),
    RegisterQuota {
        bytes: u32,
    },
    RegisterTimeout {
        timeout_ms: u64,
    },
    Status(Box<StatusView>),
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
        /// For how long the cause normally lasts, if that is known.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        retry_ms: Option<u64>,
    },
    Locked(LockedView),
    /// The client still holds the lock, which expires in `left_ms` unless the agent confirms it again.
    ///
    /// `deadline_ms` gives the same expiry as the time since `AcceptLock`, including any system suspend.
    /// Unlike `left_ms`, it stays correct if the client reads this reply late.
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
    SafeToStop {
        warnings: Vec<String>,
    },
    /// What a request waits for, or a warning.
    Note {
        text: String,
    },
    /// The roster was changed. `absent` lists its nodes that have never been seen as members.
    Adopted {
        roster: String,
        absent: Vec<String>,
        /// How many members have the new roster, and how many members there are. Set only if the roster did
        /// not reach a majority in time.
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
    /// Whether all addresses belong to an IP family that the agent's socket cannot reach.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unreachable: bool,
    /// The ids of the members that have responded at these addresses.
    pub(crate) members: Vec<String>,
}

/// The reason why this node considers a member down.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DownReasonView {
    pub(crate) member: String,
    pub(crate) incarnation: String,
    pub(crate) declared_by: String,
    pub(crate) declared_ms_ago: u64,
    pub(crate) suspected_ms_ago: Option<u64>,
    pub(crate) suspected_by: Vec<String>,
    pub(crate) heard_ms_ago: Option<u64>,
    /// The time until the member is reported as up again. Set only for a live member that is reported as down
    /// because it has been flapping.
    pub(crate) probation_ms: Option<u64>,
}

impl DownReasonView {
    pub(crate) fn of(node: &Node, id: NodeId, report: &FailureReport, now: Time) -> Self {
        let ago = |at: Time| millis(now.since(at));
        Self {
            member: node_label(node, id),
            incarnation: report.incarnation.to_string(),
            declared_by: node_label(node, report.author),
            declared_ms_ago: ago(report.declared),
            suspected_ms_ago: report.suspected.map(ago),
            suspected_by: report.suspected_by.iter().map(|id| node_label(node, *id)).collect(),
            heard_ms_ago: report.last_heard.map(ago),
            probation_ms: probation::left_ms(node, id, now),
        }
    }
}

/// How long a KV delete waits for earlier deletes to reach the other members, which is the longest that the node
/// can refuse it (rule D10).
pub(crate) const BUSY_DELETE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How long a request waits for the initial sync of the KV store or the member maps.
pub(crate) const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(20);
