//! `replay`: prints the timeline of a fault plan, then runs the plan again to verify determinism.

use std::io::Write;
use std::path::PathBuf;

use crate::faults::trial::Outcome;
use crate::faults::{Generator, Plan, graded, trial};
use bruit_core::Node;
use bruit_sim::checks::timeline::Detail;
use bruit_sim::{Check, Cluster, Violation};

use super::output::ReportFile;
use super::subject::describe_plan;
use super::timeline::{Lines, describe_outcome, exit};
use super::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The seed of the plan
    #[arg(required_unless_present = "from")]
    seed: Option<u64>,
    /// The plan generator: mixed, small, restarts, procedures, age, layers, basic, wide, elections, generations,
    /// topology, store or locks
    #[arg(long, default_value_t)]
    plans: Generator,
    /// Run the plan in this file (the output of `--plan`) instead of generating one from a seed
    #[arg(long, conflicts_with_all = ["seed", "plans"])]
    from: Option<PathBuf>,
    /// With --from, replace the seed in the file
    #[arg(long = "seed", value_name = "SEED", requires = "from")]
    other_seed: Option<u64>,
    /// Continue after a timed check has missed, as `sweep --graded` does
    #[arg(long)]
    graded: bool,
    /// Also print all datagrams
    #[arg(long)]
    datagrams: bool,
    /// Write an HTML report to this file: each member's view over time, the faults, and any failed check
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    report: Option<PathBuf>,
    /// Print the fault plan as JSON instead of running it
    #[arg(long)]
    plan: bool,
}

/// Reads the plan from the file, or generates it from the seed.
fn plan(arguments: &Arguments) -> Result<Plan, Failure> {
    match &arguments.from {
        Some(path) => {
            let plan = super::subject::read_plan(path)?;
            Ok(Plan { seed: arguments.other_seed.unwrap_or(plan.seed), ..plan })
        }
        None => Ok(arguments.plans.plan(arguments.seed.unwrap_or_default())),
    }
}

impl Arguments {
    /// Runs the plan, and returns its outcome and its misses.
    fn run(&self, plan: &Plan, observers: Vec<Box<dyn Check<Cluster<Node>>>>) -> (Outcome, Vec<Violation>) {
        if !self.graded {
            return (trial::run(plan, observers), Vec::new());
        }
        let graded = graded::run(plan, observers);
        (graded.outcome, graded.misses)
    }

    fn rerun_command(&self, seed: u64) -> String {
        let flag = if self.graded { " --graded" } else { "" };
        let other_seed = self.other_seed.map(|seed| format!(" --seed {seed}")).unwrap_or_default();
        match &self.from {
            Some(path) => format!("bruit-rig replay --from {}{other_seed}{flag}", path.display()),
            None => format!("bruit-rig replay {seed} --plans {}{flag}", self.plans),
        }
    }
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let plan = plan(arguments)?;
    if arguments.plan {
        let text = serde_json::to_string_pretty(&plan).expect("a plan can be serialized");
        writeln!(out, "{text}")?;
        return Ok(Exit::Passed);
    }

    describe_plan(&plan, out)?;
    let lines = Lines::default();
    let detail = if arguments.datagrams { Detail::Datagrams } else { Detail::Notices };
    let page = arguments.report.as_deref().map(|path| ReportFile::open(path, plan.nodes)).transpose()?;
    let mut observers = lines.observers(detail);
    observers.extend(page.as_ref().map(ReportFile::observer));

    let (first, misses) = arguments.run(&plan, observers);
    lines.print(out)?;
    writeln!(out)?;
    for miss in misses {
        writeln!(out, "MISS {miss}")?;
    }
    describe_outcome(&first, out)?;

    if let Some(page) = page {
        let title = format!("The fault plan of seed {}", plan.seed);
        page.write(&title, &arguments.rerun_command(plan.seed), &first)?;
    }

    let (rerun, _) = arguments.run(&plan, Vec::new());
    if rerun.trace.value() == first.trace.value() {
        writeln!(out, "second run: identical trace")?;
        return Ok(exit(&first));
    }

    let second = first.trace.diverges(&rerun.trace);
    let location =
        second.map_or("after the last whole second".to_owned(), |second| format!("in second {second}"));
    writeln!(
        out,
        "second run: DIFFERENT TRACE {}, the first difference is {location}",
        trial::hash_text(rerun.trace.value())
    )?;
    Ok(Exit::TraceMismatch)
}
