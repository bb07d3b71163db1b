//! Short scenarios for branches that the pinned fault plans do not reach.
//!
//! Each one asserts the effect of its branch, so that its hash cannot lose its meaning unnoticed.

use bruit_core::broadcast::Order;
use bruit_core::election::Leadership;
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::{Command, Config, ElectionMode, Node, NodeId, Notice, Phase, Time, Write, virtual_addr};
use bruit_sim::checks::Checks;
use bruit_sim::{Epochs, Index, Memory, Partition, Violation};

use crate::golden::compare_or_write;
use crate::support::{Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, lan, millis, secs};

type Scenario = fn() -> Result<Lan, Violation>;

const SCENARIOS: [(&str, Scenario); 7] = [
    ("saved-votes-are-resumed", saved_votes_are_resumed),
    ("sole-voter-resumes", sole_voter_resumes),
    ("rejoin-voids-saved-votes", rejoin_voids_saved_votes),
    ("truncated-response-is-continued", truncated_response_is_continued),
    ("table-is-full", table_is_full),
    ("handover-is-resumed", handover_is_resumed),
    ("poll-follows-an-overflow", poll_follows_an_overflow),
];

#[test]
fn rare_branches_match_their_golden_hashes() -> Checked {
    let mut hashes = String::new();
    for (name, scenario) in SCENARIOS {
        hashes += &format!("{name} {:016x}\n", scenario()?.sim.trace_hash());
    }

    compare_or_write("golden/branches.txt", &hashes);
    Ok(())
}

/// Starts a cluster without the simulator's checks, which do not expect commands from outside a plan.
fn start(members: u32, config: &Config) -> Result<Lan, Violation> {
    let checks = Checks::new(config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&[]);
    let node_config = config.clone();
    let node_of = move |boot| Node::new(boot, node_config.clone(), Time::ZERO).expect("valid settings");

    let mut lan = Lan::with_nodes(1, config, node_of, checks)?;
    lan.sim.set_epochs(Epochs::Clock);
    lan.sim.spawn_many(members)?;
    lan.until_converged(secs(10))?;
    lan.sim.run_for(secs(10))?;
    Ok(lan)
}

fn accept(lan: &mut Lan, member: u32, command: Command) -> Checked {
    lan.command(member, command)?.expect("the command is accepted");
    Ok(())
}

/// Starts durable voters, and runs until their leader knows the locks.
fn start_voters(count: u32) -> Result<Lan, Violation> {
    let mut config = lan();
    config.election.mode = ElectionMode::Lease;

    let mut lan = start(count, &config)?;
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("n{id}")).addr(virtual_addr(id)));
    let roster = Roster { nodes: (1..=count.into()).map(seat).collect(), ..Roster::default() };
    accept(&mut lan, 0, Command::ChangeRoster(RosterChange::Replace(roster)))?;
    lan.sim.run_for(config.election.lease * 8)?;
    Ok(lan)
}

fn leave(lan: &mut Lan, member: u32) -> Checked {
    accept(lan, member, Command::Leave { within: secs(2) })?;
    lan.sim.run_for(secs(3))
}

fn restart(lan: &mut Lan, member: u32) -> Checked {
    lan.sim.crash(Index(member))?;
    lan.sim.restart(Index(member), Memory::Disk)?;
    lan.sim.run_for(secs(2))
}

fn abstains(lan: &Lan, member: u32) -> bool {
    let node = lan.node(member);
    node.startup_wait(node.now()).is_some()
}

fn saved_votes_are_resumed() -> Result<Lan, Violation> {
    let mut lan = start_voters(3)?;
    for member in 0..3 {
        leave(&mut lan, member)?;
        restart(&mut lan, member)?;
        assert!(!abstains(&lan, member));
        lan.sim.run_for(secs(10))?;
    }
    Ok(lan)
}

fn sole_voter_resumes() -> Result<Lan, Violation> {
    let mut lan = start_voters(1)?;
    leave(&mut lan, 0)?;
    restart(&mut lan, 0)?;

    core::assert_matches!(lan.node(0).election().leadership(), Leadership::Leading { .. });
    Ok(lan)
}

