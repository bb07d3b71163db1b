//! The relay: the first phase that brings a message to every member over a forward task for each arc of the ring.
//!
//! ```text
//!              origin: the whole ring             Who gets a message to relay cuts its arc at its own position, splits the rest
//!             ╱        │         ╲                into parts, and gives each to a delegate. So n − 1 payloads reach n members
//!     ┌──────a───┐ ┌───b───┐ ┌────c────┐          in ⌈log n⌉ steps, and nothing is kept between two messages.
//!     ╱    │    ╲                                 Back come the answers: held, and then done with a count and a sum of hashes,
//!    d     e     f      each part again           which the origin compares with its own view.
//! ```
//!
//! An unresponsive delegate is retried after the measured round-trip time. After three attempts its part is
//! split again without it, so that it delays no other member, and retries continue for the delegate alone. A
//! delegate that never responds is reported to the failure detector, and gets no parts until it sends
//! something (rules C9 to C13).
//!
//! Files: [`ring`] (positions and splits), [`task`] (one forward task), [`children`] (its delegated parts), [`delegates`]
//! (who gets them), [`retry`] (overdue acknowledgements),
//! [`links`] (round trips and losses), [`window`] (admission), [`stall`] (whether the store replicates).

mod children;
mod delegates;
pub(super) mod links;
mod retry;
pub(super) mod ring;
mod stall;
mod task;
mod window;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::log::cache::{Cached, Handle};
use super::queue::member_hash;
use super::store_payload::Flow;
use super::{BroadcastCtx, Timer};
use crate::base::collections::Slab;
use crate::base::id::NodeId;
use crate::base::limits::ERRANDS_MAX;
use crate::base::time::Time;
use crate::config::{FirstPhase, PersistSeen};
use crate::wire::{AckCount, Payload, Progress, RingArc};
use children::{Child, Children};
use delegates::{add_child, delegate, is_behind, send};
use ring::{Ring, Split, position};
use stall::{STALL_AFTER, Stall};
use task::Task;
use window::Window;

/// The number of parts of an arc, if the settings name none.
const FAN_OUT: u8 = 12;
/// The number of parts into which the part of an unresponsive delegate is split.
const SPLIT_PARTS: usize = 3;
/// The number of sends, or of questions, after which a member counts as silent.
const TRIES: u8 = 12;
/// The number of forward tasks that a node accepts for one message, apart from those as a bridge.
const TASKS_OF_ONE: u8 = 3;
/// Own messages wait while so many forward tasks and children are remembered. Those that a late member lacks have left the window.
const OPEN_MAX: usize = 3 * ERRANDS_MAX;
/// The longest time after which a delegate that has the message is asked again.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The time for which a forward task is remembered, to answer repeated questions.
const KEPT: Duration = Duration::from_secs(10);
/// With a small cache, finished forward tasks are forgotten early to stay within this number of tasks.
const KEPT_COMPACT_MAX: usize = 16;
/// The time after which the end of a forward task is told again.
const AGAIN: Duration = Duration::from_millis(3);

/// Names a forward task of another member: who gave it, and its number.
type Key = (NodeId, u32);

/// All forward tasks of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Relay {
    #[serde(skip)]
    ring: Ring,
    tasks: Slab<Task>,
    /// The places of the forward tasks that others gave.
    given: BTreeMap<Key, u32>,
    children: Children,
    /// The forward tasks of others that have ended, the first one first.
    ended: VecDeque<(Time, u32)>,
    /// Answers that are given twice, and when.
    again: VecDeque<(Time, Key, AckCount)>,
    window: Window,
    /// Own messages that wait until others have arrived.
    waiting: VecDeque<Waiting>,
    /// The number of store payloads among them.
    parcels_waiting: usize,
    events: VecDeque<Event>,
    /// This node's store payloads that are in their first phase, with their send times, by task.
    parcels: BTreeMap<u32, Time>,
    /// How long that phase of the last one took.
    took: Duration,
    stall: Stall,
}

/// An own message that waits until others have arrived.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Waiting {
    id: Payload,
    handle: Handle,
    /// The number of parts into which the ring is split for it.
    parts: u8,
    since: Time,
}

