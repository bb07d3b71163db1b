//! A search of all tables that three members can have after some writes, of which one member may be of an earlier version (rule D10).
//!
//! Each member hears of any of the writes, in any order and any number of times. From each such state the members compare their tables until
//! they are equal. The tables are the real ones; the comparison is one of lists.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::key::Key;
use crate::base::time::Time;
use crate::kv::entry::Entry;
use crate::kv::table::{MergeResult, Table};
use crate::wire::{KvItem, KvState};

const ENDED: KvState<'_> = KvState::Ended { hash: 0, rest: 9 };
/// A value and its delete, and sessions that end. One of them comes again, which makes room among the keys without a value.
const WRITES: [KvItem<'_>; 6] = [
    KvItem { stamp: 2, key: "victim", state: KvState::Value(b"old") },
    KvItem { stamp: 5, key: "victim", state: KvState::Deleted { rest: 9 } },
    KvItem { stamp: 6, key: "a", state: ENDED },
    KvItem { stamp: 8, key: "b", state: ENDED },
    KvItem { stamp: 10, key: "c", state: ENDED },
    KvItem { stamp: 12, key: "c", state: KvState::Value(b"again") },
];
const ROUNDS_MAX: usize = 6;

/// What members of this version do beside one of an earlier version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Design {
    Chosen,
    ComparesAll,
    AnswersNoOldValue,
}

/// Returns whether the table had a later write, which members of earlier versions have forgotten.
fn take(table: &mut Table, key: &Key, entry: &Entry) -> bool {
    let is_older = table.take(key, entry.clone()) == MergeResult::Older;
    while table.balance().is_some() {}
    is_older && table.get(key.as_str()).is_some_and(|own| table.is_earlier(key, own))
}

/// The entries that take part in the comparison.
fn compared(table: &Table, leaves_out: bool) -> Vec<(Key, Entry)> {
    let entries = table.range("").filter(|(key, entry)| !(leaves_out && table.is_earlier(key, entry)));
    entries.map(|(key, entry)| (key.clone(), entry.clone())).collect()
}

/// All tables that follow from an empty one.
fn tables(empty: Table) -> Vec<Table> {
    let (mut found, mut open) = (BTreeMap::new(), Vec::from([empty]));
    while let Some(table) = open.pop() {
        let stamps: Vec<u64> = table.range("").map(|(_, entry)| entry.stamp).collect();
        if found.insert(stamps, table.clone()).is_none() {
            open.extend(WRITES.iter().map(|item| {
                let mut next = table.clone();
                take(&mut next, &item.key.into(), &Entry::read(item, Time::ZERO));
                next
            }));
        }
    }
    found.into_values().collect()
}

/// Lets the members compare their tables. Returns whether they come to rest.
fn settle(members: &mut [Table; 3], has_elder: bool, design: Design) -> bool {
    let list = |table: &Table| compared(table, has_elder && design != Design::ComparesAll);
    for _ in 0..ROUNDS_MAX {
        if members.iter().all(|table| list(table) == list(&members[0])) {
            return true;
        }
        for (from, to) in [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1), (0, 2)] {
            let theirs = list(&members[to]);
            for (key, entry) in list(&members[from]).into_iter().filter(|item| !theirs.contains(item)) {
                if take(&mut members[to], &key, &entry) && design != Design::AnswersNoOldValue {
                    let delete = members[to].get(key.as_str()).expect("it is later").clone();
                    take(&mut members[from], &key, &delete);
                }
            }
        }
    }
    false
}

/// The number of states, or what goes wrong in one of them.
fn search(remembered: usize, has_elder: bool, design: Design) -> Result<usize, &'static str> {
    let mut empty = Table::default();
    empty.remember(remembered);
    let present = tables(empty.clone());
    if has_elder {
        empty.remembered.keep_only_latest();
    }
    let third = tables(empty);
    let pairs = || present.iter().flat_map(|one| present.iter().map(move |other| (one, other)));
    let has_value = |table: &Table| table.get("victim").map(Entry::is_value);
    for (third, (one, other)) in third.iter().flat_map(|third| pairs().map(move |pair| (third, pair))) {
        let mut members = [one.clone(), other.clone(), third.clone()];
        if !settle(&mut members, has_elder, design) {
            return Err("the comparison never comes to rest");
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
fn from_every_state_the_tables_come_to_rest_and_the_delete_holds() {
    for (remembered, has_elder) in [(1, false), (1, true), (2, false), (2, true)] {
        let states = search(remembered, has_elder, Design::Chosen);
        assert!(states.is_ok_and(|states| states > 1_000), "{remembered}, {has_elder}: {states:?}");
    }
}

#[test]
#[ignore = "long"]
fn simpler_designs_fail_beside_a_member_of_an_earlier_version() {
    assert_eq!(search(1, true, Design::ComparesAll), Err("the comparison never comes to rest"));
    assert!(search(1, true, Design::AnswersNoOldValue).is_err());
}
