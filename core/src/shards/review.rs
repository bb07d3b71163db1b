//! The review of a shard set: it compares the owners with the targets, requests and releases locks, and publishes
//! this member's record.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::assignment::Rules;
use super::census::Census;
use super::extension::Extension;
use super::record::Record;
use super::set::{OpenSet, Shard};
use super::{Participant, Services, ShardChange, ShardsState, record};
use crate::api::command::{Unchanged, Write};
use crate::base::id::{MemberState, NodeId};
use crate::base::time::nanos;
use crate::context::Ctx;
use crate::error::Rejected;
use crate::placement::mix;

/// A process can inherit a crash for this many leases after it first knew a leader. Under a new name, it may
/// start before its predecessor is marked down.
const NEWCOMER_LEASES: u32 = 4;
/// A shard that has had no owner for this many leases is not just waiting for a failover.
const FAILOVER_LEASES: u64 = 6;

impl OpenSet {
    pub(super) fn review(&mut self, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        (self.last_review, self.next_review) = (cx.now, None);
        self.draining_since = (self.options.weight == 0).then(|| self.draining_since.unwrap_or(cx.now));
        let census = self.take_census(with, cx);
        let waits_for = self.start_if_ready(&census, with, cx);
        self.hand_over(&census, with, cx);
        let takes = waits_for.is_none() && self.options.weight > 0 && census.other_count.is_none();
        let wanted =
            if takes && !with.locks.is_leaving() { self.wanted(&census, cx) } else { BTreeMap::new() };
        self.unowned_since.retain(|_, _| takes);
        self.request(&wanted, with, cx);

        // A leader that left right after its last release could leave that lock unknown to its successor (rule H5).
        let is_drained = self.shards.is_empty()
            && (!self.has_started || census.is_passed_on() || self.has_drained_long(cx));
        let is_closed = self.is_closing && is_drained;
        let is_published = self.publish(is_closed, with, cx);
        let state = match census.other_count {
            _ if is_closed => ShardsState::Closed,
            Some((count, member)) if self.is_router => ShardsState::OtherCount { count, member },
            _ if self.options.weight == 0 && !is_drained => ShardsState::Draining,
            _ if self.options.weight == 0 => ShardsState::Drained,
            Some((count, member)) => ShardsState::OtherCount { count, member },
            None if !is_published => ShardsState::OverQuota,
            None if !with.has_leader => ShardsState::NoLeader,
            None if census.is_backing_off() && waits_for.is_none() => {
                ShardsState::BackingOff { failures: self.backoff.failures }
            }
            // A new leader may still be waiting for earlier locks to expire.
            None if census.owners.iter().all(Option::is_none) => waits_for.unwrap_or(ShardsState::Starting),
            None => waits_for.unwrap_or(ShardsState::Active),
        };
        self.report(state, cx);
        let is_converged = matches!(state, ShardsState::Active | ShardsState::Drained)
            && !self.backoff.is_active(cx.now)
            && census.targets == census.owners
            && self.shards.values().all(|shard| matches!(shard, Shard::Owned { .. }));
        if !is_converged {
            self.review_by(cx.now + cx.config.election.lease / 10, cx.now);
        }
    }

    fn has_drained_long(&self, cx: &Ctx<'_>) -> bool {
        self.draining_since.is_some_and(|since| cx.now.since(since) >= cx.config.election.lease)
    }

    fn own_record(&self, with: &Services<'_>, cx: &Ctx<'_>) -> Record {
        let extension = Extension {
            is_backing_off: self.backoff.is_active(cx.now),
            failures: self.backoff.failures,
            inherited: self.backoff.inherited,
            crashes: self.crash_log.crashes().collect(),
        };
        Record {
            participant: self.own_participant(with.membership.members.id()),
            boot: with.membership.peers().boot(),
            is_live: true,
            extension: Some(extension),
        }
    }

    fn own_participant(&self, id: NodeId) -> Participant {
        let (count, weight) = (self.options.count, self.options.weight);
        let mut own = Participant {
            id,
            state: MemberState::Alive,
            count,
            weight,
            owned: Vec::new(),
            awaited: Vec::new(),
        };
        for (number, shard) in &self.shards {
            match shard {
                Shard::Owned { .. } | Shard::Releasing { .. } | Shard::Stopping { is_held: true, .. } => {
                    own.owned.push(*number)
                }
                Shard::Waiting { is_confirmed: true, .. } => own.awaited.push(*number),
                Shard::Waiting { .. } | Shard::Stopping { .. } => {}
            }
        }
        own
    }

    /// Writes the record, or deletes it. Returns false if the member map has no room for it.
    fn publish(&self, is_closed: bool, with: &mut Services<'_>, cx: &Ctx<'_>) -> bool {
        let (key, peers) = (record::key(&self.options.name), with.membership.peers());
        let own = self.own_record(with, cx);
        let write = if is_closed { Write::delete(key) } else { Write::put(key, own.encode()) };
        !matches!(with.store.write(&[write], Unchanged::Skip, peers, cx), Err(Rejected::OverQuota { .. }))
    }

