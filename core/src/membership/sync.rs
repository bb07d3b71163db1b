//! Member records as a table of the reconciliation (rules B4 and B9).

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::table::Table;
use super::updates::{doubt_of, verdict_of};
use super::{Arrival, Members, Source, Suspicion};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::link::DatagramWriter;
use crate::reconcile::{self, ItemFate, MEMBERS, Partner, TABLES};
use crate::wire::{Reconcile, Trust};

/// The member table, as the reconciliation sees it.
struct Items<'a> {
    table: &'a Table,
    suspicions: &'a BTreeMap<NodeId, Suspicion>,
}

impl reconcile::Table for Items<'_> {
    /// The verdict on a member that is gone is placed before its record: a receiver that learns both must not
    /// hold the subject Alive in between. What a living member has refuted, and that it is suspected, is
    /// placed behind its record, which may be new to the receiver: otherwise a node that joins during a
    /// suspicion would consider the suspect alive for longer than its peers do.
    fn push_item(&self, id: NodeId, now: Time, datagram: &mut DatagramWriter<'_>) -> ItemFate {
        let entry = self.table.get(id).filter(|entry| !entry.is_held_back());
        let Some(entry) = entry else { return ItemFate::Empty };
        let about = if entry.is_live() { doubt_of } else { verdict_of };
        let verdict = about(entry, self.suspicions, now);
        let (before, behind) = if entry.is_live() { (None, verdict) } else { (verdict, None) };
        let fits = before.is_none_or(|verdict| datagram.push(&verdict.into()))
            && entry.parts().is_none_or(|record| record.message(|parts| datagram.push_parts(parts)))
            && behind.is_none_or(|verdict| datagram.push(&verdict.into()));
        if fits { ItemFate::Packed } else { ItemFate::TooLong }
    }
}

impl Members {
    /// Compares the local table with the sender's, using the root from its ping or ack.
    pub(super) fn compare_root(&mut self, source: &Source, roots: [u64; TABLES], cx: &mut Ctx<'_>) {
        if source.standing == Trust::Validated && roots[usize::from(MEMBERS)] == self.root() {
            self.table.note_agreement();
        }
        let (config, members) = (cx.config, self.group_size());
        let partner = || (source.standing == Trust::Validated).then(|| source.partner());
        let spread_time = || super::peers::spread_time(config, members);
        self.sync.on_root(&self.table, source.sender, roots[usize::from(MEMBERS)], partner, spread_time, cx);
    }

    /// Starts an exchange with a member that has returned, if tables differ: after a partition the two sides differ in
    /// many items.
    pub(super) fn sync_with_returned(&mut self, id: NodeId, from: SocketAddr, cx: &mut Ctx<'_>) {
        if self.sync.differs() {
            self.compare_with(id, from, cx);
        }
    }

    /// Starts an exchange, unless the last one is too recent.
    pub(super) fn compare_with(&mut self, id: NodeId, addr: SocketAddr, cx: &mut Ctx<'_>) {
        self.sync.compare_with(&self.table, Partner { id, addr }, cx);
    }

    /// Starts an exchange with a random member, after one that has found something.
    pub(super) fn go_on_reconciling(&mut self, cx: &mut Ctx<'_>) {
        let chosen = self.choose(1, self.own.id);
        if let Some((id, addr)) =
            chosen.first().and_then(|id| Some((*id, self.table.get(*id)?.reached_at()?)))
        {
            self.sync.go_on(&self.table, Partner { id, addr }, cx);
        }
        self.chosen = chosen;
    }

    /// Handles a message of an exchange about members.
    pub(crate) fn on_reconcile(&mut self, arrival: &mut Arrival, message: &Reconcile<'_>, cx: &mut Ctx<'_>) {
        // The records and verdicts behind a Delta answer a reconciliation.
        arrival.source.delta |= matches!(message, Reconcile::Delta(_));
        let from = arrival.partner();
        let Self { sync, table, suspicions, .. } = self;
        sync.on_message(table, &Items { table, suspicions }, from, message, cx);
    }
}
