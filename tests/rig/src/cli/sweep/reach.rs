//! Counts the runs in which each check had something to verify, and in which each limit was reached.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

/// The ids of the most important lock checks and KV checks. Each list is paired with the name of a counter,
/// which is above zero if a run used that feature.
const MAIN_CHECKS: [(&str, &[&str]); 2] =
    [("locks", &["CE4", "CE7", "CE8", "CE10"]), ("kv_writes", &["CK4", "CK5", "CK7", "CK8"])];

/// The parts of the liveness oracle. Each has the counter or check that shows that a run has judged it, and
/// the counter of the runs that use its feature.
const ORACLE_PARTS: [(&str, &str, Option<&str>); 7] = [
    ("lock", "quorum_locks", Some("quorum_stages_with_leases")),
    ("shards", "quorum_shards", Some("quorum_stages_with_leases")),
    ("register", "quorum_registers", Some("quorum_stages_with_registers")),
    ("broadcast", "quorum_broadcasts", Some("quorum_stages")),
    ("KV", "quorum_kv_writes", Some("quorum_stages")),
    ("agreement", "CM7", None),
    ("idle traffic", "CB10", None),
];

/// The name prefix of the counters that record how often a limit was reached.
const LIMIT_PREFIX: &str = "limit_";

/// Counts the runs in which each check was evaluated, and the runs in which each counter was above zero.
#[derive(Default)]
pub(super) struct Reach {
    runs: u64,
    checks: BTreeMap<String, u64>,
    counters: BTreeMap<String, u64>,
    /// For each check in `MAIN_CHECKS`, the number of runs that evaluated it. Runs that did not use the
    /// check's feature are not counted.
    main: BTreeMap<String, u64>,
}

impl Reach {
    /// Reads the JSON line of one run.
    pub(super) fn from_json(line: &Value) -> Self {
        let flags = |name: &str| -> BTreeMap<String, u64> {
            let counts = line[name].as_object().into_iter().flatten();
            counts.filter_map(|(name, count)| Some((name.clone(), count.as_u64()?.min(1)))).collect()
        };
        let checks = flags("judged");
        let counters = flags("applied");
        let used = MAIN_CHECKS.iter().filter(|(feature, _)| count(&counters, feature) > 0);
        let main = used.flat_map(|(_, ids)| *ids).map(|id| ((*id).to_owned(), count(&checks, id))).collect();
        Self { runs: 1, checks, counters, main }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        let pairs = [
            (&mut self.checks, &other.checks),
            (&mut self.counters, &other.counters),
            (&mut self.main, &other.main),
        ];
        for (sums, counts) in pairs {
            for (name, count) in counts {
                *sums.entry(name.clone()).or_default() += count;
            }
        }
    }

    fn limits(&self) -> impl Iterator<Item = (&str, u64)> {
        self.counters.iter().filter_map(|(name, runs)| Some((name.strip_prefix(LIMIT_PREFIX)?, *runs)))
    }

    /// Returns each check in `MAIN_CHECKS` with two counts: the runs that evaluated the check, and the runs
    /// that used its feature (locks or KV).
    fn main_checks(&self) -> impl Iterator<Item = (&'static str, u64, u64)> {
        MAIN_CHECKS.iter().flat_map(move |(feature, ids)| {
            ids.iter().map(move |id| (*id, count(&self.main, id), count(&self.counters, feature)))
        })
    }

    /// Returns each part of the liveness oracle, with the runs that judged it and the runs that use its
    /// feature.
    fn oracle_parts(&self) -> impl Iterator<Item = (&'static str, u64, u64)> {
        ORACLE_PARTS.into_iter().map(|(part, judged, feature)| match feature {
            Some(feature) => (part, count(&self.counters, judged), count(&self.counters, feature)),
            None => (part, count(&self.checks, judged), self.runs),
        })
    }

    /// Returns the coverage gaps that make `--require-coverage` fail.
    pub(super) fn gaps(&self) -> Vec<String> {
        let rare = self.main_checks().filter(|(_, applied, used)| *used == 0 || applied * 2 < *used);
        let rare_parts = self.oracle_parts().filter(|(_, judged, used)| judged * 10 < used * 9);
        let rare = rare.chain(rare_parts).map(|(id, applied, used)| {
            format!("{id} applied in {applied} of {used} runs that use its feature")
        });
        let unreached = self.limits().filter(|(_, runs)| *runs == 0);
        rare.chain(unreached.map(|(name, _)| format!("no run reached the limit {name}"))).collect()
    }

    pub(super) fn describe(&self, out: &mut impl Write) -> io::Result<()> {
        let share = |(id, _)| format!("{id} {} %", count(&self.checks, id) * 100 / self.runs.max(1));
        let shares: Vec<String> = bruit_sim::checks::promises().map(share).collect();
        writeln!(out, "share of runs in which a check applied: {}", shares.join(", "))?;

        let main: Vec<String> =
            self.main_checks().map(|(id, applied, used)| format!("{id} {applied}/{used}")).collect();
        writeln!(out, "of the runs that use the feature: {}", main.join(", "))?;

        let parts: Vec<String> =
            self.oracle_parts().map(|(part, judged, used)| format!("{part} {judged}/{used}")).collect();
        writeln!(out, "liveness judged: {}", parts.join(", "))?;
        let partial = count(&self.counters, "quorum_left_members_out");
        writeln!(out, "runs in which a quorum served without the other members: {partial}")?;

        let limits: Vec<String> = self.limits().map(|(name, runs)| format!("{name} {runs}")).collect();
        writeln!(out, "runs that reached a limit: {}", limits.join(", "))
    }

    pub(super) fn extend_json(&self, totals: &mut Value) {
        totals["runs_checked"] = json!(self.checks);
        totals["runs_at_limit"] = json!(self.limits().collect::<BTreeMap<_, _>>());
        let parts = self.oracle_parts().map(|(part, judged, used)| (part, [judged, used]));
        totals["liveness_judged"] = json!(parts.collect::<BTreeMap<_, _>>());
        totals["coverage_gaps"] = json!(self.gaps());
    }
}

fn count(counts: &BTreeMap<String, u64>, name: &str) -> u64 {
    counts.get(name).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coverage_gaps_include_rarely_evaluated_checks_and_unreached_limits() {
        let mut reach = Reach::default();
        for (locks, ce8) in [(3, 9), (1, 0), (2, 0), (0, 4)] {
            let judged = json!({
                "CM7": 1, "CB10": locks, "CE4": 1, "CE7": 1, "CE8": ce8, "CE10": 1,
                "CK4": 1, "CK5": 1, "CK7": 1, "CK8": 1
            });
            let applied = json!({ "locks": locks, "kv_writes": 5, "limit_quota": 0, "limit_queries": ce8 });
            reach.add(&Reach::from_json(&json!({ "judged": judged, "applied": applied })));
        }
        assert_eq!(
            reach.gaps(),
            [
                "CE8 applied in 1 of 3 runs that use its feature",
                "idle traffic applied in 3 of 4 runs that use its feature",
                "no run reached the limit quota"
            ]
        );
    }
}
