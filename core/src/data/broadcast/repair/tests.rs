//! The steps of the search and of the final poll, with responses that the test supplies.

use super::*;
use crate::api::config::Config;
use crate::base::limits::FRAGMENT_BYTES;
use crate::data::broadcast::Broadcast;
use crate::tests::lan::{Lan, with_ctx};
use crate::transport::context::Ctx;
use crate::wire::{Content, Fragment};

const ORIGIN: NodeId = NodeId(2);

/// The repair of member 1, which has missed the origin's messages 2 and 3 for `lost_after`.
struct Search {
    lan: Lan,
    broadcast: Broadcast,
    config: Config,
    epoch: u64,
    now: Time,
}

impl Search {
    fn new(members: u64) -> Self {
        Self::after(members, Config::lan("test").broadcast.lost_after)
    }

    /// Like [`new`](Self::new), but the messages have been missing only for `age`.
    fn after(members: u64, age: Duration) -> Self {
        let mut lan = Lan::new(members);
        lan.run(2_000);
        let broadcast = lan.nodes[&1].subsystems().upper.get().broadcast.clone();
        let epoch = lan.nodes[&ORIGIN.0].incarnation().epoch;
        let mut search = Self { now: lan.now, lan, broadcast, config: Config::lan("test"), epoch };

        search.with(|repair, bcx| {
            bcx.log.learn(MessageId { origin: ORIGIN, epoch, seq: 3 }, Duration::ZERO, bcx.cx);
            repair.schedule_requests(ORIGIN, bcx);
        });
        search.give_up(1);
        search.now = search.now + age;
        search
    }

    fn with<R>(&mut self, call: impl FnOnce(&mut Repairs, &mut BroadcastCtx<'_, '_>) -> R) -> R {
        let peers = self.lan.nodes[&1].subsystems().membership.peers();
        let (result, _) = with_ctx(self.now, |cx| {
            let config = &self.config;
            let mut cx =
                Ctx { config, out: cx.out, stats: cx.stats, link: cx.link, signals: cx.signals, ..*cx };
            let (parts, mut bcx) = self.broadcast.parts(peers, &mut cx);
            call(parts.repair, &mut bcx)
        });
        result
    }

    fn give_up(&mut self, seq: u64) {
        let epoch = self.epoch;
        self.with(|_, bcx| bcx.log.give_up(ORIGIN, epoch, (seq, seq), bcx.cx));
    }

    fn request(&mut self) -> Option<(NodeId, Vec<Run>)> {
        let epoch = self.epoch;
        self.with(|repair, bcx| repair.next_request(ORIGIN, epoch, bcx))
    }

    fn respond(&mut self, from: NodeId, state: State) {
        self.with(|repair, bcx| repair.on_states(from, Purpose::Answer(0), &[state], bcx));
    }

    /// Returns the digest of a member that knows the messages, but has evicted them.
    fn denial(&self) -> State {
        State { top: 3, ..State::unknown(ORIGIN, self.epoch) }
    }

    fn offer(&self) -> State {
        State { low: 1, ..self.denial() }
    }

    fn schedule(&self) -> &RequestSchedule {
        &self.broadcast.repair.schedules[&(ORIGIN, self.epoch)]
    }

    /// Runs the poll to its end without advancing the time, and returns the receivers of its requests.
    fn finish_poll(&mut self, response_of: impl Fn(NodeId) -> Option<State>) -> Vec<NodeId> {
        let mut polled = Vec::new();
        for _ in 0..100 {
            if let Some((to, _)) = self.request() {
                polled.push(to);
                if let Some(state) = response_of(to) {
                    self.respond(to, state);
                }
            } else if self.schedule().poll.is_none() {
                return polled;
            }
        }
        panic!("the poll does not end");
    }

    /// Returns for how many seconds the repair waits for an origin that only offers the messages, unless it
    /// waits for ten minutes.
    fn seconds_of_patience(&mut self, each_step: impl Fn(&mut Self)) -> Option<u64> {
        let start = self.now;
        while !self.schedule().patience.has_ended(ORIGIN, self.config.broadcast.lost_after, self.now) {
            if self.now.since(start) >= Duration::from_secs(600) {
                return None;
            }

            each_step(self);
            if let Some((to, _)) = self.request() {
                self.respond(to, self.offer());
            }
            self.now = self.now + Duration::from_millis(250);
        }
        Some(self.now.since(start).as_secs())
    }

    /// Lets one of the two fragments of a requested message arrive. The log rejects the message.
    fn receive_fragment(&mut self, seq: u64, index: u8, from: NodeId) {
        let id = MessageId { origin: ORIGIN, epoch: self.epoch, seq };
        let bytes: &[u8] = if index == 0 { &[0; FRAGMENT_BYTES] } else { &[0; 100] };
        let fragment = Fragment { index, count: 2, bytes };
        let errand = ForwardTask::Keep { age: 1 };
        let publish = Publish { id, hops: 1, errand, content: Content::Piece(fragment) };

        self.with(|repair, bcx| {
            repair.postpone_request_if_in_flight(id, from, &publish, bcx);
            bcx.log.reassembly.add(id.into(), &fragment, bcx.cx);
        });
    }
}

#[test]
fn duplicate_poll_response_causes_no_request() {
    let mut search = Search::new(4);
    let (first, _) = search.request().expect("the poll begins");
    search.respond(first, search.denial());
    search.request().expect("the poll continues");

    search.respond(first, search.denial());
    assert!(search.schedule().due > search.now);
}