    /// Reads the records of all participants, and updates the routes.
    fn take_census(&mut self, with: &Services<'_>, cx: &Ctx<'_>) -> Census {
        let (me, count) = (with.membership.members.id(), self.options.count);
        let maps = with.store.maps(with.membership, with.quorum, cx.now);
        let mut records = record::records(&self.options.name, maps, with.membership);
        records.retain(|record| record.participant.id != me);

        // All participants must compute the same assignment (rule H9).
        let has_legacy = records.iter().any(|record| record.is_live && record.extension.is_none());
        self.rules = if has_legacy { Rules::Legacy } else { Rules::Current };
        self.follow_crashes(&records, with, cx);

        records
            .insert(records.partition_point(|record| record.participant.id < me), self.own_record(with, cx));
        let other_count = count_in_use(&records, with, cx).filter(|(used, _)| *used != count);
        records.retain(|record| record.participant.count == count);

        // Flap damping differs from member to member, so the current rules ignore it (rule H7).
        let (live, down): (Vec<_>, Vec<_>) = records.into_iter().partition(|record| match self.rules {
            Rules::Legacy => record.participant.state.is_live(),
            Rules::Current => record.is_live,
        });
        let census = Census { other_count, ..Census::new(&self.options, self.rules, &live, me) };
        self.routes = census.routes(&down);
        census
    }

    /// Notes the crashes of others, and backs off if this process replaces a crashed one (rule H8).
    fn follow_crashes(&mut self, others: &[Record], with: &Services<'_>, cx: &Ctx<'_>) {
        let lease = cx.config.election.lease;
        self.crash_log.observe(others, with.membership, lease, cx.now);
        if let Some(expiry) = self.crash_log.next_expiry() {
            self.review_by(expiry, cx.now);
        }

        let is_new = self.leader_since.is_none_or(|since| cx.now.since(since) < lease * NEWCOMER_LEASES);
        if !is_new || self.options.weight == 0 || !self.backoff.may_inherit() {
            return;
        }
        let Some(crash) = self.crash_log.take_predecessor(others, with.membership) else { return };

        // The backoff must not run out while the locks of the crashed process still block its shards.
        let served: usize = others.iter().filter(|it| it.is_live).map(|it| it.participant.owned.len()).sum();
        let is_recovered = served >= usize::from(self.options.count);
        let recovered_at = if is_recovered { cx.now } else { cx.now + self.ttl(cx.config) * 4 / 3 };
        self.backoff.inherit(crash, recovered_at, lease);
    }

    /// Starts once this member has had the time to read the member maps, and the set has enough participants.
    /// Returns what it is still waiting for.
    fn start_if_ready(&mut self, census: &Census, with: &Services<'_>, cx: &Ctx<'_>) -> Option<ShardsState> {
        if self.has_started {
            return None;
        }
        if !with.has_leader {
            return Some(ShardsState::NoLeader);
        }
        let ready_at = *self.leader_since.get_or_insert(cx.now) + cx.config.election.lease / 2;
        if cx.now < ready_at || with.store.is_missing_maps() {
            return Some(ShardsState::Starting);
        }
        let (have, need) =
            (u32::try_from(census.takers().count()).unwrap_or(u32::MAX), self.options.min_members);
        self.has_started = have >= need || self.routes.iter().any(|route| *route != NodeId::NOBODY);
        (!self.has_started).then_some(ShardsState::TooFewMembers { have, need })
    }

    /// Asks the application to release the shards that must move, and enforces the deadlines.
    fn hand_over(&mut self, census: &Census, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        let release_within = self.options.release_within.unwrap_or(cx.config.election.lease * 2);
        let must_all_go = census.other_count.is_some() || self.has_drained_long(cx);
        let mut stopped = Vec::new();
        for (number, shard) in self.shards.clone() {
            // The successor queues first, so one that cannot reach the leader gets nothing (rule H3).
            let (target, is_awaited) =
                (census.targets[usize::from(number)], census.awaited[usize::from(number)]);
            let must_go = must_all_go || target.is_none_or(|target| target != census.me && is_awaited);
            let next = match shard {
                Shard::Owned { token } if must_go => {
                    self.notify(number, ShardChange::Release { token }, cx);
                    Shard::Releasing { token, until: cx.now + release_within }
                }
                Shard::Releasing { token, until } if until <= cx.now => {
                    self.notify(number, ShardChange::Lost { token }, cx);
                    Shard::Stopping { token, until: cx.now + self.time_to_stop(), is_held: true }
                }
                Shard::Stopping { until, .. } if until <= cx.now => {
                    stopped.push(number);
                    continue;
                }
                Shard::Stopping { until, .. } => {
                    self.review_by(until, cx.now);
                    continue;
                }
                Shard::Waiting { .. } | Shard::Owned { .. } | Shard::Releasing { .. } => continue,
            };
            self.shards.insert(number, next);
        }
        if !stopped.is_empty() {
            self.unlock(&stopped, with, cx);
            self.review_soon(cx);
        }
    }

