//! Requests under overload, and at their limits.

use core::time::Duration;
use std::vec;
use std::vec::Vec;

use super::{Cluster, OWNER, SENDER, SET, STANDBY, pattern};
use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::base::limits::{REQUEST_BUDGET_BYTES, REQUEST_BYTES_MAX};
use crate::coordination::requests::{RequestFailure, RequestReply, ShardRequest};

// Rule J5.
#[test]
#[ignore = "long"]
fn overloaded_shard_works_at_its_capacity_and_refuses_the_rest() {
    for load in [2, 10] {
        let mut cluster = Cluster { echoes: false, ..Cluster::new() };
        let mut ids = Vec::new();

        // Each request takes 100 ms. The load lasts for six timeouts.
        for step in 0..70 {
            let working = cluster.take(OWNER);
            for _ in 0..load {
                if step < 60 {
                    ids.push(cluster.send_within(SENDER, "work", Duration::from_secs(1)));
                }
                cluster.run(100 / load);
            }
            if let Some(request) = working {
                cluster.reply(OWNER, request.id, RequestReply::Response(Vec::new()));
            }
        }

        let results: Vec<_> = ids.into_iter().map(|id| cluster.result(id)).collect();
        let succeeded = results.iter().filter(|result| result.is_ok()).count();
        assert!(succeeded >= 60 && succeeded == cluster.taken.len(), "{succeeded} succeed at {load} times");
        assert!(results.iter().all(|result| matches!(result, Ok(_) | Err(RequestFailure::Unavailable))));
    }
}

#[test]
fn request_that_no_task_takes_is_refused_in_time_and_its_shard_is_reported() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    assert_eq!(cluster.call(SENDER, "order"), Err(RequestFailure::Unavailable));

    let unserved = |cluster: &Cluster| -> Vec<u64> {
        let shards = cluster.lan.nodes[&OWNER].requests().unserved(cluster.lan.now);
        shards.map(|(.., time)| time.as_secs()).collect()
    };
    cluster.run(1_100);
    assert_eq!(unserved(&cluster), [10]);
    assert_eq!(cluster.take(OWNER), None);
    assert!(unserved(&cluster).is_empty());
}

// Rule J6.
#[test]
fn sender_refuses_a_shard_beyond_half_of_its_budget() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    for _ in 0..200 {
        cluster.send(SENDER, pattern(60_000));
    }
    cluster.run(1);

    let requests = cluster.lan.nodes[&SENDER].requests();
    assert!(requests.bytes().abs_diff(REQUEST_BUDGET_BYTES / 2) < REQUEST_BYTES_MAX);
    assert_eq!(cluster.results.len() + requests.outgoing(), 200);
    assert!(cluster.results.values().all(|result| *result == Err(RequestFailure::Overloaded)));
}

// Rule J6.
#[test]
fn small_owner_refuses_what_it_has_no_room_for() {
    let small = Config::small("test");
    let mut cluster = Cluster { echoes: false, ..Cluster::with(&small) };
    let too_long = Command::Request(ShardRequest::new(SET, "", pattern(5_000)));
    let oversized = Rejected::Oversized { what: Field::Payload, len: 5_000, max: 4_096 };
    assert_eq!(cluster.lan.refused(SENDER, too_long), oversized);

    for sender in [SENDER, STANDBY] {
        for _ in 0..3 {
            cluster.send(sender, pattern(4_000));
        }
    }
    cluster.run(100);

    assert!(cluster.lan.nodes[&OWNER].requests().bytes() < 20_000);
    assert_eq!(Vec::from_iter(cluster.results.into_values()), vec![Err(RequestFailure::Overloaded); 2]);
}

// Rule J6.
#[test]
fn owner_refuses_requests_whose_responses_could_not_be_sent() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let ids = [(); 2].map(|()| cluster.send(SENDER, "order"));
    cluster.run(5);

    cluster.lan.inbound_blocked.push(OWNER);
    cluster.take(OWNER);
    cluster.reply(OWNER, ids[0], RequestReply::Response(pattern(60_000)));
    cluster.run(1_100);
    assert_eq!(cluster.take(OWNER), None);

    cluster.lan.inbound_blocked.clear();
    assert_eq!(ids.map(|id| cluster.result(id)), [Ok(pattern(60_000)), Err(RequestFailure::Overloaded)]);
}

#[test]
fn request_needs_an_open_set_and_some_time() {
    let mut cluster = Cluster::new();
    let unopened = Command::Request(ShardRequest::new("other", "", ""));
    assert_eq!(cluster.lan.refused(SENDER, unopened), Rejected::ShardsClosed);

    let hasty = cluster.send_within(SENDER, "", Duration::ZERO);
    let patient = cluster.send_within(SENDER, "", Duration::MAX);
    assert_eq!(
        [hasty, patient].map(|id| cluster.result(id)),
        [Err(RequestFailure::Unavailable), Ok(Vec::new())]
    );
}

#[test]
fn request_above_its_limit_is_rejected() {
    let mut cluster = Cluster::new();
    let request = |bytes| Command::Request(ShardRequest::new(SET, "", pattern(bytes)));

    let too_large =
        Rejected::Oversized { what: Field::Payload, len: REQUEST_BYTES_MAX + 1, max: REQUEST_BYTES_MAX };
    assert_eq!(cluster.lan.refused(SENDER, request(REQUEST_BYTES_MAX + 1)), too_large);
}

// Rule J6.
#[test]
#[ignore = "long"]
fn burst_of_responses_beyond_the_budget_arrives_and_other_requests_are_refused() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let count = REQUEST_BUDGET_BYTES / REQUEST_BYTES_MAX + 4;
    let ids: Vec<_> = (0..count).map(|_| cluster.send(SENDER, "order")).collect();
    cluster.run(50);
    let late = cluster.send(STANDBY, "order");
    cluster.run(5);

    for _ in &ids {
        cluster.take(OWNER);
    }
    cluster.lan.inbound_blocked.push(OWNER);
    for id in &ids {
        cluster.reply(OWNER, *id, RequestReply::Response(vec![7; REQUEST_BYTES_MAX]));
    }
    assert_eq!(cluster.take(OWNER), None);

    cluster.lan.inbound_blocked.clear();
    assert_eq!(cluster.result(late), Err(RequestFailure::Overloaded));
    assert!(ids.into_iter().all(|id| cluster.result(id).is_ok()));
}

// Rule J5.
#[test]
fn requests_behind_one_slow_request_are_taken() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let ids = [(); 3].map(|()| cluster.send(SENDER, "order"));
    cluster.run(5);

    for (id, millis) in ids.into_iter().zip([1, 8_000, 1]) {
        assert!(cluster.take(OWNER).is_some());
        cluster.run(millis);
        cluster.reply(OWNER, id, RequestReply::Response(Vec::new()));
    }
    assert!(ids.into_iter().all(|id| cluster.result(id).is_ok()));
}