/// The progress of an own message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Event {
    /// These members of an arc have it.
    Reached { id: Payload, arc: RingArc, tally: AckCount },
    /// A forward task with it has ended.
    Ended { id: Payload },
}

impl Relay {
    pub(super) fn pop_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The number of forward tasks and children that are remembered.
    pub(super) fn len(&self) -> usize {
        self.tasks.len() + self.children.len()
    }

    /// The ring of the other members.
    pub(super) fn ring(&mut self, tools: &BroadcastCtx<'_, '_>) -> &Ring {
        self.ring.follow(tools.peers, tools.log.me());
        &self.ring
    }

    /// Brings an own message to all members, as soon as the window has room. The ring is split into `parts`, if they are named.
    pub(super) fn submit(
        &mut self,
        id: Payload,
        handle: Handle,
        parts: Option<u8>,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        tools.log.cache.hold(handle);
        let parts = parts.unwrap_or_else(|| fanout(tools));
        self.waiting.push_back(Waiting { id, handle, parts, since: tools.cx.now });
        self.parcels_waiting += usize::from(!id.is_broadcast());
        self.start_waiting(false, tools);
    }

    /// Returns how well members keep up with this node's store payloads. An unreachable member soon counts as
    /// late, and does not block the others (rule D3).
    pub(super) fn flow(&self, now: Time) -> Flow {
        Flow {
            is_full: self.parcels_waiting > 0,
            under_way: u32::try_from(self.parcels.len()).unwrap_or(u32::MAX),
            took: self.parcels.values().map(|sent| now.since(*sent)).fold(self.took, Duration::max),
        }
    }

    /// For how long this node's store payloads have failed, or have waited to be sent, if that is a stall.
    pub(super) fn replication_stall(&self, now: Time) -> Option<Duration> {
        let waiting = self.waiting.iter().filter(|waiting| !waiting.id.is_broadcast()).map(|it| it.since);
        let stuck = waiting.chain(self.parcels.values().copied()).filter(|at| now.since(*at) >= STALL_AFTER);
        stuck.chain(self.stall.since(now)).min().map(|since| now.since(since))
    }

    /// Starts as many of this node's waiting messages as there is room for, or `all`.
    pub(super) fn start_waiting(&mut self, all: bool, tools: &mut BroadcastCtx<'_, '_>) {
        self.start_in_window(all, tools);
        // One store payload at a time bypasses the window, so that writes do not wait behind a flood (rule C13).
        if self.parcels_waiting > 0
            && self.parcels.is_empty()
            && self.len() < OPEN_MAX + ERRANDS_MAX / 2
            && let Some(index) = self.waiting.iter().position(|waiting| !waiting.id.is_broadcast())
            && let Some(Waiting { id, handle, parts, .. }) = self.waiting.remove(index)
        {
            self.parcels_waiting -= 1;
            self.begin_own(id, handle, None, parts, false, tools);
        }
    }

    fn start_in_window(&mut self, all: bool, tools: &mut BroadcastCtx<'_, '_>) {
        while let Some(Waiting { id, handle, parts, .. }) = self.waiting.front().copied() {
            let len = tools.log.cache.get(handle).map_or(0, Cached::len);
            if !all && (!self.window.has_room(len) || self.len() >= OPEN_MAX) {
                return;
            }
            let ahead_max = u64::from(tools.settings().cache_bytes_max) / 2;
            if let Some(until) = self.window.waits_until(ahead_max, tools.cx.now).filter(|_| !all) {
                return tools.arm_by(Timer::Relay, until);
            }
            self.waiting.pop_front();
            self.parcels_waiting -= usize::from(!id.is_broadcast());
            self.window.open(len);
            self.begin_own(id, handle, Some(len), parts, false, tools);
        }
    }

    /// Offers a message that went out in another way to all members, so that those who have it are counted.
    pub(super) fn offer(&mut self, id: Payload, handle: Handle, tools: &mut BroadcastCtx<'_, '_>) {
        tools.log.cache.hold(handle);
        self.begin_own(id, handle, None, fanout(tools), true, tools);
    }

