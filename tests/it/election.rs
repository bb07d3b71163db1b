//! Elections: the scenarios of multibully, with its times, and leases under cuts, pauses and clocks that drift.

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

/// The time in which a failure is found, without loss.
const FOUND: Duration = secs(20);

fn config(mode: ElectionMode) -> Config {
    let mut config = lan();
    config.election.mode = mode;
    config
}

fn voters(ids: impl IntoIterator<Item = u64>) -> RosterChange {
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("n{id}")).addr(virtual_addr(id)));
    RosterChange::Replace(Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() })
}

/// A group under the checks of leases alone, with its first leader. With leases all vote, or the first three of seven.
fn group(seed: u64, members: u32, config: &Config) -> Result<(Lan, u32), Violation> {
    let config_of = config.clone();
    mixed(seed, members, config, move |_| config_of.clone())
}

/// The same with members that have configurations of their own.
fn mixed(
    seed: u64,
    members: u32,
    config: &Config,
    config_of: impl Fn(NodeId) -> Config + Send + Sync + 'static,
) -> Result<(Lan, u32), Violation> {
    let checks = Checks::new(config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CE1", "CE2"]);
    let mut lan = Lan::judged(seed, config, move |boot| config_of(boot.id), checks)?;
    lan.sim.spawn_many(members)?;
    lan.until_all_know_all(secs(60))?;
    if config.election.mode == ElectionMode::Lease {
        let voting = if members > 5 { 3 } else { members.into() };
        lan.command(0, Command::ChangeRoster(voters(1..=voting)))?.expect("the first roster is free");
    }
    lan.until(secs(15), |cluster| cluster.leaders().next().is_some())?;
    lan.sim.run_for(secs(1))?;
    let leader = lan.sim.cluster().leaders().next().expect("it leads");
    Ok((lan, leader.0))
}

/// The one leader of these processes, whom all of them follow, with its token.
fn followed(cluster: &Cluster<Node>, side: Range<u32>) -> Option<(u32, u64)> {
    let nodes = || side.clone().filter_map(|index| Some((index, cluster.node(Index(index))?)));
    let mut leaders = nodes().filter_map(|(index, node)| {
        let Leadership::Leading { token } = node.election().leadership() else { return None };
        Some((index, token))
    });
    let leader = leaders.next().filter(|_| leaders.next().is_none())?;
    let follows = |(index, node): (u32, &Node)| {
        index == leader.0
            || matches!(node.election().leadership(), Leadership::Following { leader: id, addr, token }
                if (id, token) == (cluster.id(Index(leader.0)), leader.1) && addr == cluster.addr(Index(leader.0)))
    };
    nodes().all(follows).then_some(leader)
}

impl Lan {
    /// Runs until these processes follow one leader, other than `former`. Returns it, and how long that took.
    #[track_caller]
    fn until_led(
        &mut self,
        within: Duration,
        side: Range<u32>,
        former: Option<u32>,
    ) -> Result<(u32, Duration), Violation> {
        let is_led = |cluster: &Cluster<Node>| {
            followed(cluster, side.clone()).is_some_and(|(leader, _)| Some(leader) != former)
        };
        let took = self.until(within, is_led)?;
        Ok((followed(self.sim.cluster(), side).expect("it was seen").0, took))
    }

    /// A group whose members all vote, with its first leader.
    fn leased(seed: u64, members: u32, config: &Config) -> Result<(Self, u32), Violation> {
        let mut lan = Self::configured(seed, members, config)?;
        let leader = lan.elect(members)?;
        Ok((lan, leader))
    }

    /// Lets all members vote, and waits for the first leader.
    fn elect(&mut self, members: u32) -> Result<u32, Violation> {
        self.command(0, Command::ChangeRoster(voters(1..=members.into())))?
            .expect("the first roster is free");
        Ok(self.until_led(secs(15), 0..members, None)?.0)
    }

    /// The leaderships that a process was told of.
    fn told(&self, index: u32) -> Vec<Leadership> {
        let told = self.notices.of(index).into_iter();
        told.filter_map(|notice| if let Notice::Leadership(is) = notice { Some(is) } else { None }).collect()
    }

    /// Whether a process leads by its own clock.
    fn leads(&self, index: u32) -> bool {
        self.sim.cluster().leaders().any(|leader| leader == Index(index))
    }
}

#[test]
fn one_alone_leads_soon() -> Checked {
    let mut lan = Lan::new(701, &config(ElectionMode::Bully))?;
    lan.sim.spawn_many(1)?;
    assert!(lan.until_led(secs(2), 0..1, None)?.1 < secs(2));
    Ok(())
}

#[test]
#[ignore = "long"]
fn of_members_that_start_together_the_highest_leads_and_each_is_told_once() -> Checked {
    for members in [3, 5, 20] {
        let mut lan = Lan::new(u64::from(702 + members), &config(ElectionMode::Bully))?;
        lan.sim.spawn_many(members)?;
        let (leader, _) = lan.until_led(secs(5), 0..members, None)?;
        assert_eq!(leader, members - 1);
        lan.sim.run_for(secs(30))?;
        for index in 0..members - 1 {
            assert!(
                matches!(lan.told(index)[..], [.., Leadership::Following { .. }]),
                "{:?}",
                lan.told(index)
            );
            assert!(lan.told(index).len() <= 2, "{:?}", lan.told(index));
        }
    }
    Ok(())
}

// Rule E7.
#[test]
#[ignore = "long"]
fn a_bully_that_fails_is_followed_by_the_next_and_takes_over_again() -> Checked {
    let mut lan = Lan::configured(730, 5, &config(ElectionMode::Bully))?;
    lan.until_led(secs(5), 0..5, None)?;
    lan.sim.crash(Index(4))?;
    assert_eq!(lan.until_led(FOUND, 0..4, None)?.0, 3);
    lan.sim.restart(Index(4), Memory::Disk)?;
    assert_eq!(lan.until_led(secs(5), 0..5, Some(3))?.0, 4);
    lan.rest()
}

#[test]
fn a_lower_member_that_joins_disturbs_nobody() -> Checked {
    let mut lan = Lan::configured(731, 3, &config(ElectionMode::Bully))?;
    lan.until_led(secs(5), 0..3, None)?;
    lan.command(2, Command::SetPriority(7))?.expect("it runs");
    let leader = followed(lan.sim.cluster(), 0..3);
    lan.sim.spawn_many(1)?;
    lan.until(secs(10), |cluster| followed(cluster, 0..4) == leader)?;
    assert!(lan.told(2).len() <= 2, "{:?}", lan.told(2));
    Ok(())
}

#[test]
#[ignore = "long"]
fn each_side_of_a_cut_has_a_bully_and_the_highest_one_stays() -> Checked {
    let mut lan = Lan::configured(732, 6, &config(ElectionMode::Bully))?;
    lan.until_led(secs(5), 0..6, None)?;
    lan.sim.partition(&Partition::Split { groups: vec![indices(0..3)] })?;
    assert_eq!(lan.until_led(FOUND * 2, 0..3, None)?.0, 2);
    assert_eq!(lan.until_led(secs(1), 3..6, None)?.0, 5);
    lan.sim.heal_all()?;
    assert_eq!(lan.until_led(secs(40), 0..6, Some(2))?.0, 5);
    lan.rest()
}

#[test]
fn with_a_quorum_only_the_larger_side_has_a_bully() -> Checked {
    let mut config = config(ElectionMode::Bully);
    config.election.needs_quorum = true;
    let mut lan = Lan::configured(733, 5, &config)?;
    lan.command(0, Command::ChangeRoster(voters(1..=5)))?.expect("the first one");
    lan.until_led(secs(10), 0..5, None)?;
    lan.sim.partition(&Partition::Split { groups: vec![indices(3..5)] })?;
    assert_eq!(lan.until_led(FOUND * 2, 0..3, None)?.0, 2);
    lan.until(FOUND, |cluster| cluster.leaders().eq([Index(2)]))?;
    assert_eq!(lan.node(4).election().leadership(), Leadership::NoQuorum);
    Ok(())
}

// Rule E10.
#[test]
fn elections_converge_at_thirty_percent_loss_and_with_copies() -> Checked {
    for mode in [ElectionMode::Bully, ElectionMode::Lease] {
        let config = config(mode);
        let checks = Checks::new(&config, ROUND_TRIP, 300_000);
        let config_of = config.clone();
        let mut lan = Lan::judged(734, &config, move |_| config_of.clone(), checks)?;
        let link = Link { loss: Loss::Independent { ppm: 300_000 }, duplicate_ppm: 200_000, ..link() };
        lan.sim.set_network(NetworkConfig::uniform(link))?;
        lan.sim.spawn_many(7)?;
        lan.until_all_know_all(secs(60))?;
        lan.command(0, Command::ChangeRoster(voters(1..=7)))?.expect("the first one");
        lan.until_led(secs(60), 0..7, None)?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_leader_that_crashes_is_replaced_after_its_lease_and_its_detection() -> Checked {
    for seed in 740..750 {
        let (mut lan, leader) = Lan::leased(seed, 5, &config(ElectionMode::Lease))?;
        lan.sim.run_for(secs(7))?;
        lan.sim.crash(Index(leader))?;
        let found = lan.until(FOUND, |cluster| {
            let mut leaderships = cluster.nodes().map(|(_, node)| node.election().leadership());
            leaderships.all(|leadership| !matches!(leadership, Leadership::Following { .. }))
        })?;
        let took = lan.until(FOUND, |cluster| cluster.leaders().next().is_some())?;
        let settings = &lan.config.election;
        let bound = found + settings.lease + settings.patience + ROUND_TRIP * 2;
        assert!(found + took <= bound, "seed {seed}: {found:?} and {took:?}");
        lan.rest()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_leader_that_is_cut_off_stops_before_the_others_elect_the_next() -> Checked {
    let (mut lan, leader) = Lan::leased(750, 5, &config(ElectionMode::Lease))?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
    let lease = lan.config.election.lease;
    lan.until(lease + millis(1), |cluster| cluster.leaders().next().is_none())?;
    lan.until(FOUND * 2, |cluster| cluster.leaders().next().is_some())?;
    lan.sim.heal_all()?;
    lan.until_led(secs(30), 0..5, Some(leader))?;
    lan.rest()
}

// Rule E8.
#[test]
fn a_leader_that_is_paused_past_its_lease_knows_it_when_it_wakes() -> Checked {
    let (mut lan, leader) = Lan::leased(751, 3, &config(ElectionMode::Lease))?;
    lan.sim.pause(Index(leader))?;
    assert!(lan.leads(leader), "its lease lasts");
    lan.until(FOUND * 2, |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    assert!(!lan.leads(leader), "it does not lead, and has not run since");
    lan.sim.resume(Index(leader), Release::TimersFirst)?;
    assert!(!lan.leads(leader));
    lan.until_led(secs(10), 0..3, Some(leader))?;
    lan.rest()
}

// Rule E6.
#[test]
#[ignore = "long"]
fn a_voter_that_is_deaf_or_mute_or_comes_and_goes_does_not_unseat_the_leader() -> Checked {
    let flap = Flap { down: secs(6), up: secs(4) };
    let one = |index| vec![Index(index)];
    for (seed, flap) in [(752, None), (753, Some(flap))] {
        let (mut lan, leader) = Lan::leased(seed, 5, &config(ElectionMode::Lease))?;
        let before = followed(lan.sim.cluster(), 0..5);
        let [deaf, mute] = if leader > 1 { [0, 1] } else { [3, 4] };
        for cut in [Partition::Ingress { nodes: one(deaf) }, Partition::Egress { nodes: one(mute) }] {
            lan.sim.partition_with(&cut, InFlight::Drop, flap, None)?;
        }
        lan.sim.run_for(secs(120))?;
        lan.sim.heal_all()?;
        lan.until(secs(60), |cluster| followed(cluster, 0..5).is_some())?;
        assert_eq!(followed(lan.sim.cluster(), 0..5), before, "the same leader with the same token");
    }
    Ok(())
}

/// One voter has restarted and knows of no lease, so that it stands while the leader is away.
// Rule E6.
#[test]
#[ignore = "long"]
fn a_leader_that_was_found_failed_goes_on_if_it_returns_before_its_lease_ends() -> Checked {
    let mut config = config(ElectionMode::Lease);
    config.election.lease = secs(12);
    for seed in 754..759 {
        let (mut lan, leader) = Lan::leased(seed, 5, &config)?;
        let before = followed(lan.sim.cluster(), 0..5);
        lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
        let [restarted, other] = [1, 2].map(|place| (leader + place) % 5);
        lan.sim.crash(Index(restarted))?;
        lan.sim.restart(Index(restarted), Memory::Disk)?;
        lan.sim.run_for(secs(7))?;
        assert_eq!(lan.state(other, leader), Some(MemberState::Down));
        lan.sim.heal_all()?;
        lan.sim.run_for(secs(60))?;
        assert_eq!(followed(lan.sim.cluster(), 0..5), before, "the same leader with the same token");
    }
    Ok(())
}

/// Clocks run as far apart as the settings allow, or `factor` times that, and the leader is paused. Returns when another one leads.
fn drifting(seed: u64, factor: i32, judged: fn(Checks) -> Checks) -> Result<(Lan, u32), Violation> {
    let config = config(ElectionMode::Lease);
    let checks = judged(Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM));
    let config_of = config.clone();
    let mut lan = Lan::judged(seed, &config, move |_| config_of.clone(), checks)?;
    lan.sim.spawn_many(3)?;
    let leader = lan.elect(3)?;
    let ppm = i32::try_from(config.election.drift_ppm).expect("small") * factor;
    for index in 0..3 {
        lan.sim.set_clock_rate(Index(index), if index == leader { -ppm } else { ppm })?;
    }
    lan.sim.run_for(config.election.lease * 2)?;
    lan.sim.pause(Index(leader))?;
    lan.until(FOUND * 2, |cluster| cluster.leaders().any(|index| index.0 != leader))?;
    Ok((lan, leader))
}

// Rule E4.
#[test]
#[ignore = "long"]
fn leases_never_overlap_with_clocks_that_drift_as_declared() -> Checked {
    (760..775).try_for_each(|seed| drifting(seed, 1, |checks| checks).map(drop))
}

/// The control of the test above: it must fail. Then the token protects what the leaders write to.
#[test]
#[ignore = "long"]
fn with_clocks_that_drift_further_two_lead_and_the_later_one_has_the_greater_token() -> Checked {
    let overlap = (760..775).find_map(|seed| drifting(seed, 40, |checks| checks).err());
    assert_eq!(overlap.map(|violation| violation.check), Some("CE1"));
    let mut overlaps = 0;
    for seed in 760..775 {
        let (lan, former) = drifting(seed, 40, |checks| checks.without(&["CE1"]))?;
        let cluster = lan.sim.cluster();
        let token = |index| cluster.node(index)?.election().token(cluster.local_now(index));
        let tokens: Vec<_> = cluster.leaders().map(|index| (index.0 != former, token(index))).collect();
        overlaps += usize::from(tokens.len() == 2);
        let latest = tokens.iter().max_by_key(|(_, token)| *token).expect("one leads");
        assert!(latest.0, "seed {seed}: {tokens:?}");
    }
    assert!(overlaps > 0);
    Ok(())
}

// Rule F5.
#[test]
#[ignore = "deep"]
fn recorded_votes_make_no_second_leader() -> Checked {
    let (mut lan, leader) = Lan::leased(48, 5, &config(ElectionMode::Lease))?;
    lan.sim.set_key_file(None, &[0], false)?;
    lan.sim.record();
    lan.sim.run_for(secs(120))?;
    let cut = lan.sim.partition(&Partition::Isolate { nodes: vec![Index(leader)] })?;
    // CE1 objects if two have the lease at a time.
    for _ in 0..600 {
        lan.sim.replay(50)?;
        lan.sim.run_for(millis(100))?;
    }
    lan.sim.heal(cut)?;
    lan.rest()
}
