//! Mutants that revert the fixes of faults that sweeps have found. A stored plan or a unit test catches
//! each of them.

use super::{By, Mutant};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-copy-of-a-process-looks-like-a-replay",
        checks: &["F5"],
        patches: &[(
            "core/src/transport/link/seal/replay.rs",
            "if incarnation > self.incarnation && sequence",
            "if false && incarnation > self.incarnation && sequence",
        )],
        by: By::Unit(
            "transport::link::seal::replay::tests::higher_incarnation_restarts_the_sequence_without_admitting_replays",
        ),
    },
    Mutant {
        name: "an-isolated-observer-trusts-its-final-pings",
        checks: &["CM2", "CM6"],
        patches: &[
            (
                "core/src/membership/swim/detector/suspicion.rs",
                "when it sent them.\n            if let Some(suspicion) = members.suspicions.get_mut(&id) {",
                "when it sent them.\n            if let Some(suspicion) = members.suspicions.get_mut(&id).filter(|_| false) {",
            ),
            (
                "core/src/membership/swim/detector/suspicion.rs",
                "            suspicion.is_regossiped = false;\n            suspicion.not_before",
                "            suspicion.not_before",
            ),
        ],
        by: By::Plan("the-gossip-of-an-isolated-observer-is-lost"),
    },
    Mutant {
        name: "outdated-final-pings-are-not-repeated",
        checks: &["CM2", "CM6"],
        patches: &[("core/src/membership/swim/verdict.rs", "self.repeat_outdated_final_pings();", "")],
        by: By::Unit(
            "membership::swim::tests::suspicion::late_node_repeats_its_last_final_ping_when_a_down_member_returns",
        ),
    },
    Mutant {
        name: "a-helper-drops-late-acks",
        checks: &["CM12"],
        patches: &[(
            "core/src/membership/swim/detector/relay.rs",
            "cx.now + cx.config.membership.probe_interval * cx.backoff",
            "cx.now + cx.config.membership.probe_interval",
        )],
        by: By::Unit(
            "membership::swim::tests::suspicion::helper_relays_acks_that_take_longer_than_a_probe_interval",
        ),
    },
    Mutant {
        name: "a-spoofed-echo-changes-the-address",
        checks: &["CM17"],
        patches: &[(
            "core/src/membership/swim/lifecycle/join.rs",
            "!was_asked && self.members.is_observation(seen, name)",
            "!was_asked",
        )],
        by: By::Plan("a-spoofer-introduces-a-member-with-a-learned-address"),
    },
    Mutant {
        name: "a-temporary-port-becomes-a-path",
        checks: &["B18"],
        patches: &[
            (
                "core/src/membership/swim/lifecycle/join.rs",
                "was_live && !entry.reach().accepts_new_path()",
                "was_live && false",
            ),
            (
                "core/src/membership/swim/lifecycle/join.rs",
                "if is_known_as_live(holder))",
                "if is_known_as_live(holder) && false)",
            ),
        ],
        by: By::Unit("membership::swim::tests::joins::known_member_does_not_validate_a_temporary_port"),
    },
    Mutant {
        name: "an-envelope-passes-only-one-forwarder",
        checks: &["CE8", "CE6"],
        patches: &[(
            "core/src/membership/swim/forward.rs",
            "filter(|id| *id != from.id)",
            "filter(|_| false)",
        )],
        by: By::Plan("a-lock-request-needs-two-forwarders"),
    },
    Mutant {
        name: "only-responsive-members-forward",
        checks: &["CE8", "CE10", "CB12", "CR3", "CK8"],
        patches: &[("core/src/membership/swim/forward.rs", "if chosen.is_empty() {", "if false {")],
        by: By::Unit(
            "coordination::registers::tests::requests::request_passes_a_broken_link_while_no_probe_succeeds",
        ),
    },
    Mutant {
        name: "a-ring-of-one-way-links-has-no-forwarder",
        checks: &["CE8", "CE10", "CE6"],
        patches: &[(
            "core/src/membership/swim/forward.rs",
            ".or_else(|| self.guess_forwarder(to.id, rng))",
            "",
        )],
        by: By::Unit("membership::swim::tests::paths::first_attempt_is_forwarded_in_a_ring_of_one_way_links"),
    },
    Mutant {
        name: "an-ack-from-the-previous-address-counts",
        checks: &["CE8", "CE10", "CM2", "CM6", "CB12"],
        patches: &[(
            "core/src/membership/swim/detector/probe.rs",
            "if probe.acks.record && probe.addr != addr {",
            "if false {",
        )],
        by: By::Plan("an-ack-from-the-previous-address-ends-a-path"),
    },
    Mutant {
        name: "equal-rounds-refuse-each-other",
        checks: &["CE10"],
        patches: &[(
            "core/src/coordination/election/schedule.rs",
            "is_preparing && self.proposer.round == vote_request.round",
            "is_preparing && false",
        )],
        by: By::Unit(
            "coordination::election::tests::lower_of_two_candidates_that_prepare_the_same_round_gives_way",
        ),
    },
    Mutant {
        name: "multicast-skips-a-member-with-a-short-queue",
        checks: &["CB6"],
        patches: &[("core/src/data/broadcast/submit.rs", "/ 8 / len).max(2)", "/ 8 / len)")],
        by: By::Unit(
            "data::broadcast::tests::floods::multicast_queues_large_messages_for_a_member_that_is_two_messages_behind",
        ),
    },
    Mutant {
        name: "a-higher-epoch-is-reported-only-once",
        checks: &["CB4", "CB6"],
        patches: &[("core/src/data/broadcast/delivery.rs", "self.log.on_duplicate(id);", "let _ = id;")],
        by: By::Plan("report-of-a-higher-epoch-is-lost"),
    },
    Mutant {
        name: "a-missed-epoch-is-lost-immediately",
        checks: &["CB3"],
        patches: &[("core/src/data/broadcast/log.rs", "if epochs[0].epoch < epoch {", "if true {")],
        by: By::Unit("data::broadcast::log::tests::epoch_that_arrives_between_two_open_ones_is_awaited"),
    },
    Mutant {
        name: "a-write-waits-behind-broadcasts",
        checks: &["CK8"],
        patches: &[(
            "core/src/data/broadcast/queue/peer.rs",
            "if is_behind_others &&",
            "if false && is_behind_others &&",
        )],
        by: By::Unit("data::broadcast::tests::store_payloads::short_write_overtakes_the_queued_broadcasts"),
    },
    Mutant {
        name: "a-stale-round-trip-delays-query-retries",
        checks: &["CB12"],
        patches: &[(
            "core/src/data/query.rs",
            "estimate.min((deadline.since(cx.now) / ATTEMPTS_MIN)",
            "estimate.min((deadline.since(cx.now) * 1_000)",
        )],
        by: By::Unit("data::query::tests::direct::query_is_retried_in_time_after_a_long_delay_has_ended"),
    },
    Mutant {
        name: "a-stale-round-trip-delays-register-retries",
        checks: &["CR3"],
        patches: &[(
            "core/src/coordination/registers.rs",
            "estimate.min(request_timeout / ATTEMPTS_MIN)",
            "estimate",
        )],
        by: By::Unit(
            "coordination::registers::tests::requests::stale_round_trip_leaves_time_for_several_attempts",
        ),
    },
    Mutant {
        name: "one-failed-download-causes-no-handover",
        checks: &["CR3"],
        patches: &[(
            "core/src/coordination/registers/leader.rs",
            "env.voters.iter().any(|id| term.rounds.has_failed_download(*id))",
            "env.voters.iter().filter(|id| term.rounds.has_failed_download(**id)).count() * 2 >= env.voters.len()",
        )],
        by: By::Plan("a-leader-with-a-failed-disk-needs-a-replica-that-cannot-download"),
    },
    Mutant {
        name: "results-outlive-their-generation",
        checks: &["CR1"],
        patches: &[("core/src/coordination/registers/protocol.rs", "self.leader.withhold_results();", "")],
        by: By::Unit(
            "coordination::registers::tests::requests::lost_result_is_not_repeated_after_its_generation_was_archived",
        ),
    },
    Mutant {
        name: "a-flapping-member-is-hidden-as-long-as-a-flag",
        checks: &["B14"],
        patches: &[(
            "core/src/membership/swim/detector/damping.rs",
            "incident_memory(config) / PROBATIONS_PER_FLAG",
            "incident_memory(config)",
        )],
        by: By::Unit(
            "membership::swim::tests::bad_links::a_member_in_a_crash_loop_is_shown_ten_seconds_after_its_last_restart",
        ),
    },
];
