//! The repair: messages that the first phase has not brought are found, requested, and served (rules C1, C3, C7).
//!
//! ```text
//! who has what: States ── in rounds, to random members                 ┐
//!                      ── when the marks of two members differ         ├─► missing ─► Request to one member after the other
//!                      ── to a member that was silent and is heard     ┘                  └► Publish, and States for the rest
//! ```
//!
//! What is missing is the log's to know. This machine keeps, for each epoch with missing messages, whom to ask and when. A
//! message is given up only when it has been missing for `lost_after`, and after that `lost_peers` members have said that they
//! do not hold it. Files: [`marks`] (the comparison that finds the last message of an origin that fell silent),
//! [`serve`] (responses to requests).

mod marks;
pub(super) mod serve;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::log::Epoch;
use super::log::seen::Ranges;
use super::{BroadcastCtx, Timer};
use crate::base::collections::one_by_one;
use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;
use crate::config::{History, Order, Repair, Rounds};
use crate::reconcile::{Comparison, MARKS};
use crate::wire::{
    ForwardTask, Purpose, REQUEST_BYTES, RUN_BYTES, Request, Run, Runs, State, States, put_run,
};

/// The most messages that are requested at a time.
const CHUNK: u64 = 256;
/// The number of members that are asked for the last messages of an epoch.
const LAST_ASKED: usize = 8;
/// The members that a newcomer asks at a time what was sent before it has joined, and in all.
const GREETED: usize = 3;
const GREETED_MAX: usize = 12;
/// After so many last questions without an answer a member that is not heard counts as out of reach.
const ASKS: u8 = 12;
/// The least number of members that are asked, if there are so many, before a message counts as unknown to all.
const UNKNOWN_TO: usize = 64;
/// The number of members that are remembered to hold missing messages.
const SOURCES_MAX: usize = 4;
/// The number of fruitless requests after which a member with a queued response loses its preference.
const QUEUED_TRIES: u8 = 8;

/// The repair of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Repairs {
    /// The epochs of which something is missing.
    wanted: BTreeMap<(NodeId, u64), Wanted>,
    pub(super) marks: Comparison,
    /// How many members were asked what was sent before this node has joined.
    greeted: usize,
    /// How many are to be asked.
    greets: usize,
    /// The times of the last [`Rounds::rounds`] rounds, oldest first.
    last_rounds: VecDeque<Time>,
}

/// Whom to ask for the missing messages of an epoch, and when.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Wanted {
    due: Time,
    /// Members that hold some of the messages; the latest is the last.
    sources: SmallVec<[NodeId; SOURCES_MAX]>,
    /// The member that was asked, and how many messages it was asked for that have not come.
    asked: Option<NodeId>,
    expected: u64,
    /// Whether that member has reported that it has the messages, so that they probably wait in its queue.
    is_queued: bool,
    /// The highest number that the relay has brought recently, and until when it is expected to bring more.
    relayed: u64,
    relayed_until: Time,
    /// The number of requests since something came.
    tries: u8,
    poll: Option<Poll>,
}

/// The last questions for messages that have been missing for `lost_after`.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Poll {
    begun: Time,
    /// The messages that no member holds that was asked so far.
    unheld: Ranges,
    refused: Vec<NodeId>,
    /// How often each member was asked.
    asked: BTreeMap<NodeId, u8>,
    /// The highest number that one of these members knows. What nobody else knows may never have been sent.
    known: u64,
}

impl Wanted {
    /// Notes that a member holds some of the messages. They are requested from it at `due` at the latest.
    fn add_source(&mut self, id: NodeId, due: Time, tools: &mut BroadcastCtx<'_, '_>) {
        if self.sources.last() != Some(&id) {
            self.sources.retain(|source| *source != id);
            if self.sources.len() == SOURCES_MAX {
                self.sources.remove(0);
            }
            self.sources.push(id);
        }
        if self.asked.is_none() {
            self.due = self.due.min(due);
            tools.arm_by(Timer::Request, due);
        }
    }
}

