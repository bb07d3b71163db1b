//! What plans and the shrinker need to know about each operation: its name, its processes and its timing.

use core::time::Duration;

use super::Op;
use crate::base::Index;
use crate::network::Lost;

impl Op {
    /// The names of 32 operations, as scenarios and plans spell them. The list does not cover all operations.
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
    pub(crate) const MORE_NAMES: [&'static str; 29] = [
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
        "set-for",
        "tiny-limits",
        "name-voters",
        "new-cluster",
        "hand-over",
        "downgrades",
        "open-shards",
        "shard-weight",
        "disk-delay",
        "await-leader",
        "crash-loop",
        "link-rate",
        "event-cost",
    ];

    /// Returns the name of the operation in scenarios and plans.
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
            Self::QueryTo { .. } => "query-to",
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
            Self::SetFor { .. } => "set-for",
            Self::TinyLimits => "tiny-limits",
            Self::Expect { .. } => "expect",
            Self::NameVoters { .. } => "name-voters",
            Self::NewCluster => "new-cluster",
            Self::HandOver { .. } => "hand-over",
            Self::Downgrades => "downgrades",
            Self::OpenShards { .. } => "open-shards",
            Self::ShardWeight { .. } => "shard-weight",
            Self::DiskDelay { .. } => "disk-delay",
            Self::AwaitLeader { .. } => "await-leader",
            Self::CrashLoop { .. } => "crash-loop",
            Self::LinkRate { .. } => "link-rate",
            Self::EventCost { .. } => "event-cost",
        }
    }

    /// Returns the processes that the operation refers to.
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
            | Self::DiskDelay { node, .. }
            | Self::LinkRate { node, .. }
            | Self::EventCost { node, .. }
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
            | Self::ShardWeight { node, .. }
            | Self::Thief { node, .. } => vec![*node],
            Self::BreakLink { from, to, .. } => vec![*from, *to],
            Self::AwaitLeader { then, .. } => then.subjects(),
            Self::Every { ops, .. } => ops.iter().flat_map(Self::subjects).collect(),
            Self::Expect { that, .. } => that.subject().into_iter().collect(),
            Self::AddPeer { node, peer }
            | Self::RemovePeer { node, peer }
            | Self::Admit { node, peer, .. } => {
                vec![*node, *peer]
            }
            Self::QueryTo { node, to, .. } => core::iter::once(node).chain(to).copied().collect(),
            Self::TakeOver { node, former } => vec![*node, *former],
            Self::Replace { former } => vec![*former],
            Self::Former { nodes }
            | Self::SetFor { nodes, .. }
            | Self::Face { nodes, .. }
            | Self::Service { nodes }
            | Self::Learn { nodes } => nodes.clone(),
            Self::Spawn { through: node, .. } | Self::KeyFile { node, .. } | Self::CrashLoop { node, .. } => {
                node.iter().copied().collect()
            }
            Self::Cut { cut, .. } => cut.subjects(),
            Self::Lose { datagrams } => datagrams.iter().flat_map(|lost| [lost.from, lost.to]).collect(),
            Self::Network { network } => network.links.iter().flat_map(|pair| [pair.from, pair.to]).collect(),
            Self::Heal { .. }
            | Self::HealAll
            | Self::Leader { .. }
            | Self::Replay { .. }
            | Self::PauseLeader { .. }
            | Self::Set { .. }
            | Self::NameVoters { .. }
            | Self::NewCluster
            | Self::HandOver { .. }
            | Self::Downgrades
            | Self::OpenShards { .. }
            | Self::TinyLimits => Vec::new(),
        }
    }

    /// Returns how long the operation lasts, if it is a fault that targets the leader.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations target the leader")]
    pub(crate) fn leader_fault_duration(&self) -> Option<Duration> {
        match *self {
            Self::Leader { lasts, .. } | Self::HandOver { lasts, .. } => Some(lasts),
            Self::PauseLeader { lasts, isolated, .. } => Some(lasts.max(isolated.unwrap_or_default())),
            Self::CrashLoop { node: None, count, down, up } => {
                Some(down.saturating_add(up).saturating_mul(count))
            }
            _ => None,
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
                | Self::NameVoters { .. }
                | Self::NewCluster
                | Self::Lose { .. }
        )
    }

    /// Returns the number of processes that the operation starts.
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
