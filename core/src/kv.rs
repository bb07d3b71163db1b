//! The KV store: a replicated, eventually consistent key-value store in which the last write wins.
//!
//! Every member has a full replica and can write any key, and keys outlive their writer. Write with
//! [`Command::Kv`](crate::Command::Kv) and read with [`Node::kv`](crate::Node::kv). For data that belongs to
//! one member, see the [member maps](crate::store).
//!
//! ```text
//! write ─► table ─► unsent writes ─► relay to all ─► last write wins ─► visible, and reported to watchers
//!            ▲                            └─ lost                                  ▲
//!            └─ disk     root hashes differ ─► anti-entropy ─► missing entries ────┘
//! ```
//!
//! The store does not depend on the failure detector, a quorum or a leader, so nothing fails over when a
//! member leaves, fails or returns. Anti-entropy compares the replicas, and missing entries are relayed like
//! new writes. See `bruit::guides::rules`, rules D9 to D13.
//!
//! # Source layout
//!
//! Files: `entry` (the last write of a key, and the order of writes), `table` (all entries), `compare`
//! (anti-entropy), `initial_sync` (whether this member has all keys), `hand_over` (the handover before
//! leaving), `tombstones` (deleted and expired keys), `write` (the command), `send` (store payloads), `disk`
//! (the slots), `dirty` (changes missing from the larger slots), `requested` (the entries of a response),
//! `read` (the application's view).

mod compare;
mod dirty;
mod disk;
mod entry;
mod hand_over;
mod initial_sync;
mod postpone;
mod read;
mod requested;
mod send;
mod table;
#[cfg(test)]
mod tests;
mod tombstones;
mod write;

use alloc::collections::VecDeque;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::Boot;
use crate::base::changes::Changes;
use crate::base::deadlines::{Deadlines, soonest};
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::base::limits::KV_RETURNS_TOLD_MAX;
use crate::base::rng::{Rng, Stream};
use crate::base::time::{Time, nanos};
use crate::broadcast::{Flow, StorePayload};
use crate::config::Config;
use crate::context::Ctx;
use crate::error::{ConfigError, Misbehavior};
use crate::membership::Peers;
use crate::reconcile::{Comparison, KV, Partner};
use crate::wire::{KvEntries, KvPurpose, KvSummary, StoreWrite};
use disk::Disk;
use entry::STAMP_END;
use hand_over::HandOver;
use initial_sync::{Completeness, SyncRequest};
use send::UnsentWrites;
use table::{Due, MergeResult, Table, id_of};
use write::TimestampSource;

pub use crate::base::changes::{Cursor, Resync};
pub use read::{Change, Entry, Keys, Usage};

/// The time after the last parcel of a series in which the receiver compares again.
const SERIES_PAUSE: Duration = Duration::from_millis(5);

/// A member that has no room for what others have compares its table so rarely.
const FULL_PAUSE: Duration = Duration::from_secs(30);

/// The least time between two notices that deletes are forgotten early.
const FORGETFUL_PAUSE: Duration = Duration::from_secs(24 * 3_600);

/// The timers of the KV store. Timers that are due together fire in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Timer {
    /// Fresh writes must be sent.
    Spread,
    /// A member has more than it has sent.
    Series,
    /// A key has been quiet for long enough that it is compared.
    Quiet,
    /// A value ends, or something is forgotten.
    Entry,
    /// Another member must be asked whether it has more.
    Ask,
    /// The table is complete, if no member has shown that it lacks something.
    Complete,
    /// The table must be written to disk.
    Persist,
    /// The table has been quiet for long enough to be written whole.
    Compact,
    /// More is remembered than members of earlier versions can.
    Elders,
    /// The application must know that deletes are forgotten early.
    Forgetful,
}