impl Poll {
    /// Begins to ask for these messages. Members that were `silent` before are asked once more.
    fn new(unheld: Ranges, silent: impl Iterator<Item = NodeId>, now: Time) -> Self {
        let asked = one_by_one(silent.map(|id| (id, ASKS - 1)));
        Self { begun: now, unheld, refused: Vec::new(), asked, known: 0 }
    }

    /// Whether a member may still answer that it holds something.
    fn may_hold(&self, id: NodeId, tools: &BroadcastCtx<'_, '_>) -> bool {
        let lately = tools.cx.now - tools.settings().lost_after;
        let is_asked_enough = self.asked.get(&id).is_some_and(|times| *times >= ASKS);
        !self.refused.contains(&id) && (!is_asked_enough || tools.peers.is_heard_since(id, lately))
    }

    /// The members that were asked and have not answered.
    fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.asked.keys().copied().filter(|id| !self.refused.contains(id))
    }

    /// Notes the answer of a member.
    fn refuse(&mut self, by: NodeId, state: &State) {
        if !self.refused.contains(&by) {
            self.refused.push(by);
        }
        self.known = self.known.max(state.top);
        self.unheld.remove(0, state.from.saturating_sub(1));
        let mut held = Ranges::default();
        if state.low > 0 && state.low <= state.known() {
            held.add(state.low, state.known());
        }
        state.gaps.iter().for_each(|(first, last)| held.remove(*first, *last));
        held.as_slice().iter().for_each(|(first, last)| self.unheld.remove(*first, *last));
        if state.more {
            self.unheld.remove(state.known() + 1, state.top);
        }
    }
}

/// The number of members to which a node states what it has in a round: `fanout`, and the share β of the others, but no more
/// than there are.
fn fanout(rounds: &Rounds, others: usize) -> usize {
    let share = u128::from(rounds.beta.of) * (others as u128) / u128::from(rounds.beta.out_of);
    let share = usize::try_from(share).unwrap_or(usize::MAX);
    share.saturating_add(rounds.fanout.into()).min(rounds.fanout_max.into()).min(others)
}

impl Repairs {
    pub(super) fn new() -> Self {
        Self {
            wanted: BTreeMap::new(),
            marks: Comparison::new(MARKS),
            greeted: 0,
            greets: GREETED,
            last_rounds: VecDeque::new(),
        }
    }

    /// Starts the repair when the node starts or rejoins.
    pub(super) fn start(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        self.marks.sync.start(tools.cx);
        self.greeted = 0;
        self.greets = GREETED;
        self.compare(tools.log.me(), tools.log);
        self.arm_quiet(tools);
        let origins: Vec<NodeId> = tools.log.all().map(|(origin, _)| origin).collect();
        origins.into_iter().for_each(|origin| self.on_news(origin, tools));
        self.arm_round(tools);
    }

    /// Notes that something new is known of an origin.
    pub(super) fn on_news(&mut self, origin: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        self.touch(origin, tools);
        self.want(origin, tools);
        self.arm_round(tools);
    }

    /// Makes sure that the missing messages of an origin are asked for.
    pub(super) fn want(&mut self, origin: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        for epoch in tools.log.epochs(origin).iter().filter(|epoch| !epoch.seen.missing().is_empty()) {
            let due = tools.cx.now + tools.settings().request_delay;
            let new = || Wanted { due, ..Wanted::default() };
            let wanted = self.wanted.entry((origin, epoch.epoch)).or_insert_with(new);
            if wanted.due == Time::MAX {
                (wanted.due, wanted.tries) = (due, 0);
            }
            tools.deadlines.arm_by(Timer::Request, wanted.due, tools.cx.now);
        }
    }

    /// Notes that a message has come that cannot be taken now. Somebody holds it, so it is not lost.
    pub(super) fn on_unwanted(&mut self, id: MessageId) {
        let wanted = self.wanted.get_mut(&(id.origin, id.epoch));
        if let Some(poll) = wanted.and_then(|wanted| wanted.poll.as_mut()) {
            poll.unheld.remove(id.seq, id.seq);
        }
    }

