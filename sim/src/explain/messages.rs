//! Which broadcasts some processes do not have, and why.

use std::collections::BTreeMap;

use bruit_core::{MessageId, Time};

use super::silence::Silence;
use crate::base::Index;
use crate::checks::timeline::describe_payload;

/// The most messages that are told of.
const MESSAGES_MAX: usize = 8;

/// A message that some process has.
#[derive(Clone, Debug)]
struct Message {
    at: Time,
    text: String,
    /// The processes that were given the message, and when.
    had: BTreeMap<Index, Time>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Messages(BTreeMap<MessageId, Message>);

impl Messages {
    pub(super) fn delivered(&mut self, now: Time, node: Index, id: MessageId, payload: &[u8]) {
        let new = || Message { at: now, text: describe_payload("", payload), had: BTreeMap::new() };
        self.0.entry(id).or_insert_with(new).had.insert(node, now);
    }

    /// The processes that run without a message that others have, each with a sentence.
    pub(super) fn missing(&self, silence: &Silence) -> Vec<(Index, String)> {
        let mut all = Vec::new();
        for (id, message) in &self.0 {
            for (node, started) in silence.running() {
                let name = format!("the message{} of {}, sent at {}", message.text, id.origin, message.at);
                match message.had.get(&node) {
                    Some(had) if *had >= started => {}
                    Some(had) => {
                        all.push((node, format!("received {name}, at {had}, but restarted at {started}")));
                    }
                    None if started > message.at => {
                        all.push((node, format!("never receives {name}: it started only at {started}")));
                    }
                    None => all.push((node, format!("never receives {name}"))),
                }
            }
        }
        all.truncate(MESSAGES_MAX);
        all
    }
}
