//! The context of a check: the ground truth about a run, and the state of the nodes.

use core::cell::Cell;
use core::time::Duration;

use bruit_core::{Config, Hearsay, Member, MemberChange, MemberState, Node, NodeId, Notice, Time};

use super::audit::Audit;
use super::bounds::Bounds;
use super::exemptions::Exemption;
use super::messages::Messages;
use super::nodes::Nodes;
use super::world::World;
use crate::base::Index;
use crate::kernel::{Happening, Violation};

/// A check's view of the run, borrowed for one trace event.
#[derive(Clone, Copy)]
pub(crate) struct CheckContext<'a> {
    /// The id of the current check.
    pub(super) check: &'static str,
    /// The evaluation count of the current check.
    pub(super) evaluations: &'a Cell<u64>,
    pub(super) audit: &'a Audit,
    /// The global simulation time.
    pub(crate) at: Time,
    /// The processes and their fault history.
    pub(crate) world: &'a World,
    /// The broadcasts and their deliveries.
    pub(crate) messages: &'a Messages,
    /// The current state of the nodes.
    pub(crate) nodes: &'a dyn Nodes,
    /// The configuration of the members.
    pub(crate) config: &'a Config,
    /// The time and traffic bounds for `config` at the current cluster size.
    pub(crate) bounds: &'a Bounds,
    /// Whether the liveness oracle requires the final conditions now, whatever their bounds.
    pub(super) must_agree: bool,
    /// Whether the audit records this call. It omits exempt cases, and the oracle's failed attempts.
    pub(super) is_counted: bool,
}

impl CheckContext<'_> {
    /// Counts one evaluation, which is a case in which the current check could have found a violation.
    pub(super) fn count_evaluation(&self) {
        self.evaluations.set(self.evaluations.get() + u64::from(self.is_counted));
    }

    /// Creates a violation of the current check at one process.
    pub(super) fn violation(&self, node: Index, text: impl Into<String>) -> Violation {
        self.cluster_violation(text).at_node(node)
    }

    /// Returns a violation of the current check at one process, as an error.
    pub(super) fn fail<T>(&self, node: Index, text: impl Into<String>) -> Result<T, Violation> {
        Err(self.violation(node, text))
    }

    /// Reports a violation of a timed clause, after which a graded run continues.
    pub(super) fn miss(&self, node: Index, text: impl Into<String>) -> Result<(), Violation> {
        let violation = self.violation(node, text);
        if self.is_counted { self.audit.miss(violation) } else { Err(violation) }
    }

    /// Creates a violation of the current check that concerns the whole cluster.
    pub(super) fn cluster_violation(&self, text: impl Into<String>) -> Violation {
        Violation::new(self.check, self.at, text)
    }

    /// Returns the time since which no fault has affected the two processes (see `World::in_reach`). With
    /// `Hearsay::Believe`, faults of other members count too, because one member's wrong Down verdict then
    /// removes a healthy member from every view.
    pub(super) fn in_reach(&self, observer: Index, subject: Index) -> Option<Time> {
        let reachable_since = self.world.in_reach(observer, subject)?;
        if self.config.membership.hearsay == Hearsay::Believe {
            if !self.world.is_fully_connected() {
                return None;
            }
            return self.world.stable_since().map(|stable_since| reachable_since.max(stable_since));
        }
        Some(reachable_since)
    }

    /// Returns the time since which two members have been in reach at known addresses. If each has moved
    /// without the other learning its address, they are in reach only through a third member (rule B18).
    pub(super) fn can_find(&self, observer: Index, subject: Index) -> Option<Time> {
        let world = &self.world;
        let direct = world.in_reach(observer, subject)?;
        if self.knows_address(observer, subject) || self.knows_address(subject, observer) {
            return Some(direct);
        }

        let is_third = |node: &Index| ![observer, subject].contains(node) && world.joined(*node).is_some();
        let through = |third| Some(world.in_reach(observer, third)?.max(world.in_reach(third, subject)?));
        Some(direct.max(world.indices().filter(is_third).filter_map(through).min()?))
    }

    /// Returns whether final conditions apply: the oracle requires them, or nothing has changed for `bound`.
    pub(super) fn is_settled(&self, bound: Duration) -> bool {
        self.must_agree || self.world.stable_since().is_some_and(|since| since + bound <= self.at)
    }

    /// Returns whether a link from or to `node` flaps. A flapping partition counts as one change, but the
    /// process loses and regains its peers for as long as it lasts.
    pub(super) fn has_flapping_link(&self, node: Index) -> bool {
        self.world.indices().any(|peer| self.nodes.flaps(node, peer) || self.nodes.flaps(peer, node))
    }

    /// Returns the sides of the current partitions, or `None` if they are not separate.
    pub(super) fn sides(&self) -> Option<Vec<Vec<Index>>> {
        let sides = self.world.sides();
        sides.filter(|sides| {
            !self.is_excused(Exemption::OneWayCycle.when(self.world.has_one_way_cycle(sides)))
        })
    }

    /// Returns the groups of members that must agree, or none unless the cluster [is
    /// settled](Self::is_settled).
    pub(super) fn settled_sides(&self, bound: Duration) -> Vec<Vec<Index>> {
        // A healed plan connects all members, at least through others.
        let mut sides = match self.must_agree {
            true => vec![self.world.indices().filter(|index| self.world.joined(*index).is_some()).collect()],
            false if self.is_settled(bound) => self.sides().unwrap_or_default(),
            false => Vec::new(),
        };
        for side in &mut sides {
            side.retain(|index| self.nodes.is_member(*index));
        }
        sides
    }

    /// Returns whether `from` knows the current address of `to`. It does if its record of `to` is up to date,
    /// or if it has reached `to` since the last address change. A working link is not enough, because an
    /// address can change unannounced.
    pub(super) fn knows_address(&self, from: Index, to: Index) -> bool {
        let recorded_addr = || self.nodes.member(from, self.world.id(to)).map(|member| member.addr);
        self.world.has_reached(from, to)
            || recorded_addr().is_some_and(|addr| self.nodes.owner(addr) == Some(to))
    }

    pub(super) fn node(&self, index: Index) -> Option<&Node> {
        self.nodes.node(index)
    }

    /// Returns the TTL on which the application of a process may rely. `requested` is `None` for its default.
    pub(crate) fn granted_ttl(&self, index: Index, requested: Option<Duration>) -> Duration {
        let node = self.node(index);
        let requested = requested.unwrap_or(node.map_or(self.config, Node::config).election.lock_ttl());
        node.map_or(requested, |node| node.locks().granted_ttl(requested))
    }

    /// Returns whether a process has joined and is up, and its node has not stopped. Only such a process
    /// updates its view.
    pub(super) fn runs(&self, index: Index) -> bool {
        self.world.joined(index).is_some() && self.nodes.is_member(index)
    }

    /// Returns whether `observer` considers this member alive or suspected.
    pub(super) fn considers_live(&self, observer: Index, id: NodeId) -> bool {
        self.nodes.view(observer, id).is_some_and(MemberState::is_live)
    }

    /// Returns the time by which broadcast traffic must stop, if nothing has happened since `stable_since`.
    pub(super) fn broadcast_idle_deadline(&self, stable_since: Time) -> Time {
        match self.messages.last_activity {
            Some(last) => last.max(stable_since) + self.bounds.broadcast.quiet + self.transfer(),
            None => Time::ZERO,
        }
    }

    /// Returns the time that all payloads of the run may take to reach all members.
    pub(super) fn transfer(&self) -> Duration {
        let members = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        self.bounds.broadcast.transfer(self.messages.bytes, members)
    }
}