/// One node's replica of the KV store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Kv {
    me: NodeId,
    /// The epoch under which this node sends parcels.
    epoch: u64,
    /// Whether this node keeps such keys. Members of earlier versions do not.
    is_kept: bool,
    /// Whether this node asks and answers members that have just started (rule D12). Members of earlier versions do not.
    compares_recent: bool,
    table: Table,
    stamps: TimestampSource,
    comparison: Comparison,
    completeness: Completeness,
    /// Until this time the table does not become complete while this node has no live peer (rule D16).
    lone_until: Time,
    /// Whether the application has declared that the cluster is new, until this node has started or met a member.
    pub(crate) is_new_cluster: bool,
    question: SyncRequest,
    hand_over: Option<HandOver>,
    /// Whether this process has written a key.
    has_written: bool,
    fresh: UnsentWrites,
    disk: Disk,
    changes: Changes<Key>,
    /// Whether the table has become complete, and the application was not told.
    is_news: bool,
    /// A member that has more than it has sent.
    series: Option<Partner>,
    /// Until this time the table is not compared, because it had no room for what has come.
    full_until: Time,
    postponement: postpone::Postponement,
    /// Whether there are members of earlier versions, as far as it matters: they remember less (rule D10).
    has_elders: bool,
    /// The time at which the application was told that deletes are forgotten early.
    forgetful: Option<Time>,
    /// The returned values of which the application was told, and since when they are counted.
    returns: (Time, usize),
    parcels: VecDeque<StorePayload>,
    deadlines: Deadlines<Timer>,
    rng: Rng,
}

impl Kv {
    pub(crate) fn new(boot: &Boot, epoch: u64, config: &Config, now: Time) -> Result<Self, ConfigError> {
        let mut rng = Rng::new(boot.seed, Stream::Kv);
        let mut kv = Self {
            me: boot.id,
            epoch,
            is_kept: true,
            compares_recent: true,
            table: Table::default(),
            stamps: TimestampSource::new(epoch, now),
            comparison: Comparison::new(KV),
            completeness: Completeness::Stopped,
            lone_until: Time::ZERO,
            is_new_cluster: false,
            question: SyncRequest::new(),
            hand_over: None,
            has_written: false,
            fresh: UnsentWrites::default(),
            disk: Disk::default(),
            changes: Changes::new(rng.next_u64()),
            is_news: false,
            series: None,
            full_until: Time::ZERO,
            postponement: postpone::Postponement::default(),
            has_elders: false,
            forgetful: None,
            returns: (Time::ZERO, 0),
            parcels: VecDeque::new(),
            deadlines: Deadlines::new(),
            rng,
        };
        kv.restore(boot, config, now)?;
        Ok(kv)
    }

    /// Keeps no keys from here on, as members of earlier versions.
    pub(crate) const fn keep_none(&mut self) {
        self.is_kept = false;
        self.compares_recent = false;
    }

    /// Compares no keys that have changed a moment ago from here on, as members of earlier versions.
    pub(crate) const fn compare_none_recent(&mut self) {
        self.compares_recent = false;
        self.table.remembered.keep_only_latest();
    }

    /// Remembers only so many deleted keys from here on.
    pub(crate) fn remember(&mut self, deleted: usize) {
        self.table.remember(deleted);
        self.forget_excess(Time::ZERO);
        // Nothing is due before the start.
        self.deadlines.clear();
    }

    /// Draws from a new seed from here on.
    pub(crate) fn on_seed(&mut self, seed: [u8; 32]) {
        self.rng = Rng::new(seed, Stream::Kv);
    }

