//! Measures the cost of broadcasts: payload copies and bytes, hops, delays, and messages by kind (CB8).
//!
//! [`Costs`] is a check that never fails. Add one clone to the simulation, and read the report from another
//! clone.
//!
//! Two metrics come from Leitão et al. (SRDS 2007). The relative message redundancy (RMR) is the number of
//! payloads received per payload needed, minus one. The last delivery hop (LDH) is the maximum hop count of
//! any delivery.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bruit_core::wire::{self, BroadcastMessage, Content, Kind, Message};
use bruit_core::{Answer, MessageId, Notice, Time};
use bruit_sim::checks::is_broadcast_traffic;
use bruit_sim::{BRUIT_PORT, Check, Cluster, Happening, Index, Process, Violation};

/// Measures the cost of broadcasts. Clones share their counters.
#[derive(Clone, Debug, Default)]
pub(super) struct Costs(Arc<Mutex<Ledger>>);

#[derive(Debug, Default)]
struct Ledger {
    /// The time at which each broadcast was accepted.
    accepted: BTreeMap<MessageId, Time>,
    /// The number of deliveries at members other than the origin, and their total payload bytes.
    delivered: (u64, u64),
    /// The payload bytes received, including redundant copies.
    received: u64,
    hops: u8,
    delays: Vec<Duration>,
    /// The number and total size of the sent messages of each kind.
    kinds: BTreeMap<Kind, (u64, u64)>,
    /// The payload bytes that arrived from another zone.
    cross_zone_bytes: u64,
    /// The number and total size of the sent datagrams that contain broadcast traffic.
    datagrams: (u64, u64),
}

/// The costs of the broadcasts of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CostReport {
    /// The number of broadcasts that nodes accepted.
    pub(super) broadcasts: u64,
    /// The number of deliveries, excluding those at the member that sent the broadcast.
    pub(super) deliveries: u64,
    /// The payload bytes received per byte needed, minus one.
    pub(super) redundancy: f64,
    /// The maximum hop count of any delivery.
    pub(super) last_hop: u8,
    /// The average number of datagrams with broadcast traffic, per broadcast.
    pub(super) datagrams_per_broadcast: f64,
    /// The average number of bytes in datagrams with broadcast traffic, per broadcast.
    pub(super) bytes_per_broadcast: f64,
    /// The payload bytes that arrived from another zone.
    pub(super) bytes_across_zones: u64,
    /// The time from submission to delivery: the median, the 99th percentile and the maximum.
    pub(super) delay: [Duration; 3],
}

impl Costs {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().expect("no thread panics while it holds the ledger")
    }

    /// Returns the number of messages of this kind sent so far, and their total size in bytes.
    pub(super) fn sent(&self, kind: Kind) -> (u64, u64) {
        self.ledger().kinds.get(&kind).copied().unwrap_or_default()
    }

    /// Resets all counters.
    pub(super) fn clear(&self) {
        *self.ledger() = Ledger::default();
    }

    /// Returns the costs so far.
    pub(super) fn report(&self) -> CostReport {
        let ledger = self.ledger();
        let broadcasts = ledger.accepted.len() as u64;
        let per_broadcast = |count: u64| count as f64 / broadcasts.max(1) as f64;

        let mut delays = ledger.delays.clone();
        delays.sort_unstable();
        let quantile = |percent: usize| {
            delays
                .get((delays.len() * percent / 100).min(delays.len().saturating_sub(1)))
                .copied()
                .unwrap_or_default()
        };

        CostReport {
            broadcasts,
            deliveries: ledger.delivered.0,
            redundancy: ledger.received as f64 / ledger.delivered.1.max(1) as f64 - 1.0,
            last_hop: ledger.hops,
            datagrams_per_broadcast: per_broadcast(ledger.datagrams.0),
            bytes_per_broadcast: per_broadcast(ledger.datagrams.1),
            bytes_across_zones: ledger.cross_zone_bytes,
            delay: [50, 99, 100].map(quantile),
        }
    }
}

impl Ledger {
    fn sent(&mut self, bytes: &[u8]) {
        let Some(messages) = messages(bytes) else { return };

        let mut encoded = Vec::new();
        let mut has_broadcast = false;
        for message in messages {
            encoded.clear();
            message.encode(&mut encoded);
            let (count, bytes) = self.kinds.entry(message.kind()).or_default();
            *count += 1;
            *bytes += encoded.len() as u64;
            has_broadcast |= is_broadcast_traffic(message.kind());
        }

        if has_broadcast {
            self.datagrams.0 += 1;
            self.datagrams.1 += bytes.len() as u64;
        }
    }

    fn arrived(&mut self, bytes: &[u8], crosses_zones: bool) {
        for message in messages(bytes).into_iter().flatten() {
            let Message::Gossip(BroadcastMessage::Publish(publish)) = message else { continue };
            let len = match publish.content {
                Content::Offer => 0,
                Content::Whole(item) => item.payload().len(),
                Content::Piece(piece) => piece.bytes.len(),
            };
            self.received += len as u64;
            self.cross_zone_bytes += if crosses_zones { len as u64 } else { 0 };
        }
    }

    fn delivered(&mut self, at: Time, id: MessageId, len: usize, hops: u8) {
        self.hops = self.hops.max(hops);
        if hops > 0 {
            self.delivered.0 += 1;
            self.delivered.1 += len as u64;
            self.delays.extend(self.accepted.get(&id).map(|since| at.since(*since)));
        }
    }
}

fn messages(bytes: &[u8]) -> Option<impl Iterator<Item = Message<'_>>> {
    let header = wire::describe(bytes).ok()?.header;
    let datagram = wire::open(bytes, header.cluster).ok()?;
    Some(datagram.messages.map_while(Result::ok))
}

impl<P: Process> Check<Cluster<P>> for Costs {
    fn observe(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let at = cluster.now();
        let mut ledger = self.ledger();

        match *event {
            Happening::Sent { bytes, port: BRUIT_PORT, .. } => ledger.sent(bytes),
            Happening::Delivered { from, to, bytes, port: BRUIT_PORT, .. } => {
                let crosses_zones = |a: Index, b: Index| cluster.zone(a) != cluster.zone(b);
                ledger.arrived(bytes, crosses_zones(from, to));
            }
            Happening::Answered { answer: Ok(Answer::Sent(id)), .. } => {
                ledger.accepted.entry(*id).or_insert(at);
            }
            Happening::Notice { notice: Notice::Delivered { id, payload, hops, .. }, .. } => {
                ledger.delivered(at, *id, payload.len(), *hops);
            }
            _ => {}
        }
        Ok(())
    }
}
