//! A benchmark of congestion control on generated networks.
//!
//! Each seed selects delays, loss, a bottleneck that may be asymmetric, an outage and a load. The program
//! prints the goodput, the delay and the wasted bytes, relative to what the links allow. It needs only the
//! public API of `bruit-core`, so it also builds against earlier releases.

mod links;
mod network;
mod random;
mod run;
mod verdict;

use core::ops::Range;
use std::process::ExitCode;

use network::{Network, Size};
use verdict::{STARVED_BELOW, Verdict};

const USAGE: &str = "\
Usage: networks FIRST..END [--light] [--all]

Runs the networks of the seeds from FIRST up to, but excluding, END. Fails if more than 5 % of them miss a
target, or if one collapses.

  --light  generate only small networks with light loads, for an unoptimised build
  --all    print every network, instead of the misses and the worst ones";

/// The number of networks in each list of worst results.
const WORST_COUNT: usize = 3;

struct Options {
    seeds: Range<u64>,
    size: Size,
    prints_all: bool,
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Options> {
    let range = arguments.next()?;
    let (first, end) = range.split_once("..")?;
    let seeds = first.parse().ok()?..end.parse().ok()?;

    let mut options = Options { seeds, size: Size::Full, prints_all: false };
    for argument in arguments {
        match argument.as_str() {
            "--light" => options.size = Size::Light,
            "--all" => options.prints_all = true,
            _ => return None,
        }
    }
    (!options.seeds.is_empty()).then_some(options)
}

fn main() -> ExitCode {
    let Some(options) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };

    let mut verdicts = Vec::new();
    for seed in options.seeds {
        let network = Network::generate(seed, options.size);
        let verdict = Verdict::new(&network, &run::run(&network));
        if options.prints_all || !verdict.misses.is_empty() {
            println!("{verdict}");
        }
        verdicts.push(verdict);
    }

    print_worst("goodput", &mut verdicts, |verdict| -verdict.goodput);
    print_worst("delay", &mut verdicts, |verdict| verdict.relative_delay);
    print_worst("waste", &mut verdicts, |verdict| verdict.waste);

    let missed = verdicts.iter().filter(|verdict| !verdict.misses.is_empty()).count();
    let collapsed = verdicts.iter().filter(|verdict| verdict.has_collapsed).count();
    let starved = verdicts.iter().filter(|verdict| verdict.goodput < STARVED_BELOW).count();
    let count = verdicts.len();
    println!(
        "\n{count} networks: {missed} missed a target, {starved} starved a member, {collapsed} collapsed"
    );
    print_overloaded(&verdicts);
    ExitCode::from(u8::from(collapsed > 0 || missed * 20 > verdicts.len()))
}

fn print_overloaded(verdicts: &[Verdict]) {
    let overloaded = || verdicts.iter().filter(|verdict| verdict.is_overloaded);
    let count = overloaded().count();
    if count > 0 {
        let goodput = overloaded().map(|verdict| verdict.goodput).sum::<f64>() / count as f64;
        let drops = overloaded().map(|verdict| verdict.drops).sum::<f64>() / count as f64;
        println!("{count} overloaded: mean goodput {goodput:.3}, mean drops {drops:.3}");
    }
}

fn print_worst(measure: &str, verdicts: &mut [Verdict], badness: fn(&Verdict) -> f64) {
    verdicts.sort_by(|one, other| badness(other).total_cmp(&badness(one)));
    let median = badness(&verdicts[verdicts.len() / 2]).abs();

    println!("\nWorst {measure} (median {median:.2}):");
    for verdict in verdicts.iter().take(WORST_COUNT) {
        println!("{verdict}");
    }
}
