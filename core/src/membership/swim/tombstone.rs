//! Tombstones: the entries of members that are Down or Left, and how they expire (rules B3 and B11).
//!
//! ```text
//! verdict ── forget_after / 2 ──► retired ── forget_after / 2 ──► forgotten
//!   hashed, spread, shown           only sent in response to an older Alive
//! ```
//!
//! Every verdict carries its age, so a member's tombstone expires at about the same time on all nodes.
//!
//! Beyond the limits, the oldest tombstones are retired early or evicted. Nodes order simultaneous verdicts
//! differently, and may have different limits. To make the root hashes converge, a node that is offered a
//! tombstone which it no longer spreads returns the verdict with the age of retirement.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::rules::Claim;
use super::table::{Entry, Stage, Update};
use super::{Members, Source, Timer};
use crate::api::config::Config;
use crate::api::member::MemberChange;
use crate::base::id::{MemberState, NodeId};
use crate::base::sorted::SortedSet;
use crate::base::time::{Time, nanos};
use crate::transport::context::{Ctx, Signal};
use crate::transport::reconcile::MEMBERS;
use crate::wire::{Delta, Trust, Verdict};

/// However low `tombstones_max` is, this many tombstones are spread if `members_max` allows as many members.
/// The sides of a partition then keep each other's records and data.
const SPREADING_MIN: u32 = 1_024;

const DEPARTED: [MemberState; 2] = [MemberState::Left, MemberState::Down];
/// A tombstone spreads for its lifetime divided by this, so that it stops long before any member forgets it.
const SPREADING_TIME_DIVISOR: u64 = 2;
/// Each limit allows this many tombstones per member of the roster, which leaves room for other members.
const ROOM_PER_LISTED_MEMBER: usize = 2;
/// With more spreading tombstones than the limit divided by this, peers may have stopped spreading some.
const CROWDED_DIVISOR: usize = 2;
/// The age of a verdict is in milliseconds.
const NANOS_PER_MILLI: u64 = 1_000_000;

/// What a node remembers about the tombstones that it has dropped.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct TombstoneHistory {
    /// The greatest epoch of any tombstone so far.
    epoch_max: u64,
    has_forgotten: bool,
    /// The timestamp of the newest verdict that a limit has displaced from the root hash.
    horizon: Option<u64>,
    /// The verdicts of the current datagram that its sender should retire.
    #[serde(skip)]
    pub(super) retirements: Vec<Verdict>,
}

/// Returns the age in nanoseconds at which a stage ends.
fn end_of(stage: Stage, config: &Config) -> u64 {
    let lifetime = nanos(config.membership.forget_after);
    if stage == Stage::Spreading { lifetime / SPREADING_TIME_DIVISOR } else { lifetime }
}

impl Members {
    /// Stores a Down or Left verdict about an unknown member, so that an older Alive is not accepted later
    /// (rules B2, B3 and B11).
    pub(super) fn keep_tombstone(&mut self, verdict: &Verdict, age: u64, source: &Source, cx: &mut Ctx<'_>) {
        let Verdict { id, incarnation, state, removed, .. } = *verdict;
        if state.is_live() || age >= end_of(Stage::Spreading, cx.config) {
            return;
        }
        if self.is_behind_horizon(age, cx) && !self.roster.listed.contains(&id) {
            return;
        }

        self.table.insert(id, Claim::new(incarnation, state), cx.now.as_nanos().wrapping_sub(age));
        if removed && state == MemberState::Left {
            self.table.set_removed(id);
        }
        self.enqueue_received(id, Update::Verdict, source, cx);
        self.count_departure(id, cx);
        self.on_tombstone(id, cx);
    }

    /// Returns whether a verdict is about as old as one that a limit has displaced, or older.
    ///
    /// A verdict seems younger after each transmission. Without a margin, two nodes could replace each other's
    /// oldest tombstones forever.
    fn is_behind_horizon(&self, age: u64, cx: &Ctx<'_>) -> bool {
        let margin = nanos(cx.config.membership.probe_interval);
        self.history.horizon.is_some_and(|horizon| age + margin >= cx.now.as_nanos().wrapping_sub(horizon))
    }

    /// Applies the lifetime and the limits after a tombstone was created or changed. If half of its lifetime
    /// has already passed, this node stops spreading it immediately, as the other members have done.
    pub(super) fn on_tombstone(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id) else { return };
        self.history.epoch_max = self.history.epoch_max.max(entry.incarnation().epoch);
        if !entry.is_retired_tombstone() && entry.age(cx.now) >= end_of(Stage::Spreading, cx.config) {
            self.retire(id, cx);
        }

