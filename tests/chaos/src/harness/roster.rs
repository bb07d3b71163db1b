//! Roster changes: one voter loses its vote and later regains it, while other faults continue.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};

use super::context::Context;
use super::control;
use crate::oracle::{AgentId, Change, Event, Time};

const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a roster change request. It is longer than the agent's own timeout for committing the
/// previous change, so that a request cannot take effect after the test has abandoned it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);

/// Makes `voter` a non-voter for about `duration`. The returned thread ends when all agents list it as a
/// voter again.
pub(super) fn demote(context: Arc<Context>, voter: AgentId, duration: Duration) -> JoinHandle<()> {
    context.record(Event::Changed(Change::Demoted(Some(voter))));
    thread::spawn(move || {
        let end = context.now() + duration;
        converge(&context, voter, &json!(false), end);
        thread::sleep(end.saturating_sub(context.now()));

        converge(&context, voter, &json!(true), Time::MAX);
        context.record(Event::Changed(Change::Demoted(None)));
    })
}

/// Repeats a roster change until all agents have it, or until `deadline`. One request is not enough, because
/// a change is lost if the leader fails.
fn converge(context: &Context, voter: AgentId, vote: &Value, deadline: Time) {
    let mut retry = FIRST_RETRY_DELAY;
    while context.now() < deadline {
        let agreeing = context.agent_ids().filter(|&agent| ensure_vote(context, agent, voter, vote)).count();
        if agreeing == context.agents {
            return;
        }
        thread::sleep(retry);
        retry = (retry * 2).min(context.limits.lease);
    }
}

/// Returns whether `voter` has the voting status `vote` in the agent's roster. If not, asks the agent to
/// change the roster, which it forwards to the leader.
fn ensure_vote(context: &Context, agent: AgentId, voter: AgentId, vote: &Value) -> bool {
    let mut response =
        control::call(context, agent, &json!({"do": "roster"}), READ_TIMEOUT).unwrap_or_default();
    let Some(listed) = response.pointer_mut(&format!("/roster/nodes/{voter}/voter")) else { return false };
    if listed == vote {
        return true;
    }

    listed.clone_from(vote);
    let request = json!({"do": "set_roster", "roster": response["roster"], "force": false});
    if control::call(context, agent, &request, CHANGE_TIMEOUT).is_ok() {
        context.log(&format!("{agent} changed the roster: {voter} has voter = {vote}"));
        context.oracle().report.count("roster changes");
    }
    false
}
