//! Tests of queries to named members.

use super::*;
use crate::base::limits::{QUERY_MEMBERS_MAX, QUESTIONS_MAX};

fn command(members: &[u64], query: Query) -> Command {
    Command::QueryTo { members: members.iter().copied().map(NodeId).collect(), query }
}

fn start_direct_query(lan: &mut Lan, id: u64, members: &[u64]) -> MessageId {
    lan.command(id, command(members, Query::new("load", "").within(Duration::from_secs(20))));
    let Some((_, Ok(Answer::Querying(query)))) = lan.answers.last() else { panic!("{:?}", lan.answers) };
    *query
}

/// Returns the id of the receiving node for each delivery of a query.
fn deliveries(lan: &Lan) -> Vec<u64> {
    let deliveries = lan.notices.iter().filter(|(_, notice)| matches!(notice, Notice::Query { .. }));
    deliveries.map(|(node, _)| *node).collect()
}

fn sent(lan: &Lan, kind: Kind) -> u64 {
    lan.kinds.get(&kind).copied().unwrap_or(0)
}

// Rule C15.
#[test]
fn query_to_one_member_completes_in_one_round_trip() {
    let mut lan = lan(4);
    start_direct_query(&mut lan, 1, &[3]);
    respond(&mut lan, 2);
    assert_eq!(responses(&lan, 1), [(3, std::vec![3].into())]);
    lan.run(1);
    assert_eq!(ended(&lan, 1), [(Vec::new(), Vec::new())]);

    lan.run(5_000);
    assert_eq!(
        (deliveries(&lan), sent(&lan, Kind::DirectQuery), sent(&lan, Kind::Publish)),
        (std::vec![3], 1, 0)
    );
}

#[test]
fn direct_query_reaches_only_the_named_members_that_match_its_filter() {
    let mut lan = lan(4);
    let MessageId { epoch, seq, .. } = start_direct_query(&mut lan, 1, &[4, 1, 2, 4]);
    forge(&mut lan, (3, 1, 3), Response { epoch, seq, says: ResponseBody::Nothing });
    respond(&mut lan, 100);
    assert_eq!((deliveries(&lan), responses(&lan, 1).len()), (std::vec![1, 2, 4], 3));
    assert_eq!(stats(&lan, 1)["responses_unasked"], 1);

    lan.command(1, command(&[2], Query::new("load", "").zone("asia")));
    lan.run(100);
    assert_eq!((deliveries(&lan).len(), ended(&lan, 1)), (3, std::vec![(Vec::new(), Vec::new()); 2]));
}

// Rule C15.
#[test]
fn query_runs_once_despite_lost_request_and_response() {
    let mut lan = lan(3);
    lan.dropped_kinds = std::vec![Kind::DirectQuery, Kind::Forward];
    start_direct_query(&mut lan, 1, &[2]);
    lan.run(1_000);
    assert_eq!(deliveries(&lan), [0_u64; 0]);

    lan.dropped_kinds = std::vec![Kind::Response, Kind::Forward];
    respond(&mut lan, 2_100);
    lan.run(12_000);
    assert_eq!(responses(&lan, 1), []);

    lan.dropped_kinds.clear();
    lan.run(2_100);
    assert_eq!((deliveries(&lan), responses(&lan, 1).len()), (std::vec![2], 1));
}

// Rule C15.
#[test]
fn many_copies_of_a_query_cause_one_retransmission_of_the_response() {
    let mut lan = lan(2);
    lan.dropped_kinds = std::vec![Kind::Response];
    start_direct_query(&mut lan, 1, &[2]);
    let copies: Vec<_> = lan.in_flight.values().filter(|(_, to, _)| *to == addr(2)).cloned().collect();
    respond(&mut lan, 2);
    lan.run(300);

    let before = sent(&lan, Kind::Response);
    for (from, _, bytes) in copies.iter().cycle().take(50) {
        lan.event(2, Event::Datagram { from: *from, bytes });
    }
    assert!(sent(&lan, Kind::Response) <= before + 1);
}

#[test]
fn query_is_forwarded_around_broken_link() {
    let mut lan = lan(3);
    lan.broken = std::vec![(1, 2), (2, 1)];
    start_direct_query(&mut lan, 1, &[2]);
    respond(&mut lan, 2_000);
    assert_eq!((deliveries(&lan), responses(&lan, 1).len()), (std::vec![2], 1));
}

// Rule C15.
#[test]
fn duplicates_are_detected_after_many_later_queries() {
    let mut lan = lan(2);
    let slow = start_direct_query(&mut lan, 1, &[2]);
    let mut copies = Vec::new();
    for _ in 0..100 {
        let query = start_direct_query(&mut lan, 1, &[2]);
        copies.extend(lan.in_flight.values().cloned());
        lan.run(1);
        lan.command(2, Command::Respond { query, response: Reply::Nothing });
        lan.run(3);
    }

    lan.command(2, Command::Respond { query: slow, response: Reply::Nothing });
    lan.run(30_000);

    for (from, _, bytes) in copies.iter().filter(|(_, to, _)| *to == addr(2)) {
        lan.event(2, Event::Datagram { from: *from, bytes });
    }
    assert_eq!((deliveries(&lan).len(), responses(&lan, 1).len()), (101, 101));
    let queries = &lan.nodes[&2].subsystems().upper.get().queries;
    assert_eq!((queries.incoming.len(), queries.slot_tables.len()), (0, 1));
}

