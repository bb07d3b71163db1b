//! Tests of the KV store on a few nodes without packet loss, and of its table's pure rules.

mod bulk;
mod busy;
mod conflicts;
mod newcomers;
mod ttls;

use core::time::Duration;
use std::string::{String, ToString as _};
use std::vec::Vec;

use proptest::prelude::*;

use super::entry::{Entry, State, TIMESTAMP_END};
use super::postpone::Reason;
use super::table::{ExpiryResult, MergeResult, Table, id_of};
use super::{Cursor, Resync};
use crate::api::boot::Phase;
use crate::api::command::{Answer, Command, Expect, Write};
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Version};
use crate::base::key::Key;
use crate::base::limits::KEY_BYTES_MAX;
use crate::base::time::Time;
use crate::node::readiness::Readiness;
use crate::tests::lan::{Lan, addr, boot, with_ctx};
use crate::transport::reconcile::{KV, Peer};
use crate::wire::{Kind, KvItem, KvState, Reconcile, Want};

/// One second in nanoseconds, which is added to give a restarted member a higher epoch.
const SECOND: u64 = 1_000_000_000;

fn config() -> Config {
    let mut config = Config::lan("test");
    config.store.kv_grace = Duration::from_secs(60);
    config
}

/// Returns a cluster whose members have completed the initial sync.
fn lan(n: u64) -> Lan {
    let mut lan = Lan::with(n, &config());
    lan.run(if n == 1 { 13_000 } else { 10_000 });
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
    fn restart_kv_member(&mut self, id: u64, with_disk: bool, config: &Config) {
        let mut boot = boot(id, self.now.as_nanos() + SECOND);
        if with_disk {
            boot = boot.with_slots(self.kv_slots(id));
        }
        self.start(boot, config);
    }
}

#[test]
fn any_member_can_write_and_delete_a_replicated_key() {
    let mut lan = lan(20);
    let (first, replaced) = lan.kv(3, [Write::put("k", "a")]);
    assert_eq!((lan.nodes[&3].kv().get("k"), replaced), (Some(&b"a"[..]), 0), "the writer sees the value");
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
fn converged_replicas_start_no_anti_entropy_exchanges() {
    let mut lan = lan(5);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(20_000);
    let exchanges = |lan: &Lan| lan.nodes.values().map(|node| node.stats().reconciliations).sum::<u64>();
    let before = exchanges(&lan);
    lan.run(60_000);
    assert_eq!(exchanges(&lan), before);
}

#[test]
fn anti_entropy_repairs_lost_write() {
    let mut lan = lan(5);
    lan.inbound_blocked = Vec::from([4]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(60);
    lan.inbound_blocked.clear();
    lan.nodes.get_mut(&1).expect("the node is running");
    lan.run(15_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
}

// Rule C17.
#[test]
fn request_for_a_key_waits_for_a_backlog_but_not_for_arriving_entries() {
    let mut lan = lan(2);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(5_000);

    let node = &lan.nodes[&1];
    let requester = Peer { id: NodeId(2), addr: addr(2) };
    let id = id_of(&Key::from("k")).0.to_le_bytes();
    let want = Reconcile::Want(Want::of(KV, u32::MAX, &id));

    let responses = |reason| {
        let mut kv = node.subsystems().upper.get().kv.clone();
        kv.postponement.update(Some(reason), lan.now);

        let peers = node.subsystems().membership.peers();
        let ((), stats) = with_ctx(lan.now, |cx| kv.on_reconcile(requester, &want, peers, cx));
        stats.kv_served
    };
    assert_eq!(responses(Reason::Repair), 1);
    assert_eq!(responses(Reason::Backlog), 0);
}

// Rule D9.
#[test]
fn restarted_writer_can_overwrite_its_earlier_value() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "first")]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(100);

    lan.restart_kv_member(1, false, &config());
    lan.run(3_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));

    // The new process writes before it has received any entry.
    lan.restart_kv_member(1, false, &config());
    lan.kv(1, [Write::put("k", "b")]);
    lan.run(5_000);
    assert!(lan.all_have("k", Some("b")), "{:?}", lan.values("k"));
}

