//! Bugs in the rules for claiming a node id (A1 to A3).

use super::{By, IDENTITY, LOCAL, Mutant};

const ID_CLAIM: &str = "core/src/membership/id_claim.rs";

const MODEL: By =
    By::Model("membership::id_claim::identity::model::one_process_of_an_id_goes_on_and_none_stops_alone");

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "seniority-is-the-clock-at-taking",
        checks: &["A2a"],
        patches: &[(
            IDENTITY,
            "lowest.map_or(self.incarnation.epoch, |lowest| lowest.saturating_sub(1));",
            "lowest.map_or(self.incarnation.epoch, |_| self.incarnation.epoch);",
        )],
        by: By::Scenario("identity::halves_that_each_gave_out_one_id_keep_one_process"),
    },
    Mutant {
        name: "time-alone-earns-seniority",
        checks: &["A2b"],
        patches: &[(IDENTITY, ".saturating_add(nanos(alone))", ".saturating_add(nanos(alone).min(1))")],
        by: By::Model(
            "membership::id_claim::identity::model::a_process_that_was_alone_yields_to_the_serving_one",
        ),
    },
    Mutant {
        name: "the-own-boot-above-stops",
        checks: &["A2c"],
        patches: &[(
            IDENTITY,
            "                Reaction::Reseed { reported: incarnation, below: None, route }",
            "                Reaction::Stop { duplicate: boot }",
        )],
        by: MODEL,
    },
    Mutant {
        name: "nobody-asks-itself",
        checks: &["A2c"],
        patches: &[(
            IDENTITY,
            "        if self.challenge.is_some() {\n            return None;\n        }\n        let nonce",
            "        if self.challenge.is_some() || now >= Time::ZERO {\n            return None;\n        }\n        let nonce",
        )],
        by: MODEL,
    },
    Mutant {
        name: "a-newcomer-publishes-its-incarnation-while-it-waits",
        checks: &["A2a"],
        patches: &[(
            ID_CLAIM,
            "cx.link.set_incarnation(Incarnation::NONE);",
            "cx.link.set_incarnation(self.members.own.incarnation());",
        )],
        by: By::Scenario("identity::an_id_in_use_stays_with_its_process"),
    },
    Mutant {
        name: "a-stop-without-a-word",
        checks: &["A2b"],
        patches: &[(
            LOCAL,
            "                cx.out.notify(Notice::IdentityConflict { other: duplicate, stopped: true });\n",
            "",
        )],
        by: By::Scenario("identity::of_two_copies_exactly_one_goes_on"),
    },
    Mutant {
        name: "a-question-comes-back-as-a-claim",
        checks: &["A2b"],
        patches: &[(
            IDENTITY,
            "            Some(challenge) if challenge.nonce != 0 && challenge.nonce == nonce => {",
            "            Some(challenge) if challenge.nonce == 0 && challenge.nonce == nonce => {",
        )],
        by: MODEL,
    },
];
