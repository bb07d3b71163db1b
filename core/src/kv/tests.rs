//! Tests of the KV store on a few nodes without packet loss, and of its table's pure rules.

use core::time::Duration;
use std::string::{String, ToString as _};
use std::vec::Vec;

use proptest::prelude::*;

use super::entry::{Entry, STAMP_END, State};
use super::table::{Due, MergeResult, Table};
use super::{Cursor, Resync};
use crate::api::action::Notice;
use crate::api::command::{Answer, Command, Expect, Write};
use crate::api::event::Event;
use crate::base::id::{Slot, Version};
use crate::base::key::Key;
use crate::base::limits::KEY_BYTES_MAX;
use crate::base::time::Time;
use crate::config::Config;
use crate::error::{Field, Rejected};
use crate::lan::{Lan, boot};
use crate::readiness::Readiness;
use crate::wire::{Kind, KvItem, KvState};

/// The first epoch of a boot, so that the next one of a member is later.
const SECOND: u64 = 1_000_000_000;

fn config() -> Config {
    let mut config = Config::lan("test");
    config.store.kv_grace = Duration::from_secs(60);
    config
}

/// Members whose tables are complete.
fn lan(n: u64) -> Lan {
    let mut lan = Lan::with(n, &config());
    lan.run(10_000);
    assert!(lan.nodes.values().all(|node| node.kv().is_complete()));
    lan
}

impl Lan {
    fn kv(&mut self, id: u64, writes: impl Into<Vec<Write>>) -> (Version, usize) {
        self.command(id, Command::Kv(writes.into()));
        let (_, answer) = self.answers.last().expect("a command is answered");
        let Ok(Answer::Kv { version, replaced }) = answer else { panic!("{answer:?}") };
        (*version, *replaced)
    }

    /// The value that each node reads.
    fn values(&self, key: &str) -> Vec<Option<String>> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        self.nodes.values().map(|node| node.kv().get(key).map(text)).collect()
    }

    fn all_have(&self, key: &str, value: Option<&str>) -> bool {
        self.values(key).iter().all(|held| held.as_deref() == value)
    }

    /// Restarts the member with the contents of its disk.
    fn start_anew(&mut self, id: u64, with_disk: bool, config: &Config) {
        let mut boot = boot(id, self.now.as_nanos() + SECOND);
        if with_disk {
            let kept = self.stored.iter().rev().find(|(of, slot, ..)| (*of, *slot) == (id, Slot::Kv));
            boot.restored = kept.map(|(.., bytes)| (Slot::Kv, bytes.clone())).into_iter().collect();
        }
        self.start(boot, config);
    }
}

#[test]
fn a_key_is_known_to_all_and_anybody_changes_it() {
    let mut lan = lan(20);
    let (first, replaced) = lan.kv(3, [Write::put("k", "a")]);
    assert_eq!((lan.nodes[&3].kv().get("k"), replaced), (Some(&b"a"[..]), 0), "at once by its writer");
    lan.run(10);
    assert!(lan.all_have("k", Some("a")));
    let (second, replaced) = lan.kv(7, [Write::put("k", "b")]);
    lan.run(10);
    assert!(lan.all_have("k", Some("b")) && second > first && replaced == 1);
    assert_eq!(lan.kv(9, [Write::delete("k")]).1, 1);
    lan.run(10);
    assert!(lan.all_have("k", None));
    assert_eq!(lan.kv(9, [Write::delete("k")]).1, 0, "there was no value");
    lan.run(5_000);
    assert!(lan.nodes.values().all(|node| node.kv().fingerprint() == lan.nodes[&1].kv().fingerprint()));
}

#[test]
fn a_settled_member_sends_nothing_for_its_keys_but_their_root() {
    let mut lan = lan(5);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(20_000);
    let exchanges = |lan: &Lan| lan.nodes.values().map(|node| node.stats().reconciliations).sum::<u64>();
    let before = exchanges(&lan);
    lan.run(60_000);
    assert_eq!(exchanges(&lan), before);
}

