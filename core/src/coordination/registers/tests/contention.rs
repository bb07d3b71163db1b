//! Members that compete for one key (rule I15).

use core::time::Duration;

use super::Cluster;
use crate::api::command::{Command, Expect};
use crate::api::notice::Notice;
use crate::base::sorted::SortedMap;
use crate::coordination::registers::{RegisterError, RegisterRequest, RegisterResponse};

// Rule I15.
#[test]
fn distant_members_win_compare_and_sets_beside_the_leader() {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(20);
    cluster.lan.run(10_000);
    cluster.lan.notices.clear();

    // Each member repeats a read and a compare-and-set without a pause. Member 3 leads.
    let mut wins = SortedMap::from([(1, 0), (3, 0), (4, 0)]);
    for member in wins.keys() {
        cluster.submit(*member, Command::Register(RegisterRequest::get("key")));
    }
    for _ in 0..1_000 {
        cluster.lan.run(5);
        for (member, notice) in core::mem::take(&mut cluster.lan.notices) {
            let Notice::Register { result, .. } = notice else { continue };
            *wins.entry(member).or_default() += u32::from(matches!(result, Ok(RegisterResponse::Written(_))));

            let next = match result {
                Ok(RegisterResponse::Value(Some(register))) => {
                    RegisterRequest::put("key", "next").expect(Expect::Version(register.version))
                }
                _ => RegisterRequest::get("key"),
            };
            cluster.submit(member, Command::Register(next));
        }
    }
    assert!(wins.values().all(|wins| *wins >= 4), "{wins:?}");
}

/// Returns how long a winner waits after member 4 has lost once, and has then announced this pause, if any.
fn wait_of_winner(pause: Option<Duration>) -> Duration {
    let mut cluster = Cluster::new();
    let (old, current) = (cluster.put("old"), cluster.put("current"));
    let swap = |version| RegisterRequest::put("key", "next").expect(Expect::Version(version));
    core::assert_matches!(cluster.request(swap(old)), Err(RegisterError::Conflict { .. }));
    if let Some(after) = pause {
        cluster.lan.command(4, Command::AnnounceRetry { key: "key".into(), after });
    }
    cluster.lan.run(10);

    let started = cluster.lan.now;
    cluster.execute(3, Command::Register(swap(current))).expect("written");
    cluster.lan.now.since(started)
}

// Rule I15.
#[test]
fn winner_waits_only_for_an_announced_retry_and_only_that_long() {
    assert_eq!(wait_of_winner(None), Duration::from_millis(100));
    let wait = wait_of_winner(Some(Duration::from_millis(400)));
    assert!((400..=600).contains(&wait.as_millis()), "{wait:?}");
}
