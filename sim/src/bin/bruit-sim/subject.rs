//! The input of `shrink` and `explain`: a seed's fault plan, a plan file or a scenario.

use core::time::Duration;
use std::path::Path;

use bruit_sim::faults::{Generator, Plan};
use bruit_sim::scenario::Scenario;
use bruit_sim::shrink::{self, Progress, Shrunk};
use indicatif::{ProgressBar, ProgressStyle};

use super::Failure;

#[derive(Debug, clap::Args)]
pub(super) struct RunSelector {
    /// The seed of a fault plan, a plan file (.json), a scenario file (.toml), or the name of a built-in
    /// scenario
    #[arg(value_name = "SEED|FILE|SCENARIO")]
    run: String,
    /// The plan generator: mixed, small, restarts, procedures, age, layers, basic, wide, elections, generations,
    /// topology, store or locks
    #[arg(long, default_value_t)]
    plans: Generator,
    /// The seed for a scenario (default: the scenario's own seed)
    #[arg(long)]
    seed: Option<u64>,
    /// Stop shrinking after this time, and use the smallest failing run found so far
    #[arg(long, default_value = "60s", value_parser = duration)]
    limit: Duration,
}

fn duration(text: &str) -> Result<Duration, String> {
    bruit_core::text::duration(text)
}

/// A run that can be shrunk.
#[derive(Clone, Debug)]
pub(super) enum Subject {
    Plan(Plan),
    Scenario(Scenario),
}

impl Subject {
    /// Returns the number of initial members.
    pub(super) const fn members(&self) -> u32 {
        match self {
            Self::Plan(plan) => plan.nodes,
            Self::Scenario(scenario) => scenario.nodes,
        }
    }
}

/// Reads a plan from a file that `replay --plan` or `shrink` has written.
pub(super) fn read_plan(path: &Path) -> Result<Plan, Failure> {
    let usage_error = |reason: String| Failure::Usage(format!("{}: {reason}", path.display()));
    let text = super::read_text(path).map_err(usage_error)?;
    if !text.trim_start().starts_with('{') {
        return Err(usage_error("not a plan in JSON; to run a scenario, use `bruit-sim run`".to_owned()));
    }

    let plan: Plan = serde_json::from_str(&text).map_err(|error| usage_error(error.to_string()))?;
    plan.validate().map_err(usage_error)?;
    Ok(plan)
}

impl RunSelector {
    /// Returns a short name for the run, for use in a file name.
    pub(super) fn name(&self) -> String {
        let stem = Path::new(&self.run).file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if self.run.parse::<u64>().is_ok() { format!("{}-{stem}", self.plans) } else { stem }
    }

    /// Returns the command line that applies `command` to the same run.
    pub(super) fn rerun_command(&self, command: &str) -> String {
        let plans =
            if self.run.parse::<u64>().is_ok() { super::plans_option(self.plans) } else { String::new() };
        let seed = self.seed.map(|seed| format!(" --seed {seed}")).unwrap_or_default();
        format!("bruit-sim {command} {}{plans}{seed}", self.run)
    }

    pub(super) fn subject(&self) -> Result<Subject, Failure> {
        let path = Path::new(&self.run);
        if let Ok(seed) = self.run.parse() {
            return Ok(Subject::Plan(self.plans.plan(seed)));
        }
        if path.extension().is_some_and(|extension| extension == "json") {
            return read_plan(path).map(Subject::Plan);
        }

        let scenario = super::load_scenario(path)?;
        let seed = self.seed.unwrap_or(scenario.seed);
        Ok(Subject::Scenario(Scenario { seed, ..scenario }))
    }

    /// Shrinks the run and shows the progress on the terminal. Returns `None` if the run passes.
    pub(super) fn shrink(&self, subject: Subject) -> Option<Shrunk<Subject>> {
        let style = ProgressStyle::with_template("{spinner} {elapsed}: {msg}");
        let bar =
            ProgressBar::new_spinner().with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
        let mut progress = |progress: &Progress| {
            bar.set_message(format!("{} after {} runs", progress.size, progress.runs));
            bar.tick();
        };

        let result = match subject {
            Subject::Plan(plan) => {
                shrink::plan(&plan, self.limit, &mut progress).map(|shrunk| shrunk.map(Subject::Plan))
            }
            Subject::Scenario(scenario) => {
                let shrunk = shrink::scenario(&scenario, scenario.seed, self.limit, &mut progress);
                shrunk.map(|shrunk| shrunk.map(Subject::Scenario))
            }
        };
        bar.finish_and_clear();
        result
    }
}
