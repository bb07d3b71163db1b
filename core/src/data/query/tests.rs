#![expect(clippy::wildcard_enum_match_arm, reason = "a test looks at a few of many notices")]

use std::string::String;
use std::vec::Vec;

use core::time::Duration;

use crate::api::command::{Answer, Command, Query};
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::api::reply::Reply;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{QUERIES_MAX, QUERY_BYTES_MAX};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Header, Kind, Message, Response, ResponseBody, cluster_tag, compose};

mod direct;

/// Returns a converged cluster of `n` nodes.
fn lan(n: u64) -> Lan {
    let mut lan = Lan::new(n);
    lan.run(3_000);
    lan.notices.clear();
    lan
}

fn start_query(lan: &mut Lan, id: u64, query: Query) -> MessageId {
    lan.command(id, Command::Query(query));
    let Some((_, Ok(Answer::Querying(query)))) = lan.answers.last() else { panic!("{:?}", lan.answers) };
    *query
}

/// Runs for `millis`, while each node responds to every query with its id. Returns the node and the time of
/// each delivery.
fn respond(lan: &mut Lan, millis: u64) -> Vec<(u64, Time)> {
    let mut deliveries = Vec::new();
    let mut seen = 0;
    for _ in 0..millis {
        lan.run(1);
        let new: Vec<_> = lan.notices[seen..].to_vec();
        seen = lan.notices.len();

        for (node, notice) in new {
            if let Notice::Query { id, .. } = notice {
                deliveries.push((node, lan.now));
                lan.command(
                    node,
                    Command::Respond {
                        query: id,
                        response: std::vec![u8::try_from(node).expect("the id is small")].into(),
                    },
                );
            }
        }
    }
    deliveries
}

fn responses(lan: &Lan, requester: u64) -> Vec<(u64, Reply)> {
    let select = |(node, notice): &(u64, Notice<'static>)| match notice {
        Notice::Response { from, reply, .. } if *node == requester => Some((from.0, reply.clone())),
        _ => None,
    };
    lan.notices.iter().filter_map(select).collect()
}

fn ended(lan: &Lan, requester: u64) -> Vec<(Vec<u64>, Vec<u64>)> {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.0).collect();
    let select = |(node, notice): &(u64, Notice<'static>)| match notice {
        Notice::QueryEnded { silent, unable, .. } if *node == requester => Some((ids(silent), ids(unable))),
        _ => None,
    };
    lan.notices.iter().filter_map(select).collect()
}

fn stats(lan: &Lan, id: u64) -> SortedMap<&'static str, u64> {
    lan.nodes[&id].stats().iter().map(|(name, value, _)| (name, value)).collect()
}

// Rule C14.
#[test]
fn each_member_sends_exactly_one_response_to_the_requester() {
    let mut lan = lan(5);
    start_query(&mut lan, 2, Query::new("load", "now").within(Duration::from_secs(4)));
    let deliveries = respond(&mut lan, 2_100);
    assert_eq!(deliveries.len(), 5);

    let mut responses = responses(&lan, 2);
    responses.sort_by_key(|(id, _)| *id);
    let expected: Vec<_> = (1..=5_u8).map(|id| (u64::from(id), std::vec![id].into())).collect();
    assert_eq!(responses, expected);
    assert!(
        lan.notices.iter().all(|(node, notice)| *node == 2 || !matches!(notice, Notice::Response { .. }))
    );
    assert_eq!(ended(&lan, 2), [(Vec::new(), Vec::new())], "all members have responded");

    let delivered = lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Delivered { .. }));
    assert!(!delivered && lan.nodes[&3].recent_all().next().is_none(), "a query is not a broadcast");

    lan.run(10_000);
    assert!(
        lan.nodes.values().all(|node| node.subsystems().upper.get().queries.incoming.is_empty()),
        "completed queries are dropped"
    );
}

