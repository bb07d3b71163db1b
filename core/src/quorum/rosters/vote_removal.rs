//! Vote removal: a member that leaves permanently requests it, and the leader changes the roster (rule E18).
//!
//! ```text
//! GiveUpVote ─► flag in the local record ─► roster without the vote ─► a majority has it ─► flag cleared
//! ```
//!
//! The flag survives a leave for as long as the record is gossiped. Each vote is removed in a separate roster
//! change (rule E2).

use super::{Rosters, Timer};
use crate::api::command::Answer;
use crate::api::roster::{Roster, RosterChange};
use crate::base::id::NodeId;
use crate::config::ElectionMode;
use crate::context::{Ctx, Signal};
use crate::error::Rejected;
use crate::membership::Peers;

impl Rosters {
    /// Begins to give up the vote of this node.
    pub(crate) fn give_up_vote(&self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if !self.own.votes() {
            return if self.fetch.is_some() { Err(Rejected::RosterOutdated) } else { Ok(Answer::Done) };
        }
        peers.may_publish()?;
        if self.own.is_last_voter() {
            return Err(Rejected::LastVoter);
        }
        if self.own.held.is_unverified() {
            return Err(Rejected::RosterSleeps(self.own.together(peers)));
        }
        if let Some(roster) = self.own.roster.as_ref().filter(|_| self.is_leased(cx)) {
            // No leader would do it.
            self.own.must_have_majority(&roster.without_vote(self.own.me), peers)?;
        } else if !self.own.voters().any(|(id, _)| id != self.own.me && peers.live_addr(id).is_some()) {
            // Nobody would know of it.
            return Err(Rejected::TooFewVoters);
        }
        cx.signals.push(Signal::GivesUpVote(true));
        Ok(Answer::Done)
    }

    /// Whether only the leader changes the roster.
    fn is_leased(&self, cx: &Ctx<'_>) -> bool {
        let is_leased = |roster: &Roster| roster.leased;
        cx.config.election.mode == ElectionMode::Lease || self.own.roster.as_ref().is_some_and(is_leased)
    }

    /// Finds out whether a vote is given up. The next tick handles it: it knows who leads after this event.
    pub(super) fn note_given_up(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        if peers.gives_up_vote(self.own.me) || self.own.voters().any(|(id, _)| peers.gives_up_vote(id)) {
            let soon = cx.now + cx.config.membership.gossip_interval;
            self.deadlines.arm_by(Timer::GivenUp, soon, cx.now);
        }
    }

    /// Removes the next flagged vote if this node may do so, and clears the local flag once this node's vote
    /// is gone.
    pub(super) fn on_given_up(&mut self, token: Option<u64>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if peers.gives_up_vote(self.own.me) && self.has_given_up(peers) {
            cx.signals.push(Signal::GivesUpVote(false));
        }
        let Some(roster) = self.own.followed().filter(|_| self.fetch.is_none()) else { return };
        let Some(next) = self.next_given_up(token, peers, cx) else { return };
        let change = RosterChange::Replace(roster.without_vote(next));
        // If it is refused for another reason, the view must change first.
        if let (Err(Rejected::RosterUnsettled), Some(since)) =
            (self.change(change, token, peers, cx), self.settled)
        {
            self.deadlines.arm(Timer::GivenUp, since + cx.config.election.grant(), cx.now);
        }
    }

    /// Returns whether the removal of this node's vote would survive the failure of this node and the leader.
    /// The last voter keeps its vote.
    fn has_given_up(&self, peers: Peers<'_>) -> bool {
        if self.own.votes() {
            return self.own.is_last_voter();
        }
        self.own.voters().next().is_none() || self.is_held_by_majority(peers)
    }

