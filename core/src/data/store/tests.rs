//! The store among a few nodes on a network without loss, and with single faults.

use core::time::Duration;
use std::format;
use std::string::{String, ToString as _};
use std::vec::Vec;

use super::entries::Entry;
use super::map::Map;
use super::replica::{ApplyResult, Replica};
use super::{Change, Cursor, Resync};
use crate::api::command::{Answer, Command, Expect, Write};
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId, Slot, Version};
use crate::base::time::Time;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{
    Content, ForwardTask, Header, Item, Kind, Message, Part, Publish, Segment, SegmentWriter, StoreWrite,
    cluster_tag, compose, encode_item,
};

mod arrivals;
mod congestion;
mod current;
mod unchanged;

fn config() -> Config {
    Config::lan("test")
}

fn lan(n: u64) -> Lan {
    let mut lan = Lan::with(n, &config());
    lan.run(3_000);
    lan
}

impl Lan {
    fn write(&mut self, id: u64, writes: impl Into<Vec<Write>>) -> Version {
        self.command(id, Command::Write(writes.into()));
        let (_, answer) = self.answers.last().expect("a command is answered");
        let Ok(Answer::Written(version)) = answer else { panic!("{answer:?}") };
        *version
    }

    fn put(&mut self, id: u64, key: &str, value: &str) -> Version {
        self.write(id, [Write::put(key, value)])
    }

    fn text(&self, reader: u64, owner: u64, key: &str) -> Option<String> {
        let value = self.nodes[&reader].store().get(NodeId(owner), key)?;
        Some(String::from_utf8_lossy(&value.bytes).into_owned())
    }

    /// The value that each node reads.
    fn all(&self, owner: u64, key: &str) -> Vec<Option<String>> {
        self.nodes.keys().map(|reader| self.text(*reader, owner, key)).collect()
    }
}

fn some(text: &str) -> Option<String> {
    Some(text.to_string())
}

// Rule D3.
#[test]
fn write_replicates_within_milliseconds() {
    let mut lan = lan(20);
    let first = lan.put(3, "k", "a");
    assert_eq!(lan.text(3, 3, "k"), some("a"), "the writer sees the value immediately");
    lan.run(10);
    assert_eq!(lan.all(3, "k"), [const { None::<String> }; 20].map(|_| some("a")));

    let second = lan.write(3, [Write::delete("k")]);
    lan.run(10);
    assert_eq!(lan.all(3, "k"), [const { None::<String> }; 20]);
    assert!(second > first && lan.write(3, [Write::delete("k")]) == second, "nothing is left to delete");
}

// Rule D8.
#[test]
fn batch_of_writes_is_atomic() {
    let mut lan = lan(3);
    let version = lan.write(1, [Write::put("a", "1"), Write::put("b", "2"), Write::put("a", "3")]);
    lan.run(10);

    let values = |lan: &Lan| {
        let node = &lan.nodes[&2];
        node.store()
            .map(NodeId(1), "")
            .map(|value| (value.key.into_owned(), value.version))
            .collect::<Vec<_>>()
    };
    assert_eq!(values(&lan), [("a".into(), version), ("b".into(), version)]);
    assert_eq!(lan.text(2, 1, "a"), some("3"), "the last change of a key counts");

    let writes = vec![Write::put("c", "4"), Write::put("a", "5").expect(Expect::Nothing)];
    let refused = lan.refused(1, Command::Write(writes));
    assert_eq!(refused, Rejected::Conflict { key: "a".into(), version: Some(version) });
    assert_eq!(lan.text(1, 1, "c"), None);
    let next = lan.write(1, [Write::put("a", "5").expect(Expect::Version(version))]);
    assert!(next > version);
}

