//! Tests of the KV keys and member maps on a disk whose roster is unverified (rule E17).

use core::time::Duration;
use std::format;
use std::vec::Vec;

use super::{Slots, as_archived, cluster, config, voters};
use crate::api::command::{Command, Write};
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::membership::quorum::RosterChange;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{Kind, describe};

/// Longer than `quorum.timeout`.
const LONG_MILLIS: u64 = 70_000;

/// Returns the disks of members 4 and 5 of a cluster whose other three voters never return. Each disk has a
/// map and a KV key that the other one is missing, and a late write of the KV key `db`.
fn staging_disks() -> [Slots; 2] {
    let mut lan = cluster(5, &voters([1, 2, 3, 4, 5]), 3);
    lan.run(20_000);
    lan.side.extend([(4, 1), (5, 2)]);
    for id in [4, 5] {
        let writes = [Write::put("db", "staging"), Write::put(format!("only-{id}"), "staging")];
        lan.command(id, Command::Write(writes.to_vec()));
        lan.command(id, Command::Kv(writes.to_vec()));
    }
    lan.run(1_000);
    [4, 5].map(|id| lan.disk(id))
}

/// Returns a running cluster of three members with the KV key `db`. Members 4 to 6 are partitioned from it.
fn production() -> Lan {
    let mut lan = cluster(3, &voters([1, 2, 3]), 0);
    lan.confirms_all_writes = true;
    lan.command(1, Command::Kv(std::vec![Write::put("db", "production")]));
    lan.side.extend([(4, 1), (5, 1), (6, 1)]);
    lan
}

/// Returns two members of one origin that have restarted without a majority.
fn minority() -> Lan {
    let mut lan = Lan::with(0, &config());
    for (id, disk) in (4..).zip(staging_disks()) {
        lan.start_beside(id, 4, disk);
    }
    lan
}

impl Lan {
    fn start_beside(&mut self, id: u64, seed: u64, restored: Slots) {
        self.start_with_seeds(id, boot(id, 9).with_slots(restored), &config(), &[seed]);
    }

    /// Ends the partition, and introduces a member to the running cluster. The rosters arrive last.
    fn merge_through(&mut self, id: u64) {
        self.side.clear();
        self.dropped_kinds.extend([Kind::RosterPart, Kind::Forward]);
        self.command(1, Command::AddPeer(addr(id)));
        self.run(10_000);
        assert!(self.nodes[&1].member(NodeId(4)).is_some() && self.nodes[&4].quorum().is_unverified());
        self.assert_nothing_from_staging(&[1, 2, 3]);

        self.dropped_kinds.clear();
        self.run(60_000);
    }

    /// Returns the numbers of KV keys and map values from the cluster "staging" that a member shows.
    fn staging_values(&self, id: u64) -> (usize, usize) {
        let node = &self.nodes[&id];
        let keys = node.kv().list("").filter(|entry| *entry.bytes == *b"staging");
        let values = node.store().values("").filter(|value| *value.bytes == *b"staging");
        (keys.count(), values.count())
    }

    #[track_caller]
    fn assert_nothing_from_staging(&self, ids: &[u64]) {
        for id in ids {
            assert_eq!(self.staging_values(*id), (0, 0), "member {id}");
        }
    }

    #[track_caller]
    fn assert_only_production_is_left(&self) {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        self.assert_nothing_from_staging(&ids);
        assert!(self.nodes.values().all(|node| node.kv().get("db") == Some(b"production")));
    }
}

#[test]
fn a_timeout_does_not_publish_restored_data() {
    let [disk, _] = staging_disks();
    let mut lan = production();
    lan.start_beside(4, 4, disk);
    lan.run(LONG_MILLIS);
    assert_eq!(lan.staging_values(4), (2, 2), "a member that is alone serves its disk");

    lan.merge_through(4);
    lan.assert_only_production_is_left();
}

#[test]
fn a_member_without_a_roster_receives_no_restored_data_and_is_not_ready() {
    let [disk, _] = staging_disks();
    let mut lan = production();
    lan.start_beside(4, 4, disk);
    lan.start_beside(6, 4, Vec::new());
    lan.run(LONG_MILLIS);
    lan.assert_nothing_from_staging(&[6]);
    assert_eq!([4, 6].map(|id| lan.nodes[&id].kv().is_complete()), [true, false]);

    lan.merge_through(6);
    lan.assert_only_production_is_left();
    assert!(lan.nodes[&6].kv().is_complete());
}

#[test]
fn data_that_stale_disks_have_exchanged_stays_withheld() {
    let mut lan = production();
    for (id, disk) in (4..).zip(staging_disks()) {
        lan.start_beside(id, 4, disk);
    }
    lan.run(5_000);
    assert_eq!([4, 5].map(|id| lan.staging_values(id)), [(3, 4); 2]);

    lan.merge_through(5);
    lan.assert_only_production_is_left();
}

