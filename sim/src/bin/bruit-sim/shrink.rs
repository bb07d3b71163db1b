//! `shrink`: reduces a failing run until nothing more can be removed.

use std::io::Write;
use std::path::{Path, PathBuf};

use bruit_sim::scenario::Scenario;

use super::subject::{self, Subject};
use super::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    run: subject::RunSelector,
    /// Write the minimal run to this file (default: the run's name plus `-small`, in the current directory)
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let subject = arguments.run.subject()?;
    let extension = match subject {
        Subject::Plan(_) => "json",
        Subject::Scenario(_) => "toml",
    };
    let path = || PathBuf::from(format!("{}-small.{extension}", arguments.run.name()));
    let path = arguments.out.clone().unwrap_or_else(path);

    let Some(result) = arguments.run.shrink(subject) else {
        writeln!(out, "all checks passed, so there is nothing to shrink")?;
        return Ok(Exit::Passed);
    };
    write(&path, &result.smallest)?;

    writeln!(out, "{}", result.violation)?;
    writeln!(out, "before: {}", result.before)?;
    writeln!(out, "after:  {}", result.after)?;
    let end = if result.complete { "nothing more can be removed" } else { "time limit reached" };
    writeln!(out, "{} runs; {end}", result.runs)?;

    let shown = path.display();
    writeln!(out, "\nwritten to {shown}")?;
    match result.smallest {
        Subject::Plan(_) => writeln!(out, "    bruit-sim replay --from {shown}")?,
        Subject::Scenario(_) => writeln!(out, "    bruit-sim run {shown}")?,
    }
    writeln!(out, "    bruit-sim explain {shown}")?;
    Ok(Exit::Violated)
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

fn write(path: &Path, subject: &Subject) -> Result<(), Failure> {
    let text = match subject {
        Subject::Plan(plan) => serde_json::to_string_pretty(plan).map_err(|error| error.to_string()),
        Subject::Scenario(scenario) => to_minimal_toml(scenario).map_err(|error| error.to_string()),
    };
    let text = text.map_err(|error| Failure::Usage(format!("cannot serialise the run: {error}")))?;
    std::fs::write(path, text + "\n")
        .map_err(|error| Failure::Usage(format!("cannot write {}: {error}", path.display())))
}