        self.trim_tombstones(cx);
        self.arm_expiry(cx);
    }

    /// Returns when the oldest tombstone of a stage reaches the end of that stage, and its member.
    fn next_to_end(&self, stage: Stage, cx: &Ctx<'_>) -> Option<(Time, NodeId)> {
        let entry = self.table.oldest_tombstone(stage, &DEPARTED, &SortedSet::new())?;
        let remaining = end_of(stage, cx.config).saturating_sub(entry.age(cx.now));
        Some((cx.now + Duration::from_nanos(remaining), entry.id()))
    }

    pub(super) fn arm_expiry(&mut self, cx: &Ctx<'_>) {
        let ends = [Stage::Spreading, Stage::Retired].map(|stage| self.next_to_end(stage, cx));
        if let Some(at) = ends.into_iter().flatten().map(|(at, _)| at).chain(self.table.next_expiry()).min() {
            self.deadlines.arm(Timer::Expiry, at, cx.now);
        }
    }

    /// Moves the tombstones that are due to their next stage.
    pub(super) fn expire(&mut self, cx: &mut Ctx<'_>) {
        while let Some((_, id)) = self.next_to_end(Stage::Spreading, cx).filter(|(at, _)| *at <= cx.now) {
            self.retire(id, cx);
        }
        while let Some((_, id)) = self.next_to_end(Stage::Retired, cx).filter(|(at, _)| *at <= cx.now) {
            self.forget(id, cx);
        }
        while let Some(id) = self.table.pop_expiry(cx.now) {
            self.expire_incompatible(id, cx);
        }

        self.arm_expiry(cx);
    }

    /// Purges a member with an incompatible protocol after `forget_after` without an update. No compatible
    /// node probes that member, so nothing else would remove its entry (rule B5).
    fn expire_incompatible(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| entry.is_incompatible()) else { return };

        // A tombstone has its own lifetime, but its member may return before that ends.
        let updated_at = if entry.is_live() { entry.last_heard() } else { cx.now };
        let end = updated_at + cx.config.membership.forget_after;
        if end > cx.now {
            return self.table.expire_at(id, end);
        }

        self.sync.forget(id);
        cx.signals.push(Signal::MemberGone(id));
        self.forget(id, cx);
    }

    /// Returns whether a member is live already, or there is room for it (rule B11).
    pub(super) fn has_room_for(&self, id: NodeId, config: &Config) -> bool {
        // Otherwise a waiting joiner would take the place of a failed voter, and exclude it permanently.
        let reserve = if self.roster.listed.contains(&id) { self.roster.listed.len() } else { 0 };

        self.table.members() < config.membership.members_max as usize + reserve
            || self.table.get(id).is_some_and(Entry::is_live)
    }

    /// Like [`has_room_for`](Self::has_room_for), but counts a refusal.
    pub(super) fn may_be_live(&self, id: NodeId, cx: &mut Ctx<'_>) -> bool {
        let is_allowed = self.has_room_for(id, cx.config);
        cx.stats.ignored_table_full += u64::from(!is_allowed);
        is_allowed
    }

    /// Returns how many tombstones the table may hold. They may use the room that live members do not need.
    pub(super) fn tombstone_limit(&self, config: &Config) -> usize {
        let unused = (config.membership.members_max as usize).saturating_sub(self.table.members());
        self.with_room_for_roster(config.membership.tombstones_max as usize + unused)
    }

    /// Returns how many tombstones may be in the root hash, and are therefore sent to every joiner.
    fn spreading_limit(&self, config: &Config) -> usize {
        let floor = config.membership.members_max.min(SPREADING_MIN);
        self.with_room_for_roster(config.membership.tombstones_max.max(floor) as usize)
    }

    /// Returns how many tombstones both limits allow in the root hash.
    pub(super) fn shared_tombstones_max(&self, config: &Config) -> usize {
        self.spreading_limit(config).min(self.tombstone_limit(config))
    }

    /// Raises a limit so that the roster's tombstones, which are never displaced, take at most half of it.
    fn with_room_for_roster(&self, limit: usize) -> usize {
        limit.max(ROOM_PER_LISTED_MEMBER * self.roster.listed.len())
    }

    /// Retires and evicts the tombstones that exceed the limits (rule B11).
    pub(super) fn trim_tombstones(&mut self, cx: &mut Ctx<'_>) {
        while self.table.spreading_tombstones() > self.spreading_limit(cx.config) {
            self.retire_oldest(cx);
        }

        while self.table.tombstones() > self.tombstone_limit(cx.config) {
            // Left comes before Down, because healing needs the address of a Down member.
            let oldest = |state| self.table.oldest_tombstone(Stage::Retired, &[state], &self.roster.listed);
            match DEPARTED.into_iter().find_map(oldest).map(Entry::id) {
                Some(id) => {
                    cx.stats.tombstones_evicted += 1;
                    self.forget(id, cx);
                }
                None => self.retire_oldest(cx),
            }
        }
    }

    /// Retires the oldest tombstone early. Its state does not matter: a fresh leave must have time to spread.
    fn retire_oldest(&mut self, cx: &mut Ctx<'_>) {
        let oldest = self.table.oldest_tombstone(Stage::Spreading, &DEPARTED, &self.roster.listed);
        let oldest = oldest.expect("the roster takes at most half of a limit");
        let id = oldest.id();
        let claim = oldest.claim();

        let now = cx.now.as_nanos();
        let age = oldest.age(cx.now);
        if self.history.horizon.is_none_or(|horizon| age < now.wrapping_sub(horizon)) {
            self.history.horizon = Some(now.wrapping_sub(age));
        }

        let age = age.max(end_of(Stage::Spreading, cx.config));
        self.table.set_verdict(id, claim, now.wrapping_sub(age));
        self.retire(id, cx);
    }

    fn retire(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        self.notify(id, MemberChange::Forgotten, cx);
        cx.signals.push(Signal::MemberExpired(id));
        self.table.retire_tombstone(id);
        self.table.cancel_update(id);
    }

    /// Purges all state of a member.
    fn forget(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        self.history.has_forgotten = true;
        if let Some(entry) = self.table.get(id).filter(|entry| entry.state() == MemberState::Down) {
            self.unseen.on_failure_forgotten(entry.incarnation().epoch);
        }

        cx.signals.push(Signal::MemberExpired(id));
        self.table.remove(id);
        self.failure_reports.remove(&id);
        self.flap_counts.forget(id);
        self.forget_unlisted(id);
        self.deadlines.cancel(Timer::Admit(id));
        self.deadlines.cancel(Timer::Probation(id));
    }

    /// Returns whether an unknown process with this epoch may have departed without a tombstone here.
    ///
    /// A process that has started after all departed ones cannot be among them. A joiner drops nothing itself,
    /// but a large number of tombstones suggests that its peers have stopped spreading older ones.
    pub(super) fn may_lack_tombstone(&self, epoch: u64, config: &Config) -> bool {
        let is_crowded = || {
            let limit = self.shared_tombstones_max(config);
            self.history.horizon.is_some() || self.table.spreading_tombstones() > limit / CROWDED_DIVISOR
        };
        epoch <= self.history.epoch_max
            && (self.history.has_forgotten || self.sync.has_converged() && is_crowded())
    }

    /// Prepares a response to a reconciled verdict that its sender still spreads, although this node does not.
    pub(super) fn prepare_retirement(&mut self, verdict: &Verdict, source: &Source, cx: &Ctx<'_>) {
        if verdict.state.is_live() || !source.delta || source.trust != Trust::Validated {
            return;
        }

        let age =
            u32::try_from(end_of(Stage::Spreading, cx.config).div_ceil(NANOS_PER_MILLI)).unwrap_or(u32::MAX);
        if verdict.age < age && self.table.get(verdict.id).is_none_or(Entry::is_retired_tombstone) {
            let latest = self.verdict_of(verdict.id, cx.now).unwrap_or(*verdict);
            self.history.retirements.push(Verdict { age: age.max(latest.age), ..latest });
        }
    }

    /// Sends the prepared retirements. The next exchange finds those that do not fit into one datagram.
    pub(super) fn send_retirements(&mut self, source: &Source, cx: &mut Ctx<'_>) {
        if self.history.retirements.is_empty() {
            return;
        }

        let mut datagram = cx.short_datagram(source.from, source.sender);
        datagram.push(&Delta { table: MEMBERS }.into());
        for verdict in core::mem::take(&mut self.history.retirements) {
            datagram.push(&verdict.into());
        }
        datagram.send_alone();
    }
}
