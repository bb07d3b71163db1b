//! Decides whether one history of the registers is linearizable.
//!
//! No search is needed, because versions order all writes of all keys. A *position* is the version of the
//! latest write in a state. Each request takes the earliest position that explains its result and is not
//! before the position of any request that had completed when it began.
//!
//! A put without a result gets its version from a read that returns its value, and so do the other keys of its write. A delete without a result
//! never reveals its version, so it explains the absence of any value that it may have followed.

use core::ops::Bound::{Excluded, Unbounded};

use bruit_core::registers::{Fence, RegisterError, RegisterRequest, RegisterResponse};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Expect, Version, Write, WriteKind};

use super::grants::Grants;
use super::operation::{Completion, EventNumber, Operation};

/// The position of the empty table.
const START: Version = Version { epoch: 0, number: 0 };

/// The index of a request that cannot be linearized, and the reason.
pub(super) type Anomaly = (usize, String);

/// Returns the value that a request leaves in each of its keys.
fn final_values(request: &RegisterRequest) -> SortedMap<&str, Option<&[u8]>> {
    request.changes().map(|(key, value, _)| (key, value)).collect()
}

/// A write that is known to have taken effect.
#[derive(Clone, Copy, Debug)]
struct KnownWrite {
    /// The index of the request, unless several requests may have made this write.
    author: Option<usize>,
    is_put: bool,
}

#[derive(Debug, Default)]
struct KeyHistory {
    writes: SortedMap<Version, KnownWrite>,
    /// The puts and deletes that may have taken effect, but have no result in this history.
    uncertain: Vec<usize>,
    /// Those of them that delete the key.
    uncertain_deletes: Vec<usize>,
}

/// What had completed when a request began.
#[derive(Clone, Copy, Debug)]
struct LowerBound {
    position: Version,
    /// The highest accepted token of the request's lock.
    token: u64,
}

#[derive(Debug, Default)]
pub(super) struct History<'a> {
    /// The requests of the whole run. Those of earlier histories explain the data that this one starts with.
    operations: &'a [Operation],
    /// The committed results of this history, by the index of their request.
    results: SortedMap<usize, &'a Completion>,
    keys: SortedMap<&'a str, KeyHistory>,
    /// The version of each write of this history, by the index of its request.
    versions: SortedMap<usize, Version>,
    /// The latest write under each lock and token.
    fenced_writes: SortedMap<(u64, u64), Version>,
    /// When each token and lock was first submitted in a request that may have recorded it. For a token that has
    /// refused a request, its grant counts too.
    submitted_fences: SortedMap<(u64, u64), EventNumber>,
    may_evict_fences: bool,
}

impl<'a> History<'a> {
    /// Checks the history that starts at the event `start`, in a table with room for `fences_max` fences.
    pub(super) fn check(
        operations: &'a [Operation],
        results: SortedMap<usize, &'a Completion>,
        start: EventNumber,
        grants: &Grants,
        fences_max: usize,
    ) -> Result<(), Anomaly> {
        let mut history = Self { operations, results, ..Self::default() };
        history.collect_writes()?;
        history.collect_revealed_writes()?;

        // The writes that preceded an inherited value are unknown, so its condition cannot be checked.
        history.versions.retain(|index, _| operations[*index].invoked > start);
        history.collect_fences(grants, fences_max);
        history.check_order()
    }

    fn collect_writes(&mut self) -> Result<(), Anomaly> {
        let mut used_versions = SortedSet::new();

        for (index, operation) in self.operations.iter().enumerate() {
            for (key, value) in final_values(&operation.request) {
                let history = self.keys.entry(key).or_default();
                if !self.results.contains_key(&index) && operation.may_have_written() {
                    history.uncertain.push(index);
                    history.uncertain_deletes.extend(value.is_none().then_some(index));
                }
            }

            let result = self.results.get(&index).map(|completion| &completion.result);
            if let Some(Ok(RegisterResponse::Written(version))) = result {
                if !used_versions.insert(*version) {
                    return Err((index, format!("another write has version {version} too")));
                }
                self.record_write(index, *version);
            }
        }
        Ok(())
    }

