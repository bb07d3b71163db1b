//! Mutants of the rules that make the manual's procedures safe.

use super::{By, Mutant};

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
        patches: &[(
            "core/src/coordination/election/stored_lease.rs",
            "settings.lease < stored.lease || ",
            "",
        )],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "an-unstored-roster-is-acknowledged",
        checks: &["CQ5"],
        patches: &[(
            "core/src/node/subsystems/admin/jobs.rs",
            "rosters.is_committed(version, self.upper.get().lease(cx), self.membership.peers())",
            "true",
        )],
        by: By::ProceduresSweep,
    },
];