// Rule C14.
#[test]
fn five_members_respond_within_100_ms() {
    let mut lan = lan(5);
    start_query(&mut lan, 2, Query::new("load", "").within(Duration::from_secs(3_600)));
    respond(&mut lan, 100);
    assert_eq!((responses(&lan, 2).len(), ended(&lan, 2).len()), (5, 1));
}

// Rule C14.
#[test]
#[ignore = "long"]
fn responses_of_large_cluster_are_spread_over_at_most_half_the_timeout() {
    let mut lan = lan(60);
    for (within, spread) in [(5_000, 300), (400, 200)] {
        lan.notices.clear();
        start_query(&mut lan, 2, Query::new("load", "").within(Duration::from_millis(within)));
        respond(&mut lan, spread / 2);
        let early = responses(&lan, 2).len();
        assert!((15..45).contains(&early), "{early} responses come in half of {spread} ms");
        // The query and the last response each spend a few milliseconds in flight.
        lan.run(spread / 2 + 20);
        assert_eq!(responses(&lan, 2).len(), 60);
    }
}

// Rule C14.
#[test]
fn retransmitted_response_is_delivered_exactly_once() {
    let mut lan = lan(3);
    lan.dropped_kinds = std::vec![Kind::Response, Kind::Forward];
    start_query(&mut lan, 1, Query::new("load", "").within(Duration::from_secs(10)));
    respond(&mut lan, 3_000);
    assert_eq!(responses(&lan, 1), [(1, std::vec![1].into())], "only the local response needs no datagram");

    lan.dropped_kinds.clear();
    // The retry interval doubles, so the wait for the next retry is at most the time that has already passed.
    lan.run(4_000);
    assert_eq!(responses(&lan, 1).len(), 3);
    assert_eq!(ended(&lan, 1), [(Vec::new(), Vec::new())]);
}

#[test]
fn member_that_sends_an_empty_reply_is_not_reported_as_silent() {
    let mut lan = lan(3);
    let query = start_query(&mut lan, 1, Query::new("load", ""));
    lan.run(100);
    for id in [1, 2] {
        lan.command(id, Command::Respond { query, response: Reply::Nothing });
    }

    lan.run(4_800);
    assert!(responses(&lan, 1).iter().all(|(_, reply)| *reply == Reply::Nothing));
    assert_eq!((responses(&lan, 1).len(), ended(&lan, 1)), (2, Vec::new()));

    lan.run(200);
    assert_eq!(ended(&lan, 1), [(std::vec![3], Vec::new())]);
    let late = lan.refused(3, Command::Respond { query, response: Reply::Nothing });
    assert_eq!(late, Rejected::NoQuery);
}

#[test]
fn requester_receives_the_error_message_of_a_failed_handler() {
    let mut lan = lan(2);
    let query = start_query(&mut lan, 1, Query::new("load", "").within(Duration::from_secs(1)));
    lan.run(50);
    let failed = |reason: &str| Reply::Failed(reason.into());
    for (id, reason) in [(1, "no disk"), (2, "kein Gerät")] {
        lan.command(id, Command::Respond { query, response: failed(reason) });
    }
    lan.run(500);

    let mut responses = responses(&lan, 1);
    responses.sort_by_key(|(id, _)| *id);
    assert_eq!(responses, [(1, failed("no disk")), (2, failed("kein Gerät"))]);
    assert_eq!(ended(&lan, 1), [(Vec::new(), Vec::new())], "all members have responded");
}

#[test]
fn query_reaches_only_members_matching_zone_and_tags() {
    let mut lan = lan(2);
    for (id, zone, role) in [(3, "eu", "db"), (4, "eu", "web"), (5, "us", "db")] {
        let mut boot = boot(id, 1);
        boot.zone = zone.into();
        boot.tags = [(String::from("role"), String::from(role))].into();
        lan.start(boot, &Config::lan("test"));
    }
    lan.run(3_000);

    start_query(&mut lan, 1, Query::new("load", "").zone("eu").tag("role", "db"));
    let deliveries = respond(&mut lan, 3_000);
    assert_eq!(deliveries.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [3]);
    assert_eq!((responses(&lan, 1), ended(&lan, 1).len()), (std::vec![(3, std::vec![3].into())], 1));

    start_query(&mut lan, 1, Query::new("load", "").zone("asia"));
    lan.run(2);
    assert_eq!(ended(&lan, 1).len(), 2, "a query without recipients ends immediately");
}

