//! A query sent by this node: its recipients and their responses (rule C14).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::request::Request;
use crate::api::action::Notice;
use crate::base::collections::one_by_one;
use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;

/// The state of one recipient's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Progress {
    Awaited,
    /// It has failed or left before it has responded.
    Gone,
    Responded,
    /// It knows no queries.
    Unable,
}

/// Whether a response is new or a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    New,
    Repeated,
    /// The direct query was not sent to that member.
    Unasked,
}

/// A query that this node has sent and that is awaiting responses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct OutgoingQuery {
    pub(super) id: MessageId,
    /// No response counts from this time on.
    pub(super) ends: Time,
    members: BTreeMap<NodeId, Progress>,
    /// What a direct query retransmits.
    pub(super) request: Option<Request>,
}

impl OutgoingQuery {
    /// A query to these members; with each, whether it knows queries.
    pub(super) fn new(
        id: MessageId,
        ends: Time,
        members: impl Iterator<Item = (NodeId, bool)>,
        now: Time,
    ) -> Self {
        let progress = |is_able| if is_able { Progress::Awaited } else { Progress::Unable };
        let members = one_by_one(members.map(|(id, is_able)| (id, progress(is_able))));
        let mut asked = Self { id, ends, members, request: None };
        asked.end_if_complete(now);
        asked
    }

    /// Notes the response of a member, also of one that has joined since.
    pub(super) fn take(&mut self, from: NodeId, now: Time) -> Taken {
        if self.request.as_ref().is_some_and(|request| !request.is_for(from)) {
            return Taken::Unasked;
        }
        if self.members.insert(from, Progress::Responded) == Some(Progress::Responded) {
            return Taken::Repeated;
        }
        self.end_if_complete(now);
        Taken::New
    }

    pub(super) fn awaits(&self, id: NodeId) -> bool {
        self.members.get(&id) == Some(&Progress::Awaited)
    }

    /// Returns the time of the next transmission of a direct query, unless the query ends first.
    pub(super) fn next_retry(&self) -> Option<Time> {
        self.request.as_ref().map(|request| request.next).filter(|next| *next < self.ends)
    }

    pub(super) fn on_gone(&mut self, id: NodeId, now: Time) {
        if let Some(progress) = self.members.get_mut(&id)
            && *progress == Progress::Awaited
        {
            *progress = Progress::Gone;
            self.end_if_complete(now);
        }
    }

    /// Ends the query with the next tick, if nobody is awaited any more.
    fn end_if_complete(&mut self, now: Time) {
        if !self.members.values().any(|progress| *progress == Progress::Awaited) {
            self.ends = self.ends.min(now);
        }
    }

    /// The notice that ends the query.
    pub(super) fn end(self) -> Notice<'static> {
        let of = |wanted: &[Progress]| -> Vec<NodeId> {
            let members = self.members.iter().filter(|(_, progress)| wanted.contains(progress));
            members.map(|(id, _)| *id).collect()
        };
        Notice::QueryEnded {
            query: self.id,
            silent: of(&[Progress::Awaited, Progress::Gone]),
            unable: of(&[Progress::Unable]),
        }
    }
}
