//! Translates one client request into reads and conditional writes, independently of the backend.

use bruit_core::{Expect, Version};
use serde_json::Value;

use crate::message::{Caller, Code, Message, RequestError, Response};

/// The number of conflicts after which a compare-and-set gives up, so that it cannot retry forever.
const CONFLICTS_MAX: u32 = 8;

/// An operation on the backend.
#[derive(Debug)]
pub(super) enum Access {
    Get,
    Put(String, Expect),
}

/// The result of an [`Access`].
#[derive(Debug)]
pub(super) enum Outcome {
    Found(String, Version),
    Missing,
    Written,
    Conflict,
    Failed(RequestError),
}

/// The next step of a [`Call`].
#[derive(Debug)]
pub(super) enum Step {
    Access(Access),
    Reply(Result<Response, RequestError>),
}

#[derive(Clone, Debug)]
enum Operation {
    Read,
    Write(String),
    Cas { from: String, to: String },
}

/// A client request in progress. Keys and values are JSON text.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) key: String,
    operation: Operation,
    conflicts: u32,
}

impl Call {
    pub(super) fn parse(kind: &str, message: &Message<'_>) -> Result<Self, RequestError> {
        let required = |field| {
            let text = message.raw(field).map(str::to_owned);
            text.ok_or_else(|| RequestError::malformed(format!("{kind} has no {field}")))
        };

        let operation = match kind {
            "read" => Operation::Read,
            "write" => Operation::Write(required("value")?),
            "cas" => Operation::Cas { from: required("from")?, to: required("to")? },
            _ => return Err(RequestError::new(Code::NotSupported, "lin-kv has only read, write and cas")),
        };
        Ok(Self { caller: message.caller(), key: normalize(&required("key")?), operation, conflicts: 0 })
    }

    pub(super) fn first_step(&self) -> Step {
        Step::Access(match &self.operation {
            Operation::Read | Operation::Cas { .. } => Access::Get,
            Operation::Write(value) => Access::Put(value.clone(), Expect::Anything),
        })
    }

    pub(super) fn next_step(&mut self, outcome: Outcome) -> Step {
        let fail = |code, text: &str| Step::Reply(Err(RequestError::new(code, text)));

        match (outcome, &self.operation) {
            (Outcome::Found(value, version), Operation::Cas { from, to }) => {
                if normalize(&value) != normalize(from) {
                    return fail(Code::PreconditionFailed, &format!("the value is {value}, not {from}"));
                }
                Step::Access(Access::Put(to.clone(), Expect::Version(version)))
            }
            (Outcome::Found(value, _), _) => Step::Reply(Ok(("read_ok", Some(("value", value))))),
            (Outcome::Missing, _) => fail(Code::KeyDoesNotExist, "the key has no value"),
            (Outcome::Written, Operation::Cas { .. }) => Step::Reply(Ok(("cas_ok", None))),
            (Outcome::Written, _) => Step::Reply(Ok(("write_ok", None))),
            // A conflict is not a mismatch, because the other write may have stored the same value again.
            (Outcome::Conflict, _) if self.conflicts < CONFLICTS_MAX => {
                self.conflicts += 1;
                self.first_step()
            }
            (Outcome::Conflict, _) => fail(Code::TemporarilyUnavailable, "too many concurrent writes"),
            (Outcome::Failed(error), _) => Step::Reply(Err(error)),
        }
    }
}

/// Rewrites JSON text so that whitespace, escapes and the order of fields do not affect a comparison.
fn normalize(text: &str) -> String {
    let Ok(mut value) = serde_json::from_str::<Value>(text) else { return text.to_owned() };
    value.sort_all_objects();
    value.to_string()
}
