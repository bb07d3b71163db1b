//! An entry in the agent's list of recent events.

use serde::{Deserialize, Serialize};

/// A logged event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventView {
    /// Unix time in milliseconds.
    pub(crate) time_ms: u64,
    pub(crate) event: String,
    pub(crate) text: String,
}
