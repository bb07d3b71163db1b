//! Every limit of the core is reached by the mixed sweep or by a named test.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use Coverage::{Sweep, Test};

/// What drives the code to a limit.
#[derive(Clone, Copy, Debug)]
enum Coverage {
    /// A counter in `sim/src/kernel/applied.rs`.
    Sweep(&'static str),
    /// A test in `core/src` or `tests/it` that asserts the behaviour at the limit.
    Test(&'static str),
}

/// The coverage of each constant in `core/src/base/limits.rs`, and of each row of its table, by the row's
/// first column. A limit with several effects may have several entries.
#[rustfmt::skip]
const COVERAGE: &[(&str, Coverage)] = &[
    ("MTU_MIN", Test("an_mtu_outside_its_limits_is_refused")),
    ("MTU_MAX", Test("an_mtu_outside_its_limits_is_refused")),
    ("NAME_BYTES_MAX", Test("a_boot_field_above_its_limit_is_refused")),
    ("ZONE_BYTES_MAX", Test("a_boot_field_above_its_limit_is_refused")),
    ("META_BYTES_MAX", Test("a_boot_field_above_its_limit_is_refused")),
    ("META_BYTES_MAX", Test("a_command_field_above_its_limit_is_refused")),
    ("TAGS_BYTES_MAX", Test("a_boot_field_above_its_limit_is_refused")),
    ("TAGS_BYTES_MAX", Test("a_command_field_above_its_limit_is_refused")),
    ("TAG_BYTES_MAX", Test("texts_that_cannot_be_tags_are_refused")),
    ("CLUSTER_BYTES_MAX", Test("a_cluster_name_above_its_limit_is_refused")),
    ("EXTENSION_BYTES_MAX", Test("a_record_with_extensions_above_the_limit_is_undecodable")),
    ("SEEDS_MAX", Test("seeds_and_peers_above_their_shared_limit_are_refused")),
    ("remembered members", Test("a_stable_cluster_stores_sixteen_members_and_stops_writing")),
    ("PINGS_MAX", Test("a_ping_above_the_limit_is_refused_until_others_have_ended")),
    ("RELAYS_MAX", Test("an_indirect_probe_above_the_limit_is_ignored_and_counted")),
    ("NAME_RELAYS_MAX", Test("an_id_request_above_the_limit_is_not_relayed_until_others_expire")),
    ("RIVALS_TOLD_MAX", Test("of_invented_processes_of_the_own_id_a_few_are_told_in_a_minute")),
    ("TURNS_MAX", Test("a_member_above_the_limit_of_turns_waits_for_the_next_interval")),
    ("members found by multicast", Test("a_node_joins_through_a_few_of_those_that_answer")),
    ("members found by multicast", Test("a_node_that_waits_for_its_id_ignores_answers_above_the_limit")),
    ("members_max", Test("a_full_table_forgets_only_members_that_are_held_back")),
    ("members_max", Test("a_flood_of_members_stops_at_the_limit")),
    ("tombstones_max", Test("a_full_table_of_guards_refuses_further_ones_and_keeps_members")),
    ("OBITUARIES_MAX", Test("an_obituary_above_the_limit_evicts_the_oldest")),
    ("RECENT_JOINERS_MAX", Test("only_the_latest_joiners_are_kept")),
    ("SUSPICION_AUTHORS_MAX", Test("a_confirmation_above_the_limit_does_not_shorten_a_suspicion")),
    ("RETURNS_MAX", Test("returns_add_up_to_a_limit_and_are_halved_in_each_half_life")),
    ("RETRANSMIT_MAX", Test("no_update_is_sent_more_often_than_the_retransmit_limit")),
    ("CREDIT_MAX", Test("items_above_the_credit_of_a_partner_wait_for_the_next_interval")),
    ("reconciliation peers served", Test("a_partner_above_the_limit_waits_for_the_next_interval")),
    ("TOPIC_BYTES_MAX", Test("commands_are_refused_with_their_limits")),
    ("payload_bytes_max", Test("commands_are_refused_with_their_limits")),
    ("pending_bytes_max", Sweep("limit_pending_bytes")),
    ("cache_bytes_max", Sweep("limit_cache_bytes")),
    ("cached store updates", Test("store_updates_evict_no_broadcast_and_stay_within_their_budget")),
    ("RANGES_MAX", Test("a_number_that_needs_one_range_too_many_is_not_taken_and_nothing_is_given_up")),
    ("ABSENT_MAX", Test("an_absent_origin_above_the_limit_evicts_the_first")),
    ("ERRANDS_MAX", Test("a_relay_request_above_the_limit_is_declined")),
    ("MISSING_MAX", Test("an_answer_names_no_more_silent_members_than_the_limit")),
    ("repair traffic to one member", Test("a_member_is_served_a_quarter_of_the_rate")),
    ("QUEUE_MAX", Test("a_full_queue_takes_no_transmission_and_refuses_broadcasts")),
    ("REPORTS_MAX", Test("so_many_at_a_time_and_no_more")),
    ("QUERY_NAME_BYTES_MAX", Test("a_command_field_above_its_limit_is_refused")),
    ("QUERY_BYTES_MAX", Test("what_is_too_long_or_too_much_is_refused")),
    ("QUERY_TIME_MAX", Test("what_is_too_long_or_too_much_is_refused")),
    ("QUERY_MEMBERS_MAX", Test("unknown_members_too_many_members_and_long_direct_queries_are_rejected")),
    ("QUERIES_MAX", Sweep("limit_queries")),
    ("QUERIES_MAX", Test("queries_of_others_above_the_limits_are_ignored_and_counted")),
    ("QUESTIONS_MAX", Test("queries_of_others_above_the_limits_are_ignored_and_counted")),
    ("FRAGMENT_BYTES", Test("an_item_is_cut_and_put_together_in_any_order")),
    ("FRAGMENTS_MAX", Test("the_largest_configurable_message_is_delivered_and_a_larger_one_is_refused")),
    ("REASSEMBLIES_MAX", Test("an_item_of_which_nothing_comes_any_more_gives_way")),
    ("SHARDS_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("SHARDS_IN_ALL_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("SHARD_SETS_MAX", Test("shard_sets_above_their_limits_are_refused")),
    ("KEY_BYTES_MAX", Test("limits_are_named")),
    ("WRITE_BYTES_MAX", Test("limits_are_named")),
    ("store.quota_bytes", Test("limits_are_named")),
    ("ROSTER_BYTES_MAX", Test("a_roster_that_cannot_be_is_refused_with_the_limit")),
    ("CHANGES_MAX", Test("a_watcher_that_lags_by_more_than_the_limit_must_resync")),
    ("KV store", Test("a_full_table_takes_deletes")),
    ("KV store", Sweep("limit_quota")),
    ("KV store", Sweep("limit_quota_after_merge")),
    ("KV_REMEMBERED_MAX", Test("values_that_have_ended_push_out_each_other_and_no_delete")),
    ("KV_REMEMBERED_MAX", Test("whoever_deletes_too_much_is_told_for_how_long_deletes_hold")),
    ("KV_RETURNS_TOLD_MAX", Test("returned_values_above_the_limit_are_not_reported")),
    ("store.kv_grace", Test("a_deleted_key_returns_only_after_the_grace_and_is_told")),
    ("LOCKS_MAX", Sweep("limit_member_locks")),
    ("LOCK_PLACES_MAX", Sweep("limit_leader_locks")),
    ("LOCK_TOKENS", Sweep("limit_lock_tokens")),
    ("KEYRING_LINES_MAX", Test("a_key_file_with_more_lines_than_the_limit_is_refused")),
    ("ENDS_KEYS_AFTER", Test("a_member_that_has_just_started_retires_no_replaced_key")),
    ("REPEATS_MAX", Test("a_flood_shortens_the_period_and_lets_nothing_come_twice")),
    ("SENDERS_MIN", Test("processes_that_are_no_members_are_forgotten_when_there_are_many")),
];

/// Limits that `limits.rs` does not list.
const OTHER_LIMITS: [&str; 1] = ["store.kv_grace"];

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(relative)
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
    let counters = read(&path("sim/src/kernel/applied.rs"));
    let mut tests = BTreeSet::new();
    for directory in ["core/src", "tests/it"] {
        collect_tests(&path(directory), &mut tests);
    }
    let exists = |coverage| match coverage {
        Sweep(name) => counters.lines().any(|line| line.trim() == name),
        Test(name) => tests.contains(name),
    };
    let unknown: Vec<_> = COVERAGE.iter().filter(|(_, coverage)| !exists(*coverage)).collect();
    assert!(unknown.is_empty(), "unknown counters or tests: {unknown:?}; update their names in COVERAGE");
}
