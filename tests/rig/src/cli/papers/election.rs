//! Measures lease elections after a start, a leader crash and a resignation: the time without a leader, and
//! the message count compared with its formula.
//!
//! After a crash, the candidate runs up to three request-response phases (pre-vote, prepare and propose) with
//! the v − 2 other running voters. A resigning leader names its successor, which skips the pre-vote.

use core::fmt::Write as _;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::Arc;

use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::wire::{Kind, describe};
use bruit_core::{Command, Config, ElectionMode, Estimate, Node};

use super::recorder::NO_CHECKS;
use super::{Options, in_parallel, percentile, seconds};
use crate::faults::trial;
use bruit_sim::{Check, Cluster, Delay, Happening, Index, Link, NetworkConfig, Sim, Violation};

/// The number of members and of voters in each cluster.
const CLUSTERS: [(u32, u32); 6] = [(3, 3), (5, 5), (7, 7), (32, 7), (100, 7), (1_000, 7)];
const RUNS: u32 = 200;
/// The time limit for an election.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The delay of each link: half of a round trip.
const DELAY: Duration = Duration::from_millis(5);

/// Counts the messages of elections.
struct ElectionMessageCounter(Arc<AtomicU64>);

impl Check<Cluster<Node>> for ElectionMessageCounter {
    fn observe(&mut self, happening: &Happening<'_>, _: &Cluster<Node>) -> Result<(), Violation> {
        if let Happening::Sent { bytes, .. } = happening {
            let is_vote = |kind: &Kind| matches!(kind, Kind::LeaseAsk | Kind::LeaseVote);
            let votes = describe(bytes).map_or(0, |datagram| datagram.kinds().filter(is_vote).count());
            self.0.fetch_add(votes as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The duration and message count of each of a run's three elections.
type ElectionMeasurements = [(Duration, u64); 3];

struct Run {
    sim: Sim<Node>,
    count: Arc<AtomicU64>,
    voters: u32,
}

impl Run {
    fn new(seed: u64, members: u32, voters: u32, config: &Config) -> Self {
        let mut sim = trial::nodes(seed, config.clone());
        let count = Arc::new(AtomicU64::new(0));
        sim.check(ElectionMessageCounter(Arc::clone(&count)));
        sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(DELAY)))).expect(NO_CHECKS);

        sim.spawn_many(members).expect(NO_CHECKS);
        sim.run_until(TIMEOUT, Cluster::all_know_all).expect(NO_CHECKS).expect("nothing is lost");

        let nodes = (0..voters).map(|index| sim.cluster().id(Index(index)));
        let nodes = nodes.map(|id| (id, Seat::voter(id.to_string()))).collect();
        let roster = RosterChange::Replace(Roster { nodes, ..Roster::default() });
        sim.command(Index(0), Command::ChangeRoster(roster)).expect(NO_CHECKS);
        Self { sim, count, voters }
    }

    /// Runs until there is a leader other than `former`.
    fn elect(&mut self, former: Option<Index>) -> (Duration, u64) {
        let before = self.count.load(Ordering::Relaxed);
        // Poll only the voters, because no other member can lead. Polling all members after each event would
        // dominate the run time.
        let leads = |cluster: &Cluster<Node>| {
            let voters = (0..self.voters).map(Index).filter(|index| Some(*index) != former);
            voters.into_iter().any(|index| cluster.leads(index))
        };
        let took = self.sim.run_until(TIMEOUT, leads).expect(NO_CHECKS).expect("a majority runs");
        (took, self.count.load(Ordering::Relaxed) - before)
    }

    fn leader(&self) -> Index {
        self.sim.cluster().leaders().next().expect("a leader was elected")
    }

    fn measure(mut self) -> ElectionMeasurements {
        let first = self.elect(None);

        self.sim.run_for(Duration::from_secs(10)).expect(NO_CHECKS);
        let leader = self.leader();
        self.sim.command(leader, Command::Resign).expect(NO_CHECKS);
        let handed_over = self.elect(Some(leader));

        self.sim.run_for(Duration::from_secs(10)).expect(NO_CHECKS);
        let leader = self.leader();
        self.sim.crash(leader).expect(NO_CHECKS);
        let crashed = self.elect(Some(leader));
        [first, crashed, handed_over]
    }
}

pub(super) fn run(options: &Options) -> String {
    let mut config = Config::lan("election");
    config.election.mode = ElectionMode::Lease;
    let groups = options.members.map_or(CLUSTERS.to_vec(), |members| vec![(members, members.min(7))]);

    let mut jobs = Vec::new();
    for (group, (members, _)) in groups.iter().enumerate() {
        let runs = (RUNS / options.one_in.max(1)).min(10_000 / members).max(2);
        jobs.extend((0..u64::from(runs)).map(|seed| (group, options.seed + seed)));
    }
    let measured = in_parallel(&jobs, options, "election", |(group, seed)| {
        let (members, voters) = groups[*group];
        Run::new(*seed, members, voters, &config).measure()
    });

    let mut text = String::new();
    let _ = writeln!(
        text,
        "Leases of {:?}; links of 5 ms; median and maximum time, maximum messages",
        config.election.lease
    );
    let _ = writeln!(
        text,
        "first: time from the first roster to the first leader; a voter does not vote right after it \
         starts"
    );
    let _ = writeln!(text, "estimate: the failover time that `bruit estimate` predicts");
    let _ = writeln!(
        text,
        "{:>7} {:>6} | {:>8} {:>8} | {:>13} {:>8} {:>8} {:>8} {:>8} | {:>12} {:>8} {:>8}",
        "members",
        "voters",
        "first",
        "longest",
        "after a crash",
        "longest",
        "estimate",
        "messages",
        "6 (v-2)",
        "after resign",
        "messages",
        "5 (v-1)"
    );

    for (group, (members, voters)) in groups.iter().enumerate() {
        let runs = || {
            jobs.iter().zip(&measured).filter(|((job_group, _), _)| *job_group == group).map(|(_, run)| run)
        };
        let times = |election: usize| {
            let mut times: Vec<Duration> = runs().map(|run| run[election].0).collect();
            times.sort_unstable();
            (percentile(&times, 50), percentile(&times, 100))
        };
        let messages = |election: usize| runs().map(|run| run[election].1).max().unwrap_or(0);
        let first = times(0);
        let crashed = times(1);
        let resigned = times(2);

        let _ = writeln!(
            text,
            "{members:>7} {voters:>6} | {:>8} {:>8} | {:>13} {:>8} {:>8} {:>8} {:>8} | {:>12} {:>8} {:>8}",
            seconds(first.0),
            seconds(first.1),
            seconds(crashed.0),
            seconds(crashed.1),
            seconds(Some(Estimate::new(&config, *members).leader_replaced)),
            messages(1),
            6 * (voters - 2),
            format!("{} ms", resigned.1.map_or(0, |time| time.as_millis())),
            messages(2),
            5 * (voters - 1),
        );
    }
    text
}
