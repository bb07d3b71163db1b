//! A member's reply to a query. Plain data.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// A member's reply to a query. The response bytes, or an `Option` of them, convert into a `Reply`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The response, at most `limits::QUERY_BYTES_MAX` (1,024) bytes.
    #[serde(rename = "This")]
    Payload(Vec<u8>),
    /// This member has no response to the query, so the requester need not wait for it.
    Nothing,
    /// The handler failed. The human-readable reason is at most `limits::QUERY_BYTES_MAX` bytes.
    Failed(String),
}

impl Reply {
    /// Returns the response bytes, if any.
    #[must_use]
    pub fn payload(&self) -> Option<&[u8]> {
        if let Self::Payload(payload) = self { Some(payload) } else { None }
    }

    /// Returns the length of the response or failure reason, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Payload(payload) => payload.len(),
            Self::Nothing => 0,
            Self::Failed(reason) => reason.len(),
        }
    }
}

impl From<Vec<u8>> for Reply {
    fn from(payload: Vec<u8>) -> Self {
        Self::Payload(payload)
    }
}

impl From<&str> for Reply {
    fn from(text: &str) -> Self {
        Self::Payload(text.into())
    }
}

impl From<Option<Vec<u8>>> for Reply {
    fn from(payload: Option<Vec<u8>>) -> Self {
        payload.map_or(Self::Nothing, Self::Payload)
    }
}
