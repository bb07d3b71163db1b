//! Scuttlebutt (van Renesse, Dumitriu, Gough, Thomas, LADIS 2008), §5: every participant changes a random one of its keys each second,
//! and for fifty seconds two, which is more than the gossip can carry. The experiment measures how old the oldest outdated value is
//! that anybody reads.
//!
//! The paper's two orders, *scuttle-depth* and *scuttle-breadth*, run in a model of its gossip: each second every participant exchanges
//! at most 100 changes in each direction with a random other one. bruit runs as it is, with links of 10 to 50 ms. It sends each change to
//! all at once, and has no limit of this kind; the table shows what that costs.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Command, Config, Node, Time, Write};
use bruit_sim::{Cluster, Delay, Index, Link, NetworkConfig, Random, Sim};

use super::recorder::UNCHECKED;
use super::{Options, Report, in_parallel};
use crate::svg::{self, Axis, Mark, Panel, Scale, Series};

const MEMBERS: u32 = 128;
const KEYS: usize = 64;
/// The changes of one exchange, in each direction.
const EXCHANGED: usize = 100;
/// The seconds in which each member writes twice, the one at which it stops, and the end.
const DOUBLE: core::ops::Range<usize> = 25..75;
const STOPS: usize = 120;
const END: usize = 140;
/// The length of a value. In the model a change takes so many bytes and 24 more for owner, key and version, and a digest 12 for each
/// participant.
const VALUE_BYTES: usize = 64;
const CHANGE_BYTES: usize = VALUE_BYTES + 24;
const DIGEST_BYTES: usize = 12;
/// The members of bruit whose maps are read.
const READERS: usize = 16;

/// The changes of all keys: by owner and key the times, in seconds, of its versions.
struct Written(Vec<Vec<Vec<(u64, f64)>>>);

impl Written {
    fn new(members: usize) -> Self {
        Self(vec![vec![Vec::new(); KEYS]; members])
    }

    /// For how long the version that somebody reads has been outdated; `None` if it is the present one.
    fn outdated(&self, owner: usize, key: usize, version: u64, now: f64) -> Option<f64> {
        let versions = &self.0[owner][key];
        let next = versions.partition_point(|(written, _)| *written <= version);
        versions.get(next).map(|(_, at)| now - at)
    }
}

/// The course of one run.
#[derive(Clone, Debug, Default)]
struct Course {
    /// At the end of each second the age of the oldest outdated value, and the number of outdated values.
    outdated: Vec<(f64, f64)>,
    /// The bytes that each member has sent in a second of the double load.
    bytes: f64,
}

impl Course {
    fn add(&mut self, outdated: impl Iterator<Item = f64>) {
        let (longest, count) =
            outdated.fold((0.0, 0.0), |(longest, count), age| (age.max(longest), count + 1.0));
        self.outdated.push((longest, count));
    }

    fn peak(&self) -> (usize, f64) {
        let longest = self.outdated.iter().map(|(longest, _)| *longest).enumerate();
        longest.fold((0, 0.0), |peak, (second, age)| if age > peak.1 { (second, age) } else { peak })
    }

    /// The greatest age in the seconds before the double load, in which it is as usual.
    fn usual(&self) -> f64 {
        self.outdated[DOUBLE.start - 5..DOUBLE.start].iter().map(|(age, _)| *age).fold(0.0, f64::max)
    }

    /// The seconds after the double load until the age stays within a second above the usual one.
    fn recovers(&self) -> usize {
        let usual = self.usual() + 1.0;
        let last = (DOUBLE.end..STOPS.min(self.outdated.len()))
            .rev()
            .find(|second| self.outdated[*second].0 > usual);
        last.map_or(0, |second| second + 1 - DOUBLE.end)
    }
}

