//! Taking messages that were received, doing their errands, and handing them to the application (rules C1 and C2).

use core::time::Duration;

use super::log::cache::{Fresh, Handle};
use super::log::{Event, InsertResult};
use super::{Broadcast, Received, Timer, relay, repair};
use crate::api::action::Notice;
use crate::base::id::{Incarnation, MemberState, NodeId, Slot};
use crate::config::{FirstPhase, PersistSeen};
use crate::context::{Ctx, Signal};
use crate::error::Misbehavior;
use crate::membership::Peers;
use crate::reconcile::Partner;
use crate::wire::{Accused, AckCount, Content, ForwardTask, Item, Payload, Progress, Publish, Run};

/// The fan-out of a push that comes to a node whose settings name none.
const PUSH_FAN_OUT: u8 = 3;
/// The time for which a hub collects messages if its settings name none.
const COLLECT_EVERY: Duration = Duration::from_millis(100);
impl Broadcast {
    /// Handles a message, a fragment of one, or the offer of one.
    pub(super) fn on_publish(
        &mut self,
        from: Partner,
        publish: &Publish<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let Publish { id, hops, errand, content } = *publish;
        let id = Payload::from(id);
        let counts = u64::from(content != Content::Offer && id.is_broadcast());
        cx.stats.broadcasts_received += counts;
        let is_own = match id {
            Payload::Broadcast(id) => self.log.is_own(id.origin, id.epoch),
            Payload::StoreWrite(id) => id.owner == self.log.me(),
        };
        if is_own {
            if let Payload::Broadcast(id) = id {
                self.log.learn(id, Duration::ZERO, cx);
            }
            return self.on_own(from.id, id, errand, peers, cx);
        }

        // A duplicate counts too. Otherwise a repair that has overtaken the relay would keep doing so.
        if let Payload::Broadcast(id) = id
            && content != Content::Offer
        {
            let (machines, tools) = &mut self.parts(peers, cx);
            machines.repair.on_arriving(id, from.id, errand, tools);
        }

        if self.log.has(id) {
            cx.stats.broadcasts_duplicate += counts;
            return self.run_errand(from, id, errand, None, peers, cx);
        }

        match content {
            Content::Offer => self.on_offer(from, id, errand, peers, cx),
            Content::Whole(item) => self.on_received(&Received { from, id, hops, errand, item }, peers, cx),
            Content::Piece(piece) => {
                let whole = self.log.reassembly.add(id, &piece, cx.now);

                // A store payload for this member alone is a response to its request.
                let is_addressed = matches!(errand, ForwardTask::Relay { arc, .. } if arc.first == arc.last);
                if is_addressed && !id.is_broadcast() {
                    let timeout = cx.config.broadcast.request_timeout * 2;
                    self.repair_expected_until = if whole.is_some() { cx.now } else { cx.now + timeout };
                }

                match whole.as_deref().map(Item::read) {
                    Some(Ok(item)) => self.on_received(&Received { from, id, hops, errand, item }, peers, cx),
                    Some(Err(error)) => cx.stats.count_undecodable(error),
                    None => {}
                }
            }
        }
    }

    /// Handles an own message that comes back.
    fn on_own(&mut self, from: NodeId, id: Payload, errand: ForwardTask, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let (machines, tools) = &mut self.parts(peers, cx);
        match errand {
            ForwardTask::Keep { .. } => machines.collector.on_collected(id, tools),
            ForwardTask::Relay { tag, .. } => {
                let own = Progress::Done(AckCount::one(tools.queue.own()));
                tools.queue.answer(from, tag, own, tools.cx.now);
            }
            ForwardTask::Push { .. } | ForwardTask::Collect => {}
        }
    }

    /// Handles the offer of a message that is missing here.
    fn on_offer(
        &mut self,
        from: Partner,
        id: Payload,
        errand: ForwardTask,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let (origin, epoch) = id.issued_by();
        if Self::shows(id, peers).is_none() && !self.is_accepted(origin, epoch, from, peers, cx) {
            return self.refuse(from.id, errand, cx);
        }
        if let ForwardTask::Relay { tag, .. } = errand {
            let pieces = self.log.reassembly.missing(id).unwrap_or(u128::MAX);
            self.queue.answer(from.id, tag, Progress::Want { pieces }, cx.now);
        }
    }