// Rule D8.
#[test]
fn error_of_a_rejected_write_names_the_exceeded_limit() {
    let mut config = config();
    config.store.quota_bytes = 2_000;
    let mut lan = Lan::with(1, &config);

    let long = "k".repeat(256);
    let refused = lan.refused(1, Command::Write(vec![Write::put(long, "")]));
    assert_eq!(refused, Rejected::Oversized { what: Field::Key, len: 256, max: 255 });
    let refused = lan.refused(1, Command::Write(vec![Write::put("k", vec![0; 70_000])]));
    core::assert_matches!(refused, Rejected::Oversized { what: Field::Value, .. });

    lan.write(1, [Write::put("k", vec![0; 2_000 - 33])]);
    lan.write(1, [Write::delete("absent")]);
    let refused = lan.refused(1, Command::Write(vec![Write::put("l", vec![0; 500])]));
    core::assert_matches!(refused, Rejected::OverQuota { max: 2_000, .. });

    lan.write(1, [Write::delete("k")]);
    lan.write(1, [Write::put("l", vec![0; 500])]);
}

// Rule D5.
#[test]
fn value_expires_on_all_members() {
    let mut lan = lan(4);
    lan.write(2, [Write::put("k", "a").ttl(Duration::from_secs(2))]);
    lan.run(1_900);
    assert_eq!(lan.all(2, "k"), [const { None::<String> }; 4].map(|_| some("a")));
    lan.run(200);
    assert_eq!(lan.all(2, "k"), [const { None::<String> }; 4]);
    lan.run(3_000);
    assert!(lan.has_converged());
}

#[test]
#[ignore = "long"]
fn late_joiner_receives_all_maps() {
    let mut lan = lan(4);
    for owner in 1..=4 {
        for some in 0..10 {
            let writes = (0..250).map(|key| Write::put(format!("key-{some}-{key}"), format!("value {key}")));
            lan.write(owner, writes.collect::<Vec<_>>());
        }
        lan.put(owner, "long", &"x".repeat(60_000));
    }
    lan.run(10_000);

    lan.start(boot(5, 1), &config());
    lan.run(3_000);
    let read = |lan: &Lan, owner| lan.nodes[&5].store().map(NodeId(owner), "").count();
    assert_eq!([1, 2, 3, 4].map(|owner| read(&lan, owner)), [2_501; 4]);
    lan.run(10_000);
    assert!(lan.has_converged());
}

// Rule D3.
#[test]
fn write_before_the_join_reaches_the_members_that_the_seed_does_not_name() {
    let mut lan = lan(8);
    lan.run(30_000);

    lan.start(boot(9, 1), &config());
    lan.put(9, "k", "a");
    lan.run(50);
    assert_eq!(lan.all(9, "k"), std::vec![some("a"); 9]);
}

// Rule D2.
#[test]
fn anti_entropy_repairs_lost_write() {
    let mut lan = lan(5);
    lan.dropped_kinds.push(Kind::Publish);
    lan.put(2, "k", "a");
    lan.run(9_000);
    lan.dropped_kinds.clear();
    lan.run(10_000);
    assert_eq!(lan.all(2, "k"), [const { None::<String> }; 5].map(|_| some("a")));
}

#[test]
fn writes_become_visible_in_order() {
    let mut lan = lan(5);
    lan.put(2, "k", "all have this version");
    lan.run(20);

    lan.dropped_kinds.push(Kind::Publish);
    lan.put(2, "first", "a");
    lan.run(20);
    lan.dropped_kinds.clear();
    lan.put(2, "second", "b");

    for _ in 0..10_000 {
        lan.run(1);
        for (first, second) in lan.all(2, "first").iter().zip(lan.all(2, "second")) {
            assert!(first.is_some() || second.is_none(), "a version without the one before it");
        }
    }
    assert_eq!(lan.all(2, "second"), [const { None::<String> }; 5].map(|_| some("b")));
}

// Rule D5.
#[test]
#[ignore = "long"]
fn mass_expiry_does_not_block_replication() {
    let mut lan = lan(3);
    for some in 0..20 {
        let lease =
            |key| Write::put(format!("session/{some:010}/{key:010}"), "x").ttl(Duration::from_secs(9));
        lan.write(1, (0..500).map(lease).collect::<Vec<_>>());
    }
    lan.run(12_000);
    lan.put(1, "after", "a");
    lan.run(1_000);
    assert_eq!(lan.all(1, "after"), [const { None::<String> }; 3].map(|_| some("a")));
}

