//! CR1: the registers are linearizable, fences exclude earlier holders, and a later result settles an unknown
//! outcome (rules I5 and I8 to I10). This module records the requests, and divides them into histories.

use bruit_core::limits::FENCES_MAX;
use bruit_core::registers::{RegisterError, RegisterOp, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, Expect, Node, Notice, Version, Write, WriteKind};

use super::data_loss::{DataLoss, forks_table};
use super::grants::Grants;
use super::history::{Anomaly, History};
use super::operation::{Completion, EventNumber, Operation, RegisterResult, is_committed};
use super::watches::{Claim, Watches};
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::election::generation_of;
use crate::checks::timeline::describe_register_request;
use crate::kernel::{Check, Happening, Violation};

/// The number of fences in a table with [`Op::TinyLimits`](crate::Op::TinyLimits).
const TINY_FENCES: usize = 4;

/// Checks that the registers are linearizable (CR1). The check runs at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Linearizable {
    event: EventNumber,
    /// The register command whose answer comes next.
    submitted: Option<Command>,
    /// Whether the next answer is that of a command in the trace.
    has_command: bool,
    watches: Watches,
    operations: Vec<Operation>,
    pending: SortedMap<(Index, RequestId), usize>,
    /// For each process and boot, the requests with an unknown outcome that no later result has settled.
    unsettled: SortedMap<(Index, u64), Vec<usize>>,
    /// The indices of the requests that have a timeout of their own, in ascending order.
    timed: Vec<usize>,
    grants: Grants,
    data_loss: DataLoss,
    interruptions: Vec<Interruption>,
    has_stopped_recording: bool,
    has_tiny_limits: bool,
}

/// An event that ends a history.
#[derive(Clone, Copy, Debug)]
struct Interruption {
    event: EventNumber,
    exemption: Exemption,
    /// Whether the next history may mix the results of two tables.
    has_two_tables: bool,
}

impl Linearizable {
    fn on_accepted(&mut self, node: Index, id: RequestId, request: RegisterRequest, cx: &CheckContext<'_>) {
        self.pending.insert((node, id), self.operations.len());
        self.record(node, request, cx);
    }

    fn observe_grants(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) {
        if let Happening::Notice { notice, .. } = event {
            self.grants.on_notice(notice, self.event);
        }

        // A leader can grant a lock, and refuse its own request, in one event.
        if let Happening::Handled { node } | Happening::Notice { node, notice: Notice::Register { .. } } =
            *event
            && let Some(node) = cx.node(node)
        {
            self.grants.observe_table(node, self.event);
        }
    }

    /// Records the claim of a watch as a list that begins and ends now, but may return an earlier state.
    fn on_claim(&mut self, node: Index, claim: Claim, cx: &CheckContext<'_>) {
        self.interrupt_if_forged(cx);
        let index = self.operations.len();
        self.event += 1;
        self.record(node, RegisterRequest::list(claim.prefix), cx);

        let operation = &mut self.operations[index];
        (operation.as_of, operation.follows) = (claim.as_of, claim.previous);
        operation.follows_unknown.clear();
        self.complete(
            node,
            index,
            &Ok(RegisterResponse::List(claim.snapshot.to_map().into_iter().collect())),
            cx,
        );
    }

    fn record(&mut self, node: Index, request: RegisterRequest, cx: &CheckContext<'_>) {
        assert!(
            request.is_write() || request.is_list() || request.op == RegisterOp::Get,
            "CR1 knows the operation of {request:?}"
        );
        self.has_tiny_limits |= cx.tiny_limits(node).is_some();

        // A timed write may be repeated after its result, and holds up only the requests that concern its keys.
        let concerns = |key: &str| match &request.op {
            RegisterOp::Write(writes) => writes
                .iter()
                .any(|write| write.key == key || write.kind.is_prefix() && key.starts_with(&write.key)),
            _ => key == request.key || request.is_list() && key.starts_with(&request.key),
        };
        let must_follow = |unknown: &usize| {
            let unknown_request = &self.operations[*unknown].request;
            unknown_request.changes().any(|(key, ..)| concerns(key))
                || self.timed.binary_search(unknown).is_err()
        };
        let boot = cx.node(node).map_or(0, Node::boot);
        let unsettled = self.unsettled.get(&(node, boot)).into_iter().flatten();
        let follows_unknown = unsettled.copied().filter(must_follow).collect();

        self.operations.push(Operation {
            node,
            boot,
            request,
            invoked: self.event,
            as_of: self.event,
            follows: None,
            completion: None,
            settled: EventNumber::MAX,
            follows_unknown,
        });
    }

