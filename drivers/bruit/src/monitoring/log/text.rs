//! The log text and subject of each notice. The agent appends remedies that refer to its options.

#![expect(clippy::wildcard_enum_match_arm, reason = "each function formats only some of the notices")]

use std::net::SocketAddr;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::registers::RegisterState;
use bruit_core::shards::{ShardChange, ShardsState};
use bruit_core::text::quoted;
use bruit_core::{Member, MessageId, Node, NodeId, Notice, broadcast::Reached};

use crate::base::text::{harmless, span};
use crate::monitoring::health::refused_join;
use crate::subscriptions::notices::DriverNotice;

/// The context that is needed to format a notice.
#[derive(Clone, Debug)]
pub struct Known<F> {
    /// This member's identity, which must be unique in the cluster, such as `the name web-1`.
    pub own: String,
    /// The address in the record of this member.
    pub addr: Option<SocketAddr>,
    /// The source of this member's encryption keys, such as `the key file`.
    pub keys: String,
    /// Returns a member's printable name, or its id.
    pub label: F,
}

impl<F: Fn(NodeId) -> String> Known<F> {
    /// Collects the facts about this member that log messages mention.
    pub(super) fn from_node(node: &Node, name: &str, label: F) -> Self {
        let me = node.me();
        Self {
            own: format!("the name {}", harmless(name)),
            addr: me.as_ref().map(|me| me.addr),
            keys: "the key file".to_owned(),
            label,
        }
    }
}

/// The log text and the subject of a notice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    /// The log text.
    pub text: String,
    /// The member that the notice is about.
    pub id: Option<NodeId>,
    /// The address that the notice is about.
    pub addr: Option<SocketAddr>,
}

impl Words {
    /// Formats a notice.
    pub fn of(notice: &DriverNotice, known: &Known<impl Fn(NodeId) -> String>) -> Self {
        match notice {
            DriverNotice::Node(notice) => {
                let (id, addr) = subject(notice);
                Self { text: text(notice, known), id, addr }
            }
            DriverNotice::Trouble(trouble) => Self { text: trouble.to_string(), ..Self::default() },
            DriverNotice::Lagged { missed } => Self {
                text: format!("{missed} notices were dropped because they were not read in time"),
                ..Self::default()
            },
        }
    }
}

/// The member and the address that a notice is about.
fn subject(notice: &Notice<'_>) -> (Option<NodeId>, Option<SocketAddr>) {
    match notice {
        Notice::Member { member: Member { id, addr, .. }, .. }
        | Notice::Unreached { id, addr, .. }
        | Notice::ReachedAgain { id, addr }
        | Notice::OtherProtocol { id, addr, .. }
        | Notice::UnknownKey { sender: id, from: addr, .. }
        | Notice::Unsealed { sender: id, from: addr }
        | Notice::Leadership(Leadership::Following { leader: id, addr, .. }) => (Some(*id), Some(*addr)),
        Notice::SeedSilent { addr, .. }
        | Notice::SeedOfOtherCluster { addr }
        | Notice::ClusterFull { addr, .. }
        | Notice::Elsewhere { seen: addr }
        | Notice::AddressLearnt { addr }
        | Notice::NameHeld { addr, .. }
        | Notice::NameTaken { addr, .. } => (None, Some(*addr)),
        Notice::Joined { via: id }
        | Notice::KvSyncTimedOut { source: id }
        | Notice::NotReachedBy { id }
        | Notice::ConfigMismatch { id, .. }
        | Notice::AdmissionAsked { id }
        | Notice::Pong { id, .. }
        | Notice::PingFailed { id, .. }
        | Notice::Delivered { id: MessageId { origin: id, .. }, .. }
        | Notice::Query { id: MessageId { origin: id, .. }, .. }
        | Notice::Response { from: id, .. }
        | Notice::Lost { origin: id, .. }
        | Notice::NodeStatus { id, .. }
        | Notice::Archived { to: id, .. }
        | Notice::ClustersMerging { id, .. }
        | Notice::Shards { state: ShardsState::OtherCount { member: id, .. }, .. }
        | Notice::NoSharedKey { id, .. } => (Some(*id), None),
        _ => (None, None),
    }
}