/// Returns the observer, the change and the subject of a member notice, or `None` for other trace events.
pub(super) fn change<'a>(event: &Happening<'a>) -> Option<(Index, MemberChange, &'a Member<'a>)> {
    match *event {
        Happening::Notice { node, notice: Notice::Member { change, member } } => {
            Some((node, *change, member))
        }
        _ => None,
    }
}

/// Exemptions.
impl CheckContext<'_> {
    /// Returns whether there is an exemption for a violation, and counts the violation as suppressed if so.
    pub(super) fn is_excused(&self, exemption: Option<Exemption>) -> bool {
        if let Some(exemption) = exemption.filter(|_| self.is_counted) {
            self.audit.count_suppressed(self.check, exemption);
        }
        exemption.is_some()
    }

    /// Returns whether a case must be reported. An exempt case does not count as an evaluation.
    pub(super) fn finds(&self, is_violation: bool, exemption: Option<Exemption>) -> bool {
        if exemption.is_none() {
            self.count_evaluation();
        }
        is_violation && !self.is_excused(exemption)
    }

    /// Runs a part of a check. Under an exemption, the part counts nothing, and its violation is suppressed.
    pub(super) fn unless(
        &self,
        exemption: Option<Exemption>,
        part: impl FnOnce(&Self) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let result = part(&Self { is_counted: self.is_counted && exemption.is_none(), ..*self });
        result.or_else(|violation| if self.is_excused(exemption) { Ok(()) } else { Err(violation) })
    }

    pub(super) fn snapshot(&self, node: Index) -> Option<Exemption> {
        Exemption::ResumedSnapshot.when(self.world.has_resumed_snapshot(self.world.id(node)))
    }

    /// Returns the exemption for a process whose locks and shards the leader may not know as its own.
    pub(super) fn unknown_grants(&self, node: Index) -> Option<Exemption> {
        self.snapshot(node).or(Exemption::ForgedGrant.when(self.world.forgeries.has_grant))
    }

    pub(super) fn duplicate(&self, id: NodeId) -> Option<Exemption> {
        Exemption::DuplicateId.when(self.world.has_duplicate(id))
    }

    pub(super) fn duplicate_voter(&self) -> Option<Exemption> {
        Exemption::DuplicateVoter.when(self.world.has_duplicate_voter())
    }

    pub(super) fn veto(&self, observer: Index, id: NodeId) -> Option<Exemption> {
        Exemption::Veto.when(self.world.admissions.has_hidden(observer, id))
    }

    pub(super) fn tiny_limits(&self, node: Index) -> Option<Exemption> {
        Exemption::TinyLimits.when(self.node(node).is_some_and(|node| node.locks().has_tiny_limits()))
    }

    /// Returns the exemption for a verdict about a record that no longer describes `subject`.
    pub(super) fn outdated_record(&self, subject: Index, record: &Member<'_>) -> Option<Exemption> {
        let node = self.node(subject)?;
        let former_process = Exemption::FormerProcess.when(record.boot != 0 && node.boot() != record.boot);
        former_process.or(Exemption::FormerAddress.when(node.addr() != record.addr))
    }
}
