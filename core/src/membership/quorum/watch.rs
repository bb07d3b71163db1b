//! Tracks the status of each roster node, and detects unreachable domains.
//!
//! A status depends only on the local view. If a node is Down and no other node of its domain responds, the
//! domain may be partitioned but alive. The node is then only suspected to be down.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::Serialize;

use super::{NodeStatus, Quorum, QuorumState, Roster, Rosters, Rule, Timer};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId};
use crate::membership::swim::Peers;
use crate::transport::context::{Ctx, Signal};

/// The maximum number of nodes that are pinged to check whether a domain is reachable.
const DOMAIN_PINGS_MAX: usize = 8;

/// The tracked state of a roster node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct TrackedNode {
    pub(super) status: NodeStatus,
    /// The status that was last reported to the application.
    reported: NodeStatus,
    /// The node's state in the view at the last update.
    view_state: Option<MemberState>,
    /// The nodes of the same domain with a ping in flight. The application is notified when the pings
    /// complete.
    pinged: Vec<NodeId>,
}

impl TrackedNode {
    /// Returns whether the application has overridden the status of a live node.
    pub(super) fn is_declared_down(&self) -> bool {
        self.view_state == Some(MemberState::Alive) && self.status != NodeStatus::Up
    }
}

impl Quorum {
    /// Updates the statuses from the view. A node that is not running tracks no other nodes (rule E13).
    pub(super) fn update_statuses(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Self { rosters: Rosters { local, .. }, nodes, deadlines, .. } = self;
        let is_tracked =
            |id: &NodeId| peers.phase() == Phase::Running && *id != local.me && local.contains(*id);
        for id in nodes.keys().filter(|id| !is_tracked(id)) {
            deadlines.cancel(Timer::DomainTimeout(*id));
        }
        nodes.retain(|id, _| is_tracked(id));

        let listed = local.roster.iter().flat_map(|roster| roster.nodes.keys()).filter(|id| is_tracked(id));
        let changed = listed.filter_map(|id| {
            // A voter without the coordination layer counts as down (rule G9), and a Suspect member as up.
            let can_serve = peers.can_vote(*id) || !local.voters().any(|(voter, _)| voter == *id);
            let state = peers.shown_state(*id).map(|state| if can_serve { state } else { MemberState::Left });
            let state = state.map(|state| if state.is_live() { MemberState::Alive } else { state });
            (state != nodes.get(id).and_then(|tracked| tracked.view_state)).then_some((*id, state))
        });

        for (id, state) in changed.collect::<Vec<_>>() {
            let tracked = self.nodes.entry(id).or_default();
            tracked.view_state = state;
            tracked.pinged = Vec::new();
            self.deadlines.cancel(Timer::DomainTimeout(id));
            match state {
                Some(MemberState::Alive | MemberState::Suspect) => self.report_status(id, NodeStatus::Up, cx),
                Some(MemberState::Down) => self.on_down(id, peers, cx),
                Some(MemberState::Left) | None => self.report_status(id, NodeStatus::Down, cx),
            }
        }
    }

    fn report_status(&mut self, id: NodeId, status: NodeStatus, cx: &mut Ctx<'_>) {
        let tracked = self.nodes.entry(id).or_default();
        tracked.status = status;
        tracked.pinged = Vec::new();
        if core::mem::replace(&mut tracked.reported, status) != status {
            cx.out.notify(Notice::NodeStatus { id, status });
        }
    }

    /// Checks whether only the node `id` is down, or its whole domain is unreachable (rule E14).
    fn on_down(&mut self, id: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(roster) = &self.rosters.local.roster else { return };
        let domain = roster.domain(id).unwrap_or_default();
        let is_local_domain = roster.domain(self.rosters.local.me) == Some(domain);
        if roster.rule != Rule::ActiveDomains || !roster.is_active(domain) || is_local_domain {
            return self.report_status(id, NodeStatus::Down, cx);
        }

        let domain_peers = domain_peers(roster, id, peers);
        if domain_peers.is_empty() {
            return self.suspect(id, cx);
        }

        for (id, addr) in &domain_peers {
            cx.signals.push(Signal::CheckLiveness { id: *id, addr: *addr });
        }
        if let Some(tracked) = self.nodes.get_mut(&id) {
            tracked.status = NodeStatus::SuspectDown;
            tracked.pinged = domain_peers.into_iter().map(|(id, _)| id).collect();
        }
    }

    fn suspect(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        self.report_status(id, NodeStatus::SuspectDown, cx);
        self.deadlines.arm(Timer::DomainTimeout(id), cx.now + cx.config.quorum.probation, cx.now);
    }

    /// Handles the result of a ping that checks whether a domain is reachable.
    pub(crate) fn on_ping_result(&mut self, pinged: NodeId, answered: bool, cx: &mut Ctx<'_>) {
        if answered {
            self.rosters.on_present(pinged);
            self.rosters.on_probe_answered(pinged);
        }

        // Skip nodes that are no longer in the roster, which may have changed earlier in this event.
        let awaits_ping =
            |id: &NodeId| self.nodes[id].pinged.contains(&pinged) && self.rosters.local.contains(*id);
        for id in self.nodes.keys().copied().filter(awaits_ping).collect::<Vec<_>>() {
            let Some(tracked) = self.nodes.get_mut(&id) else { continue };
            tracked.pinged.retain(|other| *other != pinged);
            if answered {
                self.report_status(id, NodeStatus::Down, cx);
            } else if tracked.pinged.is_empty() {
                self.suspect(id, cx);
            }
        }
    }

    /// Handles the domain timeout of a node. Without a quorum this node may be the isolated one, so the
    /// timeout restarts (rule E14).
    pub(super) fn on_domain_timeout(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let is_up = self.state == Some(QuorumState::Up);
        if is_up { self.report_status(id, NodeStatus::Down, cx) } else { self.suspect(id, cx) }
    }

    /// Overrides the status of a node until the view changes for it.
    pub(crate) fn set_status(
        &mut self,
        id: NodeId,
        status: NodeStatus,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        if id == self.rosters.local.me {
            return Err(Rejected::Oneself);
        }
        if !self.rosters.local.contains(id) {
            return Err(Rejected::UnknownMember(id));
        }

        self.deadlines.cancel(Timer::DomainTimeout(id));
        self.report_status(id, status, cx);
        self.inputs = None;
        Ok(Answer::Done)
    }
}

/// Returns the ids and addresses of the other nodes in the domain of `failed`.
fn domain_peers(roster: &Roster, failed: NodeId, peers: Peers<'_>) -> Vec<(NodeId, SocketAddr)> {
    let domain = roster.domain(failed);
    let others =
        roster.nodes.iter().filter(|(id, seat)| **id != failed && Some(seat.domain.as_str()) == domain);
    let addrs = others.filter_map(|(id, seat)| Some((*id, peers.addr(*id).or(seat.addr)?)));

    // Members that are Alive in the view are the most likely to respond.
    let (mut domain_peers, rest): (Vec<_>, Vec<_>) = addrs.partition(|(id, _)| peers.is_alive(*id));
    domain_peers.extend(rest);
    domain_peers.truncate(DOMAIN_PINGS_MAX);
    domain_peers
}
