//! Tests of cluster generations and stale disks, with a few nodes on a lossless network (rule E17).

mod first_rosters;
mod restored_data;

use std::string::ToString;
use std::vec::Vec;

use super::voters;
use crate::api::command::{Command, Write};
use crate::api::config::Config;
use crate::api::error::Rejected;
use crate::api::generation::{Generation, Generations};
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::membership::quorum::{QuorumState, Reason, Roster, RosterChange, RosterVersion, Tally};
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{HeldRoster, Kind, Message, Swim};

type Slots = Vec<(Slot, Vec<u8>)>;

fn config() -> Config {
    let mut config = Config::lan("test");
    config.store.persist_after = core::time::Duration::from_millis(10);
    config
}

/// Returns a converged cluster in which node 1 sets `roster` after `changes` other rosters. `changes` also
/// varies the random seeds, and therefore the generation.
fn cluster(members: u64, roster: &Roster, changes: u64) -> Lan {
    let mut lan = Lan::with(0, &config());
    for id in 1..=members {
        lan.start(boot(id, 1 + changes), &config());
    }
    lan.run(4_000);

    for change in 0..changes {
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 50 + change]))));
    }
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster.clone())));
    lan.run(2_000);
    lan
}

impl Lan {
    /// Returns the latest content of each slot of a node.
    fn disk(&self, id: u64) -> Slots {
        let latest = |wanted| {
            let stored = self.stored.iter().rfind(|(by, slot, ..)| (*by, *slot) == (id, wanted));
            stored.map(|(.., bytes)| (wanted, bytes.clone()))
        };
        [
            Slot::Epoch,
            Slot::Roster,
            Slot::Map,
            Slot::MapRecent,
            Slot::Kv,
            Slot::KvRecent,
            Slot::KvLatest,
            Slot::Generations,
        ]
        .into_iter()
        .filter_map(latest)
        .collect()
    }

    fn restart(&mut self, id: u64, epoch: u64, restored: Slots) {
        self.start(boot(id, epoch).with_slots(restored), &config());
    }

    fn version(&self, id: u64) -> RosterVersion {
        self.nodes[&id].quorum().version()
    }

    fn generation(&self, id: u64) -> Generation {
        self.nodes[&id].quorum().generation()
    }
}

fn as_archived(notice: &Notice<'_>) -> Option<(Generation, usize, NodeId)> {
    if let Notice::Archived { generation, keys, to, .. } = notice {
        Some((*generation, *keys, *to))
    } else {
        None
    }
}

#[test]
fn member_with_a_disk_from_another_cluster_does_not_affect_this_cluster() {
    check_stale_disk(&voters([1, 2]));
}

// Rule E17.
#[test]
fn stale_disk_of_sole_voter_does_not_affect_cluster() {
    check_stale_disk(&voters([2]));
}

/// Starts a member in one cluster with its disk from another cluster, and checks that the disk has no effect.
fn check_stale_disk(roster: &Roster) {
    let mut staging = cluster(2, &Roster { closed: true, ..roster.clone() }, 5);
    staging.command(2, Command::Write(std::vec![Write::put("db", "staging")]));
    staging.run(1_000);
    let disk = staging.disk(2);
    let old = staging.generation(2);

    let mut prod = cluster(3, &voters([1, 2, 3]), 0);
    assert!(staging.version(2) > prod.version(1), "the higher number must not win");
    let before = prod.version(1);

    prod.nodes.remove(&2);
    prod.stored.clear();
    prod.restart(2, 9, disk);
    prod.run(5_000);
    assert!(
        [1, 2, 3].iter().all(|id| prod.version(*id) == before && prod.generation(*id) == prod.generation(1))
    );
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].quorum().quorum_state() == QuorumState::Up));

    let notices = prod.notices_of(2, as_archived);
    assert_eq!(
        notices.iter().map(|(generation, keys, _)| (*generation, *keys)).collect::<Vec<_>>(),
        [(old, 1)]
    );
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].store().get(NodeId(2), "db").is_none()));

    let [(2, tag, earlier_writes)] = prod.archives[..] else { panic!("one archive: {:?}", prod.archives) };
    assert_eq!(tag, crate::api::archive::ArchiveTag::Generation(old));
    assert!(
        !prod.stored[..earlier_writes].iter().any(|(id, slot, ..)| *id == 2 && tag.slots().contains(slot))
    );

    let new_disk = prod.disk(2);
    assert!(
        new_disk
            .iter()
            .any(|(slot, bytes)| *slot == Slot::Roster && bytes.starts_with(&before.bits().to_le_bytes()))
    );
    let written =
        prod.stored.iter().filter(|(id, slot, ..)| *id == 2 && !matches!(slot, Slot::Epoch | Slot::Members));
    let written: Vec<Slot> = written.map(|(_, slot, ..)| *slot).collect();
    assert_eq!(
        written,
        [Slot::Map, Slot::Generations, Slot::Roster],
        "with this order, no crash can restore a stale key"
    );

    prod.nodes.remove(&2);
    prod.restart(2, 99, new_disk);
    prod.run(5_000);
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].store().get(NodeId(2), "db").is_none()), "no stale key");
    assert_eq!(prod.notices_of(2, as_archived).len(), 1, "the application is notified once");
}

