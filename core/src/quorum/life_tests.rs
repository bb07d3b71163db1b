//! The lives of a cluster among a few nodes on a network without loss: what old disks change, and what they do not (rule E17).

use std::string::ToString;
use std::vec::Vec;

use super::tests::voters;
use super::{QuorumState, Reason, Roster, RosterChange, RosterVersion, Tally};
use crate::api::action::Notice;
use crate::api::command::{Command, Write};
use crate::api::life::{Life, Lives};
use crate::base::id::{NodeId, Slot};
use crate::config::Config;
use crate::error::Rejected;
use crate::lan::{Lan, addr, boot};
use crate::node::Node;
use crate::wire::{HeldRoster, Kind, Message, Swim};

type Slots = Vec<(Slot, Vec<u8>)>;

fn config() -> Config {
    let mut config = Config::lan("test");
    config.store.persist_after = core::time::Duration::from_millis(10);
    config
}

/// A group that has found together, in which the first node sets a roster after as many changes. Its random numbers follow from them.
fn group(members: u64, roster: &Roster, changes: u64) -> Lan {
    let mut lan = Lan::with(0, &config());
    (1..=members).for_each(|id| lan.start(boot(id, 1 + changes), &config()));
    lan.run(4_000);
    for change in 0..changes {
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 50 + change]))));
    }
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster.clone())));
    lan.run(2_000);
    lan
}

impl Lan {
    /// The latest content of each slot of a node.
    fn disk(&self, id: u64) -> Slots {
        let latest = |wanted| {
            let stored = self.stored.iter().rfind(|(by, slot, ..)| (*by, *slot) == (id, wanted));
            stored.map(|(.., bytes)| (wanted, bytes.clone()))
        };
        [Slot::Epoch, Slot::Roster, Slot::Map, Slot::Life].into_iter().filter_map(latest).collect()
    }

    fn restart(&mut self, id: u64, epoch: u64, restored: Slots) {
        self.start(crate::Boot { restored, ..boot(id, epoch) }, &config());
    }

    fn version(&self, id: u64) -> RosterVersion {
        self.nodes[&id].quorum().version()
    }

    fn life(&self, id: u64) -> Life {
        self.nodes[&id].quorum().life()
    }
}

fn left_aside(notice: &Notice<'_>) -> Option<(Life, usize, NodeId)> {
    if let Notice::LeftAside { life, keys, to, .. } = notice { Some((*life, *keys, *to)) } else { None }
}

#[test]
fn an_old_disk_changes_nobody_and_its_map_is_left_aside() {
    old_disk(&voters([1, 2]));
}

// Rule E17.
#[test]
fn an_old_disk_whose_member_was_the_only_voter_changes_nobody() {
    old_disk(&voters([2]));
}

/// Starts a member of one cluster with its disk in another one.
fn old_disk(roster: &Roster) {
    let mut staging = group(2, &Roster { closed: true, ..roster.clone() }, 5);
    staging.command(2, Command::Write(std::vec![Write::put("db", "staging")]));
    staging.run(1_000);
    let (disk, old) = (staging.disk(2), staging.life(2));
    let mut prod = group(3, &voters([1, 2, 3]), 0);
    assert!(staging.version(2) > prod.version(1), "the higher number must not win");
    let before = prod.version(1);
    prod.nodes.remove(&2);
    prod.stored.clear();
    prod.restart(2, 9, disk);
    prod.run(5_000);
    assert!([1, 2, 3].iter().all(|id| prod.version(*id) == before && prod.life(*id) == prod.life(1)));
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].quorum().quorum_state() == QuorumState::Up));
    let told = prod.notices_of(2, left_aside);
    assert_eq!(told.iter().map(|(life, keys, _)| (*life, *keys)).collect::<Vec<_>>(), [(old, 1)]);
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].store().get(NodeId(2), "db").is_none()));
    let again = prod.disk(2);
    assert!(
        again
            .iter()
            .any(|(slot, bytes)| *slot == Slot::Roster && bytes.starts_with(&before.bits().to_le_bytes()))
    );
    let written =
        prod.stored.iter().filter(|(id, slot, ..)| *id == 2 && !matches!(slot, Slot::Epoch | Slot::Members));
    let written: Vec<Slot> = written.map(|(_, slot, ..)| *slot).collect();
    assert_eq!(
        written,
        [Slot::Map, Slot::Life, Slot::Roster],
        "a crash at any moment brings no old key back"
    );
    prod.nodes.remove(&2);
    prod.restart(2, 99, again);
    prod.run(5_000);
    assert!([1, 2, 3].iter().all(|id| prod.nodes[id].store().get(NodeId(2), "db").is_none()), "it is gone");
    assert_eq!(prod.notices_of(2, left_aside).len(), 1, "and told once");
}

