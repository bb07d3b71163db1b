//! The requester's side of requests to shards: finds the owner, and queues what the node has no room for.
//!
//! A request is sent again only after its receiver has stated that no task has seen it. The node runs each
//! query at most once (rule C15), so a request is handled at most once.

#![cfg_attr(not(feature = "udp"), allow(dead_code, reason = "only the UDP drivers start requests"))]

use std::collections::VecDeque;
use std::time::Duration;

use bruit_core::limits::{QUERIES_MAX, QUERY_TIME_MAX};
use bruit_core::{Answer, Command, Event, MessageId, NodeId, Notice, Outbox, Query, Rejected, Reply, Time};

use super::Driver;
use super::inbox::{self, FAILED_PREFIX, QUERY_NAME};
use crate::clock::Clock;
use crate::error::{REQUEST_QUEUE_MAX, RequestError};
use crate::oneshot::{Call, ResultSender};

/// The maximum number of requests in flight to one member, so that a failed owner cannot take all slots.
const IN_FLIGHT_PER_OWNER_MAX: usize = QUERIES_MAX / 2;
/// How often waiting requests look for an owner. This reads only local state.
const REVIEW_INTERVAL: Duration = Duration::from_millis(20);
/// The longest delay before a request is sent again to the member that has handed it back.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Outgoing {
    set: String,
    shard: u16,
    bytes: Vec<u8>,
    deadline: Time,
    /// The member that has last handed the request back, and the time from which it may be asked again.
    refused_by: Option<(NodeId, Time)>,
    retry_delay: Duration,
    caller: Caller,
}

/// The channel to a caller. If a panic of the node drops it, the caller still gets a result.
#[derive(Debug)]
struct Caller(Option<ResultSender<Vec<u8>, RequestError>>);

impl Caller {
    fn send(mut self, result: Result<Vec<u8>, RequestError>) {
        if let Some(sender) = self.0.take() {
            sender.send(result);
        }
    }

    fn is_abandoned(&self) -> bool {
        self.0.as_ref().is_none_or(ResultSender::is_abandoned)
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if let Some(sender) = self.0.take() {
            sender.send(Err(RequestError::Unknown));
        }
    }
}

/// A query that occupies one of the node's slots.
#[derive(Debug)]
struct InFlight {
    id: MessageId,
    owner: NodeId,
    /// The request, until the owner replies.
    request: Option<Outgoing>,
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The requests that no owner has, oldest first.
    queue: VecDeque<Outgoing>,
    in_flight: Vec<InFlight>,
    next_review: Time,
    /// Whether requests are being routed. The steps that this takes must not route further requests.
    is_routing: bool,
}

impl Requests {
    pub(super) fn next_wake(&self) -> Option<Time> {
        (!self.queue.is_empty()).then_some(self.next_review)
    }

    /// Returns whether the notice concerns a request, which the application must not see as a query.
    pub(super) fn on_notice(&mut self, notice: &Notice<'_>, clock: &Clock) -> bool {
        let (Notice::Response { query, .. } | Notice::QueryEnded { query, .. }) = notice else {
            return false;
        };
        self.next_review = self.next_review.min(clock.now());
        let Some(index) = self.in_flight.iter().position(|sent| sent.id == *query) else { return false };

        let owner = self.in_flight[index].owner;
        let request = self.in_flight[index].request.take();
        if matches!(notice, Notice::QueryEnded { .. }) {
            self.in_flight.remove(index);
        }

        let Some(request) = request else { return true };
        match outcome(notice) {
            Some(result) => request.caller.send(result),
            None => self.retry(request, owner, clock.now()),
        }
        true
    }

    /// Queues a request that `owner` has not handled.
    fn retry(&mut self, mut request: Outgoing, owner: NodeId, now: Time) {
        request.refused_by = Some((owner, now + request.retry_delay));
        request.retry_delay = RETRY_DELAY_MAX.min(request.retry_delay * 2);
        self.queue.push_front(request);
    }

    fn has_room_for(&self, owner: NodeId) -> bool {
        self.in_flight.iter().filter(|sent| sent.owner == owner).count() < IN_FLIGHT_PER_OWNER_MAX
    }

    /// Fails all requests, because the node handles no further events.
    pub(super) fn on_stopped(&mut self) {
        for request in self.in_flight.drain(..).filter_map(|sent| sent.request) {
            request.caller.send(Err(RequestError::Unknown));
        }
        for request in self.queue.drain(..) {
            request.caller.send(Err(RequestError::Rejected(Rejected::Stopped)));
        }
    }
}

