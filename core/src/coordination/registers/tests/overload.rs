//! More requests than one round holds (rules I5 and I14).

use core::time::Duration;
use std::string::ToString as _;
use std::vec::Vec;
use std::{format, vec};

use super::retries::with_env;
use super::{Cluster, RegisterResult, unavailable};
use crate::api::command::{Answer, Command};
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::limits::{REGISTER_CAPACITY_MAX, REGISTER_REQUESTS_MAX};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::coordination::registers::env::{Limits, Output};
use crate::coordination::registers::message::{
    Accept, Ballot, Change, Entry, Gap, Message, Outcome, Reply, Stamp, Transfer,
};
use crate::coordination::registers::replica::{Predecessors, Replica};
use crate::coordination::registers::round_times::{RoundSize, RoundTimes};
use crate::coordination::registers::sessions::{ClientId, QueuedRequest, Sessions};
use crate::coordination::registers::uploads::Uploads;
use crate::coordination::registers::{
    RegisterError, RegisterRequest, RegisterResponse, RegisterState, RequestId,
};

const LEADER: u64 = 3;

/// Tasks that each write their own key again as soon as they have a result.
struct Writers {
    cluster: Cluster,
    bytes: usize,
    within: Duration,
    /// The member and the number of each task that waits for room.
    idle: Vec<(u64, usize)>,
    running: SortedMap<(u64, RequestId), usize>,
}

impl Writers {
    fn new(members: &[u64], tasks: usize, bytes: usize, within: Duration) -> Self {
        let mut cluster = Cluster::new();
        cluster.lan.delay = Duration::from_millis(20);
        cluster.lan.has_large_caches = true;
        cluster.lan.run(10_000);
        cluster.lan.notices.clear();

        let idle = members.iter().copied().cycle().zip(0..tasks).collect();
        Self { cluster, bytes, within, idle, running: SortedMap::new() }
    }

    /// Returns the results of this time.
    fn run(&mut self, millis: u64) -> Vec<RegisterResult> {
        let mut results = Vec::new();
        for _ in 0..millis / 10 {
            self.submit();
            self.cluster.lan.run(10);

            for (member, notice) in core::mem::take(&mut self.cluster.lan.notices) {
                if let Notice::Register { id, result } = notice {
                    self.idle.extend(self.running.remove(&(member, id)).map(|task| (member, task)));
                    results.push(result);
                }
            }
        }
        results
    }

    fn submit(&mut self) {
        let lan = &mut self.cluster.lan;
        for (member, task) in core::mem::take(&mut self.idle) {
            let registers = lan.nodes[&member].registers();
            if registers.pending() >= registers.capacity() {
                self.idle.push((member, task));
                continue;
            }

            let request = RegisterRequest::put(task.to_string(), vec![1; self.bytes]);
            lan.command(member, Command::RegisterWithin { request, within: self.within });
            let Some((_, Ok(Answer::Requested(id)))) = lan.answers.pop() else { panic!("no request id") };
            self.running.insert((member, id), task);
        }
    }
}

fn count(results: &[RegisterResult], matches: impl Fn(&RegisterResult) -> bool) -> usize {
    results.iter().filter(|result| matches(result)).count()
}

// Rule I14.
#[test]
#[ignore = "long"]
fn leader_with_a_thin_link_works_for_callers_that_still_wait() {
    // The link carries about 50 writes a second to two replicas.
    let mut writers = Writers::new(&[1, 2, 3, 4], 200, 500, Duration::from_secs(1));
    writers.cluster.lan.limit_uplink(LEADER, 75_000);
    writers.run(10_000);

    let results = writers.run(10_000);
    let written = count(&results, Result::is_ok);
    let unknown = count(&results, |result| *result == Err(RegisterError::Unknown));
    let refused = count(&results, |result| *result == unavailable(RegisterState::Overloaded(NodeId(LEADER))));
    assert!(written >= 350 && unknown <= written / 4, "{written} are written, and {unknown} are unknown");
    assert_eq!(written + unknown + refused, results.len(), "each other error names the overload");
}

