//! Additional rules. Maelstrom's checker misses their violations, because it pools the reads of all nodes and
//! ignores duplicates.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::history::{Elements, History};
use super::set_full::known;

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The violated rule.
    pub rule: Rule,
    /// A human-readable description.
    pub text: String,
}

/// The rules that every run must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    /// Each node's final read contains every element that was previously acknowledged or read.
    FinalReads,
    /// No read shows an element twice.
    NoDuplicates,
    /// A read contains only values that have already been broadcast.
    NothingInvented,
    /// Once a read at a node returns an element, all later reads at that node return it.
    NothingVanishes,
    /// The final read of a counter at every node is the sum of all numbers that were added.
    FinalTotals,
    /// A grow-only counter never decreases at a node.
    NothingFalls,
    /// An echo returns the text that was sent.
    EchoIsEqual,
    /// No id is generated twice.
    IdsAreUnique,
    /// The required fraction of operations succeeds.
    Availability,
}

fn violation(rule: Rule, text: String) -> Violation {
    Violation { rule, text }
}

/// The elements that were acknowledged or read, but are missing from the final read of at least one node.
#[derive(Clone, Debug, Default)]
pub(super) struct MissingElements(pub(super) BTreeSet<u64>);

/// Checks all reads in the history of a cluster whose size is `nodes`.
pub(super) fn check_reads(history: &History, nodes: usize) -> (Vec<Violation>, MissingElements) {
    let mut violations = Vec::new();
    check_read_contents(history, &mut violations);
    check_monotonic_reads(history, &mut violations);
    let missing = check_final_reads(history, nodes, &mut violations);
    (violations, missing)
}

fn check_read_contents(history: &History, violations: &mut Vec<Violation>) {
    // Broadcasts and reads are both sorted by time, so one pass finds the elements broadcast before each
    // read.
    let mut attempted = Elements::default();
    let mut adds = history.adds.iter().peekable();
    for read in &history.reads {
        while let Some(add) = adds.next_if(|add| add.invoked.index < read.ok.index) {
            attempted.insert(add.element);
        }

        let at = format!("a read at n{} after {}", read.node, read.ok.time);
        if let Some(element) = read.duplicate {
            violations.push(violation(Rule::NoDuplicates, format!("{at} shows {element} twice")));
        }

        let invented = read.elements.first_missing_from(&attempted).map(|element| element.to_string());
        if let Some(value) = invented.or_else(|| read.invalid_value.clone()) {
            violations.push(violation(
                Rule::NothingInvented,
                format!("{at} shows {value:.80}, which was not broadcast"),
            ));
        }
    }
}

fn check_monotonic_reads(history: &History, violations: &mut Vec<Violation>) {
    let mut last: BTreeMap<usize, &Elements> = BTreeMap::new();
    for read in &history.reads {
        let before = last.insert(read.node, &read.elements);
        if let Some(element) = before.and_then(|before| before.first_missing_from(&read.elements)) {
            let text = format!("a read at n{} after {} no longer shows {element}", read.node, read.ok.time);
            violations.push(violation(Rule::NothingVanishes, text));
        }
    }
}

fn check_final_reads(history: &History, nodes: usize, violations: &mut Vec<Violation>) -> MissingElements {
    let mut missing = MissingElements::default();
    let known: Vec<_> = history
        .adds
        .iter()
        .filter_map(|add| known(add, &history.reads).map(|moment| (add.element, moment)))
        .collect();

    for node in 0..nodes {
        let Some(read) = history.reads.iter().find(|read| read.is_final && read.node == node) else {
            violations.push(violation(Rule::FinalReads, format!("n{node} did not answer its final read")));
            continue;
        };

        let absent: Vec<u64> = known
            .iter()
            .filter(|(element, moment)| {
                moment.index < read.invoked.index && !read.elements.contains(*element)
            })
            .map(|(element, _)| *element)
            .collect();
        if let Some(first) = absent.first() {
            let text =
                format!("the final read at n{node} lacks {} known elements, {first} first", absent.len());
            violations.push(violation(Rule::FinalReads, text));
        }
        missing.0.extend(absent);
    }
    missing
}

/// Checks the counter reads of `nodes` nodes. With `is_grow_only`, the counter must also never decrease.
pub(super) fn check_totals(history: &History, nodes: usize, is_grow_only: bool) -> Vec<Violation> {
    let sum: i64 = history.deltas.iter().filter(|delta| delta.is_ok).map(|delta| delta.number).sum();
    let mut violations = Vec::new();
    for node in 0..nodes {
        let reads = || history.totals.iter().filter(|read| read.node == node);
        let last = reads().find(|read| read.is_final).and_then(|read| read.value);
        if last != Some(sum) {
            let text = format!("the final read at n{node} is {last:?}, and the sum is {sum}");
            violations.push(violation(Rule::FinalTotals, text));
        }

        let values: Vec<i64> = reads().filter_map(|read| read.value).collect();
        if let Some(pair) = values.windows(2).find(|pair| is_grow_only && pair[1] < pair[0]) {
            let text = format!("a read at n{node} is {}, after {}", pair[1], pair[0]);
            violations.push(violation(Rule::NothingFalls, text));
        }
    }
    violations
}