// Rule D10.
#[test]
fn delete_wins_even_if_deleter_never_saw_the_value() {
    let mut lan = lan(3);
    lan.dropped_kinds = Vec::from([Kind::Publish]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(20);
    assert_eq!(lan.kv(2, [Write::delete("k")]).1, 0);
    lan.dropped_kinds.clear();
    lan.run(10_000);
    assert!(lan.all_have("k", None), "{:?}", lan.values("k"));
}

#[test]
fn values_and_tombstones_survive_cluster_restart() {
    let mut lan = lan(3);
    lan.kv(
        1,
        [
            Write::put("k", "a"),
            Write::put("gone", "b"),
            Write::put("short", "c").ttl(Duration::from_secs(600)),
        ],
    );
    lan.run(2_000);
    lan.kv(2, [Write::delete("gone")]);
    lan.run(2_000);

    let disks = lan.stored.clone();
    let mut restarted = Lan::with(0, &config());
    restarted.stored = disks;
    restarted.now = lan.now + Duration::from_secs(3_600);
    for id in 1..=3 {
        restarted.restart_kv_member(id, true, &config());
    }
    restarted.run(9_000);

    assert!(restarted.all_have("k", Some("a")) && restarted.all_have("gone", None));
    assert!(restarted.all_have("short", None), "the TTL has expired during the downtime");
    assert!(restarted.nodes.values().all(|node| node.kv().usage().remembered == 2));
}

// Rule D11.
#[test]
fn older_value_stays_hidden_after_a_newer_value_expires() {
    let mut lan = lan(3);
    lan.inbound_blocked = Vec::from([3]);
    lan.kv(1, [Write::put("k", "old")]);
    lan.inbound_blocked.clear();
    lan.run(10);

    lan.kv(2, [Write::put("k", "new").ttl(Duration::from_secs(5))]);
    lan.run(4_000);
    assert!(lan.all_have("k", Some("new")));
    lan.run(2_000);
    assert!(lan.all_have("k", None));
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 1);

    lan.run(70_000);
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 0, "the tombstone expires after the grace period");
}

// Rule D11.
#[test]
fn restored_ttl_value_is_hidden_until_peer_confirms_it() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a").ttl(Duration::from_secs(50))]);
    lan.run(5_000);
    lan.restart_kv_member(3, true, &config());
    assert_eq!(lan.nodes[&3].kv().get("k"), None);
    lan.run(3_000);
    assert!(lan.all_have("k", Some("a")));
    lan.run(50_000);
    assert!(lan.all_have("k", None));
}

// Rule D12.
#[test]
fn new_member_rejects_conditional_writes_until_synced() {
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
    let elapsed = lan.now.since(since);
    assert!(elapsed < Duration::from_millis(100), "{elapsed:?} with a round trip of 2 ms");

    for key in ["early", "late"] {
        core::assert_matches!(lan.refused(4, default(key)), Rejected::Conflict { version: Some(_), .. });
    }
}

#[test]
fn adding_a_peer_restarts_the_initial_sync_of_a_lone_member() {
    let mut lan = Lan::with(1, &config());
    lan.start(boot(2, 1), &config());
    lan.nodes.remove(&2);
    let node = crate::node::Node::new(boot(3, 1), config(), lan.now).expect("the configuration is valid");
    lan.nodes.insert(3, node);
    lan.command(3, Command::Join { seeds: Vec::new() });
    lan.run(15_000);

    lan.kv(1, [Write::put("k", "custom")]);
    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    lan.command(3, Command::AddPeer(addr(2)));
    assert_eq!(lan.refused(3, default()), Rejected::Incomplete);

    lan.command(3, Command::AddPeer(addr(1)));
    lan.run(10_000);
    assert!(lan.nodes[&3].kv().is_complete() && lan.all_have("k", Some("custom")), "{:?}", lan.values("k"));
}

// Rule D16.
#[test]
fn lone_member_waits_twelve_seconds_before_conditional_writes() {
    let mut lan = Lan::with(1, &config());
    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    lan.run(11_900);
    assert_eq!(lan.refused(1, default()), Rejected::Incomplete);
    lan.run(200);
    lan.command(1, default());
}

// Rule D16.
#[test]
fn lone_member_contacted_just_before_timeout_still_syncs() {
    for contact in [8_497, 10_300, 11_997] {
        let mut lan = lan(2);
        lan.kv(1, [Write::put("k", "custom")]);
        lan.start_with_seeds(3, boot(3, 1), &config(), &[]);
        lan.run(contact);
        lan.command(1, Command::AddPeer(addr(3)));
        while !lan.nodes[&3].kv().is_complete() {
            lan.run(1);
        }
        assert!(lan.all_have("k", Some("custom")), "first contact after {contact} ms");
    }
}

