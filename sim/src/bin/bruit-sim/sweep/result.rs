//! The results of the seeds of a sweep, one by one and together. Each can be written as a line of JSON, and read again.

use std::io::Write;

use bruit_sim::faults::Plan;
use bruit_sim::faults::coverage::{Coverage, Row};
use bruit_sim::faults::trial::{self, Outcome, Verdict};
use serde_json::{Value, json};

use super::reach::Reach;
use super::totals::{Part, Totals};
use super::{Rerun, coverage};
use crate::run::about;
use crate::{Exit, Failure};

/// The result of one seed.
pub(super) struct Result {
    pub(super) seed: u64,
    /// The kinds of fault and the settings of the plan, in words; empty for a scenario.
    about: String,
    coverage: Coverage,
    pub(super) line: String,
    ending: Ending,
    datagrams: u64,
    hash: u64,
    part: Part,
    reach: Reach,
}

/// The verdict on a seed, in words.
enum Ending {
    Passed,
    Violated(String),
    Inconclusive(String),
}

impl Result {
    pub(super) fn of(seed: u64, plan: Option<&Plan>, outcome: &Outcome) -> Self {
        let mut coverage = Coverage::default();
        if let Some(plan) = plan {
            coverage.add(plan, outcome);
        }
        let (about, part) = (plan.map(about).unwrap_or_default(), Part::of(outcome));
        let mut line = json!(outcome.summary(seed));
        line["plan"] = about.clone().into();
        line["healed_by"] = part.expected_json();
        let ending = match &outcome.verdict {
            Verdict::Passed => Ending::Passed,
            Verdict::Violated(violation) => Ending::Violated(violation.to_string()),
            Verdict::Inconclusive(kinds) => Ending::Inconclusive(trial::names(kinds)),
        };
        let (datagrams, hash) = (outcome.counters.sent, outcome.trace.value());
        let reach = Reach::of_run(&line);
        Self { seed, about, coverage, line: line.to_string(), ending, datagrams, hash, part, reach }
    }

    /// Reads the line of a seed. `None` if it is another one.
    pub(super) fn read(line: &str, value: &Value) -> Option<Self> {
        let text = |name: &str| value.get(name).and_then(Value::as_str);
        let detail = || text("detail").unwrap_or_default().to_owned();
        Some(Self {
            seed: value.get("seed")?.as_u64()?,
            about: text("plan")?.to_owned(),
            coverage: Coverage::default(),
            line: line.to_owned(),
            ending: match text("verdict")? {
                "passed" => Ending::Passed,
                "violated" => Ending::Violated(detail()),
                "inconclusive" => Ending::Inconclusive(detail()),
                _ => return None,
            },
            datagrams: value.get("counters")?.get("sent")?.as_u64()?,
            hash: u64::from_str_radix(text("hash")?, 16).ok()?,
            part: Part::read(value)?,
            reach: Reach::of_run(value),
        })
    }
}

/// The results of all seeds together, added in the order of the seeds.
#[derive(Default)]
pub(super) struct Total {
    seeds: u64,
    datagrams: u64,
    hash: u64,
    pub(super) violations: Vec<(u64, String, String)>,
    inconclusive: Vec<(u64, String)>,
    coverage: Coverage,
    totals: Totals,
    pub(super) reach: Reach,
}

impl Total {
    pub(super) fn add(&mut self, result: &Result) {
        self.seeds += 1;
        self.datagrams += result.datagrams;
        self.hash = self.hash.rotate_left(7) ^ result.hash;
        self.coverage.merge(&result.coverage);
        self.totals.add(&result.part);
        self.reach.add(&result.reach);
        match &result.ending {
            Ending::Passed => {}
            Ending::Violated(text) => {
                self.violations.push((result.seed, result.about.clone(), text.clone()));
            }
            Ending::Inconclusive(kinds) => self.inconclusive.push((result.seed, kinds.clone())),
        }
    }

    /// Adds the coverage that another machine has counted for this many seeds.
    pub(super) fn add_coverage(&mut self, seeds: u64, rows: &[Row]) {
        self.coverage.add_rows(seeds, rows);
    }

    pub(super) fn exit(&self) -> Exit {
        if !self.violations.is_empty() || !self.totals.too_slow().is_empty() {
            Exit::Violated
        } else if self.inconclusive.is_empty() {
            Exit::Held
        } else {
            Exit::Inconclusive
        }
    }

    /// Prints everything that only all seeds together show.
    pub(super) fn print(
        &self,
        as_json: bool,
        rerun: &Rerun,
        out: &mut impl Write,
    ) -> core::result::Result<(), Failure> {
        let rows = coverage::rows(&self.coverage);
        if as_json {
            writeln!(out, "{}", json!({ "seeds": self.seeds, "coverage": rows }))?;
            let mut totals = self.totals.json();
            self.reach.extend_json(&mut totals);
            writeln!(out, "{totals}")?;
            return Ok(());
        }
        coverage::print(&rows, out)?;
        self.describe(rerun, out)
    }

    fn describe(&self, rerun: &Rerun, out: &mut impl Write) -> core::result::Result<(), Failure> {
        for (seed, about, violation) in &self.violations {
            writeln!(out, "seed {seed}: {violation}")?;
            if !about.is_empty() {
                writeln!(out, "    {about}")?;
            }
            writeln!(out, "    {}", rerun.command(*seed))?;
        }
        for (seed, kinds) in &self.inconclusive {
            let command = rerun.command(*seed);
            writeln!(out, "seed {seed}: inconclusive, these faults had no effect: {kinds}\n    {command}")?;
        }
        let (seeds, failed, open) = (self.seeds, self.violations.len(), self.inconclusive.len());
        writeln!(out, "{seeds} seeds, {} datagrams: {failed} failed, {open} inconclusive", self.datagrams)?;
        if open > 0 {
            writeln!(out, "Inconclusive means that all checks passed, but a kind of fault had no effect.")?;
        }
        self.totals.describe(out)?;
        self.reach.describe(rerun.scenario.is_none(), out)?;
        writeln!(out, "traces {}", trial::hash_text(self.hash))?;
        Ok(())
    }
}