/// Checks the responses to `echo` and `generate`.
pub(super) fn check_responses(history: &History) -> Vec<Violation> {
    let mut violations: Vec<_> =
        history.wrong_echoes.iter().map(|text| violation(Rule::EchoIsEqual, text.clone())).collect();
    let mut seen = BTreeSet::new();
    for id in history.ids.iter().filter(|id| !seen.insert(*id)) {
        violations.push(violation(Rule::IdsAreUnique, format!("{id} was generated twice")));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::history::{Delta, Total};
    use super::*;
    use crate::bench::tests::fixture::HistoryBuilder;

    #[track_caller]
    fn check(builder: HistoryBuilder, expected: &[Rule]) -> MissingElements {
        let (violations, missing) = check_reads(&builder.history(), 2);
        let rules: Vec<Rule> = violations.iter().map(|violation| violation.rule).collect();
        assert_eq!(rules, expected, "{violations:?}");
        missing
    }

    fn with_final_reads(builder: HistoryBuilder, elements: &[u64]) -> HistoryBuilder {
        builder.final_read(0, elements).final_read(1, elements)
    }

    #[test]
    fn valid_history_passes() {
        let builder =
            HistoryBuilder::new().add(0).read(0, &[0]).read(1, &[]).failed_add(1).add(2).read(1, &[2, 0]);
        check(with_final_reads(builder, &[2, 0]), &[]);
    }

    #[test]
    fn an_element_missing_from_a_final_read_is_a_violation() {
        let builder = HistoryBuilder::new().add(0).add(1).final_read(0, &[0, 1]).final_read(1, &[0]);
        assert_eq!(check(builder, &[Rule::FinalReads]).0, BTreeSet::from([1]));
        let seen_only =
            HistoryBuilder::new().failed_add(0).read(0, &[0]).final_read(0, &[0]).final_read(1, &[]);
        check(seen_only, &[Rule::FinalReads]);
    }

    #[test]
    fn missing_final_read_is_violation() {
        check(HistoryBuilder::new().add(0).final_read(1, &[0]), &[Rule::FinalReads]);
    }

    #[test]
    fn duplicate_element_in_read_is_violation() {
        check(with_final_reads(HistoryBuilder::new().add(0).read(1, &[0, 0]), &[0]), &[Rule::NoDuplicates]);
    }

    #[test]
    fn reading_an_element_before_it_is_broadcast_is_a_violation() {
        check(
            with_final_reads(HistoryBuilder::new().add(0).read(1, &[0, 7]).add(7), &[0, 7]),
            &[Rule::NothingInvented],
        );
        let both = [Rule::NothingInvented, Rule::NothingInvented];
        check(with_final_reads(HistoryBuilder::new().add(0), &[0, 9]), &both);
    }

    #[test]
    fn non_monotonic_read_is_violation() {
        let builder = HistoryBuilder::new().add(0).add(1).read(1, &[0, 1]).read(0, &[0]).read(1, &[1]);
        check(with_final_reads(builder, &[0, 1]), &[Rule::NothingVanishes]);
    }

    #[test]
    fn a_wrong_counter_value_is_a_violation() {
        let mut history = History::default();
        history.deltas =
            [(4, true), (1, true), (7, false)].map(|(number, is_ok)| Delta { number, is_ok }).into();
        let check = |reads: &[(usize, i64, bool)]| {
            let read = |(node, value, is_final)| Total { node, value: Some(value), is_final };
            let mut history = history.clone();
            history.totals = reads.iter().copied().map(read).collect();
            let violations = check_totals(&history, 2, true);
            violations.into_iter().map(|violation| violation.rule).collect::<Vec<_>>()
        };

        assert_eq!(check(&[(0, 4, false), (0, 5, true), (1, 5, true)]), []);
        assert_eq!(check(&[(0, 5, true), (1, 12, true)]), [Rule::FinalTotals]);
        assert_eq!(check(&[(0, 5, true)]), [Rule::FinalTotals], "node 1 was not read");
        assert_eq!(check(&[(0, 4, false), (0, 1, false), (0, 5, true), (1, 5, true)]), [Rule::NothingFalls]);
    }

    #[test]
    fn wrong_echoes_and_repeated_ids_are_violations() {
        let mut history = History::default();
        history.ids = ["a", "b", "a"].map(str::to_owned).to_vec();
        history.wrong_echoes.push("x".to_owned());
        let rules: Vec<Rule> =
            check_responses(&history).into_iter().map(|violation| violation.rule).collect();
        assert_eq!(rules, [Rule::EchoIsEqual, Rule::IdsAreUnique]);
    }
}