    fn begin_own(
        &mut self,
        id: Payload,
        handle: Handle,
        counted: Option<usize>,
        parts: u8,
        offers: bool,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let offset = counted.map_or(0, |_| self.window.offset());
        let counted = counted.map(|len| (len, tools.cx.now));
        let task = self.tasks.insert(Task { holds: true, counted, offset, ..Task::new(None, id, handle) });
        if !id.is_broadcast() {
            self.parcels.insert(task, tools.cx.now);
        }
        self.split(task, RingArc::RING, None, parts.into(), offers, tools);
        self.end_if_done(task, tools);
    }

    /// Sends a message to these members, each for itself, or `offers` it to them.
    pub(super) fn give(
        &mut self,
        id: Payload,
        handle: Handle,
        members: &[NodeId],
        offers: bool,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        tools.log.cache.hold(handle);
        let place =
            self.tasks.insert(Task { holds: true, is_addressed: true, ..Task::new(None, id, handle) });
        let Self { tasks, children, .. } = self;
        let Some(task) = tasks.get_mut(place) else { return };
        for to in members {
            let arc = RingArc::at(position(*to, tools.peers.zone(*to)));
            let child = Child { alone: true, offers, ..Child::new(place, *to, arc, tools.cx.now) };
            add_child(child, task, children, tools);
        }
        self.end_if_done(place, tools);
    }

    /// Does the forward task with a message that is held here, and answers the member that gave it.
    pub(super) fn on_errand(
        &mut self,
        key: Key,
        arc: RingArc,
        id: Payload,
        handle: Handle,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        // A process resumed from a snapshot generates the same numbers for different messages. A leaf of the
        // relay tree keeps no task for the message. A store payload may have been dropped and received again.
        let is_unsent = |cached: &Cached| cached.relays == 0 && cached.bridged == 0;
        let is_first = id.is_broadcast() && tools.log.cache.get(handle).is_some_and(is_unsent);
        let place = if is_first { None } else { self.given.get(&key) };
        let known = place.and_then(|place| self.tasks.get_mut(*place));
        if let Some(task) = known.filter(|task| task.id == id) {
            task.asked = id.is_broadcast();
            let progress = task.progress();
            return tools.queue.answer(key.0, key.1, progress, tools.cx.now);
        }
        self.forget_ended(tools);
        let me = tools.log.me();
        let writes_first = tools.settings().persist_seen == PersistSeen::BeforeDelivery;
        let Some(cached) = tools.log.cache.get_mut(handle) else { return };
        let awaits_disk = writes_first && !cached.is_delivered();
        // A node that does not know the group yet would leave most of the arc out.
        let knows_all = tools.peers.is_settled();
        if knows_all && !awaits_disk && self.ring.is_empty(arc, tools.peers, me) {
            // A leaf of the relay tree keeps no state.
            return self.tell_end(key, AckCount::one(tools.queue.own()), false, tools);
        }
        self.ring.follow(tools.peers, me);
        if !admit(cached, arc, &self.ring) || !knows_all || self.tasks.len() >= ERRANDS_MAX {
            let progress = if awaits_disk { Progress::Full } else { Progress::Declined };
            return tools.queue.answer(key.0, key.1, progress, tools.cx.now);
        }
        let task = Task { awaits_disk, ..Task::new(Some(key), id, handle) };
        let progress = task.progress();
        let task = self.tasks.insert(task);
        self.given.insert(key, task);
        self.split(task, arc, None, usize::from(fanout(tools)), false, tools);
        tools.queue.answer(key.0, key.1, progress, tools.cx.now);
    }