#[test]
fn unknown_message_is_polled_beyond_lost_peers() {
    let mut search = Search::new(5);
    search.config.broadcast.lost_peers = 1;

    let unknown = State::unknown(ORIGIN, search.epoch);
    assert_eq!(search.finish_poll(|_| Some(unknown.clone())).len(), 4);
}

#[test]
fn poll_omits_a_message_that_was_declared_lost_meanwhile() {
    let mut search = Search::new(3);
    search.request().expect("the poll begins");
    search.give_up(2);

    let (_, runs) = search.request().expect("the poll continues");
    assert_eq!(runs, [Run { origin: ORIGIN, epoch: search.epoch, first: 3, last: 3 }]);
}

#[test]
fn known_holder_is_polled_first() {
    for holder in [2, 3, 4].map(NodeId) {
        let mut search = Search::new(4);
        let offer = search.offer();
        search.with(|repair, bcx| repair.on_states(holder, Purpose::Tell, &[offer], bcx));

        assert_eq!(search.request().map(|(to, _)| to), Some(holder));
    }
}

#[test]
fn unanswered_poll_is_repeated_later() {
    let mut search = Search::new(3);
    search.finish_poll(|_| None);

    assert_eq!(search.schedule().due, search.now + search.config.broadcast.lost_after);
}

#[test]
fn responder_is_polled_again_after_the_wait_for_a_silent_member() {
    let mut search = Search::new(3);
    let denial = search.denial();

    let polled = search.finish_poll(|id| (id != ORIGIN).then(|| denial.clone()));
    assert_eq!(polled.iter().filter(|id| **id != ORIGIN).count(), 2);
}

#[test]
fn silent_members_share_the_duration_of_one_poll() {
    let mut search = Search::new(5);
    let start = search.now;
    while search.request().is_some() {
        search.now = search.schedule().due;
        assert!(search.now.since(start) < search.config.broadcast.lost_after * 2);
    }
    assert!(search.now > start);
}

#[test]
fn short_lost_after_does_not_shorten_the_wait_for_an_offer() {
    let mut search = Search::new(2);
    search.config.broadcast.lost_after = Duration::from_secs(5);

    assert_eq!(search.seconds_of_patience(|_| {}), Some(30));
}

#[test]
fn arriving_fragments_prolong_the_wait_for_an_offer() {
    let mut search = Search::new(2);

    let receive = |search: &mut Search| search.broadcast.repair.on_full_fragment(ORIGIN, search.now);
    assert_eq!(search.seconds_of_patience(receive), Some(120));
}

#[test]
fn rate_limit_prolongs_the_wait_for_an_offer() {
    let mut search = Search::new(2);
    search.config.broadcast.rate_bytes_max = 100_000;

    assert_eq!(search.seconds_of_patience(|_| {}), Some(120));
}

#[test]
fn short_last_fragment_alone_does_not_restart_the_wait() {
    let wait = |index| Search::new(2).seconds_of_patience(|search| search.receive_fragment(2, index, ORIGIN));

    assert_eq!(wait(1), Some(30));
    assert_eq!(wait(0), None, "a full fragment does");
}

#[test]
fn later_message_restarts_the_wait_only_if_it_can_be_delivered() {
    let wait = |seq, order| {
        let mut search = Search::new(2);
        search.config.broadcast.order = order;
        search.seconds_of_patience(|search| {
            search.receive_fragment(seq, 0, NodeId(3));
            search.receive_fragment(seq, 1, ORIGIN);
        })
    };

    assert_eq!(wait(3, Order::Origin), Some(120));
    assert_eq!(wait(3, Order::Arrival), None);
    assert_eq!(wait(2, Order::Origin), None);
}

/// Returns the attempt at which the origin gets a request, after these members have reported the messages.
/// All deny them later.
fn attempt_at_origin(members: u64, sources: &[u64], stream_ends_at: Time) -> Option<usize> {
    let mut search = Search::after(members, Duration::from_secs(1));
    let schedule = search.broadcast.repair.schedules.get_mut(&(ORIGIN, search.epoch)).expect("a schedule");
    schedule.relayed = 4;
    schedule.relayed_until = stream_ends_at;

    for source in sources {
        let offer = search.offer();
        search.with(|repair, bcx| repair.on_states(NodeId(*source), Purpose::Tell, &[offer], bcx));
    }

    (1..=8).find(|_| {
        let (to, _) = search.request().expect("a member gets the request");
        search.respond(to, search.denial());
        to == ORIGIN
    })
}

// Rule C7.
#[test]
fn origin_is_spared_only_while_its_stream_arrives_through_delegates() {
    assert_eq!(attempt_at_origin(14, &[ORIGIN.0], Time::ZERO), Some(1));
    assert_eq!(attempt_at_origin(13, &[ORIGIN.0], Time::MAX), Some(1));
    assert_eq!(attempt_at_origin(14, &[ORIGIN.0], Time::MAX), Some(4));
}

// Rule C7.
#[test]
#[ignore = "long"]
fn origin_gets_the_fourth_request_among_many_other_sources() {
    assert_eq!(attempt_at_origin(100, &[ORIGIN.0, 3, 4, 5, 6, 7, 8], Time::MAX), Some(4));
}
