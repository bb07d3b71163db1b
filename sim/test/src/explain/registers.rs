//! Pairs register requests with their results.

use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::sorted::SortedMap;
use bruit_core::{Answer, Command, Notice, Time};

use crate::base::Index;
use crate::kernel::Happening;
use crate::timeline::{describe_register_request, describe_register_result};

/// A register request, and what has become of it.
#[derive(Clone, Debug)]
pub(crate) struct RegisterCall {
    pub(crate) node: Index,
    pub(crate) since: Time,
    pub(crate) has_succeeded: bool,
    /// `None` for a recovery.
    request: Option<RegisterRequest>,
    outcome: String,
}

impl RegisterCall {
    pub(crate) fn text(&self) -> String {
        let request =
            self.request.as_ref().map_or_else(|| "register recovery".to_owned(), describe_register_request);
        format!("{request}, submitted at {}, {}", self.since, self.outcome)
    }

    pub(super) fn may_be_write(&self) -> bool {
        self.request.as_ref().is_none_or(RegisterRequest::is_write)
    }
}

/// The register requests that are in flight.
#[derive(Debug, Default)]
pub(crate) struct RegisterCalls {
    pending: SortedMap<(Index, RequestId), RegisterCall>,
    /// The request whose answer is the next one.
    submitted: Option<RegisterRequest>,
}

impl RegisterCalls {
    /// Returns the requests that end with this event.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events concern registers")]
    pub(crate) fn observe(&mut self, event: &Happening<'_>, now: Time) -> Vec<RegisterCall> {
        match *event {
            Happening::RegisterRequested { request, .. }
            | Happening::Command {
                command: Command::Register(request) | Command::RegisterWithin { request, .. },
                ..
            } => {
                self.submitted = Some(request.clone());
            }
            Happening::Answered { node, answer } => {
                let request = self.submitted.take();
                if let Ok(Answer::Requested(id)) = answer {
                    let outcome = "has no result yet".to_owned();
                    let call = RegisterCall { node, since: now, has_succeeded: false, request, outcome };
                    self.pending.insert((node, *id), call);
                }
            }
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                let has_succeeded = result.is_ok();
                let verb = if has_succeeded { "completes" } else { "fails" };
                let outcome = format!("{verb}: {}", describe_register_result(result));
                let call = self.pending.remove(&(node, *id));
                return Vec::from_iter(call.map(|call| RegisterCall { has_succeeded, outcome, ..call }));
            }
            Happening::Crashed { node } => return self.on_crash(node),
            _ => {}
        }
        Vec::new()
    }

    fn on_crash(&mut self, node: Index) -> Vec<RegisterCall> {
        let end = |call: &RegisterCall| RegisterCall {
            outcome: "has no result when its process ends".to_owned(),
            ..call.clone()
        };
        let ended = self.pending().filter(|call| call.node == node).map(end).collect();
        self.pending.retain(|_, call| call.node != node);
        ended
    }

    pub(crate) fn pending(&self) -> impl Iterator<Item = &RegisterCall> {
        self.pending.values()
    }
}