    /// Gives all keys of a write its version. Returns the version that the write had before, if any.
    fn record_write(&mut self, author: usize, version: Version) -> Option<Version> {
        for (key, value) in final_values(&self.operations[author].request) {
            let write = KnownWrite { author: Some(author), is_put: value.is_some() };
            self.keys.entry(key).or_default().writes.insert(version, write);
        }
        self.versions.insert(author, version)
    }

    /// Finds the put behind each version that a result mentions.
    fn collect_revealed_writes(&mut self) -> Result<(), Anomaly> {
        for (index, completion) in self.results.clone() {
            let request = &self.operations[index].request;
            let mut reveal = |key, version, value| {
                self.reveal(key, version, value, completion.event).map_err(|reason| (index, reason))
            };

            match &completion.result {
                Ok(RegisterResponse::Value(Some(register))) => {
                    reveal(&request.key, register.version, Some(&register.value))?;
                }
                Ok(RegisterResponse::List(rows)) => {
                    for (key, register) in rows {
                        reveal(key, register.version, Some(&register.value))?;
                    }
                }
                Err(RegisterError::Conflict { version: Some(version) }) => {
                    reveal(&request.key, *version, None)?
                }
                Ok(RegisterResponse::Written(_)) => {
                    for (key, _, expect) in request.changes() {
                        if let Expect::Version(version) = expect {
                            reveal(key, version, None)?;
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Records that a key had this version, and this value if it is given, before the event `seen`.
    fn reveal(
        &mut self,
        key: &'a str,
        version: Version,
        value: Option<&'a Vec<u8>>,
        seen: EventNumber,
    ) -> Result<(), String> {
        let history = self.keys.entry(key).or_default();
        let mut authors = match history.writes.get(&version).and_then(|write| write.author) {
            Some(author) => vec![author],
            None => history.uncertain.clone(),
        };
        authors.retain(|index| {
            let Operation { request, invoked, .. } = &self.operations[*index];
            let put = final_values(request).remove(key).flatten();
            *invoked < seen && put.is_some_and(|put| value.is_none_or(|value| value == put))
        });

        let author = match authors[..] {
            [] => return Err(format!("no put can have written the value of {key} at {version}")),
            [author] => Some(author),
            _ => None,
        };
        history.writes.insert(version, KnownWrite { author, is_put: true });

        match author.and_then(|author| self.record_write(author, version)) {
            Some(other) if other != version => {
                Err(format!("a put of {key} ran twice, at {other} and {version}"))
            }
            _ => Ok(()),
        }
    }

    fn collect_fences(&mut self, grants: &Grants, fences_max: usize) {
        let mut locks = SortedSet::new();

        for (index, operation) in self.operations.iter().enumerate() {
            let Some(Fence { lock, token, .. }) = operation.request.fence else { continue };
            if operation.may_have_recorded_fence() {
                locks.insert(lock);
                let first = self.submitted_fences.entry((token, lock)).or_insert(operation.invoked);
                *first = operation.invoked.min(*first);
            }
            if let Some(Err(RegisterError::Fenced { by })) = operation.result() {
                for (granted, event) in grants.of_token(*by) {
                    // The leader stores the token of the later holder.
                    locks.extend((granted == lock).then_some(lock));
                    let first = self.submitted_fences.entry((*by, granted)).or_insert(event);
                    *first = event.min(*first);
                }
            }
            if let Some(version) = self.versions.get(&index) {
                let latest = self.fenced_writes.entry((lock, token)).or_insert(START);
                *latest = (*latest).max(*version);
            }
        }
        self.may_evict_fences = locks.len() > fences_max;
    }

    /// Places the requests in the order in which they began.
    fn check_order(&self) -> Result<(), Anomaly> {
        let mut in_flight: SortedMap<EventNumber, (Version, Option<Fence>)> = SortedMap::new();
        let mut completed: Vec<(EventNumber, Version)> = vec![(0, START)];
        let mut positions: SortedMap<usize, Version> = SortedMap::new();
        let mut accepted_tokens: SortedMap<u64, u64> = SortedMap::new();

        for (index, operation) in self.operations.iter().enumerate() {
            while let Some(first) = in_flight.first_entry().filter(|first| *first.key() < operation.invoked) {
                let (event, (position, fence)) = first.remove_entry();
                completed.push((event, position.max(completed[completed.len() - 1].1)));
                if let Some(Fence { lock, token, .. }) = fence {
                    let highest = accepted_tokens.entry(lock).or_default();
                    *highest = token.max(*highest);
                }
            }

            let completion = self.results.get(&index);
            if completion.is_none() && !self.versions.contains_key(&index) {
                continue;
            }

            let fence = operation.request.fence.filter(|_| operation.may_have_recorded_fence());
            let token = fence.and_then(|fence| accepted_tokens.get(&fence.lock).copied()).unwrap_or(0);
            let (_, current) =
                completed[completed.partition_point(|(event, _)| *event < operation.as_of.max(1)) - 1];
            let previous = operation.follows.and_then(|previous| positions.get(&previous)).copied();
            let bound = LowerBound { position: current.max(previous.unwrap_or(START)), token };

            let position = self.place(index, fence, bound).map_err(|reason| (index, reason))?;
            positions.insert(index, position);
            if let Some(completion) = completion {
                in_flight.insert(completion.event, (position, fence));
            }
        }
        Ok(())
    }

    /// Returns the earliest position of a request. `fence` is its fence, unless that was refused.
    fn place(&self, index: usize, fence: Option<Fence>, bound: LowerBound) -> Result<Version, String> {
        let operation = &self.operations[index];
        let settled = operation.follows_unknown.iter().filter_map(|unknown| self.versions.get(unknown));
        let mut earliest = settled.copied().fold(bound.position, Version::max);

        // A fenced request follows every write of the lock's earlier holders, even a concurrent one (rule
        // I9).
        if let Some(Fence { lock, token, .. }) = fence {
            if token < bound.token {
                return Err(format!("token {token} was accepted after token {}", bound.token));
            }
            if let Some((_, version)) = self.fenced_writes.range((lock, 0)..(lock, token)).next_back() {
                earliest = earliest.max(*version);
            }
        }

        match self.versions.get(&index) {
            Some(version) if *version <= earliest => {
                Err(format!("it has version {version}, but must follow the write at {earliest}"))
            }
            Some(version) => {
                for (key, _, expect) in operation.request.changes() {
                    self.check_condition(&self.keys[key], expect, *version, operation.settled)?;
                }
                for write in operation.request.writes() {
                    self.check_unchanged_keys(write, *version, operation.settled)?;
                }
                Ok(*version)
            }
            None => self.place_read(operation, self.results[&index], earliest),
        }
    }

    /// Checks that the precondition of a write held just before its version.
    fn check_condition(
        &self,
        key: &KeyHistory,
        expect: Expect,
        version: Version,
        settled: EventNumber,
    ) -> Result<(), String> {
        let Some((previous, write)) = key.writes.range(..version).next_back() else { return Ok(()) };

        let holds = match expect {
            Expect::Anything => true,
            Expect::Nothing => self.may_be_absent(key, *write, settled),
            Expect::Version(expected) => *previous <= expected && expected < version,
        };
        if holds { Ok(()) } else { Err(format!("its condition did not hold after the write at {previous}")) }
    }

    /// Checks a condition on keys that its write does not change. A prefix may have had no later register than those
    /// of its list.
    fn check_unchanged_keys(
        &self,
        write: &Write,
        version: Version,
        settled: EventNumber,
    ) -> Result<(), String> {
        if let (WriteKind::Check, Some(key)) = (write.kind, self.keys.get(write.key.as_str())) {
            return self.check_condition(key, write.expect, version, settled);
        }
        let WriteKind::CheckPrefix(_) = write.kind else { return Ok(()) };

        let latest = if let Expect::Version(latest) = write.expect { latest } else { START };
        let later = self.keys.range(write.key.as_str()..);
        for (_, key) in later.take_while(|(name, _)| name.starts_with(&write.key)) {
            if key.writes.range(..version).next_back().is_some_and(|(previous, _)| *previous > latest) {
                self.check_condition(key, Expect::Nothing, version, settled)?;
            }
        }
        Ok(())
    }

    /// Returns the earliest position that explains the result of a request that wrote no value.
    fn place_read(
        &self,
        operation: &Operation,
        completion: &Completion,
        earliest: Version,
    ) -> Result<Version, String> {
        let request = &operation.request;
        let key = request.key.as_str();

        let mut seen: SortedMap<&str, Option<Version>> = SortedMap::new();
        match &completion.result {
            Ok(RegisterResponse::Value(register)) => {
                seen.insert(key, register.as_ref().map(|register| register.version));
            }
            Ok(RegisterResponse::List(rows)) => {
                if !rows.is_sorted_by(|a, b| a.0 < b.0) || rows.iter().any(|(row, _)| !row.starts_with(key)) {
                    return Err("its keys are out of order, or lack the prefix".into());
                }
                let (after, limit) = request.page();
                if rows.len() > limit || rows.first().is_some_and(|(first, _)| Some(first.as_str()) <= after)
                {
                    return Err("it exceeds its limit, or starts too early".into());
                }

                // A full list says nothing about the keys after its last row.
                let is_covered = |other: &str| {
                    rows.len() < limit || rows.last().is_some_and(|(last, _)| other <= last.as_str())
                };
                let with_prefix = self
                    .keys
                    .range(key..)
                    .take_while(|(other, _)| other.starts_with(key) && is_covered(other))
                    .filter(|(other, _)| Some(**other) > after);
                seen.extend(with_prefix.map(|(other, _)| (*other, None)));
                seen.extend(rows.iter().map(|(row, register)| (row.as_str(), Some(register.version))));
            }
            Err(RegisterError::Conflict { version }) => {
                if [Expect::Anything, version.map_or(Expect::Nothing, Expect::Version)]
                    .contains(&request.expect)
                {
                    return Err("it reports a conflict, although its condition holds".into());
                }
                seen.insert(key, *version);
            }
            Err(RegisterError::Fenced { by }) if !self.may_refuse(request.fence, *by, completion.event) => {
                return Err(format!("it was fenced by token {by}, which no later holder had"));
            }
            _ => {}
        }
        self.find_state(&seen, earliest, completion.event)
    }

    /// Returns the first position from `earliest` on at which all keys have the versions in `seen`.
    fn find_state(
        &self,
        seen: &SortedMap<&str, Option<Version>>,
        earliest: Version,
        completed: EventNumber,
    ) -> Result<Version, String> {
        let mut position = seen.values().flatten().copied().fold(earliest, Version::max);

        loop {
            let before = position;
            for (name, version) in seen {
                let Some(key) = self.keys.get(name) else { continue };
                let Some((latest, write)) = key.writes.range(..=position).next_back() else { continue };
                if version.map_or_else(|| self.may_be_absent(key, *write, completed), |seen| seen == *latest)
                {
                    continue;
                }

                // An overwritten version never returns, but a later delete can make the key absent.
                match key.writes.range((Excluded(position), Unbounded)).next() {
                    Some((next, write)) if version.is_none() && self.invoked(*write) < completed => {
                        position = *next
                    }
                    _ => return Err(format!("it misses the write of {name} at {latest}")),
                }
            }
            if position == before {
                return Ok(position);
            }
        }
    }

    fn invoked(&self, write: KnownWrite) -> EventNumber {
        write.author.map_or(0, |author| self.operations[author].invoked)
    }

    /// Returns whether a key whose latest known write is `write` may have had no value before an event.
    fn may_be_absent(&self, key: &KeyHistory, write: KnownWrite, before: EventNumber) -> bool {
        let may_have_deleted =
            |other: &Operation| other.invoked < before && self.invoked(write) < other.settled;
        !write.is_put || key.uncertain_deletes.iter().any(|index| may_have_deleted(&self.operations[*index]))
    }

    /// Returns whether the token `by` may refuse a fence. An evicted fence also refuses other locks (rule
    /// I9).
    fn may_refuse(&self, fence: Option<Fence>, by: u64, before: EventNumber) -> bool {
        let Some(fence) = fence.filter(|fence| fence.token < by) else { return false };

        // For the leader's fence, an evicted token is capped at the current leader's token.
        let is_capped = self.may_evict_fences && fence.lock == Fence::leader(by).lock;
        let highest = if is_capped { u64::MAX } else { by };
        let mut uses = self.submitted_fences.range((by, 0)..=(highest, u64::MAX));
        uses.any(|((_, lock), invoked)| *invoked < before && (*lock == fence.lock || self.may_evict_fences))
    }
}