#[test]
fn a_write_that_was_lost_on_its_way_is_found_missing() {
    let mut lan = lan(5);
    lan.deaf = Vec::from([4]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(60);
    lan.deaf.clear();
    lan.nodes.get_mut(&1).expect("it runs");
    lan.run(15_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
}

// Rule D9.
#[test]
fn a_value_survives_its_writer_and_a_new_process_writes_above_it() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "first")]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(100);
    lan.start_anew(1, false, &config());
    lan.run(3_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
    // It has seen nothing when it writes.
    lan.start_anew(1, false, &config());
    lan.kv(1, [Write::put("k", "b")]);
    lan.run(5_000);
    assert!(lan.all_have("k", Some("b")), "{:?}", lan.values("k"));
}

// Rule D10.
#[test]
fn a_delete_counts_also_where_the_value_has_not_come() {
    let mut lan = lan(3);
    lan.lost = Vec::from([Kind::Publish]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(20);
    assert_eq!(lan.kv(2, [Write::delete("k")]).1, 0);
    lan.lost.clear();
    lan.run(10_000);
    assert!(lan.all_have("k", None), "{:?}", lan.values("k"));
}

#[test]
fn a_cluster_that_was_stopped_has_its_keys_and_deletes_again() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a"), Write::put("gone", "b"), Write::put("short", "c").ttl(Duration::MAX)]);
    lan.run(2_000);
    lan.kv(2, [Write::delete("gone")]);
    lan.run(2_000);
    let disks = lan.stored.clone();
    let mut again = Lan::with(0, &config());
    again.stored = disks;
    again.now = lan.now + Duration::from_secs(3_600);
    (1..=3).for_each(|id| again.start_anew(id, true, &config()));
    again.run(9_000);
    assert!(again.all_have("k", Some("a")) && again.all_have("gone", None));
    assert!(again.all_have("short", None), "nobody knows for how long the cluster was stopped");
    assert!(again.nodes.values().all(|node| node.kv().usage().remembered == 2));
}

// Rule D11.
#[test]
fn a_value_that_ends_is_remembered_and_what_was_before_does_not_return() {
    let mut lan = lan(3);
    lan.deaf = Vec::from([3]);
    lan.kv(1, [Write::put("k", "old")]);
    lan.deaf.clear();
    lan.run(10);
    lan.kv(2, [Write::put("k", "new").ttl(Duration::from_secs(5))]);
    lan.run(4_000);
    assert!(lan.all_have("k", Some("new")));
    lan.run(2_000);
    assert!(lan.all_have("k", None));
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 1);
    lan.run(70_000);
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 0, "it is forgotten after the grace");
}

// Rule D11.
#[test]
fn a_restarted_member_shows_a_value_that_may_have_ended_once_another_one_confirms_it() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a").ttl(Duration::from_secs(50))]);
    lan.run(5_000);
    lan.start_anew(3, true, &config());
    assert_eq!(lan.nodes[&3].kv().get("k"), None);
    lan.run(3_000);
    assert!(lan.all_have("k", Some("a")));
    lan.run(50_000);
    assert!(lan.all_have("k", None));
}

// Rule D12.
#[test]
fn a_newcomer_refuses_conditions_until_its_table_is_complete() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("early", "a")]);
    lan.run(5_000);
    lan.kv(2, [Write::put("late", "a")]);
    lan.run(10);
    lan.start(boot(4, 1), &config());
    let default = |key| Command::Kv(Vec::from([Write::put(key, "default").expect(Expect::Nothing)]));
    assert_eq!(lan.refused(4, default("late")), Rejected::Incomplete);
    let since = lan.now;
    while !lan.nodes[&4].kv().is_complete() {
        lan.run(1);
    }
    let took = lan.now.since(since);
    assert!(took < Duration::from_millis(100), "{took:?} with a round trip of 2 ms");
    for key in ["early", "late"] {
        assert!(matches!(lan.refused(4, default(key)), Rejected::Conflict { version: Some(_), .. }));
    }
}

#[test]
fn who_is_told_of_others_later_takes_no_condition_until_it_has_met_them() {
    let mut lan = Lan::with(1, &config());
    lan.start(boot(2, 1), &config());
    lan.nodes.remove(&2);
    let node = crate::Node::new(boot(3, 1), config(), lan.now).expect("good");
    lan.nodes.insert(3, node);
    lan.command(3, Command::Join { seeds: Vec::new() });
    lan.run(15_000);
    lan.kv(1, [Write::put("k", "custom")]);
    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    lan.command(3, Command::AddPeer(crate::lan::addr(2)));
    assert_eq!(lan.refused(3, default()), Rejected::Incomplete);
    lan.command(3, Command::AddPeer(crate::lan::addr(1)));
    lan.run(10_000);
    assert!(lan.nodes[&3].kv().is_complete() && lan.all_have("k", Some("custom")), "{:?}", lan.values("k"));
}

