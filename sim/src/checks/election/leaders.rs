//! CE3: members that can reach each other eventually follow one stable leader (rules E6, E7 and E10).

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::limits::LOCK_TOKENS;
use bruit_core::locks::LockState;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::{self, LockOp, Locks, Message};
use bruit_core::{ElectionMode, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::exemptions::Exemption;
use crate::checks::world::voters_of;
use crate::kernel::{Check, Happening, Violation};

/// Checks that a leader is eventually elected (CE3). The check runs at each leadership notice, whenever a
/// process starts or stops leading, and at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leaders {
    /// The latest leadership notice of each process.
    notified: SortedMap<Index, Leadership>,
    /// The processes that have joined another one since their start.
    in_contact: SortedSet<Index>,
    /// When a candidacy or the roster last changed, or a lease ran out of tokens.
    changed_at: Time,
}

/// Returns whether a process may remove relinquished votes from the roster. The leader may do so, and so may
/// a voter that gives up its own vote (rule E18).
fn may_remove_votes(index: Index, cx: &CheckContext<'_>) -> bool {
    super::token(index, cx).is_some() || cx.node(index).is_some_and(|node| node.quorum().gives_up_vote())
}

/// Returns whether a lock's token is the last of its lease with [`Op::TinyLimits`](crate::Op::TinyLimits).
pub const fn is_last_tiny_token(token: u64) -> bool {
    const TINY_TOKENS: u64 = 100;
    token % LOCK_TOKENS + 1 >= TINY_TOKENS
}

/// Returns whether a leader's datagram grants the last such token of its lease.
fn grants_last_tiny_token(bytes: &[u8], lease: u64) -> bool {
    let is_last = |token| token / LOCK_TOKENS == lease / LOCK_TOKENS && is_last_tiny_token(token);
    let Ok(datagram) = wire::describe(bytes).and_then(|found| wire::open(bytes, found.header.cluster)) else {
        return false;
    };
    datagram.messages.map_while(Result::ok).any(|message| {
        let Message::Locks(Locks::Lock(lock)) = message else { return false };
        lock.words.iter().any(|entry| entry.says == LockOp::Holds && is_last(entry.number))
    })
}

/// A member that may lead.
struct Candidate {
    rank: (u32, NodeId),
    index: Index,
}

impl Leaders {
    /// Returns whether enough time has passed since the last cluster change to require a stable leader.
    fn is_stable(&self, bound: Duration, cx: &CheckContext<'_>) -> bool {
        let bound = bound + cx.config.election.grant() * 3;
        cx.is_settled(bound) && (cx.must_agree || self.changed_at + bound <= cx.at)
    }

    /// Returns the leader candidates on one side of a partition, highest rank first. In lease mode, a side
    /// without a majority of the voters has no candidates.
    fn candidates(side: &[Index], cx: &CheckContext<'_>) -> Vec<Candidate> {
        let nodes = || side.iter().filter_map(|index| Some((*index, cx.node(*index)?)));
        let is_leased = cx.config.election.mode == ElectionMode::Lease;
        let can_win = |node: &Node| {
            let voters = voters_of(node);
            let may_vote = |voter: &Node| voters.contains(&voter.id()) && cx.world.voters.is_confirmed(voter);
            may_vote(node) && nodes().filter(|(_, voter)| may_vote(voter)).count() > voters.len() / 2
        };
        let is_hidden = |node: &Node| {
            let roster = node.quorum().roster();
            roster.is_some_and(|roster| roster.closed && !roster.nodes.contains_key(&node.id()))
        };

        let needs_quorum = is_leased || cx.config.election.needs_quorum;
        let may_lead = |(index, node): (Index, &Node)| {
            let stands = node.election().is_candidate()
                && !is_hidden(node)
                && (!is_leased || can_win(node))
                && (!needs_quorum || node.quorum().quorum_state() == bruit_core::quorum::QuorumState::Up);
            stands.then(|| Candidate { rank: (node.election().priority(), node.id()), index })
        };

        let mut candidates: Vec<Candidate> = nodes().filter_map(may_lead).collect();
        candidates.sort_unstable_by_key(|candidate| core::cmp::Reverse(candidate.rank));
        candidates
    }