    /// Notes that a message was received from this member. If it was the last one that was requested, the next ones follow.
    pub(super) fn on_received(&mut self, id: MessageId, from: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        let now = tools.cx.now;
        let Some(wanted) = self.wanted.get_mut(&(id.origin, id.epoch)) else { return };
        if let Some(poll) = &mut wanted.poll {
            poll.unheld.remove(id.seq, id.seq);
        }
        if wanted.asked != Some(from) {
            let due = now + tools.settings().request_delay;
            return wanted.add_source(from, due, tools);
        }
        (wanted.expected, wanted.tries) = (wanted.expected.saturating_sub(1), 0);
        if wanted.expected == 0 {
            wanted.asked = None;
            wanted.add_source(from, now, tools);
        }
    }

    /// Postpones the next request if this message or fragment shows that the missing ones are on their
    /// way (rule C17).
    pub(super) fn on_arriving(
        &mut self,
        id: MessageId,
        from: NodeId,
        task: ForwardTask,
        tools: &BroadcastCtx<'_, '_>,
    ) {
        let Some(wanted) = self.wanted.get_mut(&(id.origin, id.epoch)) else { return };
        let now = tools.cx.now;
        match task {
            ForwardTask::Keep { age } if age > 0 && wanted.asked == Some(from) => {
                wanted.due = wanted.due.max(now + answer_time(tools));
            }
            ForwardTask::Relay { .. } if id.seq >= wanted.relayed => {
                wanted.relayed = id.seq;
                wanted.relayed_until = now + answer_time(tools) * 2;
            }
            ForwardTask::Keep { .. }
            | ForwardTask::Relay { .. }
            | ForwardTask::Push { .. }
            | ForwardTask::Collect => {}
        }
    }

    /// Asks for what has been missing for long enough, and gives up what is lost.
    pub(super) fn on_request_due(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        let is_due = |(_, wanted): &(&(NodeId, u64), &Wanted)| wanted.due <= tools.cx.now;
        let due: Vec<(NodeId, u64)> = self.wanted.iter().filter(is_due).map(|(key, _)| *key).collect();
        let mut asks: BTreeMap<NodeId, Vec<Run>> = BTreeMap::new();
        for (origin, epoch) in due {
            if let Some((to, runs)) = self.next_ask(origin, epoch, tools) {
                tools.cx.stats.broadcasts_requested +=
                    runs.iter().map(|run| run.last - run.first + 1).sum::<u64>();
                asks.entry(to).or_default().extend(runs);
            }
        }
        for (to, runs) in asks {
            request(to, &runs, tools);
        }
        let next = self.wanted.values().map(|wanted| wanted.due).min();
        if let Some(next) = next.filter(|next| *next < Time::MAX) {
            tools.arm(Timer::Request, next);
        }
    }

