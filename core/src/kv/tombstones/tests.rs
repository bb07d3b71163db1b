use alloc::vec::Vec;
use core::time::Duration;
use std::string::ToString as _;

use proptest::prelude::*;

use crate::api::action::Notice;
use crate::api::command::{Command, Write};
use crate::base::id::Slot;
use crate::base::key::Key;
use crate::base::time::Time;
use crate::config::Config;
use crate::kv::entry::Entry;
use crate::kv::table::Table;
use crate::lan::{Lan, addr, boot};
use crate::node::Node;
use crate::wire::{KvItem, KvState};

/// The most deletes that are remembered here.
const MAX: usize = 4;

/// A delete, or a value that has ended.
fn hidden(stamp: u64, is_delete: bool) -> Entry {
    let state = if is_delete { KvState::Deleted { rest: 9 } } else { KvState::Ended { hash: 0, rest: 9 } };
    Entry::read(&KvItem { stamp, key: "", state }, Time::ZERO)
}

/// The keys that a table remembers after these writes, each of a key of its own.
fn after(writes: &[(u64, bool)]) -> Vec<Key> {
    let mut table = Table::default();
    table.remember(MAX);
    for (stamp, is_delete) in writes {
        table.set(&stamp.to_string().as_str().into(), hidden(*stamp, *is_delete));
        while table.balance().is_some() {}
        table.check();
    }
    table.remembered.keys().cloned().collect()
}

#[test]
fn values_that_have_ended_push_out_each_other_and_no_delete() {
    let writes: Vec<_> = (1..=20).map(|number| (number * 2, number <= MAX as u64)).collect();
    let expected = ["40", "38", "36", "34", "8", "6", "4", "2"].map(Key::from);
    assert_eq!(after(&writes), expected);
    // One that has replaced something that stays is like a delete.
    assert_eq!(after(&[(1, false), (2, false), (4, false), (6, false), (8, false)]).len(), 5);
}

proptest! {
    // Rule D10.
    #[test]
    fn whatever_the_order_the_same_keys_are_remembered(
        writes in prop::collection::btree_map(0_u64..60, any::<bool>(), 0..30)
            .prop_flat_map(|writes| {
                let writes: Vec<_> = writes.into_iter().collect();
                (Just(writes.clone()), Just(writes).prop_shuffle())
            }),
    ) {
        prop_assert_eq!(after(&writes.0), after(&writes.1));
    }
}

/// Starts a member that remembers few deletes, with what its disk has. One of an earlier version keeps only the latest.
fn start(lan: &mut Lan, id: u64, is_elder: bool) {
    let mut boot = boot(id, lan.now.as_nanos() + 1_000_000_000);
    let kept = lan.stored.iter().rfind(|(of, slot, ..)| (*of, *slot) == (id, Slot::Kv));
    boot.restored = kept.map(|(.., bytes)| (Slot::Kv, bytes.clone())).into_iter().collect();
    let node = Node::new(boot, Config::lan("test"), lan.now).expect("valid").remembering(MAX);
    lan.nodes.insert(id, if is_elder { node.without_recent_keys() } else { node });
    lan.command(id, Command::Join { seeds: Vec::from([addr(1), addr(2)]) });
}

/// Lets so many sessions begin and end.
fn sessions(lan: &mut Lan, count: usize) {
    for number in 0..count {
        let write = Write::put(std::format!("session-{number}"), "x").ttl(Duration::from_millis(100));
        lan.command(1, Command::Kv(Vec::from([write])));
    }
    lan.run(8_000);
}

// Rule D10.
#[test]
fn a_delete_outlives_many_sessions_also_where_all_members_are_replaced_or_some_are_of_an_earlier_version() {
    for has_elder in [false, true] {
        let mut lan = Lan::with(0, &Config::lan("test"));
        (1..=3).for_each(|id| start(&mut lan, id, has_elder && id == 2));
        lan.run(12_000);
        lan.command(1, Command::Kv(Vec::from([Write::put("k", "old"), Write::put("other", "new")])));
        lan.run(5_000);
        lan.nodes.remove(&3);
        lan.command(1, Command::Kv(Vec::from([Write::delete("k")])));
        sessions(&mut lan, 5 * MAX);
        if !has_elder {
            // Newcomers have the delete from the others.
            for id in [1, 2] {
                lan.stored.retain(|(of, ..)| *of != id);
                start(&mut lan, id, false);
                lan.run(15_000);
            }
        }
        start(&mut lan, 3, false);
        lan.run(30_000);
        for (id, node) in &lan.nodes {
            assert_eq!(
                (node.kv().get("k"), node.kv().get("other")),
                (None, Some(&b"new"[..])),
                "member {id}"
            );
        }
        let roots: Vec<u64> = lan.nodes.values().map(|node| node.kv().fingerprint()).collect();
        assert!(roots.windows(2).all(|pair| pair[0] == pair[1]), "{roots:?}");
        let before = lan.nodes[&1].stats().reconciliations;
        lan.run(30_000);
        assert_eq!(lan.nodes[&1].stats().reconciliations, before, "the tables are at rest");
    }
}

#[test]
fn whoever_deletes_too_much_is_told_for_how_long_deletes_hold() {
    let mut lan = Lan::with(0, &Config::lan("test"));
    (1..=2).for_each(|id| start(&mut lan, id, false));
    lan.run(12_000);
    for number in 0..=MAX {
        assert_eq!(lan.nodes[&1].kv().usage().forgets_after.is_some(), number == MAX);
        lan.command(1, Command::Kv(Vec::from([Write::delete(number.to_string())])));
        lan.run(1_000);
    }
    let expected = Duration::from_secs(MAX as u64 - 1);
    let close = |after: Duration| after >= expected && after < expected + Duration::from_secs(1);
    for id in [1, 2] {
        let told = lan.notices.iter().filter(
            |(at, notice)| matches!(notice, Notice::KvForgetful { after } if *at == id && close(*after)),
        );
        assert_eq!(told.count(), 1, "member {id}");
    }
}
