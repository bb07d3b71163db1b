//! The result of a register request.

use std::error::Error;
use std::fmt;

use bruit_core::Node;
use bruit_core::registers::{RegisterError as RegisterErrorKind, RegisterResponse};

use crate::base::oneshot::Call;
use crate::base::text::harmless;

/// The error of a register request. Its message names the members concerned.
///
/// Match on [`kind`](Self::kind) to handle it. A value can have changed only if the kind is
/// [`Unknown`](RegisterErrorKind::Unknown).
#[derive(Clone, PartialEq, Eq)]
pub struct RegisterError {
    kind: RegisterErrorKind,
    message: String,
}

impl RegisterError {
    pub(crate) const fn new(kind: RegisterErrorKind, message: String) -> Self {
        Self { kind, message }
    }

    pub(crate) fn with_member_names(kind: RegisterErrorKind, node: &Node) -> Self {
        Self { message: harmless(&node.explain_register_error(&kind)), kind }
    }

    /// Returns the reason why the request failed.
    #[must_use]
    pub const fn kind(&self) -> &RegisterErrorKind {
        &self.kind
    }
}

impl From<RegisterErrorKind> for RegisterError {
    fn from(kind: RegisterErrorKind) -> Self {
        Self { message: kind.to_string(), kind }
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