    /// The member that is asked next for missing messages of an epoch, and for which.
    fn next_ask(
        &mut self,
        origin: NodeId,
        epoch: u64,
        tools: &mut BroadcastCtx<'_, '_>,
    ) -> Option<(NodeId, Vec<Run>)> {
        let (now, settings) = (tools.cx.now, tools.settings());
        let known = tools.log.get(origin, epoch);
        // Nobody's word is taken about the messages of who is no member: they are wanted again when it becomes one.
        let known = known.filter(|_| tools.peers.is_origin(origin, epoch));
        let missing = known.and_then(|known| Some((known, known.seen.missing().first()?)));
        let Some((known, first)) = missing else {
            self.wanted.remove(&(origin, epoch));
            return None;
        };
        let wanted = self.wanted.get_mut(&(origin, epoch))?;
        let age = known.ages.age_of(first, now);
        if age < settings.request_delay {
            wanted.due = now + (settings.request_delay - age);
            return None;
        }

        // The relay sends in order, so the messages after its latest one are still queued (rule C17).
        let end = if now < wanted.relayed_until { wanted.relayed } else { u64::MAX };
        if first >= end {
            wanted.due = wanted.relayed_until;
            wanted.asked = None;
            return None;
        }

        let polls = age >= settings.lost_after;
        let ranges: Vec<(u64, u64)> = if polls {
            if !self.poll(origin, epoch, tools) {
                return None;
            }
            self.wanted.get(&(origin, epoch))?.poll.as_ref()?.unheld.as_slice().to_vec()
        } else {
            let missing = tools.log.missing_for(origin, epoch, settings.request_delay, now);
            missing
                .filter(|(first, _)| *first < end)
                .map(|(first, last)| (first, last.min(end - 1)))
                .collect()
        };
        let wanted = self.wanted.get_mut(&(origin, epoch))?;
        wanted.sources.retain(|source| tools.peers.receiver(*source).is_some());
        let to = if polls {
            let poll = wanted.poll.as_mut()?;
            // Who is known to hold some of them is asked first: enough others may not, and they would be given up.
            let source = wanted.sources.iter().rev().copied().find(|id| poll.may_hold(*id, tools));
            let to = source.or_else(|| {
                let left: Vec<NodeId> =
                    tools.peers.receivers().filter(|id| poll.may_hold(*id, tools)).collect();
                left.get(tools.rng.below(left.len())).copied()
            });
            if let Some(to) = to {
                let times = poll.asked.entry(to).or_insert(0);
                *times = times.saturating_add(1);
            }
            to
        } else if core::mem::take(&mut wanted.is_queued)
            && wanted.tries < QUEUED_TRIES
            && wanted.asked.is_some()
        {
            // Only that member knows what it has queued. Another one would send a second copy (rule C17).
            wanted.asked
        } else {
            // What the last questions were for has come. While they last, each answer draws the next request at once.
            wanted.poll = None;
            let before = wanted.asked;
            let source = wanted.sources.pop().filter(|source| Some(*source) != before);
            source.or_else(|| {
                let mut chosen = Vec::new();
                tools.peers.choose(1, tools.rng, &mut chosen, |id| Some(id) != before);
                chosen.pop()
            })
        };
        let runs = next_runs(origin, epoch, ranges, wanted.tries, tools);
        wanted.tries = wanted.tries.saturating_add(1);
        wanted.asked = to;
        wanted.expected = runs.iter().map(|run| run.last - run.first + 1).sum();
        wanted.due = now + pause(answer_time(tools), wanted.tries);
        to.map(|to| (to, runs))
    }

    /// Goes on with the last questions for messages that have been missing for so long, and gives them up if enough members do
    /// not hold them. Returns whether more members are to be asked.
    fn poll(&mut self, origin: NodeId, epoch: u64, tools: &mut BroadcastCtx<'_, '_>) -> bool {
        let (after, now) = (tools.settings().lost_after, tools.cx.now);
        let Some(wanted) = self.wanted.get_mut(&(origin, epoch)) else { return false };
        let old = || Ranges::of(tools.log.missing_for(origin, epoch, after, now).collect());
        let poll = wanted.poll.get_or_insert_with(|| Poll::new(old(), core::iter::empty(), now));
        // What was given up meanwhile is not asked for.
        let missing = tools.log.get(origin, epoch).map(|known| known.seen.missing());
        poll.unheld = Ranges::of(missing.map_or_else(Vec::new, |missing| missing.common(&poll.unheld)));
        let is_unknown = poll.unheld.first().is_some_and(|first| poll.known < first);
        let least = if is_unknown { UNKNOWN_TO } else { 0 };
        let few = poll.refused.len() < least.max(tools.settings().lost_peers.into());
        let left = || tools.peers.receivers().any(|id| poll.may_hold(id, tools));
        if few && !poll.unheld.is_empty() && left() {
            return true;
        }
        // What somebody did not hold long ago may have come to it since: members that were silent cost another round.
        let patience = answer_time(tools) * u32::try_from(poll.asked.len() + 1).unwrap_or(u32::MAX);
        if now.since(poll.begun) > patience {
            (*poll, wanted.due) = (Poll::new(old(), poll.silent(), now), now);
            tools.arm_by(Timer::Request, now);
            return false;
        }
        let others = tools.peers.receivers().count();
        let received = tools.log.get(origin, epoch).map_or(0, |known| known.received);
        let known = if others == 0 { received } else { poll.known };
        let lost: Vec<(u64, u64)> = poll.unheld.within(1, known).collect();
        // What nobody knows is asked for again when there is news of it.
        let (is_held, ended) = (poll.unheld.is_empty(), lost.is_empty() && !poll.unheld.is_empty());
        wanted.poll = None;
        wanted.due = match ended {
            true if others == 0 => tools.cx.now + after,
            true => Time::MAX,
            // It is on its way.
            false if is_held => tools.cx.now + tools.settings().request_timeout,
            false => tools.cx.now,
        };
        lost.into_iter().for_each(|range| tools.log.give_up(origin, epoch, range, tools.cx));
        false
    }