    /// Sends parcels under another epoch from here on.
    pub(crate) const fn on_new_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
    }

    /// What pings and acks tell of the table.
    pub(crate) const fn root(&self) -> KvSummary {
        if self.is_kept {
            KvSummary::new(self.comparison.root(), self.completeness.is_complete())
        } else {
            KvSummary::Silent
        }
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        soonest(self.deadlines.next(), self.comparison.sync.next_wake())
    }

    /// Whether this machine has nothing to do before [`next_wake`](Self::next_wake), if the tables of others are equal to its own.
    pub(crate) fn rests(&self) -> bool {
        // Without keys nothing is compared.
        let is_equal = self.comparison.root() == 0 || self.comparison.sync.rests();
        let is_complete = !self.is_kept || self.completeness.is_complete() && is_equal;
        is_complete
            && !self.has_met_nobody()
            && !self.hands_over()
            && !self.has_to_send()
            && !self.has_changes()
    }

    /// Whether something has changed of which the application was not told.
    pub(crate) fn has_changes(&self) -> bool {
        self.is_news || self.changes.has_untold()
    }

    /// Tells the application that something has changed, once in a call.
    pub(crate) fn tell_changes(&mut self, cx: &mut Ctx<'_>) {
        self.is_news = false;
        self.changes.tell();
        cx.out.notify(Notice::KvChanged);
    }

    pub(crate) fn on_started(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.completeness = Completeness::NoContact;
        self.lone_until = cx.now + initial_sync::lone_wait(cx.config);
        self.follow(peers, cx);
        self.arm_entries(cx);
        self.arm_persist(cx);
        if self.table.remembered.earlier().next().is_some() {
            self.deadlines.arm(Timer::Elders, cx.now, cx.now);
        }
        // What was due when the node stopped last is due again.
        self.comparison.arm_quiet(Timer::Quiet, &mut self.deadlines, cx);
    }

    /// Begins to count the time until the table is complete, once this node has met another member, or need not.
    pub(crate) fn follow(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if peers.may_publish().is_err() {
            return;
        }
        if let Some(until) = peers.expects_members(cx.now) {
            // Alone is not the first.
            return self.deadlines.arm(Timer::Complete, until, cx.now);
        }
        if core::mem::take(&mut self.is_new_cluster) && peers.has_no_seeds() {
            self.comparison.sync.start(cx);
            return self.become_complete();
        }
        let (next, due) = Completeness::met(cx.config, cx.now);
        self.completeness = next;
        self.deadlines.arm(Timer::Complete, due, cx.now);
        self.comparison.sync.start(cx);
        if self.compares_recent {
            self.start_asking(peers, cx);
        }
    }

    /// A member that was alone, and is told of others now, is no cluster of its own any more: it may lack what they have (rule D16).
    pub(crate) fn on_contacts(&mut self, peers: Peers<'_>) {
        if self.completeness.is_complete() && peers.is_in_group() && peers.may_publish().is_err() {
            self.completeness = Completeness::NoContact;
        }
    }

    /// Whether this node asks others for what it may lack. It exchanges nothing else with them then: all would come twice.
    fn is_asking(&self) -> bool {
        let is_young = matches!(self.completeness, Completeness::Syncing { .. });
        self.compares_recent && (is_young || self.hand_over.is_some())
    }

    /// Whether this node has started and met nobody yet.
    pub(crate) const fn has_met_nobody(&self) -> bool {
        matches!(self.completeness, Completeness::NoContact)
    }

    /// Stops when the node stops. The keys stay readable.
    pub(crate) fn on_stopped(&mut self, cx: &mut Ctx<'_>) {
        self.persist_last(cx);
        self.completeness = Completeness::Stopped;
        self.hand_over = None;
        self.comparison.sync.stop();
        self.series = None;
        self.parcels.clear();
        self.deadlines.clear();
    }

    pub(crate) fn on_member_back(&mut self, cx: &Ctx<'_>) {
        self.comparison.sync.on_member_back(cx);
    }

    pub(crate) fn on_member_gone(&mut self, id: NodeId) {
        self.comparison.sync.forget(id);
    }

    /// Updates the reasons to postpone anti-entropy. Call it before each event that can start an exchange.
    pub(crate) fn follow_transfers(&mut self, is_being_repaired: bool, flow: Flow, now: Time) {
        let reason = if is_being_repaired {
            Some(postpone::Reason::Repair)
        } else {
            self.is_backlogged(flow).then_some(postpone::Reason::Backlog)
        };
        self.postponement.update(reason, now);
    }

    fn is_postponed(&self, now: Time) -> bool {
        self.postponement.reason(now).is_some()
    }

    pub(crate) fn on_tick(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let is_postponed = self.is_postponed(cx.now);
        let is_asking = self.is_asking();
        let is_compared =
            |id| !is_postponed && peers.keeps_kv(id) && !(is_asking && peers.compares_recent(id));
        self.comparison.on_tick(|| peers.partner(&mut self.rng, is_compared), cx);
        while let Some(timer) = self.deadlines.pop_due(cx.now) {
            match timer {
                // `flush` sends them at the end of each event.
                Timer::Spread => {}
                Timer::Series if is_postponed => {
                    self.deadlines.arm(timer, cx.now + cx.config.membership.reconcile_interval, cx.now);
                }
                Timer::Series => {
                    if let Some(with) = self.series.take().filter(|with| peers.keeps_kv(with.id)) {
                        self.comparison.compare_now(with, cx);
                    }
                }
                Timer::Quiet => self.on_quiet_due(cx),
                Timer::Entry => self.on_entries_due(cx),
                Timer::Ask => self.ask(peers, cx),
                Timer::Complete => self.on_complete_due(peers, cx),
                Timer::Persist => self.persist(cx),
                Timer::Compact => self.compact(cx),
                Timer::Elders => self.on_elders_due(peers, cx),
                Timer::Forgetful => self.tell_forgetful(cx),
            }
        }
    }

    /// Compares the root that a member has sent with a ping or an ack.
    pub(crate) fn on_root(&mut self, from: Partner, told: KvSummary, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let (root, is_complete) = match told {
            KvSummary::Silent => return,
            KvSummary::Unused if self.comparison.root() == 0 && self.completeness.is_complete() => return,
            KvSummary::Unused => (0, true),
            KvSummary::Root { root, is_complete } => (root, is_complete),
        };
        if !self.is_kept || cx.now < self.full_until || !peers.keeps_kv(from.id) {
            return;
        }
        if self.is_asking() && peers.compares_recent(from.id) {
            if is_complete {
                self.on_complete_member(from, peers, cx);
            }
            return;
        }
        if root == self.comparison.root() && is_complete && self.completeness.may_end(cx.now) {
            self.become_complete();
        }
        // Who may lack keys asks for them itself.
        if is_complete || root == self.comparison.root() || !self.completeness.is_complete() {
            let config = cx.config;
            let partner = (!self.is_postponed(cx.now)).then_some(from);
            self.comparison.on_root(from.id, root, || partner, || peers.spread_time(config), cx);
        }
    }

    /// Takes the entries of a parcel.
    pub(crate) fn on_parcel(
        &mut self,
        from: NodeId,
        id: StoreWrite,
        bytes: &[u8],
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let entries = match KvEntries::read(bytes) {
            Ok(entries) if self.is_kept => entries,
            Ok(_) => return cx.stats.dropped_invalid += 1,
            Err(error) => return cx.stats.count_undecodable(error),
        };
        if id.owner == self.me {
            return;
        }
        if entries.iter().any(|item| item.stamp >= STAMP_END) {
            return cx.stats.count_misbehavior(Misbehavior::Stamp);
        }
        let (mut is_new, mut old) = (false, Vec::new());
        for item in entries.iter() {
            self.stamps.see(item.stamp);
            let key = Key::from(item.key);
            let entry = entry::Entry::read(&item, cx.now);
            let is_old = self.is_long_ago(entry.stamp, cx);
            let returns = is_old && entry.is_value() && self.table.get(item.key).is_none();
            if self.take(&key, entry, entries.purpose, cx) {
                is_new = true;
                if returns && self.completeness.is_complete() {
                    self.tell_return(&key, cx);
                }
            } else if self.has_elders && entries.purpose != KvPurpose::Fresh {
                old.push(key);
            }
        }
        if !old.is_empty() {
            self.answer_old(id.owner, old, cx);
        }
        let is_answer = self.is_asking() && peers.compares_recent(from);
        if is_answer && is_new && id.owner == from {
            self.ask_again(from, entries.purpose, peers, cx);
        }
        if let KvPurpose::Repair { has_more } = entries.purpose {
            if is_new {
                self.on_missing();
                // What one member has missed, others may have missed as well.
                self.comparison.sync.find(cx);
            }
            // Who has no room would be sent the same again and again.
            if has_more && is_new && cx.now >= self.full_until && !is_answer {
                self.series = peers.receiver(from).map(|addr| Partner { id: from, addr });
            }
            if self.series.is_some_and(|with| with.id == from) {
                self.deadlines.arm(Timer::Series, cx.now + SERIES_PAUSE, cx.now);
            }
        }
    }

    /// Merges another member's entry if it is newer than the local one, and returns whether it was.
    fn take(&mut self, key: &Key, entry: entry::Entry, purpose: KvPurpose, cx: &mut Ctx<'_>) -> bool {
        if !self.table.has_room(key, &entry, cx.config.store.quota_bytes as usize) {
            cx.stats.kv_refused += 1;
            self.full_until = cx.now + FULL_PAUSE;
            return false;
        }
        // A value that has ended, and of whose end nobody was told yet, counts as well.
        let was_shown = self.table.get(key.as_str()).is_some_and(entry::Entry::is_value);
        let is_visible = entry.value(cx.now).is_some();
        let taken = self.table.take(key, entry);
        let is_shown = || self.table.get(key.as_str()).is_some_and(entry::Entry::is_value);
        let is_news = match taken {
            MergeResult::Older => return false,
            MergeResult::Same => was_shown && !is_shown(),
            MergeResult::Newer => was_shown || is_visible,
        };
        if is_news {
            self.changes.push(key.clone());
        }
        if taken == MergeResult::Newer {
            self.on_changed(key, purpose, cx);
        } else if self.disk.waits {
            // It is not only on this disk.
            self.compare(id_of(key));
        }
        self.arm_entries(cx);
        taken == MergeResult::Newer
    }

    /// Notes that a key has another entry. One that was written a moment ago leaves the comparison until it is quiet: a key that
    /// changes all the time would differ all the time.
    fn on_changed(&mut self, key: &Key, purpose: KvPurpose, cx: &Ctx<'_>) {
        match purpose {
            KvPurpose::Fresh => {
                self.comparison.set(id_of(key), None);
                if self.comparison.touch(id_of(key), cx.now) {
                    self.comparison.arm_quiet(Timer::Quiet, &mut self.deadlines, cx);
                }
            }
            KvPurpose::Repair { .. } => self.compare(id_of(key)),
        }
        self.disk.on_changed(key);
        self.forget_excess(cx.now);
        self.arm_persist(cx);
    }

    /// Forgets what was deleted or has ended first, if too much is remembered.
    fn forget_excess(&mut self, now: Time) {
        while let Some((key, forgotten)) = self.table.balance() {
            if forgotten.is_some() || self.has_elders {
                self.compare(id_of(&key));
            }
            match forgotten {
                None => self.deadlines.arm_by(Timer::Elders, now, now),
                Some(entry) => {
                    if entry.lasts() && entry.until > now {
                        let due = self.forgetful.map_or(now, |told| told + FORGETFUL_PAUSE);
                        self.deadlines.arm_by(Timer::Forgetful, due, now);
                    }
                    self.disk.on_forgotten(&key, entry);
                }
            }
        }
    }

    /// Tells the application for how long deletes hold.
    fn tell_forgetful(&mut self, cx: &mut Ctx<'_>) {
        if let Some(after) = self.forgets_after(cx.now) {
            self.forgetful = Some(cx.now);
            cx.out.notify(Notice::KvForgetful { after });
        }
    }

    /// The age of the earliest delete that is remembered, if there is no room for another one.
    fn forgets_after(&self, now: Time) -> Option<Duration> {
        let first = self.table.remembered.first_of_full()?;
        Some(Duration::from_nanos(self.stamps.clock(now).saturating_sub(first)))
    }

    /// Ends the values whose time has come, and forgets what was deleted or has ended long ago (rules D10 and D11).
    fn on_entries_due(&mut self, cx: &Ctx<'_>) {
        while let Some(key) = self.table.pop_due(cx.now) {
            match self.table.end(&key, cx.config.store.kv_grace) {
                Some(Due::Ended) => self.changes.push(key),
                Some(Due::Forgotten(entry)) => {
                    self.compare(id_of(&key));
                    self.disk.on_forgotten(&key, entry);
                }
                None => {}
            }
        }
        self.forget_excess(cx.now);
        self.arm_entries(cx);
    }

    fn arm_entries(&mut self, cx: &Ctx<'_>) {
        if let Some(at) = self.table.next_due() {
            self.deadlines.arm_by(Timer::Entry, at, cx.now);
        }
    }

    /// Whether a write is so old that a delete after it may be forgotten.
    fn is_long_ago(&self, stamp: u64, cx: &Ctx<'_>) -> bool {
        stamp.saturating_add(nanos(cx.config.store.kv_grace)) < self.stamps.clock(cx.now)
    }

    /// Tells the application of a value that may have been deleted long ago.
    fn tell_return(&mut self, key: &Key, cx: &mut Ctx<'_>) {
        let (since, count) = &mut self.returns;
        if cx.now.since(*since) >= Duration::from_secs(60) {
            (*since, *count) = (cx.now, 0);
        }
        if *count < KV_RETURNS_TOLD_MAX {
            *count += 1;
            cx.out.notify(Notice::KvReturned { key: key.as_str().to_string().into() });
        }
    }

    pub(crate) fn check(&self) {
        self.table.check();
        self.comparison.busy().check();
        self.disk.check();
        assert!(self.comparison.len() <= self.table.len(), "only keys that are known are compared");
        assert!(self.parcels.is_empty(), "what is to be sent was handed over");
    }
}
