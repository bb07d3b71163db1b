//! `explain`: prints the events that led to a failure.

use std::io::Write;
use std::path::PathBuf;

use super::output::ReportFile;
use super::shrink::{Limit, Shrink};
use super::{Exit, Failure};
use crate::explain::{self, Story};
use crate::faults::trial::{Observers, Verdict};

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    limit: Limit,
    /// Explain the whole run without shrinking it first
    #[arg(long)]
    whole: bool,
    /// Also write an HTML report of the run to this file
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Explains the subject. `command` is the command line that repeats the explanation.
pub fn run(
    mut subject: impl Shrink,
    command: &str,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    if !options.whole {
        let Some(result) = options.limit.shrink(&subject) else {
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
    let page = options.report.as_deref().map(|path| ReportFile::open(path, subject.members())).transpose()?;
    let mut observers: Observers = vec![Box::new(story.clone())];
    observers.extend(page.as_ref().map(ReportFile::observer));

    let outcome = subject.simulate(observers);
    if let Some(page) = page {
        page.write("The failing run", command, &outcome)?;
    }

    let Verdict::Violated(violation) = outcome.verdict else {
        writeln!(out, "all checks passed, so there is nothing to explain")?;
        return Ok(Exit::Passed);
    };
    write!(out, "{}", explain::print(&story.tell(&violation)))?;
    Ok(Exit::Violated)
}