    /// Handles what a member states of some origins.
    pub(super) fn on_states(
        &mut self,
        from: NodeId,
        purpose: Purpose,
        states: &[State],
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        for state in states {
            self.on_state(from, purpose, state, tools);
        }
        match purpose {
            Purpose::Tell => {}
            Purpose::Ask => self.tell_news(from, states, tools),
            Purpose::Answer(_) => self.on_refused(from, states, tools),
        }
    }

    fn on_state(&mut self, from: NodeId, purpose: Purpose, state: &State, tools: &mut BroadcastCtx<'_, '_>) {
        let State { origin, epoch, before, top, idle, .. } = *state;
        let idle = Duration::from_millis(idle.into());
        let mark = tools.log.fingerprint(origin);
        let lacks = tools.log.learn(MessageId { origin, epoch, seq: top }, idle, tools.cx);
        // A request that was under way for long says too little of the time since this node has joined.
        let in_time = |age: u32| Duration::from_millis(age.into()) >= tools.log.membership(tools.cx.now);
        if before > 0 && matches!(purpose, Purpose::Answer(age) if in_time(age)) {
            tools.log.end_before(origin, epoch, before, tools.cx);
        }
        self.want(origin, tools);
        if idle >= tools.settings().quiet_after && tools.log.fingerprint(origin) != mark {
            // It is old to others: the origin takes part at once, and the next exchange follows.
            self.compare(origin, tools.log);
            self.marks.sync.find(tools.cx);
        }
        let holds = lacks && purpose == Purpose::Tell;
        let missing = tools.log.get(origin, epoch).map(|known| known.seen.missing().as_slice());
        if holds
            && missing
                .is_some_and(|all| all.iter().any(|(first, last)| state.holds(*first) || state.holds(*last)))
            && let Some(wanted) = self.wanted.get_mut(&(origin, epoch))
        {
            wanted.add_source(from, tools.cx.now, tools);
        }
    }

    /// Handles the answer of a member that could not send all that it was asked for.
    fn on_refused(&mut self, from: NodeId, states: &[State], tools: &mut BroadcastCtx<'_, '_>) {
        let now = tools.cx.now;
        let asked = |wanted: &Wanted| {
            // The answer to a last question may come after the next one was sent. It counts once, however often it comes.
            let awaits = |poll: &Poll| poll.asked.contains_key(&from) && !poll.refused.contains(&from);
            wanted.asked == Some(from) || wanted.poll.as_ref().is_some_and(awaits)
        };
        for ((origin, epoch), wanted) in self.wanted.iter_mut().filter(|(_, wanted)| asked(wanted)) {
            let state = states.iter().find(|state| (state.origin, state.epoch) == (*origin, *epoch));
            // An answer to another request says nothing of this one.
            let Some(state) = state else { continue };
            let missing = || {
                tools.log.get(*origin, *epoch).into_iter().flat_map(|known| known.seen.missing().as_slice())
            };
            let holds =
                |state: &State| missing().any(|(first, last)| state.holds(*first) || state.holds(*last));
            if wanted.poll.is_none() && holds(state) {
                wanted.is_queued = true;
                continue;
            }
            wanted.asked = None;
            if wanted.tries == 0 && !wanted.sources.contains(&from) && wanted.sources.len() < SOURCES_MAX {
                // It has sent some, and may hold more than was asked for.
                wanted.sources.push(from);
            }
            let at_once = !wanted.sources.is_empty() || wanted.poll.is_some();
            if let Some(poll) = &mut wanted.poll {
                poll.refuse(from, state);
                wanted.tries = 0;
            }
            let wait =
                if at_once { Duration::ZERO } else { pause(tools.settings().request_timeout, wanted.tries) };
            wanted.due = wanted.due.min(now + wait);
            tools.deadlines.arm_by(Timer::Request, wanted.due, now);
        }
    }

