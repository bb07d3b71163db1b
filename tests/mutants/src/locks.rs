//! Bugs of named locks: simpler designs, each of which gives a name to two members, or lets a token fall.

use super::{By, Mutant};

const LOCKS: &str = "core/src/locks.rs";
const CLIENT: &str = "core/src/locks/client.rs";
const TABLE: &str = "core/src/locks/table.rs";
const PROPOSER: &str = "core/src/election/proposer.rs";

const EXPIRED_LEASE: &str = "if self.places.lease != 0 && Some(self.places.lease) != lease {";

/// The exhaustive search.
const MODEL: By = By::Model("locks::model::one_member_at_a_time_holds_a_name_under_tokens_that_rise");

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-new-leader-gives-out-names-at-once",
        checks: &["CE4"],
        patches: &[(TABLE, "now >= self.known_from);", "now >= self.known_from || true);")],
        by: By::LocksSweep,
    },
    Mutant {
        name: "a-lock-is-reserved-no-longer-than-a-lease",
        checks: &["CE4"],
        patches: &[(LOCKS, "const RESERVED: u32 = LASTS + 1;", "const RESERVED: u32 = LASTS - 2;")],
        by: MODEL,
    },
    Mutant {
        name: "an-answer-to-an-earlier-request-counts",
        checks: &["CE4"],
        patches: &[(CLIENT, "if self.requested_at.as_nanos() != entry.wish {", "if false {")],
        by: MODEL,
    },
    Mutant {
        name: "a-lock-lasts-from-the-answer-on",
        checks: &["CE4"],
        patches: &[(CLIENT, "(sent + lasts, entry.number)", "(now + lasts * 2, entry.number)")],
        by: MODEL,
    },
    Mutant {
        name: "lock-tokens-follow-the-lease-without-a-gap",
        checks: &["CE5"],
        patches: &[(
            PROPOSER,
            "self.heard = (self.heard / LOCK_TOKENS + 1) * LOCK_TOKENS;",
            "self.heard += 1;",
        )],
        by: By::LocksSweep,
    },
    Mutant {
        name: "a-resumed-leader-grants-on-its-expired-lease",
        checks: &["CE4", "CE5", "CE7"],
        patches: &[(LOCKS, EXPIRED_LEASE, "if Some(self.places.lease) != lease && false {")],
        by: By::MixedSweep,
    },
    Mutant {
        name: "a-resumed-leader-renews-on-its-expired-lease",
        checks: &["CE4", "CE7"],
        patches: &[(
            LOCKS,
            EXPIRED_LEASE,
            "if self.places.lease != 0 && Some(self.places.lease) != lease && !self.own.values().any(|own| own.token(cx.now).is_some()) {",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "lock-requests-postpone-renewals",
        checks: &["CE8"],
        patches: &[(
            LOCKS,
            "self.deadlines.arm_by(Timer::Ask, cx.now + cx.config.election.lease / 5",
            "self.deadlines.arm(Timer::Ask, cx.now + cx.config.election.lease / 5",
        )],
        by: By::MixedSweep,
    },
];
