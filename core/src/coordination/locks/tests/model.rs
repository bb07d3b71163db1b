//! An exhaustive check of [`LockRequest`] and [`LockTable`] across changes of the leader.
//!
//! - All names share one counter of the summary. Time advances by whole leases.
//! - A few messages are delayed: they arrive at any later time, repeatedly, or never. The others arrive
//!   immediately.
//! - A successor inherits no summary, the acknowledged one, the latest one, or its maximum with older ones.
//!   The model in `election/tests/summary_model.rs` checks that the voters never report less.
//! - It counts the reservations from the last round, and a leader confirms only what a round has covered (rule E38).
//! - A leader that resigns first applies further unlocks, but grants and confirms nothing (rule E35).
//! - A former leader computes its final summary at any later time, and may repeat its grants (rule E37).

use alloc::collections::BTreeSet;
use core::time::Duration;
use std::sync::LazyLock;
use std::vec::Vec;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::api::config::ElectionConfig;
use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::coordination::locks::client::{LockRequest, ResponseOutcome};
use crate::coordination::locks::counters::Reservation;
use crate::coordination::locks::coverage::Requester;
use crate::coordination::locks::table::{Availability, LockTable};
use crate::wire::{LockEntries, LockEntry, LockOp, LockSummary};

const LEASE: Duration = Duration::from_secs(12);
/// `LONG_TTL` is the default TTL. `SHORT_TTL` is the longest TTL that the leader reserves for only one lease.
const LONG_TTL: Duration = Duration::from_secs(36);
const SHORT_TTL: Duration = Duration::from_secs(9);

static SETTINGS: LazyLock<ElectionConfig> =
    LazyLock::new(|| ElectionConfig { lease: LEASE, ..crate::api::config::Config::lan("model").election });

/// A process that uses one lock name, and may hold that lock initially.
#[derive(Clone, Copy, Debug)]
struct Member {
    name: &'static str,
    ttl: Duration,
    holds_initially: bool,
}

/// The remaining number of steps of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    /// `Lock` and `Unlock` commands.
    commands: u8,
    /// Requests that repeat or renew an earlier one.
    repeats: u8,
    delays: u8,
    successors: u8,
    ticks: u8,
}

#[derive(Clone, Copy, Debug)]
struct World {
    members: &'static [Member],
    budget: Budget,
    has_hand_overs: bool,
    has_final_summaries: bool,
    /// How many times the leader repeats a grant that the requester has not acknowledged. With 0, it never
    /// repeats a grant.
    grant_repeats: u8,
    /// Whether a confirmation waits for a round, as in the correct protocol.
    awaits_rounds: bool,
}

