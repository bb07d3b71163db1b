//! The counter in a register: no number is issued twice, and no increment is lost.
//!
//! Each value contains the id of its write. A read therefore shows whether a write with an unknown outcome
//! has taken effect. No fault excuses a violation.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{AgentId, Check, CounterValue, Outcome, Report, Time};

#[derive(Debug, Default)]
pub(super) struct Counter {
    /// Every write that was sent. Its outcome is unknown until the response arrives.
    writes: BTreeMap<CounterValue, Outcome>,
    /// For each number, the write that is known to have stored it, and since when that is known.
    committed: BTreeMap<u64, (CounterValue, Time)>,
}

impl Counter {
    pub(super) fn on_write_start(&mut self, value: CounterValue) {
        self.writes.insert(value, Outcome::Unknown);
    }

    pub(super) fn on_write_end(
        &mut self,
        report: &mut Report,
        at: Time,
        value: CounterValue,
        outcome: Outcome,
    ) {
        self.writes.insert(value, outcome);
        report.count(match outcome {
            Outcome::Acknowledged => "increments",
            Outcome::Unknown => "increments with an unknown outcome",
            Outcome::Fenced => "increments that the fence refused",
            Outcome::Refused => "increments that were refused for another reason",
        });

        let was_read = self.committed.get(&value.number).is_some_and(|&(committed, _)| committed == value);
        if outcome == Outcome::Acknowledged {
            self.commit(report, at, value);
        } else if was_read && outcome != Outcome::Unknown {
            report.add_finding(
                at,
                Check::CounterPhantom,
                format!("{value} was refused after it had been read"),
            );
        }
    }

    /// Checks a read. `value` is `None` if the register does not exist.
    pub(super) fn on_read(
        &mut self,
        report: &mut Report,
        agent: AgentId,
        value: Option<CounterValue>,
        period: Range<Time>,
    ) {
        report.count("counter reads");
        let number = value.map_or(0, |value| value.number);
        let mut higher = self.committed.range(number + 1..).map(|(_, commit)| commit);
        if let Some((missed, since)) = higher.rfind(|(_, since)| *since < period.start) {
            let evidence = format!("{agent} read {number}, but {missed} was committed by {since:.2?}");
            report.add_finding(period.end, Check::IncrementLost, evidence);
        }

        let Some(value) = value else { return };
        if matches!(self.writes.get(&value), Some(Outcome::Acknowledged | Outcome::Unknown)) {
            self.commit(report, period.end, value);
        } else {
            let evidence = format!("{agent} read {value}, which was refused or never sent");
            report.add_finding(period.end, Check::CounterPhantom, evidence);
        }
    }

    fn commit(&mut self, report: &mut Report, at: Time, value: CounterValue) {
        let (first, since) = *self.committed.entry(value.number).or_insert((value, at));
        if first != value {
            report.add_finding(
                at,
                Check::NumberRepeated,
                format!("{value} repeats {first}, which was committed by {since:.2?}"),
            );
        }
    }

    /// Compares the final value, which is `None` if it could not be read, with the outcomes of all writes.
    /// Returns a summary.
    pub(super) fn finish(&self, report: &mut Report, now: Time, number: Option<u64>) -> String {
        let count = |outcome| self.writes.values().filter(|&&other| other == outcome).count() as u64;
        let acknowledged = count(Outcome::Acknowledged);
        let unknown = count(Outcome::Unknown);
        let value = number.map_or_else(|| "unreadable".to_owned(), |number| number.to_string());
        let summary = format!(
            "the counter is {value} after {acknowledged} acknowledged and {unknown} unknown increments"
        );

        let violated = match number {
            None => Check::RegisterProgress,
            Some(number) if number < acknowledged => Check::IncrementLost,
            Some(number) if number > acknowledged + unknown => Check::CounterPhantom,
            Some(_) => return summary,
        };
        report.add_finding(now, violated, summary.clone());
        summary
    }
}
