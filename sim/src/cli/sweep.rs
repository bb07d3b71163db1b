//! Runs many seeds on several threads. Results arrive in seed order, so a sweep's output does not depend on the
//! number of threads.

use core::ops::{ControlFlow, Range};
use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use bruit_core::sorted::SortedMap;

use indicatif::{ProgressBar, ProgressStyle};

use super::{Failure, Jobs, Seeds};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The range of seeds, such as `0..1000` (seeds 0 to 999)
    #[arg(long, default_value = "0..1000")]
    pub seeds: Seeds,
    #[command(flatten)]
    jobs: Jobs,
    /// Stop after this many seeds have failed; 0 for no limit
    #[arg(long, default_value_t = 20)]
    failures: usize,
    /// Print one JSON object per seed, then one with the totals
    #[arg(long)]
    pub json: bool,
}

impl Options {
    /// Returns whether a sweep continues after this many failed seeds.
    pub const fn after_failures(&self, failed: usize) -> ControlFlow<()> {
        if self.failures > 0 && failed >= self.failures {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Passes the result of each seed to `on_result`, until that breaks.
    pub fn sweep<T: Send>(
        &self,
        seeds: Range<u64>,
        run: impl Fn(u64) -> T + Sync,
        mut on_result: impl FnMut(T) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<(), Failure> {
        let style = ProgressStyle::with_template("{bar:40} {pos}/{len} seeds, {per_sec}, {eta} left");
        let bar = ProgressBar::new(seeds.end - seeds.start)
            .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        let next = AtomicU64::new(seeds.start);

        let result = thread::scope(|scope| {
            // The workers end when the receiver is dropped.
            let (sender, receiver) = mpsc::channel();
            for sender in vec![sender; self.jobs.count()] {
                let taken = core::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                let results = taken.take_while(|seed| *seed < seeds.end).map(|seed| (seed, run(seed)));
                scope.spawn(move || { results }.try_for_each(|result| sender.send(result)).is_ok());
            }

            let mut early = SortedMap::new();
            for seed in seeds.clone() {
                while !early.contains_key(&seed) {
                    early.extend([receiver.recv().expect("a run catches its panics")]);
                }
                bar.inc(1);
                if on_result(early.remove(&seed).expect("the result has arrived"))?.is_break() {
                    break;
                }
            }
            Ok(())
        });
        bar.finish_and_clear();
        result
    }
}
