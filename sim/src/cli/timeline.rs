//! Prints the timeline and the outcome of a run.

use core::cell::RefCell;
use std::io::Write;
use std::rc::Rc;

use bruit_core::Time;

use super::{Exit, Failure};
use crate::checks::timeline::{Detail, Line, Timeline};
use crate::faults::trial::{self, Observers, Outcome, Verdict};
use crate::scenario::Rejections;

/// The maximum number of consecutive identical lines in text output. A longer sequence is collapsed to its
/// first and last line.
const REPEATED_LINES_MAX: usize = 100;

/// The lines of a timeline, which are printed when the run is over.
#[derive(Clone, Debug, Default)]
pub struct Lines {
    timeline: Rc<RefCell<Vec<Line>>>,
    pub(super) rejections: Rejections,
}

impl Lines {
    pub fn observers(&self, detail: Detail) -> Observers {
        let lines = Rc::clone(&self.timeline);
        let timeline = Timeline::new(detail, move |line| lines.borrow_mut().push(line));
        vec![Box::new(timeline), Box::new(self.rejections.clone())]
    }

    pub fn print(&self, out: &mut dyn Write) -> Result<(), Failure> {
        for repeated in self.timeline.borrow().chunk_by(|previous, next| previous.text == next.text) {
            match repeated {
                [first, between @ .., last] if repeated.len() > REPEATED_LINES_MAX => {
                    writeln!(out, "{first}\n{:12}and {} similar lines\n{last}", "", between.len())?;
                }
                _ => repeated.iter().try_for_each(|line| writeln!(out, "{line}"))?,
            }
        }

        // Print the rejected commands last, beside the verdict, because they would be overlooked in a long
        // timeline.
        let rejections = self.rejections.lines();
        if !rejections.is_empty() {
            writeln!(out, "\nrejected commands:")?;
        }
        for line in rejections {
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    pub(super) fn print_json(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let timeline = self.timeline.borrow();
        let rejections = self.rejections.lines();
        let mut lines: Vec<&Line> = timeline.iter().chain(&rejections).collect();
        lines.sort_by_key(|line| line.at);

        for line in lines {
            writeln!(out, "{}", serde_json::json!(line))?;
        }
        Ok(())
    }
}

pub fn describe_outcome(outcome: &Outcome, out: &mut dyn Write) -> Result<(), Failure> {
    let counters = &outcome.counters;
    writeln!(
        out,
        "{} simulated: {} datagrams sent, {} delivered, {} lost, {} duplicated, {} corrupted",
        Time::ZERO + outcome.simulated,
        counters.sent,
        counters.delivered,
        counters.dropped_all(),
        counters.duplicated,
        counters.damaged,
    )?;
    if let Some(healed_in) = outcome.healed_in {
        writeln!(out, "converged {} after the last fault healed", Time::ZERO + healed_in)?;
    }

    match &outcome.verdict {
        Verdict::Passed if outcome.judged.iter().all(|(_, cases)| *cases == 0) => {
            writeln!(out, "all expectations met; checks were skipped")?;
        }
        Verdict::Passed => writeln!(out, "all checks passed")?,
        Verdict::Violated(violation) => writeln!(out, "VIOLATION {violation}")?,
        Verdict::Inconclusive(kinds) => {
            writeln!(out, "INCONCLUSIVE: these faults had no effect: {}", trial::names(kinds))?;
        }
    }
    writeln!(out, "trace {}", trial::hash_text(outcome.trace.value()))?;
    Ok(())
}

pub const fn exit(outcome: &Outcome) -> Exit {
    match outcome.verdict {
        Verdict::Passed => Exit::Passed,
        Verdict::Violated(_) => Exit::Violated,
        Verdict::Inconclusive(_) => Exit::Inconclusive,
    }
}
