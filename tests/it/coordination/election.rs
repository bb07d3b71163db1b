//! Leader election: the scenarios and time limits of multibully, and leases under partitions, pauses and
//! clock drift.

mod handovers;
mod rosters;

use core::ops::Range;
use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::{Command, Config, ElectionMode, MemberState, Node, NodeId, Notice, virtual_addr};
use bruit_sim::checks::Checks;
use bruit_sim::{
    Cluster, Flap, InFlight, Index, Link, Loss, Memory, NetworkConfig, Partition, Release, Violation,
};

use crate::support::{Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, indices, lan, link, millis, secs};

/// An upper bound for failure detection on a lossless network.
const DETECTION_TIME: Duration = secs(20);

fn config(mode: ElectionMode) -> Config {
    let mut config = lan();
    config.election.mode = mode;
    config
}

fn voters(ids: impl IntoIterator<Item = u64>) -> RosterChange {
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("n{id}")).addr(virtual_addr(id)));
    RosterChange::Replace(Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() })
}

/// Starts a cluster with only the simulator's lease checks enabled, and returns it with its first leader.
///
/// In lease mode, all members are voters in a cluster of up to five. In a larger cluster, the first three
/// are.
fn elected_cluster(seed: u64, members: u32, config: &Config) -> Result<(Lan, u32), Violation> {
    let node_config = config.clone();
    elected_cluster_with(seed, members, config, move |_| node_config.clone())
}

