//! Requests with a timeout of their own.

use core::time::Duration;

use super::Cluster;
use crate::api::command::Command;
use crate::api::notice::Notice;
use crate::coordination::registers::{RegisterError, RegisterRequest};

fn put_within(value: &str, millis: u64) -> Command {
    Command::RegisterWithin {
        request: RegisterRequest::put("key", value),
        within: Duration::from_millis(millis),
    }
}

/// Writes one key every `interval` ms for two seconds, and returns the number of successes. A write takes 20
/// ms.
fn successes(interval: u64) -> usize {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(5);
    cluster.lan.notices.clear();
    for _ in 0..2_000 / interval {
        cluster.lan.command(4, put_within("value", 200));
        cluster.lan.run(interval);
    }

    let notices = cluster.lan.notices.iter();
    notices.filter(|(_, notice)| matches!(notice, Notice::Register { result: Ok(_), .. })).count()
}

#[test]
#[ignore = "long"]
fn overloaded_key_keeps_its_throughput() {
    for interval in [10, 2] {
        let successes = successes(interval);
        assert!((85..=100).contains(&successes), "{successes} with a write every {interval} ms");
    }
}

#[test]
fn abandoned_writes_are_withdrawn_if_they_are_unsent_or_lost() {
    let mut cluster = Cluster::new();
    cluster.put("first");
    cluster.lan.notices.clear();
    cluster.lan.side.insert(4, 1);
    assert_eq!(cluster.execute(4, put_within("sent", 50)), Err(RegisterError::Unknown));
    core::assert_matches!(cluster.execute(4, put_within("unsent", 50)), Err(RegisterError::Unavailable(_)));

    cluster.lan.notices.clear();
    cluster.lan.side.clear();
    cluster.lan.run(3_000);
    assert!(!cluster.lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Register { .. })));
    assert_eq!(cluster.value(), "first");
}

// Rules I8 and I14.
#[test]
fn delayed_write_has_no_effect_after_its_withdrawal() {
    let mut cluster = Cluster::new();
    cluster.put("first");

    // The write stays in the network until its caller has given up, and a read has settled it.
    let request = cluster.submit(4, put_within("delayed", 5));
    let delayed = core::mem::take(&mut cluster.lan.in_flight);
    assert_eq!(cluster.await_result(4, request), Err(RegisterError::Unknown));
    assert_eq!(cluster.value(), "first");

    let now = cluster.lan.now;
    cluster
        .lan
        .in_flight
        .extend(delayed.into_iter().map(|((_, number), datagram)| ((now, number), datagram)));
    cluster.lan.run(100);
    assert_eq!(cluster.value(), "first");
}