/// The keys that change in a second: owner and key.
fn changes(members: usize, second: usize, random: &mut Random) -> Vec<(usize, usize)> {
    let times = if second >= STOPS {
        0
    } else if DOUBLE.contains(&second) {
        2
    } else {
        1
    };
    let key = |random: &mut Random| usize::try_from(random.below(KEYS as u64)).expect("a key");
    (0..times).flat_map(|_| 0..members).map(|owner| (owner, key(random))).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Bruit,
    Depth,
    Breadth,
}

const ORDERS: [(Order, &str); 3] =
    [(Order::Bruit, "bruit"), (Order::Depth, "scuttle-depth"), (Order::Breadth, "scuttle-breadth")];

/// A participant of the paper's gossip: for each owner the version up to which it has everything, and that of each key.
#[derive(Clone)]
struct Participant(Vec<(u64, Vec<u64>)>);

impl Participant {
    /// The versions of an owner that this one has and another one lacks, in their order.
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

    /// Chooses how many changes of each owner another one gets.
    fn shares(&self, other: &Self, order: Order, random: &mut Random) -> Vec<(usize, Vec<(u64, usize)>)> {
        let lacks = |owner: &usize| self.0[*owner].0 > other.0[*owner].0;
        let mut owners: Vec<(usize, Vec<(u64, usize)>)> = (0..self.0.len())
            .filter(lacks)
            .map(|owner| (owner, self.pending(owner, other.0[owner].0)))
            .collect();
        random.shuffle(&mut owners);
        let mut left = EXCHANGED;
        if order == Order::Depth {
            owners.sort_by_key(|(_, pending)| core::cmp::Reverse(pending.len()));
            for (_, pending) in &mut owners {
                pending.truncate(left);
                left -= pending.len();
            }
        } else {
            let mut taken = vec![0; owners.len()];
            while left > 0 && taken.iter().zip(&owners).any(|(taken, (_, pending))| *taken < pending.len()) {
                for (taken, (_, pending)) in taken.iter_mut().zip(&owners) {
                    if left > 0 && *taken < pending.len() {
                        (*taken, left) = (*taken + 1, left - 1);
                    }
                }
            }
            owners.iter_mut().zip(taken).for_each(|((_, pending), taken)| pending.truncate(taken));
        }
        owners.retain(|(_, pending)| !pending.is_empty());
        owners
    }

    fn take(&mut self, shares: Vec<(usize, Vec<(u64, usize)>)>) {
        for (owner, changes) in shares {
            let (known, keys) = &mut self.0[owner];
            for (version, key) in changes {
                (*known, keys[key]) = (version, version);
            }
        }
    }
}

/// Runs the gossip of the paper.
fn model(seed: u64, members: usize, order: Order) -> Course {
    let mut random = Random::new(seed, 0x5343, 0);
    let mut written = Written::new(members);
    let mut all = vec![Participant(vec![(0, vec![0; KEYS]); members]); members];
    let (mut course, mut bytes) = (Course::default(), 0);
    for second in 0..END {
        for (owner, key) in changes(members, second, &mut random) {
            let (version, keys) = &mut all[owner].0[owner];
            *version += 1;
            keys[key] = *version;
            written.0[owner][key].push((*version, second as f64));
        }
        for one in 0..members {
            let drawn = usize::try_from(random.below(members as u64 - 1)).expect("a member");
            let other = if drawn >= one { drawn + 1 } else { drawn };
            let to_other = all[one].shares(&all[other], order, &mut random);
            let to_one = all[other].shares(&all[one], order, &mut random);
            if DOUBLE.contains(&second) {
                let changes = to_other.iter().chain(&to_one).map(|(_, changes)| changes.len()).sum::<usize>();
                bytes += changes * CHANGE_BYTES + 2 * members * DIGEST_BYTES;
            }
            all[other].take(to_other);
            all[one].take(to_one);
        }
        let now = second as f64 + 1.0;
        let outdated = all.iter().flat_map(|reader| {
            let keys = reader.0.iter().enumerate().flat_map(|(owner, (_, keys))| {
                keys.iter().enumerate().map(move |(key, version)| (owner, key, *version))
            });
            keys.filter_map(|(owner, key, version)| written.outdated(owner, key, version, now))
        });
        course.add(outdated);
    }
    course.bytes = bytes as f64 / DOUBLE.len() as f64 / members as f64;
    course
}

