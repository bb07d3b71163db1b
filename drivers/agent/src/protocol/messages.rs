//! Broadcasts, lost broadcasts and the usage of the broadcast queues, for display.

use bruit_udp::core::{MessageId, Node, NodeId, limits};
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

/// The usage of a queue or cache, and its limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueueUsageView {
    pub(crate) name: String,
    pub(crate) value: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max: Option<u64>,
    pub(crate) help: String,
}

/// Returns the current sizes of the broadcast queues and caches.
pub(crate) fn queue_usage(node: &Node) -> Vec<QueueUsageView> {
    let pending = node.pending();
    let usage = node.usage();
    let settings = &node.config().broadcast;
    let level = |name: &str, value: usize, max: Option<u64>, help: &str| QueueUsageView {
        name: format!("broadcasts_{name}"),
        value: value as u64,
        max,
        help: help.to_owned(),
    };
    let bytes = |max: u32| Some(u64::from(max));

    vec![
        level("pending", pending.messages, None, "Local broadcasts waiting to be sent."),
        level(
            "pending_bytes",
            pending.bytes,
            bytes(settings.pending_bytes_max),
            "Bytes of local broadcasts waiting to be sent.",
        ),
        level("queued", usage.queued, Some(limits::QUEUE_MAX as u64), "Transmissions waiting to be sent."),
        level("cached", usage.cached, None, "Broadcasts cached for repair requests."),
        level(
            "cached_bytes",
            usage.cached_bytes,
            bytes(settings.cache_bytes_max),
            "Bytes of broadcasts cached for repair requests.",
        ),
        level(
            "held_back",
            usage.held_back,
            None,
            "Broadcasts waiting for an earlier broadcast or a disk write.",
        ),
        level("missing", usage.gaps, None, "Ranges of missing broadcasts."),
        level("wanted", usage.wanted, None, "Missing broadcasts that were announced or requested."),
        level(
            "reassembling",
            usage.reassemblies,
            Some(limits::REASSEMBLIES_MAX as u64),
            "Fragmented broadcasts that are partially received.",
        ),
    ]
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
