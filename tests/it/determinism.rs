//! Equal seeds give equal traces: twice in one process, on every machine (the golden hashes), with and
//! without checks, and from a fork.

mod rare_branches;

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use bruit_core::broadcast::{Order, PersistSeen};
use bruit_core::{BroadcastConfig, Config, Node, Time};
use bruit_sim::faults::Generator;
use bruit_sim::faults::trial::{self, Verdict};
use bruit_sim::{Index, Memory, NetworkConfig, Op, Partition, Random, Release, Sim, Violation};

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
    golden("golden.txt", 600..624, hash)
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn broadcast_traces_match_their_golden_hashes() -> Checked {
    golden("golden-broadcast.txt", 700..740, hash_of_broadcasts)
}

/// The seeds whose trace hashes are stored as golden values. Together, their fault plans contain every kind
/// of operation that can be generated. Most plans use few members, to keep the test fast.
const PINNED_SEEDS: [(Generator, &[u64]); 11] = [
    (Generator::Basic, &[13, 15, 32]),
    (Generator::Wide, &[3, 106, 140]),
    (Generator::Elections, &[48]),
    (Generator::Generations, &[15, 78]),
    (Generator::Topology, &[64, 114, 117]),
    (Generator::Store, &[54]),
    (Generator::Locks, &[64]),
    (Generator::Mixed, &[67, 81, 113, 182, 197, 309, 330]),
    (Generator::Restarts, &[8, 15]),
    (Generator::Procedures, &[0, 2, 15]),
    (Generator::Age, &[1]),
];

/// Returns the names of the operations in a seed's plan, including nested ones.
fn operations(generator: Generator, seed: u64) -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    let mut pending: Vec<Op> = generator.plan(seed).acts.into_iter().map(|act| act.op).collect();

    while let Some(op) = pending.pop() {
        names.insert(op.name());
        if let Op::Every { ops, .. } = op {
            pending.extend(ops);
        } else if let Op::AwaitLeader { then, .. } = op {
            pending.push(*then);
        }
    }
    names
}

#[test]
fn golden_fault_plans_cover_every_kind_of_operation() {
    let mut pinned = BTreeSet::new();
    for (generator, seeds) in PINNED_SEEDS {
        pinned.extend(seeds.iter().flat_map(|seed| operations(generator, *seed)));
    }

    // The rarest operations occur in about one plan in 40, so 800 plans show all of them.
    for (generator, _) in PINNED_SEEDS {
        for seed in 0..100 {
            let missing = &operations(generator, seed) - &pinned;
            assert!(missing.is_empty(), "no pinned plan has {missing:?}; pin one such as {generator} {seed}");
        }
    }
}

#[test]
fn golden_fault_plans_are_distinct() {
    let mut plans = Vec::new();
    for (generator, seeds) in PINNED_SEEDS {
        for &seed in seeds {
            let plan = generator.plan(seed);
            assert!(!plans.contains(&plan), "{generator} {seed} repeats another pinned plan");
            plans.push(plan);
        }
    }
}

/// Runs the fault plans of `PINNED_SEEDS` with all checks, and compares the trace hashes with the stored
/// values.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn fault_plan_traces_match_their_golden_hashes() {
    let mut hashes = String::new();
    let mut exercised = BTreeSet::new();

    for (plans, seeds) in PINNED_SEEDS {
        for &seed in seeds {
            let outcome = trial::run(&plans.plan(seed), Vec::new());
            if let Verdict::Violated(violation) = outcome.verdict {
                panic!("check violated in `bruit-sim replay {seed} --plans {plans}`: {violation}");
            }
            exercised.extend(outcome.judged.iter().filter(|(_, times)| *times > 0).map(|(check, _)| *check));
            hashes += &format!("{plans} {seed} {:016x}\n", outcome.trace.value());
        }
    }

    for (check, feature) in [
        ("CK5", "the KV store"),
        ("CE1", "the election"),
        ("CE4", "locks"),
        ("CE8", "load"),
        ("CH1", "shards"),
        ("CR1", "registers"),
    ] {
        assert!(exercised.contains(check), "no pinned plan exercises {feature} ({check}); pin more seeds");
    }
    compare_or_write("golden-plans.txt", &hashes);
}

fn golden(file: &str, seeds: Range<u64>, hash: impl Fn(u64) -> Result<u64, Violation>) -> Checked {
    let lines = seeds.map(|seed| Ok(format!("{seed} {:016x}\n", hash(seed)?)));
    compare_or_write(file, &lines.collect::<Result<String, Violation>>()?);
    Ok(())
}

/// Compares the hashes with those pinned in `file`. With `BRUIT_GOLDEN=write`, rewrites the file instead.
fn compare_or_write(file: &str, hashes: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("it").join(file);
    if std::env::var_os("BRUIT_GOLDEN").is_some_and(|mode| mode == "write") {
        fs::write(path, hashes).expect("the file can be written");
        return;
    }
    let pinned = fs::read_to_string(path).expect("the file is part of the repository");
    assert!(
        hashes.lines().eq(pinned.lines()),
        "trace hashes differ from {file}:\n{hashes}If the behaviour changed on purpose, rerun with BRUIT_GOLDEN=write."
    );
}
