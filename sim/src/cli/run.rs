//! `run`: runs something once, and prints its timeline.

use std::io::Write;
use std::path::PathBuf;

use bruit_core::Time;

use super::Failure;
use super::output::{OutputFile, ReportFile};
use super::timeline::{Lines, describe_outcome};
use crate::checks::timeline::Detail;
use crate::faults::trial::{Observers, Outcome};
use crate::report::Views;
use crate::scenario::Rejections;

/// Something that can run: a scenario, a run of the playground or a fault plan.
pub trait Subject {
    fn seed(&self) -> u64;

    /// Returns the number of initial members.
    fn members(&self) -> u32;

    /// Returns the title of a report or an image.
    fn title(&self) -> String;

    /// Prints the lines above the timeline.
    fn describe(&self, out: &mut dyn Write) -> Result<(), Failure>;

    /// Returns the check that collects the rejected steps.
    fn rejections(&self) -> Rejections {
        Rejections::default()
    }

    fn simulate(&self, observers: Observers) -> Outcome;
}

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Print one JSON object per line instead of text
    #[arg(long)]
    pub(super) json: bool,
    /// Write an SVG image to this file. It shows how many members each member sees over time
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Write an HTML report to this file: each member's view over time, the faults, and any failed check
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Print more: -v all notices, -vv all datagrams
    #[arg(short, long, action = clap::ArgAction::Count)]
    verbose: u8,
}

/// Runs the subject. `command` is the command line that repeats the run.
pub fn run(
    subject: &dyn Subject,
    command: &str,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Outcome, Failure> {
    let detail = match options.verbose {
        0 => Detail::Verdicts,
        1 => Detail::Notices,
        _ => Detail::Datagrams,
    };
    let mut lines = Lines::default();
    lines.rejections = subject.rejections();

    let svg_file = options.svg.as_deref().map(OutputFile::open).transpose()?;
    let views = Views::default();
    let page = options.report.as_deref().map(|path| ReportFile::open(path, subject.members())).transpose()?;
    let mut observers = lines.observers(detail);
    observers.extend(page.as_ref().map(ReportFile::observer));
    if svg_file.is_some() {
        observers.push(Box::new(views.clone()));
    }

    if !options.json {
        subject.describe(out)?;
    }
    let outcome = subject.simulate(observers);
    if options.json {
        lines.print_json(out)?;
        writeln!(out, "{}", serde_json::json!({ "summary": outcome.summary(subject.seed()) }))?;
    } else {
        lines.print(out)?;
        writeln!(out)?;
        describe_outcome(&outcome, out)?;
    }

    let title = subject.title();
    if let Some(svg_file) = svg_file {
        let note = format!("bruit-sim, seed {}", subject.seed());
        svg_file.write(&views.picture(&title, &note, Time::ZERO + outcome.simulated))?;
    }
    if let Some(page) = page {
        page.write(&title, command, &outcome)?;
    }
    Ok(outcome)
}