// Rule E17.
#[test]
fn restored_roster_takes_effect_only_when_voters_of_its_generation_return() {
    let old = cluster(2, &voters([1, 2]), 3).disk(1);
    let other = cluster(2, &voters([2, 4, 5]), 0).disk(2);
    let mut lan = Lan::with(0, &config());
    lan.restart(1, 9, old);
    lan.restart(2, 9, other);
    lan.restart(3, 9, Vec::new());
    lan.run(200_000);

    assert!(lan.nodes[&3].quorum().roster().is_none(), "an unverified roster does not spread");
    assert!(lan.nodes[&2].quorum().is_unverified());
    let quorum = lan.nodes[&1].quorum();
    assert!(quorum.is_unverified() && quorum.roster().is_some());
    assert_eq!(quorum.reason(), Reason::RosterUnverified(Tally { up: 1, voters: 2 }));
    assert_eq!(
        quorum.reason().to_string(),
        "the stored roster is unverified: 1 of 2 voters are reachable, and 2 must be"
    );

    let missing = |notice: &Notice<'_>| {
        if let Notice::RosterUnverified { missing, .. } = notice { Some(missing.clone()) } else { None }
    };
    assert_eq!(lan.notices_of(1, missing), [["node-2"]], "the notice names the missing voters");

    let add = RosterChange::Add { id: NodeId(3), seat: crate::membership::quorum::Seat::new("node-3") };
    let refused = lan.refused(1, Command::ChangeRoster(add));
    assert_eq!(refused, Rejected::RosterUnverified(Tally { up: 1, voters: 2 }));

    lan.command(1, Command::ChangeRoster(RosterChange::Force(voters([1]))));
    lan.run(1_000);
    assert!(
        [2, 3].iter().all(|id| (lan.generation(*id), lan.generation(*id).turn()) == (lan.generation(1), 1)),
        "a forced roster is verified immediately"
    );
}

/// The voter with the stale disk is needed for a majority, so the other members' restored roster cannot take
/// effect either.
#[test]
fn stale_member_map_is_withheld_even_without_a_quorum() {
    let mut staging = cluster(2, &voters([1, 2]), 3);
    staging.command(2, Command::Write(std::vec![Write::put("db", "staging")]));
    staging.run(1_000);

    let prod = cluster(3, &voters([1, 2]), 0);
    let mut lan = Lan::with(0, &config());
    for id in [1, 3] {
        lan.restart(id, 9, prod.disk(id));
    }
    lan.run(5_000);

    lan.restart(2, 9, staging.disk(2));
    lan.run(5_000);
    lan.command(2, Command::Write(std::vec![Write::put("new", "prod")]));
    lan.run(100_000);

    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].quorum().is_unverified()));
    let has_key = |key| [1, 2, 3].map(|id| lan.nodes[&id].store().get(NodeId(2), key).is_some());
    assert_eq!((has_key("db"), has_key("new")), ([false, true, false], [true; 3]));
    assert!([1, 2, 3].iter().all(|id| lan.notices_of(*id, as_archived).is_empty()));
}