// Rule D5.
#[test]
fn rewriting_an_expired_value_after_a_restart_is_reported_as_a_change() {
    let mut lan = lan(3);
    let lease = || [Write::put("lease", "up").ttl(Duration::from_secs(4))];
    lan.write(2, lease());
    lan.run(100);

    lan.nodes.remove(&2);
    lan.run(5_000);
    lan.start(boot(2, 9), &config());
    lan.run(2_000);
    assert_eq!(lan.text(1, 2, "lease"), None);

    let cursor = lan.nodes[&1].store().cursor();
    lan.write(2, lease());
    lan.run(1_000);
    let changes = lan.nodes[&1].store().changes("", cursor).expect("few changes");
    core::assert_matches!(&changes[..], [Change { value: Some(_), .. }]);
}

#[test]
fn delete_is_reported_if_it_races_with_expiry() {
    // The restarted owner has deleted the key, and its map arrives before the reader processes the expiry.
    let mut previous = Map::new(7, 1);
    previous.version = 1;
    let value = Some(vec![1].into());
    previous.set("k".into(), Entry { version: 1, stamp: 1, value, expires_at: Time::from_nanos(10) });
    let mut reader = Replica::new(previous);

    let mut writer = SegmentWriter::new(0);
    writer.push(&Part { version: 1, stamp: 2, key: "k", value: None, life: None });
    let bytes = writer.finish(0, 1, 1);
    let segment = Segment::read(&bytes).expect("the segment was just encoded");
    assert_eq!(
        reader.apply(8, &segment, Time::from_nanos(20), Time::from_nanos(20)),
        ApplyResult::Complete(vec!["k".into()])
    );
}

// Rule D5.
#[test]
fn restart_does_not_extend_ttl() {
    let mut lan = lan(3);
    lan.write(2, [Write::put("lease", "up").ttl(Duration::from_secs(10)), Write::put("k", "a")]);
    lan.run(8_000);

    let saved = lan.stored.iter().rfind(|(id, slot, ..)| *id == 2 && *slot == Slot::Map);
    let mut reboot = boot(2, 9);
    reboot.set_slot(Slot::Map, Some(saved.expect("the map was stored").3.clone()));
    lan.nodes.remove(&2);
    lan.start(reboot, &config());
    lan.run(3_000);
    assert_eq!((lan.all(2, "lease"), lan.text(1, 2, "k")), (vec![None; 3], some("a")));
}

// Rules D4 and D7.
#[test]
fn restarted_member_keeps_its_map_only_if_restored() {
    for has_disk in [true, false] {
        let mut lan = lan(3);
        lan.put(2, "k", "a");
        lan.write(2, [Write::put("gone", "b")]);
        lan.write(2, [Write::delete("gone")]);
        lan.run(5_000);

        let saved = lan.stored.iter().rfind(|(id, slot, ..)| *id == 2 && *slot == Slot::Map);
        let saved = saved.expect("the map was stored").3.clone();
        let mut reboot = boot(2, 9);
        if has_disk {
            reboot.set_slot(Slot::Map, Some(saved));
        }
        lan.nodes.remove(&2);
        lan.start(reboot, &config());
        lan.run(40_000);

        let expected = if has_disk { some("a") } else { None };
        assert_eq!(lan.all(2, "k"), [const { None::<String> }; 3].map(|_| expected.clone()));
        assert_eq!(lan.all(2, "gone"), [const { None::<String> }; 3]);
        assert!(lan.has_converged());
    }
}

#[test]
fn map_outlives_its_owner_unless_the_owner_leaves_gracefully() {
    let mut lan = lan(5);
    lan.put(2, "k", "a");
    lan.put(3, "k", "b");
    lan.run(1_000);

    lan.nodes.remove(&2);
    lan.command(3, Command::Leave { within: Duration::from_secs(1) });
    lan.run(20_000);

    let holdings: Vec<_> =
        lan.nodes[&1].store().get_all("k").map(|one| (one.owner.0, one.state, one.value.is_some())).collect();
    let alive = MemberState::Alive;
    let down = MemberState::Down;
    let left = MemberState::Left;
    let empty = [(1, alive, false), (3, left, false), (4, alive, false), (5, alive, false)];
    assert_eq!(
        holdings,
        [&empty[..1], &[(2, down, true)], &empty[1..]].concat(),
        "empty maps appear without a value"
    );
}