// Rule E17.
#[test]
fn a_roster_that_sleeps_waits_for_voters_that_hold_it_too() {
    let (old, other) = (group(2, &voters([1, 2]), 3).disk(1), group(2, &voters([2, 4, 5]), 0).disk(2));
    let mut lan = Lan::with(0, &config());
    lan.restart(1, 9, old);
    lan.restart(2, 9, other);
    lan.restart(3, 9, Vec::new());
    lan.run(200_000);
    assert!(lan.nodes[&3].quorum().roster().is_none(), "who has none takes none that sleeps");
    assert!(lan.nodes[&2].quorum().sleeps());
    let quorum = lan.nodes[&1].quorum();
    assert!(quorum.sleeps() && quorum.roster().is_some());
    assert_eq!(quorum.reason(), Reason::RosterSleeps(Tally { up: 1, voters: 2 }));
    assert_eq!(
        quorum.reason().to_string(),
        "the stored roster is unverified: 1 of 2 voters are reachable, and 2 must be"
    );
    let missing = |notice: &Notice<'_>| {
        if let Notice::RosterSleeps { missing, .. } = notice { Some(missing.clone()) } else { None }
    };
    assert_eq!(lan.notices_of(1, missing), [["node-2"]], "the application is told for whom it waits");
    let add = RosterChange::Add { id: NodeId(3), seat: super::Seat::new("node-3") };
    let refused = lan.refused(1, Command::ChangeRoster(add));
    assert_eq!(refused, Rejected::RosterSleeps(Tally { up: 1, voters: 2 }));
    lan.command(1, Command::ChangeRoster(RosterChange::Force(voters([1]))));
    lan.run(1_000);
    assert!(
        [2, 3].iter().all(|id| (lan.life(*id), lan.life(*id).turn()) == (lan.life(1), 1)),
        "an operator means it"
    );
}

/// The roster of the others waits for the vote of the node with the old disk.
#[test]
fn the_map_of_an_old_disk_is_left_aside_also_if_all_rosters_sleep() {
    let mut staging = group(2, &voters([1, 2]), 3);
    staging.command(2, Command::Write(std::vec![Write::put("db", "staging")]));
    staging.run(1_000);
    let prod = group(3, &voters([1, 2]), 0);
    let mut lan = Lan::with(0, &config());
    [1, 3].iter().for_each(|id| lan.restart(*id, 9, prod.disk(*id)));
    lan.run(5_000);
    lan.restart(2, 9, staging.disk(2));
    lan.run(5_000);
    lan.command(2, Command::Write(std::vec![Write::put("new", "prod")]));
    lan.run(100_000);
    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].quorum().sleeps()));
    let told = lan.notices_of(2, left_aside);
    assert_eq!(told.iter().map(|(life, keys, _)| (*life, *keys)).collect::<Vec<_>>(), [(staging.life(2), 1)]);
    let has = |key| [1, 2, 3].map(|id| lan.nodes[&id].store().get(NodeId(2), key).is_some());
    assert_eq!((has("db"), has("new")), ([false; 3], [true; 3]));
    assert!([1, 3].iter().all(|id| lan.notices_of(*id, left_aside).is_empty()));
}

// Rule E17.
#[test]
fn voters_that_have_lost_their_disks_take_the_roster_of_the_one_that_has_not() {
    let mut lan = group(3, &voters([1, 2, 3]), 0);
    let (disk, before) = (lan.disk(2), lan.version(2));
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
fn a_cluster_that_was_stopped_as_a_whole_comes_back_with_its_last_change() {
    for order in [[1, 2, 3], [3, 1, 2], [1, 3, 2]] {
        let mut lan = group(3, &voters([1, 2, 3]), 1);
        let old = lan.disk(3);
        let life = lan.life(1);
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
            lan.restart(id, 9, disks[usize::try_from(id).expect("small") - 1].clone());
            lan.run(3_000);
        }
        assert!([1, 2, 3].iter().all(|id| (lan.version(*id), lan.life(*id)) == (last, life)), "{order:?}");
        assert!(lan.nodes.values().all(|node| node.quorum().quorum_state() == QuorumState::Up));
    }
}

