//! What a node tells its application. Plain data (rule G2).

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::api::admin::{AdminError, AdminResponse};
use crate::api::boot::BootMistake;
use crate::api::generation::Generation;
use crate::api::member::{Member, MemberChange};
use crate::api::register::{RegisterError, RegisterResponse, RegisterState, RequestId};
use crate::api::reply::Reply;
use crate::api::request::{self, RequestFailure, TakenRequest};
use crate::api::roster::{Roster, RosterVersion};
use crate::api::shard_set::{ShardChange, ShardsState};
use crate::api::status::{
    Leadership, LockQueue, LockState, NodeStatus, QuorumState, Reason, StartupWait, Tally,
};
use crate::base::id::{Incarnation, MessageId, NodeId, PingId, Slot};
use crate::base::key_id::KeyId;
use crate::wire::KeyIds;

/// How far one of this node's broadcasts has spread.
///
/// Only members that were alive when the broadcast was submitted count (rule C6).
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Reached {
    /// More than half of the members, counting this node, have received it. If any member was down at the
    /// submission, that includes at least one other member.
    Majority,
    /// All members have received it, except those that have since failed or left.
    ///
    /// It always follows [`Majority`](Self::Majority).
    All {
        /// The members that failed or left before acknowledging, ordered by id.
        without: Vec<NodeId>,
    },
    /// The report timeout of the broadcast has expired.
    TimedOut {
        /// The members that have not acknowledged, ordered by id. They may still have received the message.
        missing: Vec<NodeId>,
    },
}

