//! Old disks, disks of another cluster, and clusters that stop as a whole (rule E17).

use bruit_core::{Boot, ElectionMode, Life, Node, Notice, Time};
use bruit_sim::checks::Checks;

use super::*;
use crate::support::{DECLARED_LOSS_PPM, ROUND_TRIP};

/// Whether a node was told that it has left something aside.
fn has_left(notice: &Notice<'_>) -> bool {
    matches!(notice, Notice::LeftAside { .. })
}

impl Lan {
    fn restart_all(&mut self, order: &[u32], memory: Memory) -> Checked {
        order.iter().try_for_each(|index| self.sim.crash(Index(*index)))?;
        order.iter().try_for_each(|index| {
            self.sim.restart(Index(*index), memory)?;
            self.sim.run_for(secs(2))
        })
    }

    /// A group of earlier processes that know nothing of lives. Each member is updated with its next start.
    fn of_former_members(seed: u64, members: u32, config: &Config) -> Result<Self, bruit_sim::Violation> {
        let settings = config.clone();
        let node_of = move |boot: Boot| {
            let is_first = boot.restored.iter().all(|(_, bytes)| bytes.is_empty());
            let node = Node::new(boot, settings.clone(), Time::ZERO).expect("valid");
            if is_first { node.without_lives() } else { node }
        };
        let mut lan = Self::built(seed, config, node_of, Checks::new(config, ROUND_TRIP, DECLARED_LOSS_PPM))?;
        lan.sim.spawn_many(members)?;
        let within = lan.bounds().join;
        lan.until_all_know_all(within)?;
        Ok(lan)
    }

    fn split(&mut self, group: Range<u32>) -> Checked {
        self.sim.partition(&Partition::Split { groups: vec![indices(group)] }).map(drop)
    }

    fn lives(&self, nodes: u32) -> Vec<Life> {
        (0..nodes).map(|index| self.node(index).quorum().life()).collect()
    }
}

/// Whether the disk of the other cluster has a closed roster, or one in which the domain of the member is inactive, depends on the seed.
// Rule E17.
#[test]
fn an_old_disk_changes_nobody() -> Checked {
    for seed in 700..712 {
        let mut lan = Lan::of_voters(seed, 4)?;
        lan.command(1, Command::Write(vec![Write::put("k1", "here")]))?.expect("written");
        let (life, version) = (lan.lives(1)[0], lan.node(0).quorum().version());
        lan.sim.crash(Index(3))?;
        lan.sim.run_for(secs(1))?;
        lan.sim.restart(Index(3), Memory::ForeignDisk)?;
        assert!(lan.node(3).quorum().version() > version, "the higher number must not win");
        lan.until_all_stand(secs(30), 0..4, Up)?;
        assert_eq!(lan.lives(4), [life; 4]);
        assert!(lan.notices.has(3, has_left) && (0..3).all(|index| !lan.notices.has(index, has_left)));
        assert!((0..4).all(|index| lan.node(index).member_count() == 4), "nobody is hidden or away");
        assert!((0..4).all(|index| lan.node(index).store().latest("k0").is_none()));
    }
    Ok(())
}

// Rule E17.
#[test]
fn a_host_that_was_off_joins_the_cluster_that_was_set_up_anew() -> Checked {
    let mut lan = Lan::of_voters(713, 3)?;
    (0..9).try_for_each(|time| lan.set_roster(0, Roster { closed: time % 2 == 0, ..voters(0..3) }))?;
    lan.sim.run_for(secs(5))?;
    lan.sim.crash(Index(2))?;
    lan.restart_all(&[0, 1], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..2))?;
    lan.until_all_stand(secs(5), 0..2, Up)?;
    let life = lan.lives(1)[0];
    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.lives(3), [life; 3]);
    assert!(lan.notices.has(2, has_left) && !lan.notices.has(0, has_left));
    Ok(())
}

// Rule E17.
#[test]
fn a_cluster_that_was_stopped_as_a_whole_is_the_same_in_any_order() -> Checked {
    for (seed, order) in (720..).zip([[0, 1, 2], [2, 1, 0], [1, 2, 0], [2, 0, 1]]) {
        let mut lan = Lan::of_voters(seed, 3)?;
        lan.sim.crash(Index(2))?;
        lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
        lan.sim.run_for(secs(5))?;
        let (life, last) = (lan.lives(1)[0], lan.node(0).quorum().version());
        lan.restart_all(&order, Memory::Disk)?;
        lan.until_all_stand(secs(30), 0..3, Up)?;
        lan.until_all_have_the_roster()?;
        assert_eq!((lan.lives(3), lan.node(2).quorum().version()), (vec![life; 3], last), "{order:?}");
    }
    Ok(())
}

