//! Requests in a healthy cluster: their results, fences and limits.

use core::time::Duration;
use std::vec::Vec;

use super::{Cluster, RegisterResult, config};
use crate::limits::{LOCK_TOKENS, REGISTER_BYTES_MAX, REGISTER_REQUESTS_MAX, REGISTERS_QUOTA_MAX};
use crate::registers::{Fence, RegisterError, RegisterRequest, RegisterResponse, RegisterState};
use crate::wire::Kind;
use crate::{Command, Expect, ExtendedConfig, Field, Node, Rejected, Slot};

fn fenced_put(lock: &str, token: u64) -> RegisterRequest {
    RegisterRequest::put("key", "fenced").fenced(Fence::lock(lock, token))
}

// Rule I11.
#[test]
fn unused_registers_cause_no_messages_or_writes() {
    let Cluster { lan } = Cluster::unused(|_| {});

    assert_eq!(lan.kinds.get(&Kind::RegisterBatch), None);
    assert!(!lan.stored.iter().any(|(_, slot, ..)| matches!(slot, Slot::Registers | Slot::RegistersLog)));
    assert!(lan.nodes.values().all(|node| node.registers().state() == Some(RegisterState::Unused)));
}

// Rule I5.
#[test]
fn reads_do_not_write_to_disk() {
    let mut cluster = Cluster::new();
    cluster.lan.stored.clear();

    assert_eq!(cluster.value(), "first");
    assert!(!cluster.lan.stored.iter().any(|(_, slot, ..)| *slot == Slot::RegistersLog));
}

// Rule I10.
#[test]
fn recreated_register_does_not_match_its_earlier_version() {
    let mut cluster = Cluster::new();
    let old = cluster.put("same");
    assert!(cluster.request(RegisterRequest::delete("key").expect(Expect::Version(old))).is_ok());
    assert_eq!(cluster.get(), Ok(RegisterResponse::Value(None)));
    let new = cluster.put("same");

    for expect in [Expect::Version(old), Expect::Nothing] {
        let result = cluster.request(RegisterRequest::put("key", "lost").expect(expect));
        assert_eq!(result, Err(RegisterError::Conflict { version: Some(new) }));
    }
}

// Rule I10.
#[test]
fn large_list_is_complete_despite_packet_loss() {
    let mut cluster = Cluster::new();
    for number in 10..70 {
        cluster.submit(4, Command::Register(RegisterRequest::put(format!("job/{number}"), [number; 900])));
    }
    cluster.lan.run(100);

    cluster.lan.loss = 20;
    let Ok(RegisterResponse::List(rows)) = cluster.request(RegisterRequest::list("job/")) else {
        panic!("no list")
    };
    let rows: Vec<_> = rows.into_iter().map(|(key, register)| (key, register.value)).collect();
    assert_eq!(rows, (10..70).map(|number| (format!("job/{number}"), vec![number; 900])).collect::<Vec<_>>());
}

// Rule I9.
#[test]
fn fenced_read_blocks_earlier_holders_of_the_same_lock() {
    let mut cluster = Cluster::new();
    assert!(cluster.request(RegisterRequest::get("absent").fenced(Fence::lock("job", 8))).is_ok());

    assert_eq!(cluster.request(fenced_put("job", 7)), Err(RegisterError::Fenced { by: 8 }));
    assert_eq!(cluster.value(), "first");
    assert!(cluster.request(fenced_put("job", 8)).is_ok());
    assert!(cluster.request(fenced_put("other job", 7)).is_ok());
}

// Rule I9.
#[test]
fn token_above_the_range_of_the_lease_is_not_recorded() {
    let mut cluster = Cluster::new();
    let token = cluster.lan.nodes[&3].election().token(cluster.lan.now).expect("it leads") + LOCK_TOKENS;

    assert_eq!(cluster.request(fenced_put("job", token)), Err(Rejected::UnissuedToken(token).into()));
    assert!(cluster.request(fenced_put("job", token - 1)).is_ok());
}

// Rule I9.
#[test]
fn stale_token_is_refused_after_its_fence_is_evicted() {
    let mut cluster = Cluster::new();
    cluster.restart_as(&[1, 2, 3], Node::with_tiny_limits);
    for (lock, token) in [("busy", 1), ("idle", 20), ("c", 30), ("d", 40), ("busy", 1), ("e", 50)] {
        assert!(cluster.request(fenced_put(lock, token)).is_ok());
    }

    for lock in ["idle", "never used"] {
        assert_eq!(cluster.request(fenced_put(lock, 19)), Err(RegisterError::Fenced { by: 20 }));
    }
    assert!(cluster.request(fenced_put("busy", 1)).is_ok());
}