/// A notification from the node to the application, such as a membership change or a delivered broadcast.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub enum Notice<'a> {
    /// This node has reached another member for the first time. That member either responded to this node's
    /// join request or joined through this node.
    Joined {
        /// The first member reached.
        via: NodeId,
    },
    /// A seed has not responded, and no join has succeeded yet.
    ///
    /// The notice is emitted after 5 s and then at doubling intervals of up to ten minutes, until a join
    /// succeeds. The node keeps retrying the seed. Multicast groups are not reported, because the first
    /// member on a network gets no response from the group.
    SeedSilent {
        /// The seed address.
        addr: SocketAddr,
        /// The number of join requests sent to the seed since its last response.
        tries: u32,
    },
    /// A seed belongs to a cluster with a different `cluster` name, and no join has succeeded yet.
    ///
    /// The notice is emitted immediately, and repeats on the schedule of [`Notice::SeedSilent`].
    SeedOfOtherCluster {
        /// The seed address.
        addr: SocketAddr,
    },
    /// A member is alive, but does not respond to this node's probes at its advertised address.
    ///
    /// The notice is not repeated until the member has responded at that address again.
    Unreached {
        /// The member.
        id: NodeId,
        /// The member's advertised address.
        addr: SocketAddr,
        /// An alternative address at which the member responds, or `None` if it is only reachable through
        /// other members.
        path: Option<SocketAddr>,
        /// Another member that can reach the member, if there is no alternative address.
        via: Option<NodeId>,
    },
    /// A member that was reported as [`Notice::Unreached`] responds at its advertised address again.
    ReachedAgain {
        /// The member.
        id: NodeId,
        /// The member's advertised address.
        addr: SocketAddr,
    },
    /// A member cannot reach this node directly, and probes this node through other members.
    ///
    /// The notice is emitted at most once every ten minutes, however many members are affected.
    NotReachedBy {
        /// The member.
        id: NodeId,
    },
    /// Several members see this node at an address other than its configured address, for example because of
    /// NAT. Those members may be unable to reach the configured address.
    ///
    /// A node without a configured address adopts the observed address and emits [`Notice::AddressLearnt`]
    /// instead.
    Elsewhere {
        /// The address that the other members observe.
        seen: SocketAddr,
    },
    /// A member, possibly this node, has changed in the local view.
    Member {
        /// How the member changed.
        change: MemberChange,
        /// The member after the change.
        member: Member<'a>,
    },
    /// This node has increased its incarnation.
    ///
    /// This happens when the node refutes a suspicion, when its address or metadata changes, or when an
    /// earlier process with the same id used a higher incarnation (rule A1).
    Reincarnated {
        /// The new incarnation of this node.
        incarnation: Incarnation,
    },
    /// This node started without an address and has learned its address from the member that it joined
    /// through (rule A6).
    AddressLearnt {
        /// The address that this node now advertises.
        addr: SocketAddr,
    },
    /// Another process is using this node's id. The notice is emitted once.
    ///
    /// The node publishes nothing, and waits until that process leaves or fails, or until
    /// `membership.name_wait` expires (rule A2a).
    NameHeld {
        /// The address of the other process.
        addr: SocketAddr,
        /// The boot number of the other process, or 0 if the responding member does not know it.
        boot: u64,
        /// The incarnation of the other process.
        incarnation: Incarnation,
    },
    /// Another process is still using this node's id after `membership.name_wait`. The node has stopped
    /// permanently without publishing anything (rule A2a).
    NameTaken {
        /// The address of the other process.
        addr: SocketAddr,
        /// The boot number of the other process, or 0 if the responding member does not know it.
        boot: u64,
        /// The incarnation of the other process.
        incarnation: Incarnation,
    },
    /// Another running process uses the id of this node. The process with the greater [`Rank`](crate::Rank)
    /// stops (rule A2b).
    IdentityConflict {
        /// The boot number of the other process.
        other: u64,
        /// Whether this node is the process that stopped.
        stopped: bool,
    },
    /// An operator has removed this member, and the node has stopped permanently (rule A7).
    Removed,
    /// The leave has completed or timed out, and the node has stopped.
    Departed {
        /// Whether the leave was acknowledged by `membership.leave_acks` members, or by all members if there
        /// are fewer.
        acknowledged: bool,
        /// Whether there was no member to notify, because no other member was alive or this node was still
        /// checking that its id is unused.
        alone: bool,
    },
    /// A member has a different value for a setting that all members must share. It remains a member (rule
    /// G4).
    ConfigMismatch {
        /// The member that differs.
        id: NodeId,
        /// The name of the setting.
        field: &'static str,
    },
    /// A new member is awaiting admission, as `membership.admission` requires. If the application does not
    /// decide before the timeout, the member is accepted.
    AdmissionAsked {
        /// The new member. Pass this id to [`Command::Admit`](crate::Command::Admit).
        id: NodeId,
    },
    /// A broadcast from another member or from this node was delivered. Each message is delivered at most
    /// once per process start (rules C1, C2).
    Delivered {
        /// The id of the message.
        id: MessageId,
        /// The topic of the message.
        topic: Cow<'a, str>,
        /// The payload of the message.
        payload: Cow<'a, [u8]>,
        /// The number of hops that the message travelled. It is 0 on the member that sent the message.
        hops: u8,
    },
    /// A range of broadcasts will never be delivered here, because no reachable member could supply them
    /// (rule C1).
    ///
    /// If a sender returns after it and 1,024 other failed senders have been forgotten, the range covers all
    /// its old messages, even delivered ones.
    Lost {
        /// The member that sent the broadcasts.
        origin: NodeId,
        /// The sender's [epoch](crate::Incarnation) when it sent the broadcasts.
        epoch: u64,
        /// The sequence number of the first lost broadcast.
        first: u64,
        /// The sequence number of the last lost broadcast, inclusive.
        last: u64,
    },
    /// The first phase of one of this node's `Push` broadcasts has completed.
    ///
    /// Either a majority of the receivers acknowledged the message as new, or `broadcast.ack_timeout` expired
    /// and the message was offered to more members.
    Pushed {
        /// The id of the message.
        id: MessageId,
        /// The number of receivers that acknowledged the message as new.
        acked: u8,
        /// The number of members that the message was pushed to.
        contacted: u8,
    },
    /// The driver has not confirmed a write for 10 s, although a setting requires a disk. The node is not
    /// [ready](crate::Readiness::Unstored), and the notice repeats every minute.
    ///
    /// With `election.durable`, the node may be unable to vote. With
    /// [`PersistSeen::BeforeDelivery`](crate::broadcast::PersistSeen::BeforeDelivery), it may be unable to
    /// deliver broadcasts.
    Unstored {
        /// The slot of the unconfirmed write.
        slot: Slot,
        /// The number of blocked broadcasts.
        messages: usize,
    },
    /// A member map has changed, locally or on another member. Call
    /// [`store::Maps::changes`](crate::store::Maps::changes) to get the changed keys. There may be none, if
    /// only a member's [current map](crate::store::Maps::current) has changed. The notice is emitted at most
    /// once per event.
    StoreChanged,
    /// The quorum state of this node has changed. The notice is emitted only if there is a roster.
    #[doc(alias = "quorum state")]
    QuorumState {
        /// The new quorum state.
        standing: QuorumState,
        /// The reason for the new state.
        reason: Reason,
    },
    /// The leader has changed, or there is no leader any more. Each change is reported once.
    Leadership(Leadership),
    /// The status of a node in the [roster](crate::quorum::Roster) has changed.
    NodeStatus {
        /// The node.
        id: NodeId,
        /// Its new status.
        status: NodeStatus,
    },
    /// This node has adopted a new version of the [roster](crate::quorum::Roster), which lists the cluster's
    /// nodes and voters. The version can be lower than the previous one if that roster was still unconfirmed.
    Roster {
        /// The version.
        version: RosterVersion,
        /// Whether this roster replaces a different roster with the same version number. That happens when
        /// two members change the roster concurrently. The change in the replaced roster is discarded.
        overruled: bool,
    },
    /// A broadcast that requested delivery reports has made progress (rule C6).
    Report {
        /// The id of the message.
        id: MessageId,
        /// How far the message has spread.
        reached: Reached,
    },
    /// A [`Command::Ping`](crate::Command::Ping) was answered.
    Pong {
        /// The id that the command returned.
        ping: PingId,
        /// The node that answered.
        id: NodeId,
        /// The round-trip time of the attempt that succeeded.
        round_trip: Duration,
    },
    /// All attempts of a [`Command::Ping`](crate::Command::Ping) timed out.
    PingFailed {
        /// The id that the command returned.
        ping: PingId,
        /// The node that did not respond.
        id: NodeId,
    },
    /// A member has no protocol version in common with this node. Upgrade the older of the two nodes.
    ///
    /// This node refuses the member: it hides the member from its view, drops its messages above membership, and
    /// counts it as a voter that is down (rule B5).
    ///
    /// A member of a release before 0.2.0 has the `protocol` `(0, 0)`, and must be upgraded to 0.2.0 first.
    /// Such a member emits no notice itself.
    OtherProtocol {
        /// The member.
        id: NodeId,
        /// Its name.
        name: Cow<'a, str>,
        /// Its address.
        addr: SocketAddr,
        /// The minimum and maximum protocol versions that it supports.
        protocol: (u8, u8),
    },
    /// The roster loaded from disk is still unverified after `quorum.timeout`, because no majority of its
    /// voters is reachable. The notice is emitted once.
    #[doc(alias = "unverified roster")]
    RosterUnverified {
        /// The number of voters reached, and the total.
        tally: Tally,
        /// The names of the missing voters.
        missing: Vec<String>,
    },
    /// This node has archived its roster and adopted a different roster. The adopted roster belongs to a
    /// newer [generation](crate::Generation) of this cluster, or to a different cluster with the same name.
    ///
    /// The notice precedes the writes to the [`Roster`](crate::Slot::Roster) and [`Map`](crate::Slot::Map)
    /// slots, so that a driver can back up their old contents.
    #[doc(alias = "archived")]
    Archived {
        /// The generation of the archived roster.
        generation: Generation,
        /// The version of the archived roster.
        version: RosterVersion,
        /// The archived roster.
        roster: Roster,
        /// The number of member map keys and KV keys that were restored from disk and are now discarded. It is
        /// 0 if the roster was already verified, because the keys are then kept.
        keys: usize,
        /// The member whose roster this node adopted.
        to: NodeId,
    },
    /// A member of a different cluster with the same name has joined, and will replace its roster with this
    /// node's. The KV stores of the two clusters merge. The notice is emitted once per such cluster.
    #[doc(alias = "generation")]
    ClustersMerging {
        /// The member.
        id: NodeId,
        /// The generation of its roster.
        generation: Generation,
        /// The version of its roster.
        version: RosterVersion,
    },
    /// The KV store has changed, or the initial sync has completed
    /// ([`kv::Keys::is_complete`](crate::kv::Keys::is_complete)).
    ///
    /// Call [`kv::Keys::changes`](crate::kv::Keys::changes) to get the changed keys. The notice is emitted at
    /// most once per event.
    KvChanged,
    /// A deleted KV key may have been resurrected. If the key should not exist, delete it again.
    ///
    /// This node received a value older than `store.kv_grace` for a key that it did not have. The key's
    /// tombstone may have expired while the sender was stopped or partitioned. The notice is emitted at most
    /// eight times per minute.
    KvReturned {
        /// The key.
        key: Cow<'a, str>,
    },
    /// A member shares no encryption key with this node, so the two cannot communicate. The notice is emitted
    /// once per change of that member's keys.
    NoSharedKey {
        /// The member.
        id: NodeId,
        /// The ids of the keys that the member accepts.
        keys: KeyIds,
    },
    /// A datagram was dropped because it is encrypted with a key that this node does not have.
    ///
    /// The notice is emitted at most once every ten minutes per sender and key. Any host can trigger this
    /// notice and [`Unsealed`](Self::Unsealed), so the node emits at most eight of the two combined in ten
    /// minutes.
    UnknownKey {
        /// The source address.
        from: SocketAddr,
        /// The sender id in the header, which is not authenticated.
        sender: NodeId,
        /// The id of the key.
        key: KeyId,
    },
    /// An unencrypted datagram was dropped because this node requires encryption. The notice is rate-limited
    /// like [`UnknownKey`](Self::UnknownKey).
    #[doc(alias = "unencrypted")]
    Unsealed {
        /// The source address.
        from: SocketAddr,
        /// The sender id in the header, which is not authenticated.
        sender: NodeId,
    },
    /// A query has arrived. Reply with [`Command::Respond`](crate::Command::Respond).
    ///
    /// Reply even if there is nothing to return. Otherwise the requester waits until its deadline.
    Query {
        /// The id of the query. Its `origin` field is the requester.
        id: MessageId,
        /// The name of the query.
        name: Cow<'a, str>,
        /// The payload of the query.
        payload: Cow<'a, [u8]>,
        /// The time left until the requester's deadline.
        within: Duration,
    },
    /// A member has responded to this node's [`Command::Query`](crate::Command::Query). The notice is emitted
    /// at most once per member, and never after [`QueryEnded`](Self::QueryEnded).
    Response {
        /// The id that the command returned.
        query: MessageId,
        /// The member that has responded.
        from: NodeId,
        /// The response, or the reason why there is none.
        reply: Reply,
    },
    /// This node's [`Command::Query`](crate::Command::Query) has completed: all queried members have
    /// responded, or the deadline has passed.
    QueryEnded {
        /// The id that the command returned.
        query: MessageId,
        /// The queried members that did not respond in time, ordered by id.
        silent: Vec<NodeId>,
        /// The members that have no data layer, ordered by id.
        unable: Vec<NodeId>,
    },
    /// This node is leaving, and no other member has confirmed that it has a full copy of the KV store.
    ///
    /// Keys that exist only on this node are lost, unless the node later restarts with its persisted state.
    /// The notice precedes [`Departed`](Self::Departed).
    KvNotHandedOver {
        /// The number of keys that have a value on this node.
        keys: usize,
    },
    /// KV tombstones are being evicted before `store.kv_grace` has passed, because too many keys were
    /// deleted. The notice is emitted at most once per day.
    KvForgetful {
        /// The current tombstone retention. A member that was away for longer may resurrect deleted values.
        after: Duration,
    },
    /// The state of a lock requested with [`Command::Lock`](crate::Command::Lock) has changed: this node
    /// acquired or lost it, or another member holds it. Each change is reported once.
    Lock {
        /// The name of the lock.
        name: Cow<'a, str>,
        /// Its new state.
        state: LockState,
    },
    /// The leader has responded to [`Command::ListLocks`](crate::Command::ListLocks).
    LockList {
        /// The `from` argument of the command.
        from: String,
        /// The `skip` argument of the command.
        skip: u32,
        /// One page of entries, ordered by lock name, with each holder before its waiters. Request the next
        /// page starting after the last entry. An empty page marks the end of the list.
        lines: Vec<LockQueue>,
    },
    /// Another process is trying to join with this node's id, usually because two members have the same name.
    ///
    /// That process waits ([`NameHeld`](Self::NameHeld)), and this node keeps running. The notice is emitted
    /// once per process. Without encryption, any host can cause it.
    IdWanted {
        /// The source address of the other process.
        by: SocketAddr,
    },
    /// [`Discovery::Found`](crate::Discovery::Found) has listed more addresses than a node contacts at a
    /// time. While the node is alone, it tries the others in turn.
    PeersLeftOut {
        /// The number of addresses in the list.
        found: usize,
        /// The number of addresses that the node contacts at a time.
        kept: usize,
    },
    /// This member has gained a shard, must release it, or has lost it.
    Shard {
        /// The name of the shard set.
        set: Cow<'a, str>,
        /// The number of the shard.
        shard: u16,
        /// What has changed.
        change: ShardChange,
    },
    /// The state of an open shard set has changed.
    Shards {
        /// The name of the shard set.
        set: Cow<'a, str>,
        /// Its new state.
        state: ShardsState,
    },
    /// This node is a voter and is leaving, and the voters that remain are not a majority. The other members
    /// have no leader, locks or shards until a voter returns.
    LeaveEndsQuorum {
        /// The voters that are up without this node.
        tally: Tally,
    },
    /// A [`Command::Register`](crate::Command::Register) has completed. A driver must not drop this notice.
    Register {
        /// The id that the command returned.
        id: RequestId,
        /// The result.
        result: Result<RegisterResponse, RegisterError>,
    },
    /// The registers have started or stopped serving requests. Only the leader emits this notice.
    RegisterState(RegisterState),
    /// This node is replacing its copy of the registers, because the copy predates a recovery, or has writes
    /// that the new copy lacks.
    ///
    /// The notice precedes the writes to the [`Registers`](crate::Slot::Registers) and
    /// [`RegistersLog`](crate::Slot::RegistersLog) slots, so that a driver can back up their old contents.
    RegistersReplaced {
        /// The number of registers in the old copy.
        keys: usize,
    },
    /// A request waits for a shard of this member. The notice is repeated only after
    /// [`Command::TakeRequest`](crate::Command::TakeRequest) has emptied the shard's queue, or has taken nothing.
    RequestWaiting {
        /// The name of the shard set.
        set: Cow<'a, str>,
        /// The number of the shard.
        shard: u16,
    },
    /// [`Command::TakeRequest`](crate::Command::TakeRequest) has found this request. Reply with
    /// [`Command::AnswerRequest`](crate::Command::AnswerRequest).
    RequestTaken(TakenRequest),
    /// A [`Command::Request`](crate::Command::Request) has completed. A driver must not drop this notice.
    RequestEnded {
        /// The id that the command returned.
        id: request::RequestId,
        /// The response, or the reason why there is none.
        result: Result<Vec<u8>, RequestFailure>,
    },
    /// This voter or leader has begun to wait for earlier leases or locks to expire.
    /// [`Node::startup_wait`](crate::Node::startup_wait) returns the time that is left.
    StartupWait(StartupWait),
    /// A [`Command::Administer`](crate::Command::Administer) has completed. A driver must not drop this notice.
    Administered {
        /// The id that the command returned.
        id: request::RequestId,
        /// The response, or the reason why there is none.
        result: Result<AdminResponse, AdminError>,
    },
    /// A member refuses this node's join, because `membership.members_max` members are live.
    ///
    /// The node keeps trying, and joins after the next departure. The notice repeats every five minutes.
    ClusterFull {
        /// The address through which this node tries to join.
        addr: SocketAddr,
        /// That member's limit.
        members_max: u32,
    },
    /// The event loop has probably built the [`Boot`](crate::Boot) wrongly. The first event emits this notice.
    BootMistake(BootMistake),
    /// The sender of a taken request no longer waits: it has cancelled the request, timed out or restarted. The
    /// application may stop the work, because a reply has no effect.
    RequestCancelled {
        /// The id of the taken request.
        id: request::RequestId,
        /// The name of the shard set.
        set: Cow<'a, str>,
        /// The number of the shard.
        shard: u16,
    },
    /// Broadcasts may be missing without a [`Lost`](Self::Lost), because the cluster has forgotten their
    /// senders.
    ///
    /// This follows a partition or pause of a quarter of `forget_after`, or a burst of departures that nears
    /// the limit on tombstones. Rebuild any state that depends on every broadcast (rule C19).
    PossiblyLost,
    /// Another member has used [`Command::SendDatagram`](crate::Command::SendDatagram). An `App` receives
    /// this in its method `datagram` instead.
    Datagram {
        /// The advertised address of the sender.
        from: SocketAddr,
        /// The port that the sender has chosen.
        port: u16,
        /// The content.
        bytes: Vec<u8>,
    },
    /// This node is leaving, and no other member has confirmed that it has the last writes to this node's map,
    /// or to a map that another leaving member has just handed over to this node.
    ///
    /// Members that keep the map (`store.keep_left`) may keep an earlier version. The notice precedes
    /// [`Departed`](Self::Departed).
    MapNotHandedOver,
    /// The initial sync of the KV store has timed out, although another member had reported that it has all keys.
    ///
    /// That member has failed or cannot be reached directly, or the local table is full. This node now counts as
    /// synced, but may lack keys until anti-entropy has fetched them (rule D12).
    KvSyncTimedOut {
        /// The last member that had reported it.
        source: NodeId,
    },
    /// This node is leaving, and no member that stays has confirmed that it has this node's last broadcasts, or those
    /// that an earlier leave has handed over to this node. They may be lost. The notice precedes [`Departed`](Self::Departed).
    BroadcastsNotHandedOver,
    /// The state of a [watched](crate::Command::WatchRegisters) prefix of the registers.
    ///
    /// Each result is an atomic snapshot, and is later than the previous one unless the registers were recovered.
    /// States can be skipped. An error means that the last snapshot may be stale. The watch continues, and
    /// reports the next snapshot even if nothing has changed.
    RegistersChanged {
        /// The watched prefix.
        prefix: String,
        /// The registers with the prefix.
        result: Result<crate::api::register_snapshot::RegisterSnapshot, RegisterError>,
    },
}