/// A request to the leader of `lease`, or a response if `lease` is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Message {
    member: usize,
    lease: u64,
    sent: Time,
    ttl: Duration,
    is_released: bool,
    /// The `says`, `wish` and `number` fields of a [`LockEntry`].
    entry: (u8, u64, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Observation {
    FallingToken,
    ShortReservation,
    /// A new leader has granted a lock without waiting for all earlier locks to expire.
    EarlyGrant,
    /// A new leader has acknowledged a holder's report of a lock that the application had already released.
    Confirmation,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    now: Time,
    table: LockTable,
    /// The table of the previous leader, until its final summary has arrived.
    former_table: Option<LockTable>,
    /// Whether the leader has stepped down, but has not released its lease yet.
    is_closing: bool,
    leads_since: Time,
    /// The summary that this lease inherited.
    inherited: Option<LockSummary>,
    /// The summary that a majority has acknowledged.
    acknowledged: Option<LockSummary>,
    /// When the voters received that summary.
    acknowledged_at: Time,
    /// The latest summary, and when it was made.
    latest: Option<(Time, LockSummary)>,
    requests: [Option<LockRequest>; 3],
    last_request: [Time; 3],
    /// The time until which each member may work, including its grace period.
    works_until: [Time; 3],
    /// The latest token of each member.
    tokens: [u64; 3],
    delayed: BTreeSet<Message>,
    /// How many messages of the current step arrive before one is delayed.
    delay_after: Option<u8>,
    budget: Budget,
    observations: BTreeSet<Observation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Inheritance {
    Nothing,
    Acknowledged,
    Latest,
    Maximum,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Lock(usize),
    Unlock(usize),
    Repeat(usize),
    Deliver(Message),
    Acknowledge,
    Close,
    FinalSummary,
    FailOver(Inheritance),
    Tick,
}

const fn fields(entry: LockEntry<'_>) -> (u8, u64, u64) {
    (entry.says as u8, entry.wish, entry.number)
}

fn member_of(requester: Requester) -> usize {
    usize::try_from(requester.id.0 - 1).expect("a member index is small")
}

impl World {
    fn send(&self, state: &mut State, message: Message) {
        if state.delay_after == Some(0) {
            state.delay_after = None;
            state.delayed.insert(message);
        } else {
            state.delay_after = state.delay_after.map(|left| left - 1);
            self.deliver(state, message);
        }
    }

    fn send_request(&self, state: &mut State, member: usize) {
        let Some(request) = state.requests[member] else { return };
        let entry = fields(request.entry(self.members[member].name, state.now));
        let lease = state.table.lease;
        let sent = state.now;
        let ttl = request.entry_ttl();
        let is_released = request.terms(state.now).is_released;
        self.send(state, Message { member, lease, sent, ttl, is_released, entry });
    }

    /// Sends a response, and checks that the reservation covers the TTL and the grace period. Both count from
    /// the request's send time.
    fn respond(&self, state: &mut State, requester: Requester, entry: LockEntry<'_>, is_deferred: bool) {
        let member = member_of(requester);
        let sent = Time::from_nanos(requester.sent);
        let entry = state.table.response(requester, entry);
        let ttl = self.members[member].ttl;

        let is_covered =
            state.table.reserved_until(entry.name).is_some_and(|until| sent + ttl * 4 / 3 <= until);
        if entry.says == LockOp::Holds && !is_covered {
            state.observations.insert(Observation::ShortReservation);
        }

        if is_deferred && entry.says == LockOp::Holds {
            let mut encoded = Vec::new();
            entry.put(&mut encoded);
            return state.table.coverage.defer(vec![encoded]);
        }
        self.send_response(state, requester, entry);
    }

    fn send_response(&self, state: &mut State, requester: Requester, entry: LockEntry<'_>) {
        let (member, sent) = (member_of(requester), Time::from_nanos(requester.sent));
        self.send(
            state,
            Message { member, lease: 0, sent, ttl: LONG_TTL, is_released: false, entry: fields(entry) },
        );
    }

    fn respond_to_queued(&self, state: &mut State, name: &str, (requester, wish): (Requester, u64)) {
        self.respond(
            state,
            requester,
            LockEntry { says: LockOp::Waits, wish, number: 0, age: 0, name },
            false,
        );
    }

    fn grant(&self, state: &mut State, name: &str) {
        self.grant_except(state, name, None);
    }

    /// Grants a lock, and responds to the winner unless that is `sender`.
    fn grant_except(&self, state: &mut State, name: &str, sender: Option<NodeId>) {
        let availability = if state.is_closing { Availability::Absent } else { Availability::Healthy };
        let Some(winner) = state.table.grant(name, |_| availability, state.now) else { return };

        if state.table.lease > LOCK_TOKENS && state.now == state.leads_since {
            state.observations.insert(Observation::EarlyGrant);
        }
        if Some(winner.requester.id) != sender {
            self.respond_to_queued(state, name, (winner.requester, winner.requested_at));
        }
    }

    fn deliver(&self, state: &mut State, message: Message) {
        let Message { member, lease, sent, ttl, is_released, entry: (says, wish, number) } = message;
        let says = [LockOp::Nothing, LockOp::Waits, LockOp::Holds][usize::from(says)];
        let entry = LockEntry { says, wish, number, age: 0, name: self.members[member].name };
        if lease == 0 {
            return self.on_response(state, message, entry);
        }

        let requester = Requester { id: NodeId(member as u64 + 1), boot: 7, sent: sent.as_nanos() };
        let reservation = Reservation::for_ttl(ttl, &SETTINGS);
        if says != LockOp::Nothing && !is_released {
            state.table.await_round(requester, false);
        }
        if state.table.on_request(requester, entry, reservation, state.now).is_none() {
            return;
        }

        // The response to this request replaces a grant to its sender.
        self.grant_except(state, entry.name, Some(requester.id));
        let is_pending = state.table.response(requester, entry).says == LockOp::Waits
            && state.table.counters.is_pending(entry.name);
        if says == LockOp::Nothing || !state.is_closing && !is_pending {
            self.respond(state, requester, entry, self.awaits_rounds && !is_released);
        }
    }

    fn on_response(&self, state: &mut State, message: Message, entry: LockEntry<'_>) {
        let Message { member, sent, ttl, .. } = message;
        let Some(request) = &mut state.requests[member] else { return };
        let outcome = request.on_response(entry, sent, ttl, state.now);

        if let Some(token) = request.token(state.now) {
            state.works_until[member] = request.until + request.ttl / 3;
            state.tokens[member] = token;
            let mut all = self.members.iter().zip(state.tokens);
            if all.any(|(other, latest)| other.name == entry.name && latest > token) {
                state.observations.insert(Observation::FallingToken);
            }
        }

        match outcome {
            ResponseOutcome::Lost(_) | ResponseOutcome::Unlocked => state.requests[member] = None,
            ResponseOutcome::Confirmed => {
                if (1..state.table.lease).contains(&entry.number) {
                    state.observations.insert(Observation::Confirmation);
                }
                self.send_request(state, member);
            }
            ResponseOutcome::Nothing | ResponseOutcome::Changed(_) => {}
        }
    }

    /// Handles `Lock` or `Unlock`. Both end the work under the previous lock.
    fn command(&self, state: &mut State, member: usize, step: Step) {
        let before = state.requests[member];
        let mut released = before.and_then(|request| request.lock_to_confirm(state.now));
        if step == Step::Lock(member) {
            let ttl = self.members[member].ttl;
            state.requests[member] = Some(LockRequest::new(&mut state.last_request[member], ttl, state.now));
        } else if let Some(request) = &mut state.requests[member] {
            if request.state.is_none() {
                released = None;
            }
            request.unlock(Time::MAX);
        }
        if let Some(request) = &mut state.requests[member] {
            request.released = released;
        }

        state.works_until[member] = Time::ZERO;
        self.send_request(state, member);
    }

    fn acknowledge(&self, state: &mut State) {
        let Some((_, summary)) = state.latest.clone().filter(|_| !state.is_closing) else { return };
        state.acknowledged = Some(summary);
        state.acknowledged_at = state.now;

        let version = state.table.counters.version();
        for request in state.table.coverage.take_covered(version, state.now) {
            for entry in request.confirmations.iter().flat_map(|encoded| LockEntries::of(encoded).iter()) {
                self.send_response(state, request.requester, entry);
            }
        }
        for name in state.table.counters.take_pending(version) {
            let waiters: Vec<_> = state.table.waiters(&name).collect();
            self.grant(state, &name);
            for waiter in waiters {
                if state.table.waiters(&name).any(|still| still == waiter)
                    && !state.table.counters.is_pending(&name)
                {
                    self.respond_to_queued(state, &name, waiter);
                }
            }
        }
    }

    fn deliver_final_summary(&self, state: &mut State) {
        let Some(mut former) = state.former_table.take() else { return };
        state.table.on_final_summary(&former.final_summary(&SETTINGS));
        for name in state.table.names_to_sweep(state.now) {
            self.grant(state, &name);
        }
    }

    fn tick(&self, state: &mut State) {
        state.now = state.now + LEASE;
        for request in &mut state.requests {
            request.take_if(|request| request.until <= state.now);
            if let Some(request) = request {
                request.released.take_if(|released| released.until <= state.now);
            }
        }

        state.table.forget_expired(state.now);
        for name in state.table.names_to_sweep(state.now) {
            self.grant(state, &name);
        }
    }

    fn apply(&self, state: &mut State, step: Step) {
        match step {
            Step::Lock(member) | Step::Unlock(member) => self.command(state, member, step),
            Step::Repeat(member) => self.send_request(state, member),
            Step::Deliver(message) => self.deliver(state, message),
            Step::Acknowledge => self.acknowledge(state),
            Step::Close => {
                state.is_closing = true;
                state.table.cancel_pending_grants();
            }
            Step::FinalSummary => self.deliver_final_summary(state),
            Step::FailOver(inheritance) => {
                if self.has_final_summaries {
                    state.keep_former_table();
                }
                state.fail_over(inheritance);
            }
            Step::Tick => self.tick(state),
        }

        if let Some((_, latest)) = state.table.counters.take_summary(&SETTINGS, state.now) {
            state.latest = Some((state.now, latest));
        }
        state.table.forget_versions();

        // Request and response times only schedule retransmissions, so they are cleared to merge states.
        for request in state.requests.iter_mut().flatten() {
            request.mark_due();
        }
        state.table.needs_sweep = false;
        state.table.check();
    }
}

impl State {
    fn keep_former_table(&mut self) {
        for (requester, grant) in self.table.unclaimed_grants() {
            let member = member_of(requester);
            let sent = Time::from_nanos(requester.sent);
            self.delayed.insert(Message {
                member,
                lease: 0,
                sent,
                ttl: LONG_TTL,
                is_released: false,
                entry: fields(grant),
            });
        }
        self.former_table = Some(self.table.clone());
    }

    fn fail_over(&mut self, inheritance: Inheritance) {
        let acknowledged = self.acknowledged.take();
        let (made_at, latest) = self.latest.take().unzip();
        let is_latest = inheritance != Inheritance::Acknowledged;
        let received_at = self.acknowledged_at.max(made_at.filter(|_| is_latest).unwrap_or_default());
        self.inherited = match inheritance {
            Inheritance::Nothing => None,
            Inheritance::Acknowledged => acknowledged,
            Inheritance::Latest => latest,
            Inheritance::Maximum => latest.map(|mut latest| {
                for older in self.inherited.iter().chain(&acknowledged) {
                    latest.merge(older);
                }
                latest
            }),
        };

        self.is_closing = false;
        self.leads_since = self.now;
        self.table.begin(self.table.lease + LOCK_TOKENS, self.inherited.as_ref(), &SETTINGS, self.now);
        self.table.counters.shorten_inherited(self.now.since(received_at), self.now);
        self.delayed.retain(|message| message.lease == 0);
    }
}

impl Model for World {
    type State = State;
    type Action = (Step, Option<u8>);

    fn init_states(&self) -> Vec<State> {
        let mut table = LockTable::default();
        table.limits.grant_repeats = self.grant_repeats;
        table.limits.counters = 1;
        table.begin(LOCK_TOKENS, Some(&LockSummary::default()), &SETTINGS, Time::ZERO);

        let mut state = State {
            now: Time::ZERO + LEASE,
            table,
            former_table: None,
            is_closing: false,
            leads_since: Time::ZERO,
            inherited: None,
            acknowledged: None,
            acknowledged_at: Time::ZERO,
            latest: None,
            requests: [None; 3],
            last_request: [Time::ZERO; 3],
            works_until: [Time::ZERO; 3],
            tokens: [0; 3],
            delayed: BTreeSet::new(),
            delay_after: None,
            budget: self.budget,
            observations: BTreeSet::new(),
        };

        self.apply(&mut state, Step::Tick);
        self.apply(&mut state, Step::Acknowledge);
        for member in (0..self.members.len()).filter(|member| self.members[*member].holds_initially) {
            self.apply(&mut state, Step::Lock(member));
            self.apply(&mut state, Step::Acknowledge);
            assert_ne!(state.tokens[member], 0, "the member holds its lock at the beginning");
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let Budget { commands, repeats, delays, successors, ticks } = state.budget;
        let mut steps = vec![Step::Acknowledge];
        for (member, request) in state.requests[..self.members.len()].iter().enumerate() {
            let is_active = request.is_some();
            if commands > 0 {
                steps.push(Step::Lock(member));
            }
            if commands > 0 && is_active {
                steps.push(Step::Unlock(member));
            }
            if repeats > 0 && is_active {
                steps.push(Step::Repeat(member));
            }
        }
        steps.extend(state.delayed.iter().copied().map(Step::Deliver));
        if state.former_table.is_some() {
            steps.push(Step::FinalSummary);
        }
        if ticks > 0 {
            steps.push(Step::Tick);
        }

        let delays = &[None, Some(0), Some(1), Some(2)][..if delays > 0 { 4 } else { 1 }];
        actions.extend(steps.into_iter().flat_map(|step| delays.iter().map(move |delay| (step, *delay))));

        if successors > 0 {
            if self.has_hand_overs {
                actions.push((Step::Close, None));
            }

            let all =
                [Inheritance::Nothing, Inheritance::Acknowledged, Inheritance::Latest, Inheritance::Maximum];
            actions.extend(all.map(|inheritance| (Step::FailOver(inheritance), None)));
        }
    }

    fn next_state(&self, last: &State, (step, delay_after): Self::Action) -> Option<State> {
        let mut state = State { delay_after, ..last.clone() };
        state.observations.clear();
        state.budget.delays -= u8::from(delay_after.is_some());
        match step {
            Step::Lock(_) | Step::Unlock(_) => state.budget.commands -= 1,
            Step::Repeat(_) => state.budget.repeats -= 1,
            Step::FailOver(_) => state.budget.successors -= 1,
            Step::Tick => state.budget.ticks -= 1,
            Step::Deliver(_) | Step::Acknowledge | Step::Close | Step::FinalSummary => {}
        }

        self.apply(&mut state, step);
        if state.budget.successors == 0 {
            state.inherited = None;
            state.acknowledged = None;
            state.acknowledged_at = Time::ZERO;
        }
        state.delay_after.is_none().then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one member works under a name", |world: &Self, state: &State| {
                let all = world.members.iter().zip(state.works_until);
                let working = all.filter(|(_, until)| state.now < *until).map(|(member, _)| member.name);
                ["x", "y"].iter().all(|name| working.clone().filter(|other| other == name).count() <= 1)
            }),
            Property::always("tokens rise", |_, state: &State| {
                !state.observations.contains(&Observation::FallingToken)
            }),
            Property::always("reservations cover locks", |_, state: &State| {
                !state.observations.contains(&Observation::ShortReservation)
            }),
            Property::sometimes("a successor grants early", |_, state: &State| {
                state.observations.contains(&Observation::EarlyGrant)
            }),
            Property::sometimes("a successor confirms an unlock", |_, state: &State| {
                state.observations.contains(&Observation::Confirmation)
            }),
            Property::sometimes("the last leader grants", |_, state: &State| {
                state.budget.successors == 0 && state.tokens.iter().any(|token| *token > state.table.lease)
            }),
        ]
    }
}

