//! The broadcast command: validation, backpressure and the start of the first phase.

use super::log::cache::{Cached, ENTRY_BYTES, Handle};
use super::queue::Transmission;
use super::read::Pending;
use super::{Broadcast, BroadcastCtx};
use crate::api::command::{self, Answer};
use crate::api::config::{Config, FirstPhase};
use crate::api::error::{Field, Rejected, at_most};
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{REPORTS_MAX, TOPIC_BYTES_MAX};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{ForwardTask, Payload, encode_broadcast_item};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

/// The prefix of the topics that are reserved for the library.
const RESERVED_PREFIX: &str = "bruit.";

/// Returns the multicast address, if one is configured.
pub(super) const fn group(config: &Config) -> Option<SocketAddr> {
    if let FirstPhase::Multicast { group } = config.broadcast.first { group } else { None }
}

impl Broadcast {
    pub(crate) fn submit(
        &mut self,
        message: &command::Broadcast,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        if message.topic.starts_with(RESERVED_PREFIX) {
            return Err(Rejected::ReservedTopic);
        }
        if self.is_handing_over() {
            return Err(Rejected::Leaving);
        }
        self.send(message, peers, cx).map(Answer::Sent)
    }

    /// Sends a message. Reserved topics are allowed.
    pub(super) fn send(
        &mut self,
        message: &command::Broadcast,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<MessageId, Rejected> {
        self.validate(message, peers, cx)?;
        let item = encode_broadcast_item(&message.topic, &message.payload);
        self.check_capacity(item.len(), peers, cx)?;

        let id = self.log.next_id();
        cx.stats.broadcasts_submitted += 1;
        let handle = self.log.insert_local(id, &item, cx);
        self.log.cache.begin(handle);
        if !message.topic.starts_with(RESERVED_PREFIX) {
            self.on_submitted(id);
        }
        self.process_events(peers, cx);

        let first = message.first.unwrap_or(cx.config.broadcast.first);
        self.start(id, handle, first, message.report, peers, cx);
        self.log.cache.release(handle);

        self.process_events(peers, cx);
        self.log.evict(peers, cx);
        Ok(id)
    }

    /// Starts the initial dissemination of a local message, and opens its delivery report.
    fn start(
        &mut self,
        id: MessageId,
        handle: Handle,
        first: FirstPhase,
        report: Option<Duration>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let (parts, bcx) = &mut self.parts(peers, cx);
        if let Some(within) = report {
            // Only the relay counts acknowledgements. With any other method, the report must poll the
            // members.
            let after = match first {
                FirstPhase::Relay { .. } => None,
                FirstPhase::Collect { every } => Some(every.saturating_add(bcx.settings().ack_timeout)),
                FirstPhase::Multicast { .. } | FirstPhase::Push { .. } | FirstPhase::None => {
                    Some(bcx.settings().ack_timeout)
                }
            };
            parts.reports.open(id, within, after, parts.relay, bcx);
        }

        let id = Payload::Broadcast(id);
        match first {
            FirstPhase::Relay { fanout } => parts.relay.submit(id, handle, Some(fanout), bcx),
            FirstPhase::Collect { every } => parts.collector.submit(id, handle, every, parts.relay, bcx),
            FirstPhase::Push { fanout } => parts.pushes.push(id, handle, None, fanout, bcx),
            FirstPhase::Multicast { .. } => multicast(handle, bcx),
            FirstPhase::None => {}
        }
    }

    fn validate(&self, message: &command::Broadcast, peers: Peers<'_>, cx: &Ctx<'_>) -> Result<(), Rejected> {
        at_most(Field::Topic, message.topic.len(), TOPIC_BYTES_MAX)?;
        at_most(Field::Payload, message.payload.len(), cx.config.broadcast.payload_bytes_max as usize)?;
        peers.may_publish()?;

        let len = self.reports.len() + 1;
        if message.report.is_some() && len > REPORTS_MAX {
            return Err(Rejected::TooMany { what: Field::Reports, len, max: REPORTS_MAX });
        }
        Ok(())
    }

    /// Rejects a message that would exceed the limits on pending data (rule C5).
    fn check_capacity(&self, len: usize, peers: Peers<'_>, cx: &Ctx<'_>) -> Result<(), Rejected> {
        let Pending { messages, bytes } = self.log.cache.pending();
        let pending = bytes + len;
        let max = cx.config.broadcast.pending_bytes_max as usize;

        // The cache also counts an overhead for each message, and cannot evict messages that wait for the
        // disk or for earlier messages.
        let cost = pending + (messages + 1) * ENTRY_BYTES + self.log.cache.pinned_bytes();
        let half = cx.config.broadcast.cache_bytes_max as usize / 2;
        if cost > half {
            return Err(Rejected::Busy { pending: cost, max: half });
        }

        if (pending > max && messages > 0) || !self.queue.has_room(peers.others()) {
            return Err(Rejected::Busy { pending, max });
        }
        Ok(())
    }
}

/// Sends a message to the group address, or to every member, once (pbcast's first phase).
fn multicast(handle: Handle, bcx: &mut BroadcastCtx<'_, '_>) {
    let due = bcx.cx.now + bcx.settings().batch;
    let fragment_mask = bcx.log.cache.get(handle).map_or(0, Cached::fragment_mask);
    let transmission = Transmission { handle, task: ForwardTask::Keep { age: 0 }, fragment_mask };
    if group(bcx.cx.config).is_some() {
        bcx.queue.send(NodeId::NOBODY, transmission, due, &mut bcx.log.cache);
        return;
    }

    // Skip members that are far behind, because a queued copy would keep the message pending. They get the
    // message through repair (rule C13).
    let backlog_max = backlog_max(handle, bcx);
    for to in bcx.peers.receivers() {
        if bcx.queue.backlog(to) <= backlog_max {
            bcx.queue.send(to, transmission, due, &mut bcx.log.cache);
        }
    }
}

/// Returns the queue length above which a member is far behind: the median length, plus the number of
/// messages of this size that fit in an eighth of `pending_bytes_max`, and at least two.
fn backlog_max(handle: Handle, bcx: &BroadcastCtx<'_, '_>) -> usize {
    let mut backlogs: Vec<usize> = bcx.peers.receivers().map(|to| bcx.queue.backlog(to)).collect();
    backlogs.sort_unstable();
    let median = backlogs.get(backlogs.len().saturating_sub(1) / 2).copied().unwrap_or(0);

    let len = bcx.log.cache.get(handle).map_or(0, Cached::len) + ENTRY_BYTES;
    median + (bcx.settings().pending_bytes_max as usize / 8 / len).max(2)
}
