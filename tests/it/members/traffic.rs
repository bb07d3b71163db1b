//! The messages of a healthy cluster: probes, gossip and forwarding.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bruit_core::wire::{Alive, Kind, Message, Swim};
use bruit_core::{Command, Config, ElectionMode, Estimate, Node, NodeId};
use bruit_sim::faults::trial;
use bruit_sim::network::{Filter, Passing};
use bruit_sim::{Index, Op, Sim, Violation};

const MEMBERS: u32 = 5;
const PHASE: Duration = Duration::from_secs(15);

fn config() -> Config {
    let mut config = Config::local("traffic");
    config.election.mode = ElectionMode::Lease;
    config.election.lease = Duration::from_secs(2);
    config
}

fn cluster() -> Result<Sim<Node>, Violation> {
    let mut sim = trial::nodes(1, config());
    sim.apply(Op::NameVoters { voters: 3 })?;
    sim.spawn_many(MEMBERS)?;
    sim.run_for(PHASE)?;
    Ok(sim)
}

/// Runs the cluster, and counts its messages by the key that `key_of` returns.
fn count_messages<K: Ord + Send + 'static>(
    sim: &mut Sim<Node>,
    key_of: fn(&Passing<'_>) -> Option<K>,
) -> Result<BTreeMap<K, u32>, Violation> {
    let counts = Arc::new(Mutex::new(BTreeMap::new()));
    let shared = Arc::clone(&counts);
    sim.set_filter(Some(Filter::new(move |passing| {
        if let Some(key) = key_of(passing) {
            *shared.lock().expect("no thread panics").entry(key).or_default() += 1;
        }
        true
    })));

    sim.run_for(PHASE)?;
    Ok(core::mem::take(&mut *counts.lock().expect("no thread panics")))
}

#[test]
fn every_member_pings_every_other_member() -> Result<(), Violation> {
    let pings = count_messages(&mut cluster()?, |passing| {
        (passing.message.kind() == Kind::Ping).then_some((passing.from, passing.to?))
    })?;
    assert_eq!(pings.len(), (MEMBERS * (MEMBERS - 1)) as usize);
    Ok(())
}

#[test]
fn update_is_gossiped_a_limited_number_of_times() -> Result<(), Violation> {
    let mut sim = cluster()?;
    sim.command(Index(0), Command::SetMeta(vec![7]))?;

    let copies = count_messages(&mut sim, |passing| {
        // A member that has sent a record often enough gossips only a verdict about it.
        let Message::Swim(message) = passing.message else { return None };
        let is_update = matches!(message, Swim::Alive(Alive(record)) if record.id() == NodeId(1))
            || matches!(message, Swim::Verdict(verdict) if verdict.id == NodeId(1));
        (is_update && passing.from != Index(0)).then_some(passing.from)
    })?;
    let most = copies.into_values().max().expect("the update is gossiped");
    assert!(most <= Estimate::new(&config(), MEMBERS).transmissions, "{most} copies");
    Ok(())
}

// Rule B24.
#[test]
fn nothing_is_forwarded_once_a_broken_link_works_again() -> Result<(), Violation> {
    let mut sim = cluster()?;
    let leader = sim.cluster().leaders().next().expect("the voters have a leader");
    sim.apply(Op::BreakLink { from: Index(4), to: leader, one_way: false, until: PHASE * 2 })?;
    sim.command(Index(4), Command::Lock("job".into()))?;
    assert!(count_messages(&mut sim, |passing| Some(passing.message.kind()))?.contains_key(&Kind::Forward));

    sim.run_for(PHASE)?;
    let kinds = count_messages(&mut sim, |passing| Some(passing.message.kind()))?;
    assert!(kinds.contains_key(&Kind::Lock) && !kinds.contains_key(&Kind::Forward), "{kinds:?}");
    Ok(())
}
