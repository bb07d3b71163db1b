//! The result of each seed, which round-trips through a JSON line, and the summary of a sweep.

use std::io::Write;

use crate::faults::Plan;
use crate::faults::coverage::{Coverage, Row};
use crate::faults::trial::{self, Outcome, Verdict};
use serde_json::{Value, json};

use super::rates::{Grades, Rates};
use super::reach::Reach;
use super::totals::{RunStats, Totals};
use super::{RerunCommand, coverage};
use crate::cli::subject::summarise_plan;
use crate::cli::{Exit, Failure};

/// The result of one seed.
pub(super) struct SeedResult {
    pub(super) seed: u64,
    /// A summary of the plan's fault kinds and settings.
    plan_summary: String,
    coverage: Coverage,
    pub(super) line: String,
    verdict: VerdictText,
    datagrams: u64,
    hash: u64,
    stats: RunStats,
    reach: Reach,
    grades: Option<Grades>,
}

/// A seed's verdict, with its details as text.
enum VerdictText {
    Passed,
    Violated(String),
    Inconclusive(String),
}

impl SeedResult {
    pub(super) fn of(plan: &Plan, outcome: &Outcome, grades: Option<Grades>) -> Self {
        let mut coverage = Coverage::default();
        coverage.add(plan, outcome);

        let seed = plan.seed;
        let plan_summary = summarise_plan(plan);
        let stats = RunStats::of(outcome);
        let mut line = json!(outcome.summary(seed));
        line["plan"] = plan_summary.clone().into();
        line["healed_by"] = stats.expected_json();
        if let Some(grades) = &grades {
            line["grades"] = json!(grades);
        }

        let verdict = match &outcome.verdict {
            Verdict::Passed => VerdictText::Passed,
            Verdict::Violated(violation) => VerdictText::Violated(violation.to_string()),
            Verdict::Inconclusive(kinds) => VerdictText::Inconclusive(trial::names(kinds)),
        };
        let datagrams = outcome.counters.sent;
        let hash = outcome.trace.value();
        let reach = Reach::from_json(&line);
        Self {
            seed,
            plan_summary,
            coverage,
            line: line.to_string(),
            verdict,
            datagrams,
            hash,
            stats,
            reach,
            grades,
        }
    }

    /// Parses a seed's JSON line. Returns `None` for any other line.
    pub(super) fn read(line: &str, value: &Value) -> Option<Self> {
        let text = |name: &str| value.get(name).and_then(Value::as_str);
        let detail = || text("detail").unwrap_or_default().to_owned();

        Some(Self {
            seed: value.get("seed")?.as_u64()?,
            plan_summary: text("plan")?.to_owned(),
            coverage: Coverage::default(),
            line: line.to_owned(),
            verdict: match text("verdict")? {
                "passed" => VerdictText::Passed,
                "violated" => VerdictText::Violated(detail()),
                "inconclusive" => VerdictText::Inconclusive(detail()),
                _ => return None,
            },
            datagrams: value.get("counters")?.get("sent")?.as_u64()?,
            hash: u64::from_str_radix(text("hash")?, 16).ok()?,
            stats: RunStats::read(value)?,
            reach: Reach::from_json(value),
            grades: Grades::read(value),
        })
    }
}

/// The combined results of all seeds, which must be added in seed order.
#[derive(Default)]
pub(super) struct SweepSummary {
    seeds: u64,
    datagrams: u64,
    hash: u64,
    pub(super) violations: Vec<(u64, String, String)>,
    inconclusive: Vec<(u64, String)>,
    misses: Vec<(u64, String)>,
    rates: Rates,
    coverage: Coverage,
    totals: Totals,
    pub(super) reach: Reach,
}

impl SweepSummary {
    pub(super) fn add(&mut self, result: &SeedResult) {
        self.seeds += 1;
        self.datagrams += result.datagrams;
        self.hash = self.hash.rotate_left(7) ^ result.hash;
        self.coverage.merge(&result.coverage);
        self.totals.add(&result.stats);
        self.reach.add(&result.reach);

        if let Some(grades) = &result.grades {
            self.rates.add(grades);
            self.misses.extend(grades.misses.values().map(|miss| (result.seed, miss.clone())));
        }

        match &result.verdict {
            VerdictText::Passed => {}
            VerdictText::Violated(text) => {
                self.violations.push((result.seed, result.plan_summary.clone(), text.clone()));
            }
            VerdictText::Inconclusive(kinds) => self.inconclusive.push((result.seed, kinds.clone())),
        }
    }

    /// Adds the coverage table of a partial sweep that ran `seeds` seeds.
    pub(super) fn add_coverage(&mut self, seeds: u64, rows: &[Row]) {
        self.coverage.add_rows(seeds, rows);
    }

    pub(super) fn exit(&self) -> Exit {
        let exceeds_rate = !self.totals.too_slow().is_empty() || !self.rates.excesses().is_empty();
        if !self.violations.is_empty() || exceeds_rate {
            Exit::Violated
        } else if self.inconclusive.is_empty() {
            Exit::Passed
        } else {
            Exit::Inconclusive
        }
    }

    /// Prints the coverage table and the totals.
    pub(super) fn print(
        &self,
        as_json: bool,
        rerun: &RerunCommand,
        out: &mut impl Write,
    ) -> Result<(), Failure> {
        let rows = coverage::rows(&self.coverage);
        if as_json {
            writeln!(out, "{}", json!({ "seeds": self.seeds, "coverage": rows }))?;
            let mut totals = self.totals.json();
            self.reach.extend_json(&mut totals);
            if self.rates.is_graded() {
                self.rates.extend_json(&mut totals);
            }
            writeln!(out, "{totals}")?;
            return Ok(());
        }

        coverage::print(&rows, out)?;
        self.describe(rerun, out)
    }

    fn describe(&self, rerun: &RerunCommand, out: &mut impl Write) -> Result<(), Failure> {
        let flag = if self.rates.is_graded() { " --graded" } else { "" };
        let command = |seed: &u64| rerun.command(*seed) + flag;

        for (seed, plan_summary, violation) in &self.violations {
            writeln!(out, "seed {seed}: {violation}\n    {plan_summary}\n    {}", command(seed))?;
        }
        for (seed, miss) in &self.misses {
            writeln!(out, "seed {seed}: miss of {miss}\n    {}", command(seed))?;
        }
        for (seed, kinds) in &self.inconclusive {
            let command = command(seed);
            writeln!(out, "seed {seed}: inconclusive, these faults had no effect: {kinds}\n    {command}")?;
        }

        let seeds = self.seeds;
        let failed = self.violations.len();
        let inconclusive = self.inconclusive.len();
        writeln!(
            out,
            "{seeds} seeds, {} datagrams: {failed} failed, {inconclusive} inconclusive",
            self.datagrams
        )?;
        if inconclusive > 0 {
            writeln!(out, "Inconclusive means that all checks passed, but a kind of fault had no effect.")?;
        }

        self.totals.describe(out)?;
        self.reach.describe(out)?;
        if self.rates.is_graded() {
            self.rates.describe(out)?;
        }
        writeln!(out, "traces {}", trial::hash_text(self.hash))?;
        Ok(())
    }
}
