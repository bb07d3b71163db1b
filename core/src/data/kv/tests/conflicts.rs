//! Anti-entropy between members that have different versions of the same keys (rule D9).

use super::*;
use crate::node::Node;

/// Returns a cluster whose members have this many keys of 1 kB.
fn lan_of(members: u64, keys: usize) -> Lan {
    let mut lan = lan(0);
    for id in 1..=members {
        let node = Node::new(boot(id, SECOND), config(), lan.now).expect("the configuration is valid");
        lan.nodes.insert(id, node.remembering(keys / 2));
        lan.command(id, Command::Join { seeds: [addr(1)].into() });
    }
    lan.run(13_000);

    write_each(&mut lan, 1, 0..keys, |key| Write::put(key, [0; 1_000]));
    lan.run(3_000);
    lan
}

fn write_each(lan: &mut Lan, id: u64, keys: impl Iterator<Item = usize>, write: impl Fn(String) -> Write) {
    for key in keys {
        lan.kv(id, [write(key.to_string())]);
    }
}

/// Runs `write` while no write reaches another member, and then lets anti-entropy run. Returns the bytes that
/// member 2 has sent for that.
fn reconcile(lan: &mut Lan, write: impl FnOnce(&mut Lan)) -> usize {
    lan.dropped_kinds.extend([Kind::Publish, Kind::Compare]);
    write(lan);
    lan.run(15_000);
    lan.dropped_kinds.clear();

    lan.sent_bytes.clear();
    lan.run(15_000);
    lan.sent_bytes[&2]
}

#[test]
fn member_that_has_missed_writes_does_not_upload_its_outdated_values() {
    for value in [None, Some("x".repeat(1_000))] {
        let mut lan = lan_of(2, 200);
        let write = |key| value.clone().map_or(Write::delete(&key), |value| Write::put(key, value));
        let uploaded = reconcile(&mut lan, |lan| write_each(lan, 1, 0..100, write));

        assert!((0..100).all(|key| lan.all_have(&key.to_string(), value.as_deref())));
        assert!(uploaded < 20_000, "{uploaded} bytes");
    }
}

#[test]
fn writes_with_equal_timestamps_converge() {
    let mut lan = lan_of(2, 2);
    reconcile(&mut lan, |lan| {
        let versions = [1, 2].map(|id| {
            lan.command(id, Command::SetWallClock { nanos: 1_000 * SECOND });
            let long = Write::put("0", id.to_string().repeat(1_000));
            let mixed = if id == 1 { Write::delete("1") } else { Write::put("1", [1; 1_000]) };
            lan.kv(id, [long, mixed]).0
        });
        assert_eq!(versions[0].epoch, versions[1].epoch, "the timestamps are equal");
    });

    assert_eq!(lan.nodes[&1].kv().fingerprint(), lan.nodes[&2].kv().fingerprint());
}

#[test]
fn conflicts_in_both_directions_converge() {
    let mut lan = lan_of(3, 24);
    reconcile(&mut lan, |lan| {
        for id in [1, 2] {
            let own = || (0..24).filter(move |key| key % 2 == id - 1);
            write_each(lan, id as u64, own().take(8), Write::delete);
            write_each(lan, id as u64, own().skip(8), |key| Write::put(key, "y".repeat(1_000)));
        }
    });

    assert!((0..16).all(|key| lan.all_have(&key.to_string(), None)));
    assert!((16..24).all(|key| lan.all_have(&key.to_string(), Some(&"y".repeat(1_000)))));
}
