//! The command `bruit-rig`: runs, sweeps and replays fault plans, and repeats the experiments of papers.

mod bench;
mod paper;
mod papers;
mod replay;
mod subject;
mod svg;
mod sweep;

use std::io::StdoutLock;
use std::process::ExitCode;

use bruit_sim::cli::{Exit, Failure, Jobs, explain, output, run, shrink, timeline};
use clap::Parser;

use crate::faults::Generator;
use subject::Selector;

/// Tests bruit with generated faults. The same seed always produces the same run.
///
/// Exit codes: 0 = all checks passed, 1 = a check failed, 2 = inconclusive (a kind of fault was injected but
/// had no effect), 3 = usage error, 4 = a replay produced a different trace.
#[derive(Debug, Parser)]
#[command(name = "bruit-rig", version, max_term_width = 100)]
enum Command {
    /// Run a fault plan, and print its timeline.
    Run {
        #[command(flatten)]
        plan: Selector,
        #[command(flatten)]
        options: run::Options,
    },
    /// Run the fault plans of many seeds with all checks, and print the failing seeds.
    Sweep(sweep::Arguments),
    /// Combine the outputs of a sharded sweep (`sweep --shard K/N --json`).
    Merge(sweep::merge::Arguments),
    /// Judge the rates of the timed checks over several graded sweeps (`sweep --graded --json`).
    Rates(sweep::rates::Arguments),
    /// Print the timeline of one seed's fault plan, then run the plan again to verify that the traces match.
    Replay(replay::Arguments),
    /// Reduce a failing plan to a minimal one, and write that to a file.
    Shrink {
        #[command(flatten)]
        plan: Selector,
        #[command(flatten)]
        options: shrink::Options,
    },
    /// Explain why a plan fails: what each member knew and concluded, and which datagrams were lost.
    Explain {
        #[command(flatten)]
        plan: Selector,
        #[command(flatten)]
        options: explain::Options,
    },
    /// Reproduce the experiments of a paper, and compare the results with the published ones.
    Paper(paper::Arguments),
    /// Measure how many datagrams the simulator handles per second of CPU time.
    Bench(bench::Arguments),
}

/// Runs the command.
pub fn main() -> ExitCode {
    bruit_sim::cli::run_program(dispatch).into()
}

fn dispatch(command: Command, out: &mut StdoutLock<'static>) -> Result<Exit, Failure> {
    match command {
        Command::Run { plan, options } => {
            Ok(timeline::exit(&run::run(&plan.load()?, &plan.command("run"), &options, out)?))
        }
        Command::Sweep(arguments) => sweep::run(&arguments, out),
        Command::Merge(arguments) => sweep::merge::run(&arguments, out),
        Command::Rates(arguments) => sweep::rates::run(&arguments, out),
        Command::Replay(arguments) => replay::run(&arguments, out),
        Command::Shrink { plan, options } => shrink::run(&plan.load()?, &plan.name(), &options, out),
        Command::Explain { plan, options } => {
            explain::run(plan.load()?, &plan.command("explain"), &options, out)
        }
        Command::Paper(arguments) => paper::run(&arguments, out),
        Command::Bench(arguments) => bench::run(&arguments, out),
    }
}

/// Returns the `--plans` option with a leading space, or an empty string for the default generator.
fn plans_option(plans: Generator) -> String {
    if plans == Generator::default() { String::new() } else { format!(" --plans {plans}") }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn clap_definitions_are_valid() {
        super::Command::command().debug_assert();
    }
}
