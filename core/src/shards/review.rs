//! The review of a shard set: it compares the owners with the targets, requests and releases locks, and publishes
//! this member's record.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use super::set::{OpenSet, Shard};
use super::{Participant, Services, ShardChange, ShardsState, assignment, record};
use crate::api::command::{Unchanged, Write};
use crate::base::id::{MemberState, NodeId};
use crate::base::time::nanos;
use crate::context::Ctx;
use crate::error::Rejected;
use crate::placement::mix;

/// What the records of the live participants amount to. Members are indexes into `ids`.
#[derive(Debug)]
struct Census {
    ids: Vec<NodeId>,
    weights: Vec<u16>,
    me: usize,
    owners: Vec<Option<usize>>,
    targets: Vec<Option<usize>>,
    /// The shards for which another participant is queued.
    awaited: Vec<bool>,
    /// The number of shards that is in use and a member that uses it, if this member's number differs.
    other_count: Option<(u16, NodeId)>,
}

impl Census {
    fn takers(&self) -> impl Iterator<Item = usize> {
        (0..self.ids.len()).filter(|member| self.weights[*member] > 0)
    }

    /// Whether other members have published their ownership of all shards that can have an owner.
    fn is_passed_on(&self) -> bool {
        let is_elsewhere = |owner: &Option<usize>| owner.is_some_and(|owner| owner != self.me);
        self.owners.iter().zip(&self.targets).all(|(owner, target)| target.is_none() || is_elsewhere(owner))
    }
}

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
            _ if self.options.weight == 0 && !is_drained => ShardsState::Draining,
            _ if self.options.weight == 0 => ShardsState::Drained,
            Some((count, member)) => ShardsState::OtherCount { count, member },
            None if !is_published => ShardsState::OverQuota,
            None if !with.has_leader => ShardsState::NoLeader,
            // A new leader may still be waiting for earlier locks to expire.
            None if census.owners.iter().all(Option::is_none) => waits_for.unwrap_or(ShardsState::Starting),
            None => waits_for.unwrap_or(ShardsState::Active),
        };
        self.report(state, cx);
        let is_converged = matches!(state, ShardsState::Active | ShardsState::Drained)
            && census.targets == census.owners
            && self.shards.values().all(|shard| matches!(shard, Shard::Owned { .. }));
        if !is_converged {
            self.review_by(cx.now + cx.config.election.lease / 10, cx.now);
        }
    }

    fn has_drained_long(&self, cx: &Ctx<'_>) -> bool {
        self.draining_since.is_some_and(|since| cx.now.since(since) >= cx.config.election.lease)
    }

    fn own_record(&self, id: NodeId) -> Participant {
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
        let own = self.own_record(with.membership.members.id());
        let write = if is_closed { Write::delete(key) } else { Write::put(key, own.encode(peers.boot())) };
        !matches!(with.store.write(&[write], Unchanged::Skip, peers, cx), Err(Rejected::OverQuota { .. }))
    }

    /// Reads the records of all participants, and updates the routes.
    fn take_census(&mut self, with: &Services<'_>, cx: &Ctx<'_>) -> Census {
        let (me, count) = (with.membership.members.id(), self.options.count);
        let maps = with.store.maps(with.membership, with.quorum, cx.now);
        let mut records = record::participants(&self.options.name, maps, with.membership);
        records.retain(|record| record.id != me);
        records.insert(records.partition_point(|record| record.id < me), self.own_record(me));
        let other_count = count_in_use(&records, with, cx).filter(|(used, _)| *used != count);
        records.retain(|record| record.count == count);
        let (live, down): (Vec<_>, Vec<_>) = records.into_iter().partition(|record| record.state.is_live());

        let me = live.partition_point(|record| record.id < me);
        let (mut owners, mut awaited) = (vec![None; count.into()], vec![false; count.into()]);
        // This member's own locks are certain, so they overrule the records of others.
        for member in (0..live.len()).filter(|member| *member != me).chain([me]) {
            live[member].owned.iter().for_each(|shard| owners[usize::from(*shard)] = Some(member));
            live[member].awaited.iter().for_each(|shard| awaited[usize::from(*shard)] |= member != me);
        }
        // A member that is marked down may still hold its locks, so it is the last resort for routing.
        self.routes.fill(NodeId::NOBODY);
        down.iter()
            .for_each(|record| record.owned.iter().for_each(|it| self.routes[usize::from(*it)] = record.id));
        for (route, owner) in self.routes.iter_mut().zip(&owners) {
            *route = owner.map_or(*route, |owner| live[owner].id);
        }
        let (ids, weights): (_, Vec<u16>) = live.iter().map(|record| (record.id, record.weight)).unzip();
        Census {
            targets: assignment::targets(&weights, &owners),
            ids,
            weights,
            me,
            owners,
            awaited,
            other_count,
        }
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
                Shard::Waiting { .. }
                | Shard::Owned { .. }
                | Shard::Releasing { .. }
                | Shard::Stopping { .. } => continue,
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
        let mut moves = if may_rebalance { 0..self.options.moves_max } else { 0..0 };
        let (takers, me): (Vec<usize>, _) = (census.takers().collect(), Some(census.me));
        self.unowned_since.retain(|number, _| census.owners[usize::from(*number)].is_none());
        let mut wanted = BTreeMap::new();
        for (number, (owner, target)) in (0..=u16::MAX).zip(census.owners.iter().zip(&census.targets)) {
            let is_wanted = match *owner {
                None => {
                    let since = *self.unowned_since.entry(number).or_insert(cx.now);
                    let turn = nanos(cx.now.since(since)) / nanos(lease);
                    *target == me || standby(&takers, *target, number, turn) == me
                }
                Some(owner) if owner == census.me || *target != me => false,
                Some(owner) => census.weights[owner] == 0 || moves.next().is_some(),
            };
            if is_wanted {
                wanted.insert(number, owner.map(|owner| census.ids[owner]));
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
fn count_in_use(records: &[Participant], with: &Services<'_>, cx: &Ctx<'_>) -> Option<(u16, NodeId)> {
    let may_hold = |id| {
        with.membership.members.gone_for(id, cx.now).is_none_or(|time| time < cx.config.election.lease * 4)
    };
    let deciders = records.iter().filter_map(|record| match record.owned.first() {
        Some(shard) => may_hold(record.id).then_some((*shard, record.id, record.count)),
        None => (record.state.is_live() && record.weight > 0).then_some((u16::MAX, record.id, record.count)),
    });
    deciders.min().map(|(_, id, count)| (count, id))
}
