//! Queries: one member asks, and each member that it means responds to it alone (rule C14).
//!
//! ```text
//! ask ─► a broadcast ─► application ─► respond ─► at a random time ─► asker ─► Response, once for each member
//!                                                      ▲    arrived ◄──┘
//!                                                      └── sent again until then, or until the deadline
//! ```
//!
//! A direct query goes to named members instead of being broadcast, and is answered in the same way (rule C15).
//!
//! Files: `direct` (sending and deduplicating direct queries), `request` (what a direct query retransmits),
//! `outgoing` (a query of this node, and who has responded), `incoming` (a query that waits for the response of this node).

mod direct;
mod incoming;
mod outgoing;
mod request;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeMap;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::Boot;
use crate::api::command::{Answer, Query};
use crate::api::reply::Reply;
use crate::base::deadlines::Deadlines;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{
    QUERIES_MAX, QUERY_BYTES_MAX, QUERY_NAME_BYTES_MAX, QUERY_TIME_MAX, QUESTIONS_MAX, TAGS_BYTES_MAX,
    ZONE_BYTES_MAX,
};
use crate::base::rng::{Rng, Stream};
use crate::base::tags::{self, TagError, Tags};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::{Field, Rejected};
use crate::membership::{Attempt, Peers};
use crate::reconcile::Partner;
use crate::wire::{self, QueryPayload, Response, ResponseBody};
use direct::SlotTable;
use incoming::IncomingQuery;
use outgoing::{OutgoingQuery, Taken};

/// How far apart the responses of a group come on average. The buffer of the asker's socket has room for those of half a second, so a
/// short pause of the asker loses none.
const RESPONSE_EVERY: Duration = Duration::from_millis(5);

/// The deadlines of queries. Those that are due together fire in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Timer {
    /// A response must be sent, or the time of a query of another member has passed.
    Respond,
    /// The time of an own query has passed.
    End,
    /// A direct query must be retransmitted.
    Retry,
}

/// The queries of one node: those that it asks, and those that it is asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Queries {
    me: NodeId,
    asked: Vec<OutgoingQuery>,
    asked_max: usize,
    /// The epoch and the number of the latest own query.
    latest: (u64, u64),
    open: Vec<IncomingQuery>,
    /// The number of direct queries that this process has started.
    started: u64,
    /// The latest direct queries of each requester.
    seen: BTreeMap<NodeId, SlotTable>,
    deadlines: Deadlines<Timer>,
    rng: Rng,
}

impl Queries {
    pub(crate) fn new(boot: &Boot) -> Self {
        Self {
            me: boot.id,
            asked: Vec::new(),
            asked_max: QUERIES_MAX,
            latest: (0, 0),
            open: Vec::new(),
            started: 0,
            seen: BTreeMap::new(),
            deadlines: Deadlines::new(),
            rng: Rng::new(boot.seed, Stream::Queries),
        }
    }

    /// Replaces the limit on this node's queries with a tiny one, for simulations.
    pub(crate) const fn shrink_limits(&mut self) {
        self.asked_max = 2;
    }

    /// Draws from a new seed from here on.
    pub(crate) fn on_seed(&mut self, seed: [u8; 32]) {
        self.rng = Rng::new(seed, Stream::Queries);
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        self.deadlines.next()
    }

    /// Checks a query, and returns the payload of the broadcast that asks it.
    pub(crate) fn question(&self, query: &Query) -> Result<Vec<u8>, Rejected> {
        let tags = self.validate(query)?;
        let within = u32::try_from(query.within.as_millis()).expect("an hour");
        Ok(QueryPayload::encode(within, &query.name, &query.zone, &tags, &query.payload))
    }

    /// Checks a query against the limits, and returns its encoded tags.
    fn validate(&self, query: &Query) -> Result<Vec<u8>, Rejected> {
        let Query { name, payload, zone, tags, within } = query;
        at_most(Field::QueryName, name.len(), QUERY_NAME_BYTES_MAX)?;
        at_most(Field::Query, payload.len(), QUERY_BYTES_MAX)?;
        at_most(Field::Zone, zone.len(), ZONE_BYTES_MAX)?;
        let tags = tags::encode(tags).map_err(|error| match error {
            TagError::Invalid { key } => Rejected::InvalidTag { key },
            TagError::TooLong { len } => Rejected::Oversized { what: Field::Tags, len, max: TAGS_BYTES_MAX },
        })?;
        if *within < Duration::from_millis(1) || *within > QUERY_TIME_MAX {
            return Err(Rejected::QueryTime);
        }
        let len = self.asked.len() + 1;
        if len > self.asked_max {
            return Err(Rejected::TooMany { what: Field::Queries, len, max: self.asked_max });
        }
        Ok(tags)
    }

