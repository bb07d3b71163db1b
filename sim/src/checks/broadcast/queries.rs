//! CB12: only the requester receives the responses to a query, at most one per member and before the deadline
//! (rule C14). A direct query runs only on the members that it names, at most once on each (rule C15).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, MessageId, NodeId, Notice, Reply, Time};
use core::time::Duration;

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::queries::{reply, responds_after};
use crate::kernel::{Check, Happening, Violation};

/// The maximum time for a response to arrive, including retries through other members.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// Checks that query responses arrive only once (CB12). The check inspects each response, each received
/// query, and the members that a completed query reports as silent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queries {
    /// The timeout of the query command that each process is handling.
    pending_timeouts: SortedMap<Index, Duration>,
    /// The target members of the query command that each process is handling.
    pending_targets: SortedMap<Index, Vec<NodeId>>,
    /// The target members of each direct query.
    targets: SortedMap<MessageId, Vec<NodeId>>,
    /// The direct queries that each member has run, in any of its processes.
    executed: SortedSet<(NodeId, MessageId)>,
    outgoing: SortedMap<(Index, MessageId), OutgoingQuery>,
    /// The queries that the current boot of a process has received, and when.
    received: SortedMap<(Index, MessageId), Time>,
}

#[derive(Clone, Debug)]
struct OutgoingQuery {
    at: Time,
    within: Duration,
    /// The deadline on the requester's clock.
    deadline: Time,
    responded: SortedSet<NodeId>,
    has_ended: bool,
}

impl Queries {
    /// Checks that a member runs a direct query only if the query names it, and only once.
    fn check_direct_query(
        &mut self,
        node: Index,
        query: MessageId,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let id = cx.world.id(node);
        // A requester runs its own query before the command returns the id.
        let targets = self.pending_targets.get(&node).or_else(|| self.targets.get(&query));
        if !targets.is_some_and(|targets| targets.contains(&id)) {
            return cx.fail(node, format!("ran query {query}, which does not name it"));
        }

        // Processes that resume from one snapshot share a boot number, and may reuse a query id.
        let has_resumed_snapshot =
            cx.world.has_resumed_snapshot(id) || cx.world.has_resumed_snapshot(query.origin);
        if !self.executed.insert((id, query))
            && !cx.is_excused(Exemption::ResumedSnapshot.when(has_resumed_snapshot))
        {
            return cx.fail(node, format!("ran query {query} for the second time"));
        }
        Ok(())
    }

    /// Checks that a direct query has reached all its target members, if no fault was active.
    fn check_targets_reached(
        &self,
        node: Index,
        query: MessageId,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let (Some(outgoing), Some(targets)) = (self.outgoing.get(&(node, query)), self.targets.get(&query))
        else {
            return Ok(());
        };

        let has_waited = cx.at.since(outgoing.at) >= RESPONSE_TIME + cx.bounds.broadcast.ask * 4;
        if !has_waited {
            return Ok(());
        }
        let Some(steady) = cx.steady_since(outgoing.at) else { return Ok(()) };

        let is_missing = |index: &Index| {
            let id = cx.world.id(*index);
            let supports_queries = cx.node(*index).is_some_and(|node| node.kv().is_kept());
            supports_queries && targets.contains(&id) && !self.executed.contains(&(id, query))
        };
        match steady.members.into_iter().find(is_missing) {
            Some(other) => cx.miss(node, format!("{query} has not reached {other} without a fault")),
            None => Ok(()),
        }
    }

    fn check_response(
        &mut self,
        node: Index,
        (query, from, replied): (MessageId, NodeId, &Reply),
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        cx.count_evaluation();
        let fail = |text: &str| cx.fail(node, format!("received the response of {from} to {query}, {text}"));

        let Some(outgoing) = self.outgoing.get_mut(&(node, query)) else {
            return fail("which it never sent");
        };
        if outgoing.has_ended || cx.node(node).is_some_and(|node_state| node_state.now() >= outgoing.deadline)
        {
            return fail("which has completed");
        }
        if !outgoing.responded.insert(from) {
            return fail("for the second time");
        }
        if *replied != reply(from, query) {
            return fail("but it belongs to a different member or query");
        }
        Ok(())
    }

