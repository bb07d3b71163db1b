//! Bugs of named locks: simpler designs, each of which gives a name to two members, or lets a token fall.

use super::{By, Mutant};

const LOCKS: &str = "core/src/coordination/locks.rs";
const CLIENT: &str = "core/src/coordination/locks/client.rs";
const TABLE: &str = "core/src/coordination/locks/table.rs";
const COUNTERS: &str = "core/src/coordination/locks/counters.rs";
const SUMMARY: &str = "core/src/coordination/election/summary.rs";
const SUCCESSION: &str = "core/src/coordination/election/succession.rs";
const PROPOSER: &str = "core/src/coordination/election/proposer.rs";

const EXPIRED_LEASE: &str =
    "if self.table.lease != 0 && Some(self.table.lease) != lease && !self.finishes_unlocks(cx.now) {";

/// The exhaustive searches.
const MODEL: By = By::Model("coordination::locks::tests::model::lock_never_has_two_holders");
const COUNTS_MODEL: By = By::Model(
    "coordination::locks::tests::model::locks_with_colliding_hashes_stay_exclusive_across_three_leaders",
);
const TTL_MODEL: By = By::Model("coordination::locks::tests::model::lock_is_exclusive_with_mixed_ttls");
const VOTERS_MODEL: By = By::Model(
    "coordination::election::tests::summary_model::successor_inherits_held_lock_despite_restarts_and_late_requests",
);
const FAILOVERS_MODEL: By =
    By::Model("coordination::election::tests::summary_model::held_lock_survives_two_failovers");
