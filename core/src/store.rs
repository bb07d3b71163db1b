//! Member maps: each member owns a key-value map, which is replicated to all other members.
//!
//! Replication is eventually consistent. Write to this node's map with
//! [`Command::Write`](crate::Command::Write), and read all maps with [`Node::store`](crate::Node::store). For
//! keys that outlive their writer, see the [KV store](crate::kv). The protocol is based on Scuttlebutt (van
//! Renesse et al., LADIS 2008) and is specified in part D of `bruit::guides::rules`.
//!
//! ```text
//! write ─► local map ─► segment ─► relay to all ─► extends the replica ─► visible, and reported to watchers
//!                                       │                    ▲
//!                                       └─ lost, too early ──┤
//!         map versions differ ─► pull ─► segments ───────────┘
//! ```
//!
//! Each write increments the map's version. A segment contains all changes between two versions, so a replica
//! that applies a segment on top of its current version misses nothing. Only the owner discards tombstones.
//! It does so by raising the map's *floor*, the version up to which tombstones are purged. The floor
//! replicates with the map, so a deleted key never reappears.
//!
//! # Source layout
//!
//! Files: `map` (one map at one version), `replica` (a copy, and partly received updates), `frontiers` (which
//! maps differ), `pulls` (what to request), `local` (commands and the local map), `read` (public views).

mod entries;
mod frontiers;
mod local;
mod map;
mod pulls;
mod read;
mod replica;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::Boot;
use crate::base::changes::Changes;
use crate::base::deadlines::{Deadlines, soonest};
use crate::base::id::{NodeId, Slot};
use crate::base::key::Key;
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::broadcast::StorePayload;
use crate::config::Config;
use crate::context::Ctx;
use crate::error::{ConfigError, Misbehavior};
use crate::membership::Peers;
use crate::reconcile::{Comparison, FRONTIERS, Partner};
use crate::wire::{Position, Scuttle, Segment, StoreWrite};
use local::LocalMap;
use map::Map;
use pulls::Pulls;
use replica::{ApplyResult, Replica};

pub use crate::base::changes::{Cursor, Resync};
pub use read::{Change, Holding, Maps, Revision, Snapshot, Usage, Value};

/// The bytes of segments that answer one pull, shared by the maps that it names.
const SERVED_BYTES: usize = 48 * 1_024;
/// The least share of one map.
const SHARE_BYTES_MIN: usize = 1_024;
/// The map of a former process is dropped after this time, unless the new one publishes its own.
const FORMER_KEPT: Duration = Duration::from_secs(30);
/// No correct member reaches this timestamp, so a segment that contains it is rejected (rule D6).
const STAMP_END: u64 = 1 << 62;
/// The Lamport clock follows received timestamps up to this value. The distance to [`STAMP_END`] keeps local
/// writes valid after an invented timestamp.
const STAMP_FOLLOWED_MAX: u64 = 1 << 61;
/// Above [`STAMP_FOLLOWED_MAX`], one segment advances the Lamport clock by at most this much.
const STAMP_STEP_MAX: u64 = 1 << 24;

/// The deadlines of the store. Those that are due together fire in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Timer {
    /// Own writes must be sent.
    Spread,
    /// Something missing must be asked for.
    Pull,
    /// A map has been quiet for long enough that its frontier is compared.
    Quiet,
    /// A value of this owner ends.
    End(NodeId),
    /// The map of a former process is dropped.
    Former(NodeId),
    /// Own deleted keys may be forgotten.
    Purge,
    /// The local map must be written to disk.
    Persist,
}

/// The store of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Store {
    me: NodeId,
    /// The replicas of all maps, including the local map.
    maps: BTreeMap<NodeId, Replica>,
    /// The key of the hashes of all maps.
    secret: u64,
    own: LocalMap,
    /// The greatest Lamport stamp that was given here or received.
    stamp: u64,
    frontiers: Comparison,
    pulls: Pulls,
    changes: Changes<(NodeId, Key)>,
    /// Whether a map may have become current or ceased to be, which needs a notice even if no key has changed.
    has_new_epoch: bool,
    keeps_left: bool,
    /// Segments that the broadcast is to bring to others.
    parcels: VecDeque<StorePayload>,
    deadlines: Deadlines<Timer>,
    rng: Rng,
}

impl Store {
    pub(crate) fn new(boot: &Boot, epoch: u64, config: &Config) -> Result<Self, ConfigError> {
        let mut rng = Rng::new(boot.seed, Stream::Store);
        let mut store = Self {
            me: boot.id,
            maps: BTreeMap::new(),
            secret: rng.next_u64(),
            own: LocalMap::new(epoch),
            stamp: 0,
            frontiers: Comparison::new(FRONTIERS),
            pulls: Pulls::default(),
            changes: Changes::new(rng.next_u64()),
            has_new_epoch: false,
            keeps_left: config.store.keep_left,
            parcels: VecDeque::new(),
            deadlines: Deadlines::new(),
            rng,
        };
        if let Some((slot, bytes)) = boot.restored.iter().find(|(slot, _)| *slot == Slot::Map) {
            store.restore(bytes).ok_or(ConfigError::Restored { slot: *slot })?;
            store.own.waits = boot.restored.iter().any(|(slot, _)| *slot == Slot::Roster);
        }
        Ok(store)
    }