/// Checks a model that is limited to the given numbers of commands, repeats, delays, successors and ticks.
fn check(members: &'static [Member], budget: [u8; 5], grant_repeats: u8) {
    let [commands, repeats, delays, successors, ticks] = budget;
    let budget = Budget { commands, repeats, delays, successors, ticks };
    search(World {
        members,
        budget,
        has_hand_overs: false,
        has_final_summaries: false,
        grant_repeats,
        awaits_rounds: true,
    });
}

fn search(world: World) {
    let checker = world.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    std::eprintln!("{:?}: {} states", world.budget, checker.unique_state_count());
    checker.assert_properties();
}

const fn holder(name: &'static str, ttl: Duration) -> Member {
    Member { name, ttl, holds_initially: true }
}

const fn waiter(name: &'static str, ttl: Duration) -> Member {
    Member { name, ttl, holds_initially: false }
}

// Rules E19 to E23.
#[test]
#[ignore = "long"]
fn lock_never_has_two_holders() {
    const MEMBERS: &[Member] = &[waiter("x", LONG_TTL), waiter("x", LONG_TTL)];
    check(MEMBERS, [3, 0, 2, 1, 0], 8);
    check(MEMBERS, [2, 1, 1, 1, 5], 0);
}

// Rule E24.
#[test]
#[ignore = "long"]
fn locks_with_colliding_hashes_stay_exclusive_across_three_leaders() {
    const MEMBERS: &[Member] = &[holder("x", LONG_TTL), holder("y", LONG_TTL), waiter("y", SHORT_TTL)];
    check(MEMBERS, [3, 1, 1, 2, 0], 8);
    check(MEMBERS, [2, 1, 0, 2, 3], 8);
}