#[test]
fn member_without_query_support_is_reported_as_unable_to_respond() {
    let mut lan = lan(2);
    lan.start_with_only_membership(3);
    lan.run(3_000);
    lan.notices.clear();

    start_query(&mut lan, 1, Query::new("load", ""));
    respond(&mut lan, 3_000);
    assert_eq!(ended(&lan, 1), [(Vec::new(), std::vec![3])]);
}

#[test]
#[ignore = "long"]
fn query_ends_when_recipient_fails_or_requester_leaves() {
    let mut lan = lan(3);
    let query = start_query(&mut lan, 1, Query::new("load", "").within(Duration::from_secs(3_000)));
    lan.run(100);
    for id in [1, 2] {
        lan.command(id, Command::Respond { query, response: Reply::Nothing });
    }

    lan.nodes.remove(&3);
    lan.run(1_530_000);
    assert_eq!(ended(&lan, 1), [(std::vec![3], Vec::new())]);

    start_query(&mut lan, 1, Query::new("load", ""));
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    assert_eq!(ended(&lan, 1).len(), 2);
}

#[test]
fn queries_and_responses_above_limits_are_rejected() {
    let mut lan = lan(2);
    let too_long = std::vec![0; QUERY_BYTES_MAX + 1];
    let refused = lan.refused(1, Command::Query(Query::new("load", too_long.clone())));
    let len = QUERY_BYTES_MAX + 1;
    let max = QUERY_BYTES_MAX;
    assert_eq!(refused, Rejected::Oversized { what: Field::Query, len, max });

    let too_slow = Query::new("load", "").within(Duration::from_secs(3_601));
    assert_eq!(lan.refused(1, Command::Query(too_slow)), Rejected::QueryTime);

    let query = start_query(&mut lan, 1, Query::new("load", std::vec![0; QUERY_BYTES_MAX]));
    lan.run(50);
    for response in [too_long.into(), Reply::Failed("x".repeat(len))] {
        let refused = lan.refused(2, Command::Respond { query, response });
        assert_eq!(refused, Rejected::Oversized { what: Field::Response, len, max });
    }

    lan.command(2, Command::Respond { query, response: std::vec![0; QUERY_BYTES_MAX].into() });
    assert_eq!(
        lan.refused(2, Command::Respond { query, response: Reply::Nothing }),
        Rejected::NoQuery,
        "the member has already responded"
    );

    for _ in 1..QUERIES_MAX {
        start_query(&mut lan, 1, Query::new("load", ""));
    }
    let refused = lan.refused(1, Command::Query(Query::new("load", "")));
    assert_eq!(refused, Rejected::TooMany { what: Field::Queries, len: QUERIES_MAX + 1, max: QUERIES_MAX });

    lan.run(3_000);
    assert_eq!(responses(&lan, 1).len(), 1, "the longest response fits a datagram");
}

/// Delivers a forged response from node `from` to node `to`, with the source address of node `source`.
fn forge(lan: &mut Lan, (from, to, source): (u64, u64, u64), response: Response<'_>) {
    let member = &lan.nodes[&from];
    let header = Header {
        cluster: cluster_tag("test"),
        sender: NodeId(from),
        incarnation: member.incarnation(),
        boot: member.boot(),
        receiver: NodeId(to),
        sequence: 1 << 40,
    };

    let mut messages = Vec::new();
    Message::from(response).encode(&mut messages);
    lan.event(to, Event::Datagram { from: addr(source), bytes: &compose(&header, &messages) });
}

