//! Voters that leave temporarily, and voters that leave permanently (rule E18).

use bruit_core::{ElectionMode, Node};
use bruit_sim::Violation;

use super::*;

/// Starts four voters, so the quorum is three. Returns the cluster, one follower, and the remaining members.
fn four_voters(seed: u64) -> Result<(Lan, u32, Vec<u32>), Violation> {
    let mut config = config();
    config.election.mode = ElectionMode::Lease;
    let mut lan = Lan::configured(seed, 4, &config)?;
    lan.set_roster(0, voters(0..4))?;
    lan.until(secs(30), has_leader)?;

    let leader = lan.sim.cluster().leaders().next().expect("a leader exists").0;
    let leaver = (leader + 1) % 4;
    Ok((lan, leaver, (0..4).filter(|index| *index != leaver).collect()))
}

fn has_leader(cluster: &Cluster<Node>) -> bool {
    cluster.leaders().next().is_some()
}

fn count(node: &Node) -> usize {
    node.quorum().roster().map_or(0, |roster| roster.nodes.values().filter(|seat| seat.voter).count())
}

/// Crashes one of the three remaining members. Returns whether the last two have a leader.
fn has_leader_after_crash(lan: &mut Lan, others: &[u32]) -> Result<bool, Violation> {
    lan.sim.crash(Index(others[0]))?;
    lan.sim.run_for(secs(60))?;
    Ok(has_leader(lan.sim.cluster()))
}

// Rule E18: only a permanent leave removes a vote.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn voter_that_leaves_permanently_loses_its_vote() -> Checked {
    for (seed, waits) in (740..).zip([true, false]) {
        let (mut lan, leaver, others) = four_voters(seed)?;
        lan.command(leaver, Command::GiveUpVote)?.expect("other voters remain");
        if waits {
            lan.until(secs(20), |cluster| {
                let node = cluster.node(Index(leaver));
                node.is_some_and(|node| !node.quorum().gives_up_vote())
            })?;
            assert_eq!(count(lan.node(leaver)), 3, "the leaver has the new roster");
        } else {
            lan.sim.run_for(secs(1))?;
        }

        lan.leave(leaver)?;
        let remaining = others.clone();
        lan.until(secs(20), |cluster| {
            remaining.iter().all(|index| cluster.node(Index(*index)).is_some_and(|node| count(node) == 3))
        })?;
        assert!(has_leader_after_crash(&mut lan, &others)?, "two of three are a majority");

        // The member rejoins as a non-voter.
        lan.sim.crash(Index(leaver))?;
        lan.sim.restart(Index(leaver), Memory::Disk)?;
        lan.sim.run_for(secs(30))?;
        assert_eq!([leaver, others[1]].map(|index| count(lan.node(index))), [3; 2]);
        assert!(!lan.node(leaver).quorum().votes(id(leaver)) && lan.node(leaver).member_count() == 3);
    }
    Ok(())
}

// Rule E18: only a permanent leave removes a vote.
#[test]
fn voter_that_leaves_temporarily_keeps_its_vote() -> Checked {
    let (mut lan, leaver, others) = four_voters(742)?;
    lan.leave(leaver)?;
    lan.sim.run_for(secs(20))?;
    assert_eq!(count(lan.node(others[1])), 4);
    assert!(!has_leader_after_crash(&mut lan, &others)?, "two of four are no majority");
    Ok(())
}
