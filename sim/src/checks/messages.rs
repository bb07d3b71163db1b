//! The ground truth for the broadcast checks: all broadcasts of a run, and each application's deliveries and
//! losses.

use core::ops::RangeInclusive;
use std::collections::VecDeque;

use bruit_core::sorted::SortedMap;
use bruit_core::{
    Answer, Broadcast, Command, Config, MemberState, MessageId, NodeId, Notice, Slot, Time, Version,
    broadcast::PersistSeen,
};

use super::nodes::Nodes;
use crate::base::Index;
use crate::kernel::{Happening, Memory};

/// A message that a node has accepted.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    /// When the message was accepted.
    pub(crate) at: Time,
    /// The process that accepted the message.
    pub(crate) by: Index,
    /// The boot that accepted the message. If the id was reused, this is the latest such boot.
    pub(crate) boot: u32,
    /// The topics and payloads of the message. There are several if an id was used more than once.
    pub(crate) contents: Vec<(String, Vec<u8>)>,
    /// The processes that considered the origin alive in this epoch at send time, in index order.
    pub(crate) audience: Vec<Index>,
}

/// The broadcasts that one process has delivered or reported as lost in its current boot. Also includes the
/// deliveries of earlier boots that the process must remember.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receiver {
    /// The start of the current boot.
    pub(crate) since: Time,
    /// The number of the current boot, counted from 0. It distinguishes boots that start at the same time.
    pub(crate) boot: u32,
    /// The time of the first delivery of each message, and how often it was delivered.
    delivered: SortedMap<MessageId, (Time, u32)>,
    /// The deliveries since the disk was last empty, in order.
    log: Vec<MessageId>,
    /// The pending disk writes of delivered message ids. Each has a serial number, and the number of `log`
    /// entries that it covers.
    pending_writes: VecDeque<(u64, usize)>,
    /// How many entries of `log` are recorded on disk.
    durable: usize,
    /// The ranges that were reported as lost in the current boot.
    lost: SortedMap<(NodeId, u64), Vec<RangeInclusive<u64>>>,
    /// The latest delivery from each origin in the current boot.
    latest: SortedMap<NodeId, MessageId>,
    /// The latest message that this process has sent in any boot.
    pub(crate) last_sent: Option<MessageId>,
    /// The start of the current boot, if that boot restored its record of deliveries from disk.
    pub(crate) restored_at: Option<Time>,
    /// Whether the process may not know the epoch of `last_sent`. It has booted with a missing or stale disk
    /// since, or has crashed before that epoch was durable.
    pub(crate) has_lost_epoch: bool,
    /// The serial number of the current boot's latest write of its epoch, until that write is durable.
    pending_epoch_write: Option<u64>,
    /// The same for the epoch of `last_sent`. A node sends without waiting for that write (rule A1).
    used_epoch_write: Option<u64>,
}

impl Receiver {
    /// Returns how often the message was delivered.
    pub(crate) fn delivery_count(&self, id: MessageId) -> u32 {
        self.delivered.get(&id).map_or(0, |(_, delivery_count)| *delivery_count)
    }

    /// Returns when the message was first delivered.
    pub(crate) fn delivered_at(&self, id: MessageId) -> Option<Time> {
        self.delivered.get(&id).map(|(at, _)| *at)
    }

    /// Returns whether the message was reported as lost.
    pub(crate) fn is_lost(&self, id: MessageId) -> bool {
        self.lost(id.origin, id.epoch).iter().any(|range| range.contains(&id.seq))
    }

    /// Returns the ranges of an origin's epoch that were reported as lost.
    pub(crate) fn lost(&self, origin: NodeId, epoch: u64) -> &[RangeInclusive<u64>] {
        self.lost.get(&(origin, epoch)).map_or(&[], Vec::as_slice)
    }

    /// Returns the delivered sequence numbers of an origin's epoch in ascending order, starting at `first`.
    pub(crate) fn delivered_seqs(&self, origin: NodeId, epoch: u64, first: u64) -> impl Iterator<Item = u64> {
        let id = |seq| MessageId { origin, epoch, seq };
        self.delivered.range(id(first)..=id(u64::MAX)).map(|(id, _)| id.seq)
    }

    /// Returns the latest message or query that the application received from an origin.
    pub(crate) fn latest(&self, origin: NodeId) -> Option<MessageId> {
        self.latest.get(&origin).copied()
    }

    /// Begins a new boot.
    fn restart(&mut self, at: Time, memory: Memory, persist: PersistSeen) {
        let kept = match (persist, memory) {
            (PersistSeen::BeforeDelivery, Memory::Disk) => self.log.len(),
            (PersistSeen::Every(_), Memory::Disk) => self.durable,
            _ => 0,
        };

        self.log.truncate(kept);
        self.delivered = self.log.iter().map(|id| (*id, (at, 1))).collect();
        self.durable = kept;

        self.pending_writes.clear();
        self.lost.clear();
        self.latest.clear();
        self.since = at;
        self.boot += 1;

        // A stale disk also records deliveries, although the check does not know which ones.
        let restored_at = persist != PersistSeen::Never
            && matches!(memory, Memory::Disk | Memory::StaleDisk | Memory::SavedDisk);
        self.restored_at = restored_at.then_some(at);

        self.has_lost_epoch |= memory != Memory::Disk || self.used_epoch_write.is_some();
        self.pending_epoch_write = None;
        self.used_epoch_write = None;
    }
}

