//! A process that has been alone since its start, and the serving member of the same name (rule A2b).

use crate::api::boot::Phase;
use crate::api::command::Command;
use crate::base::id::NodeId;
use crate::config::Config;
use crate::lan::{Lan, addr, boot};

const SECOND: u64 = 1_000_000_000;
/// The key and the address of the process that has met nobody. Its id is 2.
const LONE: u64 = 102;

/// Starts the lone process, and five seconds later a cluster with members 1 and 2. `clock` is the wall clock of
/// the lone process, for which 100 s is correct.
fn lan(clock: u64, seeds: &[u64]) -> Lan {
    let (mut lan, config) = (Lan::new(0), Config::lan("test"));
    let mut lone = boot(2, clock);
    lone.addr = addr(LONE);
    lan.start_with_seeds(LONE, lone, &config, seeds);
    lan.deaf.push(LONE);
    lan.run(5_000);
    lan.start(boot(1, 105 * SECOND), &config);
    lan.start(boot(2, 105 * SECOND), &config);
    lan.run(1_000);
    lan.deaf.clear();
    lan
}

fn assert_the_serving_member_stays(mut lan: Lan) {
    lan.run(30_000);
    assert_eq!([lan.nodes[&2].phase(), lan.nodes[&LONE].phase()], [Phase::Running, Phase::Ended]);
    let member = lan.nodes[&1].members().find(|member| member.id == NodeId(2));
    assert_eq!(member.map(|member| member.addr), Some(addr(2)));
}

#[test]
fn a_lone_process_that_reaches_its_seed_late_yields_whatever_its_clock() {
    for clock in [1, 100 * SECOND, 1_000 * SECOND] {
        assert_the_serving_member_stays(lan(clock, &[1]));
    }
}

#[test]
fn a_lone_process_yields_whichever_side_makes_the_contact() {
    for (caller, called) in [(LONE, 1), (LONE, 2), (1, LONE), (2, LONE)] {
        let mut lan = lan(100 * SECOND, &[]);
        lan.command(caller, Command::AddPeer(addr(called)));
        assert_the_serving_member_stays(lan);
    }
}

#[test]
fn a_founder_outranks_a_namesake_that_meets_a_member_later() {
    let mut lan = lan(100 * SECOND, &[]);
    let config = Config::lan("test");
    lan.start_with_seeds(3, boot(3, 106 * SECOND), &config, &[LONE]);
    lan.nodes.remove(&2);
    lan.nodes.remove(&1);
    lan.run(1_000);
    lan.start(boot(1, 107 * SECOND), &config);
    lan.start(boot(2, 107 * SECOND), &config);
    lan.run(1_000);
    lan.command(3, Command::AddPeer(addr(1)));
    lan.run(30_000);
    assert_eq!([lan.nodes[&2].phase(), lan.nodes[&LONE].phase()], [Phase::Ended, Phase::Running]);
}
