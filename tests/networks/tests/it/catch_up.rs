//! A fixed sample of the generated networks on which members must catch up at real sizes (`tests/networks`).
//!
//! Most tests fail with a mutant of `tests/mutants/src/catch_up.rs`.

use std::process::Command;

fn assert_catches_up(load: &str, seeds: &[u64]) {
    for seed in seeds {
        let mut benchmark = Command::new(env!("CARGO_BIN_EXE_networks"));
        benchmark.args([&format!("{seed}..{}", seed + 1), "--catch-up", load, "--strict"]);

        let output = benchmark.output().expect("the benchmark starts");
        let text = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
    }
}

// Rule B9.
#[test]
#[ignore = "deep"]
fn member_that_misses_a_bulk_delete_converges() {
    assert_catches_up("deletes", &[0, 3, 4, 1_296]);
}

// Rule D10.
#[test]
#[ignore = "deep"]
fn tables_become_equal_after_a_deleted_key_is_written_again() {
    assert_catches_up("deletes", &[10]);
}

// Rule D12.
#[test]
#[ignore = "deep"]
fn simultaneous_joiners_are_ready_only_with_all_keys() {
    assert_catches_up("joiners", &[5, 1_007, 1_039]);
}

// Rule C1.
#[test]
#[ignore = "deep"]
fn ordered_members_follow_the_stream_again_after_a_loss() {
    assert_catches_up("stream", &[4, 15, 247]);
}

// Rule C8.
#[test]
#[ignore = "deep"]
fn repair_of_long_messages_outruns_their_eviction() {
    assert_catches_up("stream", &[220, 239]);
}

// Rule C16.
#[test]
#[ignore = "deep"]
fn failover_to_a_longer_route_loses_no_cached_message() {
    assert_catches_up("stream", &[844, 2_618]);
}

// Rule C13.
#[test]
#[ignore = "deep"]
fn slow_members_do_not_delay_the_healthy_ones() {
    assert_catches_up("stream", &[271, 378]);
}

// Rule D18.
#[test]
#[ignore = "deep"]
fn joiner_fetches_the_keys_quickly_under_writes() {
    assert_catches_up("kv", &[17, 18]);
}

// Rule C17.
#[test]
#[ignore = "deep"]
fn member_gets_missed_rewrites() {
    assert_catches_up("kv", &[44]);
}

// Rule E31.
#[test]
#[ignore = "deep"]
fn renewals_of_many_locks_pass_a_thin_link() {
    assert_catches_up("locks", &[41]);
}

// Rule D3.
#[test]
#[ignore = "deep"]
fn many_maps_cross_a_thin_link_once() {
    assert_catches_up("maps", &[17]);
}

// Rule D3.
#[test]
#[ignore = "deep"]
fn pull_of_a_busy_map_ends() {
    assert_catches_up("maps", &[31, 42]);
}

// Rule I6.
#[test]
#[ignore = "deep"]
fn voter_catches_up_after_a_snapshot() {
    assert_catches_up("registers", &[34]);
}
