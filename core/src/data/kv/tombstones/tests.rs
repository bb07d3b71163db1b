#[cfg(any(clippy, not(debug_assertions)))]
mod model;

use alloc::vec::Vec;
use core::time::Duration;
use std::string::ToString as _;

use proptest::prelude::*;

use crate::api::command::{Command, Write};
use crate::api::config::Config;
use crate::api::notice::Notice;
use crate::base::key::Key;
use crate::base::time::Time;
use crate::data::kv::entry::Entry;
use crate::data::kv::table::Table;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{KvItem, KvState};

/// The tombstone limit in these tests.
const MAX: usize = 4;

/// Returns the tombstone of a delete or of an expired value.
fn tombstone(stamp: u64, is_delete: bool) -> Entry {
    let state = if is_delete { KvState::Deleted { rest: 9 } } else { KvState::Ended { hash: 0, rest: 9 } };
    Entry::read(&KvItem { stamp, key: "", state }, Time::ZERO)
}

/// Returns the tombstones that a table retains after these writes, each to a different key.
fn retained_after(writes: &[(u64, bool)]) -> Vec<Key> {
    let mut table = Table::default();
    table.set_tombstone_limit(MAX);
    for (stamp, is_delete) in writes {
        table.set(&stamp.to_string().as_str().into(), tombstone(*stamp, *is_delete));
        while table.balance().is_some() {}
        table.check();
    }
    table.tombstones.keys().cloned().collect()
}

#[test]
fn expiry_tombstones_do_not_evict_delete_tombstones() {
    let writes: Vec<_> = (1..=20).map(|number| (number * 2, number <= MAX as u64)).collect();
    let expected = ["40", "38", "36", "34", "8", "6", "4", "2"].map(Key::from);
    assert_eq!(retained_after(&writes), expected);
    // An odd timestamp marks an expired value that replaced a permanent one. It is retained like a delete.
    assert_eq!(retained_after(&[(1, false), (2, false), (4, false), (6, false), (8, false)]).len(), 5);
}

proptest! {
    // Rule D10.
    #[test]
    fn retained_tombstones_do_not_depend_on_arrival_order(
        writes in prop::collection::btree_map(0_u64..60, any::<bool>(), 0..30)
            .prop_flat_map(|writes| {
                let writes: Vec<_> = writes.into_iter().collect();
                (Just(writes.clone()), Just(writes).prop_shuffle())
            }),
    ) {
        prop_assert_eq!(retained_after(&writes.0), retained_after(&writes.1));
    }
}

/// Starts a member from its disk, with a low tombstone limit.
fn start(lan: &mut Lan, id: u64) {
    let boot = boot(id, lan.now.as_nanos() + 1_000_000_000).with_slots(lan.kv_slots(id));
    let node =
        Node::new(boot, Config::lan("test"), lan.now).expect("the configuration is valid").remembering(MAX);
    lan.nodes.insert(id, node);
    lan.command(id, Command::Join { seeds: Vec::from([addr(1), addr(2)]) });
}

/// Writes `count` values with a short TTL, and waits until they have expired.
fn expire_sessions(lan: &mut Lan, count: usize) {
    for number in 0..count {
        let write = Write::put(std::format!("session-{number}"), "x").ttl(Duration::from_millis(100));
        lan.command(1, Command::Kv(Vec::from([write])));
    }
    lan.run(8_000);
}

// Rule D10.
#[test]
fn deleted_key_stays_deleted_after_many_other_values_expire() {
    let mut lan = Lan::with(0, &Config::lan("test"));
    for id in 1..=3 {
        start(&mut lan, id);
    }
    lan.run(12_000);

    lan.command(1, Command::Kv(Vec::from([Write::put("k", "old"), Write::put("other", "new")])));
    lan.run(5_000);

    lan.nodes.remove(&3);
    lan.command(1, Command::Kv(Vec::from([Write::delete("k")])));
    expire_sessions(&mut lan, 5 * MAX);

    // Replace both members. Their successors get the tombstone from a peer.
    for id in [1, 2] {
        lan.stored.retain(|(of, ..)| *of != id);
        start(&mut lan, id);
        lan.run(15_000);
    }

    start(&mut lan, 3);
    lan.run(30_000);
    for (id, node) in &lan.nodes {
        assert_eq!((node.kv().get("k"), node.kv().get("other")), (None, Some(&b"new"[..])), "member {id}");
    }

    let roots: Vec<u64> = lan.nodes.values().map(|node| node.kv().fingerprint()).collect();
    assert!(roots.windows(2).all(|pair| pair[0] == pair[1]), "{roots:?}");
    let before = lan.nodes[&1].stats().reconciliations;
    lan.run(30_000);
    assert_eq!(lan.nodes[&1].stats().reconciliations, before, "anti-entropy has stopped");
}

#[test]
fn shortened_tombstone_retention_is_reported() {
    let mut lan = Lan::with(0, &Config::lan("test"));
    for id in 1..=2 {
        start(&mut lan, id);
    }
    lan.run(12_000);

    for number in 0..=MAX {
        assert_eq!(lan.nodes[&1].kv().usage().forgets_after.is_some(), number == MAX);
        lan.command(1, Command::Kv(Vec::from([Write::delete(number.to_string())])));
        lan.run(1_000);
    }

    let expected = Duration::from_secs(MAX as u64 - 1);
    let is_close = |after: Duration| after >= expected && after < expected + Duration::from_secs(1);
    for id in [1, 2] {
        let notices = lan.notices.iter().filter(
            |(at, notice)| matches!(notice, Notice::KvForgetful { after } if *at == id && is_close(*after)),
        );
        assert_eq!(notices.count(), 1, "member {id}");
    }
}
