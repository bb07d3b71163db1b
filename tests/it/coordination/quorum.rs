//! Quorum, domains and rosters. The scenarios, their time limits and the quorum timeout of 30 s follow
//! libopenstorage/gossip.

mod generations;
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

/// An upper bound for detecting a failure and updating the quorum state on a lossless network.
const DETECTION_TIME: Duration = secs(20);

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
    /// Starts a cluster in which all members vote.
    fn of_voters(seed: u64, members: u32) -> Result<Self, bruit_sim::Violation> {
        let mut lan = Self::configured(seed, members, &config())?;
        lan.set_roster(0, voters(0..members))?;
        lan.until_roster_converged()?;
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
    fn until_roster_converged(&mut self) -> Result<Duration, bruit_sim::Violation> {
        let latest = self.sim.cluster().nodes().map(|(_, node)| node.quorum().version()).max();
        self.until(secs(2), |cluster| {
            cluster.nodes().all(|(_, node)| Some(node.quorum().version()) == latest)
        })
    }

    fn quorum_state(&self, index: u32) -> QuorumState {
        self.node(index).quorum().quorum_state()
    }

    fn status(&self, observer: u32, subject: u32) -> Option<NodeStatus> {
        self.node(observer).quorum().status(id(subject))
    }

    /// Runs until all of `nodes` have the given quorum state.
    #[track_caller]
    fn until_quorum_state(
        &mut self,
        within: Duration,
        nodes: Range<u32>,
        quorum_state: QuorumState,
    ) -> Result<Duration, bruit_sim::Violation> {
        let has_state = |cluster: &Cluster<_>, index| {
            cluster
                .node(Index(index))
                .is_some_and(|node: &bruit_core::Node| node.quorum().quorum_state() == quorum_state)
        };
        self.until(within, |cluster| nodes.clone().all(|index| has_state(cluster, index)))
    }

    fn leave(&mut self, index: u32) -> Checked {
        self.command(index, Command::Leave { within: secs(2) })?.expect("the node is running");
        self.sim.run_for(secs(2))
    }
}

#[test]
fn sole_survivor_can_read_member_maps_without_a_quorum() -> Checked {
    let mut lan = Lan::of_voters(601, 3)?;
    for index in 0..3 {
        let answer = lan.command(index, Command::Write(vec![Write::put("k", "v")]))?;
        assert!(answer.is_ok());
    }
    lan.sim.run_for(secs(1))?;

    lan.sim.crash(Index(1))?;
    lan.sim.crash(Index(2))?;
    lan.until_quorum_state(DETECTION_TIME, 0..1, SuspectNotInQuorum)?;
    let elapsed = lan.until_quorum_state(secs(40), 0..1, NotInQuorum)?;
    assert!(elapsed >= secs(29), "{elapsed:?}");

    assert_eq!([1, 2].map(|index| lan.status(0, index)), [Some(NodeStatus::Down); 2]);
    let statuses: Vec<_> = lan.node(0).store().get_all("k").map(|holding| holding.status).collect();
    assert_eq!(statuses, [NodeStatus::Up, NodeStatus::Down, NodeStatus::Down].map(Some));
    Ok(())
}

#[test]
fn quorum_is_kept_when_one_of_three_voters_leaves() -> Checked {
    let mut lan = Lan::of_voters(602, 3)?;
    lan.leave(0)?;
    assert_eq!(
        [1, 2].map(|index| (lan.quorum_state(index), lan.status(index, 0))),
        [(Up, Some(NodeStatus::Down)); 2]
    );
    assert_eq!(lan.quorum_state(0), QuorumState::Down);
    Ok(())
}