    fn on_result(&mut self, node: Index, id: RequestId, result: &RegisterResult, cx: &CheckContext<'_>) {
        let Some(index) = self.pending.remove(&(node, id)) else { return };
        if let Err(RegisterError::Conflict { version }) = result {
            let failed = cx.node(node).and_then(|node| node.registers().failed_condition(id));
            narrow_to_conflict(
                &mut self.operations[index].request,
                failed,
                version.map_or(Expect::Nothing, Expect::Version),
            );
        }
        self.complete(node, index, result, cx);
    }

    fn complete(&mut self, node: Index, index: usize, result: &RegisterResult, cx: &CheckContext<'_>) {
        let operation = &mut self.operations[index];
        let origin = generation_of(node, cx).origin();
        operation.completion =
            Some(Completion { event: self.event, at: cx.at, origin, result: result.clone() });

        let unsettled = self.unsettled.entry((node, operation.boot)).or_default();
        if *result == Err(RegisterError::Unknown) {
            unsettled.push(index);
        } else {
            operation.settled = self.event;
        }

        // After a rejoin, the member is a new process with a new session (rule I1).
        if !is_committed(result) || cx.node(node).map(Node::boot) != Some(operation.boot) {
            operation.follows_unknown.clear();
        }
        let follows = operation.follows_unknown.clone();
        for unknown in unsettled.extract_if(.., |unknown| follows.contains(unknown)) {
            self.operations[unknown].settled = self.event;
        }
    }

    /// Two processes of one voter can attend two different quorums, and so can a spoofer.
    fn interrupt_if_forged(&mut self, cx: &CheckContext<'_>) {
        let forgery = Exemption::ForgedRegisterMessage.when(cx.world.forgeries.has_register_message);
        self.interrupt(cx.duplicate_voter().or(forgery));
    }

    fn interrupt(&mut self, exemption: Option<Exemption>) {
        let has_two_tables = self.data_loss.may_have_two_tables();
        self.interruptions.extend(exemption.map(|exemption| Interruption {
            event: self.event,
            exemption,
            has_two_tables,
        }));
    }

    /// Returns the requests as they were known before the event `end`.
    fn operations_before(&self, end: EventNumber) -> Vec<Operation> {
        let mut operations: Vec<Operation> =
            self.operations.iter().take_while(|operation| operation.invoked < end).cloned().collect();
        for operation in operations.iter_mut().filter(|operation| operation.settled >= end) {
            operation.completion.take_if(|completion| completion.event >= end);
            operation.settled = EventNumber::MAX;
        }
        expand_deleted_prefixes(&mut operations);
        operations
    }

    /// Checks each history between these interruptions, until one of them forks the table.
    fn check(&self, interruptions: &[Interruption], cx: &CheckContext<'_>) -> Result<(), Violation> {
        let fork = interruptions.iter().find(|interruption| forks_table(interruption.exemption));
        let operations = self.operations_before(fork.map_or(EventNumber::MAX, |fork| fork.event));
        let start_of = |event| {
            let latest = interruptions.iter().rfind(|interruption| interruption.event < event);
            latest.map_or(Some(0), |latest| (!latest.has_two_tables).then_some(latest.event))
        };

        let mut histories: SortedMap<(EventNumber, u64), SortedMap<usize, &Completion>> = SortedMap::new();
        for (index, operation) in operations.iter().enumerate() {
            if let Some(completion) = &operation.completion
                && is_committed(&completion.result)
                && let Some(start) = start_of(operation.as_of)
                && start_of(completion.event) == Some(start)
            {
                cx.count_evaluation();
                histories.entry((start, completion.origin)).or_default().insert(index, completion);
            }
        }

        // The id of the table takes the place of one fence.
        let fences_max = if self.has_tiny_limits { TINY_FENCES } else { FENCES_MAX - 1 };
        histories.into_iter().try_for_each(|((start, _), results)| {
            History::check(&operations, results, start, &self.grants, fences_max)
                .map_err(|anomaly| self.violation(anomaly, cx))
        })
    }