    /// States to some random members what was received lately, or asks them for what they have.
    pub(super) fn on_round(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        let (rounds, purpose) = match tools.settings().repair {
            Repair::None => return,
            Repair::Tell(rounds) => (rounds, Purpose::Tell),
            Repair::Ask(rounds) => (rounds, Purpose::Ask),
        };
        let within = self.count_round(rounds.rounds, tools.cx.now);
        let states = self.recent(within, purpose, tools);
        if purpose == Purpose::Ask || !states.is_empty() {
            let mut chosen = Vec::new();
            tools.peers.choose(fanout(&rounds, tools.peers.others()), tools.rng, &mut chosen, |_| true);
            chosen.into_iter().for_each(|to| send_states(to, purpose, &states, tools));
        }
        self.arm_round(tools);
    }

    /// Notes a round, and returns the greatest age of a message that has been in fewer than `rounds` digests.
    /// A multiple of the period would be off by a round for some messages, because the period has jitter.
    fn count_round(&mut self, rounds: u8, now: Time) -> Duration {
        self.last_rounds.push_back(now);
        let oldest = if self.last_rounds.len() > rounds.into() { self.last_rounds.pop_front() } else { None };
        oldest.map_or(Duration::MAX, |oldest| now.since(oldest))
    }

    fn arm_round(&self, tools: &mut BroadcastCtx<'_, '_>) {
        let rounds = match tools.settings().repair {
            Repair::Tell(rounds) if !self.marks.busy().is_empty() => rounds,
            Repair::Ask(rounds) => rounds,
            Repair::None | Repair::Tell(_) => return,
        };
        if tools.deadlines.at(Timer::Round).is_none() && !tools.stopped {
            // The period is random within a tenth around its length, so that members do not start their rounds together.
            let jitter = tools.rng.jitter(rounds.period / 5);
            tools.arm(Timer::Round, tools.cx.now + rounds.period * 9 / 10 + jitter);
        }
    }

    /// Tells a member that asks what was received here lately, and what it has not. What came within the last `request_delay` is
    /// probably on its way to that member, too, and it would not ask for it yet.
    fn tell_news(&self, to: NodeId, asked: &[State], tools: &mut BroadcastCtx<'_, '_>) {
        let (now, delay) = (tools.cx.now, tools.settings().request_delay);
        let mut states = self.recent(Duration::MAX, Purpose::Tell, tools);
        states.retain(|state| {
            let same = asked.iter().find(|known| (known.origin, known.epoch) == (state.origin, state.epoch));
            let settled = tools.log.get(state.origin, state.epoch).map(|known| known.ages.top_at(delay, now));
            same.is_none_or(|known| {
                let is_old = |first| settled.is_some_and(|top| first <= top);
                is_old(known.top + 1)
                    || known.gaps.iter().any(|(first, _)| is_old(*first) && state.holds(*first))
            })
        });
        if !states.is_empty() {
            send_states(to, Purpose::Tell, &states, tools);
        }
    }

    /// Asks the first members that a newcomer meets what was sent so far: they may be the last ones that know it (rule C4).
    pub(super) fn on_met(&mut self, id: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        if self.greeted < self.greets && tools.peers.receiver(id).is_some() {
            self.greeted += 1;
            send_states(id, Purpose::Ask, &[], tools);
        }
    }

    /// Notes that a member has told of an origin whose record is missing here. A newcomer then asks the next members that it meets as
    /// well (rule C4).
    pub(super) fn on_unknown_origin(&mut self, tools: &BroadcastCtx<'_, '_>) {
        if tools.log.membership(tools.cx.now) < tools.settings().quiet_after {
            self.greets = (self.greeted + GREETED).min(GREETED_MAX);
        }
    }

