//! One bug for each invariant of the broadcast.

use super::{By, Mutant};

const COLLECT: &str = "core/src/broadcast/collect.rs";
const DELIVERY: &str = "core/src/broadcast/delivery.rs";
const LINKS: &str = "core/src/broadcast/relay/links.rs";
const LOG: &str = "core/src/broadcast/log.rs";
const QUEUE: &str = "core/src/broadcast/queue.rs";
const RELAY: &str = "core/src/broadcast/relay.rs";
const REPAIR: &str = "core/src/broadcast/repair.rs";
const RING: &str = "core/src/broadcast/relay/ring.rs";
const SEEN: &str = "core/src/broadcast/log/seen.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "numbers-go-on-in-a-new-epoch",
        checks: &["CB1"],
        patches: &[(
            LOG,
            "        self.epoch = epoch;\n        self.seq = 0;\n",
            "        self.epoch = epoch;\n",
        )],
        by: By::Unit("membership::tests::name::the_broadcasts_of_a_new_epoch_are_numbered_from_1"),
    },
    Mutant {
        name: "a-used-epoch-is-used-again",
        checks: &["CB1", "CB4", "CM7"],
        patches: &[(LOG, "            self.events.push_back(Event::EpochUsed);\n", "")],
        by: By::Unit("broadcast::log::tests::own_messages_that_this_process_has_not_sent_show_a_used_epoch"),
    },
    Mutant {
        name: "a-late-end-is-told-once",
        checks: &["C10"],
        patches: &[(RELAY, "            task.asked = id.is_broadcast();\n", "")],
        by: By::Unit(
            "broadcast::tests::the_end_of_a_task_that_took_long_is_known_soon_if_its_first_answer_is_lost",
        ),
    },
    Mutant {
        name: "all-answers-are-one-message",
        checks: &["G6"],
        patches: &[(QUEUE, ".min(ANSWERS_MAX);", ".min(ANSWERS_MAX << 10);")],
        by: By::Unit("broadcast::tests::more_answers_than_a_message_can_count_are_sent_in_several"),
    },
    Mutant {
        name: "a-sleeper-gets-every-repetition",
        checks: &["C13"],
        patches: &[(RELAY, "|| sends == 1;", "|| sends >= 1;")],
        by: By::Unit("broadcast::tests::a_member_that_sleeps_in_a_flood_is_spared_most_repetitions"),
    },
    Mutant {
        name: "a-flood-pushes-out-what-a-sleeper-lacks",
        checks: &["C13"],
        patches: &[(RELAY, "cache_bytes_max) / 2;", "cache_bytes_max) << 20;")],
        by: By::Unit("broadcast::tests::a_flood_waits_a_moment_before_it_pushes_out_what_a_sleeper_lacks"),
    },
    Mutant {
        name: "a-sleeper-that-is-heard-is-given-up",
        checks: &["C13"],
        patches: &[(
            RELAY,
            "if !gone && tools.peers.is_heard_since(",
            "if false && tools.peers.is_heard_since(",
        )],
        by: By::Scenario("broadcast::floods::a_member_that_sleeps_through_most_of_a_flood_loses_nothing"),
    },
    Mutant {
        name: "own-forward-tasks-have-no-limit",
        checks: &["CB7"],
        patches: &[(RELAY, "3 * ERRANDS_MAX;", "30 * ERRANDS_MAX;")],
        by: By::Scenario(
            "broadcast::floods::a_crash_in_a_flood_of_short_messages_leaves_the_others_within_their_limits",
        ),
    },
    Mutant {
        name: "last-questions-never-end",
        checks: &["CS11"],
        patches: &[(
            REPAIR,
            "            wanted.poll = None;\n            let before",
            "            let before",
        )],
        by: By::Scenario("sweep::plans_that_failed_once"),
    },
    Mutant {
        name: "the-rate-does-not-follow-the-receivers",
        checks: &["C13"],
        patches: &[(QUEUE, "settings.follows_receivers() && now", "false && now")],
        by: By::Unit("broadcast::tests::what_arrives_makes_room_for_as_much"),
    },
    Mutant {
        name: "the-rate-follows-the-fastest-receiver",
        checks: &["C13"],
        patches: &[(RELAY, "        if sends > 1 {\n", "        if false {\n")],
        by: By::Unit("broadcast::tests::a_member_that_lags_keeps_the_sender_at_the_steady_rate"),
    },
    Mutant {
        name: "nobody-is-told-of-a-former-epoch-above-its-own",
        checks: &["CB6", "CM7"],
        patches: &[(
            LOG,
            "            self.events.push_back(Event::IsBelow(origin));\n",
            "            let _ = Event::IsBelow;\n",
        )],
        by: By::Unit("broadcast::tests::an_origin_below_an_epoch_that_a_disk_remembers_is_told_of_it"),
    },
    Mutant {
        name: "an-epoch-at-the-end-of-its-range-is-opened",
        checks: &["CB4"],
        patches: &[(LOG, "epoch >= Incarnation::EPOCH_END || matches!", "matches!")],
        by: By::Unit("broadcast::log::tests::an_epoch_at_the_end_of_its_range_is_never_opened"),
    },
    Mutant {
        name: "hops-are-not-counted",
        checks: &["CB1"],
        patches: &[(QUEUE, "hops: cached.hops.saturating_add(1)", "hops: cached.hops")],
        by: By::Unit(
            "broadcast::tests::a_delivery_names_the_number_of_nodes_that_have_sent_the_message_on_its_way",
        ),
    },
    Mutant {
        name: "a-repeated-message-is-news",
        checks: &["CB2"],
        patches: &[
            (SEEN, "            return Take::Known;\n", "            return Take::New;\n"),
            (
                DELIVERY,
                "        if self.log.has(id) {\n",
                "        if self.log.has(id) && content == Content::Offer {\n",
            ),
        ],
        by: By::Sweep,
    },
    Mutant {
        name: "a-new-epoch-forgets-what-was-seen",
        checks: &["CB2"],
        patches: &[(
            LOG,
            "        epochs.insert(place, opened);\n",
            "        epochs.clear();\n        epochs.insert(0, opened);\n        let _ = place;\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "an-absent-origin-is-forgotten",
        checks: &["CB2"],
        patches: &[(
            LOG,
            "        if self.absent.len() > ABSENT_MAX\n",
            "        if !self.absent.is_empty()\n",
        )],
        by: By::Scenario(
            "broadcast::experiments::nothing_is_delivered_twice_after_a_cut_longer_than_members_are_remembered",
        ),
    },
    Mutant {
        name: "the-seen-set-is-not-read",
        checks: &["CB2"],
        patches: &[(
            "core/src/broadcast.rs",
            "            log.decode_seen(bytes).ok_or(ConfigError::Restored { slot: *slot })?;\n",
            "            let _ = (bytes, ConfigError::Restored { slot: *slot });\n",
        )],
        by: By::Unit("broadcast::tests::a_seen_set_that_was_kept_ends_repetitions_across_a_restart"),
    },
    Mutant {
        name: "lost-without-a-word",
        checks: &["CB3", "CB4"],
        patches: &[(
            DELIVERY,
            "cx.out.notify(Notice::Lost { origin, epoch, first, last });",
            "let _ = (first, last, epoch);",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "lost-by-age-alone",
        checks: &["CB3"],
        patches: &[(
            REPAIR,
            "        if few && !poll.unheld.is_empty() && left() {\n",
            "        if few && !poll.unheld.is_empty() && poll.refused.is_empty() && left() {\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "an-old-refusal-counts",
        checks: &["CB3"],
        patches: &[(
            REPAIR,
            "        if now.since(poll.begun) > patience {\n",
            "        if now.since(poll.begun) > patience * 10_000 {\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "the-order-of-the-origin-is-ignored",
        checks: &["CB3"],
        patches: &[(
            LOG,
            "            let (first, last) = (epoch.released + 1, epoch.seen.contiguous());\n",
            "            let (first, last) = (epoch.released + 1, epoch.seen.top());\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-short-list-of-what-is-missing",
        checks: &["CB3", "CB4"],
        patches: &[(
            SEEN,
            "        if self.missing.as_slice().len() >= RANGES_MAX && self.missing.contains(seq - 1) {\n            return Take::Full;\n",
            "        if self.missing.as_slice().len() >= 2 && self.missing.contains(seq - 1) {\n            self.missing.remove(1, seq);\n            return Take::New;\n",
        )],
        by: By::Scenario("broadcast::experiments::nothing_is_lost_at_thousands_of_messages_a_second"),
    },
    Mutant {
        name: "a-mark-that-nobody-else-takes-is-compared",
        checks: &["CM7"],
        patches: &[(
            LOG,
            "filter(|epoch| !epoch.published && is_published(epoch.epoch))",
            "filter(|epoch| !epoch.published)",
        )],
        by: By::Unit(
            "broadcast::log::tests::a_fingerprint_changes_with_the_highest_number_and_ends_with_the_membership",
        ),
    },
    Mutant {
        name: "marks-are-never-compared",
        checks: &["CB4", "CM7"],
        patches: &[(
            "core/src/broadcast.rs",
            "let partner = || peers.receiver(from.id).map(|_| from);",
            "let partner = || None;",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "nothing-is-asked-for",
        checks: &["CB4", "CB3"],
        patches: &[(
            REPAIR,
            "        to.map(|to| (to, runs))\n",
            "        to.map(|to| (to, runs)).filter(|_| false)\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-request-waits-for-minutes",
        checks: &["CB4", "CB6", "CB10"],
        patches: &[(
            REPAIR,
            "        wanted.due = now + pause(answer_time(tools), wanted.tries);\n",
            "        wanted.due = now + pause(answer_time(tools), wanted.tries) * 1_000;\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "requests-every-two-milliseconds",
        checks: &["CB10", "CS11", "CB7"],
        patches: &[(
            REPAIR,
            "    timeout * (1 << (tries / 4).min(4))\n",
            "    (timeout * (1 << (tries / 4).min(4))).min(Duration::from_millis(2))\n",
        )],
        by: By::Unit("broadcast::tests::what_does_not_come_is_not_asked_for_at_every_moment"),
    },
    Mutant {
        name: "the-history-is-not-asked-for",
        checks: &["CB4"],
        patches: &[(
            LOG,
            "        if cx.config.broadcast.history == History::SinceJoin {\n            self.give_up",
            "        if cx.config.broadcast.history == History::Cached {\n            self.give_up",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-delayed-request-is-believed",
        checks: &["CB4"],
        patches: &[(
            REPAIR,
            "matches!(purpose, Purpose::Answer(age) if in_time(age))",
            "matches!(purpose, Purpose::Answer(age) if in_time(age) || true)",
        )],
        by: By::Unit("broadcast::tests::an_answer_to_a_request_that_was_under_way_for_long_ends_no_wait"),
    },
    Mutant {
        name: "delivered-before-it-is-durable",
        checks: &["CB2"],
        patches: &[(
            LOG,
            "        if cx.config.broadcast.persist_seen == PersistSeen::BeforeDelivery {\n            self.disk.wait(handle, cx.now);",
            "        if cx.config.broadcast.persist_seen == PersistSeen::BeforeDelivery && cx.now == Time::MAX {\n            self.disk.wait(handle, cx.now);",
        )],
        by: By::Unit("broadcast::log::tests::a_message_is_ready_when_the_set_that_holds_it_is_durable"),
    },
    Mutant {
        name: "a-cache-without-end",
        checks: &["CB7"],
        patches: &[(
            LOG,
            "        while self.cache.bytes() > most {\n",
            "        while self.cache.bytes() > most * 4 {\n",
        )],
        by: By::Scenario(
            "broadcast::losses::a_cache_smaller_than_what_is_in_flight_loses_the_oldest_and_says_so",
        ),
    },
    Mutant {
        name: "the-latest-is-dropped-first",
        checks: &["CB4"],
        patches: &[(
            LOG,
            "epoch.held.iter().position(|(_, handle)| self.cache.is_spare(*handle))",
            "epoch.held.iter().rposition(|(_, handle)| self.cache.is_spare(*handle))",
        )],
        by: By::Scenario(
            "broadcast::losses::a_cache_smaller_than_what_is_in_flight_loses_the_oldest_and_says_so",
        ),
    },
    Mutant {
        name: "nothing-is-ever-given-up",
        checks: &["CB10", "CB3"],
        patches: &[(
            REPAIR,
            "        let polls = age >= settings.lost_after;\n",
            "        let polls = age >= settings.lost_after * 10_000;\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-part-with-its-sender",
        checks: &["CS11", "CB6", "CB11", "CB10"],
        patches: &[(
            RING,
            "let around = [Some(self.own), cut.around]",
            "let around = [Some(self.own ^ 1), cut.around]",
        )],
        by: By::Unit("broadcast::tests::a_relayed_message_is_one_copy_for_each_member_also_the_first_one"),
    },
    Mutant {
        name: "a-silent-delegate-keeps-its-part",
        checks: &["CB6"],
        patches: &[(
            RELAY,
            "        self.split(child.task, child.arc, Some(around), SPLIT_PARTS, true, tools);\n",
            "        let _ = (around, SPLIT_PARTS);\n",
        )],
        by: By::Unit("broadcast::tests::a_relayed_message_passes_by_a_member_that_has_crashed"),
    },
    Mutant {
        name: "everybody-is-counted",
        checks: &["CB11"],
        patches: &[(
            RELAY,
            "if self.go_round(tag, tools) { Tally::default() } else { Tally::missing(to) }",
            "Tally::one(member_hash(to))",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "done-before-the-disk",
        checks: &["CB11"],
        patches: &[(
            RELAY,
            "task.open == 0 && !task.awaits_disk && !task.ended",
            "task.open == 0 && !task.ended",
        )],
        by: By::Unit("broadcast::tests::a_member_that_relays_waits_for_its_own_disk_too"),
    },
    Mutant {
        name: "a-sleeper-holds-the-window",
        checks: &["CB6"],
        patches: &[(RELAY, "task.holds && task.prompt == 0", "task.holds && task.open == 0")],
        by: By::Unit("broadcast::tests::a_member_that_sleeps_does_not_hold_the_next_messages_back"),
    },
    Mutant {
        name: "payloads-are-only-offered",
        checks: &["CB8"],
        patches: &[(
            RELAY,
            "        self.split(task, RingArc::RING, None, parts.into(), offers, tools);\n",
            "        self.split(task, RingArc::RING, None, parts.into(), offers || true, tools);\n",
        )],
        by: By::Unit("broadcast::tests::a_relayed_message_is_one_copy_for_each_member_also_the_first_one"),
    },
    Mutant {
        name: "errands-for-any-address",
        checks: &["F6"],
        patches: &[(
            DELIVERY,
            "                Some(_) if peers.receiver(from.id) != Some(from.addr) => {\n",
            "                Some(_) if peers.receiver(from.id).is_none() => {\n",
        )],
        by: By::Scenario("broadcast::hostile::an_errand_from_another_address_is_declined"),
    },
    Mutant {
        name: "members-are-served-without-end",
        checks: &["F6"],
        patches: &[(
            LINKS,
            "        let may = link.credit > 0;\n",
            "        let may = link.credit > 0 || bytes > 0;\n",
        )],
        by: By::Scenario("broadcast::hostile::a_member_is_served_a_quarter_of_the_rate"),
    },
    Mutant {
        name: "the-hub-is-waited-for-for-ever",
        checks: &["CB6", "CB4"],
        patches: &[(
            COLLECT,
            "            relay.submit(id, handle, None, tools);\n            tools.log",
            "            let _ = &relay;\n            tools.log",
        )],
        by: By::Unit("broadcast::tests::a_hub_that_fails_is_passed_by"),
    },
    Mutant {
        name: "a-restored-gap-has-no-age",
        checks: &["CB6"],
        patches: &[(
            "core/src/broadcast/log.rs",
            "            epoch.ages.note(epoch.seen.top(), Duration::ZERO, now);\n",
            "            let _ = epoch;\n",
        )],
        by: By::Unit(
            "broadcast::log::tests::a_message_that_was_missing_before_a_restart_is_asked_for_after_it",
        ),
    },
    Mutant {
        name: "the-messages-of-who-is-no-member-are-asked-for",
        checks: &["CB10"],
        patches: &[(
            "core/src/broadcast/repair.rs",
            "known.filter(|_| tools.peers.is_origin(origin, epoch))",
            "known.filter(|_| true)",
        )],
        by: By::Unit("broadcast::tests::what_is_missing_of_an_origin_that_is_no_member_is_not_asked_for"),
    },
    Mutant {
        name: "who-waits-for-its-disk-has-the-message",
        checks: &["CB11"],
        patches: &[(
            RELAY,
            "let progress = task.progress();\n        let task = ",
            "let progress = Progress::Held;\n        let task = ",
        )],
        by: By::Scenario(
            "broadcast::reach::a_member_whose_disk_is_dead_is_not_counted_and_is_asked_ever_more_rarely",
        ),
    },
    Mutant {
        name: "who-never-answers-is-waited-for-for-ever",
        checks: &["CB3"],
        patches: &[(REPAIR, "(!is_asked_enough || ", "(true || !is_asked_enough || ")],
        by: By::Scenario("broadcast::reach::a_loss_is_told_although_one_link_is_down"),
    },
    Mutant {
        name: "a-response-counts-twice",
        checks: &["CB12", "C14"],
        patches: &[(
            "core/src/query/asked.rs",
            "== Some(Progress::Responded) {",
            "== Some(Progress::Unable) {",
        )],
        by: By::Unit(
            "query::tests::a_response_that_is_forged_late_repeated_or_unasked_is_counted_and_not_shown",
        ),
    },
    Mutant {
        name: "a-lost-response-is-not-sent-again",
        checks: &["CB12", "C14"],
        patches: &[(
            "core/src/query/open.rs",
            "*next = now + pause.saturating_mul(1 << (*sent).min(12));",
            "*next = now + pause.saturating_mul(1 << 30);",
        )],
        by: By::Unit("query::tests::a_lost_response_is_sent_again_and_counts_once"),
    },
    Mutant {
        name: "nobody-is-asked-to-pass-a-message-on",
        checks: &["B17"],
        patches: &[(RELAY, "ring.is_on(arc)", "!ring.is_on(arc)")],
        by: By::Scenario(
            "broadcast::relays::who_reaches_a_member_that_the_sender_does_not_brings_it_the_message",
        ),
    },
    Mutant {
        name: "what-is-under-way-never-goes-round",
        checks: &["B17"],
        patches: &[(
            RELAY,
            "peers.bridge_to(silent).or_else(any)",
            "peers.bridge_to(silent).and_then(|_| any())",
        )],
        by: By::Scenario("broadcast::relays::a_write_goes_round_a_cut_that_no_probe_has_found_yet"),
    },
    Mutant {
        name: "unfinished-messages-are-asked-for-whole",
        checks: &["C8"],
        patches: &[(
            "core/src/broadcast/repair.rs",
            "rest.within(seq, seq).next().is_some()",
            "rest.is_empty()",
        )],
        by: By::Scenario("broadcast::fragments::long_messages_pass_a_narrow_link_with_a_short_queue"),
    },
];