/// Runs bruit.
fn measure(seed: u64, members: usize) -> Course {
    let config = Config::lan("scuttlebutt");
    let mut sim =
        Sim::new(seed, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("a valid preset"));
    sim.spawn_many(u32::try_from(members).expect("few")).expect(UNCHECKED);
    sim.run_until(Duration::from_secs(60), Cluster::all_know_all).expect(UNCHECKED).expect("they meet");
    let delay = Delay::Uniform { min: Duration::from_millis(10), max: Duration::from_millis(50) };
    sim.set_network(NetworkConfig::uniform(Link::with_delay(delay))).expect(UNCHECKED);
    sim.run_for(Duration::from_secs(20)).expect(UNCHECKED);

    let mut random = Random::new(seed, 0x5343, 0);
    let (mut written, mut course) = (Written::new(members), Course::default());
    let ids: Vec<_> = sim.cluster().indices().map(|index| sim.cluster().id(index)).collect();
    let sent = |sim: &Sim<Node>| sim.cluster().nodes().map(|(_, node)| node.stats().bytes_sent).sum::<u64>();
    let mut bytes = 0;
    for second in 0..END {
        if second == DOUBLE.start {
            bytes = sent(&sim);
        } else if second == DOUBLE.end {
            course.bytes = (sent(&sim) - bytes) as f64 / DOUBLE.len() as f64 / members as f64;
        }
        let changes = changes(members, second, &mut random);
        let pause = Duration::from_secs(1) / u32::try_from(changes.len().max(1)).expect("few");
        let end = sim.now() + Duration::from_secs(1);
        for (place, (owner, key)) in changes.iter().copied().enumerate() {
            let index = Index(u32::try_from(owner).expect("few"));
            let write = Command::Write(vec![Write::put(format!("{key:02}"), [7; VALUE_BYTES])]);
            sim.command(index, write).expect(UNCHECKED);
            let version = sim.cluster().node(index).and_then(|node| node.store().version(ids[owner]));
            let at = second as f64 + place as f64 / changes.len() as f64;
            written.0[owner][key].push((version.expect("it has just written").number, at));
            sim.run_for(pause).expect(UNCHECKED);
        }
        sim.run_for(end.since(sim.now())).expect(UNCHECKED);
        let now = second as f64 + 1.0;
        let readers = sim.cluster().nodes().take(READERS);
        let outdated = readers.flat_map(|(_, node)| {
            let (ids, written) = (&ids, &written);
            (0..members * KEYS).filter_map(move |place| {
                let (owner, key) = (place / KEYS, place % KEYS);
                let value = node.store().get(ids[owner], &format!("{key:02}"));
                written.outdated(owner, key, value.map_or(0, |value| value.version.number), now)
            })
        });
        course.add(outdated);
    }
    // All members, as in the model.
    let share = members as f64 / READERS.min(members) as f64;
    course.outdated.iter_mut().for_each(|(_, count)| *count *= share);
    course
}

pub(super) fn run(options: &Options) -> Report {
    let members = options.members.unwrap_or(MEMBERS) as usize;
    let courses = in_parallel(&ORDERS, options, "scuttlebutt", |(order, _)| match order {
        Order::Bruit => measure(options.seed, members),
        Order::Depth | Order::Breadth => model(options.seed, members, *order),
    });
    let rows: Vec<(&str, &Course)> = ORDERS.iter().map(|(_, name)| *name).zip(&courses).collect();
    let numbers: Vec<_> = rows.iter().map(|(name, course)| numbers(name, course)).collect();
    Report {
        text: table(members, &rows),
        figure: Some(svg::figure(&[
            panel("maximum staleness", AGE, &rows, |(age, _)| age),
            panel("stale values at all members", COUNT, &rows, |(_, count)| count),
        ])),
        numbers: Some(serde_json::json!({ "paper": "scuttlebutt", "members": members, "rows": numbers })),
    }
}

