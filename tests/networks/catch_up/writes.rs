//! A member joins, or returns after an outage, while the writes continue (rules D3, D18 and I6).

use core::fmt;
use core::ops::Range;
use std::collections::VecDeque;

use bruit_core::registers::RegisterRequest;
use bruit_core::{Command, Node, Write};

use super::{
    Cost, Outcome, SEEDS, form_cluster, form_voting_cluster, generate, generate_topology, join, transfer_rate,
};
use crate::cluster::{Cluster, id, preset};
use crate::random::Random;
use crate::topology::{SENDER, Topology};

/// The bytes of an entry on a link, in addition to its value.
const ENTRY_BYTES: f64 = 30.0;
/// The share of the headers and markers in a transfer.
const OVERHEAD: f64 = 1.16;
/// The headers and the acknowledgement of a datagram with new writes.
const WRITE_OVERHEAD_BYTES: f64 = 150.0;

/// Writes are submitted at this interval.
const STEP: f64 = 0.01;
const STEPS_PER_POLL: u32 = 10;
const WARM_UP: f64 = 5.0;
/// A member has caught up when it has every write that is older than this, and all that it has missed.
const LAG_MAX: f64 = 5.0;

/// The targets for a joiner, as multiples of the ideal cost. Its start takes some time and bytes on its own.
const SLOWDOWN_TARGET: f64 = 3.0;
const BYTES_TARGET: f64 = 2.0;
const START: Cost = Cost { seconds: 5.0, bytes: 500_000.0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Store {
    Kv,
    /// The maps of this many owners.
    Maps(usize),
    Registers,
}

impl Store {
    fn writers(self) -> Range<usize> {
        if let Self::Maps(owners) = self { 0..owners } else { SENDER..SENDER + 1 }
    }

    /// Returns the bytes that a catch-up fetches in one round trip.
    const fn window(self, absence: Absence) -> f64 {
        match (self, absence) {
            (Self::Kv, Absence::Join) | (Self::Registers, _) => 262_144.0,
            // An exchange of anti-entropy takes about four round trips.
            (Self::Kv, Absence::Outage(_)) => 32_768.0,
            (Self::Maps(owners), _) => 49_152.0 * owners as f64,
        }
    }

    /// Returns the highest rate of writes. A member may have 64 register requests open.
    fn per_second_max(self, topology: &Topology) -> f64 {
        if self == Self::Registers { (16.0 / topology.longest_round_trip()).min(300.0) } else { 1_000.0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    /// The last member starts with an empty disk.
    Join,
    Outage(f64),
}

struct Writes {
    store: Store,
    absence: Absence,
    /// The keys of all writers together.
    keys: usize,
    value_bytes: usize,
    per_second: f64,
}

pub(super) fn run_kv(network_seed: u64, seed: u64) -> Outcome {
    let sizes = [(50_000, 200), (50_000, 20), (5_000, 200), (2_000, 2_000)];
    run(network_seed, seed, |random| (Store::Kv, random.pick(&sizes)))
}

pub(super) fn run_maps(network_seed: u64, seed: u64) -> Outcome {
    let sizes = [
        (Store::Maps(1), (10_000, 500)),
        (Store::Maps(3), (3_000, 1_000)),
        (Store::Maps(20), (3_000, 2_000)),
    ];
    run(network_seed, seed, |random| random.pick(&sizes))
}

pub(super) fn run_registers(network_seed: u64, seed: u64) -> Outcome {
    run(network_seed, seed, |random| (Store::Registers, random.pick(&[(4_400, 900), (500, 900)])))
}

fn generate_load(
    random: &mut Random,
    store: Store,
    (keys, value_bytes): (usize, usize),
) -> (Topology, Writes, Cost) {
    let members = if store == Store::Registers { SEEDS } else { store.writers().end.max(SEEDS) + 1 };
    let topology = generate_topology(random, members);
    let absence = random.pick(&[Absence::Join, Absence::Join, Absence::Outage(10.0), Absence::Outage(60.0)]);

    let entry_bytes = (value_bytes as f64 + ENTRY_BYTES) * OVERHEAD;
    let link_rate = transfer_rate(&topology, f64::INFINITY);
    let stream_rate = link_rate / topology.copies() * random.pick(&[0.1, 0.45]);
    let per_second =
        (stream_rate / (entry_bytes + WRITE_OVERHEAD_BYTES)).min(store.per_second_max(&topology));

    let missed = match absence {
        Absence::Join => keys as f64,
        Absence::Outage(duration) => (duration * per_second).min(keys as f64),
    };
    let spare_rate = link_rate - per_second * (entry_bytes + WRITE_OVERHEAD_BYTES) * topology.copies();
    let bytes = missed * entry_bytes;
    let seconds = bytes / spare_rate.min(transfer_rate(&topology, store.window(absence)));
    (topology, Writes { store, absence, keys, value_bytes, per_second }, Cost { seconds, bytes })
}

fn run(network_seed: u64, seed: u64, pick: impl Fn(&mut Random) -> (Store, (usize, usize))) -> Outcome {
    let (topology, load, ideal) = generate(network_seed, |random| {
        let (store, size) = pick(random);
        generate_load(random, store, size)
    });
    let mut outcome = Outcome::new(&topology, &load, ideal);
    let last = topology.last();

    let mut run = Run::new(&topology, &load, seed);
    run.cluster.links.is_limited = true;
    run.write_for(WARM_UP);
    run.inject_absence(last);

    let start = Cost { seconds: run.cluster.now(), bytes: run.cluster.received_bytes(last) };
    let has_caught_up = run.write_until_caught_up(last, ideal.time_limit());
    let seconds = run.cluster.now() - start.seconds;
    let stream_bytes =
        seconds * load.per_second * (load.value_bytes as f64 + ENTRY_BYTES + WRITE_OVERHEAD_BYTES);
    let bytes = run.cluster.received_bytes(last) - start.bytes;
    outcome.actual = Cost { seconds, bytes: (bytes - stream_bytes).max(0.0) };

    outcome.require(has_caught_up, || format!("{} keys are still outdated", run.outdated(last).count()));
    if load.absence == Absence::Join {
        // A voter with an empty disk also abstains for a lease.
        let lease = preset(&topology).election.lease.as_secs_f64();
        let start = START.seconds + if load.store == Store::Registers { lease } else { 0.0 };
        outcome.aim_for(seconds <= start + ideal.seconds * SLOWDOWN_TARGET, || "too slow".to_owned());
    }
    outcome.aim_for(bytes <= START.bytes + (ideal.bytes + stream_bytes) * BYTES_TARGET, || {
        "too many bytes".to_owned()
    });
    outcome
}

struct Run<'a> {
    cluster: Cluster<'a>,
    load: &'a Writes,
    random: Random,
    /// Each value begins with the serial number of its write.
    serial: u64,
    /// The fraction of a write that the last step has left over.
    owed: f64,
    /// The accepted writes that are not due yet, with their times and keys. For the registers, these are the
    /// versions of the writer's copy, under the key 0.
    recent: VecDeque<(f64, usize, u64)>,
    /// The lowest serial number that each key must have.
    due: Vec<u64>,
}

fn key_name(key: usize) -> String {
    format!("k{key:05}")
}

fn register_version(node: &Node) -> u64 {
    let own = node.registers().replicas().into_iter().find(|replica| replica.id == node.id());
    own.and_then(|replica| replica.version).map_or(0, |version| version.number)
}

impl<'a> Run<'a> {
    /// Forms the cluster, and writes each key once.
    fn new(topology: &'a Topology, load: &'a Writes, seed: u64) -> Self {
        let cluster = match (load.store, load.absence) {
            (Store::Registers, _) => form_voting_cluster(topology, seed),
            (_, Absence::Join) => form_cluster(topology, topology.last(), preset(topology), seed),
            (_, Absence::Outage(_)) => form_cluster(topology, topology.members(), preset(topology), seed),
        };

        let due = vec![0; if load.store == Store::Registers { 1 } else { load.keys }];
        let mut run = Self {
            cluster,
            load,
            random: Random::new(seed),
            serial: 0,
            owed: 0.0,
            recent: VecDeque::new(),
            due,
        };
        for key in 0..load.keys {
            while !run.write(key) {
                run.cluster.run_for(0.1);
            }
            run.cluster.run_for(load.value_bytes as f64 / 1e6);
        }

        run.cluster.run_for(60.0);
        run
    }

    fn writer_of(&self, key: usize) -> usize {
        key % self.load.store.writers().len()
    }

    /// Submits a write, and returns whether it was accepted.
    fn write(&mut self, key: usize) -> bool {
        self.serial += 1;
        let mut value = vec![0; self.load.value_bytes];
        value[..8].copy_from_slice(&self.serial.to_le_bytes());

        let command = match self.load.store {
            Store::Kv => Command::Kv(vec![Write::put(key_name(key), value)]),
            Store::Maps(_) => Command::Write(vec![Write::put(key_name(key), value)]),
            Store::Registers => Command::Register(RegisterRequest::put(key_name(key), value)),
        };
        let is_accepted = self.cluster.command(self.writer_of(key), command).is_ok();

        let now = self.cluster.now();
        if self.load.store == Store::Registers {
            self.recent.push_back((now, 0, register_version(self.cluster.node(SENDER))));
        } else if is_accepted {
            self.recent.push_back((now, key, self.serial));
        }
        is_accepted
    }

    fn write_for(&mut self, duration: f64) {
        let end = self.cluster.now() + duration;
        while self.cluster.now() < end {
            self.owed += self.load.per_second * STEP;
            while self.owed >= 1.0 {
                self.owed -= 1.0;
                let key = self.random.below(self.load.keys);
                self.write(key);
            }
            self.cluster.run_for(STEP);
        }
    }

    fn inject_absence(&mut self, member: usize) {
        match self.load.absence {
            Absence::Join => {
                self.cluster.erase_disk(member);
                self.cluster.restart(member);
                join(&mut self.cluster, member, 0..SEEDS);
            }
            Absence::Outage(duration) => {
                self.cluster.links.outage = self.cluster.now()..self.cluster.now() + duration;
                self.write_for(duration);
            }
        }
    }

    /// Returns whether a member has caught up, and is ready, within the limit.
    fn write_until_caught_up(&mut self, member: usize, limit: f64) -> bool {
        let start = self.cluster.now();
        while self.cluster.now() < start + limit {
            self.write_for(STEP * f64::from(STEPS_PER_POLL));

            let due_at = start.max(self.cluster.now() - LAG_MAX);
            while let Some(&(_, key, serial)) = self.recent.front().filter(|(at, ..)| *at <= due_at) {
                self.recent.pop_front();
                self.due[key] = serial;
            }
            if self.cluster.is_ready(member) && self.outdated(member).next().is_none() {
                return true;
            }
        }
        false
    }

    /// Returns the keys of which a member lacks the version that is due.
    fn outdated(&self, member: usize) -> impl Iterator<Item = usize> {
        let node = self.cluster.node(member);
        let serial_of = |value: &[u8]| value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let serial = move |key: usize| match self.load.store {
            Store::Kv => node.kv().get(&key_name(key)).map(serial_of),
            Store::Maps(_) => {
                node.store().get(id(self.writer_of(key)), &key_name(key)).map(|value| serial_of(&value.bytes))
            }
            Store::Registers => Some(register_version(node)),
        };
        (0..self.due.len()).filter(move |key| serial(*key) < Some(self.due[*key]))
    }
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { store, absence, keys, value_bytes, per_second } = self;
        write!(f, "{store:?}, {keys} keys of {value_bytes} bytes, {per_second:.0} writes/s; {absence:?}")
    }
}
