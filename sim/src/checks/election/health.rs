//! The precondition of check CE10: which members have been healthy, and connected to each other, since when.

use std::collections::BTreeMap;

use bruit_core::quorum::QuorumState;
use bruit_core::{Command, MemberChange, MemberState, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::changes::is_late;
use crate::checks::scene::CheckContext;
use crate::kernel::Happening;

/// The latest disturbances, in addition to those that `World` records.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    /// When the candidates or the encryption keys last changed, or members were in different generations.
    cluster: Time,
    members: BTreeMap<Index, Time>,
    /// When a process last considered a member down, or did not know its address.
    views: BTreeMap<(Index, NodeId), Time>,
}

/// A majority of the voters that are healthy and directly connected. At least one of them stands.
pub(super) struct Majority {
    pub(super) voters: Vec<Index>,
    /// The number of other voters in the roster.
    pub(super) absent: u32,
}

fn members<'a>(scene: &'a CheckContext<'_>) -> impl Iterator<Item = (Index, &'a Node)> {
    let running = scene.world.indices().filter(|index| scene.nodes.is_member(*index));
    running.filter_map(|index| Some((index, scene.node(index)?)))
}

/// Returns a node that has the latest roster.
fn most_recent<'a>(scene: &'a CheckContext<'_>) -> Option<&'a Node> {
    members(scene).map(|(_, node)| node).max_by_key(|node| node.quorum().version())
}

/// Returns whether `from` sends its requests to `to`. A suspicion does not prevent that.
fn addresses(from: Index, to: Index, scene: &CheckContext<'_>) -> bool {
    let state = scene.nodes.shown(from, scene.world.id(to));
    from == to || matches!(state, Some(MemberState::Alive | MemberState::Suspect)) && scene.finds(from, to)
}

impl Health {
    pub(super) fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) {
        match *happening {
            Happening::Ticked { node } if is_late(node, scene.nodes) => {
                _ = self.members.insert(node, scene.at)
            }
            Happening::DiskChanged { node, .. }
            | Happening::Notice { node, notice: Notice::Roster { .. } | Notice::Standing { .. } } => {
                self.members.insert(node, scene.at);
            }
            Happening::Notice {
                node,
                notice:
                    Notice::Member {
                        change: MemberChange::Up | MemberChange::Down | MemberChange::Restarted,
                        member,
                    },
            } => {
                self.views.insert((node, member.id), scene.at);
            }
            Happening::Forged { .. }
            | Happening::Command {
                command:
                    Command::SetKeyring(_)
                    | Command::Resign
                    | Command::Stand
                    | Command::GiveUpVote
                    | Command::LeavePermanently { .. },
                ..
            }
            | Happening::Notice {
                notice: Notice::NoSharedKey { .. } | Notice::UnknownKey { .. } | Notice::Unsealed { .. },
                ..
            } => self.cluster = scene.at,
            _ => {}
        }
    }

    /// Records the disturbances whose end no trace event reports.
    pub(super) fn sample(&mut self, scene: &CheckContext<'_>) {
        let Some(latest) = most_recent(scene).map(Node::quorum) else { return };
        let voters: Vec<Index> =
            members(scene).filter(|(_, node)| latest.votes(node.id())).map(|(index, _)| index).collect();

        for (index, node) in members(scene) {
            let quorum = node.quorum();
            if scene.nodes.is_translated() || quorum.roster().is_some() && quorum.life() != latest.life() {
                self.cluster = scene.at;
            }

            let has_roster = quorum.version() == latest.version() && !quorum.sleeps();
            let has_fault = is_late(index, scene.nodes) || scene.world.changes.failing_disks.contains(&index);
            if !has_roster || has_fault || quorum.quorum_state() != QuorumState::Up {
                self.members.insert(index, scene.at);
            }

            for (from, to) in voters.iter().flat_map(|voter| [(index, *voter), (*voter, index)]) {
                if !addresses(from, to, scene) {
                    self.views.insert((from, scene.world.id(to)), scene.at);
                }
            }
        }
    }

    /// Returns whether two processes have been healthy members with a lossless direct link since this time.
    pub(super) fn are_connected(&self, a: Index, b: Index, since: Time, scene: &CheckContext<'_>) -> bool {
        let is_healthy = |(own, other): (Index, Index)| {
            scene.world.joined(own).is_some_and(|joined| joined <= since)
                && self.members.get(&own).is_none_or(|at| *at < since)
                && self.views.get(&(own, scene.world.id(other))).is_none_or(|at| *at < since)
        };
        scene.world.lossless(a, b).is_some_and(|from| from.max(self.cluster) < since)
            && [(a, b), (b, a)].into_iter().all(is_healthy)
    }

    /// Returns a majority that has existed since this time, and has been connected to `member`. The search is
    /// greedy, so it may miss a majority if partitions overlap.
    pub(super) fn majority_around(
        &self,
        member: Index,
        since: Time,
        scene: &CheckContext<'_>,
    ) -> Option<Majority> {
        let roster = scene.node(member)?.quorum().roster()?;
        let seats = || roster.nodes.iter().filter(|(_, seat)| seat.voter);

        let mut voters = Vec::new();
        for voter in seats().filter(|(_, seat)| !seat.removed).filter_map(|(id, _)| scene.world.only(*id)) {
            if voters.iter().chain([&member]).all(|other| self.are_connected(voter, *other, since, scene)) {
                voters.push(voter);
            }
        }

        let absent = seats().count() - voters.len();
        let stands = |voter: &Index| scene.node(*voter).is_some_and(|node| node.election().stands());
        if voters.len() <= absent || !voters.iter().any(stands) {
            return None;
        }
        Some(Majority { voters, absent: u32::try_from(absent).ok()? })
    }
}