// Rule I5.
#[test]
#[ignore = "long"]
fn busy_member_gets_enlarged_rounds_and_more_capacity() {
    let mut writers = Writers::new(&[4], 1_500, 200, Duration::from_secs(10));
    let capacity = |writers: &Writers| writers.cluster.lan.nodes[&4].registers().capacity();
    assert_eq!(capacity(&writers), REGISTER_REQUESTS_MAX);
    writers.run(1_500);

    // Rounds of 128 requests would allow 3,200.
    let results = writers.run(1_000);
    assert!(results.len() >= 5_000 && results.iter().all(Result::is_ok), "{} results", results.len());
    assert_eq!(capacity(&writers), REGISTER_CAPACITY_MAX);
    assert!(writers.cluster.lan.nodes[&LEADER].stats().register_rounds_enlarged > 0);
}

// Rule I5.
#[test]
#[ignore = "long"]
fn rounds_stay_short_if_enlarged_ones_outlast_their_callers() {
    // An enlarged round overflows the leader's uplink.
    let mut writers = Writers::new(&[1, 2, 4], 150, 400, Duration::from_secs(1));
    writers.cluster.lan.delay = Duration::from_millis(50);
    writers.cluster.lan.limit_uplink(LEADER, 350_000);
    writers.run(3_000);

    let results = writers.run(25_000);
    let written = count(&results, Result::is_ok);
    let unknown = count(&results, |result| *result == Err(RegisterError::Unknown));
    assert!(written >= 4_500 && unknown <= written / 10, "{written} are written, and {unknown} are unknown");
}

// Rule I5.
#[test]
fn rounds_stay_short_only_while_they_are_quicker() {
    for (short_millis, stay_short) in [(100, true), (300, false)] {
        let mut times = RoundTimes::default();
        times.on_committed(Duration::from_millis(400), RoundSize::Enlarged);
        with_env(0, |env| times.shorten(env));
        for _ in 0..3 {
            assert!(times.are_short(Time::from_secs(1)));
            times.on_committed(Duration::from_millis(short_millis), RoundSize::Ordinary);
        }
        assert_eq!(times.are_short(Time::from_secs(1)), stay_short);
    }
}

// Rule I14.
#[test]
#[ignore = "long"]
fn busy_member_repeats_its_lost_requests() {
    let mut writers = Writers::new(&[4], 1_500, 500, Duration::from_secs(3));
    writers.cluster.lan.limit_uplink(4, 1_000_000);
    writers.run(3_000);

    writers.cluster.lan.loss = 1;
    let results = writers.run(8_000);
    assert_eq!(count(&results, |result| *result == Err(RegisterError::Unknown)), 0);
    assert!(results.len() >= 2_000, "{} results", results.len());
}

// Rule I14.
#[test]
fn short_writes_fill_the_window_of_the_leader() {
    let mut writers = Writers::new(&[4], 600, 8, Duration::from_secs(10));
    writers.run(500);

    // The initial window would allow 64 in each of these six cycles.
    let results = writers.run(500);
    assert!(results.len() >= 1_500 && results.iter().all(Result::is_ok), "{} results", results.len());
}

// Rule I14.
#[test]
fn timeout_undoes_the_growth_of_the_capacity() {
    let mut writers = Writers::new(&[4], 200, 200, Duration::from_secs(10));
    let capacity = |writers: &Writers| writers.cluster.lan.nodes[&4].registers().capacity();
    writers.run(300);
    assert!(capacity(&writers) > REGISTER_REQUESTS_MAX);

    writers.cluster.lan.loss = 100;
    writers.cluster.lan.run(11_000);
    assert_eq!(capacity(&writers), REGISTER_REQUESTS_MAX);
}

// Rule I14.
#[test]
fn refused_write_has_no_effect_and_names_the_overload() {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(20);
    cluster.lan.run(10_000);
    for member in [1, 2, 4] {
        cluster.put_on(member, "The member learns the term, and the leader the time of a round.");
    }

    // The first write starts a round. The writes of the three members then need more than the next one.
    let mut requests = Vec::new();
    for (member, number) in [1, 2, 4].into_iter().cycle().zip(0..45) {
        let request = RegisterRequest::put(format!("flood/{number}"), vec![1; 900]);
        let within = Duration::from_millis(200);
        requests.push((member, cluster.submit(member, Command::RegisterWithin { request, within })));
    }

    let results: Vec<_> = requests.into_iter().map(|(member, id)| cluster.await_result(member, id)).collect();
    let refused = count(&results, |result| *result == unavailable(RegisterState::Overloaded(NodeId(LEADER))));
    let written = count(&results, Result::is_ok);
    assert!(refused > 0 && refused + written == results.len(), "{refused} are refused, {written} written");

    let Ok(RegisterResponse::List(rows)) = cluster.request(RegisterRequest::list("flood/")) else {
        panic!("no list")
    };
    assert_eq!(rows.len(), written);
}

