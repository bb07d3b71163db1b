//! Request tests with a few nodes, whose applications the tests play.

mod abandoned;
mod limits;
mod mixed_lengths;
mod responses;

use core::time::Duration;
use std::vec::Vec;

use super::channel::FLUSH_FRAMES_MAX;
use super::{RequestFailure, RequestId, RequestReply, ShardRequest, TakenRequest};
use crate::api::command::{Answer, Command};
use crate::api::config::{Config, ElectionMode};
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::limits::{QUERY_TIME_MAX, REQUEST_BYTES_MAX};
use crate::base::sorted::SortedMap;
use crate::coordination::shards::{ShardChange, ShardSet};
use crate::membership::quorum::Voters;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

const SET: &str = "orders";
/// The only voter. It owns no shard.
const SENDER: u64 = 1;
const OWNER: u64 = 2;
/// A member that has weight 0 at first.
const STANDBY: u64 = 3;

type Outcome = Result<Vec<u8>, RequestFailure>;

struct Cluster {
    lan: Lan,
    /// Whether the applications take each request at once, and respond with its payload.
    echoes: bool,
    /// The requests that were taken, with the member that took each.
    taken: Vec<(u64, TakenRequest)>,
    results: SortedMap<RequestId, Outcome>,
}

impl Cluster {
    fn new() -> Self {
        Self::with(&Config::lan("test"))
    }

    /// Returns three members, of which one owns the only shard.
    fn with(config: &Config) -> Self {
        let mut config = config.clone();
        config.election.mode = ElectionMode::Lease;
        let mut cluster =
            Self { lan: Lan::new(0), echoes: true, taken: Vec::new(), results: SortedMap::new() };

        for id in [SENDER, OWNER, STANDBY] {
            let node = Node::new(boot(id, 1), config.clone(), cluster.lan.now).expect("a valid node");
            cluster.lan.nodes.insert(id, node);
            cluster.lan.command(id, Command::NewCluster);
            cluster
                .lan
                .command(id, Command::NameVoters(Voters::with_ids([(NodeId(SENDER), "node-1".into())])));
            cluster.lan.command(id, Command::Join { seeds: vec![addr(SENDER)] });
            cluster.set_weight(id, (id == OWNER).into());
        }

        cluster.run(8_000);
        assert!(cluster.token(OWNER).is_some());
        cluster
    }

    fn set_weight(&mut self, id: u64, weight: u16) {
        self.lan.command(id, Command::OpenShards(ShardSet::new(SET, 1).weight(weight)));
    }

    fn hand_over(&mut self) {
        self.set_weight(STANDBY, 1);
        self.run(11_000);
        self.set_weight(OWNER, 0);
    }

    fn token(&self, id: u64) -> Option<u64> {
        self.lan.nodes.get(&id)?.shards(SET)?.token(0, self.lan.now)
    }

    fn send(&mut self, from: u64, payload: impl Into<Vec<u8>>) -> RequestId {
        self.send_within(from, payload, ShardRequest::TIMEOUT)
    }

    fn send_within(&mut self, from: u64, payload: impl Into<Vec<u8>>, within: Duration) -> RequestId {
        self.lan.command(from, Command::Request(ShardRequest::new(SET, "key", payload).within(within)));
        let Some((_, Ok(Answer::RequestStarted(id)))) = self.lan.answers.pop() else { panic!("no id") };
        id
    }

    fn take(&mut self, id: u64) -> Option<TakenRequest> {
        let token = self.token(id)?;
        self.lan.command(id, Command::TakeRequest { set: SET.into(), shard: 0, token });

        let index =
            self.lan.notices.iter().rposition(|(_, notice)| matches!(notice, Notice::RequestTaken(_)))?;
        let (_, Notice::RequestTaken(request)) = self.lan.notices.remove(index) else { unreachable!() };
        self.taken.push((id, request.clone()));
        Some(request)
    }

