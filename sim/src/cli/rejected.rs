//! The commands that members rejected in the sweep of a scenario.

use crate::checks::timeline::Line;

#[derive(Default)]
pub(super) struct RejectedSeeds {
    seeds: u64,
    /// The first seed, with its rejected commands.
    example: Option<(u64, Vec<Line>)>,
}

impl RejectedSeeds {
    pub(super) fn add(&mut self, seed: u64, lines: Vec<Line>) {
        if !lines.is_empty() {
            self.seeds += 1;
            self.example.get_or_insert((seed, lines));
        }
    }

    /// Prints a warning about rejected commands on standard error.
    pub(super) fn warn(&self) {
        let Some((seed, lines)) = &self.example else { return };

        eprintln!("warning: rejected commands in {} of the seeds, first in seed {seed}:", self.seeds);
        for line in lines {
            eprintln!("{line}");
        }
    }
}
