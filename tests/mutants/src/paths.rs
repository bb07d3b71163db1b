//! Mutants of how members reach each other (rules A6, B16, B17 and B18).

use super::{By, Mutant};

const PATHS: &str = "core/src/membership/swim/paths.rs";
const REACH: &str = "core/src/membership/swim/table/reach.rs";
const PROBE: &str = "core/src/membership/swim/detector/probe.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "the-latest-path-wins",
        checks: &["CM18"],
        patches: &[(
            REACH,
            "self.failed_probes > 0\n            || self.is_late\n            || !self.uses_path && (self.path.is_none() || self.prefers_advertised)",
            "true",
        )],
        by: By::Unit(
            "membership::swim::table::reach::tests::alternative_address_is_used_only_while_the_advertised_address_is_unresponsive",
        ),
    },
    Mutant {
        name: "a-silent-member-is-not-probed-at-its-path",
        checks: &["CM6", "CM7", "CB12"],
        patches: &[
            (
                PROBE,
                "self.prober.begin(target, entry.addr(), reach.path, cx.now)",
                "self.prober.begin(target, entry.addr(), None, cx.now)",
            ),
            (PROBE, "if reach.needs_path()\n", "if false\n"),
        ],
        by: By::RoadsSweep,
    },
    Mutant {
        name: "an-intermediary-is-never-remembered",
        checks: &["CM6"],
        patches: &[
            (
                PATHS,
                "if !self.prober.intermediary.is_some_and(|(intermediary, _)| is_live(intermediary)) && is_silent() {",
                "if false && is_silent() {",
            ),
            (PATHS, "&& after.failed_probes > 0\n", "&& false\n"),
        ],
        by: By::Unit(
            "membership::swim::tests::paths::helper_that_bridges_a_broken_link_becomes_the_intermediary",
        ),
    },
    Mutant {
        name: "who-is-pinged-while-it-is-down-is-not-told",
        checks: &["CM6"],
        patches: &[(
            PROBE,
            "filter(|entry| entry.state() == MemberState::Down);",
            "filter(|entry| entry.state() == MemberState::Down && false);",
        )],
        by: By::Unit("membership::swim::tests::suspicion::ping_tells_a_down_member_that_it_is_marked_down"),
    },
    Mutant {
        name: "joins-keep-their-port",
        checks: &["CM7", "CM10"],
        patches: &[(
            "core/src/membership/swim/lifecycle/join_targets.rs",
            "self.uses_new_port = may_be_load_balanced",
            "self.uses_new_port = false && may_be_load_balanced",
        )],
        by: By::RoadsSweep,
    },
];
