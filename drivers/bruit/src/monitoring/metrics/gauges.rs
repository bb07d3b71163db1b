//! The gauges, which are read from the node at each scrape.

use std::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::quorum::QuorumState;
use bruit_core::shards::Participant;
use bruit_core::sorted::SortedSet;
use bruit_core::{MemberState, Node, Readiness, Time, limits};
use serde::{Deserialize, Serialize};

use super::Metric;
use crate::monitoring::health::{self, HealthWarning, WarningId};

/// Returns all gauges. `warnings` are the active health warnings.
pub(super) fn all(node: &Node, now: Time, warnings: &[HealthWarning]) -> Vec<Metric> {
    let mut gauges = membership_gauges(node);
    gauges.extend(queue_usage(node).iter().map(|level| Metric::new(&level.name, level.value, &level.help)));
    gauges.extend(coordination_gauges(node, now, warnings));
    gauges.extend(register_gauges(node));
    gauges.push(lease_term_gauge(node, now));
    gauges
}

fn lease_term_gauge(node: &Node, now: Time) -> Metric {
    let term = node.election().elected_token(now).and(node.election().lease_term());
    Metric::new(
        "lease_term_ms",
        term.map_or(0, |term| u64::try_from(term.as_millis()).unwrap_or(u64::MAX)),
        "Duration of this leader's latest lease renewal in milliseconds, or 0 without a lease.",
    )
}

fn register_gauges(node: &Node) -> [Metric; 5] {
    let registers = node.registers();
    let quota = node.config().registers.quota_bytes as usize;
    [
        ("register_keys", registers.keys(), "Registers in this member's copy."),
        ("register_bytes", registers.bytes(), "Size of this member's copy of the registers."),
        ("register_quota_bytes", quota, "Maximum size of the registers while this member is the leader."),
        ("register_requests_pending", registers.pending(), "Register requests of this member in flight."),
        (
            "registers_unavailable",
            health::registers::obstacle(node).is_some().into(),
            "1 if the registers are in use and have a leader, but do not serve, otherwise 0.",
        ),
    ]
    .map(|(name, value, help)| Metric::new(name, value as u64, help))
}

fn coordination_gauges(node: &Node, now: Time, warnings: &[HealthWarning]) -> [Metric; 9] {
    let is_ready = node.readiness(now) == Readiness::Ready;
    let awaits_voters = warnings.iter().any(|warning| warning.id == WarningId::NoVotersYet);
    let has_quorum = node.quorum().quorum_state() == QuorumState::Up && !awaits_voters;

    // Pass `now`, because only those methods detect a lease or lock that has expired since the node's
    // latest event.
    let is_leader = node.election().elected_token(now).is_some();
    let has_leader = is_leader || matches!(node.election().elected(), Leadership::Following { .. });
    let locks = node.locks();
    let held = locks.own().filter(|(name, _)| locks.token(name, now).is_some()).count();
    let waiting = locks.own().filter(|(_, state)| matches!(state, LockState::Waiting { .. })).count();
    let owned = node.open_shards().map(|set| set.owned().count()).sum();
    let long_wait =
        node.long_wait(now).map_or(0, |wait| usize::try_from(wait.remaining.as_secs()).unwrap_or(usize::MAX));

    [
        ("ready", is_ready.into(), "1 if this member is ready, as `bruit health` reports, otherwise 0."),
        (
            "has_quorum",
            has_quorum.into(),
            "1 if a majority of the voters is up or none is needed, otherwise 0.",
        ),
        ("has_leader", has_leader.into(), "1 if this member knows a leader, otherwise 0."),
        ("is_leader", is_leader.into(), "1 if this member is the leader, otherwise 0."),
        (
            "long_wait_seconds",
            long_wait,
            "Remaining time of a wait that a voter's longer lease causes, otherwise 0.",
        ),
        ("locks_held", held, "Locks that this member holds."),
        ("locks_waiting", waiting, "Locks for which this member waits."),
        ("shards_owned", owned, "Shards that this member owns."),
        ("shards_unowned", count_unowned(node), "Shards of all known sets without a live owner."),
    ]
    .map(|(name, value, help)| Metric::new(name, value as u64, help))
}

