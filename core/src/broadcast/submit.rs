//! The command that submits a broadcast, the limit on the bytes that wait, and the start of the first phase.

use super::log::cache::{Cached, ENTRY_BYTES, Handle};
use super::queue::Transmission;
use super::read::Pending;
use super::{Broadcast, BroadcastCtx};
use crate::api::command::{self, Answer};
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{REPORTS_MAX, TOPIC_BYTES_MAX};
use crate::config::{Config, FirstPhase};
use crate::context::Ctx;
use crate::error::{Field, Rejected};
use crate::membership::Peers;
use crate::wire::{ForwardTask, Payload, encode_item};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

/// The prefix of the topics that are reserved for the library.
const RESERVED: &str = "bruit.";

/// The address at which one datagram reaches all members, if the configuration names one.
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
        if message.topic.starts_with(RESERVED) {
            peers.may_publish()?;
            return Err(Rejected::ReservedTopic);
        }
        self.send(message, peers, cx).map(Answer::Sent)
    }

    /// Sends a message of any topic.
    pub(super) fn send(
        &mut self,
        message: &command::Broadcast,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<MessageId, Rejected> {
        self.must_be_acceptable(message, peers, cx)?;
        let item = encode_item(&message.topic, &message.payload);
        self.must_have_room(item.len(), peers, cx)?;
        let id = self.log.next_id();
        cx.stats.broadcasts_submitted += 1;
        let handle = self.log.take_own(id, &item, cx);
        self.log.cache.begin(handle);
        self.settle(peers, cx);
        let first = message.first.unwrap_or(cx.config.broadcast.first);
        self.start(id, handle, first, message.report, peers, cx);
        self.log.cache.release(handle);
        self.settle(peers, cx);
        self.log.evict(&cx.config.broadcast);
        Ok(id)
    }

    /// Starts the first phase of an own message, and its report.
    fn start(
        &mut self,
        id: MessageId,
        handle: Handle,
        first: FirstPhase,
        report: Option<Duration>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let (machines, tools) = &mut self.parts(peers, cx);
        if let Some(within) = report {
            // The relay brings its tallies; after any other first phase the members are asked.
            let after = match first {
                FirstPhase::Relay { .. } => None,
                FirstPhase::Collect { every } => Some(every.saturating_add(tools.settings().ack_timeout)),
                FirstPhase::Multicast { .. } | FirstPhase::Push { .. } | FirstPhase::None => {
                    Some(tools.settings().ack_timeout)
                }
            };
            machines.reports.open(id, within, after, machines.relay, tools);
        }
        let id = Payload::Broadcast(id);
        match first {
            FirstPhase::Relay { fanout } => machines.relay.submit(id, handle, Some(fanout), tools),
            FirstPhase::Collect { every } => {
                machines.collector.submit(id, handle, every, machines.relay, tools)
            }
            FirstPhase::Push { fanout } => machines.pushes.push(id, handle, None, fanout, tools),
            FirstPhase::Multicast { .. } => multicast(handle, tools),
            FirstPhase::None => {}
        }
    }

    fn must_be_acceptable(
        &self,
        message: &command::Broadcast,
        peers: Peers<'_>,
        cx: &Ctx<'_>,
    ) -> Result<(), Rejected> {
        peers.may_publish()?;
        at_most(Field::Topic, message.topic.len(), TOPIC_BYTES_MAX)?;
        at_most(Field::Payload, message.payload.len(), cx.config.broadcast.payload_bytes_max as usize)?;
        let len = self.reports.len() + 1;
        if message.report.is_some() && len > REPORTS_MAX {
            return Err(Rejected::TooMany { what: Field::Reports, len, max: REPORTS_MAX });
        }
        Ok(())
    }

    // Rule C5.
    fn must_have_room(&self, len: usize, peers: Peers<'_>, cx: &Ctx<'_>) -> Result<(), Rejected> {
        let Pending { messages, bytes } = self.log.cache.pending();
        let (pending, max) = (bytes + len, cx.config.broadcast.pending_bytes_max as usize);
        // Many small messages count for more than their bytes against the cache, and messages that wait for the disk or
        // for their order cannot be dropped either.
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
fn multicast(handle: Handle, tools: &mut BroadcastCtx<'_, '_>) {
    let due = tools.cx.now + tools.settings().batch;
    let pieces = tools.log.cache.get(handle).map_or(0, Cached::pieces);
    let transmission = Transmission { handle, errand: ForwardTask::Keep { age: 0 }, pieces };
    if group(tools.cx.config).is_some() {
        tools.queue.send(NodeId::NOBODY, transmission, due, &mut tools.log.cache);
        return;
    }

    // A queued copy keeps the message pending, so a member that is far behind is left to the repair (rule C13).
    let backlog_max = backlog_max(handle, tools);
    for to in tools.peers.receivers() {
        if tools.queue.backlog(to) <= backlog_max {
            tools.queue.send(to, transmission, due, &mut tools.log.cache);
        }
    }
}

/// Returns the median backlog, plus as many messages of this size as make an eighth of `pending_bytes_max`.
fn backlog_max(handle: Handle, tools: &BroadcastCtx<'_, '_>) -> usize {
    let mut backlogs: Vec<usize> = tools.peers.receivers().map(|to| tools.queue.backlog(to)).collect();
    backlogs.sort_unstable();
    let median = backlogs.get(backlogs.len().saturating_sub(1) / 2).copied().unwrap_or(0);

    let len = tools.log.cache.get(handle).map_or(0, Cached::len) + ENTRY_BYTES;
    median + tools.settings().pending_bytes_max as usize / 8 / len
}

const fn at_most(what: Field, len: usize, max: usize) -> Result<(), Rejected> {
    if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
}