fn rejoin_voids_saved_votes() -> Result<Lan, Violation> {
    let mut lan = start_voters(3)?;
    leave(&mut lan, 1)?;
    lan.sim.run_for(lan.config.election.lease * 2)?;

    accept(&mut lan, 1, Command::Join { seeds: vec![virtual_addr(1)] })?;
    lan.sim.run_for(secs(1))?;
    restart(&mut lan, 1)?;
    assert!(abstains(&lan, 1));

    lan.sim.run_for(secs(20))?;
    Ok(lan)
}

fn writes(prefix: &str, count: u32) -> Vec<Write> {
    (0..count).map(|key| Write::put(format!("{prefix}{key}"), [7; 1_000])).collect()
}

/// A member misses more writes than one response holds, which is 256 KiB.
fn truncated_response_is_continued() -> Result<Lan, Violation> {
    let mut lan = start(3, &lan())?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(2)] })?;
    lan.sim.run_for(secs(20))?;

    for batch in writes("key", 700).chunks(20) {
        accept(&mut lan, 0, Command::Kv(batch.to_vec()))?;
        lan.sim.run_for(millis(100))?;
    }

    lan.sim.run_for(secs(20))?;
    lan.sim.heal_all()?;
    lan.sim.run_for(secs(40))?;
    assert!((0..700).all(|key| lan.node(2).kv().get(&format!("key{key}")).is_some()));
    Ok(lan)
}

/// Each member has written as much as it may. Together, that is more than a table holds.
fn table_is_full() -> Result<Lan, Violation> {
    let mut config = lan();
    config.store.quota_bytes = 16 << 10;

    let mut lan = start(6, &config)?;
    for member in 0..6 {
        accept(&mut lan, member, Command::Kv(writes(&format!("{member}/"), 15)))?;
    }

    lan.sim.run_for(secs(20))?;
    assert!(lan.node(0).stats().kv_refused > 0);
    Ok(lan)
}

/// Member 2 has a long map to hand over, and is still leaving when member 1 asks it to take its keys.
fn handover_is_resumed() -> Result<Lan, Violation> {
    let mut config = lan();
    config.store.keep_left = true;

    let mut lan = start(3, &config)?;
    accept(&mut lan, 0, Command::Kv(writes("key", 1)))?;
    lan.sim.run_for(secs(5))?;

    lan.sim.set_uplink_rate(Index(2), 500, 64 << 10)?;
    lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(1) })?;
    for batch in writes("map", 200).chunks(20) {
        accept(&mut lan, 2, Command::Write(batch.to_vec()))?;
    }
    accept(&mut lan, 2, Command::Leave { within: secs(20) })?;
    lan.sim.run_for(secs(2))?;

    accept(&mut lan, 1, Command::Kv(writes("late", 1)))?;
    accept(&mut lan, 1, Command::Leave { within: secs(20) })?;
    lan.sim.run_for(secs(21))?;

    assert!(lan.node(1).phase() != Phase::Running && lan.node(0).kv().get("late0").is_some());
    Ok(lan)
}

fn poll_follows_an_overflow() -> Result<Lan, Violation> {
    let mut config = lan();
    config.broadcast.order = Order::Origin;
    config.broadcast.lost_after = secs(3);
    config.broadcast.cache_bytes_max = 256 << 10;
    config.broadcast.pending_bytes_max = 64 << 10;

    let mut lan = start(4, &config)?;
    for number in 0..2_500 {
        match number {
            100 => _ = lan.sim.partition(&Partition::Isolate { nodes: vec![Index(3)] })?,
            600 => lan.sim.heal_all()?,
            _ => {}
        }
        lan.sim.broadcast(Index(0), 1_000)?;
        lan.sim.run_for(millis(4))?;
    }

    lan.sim.run_for(secs(10))?;
    assert!(lan.notices.has(3, |notice| matches!(notice, Notice::Lost { .. })));
    Ok(lan)
}