    /// Checks a completed query. A member that received the query early and responded immediately must not be
    /// reported as silent.
    fn check_completion(
        &mut self,
        node: Index,
        query: MessageId,
        silent: &[NodeId],
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(outgoing) = self.outgoing.get_mut(&(node, query)) else {
            return cx.fail(node, format!("completed {query}, which it never sent"));
        };
        if core::mem::replace(&mut outgoing.has_ended, true) {
            return cx.fail(node, format!("completed {query} for the second time"));
        }

        let wrong = silent.iter().find(|id| outgoing.responded.contains(id));
        if let Some(id) = wrong {
            return cx.fail(node, format!("{id} responded to {query}, but is reported as silent"));
        }

        let is_prompt = |id| silent.contains(&id) && responds_after(id, query) == Some(Duration::ZERO);
        // Without faults, a response must arrive even under load, and even if it needs an indirect path.
        if cx.at.since(outgoing.at) >= outgoing.within
            && let Some(steady) = cx.steady_since(outgoing.at)
        {
            cx.count_evaluation();
            let had_time = |at: &Time| *at + RESPONSE_TIME + cx.bounds.broadcast.ask * 4 <= cx.at;
            let is_missing = |index: &Index| {
                is_prompt(cx.world.id(*index)) && self.received.get(&(*index, query)).is_some_and(had_time)
            };
            if let Some(other) = steady.members.into_iter().find(is_missing) {
                return cx.miss(node, format!("response of {other} to {query} is missing without a fault"));
            }
        }

        let enough = cx.bounds.broadcast.everywhere * 2 + cx.bounds.broadcast.ask * 4;
        let is_long = outgoing.within / 2 > enough && cx.at.since(outgoing.at) >= outgoing.within;
        if !is_long
            || cx
                .world
                .stable_since()
                .is_none_or(|stable_since| stable_since + cx.bounds.agreement > outgoing.at)
        {
            return Ok(());
        }

        // Every member had at least half of the timeout to retry its response, so no prompt response may be
        // missing.
        cx.count_evaluation();
        let responded_promptly =
            |index: &Index| self.received.contains_key(&(*index, query)) && is_prompt(cx.world.id(*index));
        let exemption = Exemption::Nat
            .when(cx.nodes.is_translated())
            .or(Exemption::IndirectLinks.when(!cx.world.is_fully_connected()));
        match cx.world.indices().find(responded_promptly) {
            Some(other) if !cx.is_excused(exemption) => {
                cx.miss(node, format!("the response of {other} to {query} has not arrived"))
            }
            _ => Ok(()),
        }
    }
}