    /// Splits an arc among delegates. This node gets no part, and neither does the member `around` which it is split (rule B17).
    ///
    /// A part that this node can only reach through another member is delegated to that member last, so that
    /// it already has the message and an offer suffices. That member is not on the part's arc, and does not
    /// delegate it again.
    fn split(
        &mut self,
        place: u32,
        arc: RingArc,
        around: Option<u64>,
        parts: usize,
        offers: bool,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let Self { ring, tasks, children, .. } = self;
        let Some(task) = tasks.get_mut(place) else { return };
        ring.follow(tools.peers, tools.log.me());
        ring.split(arc, Split { around, parts, by_zone: tools.settings().prefer_zone });
        let may_go_round = around.is_none() && ring.is_on(arc);
        let mut behind: SmallVec<[Child; 1]> = SmallVec::new();
        for part in ring.parts() {
            let to = delegate(ring, part, task.id, tools);
            let child = Child { offers, ..Child::new(place, to, part.arc, tools.cx.now) };
            match tools.peers.bridge_to(to).filter(|_| may_go_round) {
                Some(bridge) => behind.push(Child { to: bridge, offers: true, ..child }),
                None => add_child(Child { may_go_round, ..child }, task, children, tools),
            }
        }
        behind.into_iter().for_each(|child| add_child(child, task, children, tools));
    }

    /// Sends a child its message again, these fragments of it, or an offer.
    fn send_again(&mut self, tag: u32, pieces: Option<u128>, tools: &mut BroadcastCtx<'_, '_>) {
        self.children.update(tag, |child| {
            if let Some(task) = self.tasks.get(child.task) {
                send(tag, child, task, pieces, tools);
            }
        });
    }

    fn set_due(&mut self, tag: u32, due: Time, tools: &mut BroadcastCtx<'_, '_>) {
        self.children.update(tag, |child| child.due = due);
        tools.arm_by(Timer::Relay, due);
    }

    /// Handles the acknowledgement of a delegate. Returns `false` if it has no child with this tag.
    pub(super) fn on_progress(
        &mut self,
        from: NodeId,
        tag: u32,
        progress: Progress,
        tools: &mut BroadcastCtx<'_, '_>,
    ) -> bool {
        let is_theirs = |child: &Child| child.to == from;
        let child = if matches!(progress, Progress::Done(_)) {
            self.children.remove_if(tag, is_theirs)
        } else {
            self.children.get(tag).copied().filter(is_theirs)
        };
        let Some(child) = child else { return false };

        let is_sample = child.sends == 1 && !child.held && !child.was_delayed;
        tools.links.on_answer(from, is_sample.then(|| tools.cx.now.since(child.sent)));
        if let Some(task) = self.tasks.get_mut(child.task).filter(|_| !child.held) {
            task.others_took = task.others_took.max(tools.cx.now.since(child.sent));
        }

        let alone = child.alone;
        match progress {
            Progress::Want { pieces } => self.on_wanted(tag, pieces, tools),
            Progress::Held if alone => self.close(tag, AckCount::one(member_hash(from)), tools),
            Progress::Held | Progress::Waits => self.on_held(tag, tools),
            Progress::Done(tally) if !alone && is_behind(&child, tools) => {
                self.count(&child, tally.without(member_hash(from)), tools);
            }
            Progress::Done(tally) if !alone => self.count(&child, tally, tools),
            Progress::Done(_) => self.count(&child, AckCount::one(member_hash(from)), tools),
            Progress::Declined => {
                self.split_around(tag, tools);
                self.close(tag, AckCount::one(member_hash(from)), tools);
            }
            Progress::Full => {
                self.split_around(tag, tools);
                self.close(tag, AckCount::missing(from), tools);
            }
        }
        true
    }

    /// Asks a delegate that has the message for the end of its task, ever more rarely, and at last gives its part to others.
    fn on_held(&mut self, tag: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(Child { to, answers, .. }) = self.children.get(tag).copied() else { return };
        if answers >= TRIES {
            self.split_around(tag, tools);
            return self.close(tag, AckCount::missing(to), tools);
        }
        self.children.update(tag, |child| (child.held, child.sends, child.answers) = (true, 0, answers + 1));
        let pause = (tools.timeout(to) * 2 * (1 << answers.min(8))).min(PAUSE_MAX);
        self.set_due(tag, tools.cx.now + pause, tools);
    }

    /// Sends a member what it lacks. If the payload was dropped meanwhile, somebody else must serve it.
    fn on_wanted(&mut self, tag: u32, pieces: u128, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(Child { task, to, sends, .. }) = self.children.get(tag).copied() else { return };
        let held = self.tasks.get(task).is_some_and(|task| tools.log.find(task.id) == Some(task.handle));
        if !held {
            self.close(tag, AckCount::missing(to), tools);
        } else if sends < TRIES {
            self.send_again(tag, Some(pieces), tools);
        }
    }

