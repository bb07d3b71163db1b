//! Equal seeds give equal traces: twice in one process, on every machine (the golden hashes), with and
//! without checks, and from a fork.

mod rare_branches;

use core::ops::Range;
use core::time::Duration;

use bruit_core::broadcast::{Order, PersistSeen};
use bruit_core::{BroadcastConfig, Config, Node, Time};
use bruit_sim::{Index, Memory, NetworkConfig, Partition, Random, Release, Sim, Violation};

use crate::golden::compare_or_write;
use crate::support::{Checked, Notices, indices, link, millis, secs};

fn sim(seed: u64) -> Result<Sim<Node>, Violation> {
    sim_with(seed, Config::lan("golden"))
}

fn sim_with(seed: u64, config: Config) -> Result<Sim<Node>, Violation> {
    let mut sim =
        Sim::new(seed, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("the config is valid"));
    sim.set_network(NetworkConfig::uniform(link().with_loss(30_000)))?;
    sim.spawn_many(8)?;
    Ok(sim)
}

/// Injects about a minute of random faults, generated from the seed.
fn faults(sim: &mut Sim<Node>) -> Checked {
    let mut random = Random::new(sim.seed(), 9, 0);
    for _ in 0..12 {
        let index = Index(u32::try_from(random.below(8)).expect("the value fits"));
        match random.below(5) {
            0 => sim.crash(index)?,
            1 => sim.restart(index, Memory::Disk)?,
            2 => sim.pause(index)?,
            3 => sim.resume(index, Release::Random)?,
            _ => {
                let half = u32::try_from(random.between(1, 7)).expect("the value fits");
                sim.partition(&Partition::Split { groups: vec![indices(0..half)] })?;
            }
        }

        sim.run_for(millis(random.between(100, 8_000)))?;
        sim.heal_all()?;
    }

    sim.run_for(secs(10))
}

fn hash(seed: u64) -> Result<u64, Violation> {
    let mut sim = sim(seed)?;
    faults(&mut sim)?;
    Ok(sim.trace_hash())
}

#[test]
fn trace_hash_is_determined_by_seed() -> Checked {
    let first = hash(500)?;
    assert_eq!(first, hash(500)?);
    assert_ne!(first, hash(501)?);
    Ok(())
}

#[test]
fn checks_do_not_change_the_trace() -> Checked {
    let plain = hash(502)?;
    let mut sim = sim(502)?;
    sim.check(Notices::default());
    sim.check_purity(7);
    faults(&mut sim)?;
    assert_eq!(sim.trace_hash(), plain);
    Ok(())
}

#[test]
fn cloned_simulation_produces_same_trace() -> Checked {
    let mut original = sim(503)?;
    original.run_for(Duration::from_millis(4_321))?;
    let mut fork = original.clone();
    faults(&mut original)?;
    faults(&mut fork)?;
    assert_eq!(original.trace_hash(), fork.trace_hash());
    Ok(())
}

#[test]
fn parallel_runs_produce_same_traces_as_sequential_runs() -> Checked {
    let sequential: Vec<u64> = (504..508).map(hash).collect::<Result<_, _>>()?;
    let threads: Vec<_> = (504..508).map(|seed| std::thread::spawn(move || hash(seed))).collect();
    let parallel: Vec<u64> = threads
        .into_iter()
        .map(|thread| thread.join().expect("no thread panicked"))
        .collect::<Result<_, _>>()?;
    assert_eq!(sequential, parallel);
    Ok(())
}

/// Runs a broadcast preset under faults and returns the trace hash. The seeds cover fragmented messages, both
/// delivery orders and duplicate processes.
fn hash_of_broadcasts(seed: u64) -> Result<u64, Violation> {
    let preset = match seed % 4 {
        0 => BroadcastConfig::relay(),
        1 => BroadcastConfig::bimodal(),
        2 => BroadcastConfig::push_ack(),
        _ => BroadcastConfig::pull(),
    };
    let order = if seed % 8 < 4 { Order::Arrival } else { Order::Origin };
    let persist_seen = if seed.is_multiple_of(3) { PersistSeen::BeforeDelivery } else { PersistSeen::Never };
    let broadcast =
        with!(preset, order = order, persist_seen = persist_seen, prefer_zone = seed.is_multiple_of(5));
    let mut sim = sim_with(seed, with!(Config::lan("golden"), broadcast = broadcast))?;

    let mut random = Random::new(seed, 10, 0);
    for _ in 0..30 {
        sim.run_for(millis(random.between(50, 2_000)))?;
        let running: Vec<Index> = sim.cluster().running().collect();
        let node = running[usize::try_from(random.below(running.len() as u64)).expect("the value fits")];
        let index = Index(u32::try_from(random.below(8)).expect("the value fits"));
        match random.below(12) {
            0 => sim.crash(index)?,
            1 => sim.restart(index, Memory::Amnesia)?,
            2 => _ = sim.clone_process(node)?,
            3 => _ = sim.partition(&Partition::Split { groups: vec![indices(0..4)] })?,
            4 => sim.heal_all()?,
            5 => sim.broadcast(node, 9_000)?,
            _ => sim.broadcast(node, 200)?,
        }
    }

    sim.heal_all()?;
    sim.run_for(secs(20))?;
    Ok(sim.trace_hash())
}

#[test]
fn membership_traces_match_their_golden_hashes() -> Checked {
    golden("golden/membership.txt", 600..624, hash)
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn broadcast_traces_match_their_golden_hashes() -> Checked {
    golden("golden/broadcast.txt", 700..740, hash_of_broadcasts)
}

fn golden(file: &str, seeds: Range<u64>, hash: impl Fn(u64) -> Result<u64, Violation>) -> Checked {
    let lines = seeds.map(|seed| Ok(format!("{seed} {:016x}\n", hash(seed)?)));
    compare_or_write(file, &lines.collect::<Result<String, Violation>>()?);
    Ok(())
}