    /// Returns a member of `side` that could lead.
    pub(super) fn any_candidate(side: &[Index], cx: &CheckContext<'_>) -> Option<Index> {
        Self::candidates(side, cx).first().map(|candidate| candidate.index)
    }

    /// Checks that the latest leadership notice of a process matches whether it holds the lease.
    fn check_notice(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let (Some(notified), Some(state)) = (self.notified.get(&node), cx.node(node)) else { return Ok(()) };
        if state.next_wake().is_some_and(|wake| wake <= cx.nodes.local_now(node)) {
            // The lease may have just expired, in which case the next tick emits the notice.
            return Ok(());
        }

        let token = state.election().token(cx.nodes.local_now(node));
        let notified_token = if let Leadership::Leading { token } = notified { Some(*token) } else { None };
        if notified_token == token {
            return Ok(());
        }
        cx.fail(node, format!("the last notice was \"{notified}\", but its token is {token:?}"))
    }

    /// Returns whether `side` is a process that started after all others had stopped, and so waits for its seeds.
    fn is_stranded(&self, side: &[Index], cx: &CheckContext<'_>) -> bool {
        let [only] = side else { return false };
        let mut others = cx.world.indices().filter(|index| index != only).peekable();

        cx.config.election.mode == ElectionMode::Bully
            && !self.in_contact.contains(only)
            && others.peek().is_some()
            && others.all(|index| cx.node(index).is_none())
    }