    /// Collects the responses to a query that was just sent.
    pub(crate) fn on_asked(&mut self, id: MessageId, query: &Query, peers: Peers<'_>, cx: &Ctx<'_>) {
        let tags = tags::encode(&query.tags).expect("a query was checked");
        let tags = Tags::trusted(&tags);
        let own = peers.has(&query.zone, &tags).then_some((self.me, true));
        let members = peers.to_query(&query.zone, &tags).chain(own);
        self.latest = (id.epoch, id.seq);
        self.asked.push(OutgoingQuery::new(id, cx.now + query.within, members, cx.now));
        self.arm(cx);
    }

    /// Takes a question that a broadcast has brought, `age` after it was sent.
    pub(crate) fn on_question(
        &mut self,
        id: MessageId,
        age: Duration,
        bytes: &[u8],
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let question = match QueryPayload::read(bytes) {
            Ok(question) => question,
            Err(error) => return cx.stats.count_undecodable(error),
        };
        if id.is_direct() || !peers.is_in_group() || !peers.has(question.zone, &question.tags) {
            return;
        }
        let whole = Duration::from_millis(question.within.into()).min(QUERY_TIME_MAX);
        let within = whole.saturating_sub(age);
        if within.is_zero() {
            cx.stats.queries_late += 1;
            return;
        }
        // A process that has started again waits for nothing that the former one has asked.
        let is_of_asker = |open: &IncomingQuery| open.id.origin == id.origin && !open.id.is_direct();
        self.open.retain(|open| !is_of_asker(open) || open.id.epoch >= id.epoch);
        let of_asker = self.open.iter().filter(|open| is_of_asker(open)).count();
        if of_asker >= QUERIES_MAX || self.open.len() >= QUESTIONS_MAX {
            cx.stats.queries_refused += 1;
            return;
        }
        let members = u32::try_from(peers.others() + 1).unwrap_or(u32::MAX);
        let spread = RESPONSE_EVERY.saturating_mul(members).min(whole / 2);
        let first = cx.now + self.rng.jitter(spread.saturating_sub(age));
        self.open.push(IncomingQuery::new(id, first, cx.now + within));
        self.arm(cx);
        let (name, payload) = (question.name.to_string(), question.payload.to_vec());
        cx.out.notify(Notice::Query { id, name: name.into(), payload: payload.into(), within });
    }

    /// Responds to a query, for the application.
    pub(crate) fn respond(
        &mut self,
        id: MessageId,
        response: Reply,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        at_most(Field::Response, response.bytes(), QUERY_BYTES_MAX)?;
        let open = self.open.iter_mut().find(|open| open.id == id && open.ends > cx.now);
        if !open.is_some_and(|open| open.respond(response)) {
            return Err(Rejected::NoQuery);
        }
        self.send_due(peers, cx);
        Ok(Answer::Done)
    }

    pub(crate) fn on_message(
        &mut self,
        from: Partner,
        message: &wire::Queries<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        if !peers.is_in_group() {
            cx.stats.dropped_stopped += 1;
            return;
        }
        let Response { epoch, seq, says } = match message {
            wire::Queries::Response(response) => *response,
            wire::Queries::DirectQuery(query) => return self.on_direct(from.id, query, peers, cx),
        };
        match says {
            ResponseBody::This(bytes) => {
                self.on_response(from, (epoch, seq), Reply::This(bytes.to_vec()), peers, cx)
            }
            ResponseBody::Nothing => self.on_response(from, (epoch, seq), Reply::Nothing, peers, cx),
            ResponseBody::Failed(reason) => {
                self.on_response(from, (epoch, seq), Reply::Failed(reason.to_string()), peers, cx);
            }
            ResponseBody::Arrived => {
                let id = MessageId { origin: from.id, epoch, seq };
                self.open.retain(|open| open.id != id || !open.is_sent());
                self.arm(cx);
            }
        }
    }

    /// Takes the response of another member, and confirms it.
    fn on_response(
        &mut self,
        from: Partner,
        (epoch, seq): (u64, u64),
        reply: Reply,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let id = MessageId { origin: self.me, epoch, seq };
        let is_asked = if id.is_direct() { self.has_started(id, peers) } else { (epoch, seq) <= self.latest };
        if peers.receiver(from.id).is_none() || !is_asked {
            cx.stats.responses_unasked += 1;
            return;
        }
        self.take(from.id, id, reply, cx);
        cx.send(from.addr, from.id, &Response { epoch, seq, says: ResponseBody::Arrived }.into());
    }