impl Notice<'_> {
    /// Copies any borrowed data and returns an owned notice.
    #[must_use]
    pub fn into_owned(self) -> Notice<'static> {
        match self {
            Self::Member { change, member } => Notice::Member { change, member: member.into_owned() },
            Self::SeedSilent { addr, tries } => Notice::SeedSilent { addr, tries },
            Self::SeedOfOtherCluster { addr } => Notice::SeedOfOtherCluster { addr },
            Self::ClusterFull { addr, members_max } => Notice::ClusterFull { addr, members_max },
            Self::Joined { via } => Notice::Joined { via },
            Self::Reincarnated { incarnation } => Notice::Reincarnated { incarnation },
            Self::AddressLearnt { addr } => Notice::AddressLearnt { addr },
            Self::NameHeld { addr, boot, incarnation } => Notice::NameHeld { addr, boot, incarnation },
            Self::NameTaken { addr, boot, incarnation } => Notice::NameTaken { addr, boot, incarnation },
            Self::IdentityConflict { other, stopped } => Notice::IdentityConflict { other, stopped },
            Self::Removed => Notice::Removed,
            Self::BootMistake(mistake) => Notice::BootMistake(mistake),
            Self::Departed { acknowledged, alone } => Notice::Departed { acknowledged, alone },
            Self::ConfigMismatch { id, field } => Notice::ConfigMismatch { id, field },
            Self::AdmissionAsked { id } => Notice::AdmissionAsked { id },
            Self::Delivered { id, topic, payload, hops } => Notice::Delivered {
                id,
                topic: Cow::Owned(topic.into_owned()),
                payload: Cow::Owned(payload.into_owned()),
                hops,
            },
            Self::Lost { origin, epoch, first, last } => Notice::Lost { origin, epoch, first, last },
            Self::Pushed { id, acked, contacted } => Notice::Pushed { id, acked, contacted },
            Self::Unstored { slot, messages } => Notice::Unstored { slot, messages },
            Self::StoreChanged => Notice::StoreChanged,
            Self::QuorumState { standing, reason } => Notice::QuorumState { standing, reason },
            Self::Leadership(leadership) => Notice::Leadership(leadership),
            Self::NodeStatus { id, status } => Notice::NodeStatus { id, status },
            Self::Roster { version, overruled } => Notice::Roster { version, overruled },
            Self::Report { id, reached } => Notice::Report { id, reached },
            Self::Pong { ping, id, round_trip } => Notice::Pong { ping, id, round_trip },
            Self::PingFailed { ping, id } => Notice::PingFailed { ping, id },
            Self::OtherProtocol { id, name, addr, protocol } => {
                Notice::OtherProtocol { id, name: Cow::Owned(name.into_owned()), addr, protocol }
            }
            Self::LeaveEndsQuorum { tally } => Notice::LeaveEndsQuorum { tally },
            Self::RosterUnverified { tally, missing } => Notice::RosterUnverified { tally, missing },
            Self::Archived { generation, version, roster, keys, to } => {
                Notice::Archived { generation, version, roster, keys, to }
            }
            Self::ClustersMerging { id, generation, version } => {
                Notice::ClustersMerging { id, generation, version }
            }
            Self::Unreached { id, addr, path, via } => Notice::Unreached { id, addr, path, via },
            Self::ReachedAgain { id, addr } => Notice::ReachedAgain { id, addr },
            Self::NotReachedBy { id } => Notice::NotReachedBy { id },
            Self::Elsewhere { seen } => Notice::Elsewhere { seen },
            Self::KvChanged => Notice::KvChanged,
            Self::KvReturned { key } => Notice::KvReturned { key: Cow::Owned(key.into_owned()) },
            Self::NoSharedKey { id, keys } => Notice::NoSharedKey { id, keys },
            Self::UnknownKey { from, sender, key } => Notice::UnknownKey { from, sender, key },
            Self::Unsealed { from, sender } => Notice::Unsealed { from, sender },
            Self::Query { id, name, payload, within } => Notice::Query {
                id,
                name: Cow::Owned(name.into_owned()),
                payload: Cow::Owned(payload.into_owned()),
                within,
            },
            Self::Response { query, from, reply } => Notice::Response { query, from, reply },
            Self::QueryEnded { query, silent, unable } => Notice::QueryEnded { query, silent, unable },
            Self::KvNotHandedOver { keys } => Notice::KvNotHandedOver { keys },
            Self::PossiblyLost => Notice::PossiblyLost,
            Self::MapNotHandedOver => Notice::MapNotHandedOver,
            Self::BroadcastsNotHandedOver => Notice::BroadcastsNotHandedOver,
            Self::KvSyncTimedOut { source } => Notice::KvSyncTimedOut { source },
            Self::Datagram { from, port, bytes } => Notice::Datagram { from, port, bytes },
            Self::KvForgetful { after } => Notice::KvForgetful { after },
            Self::Lock { name, state } => Notice::Lock { name: Cow::Owned(name.into_owned()), state },
            Self::LockList { from, skip, lines } => Notice::LockList { from, skip, lines },
            Self::Register { id, result } => Notice::Register { id, result },
            Self::RegisterState(state) => Notice::RegisterState(state),
            Self::RegistersChanged { prefix, result } => Notice::RegistersChanged { prefix, result },
            Self::RegistersReplaced { keys } => Notice::RegistersReplaced { keys },
            Self::RequestWaiting { set, shard } => {
                Notice::RequestWaiting { set: Cow::Owned(set.into_owned()), shard }
            }
            Self::RequestCancelled { id, set, shard } => {
                Notice::RequestCancelled { id, set: Cow::Owned(set.into_owned()), shard }
            }
            Self::RequestTaken(request) => Notice::RequestTaken(request),
            Self::StartupWait(wait) => Notice::StartupWait(wait),
            Self::RequestEnded { id, result } => Notice::RequestEnded { id, result },
            Self::Administered { id, result } => Notice::Administered { id, result },
            Self::IdWanted { by } => Notice::IdWanted { by },
            Self::PeersLeftOut { found, kept } => Notice::PeersLeftOut { found, kept },
            Self::Shard { set, shard, change } => {
                Notice::Shard { set: Cow::Owned(set.into_owned()), shard, change }
            }
            Self::Shards { set, state } => Notice::Shards { set: Cow::Owned(set.into_owned()), state },
        }
    }
}
