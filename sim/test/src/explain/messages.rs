//! Explains which processes have missed which broadcasts.

use core::time::Duration;

use bruit_core::sorted::SortedMap;
use bruit_core::{MessageId, Time};

use super::silence::SilenceCauses;
use crate::base::Index;
use crate::timeline::describe_payload;

/// The maximum number of missed messages that the explanation of a failure lists.
const MESSAGES_MAX: usize = 8;

/// A younger message may still be on its first way, which says nothing about the failure.
const IN_FLIGHT: Duration = Duration::from_secs(2);
/// A younger message may still be repaired. This is the default of `broadcast.lost_after`.
const IN_REPAIR: Duration = Duration::from_secs(30);

/// A message that at least one process has delivered.
#[derive(Clone, Debug)]
struct Message {
    at: Time,
    text: String,
    /// The time at which each process delivered the message.
    delivered_at: SortedMap<Index, Time>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Messages(SortedMap<MessageId, Message>);

impl Messages {
    pub(super) fn delivered(&mut self, now: Time, node: Index, id: MessageId, payload: &[u8]) {
        let new = || Message { at: now, text: describe_payload("", payload), delivered_at: SortedMap::new() };
        self.0.entry(id).or_insert_with(new).delivered_at.insert(node, now);
    }

    /// Returns a sentence for each running process and each message that it is missing.
    pub(super) fn missing(&self, silence: &SilenceCauses, end: Time) -> Vec<(Index, String)> {
        let mut sentences = Vec::new();
        for (id, message) in &self.0 {
            for (node, started) in silence.running() {
                let name = format!("the message{} of {}, sent at {}", message.text, id.origin, message.at);
                match message.delivered_at.get(&node) {
                    Some(delivered_at) if *delivered_at >= started => {}
                    Some(delivered_at) => {
                        sentences.push((
                            node,
                            format!("received {name}, at {delivered_at}, but restarted at {started}"),
                        ));
                    }
                    None if started > message.at => {
                        sentences
                            .push((node, format!("never receives {name}: it started only at {started}")));
                    }
                    None if end.since(message.at) < IN_FLIGHT => {}
                    None if end.since(message.at) < IN_REPAIR => {
                        sentences.push((node, format!("has not yet received {name}")))
                    }
                    None => sentences.push((node, format!("never receives {name}"))),
                }
            }
        }

        sentences.truncate(MESSAGES_MAX);
        sentences
    }
}
