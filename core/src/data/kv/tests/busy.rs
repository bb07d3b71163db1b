//! The initial sync and the handover while another member keeps writing (rule D18).

use super::*;
use crate::api::boot::Phase;

/// Returns a cluster with some old keys, in which several writes of member 1 are always in flight.
fn busy_lan(members: u64) -> Lan {
    let mut lan = lan(members);
    lan.kv(1, (0..200).map(|key| Write::put(format!("old/{key}"), "a")).collect::<Vec<_>>());
    lan.delay = Duration::from_millis(5);
    lan.run(3_000);
    lan.write_until(50, |_| false);
    lan
}

impl Lan {
    /// Lets member 1 write one key every 2 ms, for at most `millis`. Returns whether `is_done` became true.
    fn write_until(&mut self, millis: u64, is_done: impl Fn(&Self) -> bool) -> bool {
        for _ in 0..millis / 2 {
            self.kv(1, [Write::put("busy", self.now.as_nanos().to_le_bytes())]);
            self.run(2);
            if is_done(self) {
                return true;
            }
        }
        false
    }

    fn busy_version(&self, id: u64) -> Option<Version> {
        self.nodes[&id].kv().entry("busy").map(|entry| entry.version)
    }

    fn has_failed_handover(&self) -> bool {
        self.notices.iter().any(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { .. }))
    }

    /// Writes keys that the relay never delivers, so that only a handover can save them.
    fn write_unreplicated(&mut self, id: u64, keys: [&str; 2]) {
        self.dropped_from.push((id, Kind::Publish));
        self.kv(id, keys.map(|key| Write::put(key, "last")));
        self.run(10_000);
        self.dropped_from.clear();
        assert_ne!(self.nodes[&1].kv().get(keys[0]), Some(&b"last"[..]));
    }
}

// Rule D18.
#[test]
fn initial_sync_completes_beside_a_busy_key() {
    let mut lan = busy_lan(2);
    let at_start = lan.busy_version(2);

    lan.start(boot(3, 1), &config());
    assert!(lan.write_until(1_000, |lan| lan.nodes[&3].kv().is_complete()));
    assert_eq!(lan.nodes[&3].kv().list("old/").count(), 200);
    assert!(lan.busy_version(3) >= at_start);
}

#[test]
fn handover_completes_beside_a_busy_key() {
    let mut lan = busy_lan(2);
    lan.write_unreplicated(2, ["old/7", "new"]);

    lan.command(2, leave());
    assert!(lan.write_until(1_000, |lan| lan.nodes[&2].phase() == Phase::Left));
    assert!(lan.all_have("old/7", Some("last")) && lan.all_have("new", Some("last")));
    assert!(!lan.has_failed_handover());
}

#[test]
#[ignore = "long"]
fn handover_beside_a_busy_key_is_not_confirmed_without_the_entries() {
    for key in ["old/7", "new"] {
        let mut lan = busy_lan(2);
        lan.dropped_from.push((2, Kind::Publish));
        lan.kv(2, [Write::put(key, "last")]);

        lan.command(2, leave());
        assert!(lan.write_until(2_000, Lan::has_failed_handover));
    }
}

#[test]
#[ignore = "long"]
fn busy_members_that_join_and_leave_together_lose_nothing_on_a_lossy_network() {
    for seed in 0..30 {
        let mut lan = busy_lan(3);
        lan.rng = crate::base::rng::Rng::new([seed; 32], crate::base::rng::Stream::Kv);
        lan.loss = 15;
        lan.start(boot(4, seed.into()), &config());
        assert!(lan.write_until(10_000, |lan| lan.nodes[&4].kv().is_complete()), "seed {seed}");
        assert_eq!(lan.nodes[&4].kv().list("old/").count(), 200, "seed {seed}");

        lan.loss = 0;
        lan.write_unreplicated(2, ["old/7", "new"]);
        lan.loss = 15;
        for id in 2..=4 {
            lan.command(id, Command::Leave { within: Duration::from_secs(20) });
        }
        assert!(lan.write_until(21_000, |lan| lan.departures.len() == 3), "seed {seed}");
        assert!(!lan.has_failed_handover(), "seed {seed}");
        assert!(
            ["old/7", "new"].iter().all(|key| lan.nodes[&1].kv().get(key) == Some(b"last")),
            "seed {seed}"
        );
    }
}

// Rule D15.
#[test]
fn member_without_a_kv_store_does_not_prevent_the_handover_to_another() {
    let mut lan = lan(2);
    lan.start_with_only_membership(3);
    lan.write_unreplicated(2, ["a", "b"]);

    lan.command(2, leave());
    lan.run(2_000);
    assert_eq!(lan.nodes[&1].kv().get("a"), Some(&b"last"[..]));
}

// Rule D18.
#[test]
fn initial_sync_completes_while_local_writes_are_ahead_of_the_partner() {
    let mut lan = Lan::with(1, &config());
    lan.run(15_000);
    lan.kv(1, [Write::put("old", "a")]);
    lan.run(5_000);

    lan.delay = Duration::from_millis(5);
    lan.dropped_from.push((2, Kind::Publish));
    lan.start(boot(2, 1), &config());
    for round in 0..200_u8 {
        lan.run(5);
        if lan.nodes[&2].phase() == Phase::Running {
            lan.kv(2, [Write::put("busy", [round])]);
        }
    }
    assert!(lan.nodes[&2].kv().is_complete() && lan.all_have("old", Some("a")));
}

// Rule D18.
#[test]
fn delayed_summary_does_not_confirm_a_handover_to_a_member_that_is_leaving() {
    let mut lan = busy_lan(2);
    lan.dropped_from.push((2, Kind::Publish));
    lan.kv(2, [Write::put("new", "last")]);
    lan.command(2, Command::Leave { within: Duration::from_secs(3) });

    let mut delayed = alloc::collections::BTreeMap::new();
    for _ in 0..150 {
        lan.write_until(4, |_| false);
        delayed.extend(lan.in_flight.clone());
    }
    delayed.retain(|_, (from, ..)| *from == addr(1));

    lan.command(1, Command::Leave { within: Duration::from_secs(3) });
    lan.dropped_from.clear();
    for _ in 0..8 {
        lan.run(150);
        for (from, _, bytes) in delayed.values() {
            lan.event(2, Event::Datagram { from: *from, bytes });
        }
    }

    lan.run(3_000);
    assert!(lan.notices.iter().any(|notice| matches!(notice, (2, Notice::KvNotHandedOver { .. }))));
}
