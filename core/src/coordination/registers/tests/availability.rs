//! A healthy majority serves registers and locks, whichever voter leads.

use core::time::Duration;

use super::Cluster;
use crate::api::command::Command;
use crate::base::id::NodeId;
use crate::coordination::registers::RegisterRequest;
use crate::node::readiness::Readiness;
use crate::wire::Kind;

// Rule I13.
#[test]
fn leader_that_cannot_store_its_promise_hands_over() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![2];
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(100);
    assert_eq!(cluster.leader(), 2);

    cluster.put("second");
    assert_eq!(cluster.leader(), 1);
}

// Rule I13.
#[test]
fn voter_with_an_overdue_write_stands_last() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![2];
    cluster.put("second");
    cluster.lan.run(6_000);

    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(2_000);
    assert_eq!(cluster.leader(), 1);
}

// Rule I13.
#[test]
fn leader_stays_unless_a_majority_has_better_disks() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![2, 3];
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(100);

    let lease = cluster.lease();
    cluster.lan.run(30_000);
    assert_eq!(cluster.lease(), lease);
}

// Rule I13.
#[test]
fn leader_that_cannot_download_the_table_hands_over() {
    let mut cluster = Cluster::new();
    cluster.lan.small_mtu = vec![2];
    cluster.put(&"v".repeat(900));
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(15_000);

    cluster.put("second");
    assert_eq!(cluster.leader(), 1);
}

// Rule I13.
#[test]
fn leader_whose_entries_reach_no_replica_hands_over() {
    let mut cluster = Cluster::new();
    cluster.lan.small_mtu = vec![3];
    cluster.submit(3, Command::Register(RegisterRequest::put("large", [7; 900])));
    cluster.lan.run(30_000);

    cluster.put("second");
}

// Rule I6.
#[test]
fn restarted_voter_is_not_ready_until_it_has_caught_up() {
    let mut cluster = Cluster::new();
    cluster.crash(1);
    cluster.put("second");
    cluster.lan.dropped_kinds = vec![Kind::RegisterBatch, Kind::Forward];
    cluster.restart(&[1]);
    assert_eq!(cluster.readiness(1), Readiness::NotAdmitted);

    cluster.lan.dropped_kinds.clear();
    cluster.lan.run(2_000);
    assert_eq!(cluster.readiness(1), Readiness::Ready);
}

// Rule E18.
#[test]
fn retiring_leader_does_not_pause_the_locks() {
    let mut cluster = Cluster::new();
    cluster.acquire(4, "first");
    cluster.lan.command(3, Command::LeavePermanently { within: Duration::from_secs(60) });
    cluster.lan.run(10_000);

    cluster.lan.command(4, Command::Lock("second".into()));
    cluster.lan.run(100);
    assert!(cluster.token(4, "second").is_some());
    assert!(!cluster.lan.nodes[&4].quorum().votes(NodeId(3)));
}

// Rule E24.
#[test]
fn handover_does_not_restart_the_wait_for_unknown_locks() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.lan.command(4, Command::Lock("job".into()));
    cluster.lan.run(11_000);
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(1_000);
    assert_eq!(cluster.token(4, "job"), None);

    cluster.lan.run(6_000);
    assert!(cluster.token(4, "job").is_some());
}

// Rule I6.
#[test]
fn leader_names_a_voter_while_its_copy_is_behind() {
    let mut cluster = Cluster::new();
    let lag = |cluster: &Cluster| cluster.lan.nodes[&3].explain_register_lag(cluster.lan.now);
    cluster.lan.small_mtu = vec![2];
    cluster.put(&"v".repeat(900));
    assert_eq!(lag(&cluster), None);

    cluster.lan.run(11_000);
    assert!(lag(&cluster).is_some_and(|text| text.starts_with("the copy on node-2 does not keep up")));

    cluster.lan.small_mtu.clear();
    cluster.lan.run(10_000);
    assert_eq!(lag(&cluster), None);
}
