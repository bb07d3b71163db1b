//! Rapid (Suresh et al., USENIX ATC 2018), §7: ten of a thousand members have a bad link. (i) Everything sent
//! to them is lost for 20 s, then nothing for 20 s, and so on. (ii) 80 % of what they send, or of what is
//! sent to them, is lost. memberlist oscillates for the whole experiment; Rapid removes exactly the ten,
//! once.
//!
//! bruit has no consensus on views and keeps contacting down members, so the ten may flap here too. Two
//! settings limit flapping (rule B14). `flap_half_life` delays the failure verdict more each time that a
//! member returns. `probation_returns` keeps a flapping member down until it is stable, and hides a member
//! that reports a bad link (rule B29). The experiment runs with both settings, without the second, and
//! without either. It measures the changes per minute at a healthy member, the time of the last change, how
//! often view sizes differ, and the false positives.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Config, MemberChange, Time};

use super::{Options, in_parallel, subject};
use bruit_sim::{Delay, Flap, Gray, InFlight, Index, Link, NetworkConfig, Partition};

const NO_CHECKS: &str = "the experiment has no checks that can fail";
const MEMBERS: u32 = 1_000;
const FAULT_DURATION: Duration = Duration::from_secs(900);
/// The time limit for convergence after the fault. It exceeds the longest time for which a flapping member
/// stays marked down (rule B14).
const HEAL_TIMEOUT: Duration = Duration::from_secs(720);