    fn reply(&mut self, owner: u64, id: RequestId, reply: RequestReply) {
        self.lan.command(owner, Command::AnswerRequest { id, reply });
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.lan.run(1);
            for id in [OWNER, STANDBY] {
                while self.echoes
                    && self.lan.nodes.get(&id).is_some_and(|node| node.requests().has_request(SET, 0))
                    && let Some(request) = self.take(id)
                {
                    self.reply(id, request.id, RequestReply::Response(request.payload));
                }
            }

            for (member, notice) in core::mem::take(&mut self.lan.notices) {
                self.on_notice(member, notice);
            }
        }
    }

    fn on_notice(&mut self, member: u64, notice: Notice<'static>) {
        if let Notice::RequestEnded { id, result } = notice {
            assert_eq!(self.results.insert(id, result), None, "a request has one result");
        } else if let Notice::Shard { shard, change: ShardChange::Release { token }, .. } = notice {
            self.lan.command(member, Command::ReleaseShard { set: SET.into(), shard, token });
        } else {
            assert!(!matches!(
                notice,
                Notice::Query { .. } | Notice::Response { .. } | Notice::QueryEnded { .. }
            ));
        }
    }

    /// Runs until a request has its result.
    fn result(&mut self, id: RequestId) -> Outcome {
        for _ in 0..60_000 {
            if let Some(result) = self.results.get(&id) {
                return result.clone();
            }
            self.run(1);
        }
        panic!("{id} has no result");
    }

    fn call(&mut self, from: u64, payload: impl Into<Vec<u8>>) -> Outcome {
        let id = self.send(from, payload);
        self.result(id)
    }

    fn takers(&self) -> Vec<u64> {
        self.taken.iter().map(|(member, _)| *member).collect()
    }

    fn frames(&self) -> u64 {
        self.lan.kinds.get(&Kind::ChannelFrame).copied().unwrap_or(0)
    }

    fn assert_nothing_is_left(&self) {
        assert!(self.lan.nodes.values().all(|node| node.requests().bytes() == 0));
    }
}

fn pattern(len: usize) -> Vec<u8> {
    (0..=250).cycle().take(len).collect()
}

#[test]
fn sequential_requests_take_two_datagrams_each_and_an_idle_channel_is_silent() {
    let mut cluster = Cluster::new();
    for _ in 0..50 {
        assert_eq!(cluster.call(SENDER, "ping"), Ok(b"ping".into()));
    }

    cluster.run(5_000);
    assert_eq!(cluster.frames(), 2 * 50 + 1, "only the last response needs an acknowledgement of its own");
    cluster.assert_nothing_is_left();
}

#[test]
fn concurrent_requests_share_datagrams() {
    let mut cluster = Cluster::new();
    let ids: Vec<_> = (0..64).map(|_| cluster.send(SENDER, pattern(100))).collect();
    cluster.run(4);

    assert!(ids.iter().all(|id| cluster.results[id].is_ok()));
    assert!(cluster.frames() < 32, "{} frames", cluster.frames());
}

#[test]
fn large_window_is_sent_in_several_events() {
    let mut cluster = Cluster::new();
    let burst = |cluster: &mut Cluster| [(); 8].map(|()| cluster.send(SENDER, vec![7; 60_000]));
    for id in burst(&mut cluster) {
        assert!(cluster.result(id).is_ok());
    }
    cluster.run(10);
    burst(&mut cluster);

    let now = cluster.lan.now;
    let sender = cluster.lan.nodes.get_mut(&SENDER).expect("the sender runs");
    let mut out = crate::transport::link::Outbox::new();
    sender.handle_into(Event::Tick, now, &mut out);

    let frames = out.datagrams().filter(|(to, _)| *to == addr(OWNER)).count();
    assert_eq!(frames as u64, FLUSH_FRAMES_MAX);
    assert_eq!(sender.next_wake(), Some(now + Duration::from_nanos(1)));
}

#[test]
fn request_to_this_member_sends_nothing() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.call(OWNER, "ping"), Ok(b"ping".into()));
    assert_eq!(cluster.frames(), 0);
}

