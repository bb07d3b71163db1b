//! `bench`: measures how many datagrams the simulator handles in a second of CPU time.

mod load;

use core::time::Duration;
use std::io::Write;

use crate::faults::trial::hash_text;

use super::{Exit, Failure};
use load::Measurement;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The cluster sizes to measure, separated by commas
    #[arg(
        long,
        value_delimiter = ',',
        default_values_t = [32, 1_000],
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    nodes: Vec<u32>,
    /// Simulated seconds to measure for a cluster of 1,000 processes. Smaller clusters run proportionally
    /// longer
    #[arg(long, default_value_t = 300)]
    seconds: u64,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    writeln!(out, "load       nodes   simulated   datagrams   CPU s   datagrams/CPU s   trace")?;

    type Load = fn(u32, Duration) -> Result<Measurement, bruit_sim::Violation>;
    let loads: [(&str, Load); 2] = [("chatter", load::chatter), ("members", load::members)];

    for nodes in &arguments.nodes {
        let simulated =
            Duration::from_secs(arguments.seconds.saturating_mul(1_000) / u64::from(*nodes).min(1_000));
        for (name, load) in loads {
            match load(*nodes, simulated) {
                Ok(measured) => print_row(name, &measured, out)?,
                Err(violation) => {
                    writeln!(out, "VIOLATION {violation}")?;
                    return Ok(Exit::Violated);
                }
            }
        }
    }
    Ok(Exit::Passed)
}

fn print_row(name: &str, measured: &Measurement, out: &mut impl Write) -> Result<(), Failure> {
    let Measurement { nodes, simulated, datagrams, cpu, hash } = measured;
    let seconds = simulated.as_secs();
    let cpu = cpu.as_secs_f64();
    let rate = measured.rate();
    let hash = hash_text(*hash);
    writeln!(out, "{name:<8} {nodes:>7} {seconds:>10}s {datagrams:>11} {cpu:>7.3} {rate:>17}   {hash}")?;
    Ok(())
}
