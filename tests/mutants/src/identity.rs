//! Bugs in the rules for claiming a node id (A1 to A3).

use super::{By, IDENTITY, LOCAL, Mutant};

const ID_CLAIM: &str = "core/src/membership/swim/id_claim.rs";

const MODEL: By = By::Model(
    "membership::swim::id_claim::identity::tests::model::exactly_one_duplicate_survives_every_interleaving",
);

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "seniority-is-the-clock-at-taking",
        checks: &["A2a"],
        patches: &[(
            IDENTITY,
            "determined.unwrap_or(self.incarnation.epoch)",
            "determined.map_or(self.incarnation.epoch, |_| self.incarnation.epoch)",
        )],
        by: By::Scenario(
            "members::identity::only_one_process_survives_when_an_id_is_duplicated_during_a_partition",
        ),
    },
    Mutant {
        name: "time-alone-earns-seniority",
        checks: &["A2b"],
        patches: &[(IDENTITY, ".saturating_add(nanos(alone))", ".saturating_add(nanos(alone).min(1))")],
        by: By::Model(
            "membership::swim::id_claim::identity::tests::model::isolated_process_yields_to_serving_process_in_every_interleaving",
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
            "cx.link.set_incarnation(self.members.local.incarnation());",
        )],
        by: By::Scenario("members::identity::duplicate_cannot_take_id_of_running_process"),
    },
    Mutant {
        name: "a-stop-without-a-word",
        checks: &["A2b"],
        patches: &[(
            LOCAL,
            "                cx.out.notify(Notice::IdentityConflict { other: duplicate, stopped: true });\n",
            "",
        )],
        by: By::Scenario("members::identity::exactly_one_copy_of_a_cloned_process_survives"),
    },
    Mutant {
        name: "a-question-comes-back-as-a-claim",
        checks: &["A2b"],
        patches: &[(
            IDENTITY,
            "self.challenge.filter(|own| own.nonce != 0 && own.nonce == nonce)",
            "self.challenge.filter(|own| own.nonce == 0 && own.nonce == nonce)",
        )],
        by: MODEL,
    },
];