#[test]
fn a_forced_roster_wins_over_the_former_one_on_any_disk() {
    let mut lan = group(3, &voters([1, 2, 3]), 4);
    let old = lan.disk(3);
    [2, 3].iter().for_each(|id| drop(lan.nodes.remove(id)));
    lan.command(1, Command::ChangeRoster(RosterChange::Force(voters([1]))));
    lan.run(1_000);
    let forced = lan.version(1);
    [2, 3].iter().for_each(|id| lan.restart(*id, 9, old.clone()));
    lan.run(5_000);
    assert!([1, 2, 3].iter().all(|id| lan.version(*id) == forced && lan.life(*id).turn() == 1));
    assert_eq!(lan.notices_of(3, left_aside), [], "it is the same cluster");
}

// Rule E17.
#[test]
fn a_directory_without_a_life_is_taken_over_with_its_map() {
    let mut lan = group(3, &voters([1, 2, 3]), 0);
    (1..=3).for_each(|id| lan.command(id, Command::Write(std::vec![Write::put("k", "v")])));
    lan.run(1_000);
    let without = |id| lan.disk(id).into_iter().filter(|(slot, _)| *slot != Slot::Life).collect::<Slots>();
    let (disks, version) = ([1, 2, 3].map(without), lan.version(1));
    lan.nodes.clear();
    for (id, disk) in (1..).zip(disks) {
        lan.restart(id, 9, disk);
    }
    lan.run(5_000);
    let life = lan.life(1);
    assert!(life.is_derived() && !life.is_unknown());
    assert!([1, 2, 3].iter().all(|id| (lan.version(*id), lan.life(*id)) == (version, life)));
    assert_eq!(lan.nodes[&1].store().get_all("k").count(), 3);
}

/// The third node has missed a change of the roster, and too few voters are back.
#[test]
fn a_directory_without_a_life_keeps_its_map_also_if_all_rosters_sleep() {
    let mut lan = group(3, &voters([1, 2, 4, 5]), 0);
    lan.command(3, Command::Write(std::vec![Write::put("k", "v")]));
    lan.run(1_000);
    let without = |mut disk: Slots| {
        disk.retain(|(slot, _)| *slot != Slot::Life);
        disk
    };
    let old = without(lan.disk(3));
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 2, 4, 5, 6]))));
    lan.run(1_000);
    let disks = [1, 2].map(|id| (id, lan.disk(id)));
    lan.nodes.clear();
    disks.into_iter().for_each(|(id, disk)| lan.restart(id, 9, disk));
    lan.run(5_000);
    lan.restart(3, 9, old);
    lan.run(100_000);
    assert!([1, 2].iter().all(|id| lan.nodes[id].quorum().sleeps()));
    assert_eq!(lan.notices_of(3, left_aside), []);
    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].store().get(NodeId(3), "k").is_some()));
}

// Rule E17.
#[test]
fn the_life_is_on_the_disk_before_its_roster() {
    let lan = group(1, &voters([1]), 1);
    let slots = lan.stored.iter().filter(|(_, slot, ..)| matches!(slot, Slot::Life | Slot::Roster));
    let mut known = Vec::new();
    for (_, slot, _, bytes) in slots {
        if *slot == Slot::Life {
            known = Lives::read(bytes).expect("readable").rosters;
        } else {
            let version = RosterVersion(u32::from_le_bytes(*bytes.first_chunk().expect("a version")));
            assert!(known.iter().any(|(named, life)| *named == version && *life == lan.life(1)));
        }
    }
    assert!(!known.is_empty());
}

#[test]
fn a_node_that_stops_at_once_after_a_change_has_written_it() {
    let mut node = Node::new(boot(1, 1), config(), crate::Time::ZERO).expect("valid");
    let mut stored = Vec::new();
    let leave = Command::Leave { within: core::time::Duration::ZERO };
    let set = Command::ChangeRoster(RosterChange::Replace(voters([1])));
    for command in [Command::Join { seeds: Vec::new() }, set, leave] {
        // Nobody confirms a write.
        for action in node.handle(crate::Event::Command(command), crate::Time::ZERO) {
            if let crate::Action::Store { slot, .. } = action {
                stored.push(slot);
            }
        }
    }
    assert!(stored.ends_with(&[Slot::Life, Slot::Roster]), "{stored:?}");
}

