//! The context of a handler: everything that it is given beside its machine's own state.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::stats::Stats;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::{Config, ExtendedConfig};
use crate::link::{DatagramWriter, Link, Outbox};
use crate::wire::{Candidacy, Forward, KvSummary, Message, TABLES};

/// The context of one call: the time, the settings, and the places to which handlers write their results.
#[derive(Debug)]
pub(crate) struct Ctx<'a> {
    /// The time of this call: the clock is read once for each event.
    pub(crate) now: Time,
    pub(crate) config: &'a Config,
    pub(crate) extended: &'a ExtendedConfig,
    /// The roots of all tables that are reconciled, as they were when the call began.
    pub(crate) roots: [u64; TABLES],
    /// The KV summary that this node advertises at that time.
    pub(crate) kv: KvSummary,
    pub(crate) out: &'a mut Outbox,
    pub(crate) stats: &'a mut Stats,
    pub(crate) link: &'a mut Link,
    pub(crate) signals: &'a mut Signals,
    /// How the message that is being handled was forwarded, if it was.
    pub(crate) forwarded: Option<ReturnPath>,
    /// The factor by which periodic traffic slows down. It is 1 unless acks arrive late (rule B27).
    pub(crate) backoff: u32,
}

/// The way back to the sender of a forwarded message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReturnPath {
    pub(crate) sender: NodeId,
    pub(crate) forwarder: NodeId,
    pub(crate) forwarder_addr: SocketAddr,
}

impl Ctx<'_> {
    /// Begins a datagram to the address `to`, for the member `receiver`.
    pub(crate) fn datagram(&mut self, to: SocketAddr, receiver: NodeId) -> DatagramWriter<'_> {
        self.link.datagram(to, receiver, self.out)
    }

    /// Sends a message to another member, in one datagram with others to it. A response to a forwarded message
    /// also returns through its forwarder.
    pub(crate) fn send(&mut self, to: SocketAddr, receiver: NodeId, message: &Message<'_>) {
        let mut datagram = self.datagram(to, receiver);
        datagram.push(message);
        datagram.send();
        if let Some(path) = self.forwarded.filter(|path| path.sender == receiver) {
            self.send_through(path.forwarder_addr, path.forwarder, receiver, message);
        }
    }

    /// Asks the member `forwarder`, at `addr`, to pass a message on to `to`.
    pub(crate) fn send_through(
        &mut self,
        addr: SocketAddr,
        forwarder: NodeId,
        to: NodeId,
        message: &Message<'_>,
    ) {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        let mut datagram = self.datagram(addr, forwarder);
        datagram.push(&Forward { to, message: &bytes }.into());
        datagram.send();
    }
}

/// A fact that one machine passes to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Signal {
    /// The node has started.
    Started,
    /// The record of a member was received for the first time, or for the first time in an epoch.
    MemberKnown(NodeId),
    /// A member is in another epoch than before.
    MemberEpoch(NodeId),
    /// The local view shows a member from now on.
    MemberShown(NodeId),
    /// A member has left, or was removed, perhaps after it had failed.
    MemberLeft(NodeId),
    /// A member has failed, left, or been removed or hidden.
    MemberGone(NodeId),
    /// The tombstone of a member was held back (it is older than half of `forget_after` and is no longer spread), or
    /// the member was forgotten (rule B3).
    MemberExpired(NodeId),
    /// A member does not answer, so it is to be probed next.
    MemberSilent(NodeId),
    /// Another process uses this node's id, so this process may have been resumed from a snapshot (rule A2c).
    Duplicate,
    /// Others have messages of this node that this process has not sent, in its own epoch or a later one (rule A1).
    EpochUsed(u64),
    /// This node has moved to a new epoch (rule A1).
    NewEpoch(u64),
    /// A member holds another roster than this node.
    RosterSeen(NodeId),
    /// The roster of this node has given way to that of another life.
    LifeLeft,
    /// The local record must show this election role.
    Candidacy(Candidacy),
    /// The local record must show whether this node is giving up its vote.
    GivesUpVote(bool),
    /// It is to be found out whether this node answers at this address.
    AskAlive { id: NodeId, addr: SocketAddr },
    /// The node that was asked has answered, or it has not.
    AskEnded { id: NodeId, answered: bool },
    /// The node has stopped.
    Stopped,
    /// The first datagram from another process of the cluster has arrived since the node started.
    FirstContact,
    /// A member that was Down is live again, so its tables may differ from the local ones.
    MemberBack,
}

/// The signals that wait for delivery, first in, first out. They are delivered after each message and each deadline, so
/// the queue never holds more than one message or deadline can cause (rule G3).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Signals {
    queue: VecDeque<Signal>,
}

impl Signals {
    pub(crate) fn push(&mut self, signal: Signal) {
        self.queue.push_back(signal);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn pop(&mut self) -> Option<Signal> {
        self.queue.pop_front()
    }
}