    /// Gives the part of a child to others, and leaves the delegate to answer for itself.
    fn split_around(&mut self, tag: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(child) = self.children.get(tag).copied().filter(|child| !child.alone) else { return };
        self.children.update(tag, |child| child.alone = true);
        let around = position(child.to, tools.peers.zone(child.to));
        self.split(child.task, child.arc, Some(around), SPLIT_PARTS, true, tools);
        if is_behind(&child, tools) {
            // Its delegate is asked for itself elsewhere.
            self.close(tag, AckCount::default(), tools);
        }
    }

    /// Ends a child with what is known of its part.
    fn close(&mut self, tag: u32, tally: AckCount, tools: &mut BroadcastCtx<'_, '_>) {
        if let Some(child) = self.children.remove(tag) {
            self.count(&child, tally, tools);
        }
    }

    /// Counts what is known of the part of a child that has ended.
    fn count(&mut self, child: &Child, tally: AckCount, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(task) = self.tasks.get_mut(child.task) else { return };
        task.open -= 1;
        task.prompt -= u32::from(!child.late);
        task.tally.add(&tally);
        let (prompt, open) = (task.prompt, task.open);
        if task.giver.is_none() {
            let at = || RingArc::at(position(child.to, tools.peers.zone(child.to)));
            let arc = if child.alone { at() } else { child.arc };
            self.events.push_back(Event::Reached { id: task.id, arc, tally });
        }
        if prompt == 0 {
            self.end_phase_if_late(child.task, tools);
        }
        if open == 0 {
            self.end_if_done(child.task, tools);
        }
    }

    /// Ends the first phase of an own message when only members that are late remain: nobody waits for a sleeper.
    fn end_phase_if_late(&mut self, place: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(task) = self.tasks.get_mut(place).filter(|task| task.holds && task.prompt == 0) else {
            return;
        };
        task.holds = false;
        let (sent, counted) = (self.parcels.remove(&place), task.counted.take());
        self.took = sent.map_or(self.took, |sent| tools.cx.now.since(sent));
        tools.log.cache.release(task.handle);
        if let Some((len, since)) = counted {
            if task.open > 0 && task.id.is_broadcast() {
                self.window.on_late(task.offset, tools.cx.now);
            }

            // A relay tree is up to three round trips deep.
            let in_transit = tools.peers.timeout().unwrap_or_default() * 3;
            let waited = tools.cx.now.since(since).saturating_sub(in_transit);
            self.window.close(len, waited, tools.settings().pending_bytes_max as usize);
        }
        if sent.is_some() || counted.is_some() {
            self.start_waiting(false, tools);
        }
    }

    fn end_if_done(&mut self, place: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let is_done = |task: &&mut Task| task.open == 0 && !task.awaits_disk && !task.ended;
        let Some(task) = self.tasks.get_mut(place).filter(is_done) else { return };
        if let Some(giver) = task.giver {
            task.ended = true;
            task.tally.add(&AckCount::one(tools.queue.own()));
            let (tally, asked) = (task.tally.clone(), task.asked);
            self.ended.push_back((tools.cx.now, place));
            return self.tell_end(giver, tally, asked, tools);
        }
        self.end_phase_if_late(place, tools);
        if let Some(task) = self.tasks.remove(place) {
            task.outcome().into_iter().for_each(|outcome| self.stall.record(outcome, tools.cx.now));
            self.events.push_back(Event::Ended { id: task.id });
            self.window.on_ended(task.offset);
            self.start_waiting(false, tools);
        }
    }

    /// Tells the member that gave a forward task that it is done. Twice if much is lost on the way, or if it has `asked` already:
    /// its next question is far off then (rule C10).
    fn tell_end(&mut self, key: Key, tally: AckCount, asked: bool, tools: &mut BroadcastCtx<'_, '_>) {
        if asked || tools.links.is_lossy(key.0) {
            let at = tools.cx.now + AGAIN;
            self.again.push_back((at, key, tally.clone()));
            tools.arm_by(Timer::Relay, at);
        }
        tools.queue.answer(key.0, key.1, Progress::Done(tally), tools.cx.now);
    }

