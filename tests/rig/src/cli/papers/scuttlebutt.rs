//! Scuttlebutt (van Renesse, Dumitriu, Gough, Thomas, LADIS 2008), §5: every participant updates one random
//! key per second. For fifty seconds the rate doubles, which exceeds the gossip capacity. The experiment
//! measures the maximum staleness at any reader.
//!
//! The paper's two orderings, *scuttle-depth* and *scuttle-breadth*, run in a model of its gossip: every
//! second, each participant exchanges at most 100 changes in each direction with a random peer. bruit runs
//! unmodified, over links with a delay of 10 to 50 ms. It broadcasts each change immediately and has no such
//! limit. The table shows the resulting traffic.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Command, Config, Node, Time, Write};
use bruit_sim::{Cluster, Delay, Index, Link, NetworkConfig, Random, Sim};

use super::recorder::NO_CHECKS;
use super::{Options, Report, in_parallel};
use crate::cli::svg::{self, Axis, Mark, Panel, Scale, Series};

const MEMBERS: u32 = 128;
const KEYS: usize = 64;
/// The maximum number of changes per exchange and direction.
const EXCHANGE_CHANGES_MAX: usize = 100;
/// The seconds in which the write rate is doubled.
const OVERLOAD_SECONDS: core::ops::Range<usize> = 25..75;
const WRITES_END_SECOND: usize = 120;
const RUN_SECONDS: usize = 140;
/// The size of a value. In the model, a change needs 24 more bytes for its owner, key and version, and a
/// digest needs 12 bytes per participant.
const VALUE_BYTES: usize = 64;
const CHANGE_BYTES: usize = VALUE_BYTES + 24;
const DIGEST_BYTES: usize = 12;
/// The number of bruit members at which staleness is sampled.
const READERS: usize = 16;

/// The version and time (in seconds) of every write, indexed by owner and key.
struct WriteLog(Vec<Vec<Vec<(u64, f64)>>>);

impl WriteLog {
    fn new(members: usize) -> Self {
        Self(vec![vec![Vec::new(); KEYS]; members])
    }

    /// Returns how long `version` has been stale, or `None` if it is the latest version.
    fn staleness(&self, owner: usize, key: usize, version: u64, now: f64) -> Option<f64> {
        let versions = &self.0[owner][key];
        let next = versions.partition_point(|(written, _)| *written <= version);
        versions.get(next).map(|(_, at)| now - at)
    }
}

/// The measurements of one run.
#[derive(Clone, Debug, Default)]
struct Measurement {
    /// The maximum staleness and the number of stale values at the end of each second.
    staleness: Vec<(f64, f64)>,
    /// The bytes sent per member and second during the overload.
    bytes: f64,
}

impl Measurement {
    fn add(&mut self, staleness: impl Iterator<Item = f64>) {
        let (longest, count) =
            staleness.fold((0.0, 0.0), |(longest, count), age| (age.max(longest), count + 1.0));
        self.staleness.push((longest, count));
    }

    fn peak(&self) -> (usize, f64) {
        let longest = self.staleness.iter().map(|(longest, _)| *longest).enumerate();
        longest.fold((0, 0.0), |peak, (second, age)| if age > peak.1 { (second, age) } else { peak })
    }

    /// Returns the maximum staleness in the five seconds before the overload.
    fn baseline(&self) -> f64 {
        self.staleness[OVERLOAD_SECONDS.start - 5..OVERLOAD_SECONDS.start]
            .iter()
            .map(|(age, _)| *age)
            .fold(0.0, f64::max)
    }

    /// Returns the seconds from the end of the overload until staleness stays within 1 s of the baseline.
    fn recovery_secs(&self) -> usize {
        let baseline = self.baseline() + 1.0;
        let last = (OVERLOAD_SECONDS.end..WRITES_END_SECOND.min(self.staleness.len()))
            .rev()
            .find(|second| self.staleness[*second].0 > baseline);
        last.map_or(0, |second| second + 1 - OVERLOAD_SECONDS.end)
    }
}

