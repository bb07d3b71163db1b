//! A benchmark of congestion control on generated networks.
//!
//! Each seed selects delays, loss, a bottleneck that may be asymmetric, an outage and a load. The program
//! prints the goodput, the delay and the wasted bytes, relative to what the links allow. It needs only the
//! public API of `bruit-core`, so it also builds against earlier releases.
//!
//! The loads in [`catch_up`] test instead that members catch up at real sizes.

mod catch_up;
mod cluster;
mod links;
mod network;
mod random;
mod run;
mod topology;
mod verdict;

use core::ops::Range;
use std::process::ExitCode;

use network::{Network, Size};
use verdict::{STARVED_BELOW, Verdict};

const USAGE: &str = "\
Usage: networks FIRST..END [--light] [--all] [--catch-up LOAD,...] [--strict] [--member-seed N]

Runs the networks of the seeds from FIRST up to, but excluding, END. Fails if more than 5 % of them miss a
target, or if one collapses.

  --light              generate only small networks with light loads, for an unoptimised build
  --all                print every network, instead of the misses and the worst ones
  --catch-up LOAD,...  run these loads of real sizes instead, and fail at any miss. The loads are deletes,
                       joiners, stream, kv, maps, registers and locks, or all
  --strict             with --catch-up, also fail if a network is below a target
  --member-seed N      keep each network, but give its members and links other random numbers";

/// The number of networks in each list of worst results.
const WORST_COUNT: usize = 3;

struct Options {
    seeds: Range<u64>,
    size: Size,
    prints_all: bool,
    catch_up: Vec<(&'static str, catch_up::Load)>,
    is_strict: bool,
    member_seed: u64,
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Options> {
    let range = arguments.next()?;
    let (first, end) = range.split_once("..")?;
    let seeds = first.parse().ok()?..end.parse().ok()?;

    let mut options = Options {
        seeds,
        size: Size::Full,
        prints_all: false,
        catch_up: Vec::new(),
        is_strict: false,
        member_seed: 0,
    };
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--light" => options.size = Size::Light,
            "--all" => options.prints_all = true,
            "--catch-up" => options.catch_up = parse_loads(&arguments.next()?)?,
            "--strict" => options.is_strict = true,
            "--member-seed" => options.member_seed = arguments.next()?.parse().ok()?,
            _ => return None,
        }
    }
    (!options.seeds.is_empty()).then_some(options)
}

fn parse_loads(names: &str) -> Option<Vec<(&'static str, catch_up::Load)>> {
    if names == "all" {
        return Some(catch_up::LOADS.to_vec());
    }
    names.split(',').map(|name| catch_up::LOADS.into_iter().find(|(known, _)| *known == name)).collect()
}

impl Options {
    /// Returns the seed of the members and links of a network. By default, that is the network's own seed.
    const fn member_seed(&self, network_seed: u64) -> u64 {
        network_seed ^ self.member_seed << 40
    }
}

fn main() -> ExitCode {
    let Some(options) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };

    if options.catch_up.is_empty() { measure_goodput(&options) } else { test_catch_up(&options) }
}

fn test_catch_up(options: &Options) -> ExitCode {
    let mut missed = 0;
    let mut below_target = 0;
    for seed in options.seeds.clone() {
        for (name, run) in &options.catch_up {
            let outcome = run(seed, options.member_seed(seed));
            if options.prints_all || !outcome.misses.is_empty() || !outcome.shortfalls.is_empty() {
                println!("{seed:>6}  {name:9}  {outcome}");
            }
            missed += usize::from(!outcome.misses.is_empty());
            below_target += usize::from(!outcome.shortfalls.is_empty());
        }
    }

    let count = options.seeds.clone().count() * options.catch_up.len();
    println!("\n{count} networks: {missed} missed a condition, {below_target} are below a target");
    ExitCode::from(u8::from(missed > 0 || options.is_strict && below_target > 0))
}

fn measure_goodput(options: &Options) -> ExitCode {
    let mut verdicts = Vec::new();
    for seed in options.seeds.clone() {
        let network = Network::generate(seed, options.size);
        let verdict = Verdict::new(&network, &run::run(&network, options.member_seed(seed)));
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
