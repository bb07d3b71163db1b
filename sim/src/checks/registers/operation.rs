//! A register request with its result, as the linearizability check records it.

use bruit_core::registers::{RegisterError, RegisterRequest, RegisterResponse};
use bruit_core::{Rejected, Time};

use crate::base::Index;

pub(super) type RegisterResult = Result<RegisterResponse, RegisterError>;

/// The sequence number of a trace event. It also orders events that have the same time.
pub(super) type EventNumber = u64;

/// Returns whether a result comes from a committed round, and so describes the state of the registers.
pub const fn is_committed(result: &RegisterResult) -> bool {
    matches!(
        result,
        Ok(RegisterResponse::Value(_) | RegisterResponse::Written(_) | RegisterResponse::List(_))
            | Err(RegisterError::Conflict { .. }
                | RegisterError::Fenced { .. }
                | RegisterError::Rejected(Rejected::OverQuota { .. }))
    )
}

#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) node: Index,
    /// The boot number of the node when it accepted the request.
    pub(super) boot: u64,
    pub(super) request: RegisterRequest,
    pub(super) invoked: EventNumber,
    /// The request follows those that have completed before this event. Only for a watch is it before `invoked`.
    pub(super) as_of: EventNumber,
    /// For a snapshot of a watch, the index of the previous one.
    pub(super) follows: Option<usize>,
    pub(super) completion: Option<Completion>,
    /// The event after which the request can no longer take effect, or `EventNumber::MAX`.
    pub(super) settled: EventNumber,
    /// The indices of the process's requests that had ended as `Unknown` when this one began, and that this
    /// request must therefore follow if they took effect (rule I8).
    pub(super) follows_unknown: Vec<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Completion {
    pub(super) event: EventNumber,
    pub(super) at: Time,
    /// The origin of the requester's generation. Each generation has its own registers.
    pub(super) origin: u64,
    pub(super) result: RegisterResult,
}

impl Operation {
    pub(super) fn result(&self) -> Option<&RegisterResult> {
        self.completion.as_ref().map(|completion| &completion.result)
    }

    pub(super) fn may_have_written(&self) -> bool {
        matches!(self.result(), None | Some(Ok(RegisterResponse::Written(_)) | Err(RegisterError::Unknown)))
    }

    pub(super) fn may_have_recorded_fence(&self) -> bool {
        match self.result() {
            None | Some(Err(RegisterError::Unknown)) => true,
            Some(Err(RegisterError::Fenced { .. })) => false,
            Some(result) => is_committed(result),
        }
    }
}
