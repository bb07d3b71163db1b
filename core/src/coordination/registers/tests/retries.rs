//! Retries take another route: requests through other members (rules B24 and B27), and handovers to another
//! voter (rule I13).

use core::time::Duration;
use std::vec::Vec;

use crate::api::config::RegistersConfig;
use crate::api::generation::Generation;
use crate::base::id::NodeId;
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::coordination::registers::client::Client;
use crate::coordination::registers::env::{Directory, Env, Limits, Output, RetryTimer};
use crate::coordination::registers::handover::FailedTransfers;
use crate::coordination::registers::message::Reader;
use crate::coordination::registers::message::{
    Ack, Ballot, Blob, Message, Process, Reply, Stamp, Status, Transfer,
};
use crate::coordination::registers::pending::Timeout;
use crate::coordination::registers::prior_use::PriorUse;
use crate::coordination::registers::rounds::Rounds;
use crate::coordination::registers::transfer::{Download, Fetched};
use crate::coordination::registers::{RegisterRequest, RegisterState};
use crate::membership::swim::Attempt;

const LEADER: NodeId = NodeId(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

struct AllLive;

impl Directory for AllLive {
    fn live_boot(&self, _: NodeId) -> Option<u64> {
        Some(1)
    }

    fn unloaded_round_trip(&self, _: NodeId) -> Option<Duration> {
        None
    }

    fn table_holders(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn candidate_priority(&self, _: NodeId) -> Option<u32> {
        Some(0)
    }

    fn gives_up_vote(&self, _: NodeId) -> bool {
        false
    }

    fn has_current_roster(&self, _: NodeId) -> bool {
        true
    }

    fn last_token(&self, lease: u64) -> u64 {
        lease
    }
}

/// Runs one step of member 1 at a time in seconds.
pub(super) fn with_env(secs: u64, call: impl FnOnce(&mut Env<'_>)) -> Output {
    let mut env = Env {
        now: Time::from_secs(secs),
        me: NodeId(1),
        boot: 1,
        origin: 1,
        is_origin_unstored: false,
        generation: Generation::UNKNOWN,
        prior_use: &mut PriorUse::default(),
        view: 0,
        is_forwarded: false,
        leader: Some((LEADER, 1)),
        voters: &[NodeId(1), LEADER, NodeId(3)],
        is_in_use: true,
        directory: &AllLive,
        settings: &RegistersConfig::default(),
        limits: &Limits::DEFAULT,
        request_timeout: REQUEST_TIMEOUT,
        lease_duration: REQUEST_TIMEOUT / 2,
        response_timeout: Duration::from_millis(25),
        rng: &mut Rng::new([1; 32], Stream::Membership),
        out: Output::default(),
    };
    call(&mut env);
    env.out
}

/// Runs one step, and returns the last message that it sends.
fn step(secs: u64, call: impl FnOnce(&mut Env<'_>)) -> (Message, Attempt) {
    let (_, message, attempt) = with_env(secs, call).messages.pop().expect("the step sends a message");
    (message, attempt)
}

fn serving() -> Reply {
    Reply::State { term: Ballot::default(), state: RegisterState::Serving }
}

/// Returns a client that has sent a request at time zero, and has polled for its result a second later.
fn polling_client() -> Client {
    let mut client = Client::default();
    client.submit(
        RegisterRequest::get("key"),
        Reader::Application,
        Timeout::new(Time::ZERO, REQUEST_TIMEOUT, None),
    );
    step(0, |env| {
        client.reset_if_leader_changed(env);
        client.on_reply(LEADER, serving(), env);
        client.step(env);
    });
    step(1, |env| client.step(env));
    client
}

#[test]
fn state_reply_does_not_stop_the_forwarding_of_result_polls() {
    let mut client = polling_client();

    let (_, attempt) = step(2, |env| {
        client.on_reply(LEADER, serving(), env);
        client.step(env);
    });
    assert_eq!(attempt, Attempt::Retry);
}

#[test]
fn busy_send_queue_postpones_a_retry_only_for_a_time() {
    let mut timer = RetryTimer::default();
    with_env(0, |env| timer.on_sent(env));

    with_env(1, |env| assert!(timer.try_postpone(env) && timer.next_attempt(env).is_none()));
    let later = REQUEST_TIMEOUT.as_secs() / 2;
    with_env(later, |env| assert!(!timer.try_postpone(env) && timer.next_attempt(env).is_some()));
    with_env(later + 1, |env| assert!(timer.try_postpone(env)));
}

#[test]
fn poll_is_urgent_in_the_second_half_of_the_timeout() {
    let mut client = polling_client();

    let (_, attempt) = step(REQUEST_TIMEOUT.as_secs() / 2, |env| client.step(env));
    assert_eq!(attempt, Attempt::Urgent);
}

#[test]
fn download_forwards_its_requests_if_the_first_ones_were_lost() {
    let mut download = Download::of_blob(LEADER, Blob::Remote { handle: 7, len: 2_000 }, Time::ZERO);
    step(0, |env| core::assert_matches!(download.poll(env), Fetched::Piece(_)));
    let (poll, _) = step(3, |env| core::assert_matches!(download.poll(env), Fetched::Piece(_)));
    let Message::Transfer(Transfer::Fetch { handle, tag, .. }) = poll else { panic!("{poll:?}") };

    // The echo arrives directly, because the link is broken only towards the leader.
    let (_, attempt) = step(4, |env| {
        download.on_message(&Transfer::Echo { handle, tag }, env);
        core::assert_matches!(download.poll(env), Fetched::Piece(_));
    });
    assert_eq!(attempt, Attempt::Urgent);
}

#[test]
fn repeated_handovers_after_failed_transfers_try_each_voter() {
    let ballot = Ballot::default();
    let status = Status {
        process: Process { disk: 1, boot: 1 },
        promised: ballot,
        stamp: Stamp::default(),
        trusts_disk: true,
        has_disk: true,
        is_foreign: false,
    };
    let mut rounds = Rounds::new(ballot);
    for id in [2, 3].map(NodeId) {
        rounds.add_follower(id);
        rounds.on_ack(id, Ack { ballot, ticket: 1, status, sets: Vec::new(), table_id: 0 }, Time::ZERO);
    }

    let mut failed = FailedTransfers::default();
    let mut successors = Vec::new();
    for hour in 0..3 {
        with_env(hour * 3_600, |env| successors.extend(failed.successor(&rounds, env)));
    }
    assert_eq!(successors, [3, 2, 3].map(NodeId));
}
