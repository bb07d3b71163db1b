//! `sweep`: runs many seeds on several threads. Results are printed in seed order, so the output does not
//! depend on the number of threads. `merge` combines the shards from several hosts.

mod coverage;
pub(super) mod merge;
pub(super) mod rates;
mod reach;
mod rejected;
mod result;
mod shard;
mod totals;

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::io::Write;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;

use bruit_sim::faults::{Generator, Plan, graded, trial};
use bruit_sim::scenario::{self, Rejections};
use indicatif::{ProgressBar, ProgressStyle};

use super::{Exit, Failure, Jobs, Seeds};
use rates::Grades;
use rejected::RejectedSeeds;
use result::{SeedResult, SweepSummary};
use shard::Shard;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The range of seeds, such as `0..1000` (seeds 0 to 999)
    #[arg(long, default_value = "0..1000")]
    seeds: Seeds,
    /// Run only one shard of the seeds, such as 2/8 for the second of eight. `merge` combines the shards
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    #[command(flatten)]
    jobs: Jobs,
    /// The plan generator: mixed (all features together), small (mixed, with few members and a light load),
    /// restarts (small, with many stops and restarts of voters), procedures (interrupted changes
    /// of the voters and their settings), age (faults after long churn), basic (a seed's plan never changes),
    /// wide (all kinds of fault), or a generator for one feature: elections, generations, topology, store or
    /// locks
    #[arg(long, default_value_t, conflicts_with = "scenario")]
    plans: Generator,
    /// Run this scenario with each seed instead of the seed's fault plan
    #[arg(long)]
    scenario: Option<PathBuf>,
    /// Run the plan in this file with each seed, and sample no check
    #[arg(long, value_name = "FILE", conflicts_with_all = ["plans", "scenario"])]
    from: Option<PathBuf>,
    /// Fail a seed only for a safety check or the liveness oracle. A timed check records a miss instead, and
    /// fails the sweep if it misses in more than 5 of 10,000 seeds
    #[arg(long, conflicts_with = "scenario")]
    graded: bool,
    /// Stop after this many seeds have failed; 0 for no limit
    #[arg(long, default_value_t = 20)]
    failures: usize,
    /// Fail if coverage is too low: a tracked limit (such as the KV quota) is never reached, or a main lock
    /// or KV check has something to verify in fewer than half of the runs that use its feature
    #[arg(long, conflicts_with = "scenario")]
    require_coverage: bool,
    /// Print one JSON object per seed, then one with the totals
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let scenario = arguments.scenario.as_deref().map(super::load_scenario).transpose()?;
    let stored_plan = arguments.from.as_deref().map(super::subject::read_plan).transpose()?;
    let rejected = RejectedSeeds::default();
    let run_one = |seed| match (&scenario, &stored_plan) {
        (Some(scenario), _) => {
            let rejections = Rejections::for_scenario(scenario);
            let outcome = scenario::run(scenario, seed, vec![Box::new(rejections.clone())]);
            rejected.add(seed, rejections.lines());
            SeedResult::of(seed, None, &outcome, None)
        }
        (None, Some(plan)) => arguments.run_plan(&Plan { seed, ..plan.clone() }),
        (None, None) => arguments.run_plan(&arguments.plans.plan(seed)),
    };

    let seeds =
        arguments.shard.map_or_else(|| arguments.seeds.0.clone(), |shard| shard.of(&arguments.seeds.0));
    let bar = progress(seeds.end - seeds.start);
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let mut total = SweepSummary::default();

    thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        for _ in 0..arguments.jobs.count() {
            let sender = sender.clone();
            let next = &next;
            let stop = &stop;
            let run_one = &run_one;
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || stop.load(Ordering::Relaxed) {
                        return;
                    }
                    if sender.send(run_one(seed)).is_err() {
                        return;
                    }
                }
            });
        }

        // Drop this sender, because the receiving loop ends only when no sender remains.
        drop(sender);
        for result in ResultsInSeedOrder::new(seeds.start, receiver) {
            bar.inc(1);
            if arguments.json {
                writeln!(out, "{}", result.line)?;
            }
            total.add(&result);
            if arguments.reached_failure_limit(total.violations.len()) {
                stop.store(true, Ordering::Relaxed);
                break;
            }
        }
        Ok::<(), Failure>(())
    })?;
    bar.finish_and_clear();
    rejected.warn();

    let rerun = RerunCommand {
        scenario: arguments.scenario.clone(),
        from: arguments.from.clone(),
        plans: arguments.plans,
    };
    total.print(arguments.json, &rerun, out)?;
    if !arguments.json && arguments.reached_failure_limit(total.violations.len()) {
        writeln!(out, "stopped after {} failing seeds", total.violations.len())?;
    }

    let gaps = total.reach.gaps();
    if arguments.require_coverage && !gaps.is_empty() {
        if !arguments.json {
            gaps.iter().try_for_each(|gap| writeln!(out, "coverage too low: {gap}"))?;
        }
        return Ok(Exit::Violated);
    }
    Ok(total.exit())
}

/// Builds the command that reproduces one seed of a sweep.
struct RerunCommand {
    scenario: Option<PathBuf>,
    from: Option<PathBuf>,
    plans: Generator,
}

impl RerunCommand {
    fn command(&self, seed: u64) -> String {
        match (&self.scenario, &self.from) {
            (Some(path), _) => format!("bruit-sim run {} --seed {seed}", path.display()),
            (None, Some(path)) => format!("bruit-sim replay --from {} --seed {seed}", path.display()),
            (None, None) => format!("bruit-sim replay {seed}{}", crate::plans_option(self.plans)),
        }
    }
}

impl Arguments {
    fn run_plan(&self, plan: &Plan) -> SeedResult {
        // A stored plan may have been shrunk to a violation that is too brief for sampling.
        let is_sampled = self.from.is_none();

        if self.graded {
            let graded = if is_sampled { graded::run_sampled(plan) } else { graded::run(plan, Vec::new()) };
            return SeedResult::of(plan.seed, Some(plan), &graded.outcome, Some(Grades::of(&graded)));
        }
        let outcome = if is_sampled { trial::run_sampled(plan) } else { trial::run(plan, Vec::new()) };
        SeedResult::of(plan.seed, Some(plan), &outcome, None)
    }

    const fn reached_failure_limit(&self, failed: usize) -> bool {
        self.failures > 0 && failed >= self.failures
    }
}

fn progress(len: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} seeds, {per_sec}, {eta} left");
    ProgressBar::new(len).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// An iterator over the results in the order of the seeds.
struct ResultsInSeedOrder {
    next: u64,
    buffered: Vec<SeedResult>,
    receiver: mpsc::Receiver<SeedResult>,
}

impl ResultsInSeedOrder {
    const fn new(next: u64, receiver: mpsc::Receiver<SeedResult>) -> Self {
        Self { next, buffered: Vec::new(), receiver }
    }
}

impl Iterator for ResultsInSeedOrder {
    type Item = SeedResult;

    fn next(&mut self) -> Option<SeedResult> {
        loop {
            if let Some(position) = self.buffered.iter().position(|result| result.seed == self.next) {
                self.next += 1;
                return Some(self.buffered.swap_remove(position));
            }
            self.buffered.push(self.receiver.recv().ok()?);
        }
    }
}
