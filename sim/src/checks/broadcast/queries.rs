//! CB12: the responses to a query come to the asker alone, once from each member and in time (rule C14).
//! A direct query runs only on the members that it names, at most once on each (rule C15).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{Answer, Command, MessageId, NodeId, Notice, Reply, Time};
use core::time::Duration;

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::queries::{reply, responds_after};
use crate::kernel::{Check, Happening, Violation};

/// The time in which a response arrives, including retries through other members.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// CB12: judges each response, each query that a member is shown, and the silent members at the end of a query.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queries {
    /// The time of the query that a process has not answered yet.
    asking: BTreeMap<Index, Duration>,
    /// The members named by the command that a process is handling.
    naming: BTreeMap<Index, Vec<NodeId>>,
    /// The members that each direct query names.
    named: BTreeMap<MessageId, Vec<NodeId>>,
    /// The direct queries that each member has run, in any of its processes.
    run: BTreeSet<(NodeId, MessageId)>,
    asked: BTreeMap<(Index, MessageId), Asked>,
    /// The queries that the current boot of a process has received, and when.
    shown: BTreeMap<(Index, MessageId), Time>,
}

#[derive(Clone, Debug)]
struct Asked {
    at: Time,
    within: Duration,
    /// The end by the clock of the asker.
    ends: Time,
    responded: BTreeSet<NodeId>,
    has_ended: bool,
}

impl Queries {
    /// Judges a member that runs a direct query.
    fn runs_direct(
        &mut self,
        node: Index,
        query: MessageId,
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let id = scene.world.id(node);
        // A requester runs its own query before the command returns the id.
        let named = self.naming.get(&node).or_else(|| self.named.get(&query));
        if !named.is_some_and(|named| named.contains(&id)) {
            return Err(scene.violation(node, format!("ran query {query}, which does not name it")));
        }
        // Processes that resume from one snapshot share a boot number, and may reuse a query id.
        let is_copied = scene.world.is_copied(id) || scene.world.is_copied(query.origin);
        if !self.run.insert((id, query)) && !is_copied {
            return Err(scene.violation(node, format!("ran query {query} for the second time")));
        }
        Ok(())
    }

    /// Judges progress: in a steady cluster, a direct query reaches every member that it names.
    fn has_reached_all(
        &self,
        node: Index,
        query: MessageId,
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let (Some(asked), Some(named)) = (self.asked.get(&(node, query)), self.named.get(&query)) else {
            return Ok(());
        };
        let has_waited = scene.at.since(asked.at) >= RESPONSE_TIME + scene.bounds.broadcast.ask * 4;
        let Some(steady) = scene.steady_since(asked.at).filter(|_| has_waited) else { return Ok(()) };
        let is_missing = |index: &Index| {
            let (id, is_able) =
                (scene.world.id(*index), scene.node(*index).is_some_and(|node| node.kv().is_kept()));
            is_able && named.contains(&id) && !self.run.contains(&(id, query))
        };
        match steady.members.into_iter().find(is_missing) {
            Some(other) => {
                Err(scene.violation(node, format!("{query} has not reached {other} without a fault")))
            }
            None => Ok(()),
        }
    }

    fn responded(
        &mut self,
        node: Index,
        (query, from, replied): (MessageId, NodeId, &Reply),
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        scene.judges();
        let object = |text: &str| {
            Err(scene.violation(node, format!("received the response of {from} to {query}, {text}")))
        };
        let Some(asked) = self.asked.get_mut(&(node, query)) else {
            return object("which it never sent");
        };
        if asked.has_ended || scene.node(node).is_some_and(|inside| inside.now() >= asked.ends) {
            return object("which has completed");
        }
        if !asked.responded.insert(from) {
            return object("for the second time");
        }
        if *replied != reply(from, query) {
            return object("but it belongs to a different member or query");
        }
        Ok(())
    }

    /// Judges who is called silent: nobody who was shown the query early, and has responded at once.
    fn ended(
        &mut self,
        node: Index,
        query: MessageId,
        silent: &[NodeId],
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(asked) = self.asked.get_mut(&(node, query)) else {
            return Err(scene.violation(node, format!("completed {query}, which it never sent")));
        };
        if core::mem::replace(&mut asked.has_ended, true) {
            return Err(scene.violation(node, format!("completed {query} for the second time")));
        }
        let wrong = silent.iter().find(|id| asked.responded.contains(id));
        if let Some(id) = wrong {
            return Err(
                scene.violation(node, format!("{id} responded to {query}, but is reported as silent"))
            );
        }
        let is_prompt = |id| silent.contains(&id) && responds_after(id, query) == Some(Duration::ZERO);
        // Progress under load: a response needs a path, but no direct link.
        if let Some(steady) =
            scene.steady_since(asked.at).filter(|_| scene.at.since(asked.at) >= asked.within)
        {
            scene.judges();
            let had_time = |at: &Time| *at + RESPONSE_TIME + scene.bounds.broadcast.ask * 4 <= scene.at;
            let is_missing = |index: &Index| {
                is_prompt(scene.world.id(*index)) && self.shown.get(&(*index, query)).is_some_and(had_time)
            };
            if let Some(other) = steady.members.into_iter().find(is_missing) {
                return Err(scene
                    .violation(node, format!("response of {other} to {query} is missing without a fault")));
            }
        }
        let enough = scene.bounds.broadcast.everywhere * 2 + scene.bounds.broadcast.ask * 4;
        let is_long = asked.within / 2 > enough && scene.at.since(asked.at) >= asked.within;
        if !is_long || scene.world.calm().is_none_or(|calm| calm + scene.bounds.agreement > asked.at) {
            return Ok(());
        }
        // Half of the time is left after the last first try.
        scene.judges();
        let promptly =
            |index: &Index| self.shown.contains_key(&(*index, query)) && is_prompt(scene.world.id(*index));
        match scene.world.indices().find(promptly) {
            Some(other) if scene.world.is_whole() && !scene.nodes.is_translated() => {
                Err(scene.violation(node, format!("the response of {other} to {query} has not arrived")))
            }
            _ => Ok(()),
        }
    }
}

