//! Quorum, domains and roster: the scenarios of libopenstorage/gossip, with its times. The quorum timeout is 30 s, as there.

mod lives;
mod rosters;
mod votes;

use core::net::SocketAddr;
use core::ops::Range;
use core::time::Duration;

use bruit_core::quorum::{NodeStatus, QuorumState, Reason, Roster, RosterChange, Rule, Seat, Tally};
use bruit_core::{Command, Config, NodeId, Write};
use bruit_sim::{Cluster, Index, Memory, Partition};

use crate::support::{Checked, Lan, indices, lan, millis, secs};
use QuorumState::{NotInQuorum, SuspectNotInQuorum, Up};

/// The time in which a failure is found and the quorum follows it, without loss.
const FOUND: Duration = secs(20);

fn config() -> Config {
    let mut config = lan();
    config.quorum.timeout = secs(30);
    config
}

fn id(index: u32) -> NodeId {
    NodeId(u64::from(index) + 1)
}

/// The address that the simulator gives to a process.
fn addr(index: u32) -> SocketAddr {
    format!("10.0.0.{}:7569", index + 1).parse().expect("an address")
}

fn seat(index: u32, voter: bool) -> (NodeId, Seat) {
    let id = id(index);
    (id, Seat { voter, ..Seat::new(id.to_string()).addr(addr(index)) })
}

fn voters(indices: impl IntoIterator<Item = u32>) -> Roster {
    Roster { nodes: indices.into_iter().map(|index| seat(index, true)).collect(), ..Roster::default() }
}

impl Lan {
    /// A group whose members all vote.
    fn of_voters(seed: u64, members: u32) -> Result<Self, bruit_sim::Violation> {
        let mut lan = Self::configured(seed, members, &config())?;
        lan.set_roster(0, voters(0..members))?;
        lan.until_all_have_the_roster()?;
        Ok(lan)
    }

    fn change_roster(&mut self, by: u32, change: RosterChange) -> Checked {
        let answer = self.command(by, Command::ChangeRoster(change))?;
        assert!(answer.is_ok(), "{answer:?}");
        Ok(())
    }

    fn set_roster(&mut self, by: u32, roster: Roster) -> Checked {
        self.change_roster(by, RosterChange::Replace(roster))
    }

    /// Runs until all members hold the latest roster.
    #[track_caller]
    fn until_all_have_the_roster(&mut self) -> Result<Duration, bruit_sim::Violation> {
        let latest = self.sim.cluster().nodes().map(|(_, node)| node.quorum().version()).max();
        self.until(secs(2), |cluster| {
            cluster.nodes().all(|(_, node)| Some(node.quorum().version()) == latest)
        })
    }

    fn standing(&self, index: u32) -> QuorumState {
        self.node(index).quorum().quorum_state()
    }

    fn status(&self, observer: u32, subject: u32) -> Option<NodeStatus> {
        self.node(observer).quorum().status(id(subject))
    }

    /// Runs until these nodes have this standing.
    #[track_caller]
    fn until_all_stand(
        &mut self,
        within: Duration,
        nodes: Range<u32>,
        standing: QuorumState,
    ) -> Result<Duration, bruit_sim::Violation> {
        let stands = |cluster: &Cluster<_>, index| {
            cluster
                .node(Index(index))
                .is_some_and(|node: &bruit_core::Node| node.quorum().quorum_state() == standing)
        };
        self.until(within, |cluster| nodes.clone().all(|index| stands(cluster, index)))
    }

    fn leave(&mut self, index: u32) -> Checked {
        self.command(index, Command::Leave { within: secs(2) })?.expect("it runs");
        self.sim.run_for(secs(2))
    }
}

#[test]
fn who_is_left_alone_reads_the_others_and_has_no_quorum() -> Checked {
    let mut lan = Lan::of_voters(601, 3)?;
    (0..3).try_for_each(|index| {
        lan.command(index, Command::Write(vec![Write::put("k", "v")])).map(|answer| assert!(answer.is_ok()))
    })?;
    lan.sim.run_for(secs(1))?;
    lan.sim.crash(Index(1))?;
    lan.sim.crash(Index(2))?;
    lan.until_all_stand(FOUND, 0..1, SuspectNotInQuorum)?;
    let took = lan.until_all_stand(secs(40), 0..1, NotInQuorum)?;
    assert!(took >= secs(29), "{took:?}");
    assert_eq!([1, 2].map(|index| lan.status(0, index)), [Some(NodeStatus::Down); 2]);
    let holdings: Vec<_> = lan.node(0).store().get_all("k").map(|holding| holding.status).collect();
    assert_eq!(holdings, [NodeStatus::Up, NodeStatus::Down, NodeStatus::Down].map(Some));
    Ok(())
}

#[test]
fn one_leaves_and_the_others_stay_up() -> Checked {
    let mut lan = Lan::of_voters(602, 3)?;
    lan.leave(0)?;
    assert_eq!(
        [1, 2].map(|index| (lan.standing(index), lan.status(index, 0))),
        [(Up, Some(NodeStatus::Down)); 2]
    );
    assert_eq!(lan.standing(0), QuorumState::Down);
    Ok(())
}