// Rule D16.
#[test]
fn member_that_expects_peers_is_not_ready_while_alone() {
    let mut lan = Lan::with(0, &config());
    let node = crate::node::Node::new(boot(1, 1), config(), lan.now).expect("the configuration is valid");
    lan.nodes.insert(1, node);
    lan.command(1, Command::ExpectMembers { within: Duration::MAX });
    lan.command(1, Command::Join { seeds: Vec::new() });
    lan.run(60_000);

    let default = || Command::Kv(Vec::from([Write::put("k", "default").expect(Expect::Nothing)]));
    let readiness = |lan: &Lan| lan.nodes[&1].readiness(lan.now);
    assert_eq!(readiness(&lan), Readiness::MetNobody);
    assert_eq!(lan.refused(1, default()), Rejected::Incomplete);
    lan.kv(1, [Write::put("plain", "a")]);
    lan.command(1, Command::Broadcast(crate::api::command::Broadcast::new("", "to nobody")));

    // DNS finally reports that there are no other members.
    lan.command(1, Command::ExpectMembers { within: Duration::from_secs(10) });
    lan.run(9_900);
    assert_eq!(readiness(&lan), Readiness::MetNobody);
    lan.run(200);
    assert_eq!(readiness(&lan), Readiness::SyncingKv, "peers may still make contact");
    lan.run(10_000);
    assert_eq!(readiness(&lan), Readiness::Ready);
    lan.command(1, default());
}

#[test]
#[ignore = "long"]
fn initial_sync_transfers_many_recent_writes_efficiently() {
    let mut lan = lan(3);
    for key in 0..60_u8 {
        lan.kv(1, [Write::put(key.to_string(), [key; 50_000])]);
    }
    lan.run(1_000);

    lan.start(boot(4, 1), &config());
    lan.run(2_000);
    let keys = lan.nodes[&4].kv();
    assert!(keys.is_complete() && keys.usage().values == 60, "{:?}", keys.usage());
    let bytes = lan.nodes[&4].stats().bytes_received;
    let data = 60 * 50_000;
    assert!(bytes < data * 3 / 2, "{bytes} bytes for {data}");
}

// Rule D12.
#[test]
fn initial_sync_is_not_completed_by_an_unsynced_peer() {
    let mut lan = lan(4);
    lan.kv(1, [Write::put("flag", "on")]);
    lan.run(3_000);

    // The only member with the key does not respond, so the other three have equal tables.
    lan.dropped_kinds = Vec::from([Kind::Compare, Kind::Publish]);
    for id in 2..=4 {
        lan.restart_kv_member(id, false, &config());
    }
    lan.run(200);
    lan.dropped_kinds.clear();
    lan.inbound_blocked = Vec::from([1]);
    lan.run(3_000);

    let newcomers = || (2..=4).map(|id| lan.nodes[&id].kv());
    assert!(newcomers().all(|keys| keys.get("flag").is_none() && !keys.is_complete()));

    lan.inbound_blocked.clear();
    lan.run(10_000);
    assert!(lan.all_have("flag", Some("on")), "{:?}", lan.values("flag"));
}

fn leave() -> Command {
    Command::Leave { within: Duration::from_secs(2) }
}

// Rule D15.
#[test]
fn leaving_member_hands_over_unreplicated_keys() {
    let mut lan = lan(3);
    lan.dropped_kinds = Vec::from([Kind::Publish]);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(3);

    lan.command(1, leave());
    assert_eq!(lan.nodes[&1].phase(), Phase::Leaving);
    lan.run(3);
    lan.dropped_kinds.clear();
    let late = Command::Kv(Vec::from([Write::put("k", "b")]));
    assert_eq!(lan.refused(1, late), Rejected::Leaving);

    lan.run(1_500);
    assert_eq!(lan.nodes[&1].phase(), Phase::Left);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
    assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { .. })));
}

// Rule D15.
#[test]
fn leave_during_a_rejoin_reports_only_a_failed_key_handover_again() {
    for is_isolated in [false, true] {
        let mut lan = lan(3);
        lan.side.insert(1, u8::from(is_isolated));
        lan.kv(1, [Write::put("k", "a")]);
        lan.command(1, leave());
        lan.run(10_000);

        for phase in [Phase::Waiting, Phase::Running] {
            lan.leave_during_a_rejoin(1, phase);
            assert_eq!(
                lan.notices.contains(&(1, Notice::KvNotHandedOver { keys: 1 })),
                is_isolated,
                "{phase:?}"
            );
        }
    }
}

// Rule D15.
#[test]
fn only_the_last_member_to_leave_reports_a_failed_key_handover() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(100);
    for id in 1..=3 {
        lan.command(id, leave());
    }
    lan.run(1_000);
    assert!(lan.nodes.values().all(|node| node.phase() == Phase::Left), "no leave times out");
    let notices =
        lan.notices.iter().filter(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { keys: 1 }));
    assert_eq!(notices.map(|(id, _)| *id).collect::<Vec<_>>(), [3]);
}