    /// Forgets the forward tasks that ended long ago.
    #[inline]
    fn forget_ended(&mut self, tools: &BroadcastCtx<'_, '_>) {
        let most = if tools.settings().is_compact() { KEPT_COMPACT_MAX } else { ERRANDS_MAX };
        while let Some((at, place)) = self.ended.front().copied()
            && (tools.cx.now.since(at) >= KEPT || self.tasks.len() >= most)
        {
            self.ended.pop_front();
            let giver = self.tasks.remove(place).and_then(|task| task.giver);
            if let Some(giver) = giver.filter(|giver| self.given.get(giver) == Some(&place)) {
                self.given.remove(&giver);
            }
        }
    }

    /// Ends the forward tasks that waited until a message was durable.
    pub(super) fn on_durable(&mut self, id: Payload, tools: &mut BroadcastCtx<'_, '_>) {
        let waits = |(_, task): &(u32, &Task)| task.awaits_disk && task.id == id;
        let places: Vec<u32> = self.tasks.iter().filter(waits).map(|(place, _)| place).collect();
        for place in places {
            if let Some(task) = self.tasks.get_mut(place) {
                task.awaits_disk = false;
            }
            self.end_if_done(place, tools);
        }
    }

    /// Repeats what was not answered in time.
    pub(super) fn on_due(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        let now = tools.cx.now;
        while let Some((at, key, tally)) = self.again.pop_front() {
            if at > now {
                self.again.push_front((at, key, tally));
                break;
            }
            tools.queue.answer(key.0, key.1, Progress::Done(tally), now);
        }
        while let Some(tag) = self.children.pop_due(now) {
            self.on_late(tag, tools);
        }
        self.start_waiting(false, tools);
        self.forget_ended(tools);
        let next = self.children.next();
        let again = self.again.front().map(|(at, _, _)| *at);
        if let Some(next) = crate::base::deadlines::soonest(next, again) {
            tools.arm_by(Timer::Relay, next);
        }
    }

    /// Gives the parts of a member that is gone to others.
    pub(super) fn on_member_gone(&mut self, id: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        for tag in self.children.of(id) {
            self.split_around(tag, tools);
            self.close(tag, AckCount::missing(id), tools);
        }
    }

    /// Ends all forward tasks, because the node stops.
    pub(super) fn stop(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        let own = self.tasks.iter().filter(|(_, task)| task.holds);
        own.for_each(|(_, task)| tools.log.cache.release(task.handle));
        self.waiting.iter().for_each(|waiting| tools.log.cache.release(waiting.handle));
        *self = Self::default();
    }

    pub(super) fn check(&self) {
        self.children.check();
        let open: u32 = self.tasks.iter().map(|(_, task)| task.open).sum();
        assert_eq!(open as usize, self.children.len(), "each child belongs to a forward task");
        assert!(self.tasks.len() <= ERRANDS_MAX * 2, "forward tasks are bounded");
        assert!(self.given.len() <= self.tasks.len(), "what others gave is a forward task");
        assert!(self.events.is_empty(), "what was reached has been told");
    }
}

/// Counts a forward task against the limits of its message, and returns whether it is within them (rule C12).
///
/// A bridge gets one task for each part that lies behind it. These are free until they have covered the ring once.
fn admit(message: &mut Cached, arc: RingArc, ring: &Ring) -> bool {
    if !ring.is_on(arc) && usize::from(message.bridged) < ring.members().len() {
        let members = u16::try_from(ring.count(arc)).unwrap_or(u16::MAX);
        message.bridged = message.bridged.saturating_add(members);
        return message.bridged < u16::MAX;
    }
    message.relays = message.relays.saturating_add(1);
    message.relays <= TASKS_OF_ONE
}

fn fanout(tools: &BroadcastCtx<'_, '_>) -> u8 {
    match tools.settings().first {
        FirstPhase::Relay { fanout } => fanout,
        FirstPhase::Collect { .. }
        | FirstPhase::Multicast { .. }
        | FirstPhase::Push { .. }
        | FirstPhase::None => FAN_OUT,
    }
}
