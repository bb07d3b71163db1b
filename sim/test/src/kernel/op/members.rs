//! The processes that each operation names. Validation and the shrinker share this one traversal.

use super::Op;
use crate::base::Index;
use crate::kernel::assertion::Assertion;
use crate::network::{Lost, Partition};

/// Inspects or renumbers a process, and returns whether to keep it.
type Visitor<'a> = dyn FnMut(&mut Index) -> bool + 'a;

impl Op {
    /// Returns the processes that the operation refers to.
    #[must_use]
    pub fn subjects(&self) -> Vec<Index> {
        let mut subjects = Vec::new();
        self.clone().retain_members(&mut |node| {
            subjects.push(*node);
            true
        });
        subjects
    }

    /// Returns the [subjects](Self::subjects) that must have started when the operation is applied. The
    /// others appear only in rules of the network, in settings and in expectations, which wait for their
    /// process.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most operations act on their process")]
    pub(crate) fn required_processes(&self) -> Vec<Index> {
        match self {
            Self::Voters { node, .. } => vec![*node],
            Self::Partition { .. }
            | Self::BreakLink { .. }
            | Self::Network { .. }
            | Self::Spoof { .. }
            | Self::WithoutCoordination { .. }
            | Self::SetFor { .. }
            | Self::CrashAtWrite { .. }
            | Self::Expect { .. } => Vec::new(),
            _ if self.affects_startup() => Vec::new(),
            _ => self.subjects(),
        }
    }

    /// Calls `visit` for each process that the operation names, and removes the process if `visit` returns
    /// false. Returns whether the remaining operation is still meaningful.
    #[doc(hidden)]
    pub fn retain_members(&mut self, visit: &mut Visitor<'_>) -> bool {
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
            | Self::Depart { node, .. }
            | Self::Expect { that: Assertion::Delivered { node, .. }, .. }
            | Self::Broadcast { node, .. }
            | Self::Write { node, .. }
            | Self::Kv { node, .. }
            | Self::Query { node, .. }
            | Self::Roster { node, .. }
            | Self::Command { node, .. }
            | Self::Readdress { node }
            | Self::Rotate { node, .. }
            | Self::Nat { node, .. }
            | Self::Request { node, .. }
            | Self::Spoof { node, .. }
            | Self::ToggleLock { node, .. }
            | Self::Register { node, .. }
            | Self::ShardWeight { node, .. }
            | Self::ShardRequest { node, .. }
            | Self::CancelRequests { node }
            | Self::RareResults { node, .. }
            | Self::DelayRequests { node, .. }
            | Self::StopIfApproved { node, .. }
            | Self::Expect {
                that: Assertion::Holds { node, .. } | Assertion::Leads(node) | Assertion::Votes(node),
                ..
            }
            | Self::Replace { former: node }
            | Self::Spawn { through: Some(node), .. }
            | Self::CrashLoop { node: Some(node), .. }
            | Self::KeyFile { node: Some(node), .. } => visit(node),
            Self::AddPeer { node, peer: other }
            | Self::RemovePeer { node, peer: other }
            | Self::Admit { node, peer: other, .. }
            | Self::TakeOver { node, former: other }
            | Self::BreakLink { from: node, to: other, .. }
            | Self::Voters { node, first: other, .. } => visit(node) && visit(other),
            Self::WithoutCoordination { nodes }
            | Self::SetFor { nodes, .. }
            | Self::SetLease { nodes, .. }
            | Self::CrashAtWrite { nodes, .. }
            | Self::Interface { nodes, .. }
            | Self::Service { nodes }
            | Self::Learn { nodes } => retain_in_group(nodes, visit),
            Self::QueryTo { node, to, .. } => visit(node) && retain_in_group(to, visit),
            Self::Partition { cut, .. } => retain_in_partition(cut, visit),
            Self::AwaitLeader { then, .. } => then.retain_members(visit),
            Self::Arrive { through, former } => {
                retain_in_group(through, visit);
                former.take_if(|former| !visit(former));
                true
            }
            Self::Network { network } => {
                network.links.retain_mut(|pair| visit(&mut pair.from) && visit(&mut pair.to));
                true
            }
            Self::Lose { datagrams } => {
                datagrams.retain_mut(|Lost { from, to, .. }| visit(from) && visit(to));
                true
            }
            Self::Every { ops, .. } => {
                ops.retain_mut(|op| op.retain_members(visit));
                !ops.is_empty()
            }
            Self::Spawn { through: None, .. }
            | Self::PauseLeader { .. }
            | Self::Set { .. }
            | Self::TinyLimits
            | Self::NewCluster
            | Self::Reboots
            | Self::MembershipOnly
            | Self::HandOver { .. }
            | Self::Heal { .. }
            | Self::CrashLoop { node: None, .. }
            | Self::HealQuorumFirst
            | Self::RecoverRegisters { .. }
            | Self::OpenShards { .. }
            | Self::NameVoters { .. }
            | Self::Expect { .. }
            | Self::KeyFile { node: None, .. }
            | Self::HealAll
            | Self::Leader { .. }
            | Self::Replay { .. } => true,
        }
    }
}

fn retain_in_group(nodes: &mut Vec<Index>, visit: &mut Visitor<'_>) -> bool {
    nodes.retain_mut(visit);
    !nodes.is_empty()
}

fn retain_in_partition(partition: &mut Partition, visit: &mut Visitor<'_>) -> bool {
    match partition {
        Partition::Split { groups } => {
            groups.retain_mut(|group| retain_in_group(group, visit));
            !groups.is_empty()
        }
        Partition::Isolate { nodes } | Partition::Egress { nodes } | Partition::Ingress { nodes } => {
            retain_in_group(nodes, visit)
        }
        // The second group must be visited even if the first is empty.
        Partition::OneWay { from: left, to: right } | Partition::Bridge { left, right } => {
            retain_in_group(left, visit) & retain_in_group(right, visit)
        }
        Partition::Pair { a, b } => visit(a) && visit(b),
        Partition::Zone { .. } => true,
    }
}
