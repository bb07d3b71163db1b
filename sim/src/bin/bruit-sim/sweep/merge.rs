//! `merge`: puts the lines of the parts of a sweep together, as if one machine had run all seeds.

use std::io::Write;
use std::path::PathBuf;

use bruit_sim::faults::Generator;
use bruit_sim::faults::coverage::Row;
use serde_json::Value;

use super::Rerun;
use super::result::{Result, Total};
use crate::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The output files of `sweep --shard K/N --json`, in any order
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Print JSON: the lines of all shards in seed order, followed by the totals
    #[arg(long)]
    json: bool,
    /// The sweep's plan generator, used in the printed replay commands: mixed, basic, wide, elections,
    /// generations, topology, store or locks
    #[arg(long, default_value_t, conflicts_with = "scenario")]
    plans: Generator,
    /// The sweep's scenario, used in the printed replay commands
    #[arg(long)]
    scenario: Option<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments, out: &mut impl Write) -> core::result::Result<Exit, Failure> {
    let (mut results, mut total) = (Vec::new(), Total::default());
    for path in &arguments.files {
        let refuse = |reason: String| Failure::Usage(format!("{}: {reason}", path.display()));
        let text = crate::read(path).map_err(refuse)?;
        let mut is_complete = false;
        for (number, line) in (1..).zip(text.lines()) {
            let refuse = |what: &str| refuse(format!("line {number} {what}"));
            let value: Value = serde_json::from_str(line).map_err(|_| refuse("is not a JSON object"))?;
            if let Some(rows) = value.get("coverage") {
                let rows: Vec<Row> = serde_json::from_value(rows.clone())
                    .map_err(|_| refuse("has an incompatible coverage table"))?;
                let seeds = value.get("seeds").and_then(Value::as_u64).unwrap_or_default();
                total.add_coverage(if rows.is_empty() { 0 } else { seeds }, &rows);
            } else if value.get("judged_nothing").is_some() {
                is_complete = true;
            } else {
                let result =
                    Result::read(line, &value).ok_or_else(|| refuse("is not output of `sweep --json`"))?;
                results.push(result);
            }
        }
        if !is_complete {
            return Err(refuse("the totals at the end are missing, so the sweep was interrupted".into()));
        }
    }
    results.sort_by_key(|result| result.seed);
    if let Some(pair) = results.windows(2).find(|pair| pair[1].seed != pair[0].seed + 1) {
        let (last, next) = (pair[0].seed, pair[1].seed);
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
    let rerun = Rerun { scenario: arguments.scenario.clone(), plans: arguments.plans };
    total.print(arguments.json, &rerun, out)?;
    Ok(total.exit())
}
