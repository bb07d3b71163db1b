//! The metrics of requests to shards.

use bruit_core::Node;
use bruit_core::requests::RequestStats;

use super::Metric;

/// Returns the results of this member's requests, and the latencies of the successful ones.
pub(super) fn counters(node: &Node) -> impl Iterator<Item = Metric> {
    let stats = node.requests().stats();
    let results = [
        ("succeeded", stats.succeeded, "got a response"),
        ("failed", stats.failed, "the task has failed"),
        ("unavailable", stats.unavailable, "no owner took in time"),
        ("overloaded", stats.overloaded, "found a queue or a path full"),
        (
            "rejected",
            stats.rejected,
            "were waiting when their set closed or this member stopped, or exceeded an old owner's limit",
        ),
        ("unknown", stats.unknown, "have an unknown outcome"),
        ("cancelled", stats.cancelled, "the caller has given up"),
    ];
    let results = results.map(|(result, count, clause)| {
        Metric::new(&format!("shard_requests_{result}"), count, &format!("Requests to shards that {clause}."))
    });

    let histogram =
        RequestStats::LATENCY_BOUNDS.into_iter().zip(stats.succeeded_within).map(|(bound, count)| {
            let millis = bound.as_millis();
            let help = format!("Requests to shards that got a response within {millis} ms.");
            Metric::new(&format!("shard_requests_within_{millis}ms"), count, &help)
        });
    let sum = Metric::new(
        "shard_request_microseconds",
        u64::try_from(stats.latency_sum.as_micros()).unwrap_or(u64::MAX),
        "Sum of the latencies of the requests to shards that got a response.",
    );
    results.into_iter().chain(histogram).chain([sum])
}

pub(super) fn gauges(node: &Node) -> [Metric; 3] {
    let requests = node.requests();
    [
        ("shard_requests_pending", requests.outgoing(), "Requests of this member that have no result yet."),
        ("shard_requests_waiting", requests.waiting(), "Requests that wait for this member's tasks."),
        (
            "shard_request_bytes",
            requests.bytes(),
            "Bytes of the requests and responses that this member holds.",
        ),
    ]
    .map(|(name, value, help)| Metric::new(name, value as u64, help))
}
