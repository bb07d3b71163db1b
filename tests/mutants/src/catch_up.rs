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
            "has_source || is_recent(synced_peer_at, cx) || is_recent(repaired_at, cx)",
            "is_recent(synced_peer_at, cx)",
        )],
        by: By::Scenario("catch_up::simultaneous_joiners_are_ready_only_with_all_keys"),
    },
];
