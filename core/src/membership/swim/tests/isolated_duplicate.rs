//! Conflicts between a process that has been isolated since its start and a serving member with the same id
//! (rule A2b).

use crate::api::boot::Phase;
use crate::api::command::Command;
use crate::api::config::Config;
use crate::base::id::NodeId;
use crate::tests::lan::{Lan, addr, boot};

const SECOND: u64 = 1_000_000_000;
/// The key and address of the isolated process, whose id is 2.
const ISOLATED: u64 = 102;

/// Starts the isolated process, and five seconds later a cluster of members 1 and 2. `clock` is the isolated
/// process's wall-clock time. The true time is 100 s.
fn lan(clock: u64, seeds: &[u64]) -> Lan {
    let mut lan = Lan::new(0);
    let config = Config::lan("test");
    let mut isolated = boot(2, clock);
    isolated.addr = addr(ISOLATED);
    lan.start_with_seeds(ISOLATED, isolated, &config, seeds);
    lan.inbound_blocked.push(ISOLATED);
    lan.run(5_000);

    lan.start(boot(1, 105 * SECOND), &config);
    lan.start(boot(2, 105 * SECOND), &config);
    lan.run(1_000);
    lan.inbound_blocked.clear();
    lan
}

fn assert_the_serving_member_stays(mut lan: Lan) {
    lan.run(30_000);
    assert_eq!([lan.nodes[&2].phase(), lan.nodes[&ISOLATED].phase()], [Phase::Running, Phase::Ended]);
    let member = lan.nodes[&1].members().find(|member| member.id == NodeId(2));
    assert_eq!(member.map(|member| member.addr), Some(addr(2)));
}

#[test]
fn isolated_duplicate_yields_regardless_of_its_clock() {
    for clock in [1, 100 * SECOND, 1_000 * SECOND] {
        assert_the_serving_member_stays(lan(clock, &[1]));
    }
}

#[test]
fn isolated_duplicate_yields_whichever_side_makes_contact() {
    for (initiator, target) in [(ISOLATED, 1), (ISOLATED, 2), (1, ISOLATED), (2, ISOLATED)] {
        let mut lan = lan(100 * SECOND, &[]);
        lan.command(initiator, Command::AddPeer(addr(target)));
        assert_the_serving_member_stays(lan);
    }
}

#[test]
fn duplicate_that_met_another_member_first_is_the_survivor() {
    let mut lan = lan(100 * SECOND, &[]);
    let config = Config::lan("test");
    lan.start_with_seeds(3, boot(3, 106 * SECOND), &config, &[ISOLATED]);
    lan.nodes.remove(&2);
    lan.nodes.remove(&1);
    lan.run(1_000);

    lan.start(boot(1, 107 * SECOND), &config);
    lan.start(boot(2, 107 * SECOND), &config);
    lan.run(1_000);

    lan.command(3, Command::AddPeer(addr(1)));
    lan.run(30_000);
    assert_eq!([lan.nodes[&2].phase(), lan.nodes[&ISOLATED].phase()], [Phase::Ended, Phase::Running]);
}

// Rule A2a.
#[test]
fn duplicate_that_loses_contact_during_its_wait_yields_to_the_live_holder() {
    let config = Config::lan("test");
    let mut lan = Lan::with(2, &config);
    lan.run(3_000);

    // The duplicate learns that its id is in use, and then receives nothing until it has taken the id.
    let mut duplicate = boot(2, 100 * SECOND);
    duplicate.addr = addr(ISOLATED);
    lan.start_with_seeds(ISOLATED, duplicate, &config, &[1]);
    lan.run(100);
    lan.inbound_blocked.push(ISOLATED);
    lan.run(10_000);
    assert_eq!(lan.nodes[&ISOLATED].phase(), Phase::Running);

    lan.inbound_blocked.clear();
    assert_the_serving_member_stays(lan);
}