    /// Takes a whole message, and does its errand.
    pub(super) fn on_received(&mut self, received: &Received<'_>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Received { from, id, errand, item, .. } = *received;
        if item.payload().len() > cx.config.broadcast.payload_bytes_max as usize && id.is_broadcast() {
            return cx.stats.count_misbehavior(Misbehavior::Oversized);
        }
        let Some(is_visible) = Self::shows(id, peers) else {
            self.unattributed.add(received, peers, cx);
            return self.refuse(from.id, errand, cx);
        };
        let age = if let ForwardTask::Keep { age } = errand {
            Duration::from_millis(age.into())
        } else {
            Duration::ZERO
        };
        let hidden = !is_visible && id.origin() != self.log.me();
        let fresh = Fresh { id, item: item.bytes(), age, hops: received.hops.max(1), hidden };
        match self.log.take(&fresh, cx) {
            InsertResult::New(handle) => {
                self.settle(peers, cx);
                let (machines, tools) = &mut self.parts(peers, cx);
                match id {
                    Payload::Broadcast(id) => machines.repair.on_received(id, from.id, tools),
                    Payload::StoreWrite(_) => self.arrived.push_back((from.id, handle)),
                }
                self.run_errand(from, id, errand, Some(handle), peers, cx);
                self.log.evict(&cx.config.broadcast);
            }
            InsertResult::Known => {
                cx.stats.broadcasts_duplicate += 1;
                self.run_errand(from, id, errand, None, peers, cx);
            }
            InsertResult::Full => {
                if let Payload::Broadcast(id) = id {
                    self.repair.on_unwanted(id);
                }
                self.refuse(from.id, errand, cx);
            }
        }
    }

    /// Tells the member that has sent a message that it cannot be taken now.
    fn refuse(&mut self, from: NodeId, errand: ForwardTask, cx: &Ctx<'_>) {
        if let ForwardTask::Relay { tag, .. } = errand {
            self.queue.answer(from, tag, Progress::Full, cx.now);
        }
    }

    /// Does the errand with a message that is known here; `new` is its place if it has just come.
    fn run_errand(
        &mut self,
        from: Partner,
        id: Payload,
        errand: ForwardTask,
        new: Option<Handle>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let handle = new.or_else(|| self.log.find(id));
        let (machines, tools) = &mut self.parts(peers, cx);
        match (errand, new) {
            (ForwardTask::Relay { tag, arc }, _) => match handle {
                // An address that is not proven gets nobody to send much.
                Some(_) if peers.receiver(from.id) != Some(from.addr) => {
                    tools.queue.answer(from.id, tag, Progress::Declined, tools.cx.now);
                }
                Some(handle) => machines.relay.on_errand((from.id, tag), arc, id, handle, tools),
                // What is not held may never have been received.
                None => tools.queue.answer(from.id, tag, Progress::Full, tools.cx.now),
            },
            (ForwardTask::Push { tag }, Some(handle)) => {
                let own = Progress::Done(AckCount::one(tools.queue.own()));
                tools.queue.answer(from.id, tag, own, tools.cx.now);
                let first = tools.settings().first;
                let fanout = if let FirstPhase::Push { fanout } = first { fanout } else { PUSH_FAN_OUT };
                machines.pushes.push(id, handle, Some(from.id), fanout, tools);
            }
            (ForwardTask::Collect, Some(handle)) => {
                let first = tools.settings().first;
                let every = if let FirstPhase::Collect { every } = first { every } else { COLLECT_EVERY };
                machines.collector.add(id, handle, every, tools);
            }
            (ForwardTask::Push { .. } | ForwardTask::Collect | ForwardTask::Keep { .. }, _) => {}
        }
    }