/// The settings that are compared.
fn configs() -> [(&'static str, Config); 4] {
    let lan = Config::lan("rapid");
    let mut no_probation = lan.clone();
    no_probation.membership.probation_returns = 0;
    let mut neither = no_probation.clone();
    neither.membership.flap_half_life = Duration::ZERO;
    [
        ("lan()", lan),
        ("  without flap damping", no_probation),
        ("  without both", neither),
        ("memberlist_lan()", Config::memberlist_lan("rapid")),
    ]
}

struct Fault {
    name: &'static str,
    paper: &'static str,
    partition: fn(Vec<Index>) -> Partition,
    flap: Option<Flap>,
    gray: Option<Gray>,
}

fn faults() -> [Fault; 4] {
    let flap = Flap { down: Duration::from_secs(20), up: Duration::from_secs(20) };
    let gray = Gray { loss_ppm: 800_000, delay: Duration::ZERO };
    let ingress = |nodes| Partition::Ingress { nodes };
    let egress = |nodes| Partition::Egress { nodes };
    [
        Fault {
            name: "ingress lost 20 s of 40",
            paper: "memberlist: 991 to 1000 for 900 s, never all removed; Rapid: the ten, once",
            partition: ingress,
            flap: Some(flap),
            gray: None,
        },
        Fault {
            name: "80 % of egress lost",
            paper: "memberlist: 992 to 1000, inconsistent views; Rapid: the ten, once",
            partition: egress,
            flap: None,
            gray: Some(gray),
        },
        Fault {
            name: "80 % of ingress lost",
            paper: "the caption's variant",
            partition: ingress,
            flap: None,
            gray: Some(gray),
        },
        Fault {
            name: "all ingress lost",
            paper: "control: removed once, permanently",
            partition: ingress,
            flap: None,
            gray: None,
        },
    ]
}

/// The result of one run.
struct Outcome {
    /// How often a healthy member observed a state change of a faulty member.
    changes: u64,
    /// How often a healthy member was wrongly marked down, by a healthy member (index 0) or a faulty one
    /// (index 1).
    false_downs: [u64; 2],
    /// The pairs of healthy members in which one considers the other down when the fault ends.
    still_down: usize,
    /// The minimum and maximum view size when the fault ends.
    sizes: [usize; 2],
    /// The seconds in which two healthy members had views of different sizes.
    divergent_secs: u64,
    /// How long after the start of the fault a healthy member's view last changed. Changes after healing are
    /// not counted.
    last_change: Duration,
    /// The time from the end of the faults until all members know each other, if that happened.
    healed_in: Option<Duration>,
}

pub(super) fn run(options: &Options) -> String {
    let members = options.members.unwrap_or(MEMBERS);
    let faulty = (members / 100).max(1);
    let length = if options.one_in <= 1 { FAULT_DURATION } else { FAULT_DURATION / options.one_in.min(5) };
    let faults = faults();
    let configs = configs();

    let jobs: Vec<(usize, usize)> =
        (0..faults.len()).flat_map(|f| (0..configs.len()).map(move |c| (f, c))).collect();
    let results = in_parallel(&jobs, options, "rapid", |(fault, config)| {
        run_once(options.seed, members, faulty, length, &configs[*config].1, &faults[*fault])
    });

    let mut text = String::new();
    let _ = writeln!(
        text,
        "Rapid, figures 9 and 10: {faulty} of {members} members have a bad link for {} s",
        length.as_secs()
    );
    let _ = writeln!(
        text,
        "{:<20} | {:>8} {:>9} {:>9} | {:>6} {:>6} {:>5} | {:>9} {:>8}",
        "", "chg/min", "last", "unequal s", "wrong", "at bad", "lost", "sizes", "healed"
    );

    for ((fault, config), outcome) in jobs.iter().zip(results) {
        if *config == 0 {
            let Fault { name, paper, .. } = &faults[*fault];
            let _ = writeln!(text, "{name} ({paper})");
        }

        let healthy = u64::from(members - faulty).max(1);
        let tenths = outcome.changes * 600 / healthy / length.as_secs().max(1);
        let _ = writeln!(
            text,
            "{:<20} | {:>8} {:>9} {:>9} | {:>6} {:>6} {:>5} | {:>9} {:>8}",
            configs[*config].0,
            format!("{}.{}", tenths / 10, tenths % 10),
            super::seconds(Some(outcome.last_change)),
            outcome.divergent_secs,
            outcome.false_downs[0],
            outcome.false_downs[1],
            outcome.still_down,
            format!("{}-{}", outcome.sizes[0], outcome.sizes[1]),
            super::seconds(outcome.healed_in),
        );
    }

    let _ = writeln!(
        text,
        "chg/min: state changes of faulty members that a healthy member reports per minute. last: \
         time of the last change.\nwrong: healthy members marked down by healthy ones; at bad: by \
         faulty ones.\nlost: healthy members that a healthy one considers down at the end. sizes: \
         minimum and maximum view size then.\nhealed: time from the end of the fault until all \
         members know each other."
    );

    let started = members * 2;
    let time = super::seconds(start_together(options.seed, started));
    let _ = writeln!(text, "Start: {started} members start together, and know each other after {time}");
    text
}

/// Returns the time in which members that start together learn of each other. Their only seed has a limited
/// link and CPU.
fn start_together(seed: u64, members: u32) -> Option<Duration> {
    const GIGABIT_KBIT: u32 = 1_000_000;
    const QUEUE_BYTES: u32 = 1 << 20;
    const EVENT_COST: Duration = Duration::from_micros(50);

    let mut sim = subject::empty_sim(seed, &Config::lan("rapid"));
    sim.spawn_many(1).expect(NO_CHECKS);
    sim.set_link_rate(Index(0), GIGABIT_KBIT, QUEUE_BYTES).expect(NO_CHECKS);
    sim.set_event_cost(Index(0), EVENT_COST).expect(NO_CHECKS);

    sim.spawn_many(members - 1).expect(NO_CHECKS);
    sim.run_until(HEAL_TIMEOUT, bruit_sim::Cluster::all_know_all).expect(NO_CHECKS)
}

fn run_once(
    seed: u64,
    members: u32,
    faulty: u32,
    length: Duration,
    config: &Config,
    fault: &Fault,
) -> Outcome {
    let delay = Delay::Uniform { min: Duration::from_micros(200), max: Duration::from_millis(2) };
    let mut sim = subject::cluster(seed, members, config, NetworkConfig::uniform(Link::with_delay(delay)));

    let healthy = members - faulty;
    let faulty_nodes: Vec<Index> = (healthy..members).map(Index).collect();
    let start = sim.now();
    sim.partition_with(&(fault.partition)(faulty_nodes), InFlight::Drop, fault.flap, fault.gray)
        .expect(NO_CHECKS);

    let mut divergent_secs = 0;
    let mut sizes = [0, 0];
    for _ in 0..length.as_secs() {
        sim.run_for(Duration::from_secs(1)).expect(NO_CHECKS);
        let cluster = sim.cluster();
        let counts =
            (0..healthy).filter_map(|index| cluster.node(Index(index))).map(bruit_core::Node::member_count);
        let (min, max) = counts.fold((usize::MAX, 0), |(low, high), n| (low.min(n), high.max(n)));
        sizes = [min, max];
        divergent_secs += u64::from(min != max);
    }

    let end = sim.now();
    let is_healthy = |id: bruit_core::NodeId| id.0 <= u64::from(healthy);
    let changes_at = |range: core::ops::Range<u32>| {
        let subjects = range.filter_map(|index| sim.cluster().process(Index(index)));
        subjects.flat_map(|subject| subject.changes.iter().copied())
    };
    let false_downs = |range| {
        changes_at(range).filter(|(_, change, id)| *change == MemberChange::Down && is_healthy(*id)).count()
            as u64
    };

    let changes = changes_at(0..healthy).filter(|(_, _, id)| !is_healthy(*id)).count() as u64;
    let last_change = changes_at(0..healthy).map(|(at, ..)| at).max().unwrap_or(start);
    let false_downs = [false_downs(0..healthy), false_downs(healthy..members)];
    let still_down = (0..healthy)
        .filter_map(|index| sim.cluster().node(Index(index)))
        .flat_map(bruit_core::Node::members)
        .filter(|member| is_healthy(member.id) && member.state == bruit_core::MemberState::Down)
        .count();

    sim.heal_all().expect(NO_CHECKS);
    let healed_in = sim.run_until(HEAL_TIMEOUT, bruit_sim::Cluster::all_know_all).expect(NO_CHECKS);
    assert!(end > Time::ZERO);
    Outcome {
        changes,
        false_downs,
        still_down,
        sizes,
        divergent_secs,
        last_change: last_change.since(start),
        healed_in,
    }
}