    /// Tells a member that was silent, and is heard again, what it may have missed.
    pub(super) fn on_member_heard(&self, id: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        let states = self.recent(Duration::MAX, Purpose::Tell, tools);
        if !states.is_empty() {
            send_states(id, Purpose::Tell, &states, tools);
        }
    }

    /// Forgets an origin.
    pub(super) fn forget(&mut self, origin: NodeId) {
        self.marks.set(origin, None);
        self.wanted.retain(|(of, _), _| *of != origin);
    }

    /// The number of epochs of which something is asked for.
    pub(super) fn wanted(&self) -> usize {
        self.wanted.len()
    }
}

/// Asks for the last messages of an origin's former epoch: with [`Order::Origin`] those of its new one wait for them.
pub(super) fn ask_for_the_last(origin: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
    if let [former, latest] = tools.log.epochs(origin)
        && let Some(until) = latest.waits
    {
        let first = former.seen.top() + 1;
        let run = Run { origin, epoch: former.epoch, first, last: first + CHUNK - 1 };
        tools.arm_by(Timer::Order, until);
        let mut chosen = Vec::new();
        tools.peers.choose(LAST_ASKED, tools.rng, &mut chosen, |id| id != origin);
        chosen.into_iter().for_each(|to| request(to, &[run], tools));
    }
}

/// Ends the waits for the last messages of former epochs that have lasted long enough.
pub(super) fn on_order_due(tools: &mut BroadcastCtx<'_, '_>) {
    let over = tools.log.waiting().filter(|(_, until)| *until <= tools.cx.now);
    let over: Vec<NodeId> = over.map(|(origin, _)| origin).collect();
    over.into_iter().for_each(|origin| tools.log.end_waiting(origin, tools.cx));
    if let Some(next) = tools.log.waiting().map(|(_, until)| until).min() {
        tools.arm_by(Timer::Order, next);
    }
}

/// How long a member has to answer a request: `request_timeout`, and no less than the round trips that the probes show.
fn answer_time(tools: &BroadcastCtx<'_, '_>) -> Duration {
    tools.settings().request_timeout.max(tools.peers.timeout().unwrap_or_default()) * tools.cx.backoff
}

/// The time until the next member is asked, after so many requests in a row have brought nothing.
fn pause(timeout: Duration, tries: u8) -> Duration {
    timeout * (1 << (tries / 4).min(4))
}

/// What is requested of these ranges, after so many requests have brought no whole message.
///
/// Of a long answer, a narrow link passes only the front. So messages of which fragments have come go first, each with the fragments that it
/// lacks. While fragments come and no message does, nothing else is asked for (rule C8).
fn next_runs(
    origin: NodeId,
    epoch: u64,
    ranges: Vec<(u64, u64)>,
    tries: u8,
    tools: &BroadcastCtx<'_, '_>,
) -> Vec<Run> {
    let (mut rest, mut runs, mut is_coming) = (Ranges::of(ranges), Vec::new(), false);
    for (seq, is_fresh) in tools.log.reassembly.begun(origin, epoch, tools.cx.now) {
        if rest.within(seq, seq).next().is_some() {
            rest.remove(seq, seq);
            runs.push(Run { origin, epoch, first: seq, last: seq });
            is_coming |= is_fresh;
        }
    }
    if tries == 0 || !is_coming {
        runs.extend(first_runs(origin, epoch, rest.as_slice(), tools.settings().order));
    }
    runs
}

/// The first ranges to be requested, as far as one request goes: the latest messages, or in the order of the origin the
/// earliest ones.
fn first_runs(origin: NodeId, epoch: u64, ranges: &[(u64, u64)], order: Order) -> Vec<Run> {
    let mut left = CHUNK;
    let mut runs = Vec::new();
    let mut add = |(first, last): (u64, u64)| {
        if left > 0 {
            let count = left.min(last - first + 1);
            let (first, last) = match order {
                Order::Arrival => (last - count + 1, last),
                Order::Origin => (first, first + count - 1),
            };
            runs.push(Run { origin, epoch, first, last });
            left -= count;
        }
    };
    match order {
        Order::Arrival => ranges.iter().rev().copied().for_each(&mut add),
        Order::Origin => ranges.iter().copied().for_each(&mut add),
    }
    runs
}

