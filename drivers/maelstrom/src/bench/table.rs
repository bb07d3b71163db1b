//! A table that compares all presets under three network conditions. Each row shows the medians over the
//! seeds.

use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::options::{LatencyDist, Nemesis, Options};
use super::report::{Report, Verdict};
use super::run::run;
use super::set_full::SetFull;
use crate::preset::Preset;

/// The network condition of a table row.
#[derive(Clone, Copy, Debug)]
enum Condition {
    Healthy,
    Partitions,
    /// Isolates some nodes before they have joined. Partitions are twice as frequent as in `Partitions`,
    /// latency varies, and the nodes join at different times.
    EarlyPartitions,
}

impl Condition {
    const ALL: [Self; 3] = [Self::Healthy, Self::Partitions, Self::EarlyPartitions];

    fn options(self, base: &Options) -> Options {
        let partitioned = Options { nemesis: Some(Nemesis::Partition), ..base.clone() };
        match self {
            Self::Healthy => Options { nemesis: None, ..partitioned },
            Self::Partitions => partitioned,
            Self::EarlyPartitions => Options {
                latency_dist: LatencyDist::Uniform,
                nemesis_interval: base.nemesis_interval / 2,
                ..partitioned
            },
        }
    }
}

/// The reports of all presets, with and without partitions.
#[derive(Debug)]
pub struct Table {
    /// The reports in the order of [`Preset::ALL`], then by condition, then by seed. The conditions are: no
    /// partitions, partitions, and early, frequent partitions with variable latency.
    pub reports: Vec<Report>,
    /// The number of seeds.
    pub seeds: usize,
}

impl Table {
    /// The number of runs for each seed.
    pub const RUNS: usize = Preset::ALL.len() * Condition::ALL.len();

    /// Runs `base` with every preset and condition, for `seeds` consecutive seeds, on `jobs` threads.
    ///
    /// The number of threads does not affect the result. `done` is called after each run.
    ///
    /// # Errors
    ///
    /// See [`run`].
    ///
    /// # Panics
    ///
    /// See [`run`].
    pub fn run(base: &Options, seeds: usize, jobs: usize, done: impl Fn() + Sync) -> Result<Self, String> {
        let rows_for = |preset| Condition::ALL.map(|condition| Options { preset, ..condition.options(base) });
        let rows: Vec<Options> = Preset::ALL
            .into_iter()
            .flat_map(rows_for)
            .flat_map(|row| (base.seed..).take(seeds).map(move |seed| Options { seed, ..row.clone() }))
            .collect();

        let next = AtomicUsize::new(0);
        let reports = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for _ in 0..jobs.max(1) {
                scope.spawn(|| {
                    while let Some((index, options)) = claim_next_row(&rows, &next) {
                        let report = run(options);
                        reports.lock().expect("no other thread panicked").push((index, report));
                        done();
                    }
                });
            }
        });

        let mut reports = reports.into_inner().expect("no thread panicked");
        reports.sort_by_key(|(index, _)| *index);
        let reports: Result<_, _> = reports.into_iter().map(|(_, report)| report).collect();
        Ok(Self { reports: reports?, seeds })
    }

    /// The worst verdict of all runs.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let worst = self.reports.iter().map(|report| report.verdict).max_by_key(|verdict| *verdict as u8);
        worst.unwrap_or(Verdict::Unknown)
    }
}

/// Returns the median, or the lower median of an even number of values.
fn median(numbers: impl Iterator<Item = u64>) -> u64 {
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(numbers.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

fn claim_next_row<'a>(rows: &'a [Options], next: &AtomicUsize) -> Option<(usize, &'a Options)> {
    let index = next.fetch_add(1, Ordering::Relaxed);
    rows.get(index).map(|options| (index, options))
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<10} {:<10} {:<9} {:>9} {:>8} {:>8} {:>8} {:>6}  verdict",
            "preset", "nemesis", "latency", "msgs/op", "median", "p95", "max", "lost"
        )?;

        for runs in self.reports.chunks(self.seeds.max(1)) {
            let Some(first) = runs.first() else { continue };
            let latency = |quantile: fn(&SetFull) -> u64| {
                median(runs.iter().filter_map(|run| Some(quantile(run.workload.as_ref()?))))
            };
            let messages = median(
                runs.iter().map(|run| run.net.servers.msg_count * 100 / (run.invoke_count as u64).max(1)),
            );
            let worst = runs.iter().map(|run| run.verdict).max_by_key(|verdict| *verdict as u8);

            writeln!(
                f,
                "{:<10} {:<10} {:<9} {:>6}.{:02} {:>8} {:>8} {:>8} {:>6}  {}",
                first.options.preset.name(),
                if first.options.nemesis.is_some() { "partition" } else { "-" },
                first.options.latency_dist.name(),
                messages / 100,
                messages % 100,
                format!("{} ms", latency(|result| result.stable_latencies.median)),
                format!("{} ms", latency(|result| result.stable_latencies.p95)),
                format!("{} ms", latency(|result| result.stable_latencies.max)),
                runs.iter().map(|run| run.lost_count).sum::<usize>(),
                worst.unwrap_or(Verdict::Unknown)
            )?;
        }
        Ok(())
    }
}