    /// Hands a response to the application, if it is the first one of its member and in time (rule C14).
    fn take(&mut self, from: NodeId, query: MessageId, reply: Reply, cx: &mut Ctx<'_>) {
        let asked = self.asked.iter_mut().find(|asked| asked.id == query && asked.ends > cx.now);
        match asked.map(|asked| asked.take(from, cx.now)) {
            Some(Taken::New) => {
                cx.out.notify(Notice::Response { query, from, reply });
                self.arm(cx);
            }
            Some(Taken::Repeated) => cx.stats.responses_repeated += 1,
            Some(Taken::Unasked) => cx.stats.responses_unasked += 1,
            None => cx.stats.responses_late += 1,
        }
    }

    /// Ends the wait for a member that has failed or left.
    pub(crate) fn on_member_gone(&mut self, id: NodeId, cx: &Ctx<'_>) {
        if !self.asked.is_empty() {
            self.asked.iter_mut().for_each(|asked| asked.on_gone(id, cx.now));
            self.arm(cx);
        }
    }

    pub(crate) fn on_tick(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        while let Some(timer) = self.deadlines.pop_due(cx.now) {
            match timer {
                Timer::Respond => self.send_due(peers, cx),
                Timer::End => self.end_where(|asked| asked.ends <= cx.now, cx.out),
                Timer::Retry => self.send_direct(peers, cx),
            }
            self.arm(cx);
        }
    }

    /// Ends a query before its timeout.
    pub(crate) fn cancel(&mut self, query: MessageId, cx: &mut Ctx<'_>) -> Answer {
        self.end_where(|asked| asked.id == query, cx.out);
        self.arm(cx);
        Answer::Done
    }

    /// Ends all queries when the node stops.
    pub(crate) fn on_stopped(&mut self, cx: &mut Ctx<'_>) {
        self.end_where(|_| true, cx.out);
        self.open.clear();
        self.deadlines.clear();
    }

    fn end_where(&mut self, is_over: impl Fn(&OutgoingQuery) -> bool, out: &mut crate::link::Outbox) {
        for asked in self.asked.extract_if(.., |asked| is_over(asked)) {
            out.notify(asked.end());
        }
    }

    /// Sends the responses whose time has come, and forgets the queries that are over.
    fn send_due(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.open.retain(|open| open.ends > cx.now);
        let pause = peers.timeout().unwrap_or(cx.config.membership.probe_timeout);
        for open in self.open.iter_mut().filter(|open| open.id.origin != self.me) {
            let MessageId { origin, epoch, seq } = open.id;
            let attempt = Attempt::retry_if(open.is_sent());
            if let Some(response) = open.due(pause, cx.now)
                && let Some(addr) = peers.receiver(origin)
            {
                let message = Response { epoch, seq, says: says(response) }.into();
                peers.send(Partner { id: origin, addr }, &message, attempt, &mut self.rng, cx);
            }
        }
        // What this node has asked itself needs no datagram.
        let (me, mut own) = (self.me, Vec::new());
        self.open.retain_mut(|open| {
            let id = open.id;
            let reply = if id.origin == me { open.due(pause, cx.now) } else { None };
            own.extend(reply.map(|reply| (id, reply.clone())));
            reply.is_none()
        });
        for (id, reply) in own {
            self.take(self.me, id, reply, cx);
        }
        self.arm(cx);
    }

    fn arm(&mut self, cx: &Ctx<'_>) {
        let respond = self.open.iter().map(IncomingQuery::next_wake).min();
        let end = self.asked.iter().map(|asked| asked.ends).min();
        let retry = self.asked.iter().filter_map(OutgoingQuery::next_retry).min();
        for (timer, at) in [(Timer::Respond, respond), (Timer::End, end), (Timer::Retry, retry)] {
            match at {
                Some(at) => self.deadlines.arm(timer, at, cx.now),
                None => self.deadlines.cancel(timer),
            }
        }
    }

    pub(crate) fn check(&self) {
        assert!(self.asked.len() <= QUERIES_MAX, "own queries are bounded");
        assert!(self.open.len() <= QUESTIONS_MAX, "queries of others are bounded");
    }
}

fn says(reply: &Reply) -> ResponseBody<'_> {
    match reply {
        Reply::This(payload) => ResponseBody::This(payload),
        Reply::Nothing => ResponseBody::Nothing,
        Reply::Failed(reason) => ResponseBody::Failed(reason),
    }
}

const fn at_most(what: Field, len: usize, max: usize) -> Result<(), Rejected> {
    if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
}