// Rule D1.
#[test]
fn missed_delete_is_replicated_even_after_its_tombstone_is_purged() {
    let mut config = config();
    config.store.grace = Duration::from_secs(2);
    let mut lan = Lan::with(4, &config);
    lan.run(3_000);
    lan.put(1, "k", "a");
    lan.put(1, "l", "b");
    lan.run(1_000);

    // Member 4 receives nothing while the key is deleted and its tombstone is purged.
    lan.inbound_blocked = vec![4];
    lan.write(1, [Write::delete("k")]);
    lan.run(12_000);
    assert_eq!(lan.nodes[&2].store().usage().entries, 1, "the tombstone is purged");
    assert_eq!(lan.text(4, 1, "k"), some("a"));

    lan.inbound_blocked.clear();
    lan.run(20_000);
    assert_eq!((lan.text(4, 1, "k"), lan.text(4, 1, "l")), (None, some("b")));
    assert!(lan.has_converged());
}

// Rule D4.
#[test]
fn partial_update_is_invisible_until_complete() {
    // The second write overwrites a key of the first, so the first segment contains only half of a write.
    let mut local = Map::new(7, 1);
    let mut write = |version, keys: &[&str]| {
        local.version = version;
        for key in keys {
            let value = Some(vec![1; 600].into());
            local.set((*key).into(), Entry { version, stamp: version, value, expires_at: Time::MAX });
        }
        local.clone()
    };
    write(1, &["a", "b"]);
    let local = write(2, &["b"]);

    let mut reader = Replica::new(Map::new(0, 1));
    let first = local.encode_segment(0, 700, Time::ZERO);
    let now = Time::ZERO;
    let segment = Segment::read(&first).expect("the bytes were just encoded");
    assert_eq!((segment.to, segment.until), (1, 2));
    assert_eq!((reader.apply(7, &segment, now, now), reader.map.len()), (ApplyResult::Part, 0));
    assert_eq!(reader.position(7), (0, 1));

    let rest = local.encode_segment(1, 700, Time::ZERO);
    let result = reader.apply(7, &Segment::read(&rest).expect("the bytes were just encoded"), now, now);
    assert!(
        matches!(result, ApplyResult::Complete(_))
            && reader.map.fingerprint(NodeId(1)) == local.fingerprint(NodeId(1))
    );
    assert_eq!(reader.apply(7, &segment, now, now), ApplyResult::Known, "a replayed segment changes nothing");
}

/// Forges a second write to member 2's map, and sends it from member 3 to member 1. The update claims to end
/// at version `until`.
fn forge_second_write(lan: &mut Lan, stamp: u64, until: u64) {
    let mut writer = SegmentWriter::new(1);
    writer.push(&Part { version: 2, stamp, key: "x", value: Some(b"y"), life: None });
    let epoch = lan.nodes[&2].incarnation().epoch;
    let item = encode_item("", &writer.finish(0, 2, until));
    let id = StoreWrite::new(NodeId(2), epoch, 7).into();
    let content = Content::Whole(Item::read(&item).expect("the bytes were just encoded"));
    let forged = Publish { id, hops: 1, errand: ForwardTask::Keep { age: 0 }, content };

    let sender = &lan.nodes[&3];
    let mut body = Vec::new();
    let cluster = cluster_tag("test");
    let incarnation = sender.incarnation();
    let boot = sender.boot();
    let header =
        Header { cluster, sender: NodeId(3), incarnation, boot, receiver: NodeId(1), sequence: 1 << 20 };
    Message::from(forged).encode(&mut body);
    let bytes = compose(&header, &body);
    lan.event(1, Event::Datagram { from: addr(3), bytes: &bytes });
}

#[test]
fn forged_version_blocks_replication_only_temporarily() {
    let mut lan = lan(3);
    lan.put(2, "k", "a");
    lan.run(3_000);
    // The forged segment claims to be the first part of a huge update.
    forge_second_write(&mut lan, 9, 1 << 40);
    lan.run(90_000);
    lan.put(2, "k", "b");
    lan.run(15_000);
    assert_eq!((lan.text(1, 2, "k"), lan.text(1, 2, "x")), (some("b"), None));
}

