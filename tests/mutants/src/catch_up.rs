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
            "Self { fragments: 256, ..Self::SHORT }",
            "Self::SHORT",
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
        name: "a-third-is-always-one-of-the-delegates",
        checks: &["C13"],
        patches: &[(
            "core/src/data/broadcast/relay/task.rs",
            "if is_prompt { self.members.max(self.parts) } else { self.parts }",
            "if is_prompt { self.parts } else { self.parts.min(self.members.max(self.parts)) }",
        )],
        by: By::Scenario("catch_up::slow_members_do_not_delay_the_healthy_ones"),
    },
];