// Rule D16.
#[test]
fn a_member_that_has_met_nobody_waits_twelve_seconds_before_conditional_writes() {
    let mut lan = Lan::with(1, &config());
    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    lan.run(11_900);
    assert_eq!(lan.refused(1, default()), Rejected::Incomplete);
    lan.run(200);
    lan.command(1, default());
}

// Rule D16.
#[test]
fn a_lone_member_that_is_contacted_late_syncs_before_it_is_complete() {
    for contact in [8_497, 10_300, 11_997] {
        let mut lan = lan(2);
        lan.kv(1, [Write::put("k", "custom")]);
        lan.start_with_seeds(3, boot(3, 1), &config(), &[]);
        lan.run(contact);
        lan.command(1, Command::AddPeer(crate::lan::addr(3)));
        while !lan.nodes[&3].kv().is_complete() {
            lan.run(1);
        }
        assert!(lan.all_have("k", Some("custom")), "first contact after {contact} ms");
    }
}

// Rule D16.
#[test]
fn who_expects_others_and_has_met_none_is_not_the_first() {
    let mut lan = Lan::with(0, &config());
    let node = crate::Node::new(boot(1, 1), config(), lan.now).expect("good");
    lan.nodes.insert(1, node);
    lan.command(1, Command::ExpectMembers { within: Duration::MAX });
    lan.command(1, Command::Join { seeds: Vec::new() });
    lan.run(60_000);
    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    let readiness = |lan: &Lan| lan.nodes[&1].readiness(lan.now);
    assert_eq!(readiness(&lan), Readiness::MetNobody);
    assert_eq!(lan.refused(1, default()), Rejected::Incomplete);
    lan.kv(1, [Write::put("plain", "a")]);
    lan.command(1, Command::Broadcast(crate::Broadcast::new("", "to nobody")));
    // The name server says at last that there is nobody.
    lan.command(1, Command::ExpectMembers { within: Duration::from_secs(10) });
    lan.run(9_900);
    assert_eq!(readiness(&lan), Readiness::MetNobody);
    lan.run(200);
    assert_eq!(readiness(&lan), Readiness::LacksKeys, "others may be about to come");
    lan.run(10_000);
    assert_eq!(readiness(&lan), Readiness::Ready);
    lan.command(1, default());
}

#[test]
#[ignore = "long"]
fn a_newcomer_gets_many_keys_that_were_written_a_moment_ago() {
    let mut lan = lan(3);
    for key in 0..60_u8 {
        lan.kv(1, [Write::put(key.to_string(), [key; 50_000])]);
    }
    lan.run(1_000);
    lan.start(boot(4, 1), &config());
    lan.run(2_000);
    let keys = lan.nodes[&4].kv();
    assert!(keys.is_complete() && keys.usage().values == 60, "{:?}", keys.usage());
    let (bytes, data) = (lan.nodes[&4].stats().bytes_received, 60 * 50_000);
    assert!(bytes < data * 3 / 2, "{bytes} bytes for {data}");
}

// Rule D12.
#[test]
fn a_newcomer_among_members_of_earlier_versions_waits_until_all_keys_are_compared() {
    let mut lan = Lan::with(0, &config());
    for id in 1..=2 {
        let node = crate::Node::new(boot(id, 1), config(), lan.now).expect("good").without_recent_keys();
        lan.nodes.insert(id, node);
        lan.command(id, Command::Join { seeds: Vec::from([crate::lan::addr(1)]) });
    }
    lan.run(10_000);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(10);
    lan.start(boot(3, 1), &config());
    lan.run(3_500);
    assert!(!lan.nodes[&3].kv().is_complete());
    lan.run(2_500);
    assert!(lan.nodes[&3].kv().is_complete() && lan.all_have("k", Some("a")));
    let unknown = lan.nodes.values().map(|node| node.stats().ignored_unknown).sum::<u64>();
    assert_eq!(unknown, 0, "they are not asked what they do not know");
}