#[test]
fn groups_of_two_versions_that_are_given_each_others_addresses_stay_apart() -> Checked {
    // The name of the cluster is what the reference has as cluster id and gossip version.
    let (config, of) = (config(), |id: u64| Config { cluster: format!("test/v{}", 1 + id % 2), ..config() });
    let mut lan = Lan::mixed(603, &config, move |boot| of(boot.id.0))?;
    lan.sim.spawn_many(5)?;
    for index in 0..5 {
        let all = (0..5).map(addr).collect();
        lan.command(index, Command::SetPeers(all))?.expect("five addresses");
    }
    lan.sim.run_for(secs(30))?;
    let seen = |index| lan.node(index).members().map(|member| member.id.0).collect::<Vec<_>>();
    assert_eq!([0, 1].map(seen), [vec![1, 3, 5], vec![2, 4]]);
    Ok(())
}

#[test]
fn a_node_that_is_added_before_it_starts_is_up_once_it_has() -> Checked {
    let mut lan = Lan::of_voters(604, 2)?;
    lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
    lan.sim.run_for(secs(2))?;
    assert_eq!(lan.status(1, 2), Some(NodeStatus::NeverSeen));
    lan.sim.spawn_many(1)?;
    lan.sim.run_for(secs(10))?;
    lan.until_all_stand(secs(1), 0..3, Up)?;
    assert_eq!(lan.status(1, 2), Some(NodeStatus::Up));
    lan.set_roster(0, Roster { closed: true, ..voters(0..2) })?;
    lan.sim.run_for(secs(2))?;
    assert_eq!((lan.status(1, 2), lan.state(1, 2)), (None, None), "it is no longer reported");
    Ok(())
}

// Rule E9.
#[test]
fn whoever_has_no_quorum_is_at_fault_and_not_whom_it_cannot_reach() -> Checked {
    let mut lan = Lan::of_voters(605, 3)?;
    assert_eq!(lan.node(1).quorum().at_fault(id(0)), id(0));
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(1)] })?;
    let took = lan.until_all_stand(secs(5), 1..2, SuspectNotInQuorum)?;
    assert!(took < secs(5), "an isolated node doubts itself before it has found the others failed");
    assert_eq!(lan.node(1).quorum().reason(), Reason::Isolated);
    assert_eq!(lan.node(1).quorum().at_fault(id(0)), id(1));
    lan.until_all_stand(secs(40), 1..2, NotInQuorum)?;
    assert_eq!([0, 2].map(|index| lan.standing(index)), [Up; 2]);
    Ok(())
}

#[test]
fn a_quorum_of_one_grows_to_two_and_is_lost_and_regained() -> Checked {
    let mut lan = Lan::new(606, &config())?;
    lan.sim.spawn_many(1)?;
    lan.sim.run_for(secs(5))?;
    lan.set_roster(0, voters(0..1))?;
    lan.until_all_stand(secs(1), 0..1, Up)?;
    lan.set_roster(0, voters(0..2))?;
    assert_eq!(lan.standing(0), SuspectNotInQuorum);
    lan.until_all_stand(secs(31), 0..1, NotInQuorum)?;
    lan.sim.spawn_many(1)?;
    lan.until_all_stand(secs(15), 0..1, Up)?;
    lan.until_all_have_the_roster()?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(1)] })?;
    lan.until_all_stand(secs(50), 0..2, NotInQuorum)?;
    lan.sim.heal_all()?;
    lan.until_all_stand(secs(30), 0..2, Up)?;
    lan.rest()
}

// Rule E9.
#[test]
#[ignore = "long"]
fn of_five_the_side_with_three_stays_up() -> Checked {
    for seed in 607..612 {
        let mut lan = Lan::of_voters(seed, 5)?;
        lan.sim.partition(&Partition::Split { groups: vec![indices(0..3)] })?;
        lan.until_all_stand(FOUND, 3..5, SuspectNotInQuorum)?;
        let took = lan.until_all_stand(secs(40), 3..5, NotInQuorum)?;
        assert!((secs(25)..secs(40)).contains(&took), "{took:?}");
        assert!((0..3).all(|index| lan.standing(index) == Up));
        lan.sim.heal_all()?;
        lan.until_all_stand(secs(30), 0..5, Up)?;
        lan.rest()?;
    }
    Ok(())
}

#[test]
fn a_lost_quorum_is_up_again_with_the_majority_and_not_before() -> Checked {
    let mut lan = Lan::of_voters(612, 5)?;
    lan.leave(4)?;
    assert!((0..4).all(|index| lan.standing(index) == Up));
    (1..4).rev().try_for_each(|index| lan.leave(index))?;
    assert_eq!(lan.standing(0), SuspectNotInQuorum);
    lan.sim.crash(Index(2))?;
    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.standing(0), SuspectNotInQuorum, "two of five");
    lan.until_all_stand(secs(31), 0..1, NotInQuorum)?;
    lan.sim.crash(Index(1))?;
    lan.sim.restart(Index(1), Memory::Disk)?;
    lan.until_all_stand(secs(15), 0..3, Up)?;
    Ok(())
}

