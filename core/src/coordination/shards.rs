//! Shard sets: work that is spread over the members, with at most one owner for each shard.
//!
//! Open a set with [`Command::OpenShards`](crate::Command::OpenShards), react to
//! [`Notice::Shard`](crate::Notice::Shard), and check the fencing token with
//! [`Node::shards`](crate::Node::shards). Shard sets need voters that grant leases, as [locks](crate::locks)
//! do.
//!
//! ```text
//! member maps ─► shard owners ──► assignment ─► request or release locks ─► Gained, Release, Lost
//!      ▲                                                                            │
//!      └──────────────────────────── this member's record ◄─────────────────────────┘
//! ```
//!
//! Each shard is one lock, and only that lock grants a token. Everything else decides which locks a member
//! requests and releases, so members with different views lose time or balance, but never safety (rules H1 to
//! H8).

mod assignment;
mod backoff;
mod census;
mod crashes;
mod extension;
mod read;
mod record;
mod review;
mod set;
#[cfg(test)]
mod tests;

use alloc::string::String;

use serde::Serialize;

use crate::api::boot::Phase;
use crate::api::command::{Answer, Write};
use crate::api::error::{Field, Rejected};
use crate::base::limits::{NAME_BYTES_MAX, SHARD_SETS_MAX, SHARDS_IN_ALL_MAX, SHARDS_MAX};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::coordination::locks::Locks;
use crate::data::store::Store;
use crate::membership::quorum::Quorum;
use crate::membership::swim::Membership;
use crate::transport::context::Ctx;
use set::OpenSet;

pub use crate::api::shard_set::{ShardChange, ShardSet, ShardsState};
#[doc(hidden)]
pub use backoff::retry_delay;
pub use read::View;
pub use record::Participant;
pub(crate) use record::{participants, set_names};

/// The other subsystems that a shard set uses.
#[derive(Debug)]
pub(crate) struct Services<'a> {
    pub(crate) membership: &'a Membership,
    pub(crate) quorum: &'a Quorum,
    pub(crate) store: &'a mut Store,
    pub(crate) locks: &'a mut Locks,
    pub(crate) has_leader: bool,
}

/// The open shard sets of one node.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Shards {
    sets: SortedMap<String, OpenSet>,
    /// The version of the view, whether a leader was known, and whether this member's link was bad, at the
    /// end of the last event.
    inputs: (u64, bool, bool),
    /// Rises whenever a route or one of this member's tokens may have changed.
    version: u64,
}

impl Shards {
    pub(crate) fn is_idle(&self) -> bool {
        self.sets.is_empty()
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        self.sets.values().filter_map(|set| set.next_review).min()
    }

    /// Opens a set, or changes its settings if it is already open.
    pub(crate) fn open(
        &mut self,
        options: ShardSet,
        services: &Services<'_>,
        cx: &Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        services.membership.peers().may_write()?;
        let name = &options.name;
        let count = usize::from(options.count);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(Rejected::Oversized { what: Field::Name, len: name.len(), max: NAME_BYTES_MAX });
        }
        options.ttl.map_or(Ok(()), |ttl| Locks::validate_ttl(ttl, cx.config))?;