// Rule D12.
#[test]
fn a_newcomer_is_not_complete_by_the_table_of_another_newcomer() {
    let mut lan = lan(4);
    lan.kv(1, [Write::put("flag", "on")]);
    lan.run(3_000);
    // Who has the key answers nobody, so that the three others have equal tables.
    lan.lost = Vec::from([Kind::Compare, Kind::Publish]);
    (2..=4).for_each(|id| lan.start_anew(id, false, &config()));
    lan.run(200);
    lan.lost.clear();
    lan.deaf = Vec::from([1]);
    lan.run(3_000);
    let newcomers = || (2..=4).map(|id| lan.nodes[&id].kv());
    assert!(newcomers().all(|keys| keys.get("flag").is_none() && !keys.is_complete()));
    lan.deaf.clear();
    lan.run(10_000);
    assert!(lan.all_have("flag", Some("on")), "{:?}", lan.values("flag"));
}

fn leave() -> Command {
    Command::Leave { within: Duration::from_secs(2) }
}

// Rule D15.
#[test]
fn a_member_that_leaves_hands_over_what_only_it_has() {
    let mut lan = lan(3);
    lan.lost = Vec::from([Kind::Publish]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(3);
    lan.command(1, leave());
    assert_eq!(lan.nodes[&1].phase(), crate::Phase::Leaving);
    lan.run(3);
    lan.lost.clear();
    let late = Command::Kv(Vec::from([Write::put("k", "b")]));
    assert_eq!(lan.refused(1, late), Rejected::Leaving);
    lan.run(1_500);
    assert_eq!(lan.nodes[&1].phase(), crate::Phase::Left);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
    assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { .. })));
}

// Rule D15.
#[test]
fn of_members_that_all_leave_only_the_last_one_tells_that_nobody_has_the_keys() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(100);
    (1..=3).for_each(|id| lan.command(id, leave()));
    lan.run(1_000);
    assert!(lan.nodes.values().all(|node| node.phase() == crate::Phase::Left), "nobody waits to the end");
    let told = lan.notices.iter().filter(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { keys: 1 }));
    assert_eq!(told.map(|(id, _)| *id).collect::<Vec<_>>(), [3]);
}

#[test]
fn a_write_with_a_condition_compares_what_this_member_has() {
    let mut lan = lan(2);
    let put = |value, expect| Write::put("k", value).expect(expect);
    let (version, _) = lan.kv(1, [put("a", Expect::Nothing)]);
    lan.run(10);
    let seen = lan.nodes[&2].kv().entry("k").expect("it has come");
    assert_eq!(seen.version, version);
    let expected = Some(seen.into_owned()).into();
    lan.kv(2, [put("b", expected), Write::put("other", "c")]);
    lan.run(10);
    let late = Command::Kv(Vec::from([Write::delete("other"), put("c", expected)]));
    assert!(matches!(lan.refused(1, late), Rejected::Conflict { .. }));
    assert!(lan.all_have("k", Some("b")) && lan.all_have("other", Some("c")), "nothing was written");
}

#[test]
fn a_full_table_takes_deletes() {
    let mut config = config();
    config.store.quota_bytes = 1_024;
    let mut lan = Lan::with(2, &config);
    lan.kv(1, [Write::put("a", [0; 900])]);
    let more = Command::Kv(Vec::from([Write::put("b", [0; 900])]));
    assert_eq!(lan.refused(1, more), Rejected::OverQuota { bytes: 2 * 933, max: 1_024 });
    let long = Command::Kv(Vec::from([Write::delete("k".repeat(KEY_BYTES_MAX + 1))]));
    assert!(matches!(lan.refused(1, long), Rejected::Oversized { what: Field::Key, .. }));
    lan.kv(1, [Write::delete("c"), Write::delete("a")]);
    assert_eq!(lan.nodes[&1].kv().usage().bytes, 0);
}

#[test]
fn a_table_that_is_full_does_not_ask_for_the_same_all_the_time() {
    let mut small = config();
    small.store.quota_bytes = 20_000;
    let mut lan = Lan::with(1, &config());
    for key in 0..80_u8 {
        lan.kv(1, [Write::put(key.to_string(), [key; 10_000])]);
    }
    lan.run(9_000);
    lan.start(boot(2, 1), &small);
    lan.run(5_000);
    let before = lan.nodes[&1].stats().kv_served;
    lan.run(10_000);
    let (served, usage) = (lan.nodes[&1].stats().kv_served - before, lan.nodes[&2].kv().usage());
    assert!(usage.bytes <= 80_000 && lan.nodes[&2].stats().kv_refused > 0);
    assert!(served < 30, "{served} parcels in ten seconds");
}

