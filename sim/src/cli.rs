//! The command `bruit-sim`. The command for bruit's generated fault plans shares the public parts.

pub mod explain;
pub mod output;
mod rejected;
pub mod run;
mod scenarios;
pub mod shrink;
pub mod sweep;
pub mod timeline;
mod tour;

use core::num::NonZeroUsize;
use core::ops::Range;
use core::str::FromStr;
use std::io::{self, Read, StdoutLock, Write};
use std::path::Path;
use std::process::ExitCode;
use std::thread::available_parallelism;

use anstream::AutoStream;
use clap::{Parser, Subcommand};

/// Deterministic simulator for bruit clusters. The same seed always produces the same run.
///
/// Without a command, bruit-sim runs a tour: 32 members join and broadcast, the network is partitioned and
/// heals, and members crash, leave and restart.
///
/// Exit codes: 0 = all checks passed, 1 = a check failed, 3 = usage error.
#[derive(Debug, Parser)]
#[command(name = "bruit-sim", version, max_term_width = 100)]
struct Arguments {
    #[command(flatten)]
    tour: tour::Arguments,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a scenario, and print its timeline.
    Run(scenarios::RunArguments),
    /// Run a scenario with many seeds, and print the failing ones.
    Sweep(scenarios::SweepArguments),
    /// Reduce a failing scenario to a minimal one, and write that to a file.
    Shrink {
        #[command(flatten)]
        scenario: scenarios::Selector,
        #[command(flatten)]
        options: shrink::Options,
    },
    /// Explain why a scenario fails: what each member knew and concluded, and which datagrams were lost.
    Explain {
        #[command(flatten)]
        scenario: scenarios::Selector,
        #[command(flatten)]
        options: explain::Options,
    },
}

/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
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
pub enum Failure {
    Usage(String),
    Output(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// Runs the command `bruit-sim`.
pub fn main() -> ExitCode {
    run_program(dispatch).into()
}

/// Parses a program's arguments, passes them to `dispatch`, and prints its error.
pub fn run_program<A: Parser>(dispatch: fn(A, &mut StdoutLock<'static>) -> Result<Exit, Failure>) -> Exit {
    let arguments = match A::try_parse() {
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
        Some(Command::Run(arguments)) => scenarios::run(&arguments, out),
        Some(Command::Sweep(arguments)) => scenarios::sweep(&arguments, out),
        Some(Command::Shrink { scenario, options }) => {
            shrink::run(&scenario.load()?, &scenario.name(), &options, out)
        }
        Some(Command::Explain { scenario, options }) => {
            explain::run(scenario.load()?, &scenario.command("explain"), &options, out)
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct Jobs {
    /// Number of threads (default: one per core). The result does not depend on this number
    #[arg(short, long)]
    jobs: Option<NonZeroUsize>,
}

impl Jobs {
    #[must_use]
    pub fn count(&self) -> usize {
        self.jobs.or_else(|| available_parallelism().ok()).map_or(1, usize::from)
    }
}

/// A range of seeds, written as `A..B` (excluding B) or as a single seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seeds(pub Range<u64>);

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

/// The maximum size of a scenario or a plan, in MiB.
const FILE_MIB_MAX: u64 = 32;

/// Reads and decodes a text file of at most `FILE_MIB_MAX`.
pub fn read_text(path: &Path) -> Result<String, String> {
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
