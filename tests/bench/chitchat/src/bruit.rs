//! The work with bruit, on its simulator.

use std::time::Duration;

use bruit_core::{Command, Config, Node, Time, Write};
use bruit_sim::{Cluster, Delay, Index, Link, Memory, NetworkConfig, Sim};

use crate::{Figures, KEYS, OWNERS, value};

const SOON: Duration = Duration::from_secs(60);

fn cluster(members: usize) -> Sim<Node> {
    let mut sim = Sim::new(1, |boot| Node::new(boot, Config::lan("peers"), Time::ZERO).expect("valid"));
    let link = Link::with_delay(Delay::Constant(Duration::from_millis(1)));
    sim.set_network(NetworkConfig::uniform(link)).expect("no check");
    sim.spawn_many(u32::try_from(members).expect("few")).expect("no check");
    sim.run_until(SOON, Cluster::all_know_all).expect("no check").expect("they meet");
    sim
}

fn sent(sim: &Sim<Node>) -> u64 {
    sim.cluster().nodes().map(|(_, node)| node.stats().bytes_sent).sum()
}

pub(super) fn measure(members: usize) -> Figures {
    let mut sim = cluster(members);
    sim.run_for(Duration::from_secs(30)).expect("no check");
    let before = sent(&sim);
    sim.run_for(Duration::from_secs(10)).expect("no check");
    let settled = (sent(&sim) - before) as f64 / 10.0 / members as f64;

    let owner = sim.cluster().id(Index(0));
    sim.command(Index(0), Command::Write(vec![Write::put("key", value(0, 0))])).expect("no check");
    let have =
        |cluster: &Cluster<Node>| cluster.nodes().all(|(_, node)| node.store().get(owner, "key").is_some());
    let change = sim.run_until(SOON, have).expect("no check").expect("all read it");

    let mut sim = cluster(OWNERS);
    for owner in 0..OWNERS {
        let keys = (0..KEYS / OWNERS).map(|key| Write::put(format!("key-{key}"), value(owner, key)));
        sim.command(Index(owner as u32), Command::Write(keys.collect())).expect("no check");
    }
    sim.run_for(Duration::from_secs(10)).expect("no check");
    sim.spawn_many(1).expect("no check");
    let newcomer = Index(OWNERS as u32);
    let all = |cluster: &Cluster<Node>| {
        cluster.node(newcomer).is_some_and(|node| node.store().usage().entries == KEYS)
    };
    let took = sim.run_until(SOON, all).expect("no check").expect("it has them");
    let received = sim.cluster().node(newcomer).expect("it runs").stats().bytes_received;
    restart_all(&mut sim);
    let kept = sim.cluster().node(newcomer).expect("it runs").store().values("").count();
    Figures { settled, change, newcomer: (took, received), lost: KEYS - kept }
}

/// Restarts the members that have written, one by one and without their disks.
fn restart_all(sim: &mut Sim<Node>) {
    for owner in 0..OWNERS {
        let owner = Index(owner as u32);
        sim.crash(owner).expect("no check");
        sim.run_for(Duration::from_secs(1)).expect("no check");
        sim.restart(owner, Memory::Amnesia).expect("no check");
        sim.run_for(Duration::from_secs(4)).expect("no check");
    }
    // A map of a former process is readable for half a minute.
    sim.run_for(Duration::from_secs(60)).expect("no check");
}

/// The same with the KV store, which holds some keys in the steady state.
pub(super) fn measure_cluster(members: usize) -> Figures {
    let mut sim = cluster(members);
    let put = |key: usize| Write::put(format!("key-{key}"), value(0, key));
    sim.command(Index(0), Command::Kv((0..100).map(put).collect())).expect("no check");
    sim.run_for(Duration::from_secs(30)).expect("no check");
    let before = sent(&sim);
    sim.run_for(Duration::from_secs(10)).expect("no check");
    let settled = (sent(&sim) - before) as f64 / 10.0 / members as f64;

    // The median of some writers.
    let mut changes = Vec::new();
    for turn in 0..9_u32 {
        let text = turn.to_string();
        sim.command(Index(turn * 7), Command::Kv(vec![Write::put("key-7", &*text)])).expect("no check");
        let have = |cluster: &Cluster<Node>| {
            cluster.nodes().all(|(_, node)| node.kv().get("key-7") == Some(text.as_bytes()))
        };
        changes.push(sim.run_until(SOON, have).expect("no check").expect("all read it"));
        sim.run_for(Duration::from_secs(1)).expect("no check");
    }
    changes.sort_unstable();

    let mut sim = cluster(OWNERS);
    for writer in 0..OWNERS {
        let keys = (0..KEYS / OWNERS).map(|key| put(writer * KEYS + key));
        sim.command(Index(writer as u32), Command::Kv(keys.collect())).expect("no check");
    }
    sim.run_for(Duration::from_secs(10)).expect("no check");
    sim.spawn_many(1).expect("no check");
    let newcomer = Index(OWNERS as u32);
    let all =
        |cluster: &Cluster<Node>| cluster.node(newcomer).is_some_and(|node| node.kv().usage().values == KEYS);
    let took = sim.run_until(SOON, all).expect("no check").expect("it has them");
    let received = sim.cluster().node(newcomer).expect("it runs").stats().bytes_received;
    restart_all(&mut sim);
    let kept = sim.cluster().node(newcomer).expect("it runs").kv().usage().values;
    Figures { settled, change: changes[4], newcomer: (took, received), lost: KEYS - kept }
}
