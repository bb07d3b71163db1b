//! The situations that do not recover, for a cause that is understood and that the manual states.
//!
//! A seed may join this list only with its diagnosis. Add one situation of each kind to `saved.jsonl` too.

use super::load::LoadKind::{Broadcasts, Kv, Maps, Requests};
use super::symptom::Subject::{self, Load, Readiness, Stock, Traffic};

struct KnownFailure {
    seed: u64,
    cause: &'static str,
    /// What the cause explains. Any other symptom is a new failure.
    symptoms: &'static [Subject],
}

const KNOWN_FAILURES: &[KnownFailure] = &[
    KnownFailure {
        seed: 406,
        cause: "the steady load leaves too little of the origin's uplink to drain a backlog",
        symptoms: &[Load(Maps), Load(Broadcasts)],
    },
    KnownFailure {
        seed: 16_300_441,
        cause: "the steady load alone fills a member's uplink",
        symptoms: &[Readiness, Load(Maps), Load(Kv)],
    },
    KnownFailure {
        seed: 17_102_326,
        cause: "a member's stored data cannot cross its nearly full uplink",
        symptoms: &[Readiness, Stock],
    },
    KnownFailure {
        seed: 16_800_726,
        cause: "the minimum rates of many senders together overflow a thin link",
        symptoms: &[Readiness, Stock, Load(Maps), Load(Broadcasts), Load(Requests), Traffic],
    },
];

/// Returns the known cause of a stuck situation, if it explains all of these symptoms.
pub(super) fn cause_of(seed: u64, symptoms: &[Subject]) -> Option<&'static str> {
    let known = KNOWN_FAILURES.iter().find(|known| known.seed == seed)?;
    (!symptoms.is_empty() && symptoms.iter().all(|symptom| known.symptoms.contains(symptom)))
        .then_some(known.cause)
}
