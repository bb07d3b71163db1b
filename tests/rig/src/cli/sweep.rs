//! `sweep`: runs the fault plans of many seeds. `merge` combines the shards from several hosts.

mod coverage;
pub(super) mod merge;
pub(super) mod rates;
mod reach;
mod result;
mod shard;
mod totals;

use std::io::Write;
use std::path::PathBuf;

use bruit_sim::cli::sweep::Options;

use super::{Exit, Failure};
use crate::faults::{Generator, Plan, graded, trial};
use rates::Grades;
use result::{SeedResult, SweepSummary};
use shard::Shard;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Run only one shard of the seeds, such as 2/8 for the second of eight. `merge` combines the shards
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// The plan generator: mixed (all features together), small (mixed, with few members and a light load),
    /// restarts (small, with many stops and restarts of voters), procedures (interrupted changes
    /// of the voters and their settings), age (faults after long churn), basic (a seed's plan never changes),
    /// wide (all kinds of fault), or a generator for one feature: elections, generations, topology, store or
    /// locks
    #[arg(long, default_value_t)]
    plans: Generator,
    /// Run the plan in this file with each seed, and sample no check
    #[arg(long, value_name = "FILE", conflicts_with = "plans")]
    from: Option<PathBuf>,
    /// Fail a seed only for a safety check or the liveness oracle. A timed check records a miss instead, and
    /// fails the sweep if it misses in more than 5 of 10,000 seeds
    #[arg(long)]
    graded: bool,
    /// Fail if coverage is too low: a tracked limit (such as the KV quota) is never reached, or a main lock
    /// or KV check has something to verify in fewer than half of the runs that use its feature
    #[arg(long)]
    require_coverage: bool,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let Arguments { options, .. } = arguments;
    let stored_plan = arguments.from.as_deref().map(super::subject::read_plan).transpose()?;
    let run_one = |seed| match &stored_plan {
        Some(plan) => arguments.run_plan(&Plan { seed, ..plan.clone() }),
        None => arguments.run_plan(&arguments.plans.plan(seed)),
    };

    let seeds = arguments.shard.map_or_else(|| options.seeds.0.clone(), |shard| shard.of(&options.seeds.0));
    let mut total = SweepSummary::default();
    options.sweep(seeds, run_one, |result| {
        if options.json {
            writeln!(out, "{}", result.line)?;
        }
        total.add(&result);
        Ok(options.after_failures(total.violations.len()))
    })?;

    let rerun = RerunCommand { from: arguments.from.clone(), plans: arguments.plans };
    total.print(options.json, &rerun, out)?;
    if !options.json && options.after_failures(total.violations.len()).is_break() {
        writeln!(out, "stopped after {} failing seeds", total.violations.len())?;
    }

    let gaps = total.reach.gaps();
    if arguments.require_coverage && !gaps.is_empty() {
        if !options.json {
            gaps.iter().try_for_each(|gap| writeln!(out, "coverage too low: {gap}"))?;
        }
        return Ok(Exit::Violated);
    }
    Ok(total.exit())
}

/// Builds the command that reproduces one seed of a sweep.
struct RerunCommand {
    from: Option<PathBuf>,
    plans: Generator,
}

impl RerunCommand {
    fn command(&self, seed: u64) -> String {
        match &self.from {
            Some(path) => format!("bruit-rig replay --from {} --seed {seed}", path.display()),
            None => format!("bruit-rig replay {seed}{}", super::plans_option(self.plans)),
        }
    }
}

impl Arguments {
    fn run_plan(&self, plan: &Plan) -> SeedResult {
        // A stored plan may have been shrunk to a violation that is too brief for sampling.
        let is_sampled = self.from.is_none();

        if self.graded {
            let graded = if is_sampled { graded::run_sampled(plan) } else { graded::run(plan, Vec::new()) };
            return SeedResult::of(plan, &graded.outcome, Some(Grades::of(&graded)));
        }
        let outcome = if is_sampled { trial::run_sampled(plan) } else { trial::run(plan, Vec::new()) };
        SeedResult::of(plan, &outcome, None)
    }
}
