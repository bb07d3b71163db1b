//! `explain`: prints the events that led to a failure.

use std::io::Write;
use std::path::PathBuf;

use bruit_core::Node;
use bruit_sim::explain::{self, Story};
use bruit_sim::faults::trial::{self, Verdict};
use bruit_sim::{Check, Cluster, scenario};

use super::output::ReportFile;
use super::subject::{self, Subject};
use super::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    run: subject::RunSelector,
    /// Explain the whole run without shrinking it first
    #[arg(long)]
    whole: bool,
    /// Also write an HTML report of the run to this file
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let mut subject = arguments.run.subject()?;
    if !arguments.whole {
        let Some(result) = arguments.run.shrink(subject) else {
            writeln!(out, "all checks passed, so there is nothing to explain")?;
            return Ok(Exit::Passed);
        };
        writeln!(out, "the smallest run that fails: {}", result.after)?;
        if result.before != result.after {
            writeln!(out, "the whole run: {}", result.before)?;
        }
        writeln!(out)?;
        subject = result.smallest;
    }

    let story = Story::default();
    let page =
        arguments.report.as_deref().map(|path| ReportFile::open(path, subject.members())).transpose()?;
    let mut observers: Vec<Box<dyn Check<Cluster<Node>>>> = vec![Box::new(story.clone())];
    observers.extend(page.as_ref().map(ReportFile::observer));

    let outcome = match &subject {
        Subject::Plan(plan) => trial::run(plan, observers),
        Subject::Scenario(scenario) => scenario::run(scenario, scenario.seed, observers),
    };
    if let Some(page) = page {
        page.write("The failing run", &arguments.run.rerun_command("explain"), &outcome)?;
    }

    let Verdict::Violated(violation) = outcome.verdict else {
        writeln!(out, "all checks passed, so there is nothing to explain")?;
        return Ok(Exit::Passed);
    };
    write!(out, "{}", explain::print(&story.tell(&violation)))?;
    Ok(Exit::Violated)
}
