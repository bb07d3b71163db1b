//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add the situation to `saved.jsonl` too.

/// Each cause with its seeds.
const KNOWN_FAILURES: &[(&str, &[u64])] = &[(
    // The backlog of a burst causes repairs, whose copies take the capacity that the steady load leaves.
    "a steady load fills three quarters of a sender's link",
    &[406],
)];

pub(super) fn cause_of(seed: u64) -> Option<&'static str> {
    KNOWN_FAILURES.iter().find(|(_, seeds)| seeds.contains(&seed)).map(|(cause, _)| *cause)
}
