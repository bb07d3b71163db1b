//! Broadcasts, lost broadcasts and the usage of the broadcast queues, for display.

use bruit::core::{MessageId, NodeId};
use serde::{Deserialize, Serialize};

use crate::base::bytes::{Bytes, escaped};
use crate::base::label::label;

/// The maximum number of payload characters in human-readable output.
const PAYLOAD_CHARS_MAX: usize = 100;

/// Formats a payload as one line, and truncates it if it is long.
pub(crate) fn shortened(payload: &Bytes) -> String {
    let escaped = payload.escaped();
    match escaped.char_indices().nth(PAYLOAD_CHARS_MAX) {
        Some((end, _)) => format!("{} …", &escaped[..end]),
        None => escaped,
    }
}

/// A broadcast, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MessageView {
    pub(crate) id: String,
    /// The sender's id.
    pub(crate) origin: String,
    pub(crate) name: String,
    pub(crate) topic: String,
    pub(crate) payload: Bytes,
    pub(crate) bytes: usize,
}

impl MessageView {
    pub(crate) fn of(id: MessageId, name: String, topic: &str, payload: &[u8]) -> Self {
        Self {
            id: id.to_string(),
            origin: id.origin.to_string(),
            name,
            topic: topic.to_owned(),
            payload: Bytes::of(payload),
            bytes: payload.len(),
        }
    }

    /// A line with the sender, the topic and the given text of the payload.
    pub(crate) fn line(&self, payload: &str) -> String {
        let topic = if self.topic.is_empty() { "-".to_owned() } else { escaped(self.topic.as_bytes()) };
        format!("{}  {topic}  {payload}", label(&self.name, &self.origin))
    }
}

/// A range of lost broadcasts, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LostView {
    pub(crate) origin: String,
    pub(crate) name: String,
    pub(crate) epoch: String,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl LostView {
    pub(crate) fn of(origin: NodeId, name: String, epoch: u64, first: u64, last: u64) -> Self {
        Self { origin: origin.to_string(), name, epoch: epoch.to_string(), first, last }
    }

    /// Formats the range as one human-readable line.
    pub(crate) fn line(&self) -> String {
        let Self { origin, name, first, last, .. } = self;
        let from = label(name, origin);
        if first == last {
            format!("broadcast {first} from {from}: no reachable member has it")
        } else {
            format!("broadcasts {first} to {last} from {from}: no reachable member has them")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_payload_is_truncated() {
        let long = shortened(&Bytes::of(&[b'x'; 200]));
        assert_eq!(long.chars().count(), PAYLOAD_CHARS_MAX + 2);
    }
}