impl Check<CheckContext<'_>> for Queries {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command: Command::Query(query) } => {
                self.pending_timeouts.insert(node, query.within);
            }
            Happening::Command { node, command: Command::QueryTo { members, query } } => {
                self.pending_timeouts.insert(node, query.within);
                self.pending_targets.insert(node, members.clone());
            }
            Happening::Answered { node, answer } => {
                if let (Some(members), Ok(Answer::Querying(id))) =
                    (self.pending_targets.remove(&node), answer)
                {
                    self.targets.entry(*id).or_default().extend(members);
                }

                let within = self.pending_timeouts.remove(&node);
                if let (Ok(Answer::Querying(id)), Some(within)) = (answer, within) {
                    let now = cx.node(node).map_or(cx.at, bruit_core::Node::now);
                    let at = cx.at;
                    let deadline = now + within;
                    let outgoing =
                        OutgoingQuery { at, within, deadline, responded: SortedSet::new(), has_ended: false };
                    self.outgoing.insert((node, *id), outgoing);
                }
            }
            // A process may resume from a snapshot in which a query is still open.
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.outgoing.retain(|(index, _), _| *index != node);
                self.received.retain(|(index, _), _| *index != node);
            }
            Happening::Notice { node, notice: Notice::Query { id, .. } } => {
                cx.count_evaluation();
                if id.is_direct() {
                    self.check_direct_query(node, *id, cx)?;
                }
                if self.received.insert((node, *id), cx.at).is_some() {
                    return cx.fail(node, format!("received query {id} for the second time"));
                }
            }
            Happening::Notice { node, notice: Notice::Response { query, from, reply } } => {
                return cx.unless(cx.duplicate(query.origin), |cx| {
                    self.check_response(node, (*query, *from, reply), cx)
                });
            }
            Happening::Notice { node, notice: Notice::QueryEnded { query, silent, .. } } => {
                return cx.unless(cx.duplicate(query.origin), |cx| {
                    self.check_targets_reached(node, *query, cx)?;
                    self.check_completion(node, *query, silent, cx)
                });
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::borrow::Cow;

    use bruit_core::{Answer, Command, MessageId, NodeId, Notice, Query, Reply};

    use super::reply;
    use crate::checks::tests::fixture::{FIRST, Fixture, message};

    fn open_query() -> Fixture {
        let mut history = Fixture::new(3, "CB12");
        history.receives_command(0, &Command::Query(Query::new("load", "")));
        history.answers(0, Ok(Answer::Querying(FIRST)));
        history
    }

    fn response(from: u64, reply: Reply) -> Notice<'static> {
        Notice::Response { query: FIRST, from: NodeId(from), reply }
    }

    fn valid_response() -> Notice<'static> {
        response(2, reply(NodeId(2), FIRST))
    }

    fn ended(silent: &[u64]) -> Notice<'static> {
        Notice::QueryEnded {
            query: FIRST,
            silent: silent.iter().copied().map(NodeId).collect(),
            unable: Vec::new(),
        }
    }

    fn received(id: MessageId) -> Notice<'static> {
        Notice::Query { id, name: "load".into(), payload: Cow::Borrowed(&[]), within: Duration::from_secs(1) }
    }

    #[test]
    fn duplicate_misrouted_or_altered_response_is_detected() {
        let mut history = open_query();
        history.notices(0, &valid_response()).assert_passes();
        history.notices(0, &valid_response()).assert_violation("for the second time");

        open_query().notices(1, &valid_response()).assert_violation("which it never sent");
        for altered in
            [response(3, reply(NodeId(2), FIRST)), response(2, Reply::Failed("no disk".to_owned()))]
        {
            open_query().notices(0, &altered).assert_violation("belongs to a different member");
        }
    }

    #[test]
    fn response_after_completion_is_detected() {
        let mut history = open_query();
        history.notices(0, &ended(&[2, 3])).assert_passes();
        history.notices(0, &valid_response()).assert_violation("which has completed");
    }

    #[test]
    fn query_notices_that_contradict_earlier_notices_are_detected() {
        let mut history = open_query();
        history
            .notices(0, &valid_response())
            .notices(0, &ended(&[2]))
            .assert_violation("is reported as silent");

        let mut history = open_query();
        history.notices(1, &received(FIRST)).assert_passes();
        history.notices(1, &received(FIRST)).assert_violation("received query n1:1:1 for the second time");
    }

    #[test]
    fn misdirected_or_repeated_direct_query_is_detected() {
        let id = message(1, 1, 1 << 63);
        let open_query = || {
            let mut history = Fixture::new(3, "CB12");
            let command = Command::QueryTo { members: vec![NodeId(2)], query: Query::new("load", "") };
            history.receives_command(0, &command).answers(0, Ok(Answer::Querying(id)));
            history
        };

        open_query().notices(2, &received(id)).assert_violation("does not name it");
        let mut history = open_query();
        history.notices(1, &received(id)).assert_passes();
        history.crashes(1).restarts(1, 2).notices(1, &received(id)).assert_violation("for the second time");
    }
}