// Rule C15.
#[test]
fn restarted_member_does_not_run_query_again() {
    let mut lan = lan(3);
    start_direct_query(&mut lan, 1, &[2]);
    let copies: Vec<_> = lan.in_flight.values().filter(|(_, to, _)| *to == addr(2)).cloned().collect();
    lan.run(5);

    lan.start(boot(2, 1 << 40), &Config::lan("test"));
    lan.run(4_000);
    for (from, _, bytes) in &copies {
        lan.event(2, Event::Datagram { from: *from, bytes });
    }
    assert_eq!((deliveries(&lan), ended(&lan, 1)), (std::vec![2], std::vec![(std::vec![2], Vec::new())]));
}

#[test]
fn restarted_requester_is_not_mistaken_for_its_previous_process() {
    let mut lan = lan(2);
    for _ in 0..QUERIES_MAX {
        start_direct_query(&mut lan, 2, &[1]);
    }
    lan.run(5);

    lan.start(boot(2, 1 << 40), &Config::lan("test"));
    lan.run(3_000);
    start_direct_query(&mut lan, 2, &[1]);
    lan.run(5);
    assert_eq!(deliveries(&lan).len(), QUERIES_MAX + 1);
}

#[test]
fn direct_query_is_not_sent_to_departed_members_or_those_without_the_data_layer() {
    let mut lan = lan(2);
    lan.start_with_only_membership(3);
    lan.command(2, Command::Leave { within: Duration::from_secs(1) });
    lan.run(3_000);

    start_direct_query(&mut lan, 1, &[2, 3]);
    lan.run(1);
    assert_eq!((ended(&lan, 1), sent(&lan, Kind::DirectQuery)), (std::vec![(std::vec![2], std::vec![3])], 0));
}

#[test]
fn direct_query_with_invalid_arguments_is_rejected() {
    let mut lan = lan(2);
    let query_of_len = |len: usize| Query::new("load", std::vec![0; len - 4]);
    assert_eq!(lan.refused(1, command(&[2, 9], query_of_len(4))), Rejected::UnknownMember(NodeId(9)));

    let len = QUERY_MEMBERS_MAX + 1;
    let max = QUERY_MEMBERS_MAX;
    let refused = lan.refused(1, command(&std::vec![2; len], query_of_len(4)));
    assert_eq!(refused, Rejected::TooMany { what: Field::QueryMembers, len, max });

    let len = QUERY_BYTES_MAX + 1;
    let max = QUERY_BYTES_MAX;
    assert_eq!(
        lan.refused(1, command(&[2], query_of_len(len))),
        Rejected::Oversized { what: Field::DirectQuery, len, max }
    );

    lan.command(1, command(&[2; QUERY_MEMBERS_MAX], query_of_len(max)));
    lan.run(10);
    assert_eq!(deliveries(&lan), [2]);
}

#[test]
#[ignore = "long"]
fn query_that_a_busy_member_refused_is_accepted_when_retransmitted() {
    let requesters = (QUESTIONS_MAX / QUERIES_MAX) as u64;
    let mut lan = lan(requesters + 1);
    let first = start_direct_query(&mut lan, 2, &[1]);
    for count in 1..QUESTIONS_MAX as u64 {
        start_direct_query(&mut lan, 2 + count % requesters, &[1]);
    }
    lan.run(1);

    start_direct_query(&mut lan, 1, &[1]);
    assert_eq!((deliveries(&lan).len(), stats(&lan, 1)["queries_refused"]), (QUESTIONS_MAX, 1));

    lan.command(1, Command::Respond { query: first, response: Reply::Nothing });
    lan.run(300);
    assert_eq!(deliveries(&lan).len(), QUESTIONS_MAX + 1);
}

// Rule C15.
#[test]
fn query_is_accepted_from_a_forgotten_member_that_reuses_its_epoch() {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(3_600);

    for epoch in [5, 1] {
        let mut lan = Lan::with(1, &config);
        lan.start(boot(2, 5), &config);
        lan.run(5_000);
        start_direct_query(&mut lan, 2, &[1]);
        lan.run(100);
        lan.nodes.remove(&2);
        lan.run(4_000_000);

        lan.start(crate::api::boot::Boot { seed: [9; 32], ..boot(2, epoch) }, &config);
        lan.run(5_000);
        start_direct_query(&mut lan, 2, &[1]);
        lan.run(10_000);
        assert_eq!(deliveries(&lan), [1, 1], "epoch {epoch}: each query runs once, despite retransmissions");
    }
}

// Rule C15.
#[test]
fn query_is_retried_in_time_after_a_long_delay_has_ended() {
    let mut lan = lan(2);
    for millis in [100, 200, 400, 800] {
        lan.delay = Duration::from_millis(millis);
        lan.run(15_000);
    }
    lan.delay = Duration::from_millis(1);

    // The estimate of the round trip now exceeds the query's timeout.
    lan.dropped_kinds = std::vec![Kind::DirectQuery];
    lan.command(1, command(&[2], Query::new("load", "").within(Duration::from_millis(1_200))));
    lan.run(10);
    lan.dropped_kinds.clear();

    respond(&mut lan, 1_100);
    assert_eq!(responses(&lan, 1).len(), 1);
}

#[test]
fn queries_of_departed_members_do_not_displace_new_ones() {
    let mut lan = lan(1);
    let requesters = QUESTIONS_MAX / QUERIES_MAX + 1;
    for id in (2..).take(requesters) {
        lan.start(boot(id, 1 + lan.now.as_nanos()), &Config::lan("test"));
        lan.run(2_000);
        for _ in 0..QUERIES_MAX {
            lan.command(id, command(&[1], Query::new("load", "").within(Duration::from_secs(3_600))));
        }

        lan.run(100);
        lan.command(id, Command::Leave { within: Duration::from_secs(1) });
    }
    assert_eq!(deliveries(&lan).len(), requesters * QUERIES_MAX);
}