fn numbers(name: &str, course: &Course) -> serde_json::Value {
    let (second, peak) = course.peak();
    serde_json::json!({
        "order": name, "usual": course.usual(), "peak": peak, "at": second, "recovers": course.recovers(), "bytes": course.bytes,
    })
}

fn table(members: usize, rows: &[(&str, &Course)]) -> String {
    let mut text = format!(
        "{members} members with {KEYS} keys each. Every member changes one key per second, and two \
         from {} to {} s.\nThe table shows the age of the stalest value at any member. Goal: a peak \
         of 15 s, and recovery 10 s after the double load.\nThe paper: a baseline of 5 s, a peak of \
         23 s with scuttle-depth and of 60 s with scuttle-breadth.\n{:<16} | {:>8} | {:>8} | {:>6} | \
         {:>20} | sent per member\n",
        DOUBLE.start, DOUBLE.end, "", "baseline", "peak", "at", "recovered after"
    );
    for (name, course) in rows {
        let (second, peak) = course.peak();
        let (usual, recovers) = (course.usual(), course.recovers());
        let _ = writeln!(
            text,
            "{name:<16} | {usual:>6.1} s | {peak:>6.1} s | {second:>4} s | {recovers:>18} s | {:.0} kB/s",
            course.bytes / 1_000.0
        );
    }
    text
}

const AGE: Axis = Axis { label: "seconds", from: 0.0, to: 70.0, scale: Scale::Linear };
const COUNT: Axis = Axis { label: "values", from: 10.0, to: 1_000_000.0, scale: Scale::Logarithmic };

fn panel(title: &str, y: Axis, rows: &[(&str, &Course)], value: impl Fn((f64, f64)) -> f64) -> Panel {
    let series = rows.iter().map(|(name, course)| {
        let points = (1_u32..).map(f64::from).zip(course.outdated.iter().copied().map(&value)).collect();
        Series { name: (*name).to_owned(), mark: Mark::Line, points, bands: Vec::new() }
    });
    let x = Axis { label: "time, s", from: 0.0, to: END as f64, scale: Scale::Linear };
    Panel {
        title: format!("double load from {} to {} s: {title}", DOUBLE.start, DOUBLE.end),
        x,
        y,
        series: series.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_outdated_since_the_next_one_was_written() {
        let mut written = Written::new(1);
        written.0[0][3] = vec![(4, 1.0), (9, 5.0)];
        let age = |version| written.outdated(0, 3, version, 7.0);
        assert_eq!([0, 4, 9].map(age), [Some(6.0), Some(2.0), None]);
        assert_eq!(written.outdated(0, 2, 0, 7.0), None, "nobody has written it");
    }

    #[test]
    fn depth_gives_the_most_outdated_owner_all_and_breadth_gives_each_the_same() {
        let mut one = Participant(vec![(0, vec![0; KEYS]); 4]);
        let other = one.clone();
        for (owner, count) in [(0, 60), (1, 50), (2, 10)] {
            (0..count).for_each(|key| one.0[owner].1[key] = key as u64 + 1);
            one.0[owner].0 = count as u64;
        }
        let count = |order| {
            let mut shares = one.shares(&other, order, &mut Random::new(1, 1, 1));
            shares.sort_unstable();
            shares.into_iter().map(|(owner, changes)| (owner, changes.len())).collect::<Vec<_>>()
        };
        assert_eq!(count(Order::Depth), [(0, 60), (1, 40)]);
        assert_eq!(count(Order::Breadth), [(0, 45), (1, 45), (2, 10)]);
    }
}
