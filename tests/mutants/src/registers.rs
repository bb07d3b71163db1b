//! Bugs in registers.

use super::{By, Mutant};

/// The simulation with overlapping leaders, which the leases of a sweep almost never produce.
const RANDOM_RUNS: By =
    By::Model("coordination::registers::tests::random::registers_are_linearizable_in_2_000_random_runs");

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "register-tables-have-no-identity",
        checks: &["CR5"],
        patches: &[(
            "core/src/coordination/registers/lineage.rs",
            "(has_same_id || has_same_term)",
            "(has_same_id || has_same_term || true)",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-replaced-table-is-not-archived",
        checks: &["CR5"],
        patches: &[("core/src/coordination/registers/replica.rs", "env.out.replaces_table = true;", "")],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-replaced-table-is-not-announced",
        checks: &["CR5"],
        patches: &[(
            "core/src/coordination/registers/replica.rs",
            "if !self.lineage().is_blank()",
            "if false",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-write-takes-one-entry-for-each-key",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/term.rs",
            "self.append(table.stamp.era, changes, replica, env);",
            "let era = table.stamp.era; for change in changes { self.append(era, vec![change], replica, env); }",
        )],
        by: By::Model("coordination::registers::tests::large::write_changes_all_keys_with_one_version"),
    },
    Mutant {
        name: "only-the-first-condition-is-checked",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/table.rs",
            "in request.parts().enumerate() {",
            "in request.parts().enumerate().take(1) {",
        )],
        by: By::Model("coordination::registers::tests::large::failed_condition_or_quota_changes_nothing"),
    },
    Mutant {
        name: "only-the-first-key-of-a-write-is-ordered",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/overlap.rs",
            "writes.binary_search_by(|write| write.key.as_str().cmp(key)).is_ok()",
            "writes.first().is_some_and(|first| first.key == key)",
        )],
        by: By::Model(
            "coordination::registers::tests::large::short_write_does_not_overtake_a_long_one_to_its_key",
        ),
    },
    Mutant {
        name: "an-earlier-round-needs-no-ticket",
        checks: &["I5"],
        patches: &[(
            "core/src/coordination/registers/rounds.rs",
            "(ack.ticket >= ticket && has_head)",
            "(ticket > 0 && has_head)",
        )],
        by: By::Unit(
            "coordination::registers::tests::large::read_in_an_overlapped_round_needs_a_response_that_follows_it",
        ),
    },
    Mutant {
        name: "an-earlier-round-needs-no-entries",
        checks: &["I5"],
        patches: &[(
            "core/src/coordination/registers/rounds.rs",
            "stamp.shares_term(head) && stamp.index >= head.index",
            "stamp.shares_term(head)",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "an-earlier-round-releases-later-results",
        checks: &["I5"],
        patches: &[(
            "core/src/coordination/registers/term.rs",
            "Some(round.results)",
            "Some(round.results + self.earlier_rounds.results())",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-write-of-several-keys-follows-the-leader",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/client.rs",
            "if pending.request.has_effect() {\n                binding.gives_up_at",
            "if pending.request.has_effect() && !pending.request.key.is_empty() {\n                binding.gives_up_at",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-watch-misses-a-forgotten-delete",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/mirror.rs",
            "if rows.size().rows != span.count {",
            "if false {",
        )],
        by: By::Unit(
            "coordination::registers::tests::watches::watch_learns_of_a_delete_that_the_leader_has_forgotten",
        ),
    },
    Mutant {
        name: "a-watch-takes-changes-after-a-gap",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/mirror.rs",
            "if own != after && !(shares_term && after < own) {",
            "if own == after && !shares_term && false {",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-watch-sees-uncommitted-rows",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/term.rs",
            "self.watchers.on_committed(round.rows.map(|rows| (round.head, rows)));",
            "self.watchers.on_committed(Some((replica.table.stamp, replica.table.rows().clone())));",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-check-of-a-prefix-ignores-deletes",
        checks: &["CR1"],
        patches: &[("core/src/coordination/registers/table.rs", ".1.rows == count", ".1.rows <= count")],
        by: By::Unit(
            "coordination::registers::tests::prefixes::check_of_a_prefix_notices_each_kind_of_change",
        ),
    },
    Mutant {
        name: "a-check-deletes-its-key",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/writes.rs",
            "write.kind == WriteKind::Change",
            "write.kind != WriteKind::DeletePrefix",
        )],
        by: By::Unit("coordination::registers::tests::prefixes::check_guards_a_write_and_keeps_its_key"),
    },
    Mutant {
        name: "a-conditional-delete-always-succeeds",
        checks: &["CR1"],
        patches: &[(
            "core/src/coordination/registers/table.rs",
            "if !holds {",
            "if !holds && request.op != RegisterOp::Delete {",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "an-expired-read-gets-no-result",
        checks: &["CR2"],
        patches: &[(
            "core/src/coordination/registers/client.rs",
            "pending.fail(error, env);",
            "if pending.request.has_effect() { pending.fail(error, env); }",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "an-idle-client-never-confirms-the-term",
        checks: &["CR3"],
        patches: &[(
            "core/src/coordination/registers/client.rs",
            "self.state_poll.next_attempt(env)",
            "self.state_poll.next_attempt(env).filter(|_| self.report.is_none())",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "an-idle-leader-repeats-its-request",
        checks: &["CR4"],
        patches: &[(
            "core/src/coordination/registers/rounds.rs",
            "status.process.boot != *boot",
            "status.process.boot != *boot || *id != env.me",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-restart-counts-as-a-wiped-disk",
        checks: &["CR6"],
        patches: &[(
            "core/src/coordination/registers/quorum.rs",
            "status.process.disk != listed.disk",
            "status.process.disk != listed.disk || listed.boot != 0",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-register-majority-counts-member-ids",
        checks: &["I1"],
        patches: &[(
            "core/src/coordination/registers/quorum.rs",
            "(self.process == listed || is_trusted)",
            "(self.process.boot != 0 || is_trusted)",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "every-register-disk-is-trusted",
        checks: &["I1"],
        patches: &[(
            "core/src/coordination/registers/quorum.rs",
            "self.trusts_disk && self.process.disk",
            "self.process.disk",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "full-attendance-ignores-wiped-disks",
        checks: &["I2"],
        patches: &[(
            "core/src/coordination/registers/quorum.rs",
            "wiped.len() > set.len() / 2",
            "wiped.len() > set.len()",
        )],
        by: By::Unit("coordination::registers::tests::failures::wiping_a_majority_requires_a_recovery"),
    },
    Mutant {
        name: "full-attendance-counts-a-late-process",
        checks: &["I2"],
        patches: &[(
            "core/src/coordination/registers/rounds.rs",
            ".first_seen_ticket == self.ticket",
            ".first_seen_ticket > self.ticket",
        )],
        by: By::Unit(
            "coordination::registers::tests::formats::process_that_started_during_a_round_must_respond_again",
        ),
    },
    Mutant {
        name: "the-replica-set-changes-in-one-step",
        checks: &["I6"],
        patches: &[(
            "core/src/coordination/registers/quorum.rs",
            "vec![current.clone(), next]",
            "vec![next]",
        )],
        by: By::Unit("coordination::registers::tests::failures::wiping_a_majority_requires_a_recovery"),
    },
    Mutant {
        name: "a-takeover-counts-only-the-voters",
        checks: &["I3"],
        patches: &[(
            "core/src/coordination/registers/takeover.rs",
            "match count_responses(&latest.sets,",
            "match count_responses(&[],",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-new-leader-keeps-its-own-table",
        checks: &["I3"],
        patches: &[(
            "core/src/coordination/registers/takeover.rs",
            "let finding = find_latest(&copies, env.voters);",
            "let finding = if copies.iter().any(|(id, _)| *id == env.me) { Finding::Latest(env.me) } else { find_latest(&copies, env.voters) };",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "the-leader-reads-registers-locally",
        checks: &["I5"],
        patches: &[(
            "core/src/coordination/registers/term.rs",
            "if !work.sessions.uncommitted.is_empty() || self.rounds.unsent_entries() > 0 {",
            "if self.rounds.unsent_bytes == 0 { work.sessions.release_results(env); } else {",
        )],
        by: By::Unit(
            "coordination::registers::tests::requests::read_waits_until_a_majority_confirms_the_leader",
        ),
    },
    Mutant {
        name: "a-replica-ignores-its-promise",
        checks: &["I4"],
        patches: &[(
            "core/src/coordination/registers/replica.rs",
            "if ballot > self.promised {",
            "if ballot != self.promised {",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-replica-ignores-a-gap",
        checks: &["I4"],
        patches: &[(
            "core/src/coordination/registers/replica.rs",
            "let stamp = Stamp { index: previous.index + 1, ..head };",
            "let stamp = Stamp { index: previous.index + 1, ..head };\nif self.table.exists() { previous = previous.min(self.table.stamp); }",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-replica-responds-before-its-write",
        checks: &["I4"],
        patches: &[(
            "core/src/coordination/registers/disk.rs",
            "let waiting = match self.writing {",
            "env.send(to, Message::Ack(ack.clone()));\nlet waiting = match self.writing {",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-register-promise-is-not-restored",
        checks: &["I4"],
        patches: &[("core/src/coordination/registers/replica.rs", "replica.promised = header.promised;", "")],
        by: By::Unit("coordination::registers::tests::formats::promise_is_restored_from_the_log"),
    },
    Mutant {
        name: "creation-discards-a-foreign-table",
        checks: &["I7"],
        patches: &[(
            "core/src/coordination/registers/takeover.rs",
            "|(_, ack)| ack.status.stamp.exists()",
            "|_| false",
        )],
        by: By::Unit(
            "coordination::registers::tests::failures::table_of_an_earlier_generation_is_adopted_only_on_request",
        ),
    },
    Mutant {
        name: "lost-registers-are-created-again",
        checks: &["CR1"],
        patches: &[
            (
                "core/src/coordination/registers/takeover.rs",
                "env.register_use() > RegisterUse::None",
                "false",
            ),
            ("core/src/coordination/registers/replica.rs", "env.register_use() > RegisterUse::None", "false"),
        ],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-removal-counts-full-disks",
        checks: &["CR7"],
        patches: &[(
            "core/src/membership/quorum/rosters/replicas.rs",
            "!removes_replica ||",
            "true || !removes_replica ||",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-duplicate-register-request-runs-again",
        checks: &["I8"],
        patches: &[(
            "core/src/coordination/registers/sessions.rs",
            " && !session.results.contains_key(&seq)",
            "",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-write-is-resent-to-the-next-term",
        checks: &["I8"],
        patches: &[(
            "core/src/coordination/registers/client.rs",
            "if pending.request.has_effect() {",
            "if false {",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-request-below-the-floor-runs",
        checks: &["I8"],
        patches: &[
            ("core/src/coordination/registers/sessions.rs", "= seq >= session.floor && ", "= "),
            ("core/src/coordination/registers/sessions.rs", "if seq < floor || ", "if "),
        ],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-read-records-no-fence",
        checks: &["I9"],
        patches: &[(
            "core/src/coordination/registers/term.rs",
            "if !changes.is_empty() && outcome != Outcome::Expired {",
            "if !changes.is_empty() && !matches!(outcome, Outcome::Value(_)) {",
        )],
        by: RANDOM_RUNS,
    },
    Mutant {
        name: "a-grant-raises-no-fence",
        checks: &["CR8"],
        patches: &[("core/src/coordination/locks/holders.rs", "self.new.push(Fence { lock, token });", "")],
        by: By::Plan("a-replaced-holder-writes-after-its-successor-has-finished"),
    },
    Mutant {
        name: "a-leader-with-a-full-disk-stays",
        checks: &["CR3"],
        patches: &[
            (
                "core/src/coordination/registers/handover.rs",
                "best_candidate(&faster, env)",
                "best_candidate(&faster[..0], env)",
            ),
            (
                "core/src/node/subsystems/coordination.rs",
                "= self.unconfirmed.has_stalled_registers(",
                "= false && self.unconfirmed.has_stalled_registers(",
            ),
        ],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-wiped-voter-needs-no-confirmation",
        checks: &["CE1", "CE4", "CE7", "CH1"],
        patches: &[("core/src/membership/quorum/rosters/confirm.rs", "self.local.is_confirmed = false;", "")],
        by: By::SmallSweep,
    },
    Mutant {
        name: "the-leader-executes-abandoned-requests",
        checks: &["I14"],
        patches: &[(
            "core/src/coordination/registers/sessions.rs",
            "queued.awaited_until > ends_at;",
            "queued.awaited_until > ends_at || queued.seq > 0;",
        )],
        by: By::Model(
            "coordination::registers::tests::overload::leader_with_a_thin_link_works_for_callers_that_still_wait",
        ),
    },
    Mutant {
        name: "slow-rounds-stay-enlarged",
        checks: &["I5"],
        patches: &[(
            "core/src/coordination/registers/round_times.rs",
            "self.short_until = env.now + env.request_timeout;",
            "self.short_until = env.now;",
        )],
        by: By::Unit(
            "coordination::registers::tests::overload::rounds_stay_short_only_while_they_are_quicker",
        ),
    },
];
