//! Requests to and from members of release 0.1.4, which carries each in a direct query (rule J7).
//!
//! | Reply | Meaning |
//! |---|---|
//! | `This` | The task has responded. |
//! | `Nothing` | No task has seen the request, so it may be sent again. |
//! | `Failed`, starting with `failed: ` | The task has reported a failure. |
//! | any other `Failed` | The task has dropped the request, so the outcome is unknown. |

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::{self, Body, Outcome};
use super::owner::{Arrival, Source};
use crate::api::command::{Answer, Query};
use crate::api::reply::Reply;
use crate::api::request::RequestId;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{QUERIES_MAX, QUERY_BYTES_MAX, QUERY_TIME_MAX};
use crate::base::time::Time;
use crate::data::query::{Queries, REQUEST_QUERY};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::Capability;

/// The maximum length of a key and its payload together. The rest of a query has room for any set's name.
pub(super) const BYTES_MAX: usize = 900;
/// The maximum number of requests in flight to one member, so that a failed owner cannot take all slots.
const IN_FLIGHT_PER_OWNER_MAX: usize = QUERIES_MAX / 2;
const FAILED_PREFIX: &str = "failed: ";

/// Returns whether a request of `len` bytes must be sent to `owner` as a query.
pub(super) fn is_needed(owner: NodeId, len: usize, peers: Peers<'_>) -> bool {
    let is_old = |id| !peers.supports(id, Capability::Requests);

    // A member drops the frames that it should forward if its release does not know them.
    is_old(owner)
        || !peers.has_request_channels()
        || len <= BYTES_MAX && peers.intermediary_for(owner).is_some_and(is_old)
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct InFlight {
    query: MessageId,
    owner: NodeId,
    /// The number of the request, until the owner replies.
    number: Option<u64>,
}

/// This node's requests that travel as queries, by their numbers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct QuerySlots {
    unsent: BTreeSet<(NodeId, u64)>,
    in_flight: Vec<InFlight>,
}

impl QuerySlots {
    pub(super) fn push(&mut self, owner: NodeId, number: u64) {
        self.unsent.insert((owner, number));
    }

    pub(super) fn is_unsent(&self, owner: NodeId, number: u64) -> bool {
        self.unsent.contains(&(owner, number))
    }

    pub(super) fn withdraw(&mut self, owner: NodeId, number: u64) {
        self.unsent.remove(&(owner, number));
    }

    /// Takes the oldest unsent request whose owner has a free slot.
    pub(super) fn pop(&mut self) -> Option<(NodeId, u64)> {
        let has_slot = |owner| {
            self.in_flight.iter().filter(|sent| sent.owner == owner).count() < IN_FLIGHT_PER_OWNER_MAX
        };
        let next_owner = |(owner, _): &&(NodeId, u64)| self.unsent.range((*owner, u64::MAX)..).next();

        let heads = core::iter::successors(self.unsent.first(), next_owner);
        let oldest = *heads.filter(|(owner, _)| has_slot(*owner)).min_by_key(|(_, number)| *number)?;
        self.unsent.take(&oldest)
    }

    /// Sends a request, and returns whether the node has accepted its query.
    pub(super) fn send(
        &mut self,
        (owner, number): (NodeId, u64),
        (body, deadline): (Body<'_>, Time),
        queries: &mut Queries,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> bool {
        // A query to a member that is shown as Down would end as if it had been sent.
        if peers.receiver(owner).is_none() {
            return false;
        }

        let mut bytes = Vec::new();
        body.encode(&mut bytes);
        let query = Query::new(REQUEST_QUERY, bytes).within(deadline.since(cx.now).min(QUERY_TIME_MAX));
        let Ok(Answer::Querying(query)) = queries.start_request(owner, query, peers, cx) else {
            return false;
        };
        self.in_flight.push(InFlight { query, owner, number: Some(number) });
        true
    }

    /// Returns the owner, the number and the outcome of the request that a reply ends.
    pub(super) fn on_reply(&mut self, query: MessageId, reply: Reply) -> Option<(NodeId, u64, Outcome)> {
        let outcome = match reply {
            Reply::This(response) => Outcome::Response(response),
            Reply::Nothing => Outcome::Moved,
            Reply::Failed(text) => text
                .strip_prefix(FAILED_PREFIX)
                .map_or(Outcome::Dropped, |reason| Outcome::Failed(reason.into())),
        };

        let sent = self.in_flight.iter_mut().find(|sent| sent.query == query)?;
        Some((sent.owner, sent.number.take()?, outcome))
    }

    /// Frees the slot of a query, and returns its request like [`on_reply`](Self::on_reply) if it has no reply.
    pub(super) fn on_ended(&mut self, query: MessageId, was_sent: bool) -> Option<(NodeId, u64, Outcome)> {
        let index = self.in_flight.iter().position(|sent| sent.query == query)?;
        let InFlight { owner, number, .. } = self.in_flight.remove(index);
        Some((owner, number?, if was_sent { Outcome::Dropped } else { Outcome::Moved }))
    }
}

/// Describes a request that has arrived as a query. Its number is too high for that of any other request.
pub(super) fn arrival(query: MessageId, within: Duration, peers: Peers<'_>, now: Time) -> Arrival {
    Arrival {
        id: RequestId { sender: query.origin, boot: query.epoch, number: query.seq },
        source: Source::Query(query),
        timeout: within,
        deadline: now + within,
        round_trip: peers.unloaded_round_trip(query.origin).unwrap_or_default(),
    }
}

/// Converts an outcome into the reply to a query.
pub(super) fn reply(outcome: Outcome) -> Reply {
    match outcome.limited_to(QUERY_BYTES_MAX) {
        Outcome::Response(response) => Reply::This(response),
        Outcome::Failed(reason) => {
            let mut text = alloc::format!("{FAILED_PREFIX}{reason}");
            message::truncate(&mut text, QUERY_BYTES_MAX);
            Reply::Failed(text)
        }
        Outcome::Dropped => Reply::Failed("the task has dropped the request".into()),
        Outcome::Moved | Outcome::Expired | Outcome::Full => Reply::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::NAME_BYTES_MAX;

    #[test]
    fn longest_request_fits_a_query() {
        let mut bytes = Vec::new();
        Body { set: &"s".repeat(NAME_BYTES_MAX), key: &[], payload: &[7; BYTES_MAX] }.encode(&mut bytes);
        assert!(REQUEST_QUERY.len() + bytes.len() <= QUERY_BYTES_MAX);
    }
}
