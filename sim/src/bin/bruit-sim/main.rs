//! `bruit-sim`: shows, runs, sweeps and replays simulated clusters, and repeats the experiments of papers.

mod bench;
mod explain;
mod output;
mod paper;
mod papers;
mod replay;
mod run;
mod shrink;
mod subject;
mod svg;
mod sweep;
mod tour;

use core::num::NonZeroUsize;
use core::ops::Range;
use core::str::FromStr;
use std::io::{self, Read, StdoutLock, Write};
use std::path::Path;
use std::process::ExitCode;
use std::thread::available_parallelism;

use anstream::AutoStream;
use bruit_sim::faults::Generator;
use clap::{Parser, Subcommand};

/// Deterministic simulator for bruit clusters. The same seed always produces the same run.
///
/// Without a command, bruit-sim runs a tour: 32 members join and broadcast, the network is partitioned and
/// heals, and members crash, leave and restart.
///
/// Exit codes: 0 = all checks passed, 1 = a check failed, 2 = inconclusive (a kind of fault was injected but
/// had no effect), 3 = usage error, 4 = a replay produced a different trace.
#[derive(Debug, Parser)]
#[command(version, max_term_width = 100)]
struct Arguments {
    #[command(flatten)]
    tour: tour::Arguments,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a scenario, or the fault plan that a seed generates, and print the timeline.
    Run(run::Arguments),
    /// Run the fault plans of many seeds with all checks, and print the failing seeds.
    Sweep(sweep::Arguments),
    /// Combine the outputs of a sharded sweep (`sweep --shard K/N --json`).
    Merge(sweep::merge::Arguments),
    /// Judge the rates of the timed checks over several graded sweeps (`sweep --graded --json`).
    Rates(sweep::rates::Arguments),
    /// Print the timeline of one seed's fault plan, then run the plan again to verify that the traces match.
    Replay(replay::Arguments),
    /// Reduce a failing run to a minimal failing run, and write the result to a file.
    Shrink(shrink::Arguments),
    /// Explain why a run fails: what each member knew and concluded, and which datagrams were lost.
    Explain(explain::Arguments),
    /// Reproduce the experiments of a paper, and compare the results with the published ones.
    Paper(paper::Arguments),
    /// Measure how many datagrams the simulator handles per second of CPU time.
    Bench(bench::Arguments),
}

/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Passed = 0,
    Violated = 1,
    Inconclusive = 2,
    Usage = 3,
    TraceMismatch = 4,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// An error that prevents a command from completing.