/// All broadcasts of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Messages {
    sent: SortedMap<MessageId, Sent>,
    receivers: Vec<Receiver>,
    /// The queries, each with the boot that sent it. Queries share the sequence numbers of messages, but are
    /// not delivered.
    queries: SortedMap<MessageId, u32>,
    /// The delivery history in the latest snapshot of each id.
    saved: SortedMap<NodeId, Receiver>,
    /// The broadcast command that each process is handling, with the message id once the message is delivered
    /// locally.
    pending_broadcast: SortedMap<Index, (Broadcast, Option<MessageId>)>,
    /// When a message was last accepted, or the store was last written.
    pub(crate) last_activity: Option<Time>,
    /// The bytes of all payloads that were accepted.
    pub(crate) bytes: u64,
    /// The version of each process's member map.
    maps: SortedMap<Index, Version>,
}

impl Messages {
    /// Returns the message with this id.
    pub(crate) fn get(&self, id: MessageId) -> Option<&Sent> {
        self.sent.get(&id)
    }

    /// Returns all messages, by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageId, &Sent)> {
        self.sent.iter().map(|(id, sent)| (*id, sent))
    }

    /// Returns the highest sequence number that a sender has used in an epoch, or 0.
    pub(crate) fn highest(&self, origin: NodeId, epoch: u64) -> u64 {
        let id = |seq| MessageId { origin, epoch, seq };
        let sent = self.sent.range(id(0)..=id(u64::MAX)).next_back().map(|(id, _)| id.seq);
        let queried = self.queries.range(id(0)..=id(u64::MAX)).next_back().map(|(id, _)| id.seq);
        sent.max(queried).unwrap_or(0)
    }

    /// The deliveries and losses of a process.
    ///
    /// # Panics
    /// The process was never started.
    pub(crate) fn receiver(&self, node: Index) -> &Receiver {
        &self.receivers[node.get()]
    }

    /// Returns the broadcast command that a process is handling, with the message id once it is known.
    pub(crate) fn pending_broadcast(&self, node: Index) -> Option<&(Broadcast, Option<MessageId>)> {
        self.pending_broadcast.get(&node)
    }

    /// Returns whether the current boot of a process sent this message.
    pub(crate) fn is_from_current_boot(&self, node: Index, id: MessageId) -> bool {
        let boot = self.get(id).map(|sent| sent.boot).or_else(|| self.queries.get(&id).copied());
        boot == Some(self.receivers[node.get()].boot)
    }

    /// Returns whether this is the id of a query.
    pub(crate) fn is_query(&self, id: MessageId) -> bool {
        self.queries.contains_key(&id)
    }

    fn begin(&mut self, node: Index, at: Time) {
        self.receivers.resize_with(node.get() + 1, Receiver::default);
        self.receivers[node.get()].since = at;
    }

    /// Resets the deliveries of a process to those in its snapshot.
    fn resume(&mut self, node: Index, nodes: &dyn Nodes) {
        let saved = nodes.node(node).and_then(|node| self.saved.get(&node.id()));
        if let Some(saved) = saved {
            self.receivers[node.get()] = saved.clone();
        }
    }

    /// Updates the state that the checks read when they handle this event.
    pub(crate) fn before(&mut self, at: Time, event: &Happening<'_>, nodes: &dyn Nodes) {
        match *event {
            Happening::Started { node } => self.begin(node, at),
            Happening::Cloned { node, .. } => {
                self.begin(node, at);
                if nodes.has_begun(node) {
                    self.resume(node, nodes);
                }
            }
            Happening::Restarted { node, memory: Memory::Snapshot } => {
                self.pending_broadcast.remove(&node);
                self.resume(node, nodes);
            }
            // A node also writes without a command, and sends the write before its event has been handled.
            Happening::Handled { node } | Happening::Notice { node, notice: Notice::StoreChanged } => {
                self.track_local_map(at, node, nodes)
            }
            Happening::Saved { node } => {
                if let Some(node_state) = nodes.node(node) {
                    self.saved.insert(node_state.id(), self.receivers[node.get()].clone());
                }
            }
            Happening::Command { node, command: Command::Broadcast(broadcast) } => {
                self.pending_broadcast.insert(node, (broadcast.clone(), None));
            }
            Happening::Answered { node, answer: Ok(Answer::Sent(id)) } => self.accept(at, node, *id, nodes),
            // A roster change is a write too: it spreads through the store.
            Happening::Answered { answer: Ok(Answer::Kv { .. } | Answer::Roster(_)), .. } => {
                self.last_activity = Some(at);
            }
            Happening::Answered { node, answer: Ok(Answer::Querying(id)) } if !id.is_direct() => {
                self.last_activity = Some(at);
                self.queries.insert(*id, self.receivers[node.get()].boot);
            }
            Happening::Notice { node, notice: Notice::Delivered { id, payload, .. } } => {
                // The origin delivers a broadcast locally in the call that accepts it.
                let pending_broadcast = self
                    .pending_broadcast
                    .get(&node)
                    .filter(|(pending_broadcast, id)| id.is_none() && pending_broadcast.payload == **payload);
                if pending_broadcast.is_some() && nodes.node(node).is_some_and(|node| node.id() == id.origin)
                {
                    self.accept(at, node, *id, nodes);
                }

                let (_, delivery_count) = self.receivers[node.get()].delivered.entry(*id).or_insert((at, 0));
                *delivery_count += 1;
            }
            _ => {}
        }
    }

    /// Records a change of a node's own member map. Map segments are sent like broadcasts, so they count as
    /// broadcast activity.
    fn track_local_map(&mut self, at: Time, node: Index, nodes: &dyn Nodes) {
        let version = nodes.node(node).and_then(|node_state| node_state.store().version(node_state.id()));
        if self.maps.get(&node).copied() != version
            && let Some(version) = version
        {
            self.maps.insert(node, version);
            self.last_activity = Some(at);
        }
    }

    /// Records the effects of a trace event that must stay hidden until the checks have run.
    pub(crate) fn after(&mut self, at: Time, event: &Happening<'_>, config: &Config) {
        match *event {
            Happening::Answered { node, answer } => {
                self.pending_broadcast.remove(&node);
                if let Ok(Answer::Sent(id) | Answer::Querying(id)) = answer
                    && !id.is_direct()
                {
                    let sender = &mut self.receivers[node.get()];
                    sender.last_sent = Some(*id);
                    sender.has_lost_epoch = false;
                    sender.used_epoch_write = sender.pending_epoch_write;
                }
            }
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => {
                let receiver = &mut self.receivers[node.get()];
                receiver.log.push(*id);
                receiver.latest.insert(id.origin, *id);
            }
            // Per-origin order applies to queries as well as messages.
            Happening::Notice { node, notice: Notice::Query { id, .. } } if !id.is_direct() => {
                self.receivers[node.get()].latest.insert(id.origin, *id);
            }
            Happening::Notice { node, notice: Notice::Lost { origin, epoch, first, last } } => {
                let lost = self.receivers[node.get()].lost.entry((*origin, *epoch)).or_default();
                lost.push(*first..=*last);
            }
            Happening::Storing { node, slot: Slot::SeenSet, serial } => {
                let receiver = &mut self.receivers[node.get()];
                receiver.pending_writes.push_back((serial, receiver.log.len()));
            }
            Happening::Durable { node, slot: Slot::SeenSet, serial } => {
                let receiver = &mut self.receivers[node.get()];
                while let Some((stored, contains)) = receiver.pending_writes.pop_front() {
                    receiver.durable = contains;
                    if stored == serial {
                        break;
                    }
                }
            }
            Happening::Storing { node, slot: Slot::Epoch, serial } => {
                self.receivers[node.get()].pending_epoch_write = Some(serial);
            }
            Happening::Durable { node, slot: Slot::Epoch, serial } => {
                let sender = &mut self.receivers[node.get()];
                sender.pending_epoch_write.take_if(|write| *write <= serial);
                sender.used_epoch_write.take_if(|write| *write <= serial);
            }
            Happening::Restarted { memory: Memory::Snapshot, .. } => {}
            Happening::Restarted { node, memory } => {
                self.pending_broadcast.remove(&node);
                self.receivers[node.get()].restart(at, memory, config.broadcast.persist_seen);
            }
            _ => {}
        }
    }

    fn accept(&mut self, at: Time, node: Index, id: MessageId, nodes: &dyn Nodes) {
        let Some((pending_broadcast, known_id)) = self.pending_broadcast.get_mut(&node) else { return };
        if known_id.replace(id) == Some(id) {
            return;
        }

        let content = (pending_broadcast.topic.clone(), pending_broadcast.payload.clone());
        self.last_activity = Some(at);
        self.bytes += content.1.len() as u64;

        let boot = self.receivers[node.get()].boot;
        let sent = self.sent.entry(id).or_insert_with(|| Sent {
            at,
            by: node,
            boot,
            contents: Vec::new(),
            audience: audience(id, node, nodes),
        });
        sent.boot = boot;
        sent.contents.push(content);
    }
}

fn audience(id: MessageId, by: Index, nodes: &dyn Nodes) -> Vec<Index> {
    let knows_origin = |index: &Index| {
        let alive = nodes.view(*index, id.origin).is_some_and(MemberState::is_live);
        *index == by || alive && nodes.epoch(*index, id.origin).is_some_and(|epoch| epoch >= id.epoch)
    };
    (0..nodes.len()).map(Index::new).filter(|index| nodes.is_member(*index)).filter(knows_origin).collect()
}
