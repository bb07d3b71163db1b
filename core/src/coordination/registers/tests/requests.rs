//! Requests in a healthy cluster: their results, fences and limits.

use core::time::Duration;
use std::vec::Vec;

use super::{Cluster, RegisterResult, config, node_ids, roster_of, unavailable};
use crate::api::command::{Command, Expect};
use crate::api::error::{Field, Rejected};
use crate::base::id::Slot;
use crate::base::limits::{REGISTER_BYTES_MAX, REGISTER_REQUESTS_MAX, REGISTERS_QUOTA_MAX};
use crate::coordination::registers::{RegisterError, RegisterRequest, RegisterResponse, RegisterState};
use crate::membership::quorum::RosterChange;
use crate::tests::lan::Lan;
use crate::wire::Kind;

// Rule I11.
#[test]
fn unused_registers_cause_no_messages_or_writes() {
    let Cluster { lan } = Cluster::unused(|_| {});

    assert_eq!(lan.kinds.get(&Kind::RegisterBatch), None);
    assert!(!lan.stored.iter().any(|(_, slot, ..)| matches!(slot, Slot::Registers | Slot::RegistersLog)));
    assert!(lan.nodes.values().all(|node| node.registers().state() == Some(RegisterState::Unused)));
}

// Rule I7.
#[test]
fn inspection_creates_no_table() {
    let mut cluster = Cluster::unused(|_| {});
    assert_eq!(cluster.request(RegisterRequest::inspect("")), Ok(RegisterResponse::List(Vec::new())));
    assert!(cluster.lan.nodes.values().all(|node| node.registers().state() == Some(RegisterState::Unused)));

    // Each one needs fresh responses, because another leader may have created the table.
    cluster.crash(1);
    let result = cluster.request(RegisterRequest::inspect(""));
    assert_eq!(result, unavailable(RegisterState::WaitingFor(node_ids(&[1]))));
}

// Rule I7.
#[test]
fn majority_serves_after_the_first_read() {
    let mut cluster = Cluster::unused(|_| {});
    assert_eq!(cluster.get(), Ok(RegisterResponse::Value(None)));

    cluster.crash(1);
    cluster.put("first");
}

// Rule I8.
#[test]
fn resent_write_does_not_overwrite_a_later_write() {
    let mut cluster = Cluster::new();
    cluster.lan.side.insert(4, 1);
    cluster.submit(4, Command::Register(RegisterRequest::put("key", "abandoned")));
    cluster.lan.run(300);
    cluster.lan.side.clear();

    cluster.put("later");
    cluster.lan.run(5_000);
    assert_eq!(cluster.value(), "later");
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

#[test]
fn register_above_its_size_limit_is_refused() {
    let mut cluster = Cluster::new();
    let put = |len: usize| RegisterRequest::put("key", vec![7; len - 3]);

    assert!(cluster.request(put(REGISTER_BYTES_MAX - 32)).is_ok());
    let rejected = cluster.lan.refused(4, Command::Register(put(REGISTER_BYTES_MAX - 31)));
    assert_eq!(rejected, Rejected::Oversized { what: Field::Register, len: 66_561, max: 66_560 });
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
    let mut cluster = Cluster::unused(|lan| lan.configure(|config| config.registers.quota_bytes = 32));
    cluster.put("first");

    let result = cluster.request(RegisterRequest::put("key", "second"));
    assert_eq!(result, Err(Rejected::OverQuota { bytes: 33, max: 32 }.into()));
    cluster.put("third");
    assert!(cluster.request(RegisterRequest::delete("key")).is_ok());
    assert_eq!(cluster.lan.nodes[&1].registers().bytes(), 0);
}

#[test]
fn register_quota_above_its_limit_is_refused() {
    let mut config = config();
    assert_eq!(config.validate(), Ok(()));

    config.registers.quota_bytes = REGISTERS_QUOTA_MAX + 1;
    assert!(config.validate().is_err());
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

// Rules B24 and B27.
#[test]
fn request_passes_a_broken_link_while_no_probe_succeeds() {
    let mut cluster = Cluster::new();
    cluster.lan.dropped_kinds = vec![Kind::Ack];
    cluster.lan.run(12_000);

    cluster.lan.broken = vec![(4, 1), (4, 2), (4, 3)];
    let request = cluster.submit(4, Command::Register(RegisterRequest::put("key", "second")));
    cluster.lan.broken = vec![(4, 3)];
    assert!(cluster.await_result(4, request).is_ok());
}

#[test]
fn stale_round_trip_leaves_time_for_several_attempts() {
    let mut cluster = Cluster::unused(|lan| {
        lan.configure(|config| config.registers.timeout = Some(Duration::from_secs(1)))
    });
    cluster.put("first");
    cluster.lan.delay = Duration::from_millis(600);
    cluster.lan.run(30_000);
    cluster.lan.delay = Duration::from_millis(1);
    cluster.lan.run(1_500);

    cluster.lan.loss = 100;
    let request = cluster.submit(4, Command::Register(RegisterRequest::put("key", "second")));
    cluster.lan.loss = 0;
    assert!(cluster.await_result(4, request).is_ok());
}

// Rule I1.
#[test]
fn lost_result_is_not_repeated_after_its_generation_was_archived() {
    // Members 1 and 3 are the sole voters of two clusters, and members 2 and 4 are their clients.
    let mut cluster = Cluster { lan: Lan::new(0) };
    cluster.lan.configure(|config| config.registers.timeout = Some(Duration::from_secs(60)));
    cluster.lan.side = [(3, 1), (4, 1)].into();
    cluster.lan.confirms_all_writes = true;
    for id in 1..=4 {
        cluster.start(id, |node| node);
    }
    cluster.lan.run(20_000);
    for voter in [1, 3] {
        cluster.lan.command(voter, Command::ChangeRoster(RosterChange::Replace(roster_of(&[voter]))));
    }
    cluster.lan.run(8_000);
    for client in [2, 4] {
        cluster.put_on(client, "first");
    }

    let put = || Command::Register(RegisterRequest::put("key", "second"));
    let requests = [2, 4].map(|client| (client, cluster.submit(client, put())));
    cluster.lan.dropped_kinds = vec![Kind::RegisterBatch, Kind::Forward];
    cluster.lan.side.clear();
    cluster.lan.run(52_000);
    assert!(cluster.lan.has_converged());

    cluster.lan.dropped_kinds.clear();
    let results = requests.map(|(client, request)| cluster.await_result(client, request));
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1, "{results:?}");
}

// Rule I5.
#[test]
fn read_waits_until_a_majority_confirms_the_leader() {
    let mut cluster = Cluster::new();
    cluster.lan.inbound_blocked = vec![1, 2];
    let request = cluster.submit(3, Command::Register(RegisterRequest::get("key")));
    cluster.lan.run(500);
    assert_eq!(cluster.lan.nodes[&3].registers().pending(), 1);

    cluster.lan.inbound_blocked.clear();
    assert!(cluster.await_result(3, request).is_ok());
}

// Rule I8.
#[test]
fn occasional_read_takes_two_round_trips() {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(20);
    cluster.lan.run(30_000);

    cluster.submit(4, Command::Register(RegisterRequest::get("key")));
    cluster.lan.run(90);
    assert_eq!(cluster.lan.nodes[&4].registers().pending(), 0);
}
