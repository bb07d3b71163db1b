//! Second-hand records of unknown members, at a node that may lack their tombstones (rule B11).
//!
//! A member that returns from a pause or a partition still lists processes that have departed meanwhile. Such
//! a record waits outside the table until its process responds, so it is neither shown nor spread. No timer
//! repeats the ping: the root hashes differ, so reconciliation offers the record again.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::table::Update;
use super::{Membership, Source};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::wire::{Message, Ping, PingReq, Record, Trust};

/// The maximum number of records that wait for a response. Further records are ignored until they are offered
/// again.
const UNCONFIRMED_MAX: u32 = 256;

/// The records whose processes have been pinged, and have not responded yet.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct UnconfirmedRecords(Vec<UnconfirmedRecord>);

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct UnconfirmedRecord {
    id: NodeId,
    bytes: Vec<u8>,
    /// The sequence number of all pings, so that a late ack counts too.
    seq: u32,
    pinged_at: Time,
    should_gossip: bool,
}

impl UnconfirmedRecords {
    /// Drops the records whose last ping has had no response for `timeout`.
    pub(super) fn expire(&mut self, timeout: Duration, now: Time) {
        self.0.retain(|waiting| now.since(waiting.pinged_at) < timeout);
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
    }
}

impl Membership {
    /// Keeps a record aside and pings its process, at most once per probe interval.
    pub(super) fn request_confirmation(&mut self, record: Record<'_>, source: &Source, cx: &mut Ctx<'_>) {
        let id = record.id();
        let interval = cx.config.membership.probe_interval * cx.backoff;
        let capacity = UNCONFIRMED_MAX.min(cx.config.membership.members_max) as usize;
        if self.unconfirmed.0.len() >= capacity {
            self.unconfirmed.expire(interval, cx.now);
        }

        let waiting = &mut self.unconfirmed.0;
        let seq = match waiting.iter().position(|other| other.id == id) {
            Some(index) if cx.now.since(waiting[index].pinged_at) < interval => return,
            Some(index) => waiting.swap_remove(index).seq,
            None if waiting.len() >= capacity => return,
            None => self.detector.prober.next_seq(),
        };
        let bytes = record.bytes().to_vec();
        waiting.push(UnconfirmedRecord { id, bytes, seq, pinged_at: cx.now, should_gossip: !source.delta });

        let ping = Ping { seq, roots: self.members.roots(cx), kv: cx.kv.for_ping() };
        let mut send = |to, receiver, message: Message<'_>| {
            let mut datagram = cx.datagram(to, receiver);
            datagram.push(&message);
            datagram.send_alone();
        };
        send(record.addr(), id, ping.into());

        // This node may have no route to the process, but a member that lists it as live has one.
        if source.trust == Trust::Validated {
            send(
                source.from,
                source.sender,
                PingReq { seq, target: id, calls: false, relayed: false }.into(),
            );
        }
    }

    /// Adds a member whose record has waited for this direct or relayed ack.
    pub(super) fn on_confirmation(&mut self, author: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let is_acked = |waiting: &UnconfirmedRecord| waiting.id == author && waiting.seq == seq;
        let Some(index) = self.unconfirmed.0.iter().position(is_acked) else { return };
        let UnconfirmedRecord { bytes, should_gossip, .. } = self.unconfirmed.0.swap_remove(index);
        if self.members.table.get(author).is_some() || !self.members.may_be_live(author, cx) {
            return;
        }

        self.members.add_member(Record::trusted(&bytes), cx);
        if should_gossip {
            self.members.enqueue_update(author, Update::Record, cx);
        } else {
            self.members.note_reconciled_change(cx);
        }
    }
}