// Rule C14.
#[test]
fn invalid_responses_are_counted_instead_of_delivered() {
    let mut lan = lan(3);
    let MessageId { epoch, seq, .. } = start_query(&mut lan, 1, Query::new("load", ""));
    let response = |seq| Response { epoch, seq, says: ResponseBody::Payload(b"x") };

    forge(&mut lan, (2, 1, 9), response(seq));
    assert_eq!((responses(&lan, 1).len(), stats(&lan, 1)["ignored_unknown_sender"]), (0, 1));

    forge(&mut lan, (2, 1, 2), response(seq + 1));
    assert_eq!((responses(&lan, 1).len(), stats(&lan, 1)["responses_unasked"]), (0, 1));

    forge(&mut lan, (2, 1, 2), response(seq));
    forge(&mut lan, (2, 1, 2), response(seq));
    assert_eq!((responses(&lan, 1).len(), stats(&lan, 1)["responses_repeated"]), (1, 1));

    lan.run(5_000);
    forge(&mut lan, (3, 1, 3), response(seq));
    assert_eq!((responses(&lan, 1).len(), stats(&lan, 1)["responses_late"]), (1, 1));
}

#[test]
fn query_payload_is_decoded_despite_trailing_bytes() {
    let tags = crate::base::tags::encode(&[(String::from("role"), String::from("db"))].into())
        .expect("the tags are short");
    let mut bytes = wire::QueryPayload::encode(7, "load", "eu", &tags, b"now");
    let golden = "07000000 04 6c6f6164 02 6575 08 04726f6c65026462 0300 6e6f77";
    let hex: String = bytes.iter().map(|byte| std::format!("{byte:02x}")).collect();
    assert_eq!(hex, golden.replace(' ', ""));

    bytes.push(9);
    let decoded = wire::QueryPayload::read(&bytes).expect("a valid encoding");
    assert_eq!((decoded.within, decoded.name, decoded.zone, decoded.payload), (7, "load", "eu", &b"now"[..]));
    assert_eq!(decoded.tags.get("role"), Some("db"));
    assert!((0..bytes.len() - 1).all(|len| wire::QueryPayload::read(&bytes[..len]).is_err()));
}

#[test]
fn incoming_queries_above_the_limits_are_counted_as_refused() {
    let lan = lan(2);
    let peers = lan.nodes[&1].subsystems().membership.peers();
    let mut queries = super::Queries::new(&boot(1, 1));
    let payload = queries.encode(&Query::new("load", "")).expect("a valid query");
    let mut ignored = |origin: usize, count: usize| {
        let ((), stats) = crate::tests::lan::with_ctx(lan.now, |cx| {
            for seq in 1..=count as u64 {
                let id = MessageId { origin: NodeId(10 + origin as u64), epoch: 1, seq };
                queries.on_broadcast(id, Duration::ZERO, &payload, peers, cx);
            }
        });
        stats.queries_refused
    };

    let origins = crate::base::limits::QUESTIONS_MAX / QUERIES_MAX;
    assert_eq!(ignored(0, QUERIES_MAX + 1), 1, "the limit for one member");
    assert!((1..origins).all(|origin| ignored(origin, QUERIES_MAX) == 0));
    assert_eq!(ignored(origins, 1), 1, "the limit for all members");
}

#[test]
fn jitter_causes_no_retransmission_of_a_response() {
    let mut lan = lan(2);
    lan.delay = Duration::from_millis(40);
    lan.run(10_000);
    let timeout = lan.nodes[&2].subsystems().membership.peers().timeout().expect("probes have succeeded");

    lan.delay = timeout * 3 / 4;
    start_query(&mut lan, 1, Query::new("load", ""));
    respond(&mut lan, 1_000);
    assert_eq!(lan.kinds[&Kind::Response], 2, "one response and its acknowledgement");
}