// Rule I14.
#[test]
fn idle_leader_executes_a_request_without_time_left() {
    let mut cluster = Cluster::new();
    let request = RegisterRequest::put("key", "late");
    let result = cluster.execute(4, Command::RegisterWithin { request, within: Duration::from_millis(1) });

    assert_eq!(result, Err(RegisterError::Unknown));
    assert_eq!(cluster.value(), "late");
}

// Rules I8 and I14.
#[test]
fn duplicate_with_more_time_does_not_revive_a_refused_request() {
    let client = ClientId { member: NodeId(2), boot: 1 };
    let request =
        |millis| QueuedRequest::new(client, 1, RegisterRequest::put("key", "v"), millis, Time::ZERO);
    let mut sessions = Sessions::open(Ballot::default());

    let out = with_env(0, |env| {
        sessions.on_request(request(10), 1, env);
        sessions.leave_behind(Time::from_secs(1), env);
        sessions.on_request(request(9_000), 1, env);
        sessions.on_poll(client, 1, &[1], env);
    });

    assert_eq!(sessions.next_request(), None);
    let is_refusal = |(_, message, _): &(_, Message, _)| {
        matches!(message, Message::Reply { reply: Reply::Done { outcome: Outcome::Expired, .. }, .. })
    };
    assert!(out.messages.len() == 2 && out.messages.iter().all(is_refusal), "{:?}", out.messages);
}

fn last_transfer(mut out: Output) -> Transfer {
    match out.messages.pop() {
        Some((_, Message::Transfer(transfer), _)) => transfer,
        other => panic!("{other:?}"),
    }
}

// Rule I5.
#[test]
fn replica_downloads_only_the_gaps_of_a_round() {
    let ballot = Ballot { round: 1, boot: 1 };
    let stamp = |index| if index == 0 { Stamp::default() } else { Stamp { era: 0, ballot, index } };
    let changes = |index: u64| vec![Change::Row { key: index.to_string(), value: Some(vec![1; 300]) }];

    let [mut leader, mut replica] = [1, 2].map(|disk| Replica::new(disk, None));
    for index in 1..=20 {
        leader.apply(
            Entry { previous: stamp(index - 1), stamp: stamp(index), changes: changes(index) },
            &Limits::DEFAULT,
        );
    }

    // The first gap starts a download. The other two are known once that has ended.
    let mut open = last_transfer(with_env(0, |env| {
        for index in (1..=20).filter(|index| ![4, 9, 15].contains(index)) {
            let (previous, entries) = (stamp(index - 1), vec![changes(index)]);
            replica.on_accept(
                NodeId(2),
                Accept { ticket: 1, head: stamp(20), previous, entries, table_id: 0 },
                Predecessors::InDatagrams,
                env,
            );
        }
        replica.catch_up(env);
    }));

    for missing in [&[4][..], &[9, 15]] {
        let Transfer::Open { id, after, gaps } = open.clone() else { panic!("{open:?}") };
        assert_eq!(gaps, Some(missing.iter().map(|index| Gap { first: *index, last: *index }).collect()));

        let update = || leader.update(after, gaps.as_deref(), &Limits::DEFAULT);
        let opened =
            last_transfer(with_env(0, |env| Uploads::default().on_open(NodeId(2), id, update, 0, env)));
        let out = with_env(0, |env| {
            replica.download.as_mut().expect("a download runs").transfer.on_message(&opened, env);
            replica.catch_up(env);
        });

        // Only a complete round is acknowledged with its ticket (rule I13).
        let ticket = out.messages.iter().find_map(|(_, message, _)| {
            if let Message::Ack(ack) = message { Some(ack.ticket) } else { None }
        });
        assert_eq!(ticket, Some(u64::from(replica.download.is_none())));

        if replica.download.is_some() {
            open = last_transfer(out);
        }
    }
    assert_eq!(replica.table.freeze().encode(), leader.table.freeze().encode());
}