// Rules D10 and E17.
#[test]
fn evicted_delete_of_another_cluster_has_no_effect() {
    let mut staging = cluster(2, &voters([1, 2]), 3);
    staging.run(600_000);
    staging.command(2, Command::Kv(std::vec![Write::put("db", "staging")]));
    staging.command(2, Command::Kv(std::vec![Write::delete("db")]));
    staging.run(5_000);

    let mut prod = cluster(3, &voters([1, 2, 3]), 0);
    prod.run(15_000);
    prod.command(1, Command::Kv(std::vec![Write::put("db", "prod")]));
    prod.run(5_000);

    // A newer delete evicts the restored tombstone before the member learns of its mistake.
    prod.side.insert(2, 1);
    prod.restart(2, 9, staging.disk(2));
    let node = prod.nodes.remove(&2).expect("the member runs");
    prod.nodes.insert(2, node.remembering(1));
    prod.run(1_000);
    prod.command(2, Command::Kv(std::vec![Write::put("other", "x")]));
    prod.command(2, Command::Kv(std::vec![Write::delete("other")]));

    prod.side.clear();
    prod.run(120_000);
    assert_eq!([1, 2, 3].map(|id| prod.nodes[&id].kv().get("db").is_some()), [true; 3]);
}

// Rule E17.
#[test]
fn voters_without_disks_adopt_surviving_roster() {
    let mut lan = cluster(3, &voters([1, 2, 3]), 0);
    let disk = lan.disk(2);
    let before = lan.version(2);

    lan.nodes.clear();
    lan.restart(1, 9, Vec::new());
    lan.restart(2, 9, disk);
    lan.run(5_000);
    lan.restart(3, 9, Vec::new());
    lan.run(5_000);

    assert!([1, 2, 3].iter().all(|id| lan.version(*id) == before));
    assert!(lan.nodes.values().all(|node| node.quorum().quorum_state() == QuorumState::Up));
}

#[test]
fn full_cluster_restart_restores_latest_roster() {
    for order in [[1, 2, 3], [3, 1, 2], [1, 3, 2]] {
        let mut lan = cluster(3, &voters([1, 2, 3]), 1);
        let old = lan.disk(3);
        let generation = lan.generation(1);

        lan.nodes.remove(&3);
        lan.command(
            1,
            Command::ChangeRoster(RosterChange::Replace(Roster { closed: true, ..voters([1, 2, 3]) })),
        );
        lan.run(2_000);
        let last = lan.version(1);

        let disks = [lan.disk(1), lan.disk(2), old];
        lan.nodes.clear();
        for id in order {
            lan.restart(id, 9, disks[usize::try_from(id).expect("the id is small") - 1].clone());
            lan.run(3_000);
        }

        assert!(
            [1, 2, 3].iter().all(|id| (lan.version(*id), lan.generation(*id)) == (last, generation)),
            "{order:?}"
        );
        assert!(lan.nodes.values().all(|node| node.quorum().quorum_state() == QuorumState::Up));
    }
}

#[test]
fn forced_roster_wins_over_restored_roster() {
    let mut lan = cluster(3, &voters([1, 2, 3]), 4);
    let old = lan.disk(3);
    for id in [2, 3] {
        lan.nodes.remove(&id);
    }
    lan.command(1, Command::ChangeRoster(RosterChange::Force(voters([1]))));
    lan.run(1_000);
    let forced = lan.version(1);

    for id in [2, 3] {
        lan.restart(id, 9, old.clone());
    }
    lan.run(5_000);
    assert!([1, 2, 3].iter().all(|id| lan.version(*id) == forced && lan.generation(*id).turn() == 1));
    assert_eq!(lan.notices_of(3, as_archived), [], "the origin is unchanged");
}

