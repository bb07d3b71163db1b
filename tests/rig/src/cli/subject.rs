//! The input of `run`, `shrink` and `explain`: a seed's fault plan, or a plan file.

use core::time::Duration;
use std::io::Write;
use std::path::Path;

use bruit_sim::cli::run::Subject;
use bruit_sim::cli::shrink::Shrink;
use bruit_sim::shrink::{Progress, Shrunk};

use super::Failure;
use crate::faults::trial::{self, Observers, Outcome};
use crate::faults::{self, Generator, Plan};

#[derive(Debug, clap::Args)]
pub(super) struct Selector {
    /// The seed of a fault plan, or a plan file
    #[arg(value_name = "SEED|FILE")]
    run: String,
    /// The plan generator: mixed, small, restarts, procedures, age, layers, basic, wide, elections, generations,
    /// topology, store or locks
    #[arg(long, default_value_t)]
    plans: Generator,
}

impl Selector {
    fn seed(&self) -> Option<u64> {
        self.run.parse().ok()
    }

    pub(super) fn load(&self) -> Result<Trial, Failure> {
        match self.seed() {
            Some(seed) => Ok(Trial(self.plans.plan(seed))),
            None => read_plan(Path::new(&self.run)).map(Trial),
        }
    }

    /// Returns a short name for the run, for use in a file name.
    pub(super) fn name(&self) -> String {
        match self.seed() {
            Some(seed) => format!("{}-{seed}", self.plans),
            None => Path::new(&self.run).file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        }
    }

    /// Returns the command line that applies `command` to the same run.
    pub(super) fn command(&self, command: &str) -> String {
        format!("bruit-rig {command} {}{}", self.run, super::plans_option(self.plans))
    }
}

/// Reads a plan from a file that `replay --plan` or `shrink` has written.
pub(super) fn read_plan(path: &Path) -> Result<Plan, Failure> {
    let usage_error = |reason: String| Failure::Usage(format!("{}: {reason}", path.display()));
    let text = bruit_sim::cli::read_text(path).map_err(usage_error)?;
    if !text.trim_start().starts_with('{') {
        return Err(usage_error("not a plan in JSON; to run a scenario, use `bruit-sim run`".to_owned()));
    }

    let plan: Plan = serde_json::from_str(&text).map_err(|error| usage_error(error.to_string()))?;
    plan.validate().map_err(usage_error)?;
    Ok(plan)
}

/// A plan that runs with all checks, and with the liveness oracle.
pub(super) struct Trial(Plan);

impl Subject for Trial {
    fn seed(&self) -> u64 {
        self.0.seed
    }

    fn members(&self) -> u32 {
        self.0.nodes
    }

    fn title(&self) -> String {
        format!("The fault plan of seed {}", self.0.seed)
    }

    fn describe(&self, out: &mut dyn Write) -> Result<(), Failure> {
        describe_plan(&self.0, out)
    }

    fn simulate(&self, observers: Observers) -> Outcome {
        trial::run(&self.0, observers)
    }
}

impl Shrink for Trial {
    const EXTENSION: &str = "json";
    const COMMANDS: [&str; 2] = ["bruit-rig replay --from", "bruit-rig explain"];

    fn shrink(&self, limit: Duration, progress: &mut dyn FnMut(&Progress)) -> Option<Shrunk<Self>> {
        faults::shrink(&self.0, limit, progress).map(|shrunk| shrunk.map(Self))
    }

    fn to_text(&self) -> Result<String, String> {
        serde_json::to_string_pretty(&self.0).map_err(|error| error.to_string())
    }
}

pub(super) fn describe_plan(plan: &Plan, out: &mut dyn Write) -> Result<(), Failure> {
    let preset = serde_json::to_string(&plan.preset).unwrap_or_default();
    let kinds = if plan.kinds.is_empty() { "none".to_owned() } else { trial::names(&plan.kinds) };
    writeln!(out, "seed {}: {} members, preset {}", plan.seed, plan.nodes, preset.trim_matches('"'))?;
    if !plan.settings.is_empty() {
        writeln!(out, "settings: {}", settings(plan))?;
    }
    writeln!(out, "faults: {kinds}; all faults heal after {}\n", bruit_sim::span::print(plan.safety))?;
    Ok(())
}

fn settings(plan: &Plan) -> String {
    plan.settings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Summarises a plan's size, fault kinds and settings in one line.
pub(super) fn summarise_plan(plan: &Plan) -> String {
    let kinds = if plan.kinds.is_empty() { "none".to_owned() } else { trial::names(&plan.kinds) };
    let settings = if plan.settings.is_empty() { "preset defaults".to_owned() } else { settings(plan) };
    format!("{} members; faults: {kinds}; settings: {settings}", plan.nodes)
}
