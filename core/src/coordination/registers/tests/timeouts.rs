//! Requests with a timeout of their own.

use core::time::Duration;

use super::Cluster;
use crate::api::action::Notice;
use crate::api::command::Command;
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
fn unsent_write_is_withdrawn_and_sent_write_is_not_overtaken() {
    let mut cluster = Cluster::new();
    cluster.put("first");
    cluster.lan.notices.clear();
    cluster.lan.side.insert(4, 1);
    assert_eq!(cluster.execute(4, put_within("sent", 50)), Err(RegisterError::Unknown));
    assert!(matches!(cluster.execute(4, put_within("unsent", 50)), Err(RegisterError::Unavailable(_))));

    cluster.lan.notices.clear();
    cluster.lan.side.clear();
    cluster.lan.run(3_000);
    assert!(!cluster.lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Register { .. })));
    assert_eq!(cluster.value(), "sent");
}