#[test]
fn two_clusters_of_one_name_that_meet_become_one_and_both_are_told() {
    let (mut one, two) = (group(1, &voters([1]), 3), group(2, &voters([2]), 0));
    let (winner, loser) = (one.life(1), two.life(2));
    one.nodes.extend(two.nodes.into_iter().filter(|(id, _)| *id == 2));
    one.command(2, Command::Join { seeds: std::vec![addr(1)] });
    one.run(60_000);
    assert!([1, 2].iter().all(|id| one.life(*id) == winner));
    assert_eq!(one.notices_of(2, left_aside), [(loser, 0, NodeId(1))], "its map stays");
    let met =
        |notice: &Notice<'_>| if let Notice::LivesMet { life, .. } = notice { Some(*life) } else { None };
    assert_eq!(one.notices_of(1, met), [loser]);
}

// Rule E17.
#[test]
fn who_reads_the_roster_from_a_former_member_takes_its_life_from_whoever_names_one() {
    for epoch in 1..12 {
        let mut lan = Lan::with(1, &config());
        for id in 2..=5 {
            let node = Node::new(boot(id, epoch), config(), lan.now).expect("valid").without_lives();
            lan.nodes.insert(id, node);
            lan.command(id, Command::Join { seeds: std::vec![addr(1)] });
        }
        lan.run(4_000);
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 2]))));
        lan.run(2_000);
        // The first question is lost, and the next one goes to any member.
        lan.lost.push(Kind::RosterAsk);
        lan.start(boot(6, epoch), &config());
        lan.run(500);
        lan.lost.clear();
        lan.run(5_000);
        assert_eq!((lan.version(6), lan.life(6)), (lan.version(1), lan.life(1)));
    }
}

// Rule E17.
#[test]
fn with_leases_a_node_that_holds_another_roster_gets_no_vote() {
    let disk = group(2, &voters([1, 2]), 3).disk(2);
    let mut config = config();
    config.election.mode = crate::config::ElectionMode::Lease;
    let mut lan = Lan::with(2, &config);
    lan.run(4_000);
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1]))));
    lan.run(20_000);
    lan.nodes.remove(&2);
    lan.lost.push(Kind::RosterPart);
    lan.start(crate::Boot { restored: disk, ..boot(2, 9) }, &config);
    lan.run(20_000);
    let change = || Command::ChangeRoster(RosterChange::Replace(voters([1, 2])));
    assert_eq!(lan.refused(1, change()), Rejected::OtherRoster(NodeId(2)));
    lan.lost.clear();
    lan.run(60_000);
    // A new leader first republishes its roster.
    assert_eq!(lan.refused(1, change()), Rejected::RosterUnsettled);
    lan.run(20_000);
    lan.command(1, change());
}

#[test]
fn a_record_names_the_roster_also_while_that_sleeps() {
    let disk = group(2, &voters([1, 2]), 0).disk(1);
    let mut lan = Lan::with(0, &config());
    lan.restart(1, 9, disk);
    let (life, version) = (lan.life(1), lan.version(1));
    lan.command(1, Command::Join { seeds: std::vec![addr(2)] });
    let (.., bytes) = lan.wires.values().next_back().expect("it was sent");
    let datagram = crate::wire::open(bytes, crate::wire::cluster_tag("test")).expect("readable");
    let Some(Ok(Message::Swim(Swim::Join(join)))) = datagram.messages.into_iter().next() else {
        panic!("no Join")
    };
    let held = HeldRoster { life: life.0, version: version.bits(), since: 0 };
    assert_eq!((join.record.roster(), join.record.held()), (0, Some(held)));
}

#[test]
fn only_the_voter_whose_leave_ends_the_quorum_warns() {
    let mut lan = group(5, &voters([1, 2, 3]), 0);
    for id in [1, 4, 2, 3] {
        lan.command(id, Command::Leave { within: core::time::Duration::from_secs(1) });
        lan.run(2_000);
    }

    lan.notices.retain(|(_, notice)| matches!(notice, Notice::LeaveEndsQuorum { .. }));
    assert_eq!(lan.notices, [(2, Notice::LeaveEndsQuorum { tally: Tally { up: 1, voters: 3 } })]);
}
