//! One bug for each invariant of the broadcast.

use super::{By, Mutant};

const DELIVERY: &str = "core/src/data/broadcast/delivery.rs";
const EVICTION: &str = "core/src/data/broadcast/log/eviction.rs";
const LOG: &str = "core/src/data/broadcast/log.rs";
const RELAY: &str = "core/src/data/broadcast/relay.rs";
const RETRY: &str = "core/src/data/broadcast/relay/retry.rs";
const POLL: &str = "core/src/data/broadcast/repair/poll.rs";
const REPAIR: &str = "core/src/data/broadcast/repair.rs";
const SEEN: &str = "core/src/data/broadcast/log/seen.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-gap-inherits-the-age-that-a-peer-reports",
        checks: &["CB3"],
        patches: &[
            ("core/src/data/broadcast/repair.rs", "if bcx.settings().order != Order::Origin ||", "if"),
            (
                "core/src/data/broadcast/repair.rs",
                ".lost_after.max(bcx.log.time_since_join(bcx.cx.now));",
                ".lost_after;",
            ),
        ],
        by: By::ProceduresSweep,
    },
    Mutant {
        name: "a-sleeper-that-is-heard-is-given-up",
        checks: &["C13"],
        patches: &[
            (RETRY, "if is_catching_up &&", "if false && is_catching_up &&"),
            (RETRY, "catching up.\n            self.window.prolong(offset, now);", "\nlet _ = offset;"),
            (RETRY, "if was_recently_heard(child, bcx) {", "if false {"),
        ],
        by: By::Unit("data::broadcast::tests::floods::flood_waits_for_a_lagging_member_that_is_still_heard"),
    },
    Mutant {
        name: "own-forward-tasks-have-no-limit",
        checks: &["CB7"],
        patches: &[
            (RELAY, "self.len() < OPEN_MAX +", "self.len() < 10 * OPEN_MAX +"),
            (RELAY, "self.len() >= OPEN_MAX)", "self.len() >= 10 * OPEN_MAX)"),
            (RETRY, "self.len() >= OPEN_MAX * 3 / 4", "self.len() >= 10 * OPEN_MAX * 3 / 4"),
        ],
        by: By::Scenario(
            "data::broadcast::floods::survivors_stay_within_resource_limits_after_a_crash_during_a_flood",
        ),
    },
    Mutant {
        name: "last-questions-never-end",
        checks: &["CS11"],
        patches: &[(
            "core/src/data/broadcast/repair/schedule.rs",
            "        self.poll = None;\n        self.sources.take_next(",
            "        self.sources.take_next(",
        )],
        by: By::Unit(
            "data::broadcast::tests::polls::repair_requests_stay_rate_limited_after_an_overdue_message_arrives",
        ),
    },
    Mutant {
        name: "a-repeated-message-is-news",
        checks: &["CB2"],
        patches: &[
            (SEEN, "            return SeenResult::Known;\n", "            return SeenResult::New;\n"),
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
            "        epochs.insert(index, opened);\n",
            "        epochs.clear();\n        epochs.insert(0, opened);\n        let _ = index;\n",
        )],
        by: By::Unit("data::broadcast::log::tests::only_the_last_two_epochs_of_a_sender_are_tracked"),
    },
    Mutant {
        name: "an-absent-origin-is-forgotten",
        checks: &["CB2"],
        patches: &[(
            "core/src/data/broadcast/log/absent.rs",
            "self.absent.kept.len().saturating_sub(ABSENT_MAX);",
            "{ self.drop_seen_set(cx.now); self.absent.dropped_before = Time::ZERO; 0_usize };",
        )],
        by: By::Scenario(
            "data::broadcast::experiments::no_message_is_redelivered_after_partitioned_members_forget_each_other",
        ),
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
            "        if needs_more && !poll.unavailable.is_empty() && remaining() {\n",
            "        if needs_more && !poll.unavailable.is_empty() && poll.responded.is_empty() && remaining() {\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "an-old-refusal-counts",
        checks: &["CB3"],
        patches: &[(
            REPAIR,
            "poll.has_awaited_silent_member() || poll.note_overrun(response_timeout(bcx), now)",
            "false",
        )],
        by: By::Unit("data::broadcast::tests::polls::message_is_not_declared_lost_on_outdated_responses"),
    },
    Mutant {
        name: "the-order-of-the-origin-is-ignored",
        checks: &["CB3"],
        patches: &[(LOG, "let last = epoch.seen.contiguous();", "let last = epoch.seen.top();")],
        by: By::Sweep,
    },
    Mutant {
        name: "a-short-list-of-what-is-missing",
        checks: &["CB3", "CB4"],
        patches: &[(
            SEEN,
            "        if self.missing.as_slice().len() >= RANGES_MAX && self.missing.contains(seq - 1) {\n            return SeenResult::Full;\n",
            "        if self.missing.as_slice().len() >= 2 && self.missing.contains(seq - 1) {\n            self.missing.remove(1, seq);\n            return SeenResult::New;\n",
        )],
        by: By::Scenario("data::broadcast::experiments::no_message_is_lost_at_thousands_per_second"),
    },
    Mutant {
        name: "marks-are-never-compared",
        checks: &["CB4", "CM7"],
        patches: &[(
            "core/src/data/broadcast.rs",
            "let peer = || peers.receiver(from.id).filter(|_| peers.has_data(from.id)).map(|_| from);",
            "let peer = || None;",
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
            "core/src/data/broadcast/repair/schedule.rs",
            "retry_delay(timeout, self.attempts, lost_after);",
            "retry_delay(timeout, self.attempts, lost_after) * 1_000;",
        )],
        by: By::Unit("data::broadcast::tests::failing_repair_requests_are_paced"),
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
        name: "a-cache-without-end",
        checks: &["CB7"],
        patches: &[(
            EVICTION,
            "let bytes_max = settings.cache_bytes_max as usize;",
            "let bytes_max = settings.cache_bytes_max as usize * 4;",
        )],
        by: By::Scenario(
            "data::broadcast::losses::oldest_messages_are_reported_as_lost_when_the_cache_is_too_small",
        ),
    },
    Mutant {
        name: "the-latest-is-dropped-first",
        checks: &["CB4"],
        patches: &[(
            EVICTION,
            "epoch.cached.iter().position(|(_, handle)| self.cache.is_evictable(*handle))",
            "epoch.cached.iter().rposition(|(_, handle)| self.cache.is_evictable(*handle))",
        )],
        by: By::Scenario(
            "data::broadcast::losses::oldest_messages_are_reported_as_lost_when_the_cache_is_too_small",
        ),
    },
    Mutant {
        name: "nothing-is-ever-given-up",
        checks: &["CB10", "CB3"],
        patches: &[(
            REPAIR,
            "gap.age >= bcx.settings().lost_after;",
            "gap.age >= bcx.settings().lost_after * 10_000;",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "an-isolated-sender-is-a-majority",
        checks: &["CB11"],
        patches: &[(
            "core/src/data/broadcast/reports.rs",
            "usize::from(self.needs_ack)",
            "usize::from(self.needs_ack && false)",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-leave-does-not-wait-for-its-broadcasts",
        checks: &["CB13"],
        patches: &[(
            "core/src/data/broadcast/hand_over.rs",
            "self.unconfirmed.add(Run::one(id));",
            "let _ = id;",
        )],
        by: By::Scenario("data::broadcast::leaving::leave_hands_over_the_last_broadcasts_on_a_lossy_network"),
    },
    Mutant {
        name: "a-leave-does-not-wait-for-confirmed-broadcasts",
        checks: &["CB13"],
        patches: &[(
            "core/src/data/broadcast/hand_over/accept.rs",
            "if first <= last {",
            "if false && first <= last {",
        )],
        by: By::Scenario("data::broadcast::leaving::broadcast_survives_two_leaves_in_a_row"),
    },
    Mutant {
        name: "everybody-is-counted",
        checks: &["CB11"],
        patches: &[(
            RETRY,
            "if self.send_via_intermediary(tag, bcx) { AckCount::default() } else { AckCount::missing(to) }",
            "AckCount::one(crate::data::broadcast::queue::member_hash(to))",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "errands-for-any-address",
        checks: &["F6"],
        patches: &[(
            DELIVERY,
            "                Some(_) if peers.receiver(from.id) != Some(from.addr) => {\n",
            "                Some(_) if peers.receiver(from.id).is_none() => {\n",
        )],
        by: By::Scenario(
            "data::broadcast::hostile::request_to_forward_is_ignored_if_its_source_address_is_unvalidated",
        ),
    },
    Mutant {
        name: "members-are-served-without-end",
        checks: &["F6"],
        patches: &[(
            "core/src/base/response_limit.rs",
            "        let is_allowed = used < allowance.bytes;\n",
            "        let is_allowed = used < allowance.bytes || bytes > 0;\n",
        )],
        by: By::Scenario("data::broadcast::hostile::repair_responses_use_at_most_quarter_of_rate_limit"),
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
            "data::broadcast::reach::delivery_report_lists_a_member_with_a_failed_disk_as_missing",
        ),
    },
    Mutant {
        name: "who-never-answers-is-waited-for-for-ever",
        checks: &["CB3"],
        patches: &[(POLL, "(!is_exhausted || ", "(true || !is_exhausted || ")],
        by: By::Scenario(
            "data::broadcast::reach::missed_broadcast_is_reported_lost_even_if_one_link_is_broken",
        ),
    },
    Mutant {
        name: "nobody-is-asked-to-pass-a-message-on",
        checks: &["B17"],
        patches: &[(RELAY, "&& ring.contains_local_node(arc)", "&& !ring.contains_local_node(arc)")],
        by: By::Scenario("data::broadcast::relays::message_is_forwarded_around_broken_links"),
    },
    Mutant {
        name: "what-is-under-way-never-goes-round",
        checks: &["B17"],
        patches: &[(
            "core/src/data/broadcast/relay/delegates.rs",
            "peers.intermediary_for(silent).filter(|id| peers.has_data(*id)).or_else(any)",
            "_ = any;\n    peers.intermediary_for(silent)",
        )],
        by: By::Scenario("data::broadcast::relays::kv_write_is_forwarded_around_undetected_broken_link"),
    },
    Mutant {
        name: "unfinished-messages-are-asked-for-whole",
        checks: &["C8"],
        patches: &[(
            "core/src/data/broadcast/repair.rs",
            "rest.within(seq, seq).next().is_some()",
            "rest.is_empty()",
        )],
        by: By::Scenario(
            "data::broadcast::fragments::large_messages_are_delivered_over_a_slow_link_with_a_short_queue",
        ),
    },
    Mutant {
        name: "a-retransmitted-query-runs-again",
        checks: &["CB12"],
        patches: &[(
            "core/src/data/query/direct.rs",
            "<= table.latest[slot(id)]",
            "< table.latest[slot(id)]",
        )],
        by: By::MixedSweep,
    },
];