// Rule D8.
#[test]
#[ignore = "long"]
fn watcher_can_resume_only_from_a_valid_cursor() {
    let mut lan = lan(2);
    let start = lan.nodes[&2].store().cursor();
    let read = |lan: &Lan, since: Cursor| -> Result<Vec<(String, bool)>, Resync> {
        let changes = lan.nodes[&2].store().changes("a/", since)?;
        Ok(changes.iter().map(|Change { key, value, .. }| (key.to_string(), value.is_some())).collect())
    };

    lan.put(1, "a/1", "x");
    lan.put(1, "b/1", "x");
    lan.put(1, "a/2", "x");
    lan.write(1, [Write::delete("a/1")]);
    lan.run(20);
    assert_eq!(read(&lan, start), Ok(vec![("a/2".into(), true), ("a/1".into(), false)]));
    let notices =
        lan.notices.iter().filter(|(id, notice)| *id == 2 && *notice == Notice::StoreChanged).count();
    assert!((1..=4).contains(&notices));

    let next = lan.nodes[&2].store().cursor();
    assert_eq!(read(&lan, next), Ok(vec![]));
    for _ in 0..2_500 {
        lan.write(1, [Write::put("a/1", "y"), Write::put("a/2", "y")]);
        lan.run(6);
    }
    assert_eq!(read(&lan, next), Err(Resync));
    assert_eq!(read(&lan, Cursor { boot: 1, ..next }), Err(Resync), "the cursor of another process");
}

// Rule D6.
#[test]
fn causally_later_write_wins_across_member_maps() {
    let mut lan = lan(3);
    lan.put(3, "k", "first");
    lan.put(3, "other", "");
    lan.run(10);
    lan.put(1, "k", "second");
    lan.run(10);
    let latest = lan.nodes[&2].store().latest("k").expect("two members have the key");
    assert_eq!((latest.owner, &*latest.bytes), (NodeId(1), &b"second"[..]));
}

#[test]
fn write_before_join_replicates_after_join() {
    let mut lan = Lan::new(2);
    lan.run(3_000);
    let mut node = crate::node::Node::new(boot(3, 1), config(), lan.now).expect("the configuration is valid");
    node.handle(Event::Command(Command::Write(vec![Write::put("k", "a")])), lan.now);
    lan.nodes.insert(3, node);
    lan.command(3, Command::Join { seeds: vec![addr(1)] });
    lan.run(5_000);
    assert_eq!(lan.all(3, "k"), [const { None::<String> }; 3].map(|_| some("a")));
}

// Rule D2.
#[test]
fn converged_store_sends_no_messages() {
    let mut lan = lan(6);
    for id in 1..=6 {
        lan.put(id, "k", "a");
    }
    lan.run(20_000);
    lan.kinds.clear();
    lan.run(20_000);
    let kinds = [Kind::Frontiers, Kind::Pull, Kind::Publish, Kind::PublishAck, Kind::Compare];
    assert!(kinds.iter().all(|kind| !lan.kinds.contains_key(kind)), "{:?}", lan.kinds);
}

// Rule D5.
#[test]
fn ttl_keeps_running_while_an_out_of_order_update_is_buffered() {
    let mut lan = lan(4);
    lan.put(2, "a", "1");
    lan.run(3_000);

    lan.inbound_blocked = vec![4];
    lan.write(2, [Write::put("long", vec![0; 60_000])]);
    lan.run(1_500);
    lan.inbound_blocked.clear();

    lan.write(2, [Write::put("lease", "up").ttl(Duration::from_secs(3))]);
    lan.run(5);
    lan.inbound_blocked = vec![4];
    lan.nodes.remove(&2);
    lan.run(8_000);
    assert_eq!(lan.all(2, "lease"), [const { None::<String> }; 3], "the value has expired");

    lan.inbound_blocked.clear();
    for step in 0..10_000 {
        lan.run(1);
        assert_eq!(lan.text(4, 2, "lease"), None, "the value is back {step} ms after the partition healed");
    }
}

