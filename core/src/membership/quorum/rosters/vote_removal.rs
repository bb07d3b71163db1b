//! Vote removal: a member that leaves permanently requests it, and the leader changes the roster (rule E18).
//!
//! ```text
//! GiveUpVote ─► flag in the local record ─► roster without the vote ─► a majority has it ─► flag cleared
//! ```
//!
//! The flag survives a leave for as long as the record is gossiped. Each vote is removed in a separate roster
//! change (rule E2).

use super::{Evidence, Rosters, Timer};
use crate::api::command::Answer;
use crate::api::config::ElectionMode;
use crate::api::error::Rejected;
use crate::api::roster::{Roster, RosterChange};
use crate::base::id::NodeId;
use crate::membership::swim::Peers;
use crate::transport::context::{Ctx, Signal};

impl Rosters {
    /// Requests the removal of this node's vote.
    pub(crate) fn give_up_vote(&self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if !self.local.is_voter() {
            return if self.fetch.is_some() { Err(Rejected::RosterOutdated) } else { Ok(Answer::Done) };
        }

        peers.may_publish()?;
        if self.local.is_last_voter() {
            return Err(Rejected::LastVoter);
        }
        if self.local.roster_ref.is_unverified() {
            return Err(Rejected::RosterUnverified(self.local.count_reconnected(peers)));
        }

        if self.only_leader_changes_roster(cx)
            && let Some(roster) = &self.local.roster
        {
            // The leader would reject a removal that leaves no working majority.
            self.local.require_majority(&roster.without_vote(self.local.me), peers)?;
        } else if !self.local.voters().any(|(id, _)| id != self.local.me && peers.voter_addr(id).is_some()) {
            // No other voter is live, so none would learn that this node has removed its vote.
            return Err(Rejected::TooFewVoters);
        }

        cx.signals.push(Signal::GivesUpVote(true));
        Ok(Answer::Done)
    }

    /// Whether only the leader changes the roster.
    fn only_leader_changes_roster(&self, cx: &Ctx<'_>) -> bool {
        let only_leader_changes_roster = |roster: &Roster| roster.leased;
        cx.config.election.mode == ElectionMode::Lease
            || self.local.roster.as_ref().is_some_and(only_leader_changes_roster)
    }

    /// Schedules the requested vote removals for a later tick, because the current event may still change the
    /// leader.
    pub(super) fn schedule_vote_removal(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        if peers.gives_up_vote(self.local.me) || self.local.voters().any(|(id, _)| peers.gives_up_vote(id)) {
            let soon = cx.now + cx.config.membership.gossip_interval;
            self.deadlines.arm_by(Timer::VoteRemoval, soon, cx.now);
        }
    }

    /// Removes the next vote that a member has asked to give up, if this node may do so. Clears this node's
    /// own request once its vote is gone.
    pub(super) fn remove_next_vote(&mut self, token: Option<u64>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if peers.gives_up_vote(self.local.me) && self.is_removal_complete(peers) {
            // The application may leave once the flag is clear, so the registers must not need its copy.
            if self.is_register_replica && !self.local.is_voter() {
                self.schedule_vote_removal(peers, cx);
            } else {
                cx.signals.push(Signal::GivesUpVote(false));
            }
        }

        let Some(roster) = self.local.followed() else { return };
        if self.fetch.is_some() {
            return;
        }
        let Some(next) = self.next_vote_to_remove(token, peers, cx) else { return };
        let change = RosterChange::Replace(roster.without_vote(next));

        // Retry on a timer only if the previous roster change is not committed yet, or the voters have not
        // responded. Any other rejection persists until the view changes.
        if let (Err(Rejected::RosterUncommitted | Rejected::AwaitingVoters), Some(since)) =
            (self.change(change, Evidence::RollCall, token, peers, cx), self.committed_at)
        {
            // If the previous change has settled, the removal waits for the registers or the roll call.
            let settled_at = since + cx.config.election.grant();
            let retry_at =
                if cx.now < settled_at { settled_at } else { cx.now + cx.config.membership.gossip_interval };
            self.deadlines.arm(Timer::VoteRemoval, retry_at, cx.now);
        }
    }

    /// Returns whether the removal of this node's vote would survive the failure of this node and the leader.
    /// The last voter keeps its vote.
    fn is_removal_complete(&self, peers: Peers<'_>) -> bool {
        if self.local.is_voter() {
            return self.local.is_last_voter();
        }
        self.local.voters().next().is_none() || self.is_held_by_majority(peers)
    }

