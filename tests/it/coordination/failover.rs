//! The guarantees of the preset `fast`, with six members and 60 shards, with and without a lease term.
//!
//! `BRUIT_FAILOVER_SEEDS` sets the number of seeds. With `--nocapture`, the tests print their figures.

use core::error::Error;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bruit::tokio::{Builder, Shard, ShardSet, TaskResult};
use bruit_core::election::Leadership;
use bruit_core::shards::ShardChange;
use bruit_core::{Config, ElectionMode, Node, Notice, Time};
use bruit_sim::checks::Checks;
use bruit_sim::tokio::Host;
use bruit_sim::{Cluster, Index, Join, Memory, NetworkConfig, Op, Release, Spawn, Violation};

use crate::support::{Checked, Lan, ROUND_TRIP, indices, link, millis, secs};

const MEMBERS: u32 = 6;
const SHARDS: u16 = 60;
/// A member that owns shards, and does not vote.
const WORKER: Index = Index(4);
const LOSS_PPM: u32 = 250_000;

fn seeds() -> Range<u64> {
    0..std::env::var("BRUIT_FAILOVER_SEEDS").map_or(3, |text| text.parse().expect("a number"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Term {
    Short,
    WholeLease,
}

/// Returns a cluster in which all shards are owned, at a random point of their renewal cycles.
fn cluster(seed: u64, term: Term) -> Result<Lan, Violation> {
    let mut config = Config::fast("test");
    config.election.mode = ElectionMode::Lease;
    if term == Term::Short {
        config.election.lease_term = Some(config.election.patience);
    }

    let node_config = config.clone();
    let node_of =
        move |boot| Node::new(boot, node_config.clone(), Time::ZERO).expect("the settings are valid");
    let mut lan = Lan::with_nodes(seed, &config, node_of, Checks::new(&config, ROUND_TRIP, 0))?;
    lan.sim.set_disk_delay(millis(5));
    lan.sim.apply(Op::NameVoters { voters: 3 })?;
    lan.sim.apply(Op::Reboots)?;
    for _ in 0..MEMBERS {
        lan.sim.spawn(Spawn::new().join(Join::First(3)))?;
    }

    lan.sim.apply(Op::OpenShards { name: "work".into(), count: SHARDS, min_members: 1, ttl: None })?;
    lan.sim.run_for(secs(20) + millis(seed * 7_919 % 5_000))?;
    assert!(are_all_owned(lan.sim.cluster()), "seed {seed}");
    lan.notices.clear();
    Ok(lan)
}

fn are_all_owned(cluster: &Cluster<Node>) -> bool {
    let sets = cluster.nodes().filter_map(|(_, node)| node.shards("work"));
    sets.map(|set| set.owned().count()).sum::<usize>() == usize::from(SHARDS)
}

fn leader(lan: &Lan) -> Index {
    lan.sim.cluster().leaders().next().expect("a member leads")
}

fn count(lan: &Lan, is_counted: fn(&Notice<'_>) -> bool) -> usize {
    lan.notices.all().iter().filter(|(.., notice)| is_counted(notice)).count()
}

fn lost_shards(lan: &Lan) -> usize {
    count(lan, |notice| matches!(notice, Notice::Shard { change: ShardChange::Lost { .. }, .. }))
}

/// Asserts that all shards have an owner again within `bound` of the start of a fault.
fn assert_failover(name: &str, bound: Duration, fault: fn(&mut Lan) -> Checked) -> Checked {
    for term in [Term::Short, Term::WholeLease] {
        let mut gaps = Vec::new();
        for seed in seeds() {
            let mut lan = cluster(seed, term)?;
            let start = lan.sim.now();
            fault(&mut lan)?;
            assert!(!are_all_owned(lan.sim.cluster()), "the fault hits an owner");

            lan.until(bound * 10, are_all_owned)?;
            gaps.push((lan.sim.now().since(start), seed));
        }

        gaps.sort();
        let (median, _) = gaps[gaps.len() / 2];
        let (longest, seed) = gaps[gaps.len() - 1];
        println!("{name}, {term:?}: median {median:.1?}, maximum {longest:.1?}");
        assert!(longest <= bound, "{name}, {term:?}, seed {seed}: {longest:?}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn shards_are_owned_within_six_seconds_of_an_owners_crash() -> Checked {
    assert_failover("an owner's crash", secs(6), |lan| lan.sim.crash(WORKER))
}

#[test]
#[ignore = "long"]
fn shards_are_owned_within_seven_seconds_of_the_leaders_crash() -> Checked {
    assert_failover("the leader's crash", secs(7), |lan| lan.sim.crash(leader(lan)))
}

#[test]
#[ignore = "long"]
fn shards_are_owned_within_eight_seconds_of_a_power_loss() -> Checked {
    assert_failover("a power loss of 1 s", secs(8), |lan| {
        for index in indices(0..MEMBERS) {
            lan.sim.crash(index)?;
        }
        lan.sim.run_for(secs(1))?;
        for index in indices(0..MEMBERS) {
            lan.sim.restart(index, Memory::Disk)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "long"]
fn pause_of_two_and_a_half_seconds_costs_no_shard() -> Checked {
    for (seed, term) in seeds().flat_map(|seed| [(seed, Term::Short), (seed, Term::WholeLease)]) {
        let mut lan = cluster(seed, term)?;
        for paused in [WORKER, leader(&lan)] {
            lan.sim.pause(paused)?;
            lan.sim.run_for(millis(2_500))?;
            lan.sim.resume(paused, Release::Random)?;
            lan.sim.run_for(secs(10))?;
            assert_eq!(lost_shards(&lan), 0, "seed {seed}, {term:?}, {paused}");
        }
    }
    Ok(())
}

/// Each seed adds two minutes, up to an hour for each term.
#[test]
#[ignore = "deep"]
fn loss_of_a_quarter_of_the_datagrams_costs_no_shard() -> Checked {
    for term in [Term::Short, Term::WholeLease] {
        let mut elections = 0;
        for seed in seeds().take(30) {
            let mut lan = cluster(seed, term)?;
            lan.sim.set_network(NetworkConfig::uniform(link().with_loss(LOSS_PPM)))?;
            lan.sim.run_for(secs(120))?;

            assert_eq!(lost_shards(&lan), 0, "seed {seed}, {term:?}");
            elections +=
                count(&lan, |notice| matches!(notice, Notice::Leadership(Leadership::Leading { .. })));
        }
        println!("packet loss, {term:?}: {elections} elections");
    }
    Ok(())
}

/// What the owners of all shards have done.
#[derive(Debug, Default)]
struct Work {
    /// The highest token with which each shard was worked on.
    tokens: BTreeMap<u16, u64>,
    overlaps: u64,
    commits: u64,
}

type SharedWork = Arc<Mutex<Work>>;

impl Work {
    fn record(&mut self, shard: u16, token: u64) {
        let highest = self.tokens.entry(shard).or_default();
        self.overlaps += u64::from(token < *highest);
        *highest = token.max(*highest);
    }
}

async fn write_checkpoints(shard: Shard, work: SharedWork) -> TaskResult {
    let key = format!("last/{}", shard.number());
    while let Some(token) = shard.token() {
        work.lock().expect("no task panicked").record(shard.number(), token);
        shard.registers().put_json(&key, &token).await?;
        work.lock().expect("no task panicked").commits += 1;
        _ = tokio::time::timeout(millis(500), shard.ended()).await;
    }
    Ok(())
}

async fn member(host: Host, work: SharedWork) -> Result<(), Box<dyn Error>> {
    let shutdown = host.shutdown();
    let bruit = Builder::from_env()?.connect().await?;
    assert_eq!(bruit.read(|node| node.config().election.lease), Config::fast("any").election.lease);
    bruit.spawn_shards(ShardSet::new("work", 8), move |shard| write_checkpoints(shard, work.clone()))?;

    shutdown.await;
    bruit.leave(secs(5)).await?;
    Ok(())
}

#[test]
#[ignore = "deep"]
fn random_faults_give_no_shard_two_owners() {
    for term in ["500ms", "off"] {
        bruit_sim::tokio::check(SharedWork::default, member)
            .env("BRUIT_PRESET", "fast")
            .env("BRUIT_LEASE_TERM", term)
            .seeds(seeds())
            .warm_up(secs(10))
            .timer_resolution(millis(100))
            .always("no owner works after its successor", |run| {
                run.state().lock().expect("no task panicked").overlaps == 0
            })
            .progress("checkpoints", |run| run.state().lock().expect("no task panicked").commits)
            .run();
    }
}