// Rule E17.
#[test]
fn state_is_restored_from_a_disk_that_predates_generations() {
    let mut lan = cluster(3, &voters([1, 2, 3]), 0);
    for id in 1..=3 {
        lan.command(id, Command::Write(std::vec![Write::put("k", "v")]));
    }
    lan.run(1_000);

    let without_generation =
        |id| lan.disk(id).into_iter().filter(|(slot, _)| *slot != Slot::Generations).collect::<Slots>();
    let disks = [1, 2, 3].map(without_generation);
    let version = lan.version(1);
    lan.nodes.clear();
    for (id, disk) in (1..).zip(disks) {
        lan.restart(id, 9, disk);
    }
    lan.run(5_000);

    let generation = lan.generation(1);
    assert!(generation.is_derived() && !generation.is_unknown());
    assert!([1, 2, 3].iter().all(|id| (lan.version(*id), lan.generation(*id)) == (version, generation)));
    assert_eq!(lan.nodes[&1].store().get_all("k").count(), 3);
}

/// Node 3 has missed a roster change, and too few voters have restarted to verify any roster.
#[test]
fn member_map_from_a_legacy_disk_is_kept_while_voters_are_missing() {
    let mut lan = cluster(3, &voters([1, 2, 4, 5]), 0);
    lan.command(3, Command::Write(std::vec![Write::put("k", "v")]));
    lan.run(1_000);

    let without_generation = |mut disk: Slots| {
        disk.retain(|(slot, _)| *slot != Slot::Generations);
        disk
    };
    let old = without_generation(lan.disk(3));
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 2, 4, 5, 6]))));
    lan.run(1_000);

    let disks = [1, 2].map(|id| (id, lan.disk(id)));
    lan.nodes.clear();
    for (id, disk) in disks {
        lan.restart(id, 9, disk);
    }
    lan.run(5_000);
    lan.restart(3, 9, old);
    lan.run(100_000);

    assert!([1, 2].iter().all(|id| lan.nodes[id].quorum().is_unverified()));
    assert_eq!(lan.notices_of(3, as_archived), []);
    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].store().get(NodeId(3), "k").is_some()));
}

// Rule E17.
#[test]
fn generation_is_persisted_before_roster() {
    let lan = cluster(1, &voters([1]), 1);
    let slots = lan.stored.iter().filter(|(_, slot, ..)| matches!(slot, Slot::Generations | Slot::Roster));

    let mut known = Vec::new();
    for (_, slot, _, bytes) in slots {
        if *slot == Slot::Generations {
            known = Generations::read(bytes).expect("a valid encoding").rosters;
        } else {
            let version = RosterVersion(u32::from_le_bytes(*bytes.first_chunk().expect("a version")));
            assert!(
                known
                    .iter()
                    .any(|(listed, generation)| *listed == version && *generation == lan.generation(1))
            );
        }
    }
    assert!(!known.is_empty());
}

#[test]
fn roster_change_is_persisted_on_immediate_stop() {
    let mut node =
        Node::new(boot(1, 1), config(), crate::base::time::Time::ZERO).expect("a valid configuration");
    let mut stored = Vec::new();
    let leave = Command::Leave { within: core::time::Duration::ZERO };
    let set = Command::ChangeRoster(RosterChange::Replace(voters([1])));

    for command in [Command::Join { seeds: Vec::new() }, set, leave] {
        // No write is ever confirmed.
        for action in node.handle(crate::api::event::Event::Command(command), crate::base::time::Time::ZERO) {
            if let crate::api::action::Action::Store { slot, .. } = action {
                stored.push(slot);
            }
        }
    }

    assert!(stored.ends_with(&[Slot::Generations, Slot::Roster]), "{stored:?}");
}

#[test]
fn both_sides_are_notified_when_clusters_with_the_same_name_merge() {
    let mut first = cluster(1, &voters([1]), 3);
    let second = cluster(2, &voters([2]), 0);
    let winner = first.generation(1);
    let loser = second.generation(2);
    first.nodes.extend(second.nodes.into_iter().filter(|(id, _)| *id == 2));
    first.command(2, Command::Join { seeds: std::vec![addr(1)] });
    first.run(60_000);

    assert!([1, 2].iter().all(|id| first.generation(*id) == winner));
    assert_eq!(first.notices_of(2, as_archived), [(loser, 0, NodeId(1))], "the member keeps its map");
    let as_foreign_generation = |notice: &Notice<'_>| {
        if let Notice::ClustersMerging { generation, .. } = notice { Some(*generation) } else { None }
    };
    assert_eq!(first.notices_of(1, as_foreign_generation), [loser]);
}