// Rules J1 and J2.
#[test]
fn messages_of_every_size_arrive_once_despite_loss_and_duplicates() {
    let mut cluster = Cluster::new();
    cluster.lan.loss = 20;
    let sizes = [0, 1, 995, 996, 997, 1_014, 1_015, 2_048, 30_000, REQUEST_BYTES_MAX - 3];
    let ids = sizes.map(|len| cluster.send(SENDER, pattern(len)));

    let mut recorded = Vec::new();
    while cluster.results.len() < ids.len() {
        recorded.extend(cluster.lan.in_flight.values().cloned());
        cluster.run(1);
    }
    for (from, to, bytes) in recorded {
        let receiver = (1..=3).find(|id| addr(*id) == to).expect("a member");
        cluster.lan.event(receiver, Event::Datagram { from, bytes: &bytes });
    }
    cluster.run(1_000);

    assert!(ids.iter().zip(sizes).all(|(id, len)| cluster.results[id] == Ok(pattern(len))));
    assert_eq!(cluster.taken.len(), ids.len());
    cluster.assert_nothing_is_left();
}

#[test]
fn short_request_overtakes_long_ones() {
    let mut cluster = Cluster::new();
    let long = [(); 4].map(|()| cluster.send(SENDER, pattern(60_000)));
    assert!(cluster.call(SENDER, "short").is_ok());
    assert!(long.iter().all(|id| !cluster.results.contains_key(id)));
}

#[test]
fn each_reply_reaches_the_sender() {
    let too_long = RequestFailure::Failed("response too long: 65537 bytes, maximum 65536".into());
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };

    for (reply, failure) in [
        (RequestReply::Failed("no stock".into()), RequestFailure::Failed("no stock".into())),
        (RequestReply::Dropped, RequestFailure::Unknown),
        (RequestReply::Response(pattern(REQUEST_BYTES_MAX + 1)), too_long),
    ] {
        let id = cluster.send(SENDER, "order");
        cluster.run(5);
        assert_eq!(cluster.take(OWNER).map(|request| (request.id, request.key)), Some((id, b"key".into())));

        cluster.reply(OWNER, id, reply);
        cluster.run(5);
        assert_eq!(cluster.results[&id], Err(failure));
    }
}

// Rule J4.
#[test]
fn waiting_request_follows_a_hand_over_but_a_taken_one_stays() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let [taken, waiting] = [(); 2].map(|()| cluster.send_within(SENDER, "order", Duration::from_secs(30)));
    cluster.run(5);
    cluster.take(OWNER);

    cluster.hand_over();
    cluster.run(1_000);
    assert_eq!(cluster.take(STANDBY).map(|request| request.id), Some(waiting));
    assert_eq!(cluster.take(STANDBY), None);

    cluster.reply(OWNER, taken, RequestReply::Response("late".into()));
    assert_eq!(cluster.result(taken), Ok(b"late".into()));
}

// Rule J4.
#[test]
fn request_is_not_taken_while_its_shard_must_move() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    cluster.send_within(SENDER, "order", Duration::from_secs(30));
    let token = cluster.token(OWNER).expect("the member owns the shard");

    // The application does not release the shard, so its lock remains valid for the last writes.
    cluster.set_weight(STANDBY, 1);
    cluster.set_weight(OWNER, 0);
    for _ in 0..1_500 {
        if cluster.token(OWNER).is_some() {
            cluster.lan.run(10);
        }
    }
    let shards = cluster.lan.nodes[&OWNER].shards(SET).expect("the set is open");
    assert_eq!([cluster.token(OWNER), shards.final_token(0, cluster.lan.now)], [None, Some(token)]);

    cluster.lan.command(OWNER, Command::TakeRequest { set: SET.into(), shard: 0, token });
    assert!(!cluster.lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::RequestTaken(_))));
}

// Rule J4.
#[test]
fn request_is_not_taken_with_another_token() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    cluster.send(SENDER, "order");
    cluster.run(5);

    let token = cluster.token(OWNER).expect("the member owns the shard") - 1;
    cluster.lan.command(OWNER, Command::TakeRequest { set: SET.into(), shard: 0, token });
    assert_eq!(cluster.lan.nodes[&OWNER].requests().waiting(), 1);
}

