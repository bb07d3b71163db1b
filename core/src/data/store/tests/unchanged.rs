//! Writes that are skipped if they change nothing, in a member map and in the KV store.

use super::*;

type Writes = fn(Vec<Write>) -> Command;

/// Applies a write at node 1, and returns whether the node reported a change.
fn changes(lan: &mut Lan, command: Writes, write: Write) -> bool {
    lan.notices.clear();
    lan.command(1, command(std::vec![write]));
    lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::StoreChanged | Notice::KvChanged))
}

fn synced() -> Lan {
    let mut lan = lan(2);
    lan.run(12_000);
    lan
}

#[test]
fn rewriting_an_equal_value_without_a_ttl_is_skipped() {
    for command in [Command::WriteIfChanged, Command::KvIfChanged] {
        let mut lan = synced();
        let expiring = Write::put("k", "b").ttl(Duration::from_secs(9));

        for (write, expected) in [
            (Write::delete("k"), false),
            (Write::put("k", "a"), true),
            (Write::put("k", "a"), false),
            (Write::put("k", "b"), true),
            (expiring.clone(), true),
            (expiring, true),
            (Write::put("k", "b"), true),
            (Write::put("k", "b"), false),
            (Write::delete("k"), true),
            (Write::delete("k"), false),
        ] {
            let sent = lan.sent;
            assert_eq!(changes(&mut lan, command, write.clone()), expected, "{write:?}");
            assert!(expected || lan.sent == sent, "a skipped write sends nothing");
            lan.run(20);
        }
    }
}

#[test]
fn write_of_an_unchanged_value_is_exempt_from_the_size_limit() {
    for command in [Command::WriteIfChanged, Command::KvIfChanged] {
        let mut lan = synced();
        let [a, b] = ["a", "b"].map(|key| Write::put(key, std::vec![0; 40_000]));
        core::assert_matches!(
            lan.refused(1, command(std::vec![a.clone(), b.clone()])),
            Rejected::Oversized { .. }
        );

        lan.command(1, command(std::vec![a.clone()]));
        lan.command(1, command(std::vec![a.clone(), b]));
        let refused = lan.refused(1, command(std::vec![a.expect(Expect::Nothing)]));
        core::assert_matches!(refused, Rejected::Conflict { .. });
    }
}

#[test]
fn equal_value_is_rewritten_if_the_local_copy_may_be_stale() {
    let mut lan = lan(1);
    lan.put(1, "k", "a");
    lan.run(2_000);

    let (.., map) = lan.stored.iter().rfind(|(_, slot, ..)| *slot == Slot::Map).expect("stored").clone();
    lan.start(boot(1, 1 << 40).with_slots([(Slot::Map, map)]), &config());
    assert_eq!(lan.text(1, 1, "k"), some("a"));

    assert_eq!(
        [(); 2].map(|()| changes(&mut lan, Command::WriteIfChanged, Write::put("k", "a"))),
        [true, false]
    );
    assert_eq!([(); 2].map(|()| changes(&mut lan, Command::KvIfChanged, Write::put("k", "a"))), [true, true]);
}
