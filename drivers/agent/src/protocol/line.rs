//! A line of the log.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tracing::field::{Field, Visit};

use crate::base::label::harmless;

/// A log line, as it is printed and sent to `bruit monitor`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LineView {
    pub(crate) time_ms: u64,
    /// The time on the node's clock.
    pub(crate) at_ms: u64,
    pub(crate) level: String,
    pub(crate) agent: String,
    pub(crate) event: String,
    /// The human-readable message.
    pub(crate) text: String,
    /// The machine-readable details.
    pub(crate) fields: Map<String, Value>,
}

impl Visit for LineView {
    fn record_u64(&mut self, _: &Field, value: u64) {
        self.at_ms = value;
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "agent" => value.clone_into(&mut self.agent),
            "event" => value.clone_into(&mut self.event),
            _ => self.fields = serde_json::from_str(value).unwrap_or_default(),
        }
    }

    fn record_debug(&mut self, _: &Field, value: &dyn std::fmt::Debug) {
        self.text = format!("{value:?}");
    }
}

impl LineView {
    pub(crate) fn text(&self) -> String {
        let Self { time_ms, level, agent, event, text, .. } = self;
        let time = humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(*time_ms));
        format!("{time} {level:<5} {}  {event:<10} {}", harmless(agent), harmless(text))
    }

    pub(crate) fn json(&self) -> String {
        let Self { time_ms, at_ms, level, agent, event, fields, .. } = self;
        let mut object =
            json!({ "time_ms": time_ms, "at_ms": at_ms, "level": level, "agent": agent, "event": event });
        if let Some(object) = object.as_object_mut() {
            object.extend(fields.clone());
        }
        object.to_string()
    }
}
