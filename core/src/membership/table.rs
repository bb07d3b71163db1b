//! The member table: the record and the state of every known member, this node included (rules B2–B5).
//!
//! An entry has a place in [`rows`], and is found through the [`index`]. The ids in order for reading, the shuffled [`order`] for
//! probing, the [`queue`] of updates to send, the [`expiries`] of tombstones and the sums for the reconciliation name only places.
//! All of them change through this file and nowhere else, and [`Table::check`] says what holds between them. Outside, an entry is
//! read through [`Entry`].
//!
//! An entry is a *member* once it has been live here, also after it has gone. A tombstone of an id that was never live
//! here is a *guard*. The two have limits of their own (rule B11).

mod entry;
mod expiries;
mod fingerprints;
mod head;
mod heads;
mod index;
mod lookup_cache;
mod order;
mod prefetch;
mod profiles;
mod queue;
mod reach;
mod record_cache;
mod rows;

#[cfg(test)]
mod queue_tests;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::rules::{Claim, Visibility};
use crate::api::roster_ref::RosterRef;
use crate::base::id::{Incarnation, MemberState, NodeId, hash64};
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::wire::{Header, Record};

use expiries::{Expiries, Spare};
use fingerprints::FingerprintSums;
use head::{Flags, Head, Processes};
use index::{ById, ByPosition, OrderedIndex};
use lookup_cache::LookupCache;
use order::Order;
use queue::Queue;
use rows::Rows;

pub(super) use entry::Entry;
pub(super) use queue::{PackResult, Update};
pub(super) use reach::{Answers, Reach};

/// From so many entries on a table does not fit the nearest caches of a processor. It reads ahead, keeps finer sums,
/// grows in larger steps, and draws the next member to probe only when its turn comes.
const LARGE: usize = 1_024;

/// All known members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Table {
    /// The id of this node.
    own: NodeId,
    rows: Rows,
    line: OrderedIndex<ByPosition>,
    by_id: OrderedIndex<ById>,
    /// The cell in `by_id` of this node, or the one where it belongs; `None` if entries may have moved since it was looked for.
    own_at: Option<usize>,
    order: Order,
    queue: Queue,
    sums: FingerprintSums,
    counts: Counts,
    expiries: Expiries,
    /// The Down members whose address is known.
    down: BTreeSet<NodeId>,
    /// Rises whenever the members of the local view that are alive change, or the record of one, or one that has failed leaves.
    version: u64,
    #[serde(skip)]
    near: LookupCache,
}

/// What [`Table::renew`] has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Renewal {
    /// Nothing: the held one says the same, and is not older.
    Known,
    /// It has taken the new number.
    Renewed,
    /// Nothing: there is more to do.
    Differs,
}

/// The numbers of entries of some kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Counts {
    /// Tombstones.
    terminal: usize,
    /// Tombstones of ids that were never live here.
    guards: usize,
    /// Members that the local view shows as alive or suspected.
    shown: usize,
}

impl Counts {
    /// Counts one entry.
    fn of(head: &Head) -> Self {
        Self {
            terminal: usize::from(!head.is_live()),
            guards: usize::from(head.is_guard()),
            shown: usize::from(head.is_counted()),
        }
    }

    /// Counts one entry that was counted as `before` and is now counted as `now`.
    const fn replace(&mut self, before: Self, now: Self) {
        self.terminal = self.terminal + now.terminal - before.terminal;
        self.guards = self.guards + now.guards - before.guards;
        self.shown = self.shown + now.shown - before.shown;
    }
}

impl Table {
    pub(super) fn new(own: NodeId) -> Self {
        Self {
            own,
            rows: Rows::default(),
            line: OrderedIndex::default(),
            by_id: OrderedIndex::default(),
            own_at: None,
            order: Order::default(),
            queue: Queue::default(),
            sums: FingerprintSums::default(),
            counts: Counts::default(),
            expiries: Expiries::default(),
            down: BTreeSet::new(),
            version: 0,
            near: LookupCache::default(),
        }
    }

    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    #[inline(always)]
    fn find(&self, id: NodeId) -> Option<u32> {
        self.near.find(id).or_else(|| self.find_far(id))
    }

