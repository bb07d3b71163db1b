//! The node's accessors for its view of the members.

use core::time::Duration;

use super::Node;
use crate::api::member::Member;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::FailureReport;

impl Node {
    /// Returns the members in the local view, ordered by id.
    ///
    /// This includes this node, and **Down and Left members until they are forgotten**. Filter by
    /// [`Member::state`] to find usable members. Members hidden by
    /// [admission control](crate::AdmissionPolicy) are omitted.
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        self.subsystems.membership.members.members()
    }

    /// Returns the usable members: those [`members`](Self::members) that are Alive or Suspect. Departed
    /// members add nothing to the cost.
    pub fn live_members(&self) -> impl Iterator<Item = Member<'_>> {
        self.subsystems.membership.members.undeparted_members().filter(|member| member.state.is_live())
    }

    /// Returns this node's member entry, or `None` until the node has claimed its id. A starting node claims
    /// its id after checking that no other process uses the id.
    #[must_use]
    pub fn me(&self) -> Option<Member<'_>> {
        self.member(self.id())
    }

    /// Returns the member with this name, in any state.
    ///
    /// If several ids have used the name, a live member takes precedence. The smallest id breaks ties.
    #[must_use]
    pub fn member_by_name(&self, name: &str) -> Option<Member<'_>> {
        let has_name = |member: &Member<'_>| member.name == name;
        self.live_members().find(has_name).or_else(|| self.members().find(has_name))
    }

    /// Returns the member with this id, in any state.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<Member<'_>> {
        self.subsystems.membership.members.member(id)
    }

    /// Returns the number of Alive and Suspect members, including this node once it has finished the start-up
    /// check that its id is unused.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.subsystems.membership.members.member_count()
    }

    /// Returns the number of members that count towards `membership.members_max`: this node and all live
    /// members, including those that the view hides.
    #[must_use]
    pub fn member_table_usage(&self) -> usize {
        self.subsystems.membership.members.table_usage()
    }

    /// Returns whether no member is suspected or flap-damped, so that a simulator can skip checking each
    /// member.
    #[doc(hidden)]
    #[must_use]
    pub fn doubts_nobody(&self) -> bool {
        self.subsystems.membership.members.has_no_suspects()
    }

    /// Returns when the last valid datagram from a member arrived, or `None` for an unknown member.
    #[must_use]
    pub fn last_heard(&self, id: NodeId) -> Option<Time> {
        self.subsystems.membership.members.last_heard(id)
    }

    /// Returns how long a member has been Down or Left, or `None` for a live or unknown member.
    ///
    /// Members gossip this duration, so it counts from when the member was first declared Down or Left, not
    /// from when this node learned of the change.
    #[must_use]
    pub fn gone_for(&self, id: NodeId) -> Option<Duration> {
        self.subsystems.membership.members.gone_for(id, self.now)
    }

    /// Returns the failure report of a Down member: which members suspected it and confirmed the suspicion,
    /// and when.
    ///
    /// Reports are kept for the last 64 failures.
    #[must_use]
    pub fn why_down(&self, id: NodeId) -> Option<&FailureReport> {
        self.subsystems.membership.members.why_down(id)
    }

    /// Returns whether a member is Alive or Suspect, even if flap damping shows it as Down. Shards and their
    /// requests follow this liveness.
    #[must_use]
    pub fn is_live(&self, id: NodeId) -> bool {
        self.subsystems.membership.members.live_boot(id).is_some()
    }

    /// Returns when flap damping ends for a member, or `None` if the member is not damped.
    ///
    /// A member that fails and recovers too often, or that [has a bad link](Self::has_bad_link), is shown as
    /// Down even though it is alive. It is shown as Up by about the returned time, unless it is suspected
    /// again first (rules B14 and B29).
    #[doc(alias = "flap damping")]
    #[must_use]
    pub fn probation(&self, id: NodeId) -> Option<Time> {
        self.subsystems.membership.members.probation(id, &self.config, self.now)
    }

    /// Returns the live members that [flap damping](Self::probation) shows as Down, ordered by id.
    pub fn damped_members(&self) -> impl Iterator<Item = Member<'_>> {
        self.subsystems.membership.members.undeparted_members().filter(|member| !member.state.is_live())
    }
}