    fn violation(&self, (index, reason): Anomaly, cx: &CheckContext<'_>) -> Violation {
        let Operation { node, request, completion, .. } = &self.operations[index];
        let ended =
            completion.as_ref().map_or_else(String::new, |done| format!(", completed at {},", done.at));
        cx.violation(
            *node,
            format!("{}{ended} is not linearizable: {reason}", describe_register_request(request)),
        )
    }
}

/// Replaces each deletion of a prefix with one of every key under it that the run has written.
fn expand_deleted_prefixes(operations: &mut [Operation]) {
    let changes = operations.iter().flat_map(|operation| operation.request.changes());
    let keys: SortedSet<String> = changes.map(|(key, ..)| key.to_owned()).collect();

    for Operation { request, .. } in operations {
        let is_deleted = |key: &&String| request.deleted_prefixes().any(|prefix| key.starts_with(prefix));
        let deletes: Vec<Write> = keys.iter().filter(is_deleted).map(Write::delete).collect();
        if let RegisterOp::Write(writes) = &mut request.op {
            writes.splice(..0, deletes);
        }
    }
}

/// Replaces a write of several registers, which has changed nothing, with a delete that has its failed condition.
///
/// A failed check of a prefix names no key, so it becomes a conflict on one that has no value.
fn narrow_to_conflict(request: &mut RegisterRequest, named: Option<(&str, WriteKind)>, actual: Expect) {
    let RegisterOp::Write(writes) = &request.op else { return };
    let candidates =
        writes.iter().filter(|write| named.is_none_or(|named| named == (&write.key, write.kind)));
    let failed = candidates.max_by_key(|write| ![Expect::Anything, actual].contains(&write.expect));
    let failed = failed.expect("a conflict names a key of its write");
    let unused = Write::delete("\0").expect(Expect::Version(Version::default()));
    let failed = if failed.kind.is_prefix() { &unused } else { failed };

    let fence = request.fence;
    *request = RegisterRequest::delete(&failed.key).expect(failed.expect);
    request.fence = fence;
}