// Rule E24.
#[test]
#[ignore = "long"]
fn successor_continues_the_wait_for_unknown_locks() {
    const MEMBERS: &[Member] = &[holder("x", LONG_TTL), waiter("x", LONG_TTL)];
    check(MEMBERS, [2, 2, 0, 2, 6], 8);
}

// Rule E19.
#[test]
#[ignore = "long"]
fn lock_is_exclusive_with_mixed_ttls() {
    const MEMBERS: &[Member] = &[holder("x", SHORT_TTL), waiter("x", LONG_TTL)];
    check(MEMBERS, [2, 1, 1, 2, 2], 8);
}

// Rule E38.
#[test]
#[ignore = "long"]
fn model_finds_two_holders_if_a_confirmation_needs_no_round() {
    const MEMBERS: &[Member] = &[holder("x", SHORT_TTL), waiter("x", SHORT_TTL)];
    const LONG: &[Member] = &[holder("x", LONG_TTL), waiter("x", LONG_TTL)];
    let budget = Budget { commands: 1, repeats: 1, delays: 0, successors: 1, ticks: 5 };
    let world = |members, awaits_rounds| World {
        members,
        budget,
        has_hand_overs: false,
        has_final_summaries: false,
        grant_repeats: 8,
        awaits_rounds,
    };

    search(world(MEMBERS, true));
    search(world(LONG, true));
    world(LONG, false).checker().spawn_bfs().join().assert_any_discovery("one member works under a name");
}

