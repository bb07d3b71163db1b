//! An exhaustive check of [`LockRequest`] and [`LockTable`] across changes of the leader.
//!
//! - All names share one counter of the summary. Time advances by whole leases.
//! - A few messages are delayed: they arrive at any later time, repeatedly, or never. The others arrive immediately.
//! - A successor inherits no summary, the acknowledged one, the latest one, or its maximum with older ones. The
//!   model in `election/summary_model.rs` checks that the voters never report less.
//! - An old leader, of a release without summaries, ignores TTLs and grants without an acknowledgement.

use alloc::collections::BTreeSet;
use core::time::Duration;
use std::sync::LazyLock;
use std::vec::Vec;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::client::{LockRequest, ResponseOutcome};
use super::counters::Reservation;
use super::table::{LockTable, Requester};
use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::config::ElectionConfig;
use crate::wire::{LockEntry, LockOp, LockSummary};

const LEASE: Duration = Duration::from_secs(12);
/// The default TTL, and the longest one whose reservation is one lease.
const LONG: Duration = Duration::from_secs(36);
const SHORT: Duration = Duration::from_secs(9);

static SETTINGS: LazyLock<ElectionConfig> =
    LazyLock::new(|| ElectionConfig { lease: LEASE, ..crate::Config::lan("model").election });

/// A process, which uses one name. It may hold the lock at the beginning.
#[derive(Clone, Copy, Debug)]
struct Member {
    name: &'static str,
    ttl: Duration,
    holds: bool,
}

/// How many steps of each kind are left.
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
    has_old_leaders: bool,
    /// With 0, the leader stops confirming a grant at the first request that does not acknowledge it.
    confirmations: u8,
}