    /// Draws from a new seed from here on.
    pub(crate) fn on_seed(&mut self, seed: [u8; 32]) {
        self.rng = Rng::new(seed, Stream::Store);
    }

    /// The root of the fingerprint tree of the frontiers.
    pub(crate) const fn root(&self) -> u64 {
        self.frontiers.root()
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        soonest(self.deadlines.next(), self.frontiers.sync.next_wake())
    }

    /// Whether this machine has nothing to do before [`next_wake`](Self::next_wake), if the tables of others are equal to its own.
    pub(crate) fn rests(&self) -> bool {
        !self.has_to_send() && !self.has_changes() && self.frontiers.sync.rests()
    }

    /// Whether something has changed of which the application was not told.
    pub(crate) fn has_changes(&self) -> bool {
        self.changes.has_untold() || self.has_new_epoch
    }

    /// Whether the unreported changes may affect a key with this prefix.
    pub(crate) fn has_changes_under(&self, prefix: &str) -> bool {
        self.has_new_epoch
            || self.changes.may_have_untold(|(_, key)| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Tells the application that something has changed, once in a call.
    pub(crate) fn tell_changes(&mut self, cx: &mut Ctx<'_>) {
        self.changes.tell();
        self.has_new_epoch = false;
        cx.out.notify(Notice::StoreChanged);
    }

    /// Whether the broadcast is to send something, or something was written that was not sent yet.
    pub(crate) fn has_to_send(&self) -> bool {
        self.has_unsent() || !self.parcels.is_empty()
    }

    /// Removes and returns the next parcel that the broadcast is to send.
    pub(crate) fn pop_parcel(&mut self) -> Option<StorePayload> {
        self.parcels.pop_front()
    }

    /// Does what is due. `lateness` is that of what this node sends.
    pub(crate) fn on_tick(&mut self, lateness: Duration, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.frontiers.on_tick(|| peers.partner(&mut self.rng, |_| true), cx);
        while let Some(timer) = self.deadlines.pop_due(cx.now) {
            match timer {
                // `flush` sends them at the end of each event.
                Timer::Spread => {}
                Timer::Pull => self.pull(lateness, peers, cx),
                Timer::Quiet => self.on_quiet_due(peers, cx),
                Timer::End(owner) => self.on_end(owner, cx),
                Timer::Former(owner) => self.on_former_due(owner, peers, cx),
                Timer::Purge => self.purge(cx),
                Timer::Persist => self.persist(cx),
            }
        }
    }

    pub(crate) fn on_message(
        &mut self,
        from: Partner,
        message: &Scuttle<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        if !peers.is_in_group() {
            cx.stats.dropped_stopped += 1;
            return;
        }
        match message {
            Scuttle::Frontiers(frontiers) => {
                frontiers.iter().for_each(|frontier| self.on_frontier(from, frontier, peers, cx));
            }
            Scuttle::Pull(pull) => {
                let positions: Vec<Position> = pull.iter().collect();
                self.serve(from, &positions, cx);
            }
        }
    }

    /// The epoch in which a member may have written its map: that of its record. `None` if it has none that is accepted (rule D2).
    fn epoch_of(&self, owner: NodeId, peers: Peers<'_>) -> Option<u64> {
        if owner == self.me {
            return Some(self.own.epoch);
        }
        peers.writes_in(owner).filter(|_| self.keeps_left || !peers.has_left(owner))
    }

    /// Takes a segment that has arrived in a parcel (rule D2).
    pub(crate) fn on_segment(
        &mut self,
        from: NodeId,
        StoreWrite { owner, epoch, .. }: StoreWrite,
        bytes: &[u8],
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let segment = match Segment::read(bytes) {
            Ok(segment) => segment,
            Err(error) => return cx.stats.count_undecodable(error),
        };
        if owner == self.me || self.epoch_of(owner, peers) != Some(epoch) {
            return;
        }
        let greatest = segment.parts().map(|part| part.stamp).max().unwrap_or(0);
        if greatest >= STAMP_END {
            return cx.stats.count_misbehavior(Misbehavior::Stamp);
        }
        let followed_max = STAMP_FOLLOWED_MAX.max(self.stamp.saturating_add(STAMP_STEP_MAX));
        self.stamp = self.stamp.max(greatest.min(followed_max));
        let was_asked = self.pulls.has_asked(owner);
        match self.take(owner, epoch, &segment, cx.now, cx) {
            ApplyResult::Known => {}
            ApplyResult::Gap => {
                let wait = cx.config.broadcast.request_delay;
                self.pulls.note(owner, (epoch, segment.until), from, wait, cx);
                if let Some(replica) = self.maps.get_mut(&owner) {
                    replica.keep_early(epoch, segment.from, bytes, cx.now);
                }
            }
            ApplyResult::Part | ApplyResult::Complete(_) => {
                self.take_early(owner, epoch, cx);
                self.pulls.note(owner, (epoch, segment.until), from, Duration::ZERO, cx);
                self.pulls.on_part(owner, from, cx);
            }
        }
        if let Some(replica) = self.maps.get_mut(&owner) {
            replica.note_writer(peers.process(owner));
            self.pulls.on_version(owner, (replica.map.epoch, replica.map.version));
        }
        if was_asked && !self.pulls.has(owner) {
            // What one member has missed, others may have missed as well: it takes part in the comparison at once, and the next
            // exchange follows.
            self.compare(owner, peers);
            self.frontiers.sync.find(cx);
        }
        self.arm_pull(cx);
    }

    fn take(
        &mut self,
        owner: NodeId,
        epoch: u64,
        segment: &Segment<'_>,
        came: Time,
        cx: &mut Ctx<'_>,
    ) -> ApplyResult {
        let replica = self.maps.entry(owner).or_insert_with(|| Replica::new(Map::new(0, self.secret)));
        if replica.bytes() > cx.config.store.quota_bytes as usize * 3 {
            // The visible map, and one that is on its way, whose parts were cut at different times. A correct owner never has
            // more, and what is too much is dropped.
            replica.abandon();
            cx.stats.count_misbehavior(Misbehavior::Oversized);
            return ApplyResult::Known;
        }
        let before = replica.map.epoch;
        let taken = replica.take(epoch, segment, came, cx.now);
        self.has_new_epoch |= replica.map.epoch != before;
        if let ApplyResult::Complete(changed) = &taken {
            self.on_changed(owner, changed, cx);
        }
        taken
    }

    /// Takes the segments that have overtaken the one that has just come.
    fn take_early(&mut self, owner: NodeId, epoch: u64, cx: &mut Ctx<'_>) {
        while let Some((bytes, came)) = self.maps.get_mut(&owner).and_then(|replica| replica.pop_early(epoch))
        {
            if let Ok(segment) = Segment::read(&bytes) {
                self.take(owner, epoch, &segment, came, cx);
            }
        }
    }

    /// Notes that a map has a new version, in which these keys have changed.
    fn on_changed(&mut self, owner: NodeId, keys: &[Key], cx: &Ctx<'_>) {
        keys.iter().for_each(|key| self.changes.push((owner, key.clone())));
        if self.frontiers.touch(owner, cx.now) {
            self.frontiers.arm_quiet(Timer::Quiet, &mut self.deadlines, cx);
        }
        if let Some(at) = self.maps.get(&owner).and_then(|replica| replica.map.next_end()) {
            self.deadlines.arm(Timer::End(owner), at, cx.now);
        }
    }

    /// Hides expired values, and deletes those in the local map (rule D5).
    fn on_end(&mut self, owner: NodeId, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get_mut(&owner) else { return };
        let ended: Vec<Key> = core::iter::from_fn(|| replica.map.pop_ended(cx.now)).collect();
        if owner == self.me {
            self.delete(&ended, cx);
        } else {
            ended.into_iter().for_each(|key| self.changes.push((owner, key)));
        }
        if let Some(at) = self.maps.get(&owner).and_then(|replica| replica.map.next_end()) {
            self.deadlines.arm(Timer::End(owner), at, cx.now);
        }
    }

    fn arm_pull(&mut self, cx: &Ctx<'_>) {
        if let Some(at) = self.pulls.next() {
            self.deadlines.arm_by(Timer::Pull, at, cx.now);
        }
    }

    fn pull(&mut self, lateness: Duration, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Self { maps, pulls, rng, .. } = self;
        for owner in pulls.give_up() {
            maps.get_mut(&owner).into_iter().for_each(Replica::abandon);
        }
        let position = |owner, epoch| maps.get(&owner).map_or((0, 0), |replica| replica.position(epoch));
        pulls.on_due(lateness, position, rng, peers, cx);
        self.arm_pull(cx);
    }

    /// Sends a member what it lacks of some maps, the shares of all maps alike.
    fn serve(&mut self, to: Partner, positions: &[Position], cx: &mut Ctx<'_>) {
        let share = (SERVED_BYTES / positions.len().max(1)).max(SHARE_BYTES_MIN);
        for &Position { owner, epoch, floor, from } in positions {
            let Some(replica) = self.maps.get(&owner).filter(|replica| replica.map.epoch == epoch) else {
                continue;
            };
            if owner == self.me && self.own.waits {
                continue;
            }
            let map = &replica.map;
            if map.version <= from || map.version == 0 {
                continue;
            }
            // Tombstones below the floor are gone, so the reader must start from the beginning (rule D1).
            let from = if from >= map.floor || floor == map.floor { from } else { 0 };
            let bytes = map.cut(from, share, cx.now);
            let id = StoreWrite::new(owner, epoch, self.rng.next_u64());
            self.parcels.push_back(StorePayload { id, to: Some(to.id), bytes });
            cx.stats.maps_served += 1;
        }
    }

    /// Compares a member's map again, because the member has moved to a new epoch.
    pub(crate) fn on_member_epoch(&mut self, id: NodeId, peers: Peers<'_>, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get_mut(&id).filter(|_| id != self.me) else { return };
        replica.note_writer(peers.process(id));
        self.has_new_epoch = true;
        if peers.writes_in(id).is_some_and(|epoch| epoch > replica.map.epoch)
            && replica.former_until.is_none()
        {
            let until = cx.now + FORMER_KEPT;
            replica.former_until = Some(until);
            self.deadlines.arm(Timer::Former(id), until, cx.now);
        }
        self.compare(id, peers);
    }

    /// Drops the map of a former process whose successor has published none (rule D4).
    fn on_former_due(&mut self, owner: NodeId, peers: Peers<'_>, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get(&owner).filter(|replica| replica.former_until.is_some()) else {
            return;
        };
        let epoch = peers.writes_in(owner);
        if replica.is_coming_in(epoch) && self.pulls.has(owner) {
            self.deadlines.arm(Timer::Former(owner), cx.now + FORMER_KEPT, cx.now);
        } else if epoch != Some(replica.map.epoch) {
            self.forget(owner);
        }
    }

    /// Drops the map of a member that has left, unless the settings keep it.
    pub(crate) fn on_member_left(&mut self, id: NodeId) {
        if id != self.me && !self.keeps_left {
            self.forget(id);
        }
    }

    /// Notes that nothing is sent to a member any more, and that readers may not see it.
    pub(crate) fn on_member_gone(&mut self, id: NodeId, peers: Peers<'_>) {
        self.frontiers.sync.forget(id);
        if !peers.is_visible(id) {
            self.tell_again(id);
        }
    }

    /// Whether another member has a newer version of some map than this node.
    pub(crate) fn is_missing_maps(&self) -> bool {
        self.pulls.len() > 0
    }

    pub(crate) fn on_member_back(&mut self, cx: &Ctx<'_>) {
        self.frontiers.sync.on_member_back(cx);
    }

    /// Drops the map of a member, because its record is no longer shared.
    pub(crate) fn on_member_expired(&mut self, id: NodeId) {
        if id != self.me {
            self.forget(id);
        }
    }

    /// Makes all keys of a member changes, because readers see its map from now on, or do not any more.
    pub(crate) fn tell_again(&mut self, owner: NodeId) {
        let keys = self.maps.get(&owner).into_iter().flat_map(|replica| replica.map.range(""));
        keys.for_each(|(key, _)| self.changes.push((owner, key.into())));
    }

    fn forget(&mut self, owner: NodeId) {
        self.tell_again(owner);
        if self.maps.remove(&owner).is_none() {
            return;
        }
        self.frontiers.set(owner, None);
        self.pulls.forget(owner);
        self.deadlines.cancel(Timer::End(owner));
        self.deadlines.cancel(Timer::Former(owner));
    }

    pub(crate) fn on_started(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        self.frontiers.sync.start(cx);
        self.compare(self.me, peers);
        self.arm_own(cx);
        // What was due when the node stopped last is due again.
        self.frontiers.arm_quiet(Timer::Quiet, &mut self.deadlines, cx);
        for (owner, replica) in &self.maps {
            let ends = replica.map.next_end().map(|at| (Timer::End(*owner), at));
            let former = replica.former_until.map(|at| (Timer::Former(*owner), at));
            let due = ends.into_iter().chain(former);
            due.for_each(|(timer, at)| self.deadlines.arm_by(timer, at, cx.now));
        }
    }

    /// Stops the store when the node stops. The maps stay readable.
    pub(crate) fn on_stopped(&mut self, cx: &mut Ctx<'_>) {
        self.persist(cx);
        self.frontiers.sync.stop();
        self.pulls.clear();
        self.parcels.clear();
        self.deadlines.clear();
    }

    pub(crate) fn check(&self) {
        self.maps.values().for_each(|replica| replica.map.check());
        self.frontiers.busy().check();
        assert!(self.frontiers.len() <= self.maps.len(), "only maps that are held are compared");
        assert!(self.parcels.is_empty(), "what is to be sent was handed over");
    }
}