/// Returns the result that a response or the end of a query means, or `None` if no task has seen the request.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other end leaves the outcome unknown")]
fn outcome(notice: &Notice<'_>) -> Option<Result<Vec<u8>, RequestError>> {
    match notice {
        Notice::Response { reply: Reply::This(response), .. } => Some(Ok(response.clone())),
        Notice::Response { reply: Reply::Failed(text), .. } => {
            let reason = text.strip_prefix(FAILED_PREFIX).map(str::to_owned);
            Some(Err(reason.map_or(RequestError::Unknown, RequestError::Failed)))
        }
        Notice::Response { reply: Reply::Nothing, .. } => None,
        Notice::QueryEnded { unable, .. } if !unable.is_empty() => None,
        _ => Some(Err(RequestError::Unknown)),
    }
}

impl Driver {
    /// Queues a request to the owner of a key, and sends it if that is possible now.
    pub(crate) fn start_request(
        &mut self,
        set: &str,
        key: &[u8],
        payload: &[u8],
        within: Duration,
        out: &mut Outbox,
    ) -> Call<Vec<u8>, RequestError> {
        let shard = self.running_shards(set).map(|set| set.shard_of(key)).ok_or(Rejected::Stopped);
        let (shard, bytes) = match shard.and_then(|shard| Ok((shard, inbox::encode(set, key, payload)?))) {
            Ok(routed) => routed,
            Err(rejected) => return Call::failed(RequestError::Rejected(rejected)),
        };
        if self.requests.queue.len() >= REQUEST_QUEUE_MAX {
            return Call::failed(RequestError::Overloaded);
        }

        let now = self.clock.now();
        let (caller, call) = Call::channel();
        self.requests.queue.push_back(Outgoing {
            set: set.to_owned(),
            shard,
            bytes,
            deadline: now + within,
            refused_by: None,
            retry_delay: REVIEW_INTERVAL,
            caller: Caller(Some(caller)),
        });
        self.requests.next_review = now;
        self.route_requests(out);
        call
    }

    /// Sends the waiting requests that can be sent, and sorts those that have arrived.
    pub(super) fn route_requests(&mut self, out: &mut Outbox) {
        if self.requests.is_routing {
            return;
        }

        // A request to this member arrives while it is sent, and a refusal arrives while the inbox is sorted.
        self.requests.is_routing = true;
        while !self.is_stopped() {
            if self.inbox.has_work() {
                self.sort_inbox(out);
            } else if self.requests.next_wake().is_some_and(|wake| wake <= self.clock.now()) {
                self.review_requests(out);
            } else {
                break;
            }
        }
        self.requests.is_routing = false;
    }

    fn review_requests(&mut self, out: &mut Outbox) {
        let now = self.clock.now();
        let mut has_slots = true;

        for request in std::mem::take(&mut self.requests.queue) {
            if request.deadline.since(now) < Duration::from_millis(1) {
                request.caller.send(Err(RequestError::Unavailable));
            } else if self.running_shards(&request.set).is_none() {
                request.caller.send(Err(RequestError::Rejected(Rejected::Stopped)));
            } else if request.caller.is_abandoned() {
                // The caller has given up, and no owner has seen the request.
            } else if has_slots && let Some(owner) = self.owner_for(&request, now) {
                has_slots = self.send_request(request, owner, now, out);
            } else {
                self.requests.queue.push_back(request);
            }
        }
        self.requests.next_review = self.clock.now() + REVIEW_INTERVAL;
    }

    /// Returns the owner of a request's shard, if the request can be sent to it now.
    fn owner_for(&self, request: &Outgoing, now: Time) -> Option<NodeId> {
        let owner = self.running_shards(&request.set)?.owner_of(request.shard)?;
        let is_backing_off = request.refused_by.is_some_and(|(member, until)| member == owner && now < until);

        // A request to a failed member would have an unknown outcome. It can wait for the next owner instead.
        let is_live = || self.node.member(owner).is_some_and(|member| member.state.is_live());
        (!is_backing_off && self.requests.has_room_for(owner) && is_live()).then_some(owner)
    }

    /// Sends a request, or queues it again. Returns whether the node has accepted it.
    fn send_request(&mut self, request: Outgoing, owner: NodeId, now: Time, out: &mut Outbox) -> bool {
        let within = request.deadline.since(now).min(QUERY_TIME_MAX);
        let query = Query::new(QUERY_NAME, request.bytes.clone()).within(within);

        match self.step(Event::Command(Command::QueryTo { members: vec![owner], query }), out) {
            Some(Ok(Answer::Querying(id))) if !self.is_stopped() => {
                self.requests.in_flight.push(InFlight { id, owner, request: Some(request) });
                return true;
            }
            Some(Ok(_)) => request.caller.send(Err(RequestError::Unknown)),
            Some(Err(rejected @ (Rejected::Leaving | Rejected::Stopped))) => {
                request.caller.send(Err(RequestError::Rejected(rejected)));
            }
            // All slots are in use, or this member has not joined yet.
            Some(Err(_)) | None => self.requests.queue.push_back(request),
        }
        false
    }
}