/// Picks the owner and key of each write in one second.
fn changes(members: usize, second: usize, random: &mut Random) -> Vec<(usize, usize)> {
    let writes_per_member = if second >= WRITES_END_SECOND {
        0
    } else if OVERLOAD_SECONDS.contains(&second) {
        2
    } else {
        1
    };
    let key = |random: &mut Random| usize::try_from(random.below(KEYS as u64)).expect("a key");
    (0..writes_per_member).flat_map(|_| 0..members).map(|owner| (owner, key(random))).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GossipOrder {
    Bruit,
    Depth,
    Breadth,
}

const GOSSIP_ORDERS: [(GossipOrder, &str); 3] = [
    (GossipOrder::Bruit, "bruit"),
    (GossipOrder::Depth, "scuttle-depth"),
    (GossipOrder::Breadth, "scuttle-breadth"),
];

/// A participant in the paper's model. For each map owner, it stores the highest version seen and the version
/// of each key.
#[derive(Clone)]
struct Participant(Vec<(u64, Vec<u64>)>);

impl Participant {
    /// Returns the owner's changes that are newer than `known`, in version order.
    fn pending(&self, owner: usize, known: u64) -> Vec<(u64, usize)> {
        let (_, keys) = &self.0[owner];
        let mut pending: Vec<(u64, usize)> = keys
            .iter()
            .zip(0..)
            .filter(|(version, _)| **version > known)
            .map(|(version, key)| (*version, key))
            .collect();
        pending.sort_unstable();
        pending
    }

    /// Selects the changes to send to `other`, grouped by owner.
    fn deltas(
        &self,
        other: &Self,
        order: GossipOrder,
        random: &mut Random,
    ) -> Vec<(usize, Vec<(u64, usize)>)> {
        let is_behind = |owner: &usize| self.0[*owner].0 > other.0[*owner].0;
        let mut owners: Vec<(usize, Vec<(u64, usize)>)> = (0..self.0.len())
            .filter(is_behind)
            .map(|owner| (owner, self.pending(owner, other.0[owner].0)))
            .collect();
        random.shuffle(&mut owners);

        let mut budget = EXCHANGE_CHANGES_MAX;
        if order == GossipOrder::Depth {
            owners.sort_by_key(|(_, pending)| core::cmp::Reverse(pending.len()));
            for (_, pending) in &mut owners {
                pending.truncate(budget);
                budget -= pending.len();
            }
        } else {
            let mut taken = vec![0; owners.len()];
            while budget > 0 && taken.iter().zip(&owners).any(|(taken, (_, pending))| *taken < pending.len())
            {
                for (taken, (_, pending)) in taken.iter_mut().zip(&owners) {
                    if budget > 0 && *taken < pending.len() {
                        *taken += 1;
                        budget -= 1;
                    }
                }
            }
            for ((_, pending), taken) in owners.iter_mut().zip(taken) {
                pending.truncate(taken);
            }
        }

        owners.retain(|(_, pending)| !pending.is_empty());
        owners
    }

    fn apply(&mut self, deltas: Vec<(usize, Vec<(u64, usize)>)>) {
        for (owner, changes) in deltas {
            let (known, keys) = &mut self.0[owner];
            for (version, key) in changes {
                *known = version;
                keys[key] = version;
            }
        }
    }
}

/// Runs the paper's gossip model.
fn model(seed: u64, members: usize, order: GossipOrder) -> Measurement {
    let mut random = Random::new(seed, 0x5343, 0);
    let mut written = WriteLog::new(members);
    let mut participants = vec![Participant(vec![(0, vec![0; KEYS]); members]); members];
    let mut measurement = Measurement::default();
    let mut bytes = 0;

    for second in 0..RUN_SECONDS {
        for (owner, key) in changes(members, second, &mut random) {
            let (version, keys) = &mut participants[owner].0[owner];
            *version += 1;
            keys[key] = *version;
            written.0[owner][key].push((*version, second as f64));
        }

        for local in 0..members {
            let pick = usize::try_from(random.below(members as u64 - 1)).expect("a member");
            let other = if pick >= local { pick + 1 } else { pick };
            let to_other = participants[local].deltas(&participants[other], order, &mut random);
            let to_local = participants[other].deltas(&participants[local], order, &mut random);
            if OVERLOAD_SECONDS.contains(&second) {
                let changes =
                    to_other.iter().chain(&to_local).map(|(_, changes)| changes.len()).sum::<usize>();
                bytes += changes * CHANGE_BYTES + 2 * members * DIGEST_BYTES;
            }

            participants[other].apply(to_other);
            participants[local].apply(to_local);
        }

        let now = second as f64 + 1.0;
        let staleness = participants.iter().flat_map(|reader| {
            let keys = reader.0.iter().enumerate().flat_map(|(owner, (_, keys))| {
                keys.iter().enumerate().map(move |(key, version)| (owner, key, *version))
            });
            keys.filter_map(|(owner, key, version)| written.staleness(owner, key, version, now))
        });
        measurement.add(staleness);
    }

    measurement.bytes = bytes as f64 / OVERLOAD_SECONDS.len() as f64 / members as f64;
    measurement
}

/// Runs the paper's workload on a simulated bruit cluster.
fn measure(seed: u64, members: usize) -> Measurement {
    let config = Config::lan("scuttlebutt");
    let mut sim =
        Sim::new(seed, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("a valid preset"));
    sim.spawn_many(u32::try_from(members).expect("the value fits in u32")).expect(NO_CHECKS);
    sim.run_until(Duration::from_secs(60), Cluster::all_know_all)
        .expect(NO_CHECKS)
        .expect("the cluster converges");
    let delay = Delay::Uniform { min: Duration::from_millis(10), max: Duration::from_millis(50) };
    sim.set_network(NetworkConfig::uniform(Link::with_delay(delay))).expect(NO_CHECKS);
    sim.run_for(Duration::from_secs(20)).expect(NO_CHECKS);

    let mut random = Random::new(seed, 0x5343, 0);
    let mut written = WriteLog::new(members);
    let mut measurement = Measurement::default();
    let ids: Vec<_> = sim.cluster().indices().map(|index| sim.cluster().id(index)).collect();
    let sent = |sim: &Sim<Node>| sim.cluster().nodes().map(|(_, node)| node.stats().bytes_sent).sum::<u64>();
    let mut bytes = 0;

    for second in 0..RUN_SECONDS {
        if second == OVERLOAD_SECONDS.start {
            bytes = sent(&sim);
        } else if second == OVERLOAD_SECONDS.end {
            measurement.bytes = (sent(&sim) - bytes) as f64 / OVERLOAD_SECONDS.len() as f64 / members as f64;
        }

        let changes = changes(members, second, &mut random);
        let pause =
            Duration::from_secs(1) / u32::try_from(changes.len().max(1)).expect("the value fits in u32");
        let end = sim.now() + Duration::from_secs(1);
        for (position, (owner, key)) in changes.iter().copied().enumerate() {
            let index = Index(u32::try_from(owner).expect("the value fits in u32"));
            let write = Command::Write(vec![Write::put(format!("{key:02}"), [7; VALUE_BYTES])]);
            sim.command(index, write).expect(NO_CHECKS);
            let version = sim.cluster().node(index).and_then(|node| node.store().version(ids[owner]));
            let at = second as f64 + position as f64 / changes.len() as f64;
            written.0[owner][key].push((version.expect("the member has just written").number, at));
            sim.run_for(pause).expect(NO_CHECKS);
        }
        sim.run_for(end.since(sim.now())).expect(NO_CHECKS);

        let now = second as f64 + 1.0;
        let readers = sim.cluster().nodes().take(READERS);
        let staleness = readers.flat_map(|(_, node)| {
            let ids = &ids;
            let written = &written;
            (0..members * KEYS).filter_map(move |position| {
                let owner = position / KEYS;
                let key = position % KEYS;
                let value = node.store().get(ids[owner], &format!("{key:02}"));
                written.staleness(owner, key, value.map_or(0, |value| value.version.number), now)
            })
        });
        measurement.add(staleness);
    }

    // Extrapolate from the sampled readers to all members, for comparison with the model.
    let share = members as f64 / READERS.min(members) as f64;
    for (_, count) in &mut measurement.staleness {
        *count *= share;
    }
    measurement
}

pub(super) fn run(options: &Options) -> Report {
    let members = options.members.unwrap_or(MEMBERS) as usize;
    let measurements = in_parallel(&GOSSIP_ORDERS, options, "scuttlebutt", |(order, _)| match order {
        GossipOrder::Bruit => measure(options.seed, members),
        GossipOrder::Depth | GossipOrder::Breadth => model(options.seed, members, *order),
    });

    let rows: Vec<(&str, &Measurement)> =
        GOSSIP_ORDERS.iter().map(|(_, name)| *name).zip(&measurements).collect();
    let numbers: Vec<_> = rows.iter().map(|(name, measurement)| numbers(name, measurement)).collect();
    Report {
        text: table(members, &rows),
        figure: Some(svg::figure(&[
            panel("maximum staleness", STALENESS_AXIS, &rows, |(age, _)| age),
            panel("stale values at all members", STALE_COUNT_AXIS, &rows, |(_, count)| count),
        ])),
        numbers: Some(serde_json::json!({ "paper": "scuttlebutt", "members": members, "rows": numbers })),
    }
}

fn numbers(name: &str, measurement: &Measurement) -> serde_json::Value {
    let (second, peak) = measurement.peak();
    serde_json::json!({
        "order": name, "usual": measurement.baseline(), "peak": peak, "at": second, "recovers": measurement.recovery_secs(), "bytes": measurement.bytes,
    })
}

fn table(members: usize, rows: &[(&str, &Measurement)]) -> String {
    let mut text = format!(
        "{members} members with {KEYS} keys each. Every member changes one key per second, and two \
         from {} to {} s.\nThe table shows the age of the stalest value at any member. Goal: a peak \
         of 15 s, and recovery 10 s after the double load.\nThe paper: a baseline of 5 s, a peak of \
         23 s with scuttle-depth and of 60 s with scuttle-breadth.\n{:<16} | {:>8} | {:>8} | {:>6} | \
         {:>20} | sent per member\n",
        OVERLOAD_SECONDS.start, OVERLOAD_SECONDS.end, "", "baseline", "peak", "at", "recovered after"
    );

    for (name, measurement) in rows {
        let (second, peak) = measurement.peak();
        let baseline = measurement.baseline();
        let recovery_secs = measurement.recovery_secs();
        let _ = writeln!(
            text,
            "{name:<16} | {baseline:>6.1} s | {peak:>6.1} s | {second:>4} s | {recovery_secs:>18} s | {:.0} kB/s",
            measurement.bytes / 1_000.0
        );
    }
    text
}

const STALENESS_AXIS: Axis = Axis { label: "seconds", from: 0.0, to: 70.0, scale: Scale::Linear };
const STALE_COUNT_AXIS: Axis =
    Axis { label: "values", from: 10.0, to: 1_000_000.0, scale: Scale::Logarithmic };

fn panel(title: &str, y: Axis, rows: &[(&str, &Measurement)], value: impl Fn((f64, f64)) -> f64) -> Panel {
    let series = rows.iter().map(|(name, measurement)| {
        let points =
            (1_u32..).map(f64::from).zip(measurement.staleness.iter().copied().map(&value)).collect();
        Series { name: (*name).to_owned(), mark: Mark::Line, points, bands: Vec::new() }
    });
    let x = Axis { label: "time, s", from: 0.0, to: RUN_SECONDS as f64, scale: Scale::Linear };
    Panel {
        title: format!("double load from {} to {} s: {title}", OVERLOAD_SECONDS.start, OVERLOAD_SECONDS.end),
        x,
        y,
        series: series.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staleness_of_a_value_is_measured_from_when_it_was_overwritten() {
        let mut written = WriteLog::new(1);
        written.0[0][3] = vec![(4, 1.0), (9, 5.0)];
        let age = |version| written.staleness(0, 3, version, 7.0);
        assert_eq!([0, 4, 9].map(age), [Some(6.0), Some(2.0), None]);
        assert_eq!(written.staleness(0, 2, 0, 7.0), None, "the key was never written");
    }

    #[test]
    fn gossip_order_determines_whose_changes_are_sent() {
        let mut local = Participant(vec![(0, vec![0; KEYS]); 4]);
        let other = local.clone();
        for (owner, count) in [(0, 60), (1, 50), (2, 10)] {
            for (slot, version) in local.0[owner].1[..count].iter_mut().zip(1..) {
                *slot = version;
            }
            local.0[owner].0 = count as u64;
        }

        let count = |order| {
            let mut deltas = local.deltas(&other, order, &mut Random::new(1, 1, 1));
            deltas.sort_unstable();
            deltas.into_iter().map(|(owner, changes)| (owner, changes.len())).collect::<Vec<_>>()
        };
        assert_eq!(count(GossipOrder::Depth), [(0, 60), (1, 40)]);
        assert_eq!(count(GossipOrder::Breadth), [(0, 45), (1, 45), (2, 10)]);
    }
}
