//! One line of the agent's log.

use serde_json::Value;
use tracing::Level;

/// A log line: the event name, a human-readable message, and the JSON fields.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) event: &'static str,
    pub(crate) text: String,
    pub(crate) fields: Value,
    pub(crate) level: Level,
}

impl Line {
    pub(crate) const fn new(event: &'static str, text: String, fields: Value) -> Self {
        Self { event, text, fields, level: Level::INFO }
    }

    /// Sets the log level.
    pub(crate) fn with_level(self, level: Level) -> Self {
        Self { level, ..self }
    }
}