#[test]
fn clusters_whose_names_differ_in_a_version_suffix_do_not_merge() -> Checked {
    // The libopenstorage/gossip library separates clusters by a cluster id and a gossip version. In bruit,
    // the cluster name serves both purposes.
    let config_for = |id: u64| with!(config(), cluster = format!("test/v{}", 1 + id % 2));
    let config = config();
    let mut lan = Lan::mixed(603, &config, move |boot| config_for(boot.id.0))?;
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
fn a_listed_node_is_reported_as_unseen_until_it_starts() -> Checked {
    let mut lan = Lan::of_voters(604, 2)?;
    lan.set_roster(0, Roster { closed: true, ..voters(0..3) })?;
    lan.sim.run_for(secs(2))?;
    assert_eq!(lan.status(1, 2), Some(NodeStatus::NeverSeen));

    lan.sim.spawn_many(1)?;
    lan.sim.run_for(secs(10))?;
    lan.until_quorum_state(secs(1), 0..3, Up)?;
    assert_eq!(lan.status(1, 2), Some(NodeStatus::Up));

    lan.set_roster(0, Roster { closed: true, ..voters(0..2) })?;
    lan.sim.run_for(secs(2))?;
    assert_eq!((lan.status(1, 2), lan.state(1, 2)), (None, None), "it is no longer reported");
    Ok(())
}

// Rule E9: the quorum state is advisory.
#[test]
fn node_without_quorum_blames_itself_for_unreachable_peer() -> Checked {
    let mut lan = Lan::of_voters(605, 3)?;
    assert_eq!(lan.node(1).quorum().at_fault(id(0)), id(0));

    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(1)] })?;
    let elapsed = lan.until_quorum_state(secs(5), 1..2, SuspectNotInQuorum)?;
    assert!(elapsed < secs(5), "isolation is detected before the peers are marked Down");
    assert_eq!(lan.node(1).quorum().reason(), Reason::Isolated);
    assert_eq!(lan.node(1).quorum().at_fault(id(0)), id(1));

    lan.until_quorum_state(secs(40), 1..2, NotInQuorum)?;
    assert_eq!([0, 2].map(|index| lan.quorum_state(index)), [Up; 2]);
    Ok(())
}

#[test]
fn quorum_state_reflects_roster_and_network_changes() -> Checked {
    let mut lan = Lan::new(606, &config())?;
    lan.sim.spawn_many(1)?;
    lan.sim.run_for(secs(5))?;
    lan.set_roster(0, voters(0..1))?;
    lan.until_quorum_state(secs(1), 0..1, Up)?;

    lan.set_roster(0, voters(0..2))?;
    assert_eq!(lan.quorum_state(0), SuspectNotInQuorum);
    lan.until_quorum_state(secs(31), 0..1, NotInQuorum)?;

    lan.sim.spawn_many(1)?;
    lan.until_quorum_state(secs(15), 0..1, Up)?;
    lan.until_roster_converged()?;

    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(1)] })?;
    lan.until_quorum_state(secs(50), 0..2, NotInQuorum)?;
    lan.sim.heal_all()?;
    lan.until_quorum_state(secs(30), 0..2, Up)?;
    lan.finish()
}

// Rule E9: the quorum state is advisory.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn majority_side_keeps_quorum() -> Checked {
    for seed in 607..612 {
        let mut lan = Lan::of_voters(seed, 5)?;

        lan.sim.partition(&Partition::Split { groups: vec![indices(0..3)] })?;
        lan.until_quorum_state(DETECTION_TIME, 3..5, SuspectNotInQuorum)?;
        let elapsed = lan.until_quorum_state(secs(40), 3..5, NotInQuorum)?;
        assert!((secs(25)..secs(40)).contains(&elapsed), "{elapsed:?}");
        assert!((0..3).all(|index| lan.quorum_state(index) == Up));

        lan.sim.heal_all()?;
        lan.until_quorum_state(secs(30), 0..5, Up)?;
        lan.finish()?;
    }
    Ok(())
}

#[test]
fn quorum_is_regained_only_with_majority() -> Checked {
    let mut lan = Lan::of_voters(612, 5)?;
    lan.leave(4)?;
    assert!((0..4).all(|index| lan.quorum_state(index) == Up));

    for index in (1..4).rev() {
        lan.leave(index)?;
    }
    assert_eq!(lan.quorum_state(0), SuspectNotInQuorum);

    lan.sim.crash(Index(2))?;
    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.quorum_state(0), SuspectNotInQuorum, "two of five");
    lan.until_quorum_state(secs(31), 0..1, NotInQuorum)?;

    lan.sim.crash(Index(1))?;
    lan.sim.restart(Index(1), Memory::Disk)?;
    lan.until_quorum_state(secs(15), 0..3, Up)?;
    Ok(())
}

#[test]
fn removing_crashed_voters_restores_quorum() -> Checked {
    let mut lan = Lan::of_voters(613, 4)?;
    lan.sim.crash(Index(2))?;
    lan.sim.crash(Index(3))?;
    lan.until_quorum_state(DETECTION_TIME, 0..2, SuspectNotInQuorum)?;
    lan.set_roster(1, voters(0..2))?;
    lan.until_quorum_state(secs(2), 0..2, Up)?;
    Ok(())
}

