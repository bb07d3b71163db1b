//! `merge`: combines the outputs of a sweep's shards into the output of an unsharded sweep.

use std::io::Write;
use std::path::PathBuf;

use crate::faults::Generator;
use crate::faults::coverage::Row;
use serde_json::Value;

use super::RerunCommand;
use super::result::{SeedResult, SweepSummary};
use crate::cli::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The output files of `sweep --shard K/N --json`, in any order
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Print JSON: the lines of all shards in seed order, followed by the totals
    #[arg(long)]
    json: bool,
    /// The sweep's plan generator, used in the printed replay commands; see `sweep --help`
    #[arg(long, default_value_t)]
    plans: Generator,
}

pub(crate) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let mut results = Vec::new();
    let mut total = SweepSummary::default();
    for path in &arguments.files {
        let usage_error = |reason: String| Failure::Usage(format!("{}: {reason}", path.display()));
        let text = bruit_sim::cli::read_text(path).map_err(usage_error)?;

        let mut is_complete = false;
        for (number, line) in (1..).zip(text.lines()) {
            let usage_error = |problem: &str| usage_error(format!("line {number} {problem}"));
            let value: Value = serde_json::from_str(line).map_err(|_| usage_error("is not a JSON object"))?;
            if let Some(rows) = value.get("coverage") {
                let rows: Vec<Row> = serde_json::from_value(rows.clone())
                    .map_err(|_| usage_error("has an incompatible coverage table"))?;
                let seeds = value.get("seeds").and_then(Value::as_u64).unwrap_or_default();
                total.add_coverage(if rows.is_empty() { 0 } else { seeds }, &rows);
            } else if value.get("judged_nothing").is_some() {
                is_complete = true;
            } else {
                let result = SeedResult::read(line, &value)
                    .ok_or_else(|| usage_error("is not output of `sweep --json`"))?;
                results.push(result);
            }
        }

        if !is_complete {
            return Err(usage_error(
                "the totals at the end are missing, so the sweep was interrupted".into(),
            ));
        }
    }

    // The partial sweeps must cover one contiguous range of seeds, without overlap.
    results.sort_by_key(|result| result.seed);
    if let Some(pair) = results.windows(2).find(|pair| pair[1].seed != pair[0].seed + 1) {
        let last = pair[0].seed;
        let next = pair[1].seed;
        let text = if last == next {
            format!("seed {last} appears twice")
        } else {
            format!(
                "the seeds {}..{next} are missing; without `--failures 0` a shard may stop early",
                last + 1
            )
        };
        return Err(Failure::Usage(text));
    }

    for result in &results {
        if arguments.json {
            writeln!(out, "{}", result.line)?;
        }
        total.add(result);
    }

    let rerun = RerunCommand { from: None, plans: arguments.plans };
    total.print(arguments.json, &rerun, out)?;
    Ok(total.exit())
}