#[test]
fn a_cluster_whose_members_all_leave_in_good_order_has_a_leader_after_its_start() -> Checked {
    let mut config = config();
    (config.election.mode, config.election.durable) = (ElectionMode::Lease, true);
    let mut lan = Lan::configured(730, 3, &config)?;
    lan.set_roster(0, voters(0..3))?;
    let leads = |cluster: &Cluster<_>| cluster.leaders().next().is_some();
    lan.until(secs(30), leads)?;
    (0..3).try_for_each(|index| lan.leave(index))?;
    lan.restart_all(&[2, 1, 0], Memory::Disk)?;
    lan.until(secs(30), leads)?;
    Ok(())
}

/// Sets a roster on the members 0 to 4, of which three then stop. The others lose their disks and are given a first roster.
fn rebuilt(seed: u64, old: Roster) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::configured(seed, 5, &config())?;
    (0..4).try_for_each(|time| lan.set_roster(0, Roster { closed: time % 2 == 0, ..voters(0..5) }))?;
    lan.set_roster(0, old)?;
    lan.sim.run_for(secs(2))?;
    (2..5).try_for_each(|index| lan.sim.crash(Index(index)))?;
    lan.restart_all(&[0, 1], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..2))?;
    lan.until_all_stand(secs(10), 0..2, Up)?;
    Ok(lan)
}

// Rule E17.
#[test]
fn a_rebuilt_cluster_stays_when_the_voters_of_the_old_one_return_together() -> Checked {
    let mut lan = rebuilt(740, voters(2..5))?;
    let life = lan.lives(1)[0];
    (2..5).try_for_each(|index| lan.sim.restart(Index(index), Memory::Disk))?;
    lan.until_all_stand(secs(30), 0..5, Up)?;
    assert_eq!(lan.lives(5), [life; 5]);
    assert!((2..5).all(|index| lan.notices.has(index, has_left)) && !lan.notices.has(0, has_left));
    Ok(())
}

#[test]
fn an_old_closed_roster_hides_nobody() -> Checked {
    let mut lan = rebuilt(741, Roster { closed: true, ..voters(2..5) })?;
    lan.notices.clear();
    lan.sim.restart(Index(4), Memory::Disk)?;
    lan.until(secs(10), |cluster| {
        cluster.node(Index(4)).is_some_and(|node: &Node| node.member_count() == 3)
    })?;
    lan.until_all_stand(secs(30), 4..5, Up)?;
    let hidden =
        |notice: &Notice<'_>| matches!(notice, Notice::Member { change: bruit_core::MemberChange::Left, .. });
    assert!(!lan.notices.has(4, hidden), "nobody was hidden meanwhile");
    Ok(())
}

#[test]
fn an_old_inactive_domain_keeps_nobody_away() -> Checked {
    let mut zones = Roster { rule: Rule::ActiveDomains, ..voters(0..5) };
    zones.nodes.iter_mut().for_each(|(id, seat)| seat.domain = if id.0 == 5 { "old" } else { "new" }.into());
    zones.inactive.insert("old".into());
    let mut lan = rebuilt(742, zones)?;
    lan.sim.restart(Index(4), Memory::Disk)?;
    lan.until_all_stand(secs(30), 4..5, Up)?;
    assert!((0..2).all(|index| lan.node(index).member_count() == 3));
    Ok(())
}

// Rule E17.
#[test]
fn a_forced_roster_wins_over_the_former_one_on_any_disk() -> Checked {
    for (seed, is_cut_off) in [(743, false), (744, true)] {
        let mut lan = Lan::of_voters(seed, 5)?;
        lan.sim.run_for(secs(1))?;
        let life = lan.lives(1)[0];
        (2..5).try_for_each(|index| lan.sim.crash(Index(index)))?;
        lan.change_roster(0, RosterChange::Force(voters(0..2)))?;
        lan.until_all_stand(secs(30), 0..2, Up)?;
        if is_cut_off {
            lan.split(2..5)?;
        }
        (2..5).try_for_each(|index| lan.sim.restart(Index(index), Memory::Disk))?;
        if is_cut_off {
            // They are a majority of the former voters.
            lan.until_all_stand(secs(30), 2..5, Up)?;
            let change = |time| Roster { closed: time % 2 == 0, ..voters(0..5) };
            (0..5).try_for_each(|time| lan.set_roster(2, change(time)))?;
            lan.sim.heal_all()?;
        }
        let forced = lan.lives(1)[0];
        assert_eq!((forced.origin(), forced.turn()), (life.origin(), 1));
        lan.until(secs(60), |cluster| cluster.nodes().all(|(_, node)| node.quorum().life() == forced))?;
        lan.until_all_stand(secs(30), 0..5, Up)?;
        let left = lan.notices.all().into_iter().filter(|(.., notice)| has_left(notice));
        assert_eq!(left.collect::<Vec<_>>(), [], "it is the same cluster");
    }
    Ok(())
}

