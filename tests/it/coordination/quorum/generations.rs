//! Cluster generations: stale disks, disks from another cluster, and full cluster restarts (rule E17).

use bruit_core::{Boot, ElectionMode, Generation, Node, Notice, Slot, Time};
use bruit_sim::checks::Checks;

use super::*;
use crate::support::{DECLARED_LOSS_PPM, ROUND_TRIP};

/// Returns whether the notice reports that state was archived.
fn is_archive_notice(notice: &Notice<'_>) -> bool {
    matches!(notice, Notice::Archived { .. })
}

impl Lan {
    fn restart_all(&mut self, order: &[u32], memory: Memory) -> Checked {
        for index in order {
            self.sim.crash(Index(*index))?;
        }
        for index in order {
            self.sim.restart(Index(*index), memory)?;
            self.sim.run_for(secs(2))?;
        }
        Ok(())
    }

    /// Starts members whose disks have no generation after a restart, like the disks of 0.1.0.
    fn without_stored_generations(
        seed: u64,
        members: u32,
        config: &Config,
    ) -> Result<Self, bruit_sim::Violation> {
        let settings = config.clone();
        let node_of = move |mut boot: Boot| {
            let disk = boot.clone();
            boot.restore(|slot| disk.slot(slot).filter(|_| slot != Slot::Generations).map(<[u8]>::to_vec));
            Node::new(boot, settings.clone(), Time::ZERO).expect("the config is valid")
        };

        let mut lan =
            Self::with_nodes(seed, config, node_of, Checks::new(config, ROUND_TRIP, DECLARED_LOSS_PPM))?;
        lan.sim.spawn_many(members)?;
        let within = lan.bounds().join;
        lan.until_converged(within)?;
        Ok(lan)
    }

    fn split(&mut self, group: Range<u32>) -> Checked {
        self.sim.partition(&Partition::Split { groups: vec![indices(group)] }).map(drop)
    }

    fn generations(&self, nodes: u32) -> Vec<Generation> {
        (0..nodes).map(|index| self.node(index).quorum().generation()).collect()
    }
}

/// The disk from the other cluster holds a harmful roster. Depending on the seed, that roster hides unlisted
/// members or deactivates the member's domain.
// Rule E17: a stale disk cannot change a running cluster.
#[test]
fn disk_from_another_cluster_does_not_affect_the_running_cluster() -> Checked {
    for seed in 700..712 {
        let mut lan = Lan::of_voters(seed, 4)?;
        lan.command(1, Command::Write(vec![Write::put("k1", "here")]))?.expect("the write is accepted");
        let generation = lan.generations(1)[0];
        let version = lan.node(0).quorum().version();

        lan.sim.crash(Index(3))?;
        lan.sim.run_for(secs(1))?;
        lan.sim.restart(Index(3), Memory::ForeignDisk)?;
        assert!(lan.node(3).quorum().version() > version, "the higher number must not win");

        lan.until_quorum_state(secs(30), 0..4, Up)?;
        assert_eq!(lan.generations(4), [generation; 4]);
        assert!(
            lan.notices.has(3, is_archive_notice)
                && (0..3).all(|index| !lan.notices.has(index, is_archive_notice))
        );
        assert!((0..4).all(|index| lan.node(index).member_count() == 4), "nobody is hidden or away");
        assert!((0..4).all(|index| lan.node(index).store().latest("k0").is_none()));
    }
    Ok(())
}