    /// Returns the voter whose vote this node removes next. Stopped voters come first, because the majority
    /// needs the running voters. A leader that has found no successor comes last, because it cannot lead
    /// without a vote.
    fn next_vote_to_remove(&self, token: Option<u64>, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        let only_leader_changes_roster = self.only_leader_changes_roster(cx);
        if self.local.is_last_voter() || only_leader_changes_roster && token.is_none() {
            return None;
        }

        // Without leases, each member removes its own vote.
        let may_remove = |id: &NodeId| only_leader_changes_roster || *id == self.local.me;
        let flagged = self.local.voters().map(|(id, _)| id).filter(|id| peers.gives_up_vote(*id));
        flagged.filter(may_remove).min_by_key(|id| (*id == self.local.me, peers.voter_addr(*id).is_some()))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::vec::Vec;

    use super::*;
    use crate::api::command::Command;
    use crate::api::config::Config;
    use crate::api::roster::Rule;
    use crate::membership::quorum::tests::voters;
    use crate::tests::lan::{Lan, boot};
    use crate::wire::Kind;

    const LEAVE: Command = Command::Leave { within: Duration::from_secs(1) };
    /// Enough milliseconds for two consecutive roster changes and a leader failover.
    const CONVERGENCE_MS: u64 = 20_000;

    fn config(mode: ElectionMode) -> Config {
        let mut config = Config::lan("test");
        config.election.mode = mode;
        config
    }

    /// Returns a cluster of `n` voters. In lease mode, node 1 leads.
    fn cluster(n: u64, mode: ElectionMode) -> Lan {
        let mut config = config(mode);
        config.election.priority = 1;
        let mut lan = Lan::with(1, &config);
        config.election.priority = 0;
        for id in 2..=n {
            lan.start(boot(id, 1), &config);
        }
        lan.run(4_000);

        lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters(1..=n))));
        lan.run(12_000);
        assert_eq!(lan.leader_id(), (mode == ElectionMode::Lease).then_some(1));
        lan
    }

    impl Lan {
        fn leader_id(&self) -> Option<u64> {
            self.nodes.iter().find(|(_, node)| node.election().token(self.now).is_some()).map(|(id, _)| *id)
        }

        /// Asserts that all running members have the same roster, and returns its voters.
        #[track_caller]
        fn voters(&self) -> Vec<u64> {
            let roster = |node: &crate::node::Node| node.quorum().roster().cloned().expect("a roster exists");
            let mut rosters = self
                .nodes
                .values()
                .filter(|node| node.phase() == crate::api::boot::Phase::Running)
                .map(roster);
            let roster = rosters.next().expect("a member runs");
            assert!(rosters.all(|other| other == roster));
            roster.voters().map(|(id, _)| id.0).collect()
        }

        fn is_removing_vote(&self, id: u64) -> bool {
            self.nodes[&id].quorum().gives_up_vote()
        }
    }

    // Rule E18.
    #[test]
    fn leader_removes_votes_one_at_a_time() {
        let mut lan = cluster(5, ElectionMode::Lease);
        for id in [2, 4] {
            lan.command(id, Command::GiveUpVote);
        }
        assert!(lan.is_removing_vote(2) && lan.is_removing_vote(4));

        let mut voter_counts = Vec::new();
        for _ in 0..CONVERGENCE_MS / 100 {
            lan.run(100);
            let count = lan.nodes[&1].quorum().roster().expect("a roster exists").voters().count();
            if voter_counts.last() != Some(&count) {
                voter_counts.push(count);
            }
        }

        assert_eq!((voter_counts, lan.voters()), (std::vec![5, 4, 3], std::vec![1, 3, 5]));
        assert!(!lan.is_removing_vote(2) && !lan.is_removing_vote(4), "the flags are cleared");
        assert_eq!(lan.leader_id(), Some(1));
    }

    // Rule E18.
    #[test]
    fn vote_is_removed_after_member_has_left() {
        let mut lan = cluster(3, ElectionMode::Lease);
        lan.command(3, Command::GiveUpVote);
        lan.run(1_000);
        lan.command(3, LEAVE);
        lan.run(1_000);
        assert_eq!(lan.voters(), [1, 2, 3]);

        lan.run(CONVERGENCE_MS);
        assert_eq!(lan.voters(), [1, 2]);

        let restore_vote = Command::ChangeRoster(RosterChange::Replace(voters(1..=3)));
        assert_eq!(lan.refused(1, restore_vote.clone()), Rejected::GaveUpVote(NodeId(3)));

        lan.start(boot(3, 2), &config(ElectionMode::Lease));
        lan.run(8_000);
        lan.command(1, restore_vote);
        lan.run(CONVERGENCE_MS);
        assert_eq!(lan.voters(), [1, 2, 3]);
    }

    // Rule E18.
    #[test]
    fn leave_message_carries_vote_removal_flag() {
        for inbound_blocked in [Vec::new(), std::vec![1]] {
            let mut lan = cluster(6, ElectionMode::Lease);
            lan.dropped_kinds = std::vec![Kind::Alive];
            lan.command(5, Command::GiveUpVote);
            lan.run(400);
            lan.dropped_kinds.clear();

            // In the second case, the leader learns of the leave only from other members.
            lan.inbound_blocked = inbound_blocked;
            lan.command(5, LEAVE);
            lan.run(200);
            assert_eq!(lan.nodes[&5].phase(), crate::api::boot::Phase::Left);

            lan.inbound_blocked.clear();
            lan.run(CONVERGENCE_MS);
            assert_eq!(lan.voters(), [1, 2, 3, 4, 6]);
        }
    }

    #[test]
    fn vote_removal_is_rejected_without_remaining_majority() {
        let mut lan = cluster(3, ElectionMode::Lease);
        lan.command(3, LEAVE);
        lan.run(1_000);
        assert_eq!(
            lan.refused(2, Command::GiveUpVote),
            Rejected::TooFewVoters,
            "only 1 of 2 voters would run"
        );

        lan.start(boot(3, 2), &config(ElectionMode::Lease));
        lan.run(3_000);
        lan.command(2, Command::GiveUpVote);
    }

    #[test]
    fn vote_removal_is_rejected_without_another_live_voter() {
        let mut lan = cluster(3, ElectionMode::Off);
        lan.command(3, LEAVE);
        lan.command(2, LEAVE);
        lan.run(1_000);
        assert_eq!(lan.refused(1, Command::GiveUpVote), Rejected::TooFewVoters);
    }

    #[test]
    fn voter_keeps_its_vote_after_an_ordinary_leave() {
        let mut lan = cluster(3, ElectionMode::Lease);
        lan.command(3, LEAVE);
        lan.run(CONVERGENCE_MS);
        assert_eq!(lan.voters(), [1, 2, 3]);
    }

    // Rule E18.
    #[test]
    fn leader_without_a_successor_removes_own_vote_last() {
        let mut lan = cluster(4, ElectionMode::Lease);
        for id in [2, 3, 4] {
            lan.command(id, Command::Resign);
        }
        lan.run(1_000);
        for id in [1, 3] {
            lan.command(id, Command::GiveUpVote);
        }
        while lan.nodes[&2].quorum().votes(NodeId(3)) {
            lan.run(100);
            assert!(lan.nodes[&2].quorum().votes(NodeId(1)));
        }

        lan.run(CONVERGENCE_MS);
        assert_eq!(lan.voters(), [2, 4]);
        assert!(!lan.is_removing_vote(1));
    }

    // Rule E18.
    #[test]
    fn last_voter_keeps_its_vote() {
        let mut lan = cluster(3, ElectionMode::Lease);
        for id in 1..=3 {
            lan.command(id, Command::GiveUpVote);
        }
        lan.run(CONVERGENCE_MS);
        let [last] = lan.voters()[..] else { panic!("{:?}", lan.voters()) };
        assert!(!lan.is_removing_vote(last), "the last voter clears its flag");
        assert_eq!(lan.refused(last, Command::GiveUpVote), Rejected::LastVoter);
    }

    // Rule E18.
    #[test]
    fn restart_or_rejoin_cancels_pending_vote_removal() {
        for restarts in [false, true] {
            let mut lan = cluster(3, ElectionMode::Lease);
            lan.command(3, Command::GiveUpVote);
            lan.run(500);
            lan.command(3, LEAVE);
            lan.run(500);

            if restarts {
                lan.start(boot(3, 2), &config(ElectionMode::Lease));
            } else {
                lan.command(3, Command::Join { seeds: std::vec![crate::tests::lan::addr(1)] });
            }

            lan.run(CONVERGENCE_MS);
            assert_eq!(lan.voters(), [1, 2, 3]);
        }
    }

    #[test]
    fn without_leases_each_member_removes_own_vote() {
        let mut lan = cluster(4, ElectionMode::Off);
        for id in 1..=4 {
            lan.command(id, Command::GiveUpVote);
        }
        lan.run(5_000);
        assert_eq!(lan.voters().len(), 1);
        assert!((1..=4).all(|id| !lan.is_removing_vote(id)));
    }

    #[test]
    fn vote_removal_is_no_op_for_non_voter() {
        let mut lan = cluster(3, ElectionMode::Lease);
        lan.start(boot(4, 1), &config(ElectionMode::Lease));
        lan.run(3_000);
        lan.command(4, Command::GiveUpVote);
        assert!(!lan.is_removing_vote(4));
    }

    #[test]
    fn roster_keeps_a_former_voter_when_needed_for_admission_or_domains() {
        let open = voters(1..=2);
        let closed = Roster { closed: true, ..open.clone() };
        let domains = Roster { rule: Rule::ActiveDomains, ..open.clone() };
        let remaining = [open, closed, domains].map(|roster| {
            let roster = roster.without_vote(NodeId(2));
            (roster.nodes.len(), roster.voters().count())
        });
        assert_eq!(remaining, [(1, 1), (2, 1), (2, 1)]);
    }
}