#[test]
fn restored_data_in_flight_is_refused_after_a_change_of_origin() {
    let mut lan = production();
    for (id, disk) in (4..).zip(staging_disks()) {
        lan.start_beside(id, 4, disk);
    }

    // Delay the payloads that the two members exchange.
    let has_payload =
        |bytes: &[u8]| describe(bytes).expect("valid").kinds().any(|kind| kind == Kind::Publish);
    let mut delayed = Vec::new();
    for _ in 0..6_000 {
        lan.run(1);
        lan.in_flight.retain(|_, (from, _, bytes)| {
            let is_delayed = *from == addr(4) && has_payload(bytes);
            if is_delayed {
                delayed.push(bytes.clone());
            }
            !is_delayed
        });
    }
    assert!(!delayed.is_empty());

    // Member 4 stays unverified.
    lan.side.remove(&5);
    lan.command(1, Command::AddPeer(addr(5)));
    lan.run(3_000);
    assert_eq!(lan.generation(5), lan.generation(1));

    for bytes in &delayed {
        lan.event(5, crate::api::event::Event::Datagram { from: addr(4), bytes });
    }
    lan.run(10_000);
    lan.assert_nothing_from_staging(&[1, 2, 3, 5]);
}

#[test]
fn new_writes_are_never_withheld() {
    let mut lan = minority();
    lan.start_beside(6, 4, Vec::new());
    lan.run(8_000);

    let writes = [Write::put("db", "new"), Write::delete("only-4")];
    lan.command(4, Command::Write(writes.to_vec()));
    lan.command(4, Command::Kv(writes.to_vec()));
    lan.run(50);

    for node in lan.nodes.values() {
        let value = node.store().get(NodeId(4), "db").expect("the write has arrived");
        assert_eq!((&*value.bytes, node.kv().get("db")), (&b"new"[..], Some(&b"new"[..])));
        assert!(node.store().get(NodeId(4), "only-4").is_none() && node.kv().get("only-4").is_none());
    }
    lan.assert_nothing_from_staging(&[6]);
}

#[test]
fn verification_publishes_the_restored_values_that_were_not_replaced() {
    let mut lan = minority();
    lan.start_beside(6, 4, Vec::new());
    lan.command(4, Command::Write(std::vec![Write::delete("only-4")]));
    lan.run(LONG_MILLIS);

    lan.command(4, Command::ChangeRoster(RosterChange::Force(voters([4, 5]))));
    lan.run(5_000);
    assert_eq!([4, 5, 6].map(|id| lan.staging_values(id)), [(3, 3); 3]);
    assert!(lan.has_converged() && lan.nodes[&6].kv().is_complete());
    assert!(lan.nodes.values().all(|node| node.store().snapshot() == lan.nodes[&4].store().snapshot()));
}

#[test]
fn a_withheld_map_survives_another_restart() {
    let mut lan = minority();
    lan.command(4, Command::Write(std::vec![Write::put("new", "staging")]));
    lan.run(3_000);

    let mut restored = lan.disk(4);
    restored.extend(staging_disks()[0].iter().filter(|(slot, _)| *slot == Slot::Roster).cloned());
    lan.start_with_seeds(4, boot(4, 99).with_slots(restored), &config(), &[5]);
    assert_eq!(lan.nodes[&4].store().map(NodeId(4), "").count(), 3);
}

/// Returns a minority in which member 5 has the map of member 4, which has just restarted and written a new key.
fn minority_after_a_restart_and_a_write() -> Lan {
    let mut lan = minority();
    lan.run(8_000);

    let [disk, _] = staging_disks();
    lan.start_with_seeds(4, boot(4, 99).with_slots(disk), &config(), &[5]);
    lan.command(4, Command::Write(std::vec![Write::put("db", "new")]));
    lan
}

// Rule D7.
#[test]
fn a_restored_key_stays_visible_if_a_new_write_overtakes_it() {
    let mut lan = minority_after_a_restart_and_a_write();
    for _ in 0..2_000 {
        lan.run(1);
        assert!(lan.nodes[&5].store().get(NodeId(4), "only-4").is_some());
    }
    assert!(lan.nodes[&5].store().get(NodeId(4), "db").is_some_and(|value| *value.bytes == *b"new"));
}

// Rule D7.
#[test]
fn a_new_write_waits_only_briefly_for_withheld_entries_that_never_arrive() {
    let mut lan = minority_after_a_restart_and_a_write();
    lan.dropped_from.push((5, Kind::Pull));
    lan.run(10_000);
    assert!(lan.nodes[&5].store().get(NodeId(4), "db").is_some_and(|value| *value.bytes == *b"new"));
}

