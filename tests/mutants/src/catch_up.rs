//! Bugs that keep a member from catching up. They show only at real sizes, with the default limits.

use super::{By, Mutant};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "responses-start-at-the-first-range",
        checks: &["B9"],
        patches: &[(
            "core/src/transport/reconcile/exchange.rs",
            "steps.rotate_left(first);",
            "let _ = first;",
        )],
        by: By::Scenario("catch_up::member_that_misses_a_bulk_delete_converges"),
    },
    Mutant {
        name: "an-evicted-tombstone-is-never-taken-back",
        checks: &["D10"],
        patches: &[(
            "core/src/data/kv/evicted.rs",
            "tombstone.rank() == entry.rank() && entry.is_value()",
            "tombstone.rank() == entry.rank()",
        )],
        by: By::Scenario("catch_up::tables_become_equal_after_a_deleted_key_is_written_again"),
    },
    Mutant {
        name: "the-sync-times-out-beside-a-live-source",
        checks: &["D12"],
        patches: &[(
            "core/src/data/kv/initial_sync.rs",
            "progress: self.initial_sync.progress,\n            source: self.likely_sources(peers).pop().filter(|_| may_fetch),",
            "progress: self.initial_sync.synced_peer.zip(self.initial_sync.synced_peer_at), source: None,",
        )],
        by: By::Scenario("catch_up::simultaneous_joiners_are_ready_only_with_all_keys"),
    },
    Mutant {
        name: "each-gap-gets-a-whole-wait",
        checks: &["C1"],
        patches: &[(
            "core/src/data/broadcast/repair.rs",
            "schedule.overflow = Overflow::Rejected;",
            "schedule.overflow = Overflow::None;",
        )],
        by: By::Scenario("catch_up::ordered_members_follow_the_stream_again_after_a_loss"),
    },
    Mutant {
        name: "a-response-has-twelve-long-messages",
        checks: &["C8"],
        patches: &[(
            "core/src/data/broadcast/repair/serve.rs",
            "let mut budget = FragmentBudget::FULL;",
            "let mut budget = FragmentBudget { fragments: 0, ..FragmentBudget::FULL };",
        )],
        by: By::Scenario("catch_up::repair_of_long_messages_outruns_their_eviction"),
    },
    Mutant {
        name: "the-minimum-round-trip-outlasts-an-outage",
        checks: &["C16"],
        patches: &[(
            "core/src/transport/congestion/window.rs",
            "self.is_base_outdated = true;",
            "self.is_base_outdated = false;",
        )],
        by: By::Scenario("catch_up::failover_to_a_longer_route_loses_no_cached_message"),
    },
    Mutant {
        name: "slow-members-look-like-a-full-local-link",
        checks: &["C13"],
        patches: &[(
            "core/src/data/broadcast/relay/task.rs",
            "self.first_delay.is_some_and(|delay| delay <= PROMPT_DELAY)",
            "self.first_delay.is_some_and(|delay| delay + PROMPT_DELAY < delay)",
        )],
        by: By::Scenario("catch_up::slow_members_do_not_delay_the_healthy_ones"),
    },
    Mutant {
        name: "written-keys-keep-a-range-from-being-fetched",
        checks: &["D18"],
        patches: &[("core/src/data/kv/pass/streamed.rs", "self.0.len() < KEYS_MAX", "self.0.is_empty()")],
        by: By::Scenario("catch_up::joiner_fetches_the_keys_quickly_under_writes"),
    },
    Mutant {
        name: "arriving-entries-silence-a-request-for-keys",
        checks: &["C17"],
        patches: &[(
            "core/src/data/kv/compare.rs",
            "self.is_postponed(cx.now) && !is_exempt",
            "self.is_postponed(cx.now) && (is_exempt || !is_exempt)",
        )],
        by: By::Unit("data::kv::tests::request_for_a_key_waits_for_a_backlog_but_not_for_arriving_entries"),
    },
    Mutant {
        name: "all-renewals-leave-in-one-burst",
        checks: &["E31"],
        patches: &[(
            "core/src/coordination/locks/renewals.rs",
            "bytes <= BURST_DATAGRAMS_MAX * room",
            "bytes <= 3_000 * room",
        )],
        by: By::Scenario("catch_up::renewals_of_many_locks_pass_a_thin_link"),
    },
    Mutant {
        name: "pulls-time-out-behind-each-other",
        checks: &["D3"],
        patches: &[(
            "core/src/data/store/pulls.rs",
            "self.patient_until = cx.now + PATIENCE;",
            "self.patient_until = Time::ZERO;",
        )],
        by: By::Scenario("catch_up::many_maps_cross_a_thin_link_once"),
    },
    Mutant {
        name: "few-pushed-segments-are-buffered",
        checks: &["D3"],
        patches: &[(
            "core/src/data/store.rs",
            "BUFFERED_BYTES_MIN.max(cx.config.store.quota_bytes as usize)",
            "(BUFFERED_BYTES_MIN / 16).min(cx.config.store.quota_bytes as usize)",
        )],
        by: By::Scenario("catch_up::pull_of_a_busy_map_ends"),
    },
    Mutant {
        name: "the-log-is-evicted-during-a-snapshot",
        checks: &["I6"],
        patches: &[(
            "core/src/coordination/registers/tail.rs",
            "snapshot_bytes.max(limits.tail_bytes)",
            "limits.tail_bytes",
        )],
        by: By::Scenario("catch_up::voter_catches_up_after_a_snapshot"),
    },
    Mutant {
        name: "repairs-go-to-the-overloaded-origin",
        checks: &["C7"],
        patches: &[(
            "core/src/data/broadcast/repair/sources.rs",
            "self.spares_origin = is_arriving && has_delegates(",
            "self.spares_origin = false && is_arriving && has_delegates(",
        )],
        by: By::Scenario("situations::service_returns_in_the_situations_that_have_shown_a_fault"),
    },
];