fn membership_gauges(node: &Node) -> Vec<Metric> {
    let states: Vec<MemberState> = node.members().map(|member| member.state).collect();
    let count = |state| states.iter().filter(|other| **other == state).count() as u64;
    vec![
        Metric::new(
            "members_alive",
            count(MemberState::Alive),
            "Members in the alive state, including this member.",
        ),
        Metric::new("members_suspect", count(MemberState::Suspect), "Members in the suspect state."),
        Metric::new("members_down", count(MemberState::Down), "Members in the down state."),
        Metric::new("members_left", count(MemberState::Left), "Members in the left state."),
        Metric::new(
            "health",
            node.health().into(),
            "Local health multiplier (Lifeguard): 1 while this member is healthy.",
        ),
        Metric::new(
            "joined",
            node.is_joined().into(),
            "1 after the first contact with another member, otherwise 0.",
        ),
        Metric::new("epoch", node.incarnation().epoch, "The epoch of this boot."),
        Metric::new(
            "epoch_seconds",
            Duration::from_nanos(node.incarnation().epoch).as_secs(),
            "The epoch of this boot as Unix time in seconds, which Prometheus stores without rounding.",
        ),
    ]
}

/// The usage of a queue or cache, and its limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QueueUsage {
    /// The name of the gauge.
    pub name: String,
    /// The current size.
    pub value: u64,
    /// The limit, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
    /// The description.
    pub help: String,
}

/// Returns the current sizes of the broadcast queues and caches.
pub fn queue_usage(node: &Node) -> Vec<QueueUsage> {
    let pending = node.pending();
    let usage = node.usage();
    let settings = &node.config().broadcast;
    let level = |name: &str, value: usize, max: Option<u64>, help: &str| QueueUsage {
        name: format!("broadcasts_{name}"),
        value: value as u64,
        max,
        help: help.to_owned(),
    };
    let bytes = |max: u32| Some(u64::from(max));

    vec![
        level("pending", pending.messages, None, "Local broadcasts waiting to be sent."),
        level(
            "pending_bytes",
            pending.bytes,
            bytes(settings.pending_bytes_max),
            "Bytes of local broadcasts waiting to be sent.",
        ),
        level("queued", usage.queued, Some(limits::QUEUE_MAX as u64), "Transmissions waiting to be sent."),
        level("cached", usage.cached, None, "Broadcasts cached for repair requests."),
        level(
            "cached_bytes",
            usage.cached_bytes,
            bytes(settings.cache_bytes_max),
            "Bytes of broadcasts cached for repair requests.",
        ),
        level(
            "held_back",
            usage.held_back,
            None,
            "Broadcasts waiting for an earlier broadcast or a disk write.",
        ),
        level("missing", usage.gaps, None, "Ranges of missing broadcasts."),
        level("wanted", usage.wanted, None, "Missing broadcasts that were announced or requested."),
        level(
            "reassembling",
            usage.reassemblies,
            Some(limits::REASSEMBLIES_MAX as u64),
            "Fragmented broadcasts that are partially received.",
        ),
    ]
}

/// Counts the shards without a live owner, in all sets.
fn count_unowned(node: &Node) -> usize {
    let sets = node.shard_set_names().into_iter().map(|name| node.shard_participants(name));
    sets.filter_map(|all| Some(unowned(&all, shard_count_source(&all)?.count).len())).sum()
}

/// Returns the shards that no Alive or Suspect member owns.
pub fn unowned(participants: &[Participant], count: u16) -> Vec<u16> {
    let serving =
        participants.iter().filter(|participant| participant.count == count && participant.state.is_live());
    let owned: SortedSet<_> = serving.flat_map(|participant| &participant.owned).collect();
    (0..count).filter(|shard| !owned.contains(shard)).collect()
}

/// Returns the participant that decides the number of shards in the set, in case participants disagree. This
/// is the owner of the lowest-numbered shard, or else the first participant with a non-zero weight.
pub fn shard_count_source(participants: &[Participant]) -> Option<&Participant> {
    let lowest = |participant: &Participant| participant.owned.first().copied().unwrap_or(u16::MAX);
    participants.iter().min_by_key(|participant| {
        (!participant.state.is_live(), lowest(participant), participant.weight == 0)
    })
}