impl Check<CheckContext<'_>> for Queries {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Command { node, command: Command::Query(query) } => {
                self.asking.insert(node, query.within);
            }
            Happening::Command { node, command: Command::QueryTo { members, query } } => {
                self.asking.insert(node, query.within);
                self.naming.insert(node, members.clone());
            }
            Happening::Answered { node, answer } => {
                if let (Some(members), Ok(Answer::Querying(id))) = (self.naming.remove(&node), answer) {
                    self.named.entry(*id).or_default().extend(members);
                }
                let within = self.asking.remove(&node);
                if let (Ok(Answer::Querying(id)), Some(within)) = (answer, within) {
                    let now = scene.node(node).map_or(scene.at, bruit_core::Node::now);
                    let (at, ends) = (scene.at, now + within);
                    let asked = Asked { at, within, ends, responded: BTreeSet::new(), has_ended: false };
                    self.asked.insert((node, *id), asked);
                }
            }
            // A process may go on from a snapshot, in which a query has not ended.
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.asked.retain(|(index, _), _| *index != node);
                self.shown.retain(|(index, _), _| *index != node);
            }
            Happening::Notice { node, notice: Notice::Query { id, .. } } => {
                scene.judges();
                if id.is_direct() {
                    self.runs_direct(node, *id, scene)?;
                }
                if self.shown.insert((node, *id), scene.at).is_some() {
                    return Err(scene.violation(node, format!("received query {id} for the second time")));
                }
            }
            Happening::Notice { node, notice: Notice::Response { query, from, reply } }
                if !scene.world.has_twin(query.origin) =>
            {
                return self.responded(node, (*query, *from, reply), scene);
            }
            Happening::Notice { node, notice: Notice::QueryEnded { query, silent, .. } }
                if !scene.world.has_twin(query.origin) =>
            {
                self.has_reached_all(node, *query, scene)?;
                return self.ended(node, *query, silent, scene);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use bruit_core::{Answer, Command, MessageId, NodeId, Notice, Query, Reply};

    use super::reply;
    use crate::base::Index;
    use crate::checks::fixture::{Fixture, config, message, node};
    use crate::kernel::Happening;

    const ID: MessageId = message(1, 1, 1);

    fn asked() -> Fixture {
        let mut history = Fixture::new(3, "CB12");
        history.commanded(0, &Command::Query(Query::new("load", "")));
        history.sees(&Happening::Answered { node: Index(0), answer: &Ok(Answer::Querying(ID)) });
        history
    }

    fn responds(history: &mut Fixture, to: usize, from: u64, reply: &Reply) {
        history.notices(to, &Notice::Response { query: ID, from: NodeId(from), reply: reply.clone() });
    }

    fn ends(history: &mut Fixture, silent: &[u64]) {
        let silent = silent.iter().copied().map(NodeId).collect();
        history.notices(0, &Notice::QueryEnded { query: ID, silent, unable: Vec::new() });
    }

    #[test]
    fn a_response_to_another_member_or_a_second_one_is_found() {
        let mut history = asked();
        let two = reply(NodeId(2), ID);
        responds(&mut history, 0, 2, &two);
        history.is_silent();
        responds(&mut history, 0, 2, &two);
        history.fires("for the second time");
        let mut history = asked();
        responds(&mut history, 1, 2, &two);
        history.fires("which it never sent");
        let mut history = asked();
        responds(&mut history, 0, 3, &two);
        history.fires("belongs to a different member");
        let mut history = asked();
        responds(&mut history, 0, 2, &Reply::Failed("no disk".to_owned()));
        history.fires("belongs to a different member");
    }

    #[test]
    fn a_response_after_the_end_is_found() {
        let mut history = asked();
        ends(&mut history, &[2, 3]);
        history.is_silent();
        responds(&mut history, 0, 2, &reply(NodeId(2), ID));
        history.fires("which has completed");
    }

    #[test]
    fn a_member_that_has_responded_is_not_silent_and_is_asked_once() {
        let mut history = asked();
        responds(&mut history, 0, 2, &reply(NodeId(2), ID));
        ends(&mut history, &[2]);
        history.fires("is reported as silent");
        let mut history = asked();
        let asks = || Notice::Query {
            id: ID,
            name: "load".into(),
            payload: Cow::Borrowed(&[]),
            within: core::time::Duration::from_secs(1),
        };
        history.notices(1, &asks()).is_silent();
        history.notices(1, &asks()).fires("received query n1:1:1 for the second time");
    }

    #[test]
    fn a_direct_query_on_an_unnamed_member_or_again_after_a_restart_is_found() {
        let id = message(1, 1, 1 << 63);
        let asked = || {
            let mut history = Fixture::new(3, "CB12");
            history
                .commanded(0, &Command::QueryTo { members: vec![NodeId(2)], query: Query::new("load", "") });
            history.sees(&Happening::Answered { node: Index(0), answer: &Ok(Answer::Querying(id)) });
            history
        };
        let within = core::time::Duration::from_secs(1);
        let runs = Notice::Query { id, name: "load".into(), payload: Cow::Borrowed(&[]), within };
        asked().notices(2, &runs).fires("does not name it");
        let mut history = asked();
        history.notices(1, &runs).is_silent();
        history.crashes(1).restarts(1, node(2, 2, config())).notices(1, &runs).fires("for the second time");
    }
}