    /// The voter whose vote this node takes away next. Those that do not run come first, as a majority needs
    /// the others. The leader comes last: without a vote it leads no more.
    fn next_given_up(&self, token: Option<u64>, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        let is_leased = self.is_leased(cx);
        if self.own.is_last_voter() || is_leased && token.is_none() {
            return None;
        }
        // Without leases each member changes the roster by itself.
        let is_own_task = |id: &NodeId| is_leased || *id == self.own.me;
        let given_up = self.own.voters().map(|(id, _)| id).filter(|id| peers.gives_up_vote(*id));
        given_up.filter(is_own_task).min_by_key(|id| (*id == self.own.me, peers.live_addr(*id).is_some()))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::vec::Vec;

    use super::*;
    use crate::api::command::Command;
    use crate::api::roster::Rule;
    use crate::config::Config;
    use crate::lan::{Lan, boot};
    use crate::quorum::tests::voters;
    use crate::wire::Kind;

    const LEAVE: Command = Command::Leave { within: Duration::from_secs(1) };
    /// Enough for a change that waits for the one before, and for the vote of a leader that must be replaced.
    const SETTLED: u64 = 20_000;

    fn config(mode: ElectionMode) -> Config {
        let mut config = Config::lan("test");
        config.election.mode = mode;
        config
    }

    /// Voters among whom the first one leads, if there are leases.
    fn group(n: u64, mode: ElectionMode) -> Lan {
        let mut config = config(mode);
        config.election.priority = 1;
        let mut lan = Lan::with(1, &config);
        config.election.priority = 0;
        (2..=n).for_each(|id| lan.start(boot(id, 1), &config));
        lan.run(4_000);
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters(1..=n))));
        lan.run(12_000);
        assert_eq!(lan.leading(), (mode == ElectionMode::Lease).then_some(1));
        lan
    }

    impl Lan {
        fn leading(&self) -> Option<u64> {
            self.nodes.iter().find(|(_, node)| node.election().token(self.now).is_some()).map(|(id, _)| *id)
        }

        /// The voters, on which all members that run agree.
        #[track_caller]
        fn voters(&self) -> Vec<u64> {
            let roster = |node: &crate::Node| node.quorum().roster().cloned().expect("there is one");
            let mut rosters =
                self.nodes.values().filter(|node| node.phase() == crate::Phase::Running).map(roster);
            let roster = rosters.next().expect("a member runs");
            assert!(rosters.all(|other| other == roster));
            roster.voters().map(|(id, _)| id.0).collect()
        }

        fn gives_up(&self, id: u64) -> bool {
            self.nodes[&id].quorum().gives_up_vote()
        }
    }

    // Rule E18.
    #[test]
    fn the_leader_takes_votes_that_are_given_up_one_after_the_other() {
        let mut lan = group(5, ElectionMode::Lease);
        [2, 4].into_iter().for_each(|id| lan.command(id, Command::GiveUpVote));
        assert!(lan.gives_up(2) && lan.gives_up(4));
        let mut seen = Vec::new();
        for _ in 0..SETTLED / 100 {
            lan.run(100);
            let count = lan.nodes[&1].quorum().roster().expect("there is one").voters().count();
            if seen.last() != Some(&count) {
                seen.push(count);
            }
        }
        assert_eq!((seen, lan.voters()), (std::vec![5, 4, 3], std::vec![1, 3, 5]));
        assert!(!lan.gives_up(2) && !lan.gives_up(4), "they may get a vote again");
        assert_eq!(lan.leading(), Some(1));
    }

    // Rule E18.
    #[test]
    fn a_vote_is_taken_also_after_its_member_has_left() {
        let mut lan = group(3, ElectionMode::Lease);
        lan.command(3, Command::GiveUpVote);
        lan.run(1_000);
        lan.command(3, LEAVE);
        lan.run(1_000);
        assert_eq!(lan.voters(), [1, 2, 3]);
        lan.run(SETTLED);
        assert_eq!(lan.voters(), [1, 2]);
        let named = Command::ChangeRoster(RosterChange::Replace(voters(1..=3)));
        assert_eq!(lan.refused(1, named.clone()), Rejected::GaveUpVote(NodeId(3)));
        lan.start(boot(3, 2), &config(ElectionMode::Lease));
        lan.run(8_000);
        lan.command(1, named);
        lan.run(SETTLED);
        assert_eq!(lan.voters(), [1, 2, 3]);
    }

    // Rule E18.
    #[test]
    fn a_leave_tells_of_the_vote_if_nobody_has_heard_of_it() {
        for deaf in [Vec::new(), std::vec![1]] {
            let mut lan = group(6, ElectionMode::Lease);
            lan.lost = std::vec![Kind::Alive];
            lan.command(5, Command::GiveUpVote);
            lan.run(400);
            lan.lost.clear();
            // The leader may hear of the leave only from others.
            lan.deaf = deaf;
            lan.command(5, LEAVE);
            lan.run(200);
            assert_eq!(lan.nodes[&5].phase(), crate::Phase::Left);
            lan.deaf.clear();
            lan.run(SETTLED);
            assert_eq!(lan.voters(), [1, 2, 3, 4, 6]);
        }
    }

    #[test]
    fn a_vote_without_which_nobody_could_lead_is_kept() {
        let mut lan = group(3, ElectionMode::Lease);
        lan.command(3, LEAVE);
        lan.run(1_000);
        assert_eq!(lan.refused(2, Command::GiveUpVote), Rejected::TooFewVoters, "one of two would run");
        lan.start(boot(3, 2), &config(ElectionMode::Lease));
        lan.run(3_000);
        lan.command(2, Command::GiveUpVote);
    }

    #[test]
    fn a_vote_is_kept_if_no_other_voter_would_know_that_it_is_given_up() {
        let mut lan = group(3, ElectionMode::Off);
        lan.command(3, LEAVE);
        lan.command(2, LEAVE);
        lan.run(1_000);
        assert_eq!(lan.refused(1, Command::GiveUpVote), Rejected::TooFewVoters);
    }

    #[test]
    fn a_plain_leave_keeps_the_vote() {
        let mut lan = group(3, ElectionMode::Lease);
        lan.command(3, LEAVE);
        lan.run(SETTLED);
        assert_eq!(lan.voters(), [1, 2, 3]);
    }

    // Rule E18.
    #[test]
    fn a_leader_gives_up_its_own_vote_last() {
        let mut lan = group(4, ElectionMode::Lease);
        [1, 3].into_iter().for_each(|id| lan.command(id, Command::GiveUpVote));
        while lan.nodes[&2].quorum().votes(NodeId(3)) {
            lan.run(100);
            assert!(lan.nodes[&2].quorum().votes(NodeId(1)));
        }
        lan.run(SETTLED);
        assert_eq!(lan.voters(), [2, 4]);
        assert!(!lan.gives_up(1) && matches!(lan.leading(), Some(2 | 4)));
    }

    // Rule E18.
    #[test]
    fn the_last_voter_keeps_its_vote() {
        let mut lan = group(3, ElectionMode::Lease);
        (1..=3).for_each(|id| lan.command(id, Command::GiveUpVote));
        lan.run(SETTLED);
        assert_eq!(lan.voters(), [1]);
        assert!(!lan.gives_up(1), "it need not wait");
        assert_eq!(lan.refused(1, Command::GiveUpVote), Rejected::LastVoter);
    }

    // Rule E18.
    #[test]
    fn who_comes_back_keeps_the_vote_that_it_still_has() {
        for restarts in [false, true] {
            let mut lan = group(3, ElectionMode::Lease);
            lan.command(3, Command::GiveUpVote);
            lan.run(500);
            lan.command(3, LEAVE);
            lan.run(500);
            if restarts {
                lan.start(boot(3, 2), &config(ElectionMode::Lease));
            } else {
                lan.command(3, Command::Join { seeds: std::vec![crate::lan::addr(1)] });
            }
            lan.run(SETTLED);
            assert_eq!(lan.voters(), [1, 2, 3]);
        }
    }

    #[test]
    fn without_leases_each_member_takes_its_own_vote() {
        let mut lan = group(4, ElectionMode::Off);
        (1..=4).for_each(|id| lan.command(id, Command::GiveUpVote));
        lan.run(5_000);
        assert_eq!(lan.voters().len(), 1);
        assert!((1..=4).all(|id| !lan.gives_up(id)));
    }

    #[test]
    fn who_does_not_vote_has_nothing_to_give_up() {
        let mut lan = group(3, ElectionMode::Lease);
        lan.start(boot(4, 1), &config(ElectionMode::Lease));
        lan.run(3_000);
        lan.command(4, Command::GiveUpVote);
        assert!(!lan.gives_up(4));
    }

    #[test]
    fn an_entry_that_still_has_a_meaning_stays_without_its_vote() {
        let open = voters(1..=2);
        let closed = Roster { closed: true, ..open.clone() };
        let domains = Roster { rule: Rule::ActiveDomains, ..open.clone() };
        let left = [open, closed, domains].map(|roster| {
            let roster = roster.without_vote(NodeId(2));
            (roster.nodes.len(), roster.voters().count())
        });
        assert_eq!(left, [(1, 1), (2, 1), (2, 1)]);
    }
}