fn text(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> String>) -> String {
    let Known { own, addr: own_addr, keys, label } = known;
    match notice {
        Notice::Member { member, .. } => format!("{} at {}", label(member.id), member.addr),
        Notice::Joined { via } => format!("through {}", label(*via)),
        Notice::BootMistake(mistake) => mistake.to_string(),
        Notice::StartupWait(wait) => crate::monitoring::health::describe_wait(*wait),
        Notice::SeedSilent { addr, tries } => {
            format!(
                "no response from seed {addr} ({tries} attempts); check that a member runs there with the \
                 same transport, and that its port is not blocked"
            )
        }
        Notice::SeedOfOtherCluster { addr } => format!("{addr} belongs to a different cluster"),
        Notice::ClusterFull { addr, members_max } => refused_join(*addr, *members_max),
        Notice::Unreached { id, addr, path: Some(path), .. } => {
            let id = label(*id);
            format!("{id} does not respond at its advertised address {addr}, but is reachable at {path}")
        }
        Notice::Unreached { id, addr, path: None, via } => {
            let helper = via.map_or_else(String::new, |via| format!(" (now {})", label(via)));
            format!(
                "{} does not respond at {addr}, but is reachable through other members{helper}; check \
                 whether the port is blocked between the two hosts",
                label(*id)
            )
        }
        Notice::ReachedAgain { id, addr } => format!("{} responds at {addr} again", label(*id)),
        Notice::NotReachedBy { id } => {
            let location = own_addr.map_or_else(String::new, |addr| format!(" at {addr}"));
            // The message names both directions, because the node cannot tell whether the probes or their
            // acks are lost.
            let peer = label(*id);
            format!(
                "{peer} gets no response from this member{location}; check that the port is open in both \
                 directions: from {peer} to this member, and back"
            )
        }
        Notice::Elsewhere { seen } => {
            let given = own_addr.map_or_else(String::new, |addr| format!(" {addr}"));
            format!("other members see this member at {seen}, not at its configured address{given}")
        }
        Notice::AddressLearnt { addr } => format!("other members see this member at {addr}"),
        Notice::Reincarnated { .. } => {
            "incarnation increased (record updated or suspicion refuted)".to_owned()
        }
        Notice::NameHeld { addr, .. } => {
            format!("a process at {addr} already uses {own}; waiting until it is free")
        }
        Notice::NameTaken { addr, .. } => {
            format!("a process at {addr} still uses {own}; this member stops")
        }
        Notice::IdentityConflict { stopped, .. } => {
            let end = if *stopped { "this member stops" } else { "the other process must stop" };
            format!("another process runs with {own}; {end}")
        }
        Notice::Removed => REMOVED.to_owned(),
        Notice::Departed { acknowledged, alone } => left(*acknowledged, *alone).to_owned(),
        Notice::ConfigMismatch { id, field } => format!("{} has a different value for {field}", label(*id)),
        Notice::OtherProtocol { name, addr, protocol: (0, 0), .. } => format!(
            "{} at {addr} runs a release before 0.2.0, so this member refuses it; upgrade it to 0.2.0 first",
            harmless(name)
        ),
        Notice::OtherProtocol { name, addr, protocol: (min, max), .. } => {
            let versions = if min == max { min.to_string() } else { format!("{min} to {max}") };
            format!(
                "{} at {addr} uses protocol version {versions}, which is incompatible with this member; \
                 upgrade the member with the lower version",
                harmless(name)
            )
        }
        Notice::AdmissionAsked { id } => format!("{} is waiting for admission", label(*id)),
        Notice::Pong { id, round_trip, .. } => format!("{} after {round_trip:?}", label(*id)),
        Notice::PingFailed { id, .. } => format!("{} did not respond to 3 pings", label(*id)),
        Notice::NoSharedKey { id, keys: peer_keys } => {
            let peer_keys: Vec<_> = peer_keys.iter().map(|key| key.to_string()).collect();
            let id = label(*id);
            let peer_keys = peer_keys.join(", ");
            format!(
                "{id} has none of the keys in {keys}, only {peer_keys}; use the same key file on both members"
            )
        }
        Notice::UnknownKey { from, sender, key } => {
            format!("{from} sends as {} with key {key}, which is not in {keys}", label(*sender))
        }
        Notice::Unsealed { from, sender } => {
            format!("{from} sends unencrypted datagrams as {}, which are ignored", label(*sender))
        }
        other => quorum_text(other, label)
            .or_else(|| data_text(other, label))
            .or_else(|| shard_text(other, label))
            .or_else(|| register_text(other, label))
            .unwrap_or_else(|| format!("{other:?}")),
    }
}