impl Check<CheckContext<'_>> for Linearizable {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if self.has_stopped_recording {
            return Ok(());
        }

        self.observe_grants(event, cx);
        self.event += 1;
        let exemption = self.data_loss.observe(event, cx.nodes);
        self.interrupt(exemption);
        if let Some((node, claim)) = self.watches.observe(event, (self.event, self.operations.len()), cx) {
            self.on_claim(node, claim, cx);
        }

        match *event {
            Happening::Command { command, .. } => {
                let is_known = matches!(
                    command,
                    Command::Register(_)
                        | Command::RegisterWithin { .. }
                        | Command::RecoverRegisters(_)
                        | Command::WatchRegisters(_)
                        | Command::UnwatchRegisters(_)
                );
                self.submitted = is_known.then(|| command.clone());
                self.has_command = true;
            }
            Happening::Answered { node, answer } => {
                let has_command = core::mem::take(&mut self.has_command);
                match (self.submitted.take(), answer) {
                    (Some(Command::Register(request)), Ok(Answer::Requested(id))) => {
                        self.on_accepted(node, *id, request, cx);
                    }
                    (Some(Command::RegisterWithin { request, .. }), Ok(Answer::Requested(id))) => {
                        self.timed.push(self.operations.len());
                        self.on_accepted(node, *id, request, cx);
                    }
                    (Some(command), Ok(_)) => self.watches.on_accepted(node, command, self.event),
                    // The trace does not contain the requests that an application submits itself.
                    (None, Ok(Answer::Requested(_))) => {
                        assert!(!has_command, "CR1 knows every command that starts a register request");
                        self.has_stopped_recording = true;
                    }
                    _ => {}
                }
            }
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                self.interrupt_if_forged(cx);
                self.on_result(node, *id, result, cx);
            }
            Happening::Crashed { node } => {
                self.pending.retain(|(requester, _), _| *requester != node);
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.check(&self.interruptions, cx)?;

        // An exemption has suppressed a violation if the check fails with only the other exemptions.
        let applied: SortedSet<Exemption> =
            self.interruptions.iter().map(|interruption| interruption.exemption).collect();
        applied.into_iter().try_for_each(|exemption| {
            let mut others = self.interruptions.clone();
            others.retain(|interruption| interruption.exemption != exemption);
            cx.unless(Some(exemption), |cx| self.check(&others, cx))
        })
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::locks::LockState;
    use bruit_core::registers::{Fence, Recovery, RegisterSnapshot, RegisterState};

    use super::*;
    use crate::checks::registers::tests::histories::{
        ABSENT, UNKNOWN, get, listed, put, value, version, written,
    };
    use crate::checks::tests::fixture::{Fixture, config, node};

    /// Returns a history in which the key has the value `a` at version 1.
    fn history() -> Fixture {
        let mut history = Fixture::new(2, "CR1");
        history.calls(0, put("a"), written(1));
        history
    }

    #[test]
    fn stale_read_is_detected() {
        history()
            .calls(0, put("b"), written(2))
            .calls(1, get(), value("a", 1))
            .ends()
            .assert_violation("misses");
        history().calls(1, get(), ABSENT).ends().assert_violation("misses the write");
    }

    fn snapshot(text: &str, number: u64) -> Notice<'static> {
        let Ok(RegisterResponse::List(rows)) = listed(&[("k", text, number)]) else { unreachable!() };
        Notice::RegistersChanged {
            prefix: "k".into(),
            result: Ok(RegisterSnapshot::new(rows, version(number))),
        }
    }

    /// Returns a history in which node 1 has seen `a`, and node 0 has then written `b` and `c`.
    fn watched_history() -> Fixture {
        let mut history = history();
        history.receives_command(1, &Command::WatchRegisters("k".into())).answers(1, Ok(Answer::Done));
        history.notices(1, &snapshot("a", 1)).calls(0, put("b"), written(2)).calls(0, put("c"), written(3));
        history
    }

    #[test]
    fn watch_may_lag_but_not_go_back() {
        let (second, third) = (snapshot("b", 2), snapshot("c", 3));
        watched_history().notices(1, &second).notices(1, &third).ends().assert_passes();
        watched_history().notices(1, &third).notices(1, &second).ends().assert_violation("misses the write");
    }

    #[test]
    fn watch_without_a_change_or_an_error_is_detected() {
        let promise = config().election.lease * 4 + Duration::from_millis(1);
        let after = |item: &Notice<'_>| {
            let mut history = watched_history();
            history.without_timers().notices(1, item).after(promise).handles(1).ends();
            history
        };
        after(&snapshot("b", 2)).assert_violation("misses the write");
        after(&snapshot("c", 3)).assert_passes();
        after(&Notice::RegistersChanged { prefix: "k".into(), result: Err(RegisterError::Unknown) })
            .assert_passes();
    }

    #[test]
    fn ignored_check_or_surviving_key_of_a_deleted_prefix_is_detected() {
        let after = |write: Write| {
            let mut history = history();
            history.calls(0, RegisterRequest::write([write, Write::put("x", "")]), written(2));
            history
        };
        after(Write::check("k", Expect::Version(version(1)))).ends().assert_passes();
        after(Write::check("k", Expect::Nothing)).ends().assert_violation("did not hold");
        after(Write::check_prefix("", core::iter::empty::<((), _)>()))
            .ends()
            .assert_violation("did not hold");

        after(Write::delete_prefix("")).calls(1, get(), ABSENT).ends().assert_passes();
        after(Write::delete_prefix("")).calls(1, get(), value("a", 1)).ends().assert_violation("misses");
    }

    #[test]
    fn concurrent_write_may_appear_but_not_disappear() {
        let reads = |first, second| {
            let mut history = history();
            history.submits(0, put("b")).calls(1, get(), first).calls(1, get(), second).ends();
            history
        };
        reads(value("a", 1), value("b", 2)).assert_passes();
        reads(value("b", 2), value("a", 1)).assert_violation("misses the write");
        reads(value("b", 2), value("b", 3)).assert_violation("ran twice");
    }

    #[test]
    fn versions_that_do_not_increase_are_detected() {
        history().calls(1, put("b"), written(1)).ends().assert_violation("another write");
        history()
            .calls(0, put("b"), written(3))
            .calls(1, put("c"), written(2))
            .ends()
            .assert_violation("must follow");
    }

    #[test]
    fn effect_of_a_failed_write_is_detected() {
        let failed = Err(RegisterError::Unavailable(RegisterState::NoLeader));
        history().calls(0, put("b"), failed).calls(1, get(), value("b", 2)).ends().assert_violation("no put");
    }

    #[test]
    fn wrong_outcome_of_a_compare_and_set_is_detected() {
        let swap = |text| put(text).expect(Expect::Version(version(1)));
        let conflict = |number| Err(RegisterError::Conflict { version: Some(version(number)) });

        history().calls(0, swap("b"), written(2)).calls(1, swap("c"), conflict(2)).ends().assert_passes();
        history()
            .calls(0, swap("b"), written(2))
            .calls(1, swap("c"), written(3))
            .ends()
            .assert_violation("did not hold");
        history()
            .calls(0, put("b").expect(Expect::Nothing), written(2))
            .ends()
            .assert_violation("did not hold");
        history().calls(0, swap("b"), conflict(1)).ends().assert_violation("its condition holds");
    }

    #[test]
    fn unknown_write_that_lands_after_a_later_result_of_its_process_is_detected() {
        let first_reader = |reader| {
            let mut history = history();
            history.calls(0, put("b"), UNKNOWN).calls(reader, get(), value("a", 1));
            history.calls(1, get(), value("b", 2)).ends();
            history
        };
        first_reader(1).assert_passes();
        first_reader(0).assert_violation("misses the write");
    }

    #[test]
    fn unknown_delete_explains_an_absent_key_until_it_is_settled() {
        let mut history = history();
        history
            .calls(0, RegisterRequest::delete("k"), UNKNOWN)
            .calls(0, get(), ABSENT)
            .ends()
            .assert_passes();
        history
            .calls(1, put("b"), written(3))
            .calls(1, get(), ABSENT)
            .ends()
            .assert_violation("misses the write");
    }

    #[test]
    fn list_that_is_not_a_snapshot_is_detected() {
        let lists = |rows| {
            let mut history = history();
            history.submits(1, RegisterRequest::list("k")).calls(0, put("b"), written(2));
            history.calls(0, RegisterRequest::put("k2", "c"), written(3)).completes(1, rows).ends();
            history
        };
        lists(listed(&[("k", "b", 2)])).assert_passes();
        lists(listed(&[("k", "a", 1), ("k2", "c", 3)])).assert_violation("misses the write of k at");
        lists(listed(&[("k2", "c", 3)])).assert_violation("misses the write of k at");
    }

    #[test]
    fn half_of_a_write_is_detected() {
        let lists = |result, rows| {
            let mut history = history();
            history.calls(0, RegisterRequest::write([Write::put("k2", "c"), Write::put("k", "b")]), result);
            history.calls(1, RegisterRequest::list("k"), rows).ends();
            history
        };
        for result in [written(2), UNKNOWN] {
            lists(result.clone(), listed(&[("k", "b", 2), ("k2", "c", 2)])).assert_passes();
            lists(result.clone(), listed(&[("k", "b", 2)])).assert_violation("misses the write of k2");
            lists(result, listed(&[("k", "a", 1), ("k2", "c", 2)]))
                .assert_violation("misses the write of k at");
        }
    }

    #[test]
    fn ignored_condition_of_a_later_key_is_detected() {
        let write =
            RegisterRequest::write([Write::put("j", "b"), Write::put("k", "b").expect(Expect::Nothing)]);
        history().calls(0, write, written(2)).ends().assert_violation("did not hold");
    }

    #[test]
    fn bounded_list_that_skips_a_row_is_detected() {
        let lists = |rows| {
            let mut history = history();
            history.calls(0, RegisterRequest::put("k2", "c"), written(2));
            history.calls(1, RegisterRequest::list_first("k", 1), rows).ends();
            history
        };
        lists(listed(&[("k", "a", 1)])).assert_passes();
        lists(listed(&[("k2", "c", 2)])).assert_violation("misses the write of k at");
        lists(listed(&[("k", "a", 1), ("k2", "c", 2)])).assert_violation("exceeds its limit");
    }

    #[test]
    fn write_of_an_earlier_holder_after_a_fenced_read_is_detected() {
        let write = || put("b").fenced(Fence::lock("x", 1));
        let read = || get().fenced(Fence::lock("x", 2));

        history()
            .calls(1, read(), value("a", 1))
            .calls(0, write(), Err(RegisterError::Fenced { by: 2 }))
            .ends()
            .assert_passes();
        history()
            .submits(0, write())
            .calls(1, read(), value("a", 1))
            .completes(0, written(2))
            .ends()
            .assert_violation("misses");

        let stale_read = get().fenced(Fence::lock("x", 1));
        history()
            .calls(1, read(), value("a", 1))
            .calls(0, stale_read, value("a", 1))
            .ends()
            .assert_violation("accepted after");
    }

    #[test]
    fn token_of_another_lock_refuses_a_request_only_after_an_eviction() {
        let after_locks = |count: usize| {
            let mut history = history();
            history.sets_node(1, node(2, 1, config()).with_tiny_limits());
            for lock in 0..count {
                history.calls(1, get().fenced(Fence::lock(&lock.to_string(), 9)), value("a", 1));
            }
            history.calls(0, get().fenced(Fence::lock("x", 1)), Err(RegisterError::Fenced { by: 9 })).ends();
            history
        };
        after_locks(TINY_FENCES).assert_violation("no later holder");
        after_locks(TINY_FENCES + 1).assert_passes();
    }

    #[test]
    fn only_an_earlier_grant_of_its_own_lock_refuses_a_request() {
        let by = 2;
        let refusal_between = |before, after| {
            let granted =
                |name: &'static str| Notice::Lock { name: name.into(), state: LockState::Held { token: by } };
            let mut history = history();
            history.notices(1, &granted(before));
            history.calls(0, get().fenced(Fence::lock("x", by - 1)), Err(RegisterError::Fenced { by }));
            history.notices(1, &granted(after));
            history.ends();
            history
        };
        refusal_between("x", "y").assert_passes();
        refusal_between("y", "y").assert_violation("no later holder");
        refusal_between("y", "x").assert_violation("no later holder");
    }

    #[test]
    fn recovery_may_lose_only_earlier_writes() {
        let mut history = history();
        history.calls(0, put("b"), written(2)).accepts(0, &Command::RecoverRegisters(Recovery::Latest));
        history
            .completes(0, Ok(RegisterResponse::Recovered))
            .calls(1, get(), value("a", 1))
            .ends()
            .assert_passes();
        history
            .calls(0, put("c"), written(2))
            .calls(1, get(), value("a", 1))
            .ends()
            .assert_violation("misses");
    }
}
