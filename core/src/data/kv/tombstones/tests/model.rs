//! An exhaustive model check of tombstone retention among three members, one of which may run an older
//! release (rule D10).
//!
//! Each member receives any subset of the writes, in any order and with duplicates. From each such state,
//! anti-entropy runs until the tables match. The model uses real tables, but compares them as plain lists.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::key::Key;
use crate::base::time::Time;
use crate::data::kv::entry::Entry;
use crate::data::kv::table::{MergeResult, Table};
use crate::wire::{KvItem, KvState};

const ENDED: KvState<'_> = KvState::Ended { hash: 0, rest: 9 };
/// A value, its delete, and three expired sessions. One session is rewritten, which removes its tombstone.
const WRITES: [KvItem<'_>; 6] = [
    KvItem { stamp: 2, key: "victim", state: KvState::Value(b"old") },
    KvItem { stamp: 5, key: "victim", state: KvState::Deleted { rest: 9 } },
    KvItem { stamp: 6, key: "a", state: ENDED },
    KvItem { stamp: 8, key: "b", state: ENDED },
    KvItem { stamp: 10, key: "c", state: ENDED },
    KvItem { stamp: 12, key: "c", state: KvState::Value(b"again") },
];
const ROUNDS_MAX: usize = 6;

/// Alternative ways to interoperate with a member of an older release.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CompatibilityStrategy {
    Chosen,
    ComparesAll,
    IgnoresStaleValues,
}

/// Merges an entry. Returns whether it was rejected because of a tombstone that older releases do not retain.
fn merge(table: &mut Table, key: &Key, entry: &Entry) -> bool {
    let is_older = table.merge(key, entry.clone()) == MergeResult::Older;
    while table.balance().is_some() {}
    is_older && table.get(key.as_str()).is_some_and(|own| table.is_old_tombstone(key, own))
}

/// Returns the entries that anti-entropy includes.
fn compared(table: &Table, excludes_earlier: bool) -> Vec<(Key, Entry)> {
    let entries =
        table.range("").filter(|(key, entry)| !(excludes_earlier && table.is_old_tombstone(key, entry)));
    entries.map(|(key, entry)| (key.clone(), entry.clone())).collect()
}

/// Returns all tables that are reachable from an empty table.
fn tables(empty: Table) -> Vec<Table> {
    let mut found = BTreeMap::new();
    let mut open = Vec::from([empty]);
    while let Some(table) = open.pop() {
        let timestamps: Vec<u64> = table.range("").map(|(_, entry)| entry.stamp).collect();
        if found.insert(timestamps, table.clone()).is_none() {
            open.extend(WRITES.iter().map(|item| {
                let mut next = table.clone();
                merge(&mut next, &item.key.into(), &Entry::read(item, Time::ZERO));
                next
            }));
        }
    }
    found.into_values().collect()
}

/// Runs anti-entropy, and returns whether the tables converge.
fn converge(members: &mut [Table; 3], has_legacy_peer: bool, design: CompatibilityStrategy) -> bool {
    let list =
        |table: &Table| compared(table, has_legacy_peer && design != CompatibilityStrategy::ComparesAll);
    for _ in 0..ROUNDS_MAX {
        if members.iter().all(|table| list(table) == list(&members[0])) {
            return true;
        }

        for (from, to) in [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1), (0, 2)] {
            let theirs = list(&members[to]);
            for (key, entry) in list(&members[from]).into_iter().filter(|item| !theirs.contains(item)) {
                if merge(&mut members[to], &key, &entry)
                    && design != CompatibilityStrategy::IgnoresStaleValues
                {
                    let delete = members[to].get(key.as_str()).expect("the tombstone won the merge").clone();
                    merge(&mut members[from], &key, &delete);
                }
            }
        }
    }
    false
}

/// Returns the number of checked states, or the first violation.
fn search(limit: usize, has_legacy_peer: bool, design: CompatibilityStrategy) -> Result<usize, &'static str> {
    let mut empty = Table::default();
    empty.set_tombstone_limit(limit);
    let current = tables(empty.clone());
    if has_legacy_peer {
        empty.tombstones.keep_only_latest();
    }
    let third = tables(empty);

    let pairs = || current.iter().flat_map(|one| current.iter().map(move |other| (one, other)));
    let has_value = |table: &Table| table.get("victim").map(Entry::is_value);
    for (third, (one, other)) in third.iter().flat_map(|third| pairs().map(move |pair| (third, pair))) {
        let mut members = [one.clone(), other.clone(), third.clone()];
        if !converge(&mut members, has_legacy_peer, design) {
            return Err("anti-entropy never converges");
        }
        if has_value(one) == Some(false) && members.iter().any(|table| has_value(table) == Some(true)) {
            return Err("a deleted value is shown");
        }
    }

    Ok(third.len() * pairs().count())
}

// Rule D10.
#[test]
#[ignore = "long"]
fn all_states_converge_without_resurrecting_deleted_value() {
    for (limit, has_legacy_peer) in [(1, false), (1, true), (2, false), (2, true)] {
        let states = search(limit, has_legacy_peer, CompatibilityStrategy::Chosen);
        assert!(states.is_ok_and(|states| states > 1_000), "{limit}, {has_legacy_peer}: {states:?}");
    }
}

#[test]
#[ignore = "long"]
fn simpler_tombstone_designs_fail_with_a_peer_of_an_older_release() {
    assert_eq!(search(1, true, CompatibilityStrategy::ComparesAll), Err("anti-entropy never converges"));
    assert!(search(1, true, CompatibilityStrategy::IgnoresStaleValues).is_err());
}
