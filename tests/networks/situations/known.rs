//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add one situation of each kind to `saved.jsonl` too.

/// Each cause with its seeds. Except in the last, the steady load fills more than half of a link.
const KNOWN_FAILURES: &[(&str, &[u64])] = &[
    (
        "repeated copies and drops take the rest of the origin's uplink",
        &[406, 16_802_210, 16_802_246, 17_101_954, 17_102_769, 17_102_948],
    ),
    // A map whose pushes pause for `broadcast.quiet_after` is pulled, although those versions are on their way.
    ("pulls of delayed map versions take the rest of a link", &[16_301_191, 16_801_143]),
    ("a new member's requests for repairs fill its own uplink", &[16_800_473]),
    ("the steady load alone fills a member's uplink", &[16_300_441]),
    ("a member's stored data cannot cross its nearly full uplink", &[17_100_147, 17_102_326]),
    // The repair is limited to 256 messages in a round trip, so the member catches up only by chance.
    ("the stream has more than half of the highest rate of repairs", &[16_800_167]),
    (
        "the minimum rates of many senders together overflow a thin link",
        &[16_800_038, 16_800_726, 17_101_786],
    ),
];

pub(super) fn cause_of(seed: u64) -> Option<&'static str> {
    KNOWN_FAILURES.iter().find(|(_, seeds)| seeds.contains(&seed)).map(|(cause, _)| *cause)
}
