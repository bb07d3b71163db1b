//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add one situation of each kind to `saved.jsonl` too.

/// Each cause with its seeds. Except in the last, the steady load fills more than half of a link.
const KNOWN_FAILURES: &[(&str, &[u64])] = &[
    ("repeated copies and drops take the rest of the origin's uplink", &[406]),
    // A map whose pushes pause for `broadcast.quiet_after` is pulled, although those versions are on their way.
    ("pulls of delayed map versions take the rest of a link", &[16_301_191]),
    ("the steady load alone fills a member's uplink", &[16_300_441]),
    ("the minimum rates of many senders together flood a member's downlink", &[16_800_038]),
];

pub(super) fn cause_of(seed: u64) -> Option<&'static str> {
    KNOWN_FAILURES.iter().find(|(_, seeds)| seeds.contains(&seed)).map(|(cause, _)| *cause)
}
