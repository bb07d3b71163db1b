//! The commands that members rejected in the sweep of a scenario.

use std::sync::Mutex;

use bruit_sim::checks::timeline::Line;

/// Collects the rejected commands from all threads of a sweep.
#[derive(Default)]
pub(super) struct RejectedSeeds(Mutex<Summary>);

#[derive(Default)]
struct Summary {
    seeds: u64,
    /// One seed with its rejected commands. The lowest seed is kept, so that the example does not depend on
    /// the number of threads.
    example: Option<(u64, Vec<Line>)>,
}

impl RejectedSeeds {
    pub(super) fn add(&self, seed: u64, lines: Vec<Line>) {
        if lines.is_empty() {
            return;
        }

        let mut summary = self.0.lock().expect("no thread panics with the lock");
        summary.seeds += 1;
        if summary.example.as_ref().is_none_or(|(lowest, _)| seed < *lowest) {
            summary.example = Some((seed, lines));
        }
    }

    /// Prints a warning about rejected commands. It goes to standard error, because `sweep` and `merge` must
    /// produce the same standard output.
    pub(super) fn warn(&self) {
        let summary = self.0.lock().expect("no thread panics with the lock");
        let Some((seed, lines)) = &summary.example else { return };

        eprintln!("warning: rejected commands in {} of the seeds, first in seed {seed}:", summary.seeds);
        for line in lines {
            eprintln!("{line}");
        }
    }
}
