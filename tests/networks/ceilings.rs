//! Measures the highest rates that the protocols allow on links of 1 Gbit/s, with a key. Times are in seconds.

use std::collections::BTreeMap;

use bruit_core::quorum::Voters;
use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::{Answer, Broadcast, Command, Config, ElectionMode, Key, Keyring, Node, Notice, Write};

use crate::cluster::{Cluster, Output, addr, id};
use crate::links::{Layout, Limit};
use crate::topology::{Discipline, Noise};

/// Within one data centre, the CPU is the limit, which virtual time does not show.
const ROUND_TRIPS: [f64; 3] = [0.03, 0.08, 0.15];
const LINK: Limit = Limit { rate: 125e6, discipline: Discipline::Queue(0.02) };
/// A sender that was refused tries again after this time.
const OFFER_INTERVAL: f64 = 0.000_5;
const REGISTER_TASKS: usize = 1_024;
const STORE_KEYS: usize = 60_000;

/// Each load with its number of members, and its name in the table.
const ROWS: [(Load, usize, &str); 12] = [
    (Load::Broadcasts(100), 3, "Broadcasts of 100 B to 3 members"),
    (Load::Broadcasts(100), 16, "Broadcasts of 100 B to 16 members"),
    (Load::Broadcasts(100), 100, "Broadcasts of 100 B to 100 members"),
    (Load::Broadcasts(8_000), 3, "Broadcasts of 8 kB to 3 members"),
    (Load::Broadcasts(8_000), 16, "Broadcasts of 8 kB to 16 members"),
    (Load::Kv, 3, "KV writes of 200 B to 3 members"),
    (Load::Map, 3, "Map writes of 200 B to 3 members"),
    (Load::registers(100, 16, 0.0), 16, "Register writes of 100 B from 16 members"),
    (Load::registers(500, 16, 0.0), 16, "Register writes of 500 B from 16 members"),
    (Load::registers(500, 16, 0.005), 16, "Register writes of 500 B from 16 members, at 0.5% loss"),
    (Load::registers(500, 1, 0.0), 16, "Register writes of 500 B from one member"),
    (Load::registers(500, 1, 0.005), 16, "Register writes of 500 B from one member, at 0.5% loss"),
];

#[derive(Clone, Copy)]
enum Load {
    Broadcasts(usize),
    Kv,
    Map,
    Registers { bytes: usize, writers: usize, loss: f64 },
}

impl Load {
    const fn registers(bytes: usize, writers: usize, loss: f64) -> Self {
        Self::Registers { bytes, writers, loss }
    }
}

/// A network in which all members are equally far apart.
struct Uniform {
    members: usize,
    round_trip: f64,
    loss: f64,
}

impl Layout for Uniform {
    fn members(&self) -> usize {
        self.members
    }

    fn uplink(&self, from: usize, _: usize) -> Option<(usize, Limit)> {
        Some((from, LINK))
    }

    fn downlink(&self, _: usize) -> Option<Limit> {
        Some(LINK)
    }

    fn round_trip(&self, _: usize, _: usize, _: bool) -> f64 {
        self.round_trip
    }

    fn noise(&self, _: usize, _: usize) -> Noise {
        Noise { is_everywhere: true, loss: self.loss, burst: 1.0, jitter: 0.0, keeps_order: true }
    }
}

/// Prints the rows whose names contain `filter`, as a Markdown table.
pub(crate) fn print(filter: &str) {
    let header: String = ROUND_TRIPS.map(|round_trip| format!(" {} ms |", round_trip * 1e3)).concat();
    println!("| Per second, at a round trip of |{header}\n|---|{}", "--:|".repeat(ROUND_TRIPS.len()));

    for (load, members, name) in ROWS.into_iter().filter(|(.., name)| name.contains(filter)) {
        let rates = ROUND_TRIPS.map(|round_trip| format!(" {:.0} |", measure(load, members, round_trip)));
        println!("| {name} |{}", rates.concat());
    }
}

