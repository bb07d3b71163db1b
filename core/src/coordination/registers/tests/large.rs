//! Writes of several registers, long values and bounded lists.

use super::*;
use crate::api::error::Rejected;
use crate::api::expect::Expect;
use crate::api::write::Write;
use crate::coordination::registers::Register;
use crate::wire::Kind;

const LONG_BYTES: usize = 64 << 10;

fn rows(cluster: &mut Cluster, request: RegisterRequest) -> Vec<(String, Register)> {
    let Ok(RegisterResponse::List(rows)) = cluster.request(request) else { panic!("the list fails") };
    rows
}

fn keys(cluster: &mut Cluster, request: RegisterRequest) -> Vec<String> {
    rows(cluster, request).into_iter().map(|(key, _)| key).collect()
}

fn two_halves(byte: u8) -> RegisterRequest {
    RegisterRequest::write(
        ["a", "b"].map(|key| Write::put(format!("long/{key}"), vec![byte; LONG_BYTES / 2])),
    )
}

// Rule I17.
#[test]
fn write_changes_all_keys_with_one_version() {
    let mut cluster = Cluster::new();
    let writes = [
        Write::put("b", "old"),
        Write::put("a", "1"),
        Write::delete("key"),
        Write::put("b", "2").expect(Expect::Nothing),
    ];
    let Ok(RegisterResponse::Written(version)) = cluster.request(RegisterRequest::write(writes)) else {
        panic!()
    };

    let row = |key: &str, value: &str| (key.into(), Register { value: value.into(), version });
    assert_eq!(rows(&mut cluster, RegisterRequest::list("")), [row("a", "1"), row("b", "2")]);
    assert_eq!(keys(&mut cluster, RegisterRequest::list_first("", 1)), ["a"]);
    assert!(keys(&mut cluster, RegisterRequest::list_first("", 0)).is_empty());
}

// Rule I17.
#[test]
fn failed_condition_or_quota_changes_nothing() {
    let mut cluster = Cluster::unused(|lan| lan.configure(|config| config.registers.quota_bytes = 2_000));
    let version = Some(cluster.put("first"));

    let conflict =
        RegisterRequest::write([Write::put("key", "").expect(Expect::Nothing), Write::put("a", "")]);
    let id = cluster.submit(4, Command::Register(conflict));
    assert_eq!(cluster.await_result(4, id), Err(RegisterError::Conflict { version }));
    assert_eq!(cluster.lan.nodes[&4].registers().failed_key(id), Some("key"));

    let excess = cluster.request(RegisterRequest::write(["a", "b"].map(|key| Write::put(key, [0; 1_000]))));
    core::assert_matches!(excess, Err(RegisterError::Rejected(Rejected::OverQuota { .. })));
    assert_eq!(keys(&mut cluster, RegisterRequest::list("")), ["key"]);
}

#[test]
fn write_that_would_ignore_a_part_is_rejected() {
    let put = || Write::put("a", "");
    for request in [
        RegisterRequest::write([]),
        RegisterRequest::write([put().transient()]),
        RegisterRequest::write([put()]).expect(Expect::Nothing),
    ] {
        assert_eq!(request.validate(), Err(Rejected::InvalidRegisterWrite));
    }
}

// Rule I17.
#[test]
fn long_values_survive_a_restart_of_all_voters() {
    let mut cluster = Cluster::new();
    let value = "v".repeat(LONG_BYTES);
    for member in [4, 3, 1] {
        cluster.put_on(member, &value);
        assert_eq!(cluster.value(), value);
    }

    cluster.restart(&[1, 2, 3]);
    assert_eq!(cluster.value(), value);
    assert_eq!(cluster.lan.nodes[&3].stats().register_rounds_enlarged, 0);
}

// Rule I8.
#[test]
fn short_write_does_not_overtake_a_long_one_to_its_key() {
    let mut cluster = Cluster::new();

    // The leader must download this write, which leaves room in the window for the next one.
    let writes = ["long/a", "long/b"].map(|key| Write::put(key, vec![1; 1_000]));
    let long = cluster.submit(4, Command::Register(RegisterRequest::write(writes)));
    cluster.request(RegisterRequest::put("long/b", "later")).expect("written");
    cluster.await_result(4, long).expect("written");

    assert_eq!(rows(&mut cluster, RegisterRequest::list("long/b"))[0].1.value, b"later");
}

/// Crashes a member this long after the start of a long write, and checks the registers afterwards.
fn crash_during_a_long_write(victim: u64, millis: u64) {
    let mut cluster = Cluster::new();
    cluster.request(two_halves(1)).expect("written");
    let id = cluster.submit(4, Command::Register(two_halves(2)));
    cluster.lan.run(millis);
    cluster.crash(victim);
    let result = (victim != 4).then(|| cluster.await_result(4, id));

    cluster.restart(&[victim]);
    let rows = rows(&mut cluster, RegisterRequest::list("long/"));
    assert_eq!(rows[0].1, rows[1].1, "member {victim} after {millis} ms");
    match result {
        Some(Ok(_)) => assert_eq!(rows[0].1.value[0], 2),
        Some(Err(RegisterError::Unknown)) | None => assert_ne!(victim, 1, "one replica is dispensable"),
        Some(Err(_)) => assert_eq!(rows[0].1.value[0], 1),
    }
}

// Rule I17.
#[test]
fn crash_of_the_leader_leaves_a_long_write_whole_or_absent() {
    crash_during_a_long_write(3, 8);
}

// Rule I17.
#[test]
#[ignore = "long"]
fn crash_at_any_time_leaves_a_long_write_whole_or_absent() {
    for victim in [1, 3, 4] {
        for millis in 0..80 {
            crash_during_a_long_write(victim, millis);
        }
    }
}

// Rule I17.
#[test]
fn long_write_is_repeated_after_an_outage() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(4, Command::Register(two_halves(1)));
    cluster.lan.run(3);
    cluster.lan.dropped_kinds.push(Kind::RegisterBatch);
    cluster.lan.run(2_000);
    cluster.lan.dropped_kinds.clear();

    cluster.await_result(4, id).expect("written");
}
