//! The commands that run a scenario, or a run of the playground.

use core::time::Duration;
use std::io::Write;
use std::path::{Path, PathBuf};

use super::rejected::RejectedSeeds;
use super::run::Subject;
use super::shrink::Shrink;
use super::timeline::exit;
use super::{Exit, Failure};
use crate::checks;
use crate::faults::trial::{Observers, Outcome, Verdict, hash_text};
use crate::playground::Run;
use crate::scenario::{self, Rejections, Scenario};
use crate::shrink::{Progress, Shrunk};

#[derive(Debug, clap::Args)]
pub(super) struct Selector {
    /// A scenario file, or the name of a built-in scenario. `run` also takes the URL of a run from
    /// docs/playground.html, in quotes
    scenario: PathBuf,
    /// The seed (default: the scenario's own)
    #[arg(long)]
    seed: Option<u64>,
}

impl Selector {
    pub(super) fn load(&self) -> Result<Scenario, Failure> {
        let scenario = load_scenario(&self.scenario)?;
        Ok(Scenario { seed: self.seed.unwrap_or(scenario.seed), ..scenario })
    }

    /// Returns a short name for the run, for use in a file name.
    pub(super) fn name(&self) -> String {
        self.scenario.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the command line that applies `command` to the same run.
    pub(super) fn command(&self, command: &str) -> String {
        let path = self.scenario.display().to_string();
        let quote = if path.contains('&') { "'" } else { "" };
        let seed = self.seed.map(|seed| format!(" --seed {seed}")).unwrap_or_default();
        format!("bruit-sim {command} {quote}{path}{quote}{seed}")
    }

    fn playground_url(&self) -> Option<&str> {
        self.scenario.to_str().filter(|text| text.contains('=') && !self.scenario.exists())
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct RunArguments {
    #[command(flatten)]
    selector: Selector,
    /// Number of initial members (default: as in the scenario)
    #[arg(long)]
    nodes: Option<u32>,
    /// Skip the built-in checks, and evaluate only the scenario's expectations. In a large cluster, the
    /// checks take most of the run time
    #[arg(long)]
    no_checks: bool,
    #[command(flatten)]
    options: super::run::Options,
}

impl RunArguments {
    fn command(&self) -> String {
        let nodes = self.nodes.map(|nodes| format!(" --nodes {nodes}")).unwrap_or_default();
        self.selector.command("run") + &nodes + if self.no_checks { " --no-checks" } else { "" }
    }
}

pub(super) fn run(arguments: &RunArguments, out: &mut dyn Write) -> Result<Exit, Failure> {
    if let Some(url) = arguments.selector.playground_url() {
        return run_playground(url, arguments, out);
    }

    let mut scenario = arguments.selector.load()?;
    scenario.nodes = arguments.nodes.unwrap_or(scenario.nodes);
    if arguments.no_checks {
        scenario.without = checks::promises().map(|(id, _)| id.to_owned()).collect();
    }
    let path = arguments.selector.scenario.display();
    scenario.validate().map_err(|error| Failure::Usage(format!("{path}: {error}")))?;
    Ok(exit(&super::run::run(&scenario, &arguments.command(), &arguments.options, out)?))
}

fn run_playground(url: &str, arguments: &RunArguments, out: &mut dyn Write) -> Result<Exit, Failure> {
    if arguments.no_checks {
        return Err(Failure::Usage("--no-checks is for a scenario, not for a playground URL".to_owned()));
    }

    let mut run: Run = url.parse().map_err(Failure::Usage)?;
    run.seed = arguments.selector.seed.unwrap_or(run.seed);
    run.nodes = arguments.nodes.unwrap_or(run.nodes);
    run.validate().map_err(Failure::Usage)?;
    let outcome = super::run::run(&run, &arguments.command(), &arguments.options, out)?;

    let shown_at = run.until.unwrap_or(run.plan().safety);
    let seconds = usize::try_from(shown_at.as_secs()).expect("a run lasts at most an hour");
    if let Some(trace) = outcome.trace.seconds().get(..seconds).and_then(<[u64]>::last)
        && !arguments.options.json
    {
        writeln!(out, "trace {} at {seconds} s, as shown in the playground", hash_text(*trace))?;
    }
    Ok(exit(&outcome))
}

#[derive(Debug, clap::Args)]
pub(super) struct SweepArguments {
    /// A scenario file, or the name of a built-in scenario
    #[arg(long)]
    scenario: PathBuf,
    #[command(flatten)]
    options: super::sweep::Options,
}

pub(super) fn sweep(arguments: &SweepArguments, out: &mut dyn Write) -> Result<Exit, Failure> {
    let SweepArguments { scenario: path, options } = arguments;
    let scenario = load_scenario(path)?;
    let run = |seed| {
        let rejections = Rejections::for_scenario(&scenario);
        let outcome = scenario::run(&scenario, seed, vec![Box::new(rejections.clone())]);
        (seed, outcome, rejections.lines())
    };

    let mut rejected = RejectedSeeds::default();
    let (mut seeds, mut failed, mut datagrams) = (0, 0, 0);
    options.sweep(options.seeds.0.clone(), run, |(seed, outcome, rejections)| {
        rejected.add(seed, rejections);
        seeds += 1;
        failed += usize::from(outcome.verdict != Verdict::Passed);
        datagrams += outcome.counters.sent;

        if options.json {
            writeln!(out, "{}", serde_json::json!(outcome.summary(seed)))?;
        } else if let Verdict::Violated(violation) = outcome.verdict {
            writeln!(out, "seed {seed}: {violation}\n    bruit-sim run {} --seed {seed}", path.display())?;
        }
        Ok(options.after_failures(failed))
    })?;
    rejected.warn();

    if options.json {
        writeln!(out, "{}", serde_json::json!({ "seeds": seeds, "failed": failed }))?;
    } else {
        writeln!(out, "{seeds} seeds, {datagrams} datagrams: {failed} failed")?;
    }
    Ok(if failed == 0 { Exit::Passed } else { Exit::Violated })
}

/// Loads a built-in scenario by name, or a scenario file.
fn load_scenario(path: &Path) -> Result<Scenario, Failure> {
    let shown = path.display();
    let built_in = scenario::SCENARIOS.iter().find(|(name, _)| path.as_os_str() == *name);
    let text = match built_in {
        Some((_, text)) => (*text).to_owned(),
        None if !path.exists() => {
            let names: Vec<&str> = scenario::SCENARIOS.iter().map(|(name, _)| *name).collect();
            let names = names.join(", ");
            return Err(Failure::Usage(format!(
                "there is no file {shown}; the built-in scenarios are {names}"
            )));
        }
        None => super::read_text(path).map_err(|error| Failure::Usage(format!("{shown}: {error}")))?,
    };

    let mut scenario = Scenario::parse(&text).map_err(|error| Failure::Usage(format!("{shown}: {error}")))?;

    // Escape control characters, because the name and description are printed to the terminal.
    scenario.name = bruit_core::text::escaped(&scenario.name);
    scenario.about = bruit_core::text::escaped_lines(&scenario.about);
    Ok(scenario)
}

impl Subject for Scenario {
    fn seed(&self) -> u64 {
        self.seed
    }

    fn members(&self) -> u32 {
        self.nodes
    }

    fn title(&self) -> String {
        self.about.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let Self { name, about, nodes, seed, .. } = self;
        Ok(writeln!(out, "{name}: {about}\n{nodes} members, seed {seed}\n")?)
    }

    fn rejections(&self) -> Rejections {
        Rejections::for_scenario(self)
    }

    fn simulate(&self, observers: Observers) -> Outcome {
        scenario::run(self, self.seed, observers)
    }
}

impl Shrink for Scenario {
    const EXTENSION: &str = "toml";
    const COMMANDS: [&str; 2] = ["bruit-sim run", "bruit-sim explain"];

    fn shrink(&self, limit: Duration, progress: &mut dyn FnMut(&Progress)) -> Option<Shrunk<Self>> {
        crate::shrink::scenario(self, self.seed, limit, progress)
    }

    fn to_text(&self) -> Result<String, String> {
        to_minimal_toml(self).map_err(|error| error.to_string())
    }
}

/// The scenario tables in which every key is optional.
const OPTIONAL_TABLES: [&str; 3] = ["network", "link", "reorder"];

/// Serializes a scenario without the keys that have their default values.
fn to_minimal_toml(scenario: &Scenario) -> Result<String, toml::ser::Error> {
    let defaults =
        Scenario::parse("name = 'x'\nabout = 'y'\nnodes = 1\nfor = '1s'").expect("the scenario is valid");
    let mut table = toml::Table::try_from(scenario)?;
    remove_defaults(&mut table, &toml::Table::try_from(defaults)?);
    toml::to_string(&table)
}

fn remove_defaults(table: &mut toml::Table, defaults: &toml::Table) {
    let required = ["name", "about", "nodes", "for"];
    table.retain(|key, value| required.contains(&key) || defaults.get(key) != Some(value));
    for (key, value) in table.iter_mut().filter(|(key, _)| OPTIONAL_TABLES.contains(&key.as_str())) {
        if let (toml::Value::Table(inner), Some(toml::Value::Table(defaults))) = (value, defaults.get(key)) {
            remove_defaults(inner, defaults);
        }
    }
}

impl Subject for Run {
    fn seed(&self) -> u64 {
        self.seed
    }

    fn members(&self) -> u32 {
        self.nodes
    }

    fn title(&self) -> String {
        format!("A run of {} members", self.nodes)
    }

    fn describe(&self, out: &mut dyn Write) -> Result<(), Failure> {
        Ok(writeln!(out, "the playground: {} members, seed {}\n", self.nodes, self.seed)?)
    }

    fn simulate(&self, observers: Observers) -> Outcome {
        self.run(observers)
    }
}