fn measure(load: Load, members: usize, round_trip: f64) -> f64 {
    let mut config = Config::lan("ceilings");
    let mut network = Uniform { members, round_trip, loss: 0.0 };
    if let Load::Registers { loss, .. } = load {
        config.election.mode = ElectionMode::Lease;
        network.loss = loss;
    }

    let mut cluster = Cluster::new(&network, config, 1);
    let keyring = Keyring::of(Key::new([1; 32]).expect("the key has an id"));
    for member in 0..members {
        cluster.command(member, Command::SetKeyring(keyring.clone())).expect("the keyring is valid");
        if matches!(load, Load::Registers { .. }) {
            let voters = Voters::with_ids((0..3).map(|voter| (id(voter), format!("m{voter}"))));
            cluster.command(member, Command::NameVoters(voters)).expect("the voters are valid");
        }
        cluster.command(member, Command::Join { seeds: vec![addr(0)] }).expect("the seed is valid");
    }
    cluster.run_for(50.0);

    // The first period lets the windows grow, and the second one counts.
    let period = round_trip * 80.0;
    let last = members - 1;
    match load {
        Load::Broadcasts(bytes) => {
            flood(&mut cluster, bytes, last, period);
            flood(&mut cluster, bytes, last, period) as f64 / period
        }
        Load::Kv => replicate(&mut cluster, Command::Kv, |node, key| node.kv().get(key).is_some()),
        Load::Map => {
            replicate(&mut cluster, Command::Write, |node, key| node.store().get(id(0), key).is_some())
        }
        Load::Registers { bytes, writers, .. } => {
            let mut tasks = RegisterTasks::new(bytes, (members - writers..members).collect());
            tasks.run(&mut cluster, period);
            tasks.run(&mut cluster, period * 2.0) as f64 / (period * 2.0)
        }
    }
}

/// Sends as many broadcasts as the first member accepts, and returns how many `receiver` gets.
fn flood(cluster: &mut Cluster<'_>, bytes: usize, receiver: usize, duration: f64) -> usize {
    let end = cluster.now() + duration;
    let mut delivered = 0;

    while cluster.now() < end {
        while cluster.command(0, Command::Broadcast(Broadcast::new("", vec![1; bytes]))).is_ok() {}

        let next_offer = cluster.now() + OFFER_INTERVAL;
        while let Some((member, output)) = cluster.next(next_offer) {
            delivered +=
                usize::from(member == receiver && matches!(output, Output::Notice(Notice::Delivered { .. })));
        }
    }
    delivered
}

/// Writes many keys on the first member, and returns the rate at which they reach the second one.
fn replicate(
    cluster: &mut Cluster<'_>,
    command: fn(Vec<Write>) -> Command,
    has_key: fn(&Node, &str) -> bool,
) -> f64 {
    let start = cluster.now();
    let keys: Vec<String> = (0..STORE_KEYS).map(|number| format!("{number:06}")).collect();
    for batch in keys.chunks(100) {
        let writes = batch.iter().map(|key| Write::put(key.clone(), vec![1; 194])).collect();
        cluster.command(0, command(writes)).expect("the keys fit the quota");
    }

    for key in &keys {
        while !has_key(cluster.node(1), key) {
            cluster.run_for(0.01);
        }
    }
    STORE_KEYS as f64 / (cluster.now() - start)
}

/// Tasks that each write their own register without a pause. A task waits while its member has too many
/// requests.
struct RegisterTasks {
    bytes: usize,
    /// The waiting tasks of each member.
    idle: BTreeMap<usize, Vec<usize>>,
    running: BTreeMap<(usize, RequestId), usize>,
}

impl RegisterTasks {
    fn new(bytes: usize, members: Vec<usize>) -> Self {
        let mut idle: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (task, member) in (0..REGISTER_TASKS).zip(members.into_iter().cycle()) {
            idle.entry(member).or_default().push(task);
        }
        Self { bytes, idle, running: BTreeMap::new() }
    }

    /// Returns the number of successful writes.
    fn run(&mut self, cluster: &mut Cluster<'_>, duration: f64) -> usize {
        let end = cluster.now() + duration;
        let mut written = 0;
        for member in self.idle.keys().copied().collect::<Vec<_>>() {
            self.submit(cluster, member);
        }

        while let Some((member, output)) = cluster.next(end) {
            if let Output::Notice(Notice::Register { id, result }) = output {
                written += usize::from(result.is_ok());
                self.idle.entry(member).or_default().extend(self.running.remove(&(member, id)));
                self.submit(cluster, member);
            }
        }
        written
    }

    fn submit(&mut self, cluster: &mut Cluster<'_>, member: usize) {
        let idle = self.idle.entry(member).or_default();
        while let Some(&task) = idle.last() {
            let request = RegisterRequest::put(task.to_string(), vec![1; self.bytes]);
            let Ok(Answer::Requested(id)) = cluster.command(member, Command::Register(request)) else {
                return;
            };
            self.running.insert((member, id), task);
            idle.pop();
        }
    }
}