/// Like [`elected_cluster`], but with a separate configuration for each member.
fn elected_cluster_with(
    seed: u64,
    members: u32,
    config: &Config,
    config_of: impl Fn(NodeId) -> Config + Send + Sync + 'static,
) -> Result<(Lan, u32), Violation> {
    let checks = Checks::new(config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CE1", "CE2"]);
    // Voters without a stored ballot wait for the longest lease among them (rule E3).
    let leases = (1..=members).map(|id| config_of(NodeId(id.into())).election.lease);
    let added_wait = leases.max().unwrap_or_default().saturating_sub(config.election.lease);

    let mut lan = Lan::with_checks(seed, config, move |boot| config_of(boot.id), checks)?;
    lan.sim.spawn_many(members)?;
    lan.until_converged(secs(60))?;

    if config.election.mode == ElectionMode::Lease {
        let voting = if members > 5 { 3 } else { members.into() };
        lan.command(0, Command::ChangeRoster(voters(1..=voting)))?
            .expect("any member may create the first roster");
    }

    lan.until(secs(15) + added_wait, |cluster| cluster.leaders().next().is_some())?;
    lan.sim.run_for(secs(1))?;
    let leader = lan.sim.cluster().leaders().next().expect("the member is the leader");
    Ok((lan, leader.0))
}

/// Returns the leader and its fencing token, if the members in `side` all agree on one of them as the leader.
fn agreed_leader(cluster: &Cluster<Node>, side: Range<u32>) -> Option<(u32, u64)> {
    let nodes = || side.clone().filter_map(|index| Some((index, cluster.node(Index(index))?)));
    let mut leaders = nodes().filter_map(|(index, node)| {
        let Leadership::Leading { token } = node.election().leadership() else { return None };
        Some((index, token))
    });
    let leader = leaders.next()?;
    if leaders.next().is_some() {
        return None;
    }

    let follows = |(index, node): (u32, &Node)| {
        index == leader.0
            || matches!(node.election().leadership(), Leadership::Following { leader: id, addr, token }
                if (id, token) == (cluster.id(Index(leader.0)), leader.1)
                    && addr == cluster.addr(Index(leader.0)))
    };
    nodes().all(follows).then_some(leader)
}

impl Lan {
    /// Runs until `side` agrees on a leader other than `former`. Returns the leader and the elapsed time.
    #[track_caller]
    fn until_leader_agreed(
        &mut self,
        within: Duration,
        side: Range<u32>,
        former: Option<u32>,
    ) -> Result<(u32, Duration), Violation> {
        let has_leader = |cluster: &Cluster<Node>| {
            agreed_leader(cluster, side.clone()).is_some_and(|(leader, _)| Some(leader) != former)
        };
        let elapsed = self.until(within, has_leader)?;
        Ok((agreed_leader(self.sim.cluster(), side).expect("a leader exists").0, elapsed))
    }

    /// Starts a cluster in which all members vote, and returns it with its first leader.
    fn with_leader(seed: u64, members: u32, config: &Config) -> Result<(Self, u32), Violation> {
        let mut lan = Self::configured(seed, members, config)?;
        let leader = lan.elect(members)?;
        Ok((lan, leader))
    }

    /// Makes all members voters and waits for the first leader.
    fn elect(&mut self, members: u32) -> Result<u32, Violation> {
        self.command(0, Command::ChangeRoster(voters(1..=members.into())))?
            .expect("any member may create the first roster");
        Ok(self.until_leader_agreed(secs(15), 0..members, None)?.0)
    }

    /// Returns the leadership notices of a process, in order.
    fn leadership_notices(&self, index: u32) -> Vec<Leadership> {
        let leadership_notices = self.notices.of(index).into_iter();
        leadership_notices
            .filter_map(
                |notice| if let Notice::Leadership(leadership) = notice { Some(leadership) } else { None },
            )
            .collect()
    }

    /// Returns whether a process is the leader according to its local clock.
    fn leads(&self, index: u32) -> bool {
        self.sim.cluster().leaders().any(|leader| leader == Index(index))
    }
}

#[test]
fn single_member_elects_itself_within_2_s() -> Checked {
    let mut lan = Lan::new(701, &config(ElectionMode::Bully))?;
    lan.sim.spawn_many(1)?;
    assert!(lan.until_leader_agreed(secs(2), 0..1, None)?.1 < secs(2));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn bully_mode_elects_the_highest_ranked_member() -> Checked {
    for members in [3, 5, 20] {
        let mut lan = Lan::new(u64::from(702 + members), &config(ElectionMode::Bully))?;
        lan.sim.spawn_many(members)?;
        let (leader, _) = lan.until_leader_agreed(secs(5), 0..members, None)?;
        assert_eq!(leader, members - 1);

        lan.sim.run_for(secs(30))?;
        for index in 0..members - 1 {
            core::assert_matches!(
                lan.leadership_notices(index)[..],
                [.., Leadership::Following { .. }],
                "{:?}",
                lan.leadership_notices(index)
            );
            assert!(lan.leadership_notices(index).len() <= 2, "{:?}", lan.leadership_notices(index));
        }
    }
    Ok(())
}

// Rule E7: leases favour a stable leader over priority.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn restarted_bully_leader_regains_leadership_after_a_failover() -> Checked {
    let mut lan = Lan::configured(730, 5, &config(ElectionMode::Bully))?;
    lan.until_leader_agreed(secs(5), 0..5, None)?;

    lan.sim.crash(Index(4))?;
    assert_eq!(lan.until_leader_agreed(DETECTION_TIME, 0..4, None)?.0, 3);

    lan.sim.restart(Index(4), Memory::Disk)?;
    assert_eq!(lan.until_leader_agreed(secs(5), 0..5, Some(3))?.0, 4);
    lan.finish()
}

#[test]
fn lower_priority_joiner_does_not_change_leader() -> Checked {
    let mut lan = Lan::configured(731, 3, &config(ElectionMode::Bully))?;
    lan.until_leader_agreed(secs(5), 0..3, None)?;
    lan.command(2, Command::SetPriority(7))?.expect("the node is running");
    let leader = agreed_leader(lan.sim.cluster(), 0..3);

    lan.sim.spawn_many(1)?;
    lan.until(secs(10), |cluster| agreed_leader(cluster, 0..4) == leader)?;
    assert!(lan.leadership_notices(2).len() <= 2, "{:?}", lan.leadership_notices(2));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn highest_bully_leader_wins_when_a_partition_heals() -> Checked {
    let mut lan = Lan::configured(732, 6, &config(ElectionMode::Bully))?;
    lan.until_leader_agreed(secs(5), 0..6, None)?;

    lan.sim.partition(&Partition::Split { groups: vec![indices(0..3)] })?;
    assert_eq!(lan.until_leader_agreed(DETECTION_TIME * 2, 0..3, None)?.0, 2);
    assert_eq!(lan.until_leader_agreed(secs(1), 3..6, None)?.0, 5);

    lan.sim.heal_all()?;
    assert_eq!(lan.until_leader_agreed(secs(40), 0..6, Some(2))?.0, 5);
    lan.finish()
}

#[test]
fn bully_with_quorum_elects_only_on_majority_side() -> Checked {
    let mut config = config(ElectionMode::Bully);
    config.election.needs_quorum = true;
    let mut lan = Lan::configured(733, 5, &config)?;
    lan.command(0, Command::ChangeRoster(voters(1..=5)))?.expect("any member may create the first roster");
    lan.until_leader_agreed(secs(10), 0..5, None)?;

    lan.sim.partition(&Partition::Split { groups: vec![indices(3..5)] })?;
    assert_eq!(lan.until_leader_agreed(DETECTION_TIME * 2, 0..3, None)?.0, 2);
    lan.until(DETECTION_TIME, |cluster| cluster.leaders().eq([Index(2)]))?;
    assert_eq!(lan.node(4).election().leadership(), Leadership::NoQuorum);
    Ok(())
}

// Rule E10: Bully mode sends no election messages.
#[test]
fn elections_converge_under_loss_and_duplication() -> Checked {
    for mode in [ElectionMode::Bully, ElectionMode::Lease] {
        let config = config(mode);
        let checks = Checks::new(&config, ROUND_TRIP, 300_000);
        let node_config = config.clone();
        let mut lan = Lan::with_checks(734, &config, move |_| node_config.clone(), checks)?;
        let link = Link { loss: Loss::Independent { ppm: 300_000 }, duplicate_ppm: 200_000, ..link() };
        lan.sim.set_network(NetworkConfig::uniform(link))?;

        lan.sim.spawn_many(7)?;
        lan.until_converged(secs(60))?;
        lan.command(0, Command::ChangeRoster(voters(1..=7)))?
            .expect("any member may create the first roster");
        lan.until_leader_agreed(secs(60), 0..7, None)?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn failover_takes_at_most_detection_time_plus_lease() -> Checked {
    for seed in 740..750 {
        let (mut lan, leader) = Lan::with_leader(seed, 5, &config(ElectionMode::Lease))?;
        lan.sim.run_for(secs(7))?;

        lan.sim.crash(Index(leader))?;
        let detection = lan.until(DETECTION_TIME, |cluster| {
            let mut leaderships = cluster.nodes().map(|(_, node)| node.election().leadership());
            let crashed = cluster.id(Index(leader));
            leaderships.all(
                |leadership| !matches!(leadership, Leadership::Following { leader, .. } if leader == crashed),
            )
        })?;
        let elapsed = lan.until(DETECTION_TIME, |cluster| cluster.leaders().next().is_some())?;

        let settings = &lan.config.election;
        let bound = detection + settings.lease + settings.patience + ROUND_TRIP * 2;
        assert!(detection + elapsed <= bound, "seed {seed}: {detection:?} and {elapsed:?}");
        lan.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn isolated_leader_steps_down_before_next_election() -> Checked {
    let (mut lan, leader) = Lan::with_leader(750, 5, &config(ElectionMode::Lease))?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
    let lease = lan.config.election.lease;
    lan.until(lease + millis(1), |cluster| cluster.leaders().next().is_none())?;
    lan.until(DETECTION_TIME * 2, |cluster| cluster.leaders().next().is_some())?;

    lan.sim.heal_all()?;
    lan.until_leader_agreed(secs(30), 0..5, Some(leader))?;
    lan.finish()
}

// Rule E8: the clock includes suspend time.
#[test]
fn leader_paused_past_its_lease_does_not_lead_on_resume() -> Checked {
    let (mut lan, leader) = Lan::with_leader(751, 3, &config(ElectionMode::Lease))?;
    lan.sim.pause(Index(leader))?;
    assert!(lan.leads(leader), "the lease is still valid");
    lan.until(DETECTION_TIME * 2, |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    assert!(!lan.leads(leader), "the lease expires during the pause");

    lan.sim.resume(Index(leader), Release::TimersFirst)?;
    assert!(!lan.leads(leader));
    lan.until_leader_agreed(secs(10), 0..3, Some(leader))?;
    lan.finish()
}

// Rule E6: pre-vote protects the current leader.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn voters_with_one_way_or_flapping_links_do_not_unseat_leader() -> Checked {
    let flap = Flap { down: secs(6), up: secs(4) };
    let single = |index| vec![Index(index)];
    for (seed, flap) in [(752, None), (753, Some(flap))] {
        let (mut lan, leader) = Lan::with_leader(seed, 5, &config(ElectionMode::Lease))?;
        let before = agreed_leader(lan.sim.cluster(), 0..5);

        let [no_ingress, no_egress] = if leader > 1 { [0, 1] } else { [3, 4] };
        for partition in
            [Partition::Ingress { nodes: single(no_ingress) }, Partition::Egress { nodes: single(no_egress) }]
        {
            lan.sim.partition_with(&partition, InFlight::Drop, flap, None)?;
        }
        lan.sim.run_for(secs(120))?;

        lan.sim.heal_all()?;
        lan.until(secs(60), |cluster| agreed_leader(cluster, 0..5).is_some())?;
        assert_eq!(agreed_leader(lan.sim.cluster(), 0..5), before, "the same leader with the same token");
    }
    Ok(())
}

/// One voter restarts and forgets the lease, so it becomes a candidate while the leader is isolated.
// Rule E6: pre-vote protects the current leader.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_leader_survives_an_isolation_shorter_than_its_lease() -> Checked {
    let mut config = config(ElectionMode::Lease);
    config.election.lease = secs(12);
    for seed in 754..759 {
        let (mut lan, leader) = Lan::with_leader(seed, 5, &config)?;
        let before = agreed_leader(lan.sim.cluster(), 0..5);

        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        let [restarted, other] = [1, 2].map(|offset| (leader + offset) % 5);
        lan.sim.crash(Index(restarted))?;
        lan.sim.restart(Index(restarted), Memory::Disk)?;
        lan.sim.run_for(secs(7))?;
        assert_eq!(lan.state(other, leader), Some(MemberState::Down));

        lan.sim.heal_all()?;
        lan.sim.run_for(secs(60))?;
        assert_eq!(agreed_leader(lan.sim.cluster(), 0..5), before, "the same leader with the same token");
    }
    Ok(())
}

/// Applies `factor` times the maximum configured clock drift, pauses the leader, and runs until another
/// member leads. Returns the cluster and the paused leader.
fn fail_over_with_drift(
    seed: u64,
    factor: i32,
    select_checks: fn(Checks) -> Checks,
) -> Result<(Lan, u32), Violation> {
    // By default, the successor's application waits for longer than such a drift can add to the term.
    let mut config = config(ElectionMode::Lease);
    config.election.lease_term = Some(config.election.lease);
    let checks = select_checks(Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM));
    let node_config = config.clone();
    let mut lan = Lan::with_checks(seed, &config, move |_| node_config.clone(), checks)?;
    lan.sim.spawn_many(3)?;
    lan.sim.run_for(secs(1))?;
    let leader = lan.elect(3)?;

    let ppm = i32::try_from(config.election.drift_ppm).expect("the value fits") * factor;
    for index in 0..3 {
        lan.sim.set_clock_rate(Index(index), if index == leader { -ppm } else { ppm })?;
    }
    lan.sim.run_for(config.election.lease * 2)?;

    lan.sim.pause(Index(leader))?;
    lan.until(DETECTION_TIME * 2, |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    Ok((lan, leader))
}

// Rule E4: a lease expires at the leader first.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn leases_do_not_overlap_within_configured_drift() -> Checked {
    for seed in 760..775 {
        fail_over_with_drift(seed, 1, |checks| checks)?;
    }
    Ok(())
}

/// The negative control for the previous test. When leases overlap, the fencing token must still order the
/// leaders.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn fencing_tokens_stay_ordered_when_clock_drift_makes_leases_overlap() -> Checked {
    let overlap = (760..775).find_map(|seed| fail_over_with_drift(seed, 40, |checks| checks).err());
    assert_eq!(overlap.map(|violation| violation.check), Some("CE1"));

    let mut overlaps = 0;
    for seed in 760..775 {
        let (lan, former) = fail_over_with_drift(seed, 40, |checks| checks.without(&["CE1"]))?;
        let cluster = lan.sim.cluster();
        let token = |index| cluster.node(index)?.election().token(cluster.local_now(index));
        let tokens: Vec<_> = cluster.leaders().map(|index| (index.0 != former, token(index))).collect();

        overlaps += usize::from(tokens.len() == 2);
        let latest = tokens.iter().max_by_key(|(_, token)| *token).expect("a leader exists");
        assert!(latest.0, "seed {seed}: {tokens:?}");
    }
    assert!(overlaps > 0);
    Ok(())
}

// Rule E21. The lock is free during the failover, so no holder tells the new leader of an earlier token.
#[test]
fn tokens_of_a_free_lock_increase_across_a_failover() -> Checked {
    let (mut lan, leader) = Lan::with_leader(776, 3, &config(ElectionMode::Lease))?;
    let user = (leader + 1) % 3;
    let use_lock = |lan: &mut Lan| {
        let token = |cluster: &Cluster<Node>| {
            cluster.node(Index(user))?.locks().token("job", cluster.local_now(Index(user)))
        };
        lan.command(user, Command::Lock("job".into()))?.expect("the member may request a lock");
        lan.until(secs(60), |cluster| token(cluster).is_some())?;
        let granted = token(lan.sim.cluster()).expect("the lock is held");

        lan.command(user, Command::Unlock("job".into()))?.expect("the holder may release its lock");
        lan.sim.run_for(secs(1))?;
        Ok::<_, Violation>(granted)
    };

    let mut tokens = (0..10).map(|_| use_lock(&mut lan)).collect::<Result<Vec<_>, _>>()?;
    lan.sim.crash(Index(leader))?;
    tokens.push(use_lock(&mut lan)?);

    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    Ok(())
}

// Rule F5: replay protection.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn replayed_votes_do_not_elect_second_leader() -> Checked {
    let (mut lan, leader) = Lan::with_leader(48, 5, &config(ElectionMode::Lease))?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.record();
    lan.sim.run_for(secs(120))?;

    let partition = lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
    // Check CE1 fails if two members hold the lease at the same time.
    for _ in 0..600 {
        lan.sim.replay(50)?;
        lan.sim.run_for(millis(100))?;
    }

    lan.sim.heal(partition)?;
    lan.finish()
}