/// Lets the last of five members start with a foreign disk while `group` is partitioned from the voters, and
/// checks that its keys reach no member. The other members of the group lose their disks.
fn check_foreign_disk_behind_partition(seed: u64, group: Range<u32>, lasts: Duration) -> Checked {
    let mut lan = Lan::configured(seed, 5, &config())?;
    lan.set_roster(0, voters(0..3))?;
    lan.until_roster_converged()?;

    for index in group.clone() {
        lan.sim.crash(Index(index))?;
    }
    lan.split(group.clone())?;
    lan.sim.restart(Index(4), Memory::ForeignDisk)?;
    for index in group.start..4 {
        lan.sim.restart(Index(index), Memory::Amnesia)?;
        lan.command(4, Command::AddPeer(addr(index)))?.expect("the node has started");
    }

    let has_foreign_keys = |node: &Node| node.kv().get("c0").is_some() || node.store().latest("k0").is_some();
    lan.sim.run_for(lasts)?;
    assert!(has_foreign_keys(lan.node(4)), "the member serves its own disk");

    lan.sim.heal_all()?;
    lan.until_quorum_state(secs(60), 0..5, Up)?;
    lan.sim.run_for(secs(10))?;
    assert!(lan.notices.has(4, is_archive_notice));
    assert!((0..5).all(|index| !has_foreign_keys(lan.node(index))), "seed {seed}");
    Ok(())
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn foreign_keys_stay_withheld_after_a_long_isolation() -> Checked {
    let lasts = config().quorum.timeout + secs(10);
    (770..780).try_for_each(|seed| check_foreign_disk_behind_partition(seed, 4..5, lasts))
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn foreign_keys_stay_withheld_from_a_member_without_a_roster() -> Checked {
    (780..790).try_for_each(|seed| check_foreign_disk_behind_partition(seed, 3..5, secs(10)))
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
fn host_with_stale_disk_joins_rebuilt_cluster() -> Checked {
    let mut lan = Lan::of_voters(713, 3)?;
    for round in 0..9 {
        lan.set_roster(0, Roster { closed: round % 2 == 0, ..voters(0..3) })?;
    }
    lan.sim.run_for(secs(5))?;

    lan.sim.crash(Index(2))?;
    lan.restart_all(&[0, 1], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..2))?;
    lan.until_quorum_state(secs(5), 0..2, Up)?;
    let generation = lan.generations(1)[0];

    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.generations(3), [generation; 3]);
    assert!(lan.notices.has(2, is_archive_notice) && !lan.notices.has(0, is_archive_notice));
    Ok(())
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
fn generation_is_kept_when_all_members_restart_in_any_order() -> Checked {
    for (seed, order) in (720..).zip([[0, 1, 2], [2, 1, 0], [1, 2, 0], [2, 0, 1]]) {
        let mut lan = Lan::of_voters(seed, 3)?;
        lan.sim.crash(Index(2))?;
        lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
        lan.sim.run_for(secs(5))?;
        let generation = lan.generations(1)[0];
        let last = lan.node(0).quorum().version();

        lan.restart_all(&order, Memory::Disk)?;
        lan.until_quorum_state(secs(30), 0..3, Up)?;
        lan.until_roster_converged()?;
        assert_eq!(
            (lan.generations(3), lan.node(2).quorum().version()),
            (vec![generation; 3], last),
            "{order:?}"
        );
    }
    Ok(())
}

#[test]
fn cluster_elects_leader_after_graceful_full_restart() -> Checked {
    let mut config = config();
    config.election.mode = ElectionMode::Lease;
    config.election.durable = true;
    let mut lan = Lan::configured(730, 3, &config)?;
    lan.set_roster(0, voters(0..3))?;
    let has_leader = |cluster: &Cluster<_>| cluster.leaders().next().is_some();
    lan.until(secs(30), has_leader)?;

    for index in 0..3 {
        lan.leave(index)?;
    }
    lan.restart_all(&[2, 1, 0], Memory::Disk)?;
    lan.until(secs(30), has_leader)?;
    Ok(())
}

/// Sets the roster `old` on five members and crashes the last three. The other two lose their disks and
/// create a new generation.
fn rebuilt_cluster(seed: u64, old: Roster) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::configured(seed, 5, &config())?;
    for round in 0..4 {
        lan.set_roster(0, Roster { closed: round % 2 == 0, ..voters(0..5) })?;
    }
    lan.set_roster(0, old)?;
    lan.sim.run_for(secs(2))?;

    for index in 2..5 {
        lan.sim.crash(Index(index))?;
    }
    lan.restart_all(&[0, 1], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..2))?;
    lan.until_quorum_state(secs(10), 0..2, Up)?;
    Ok(lan)
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
fn former_voters_cannot_take_over_a_rebuilt_cluster() -> Checked {
    let mut lan = rebuilt_cluster(740, voters(2..5))?;
    let generation = lan.generations(1)[0];
    for index in 2..5 {
        lan.sim.restart(Index(index), Memory::Disk)?;
    }
    lan.until_quorum_state(secs(30), 0..5, Up)?;
    assert_eq!(lan.generations(5), [generation; 5]);
    assert!(
        (2..5).all(|index| lan.notices.has(index, is_archive_notice))
            && !lan.notices.has(0, is_archive_notice)
    );
    Ok(())
}

#[test]
fn a_roster_from_a_stale_disk_cannot_hide_members() -> Checked {
    let mut lan = rebuilt_cluster(741, Roster { closed: true, ..voters(2..5) })?;
    lan.notices.clear();
    lan.sim.restart(Index(4), Memory::Disk)?;
    lan.until(secs(10), |cluster| {
        cluster.node(Index(4)).is_some_and(|node: &Node| node.member_count() == 3)
    })?;
    lan.until_quorum_state(secs(30), 4..5, Up)?;

    let hidden =
        |notice: &Notice<'_>| matches!(notice, Notice::Member { change: bruit_core::MemberChange::Left, .. });
    assert!(!lan.notices.has(4, hidden), "nobody was hidden meanwhile");
    Ok(())
}

#[test]
fn a_member_joins_although_its_stale_roster_deactivates_its_domain() -> Checked {
    let mut zones = Roster { rule: Rule::ActiveDomains, ..voters(0..5) };
    for (id, seat) in &mut zones.nodes {
        seat.domain = if id.0 == 5 { "old" } else { "new" }.into();
    }
    zones.inactive.insert("old".into());
    let mut lan = rebuilt_cluster(742, zones)?;
    lan.sim.restart(Index(4), Memory::Disk)?;
    lan.until_quorum_state(secs(30), 4..5, Up)?;
    assert!((0..2).all(|index| lan.node(index).member_count() == 3));
    Ok(())
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
fn forced_roster_wins_over_restored_roster() -> Checked {
    for (seed, is_partitioned) in [(743, false), (744, true)] {
        let mut lan = Lan::of_voters(seed, 5)?;
        lan.sim.run_for(secs(1))?;
        let generation = lan.generations(1)[0];

        for index in 2..5 {
            lan.sim.crash(Index(index))?;
        }
        lan.change_roster(0, RosterChange::Force(voters(0..2)))?;
        lan.until_quorum_state(secs(30), 0..2, Up)?;

        if is_partitioned {
            lan.split(2..5)?;
        }
        for index in 2..5 {
            lan.sim.restart(Index(index), Memory::Disk)?;
        }
        if is_partitioned {
            // The restarted members are a majority of the previous voters.
            lan.until_quorum_state(secs(30), 2..5, Up)?;
            let change = |round| Roster { closed: round % 2 == 0, ..voters(0..5) };
            for round in 0..5 {
                lan.set_roster(2, change(round))?;
            }
            lan.sim.heal_all()?;
        }

        let forced = lan.generations(1)[0];
        assert_eq!((forced.origin(), forced.turn()), (generation.origin(), 1));
        lan.until(secs(60), |cluster| cluster.nodes().all(|(_, node)| node.quorum().generation() == forced))?;
        lan.until_quorum_state(secs(30), 0..5, Up)?;

        let archived = lan.notices.all().into_iter().filter(|(.., notice)| is_archive_notice(notice));
        assert_eq!(archived.collect::<Vec<_>>(), [], "it is the same cluster");
    }
    Ok(())
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn two_clusters_have_a_single_leader_after_they_merge() -> Checked {
    let mut config = config();
    config.election.mode = ElectionMode::Lease;
    for seed in 750..756 {
        let mut lan = Lan::configured(seed, 6, &config)?;
        lan.split(3..6)?;

        // Make each side's leader a voter in both rosters. The losing leader must then step down because the
        // generation changes, not because it loses its vote.
        lan.set_roster(0, voters([0, 1, 2, 4, 5]))?;
        lan.set_roster(3, voters([1, 2, 3, 4, 5]))?;
        lan.until(secs(30), |cluster| cluster.leaders().count() == 2)?;
        let generations = lan.generations(6);

        // Sides that only suspect each other exchange no Joins, so the losers can adopt the roster unnoticed.
        lan.sim.run_for(secs(5))?;
        lan.sim.heal_all()?;
        lan.until(secs(60), |cluster| {
            let generation = |index| cluster.node(Index(index)).map(|node: &Node| node.quorum().generation());
            (1..6).all(|index| generation(index) == generation(0))
        })?;
        assert_eq!(lan.sim.cluster().leaders().count(), 1, "the losing side releases its lease");

        let winners = if lan.generations(1)[0] == generations[0] { 0..3 } else { 3..6 };
        let has_met =
            |index| lan.notices.has(index, |notice| matches!(notice, Notice::ClustersMerging { .. }));
        assert!((0..6).all(|index| lan.notices.has(index, is_archive_notice) != winners.contains(&index)));
        assert!(winners.clone().any(has_met), "the winning side is notified too");
        lan.finish()?;
    }
    Ok(())
}

#[test]
fn restored_backup_does_not_affect_rebuilt_cluster() -> Checked {
    let mut lan = Lan::of_voters(757, 4)?;
    lan.sim.run_for(secs(2))?;
    lan.sim.save(Index(3))?;

    lan.restart_all(&[0, 1, 2, 3], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..3))?;
    lan.until_quorum_state(secs(10), 0..4, Up)?;
    let generation = lan.generations(1)[0];

    lan.sim.crash(Index(3))?;
    lan.sim.restart(Index(3), Memory::SavedDisk)?;
    assert_ne!(lan.generations(4)[3], generation, "the backup has the old generation");

    lan.until_quorum_state(secs(30), 0..4, Up)?;
    assert_eq!(lan.generations(4), [generation; 4]);
    assert!(lan.notices.has(3, is_archive_notice) && !lan.notices.has(0, is_archive_notice));
    Ok(())
}

#[test]
fn restart_from_disks_without_a_generation_keeps_roster_and_maps() -> Checked {
    let mut lan = Lan::without_stored_generations(760, 3, &config())?;
    lan.set_roster(0, voters(0..3))?;
    for index in 0..3 {
        let answer = lan.command(index, Command::Write(vec![Write::put("k", "v")]))?;
        assert!(answer.is_ok());
    }
    lan.sim.run_for(secs(5))?;
    let version = lan.node(0).quorum().version();

    lan.restart_all(&[1, 2, 0], Memory::Disk)?;
    lan.until_quorum_state(secs(30), 0..3, Up)?;

    let generation = lan.generations(1)[0];
    assert!(!generation.is_unknown() && lan.generations(3) == [generation; 3]);
    assert!((0..3).all(|index| lan.node(index).quorum().version() == version));
    assert!((0..3).all(|index| lan.node(index).store().get_all("k").count() == 3));
    Ok(())
}