#[test]
fn a_watcher_goes_on_where_it_was_or_reads_anew() {
    let mut lan = lan(2);
    let start = lan.nodes[&2].kv().cursor();
    lan.notices.clear();
    lan.kv(1, [Write::put("a/1", "x"), Write::put("b", "y")]);
    lan.run(10);
    let changes = |since: Cursor| {
        let changes = lan.nodes[&2].kv().changes("a/", since)?;
        Ok(changes.iter().map(|change| (change.key.to_string(), change.value.is_some())).collect::<Vec<_>>())
    };
    assert_eq!(changes(start), Ok(Vec::from([("a/1".to_string(), true)])));
    assert_eq!(changes(lan.nodes[&1].kv().cursor()), Err(Resync));
    let told = lan.notices.iter().filter(|(id, notice)| *id == 2 && *notice == Notice::KvChanged);
    assert_eq!(told.count(), 1);
}

#[test]
fn the_end_of_a_value_is_told_also_if_a_delete_comes_before_the_tick() {
    let mut lan = lan(2);
    lan.kv(1, [Write::put("k", "a").ttl(Duration::from_millis(50))]);
    lan.run(20);
    let since = lan.nodes[&2].kv().cursor();
    lan.kv(1, [Write::delete("k")]);
    // Node 2 is late: the delete is there when it wakes.
    let mut late = lan.nodes.remove(&2).expect("it runs");
    lan.now = lan.now + Duration::from_millis(100);
    let arrived = core::mem::take(&mut lan.wires).into_values();
    let own = late.addr();
    for (from, _, bytes) in arrived.filter(|(_, to, _)| *to == own) {
        late.handle(Event::Datagram { from, bytes: &bytes }, lan.now);
    }
    let changes = late.kv().changes("", since).expect("few");
    assert_eq!((late.kv().get("k"), changes.len()), (None, 1));
}

#[test]
fn a_value_that_may_have_been_deleted_long_ago_is_told() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(5_000);
    let away = lan.nodes.remove(&3).expect("it runs");
    lan.kv(1, [Write::delete("k")]);
    lan.run(70_000);
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 0);
    drop(away);
    lan.start_anew(3, true, &config());
    lan.run(12_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
    assert!(lan.notices.contains(&(1, Notice::KvReturned { key: "k".into() })));
}

#[test]
fn members_of_earlier_versions_relay_the_keys_and_are_not_asked() {
    let mut lan = Lan::with(1, &config());
    for id in 2..=4 {
        let node = crate::Node::new(boot(id, 1), config(), lan.now).expect("good").without_kv();
        lan.nodes.insert(id, node);
        lan.command(id, Command::Join { seeds: Vec::from([crate::lan::addr(1)]) });
    }
    lan.start(boot(5, 1), &config());
    lan.run(10_000);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(10_000);
    assert_eq!(lan.values("k"), [Some("a"), None, None, None, Some("a")].map(|v| v.map(String::from)));
    assert_eq!(lan.nodes[&1].kv().members_without(), 3);
    let before = lan.nodes[&1].stats().reconciliations;
    lan.run(30_000);
    assert_eq!(lan.nodes[&1].stats().reconciliations, before);
}

fn key(text: &str) -> Key {
    text.into()
}

#[test]
fn no_write_has_a_stamp_that_others_refuse() {
    let mut stamps = super::write::TimestampSource::new(u64::MAX, Time::ZERO);
    stamps.see(u64::MAX);
    let mut lan = Lan::with(1, &config());
    let (version, _) = lan.kv(1, [Write::put("k", "a")]);
    assert!(version.epoch < STAMP_END && stamps.next(true, Time::MAX) < STAMP_END);
}

/// The copies of a few writes of one key, with different rests of their lives.
fn item() -> impl Strategy<Value = (u64, usize, u64)> {
    (1_u64..4, 0_usize..6, 1_u64..50)
}

