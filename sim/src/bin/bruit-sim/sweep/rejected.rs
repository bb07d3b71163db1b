//! The commands that members rejected in the sweep of a scenario.

use std::sync::Mutex;

use bruit_sim::checks::timeline::Line;

/// Collects the rejections from all threads of a sweep.
#[derive(Default)]
pub(super) struct RejectedSeeds(Mutex<Summary>);

#[derive(Default)]
struct Summary {
    seeds: u64,
    /// The lowest seed with its rejections, so that the example does not depend on the number of threads.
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

    /// Prints to standard error, because standard output must equal that of `merge`.
    pub(super) fn warn(&self) {
        let summary = self.0.lock().expect("no thread panics with the lock");
        let Some((seed, lines)) = &summary.example else { return };

        eprintln!("warning: rejected commands in {} of the seeds, first in seed {seed}:", summary.seeds);
        for line in lines {
            eprintln!("{line}");
        }
    }
}
