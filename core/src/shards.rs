//! Shard sets: work that is spread over the members, with at most one owner for each shard.
//!
//! Open a set with [`Command::OpenShards`](crate::Command::OpenShards), react to
//! [`Notice::Shard`](crate::Notice::Shard), and check the fencing token with [`Node::shards`](crate::Node::shards).
//! Shard sets need voters that grant leases, as [locks](crate::locks) do.
//!
//! ```text
//! member maps ─► who owns what ─► assignment ─► request or release locks ─► Gained, Release, Lost
//!      ▲                                                                            │
//!      └──────────────────────────── this member's record ◄─────────────────────────┘
//! ```
//!
//! Each shard is one lock, and only that lock grants a token. Everything else decides which locks a member requests
//! and releases, so members with different views lose time or balance, but never safety (rules H1 to H9).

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

use alloc::collections::BTreeMap;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::api::boot::Phase;
use crate::api::command::{Answer, Write};
use crate::base::limits::{NAME_BYTES_MAX, SHARD_SETS_MAX, SHARDS_IN_ALL_MAX, SHARDS_MAX};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::{Field, Rejected};
use crate::locks::Locks;
use crate::membership::Membership;
use crate::quorum::Quorum;
use crate::store::Store;
use set::OpenSet;

pub use crate::api::shard_set::{ShardChange, ShardSet, ShardsState};
pub use read::View;
pub use record::Participant;
pub(crate) use record::{participants, set_names};

/// What a shard set reads and changes in the other subsystems.
#[derive(Debug)]
pub(crate) struct Services<'a> {
    pub(crate) membership: &'a Membership,
    pub(crate) quorum: &'a Quorum,
    pub(crate) store: &'a mut Store,
    pub(crate) locks: &'a mut Locks,
    pub(crate) has_leader: bool,
}

/// The open shard sets of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shards {
    sets: BTreeMap<String, OpenSet>,
    /// The version of the view, and whether a leader was known, at the end of the last event.
    inputs: (u64, bool),
}

impl Shards {
    pub(crate) fn is_idle(&self) -> bool {
        self.sets.is_empty()
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        self.sets.values().filter_map(|set| set.next_review).min()
    }

    /// Opens a set, or changes the settings of an open one.
    pub(crate) fn open(
        &mut self,
        options: ShardSet,
        with: &Services<'_>,
        cx: &Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        with.membership.peers().may_write()?;
        let (name, count) = (&options.name, usize::from(options.count));
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(Rejected::Oversized { what: Field::Name, len: name.len(), max: NAME_BYTES_MAX });
        }
        options.ttl.map_or(Ok(()), |ttl| Locks::must_be_ttl(ttl, cx.config))?;
        match self.sets.get_mut(name) {
            Some(set) if set.options.count == options.count => set.change(options, cx),
            Some(set) => return Err(Rejected::ShardsOpen { name: options.name, count: set.options.count }),
            None if count == 0 => return Err(Rejected::NoShards),
            None => {
                let in_all =
                    count + self.sets.values().map(|set| usize::from(set.options.count)).sum::<usize>();
                at_most(Field::Shards, count, SHARDS_MAX)?;
                at_most(Field::Shards, in_all, SHARDS_IN_ALL_MAX)?;
                at_most(Field::ShardSets, self.sets.len() + 1, SHARD_SETS_MAX)?;
                if let Some(lock) =
                    with.locks.requested().find(|lock| record::set_of_lock(lock) == Some(name))
                {
                    return Err(Rejected::ReservedName(lock.into()));
                }
                self.sets.insert(name.clone(), OpenSet::new(options, cx));
            }
        }
        Ok(Answer::Done)
    }

    /// Sets all weights to 0 for a leave. The review is immediate, so that no waiting request is granted.
    pub(crate) fn drain(&mut self, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        for set in self.sets.values_mut() {
            set.options.weight = 0;
            set.is_router = false;
            set.next_review = Some(cx.now);
        }
        self.on_tick(with, cx);
    }

    /// Whether this member can leave without causing a gap in any set.
    pub(crate) fn are_drained(&self) -> bool {
        self.sets.values().all(|set| set.state == Some(ShardsState::Drained))
    }

    /// Drains a set, and closes it afterwards.
    pub(crate) fn close(&mut self, name: &str, cx: &Ctx<'_>) -> Answer {
        self.sets.get_mut(name).into_iter().for_each(|set| set.close(cx));
        Answer::Done
    }

    pub(crate) fn release(
        &mut self,
        name: &str,
        shard: u16,
        token: u64,
        with: &mut Services<'_>,
        cx: &mut Ctx<'_>,
    ) -> Answer {
        self.sets.get_mut(name).into_iter().for_each(|set| set.release(shard, token, with, cx));
        Answer::Done
    }

    /// Refuses a lock command of the application about a shard of an open set.
    pub(crate) fn must_not_own_lock(&self, lock: &str) -> Result<(), Rejected> {
        self.must_not_be_open(record::set_of_lock(lock), lock)
    }

    /// Refuses a write of the application to the record of an open set.
    pub(crate) fn must_not_own_keys(&self, writes: &[Write]) -> Result<(), Rejected> {
        writes.iter().try_for_each(|write| self.must_not_be_open(record::set_of_key(&write.key), &write.key))
    }

    fn must_not_be_open(&self, set: Option<&str>, name: &str) -> Result<(), Rejected> {
        if set.is_some_and(|set| self.sets.contains_key(set)) {
            Err(Rejected::ReservedName(name.into()))
        } else {
            Ok(())
        }
    }

    /// Reports the changes of the shards' locks, and schedules the reviews. Called at the end of each event.
    pub(crate) fn follow(&mut self, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        for (lock, state) in with.locks.take_internal_changes() {
            let Some((name, shard)) = record::parse_lock(&lock) else { continue };
            self.sets.get_mut(name).into_iter().for_each(|set| set.on_lock(shard, state, cx));
        }
        let peers = with.membership.peers();
        let inputs = (peers.version(), with.has_leader);
        let has_new_records = with.store.has_changes_under(record::KEY_PREFIX);
        if core::mem::replace(&mut self.inputs, inputs) != inputs || has_new_records {
            self.sets.values_mut().for_each(|set| set.review_soon(cx));
        }
        if matches!(peers.phase(), Phase::Left | Phase::Ended) && !peers.is_dormant() {
            core::mem::take(&mut self.sets).values_mut().for_each(|set| set.report(ShardsState::Closed, cx));
        }
    }

    pub(crate) fn on_tick(&mut self, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        // A lock may have expired at the start of this event.
        self.follow(with, cx);
        self.sets.retain(|_, set| {
            if set.next_review.is_some_and(|at| at <= cx.now) {
                set.review(with, cx);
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