// Rule J3.
#[test]
fn requests_behind_a_silent_owner_go_to_the_next_one() {
    let mut cluster = Cluster::new();
    assert!(cluster.call(SENDER, "first").is_ok());
    cluster.lan.nodes.remove(&OWNER);
    cluster.set_weight(STANDBY, 1);

    let sent = cluster.send_within(SENDER, "sent", Duration::from_secs(50));
    cluster.run(300);
    let held = cluster.send_within(SENDER, "held", Duration::from_secs(50));

    assert_eq!(cluster.result(sent), Err(RequestFailure::Unknown));
    assert_eq!(cluster.result(held), Ok(b"held".into()));
    assert_eq!(cluster.takers(), [OWNER, STANDBY]);
    assert!(cluster.frames() < 100, "polls back off: {} frames", cluster.frames());
}

// Rule B24.
#[test]
fn requests_pass_a_broken_link_in_either_direction() {
    for broken in [&[(STANDBY, OWNER)][..], &[(OWNER, STANDBY)], &[(STANDBY, OWNER), (OWNER, STANDBY)]] {
        let mut cluster = Cluster::new();
        cluster.lan.broken = broken.to_vec();

        let id = cluster.send_within(STANDBY, pattern(20_000), Duration::from_secs(1));
        assert_eq!(cluster.result(id).map(|response| response == pattern(20_000)), Ok(true), "{broken:?}");
    }
}

// Rule J4.
#[test]
fn reseeded_process_neither_sends_nor_takes_what_its_original_may_have() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let waiting = cluster.send(SENDER, "waiting");
    cluster.run(5);
    cluster.lan.reseed(OWNER);
    assert_eq!(cluster.lan.nodes[&OWNER].requests().waiting(), 0);

    cluster.lan.set_broken_links([(STANDBY, OWNER), (STANDBY, SENDER)]);
    let unsent = cluster.send(STANDBY, pattern(60_000));
    cluster.lan.reseed(STANDBY);

    assert_eq!(
        [unsent, waiting].map(|id| cluster.result(id)),
        [Err(RequestFailure::Unknown), Err(RequestFailure::Unknown)]
    );
}

// Rule J2.
#[test]
fn node_with_a_new_boot_number_accepts_the_first_pieces_of_a_new_channel() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        let id = cluster.send(STANDBY, "order");
        assert_eq!(cluster.result(id), Ok(b"order".into()));

        cluster.lan.reseed(STANDBY);
        cluster.run(2_000);
    }
}

#[test]
#[ignore = "long"]
fn request_without_a_timeout_ends_when_its_owner_forgets_it() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let id = cluster.send_within(SENDER, "order", Duration::MAX);
    cluster.run(5);
    cluster.take(OWNER).expect("the request has arrived");

    cluster.lan.run(QUERY_TIME_MAX.as_secs() * 1_000);
    cluster.run(1);
    assert_eq!(cluster.results[&id], Err(RequestFailure::Unknown));
}

#[test]
fn cancelled_request_leaves_the_queue_and_has_no_result() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    for sender in [SENDER, OWNER] {
        let id = cluster.send(sender, "order");
        cluster.run(5);
        cluster.lan.command(sender, Command::CancelRequest(id));
        cluster.run(20);
        assert_eq!(cluster.take(OWNER), None);
    }

    assert!(cluster.results.is_empty());
    cluster.assert_nothing_is_left();
}

// Rule B28.
#[test]
fn leave_waits_for_a_response_and_refuses_new_requests() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let id = cluster.send(STANDBY, "order");
    cluster.run(5);
    cluster.take(OWNER);

    cluster.lan.command(STANDBY, Command::Leave { within: Duration::from_secs(5) });
    cluster.run(500);
    assert_eq!(
        cluster.lan.refused(STANDBY, Command::Request(ShardRequest::new(SET, "", ""))),
        Rejected::Leaving
    );

    cluster.reply(OWNER, id, RequestReply::Response("done".into()));
    assert_eq!(cluster.result(id), Ok(b"done".into()));
    cluster.run(100);
    assert_eq!(cluster.lan.departures.len(), 1);
}