fn entry((stamp, kind, rest): (u64, usize, u64)) -> Entry {
    let mortal = Entry::put(stamp, b"m", Time::from_millis(rest));
    let state = match kind {
        0 => KvState::Deleted { rest },
        1 => KvState::Ended { hash: mortal.hash, rest: rest + 50 },
        2 => KvState::Unsure { hash: mortal.hash, rest: rest + 50 },
        3 => KvState::Value(b"a"),
        4 => KvState::Value(b"b"),
        _ => KvState::Mortal { value: b"m", life: rest },
    };
    Entry::read(&KvItem { stamp, key: "k", state }, Time::ZERO)
}

proptest! {
    // Rule D9.
    #[test]
    fn entries_taken_in_any_order_give_one_table(
        items in prop::collection::vec(item(), 1..8).prop_flat_map(|items| (Just(items.clone()), Just(items).prop_shuffle())),
    ) {
        let table = |items: &[(u64, usize, u64)]| {
            let mut table = Table::default();
            items.iter().chain(items).for_each(|item| _ = table.take(&key("k"), entry(*item)));
            table.check();
            table
        };
        let (one, other) = (table(&items.0), table(&items.1));
        prop_assert_eq!(one.get("k"), other.get("k"));
    }
}

#[test]
fn of_two_copies_of_one_write_the_one_that_ends_earlier_stays() {
    let mut table = Table::default();
    let copy = |life| entry((1, 5, life));
    assert_eq!(table.take(&key("k"), copy(9)), MergeResult::Newer);
    assert_eq!(
        (table.take(&key("k"), copy(4)), table.next_due()),
        (MergeResult::Same, Some(Time::from_millis(4)))
    );
    assert_eq!(
        (table.take(&key("k"), copy(7)), table.next_due()),
        (MergeResult::Same, Some(Time::from_millis(4)))
    );
    let due = table.pop_due(Time::from_millis(4)).expect("it ends");
    assert_eq!(table.end(&due, Duration::from_secs(1)), Some(Due::Ended));
    assert_eq!(table.take(&key("k"), copy(7)), MergeResult::Same);
    assert_eq!(table.get("k").map(|own| own.state.clone()), Some(State::Ended), "what has ended stays so");
}

#[test]
fn returned_values_above_the_limit_are_not_reported() {
    let max = crate::base::limits::KV_RETURNS_TOLD_MAX;
    let keys = || (0..=max).map(|number| number.to_string());
    let mut lan = lan(2);
    lan.kv(1, keys().map(|key| Write::put(key, "a")).collect::<Vec<_>>());
    lan.run(5_000);
    lan.nodes.remove(&2);
    lan.kv(1, keys().map(Write::delete).collect::<Vec<_>>());
    lan.run(70_000);
    lan.start_anew(2, true, &config());
    lan.run(12_000);
    assert!(keys().all(|key| lan.all_have(&key, Some("a"))));
    let reported = lan.notices.iter().filter(|notice| matches!(notice, (1, Notice::KvReturned { .. })));
    assert_eq!(reported.count(), max);
}

const YEAR_NANOS: u64 = 365 * 24 * 3_600 * 1_000_000_000;

// Rule D9.
#[test]
fn a_jump_of_a_year_that_is_undone_does_not_affect_later_conflicts() {
    let mut lan = lan(2);
    lan.command(1, Command::SetWallClock { nanos: YEAR_NANOS });
    lan.run(1_000);
    lan.command(1, Command::SetWallClock { nanos: lan.now.as_nanos() });

    lan.deaf = vec![1, 2];
    for (id, value) in [(1, "earlier"), (2, "later")] {
        lan.kv(id, [Write::put("k", value)]);
        lan.run(100);
    }
    lan.deaf.clear();
    lan.run(10_000);
    assert!(lan.all_have("k", Some("later")));
}

// Rule D9.
#[test]
fn timestamps_keep_increasing_after_a_write_during_a_jump() {
    for jump in [YEAR_NANOS, u64::MAX] {
        let mut lan = lan(2);
        lan.command(1, Command::SetWallClock { nanos: jump });
        let (ahead, _) = lan.kv(1, [Write::put("k", "ahead")]);
        assert!(ahead.epoch >= YEAR_NANOS);

        lan.command(1, Command::SetWallClock { nanos: lan.now.as_nanos() });
        for (id, value) in [(1, "corrected"), (2, "other")] {
            lan.kv(id, [Write::put("k", value)]);
            lan.run(1_000);
            assert!(lan.all_have("k", Some(value)));
        }
    }
}