#[test]
fn write_condition_is_checked_against_the_local_replica() {
    let mut lan = lan(2);
    let put = |value, expect| Write::put("k", value).expect(expect);
    let (version, _) = lan.kv(1, [put("a", Expect::Nothing)]);
    lan.run(10);
    let seen = lan.nodes[&2].kv().entry("k").expect("the write has replicated");
    assert_eq!(seen.version, version);

    let expected = Some(seen.into_owned()).into();
    lan.kv(2, [put("b", expected), Write::put("other", "c")]);
    lan.run(10);

    let late = Command::Kv(Vec::from([Write::delete("other"), put("c", expected)]));
    core::assert_matches!(lan.refused(1, late), Rejected::Conflict { .. });
    assert!(lan.all_have("k", Some("b")) && lan.all_have("other", Some("c")), "nothing was written");
}

#[test]
fn full_table_accepts_deletes() {
    let mut config = config();
    config.store.quota_bytes = 1_024;
    let mut lan = Lan::with(2, &config);
    lan.kv(1, [Write::put("a", [0; 900])]);
    let more = Command::Kv(Vec::from([Write::put("b", [0; 900])]));
    assert_eq!(lan.refused(1, more), Rejected::OverQuota { bytes: 2 * 933, max: 1_024 });
    let long = Command::Kv(Vec::from([Write::delete("k".repeat(KEY_BYTES_MAX + 1))]));
    core::assert_matches!(lan.refused(1, long), Rejected::Oversized { what: Field::Key, .. });
    lan.kv(1, [Write::delete("c"), Write::delete("a")]);
    assert_eq!(lan.nodes[&1].kv().usage().bytes, 0);
}

#[test]
fn anti_entropy_is_suspended_when_the_table_is_full() {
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
    let served = lan.nodes[&1].stats().kv_served - before;
    let usage = lan.nodes[&2].kv().usage();
    assert!(usage.bytes <= 80_000 && lan.nodes[&2].stats().kv_refused > 0);
    assert!(served < 30, "{served} payloads in ten seconds");
}

#[test]
fn watcher_can_resume_only_from_a_valid_cursor() {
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
    let notices = lan.notices.iter().filter(|(id, notice)| *id == 2 && *notice == Notice::KvChanged);
    assert_eq!(notices.count(), 1);
}

#[test]
fn delete_of_a_just_expired_value_is_reported_as_a_change() {
    let mut lan = lan(2);
    lan.kv(1, [Write::put("k", "a").ttl(Duration::from_millis(50))]);
    lan.run(20);
    let since = lan.nodes[&2].kv().cursor();
    lan.kv(1, [Write::delete("k")]);

    // Node 2 is paused past the expiry, and receives the delete before its next tick.
    let mut late = lan.nodes.remove(&2).expect("the node is running");
    lan.now = lan.now + Duration::from_millis(100);
    let arrived = core::mem::take(&mut lan.in_flight).into_values();
    let own_addr = late.addr();
    for (from, _, bytes) in arrived.filter(|(_, to, _)| *to == own_addr) {
        late.handle(Event::Datagram { from, bytes: &bytes }, lan.now);
    }

    let changes = late.kv().changes("", since).expect("the cursor is recent");
    assert_eq!((late.kv().get("k"), changes.len()), (None, 1));
}

#[test]
fn resurrected_value_is_reported() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("k", "a")]);
    lan.run(5_000);

    let away = lan.nodes.remove(&3).expect("the node is running");
    lan.kv(1, [Write::delete("k")]);
    lan.run(70_000);
    assert_eq!(lan.nodes[&1].kv().usage().remembered, 0);
    drop(away);

    lan.restart_kv_member(3, true, &config());
    lan.run(12_000);
    assert!(lan.all_have("k", Some("a")), "{:?}", lan.values("k"));
    assert!(lan.notices.contains(&(1, Notice::KvReturned { key: "k".into() })));
}

