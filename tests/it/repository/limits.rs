//! Every limit of the core is reached by the mixed sweep or by a named test.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use Coverage::{Sweep, Test};

/// The kind of test that makes the code reach a limit.
#[derive(Clone, Copy, Debug)]
enum Coverage {
    /// The simulator's random runs reach the limit, as the named counter in `sim/test/src/kernel/applied.rs`
    /// shows.
    Sweep(&'static str),
    /// A test in `core/src` or `tests/it` that asserts the behaviour at the limit.
    Test(&'static str),
}

/// Maps each limit in `core/src/base/limits.rs` to the test or counter that covers it. A limit is named by
/// its constant, or by the first column of the table in that file. A limit with several effects may have
/// several entries.
#[rustfmt::skip]
const COVERAGE: &[(&str, Coverage)] = &[
    ("MTU_MIN", Test("mtu_outside_its_limits_is_refused")),
    ("MTU_MAX", Test("mtu_outside_its_limits_is_refused")),
    ("WALL_CLOCK_END", Test("neither_an_early_creation_nor_an_absurd_clock_advances_kv_stamps")),
    ("NAME_BYTES_MAX", Test("boot_field_above_its_limit_is_refused")),
    ("ZONE_BYTES_MAX", Test("boot_field_above_its_limit_is_refused")),
    ("META_BYTES_MAX", Test("boot_field_above_its_limit_is_refused")),
    ("META_BYTES_MAX", Test("command_field_above_its_limit_is_refused")),
    ("TAGS_BYTES_MAX", Test("boot_field_above_its_limit_is_refused")),
    ("TAGS_BYTES_MAX", Test("command_field_above_its_limit_is_refused")),
    ("TAG_BYTES_MAX", Test("invalid_and_oversized_tags_are_rejected")),
    ("CLUSTER_BYTES_MAX", Test("cluster_name_above_its_limit_is_refused")),
    ("EXTENSION_BYTES_MAX", Test("record_with_extensions_above_limit_is_undecodable")),
    ("SEEDS_MAX", Test("seeds_and_peers_above_their_shared_limit_are_refused")),
    ("remembered members", Test("remembered_members_are_not_rewritten_while_the_cluster_is_stable")),
    ("PINGS_MAX", Test("a_ping_is_refused_while_too_many_are_in_flight")),
    ("RELAYS_MAX", Test("indirect_probes_beyond_the_limit_are_ignored")),
    ("NAME_RELAYS_MAX", Test("challenge_is_not_relayed_while_too_many_relays_are_pending")),
    ("REPORTED_DUPLICATES_MAX", Test("duplicate_process_notices_are_limited_per_minute")),
    ("TURNS_MAX", Test("full_rate_limiter_rejects_members_until_next_interval")),
    ("members found by multicast", Test("node_joins_through_limited_number_of_responders")),
    ("members found by multicast", Test("waiting_node_ignores_multicast_responses_above_limit")),
    ("members_max", Test("refused_joiner_reports_the_cause_and_joins_after_a_departure")),
    ("members_max", Test("member_table_stops_growing_at_limit")),
    ("tombstones_max", Test("eviction_takes_the_oldest_left_member_before_a_down_member")),
    ("FAILURE_REPORTS_MAX", Test("oldest_failure_report_is_evicted_when_there_are_too_many")),
    ("RECENT_JOINERS_MAX", Test("only_latest_joiners_are_kept")),
    ("SUSPICION_AUTHORS_MAX", Test("excess_confirmations_do_not_shorten_the_suspicion_timeout")),
    ("RETURNS_MAX", Test("flap_count_is_halved_after_each_half_life")),
    ("RETRANSMIT_MAX", Test("no_update_is_sent_more_often_than_the_retransmit_limit")),
    ("CREDIT_MAX", Test("items_over_the_byte_budget_wait_for_the_next_interval")),
    ("reconciliation peers served", Test("only_a_limited_number_of_peers_are_served_per_interval")),
    ("TOPIC_BYTES_MAX", Test("invalid_broadcasts_are_rejected_with_reason")),
    ("payload_bytes_max", Test("invalid_broadcasts_are_rejected_with_reason")),
    ("pending_bytes_max", Sweep("limit_pending_bytes")),
    ("cache_bytes_max", Sweep("limit_cache_bytes")),
    ("cached store updates", Test("writing_to_the_store_does_not_evict_cached_broadcasts")),
    ("RANGES_MAX", Test("insert_is_rejected_if_it_would_create_too_many_gaps")),
    ("ABSENT_MAX", Test("oldest_former_member_is_forgotten_when_too_many_are_tracked")),
    ("FORWARD_TASKS_MAX", Test("relay_request_above_limit_is_declined")),
    ("MISSING_MAX", Test("ack_lists_a_bounded_number_of_silent_members")),
    ("repair traffic to one member", Test("repair_responses_use_at_most_quarter_of_rate_limit")),
    ("QUEUE_MAX", Test("full_queue_rejects_transmissions_and_broadcasts")),
    ("REPORTS_MAX", Test("concurrent_reports_are_limited")),
    ("QUERY_NAME_BYTES_MAX", Test("command_field_above_its_limit_is_refused")),
    ("QUERY_BYTES_MAX", Test("queries_and_responses_above_limits_are_rejected")),
    ("QUERY_TIME_MAX", Test("queries_and_responses_above_limits_are_rejected")),
    ("REQUEST_BYTES_MAX", Test("request_above_its_limit_is_rejected")),
    ("REQUEST_BYTES_MAX", Test("each_reply_reaches_the_sender")),
    ("REQUEST_BUDGET_BYTES", Test("sender_refuses_a_shard_beyond_half_of_its_budget")),
    ("QUERY_MEMBERS_MAX", Test("direct_query_with_invalid_arguments_is_rejected")),
    ("QUERIES_MAX", Sweep("limit_queries")),
    ("QUERIES_MAX", Test("incoming_queries_above_the_limits_are_counted_as_refused")),
    ("QUESTIONS_MAX", Test("incoming_queries_above_the_limits_are_counted_as_refused")),
    ("FRAGMENT_BYTES", Test("fragments_are_reassembled_in_any_order")),
    ("FRAGMENTS_MAX", Test("message_size_limit_is_exact")),
    ("REASSEMBLIES_MAX", Test("stale_item_is_evicted_when_buffer_is_full")),
    ("SHARDS_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("SHARDS_IN_ALL_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("SHARD_SETS_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("KEY_BYTES_MAX", Test("error_of_a_rejected_write_names_the_exceeded_limit")),
    ("WRITE_BYTES_MAX", Test("error_of_a_rejected_write_names_the_exceeded_limit")),
    ("store.quota_bytes", Test("error_of_a_rejected_write_names_the_exceeded_limit")),
    ("ROSTER_BYTES_MAX", Test("invalid_or_oversized_roster_is_rejected")),
    ("REGISTER_BYTES_MAX", Test("register_above_its_size_limit_is_refused")),
    ("SHORT_REGISTER_BYTES", Test("short_write_does_not_overtake_a_long_one_to_its_key")),
    ("REGISTER_WATCHES_MAX", Test("repeated_command_reports_again_and_takes_no_further_room")),
    ("REGISTER_REQUESTS_MAX", Test("too_many_concurrent_register_requests_are_refused")),
    ("REGISTER_CAPACITY_MAX", Test("busy_member_gets_enlarged_rounds_and_more_capacity")),
    ("registers.quota_bytes", Test("full_table_refuses_only_writes_that_need_more_space")),
    ("REGISTERS_QUOTA_MAX", Test("register_quota_above_its_limit_is_refused")),
    ("REGISTERS_RESERVE_BYTES", Test("new_schedules_leave_room_for_the_results_of_the_others")),
    ("FENCES_MAX", Test("stale_token_is_refused_after_its_fence_is_evicted")),
    ("REPLICAS_MAX", Test("sixteenth_voter_is_refused_while_registers_are_in_use")),
    ("CHANGES_MAX", Test("a_watcher_that_lags_by_more_than_the_limit_must_resync")),
    ("KV store", Test("full_table_accepts_deletes")),
    ("KV store", Sweep("limit_quota")),
    ("KV store", Sweep("limit_quota_after_merge")),
    ("KV_REMEMBERED_MAX", Test("expiry_tombstones_do_not_evict_delete_tombstones")),
    ("KV_REMEMBERED_MAX", Test("shortened_tombstone_retention_is_reported")),
    ("KV_RETURNS_TOLD_MAX", Test("resurrection_notices_are_rate_limited")),
    ("store.kv_grace", Test("deleted_key_can_reappear_only_after_the_tombstone_grace_period")),
    ("LOCKS_MAX", Sweep("limit_member_locks")),
    ("LOCK_PLACES_MAX", Sweep("limit_leader_locks")),
    ("LOCK_TOKENS", Sweep("limit_lock_tokens")),
    ("KEYRING_LINES_MAX", Test("key_file_with_more_lines_than_limit_is_refused")),
    ("ENDS_KEYS_AFTER", Test("recently_started_member_does_not_retire_replaced_key")),
    ("REPEATS_MAX", Test("replay_filter_stays_bounded_during_a_flood")),
    ("SENDERS_MIN", Test("full_replay_filter_evicts_only_non_members")),
];

/// Limits that `limits.rs` does not list.
const OTHER_LIMITS: [&str; 2] = ["store.kv_grace", "SENDERS_MIN"];

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(relative)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

/// Returns the limit that a line of `limits.rs` declares, as a constant or as a row of the table.
fn limit_in(line: &str) -> Option<&str> {
    if let Some(constant) = line.strip_prefix("pub const ") {
        return constant.split(':').next();
    }
    let (first_column, _) = line.strip_prefix("//! | ")?.split_once(" |")?;
    Some(first_column.trim_matches(['[', '`', ']'])).filter(|name| *name != "Limit")
}

/// Adds the names of all `#[test]` functions below a directory.
fn collect_tests(directory: &Path, names: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).expect("the sources are readable") {
        let path = entry.expect("the sources are readable").path();
        if path.is_dir() {
            collect_tests(&path, names);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = read(&path);
            let functions = source.split("#[test]\n").skip(1);
            names.extend(
                functions.filter_map(|rest| Some(rest.split_once("fn ")?.1.split_once('(')?.0.into())),
            );
        }
    }
}

#[test]
fn the_coverage_table_lists_exactly_the_limits_of_the_core() {
    let source = read(&path("core/src/base/limits.rs"));
    let limits: BTreeSet<&str> = source.lines().filter_map(limit_in).chain(OTHER_LIMITS).collect();
    let covered: BTreeSet<&str> = COVERAGE.iter().map(|(limit, _)| *limit).collect();
    let missing: Vec<_> = limits.difference(&covered).collect();
    assert!(missing.is_empty(), "limits without coverage: {missing:?}; add a counter or a test to COVERAGE");
    let unknown: Vec<_> = covered.difference(&limits).collect();
    assert!(unknown.is_empty(), "unknown limits: {unknown:?}; rename or remove them in COVERAGE");
}

#[test]
fn every_counter_and_test_in_the_coverage_table_exists() {
    let counters = read(&path("sim/test/src/kernel/applied.rs"));
    let mut tests = BTreeSet::new();
    for directory in ["core/src", "tests/it", "tests/rig/tests"] {
        collect_tests(&path(directory), &mut tests);
    }
    let exists = |coverage| match coverage {
        Sweep(name) => counters.lines().any(|line| line.trim() == name),
        Test(name) => tests.contains(name),
    };
    let unknown: Vec<_> = COVERAGE.iter().filter(|(_, coverage)| !exists(*coverage)).collect();
    assert!(unknown.is_empty(), "unknown counters or tests: {unknown:?}; update their names in COVERAGE");
}