    /// Takes what has waited for the record of its origin, which was received in this call.
    pub(crate) fn on_member_known(&mut self, id: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if !peers.has_record(id) {
            return;
        }
        let (machines, tools) = &mut self.parts(peers, cx);
        machines.repair.on_met(id, tools);
        if self.log.on_present(id, |epoch| peers.is_origin(id, epoch)) {
            self.repair.claim(id, &self.log);
            let (machines, tools) = &mut self.parts(peers, cx);
            machines.repair.want(id, tools);
        }
        if self.unattributed.has(id) {
            for waiting in self.unattributed.take(id, |epoch| peers.is_origin(id, epoch)) {
                self.on_received(&waiting.received(), peers, cx);
            }
        }
        self.settle(peers, cx);
    }

    /// Tells a member that an epoch above its own was used. It asks whether that process runs, and moves above it otherwise (rule A1).
    fn tell_of_former(&mut self, origin: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(epoch) = self.log.above_record(origin) else { return };
        let incarnation = Incarnation::first(epoch);
        let (_, tools) = &mut self.parts(peers, cx);
        tools.send(
            origin,
            &Accused { incarnation, state: MemberState::Alive, removed: false, boot: 0 }.into(),
        );
    }

    /// Carries out what follows from changes of the log and from the progress of the relay, in the order in which it arose.
    pub(super) fn settle(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        while let Some(event) = self.log.pop_event() {
            match event {
                Event::News(origin) => {
                    let (machines, tools) = &mut self.parts(peers, cx);
                    machines.repair.on_news(origin, tools);
                }
                Event::Waits(origin) => {
                    let (_, tools) = &mut self.parts(peers, cx);
                    repair::ask_for_the_last(origin, tools);
                }
                Event::EpochUsed => cx.signals.push(Signal::EpochUsed(self.log.epoch())),
                Event::IsBelow(origin) => self.tell_of_former(origin, peers, cx),
                Event::Lost(Run { origin, epoch, first, last }) => {
                    cx.stats.broadcasts_lost += last - first + 1;
                    cx.out.notify(Notice::Lost { origin, epoch, first, last });
                }
                Event::Ready(handle) => self.deliver(handle, peers, cx),
                Event::Store { serial, bytes } => cx.out.store(Slot::SeenSet, serial, &bytes),
            }
        }
        while let Some(event) = self.relay.pop_event() {
            let (machines, tools) = &mut self.parts(peers, cx);
            match event {
                relay::Event::Reached { id: Payload::Broadcast(id), arc, tally } => {
                    machines.reports.on_reached(id, arc, &tally, tools)
                }
                relay::Event::Ended { id: Payload::Broadcast(id) } => machines.reports.on_ended(id, tools),
                relay::Event::Reached { .. } | relay::Event::Ended { .. } => {}
            }
        }
        if let PersistSeen::Every(interval) = cx.config.broadcast.persist_seen
            && !self.log.disk.is_clean()
        {
            self.deadlines.arm_by(Timer::Persist, cx.now + interval, cx.now);
        }
    }

    fn deliver(&mut self, handle: Handle, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.log.cache.deliver(handle);
        let Some(cached) = self.log.cache.get(handle) else { return };
        let (id, item) = (cached.id, cached.item());
        if self.questions.is_one(&item) {
            if !cached.hidden {
                self.questions.take(id.into(), cached.age(cx.now), item.payload());
            }
        } else if !cached.hidden {
            cx.stats.broadcasts_delivered += 1;
            cx.out.deliver(id.into(), item.topic(), item.payload(), cached.hops);
        }
        if cx.config.broadcast.persist_seen == PersistSeen::BeforeDelivery {
            let (machines, tools) = &mut self.parts(peers, cx);
            machines.relay.on_durable(id, tools);
        }
        self.log.cache.drop_unlisted(handle);
    }

    /// The number of messages that wait for a write to disk.
    pub(crate) fn blocked(&self) -> usize {
        self.log.cache.pinned()
    }

    /// Delivers the messages that have waited until the seen set with this serial was durable.
    pub(crate) fn on_stored(&mut self, serial: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.log.on_stored(serial, cx);
        self.settle(peers, cx);
        self.log.evict(&cx.config.broadcast);
    }
}