#[test]
fn members_without_a_kv_store_neither_block_writes_nor_cause_comparisons() {
    let mut lan = Lan::with(1, &config());
    for id in 2..=4 {
        lan.start_with_only_membership(id);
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
fn generated_timestamps_stay_in_valid_range() {
    let mut timestamps = super::write::TimestampSource::new(u64::MAX, Time::ZERO);
    timestamps.observe(u64::MAX);
    let mut lan = Lan::with(1, &config());
    let (version, _) = lan.kv(1, [Write::put("k", "a")]);
    assert!(version.epoch < TIMESTAMP_END && timestamps.next(true, Time::MAX) < TIMESTAMP_END);
}

/// Generates copies of a few writes of one key, as timestamp, kind and remaining TTL.
fn item() -> impl Strategy<Value = (u64, usize, u64)> {
    (1_u64..4, 0_usize..6, 1_u64..50)
}

fn entry((stamp, kind, rest): (u64, usize, u64)) -> Entry {
    let expiring = Entry::put(stamp, b"m", Time::from_millis(rest));
    let state = match kind {
        0 => KvState::Deleted { rest },
        1 => KvState::Ended { hash: expiring.hash, rest: rest + 50 },
        2 => KvState::Unsure { hash: expiring.hash, rest: rest + 50 },
        3 => KvState::Value(b"a"),
        4 => KvState::Value(b"b"),
        _ => KvState::Mortal { value: b"m", life: rest },
    };
    Entry::read(&KvItem { stamp, key: "k", state }, Time::ZERO)
}

proptest! {
    // Rule D9.
    #[test]
    fn merge_is_commutative_and_idempotent(
        items in prop::collection::vec(item(), 1..8).prop_flat_map(|items| (Just(items.clone()), Just(items).prop_shuffle())),
    ) {
        let table = |items: &[(u64, usize, u64)]| {
            let mut table = Table::default();
            for item in items.iter().chain(items) {
                table.merge(&key("k"), entry(*item));
            }
            table.check();
            table
        };

        let one = table(&items.0);
        let other = table(&items.1);
        prop_assert_eq!(one.get("k"), other.get("k"));
    }
}

#[test]
fn merging_two_copies_of_a_write_keeps_the_earlier_expiry() {
    let mut table = Table::default();
    let copy = |ttl| entry((1, 5, ttl));
    assert_eq!(table.merge(&key("k"), copy(9)), MergeResult::Newer);
    assert_eq!(
        (table.merge(&key("k"), copy(4)), table.next_due()),
        (MergeResult::Same, Some(Time::from_millis(4)))
    );
    assert_eq!(
        (table.merge(&key("k"), copy(7)), table.next_due()),
        (MergeResult::Same, Some(Time::from_millis(4)))
    );

    let due = table.pop_due(Time::from_millis(4)).expect("the expiry is due");
    assert_eq!(table.expire(&due, Duration::from_secs(1)), Some(ExpiryResult::Expired));
    assert_eq!(table.merge(&key("k"), copy(7)), MergeResult::Same);
    assert_eq!(
        table.get("k").map(|own_addr| own_addr.state.clone()),
        Some(State::Expired),
        "the value stays expired"
    );
}

#[test]
fn resurrection_notices_are_rate_limited() {
    let max = crate::base::limits::KV_RETURNS_TOLD_MAX;
    let keys = || (0..=max).map(|number| number.to_string());
    let mut lan = lan(2);
    lan.kv(1, keys().map(|key| Write::put(key, "a")).collect::<Vec<_>>());
    lan.run(5_000);

    lan.nodes.remove(&2);
    lan.kv(1, keys().map(Write::delete).collect::<Vec<_>>());
    lan.run(70_000);

    lan.restart_kv_member(2, true, &config());
    lan.run(12_000);
    assert!(keys().all(|key| lan.all_have(&key, Some("a"))));
    let reported = lan.notices.iter().filter(|notice| matches!(notice, (1, Notice::KvReturned { .. })));
    assert_eq!(reported.count(), max);
}

const YEAR_NANOS: u64 = 365 * 24 * 3_600 * 1_000_000_000;

// Rule D9.
#[test]
fn last_write_still_wins_after_a_clock_jump_is_corrected() {
    let mut lan = lan(2);
    lan.command(1, Command::SetWallClock { nanos: YEAR_NANOS });
    lan.run(1_000);
    lan.command(1, Command::SetWallClock { nanos: lan.now.as_nanos() });

    lan.inbound_blocked = vec![1, 2];
    for (id, value) in [(1, "earlier"), (2, "later")] {
        lan.kv(id, [Write::put("k", value)]);
        lan.run(100);
    }
    lan.inbound_blocked.clear();
    lan.run(10_000);
    assert!(lan.all_have("k", Some("later")));
}

// Rule D9.
#[test]
fn value_written_during_a_clock_jump_can_be_overwritten() {
    for jump in [YEAR_NANOS, crate::base::limits::WALL_CLOCK_END - 1] {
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