    #[inline(never)]
    fn find_far(&self, id: NodeId) -> Option<u32> {
        if self.near.lacks(id) { None } else { self.line.find(id, &self.rows) }
    }

    /// Finds an entry that will be looked for again.
    #[inline]
    pub(super) fn seek(&mut self, id: NodeId) -> Option<u32> {
        self.near.find(id).or_else(|| self.seek_far(id))
    }

    #[inline(never)]
    fn seek_far(&mut self, id: NodeId) -> Option<u32> {
        let row = self.find_far(id);
        match row {
            Some(row) => self.near.note(id, row),
            None => self.near.note_absent(id),
        }
        row
    }

    fn entry(&self, row: u32) -> Entry<'_> {
        Entry::new(&self.rows, row)
    }

    #[inline]
    pub(super) fn get(&self, id: NodeId) -> Option<Entry<'_>> {
        Some(self.entry(self.find(id)?))
    }

    /// Changes the head of an entry, and updates what depends on it.
    fn edit(&mut self, row: u32, change: impl FnOnce(&mut Head)) {
        let before = *self.rows.head(row);
        change(self.rows.head_mut(row));
        self.follow(row, &before);
    }

    /// Updates the counts, the list of Down members and the version after a change of an entry that was like `before`.
    fn follow(&mut self, row: u32, before: &Head) {
        let head = self.rows.head_mut(row);
        if head.is_live() {
            head.set(Flags::KNOWN, true);
        }
        let (was, is) = (Counts::of(before), Counts::of(head));
        self.counts.replace(was, is);
        let reached = |head: &Head| head.is_live() && head.is_shown();
        let has_left = !before.is_live() && !head.is_live() && before.state != head.state;
        self.version += u64::from(reached(before) != reached(head) || was.shown != is.shown || has_left);
        if before.is_down() != head.is_down() {
            if head.is_down() {
                self.down.insert(head.id)
            } else {
                self.down.remove(&head.id)
            };
        }
    }

    /// All entries, by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.by_id.iter().map(|row| self.entry(row))
    }

    /// All entries in the order in which they lie in memory, on which nothing may depend.
    pub(super) fn unordered(&self) -> impl Iterator<Item = Entry<'_>> {
        self.rows.places().map(|row| self.entry(row))
    }

    /// The number of members that are alive or suspected, this node included while it runs.
    pub(super) const fn live(&self) -> usize {
        self.by_id.len() - self.counts.terminal
    }

    /// The number of members that the local view shows as alive or suspected, this node included while it runs.
    pub(super) const fn shown(&self) -> usize {
        self.counts.shown
    }

    /// The number of entries that are live or have been live, this node included.
    pub(super) const fn members(&self) -> usize {
        self.by_id.len() - self.counts.guards
    }

    /// The number of tombstones of ids that were never live here.
    pub(super) const fn guards(&self) -> usize {
        self.counts.guards
    }

    /// The number of members that can be probed: alive or suspected others within the protocol range.
    pub(super) const fn probed(&self) -> usize {
        self.order.len()
    }

    /// Adds an entry without a record. The caller has made sure that the id is new.
    pub(super) fn insert(&mut self, id: NodeId, claim: Claim, stamp: u64) {
        assert!(self.seek(id).is_none(), "an id is added once");
        let row = self.rows.insert(Head::new(id, claim, stamp));
        self.near.note_added(id, row);
        self.line.insert(row, &self.rows);
        self.by_id.insert(row, &self.rows);
        self.own_at = None;
        self.counts.replace(Counts::default(), Counts::of(self.rows.head(row)));
        self.hash(row);
        if self.line.len() == LARGE {
            self.refine_sums();
        }
    }

    /// Replaces the record, and notes whether the member uses a protocol version of this node.
    pub(super) fn set_content(&mut self, id: NodeId, record: Record<'_>, foreign: bool) {
        let Some(row) = self.seek(id) else { return };
        let before = *self.rows.head(row);
        let Processes { record: replaced, heard, other } = self.rows.processes(&before);
        let incarnation = record.incarnation();
        let is_other = before.has(Flags::RECORD) && replaced == incarnation && before.boot != record.boot();
        let addr = self.entry(row).addr();
        self.rows.set_record(row, &record.parts());
        // The former address in the record may be where the member still is.
        let reach = self.entry(row).reach();
        if addr != Some(record.addr()) {
            // It may be the one at which the member is reached already.
            let has_answered = reach.uses_path && reach.silent == 0 && reach.path == Some(record.addr());
            self.rows.head_mut(row).set(Flags::ANSWERED, has_answered);
            if reach != Reach::default() {
                self.rows.set_reach(row, reach.moved_to(record.addr()));
            }
        }
        let other = if is_other { before.boot } else { other };
        self.rows.set_processes(row, Processes { record: incarnation, heard, other });
        self.rows.head_mut(row).set(Flags::FOREIGN, foreign);
        self.follow(row, &before);
        self.version += 1;
        self.list(row, hash64(record.bytes()));
        if before.has(Flags::FOREIGN) != foreign {
            self.regroup(row);
        }
    }

    /// Takes the record of a member that is alive, if nothing in it is new but its number. Most records are like that: somebody has
    /// told of them already, or the member has moved to another incarnation. They are compared as bytes and not read. `own` is the
    /// roster that this node holds; the record is queued if it `spreads`.
    pub(super) fn renew(&mut self, record: &[u8], own: RosterRef, spreads: bool, now: Time) -> Renewal {
        let Some((id, incarnation)) = Record::peek(record) else { return Renewal::Differs };
        let Some(row) = self.seek(id).filter(|_| id != self.own) else { return Renewal::Differs };
        let head = self.rows.head(row);
        let is_plain = head.state == MemberState::Alive
            && head.visibility == Visibility::Announced
            && head.has(Flags::RECORD)
            && !head.has(Flags::FOREIGN)
            && !head.has(Flags::HAS_PROCESSES)
            && head.epoch == incarnation.epoch
            && incarnation.refutations() == 0
            && incarnation.is_sane();
        if !is_plain {
            return Renewal::Differs;
        }
        let profile = self.rows.profile(head);
        if !self.rows.says_as_much_as(head, profile, record) {
            return Renewal::Differs;
        }
        if incarnation.counter <= head.counter {
            return Renewal::Known;
        }
        // Other subsystems are notified on every change to a member whose roster differs from the local one.
        if if own.is_some() { RosterRef::of(profile).seen_by(own) != own } else { profile.roster() != 0 } {
            return Renewal::Differs;
        }
        let head = self.rows.head_mut(row);
        (head.counter, head.stamp) = (incarnation.counter, now.as_nanos());
        head.set(Flags::HEARD, false);
        self.version += 1;
        self.list(row, hash64(record));
        if spreads {
            self.queue.push_record(row, record, &mut self.rows)
        } else {
            self.queue.cancel(self.rows.head_mut(row))
        }
        Renewal::Renewed
    }

    /// Replaces the state and the incarnation, and all that depends on them (rule A7).
    pub(super) fn set_verdict(&mut self, id: NodeId, claim: Claim, stamp: u64) {
        let Some(row) = self.seek(id) else { return };
        let before = *self.rows.head(row);
        let mut processes = self.rows.processes(&before);
        let held = Claim::new(before.incarnation(), before.state);
        // The rest of a record that a held-back tombstone has kept serves for its address only.
        if held != claim && before.has(Flags::HELD_BACK) {
            self.rows.drop_record(row);
        }
        if held.incarnation != claim.incarnation {
            processes.heard = 0;
        }
        if held.incarnation.published() != claim.incarnation.published() {
            processes.other = 0;
        }
        let head = self.rows.head_mut(row);
        if held != claim {
            // A removal is part of one verdict and does not carry over to the next. The next one is young and is spread.
            head.set(Flags::REMOVED, false);
            head.set(Flags::HELD_BACK, false);
        }
        if !claim.state.is_live() {
            head.set(Flags::ANSWERED, false);
        }
        Incarnation { epoch: head.epoch, counter: head.counter } = claim.incarnation;
        (head.state, head.stamp) = (claim.state, stamp);
        self.rows.set_processes(row, processes);
        self.follow(row, &before);
        if before.has(Flags::HAS_EXPIRY) {
            self.date_again(row);
        }
        // The leaf of a live member is its record alone, so the sums need not change.
        if !(before.is_live() && claim.state.is_live()) {
            self.hash(row);
            self.regroup(row);
        }
    }

    /// Notes the process whose header has shown the incarnation of the entry.
    pub(super) fn set_heard_boot(&mut self, id: NodeId, boot: u64) {
        if let Some(row) = self.seek(id) {
            let processes = self.rows.processes(self.rows.head(row));
            self.rows.set_processes(row, Processes { heard: boot, ..processes });
        }
    }

    /// Marks a Left as an operator's removal.
    pub(super) fn set_removed(&mut self, id: NodeId) {
        if let Some(row) = self.seek(id) {
            self.edit(row, |head| head.set(Flags::REMOVED, true));
            self.hash(row);
        }
    }

    pub(super) fn set_visibility(&mut self, id: NodeId, visibility: Visibility) {
        if let Some(row) = self.seek(id) {
            self.edit(row, |head| head.visibility = visibility);
        }
    }

    /// Stops sharing a tombstone. Its record is dropped, except for the address of a Down member, which healing needs
    /// (rules B3 and B11).
    pub(super) fn hold_back(&mut self, id: NodeId) {
        let Some(row) = self.seek(id) else { return };
        let before = *self.rows.head(row);
        let processes = self.rows.processes(&before);
        if before.is_down() {
            self.rows.strip_record(row);
        } else {
            self.rows.drop_record(row);
        }
        self.rows.set_processes(row, processes);
        let head = self.rows.head_mut(row);
        head.set(Flags::HELD_BACK, true);
        if head.visibility == Visibility::Announced {
            head.visibility = Visibility::Admitted;
        }
        self.follow(row, &before);
        self.hash(row);
    }

    /// Notes that a member was heard that is alive at this incarnation, and whose process is the only one
    /// known to be at it. Returns whether the member has proven to be at the address `from`; `None` if this
    /// is not how the member is held.
    pub(super) fn hear(
        &mut self,
        id: NodeId,
        incarnation: Incarnation,
        boot: u64,
        from: SocketAddr,
        now: Time,
    ) -> Option<bool> {
        let row = self.seek(id)?;
        let entry = self.entry(row);
        let is_as_held = entry.incarnation() == incarnation && entry.state() == MemberState::Alive;
        if !is_as_held || !entry.is_alone(boot) {
            return None;
        }
        let is_at = entry.is_at(from);
        self.rows.head_mut(row).stamp = now.as_nanos();
        Some(is_at)
    }

    /// Notes that a member was heard of which everything is known, at the address in its record. Returns false, and notes nothing, if
    /// it is held in any other way.
    pub(super) fn hear_settled(&mut self, header: &Header, from: SocketAddr, now: Time) -> bool {
        let Some(row) = self.seek(header.sender) else { return false };
        let head = self.rows.head(row);
        let is_as_held = head.is_settled()
            && head.incarnation() == header.incarnation
            && head.boot == header.boot
            && self.rows.addr(head) == from;
        if is_as_held {
            self.rows.head_mut(row).stamp = now.as_nanos();
        }
        is_as_held
    }

    /// Notes that a live member was heard. Returns whether it has proven to be at the address `from`; `None`
    /// if the member is not live.
    pub(super) fn heard(&mut self, id: NodeId, from: SocketAddr, now: Time) -> Option<bool> {
        self.touch(id, now);
        self.get(id).filter(|entry| entry.is_live()).map(|entry| entry.is_at(from))
    }

    /// Notes that a live member was heard.
    pub(super) fn touch(&mut self, id: NodeId, now: Time) {
        if let Some(row) = self.seek(id)
            && let head = self.rows.head_mut(row)
            && head.is_live()
        {
            head.stamp = now.as_nanos();
        }
    }

    /// Notes that a member was heard from this address, if that tells more about how it is reached.
    pub(super) fn note_source(&mut self, id: NodeId, from: SocketAddr) {
        if !self.rows.are_any_astray() {
            return;
        }
        let Some(entry) = self.get(id) else { return };
        let reach = entry.reach();
        if reach != Reach::default() && !reach.is_heard && entry.addr() == Some(from) {
            self.set_reach(id, reach.heard_at_record());
        }
    }

    /// Records a member's ack from this address, regardless of who requested the ping.
    pub(super) fn note_ack(&mut self, id: NodeId, from: SocketAddr) {
        let Some(reach) = self.get(id).map(Entry::reach) else { return };
        if reach.uses_path && reach.silent > 0 && reach.path == Some(from) {
            self.set_reach(id, Reach { silent: 0, ..reach });
        }
    }

    /// Whether some members are reached in another way than at the address in their record.
    pub(super) fn are_any_astray(&self) -> bool {
        self.rows.are_any_astray()
    }

    /// Notes that a member has answered a probe from the address in its record.
    pub(super) fn set_answered(&mut self, id: NodeId) {
        if let Some(row) = self.seek(id) {
            self.rows.head_mut(row).set(Flags::ANSWERED, true);
        }
    }

    pub(super) fn set_reach(&mut self, id: NodeId, reach: Reach) {
        if let Some(row) = self.seek(id) {
            self.rows.set_reach(row, reach);
        }
    }

    /// Removes an entry.
    pub(super) fn remove(&mut self, id: NodeId) {
        let Some(row) = self.seek(id) else { return };
        self.near.forget(id);
        let head = self.rows.head_mut(row);
        self.queue.cancel(head);
        self.counts.replace(Counts::of(head), Counts::default());
        self.version += 1;
        self.expiries.clear(id);
        self.down.remove(&id);
        self.unlist(row);
        self.leave_order(row);
        self.by_id.remove(row, &self.rows);
        self.own_at = None;
        self.line.remove(row, &self.rows);
        self.rows.remove(row);
    }

    /// Removes a member from the probe order if it must no longer be probed.
    fn regroup(&mut self, row: u32) {
        let head = self.rows.head(row);
        if !head.is_live() || head.has(Flags::FOREIGN) {
            self.leave_order(row);
        }
    }

    fn leave_order(&mut self, row: u32) {
        let head = self.rows.head_mut(row);
        if head.has(Flags::ORDERED) {
            head.set(Flags::ORDERED, false);
            self.order.leave(row);
        }
    }

    /// Gives a member that is to be probed a random place in the order (SWIM §4.3).
    pub(super) fn enter_order(&mut self, id: NodeId, rng: &mut Rng) {
        let Some(row) = self.seek(id) else { return };
        let head = self.rows.head_mut(row);
        if id == self.own || !head.is_live() || head.has(Flags::FOREIGN) || head.has(Flags::ORDERED) {
            return;
        }
        head.set(Flags::ORDERED, true);
        self.order.enter(row, rng);
    }

    /// The number of members that have not answered the last probes of this node.
    pub(super) fn silent(&self) -> usize {
        self.rows.silent()
    }

    /// Whether some member responds at its path and has failed a probe at its advertised address.
    pub(super) fn depends_on_paths(&self) -> bool {
        self.rows.depends_on_paths()
    }

    /// The next member to probe in the shuffled order.
    pub(super) fn next_probed(&mut self, rng: &mut Rng) -> Option<NodeId> {
        self.order.next(rng).map(|row| self.rows.head(row).id)
    }

    /// The next member in the order of ids that can be probed, after this node and round to it again.
    pub(super) fn next_on_ring(&mut self) -> Option<NodeId> {
        let own_at = *self.own_at.get_or_insert_with(|| self.by_id.search(self.own, &self.rows));
        let mut heads = self.by_id.round(own_at).map(|row| self.rows.head(row));
        heads.find(|head| head.has(Flags::ORDERED)).map(|head| head.id)
    }

    /// The last member before `id` in the order of ids that can be probed, unless this node is that one. Nobody
    /// else pings `id` as often.
    pub(super) fn watcher_of(&self, id: NodeId) -> Option<Entry<'_>> {
        let mut entries = self.by_id.round(self.by_id.search(id, &self.rows)).rev().map(|at| self.entry(at));
        entries
            .find(|entry| entry.id() == self.own || entry.head.has(Flags::ORDERED) && entry.id() != id)
            .filter(|entry| entry.id() != self.own)
    }

    /// Appends to `chosen` up to `count` distinct members that can be probed, none of them `except`. Those
    /// that have not answered this node come last.
    pub(super) fn choose(&self, count: usize, except: NodeId, rng: &mut Rng, chosen: &mut Vec<NodeId>) {
        let (start, is_silent) = (chosen.len(), |entry: Entry<'_>| entry.reach().silent > 0);
        self.choose_where(count, rng, chosen, |entry| entry.id() != except && !is_silent(entry));
        let missing = count - (chosen.len() - start);
        if missing > 0 && self.rows.are_any_astray() {
            self.choose_where(missing, rng, chosen, |entry| entry.id() != except && is_silent(entry));
        }
    }

    /// Appends to `chosen` up to `count` distinct members that can be probed and for which `welcome` is true.
    pub(super) fn choose_where(
        &self,
        count: usize,
        rng: &mut Rng,
        chosen: &mut Vec<NodeId>,
        welcome: impl Fn(Entry<'_>) -> bool,
    ) {
        let start = chosen.len();
        // With few members a draw often repeats. With this number of tries a member is left out less than once in a
        // thousand.
        for _ in 0..count * 8 + 8 {
            if chosen.len() - start == count {
                return;
            }
            let Some(row) = self.order.any(rng) else { return };
            let entry = self.entry(row);
            if welcome(entry) && !chosen[start..].contains(&entry.id()) {
                chosen.push(entry.id());
            }
        }
    }

    /// The Down member whose turn it is, among those whose address is known, and this address. The members take turns in
    /// the order of their ids (rule B8).
    pub(super) fn choose_down(&self, turn: usize) -> Option<(NodeId, SocketAddr)> {
        let id = self.down.iter().nth(turn % self.down.len().max(1))?;
        Some((*id, self.get(*id)?.addr()?))
    }

    /// Whether updates are queued.
    pub(super) const fn has_updates(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Queues an update of a member.
    pub(super) fn enqueue(&mut self, id: NodeId, update: Update) {
        if let Some(row) = self.seek(id) {
            self.queue.push(row, update, &mut self.rows);
        }
    }

    /// Drops the queued update of a member.
    pub(super) fn cancel_update(&mut self, id: NodeId) {
        if let Some(row) = self.seek(id) {
            self.queue.cancel(self.rows.head_mut(row));
        }
    }

    /// Drops the queued verdict about a member. A record that is queued stays.
    pub(super) fn cancel_verdict(&mut self, id: NodeId) {
        if let Some(row) = self.seek(id) {
            self.queue.cancel_verdict(self.rows.head_mut(row));
        }
    }

    /// Notes that a member has shown the root of this table.
    pub(super) fn note_agreement(&mut self) {
        self.queue.note_agreement(self.own, &mut self.rows);
    }

    /// Offers the queued updates to `pack`, each at most `limit` times in all.
    pub(super) fn pack(
        &mut self,
        limit: u32,
        pack: impl FnMut(Entry<'_>, Update, Option<&[u8]>) -> PackResult,
    ) {
        if self.is_large() {
            self.fetch_queued();
        }
        self.queue.pack(limit, &mut self.rows, pack);
    }

    /// Makes [`Table::pop_expiry`] return the entry at the time `at`, and not at the time that was set before.
    pub(super) fn expire_at(&mut self, id: NodeId, at: Time) {
        let Some(row) = self.seek(id) else { return };
        let head = self.rows.head_mut(row);
        head.set(Flags::HAS_EXPIRY, true);
        let is_spare = head.has(Flags::HELD_BACK) && head.has(Flags::KNOWN);
        let spare = Spare { is_down: head.state == MemberState::Down };
        self.expiries.set(id, at, is_spare.then_some(spare));
    }

    /// Keeps the expiry of an entry right after a change of its state. A live member does not expire, unless nobody of this protocol
    /// range judges it.
    fn date_again(&mut self, row: u32) {
        let head = self.rows.head_mut(row);
        let id = head.id;
        if head.is_live() && !head.has(Flags::FOREIGN) {
            head.set(Flags::HAS_EXPIRY, false);
            self.expiries.clear(id);
        } else if let Some(at) = self.expiries.at(id) {
            self.expire_at(id, at);
        }
    }

    pub(super) fn next_expiry(&self) -> Option<Time> {
        self.expiries.first().map(|(at, _)| at)
    }

    /// Removes and returns an entry whose expiry has come.
    pub(super) fn pop_expiry(&mut self, now: Time) -> Option<NodeId> {
        let (_, id) = self.expiries.first().filter(|(at, _)| *at <= now)?;
        self.expiries.clear(id);
        if let Some(row) = self.seek(id) {
            self.rows.head_mut(row).set(Flags::HAS_EXPIRY, false);
        }
        Some(id)
    }

    /// The member to forget if room is needed for a new one: only one whose tombstone is held back (rule B11).
    pub(super) fn first_to_spare(&self) -> Option<NodeId> {
        self.expiries.first_to_spare()
    }

    /// Checks the invariants between the parts of the table.
    pub(super) fn check(&self) {
        assert_eq!(self.by_id.len(), self.line.len(), "every entry stands on the line");
        self.line.check(&self.rows);
        self.by_id.check(&self.rows);
        let own_at = self.by_id.search(self.own, &self.rows);
        assert!(self.own_at.is_none_or(|known| known == own_at), "the local row is known");
        let mut counts = Counts::default();
        self.iter().for_each(|entry| counts.replace(Counts::default(), Counts::of(entry.head)));
        assert_eq!(counts, self.counts, "tombstones, guards and shown members are counted");
        let dated = self.iter().filter(|entry| entry.head.has(Flags::HAS_EXPIRY)).count();
        assert_eq!(dated, self.expiries.len(), "what expires is marked");
        self.expiries.check(|id| self.get(id).is_some_and(Entry::is_held_back));
        let down = self.iter().filter(|entry| entry.head.is_down()).map(Entry::id);
        assert!(down.eq(self.down.iter().copied()), "the Down members are listed");
        let ordered = self.iter().filter(|entry| entry.head.has(Flags::ORDERED)).count();
        assert_eq!(ordered, self.order.len(), "the probe order holds nobody else");
        self.order.check();
        self.iter().for_each(|entry| self.check_entry(entry));
        self.check_sums();
    }

    fn check_entry(&self, entry: Entry<'_>) {
        let (id, state, head) = (entry.id(), entry.state(), entry.head);
        assert_eq!(self.find(id), self.by_id.find(id, &self.rows), "{id} is found");
        let older = entry.published().is_none_or(|record| record <= entry.incarnation());
        assert!(older, "no record of {id} is newer than its verdict");
        let probed = entry.is_live() && !entry.is_foreign() && id != self.own;
        assert_eq!(head.has(Flags::ORDERED), probed, "{id} is in the probe order if it is to be probed");
        assert!(!entry.is_held_back() || !entry.is_live(), "{id} is a tombstone if it is held back");
        assert!(head.has(Flags::KNOWN) || !entry.is_live(), "{id} is known if it is live");
        assert!(!entry.is_removed() || state == MemberState::Left, "{id} has left if it was removed");
        let announced = entry.visibility() == Visibility::Announced;
        assert!(!entry.is_held_back() || !announced, "{id} is announced again if it is held back");
        assert!(!entry.is_on_probation() || entry.is_live(), "{id} is live if it is on probation");
    }
}

/// Makes room for more elements by a part of them rather than by doubling, which would leave a third of a table unused.
fn grow<T>(vec: &mut Vec<T>, more: usize) {
    if vec.len() + more > vec.capacity() {
        let len = vec.len();
        vec.reserve_exact(room(len, len + (len / 8).max(more).max(16)) - len);
    }
}

/// The capacity for what has `len` elements and is to hold `needed`. Large ones have few sizes: the allocator of a simulation with
/// thousands of tables walks a list of all sizes that are free.
const fn room(len: usize, needed: usize) -> usize {
    if len < LARGE { needed } else { needed.next_multiple_of(LARGE) }
}