#[derive(Debug)]
enum Failure {
    Usage(String),
    Output(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

fn main() -> ExitCode {
    run().into()
}

fn run() -> Exit {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(message) => {
            let exit = if message.use_stderr() { Exit::Usage } else { Exit::Passed };
            // Ignore a print error, because there is nowhere left to report it.
            drop(message.print());
            return exit;
        }
    };

    let mut out = io::stdout().lock();
    let result = dispatch(arguments, &mut out).and_then(|exit| Ok(out.flush().map(|()| exit)?));
    match result {
        Ok(exit) => exit,
        Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Passed,
        Err(Failure::Output(error)) => usage(&format!("cannot write: {error}")),
        Err(Failure::Usage(text)) => usage(&text),
    }
}

fn usage(text: &str) -> Exit {
    eprintln!("error: {text}");
    Exit::Usage
}

fn dispatch(arguments: Arguments, out: &mut StdoutLock<'static>) -> Result<Exit, Failure> {
    if arguments.command.is_some() && arguments.tour.svg.is_some() {
        let text = "--svg has no effect before a command; put it after the command: run tour --svg FILE";
        return Err(Failure::Usage(text.into()));
    }
    if arguments.command.is_some() && arguments.tour.checks {
        return Err(Failure::Usage("--checks applies only to the tour; use it without a command".into()));
    }

    match arguments.command {
        None => tour::run(&arguments.tour, &mut AutoStream::auto(out)),
        Some(Command::Run(arguments)) => run::run(&arguments, out),
        Some(Command::Sweep(arguments)) => sweep::run(&arguments, out),
        Some(Command::Merge(arguments)) => sweep::merge::run(&arguments, out),
        Some(Command::Rates(arguments)) => sweep::rates::run(&arguments, out),
        Some(Command::Replay(arguments)) => replay::run(&arguments, out),
        Some(Command::Shrink(arguments)) => shrink::run(&arguments, out),
        Some(Command::Explain(arguments)) => explain::run(&arguments, out),
        Some(Command::Paper(arguments)) => paper::run(&arguments, out),
        Some(Command::Bench(arguments)) => bench::run(&arguments, out),
    }
}

#[derive(Debug, clap::Args)]
struct Jobs {
    /// Number of threads (default: one per core). The result does not depend on this number
    #[arg(short, long)]
    jobs: Option<NonZeroUsize>,
}

impl Jobs {
    fn count(&self) -> usize {
        self.jobs.or_else(|| available_parallelism().ok()).map_or(1, usize::from)
    }
}

/// A range of seeds, written as `A..B` (excluding B) or as a single seed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Seeds(Range<u64>);

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("`{text}` is not a range of seeds; use a range such as `0..1000` (seeds 0 to 999)");
        let number = |text: &str| text.parse::<u64>().map_err(|_| invalid());
        let (start, end) = match text.split_once("..") {
            Some((start, end)) => (number(start)?, number(end)?),
            None => (number(text)?, number(text)?.checked_add(1).ok_or_else(invalid)?),
        };
        if start < end { Ok(Self(start..end)) } else { Err(invalid()) }
    }
}

/// Returns the `--plans` option with a leading space, or an empty string for the default generator.
fn plans_option(plans: Generator) -> String {
    if plans == Generator::default() { String::new() } else { format!(" --plans {plans}") }
}

/// The maximum size of a scenario or a plan, in MiB.
const FILE_MIB_MAX: u64 = 32;

/// Reads and decodes a text file of at most [`FILE_MIB_MAX`].
fn read_text(path: &Path) -> Result<String, String> {
    let max = FILE_MIB_MAX << 20;
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(max + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > max {
        return Err(format!(
            "input too large: the limit is {FILE_MIB_MAX} MiB; check that this is the right file"
        ));
    }
    bruit_core::text::decode(&bytes)
}

/// Loads a built-in scenario by name, or a scenario file.
fn load_scenario(path: &Path) -> Result<bruit_sim::scenario::Scenario, Failure> {
    let shown = path.display();
    let built_in = bruit_sim::scenario::SCENARIOS.iter().find(|(name, _)| path.as_os_str() == *name);
    let text = match built_in {
        Some((_, text)) => (*text).to_owned(),
        None if !path.exists() => {
            let names: Vec<&str> = bruit_sim::scenario::SCENARIOS.iter().map(|(name, _)| *name).collect();
            let names = names.join(", ");
            return Err(Failure::Usage(format!(
                "there is no file {shown}; the built-in scenarios are {names}"
            )));
        }
        None => read_text(path).map_err(|error| Failure::Usage(format!("{shown}: {error}")))?,
    };

    let mut scenario = bruit_sim::scenario::Scenario::parse(&text)
        .map_err(|error| Failure::Usage(format!("{shown}: {error}")))?;

    // Escape control characters, because the name and description are printed to the terminal.
    scenario.name = bruit_core::text::escaped(&scenario.name);
    scenario.about = bruit_core::text::escaped_lines(&scenario.about);
    Ok(scenario)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_definitions_are_valid() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn seeds_option_accepts_a_range_or_a_single_seed() {
        assert_eq!("3..5".parse(), Ok(Seeds(3..5)));
        assert_eq!("7".parse(), Ok(Seeds(7..8)));
        for text in ["5..5", "x", "1..", "..2", ""] {
            assert!(text.parse::<Seeds>().is_err(), "{text}");
        }
    }
}
