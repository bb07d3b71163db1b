//! An exhaustive model check of tombstone retention among three members (rule D10).
//!
//! Each member receives any subset of the writes, in any order and with duplicates. From each such state,
//! anti-entropy runs until the tables match. The model uses real tables, but compares them as plain lists.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::key::Key;
use crate::base::time::Time;
use crate::data::kv::entry::Entry;
use crate::data::kv::table::Table;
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

fn merge(table: &mut Table, key: &Key, entry: &Entry) {
    table.merge(key, entry.clone());
    while table.balance().is_some() {}
}

fn list(table: &Table) -> Vec<(Key, Entry)> {
    table.range("").map(|(key, entry)| (key.clone(), entry.clone())).collect()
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
fn converge(members: &mut [Table; 3]) -> bool {
    for _ in 0..ROUNDS_MAX {
        if members.iter().all(|table| list(table) == list(&members[0])) {
            return true;
        }

        for (from, to) in [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1), (0, 2)] {
            let theirs = list(&members[to]);
            for (key, entry) in list(&members[from]).into_iter().filter(|item| !theirs.contains(item)) {
                merge(&mut members[to], &key, &entry);
            }
        }
    }
    false
}

/// Returns the number of checked states, or the first violation.
fn search(limit: usize) -> Result<usize, &'static str> {
    let mut empty = Table::default();
    empty.set_tombstone_limit(limit);
    let current = tables(empty);

    let pairs = || current.iter().flat_map(|one| current.iter().map(move |other| (one, other)));
    let has_value = |table: &Table| table.get("victim").map(Entry::is_value);
    for (third, (one, other)) in current.iter().flat_map(|third| pairs().map(move |pair| (third, pair))) {
        let mut members = [one.clone(), other.clone(), third.clone()];
        if !converge(&mut members) {
            return Err("anti-entropy never converges");
        }
        if has_value(one) == Some(false) && members.iter().any(|table| has_value(table) == Some(true)) {
            return Err("a deleted value is shown");
        }
    }

    Ok(current.len() * pairs().count())
}

// Rule D10.
#[test]
#[ignore = "long"]
fn all_states_converge_without_resurrecting_deleted_value() {
    for limit in [1, 2] {
        let states = search(limit);
        assert!(states.is_ok_and(|states| states > 1_000), "{limit}: {states:?}");
    }
}
