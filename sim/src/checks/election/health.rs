//! The precondition of check CE10. Tracks since when members have been healthy and connected to each other.

use bruit_core::quorum::QuorumState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, MemberChange, MemberState, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::changes::is_late;
use crate::checks::context::CheckContext;
use crate::kernel::Happening;

/// The latest faults and changes that can delay an election, in addition to those that `World` records.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    /// The last time that the candidates or encryption keys changed, or that the members' generations
    /// differed.
    cluster_disturbed_at: Time,
    members: SortedMap<Index, Time>,
    /// The last time that each process considered each member down, or did not know that member's address.
    views: SortedMap<(Index, NodeId), Time>,
}

/// A majority of the voters that are healthy and directly connected. At least one of them is a candidate.
pub(super) struct Majority {
    pub(super) voters: Vec<Index>,
    /// The number of voters in the roster that are not part of this majority.
    pub(super) absent: u32,
}

fn members<'a>(cx: &'a CheckContext<'_>) -> impl Iterator<Item = (Index, &'a Node)> {
    let running = cx.world.indices().filter(|index| cx.nodes.is_member(*index));
    running.filter_map(|index| Some((index, cx.node(index)?)))
}

/// Returns a node that has the latest roster.
fn node_with_latest_roster<'a>(cx: &'a CheckContext<'_>) -> Option<&'a Node> {
    members(cx).map(|(_, node)| node).max_by_key(|node| node.quorum().version())
}

/// Returns whether `from` is willing to send requests to `to`. Suspecting `to` does not stop the requests.
fn sends_requests_to(from: Index, to: Index, cx: &CheckContext<'_>) -> bool {
    let state = cx.nodes.shown(from, cx.world.id(to));
    from == to
        || matches!(state, Some(MemberState::Alive | MemberState::Suspect)) && cx.knows_address(from, to)
}

impl Health {
    pub(super) fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) {
        match *event {
            Happening::Ticked { node } if is_late(node, cx.nodes) => _ = self.members.insert(node, cx.at),
            Happening::DiskChanged { node, .. }
            | Happening::Notice { node, notice: Notice::Roster { .. } | Notice::QuorumState { .. } } => {
                self.members.insert(node, cx.at);
            }
            Happening::Notice {
                node,
                notice:
                    Notice::Member {
                        change: MemberChange::Up | MemberChange::Down | MemberChange::Restarted,
                        member,
                    },
            } => {
                self.views.insert((node, member.id), cx.at);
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
            } => self.cluster_disturbed_at = cx.at,
            _ => {}
        }
    }

    /// Polls for ongoing faults, because for some faults no trace event reports the end.
    pub(super) fn sample(&mut self, cx: &CheckContext<'_>) {
        let Some(latest) = node_with_latest_roster(cx).map(Node::quorum) else { return };
        let voters: Vec<Index> =
            members(cx).filter(|(_, node)| latest.votes(node.id())).map(|(index, _)| index).collect();

        for (index, node) in members(cx) {
            let quorum = node.quorum();
            if cx.nodes.is_translated()
                || quorum.roster().is_some() && quorum.generation() != latest.generation()
            {
                self.cluster_disturbed_at = cx.at;
            }

            let has_roster = quorum.version() == latest.version()
                && !quorum.is_unverified()
                && cx.world.voters.is_confirmed(node);
            let has_fault = is_late(index, cx.nodes) || cx.world.changes.failing_disks.contains(&index);

            // Voters with different leases ignore each other, and a reduced lease starts with a long wait.
            let settings = &node.config().election;
            let has_lease =
                (settings.mode, settings.lease) == (cx.config.election.mode, cx.config.election.lease);
            if !has_roster || !has_lease || has_fault || quorum.quorum_state() != QuorumState::Up {
                self.members.insert(index, cx.at);
            }

            for (from, to) in voters.iter().flat_map(|voter| [(index, *voter), (*voter, index)]) {
                if !sends_requests_to(from, to, cx) {
                    self.views.insert((from, cx.world.id(to)), cx.at);
                }
            }
        }
    }

    /// Returns whether two processes have been healthy members with a lossless direct link since this time.
    pub(super) fn are_connected(&self, a: Index, b: Index, since: Time, cx: &CheckContext<'_>) -> bool {
        let is_healthy = |(observer, other): (Index, Index)| {
            cx.world.joined(observer).is_some_and(|joined| joined <= since)
                && self.members.get(&observer).is_none_or(|at| *at < since)
                && self.views.get(&(observer, cx.world.id(other))).is_none_or(|at| *at < since)
        };
        cx.world.lossless(a, b).is_some_and(|from| from.max(self.cluster_disturbed_at) < since)
            && [(a, b), (b, a)].into_iter().all(is_healthy)
    }

    /// Returns a majority of healthy voters that has been connected to `member` from `since` until now. The
    /// search is greedy, so it may miss a majority if partitions overlap.
    pub(super) fn majority_around(
        &self,
        member: Index,
        since: Time,
        cx: &CheckContext<'_>,
    ) -> Option<Majority> {
        let roster = cx.node(member)?.quorum().roster()?;
        let seats = || roster.nodes.iter().filter(|(_, seat)| seat.voter);

        let mut voters = Vec::new();
        for voter in
            seats().filter(|(_, seat)| !seat.removed).filter_map(|(id, _)| cx.world.sole_process(*id))
        {
            if voters.iter().chain([&member]).all(|other| self.are_connected(voter, *other, since, cx)) {
                voters.push(voter);
            }
        }

        let absent = seats().count() - voters.len();
        let stands = |voter: &Index| cx.node(*voter).is_some_and(|node| node.election().is_candidate());
        if voters.len() <= absent || !voters.iter().any(stands) {
            return None;
        }
        Some(Majority { voters, absent: u32::try_from(absent).ok()? })
    }
}
