//! Mutants of the rules that make the manual's procedures safe.

use super::{By, Mutant};

const THREE_VOTERS: &str = "coordination::election::voter::tests::three_voters_never_elect_two_leaders";
const REJOIN: &str = "coordination::election::tests::procedures::guards::\
    voter_that_rejoins_outwaits_a_longer_lease_of_a_stand_in_even_if_it_restarts";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "only-processes-confirm-a-first-roster",
        checks: &["CE6"],
        patches: &[(
            "core/src/membership/quorum/rosters/confirm.rs",
            " || self.directory.is_among(founders, ours)",
            "",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "an-added-voter-needs-no-trial",
        checks: &["CE6", "expect"],
        patches: &[(
            "core/src/membership/quorum/rosters/change.rs",
            "self.try_added_voter(roster, evidence, peers, cx)?",
            "true",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-reduced-lease-needs-no-wait",
        checks: &["CE1", "CE4", "CE7"],
        patches: &[("core/src/coordination/election/waits.rs", "local.lease < former.lease || ", "")],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "an-unstored-roster-is-acknowledged",
        checks: &["CQ5"],
        patches: &[(
            "core/src/coordination/admin/jobs.rs",
            "rosters.is_committed(version, self.election.lease_token(cx), self.membership.peers())",
            "true",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-stop-check-tests-no-disk",
        checks: &["J9"],
        patches: &[(
            "core/src/coordination/admin/stop_check.rs",
            "!self.election.voter.has_written(serial)",
            "false",
        )],
        by: By::Unit(
            "coordination::election::tests::procedures::guards::stop_check_finds_a_failed_idle_disk_without_costing_the_leader",
        ),
    },
    Mutant {
        name: "a-stop-check-tests-no-links",
        checks: &["expect"],
        patches: &[(
            "core/src/coordination/admin/calls.rs",
            "reached >= majority",
            "reached >= majority.min(1)",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-recovery-calls-nobody",
        checks: &["expect", "CR4"],
        patches: &[("core/src/coordination/admin/lost_majority.rs", "calls.rounds >= CALL_ROUNDS", "true")],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-leader-ignores-longer-leases",
        checks: &["CE4", "CE7"],
        patches: &[(
            "core/src/coordination/locks/counters.rs",
            "now < until && self.blocks_all(now)",
            "false",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-replaced-voter-outwaits-only-its-own-lease",
        checks: &["E3"],
        patches: &[(
            "core/src/coordination/election/waits.rs",
            "(!knows_votes).then_some(now)",
            "(!knows_votes && knows_votes).then_some(now)",
        )],
        by: By::Unit(THREE_VOTERS),
    },
    Mutant {
        name: "a-restart-ends-the-abstention-of-a-rejoin",
        checks: &["E3"],
        patches: &[(
            "core/src/coordination/election/waits.rs",
            "has_ballot && self.history.complete_for.is_some()",
            "has_ballot",
        )],
        by: By::Unit(THREE_VOTERS),
    },
    Mutant {
        name: "a-voter-that-rejoins-trusts-its-ballot",
        checks: &["E3"],
        patches: &[(
            "core/src/coordination/election/waits.rs",
            "self.on_started(false, now);",
            "self.on_started(true, now);",
        )],
        by: By::Unit(REJOIN),
    },
    Mutant {
        name: "a-rejoin-keeps-the-history-complete",
        checks: &["E3"],
        patches: &[("core/src/coordination/election/waits.rs", "self.on_history_lost(now);", "")],
        by: By::Unit(REJOIN),
    },
    Mutant {
        name: "a-restart-resumes-the-votes-from-before-a-rejoin",
        checks: &["E25"],
        patches: &[(
            "core/src/coordination/election/voter/start.rs",
            "self.ballot.cover(0, 0, out);",
            "_ = out;",
        )],
        by: By::Unit(
            "coordination::election::tests::procedures::guards::\
            restart_after_a_rejoin_resumes_no_saved_votes",
        ),
    },
];
