//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add one situation of each kind to `saved.jsonl` too.

/// Each cause with its seeds.
const KNOWN_FAILURES: &[(&str, &[u64])] = &[
    (
        "the steady load leaves too little of the origin's uplink to drain a backlog",
        &[406, 2_708_339, 2_710_809],
    ),
    ("the steady load alone fills a member's uplink", &[2_704_066, 16_300_441]),
    ("a member's stored data cannot cross its nearly full uplink", &[17_102_326]),
    ("the minimum rates of many senders together overflow a thin link", &[16_800_726, 17_101_786]),
    ("the voter with a thin uplink has become the leader", &[2_708_225, 2_710_560]),
];

pub(super) fn cause_of(seed: u64) -> Option<&'static str> {
    KNOWN_FAILURES.iter().find(|(_, seeds)| seeds.contains(&seed)).map(|(cause, _)| *cause)
}