// Rule E35.
#[test]
#[ignore = "long"]
fn locks_stay_exclusive_if_a_resigned_leader_applies_unlocks() {
    const MEMBERS: &[Member] = &[holder("x", LONG_TTL), holder("y", LONG_TTL), waiter("y", SHORT_TTL)];
    let budget = Budget { commands: 3, repeats: 1, delays: 1, successors: 1, ticks: 1 };
    search(World {
        members: MEMBERS,
        budget,
        has_hand_overs: true,
        has_final_summaries: false,
        grant_repeats: 8,
        awaits_rounds: true,
    });
}

// Rule E37.
#[test]
#[ignore = "long"]
fn locks_stay_exclusive_with_final_summaries_and_repeated_grants() {
    const MEMBERS: &[Member] = &[holder("x", LONG_TTL), holder("y", LONG_TTL), waiter("y", SHORT_TTL)];
    for [commands, repeats, delays, successors, ticks] in [[2, 1, 0, 2, 1], [3, 1, 1, 1, 0], [2, 1, 0, 1, 4]]
    {
        search(World {
            members: MEMBERS,
            budget: Budget { commands, repeats, delays, successors, ticks },
            has_hand_overs: false,
            has_final_summaries: true,
            grant_repeats: 8,
            awaits_rounds: true,
        });
    }
}