const SUCCESSION_MODEL: By = By::Model(
    "coordination::election::tests::summary_model::final_summary_is_ignored_if_another_lease_lay_in_between",
);
const FINAL_COUNTS_MODEL: By = By::Model(
    "coordination::locks::tests::model::locks_stay_exclusive_with_final_summaries_and_repeated_grants",
);

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-new-leader-gives-out-names-at-once",
        checks: &["CE4", "CE7"],
        patches: &[(
            TABLE,
            "!self.counters.may_be_held(queue.counter, now)",
            "!self.counters.may_be_held(queue.counter, now) || true",
        )],
        by: By::LocksSweep,
    },
    Mutant {
        name: "a-lock-is-reserved-no-longer-than-a-lease",
        checks: &["CE4"],
        patches: &[(COUNTERS, "ttl + stop_grace(ttl)", "stop_grace(ttl)")],
        by: MODEL,
    },
    Mutant {
        name: "an-answer-to-an-earlier-request-counts",
        checks: &["CE4"],
        patches: &[(CLIENT, "if self.requested_at.as_nanos() != entry.wish {", "if false {")],
        by: MODEL,
    },
    Mutant {
        name: "a-lock-lasts-from-the-answer-on",
        checks: &["CE4"],
        patches: &[(CLIENT, "sent + granted_ttl.min(self.ttl)", "now + granted_ttl.min(self.ttl) * 2")],
        by: MODEL,
    },
    Mutant {
        name: "a-holder-overestimates-its-ttl",
        checks: &["CE4", "CE7"],
        patches: &[(CLIENT, "sent + granted_ttl.min(self.ttl)", "sent + granted_ttl.min(self.ttl) * 10")],
        by: By::LocksSweep,
    },
    Mutant {
        name: "lock-tokens-follow-the-lease-without-a-gap",
        checks: &["CE5"],
        patches: &[(
            PROPOSER,
            "self.highest_round = (self.highest_round / LOCK_TOKENS + 1) * LOCK_TOKENS;",
            "self.highest_round += 1;",
        )],
        by: By::Scenario("coordination::election::tokens_of_a_free_lock_increase_across_a_failover"),
    },
    Mutant {
        name: "a-resumed-leader-grants-on-its-expired-lease",
        checks: &["CE4", "CE5", "CE7"],
        patches: &[(LOCKS, EXPIRED_LEASE, "if Some(self.table.lease) != lease && false {")],
        by: By::MixedSweep,
    },
    Mutant {
        name: "a-resumed-leader-renews-on-its-expired-lease",
        checks: &["CE4", "CE7"],
        patches: &[(
            LOCKS,
            EXPIRED_LEASE,
            "if self.table.lease != 0 && Some(self.table.lease) != lease && !self.requests.values().any(|request| request.token(cx.now).is_some()) {",
        )],
        by: By::Unit(
            "coordination::locks::tests::leader_grants_no_locks_after_its_lease_expired_during_a_pause",
        ),
    },
    Mutant {
        name: "lock-requests-postpone-renewals",
        checks: &["CE8", "CH5"],
        patches: &[(
            LOCKS,
            "self.deadlines.arm_by(Timer::Send, request.due(Urgency::Now,",
            "self.deadlines.arm(Timer::Send, request.due(Urgency::Now,",
        )],
        by: By::Unit("coordination::locks::tests::frequent_requests_do_not_starve_renewal_of_held_lock"),
    },
    Mutant {
        name: "a-lock-is-granted-before-the-voters-count-it",
        checks: &["CE4"],
        patches: &[(TABLE, "if self.counters.is_pending(name) {", "if false {")],
        by: MODEL,
    },
    Mutant {
        name: "the-summary-has-a-bit-instead-of-a-count",
        checks: &["CE4"],
        patches: &[(COUNTERS, "locks.count -= 1", "locks.count = 0")],
        by: COUNTS_MODEL,
    },
    Mutant {
        name: "every-claim-decrements-the-inherited-count",
        checks: &["CE4"],
        patches: &[(
            TABLE,
            "existing.renew(requester.sent, token, self.limits, now)",
            "{ existing.renew(requester.sent, token, self.limits, now); _ = token != 0 && self.counters.on_first_claim(queue.counter); }",
        )],
        by: COUNTS_MODEL,
    },
    Mutant {
        name: "a-release-decrements-the-inherited-count",
        checks: &["CE4"],
        patches: &[(
            TABLE,
            "_ if entry.says == LockOp::Nothing => {}",
            "_ if entry.says == LockOp::Nothing => _ = self.counters.on_first_claim(queue.counter),",
        )],
        by: COUNTS_MODEL,
    },
    Mutant {
        name: "a-summary-omits-inherited-counts",
        checks: &["CE4"],
        patches: &[(
            COUNTERS,
            "self.unclaimed.iter().filter(|(_, locks)| now < locks.until)",
            "self.unclaimed.iter().filter(|(_, locks)| now < locks.until && false)",
        )],
        by: COUNTS_MODEL,
    },
    Mutant {
        name: "a-summary-omits-inherited-times",
        checks: &["CE4"],
        patches: &[(
            COUNTERS,
            "let rest = until.since(now);",
            "let rest = until.since(now).min(classes[0].duration);",
        )],
        by: COUNTS_MODEL,
    },
    Mutant {
        name: "the-holder-trusts-the-duration-in-the-response",
        checks: &["CE4"],
        patches: &[(CLIENT, "granted_ttl.min(self.ttl)", "granted_ttl")],
        by: TTL_MODEL,
    },
    Mutant {
        name: "a-successor-reads-only-its-own-summary",
        checks: &["CE4"],
        patches: &[(
            SUMMARY,
            "age: Duration::MAX };\n        }",
            "age: Duration::MAX };\n        } else { return; }",
        )],
        by: VOTERS_MODEL,
    },
    Mutant {
        name: "a-restarted-voter-reports-an-empty-summary",
        checks: &["CE4"],
        patches: &[(SUMMARY, "&self.summary }", "if self.lease.is_none() { &[1] } else { &self.summary } }")],
        by: VOTERS_MODEL,
    },
    Mutant {
        name: "voters-without-a-summary-are-ignored",
        checks: &["CE4"],
        patches: &[(SUMMARY, "*merged = None", "_ = merged")],
        by: VOTERS_MODEL,
    },
    Mutant {
        name: "a-voter-stores-a-summary-without-its-cookie",
        checks: &["CE4"],
        patches: &[(SUMMARY, "trailer.cookie == self.cookie", "true")],
        by: VOTERS_MODEL,
    },
    Mutant {
        name: "an-older-renewal-replaces-the-summary",
        checks: &["CE4"],
        patches: &[(SUMMARY, "vote_request.ticket <= self.ticket", "false")],
        by: VOTERS_MODEL,
    },
    Mutant {
        name: "a-request-without-a-summary-leaves-the-stored-one",
        checks: &["CE4"],
        patches: &[
            (
                SUMMARY,
                "self.reset();\n                self.lease = Some",
                "self.cookie += 1;\n                self.lease = Some",
            ),
            (
                SUMMARY,
                "self.store(vote_request.ticket, if is_fresh { trailer.summary } else { &[] })",
                "if is_fresh { self.store(vote_request.ticket, trailer.summary) }",
            ),
        ],
        by: FAILOVERS_MODEL,
    },
    Mutant {
        name: "one-voter-vouches-for-a-final-summary",
        checks: &["CE4"],
        patches: &[(SUCCESSION, "self.predecessor != named", "false")],
        by: SUCCESSION_MODEL,
    },
    Mutant {
        name: "a-late-proposal-vouches-for-a-final-summary",
        checks: &["CE4"],
        patches: &[(SUMMARY, "self.lease_name().filter(|_| !self.summary.is_empty())", "self.lease_name()")],
        by: SUCCESSION_MODEL,
    },
    Mutant {
        name: "a-final-summary-omits-inherited-counts",
        checks: &["CE4"],
        patches: &[(TABLE, "summary_at(settings, Time::ZERO)", "summary_at(settings, Time::MAX)")],
        by: FINAL_COUNTS_MODEL,
    },
    Mutant {
        name: "the-lock-of-a-crashed-holder-never-expires",
        checks: &["CE8"],
        patches: &[(
            TABLE,
            "queued.refresh(self.limits, now)",
            "{ if queued.token != 0 { queued.until = now + self.unlock_retention; } queued.refresh(self.limits, now) }",
        )],
        by: By::LocksSweep,
    },
    Mutant {
        name: "a-renewal-adds-to-the-remaining-time",
        checks: &["CE4"],
        patches: &[(CLIENT, "self.until.max(until)", "self.until + self.ttl")],
        by: By::Scenario("coordination::progress::isolated_lock_holder_stops_before_next_holder_starts"),
    },
    Mutant {
        name: "a-full-lock-table-is-not-served",
        checks: &["CE6"],
        patches: &[(
            TABLE,
            "self.queues.get_mut(name)?;",
            "self.queues.get_mut(name).filter(|_| self.len < self.limits.entries)?;",
        )],
        by: By::Scenario("coordination::progress::existing_waiters_are_served_when_the_lock_table_is_full"),
    },
    Mutant {
        name: "a-successor-ignores-the-summary",
        checks: &["CE9"],
        patches: &[(TABLE, "Counters::inherit(inherited, ", "Counters::inherit(None, ")],
        by: By::Scenario("coordination::directed::unused_lock_is_granted_promptly_after_a_handover"),
    },
    Mutant {
        name: "a-confirmation-needs-no-round",
        checks: &["E38"],
        patches: &[(
            "core/src/coordination/locks/leader.rs",
            "response.says != LockOp::Holds || terms.is_released",
            "true",
        )],
        by: By::Unit("coordination::locks::tests::rounds::leader_confirms_no_lock_without_a_round"),
    },
    Mutant {
        name: "a-grant-counts-from-an-uncovered-request",
        checks: &["E38"],
        patches: &[(
            "core/src/coordination/locks/coverage.rs",
            "requester.sent.min(*sent)",
            "requester.sent.max(*sent)",
        )],
        by: By::Unit("coordination::locks::tests::grant_counts_from_the_covered_request"),
    },
    Mutant {
        name: "a-rounded-summary-ages-from-the-last-round",
        checks: &["E30"],
        patches: &[(SUMMARY, "if LockSummary::is_exact(&self.summary)", "if true")],
        by: By::Model(
            "coordination::election::tests::timing_model::new_leader_inherits_a_held_lock_regardless_of_election_timing",
        ),
    },
    Mutant {
        name: "a-forced-roster-counts-from-the-abstention",
        checks: &["E30"],
        patches: &[(
            "core/src/coordination/election/voter/start.rs",
            "(_, _) => FirstRoster::Past",
            "(_, _) => FirstRoster::Current(Time::ZERO)",
        )],
        by: By::Unit(
            "coordination::locks::tests::rounds::forced_roster_waits_for_four_leases_from_its_election",
        ),
    },
    Mutant {
        name: "the-application-leads-after-the-term",
        checks: &["E39"],
        patches: &[("core/src/coordination/election/whole_lease.rs", "now + report.lease_rest", "now")],
        by: By::Unit(
            "coordination::locks::tests::rounds::locks_follow_after_the_term_and_the_application_after_the_whole_lease",
        ),
    },
    Mutant {
        name: "a-release-ends-the-wait-of-the-application",
        checks: &["E39"],
        patches: &[(
            "core/src/coordination/election/whole_lease.rs",
            "self.earlier_end.max(until)",
            "self.earlier_end.min(until)",
        )],
        by: By::Unit("coordination::locks::tests::rounds::release_passes_the_rest_of_the_wait_on"),
    },
    Mutant {
        name: "the-default-term-ignores-outdated-voters",
        checks: &["E39"],
        patches: &[(
            "core/src/coordination/election/requests.rs",
            "settings.lease_term.is_some() || self.electorate.fails_over_quickly",
            "true",
        )],
        by: By::Unit("coordination::locks::tests::rounds::default_term_waits_for_the_last_voter_of_0_2_0"),
    },
];
