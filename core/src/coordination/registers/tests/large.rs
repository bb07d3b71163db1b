//! Writes of several registers, long values and bounded lists.

use core::time::Duration;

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
    for (request, rejected) in [
        (RegisterRequest::write([]), Rejected::EmptyRegisterWrite),
        (RegisterRequest::write([put().transient()]), Rejected::ExpiringRegister),
        (RegisterRequest::write([put()]).expect(Expect::Nothing), Rejected::InvalidRegisterWrite),
    ] {
        assert_eq!(request.validate(), Err(rejected));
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

    // This write takes the channel, and leaves room in the window for the next one.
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
    cluster.lan.dropped_kinds.extend([Kind::RegisterBatch, Kind::ChannelFrame]);
    cluster.lan.run(2_000);
    cluster.lan.dropped_kinds.clear();

    cluster.await_result(4, id).expect("written");
}

/// Returns a cluster with a round trip of 80 ms, in which member 4 has written and read long values.
fn distant_cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(40);
    cluster.lan.run(10_000);
    for _ in 0..6 {
        cluster.put(&"v".repeat(LONG_BYTES));
        cluster.value();
    }
    cluster
}

fn has_succeeded(cluster: &Cluster, member: u64, request: RequestId) -> bool {
    let is_result =
        |notice: &Notice<'_>| matches!(notice, Notice::Register { id, result: Ok(_) } if *id == request);
    cluster.lan.notices.iter().any(|(receiver, notice)| *receiver == member && is_result(notice))
}

// Rule I17.
#[test]
fn long_value_takes_the_round_trips_of_a_short_one() {
    let mut cluster = distant_cluster();
    for request in [RegisterRequest::put("key", vec![1; LONG_BYTES]), RegisterRequest::get("key")] {
        let id = cluster.submit(4, Command::Register(request));
        cluster.lan.run(239);
        assert!(has_succeeded(&cluster, 4, id));
    }
}

// Rule I17.
#[test]
fn long_read_continues_at_the_next_leader_and_obeys_its_timeout() {
    let mut cluster = distant_cluster();
    cluster.lan.dropped_from.push((3, Kind::ChannelFrame));
    let within = Duration::from_millis(500);
    let timed = cluster.submit(4, Command::RegisterWithin { request: RegisterRequest::get("key"), within });
    let patient = cluster.submit(4, Command::Register(RegisterRequest::get("key")));

    cluster.lan.run(400);
    let started = cluster.lan.now;
    assert_eq!(cluster.await_result(4, timed), unavailable(RegisterState::SlowTransfer(NodeId(3))));
    assert!(cluster.lan.now.since(started) <= Duration::from_millis(200));

    cluster.crash(3);
    core::assert_matches!(cluster.await_result(4, patient), Ok(RegisterResponse::Value(Some(_))));
}

// Rule I10.
#[test]
fn slow_reader_delays_no_other_member() {
    let mut cluster = Cluster::new();
    for number in 0..40 {
        let put = RegisterRequest::put(format!("long/{number}"), vec![1; LONG_BYTES]);
        cluster.execute(3, Command::Register(put)).expect("written");
    }

    // Its requests arrive, but it fetches no list and acknowledges no value.
    cluster.lan.inbound_blocked.push(4);
    for number in 0..20 {
        cluster.submit(4, Command::Register(RegisterRequest::list("long/")));
        cluster.submit(4, Command::Register(RegisterRequest::get(format!("long/{number}"))));
    }
    cluster.lan.run(100);

    let reads = [RegisterRequest::get("long/0"), RegisterRequest::list("long/")];
    let ids = reads.map(|read| cluster.submit(1, Command::Register(read)));
    cluster.lan.run(1_000);
    assert!(ids.iter().all(|id| has_succeeded(&cluster, 1, *id)));
}

// Rule I5.
#[test]
fn write_does_not_wait_for_the_previous_round() {
    let mut cluster = distant_cluster();
    let put = |key| Command::Register(RegisterRequest::put(key, vec![1; 3_000]));
    cluster.submit(3, put("first"));
    cluster.lan.run(20);
    let second = cluster.submit(3, put("second"));

    cluster.lan.run(79);
    assert!(!has_succeeded(&cluster, 3, second), "the first round has committed the second");
    cluster.lan.run(20);
    assert!(has_succeeded(&cluster, 3, second));
}

// Rule I5.
#[test]
fn read_in_an_overlapped_round_needs_a_response_that_follows_it() {
    let mut cluster = distant_cluster();
    let put = |key| Command::Register(RegisterRequest::put(key, vec![1; 3_000]));
    cluster.submit(3, put("first"));
    cluster.lan.run(20);

    // These reads add no entry, so the responses to the first round have the head of theirs.
    let read = || Command::Register(RegisterRequest::get("k".repeat(255)));
    let reads: Vec<_> = (0..10).map(|_| cluster.submit(3, read())).collect();
    cluster.lan.run(20);
    cluster.submit(3, put("third"));

    cluster.lan.run(59);
    assert!(!reads.iter().any(|id| has_succeeded(&cluster, 3, *id)));
    cluster.lan.run(15);
    assert!(reads.iter().all(|id| has_succeeded(&cluster, 3, *id)));
}

// Rule I10.
#[test]
fn lists_of_the_leader_itself_are_spread_over_rounds() {
    let mut cluster = Cluster::new();
    for number in 0..32 {
        let put = RegisterRequest::put(format!("long/{number}"), vec![1; LONG_BYTES]);
        cluster.execute(3, Command::Register(put)).expect("written");
    }

    let list = || Command::Register(RegisterRequest::list("long/"));
    let ids: Vec<_> = (0..12).map(|_| cluster.submit(3, list())).collect();
    let done = |cluster: &Cluster| ids.iter().filter(|id| has_succeeded(cluster, 3, **id)).count();
    for _ in 0..200 {
        let before = done(&cluster);
        cluster.lan.run(1);
        assert!(done(&cluster) - before <= 3, "6 MiB are three lists");
    }
    assert_eq!(done(&cluster), ids.len());
}