    /// The shards that this member should queue for, each with its present owner.
    fn wanted(&mut self, census: &Census, cx: &Ctx<'_>) -> BTreeMap<u16, Option<NodeId>> {
        let lease = cx.config.election.lease;
        let may_rebalance = cx.now >= self.unsettled_at + self.options.rebalance_after.unwrap_or(lease * 2);
        let mut moves =
            if may_rebalance && !census.is_backing_off() { 0..self.options.moves_max } else { 0..0 };
        let (takers, me): (Vec<usize>, _) = (census.takers().collect(), Some(census.me));
        let healthy: Vec<usize> = census.takers().filter(|it| !census.members[*it].is_backing_off).collect();

        self.unowned_since.retain(|number, _| census.owners[usize::from(*number)].is_none());
        let mut wanted = BTreeMap::new();
        for (number, (owner, target)) in (0..=u16::MAX).zip(census.owners.iter().zip(&census.targets)) {
            let is_wanted = match *owner {
                None => {
                    let since = *self.unowned_since.entry(number).or_insert(cx.now);
                    let turn = nanos(cx.now.since(since)) / nanos(lease);
                    // A member that backs off is the last resort, in case no other can reach the leader.
                    let standbys =
                        if healthy.is_empty() || turn > FAILOVER_LEASES { &takers } else { &healthy };
                    *target == me || standby(standbys, *target, number, turn) == me
                }
                Some(owner) if owner == census.me || *target != me => false,
                Some(owner) => census.members[owner].weight == 0 || moves.next().is_some(),
            };
            if is_wanted && self.backoff.may_request(number, cx.now) {
                wanted.insert(number, owner.map(|owner| census.members[owner].id));
            }
        }
        wanted
    }

    /// Queues for the wanted shards, and withdraws all other requests.
    fn request(&mut self, wanted: &BTreeMap<u16, Option<NodeId>>, with: &mut Services<'_>, cx: &mut Ctx<'_>) {
        let is_unwanted = |(number, shard): &(&u16, &Shard)| {
            matches!(shard, Shard::Waiting { .. }) && !wanted.contains_key(number)
        };
        let unwanted: Vec<u16> = self.shards.iter().filter(is_unwanted).map(|(number, _)| *number).collect();
        self.unlock(&unwanted, with, cx);
        let mut names = Vec::new();
        for (number, owner) in wanted {
            let is_queued = match self.shards.get(number) {
                // Behind a new owner the request is renewed, so that only a recent response confirms it.
                Some(Shard::Waiting { owner: before, .. }) if before != owner => owner.is_none(),
                Some(_) => continue,
                None => false,
            };
            self.shards.insert(*number, Shard::Waiting { owner: *owner, is_confirmed: false });
            names.extend((!is_queued).then(|| record::lock(&self.options.name, *number)));
        }
        let ttl = self.ttl(cx.config);
        self.longest_ttl = self.longest_ttl.max(ttl);
        with.locks.lock_internal(&names, ttl, with.membership.peers(), cx);
    }
}

/// The member that queues behind the target of a shard that has had no owner for `turn` leases, in case the target
/// cannot reach the leader. A working target still wins, because it has queued first (rule H4).
fn standby(takers: &[usize], target: Option<usize>, number: u16, turn: u64) -> Option<usize> {
    let first = usize::try_from(mix(turn << 16 | u64::from(number)) >> 48).expect("16 bits fit");
    (first..first + 2).map(|at| takers[at % takers.len()]).find(|member| turn > 0 && Some(*member) != target)
}

/// The number of shards that is in use, and a member that uses it (rule H6): the owner of the lowest shard, or
/// without owners the lowest id that has a weight. A member that is down counts while its locks may last.
fn count_in_use(records: &[Record], with: &Services<'_>, cx: &Ctx<'_>) -> Option<(u16, NodeId)> {
    let may_hold = |id| {
        with.membership.members.gone_for(id, cx.now).is_none_or(|time| time < cx.config.election.lease * 4)
    };
    let deciders =
        records.iter().map(|record| &record.participant).filter_map(|record| match record.owned.first() {
            Some(shard) => may_hold(record.id).then_some((*shard, record.id, record.count)),
            None => {
                (record.state.is_live() && record.weight > 0).then_some((u16::MAX, record.id, record.count))
            }
        });
    deciders.min().map(|(_, id, count)| (count, id))
}
