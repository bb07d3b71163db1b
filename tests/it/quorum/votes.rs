//! Voters that leave temporarily, and voters that leave permanently (rule E18).

use bruit_core::{ElectionMode, Node};
use bruit_sim::Violation;

use super::*;

/// Four voters, so that three must be up. Returns one that does not lead, and the other ones.
fn four(seed: u64) -> Result<(Lan, u32, Vec<u32>), Violation> {
    let mut config = config();
    config.election.mode = ElectionMode::Lease;
    let mut lan = Lan::configured(seed, 4, &config)?;
    lan.set_roster(0, voters(0..4))?;
    lan.until(secs(30), is_led)?;
    let leader = lan.sim.cluster().leaders().next().expect("it was just seen").0;
    let leaver = (leader + 1) % 4;
    Ok((lan, leaver, (0..4).filter(|index| *index != leaver).collect()))
}

fn is_led(cluster: &Cluster<Node>) -> bool {
    cluster.leaders().next().is_some()
}

fn count(node: &Node) -> usize {
    node.quorum().roster().map_or(0, |roster| roster.nodes.values().filter(|seat| seat.voter).count())
}

/// Crashes one more, and says whether the last two can lead.
fn two_of_them_lead(lan: &mut Lan, others: &[u32]) -> Result<bool, Violation> {
    lan.sim.crash(Index(others[0]))?;
    lan.sim.run_for(secs(60))?;
    Ok(is_led(lan.sim.cluster()))
}

// Rule E18.
#[test]
#[ignore = "long"]
fn a_voter_that_leaves_for_good_no_longer_counts() -> Checked {
    for (seed, waits) in (740..).zip([true, false]) {
        let (mut lan, leaver, others) = four(seed)?;
        lan.command(leaver, Command::GiveUpVote)?.expect("others vote, too");
        if waits {
            lan.until(secs(20), |cluster| {
                let node = cluster.node(Index(leaver));
                node.is_some_and(|node| !node.quorum().gives_up_vote())
            })?;
            assert_eq!(count(lan.node(leaver)), 3, "it knows that its vote is gone");
        } else {
            lan.sim.run_for(secs(1))?;
        }
        lan.leave(leaver)?;
        let rest = others.clone();
        lan.until(secs(20), |cluster| {
            rest.iter().all(|index| cluster.node(Index(*index)).is_some_and(|node| count(node) == 3))
        })?;
        assert!(two_of_them_lead(&mut lan, &others)?, "two of three are a majority");
        // It comes back as a member without a vote.
        lan.sim.crash(Index(leaver))?;
        lan.sim.restart(Index(leaver), Memory::Disk)?;
        lan.sim.run_for(secs(30))?;
        assert_eq!([leaver, others[1]].map(|index| count(lan.node(index))), [3; 2]);
        assert!(!lan.node(leaver).quorum().votes(id(leaver)) && lan.node(leaver).member_count() == 3);
    }
    Ok(())
}

// Rule E18.
#[test]
fn a_voter_that_leaves_still_counts() -> Checked {
    let (mut lan, leaver, others) = four(742)?;
    lan.leave(leaver)?;
    lan.sim.run_for(secs(20))?;
    assert_eq!(count(lan.node(others[1])), 4);
    assert!(!two_of_them_lead(&mut lan, &others)?, "two of four are no majority");
    Ok(())
}