#[test]
fn a_roster_without_those_that_have_stopped_gives_the_quorum_back() -> Checked {
    let mut lan = Lan::of_voters(613, 4)?;
    lan.sim.crash(Index(2))?;
    lan.sim.crash(Index(3))?;
    lan.until_all_stand(FOUND, 0..2, SuspectNotInQuorum)?;
    lan.set_roster(1, voters(0..2))?;
    lan.until_all_stand(secs(2), 0..2, Up)?;
    Ok(())
}

#[test]
fn only_voters_count_and_all_follow_them() -> Checked {
    let mut lan = Lan::configured(614, 5, &config())?;
    let mut roster = Roster { nodes: [0, 1, 2].map(|index| seat(index, false)).into(), ..Roster::default() };
    lan.set_roster(0, roster.clone())?;
    lan.sim.run_for(secs(1))?;
    assert!((0..3).all(|index| lan.standing(index) != Up), "nobody votes");
    roster.nodes.extend([seat(3, true)]);
    lan.set_roster(0, roster.clone())?;
    lan.until_all_stand(secs(2), 0..4, Up)?;
    lan.sim.crash(Index(0))?;
    lan.sim.crash(Index(1))?;
    lan.sim.run_for(FOUND)?;
    assert_eq!([2, 3].map(|index| lan.standing(index)), [Up; 2], "those that do not vote are not needed");
    lan.sim.crash(Index(3))?;
    lan.until_all_stand(FOUND, 2..3, SuspectNotInQuorum)?;
    lan.until_all_stand(secs(31), 2..3, NotInQuorum)?;
    Ok(())
}

/// Six nodes in three zones of two.
fn zones() -> Roster {
    let zoned = |index: u32| (id(index), seat(index, true).1.domain(format!("zone{}", index / 2)));
    Roster { rule: Rule::ActiveDomains, nodes: (0..6).map(zoned).collect(), ..Roster::default() }
}

fn zone(zone: u32, active: bool) -> RosterChange {
    RosterChange::SetActive { domain: format!("zone{zone}"), active }
}

// Rule E14.
#[test]
fn a_whole_zone_that_fails_is_suspected_and_then_down() -> Checked {
    let mut lan = Lan::configured(615, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    lan.leave(5)?;
    assert_eq!(lan.status(0, 5), Some(NodeStatus::Down), "its zone mate answers");
    lan.sim.crash(Index(2))?;
    lan.sim.crash(Index(3))?;
    lan.sim.run_for(FOUND)?;
    assert_eq!([2, 3].map(|index| lan.status(0, index)), [Some(NodeStatus::SuspectDown); 2]);
    assert_eq!(lan.node(0).quorum().reason(), Reason::Votes(Tally { up: 3, voters: 6 }));
    lan.sim.restart(Index(3), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.status(0, 3), Some(NodeStatus::Up), "it is back before its probation ends");
    lan.until_all_stand(secs(5), 0..1, Up)?;
    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.status(0, 2), Some(NodeStatus::Down));
    Ok(())
}

// Rule E15.
#[test]
#[ignore = "long"]
fn the_last_zone_goes_on_alone_once_the_others_are_inactive_and_they_return() -> Checked {
    let mut lan = Lan::configured(616, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_all_have_the_roster()?;
    (0..4).try_for_each(|index| lan.sim.crash(Index(index)))?;
    // Two nodes find four failures one after the other, and doubt their own health meanwhile.
    lan.until_all_stand(FOUND * 2, 4..6, SuspectNotInQuorum)?;
    lan.until_all_stand(secs(31), 4..6, NotInQuorum)?;
    lan.sim.run_for(secs(120))?;
    assert!((0..4).all(|index| lan.status(4, index) == Some(NodeStatus::SuspectDown)), "nobody judges them");
    lan.change_roster(4, zone(0, false))?;
    lan.change_roster(4, zone(1, false))?;
    lan.until_all_stand(secs(2), 4..6, Up)?;
    // Those that start again learn that their zones are inactive, and are silent from then on.
    (0..4).try_for_each(|index| lan.sim.restart(Index(index), Memory::Disk))?;
    lan.sim.run_for(secs(45))?;
    assert!((0..4).all(|index| lan.standing(index) == NotInQuorum));
    let sent = |lan: &Lan| (0..4).map(|index| lan.node(index).stats().datagrams_sent).sum::<u64>();
    let before = sent(&lan);
    lan.sim.run_for(secs(60))?;
    assert_eq!(sent(&lan), before);
    lan.change_roster(5, zone(1, true))?;
    lan.until_all_stand(secs(30), 2..6, Up)?;
    assert_eq!([0, 1].map(|index| lan.standing(index)), [NotInQuorum; 2]);
    lan.change_roster(2, zone(0, true))?;
    lan.until_all_stand(secs(30), 0..6, Up)?;
    assert!(lan.sim.run_until(millis(5_000), Cluster::all_know_all)?.is_some());
    Ok(())
}
