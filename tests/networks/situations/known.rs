//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add one situation of each kind to `saved.jsonl` too.

/// Each cause with its seeds.
const KNOWN_FAILURES: &[(&str, &[u64])] = &[(
    // A backlog causes repairs, whose copies take the capacity that the steady load leaves.
    "a steady load fills more than half of a member's link",
    &[406, 16_300_315, 16_300_441, 16_300_513, 16_300_867, 16_301_191],
)];

pub(super) fn cause_of(seed: u64) -> Option<&'static str> {
    KNOWN_FAILURES.iter().find(|(_, seeds)| seeds.contains(&seed)).map(|(cause, _)| *cause)
}