        match self.sets.get_mut(name) {
            Some(set) if set.options.count == options.count => set.change(options, cx),
            Some(set) => return Err(Rejected::ShardsOpen { name: options.name, count: set.options.count }),
            None if count == 0 => return Err(Rejected::NoShards),
            None => {
                let total =
                    count + self.sets.values().map(|set| usize::from(set.options.count)).sum::<usize>();
                at_most(Field::Shards, count, SHARDS_MAX)?;
                at_most(Field::Shards, total, SHARDS_IN_ALL_MAX)?;
                at_most(Field::ShardSets, self.sets.len() + 1, SHARD_SETS_MAX)?;

                if let Some(lock) = services
                    .locks
                    .requested()
                    .find(|lock| record::parse_set_name_from_lock(lock) == Some(name))
                {
                    return Err(Rejected::ReservedName(lock.into()));
                }
                self.sets.insert(name.clone(), OpenSet::new(options, cx));
            }
        }
        Ok(Answer::Done)
    }

    /// Sets this member's weight to 0 in all sets, for a leave. Waiting lock requests are withdrawn
    /// immediately, so that the member gains no further shard.
    pub(crate) fn drain(&mut self, services: &mut Services<'_>, cx: &mut Ctx<'_>) {
        for set in self.sets.values_mut() {
            set.options.weight = 0;
            set.is_router = false;
            set.next_review = Some(cx.now);
        }
        self.on_tick(services, cx);
    }

    /// Asks the application to release all shards at `at`, even those that have no successor yet.
    pub(crate) fn release_all_at(&mut self, at: Time, now: Time) {
        for set in self.sets.values_mut() {
            set.release_all_at = set.release_all_at.min(at);
            set.review_by(at, now);
        }
    }

    /// Whether all sets are drained, so that a leave causes no gap in ownership.
    pub(crate) fn are_drained(&self) -> bool {
        self.sets.values().all(|set| set.state == Some(ShardsState::Drained))
    }

    /// Drains a set, and closes it afterwards.
    pub(crate) fn close(&mut self, name: &str, cx: &Ctx<'_>) -> Answer {
        if let Some(set) = self.sets.get_mut(name) {
            set.close(cx);
        }
        Answer::Done
    }

    pub(crate) fn release(
        &mut self,
        name: &str,
        shard: u16,
        token: u64,
        services: &mut Services<'_>,
        cx: &mut Ctx<'_>,
    ) -> Answer {
        if let Some(set) = self.sets.get_mut(name) {
            set.release(shard, token, services, cx);
            self.version += 1;
        }
        Answer::Done
    }

    pub(crate) fn abandon(&mut self, name: &str, shard: u16, token: u64, cx: &mut Ctx<'_>) -> Answer {
        if let Some(set) = self.sets.get_mut(name) {
            set.abandon(shard, token, cx);
            self.version += 1;
        }
        Answer::Done
    }

    /// Rejects an application's lock command if the name belongs to a shard of an open set.
    pub(crate) fn reject_reserved_lock(&self, lock: &str) -> Result<(), Rejected> {
        self.reject_if_open(record::parse_set_name_from_lock(lock), lock)
    }

    /// Rejects an application's writes if one of them uses the key under which an open set publishes its
    /// state.
    pub(crate) fn reject_reserved_keys(&self, writes: &[Write]) -> Result<(), Rejected> {
        writes.iter().try_for_each(|write| {
            self.reject_if_open(record::parse_set_name_from_key(&write.key), &write.key)
        })
    }

    fn reject_if_open(&self, set: Option<&str>, name: &str) -> Result<(), Rejected> {
        if set.is_some_and(|set| self.sets.contains_key(set)) {
            Err(Rejected::ReservedName(name.into()))
        } else {
            Ok(())
        }
    }

    /// Reports the changes of the shards' locks, and schedules each set's next review of its assignment.
    /// Called at the end of each event.
    pub(crate) fn report_and_schedule(&mut self, services: &mut Services<'_>, cx: &mut Ctx<'_>) {
        for (lock, state) in services.locks.take_internal_changes() {
            let Some((name, shard)) = record::parse_lock(&lock) else { continue };
            if let Some(set) = self.sets.get_mut(name) {
                set.on_lock(shard, state, services.locks, cx);
                self.version += 1;
            }
        }

        let peers = services.membership.peers();
        let members = &services.membership.members;
        let inputs = (peers.version(), services.has_leader, members.has_bad_link(members.id()));
        let has_new_records = services.store.has_changes_under(record::KEY_PREFIX);
        if core::mem::replace(&mut self.inputs, inputs) != inputs || has_new_records {
            for set in self.sets.values_mut() {
                set.schedule_review(cx);
            }
        }

        if matches!(peers.phase(), Phase::Left | Phase::Ended) && !peers.is_dormant() {
            for set in core::mem::take(&mut self.sets).values_mut() {
                set.report(ShardsState::Closed, cx);
            }
        }
    }

    pub(crate) fn on_tick(&mut self, services: &mut Services<'_>, cx: &mut Ctx<'_>) {
        // A lock may have expired at the start of this event.
        self.report_and_schedule(services, cx);
        self.sets.retain(|_, set| {
            if set.next_review.is_some_and(|at| at <= cx.now) {
                set.review(services, cx);
                self.version += 1;
            }
            set.state != Some(ShardsState::Closed)
        });
    }

    pub(crate) fn check(&self) {
        assert!(self.sets.len() <= SHARD_SETS_MAX, "shard sets are bounded");
        assert!(
            self.sets.iter().all(|(name, set)| *name == set.options.name),
            "sets are found by their names"
        );
    }
}

const fn at_most(what: Field, len: usize, max: usize) -> Result<(), Rejected> {
    if len > max { Err(Rejected::TooMany { what, len, max }) } else { Ok(()) }
}
