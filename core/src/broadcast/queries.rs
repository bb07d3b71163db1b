//! Broadcasts that carry queries. They are delivered to the query subsystem instead of the application (rule
//! C14).

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Broadcast;
use crate::api::command;
use crate::base::id::MessageId;
use crate::context::Ctx;
use crate::error::Rejected;
use crate::membership::Peers;
use crate::wire::{Item, QUERY_TOPIC};

/// The queries delivered during this call, each with its age and payload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct DeliveredQueries {
    delivered: VecDeque<(MessageId, Duration, Box<[u8]>)>,
    /// Whether this node plays a member that knows no queries, and takes them for messages.
    are_unknown: bool,
}

impl DeliveredQueries {
    pub(super) fn is_one(&self, item: &Item<'_>) -> bool {
        item.topic() == QUERY_TOPIC && !self.are_unknown
    }

    pub(super) fn take(&mut self, id: MessageId, age: Duration, payload: &[u8]) {
        self.delivered.push_back((id, age, payload.into()));
    }
}

impl Broadcast {
    /// Sends a question to all members.
    pub(crate) fn ask(
        &mut self,
        question: Vec<u8>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<MessageId, Rejected> {
        self.send(&command::Broadcast::new(QUERY_TOPIC, question), peers, cx)
    }

    /// Removes the oldest question that was delivered.
    pub(crate) fn next_question(&mut self) -> Option<(MessageId, Duration, Box<[u8]>)> {
        self.questions.delivered.pop_front()
    }

    /// Takes queries for messages from here on, as members of earlier versions.
    pub(crate) const fn know_no_queries(&mut self) {
        self.questions.are_unknown = true;
    }
}
