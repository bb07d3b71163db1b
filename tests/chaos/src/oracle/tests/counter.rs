//! Histories of the counter. The time at which a write is sent also serves as its id.

use super::*;
use crate::oracle::Outcome::{Acknowledged, Fenced, Refused, Unknown};

fn value(number: u64, write: u64) -> CounterValue {
    CounterValue { number, write }
}

impl History {
    fn increment(self, at: u64, number: u64, outcome: Outcome) -> Self {
        let value = value(number, at);
        self.event(at, Event::IncrementStarted(value))
            .event(at, Event::IncrementEnded { agent: A, value, outcome })
    }

    fn read(self, at: u64, value: impl Into<Option<CounterValue>>) -> Self {
        self.event(at, Event::CounterRead { agent: B, value: value.into(), started: secs(at) })
    }

    fn final_value(mut self, number: Option<u64>) -> Self {
        self.0.finish_counter(secs(100), number);
        self
    }
}

#[test]
fn a_number_is_acknowledged_only_once() {
    let first = || cluster().increment(1, 1, Acknowledged);
    first().increment(2, 2, Acknowledged).holds();
    first().increment(2, 1, Fenced).holds();
    first().increment(2, 1, Acknowledged).fails(Check::NumberRepeated);
}

#[test]
fn a_read_includes_every_earlier_increment() {
    let two = || cluster().increment(1, 1, Acknowledged).increment(2, 2, Acknowledged);
    two().read(3, value(2, 2)).holds();
    two().read(3, value(1, 1)).fails(Check::IncrementLost);
    two().wipe(3, A).read(4, None).fails(Check::IncrementLost);
}

#[test]
fn a_read_may_miss_a_concurrent_increment() {
    let read = Event::CounterRead { agent: B, value: None, started: secs(1) };
    cluster().increment(2, 1, Acknowledged).event(3, read).holds();
}

#[test]
fn an_unknown_increment_counts_once_it_has_been_read() {
    let unknown = || cluster().increment(1, 1, Unknown);
    unknown().read(2, None).increment(3, 1, Acknowledged).holds();
    unknown().read(2, value(1, 1)).read(3, None).fails(Check::IncrementLost);
    unknown().read(2, value(1, 1)).increment(3, 1, Acknowledged).fails(Check::NumberRepeated);
    unknown().increment(2, 1, Acknowledged).read(3, value(1, 1)).fails(Check::NumberRepeated);
}

#[test]
fn a_refused_or_unsent_increment_is_never_read() {
    let value = value(1, 1);
    cluster().read(2, value).fails(Check::CounterPhantom);
    cluster().increment(1, 1, Fenced).read(2, value).fails(Check::CounterPhantom);

    let read_early = cluster().event(1, Event::IncrementStarted(value)).read(2, value);
    read_early
        .event(3, Event::IncrementEnded { agent: A, value, outcome: Refused })
        .fails(Check::CounterPhantom);
}

#[test]
fn the_final_value_matches_the_acknowledged_and_unknown_increments() {
    let history =
        || cluster().increment(1, 1, Acknowledged).increment(2, 2, Refused).increment(3, 2, Unknown);
    history().final_value(Some(0)).fails(Check::IncrementLost);
    history().final_value(Some(1)).holds();
    history().final_value(Some(2)).holds();
    history().final_value(Some(3)).fails(Check::CounterPhantom);
    history().final_value(None).fails(Check::RegisterProgress);
}

#[test]
fn only_an_acknowledged_increment_counts_as_progress() {
    let stuck = [Task::Increment(A)];
    cluster().increment(30, 1, Acknowledged).check(50, &stuck).holds();
    cluster().increment(30, 1, Unknown).check(50, &stuck).fails(Check::RegisterProgress);
}
