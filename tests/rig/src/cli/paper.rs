//! `paper`: reproduces published experiments.

use std::io::Write;
use std::path::PathBuf;

use crate::cli::papers::{self, Options};

use super::{Exit, Failure, Jobs};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The experiment: lifeguard, rapid, detection, election, bimodal, perturbed, broadcast or scuttlebutt
    name: String,
    /// Divide the experiment's number of runs by this factor; 1 performs all runs
    #[arg(long, default_value_t = 10)]
    one_in: u32,
    /// Number of members (default: as in the paper). At most 10,000, because the memory grows with its square
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=10_000))]
    members: Option<u32>,
    /// Number of broadcasts for `bimodal` (default: 100,000 divided by --one-in)
    #[arg(long)]
    broadcasts: Option<u64>,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    jobs: Jobs,
    /// Write the figure of `bimodal`, `perturbed` or `scuttlebutt` to this SVG file
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Print the results of `bimodal`, `perturbed`, `broadcast` or `scuttlebutt` as JSON instead of a table
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let Arguments { name, one_in, members, broadcasts, seed, jobs, svg, json } = arguments;
    let options = Options {
        seed: *seed,
        one_in: *one_in,
        members: *members,
        broadcasts: *broadcasts,
        threads: jobs.count(),
        ..Options::default()
    };

    // Validate the output options first, because an experiment may take minutes.
    let is_known = papers::NAMES.iter().any(|(known, _)| known == name);
    if is_known && svg.is_some() && !papers::WITH_FIGURE.contains(&name.as_str()) {
        return Err(Failure::Usage(format!("{name} has no figure")));
    }
    if is_known && *json && !papers::WITH_JSON.contains(&name.as_str()) {
        return Err(Failure::Usage(format!("{name} has no numbers as JSON")));
    }

    let report = papers::run(name, &options).map_err(|error| Failure::Usage(error.to_string()))?;
    if let Some(path) = svg {
        let figure = report.figure.ok_or_else(|| Failure::Usage(format!("{name} has no figure")))?;
        std::fs::write(path, figure)?;
    }

    if *json {
        let numbers =
            report.numbers.ok_or_else(|| Failure::Usage(format!("{name} has no numbers as JSON")))?;
        writeln!(out, "{numbers}")?;
    } else {
        write!(out, "{}", report.text)?;
    }
    Ok(Exit::Passed)
}