#[test]
fn a_large_withheld_map_reaches_members_of_its_origin() {
    let mut staging = cluster(2, &voters([1, 2, 3, 4, 5]), 0);
    for key in 0..20 {
        staging.command(1, Command::Write(std::vec![Write::put(format!("k{key}"), std::vec![7; 10_000])]));
    }
    staging.run(1_000);

    let mut lan = Lan::with(0, &config());
    for id in [1, 2] {
        lan.restart(id, 9, staging.disk(id));
    }
    lan.run(5_000);
    let store = lan.nodes[&2].store();
    assert_eq!((store.map(NodeId(1), "").count(), store.current(NodeId(1), "").count()), (20, 0));
}

#[test]
fn withheld_keys_are_handed_over_only_to_members_of_their_origin() {
    let mut lan = minority();
    lan.start_beside(6, 4, Vec::new());
    lan.run(20_000);
    for id in [5, 4] {
        lan.command(id, Command::Leave { within: Duration::from_secs(5) });
        lan.run(6_000);
    }

    lan.notices.retain(|(_, notice)| matches!(notice, Notice::KvNotHandedOver { .. }));
    assert_eq!(lan.notices, [(4, Notice::KvNotHandedOver { keys: 3 })]);
}

#[test]
fn a_stale_disk_does_not_delay_a_cluster_without_a_roster() {
    let mut plain = Lan::with(0, &config());
    plain.start_beside(6, 6, Vec::new());
    plain.command(6, Command::Kv(std::vec![Write::put("db", "production")]));
    plain.run(1_000);

    let [disk, _] = staging_disks();
    let mut lan = Lan::with(0, &config());
    lan.start_beside(4, 4, disk);
    lan.run(20_000);
    lan.start_beside(6, 4, plain.disk(6));
    lan.run(20_000);
    lan.start_beside(7, 4, Vec::new());
    lan.run(5_000);

    lan.assert_nothing_from_staging(&[6, 7]);
    assert!(lan.nodes.values().all(|node| node.kv().is_complete()));
}

#[test]
fn a_new_generation_is_stored_only_after_the_restored_data_is_gone() {
    for slot in [Slot::Kv, Slot::Map] {
        let [disk, _] = staging_disks();
        let mut lan = production();
        lan.stalled_slot = Some(slot);
        lan.start_beside(4, 4, disk);

        // The disk still has the values that these writes replace.
        let writes = [Write::put("db", "new"), Write::put("only-4", "new")];
        lan.command(4, Command::Write(writes.to_vec()));
        lan.command(4, Command::Kv(writes.to_vec()));
        lan.merge_through(4);
        assert_eq!(lan.notices_of(4, as_archived).len(), 1);

        let has_generation = |lan: &Lan| lan.disk(4).iter().any(|(slot, _)| *slot == Slot::Generations);
        assert!(!has_generation(&lan), "{slot:?}");
        let write = lan.stored.iter().rfind(|write| (write.0, write.1) == (4, slot));
        let serial = write.expect("the slot was rewritten").2;
        lan.event(4, crate::api::event::Event::Stored { slot, serial });
        assert!(has_generation(&lan), "{slot:?}");
    }
}

/// Restarts the members 5 and 6 of seven voters. Also returns the disk of member 7, which cannot reach member 5.
/// The map of member 5 has 40 values, which need several responses.
fn minority_with_a_broken_link() -> (Lan, Slots) {
    let mut before = cluster(7, &voters([1, 2, 3, 4, 5, 6, 7]), 3);
    before.run(20_000);
    for number in 0..40 {
        before.command(5, Command::Write(std::vec![Write::put(format!("k{number}"), [0; 2_000])]));
    }
    before.run(5_000);

    let mut lan = Lan::with(0, &config());
    lan.set_broken_links([(5, 7), (7, 5)]);
    for id in [6, 5] {
        lan.start_beside(id, 6, before.disk(id));
    }
    lan.run(10_000);
    (lan, before.disk(7))
}

#[test]
fn a_withheld_map_passes_a_broken_link_without_its_deleted_keys() {
    let (mut lan, disk) = minority_with_a_broken_link();
    lan.command(5, Command::Write(std::vec![Write::delete("k0")]));
    lan.start_beside(7, 6, disk);
    for _ in 0..3_000 {
        lan.run(10);
        assert!(lan.nodes[&7].store().get(NodeId(5), "k0").is_none());
    }

    let node = &lan.nodes[&7];
    assert!(node.quorum().is_unverified());
    assert_eq!(node.store().map(NodeId(5), "").count(), 39);
}

#[test]
fn a_copy_of_a_withheld_map_survives_an_absence_of_its_owner() {
    let (mut lan, disk) = minority_with_a_broken_link();
    lan.side.insert(5, 1);
    lan.run(30_000);
    assert!(!lan.nodes[&6].is_live(NodeId(5)));

    lan.side.clear();
    lan.start_beside(7, 6, disk);
    lan.run(60_000);
    assert_eq!(lan.nodes[&7].store().map(NodeId(5), "").count(), 40);
}
