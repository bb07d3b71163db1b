//! Runs client requests on the registers or on the KV store.

use std::collections::BTreeMap;

use bruit_core::registers::{RegisterError, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::{Answer, Command, Node, Rejected, Time, Write};
use serde::Serialize;

use super::call::{Access, Call, Outcome, Step};
use crate::member::Member;
use crate::message::{Code, Message, RequestError};
use crate::output::Output;

/// Where a `lin-kv` node stores its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Backend {
    /// The registers, which are linearizable.
    #[default]
    Registers,
    /// The KV store, which is eventually consistent and therefore fails the check.
    Kv,
}

#[derive(Clone, Debug)]
pub(crate) struct Server {
    backend: Backend,
    /// The calls that wait for the result of a register request.
    pending: BTreeMap<RequestId, Call>,
}

impl Server {
    pub(crate) const fn new(backend: Backend) -> Self {
        Self { backend, pending: BTreeMap::new() }
    }

    pub(crate) fn on_request(
        &mut self,
        member: &mut Member,
        kind: &str,
        message: &Message<'_>,
        now: Time,
        out: &mut Output,
    ) {
        match Call::parse(kind, message) {
            Ok(call) => self.advance(member, call.first_step(), call, now, out),
            Err(error) => out.lines.push(message.caller().reply(member.name(), &Err(error))),
        }
    }

    /// Continues the calls whose register requests have completed.
    pub(crate) fn poll(&mut self, member: &mut Member, now: Time, out: &mut Output) {
        while let Some((id, result)) = member.next_register_result() {
            let mut call = self.pending.remove(&id).expect("each request has exactly one result");
            let step = call.next_step(register_outcome(member.node(), result));
            self.advance(member, step, call, now, out);
        }
    }

    /// Runs a call from `step` until it completes or must wait.
    fn advance(&mut self, member: &mut Member, mut step: Step, mut call: Call, now: Time, out: &mut Output) {
        loop {
            let access = match step {
                Step::Access(access) => access,
                Step::Reply(response) => return out.lines.push(call.caller.reply(member.name(), &response)),
            };

            let outcome = match self.backend {
                Backend::Kv => access_kv(member, &call.key, access, now, out),
                Backend::Registers => match member.command(register_command(&call.key, access), now, out) {
                    Ok(Answer::Requested(id)) => {
                        self.pending.insert(id, call);
                        return;
                    }
                    Ok(other) => unreachable!("a register command returns an id, not {other:?}"),
                    Err(rejected) => rejection_outcome(member.node(), &rejected),
                },
            };
            step = call.next_step(outcome);
        }
    }
}

fn register_command(key: &str, access: Access) -> Command {
    Command::Register(match access {
        Access::Get => RegisterRequest::get(key),
        Access::Put(value, expect) => RegisterRequest::put(key, value).expect(expect),
    })
}

fn register_outcome(node: &Node, result: Result<RegisterResponse, RegisterError>) -> Outcome {
    let failed = |code, error| Outcome::Failed(RequestError::new(code, node.explain_register_error(&error)));

    match result {
        Ok(RegisterResponse::Value(Some(register))) => {
            Outcome::Found(String::from_utf8_lossy(&register.value).into_owned(), register.version)
        }
        Ok(RegisterResponse::Value(None)) => Outcome::Missing,
        Ok(RegisterResponse::Written(_)) => Outcome::Written,
        Ok(other) => unreachable!("neither a get nor a put returns {other:?}"),
        Err(RegisterError::Conflict { .. }) => Outcome::Conflict,
        Err(RegisterError::Rejected(rejected)) => rejection_outcome(node, &rejected),
        Err(error @ RegisterError::Unavailable(_)) => failed(Code::TemporarilyUnavailable, error),
        Err(error) => failed(Code::Timeout, error),
    }
}

fn access_kv(member: &mut Member, key: &str, access: Access, now: Time, out: &mut Output) -> Outcome {
    let Access::Put(value, expect) = access else {
        return member.node().kv().entry(key).map_or(Outcome::Missing, |entry| {
            Outcome::Found(String::from_utf8_lossy(&entry.bytes).into_owned(), entry.version)
        });
    };

    match member.command(Command::Kv(vec![Write::put(key, value).expect(expect)]), now, out) {
        Ok(_) => Outcome::Written,
        Err(Rejected::Conflict { .. }) => Outcome::Conflict,
        Err(rejected) => rejection_outcome(member.node(), &rejected),
    }
}

fn rejection_outcome(node: &Node, rejected: &Rejected) -> Outcome {
    let is_oversized = matches!(rejected, Rejected::Oversized { .. });
    let code = if is_oversized { Code::MalformedRequest } else { Code::TemporarilyUnavailable };
    Outcome::Failed(RequestError::new(code, node.explain(rejected)))
}