/// A request for the leader of `lease`, or a response if that is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Message {
    member: usize,
    lease: u64,
    sent: Time,
    ttl: Duration,
    /// The operation, the request time and the number.
    entry: (u8, u64, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Seen {
    FallingToken,
    ShortReservation,
    /// A successor has granted a lock without the full wait.
    EarlyGrant,
    /// A successor has confirmed a lock that was already unlocked.
    Confirmation,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    now: Time,
    table: LockTable,
    is_old: bool,
    leads_since: Time,
    /// The summaries of this lease: the inherited one, the one that a majority has, and the latest with its version.
    inherited: Option<LockSummary>,
    acknowledged: Option<LockSummary>,
    latest: Option<(u64, LockSummary)>,
    own: [Option<LockRequest>; 3],
    last_request: [Time; 3],
    /// Until when each member may work, including its time to stop, and its latest token.
    works_until: [Time; 3],
    tokens: [u64; 3],
    delayed: BTreeSet<Message>,
    /// How many messages of the current step arrive before one is delayed.
    delay_after: Option<u8>,
    budget: Budget,
    seen: BTreeSet<Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Inherits {
    Nothing,
    Acknowledged,
    Latest,
    Maximum,
    /// The successor is an old leader.
    Old,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Lock(usize),
    Unlock(usize),
    Repeat(usize),
    Deliver(Message),
    Acknowledge,
    Succeed(Inherits),
    Tick,
}

const fn fields(entry: LockEntry<'_>) -> (u8, u64, u64) {
    (entry.says as u8, entry.wish, entry.number)
}

fn member_of(asker: Requester) -> usize {
    usize::try_from(asker.id.0 - 1).expect("a member")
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

    fn ask(&self, state: &mut State, member: usize) {
        let Some(own) = state.own[member] else { return };
        let entry = fields(own.entry(self.members[member].name, state.now));
        let (lease, sent, ttl) = (state.table.lease, state.now, own.entry_ttl());
        self.send(state, Message { member, lease, sent, ttl, entry });
    }

    /// The member counts its lock from the request, so the reservation must cover the TTL and the time to stop.
    fn respond(&self, state: &mut State, asker: Requester, entry: LockEntry<'_>) {
        let (member, sent) = (member_of(asker), Time::from_nanos(asker.sent));
        let (entry, ttl) = (state.table.answer(asker, entry), self.members[member].ttl);
        let is_covered =
            state.table.reserved_until(entry.name).is_some_and(|until| sent + ttl * 4 / 3 <= until);
        if entry.says == LockOp::Holds && !is_covered {
            state.seen.insert(Seen::ShortReservation);
        }
        self.send(state, Message { member, lease: 0, sent, ttl: LONG, entry: fields(entry) });
    }

    fn respond_to_queued(&self, state: &mut State, name: &str, (asker, wish): (Requester, u64)) {
        self.respond(state, asker, LockEntry { says: LockOp::Waits, wish, number: 0, age: 0, name });
    }

    fn grant(&self, state: &mut State, name: &str) {
        let mut winner = state.table.grant(name, |_| true, state.now);
        if state.is_old && !state.table.counters.take_pending(u64::MAX).is_empty() {
            winner = winner.or_else(|| state.table.grant(name, |_| true, state.now));
        }
        if let Some(winner) = winner {
            if state.table.lease > LOCK_TOKENS && state.now == state.leads_since {
                state.seen.insert(Seen::EarlyGrant);
            }
            self.respond_to_queued(state, name, (winner.asker, winner.requested_at));
        }
    }

    fn deliver(&self, state: &mut State, message: Message) {
        let Message { member, lease, sent, ttl, entry: (says, wish, number) } = message;
        let says = [LockOp::Nothing, LockOp::Waits, LockOp::Holds][usize::from(says)];
        let entry = LockEntry { says, wish, number, age: 0, name: self.members[member].name };
        if lease == 0 {
            return self.on_response(state, message, entry);
        }
        let asker = Requester { id: NodeId(member as u64 + 1), boot: 7, sent: sent.as_nanos() };
        let reservation = Reservation::for_ttl(if state.is_old { LONG } else { ttl }, &SETTINGS);
        if state.table.on_request(asker, entry, reservation, state.now).is_some() {
            self.grant(state, entry.name);
            if says == LockOp::Nothing || !state.table.counters.is_pending(entry.name) {
                self.respond(state, asker, entry);
            }
        }
    }

    fn on_response(&self, state: &mut State, message: Message, entry: LockEntry<'_>) {
        let Message { member, sent, ttl: lasts, .. } = message;
        let Some(own) = &mut state.own[member] else { return };
        let outcome = own.on_response(entry, sent, lasts, state.now);
        if let Some(token) = own.token(state.now) {
            (state.works_until[member], state.tokens[member]) = (own.until + own.ttl / 3, token);
            let mut all = self.members.iter().zip(state.tokens);
            if all.any(|(other, latest)| other.name == entry.name && latest > token) {
                state.seen.insert(Seen::FallingToken);
            }
        }
        match outcome {
            ResponseOutcome::Lost(_) | ResponseOutcome::Over => state.own[member] = None,
            ResponseOutcome::Confirmed => {
                if (1..state.table.lease).contains(&entry.number) {
                    state.seen.insert(Seen::Confirmation);
                }
                self.ask(state, member);
            }
            ResponseOutcome::Nothing | ResponseOutcome::News(_) => {}
        }
    }

    /// Handles `Lock` or `Unlock`. Both end the work under the previous lock.
    fn command(&self, state: &mut State, member: usize, step: Step) {
        let before = state.own[member];
        let mut released = before.and_then(|own| own.to_confirm(state.now));
        if step == Step::Lock(member) {
            let ttl = self.members[member].ttl;
            state.own[member] = Some(LockRequest::new(&mut state.last_request[member], ttl, state.now));
        } else if let Some(own) = &mut state.own[member] {
            released = released.filter(|_| own.state.is_some());
            own.give_up(Time::MAX);
        }
        state.own[member].iter_mut().for_each(|own| own.released = released);
        state.works_until[member] = Time::ZERO;
        self.ask(state, member);
    }

    fn acknowledge(&self, state: &mut State) {
        let Some((version, summary)) = state.latest.clone() else { return };
        state.acknowledged = Some(summary);
        for name in state.table.counters.take_pending(version) {
            self.grant(state, &name);
            let queued: Vec<_> = state.table.queued(&name).collect();
            queued.into_iter().for_each(|queued| self.respond_to_queued(state, &name, queued));
        }
    }

    fn tick(&self, state: &mut State) {
        state.now = state.now + LEASE;
        for own in &mut state.own {
            own.take_if(|own| own.until <= state.now);
            own.iter_mut().for_each(|own| _ = own.released.take_if(|released| released.until <= state.now));
        }
        state.table.forget_withdrawals(state.now);
        state.table.counters.expire(state.now);
        state.table.names_to_sweep(state.now).iter().for_each(|name| self.grant(state, name));
    }

    fn apply(&self, state: &mut State, step: Step) {
        match step {
            Step::Lock(member) | Step::Unlock(member) => self.command(state, member, step),
            Step::Repeat(member) => self.ask(state, member),
            Step::Deliver(message) => self.deliver(state, message),
            Step::Acknowledge => self.acknowledge(state),
            Step::Succeed(inherits) => state.succeed(inherits),
            Step::Tick => self.tick(state),
        }
        if let Some(latest) = state.table.counters.take_summary(&SETTINGS, state.now) {
            state.latest = Some(latest).filter(|_| !state.is_old);
        }
        // The times of requests and responses only schedule repetitions.
        state.own.iter_mut().flatten().for_each(LockRequest::ask_again);
        state.table.has_freed = false;
        state.table.check();
    }
}

impl State {
    fn succeed(&mut self, inherits: Inherits) {
        let (acknowledged, latest) =
            (self.acknowledged.take(), self.latest.take().map(|(_, summary)| summary));
        self.inherited = match inherits {
            Inherits::Nothing | Inherits::Old => None,
            Inherits::Acknowledged => acknowledged,
            Inherits::Latest => latest,
            Inherits::Maximum => latest.map(|mut latest| {
                self.inherited.iter().chain(&acknowledged).for_each(|older| latest.merge(older));
                latest
            }),
        };
        (self.is_old, self.leads_since) = (inherits == Inherits::Old, self.now);
        self.table.begin(self.table.lease + LOCK_TOKENS, self.inherited.as_ref(), &SETTINGS, self.now);
        self.delayed.retain(|message| message.lease == 0);
    }
}

impl Model for World {
    type State = State;
    type Action = (Step, Option<u8>);

    fn init_states(&self) -> Vec<State> {
        let mut table = LockTable::default();
        (table.limits.confirmations, table.limits.counters) = (self.confirmations, 1);
        table.begin(LOCK_TOKENS, Some(&LockSummary::default()), &SETTINGS, Time::ZERO);
        let mut state = State {
            now: Time::ZERO + LEASE,
            table,
            is_old: self.has_old_leaders,
            leads_since: Time::ZERO,
            inherited: None,
            acknowledged: None,
            latest: None,
            own: [None; 3],
            last_request: [Time::ZERO; 3],
            works_until: [Time::ZERO; 3],
            tokens: [0; 3],
            delayed: BTreeSet::new(),
            delay_after: None,
            budget: self.budget,
            seen: BTreeSet::new(),
        };
        self.apply(&mut state, Step::Tick);
        self.apply(&mut state, Step::Acknowledge);
        for member in (0..self.members.len()).filter(|member| self.members[*member].holds) {
            self.apply(&mut state, Step::Lock(member));
            self.apply(&mut state, Step::Acknowledge);
            assert_ne!(state.tokens[member], 0, "the member holds its lock at the beginning");
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let Budget { commands, repeats, delays, successors, ticks } = state.budget;
        let mut steps = vec![Step::Acknowledge];
        for member in 0..self.members.len() {
            let is_active = state.own[member].is_some();
            steps.extend((commands > 0).then_some(Step::Lock(member)));
            steps.extend((commands > 0 && is_active).then_some(Step::Unlock(member)));
            steps.extend((repeats > 0 && is_active).then_some(Step::Repeat(member)));
        }
        steps.extend(state.delayed.iter().copied().map(Step::Deliver));
        steps.extend((ticks > 0).then_some(Step::Tick));
        let delays = &[None, Some(0), Some(1), Some(2)][..if delays > 0 { 4 } else { 1 }];
        actions.extend(steps.into_iter().flat_map(|step| delays.iter().map(move |delay| (step, *delay))));
        if successors > 0 {
            let all = [Inherits::Nothing, Inherits::Acknowledged, Inherits::Latest, Inherits::Maximum];
            let all = all.into_iter().chain(self.has_old_leaders.then_some(Inherits::Old));
            actions.extend(all.map(|inherits| (Step::Succeed(inherits), None)));
        }
    }

    fn next_state(&self, last: &State, (step, delay_after): Self::Action) -> Option<State> {
        let mut state = State { delay_after, ..last.clone() };
        state.seen.clear();
        state.budget.delays -= u8::from(delay_after.is_some());
        match step {
            Step::Lock(_) | Step::Unlock(_) => state.budget.commands -= 1,
            Step::Repeat(_) => state.budget.repeats -= 1,
            Step::Succeed(_) => state.budget.successors -= 1,
            Step::Tick => state.budget.ticks -= 1,
            Step::Deliver(_) | Step::Acknowledge => {}
        }
        self.apply(&mut state, step);
        if state.budget.successors == 0 {
            (state.inherited, state.acknowledged) = (None, None);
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
            Property::always("tokens rise", |_, state: &State| !state.seen.contains(&Seen::FallingToken)),
            Property::always("reservations cover locks", |_, state: &State| {
                !state.seen.contains(&Seen::ShortReservation)
            }),
            Property::sometimes("a successor grants early", |_, state: &State| {
                state.seen.contains(&Seen::EarlyGrant)
            }),
            Property::sometimes("a successor confirms an unlock", |_, state: &State| {
                state.seen.contains(&Seen::Confirmation)
            }),
            Property::sometimes("the last leader grants", |_, state: &State| {
                state.budget.successors == 0 && state.tokens.iter().any(|token| *token > state.table.lease)
            }),
        ]
    }
}

/// Searches a world with this budget of commands, repeats, delays, successors and ticks.
fn check(members: &'static [Member], budget: [u8; 5], has_old_leaders: bool, confirmations: u8) {
    let [commands, repeats, delays, successors, ticks] = budget;
    let budget = Budget { commands, repeats, delays, successors, ticks };
    let checker = World { members, budget, has_old_leaders, confirmations }.checker();
    let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    std::eprintln!("{budget:?}: {} states", checker.unique_state_count());
    checker.assert_properties();
}

const fn holder(name: &'static str, ttl: Duration) -> Member {
    Member { name, ttl, holds: true }
}

const fn waiter(name: &'static str, ttl: Duration) -> Member {
    Member { name, ttl, holds: false }
}

// Rules E19 to E23.
#[test]
#[ignore = "long"]
fn one_member_at_a_time_holds_a_name_under_tokens_that_rise() {
    const MEMBERS: &[Member] = &[waiter("x", LONG), waiter("x", LONG)];
    check(MEMBERS, [3, 0, 2, 1, 0], false, 8);
    check(MEMBERS, [2, 1, 1, 1, 5], false, 0);
}

// Rule E24.
#[test]
#[ignore = "long"]
fn inherited_counts_protect_colliding_names_across_three_leaders() {
    const MEMBERS: &[Member] = &[holder("x", LONG), holder("y", LONG), waiter("y", SHORT)];
    check(MEMBERS, [3, 1, 1, 2, 0], false, 8);
    check(MEMBERS, [2, 1, 0, 2, 3], false, 8);
}

// Rule E19.
#[test]
#[ignore = "long"]
fn locks_with_different_ttls_exclude_each_other_under_old_and_new_leaders() {
    const MEMBERS: &[Member] = &[holder("x", SHORT), waiter("x", LONG)];
    check(MEMBERS, [2, 1, 1, 2, 2], true, 8);
}
