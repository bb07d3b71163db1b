//! Sweep coverage: how often each kind of fault, operation and setting occurred and had an effect.
//!
//! The table always contains every row, including rows with zero counts, so gaps in coverage are easy to see.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::trial::Outcome;
use super::{Field, Kind, Plan};
use crate::kernel::Op;
use crate::network::DropReason;

/// Operations that the coverage table omits. They serve `check`, the shrinker and assertions, so their rows
/// would look like coverage gaps.
const OPS_WITHOUT_ROW: [&str; 3] = ["request", "lose", "expect"];

/// Coverage counts, summed over all seeds.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    seeds: u64,
    counts: BTreeMap<(Section, String), Count>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    plans: u64,
    seeds: u64,
    total: u64,
}

/// A section of the coverage table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Section {
    /// Kinds of fault. Check CS9 decides whether a kind had an effect.
    Kind,
    /// Operations that plans schedule.
    Op,
    /// Settings that differ from those of the preset.
    Setting,
    /// The effect counters of [`Applied`](bruit_sim::Applied).
    Effect,
    /// Dropped datagrams, by reason.
    Drop,
}

/// A row of the coverage table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The section that contains the row.
    pub section: Section,
    /// The kind, operation, setting, effect or reason.
    pub name: String,
    /// The number of plans that contain the item. Always zero for an effect.
    pub plans: u64,
    /// The number of seeds in which the item had an effect.
    pub seeds: u64,
    /// The number of occurrences in all seeds.
    pub total: u64,
}

impl Coverage {
    /// Returns the number of seeds counted so far.
    #[must_use]
    pub const fn seeds(&self) -> u64 {
        self.seeds
    }

    /// Counts one run. If the run stopped early, its effects up to that point count.
    pub fn add(&mut self, plan: &Plan, outcome: &Outcome) {
        self.seeds += 1;
        let idle = plan.idle_kinds(&outcome.applied);
        for kind in &plan.kinds {
            self.count(Section::Kind, kind.name(), 1, u64::from(!idle.contains(kind)));
        }

        let mut ops = BTreeMap::<_, u64>::new();
        for op in plan.acts.iter().flat_map(|act| act.op.flatten()) {
            *ops.entry(op.name()).or_default() += 1;
        }
        for (name, times) in ops {
            self.count(Section::Op, name, 1, times);
        }

        for setting in &plan.settings {
            self.count(Section::Setting, setting.field.name(), 1, 1);
        }
        for (name, times) in outcome.applied.counters() {
            self.count(Section::Effect, name, 0, times);
        }
        for reason in DropReason::ALL {
            self.count(Section::Drop, &reason.to_string(), 0, outcome.counters.dropped(reason));
        }
    }

    /// Adds the counts of other seeds.
    pub fn merge(&mut self, other: &Self) {
        self.seeds += other.seeds;
        for (key, count) in &other.counts {
            let sum = self.counts.entry(key.clone()).or_default();
            sum.plans += count.plans;
            sum.seeds += count.seeds;
            sum.total += count.total;
        }
    }

    /// Adds the counts of other seeds, given as the [rows](Self::rows) of a coverage table.
    pub fn add_rows(&mut self, seeds: u64, rows: &[Row]) {
        self.seeds += seeds;
        for row in rows {
            let sum = self.counts.entry((row.section, row.name.clone())).or_default();
            sum.plans += row.plans;
            sum.seeds += row.seeds;
            sum.total += row.total;
        }
    }

    fn count(&mut self, section: Section, name: &str, plans: u64, times: u64) {
        let count = self.counts.entry((section, name.to_owned())).or_default();
        count.plans += plans;
        count.seeds += u64::from(times > 0);
        count.total += times;
    }

    /// Returns all rows, including those with zero counts, in an order that does not depend on the seeds.
    pub fn rows(&self) -> impl Iterator<Item = Row> {
        let kinds = Kind::all().map(|kind| (Section::Kind, kind.name().to_owned()));
        let ops = Op::ALL_NAMES.iter().copied().filter(|name| !OPS_WITHOUT_ROW.contains(name));
        let ops = ops.map(|name| (Section::Op, name.to_owned()));
        let settings = Field::ALL.into_iter().map(|field| (Section::Setting, field.name().to_owned()));
        let zero = crate::kernel::Applied::default();
        let effects: Vec<_> = zero.counters().map(|(name, _)| (Section::Effect, name.to_owned())).collect();
        let drops = DropReason::ALL.into_iter().map(|reason| (Section::Drop, reason.to_string()));

        kinds.chain(ops).chain(settings).chain(effects).chain(drops).map(|key| {
            let Count { plans, seeds, total } = self.counts.get(&key).copied().unwrap_or_default();
            let (section, name) = key;
            Row { section, name, plans, seeds, total }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{Generator, trial};

    #[test]
    #[ignore = "long"]
    fn coverage_table_adds_up_the_counts_of_merged_runs() {
        let plan = Plan::draw(5);
        let mut coverage = Coverage::default();
        let empty: Vec<Row> = coverage.rows().collect();

        coverage.add(&plan, &trial::run(&plan, Vec::new()));
        let twice = coverage.clone();
        coverage.merge(&twice);

        let rows: Vec<Row> = coverage.rows().collect();
        assert_eq!(coverage.seeds(), 2);
        assert_eq!(rows.len(), empty.len());
        assert!(empty.iter().all(|row| row.total == 0));
        for row in rows.iter().filter(|row| row.section == Section::Kind) {
            let is_planned = plan.kinds.iter().any(|kind| kind.name() == row.name);
            assert_eq!(row.plans, if is_planned { 2 } else { 0 }, "{}", row.name);
        }
    }

    #[test]
    fn nested_operations_are_counted_in_the_coverage_table() {
        // Operations are counted from the plan, so the outcome of any short run will do.
        let outcome = trial::run(&Plan { nodes: 1, acts: Vec::new(), ..Plan::draw(1) }, Vec::new());
        let mut coverage = Coverage::default();
        let mut written = BTreeMap::<String, u64>::new();

        for plan in (0..10).map(|seed| Generator::Mixed.plan(seed)) {
            coverage.add(&plan, &outcome);

            // Take the expected counts from the plan's JSON, which depends on neither the name table nor
            // `flatten`.
            let json = serde_json::to_string(&plan).expect("a plan can be serialized");
            // Some commands have a field of the same name, whose value is capitalised.
            let values = json.split(r#""op":""#).skip(1).filter_map(|rest| rest.split_once('"'));
            for (name, _) in values.filter(|(name, _)| name.starts_with(char::is_lowercase)) {
                *written.entry(name.to_owned()).or_default() += 1;
            }
        }

        let counted = coverage.rows().filter(|row| row.section == Section::Op && row.total > 0);
        assert_eq!(counted.map(|row| (row.name, row.total)).collect::<BTreeMap<_, _>>(), written);
        assert!(written.contains_key("toggle-lock"), "no plan has a lock load");
    }
}