/// Sends a request for these messages, and one more for each of which only some fragments are missing.
fn request(to: NodeId, runs: &[Run], tools: &mut BroadcastCtx<'_, '_>) {
    let age = u32::try_from(tools.log.horizon(tools.cx).as_millis()).unwrap_or(u32::MAX);
    let history = tools.settings().history == History::Cached;
    let room = (tools.cx.config.payload_max() - REQUEST_BYTES) / RUN_BYTES;
    let mut bytes = Vec::new();
    for run in runs.iter().take(room) {
        let id = MessageId { origin: run.origin, epoch: run.epoch, seq: run.first };
        match tools.log.reassembly.missing(id.into()).filter(|_| run.first == run.last) {
            Some(pieces) => {
                let mut one = Vec::new();
                put_run(&mut one, *run);
                tools.send(to, &Request { age, history, pieces, runs: Runs::of(&one) }.into());
            }
            None => put_run(&mut bytes, *run),
        }
    }
    if !bytes.is_empty() {
        tools.send(to, &Request { age, history, pieces: u128::MAX, runs: Runs::of(&bytes) }.into());
    }
}

/// Sends states to a member, in as many datagrams as they need; one without any if there are none.
fn send_states(to: NodeId, purpose: Purpose, states: &[State], tools: &mut BroadcastCtx<'_, '_>) {
    let room = tools.cx.config.payload_max() - 8;
    let mut bytes = Vec::new();
    for state in states {
        let before = bytes.len();
        state.put(&mut bytes);
        if bytes.len() > room {
            let last = bytes.split_off(before);
            tools.send(to, &States::of(purpose, &bytes).into());
            bytes = last;
        }
    }
    tools.send(to, &States::of(purpose, &bytes).into());
}

/// What this node states of an epoch.
fn state_of(origin: NodeId, epoch: &Epoch, purpose: Purpose, now: Time) -> State {
    if purpose == Purpose::Ask { epoch.received(origin, now) } else { epoch.state(origin, 0, now) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Ratio;

    #[test]
    fn the_fanout_is_a_share_of_the_others_and_one_more() {
        let check = |of, out_of, others, expected| {
            let period = Duration::from_millis(100);
            let beta = Ratio { of, out_of };
            let rounds = Rounds { fanout: 1, beta, fanout_max: 8, period, rounds: 1 };
            assert_eq!(fanout(&rounds, others), expected, "{of}/{out_of} of {others}");
        };
        check(3, 10, 0, 0);
        check(3, 10, 1, 1);
        check(3, 10, 9, 3);
        check(3, 10, 10, 4);
        check(1, 1, 5, 5);
        check(1, 1, 50, 8);
        check(0, 1, 50, 1);
    }

    #[test]
    fn only_what_no_member_holds_is_lost_and_only_what_one_knows() {
        let state = |low, top, gaps: &[(u64, u64)], more| State {
            origin: NodeId(1),
            epoch: 1,
            before: 0,
            low,
            top,
            idle: 0,
            from: 0,
            more,
            gaps: gaps.iter().copied().collect(),
        };
        let mut poll = Poll::new(Ranges::of(vec![(1, 9), (20, 29)]), core::iter::empty(), Time::ZERO);
        poll.refuse(NodeId(3), &state(5, 22, &[(8, 8)], false));
        assert_eq!((poll.unheld.as_slice(), poll.known), (&[(1, 4), (8, 8), (23, 29)][..], 22));
        poll.refuse(NodeId(3), &state(0, 25, &[], false));
        poll.refuse(NodeId(4), &state(8, 26, &[(8, 8)], true));
        assert_eq!((poll.unheld.as_slice(), poll.refused.len()), (&[(1, 4), (8, 8), (27, 29)][..], 2));
        poll.refuse(NodeId(5), &State { from: 3, ..state(0, 29, &[], false) });
        assert_eq!(poll.unheld.as_slice(), [(3, 4), (8, 8), (27, 29)], "nothing was said of 1 and 2");
    }
}