#[test]
fn only_voters_count_towards_quorum() -> Checked {
    let mut lan = Lan::configured(614, 5, &config())?;
    let mut roster = Roster { nodes: [0, 1, 2].map(|index| seat(index, false)).into(), ..Roster::default() };
    lan.set_roster(0, roster.clone())?;
    lan.sim.run_for(secs(1))?;
    assert!((0..3).all(|index| lan.quorum_state(index) != Up), "nobody votes");

    roster.nodes.extend([seat(3, true)]);
    lan.set_roster(0, roster.clone())?;
    lan.until_quorum_state(secs(2), 0..4, Up)?;

    lan.sim.crash(Index(0))?;
    lan.sim.crash(Index(1))?;
    lan.sim.run_for(DETECTION_TIME)?;
    assert_eq!([2, 3].map(|index| lan.quorum_state(index)), [Up; 2], "those that do not vote are not needed");

    lan.sim.crash(Index(3))?;
    lan.until_quorum_state(DETECTION_TIME, 2..3, SuspectNotInQuorum)?;
    lan.until_quorum_state(secs(31), 2..3, NotInQuorum)?;
    Ok(())
}

/// Returns a roster with three zones of two voters each.
fn zones() -> Roster {
    let zoned = |index: u32| (id(index), seat(index, true).1.domain(format!("zone{}", index / 2)));
    Roster { rule: Rule::ActiveDomains, nodes: (0..6).map(zoned).collect(), ..Roster::default() }
}

fn zone(zone: u32, active: bool) -> RosterChange {
    RosterChange::SetActive { domain: format!("zone{zone}"), active }
}

// Rule E14: an unreachable domain is not immediately down.
#[test]
fn members_of_a_failed_zone_are_suspected_before_being_marked_down() -> Checked {
    let mut lan = Lan::configured(615, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;

    lan.leave(5)?;
    assert_eq!(lan.status(0, 5), Some(NodeStatus::Down), "the other node in the zone responds");

    lan.sim.crash(Index(2))?;
    lan.sim.crash(Index(3))?;
    lan.sim.run_for(DETECTION_TIME)?;
    assert_eq!([2, 3].map(|index| lan.status(0, index)), [Some(NodeStatus::SuspectDown); 2]);
    assert_eq!(lan.node(0).quorum().reason(), Reason::Votes(Tally { up: 3, voters: 6 }));

    lan.sim.restart(Index(3), Memory::Disk)?;
    lan.sim.run_for(secs(10))?;
    assert_eq!(lan.status(0, 3), Some(NodeStatus::Up), "n4 returns before the domain timeout");
    lan.until_quorum_state(secs(5), 0..1, Up)?;

    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.status(0, 2), Some(NodeStatus::Down));
    Ok(())
}

// Rule E15: the nodes of an inactive domain rejoin when it is reactivated.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn deactivating_failed_zones_restores_the_quorum() -> Checked {
    let mut lan = Lan::configured(616, 6, &config())?;
    lan.set_roster(0, zones())?;
    lan.until_roster_converged()?;

    for index in 0..4 {
        lan.sim.crash(Index(index))?;
    }
    // Allow extra time: two nodes must detect four failures one by one, and each failed probe lengthens their
    // timeouts.
    lan.until_quorum_state(DETECTION_TIME * 2, 4..6, SuspectNotInQuorum)?;
    lan.until_quorum_state(secs(31), 4..6, NotInQuorum)?;
    lan.sim.run_for(secs(120))?;
    assert!(
        (0..4).all(|index| lan.status(4, index) == Some(NodeStatus::SuspectDown)),
        "no quorum marks them Down"
    );

    lan.change_roster(4, zone(0, false))?;
    lan.change_roster(4, zone(1, false))?;
    lan.until_quorum_state(secs(2), 4..6, Up)?;

    // The restarted nodes learn that their zones are inactive, and stop taking part in the cluster.
    for index in 0..4 {
        lan.sim.restart(Index(index), Memory::Disk)?;
    }
    lan.sim.run_for(secs(45))?;
    assert!((0..4).all(|index| lan.quorum_state(index) == NotInQuorum));

    let sent = |lan: &Lan| (0..4).map(|index| lan.node(index).stats().datagrams_sent).sum::<u64>();
    let before = sent(&lan);
    lan.sim.run_for(secs(60))?;
    assert_eq!(sent(&lan), before);

    lan.change_roster(5, zone(1, true))?;
    lan.until_quorum_state(secs(30), 2..6, Up)?;
    assert_eq!([0, 1].map(|index| lan.quorum_state(index)), [NotInQuorum; 2]);
    lan.change_roster(2, zone(0, true))?;
    lan.until_quorum_state(secs(30), 0..6, Up)?;
    assert!(lan.sim.run_until(millis(5_000), Cluster::all_know_all)?.is_some());
    Ok(())
}
