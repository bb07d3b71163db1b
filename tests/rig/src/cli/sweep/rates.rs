//! The misses and the suppressed violations of a graded sweep. `rates` adds up those of several sweeps.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use crate::faults::graded::{self, GradedOutcome};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cli::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The output files of `sweep --graded --json`, for any generators and seeds
    #[arg(required = true)]
    files: Vec<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let mut rates = Rates::default();
    for path in &arguments.files {
        let usage_error = |reason: String| Failure::Usage(format!("{}: {reason}", path.display()));
        let text = bruit_sim::cli::read_text(path).map_err(usage_error)?;

        for (number, line) in (1..).zip(text.lines()) {
            let not_graded =
                || usage_error(format!("line {number} is not output of `sweep --graded --json`"));
            let value: Value = serde_json::from_str(line).map_err(|_| not_graded())?;

            // The other lines have the totals of one sweep.
            if value.get("seed").is_some() {
                rates.add(&Grades::read(&value).ok_or_else(not_graded)?);
            }
        }
    }

    rates.describe(out)?;
    Ok(if rates.excesses().is_empty() { Exit::Passed } else { Exit::Violated })
}

/// What the grades add to the result of one seed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Grades {
    /// The first violation of each check that has missed, by the check's id.
    pub(super) misses: BTreeMap<String, String>,
    /// The number of suppressed violations, by exemption and check.
    suppressed: BTreeMap<String, BTreeMap<String, u64>>,
}

impl Grades {
    pub(super) fn of(graded: &GradedOutcome) -> Self {
        let mut grades = Self::default();
        for miss in &graded.misses {
            grades.misses.insert(miss.check.to_owned(), miss.to_string());
        }
        for ((exemption, check), count) in &graded.suppressed {
            grades.suppressed.entry((*exemption).to_owned()).or_default().insert((*check).to_owned(), *count);
        }
        grades
    }

    /// Extracts the grades from a seed's JSON line. Returns `None` if the sweep was not graded.
    pub(super) fn read(line: &Value) -> Option<Self> {
        Self::deserialize(line.get("grades")?).ok()
    }
}

/// The grades of all graded runs.
#[derive(Default)]
pub(super) struct Rates {
    runs: u64,
    /// The number of runs in which each check has missed.
    misses: BTreeMap<String, u64>,
    suppressed: BTreeMap<String, Suppressed>,
}

/// What one exemption has suppressed.
#[derive(Clone, Default, Serialize)]
struct Suppressed {
    runs: u64,
    /// The number of violations of each check. A violation that lasts counts at each evaluation.
    violations: BTreeMap<String, u64>,
}

impl Rates {
    pub(super) fn add(&mut self, grades: &Grades) {
        self.runs += 1;
        for check in grades.misses.keys() {
            *self.misses.entry(check.clone()).or_default() += 1;
        }

        for (exemption, counts) in &grades.suppressed {
            let total = self.suppressed.entry(exemption.clone()).or_default();
            total.runs += 1;
            for (check, count) in counts {
                *total.violations.entry(check.clone()).or_default() += count;
            }
        }
    }

    pub(super) const fn is_graded(&self) -> bool {
        self.runs > 0
    }

    /// Describes each check that has missed too often.
    pub(super) fn excesses(&self) -> Vec<String> {
        let runs = self.runs;
        let allowed = graded::misses_allowed(runs);
        let excessive = self.misses.iter().filter(|(_, misses)| **misses > allowed);
        excessive
            .map(|(check, misses)| {
                format!("{check}: missed in {misses} of {runs} runs; at most {allowed} may")
            })
            .collect()
    }

    pub(super) fn describe(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "{:<28} {:>7}  suppressed violations", "exemption", "runs")?;
        for exemption in graded::exemptions() {
            let Suppressed { runs, violations } = self.suppressed.get(exemption).cloned().unwrap_or_default();
            let counts: Vec<String> =
                violations.iter().map(|(check, count)| format!("{check} {count}")).collect();
            writeln!(out, "{}", format!("  {exemption:<26} {runs:>7}  {}", counts.join(", ")).trim_end())?;
        }

        let count = |check| format!("{check} {}", self.misses.get(check).unwrap_or(&0));
        let counts: Vec<String> = graded::timed_checks().map(count).collect();
        let allowed = graded::misses_allowed(self.runs);
        writeln!(out, "misses in {} runs, of {allowed} allowed per check: {}", self.runs, counts.join(", "))?;

        self.excesses().iter().try_for_each(|excess| writeln!(out, "{excess}"))
    }

    pub(super) fn extend_json(&self, totals: &mut Value) {
        totals["misses"] = json!(self.misses);
        totals["suppressed"] = json!(self.suppressed);
        totals["missed_too_often"] = json!(self.excesses());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rates of 3,000 runs, of which the first ones have a miss of these checks.
    fn rates(missed: &[&str]) -> Rates {
        let mut rates = Rates::default();
        for run in 0..3_000 {
            let misses = missed.get(run).map(|check| ((*check).to_owned(), String::new()));
            rates.add(&Grades { misses: misses.into_iter().collect(), ..Grades::default() });
        }
        rates
    }

    #[test]
    fn each_check_has_its_own_limit_of_misses() {
        assert!(rates(&[["CM6"; 5], ["CE10"; 5]].concat()).excesses().is_empty());
        assert_eq!(rates(&["CM6"; 6]).excesses(), ["CM6: missed in 6 of 3000 runs; at most 5 may"]);
    }
}