/// Formats the notices about the roster, the leader and locks.
fn quorum_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    Some(match notice {
        Notice::QuorumState { standing, reason } => format!("{standing}: {reason}"),
        Notice::Leadership(Leadership::Leading { token }) => {
            format!("this member is the leader, with token {token}")
        }
        Notice::Leadership(Leadership::Following { leader, addr, token }) => {
            format!("{} at {addr} is the leader, with token {token}", label(*leader))
        }
        Notice::Leadership(leaderless) => leaderless.to_string(),
        Notice::Lock { name, state } => {
            let name = harmless(name);
            match state {
                LockState::Held { token } => format!("this member holds {name}, with token {token}"),
                LockState::Lost { .. } => {
                    format!("lost lock {name}: no leader confirmed it in time, or this member is stopping")
                }
                LockState::Waiting { holder: Some(holder) } => {
                    format!("this member waits for {name}, which {} holds", label(*holder))
                }
                LockState::Waiting { holder: None } | _ => format!("this member waits for {name}"),
            }
        }
        Notice::LockList { lines, .. } => format!("{} holders and waiters", lines.len()),
        Notice::NodeStatus { id, status } => format!("{} is {status}", label(*id)),
        Notice::Roster { version, overruled } => {
            let suffix = "; it overrides a concurrent change";
            let suffix = if *overruled { suffix } else { "" };
            format!("adopted roster version {version}{suffix}")
        }
        Notice::RosterUnverified { tally, missing } => {
            let missing: Vec<_> = missing.iter().map(|name| harmless(name)).collect();
            format!(
                "the stored roster is unverified until its voters return: {} of {} are back; missing: {}",
                tally.up,
                tally.voters,
                missing.join(", ")
            )
        }
        Notice::Archived { keys, to, .. } => {
            let map = match keys {
                0 => String::new(),
                1 => " and 1 key".to_owned(),
                keys => format!(" and {keys} keys"),
            };
            // Warn that the two clusters' KV stores may merge, unless this member has archived its keys. It
            // always archives them unless it was running with a verified roster.
            let merge = if *keys == 0 {
                "; if both clusters were running, their KV stores merge (different cluster names or \
                 encryption keys prevent that)"
            } else {
                ""
            };
            format!(
                "archived the stored roster{map} from an earlier generation or from another cluster with \
                 this name, because {} has a different roster{merge}",
                label(*to)
            )
        }
        Notice::ClustersMerging { id, .. } => {
            format!(
                "two clusters with this name are merging: {} joined with a different roster, and adopts this \
                 member's roster. The KV stores merge, and the later write of each key wins; to keep clusters \
                 apart, give them different names or encryption keys",
                label(*id)
            )
        }
        Notice::LeaveEndsQuorum { tally } => format!(
            "this leave ends the quorum: {} of {} voters remain, and a quorum needs {}; there is no leader, \
             and no lock or shard, until a voter returns under its name",
            tally.up,
            tally.voters,
            tally.needed()
        ),
        _ => return None,
    })
}

/// Formats the notices about registers. The text contains no values, because they may be secret.
fn register_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    let names = |ids: &[NodeId]| {
        let mut names: Vec<_> = ids.iter().map(|id| label(*id)).collect();
        names.sort();
        names.join(", ")
    };

    Some(match notice {
        Notice::RequestWaiting { set, shard } => {
            format!("a request waits for shard {shard} of {}", quoted(set))
        }
        Notice::RequestCancelled { id, .. } => format!("request {id} cancelled"),
        Notice::RequestTaken(request) => format!("request {} taken", request.id),
        Notice::RequestEnded { id, result: Ok(_) } => format!("request {id} succeeded"),
        Notice::RequestEnded { id, result: Err(_) } => format!("request {id} has no response"),
        Notice::Administered { id, result: Ok(_) } => format!("request {id} succeeded"),
        Notice::Administered { id, result: Err(error) } => format!("request {id} failed: {error}"),
        Notice::Register { id, result: Ok(_) } => format!("request {} succeeded", id.0),
        Notice::Register { id, result: Err(error) } => format!("request {} failed: {error}", id.0),
        Notice::RegistersChanged { prefix, result: Ok(_) } => {
            format!("the registers under {prefix:?} have changed")
        }
        Notice::RegistersChanged { prefix, result: Err(error) } => {
            format!("the watch of {prefix:?} may be stale: {error}")
        }
        Notice::RegisterState(RegisterState::Serving) => "this member serves the registers".to_owned(),
        Notice::RegisterState(RegisterState::WaitingFor(ids)) => {
            format!(
                "registers unavailable: waiting for {}; check the process, its network and its disk",
                names(ids)
            )
        }
        Notice::RegisterState(RegisterState::NeedsRecovery(ids)) => format!(
            "registers unavailable: recovery needed: the data is missing or has another history on {}, so writes may be lost",
            names(ids)
        ),
        Notice::RegisterState(state) => format!("registers unavailable: {state}"),
        Notice::RegistersReplaced { keys } => format!(
            "replacing this member's copy of the registers ({keys} keys), which predates a recovery or has \
             writes that the new copy lacks; a state directory keeps it as registers*.replaced-N.slot"
        ),
        _ => return None,
    })
}