// Rule E17.
#[test]
fn node_from_another_cluster_cannot_become_a_voter_in_lease_mode() {
    let disk = cluster(2, &voters([1, 2]), 3).disk(2);
    let mut config = config();
    config.election.mode = crate::api::config::ElectionMode::Lease;
    let mut lan = Lan::with(2, &config);
    lan.run(4_000);
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1]))));
    lan.run(20_000);

    lan.nodes.remove(&2);
    lan.dropped_kinds.push(Kind::RosterPart);
    lan.start(boot(2, 9).with_slots(disk), &config);
    lan.run(20_000);
    let change = || Command::ChangeRoster(RosterChange::Replace(voters([1, 2])));
    assert_eq!(lan.refused(1, change()), Rejected::OtherRoster(NodeId(2)));

    lan.dropped_kinds.clear();
    lan.run(60_000);
    // A new leader first republishes its roster.
    assert_eq!(lan.refused(1, change()), Rejected::RosterUncommitted);
    lan.run(20_000);
    lan.command(1, change());
}

#[test]
fn restored_roster_is_advertised_before_it_is_verified() {
    let disk = cluster(2, &voters([1, 2]), 0).disk(1);
    let mut lan = Lan::with(0, &config());
    lan.restart(1, 9, disk);
    let generation = lan.generation(1);
    let version = lan.version(1);

    lan.command(1, Command::Join { seeds: std::vec![addr(2)] });
    let (.., bytes) = lan.in_flight.values().next_back().expect("a datagram was sent");
    let datagram = crate::wire::open(bytes, crate::wire::cluster_tag("test")).expect("a valid encoding");
    let Some(Ok(Message::Swim(Swim::Join(join)))) = datagram.messages.into_iter().next() else {
        panic!("no Join")
    };

    let held = HeldRoster { generation: generation.0, version: version.bits(), since: 0 };
    assert_eq!((join.record.roster(), join.record.held()), (0, Some(held)));
}

#[test]
fn leaving_voter_warns_only_if_the_cluster_loses_its_quorum() {
    let mut lan = cluster(5, &voters([1, 2, 3]), 0);
    for id in [1, 4, 2, 3] {
        lan.command(id, Command::Leave { within: core::time::Duration::from_secs(1) });
        lan.run(2_000);
    }

    lan.notices.retain(|(_, notice)| matches!(notice, Notice::LeaveEndsQuorum { .. }));
    assert_eq!(lan.notices, [(2, Notice::LeaveEndsQuorum { tally: Tally { up: 1, voters: 3 } })]);
}

// Rule E17.
#[test]
fn forcing_an_unchanged_roster_verifies_it() {
    let mut lan = Lan::with(0, &config());
    lan.restart(1, 9, cluster(2, &voters([1, 2]), 0).disk(1));
    lan.run(20_000);
    assert!(lan.nodes[&1].quorum().is_unverified());

    lan.command(1, Command::ChangeRoster(RosterChange::Force(voters([1, 2]))));
    assert!(!lan.nodes[&1].quorum().is_unverified());
}

// Rule E17.
#[test]
fn generation_is_derived_only_when_all_records_are_known() {
    let mut lan = cluster(3, &voters([1, 2, 3]), 0);
    let disks = [1, 2, 3].map(|id| (id, lan.disk(id)));
    lan.nodes.clear();
    for (id, mut disk) in disks {
        disk.retain(|(slot, _)| *slot != Slot::Generations);
        lan.restart(id, 9, disk);
    }

    // Later members may adopt the generation of the first one.
    let first = (0..10_000).find_map(|_| {
        lan.run(1);
        lan.nodes.iter().find(|(_, node)| !node.quorum().is_unverified()).map(|(id, _)| *id)
    });
    let first = &lan.nodes[&first.expect("all voters run")];
    assert!(first.subsystems().membership.peers().has_converged());
}
