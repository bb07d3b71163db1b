//! Mutants of how members reach each other (rules A6, B16, B17 and B18).

use super::{By, JOIN, Mutant};

const PATHS: &str = "core/src/membership/paths.rs";
const REACH: &str = "core/src/membership/table/reach.rs";
const PROBE: &str = "core/src/membership/detector/probe.rs";
const SENDER: &str = "core/src/membership/sender.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "the-latest-path-wins",
        checks: &["CM18"],
        patches: &[(
            REACH,
            "self.silent > 0 || self.is_late || !self.uses_path && (self.path.is_none() || self.is_back)",
            "true",
        )],
        by: By::RoadsSweep,
    },
    Mutant {
        name: "a-member-that-is-back-is-looked-for-at-its-path",
        checks: &["CM18"],
        patches: &[(
            REACH,
            "!self.is_back && (self.uses_path || self.silent > 0)",
            "self.uses_path || self.silent > 0",
        )],
        by: By::Unit(
            "membership::table::reach::tests::the_path_is_used_only_while_the_address_in_the_record_is_silent",
        ),
    },
    Mutant {
        name: "a-path-without-its-number",
        checks: &["CM17"],
        patches: &[
            (PATHS, "    fn learn_path(", "    pub(super) fn learn_path("),
            (
                SENDER,
                "        let accused = reply.accused.filter(",
                "        if self.members.wants_path(&source) {\n            self.members.learn_path(source.sender, source.from);\n        }\n        let accused = reply.accused.filter(",
            ),
        ],
        by: By::Unit("membership::tests::forged::a_forged_header_starts_no_exchange_with_a_victim"),
    },
    Mutant {
        name: "the-number-goes-to-the-source",
        checks: &["B18"],
        patches: &[(
            JOIN,
            "        self.write_join(to, cookie, cx);\n    }\n\n    /// Repeats a Join",
            "        self.write_join(if was_asked { source.from } else { to }, cookie, cx);\n    }\n\n    /// Repeats a Join",
        )],
        by: By::Unit("membership::tests::forged::an_echo_from_a_victim_draws_no_join_to_it"),
    },
    Mutant {
        name: "a-joiner-is-answered-only-at-its-named-address",
        checks: &["B18"],
        patches: &[(JOIN, "self.fails_through(to) || self.is_named_in_vain(to)", "self.fails_through(to)")],
        by: By::Unit(
            "membership::tests::paths::a_member_whose_named_address_the_seed_does_not_reach_joins_from_its_source",
        ),
    },
    Mutant {
        name: "a-join-that-was-turned-away-waits-for-the-next-healing",
        checks: &["B18"],
        patches: &[(JOIN, "open.filter(|_| is_elsewhere)", "open.filter(|_| is_elsewhere && false)")],
        by: By::Unit(
            "membership::tests::paths::two_members_that_have_both_moved_stay_together_once_one_is_given_the_new_address",
        ),
    },
    Mutant {
        name: "every-echo-of-a-member-draws-a-join",
        checks: &["B10"],
        patches: &[(JOIN, "own.introduced == 0 &&", "false &&")],
        by: By::Unit(
            "membership::tests::rules::the_echo_of_a_member_that_holds_this_node_as_it_is_draws_no_join",
        ),
    },
    Mutant {
        name: "a-backlog-is-gossiped-to-its-end",
        checks: &["G6"],
        patches: &[(
            "core/src/membership/table/queue.rs",
            "if self.agreed == AGREED {",
            "if self.agreed < AGREED && false {",
        )],
        by: By::Unit(
            "membership::table::queue_tests::a_backlog_of_records_is_given_up_when_four_have_shown_the_same_table",
        ),
    },
    Mutant {
        name: "a-backlog-takes-the-own-record-along",
        checks: &["G6"],
        patches: &[(
            "core/src/membership/table/queue.rs",
            " && head.id != own {",
            " && (head.id != own || true) {",
        )],
        by: By::Unit(
            "membership::table::queue_tests::a_backlog_of_records_is_given_up_when_four_have_shown_the_same_table",
        ),
    },
    Mutant {
        name: "the-record-that-loses-is-told-to-nobody",
        checks: &["A2c"],
        patches: &[("core/src/membership/verdict.rs", "filter(|_| newer)", "filter(|_| false)")],
        by: By::Unit(
            "membership::tests::processes::a_snapshot_that_publishes_a_number_again_moves_above_it_whichever_record_wins",
        ),
    },
    Mutant {
        name: "a-learnt-address-stays",
        checks: &["A6"],
        patches: &[(PATHS, "(true, true) => self.take_address(seen, cx),", "(true, true) => {}")],
        by: By::Unit(
            "membership::tests::paths::a_member_that_moves_is_followed_by_all_and_publishes_its_new_address",
        ),
    },
    Mutant {
        name: "a-silent-member-is-not-probed-at-its-path",
        checks: &["CM6", "CM15", "CM16"],
        patches: &[
            (
                PROBE,
                "self.prober.begin(target, entry.addr(), reach.path, cx.now)",
                "self.prober.begin(target, entry.addr(), None, cx.now)",
            ),
            (PROBE, "reach.path.filter(|_| reach.needs_path())", "reach.path.filter(|_| false)"),
        ],
        by: By::RoadsSweep,
    },
    Mutant {
        name: "a-bridge-is-never-remembered",
        checks: &["CM6", "CM16"],
        patches: &[
            (
                PATHS,
                "if !self.prober.bridge.is_some_and(|(bridge, _)| is_live(bridge)) && is_silent() {",
                "if false && is_silent() {",
            ),
            (
                PATHS,
                "helper.filter(|_| after.silent > 0 &&",
                "helper.filter(|_| false && after.silent > 0 &&",
            ),
        ],
        by: By::RoadsSweep,
    },
    Mutant {
        name: "the-member-before-the-target-is-no-helper",
        checks: &["B17"],
        patches: &[(PROBE, "if settings.ring_probes > 0\n", "if settings.ring_probes > u8::MAX - 1\n")],
        by: By::Unit(
            "membership::tests::paths::a_member_that_only_its_neighbours_on_the_ring_reach_is_not_suspected",
        ),
    },
    Mutant {
        name: "a-late-helper-is-not-remembered",
        checks: &["B17"],
        patches: &[(
            PROBE,
            "        self.note_bridge(members, helper, author);\n        self.answer_relay(",
            "        self.answer_relay(",
        )],
        by: By::Unit(
            "membership::tests::paths::a_helper_whose_answer_comes_too_late_is_asked_first_the_next_time",
        ),
    },
    Mutant {
        name: "an-accusation-without-room-counts",
        checks: &["A4"],
        patches: &[(SENDER, "filter(|_| has_room && self.may_accuse(", "filter(|_| self.may_accuse(")],
        by: By::Unit(
            "membership::tests::paths::an_accusation_that_does_not_fit_into_one_answer_is_in_the_next",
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
        by: By::Scenario("sweep::plans_that_failed_once"),
    },
    Mutant {
        name: "joins-keep-their-port",
        checks: &["CM7", "CM10"],
        patches: &[(
            "core/src/membership/presence/contacts.rs",
            "self.is_anew = is_chosen &&",
            "self.is_anew = false && is_chosen &&",
        )],
        by: By::RoadsSweep,
    },
    Mutant {
        name: "the-answer-to-a-join-shows-no-path",
        checks: &["B16"],
        patches: &[(
            PATHS,
            "if was_asked && self.members.table.get(id).is_some_and(is_elsewhere) {",
            "if was_asked && self.members.table.get(id).is_some_and(is_elsewhere) && false {",
        )],
        by: By::Unit("membership::tests::paths::a_newcomer_reaches_its_seed_where_that_has_answered"),
    },
    Mutant {
        name: "without-helpers-nobody-is-asked",
        checks: &["CM7"],
        patches: &[(
            PROBE,
            "settings.indirect_probes.max(was_silent.into()).into()",
            "settings.indirect_probes.into()",
        )],
        by: By::Unit("membership::tests::paths::without_helpers_one_is_asked_for_a_member_that_stays_silent"),
    },
];