// Rule I9.
#[test]
fn new_tokens_exceed_stored_fences_after_the_clocks_go_back() {
    let mut cluster = Cluster::unused(|lan| lan.run(1_000_000));
    let token_of = |cluster: &Cluster| cluster.lan.nodes[&cluster.leader()].election().token(cluster.lan.now);
    let old = token_of(&cluster).expect("it leads");
    assert!(cluster.request(fenced_put("job", old)).is_ok());

    cluster
        .lan
        .stored
        .retain(|(_, slot, ..)| !matches!(slot, Slot::Epoch | Slot::SeenSet | Slot::Ballot | Slot::Map));
    cluster.lan.in_flight.clear();
    cluster.lan.now = crate::Time::ZERO;
    cluster.restart(&[1, 2, 3, 4]);

    assert!(token_of(&cluster) > Some(old));
}

#[test]
fn register_above_its_size_limit_is_refused() {
    let mut cluster = Cluster::new();
    let put = |len: usize| RegisterRequest::put("key", vec![7; len - 3]);

    assert!(cluster.request(put(REGISTER_BYTES_MAX)).is_ok());
    let rejected = cluster.lan.refused(4, Command::Register(put(REGISTER_BYTES_MAX + 1)));
    assert_eq!(rejected, Rejected::Oversized { what: Field::Register, len: 961, max: 960 });
}

#[test]
fn too_many_concurrent_register_requests_are_refused() {
    let mut cluster = Cluster::new();
    let get = || Command::Register(RegisterRequest::get("key"));
    for _ in 0..REGISTER_REQUESTS_MAX {
        cluster.submit(4, get());
    }

    assert_eq!(
        cluster.lan.refused(4, get()),
        Rejected::TooMany { what: Field::RegisterRequests, len: 65, max: 64 }
    );
}

#[test]
fn full_table_refuses_only_writes_that_need_more_space() {
    let mut cluster = Cluster::unused(|lan| lan.extended.registers.quota_bytes = 32);
    cluster.put("first");

    let result = cluster.request(RegisterRequest::put("key", "second"));
    assert_eq!(result, Err(Rejected::OverQuota { bytes: 33, max: 32 }.into()));
    cluster.put("third");
    assert!(cluster.request(RegisterRequest::delete("key")).is_ok());
    assert_eq!(cluster.lan.nodes[&1].registers().bytes(), 0);
}

#[test]
fn register_quota_above_its_limit_is_refused() {
    let mut extended = ExtendedConfig::default();
    assert_eq!(extended.validate(&config()), Ok(()));

    extended.registers.quota_bytes = REGISTERS_QUOTA_MAX + 1;
    assert!(extended.validate(&config()).is_err());
}

// Rule I8.
#[test]
fn every_write_succeeds_during_a_graceful_handover() {
    for command in [Command::Resign, Command::Leave { within: Duration::from_secs(5) }] {
        let mut cluster = Cluster::new();
        let mut requests = Vec::new();
        for step in 0..60 {
            requests.push(cluster.submit(4, Command::Register(RegisterRequest::put("key", "busy"))));
            if step == 10 {
                cluster.lan.command(3, command.clone());
            }
            cluster.lan.run(1);
        }

        cluster.lan.run(500);
        assert_eq!(cluster.lan.nodes[&4].registers().pending(), 0, "{command:?}");
        let results: Vec<RegisterResult> =
            requests.into_iter().map(|id| cluster.await_result(4, id)).collect();
        assert!(results.iter().all(Result::is_ok), "{command:?}: {results:?}");
    }
}

// Rule B24.
#[test]
fn requests_reach_the_leader_through_another_member() {
    let mut cluster = Cluster::new();
    cluster.lan.set_broken_links([(3, 4)]);

    cluster.put("second");
    assert_eq!(cluster.value(), "second");
}

// Rule B24.
#[test]
fn lost_request_is_forwarded_before_probes_detect_a_one_way_link() {
    let mut cluster = Cluster::new();
    cluster.lan.broken = vec![(4, 3)];

    cluster.submit(4, Command::Register(RegisterRequest::put("key", "second")));
    cluster.lan.run(400);
    assert_eq!(cluster.lan.nodes[&4].registers().pending(), 0);
}