    fn check_side(side: &[Index], cx: &CheckContext<'_>) -> Result<(), Violation> {
        let candidates = Self::candidates(side, cx);
        let leads = |index: Index| super::token(index, cx);
        let leader = side.iter().find_map(|index| Some((*index, leads(*index)?)));

        cx.count_evaluation();
        let Some((leader, token)) = leader else {
            return match candidates.first() {
                Some(Candidate { index, .. }) => {
                    cx.fail(*index, "no leader long after the last change, although this member could lead")
                }
                None => Ok(()),
            };
        };

        let highest = candidates.first().map(|candidate| candidate.index);
        if cx.config.election.mode == ElectionMode::Bully && highest != Some(leader) {
            return cx.fail(leader, "this member leads, but is not the highest candidate");
        }

        let id = cx.world.id(leader);
        for index in side.iter().filter(|index| **index != leader) {
            let Some(node) = cx.node(*index) else { continue };
            let leadership = node.election().leadership();
            let follows = matches!(leadership, Leadership::Following { leader, token: followed_token, .. }
                if (leader, followed_token) == (id, token));
            if !follows {
                let text =
                    format!("this member reports \"{leadership}\", but {leader} leads with token {token}");
                return cx.fail(*index, text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Leaders {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if cx.config.election.mode == ElectionMode::Off {
            return Ok(());
        }

        match *event {
            Happening::Notice { node, notice: Notice::Leadership(leadership) } => {
                let previous = self.notified.insert(node, *leadership);
                if previous == Some(*leadership) {
                    return cx.fail(node, format!("duplicate notice \"{leadership}\""));
                }

                if self.is_stable(cx.bounds.agreement, cx) && !cx.has_flapping_link(node) {
                    let text = format!("notice \"{leadership}\", long after the last change");
                    return cx.fail(node, text);
                }
            }
            Happening::Command { command, .. } if super::changes_candidates(command) => {
                self.changed_at = cx.at
            }
            Happening::Notice { node, notice: Notice::Roster { .. } } if may_remove_votes(node, cx) => {
                self.changed_at = cx.at;
            }
            Happening::Notice { node, notice: &Notice::Lock { state: LockState::Held { token }, .. } }
                if is_last_tiny_token(token) && cx.tiny_limits(node).is_some() =>
            {
                self.changed_at = cx.at;
            }
            // The leader steps down before another member learns of its last grant.
            Happening::Sent { from, bytes, .. } => {
                if let Some(&Leadership::Leading { token }) = self.notified.get(&from)
                    && cx.tiny_limits(from).is_some()
                    && grants_last_tiny_token(bytes, token)
                {
                    self.changed_at = cx.at;
                }
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.notified.remove(&node);
                self.in_contact.remove(&node);
            }
            Happening::Notice { node, notice: Notice::Joined { .. } } => _ = self.in_contact.insert(node),
            Happening::Handled { node } => self.check_notice(node, cx)?,
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if cx.config.election.mode == ElectionMode::Off || !self.is_stable(Duration::ZERO, cx) {
            return Ok(());
        }

        cx.settled_sides(Duration::ZERO).iter().try_for_each(|members| {
            let exemption = Exemption::StrandedProcess.when(self.is_stranded(members, cx));
            cx.unless(exemption, |cx| Self::check_side(members, cx))
        })
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::fixture::leader;
    use crate::checks::tests::fixture::{Fixture, config, node};
    use bruit_core::Notice;
    use bruit_core::election::Leadership;
    use bruit_core::locks::LockState;

    #[test]
    fn lack_of_a_leader_that_all_members_follow_is_detected() {
        let (node, at) = leader(1, Duration::from_secs(20));
        let mut history = Fixture::with_leases(1, "CE3");
        history.after(at).sets_node(0, node.clone()).ends().assert_passes();
        history.after_secs(9).ends().assert_violation("no leader");

        let mut history = Fixture::with_leases(2, "CE3");
        history.after(at).sets_node(0, node).ends().assert_violation("this member reports");
    }

    #[test]
    fn leadership_notice_that_contradicts_the_lease_is_detected() {
        let (node, at) = leader(1, Duration::ZERO);
        let leadership = node.election().leadership();
        let mut history = Fixture::with_leases(1, "CE3");
        history
            .after(at)
            .notices(0, &Notice::Leadership(leadership))
            .sets_node(0, node.clone())
            .assert_passes();
        history
            .notices(0, &Notice::Leadership(Leadership::Vacant))
            .sets_node(0, node)
            .assert_violation("but its token is");
    }

    #[test]
    fn leader_may_change_only_after_its_last_tiny_token() {
        let after_grant = |token| {
            let mut history = Fixture::with_leases(2, "CE3");
            history.sets_node(0, node(1, 1, config()).with_tiny_limits());
            let bound = history.bounds().agreement + Duration::from_secs(20);
            let held = Notice::Lock { name: "job".into(), state: LockState::Held { token } };
            history.after(bound).notices(0, &held).notices(0, &Notice::Leadership(Leadership::Vacant));
            history
        };

        after_grant(98).assert_violation("long after");
        after_grant(99).assert_passes();
    }

    #[test]
    fn late_leadership_notice_is_permitted_only_behind_a_flapping_link() {
        let vacant = Notice::Leadership(Leadership::Vacant);
        let mut history = Fixture::with_leases(3, "CE3");
        let bound = history.bounds().agreement + Duration::from_secs(20);
        history.flaps(0, 1).after(bound).notices(0, &vacant).assert_passes();
        history.notices(2, &vacant).assert_violation("long after");

        let mut history = Fixture::with_leases(2, "CE3");
        history.partitions(0, 1).after(bound).notices(0, &vacant).assert_violation("long after");
    }

    #[test]
    fn duplicate_or_late_leadership_notice_is_detected() {
        let vacant = Notice::Leadership(Leadership::Vacant);
        let mut history = Fixture::with_leases(2, "CE3");
        history.notices(0, &vacant).assert_passes();
        history.notices(0, &vacant).assert_violation("duplicate notice");

        let mut history = Fixture::with_leases(2, "CE3");
        let bound = history.bounds().agreement;
        history.after(bound + Duration::from_secs(20)).notices(0, &vacant).assert_violation("long after");
    }
}
