//! The result of a register request.

use std::error::Error;
use std::fmt;

use bruit_core::Node;
use bruit_core::registers::{RegisterError as RegisterErrorKind, RegisterResponse, RegisterState, RequestId};
use bruit_core::text::quoted;

use crate::base::oneshot::Call;
use crate::base::text::harmless;
use crate::error::lock_wait::LockWait;

/// The error of a register request. Its message names the members concerned.
///
/// Match on [`kind`](Self::kind) to handle it. A value can have changed only if the kind is
/// [`Unknown`](RegisterErrorKind::Unknown).
#[derive(Clone, PartialEq, Eq)]
pub struct RegisterError {
    kind: RegisterErrorKind,
    message: String,
    failed_key: Option<Box<str>>,
}

impl RegisterError {
    pub(crate) const fn new(kind: RegisterErrorKind, message: String) -> Self {
        Self { kind, message, failed_key: None }
    }

    pub(crate) fn with_member_names(kind: RegisterErrorKind, node: &Node) -> Self {
        let message = harmless(&node.explain_register_error(&kind));
        Self::new(kind, message)
    }

    /// Creates the error of a request that the node has just finished.
    pub(crate) fn of_request(kind: RegisterErrorKind, id: RequestId, node: &Node) -> Self {
        let is_conflict = matches!(kind, RegisterErrorKind::Conflict { .. });
        let error = Self::with_member_names(kind, node);
        let failed = is_conflict.then(|| node.registers().failed_condition(id)).flatten();
        let Some((key, write)) = failed else { return error };

        let message = if write.is_prefix() {
            format!("conflict: the registers with the prefix {} have changed since their list", quoted(key))
        } else {
            format!("{error} (key {})", quoted(key))
        };
        Self { message, failed_key: Some(key.into()), ..error }
    }

    /// Names the wait that delays a leader, if there is one, instead of blaming missing voters.
    pub(crate) fn with_wait(self, wait: impl FnOnce() -> Option<LockWait>) -> Self {
        let lacks_leader = self.kind == RegisterErrorKind::Unavailable(RegisterState::NoLeader);
        match lacks_leader.then(wait).flatten() {
            Some(wait) => Self { message: format!("registers unavailable: {wait}"), ..self },
            None => self,
        }
    }

    /// Returns the key or the prefix whose condition has failed in a `write` of several registers. If several
    /// keys have, it is the lowest one.
    #[must_use]
    pub fn failed_key(&self) -> Option<&str> {
        self.failed_key.as_deref()
    }

    /// Returns the reason why the request failed.
    #[must_use]
    pub const fn kind(&self) -> &RegisterErrorKind {
        &self.kind
    }
}

impl From<RegisterErrorKind> for RegisterError {
    fn from(kind: RegisterErrorKind) -> Self {
        let message = kind.to_string();
        Self::new(kind, message)
    }
}

impl fmt::Display for RegisterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Prints the message, because an application shows this form when its `main` returns the error.
impl fmt::Debug for RegisterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegisterError: {self}")
    }
}

impl Error for RegisterError {}

pub(crate) type RegisterResult = Result<RegisterResponse, RegisterError>;

/// A register request that has started. Either await it or block on it. Dropping it withdraws the request
/// if that is still queued.
pub(crate) type RegisterCall = Call<RegisterResponse, RegisterError>;