#[test]
fn equal_value_rewritten_after_restart_is_reported_as_change() {
    let mut lan = lan(3);
    lan.put(2, "k", "a");
    lan.run(100);
    lan.put(1, "k", "b");
    lan.run(3_000);

    lan.nodes.remove(&2);
    lan.start(boot(2, 9), &config());
    lan.run(3_000);
    let latest = |lan: &Lan| lan.nodes[&3].store().latest("k").map(|value| value.owner.0);
    assert_eq!(latest(&lan), Some(1));

    let cursor = lan.nodes[&3].store().cursor();
    lan.put(2, "k", "a");
    lan.run(3_000);
    assert_eq!(latest(&lan), Some(2));
    assert_eq!(lan.nodes[&3].store().changes("", cursor).map(|changes| changes.len()), Ok(1));
}

/// Starts member 1 with a stored map whose only write has this timestamp, and member 2 without a map.
fn lan_with_stamp(stamp: u64) -> Lan {
    let mut map = SegmentWriter::new(0);
    map.push(&Part { version: 1, stamp, key: "k", value: Some(b"old"), life: None });
    let mut first = boot(1, 1);
    first.set_slot(Slot::Map, Some(map.finish(0, 1, 1)));
    let mut lan = Lan::new(0);
    lan.start(first, &config());
    lan.start(boot(2, 1), &config());
    lan.run(10_000);
    lan
}

// Rule D6.
#[test]
fn new_member_can_supersede_a_value_with_a_large_timestamp() {
    for stamp in [(1 << 32) - 1, (1 << 32) + 1, 1 << 60] {
        let mut lan = lan_with_stamp(stamp);
        assert_eq!(lan.text(2, 1, "k"), some("old"), "timestamp {stamp}");
        assert_eq!(lan.nodes[&2].stats().misbehavior_stamp, 0);
        lan.put(2, "k", "new");
        lan.run(1_000);
        assert_eq!(lan.nodes[&1].store().latest("k").map(|value| value.owner), Some(NodeId(2)));
    }
}

// Rule D6.
#[test]
fn forged_timestamp_does_not_invalidate_correct_writes() {
    let mut lan = lan_with_stamp((1 << 62) - 1);
    lan.put(2, "k", "new");
    lan.start(boot(3, 1), &config());
    lan.run(10_000);
    assert_eq!(lan.text(3, 2, "k"), some("new"));
}

// Rule D6.
#[test]
fn out_of_range_timestamp_counts_as_misbehaviour() {
    let mut lan = lan(3);
    lan.put(2, "k", "a");
    lan.run(3_000);
    forge_second_write(&mut lan, 1 << 62, 2);
    assert_eq!((lan.text(1, 2, "x"), lan.nodes[&1].stats().misbehavior_stamp), (None, 1));
}

// Rule B26.
#[test]
#[ignore = "long"]
fn write_crosses_healed_partition_within_three_seconds() {
    let mut lan = Lan::new(24);
    lan.run(12_000);

    lan.broken.extend((1..=12).flat_map(|one| (13..=24).flat_map(move |other| [(one, other), (other, one)])));
    lan.command(2, Command::Write(Vec::from([Write::put("k", "v")])));
    lan.run(25_000);

    lan.broken.clear();
    let has_healed = |lan: &Lan| lan.states(13).iter().all(|(_, state)| *state == MemberState::Alive);
    assert!(!has_healed(&lan));
    while !has_healed(&lan) {
        lan.run(100);
    }

    lan.run(3_000);
    assert_eq!(lan.all(2, "k"), std::vec![some("v"); 24]);
    assert!(lan.nodes.values().all(|node| node.roots()[1..] == lan.nodes[&2].roots()[1..]));

    // The member table waits for a lasting difference (rule B9). If two members have missed the same
    // gossip, their equal root hashes restart that wait.
    let wait = lan.nodes[&2].subsystems().membership.peers().spread_time(&config());
    lan.run(u64::try_from(wait.as_millis()).expect("the wait fits into 64 bits"));
    assert!(lan.has_converged());
}

// Rule D4.
#[test]
fn incomplete_update_does_not_keep_the_map_of_a_previous_process() {
    let mut lan = lan(3);
    lan.put(2, "k", "a");
    lan.run(1_000);
    forge_second_write(&mut lan, 2, 9);

    lan.start(boot(2, 9), &config());
    lan.run(40_000);
    assert_eq!(lan.text(1, 2, "k"), None);
}
