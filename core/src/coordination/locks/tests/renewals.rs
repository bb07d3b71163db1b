//! The renewals of a member with many locks (rule E31).

use std::format;
use std::string::String;
use std::vec::Vec;

use super::cluster;
use crate::api::command::Command;
use crate::tests::lan::Lan;
use crate::wire::Kind;

/// Lets member 4 acquire these many locks at once. Four or five of them fill a datagram.
fn lan_with_locks(count: usize) -> (Lan, Vec<String>) {
    let mut lan = cluster();
    let names: Vec<String> = (0..count).map(|number| format!("{number:0200}")).collect();
    for name in &names {
        lan.command(4, Command::Lock(name.clone()));
    }
    lan.run(1_000);
    (lan, names)
}

impl Lan {
    /// Runs for some seconds, and returns the requests and responses in each interval of 20 ms.
    fn lock_datagrams(&mut self, seconds: usize) -> Vec<u64> {
        let count = |_| {
            let before = self.kinds[&Kind::Lock];
            self.run(20);
            self.kinds[&Kind::Lock] - before
        };
        (0..seconds * 50).map(count).collect()
    }

    fn tokens(&self, names: &[String]) -> Vec<u64> {
        names
            .iter()
            .map(|name| self.nodes[&4].locks().token(name, self.now).expect("the lock is held"))
            .collect()
    }
}

#[test]
fn few_locks_are_renewed_together_once_per_period() {
    let (mut lan, _) = lan_with_locks(10);
    lan.run(5_000);

    let mut datagrams = lan.lock_datagrams(10);
    datagrams.retain(|count| *count > 0);
    assert!(datagrams.len() <= 8 && datagrams.iter().all(|count| *count >= 2), "{datagrams:?}");
}

#[test]
fn many_locks_are_renewed_in_single_datagrams_and_no_more_often() {
    let (mut lan, _) = lan_with_locks(100);
    lan.run(5_000);

    let datagrams = lan.lock_datagrams(10);
    assert!(datagrams.iter().all(|count| *count <= 4), "{datagrams:?}");
    assert!(datagrams.iter().sum::<u64>() <= 210, "four periods have at most 200");
}

#[test]
fn new_leader_gets_the_renewals_spread_out_and_in_time() {
    let (mut lan, names) = lan_with_locks(100);
    let tokens = lan.tokens(&names);
    let leader = lan.lease_owner();
    lan.nodes.remove(&leader);

    let datagrams = lan.lock_datagrams(20);
    assert!(datagrams.iter().all(|count| *count <= 10), "{datagrams:?}");
    assert_eq!(lan.tokens(&names), tokens);
}

#[test]
fn many_locks_survive_ticks_that_are_far_apart() {
    let (mut lan, names) = lan_with_locks(200);
    lan.run(2_000);
    let tokens = lan.tokens(&names);

    // One datagram per tick would renew only half of the locks within their TTL.
    for _ in 0..40 {
        lan.now = lan.now + core::time::Duration::from_millis(700);
        lan.run(10);
    }
    assert_eq!(lan.tokens(&names), tokens);
}