// Rule E17.
#[test]
#[ignore = "long"]
fn of_two_clusters_that_meet_one_stays_and_the_leader_of_the_other_one_gives_up() -> Checked {
    let mut config = config();
    config.election.mode = ElectionMode::Lease;
    for seed in 750..756 {
        let mut lan = Lan::configured(seed, 6, &config)?;
        lan.split(3..6)?;
        // Each leader is also a voter of the other side, so that nothing else ends its lease.
        lan.set_roster(0, voters([0, 1, 2, 4, 5]))?;
        lan.set_roster(3, voters([1, 2, 3, 4, 5]))?;
        lan.until(secs(30), |cluster| cluster.leaders().count() == 2)?;
        let lives = lan.lives(6);
        lan.sim.heal_all()?;
        lan.until(secs(60), |cluster| {
            let life = |index| cluster.node(Index(index)).map(|node: &Node| node.quorum().life());
            (1..6).all(|index| life(index) == life(0))
        })?;
        assert_eq!(lan.sim.cluster().leaders().count(), 1, "who goes over gives up its lease");
        let stays = if lan.lives(1)[0] == lives[0] { 0..3 } else { 3..6 };
        let has_met = |index| lan.notices.has(index, |notice| matches!(notice, Notice::LivesMet { .. }));
        assert!((0..6).all(|index| lan.notices.has(index, has_left) != stays.contains(&index)));
        assert!(stays.clone().any(has_met), "both sides are told");
        lan.rest()?;
    }
    Ok(())
}

#[test]
fn a_backup_of_a_disk_changes_nobody() -> Checked {
    let mut lan = Lan::of_voters(757, 4)?;
    lan.sim.run_for(secs(2))?;
    lan.sim.save(Index(3))?;
    lan.restart_all(&[0, 1, 2, 3], Memory::Amnesia)?;
    lan.set_roster(0, voters(0..3))?;
    lan.until_all_stand(secs(10), 0..4, Up)?;
    let life = lan.lives(1)[0];
    lan.sim.crash(Index(3))?;
    lan.sim.restart(Index(3), Memory::SavedDisk)?;
    assert_ne!(lan.lives(4)[3], life, "it has the roster of the earlier life");
    lan.until_all_stand(secs(30), 0..4, Up)?;
    assert_eq!(lan.lives(4), [life; 4]);
    assert!(lan.notices.has(3, has_left) && !lan.notices.has(0, has_left));
    Ok(())
}

#[test]
fn a_cluster_of_former_members_is_taken_over_with_its_maps() -> Checked {
    let mut lan = Lan::of_former_members(760, 3, &config())?;
    lan.set_roster(0, voters(0..3))?;
    (0..3).try_for_each(|index| {
        lan.command(index, Command::Write(vec![Write::put("k", "v")])).map(|answer| assert!(answer.is_ok()))
    })?;
    lan.sim.run_for(secs(5))?;
    let version = lan.node(0).quorum().version();
    assert_eq!(lan.lives(3), [Life::UNKNOWN; 3]);
    lan.restart_all(&[1, 2, 0], Memory::Disk)?;
    lan.until_all_stand(secs(30), 0..3, Up)?;
    let life = lan.lives(1)[0];
    assert!(!life.is_unknown() && lan.lives(3) == [life; 3]);
    assert!((0..3).all(|index| lan.node(index).quorum().version() == version));
    assert!((0..3).all(|index| lan.node(index).store().get_all("k").count() == 3));
    Ok(())
}

/// A rolling update, in which the leader changes the roster while members of both versions run.
// Rule E17.
#[test]
#[ignore = "long"]
fn former_and_later_members_elect_one_leader() -> Checked {
    let mut config = config();
    (config.election.mode, config.election.durable) = (ElectionMode::Lease, true);
    let mut lan = Lan::of_former_members(761, 5, &config)?;
    lan.set_roster(0, voters(0..5))?;
    let leads = |cluster: &Cluster<_>| cluster.leaders().count() == 1;
    for index in [4, 1, 0, 3, 2] {
        lan.until(secs(30), leads)?;
        let leader = lan.sim.cluster().leaders().next().expect("one leads");
        let closed = index % 2 == 0;
        lan.sim.run_for(secs(20))?;
        lan.sim.command(
            leader,
            Command::ChangeRoster(RosterChange::Replace(Roster { closed, ..voters(0..5) })),
        )?;
        lan.until_all_have_the_roster()?;
        lan.sim.run_for(secs(2))?;
        lan.sim.crash(Index(index))?;
        lan.sim.restart(Index(index), Memory::Disk)?;
        lan.until_all_stand(secs(30), 0..5, Up)?;
    }
    lan.until(secs(30), leads)?;
    let life = lan.lives(1)[0];
    assert!(!life.is_unknown() && lan.lives(5) == [life; 5]);
    lan.rest()
}