/// Formats the notices about shards.
fn shard_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    Some(match notice {
        Notice::Shard { set, shard, change } => {
            let shard = format!("shard {shard} of {}", harmless(set));
            match change {
                ShardChange::Gained { token } => format!("gained {shard}, with token {token}"),
                ShardChange::Release { .. } => format!("{shard} must move"),
                _ => format!("lost {shard}"),
            }
        }
        Notice::Shards { set, state: ShardsState::OtherCount { count, member } } => format!(
            "shard set {}: different shard count: {} uses {count}; all members must use the same count",
            harmless(set),
            label(*member)
        ),
        Notice::Shards { set, state } => format!("shard set {}: {state}", harmless(set)),
        _ => return None,
    })
}

/// Formats the notices about broadcasts, queries and the store.
fn data_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    Some(match notice {
        Notice::Delivered { id, topic, payload, .. } => {
            format!("{} bytes from {}, topic {}", payload.len(), label(id.origin), quoted(topic))
        }
        Notice::Lost { origin, first, last, .. } => {
            format!("broadcasts {first} to {last} of {}", label(*origin))
        }
        Notice::Datagram { from, port, bytes } => {
            format!("{} bytes from {from} for port {port}", bytes.len())
        }
        Notice::PossiblyLost => {
            "broadcasts may be missing: after a long partition or many departures, the cluster has \
                                 forgotten their senders"
                .to_owned()
        }
        Notice::Unstored { slot, messages: 0 } => {
            format!("the disk has not confirmed a write of {} for 10 s", slot.file_name())
        }
        Notice::Unstored { messages, .. } => {
            format!("{messages} broadcasts are delayed: the disk has not confirmed a write for 10 s")
        }
        Notice::Pushed { id, acked, contacted } => {
            format!("broadcast {}: {acked} of {contacted} members received it first from this member", id.seq)
        }
        Notice::Report { id, reached } => format!("broadcast {}: {}", id.seq, report_text(reached, label)),
        Notice::Query { id, name, .. } => format!("{} from {}", quoted(name), label(id.origin)),
        Notice::Response { query, .. } | Notice::QueryEnded { query, .. } => format!("to query {query}"),
        Notice::StoreChanged => "member maps".to_owned(),
        Notice::KvChanged => "KV store".to_owned(),
        Notice::KvReturned { key } => format!(
            "KV key {} may have been deleted earlier and restored by a member that was offline; if so, \
             delete it again",
            quoted(key)
        ),
        Notice::KvSyncTimedOut { source } => format!(
            "initial KV sync timed out before {} had sent all keys; this member may lack keys although it is \
             ready; check the direct link to that member, and `store.quota_bytes`",
            label(*source)
        ),
        Notice::BroadcastsNotHandedOver => {
            "no member that stays has confirmed the broadcasts that this member had to hand over; they may be lost".to_owned()
        }
        Notice::MapNotHandedOver => {
            "no other member has confirmed the last writes to this member's map, or to one that it has taken \
             over; readers may keep an earlier version"
                .to_owned()
        }
        Notice::KvNotHandedOver { keys } => format!(
            "no other member is known to have all {keys} KV keys, and this member does not persist them; \
             unreplicated values are lost"
        ),
        Notice::KvForgetful { after } => format!(
            "too many deleted KV keys: tombstones are kept for only {}, so a member that was offline for \
             longer may restore deleted values; remove its kv*.slot files before you start it",
            span(*after)
        ),
        _ => return None,
    })
}

/// The text for a member that an operator has removed.
pub const REMOVED: &str = "an operator has removed this member (force-leave); it can be started again";

/// Returns the text for a completed leave.
#[must_use]
pub const fn left(acknowledged: bool, alone: bool) -> &'static str {
    match (acknowledged, alone) {
        (_, true) => "there was no other member to notify",
        (true, false) => "acknowledged by the other members",
        (false, false) => "too few members acknowledged it, or the last writes to the member map, in time",
    }
}

/// Formats the delivery report of a broadcast.
fn report_text(reached: &Reached, label: impl Fn(NodeId) -> String) -> String {
    let labels = |ids: &[NodeId]| ids.iter().map(|id| label(*id)).collect::<Vec<_>>();
    match reached {
        Reached::Majority => "more than half of the members have it".to_owned(),
        Reached::All { without } => reached_all(&labels(without)),
        Reached::TimedOut { missing } => timed_out(&labels(missing)),
        other => format!("{other:?}"),
    }
}

/// Returns the text for a broadcast that reached all members. `without` lists the members that left or failed
/// before acknowledging it.
#[must_use]
pub fn reached_all(without: &[String]) -> String {
    match without {
        [] => "all members have it".to_owned(),
        gone => {
            format!("all remaining members have it; left or failed before acknowledging: {}", gone.join(", "))
        }
    }
}

/// The text for a broadcast whose report has timed out.
#[must_use]
pub fn timed_out(missing: &[String]) -> String {
    format!("timed out; not acknowledged by: {}", missing.join(", "))
}
