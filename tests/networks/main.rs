//! A benchmark of congestion control on generated networks.
//!
//! Each seed selects delays, loss, a bottleneck that may be asymmetric, an outage and a load. The program
//! prints the goodput, the delay and the wasted bytes, relative to what the links allow. It needs only the
//! public API of `bruit-core`, so it also builds against earlier releases.
//!
//! The loads in [`catch_up`] test instead that members catch up at real sizes, and [`situations`] that the
//! service returns after an event. [`ceilings`] measures the highest rates on fast links.

mod catch_up;
mod ceilings;
mod census;
mod cluster;
mod links;
mod network;
mod random;
mod run;
mod situations;
mod topology;
mod verdict;

use core::ops::Range;
use std::process::ExitCode;

use clap::Parser;
use clap::builder::PossibleValuesParser;

use network::{Network, Size};
use verdict::{STARVED_BELOW, Verdict};

/// The number of networks in each list of worst results.
const WORST_COUNT: usize = 3;

/// Runs generated networks. Fails if more than 5 % of them miss a target, or if one collapses.
#[derive(Parser)]
#[command(name = "networks", args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    options: Option<Options>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Test whether the service returns after an ordinary event
    Situations(situations::Options),
    /// Measure the highest rates of broadcasts, store writes and register writes on fast links
    Ceilings {
        /// Measure only the rows that contain this text
        filter: Option<String>,
    },
    #[command(hide = true)]
    SituationWorker,
}

#[derive(clap::Args)]
struct Options {
    /// The seeds from FIRST up to, but excluding, END
    #[arg(value_name = "FIRST..END", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Generate only small networks with light loads, for an unoptimised build
    #[arg(long = "light")]
    is_light: bool,
    /// Print every network, instead of the misses and the worst ones
    #[arg(long = "all")]
    prints_all: bool,
    /// Run these loads of real sizes instead, and fail at any miss
    #[arg(long, value_name = "LOAD", value_delimiter = ',', value_parser = load_names())]
    catch_up: Vec<String>,
    /// With --catch-up, also fail if a network is below a target
    #[arg(long = "strict")]
    is_strict: bool,
    /// Keep each network, but give its members and links other random numbers
    #[arg(long, value_name = "N", default_value_t = 0)]
    member_seed: u64,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, &'static str> {
    let seeds = text.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    seeds.filter(|seeds| !seeds.is_empty()).ok_or("expected a range that is not empty, such as 0..300")
}

fn load_names() -> PossibleValuesParser {
    PossibleValuesParser::new(catch_up::LOADS.map(|(name, _)| name).into_iter().chain(["all"]))
}

impl Options {
    /// Returns the seed of the members and links of a network. By default, that is the network's own seed.
    const fn member_seed(&self, network_seed: u64) -> u64 {
        network_seed ^ self.member_seed << 40
    }
}

fn main() -> ExitCode {
    let Arguments { command, options } = Arguments::parse();
    let result = match (command, options) {
        (Some(Command::Situations(options)), _) => situations::run(&options),
        (Some(Command::Ceilings { filter }), _) => {
            ceilings::print(&filter.unwrap_or_default());
            Ok(ExitCode::SUCCESS)
        }
        (Some(Command::SituationWorker), _) => situations::serve().map(|()| ExitCode::SUCCESS),
        (None, Some(options)) if options.catch_up.is_empty() => Ok(measure_goodput(&options)),
        (None, Some(options)) => Ok(test_catch_up(&options)),
        (None, None) => unreachable!("the seeds are required without a subcommand"),
    };

    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

fn test_catch_up(options: &Options) -> ExitCode {
    let mut loads = catch_up::LOADS.to_vec();
    loads.retain(|(name, _)| options.catch_up.iter().any(|chosen| chosen == name || chosen == "all"));

    let mut missed = 0;
    let mut below_target = 0;
    for seed in options.seeds.clone() {
        for (name, run) in &loads {
            let outcome = run(seed, options.member_seed(seed));
            if options.prints_all || !outcome.misses.is_empty() || !outcome.shortfalls.is_empty() {
                println!("{seed:>6}  {name:9}  {outcome}");
            }
            missed += usize::from(!outcome.misses.is_empty());
            below_target += usize::from(!outcome.shortfalls.is_empty());
        }
    }

    let count = options.seeds.clone().count() * loads.len();
    println!("\n{count} networks: {missed} missed a condition, {below_target} are below a target");
    ExitCode::from(u8::from(missed > 0 || options.is_strict && below_target > 0))
}

fn measure_goodput(options: &Options) -> ExitCode {
    let size = if options.is_light { Size::Light } else { Size::Full };
    let mut verdicts = Vec::new();
    for seed in options.seeds.clone() {
        let network = Network::generate(seed, size);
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
