//! Reproduces the experiments of the papers that bruit builds on, and compares the results with the published
//! ones.
//!
//! | name | paper | measurement |
//! |---|---|---|
//! | `lifeguard` | Dadgar, Phillips, Currey 2018, §V, tables IV and VI | false positives during pauses |
//! | `rapid` | Suresh et al., USENIX ATC 2018, §7 | view stability when 10 of 1,000 members have bad links |
//! | `bimodal` | Birman et al., TOCS 17(2), 1999, §5 | delivery distribution, compared with the recurrence |
//! | `perturbed` | the same paper, §6 | throughput of healthy members while others are paused |
//! | `broadcast` | Plumtree §4 | latency, hops, bytes and redundancy of a broadcast |
//! | `scuttlebutt` | van Renesse et al., LADIS 2008, §5 | staleness of reads under write overload |
//! | `election` | PaxosLease Revisited, 2026 | time without a leader, and messages per election |
//! | `detection` | SWIM §5, foca, serf, chitchat | failure detection time and false positives |

mod bimodal;
mod broadcast;
mod collapse;
mod counts;
mod detection;
mod election;
mod lifeguard;
mod perturbed;
mod rapid;
mod recorder;
mod recurrence;
mod scuttlebutt;
mod spread;
mod subject;

use core::error::Error;
use core::fmt;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::time::Duration;
use std::sync::Mutex;

use indicatif::{ProgressBar, ProgressStyle};

/// The names of the experiments, with one line about each.
pub(crate) const NAMES: [(&str, &str); 8] = [
    ("lifeguard", "false positives while some members are paused: six detectors on one grid of anomalies"),
    (
        "rapid",
        "flip-flop and 80 % loss at ten members of a thousand: which views oscillate, and for how long",
    ),
    ("detection", "one crash in a large cluster: first and last detection, false positives, stragglers"),
    (
        "bimodal",
        "10^5 broadcasts to 50 members at 5 % loss: all or nothing, compared with the exact recurrence",
    ),
    (
        "perturbed",
        "a quarter of the members paused or slow: throughput of the healthy ones, compared with a blocking \
         sender",
    ),
    ("broadcast", "latency, hops, bytes and redundancy of a broadcast, compared with the goals"),
    (
        "election",
        "leases: time without a leader after a start, a crash and a resignation, and the message count",
    ),
    ("scuttlebutt", "128 members write more than gossip can carry: the maximum staleness"),
];

/// The experiments that have a figure.
pub(crate) const WITH_FIGURE: [&str; 3] = ["bimodal", "perturbed", "scuttlebutt"];

/// The experiments that support JSON output.
pub(crate) const WITH_JSON: [&str; 4] = ["bimodal", "perturbed", "broadcast", "scuttlebutt"];

/// The size of an experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    /// The first seed.
    pub(crate) seed: u64,
    /// The factor by which the number of runs is reduced; 1 performs all runs.
    pub(crate) one_in: u32,
    /// Overrides the paper's number of members.
    pub(crate) members: Option<u32>,
    /// The number of broadcasts. If `None`, the experiment's full number is divided by `one_in`.
    pub(crate) broadcasts: Option<u64>,
    /// The number of threads. The result does not depend on it.
    pub(crate) threads: usize,
    /// Whether to show a progress bar on standard error.
    pub(crate) progress: bool,
}

impl Default for Options {
    /// Returns options that perform a tenth of the runs, on one thread.
    fn default() -> Self {
        Self { seed: 1, one_in: 10, members: None, broadcasts: None, threads: 1, progress: true }
    }
}

/// The result of an experiment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Report {
    /// Human-readable tables.
    pub(crate) text: String,
    /// The figure as SVG, if there is one.
    pub(crate) figure: Option<String>,
    /// The numbers as JSON, if there are any.
    pub(crate) numbers: Option<serde_json::Value>,
}

impl From<String> for Report {
    fn from(text: String) -> Self {
        Self { text, figure: None, numbers: None }
    }
}

/// The error for an unknown experiment name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnknownPaper(String);

impl fmt::Display for UnknownPaper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = NAMES.iter().map(|(name, _)| *name).collect();
        write!(f, "unknown experiment `{}`; there are {}", self.0, names.join(", "))
    }
}

impl Error for UnknownPaper {}

/// Runs an experiment and returns its report.
///
/// # Errors
/// No experiment has this name.
pub(crate) fn run(name: &str, options: &Options) -> Result<Report, UnknownPaper> {
    match name {
        "lifeguard" => Ok(lifeguard::run(options).into()),
        "rapid" => Ok(rapid::run(options).into()),
        "detection" => Ok(detection::run(options).into()),
        "bimodal" => Ok(bimodal::run(options)),
        "perturbed" => Ok(perturbed::run(options)),
        "election" => Ok(election::run(options).into()),
        "broadcast" => Ok(broadcast::run(options)),
        "scuttlebutt" => Ok(scuttlebutt::run(options)),
        other => Err(UnknownPaper(other.to_owned())),
    }
}

/// Runs the jobs on several threads, and returns the results in job order.
fn in_parallel<J: Sync, R: Send>(
    jobs: &[J],
    options: &Options,
    label: &'static str,
    work: impl Fn(&J) -> R + Sync,
) -> Vec<R> {
    let bar = if options.progress { ProgressBar::new(jobs.len() as u64) } else { ProgressBar::hidden() };
    let style = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len} {eta}");
    bar.set_style(style.expect("the template is well formed"));
    bar.set_message(label);

    let next = AtomicUsize::new(0);
    let results: Mutex<Vec<Option<R>>> = Mutex::new(jobs.iter().map(|_| None).collect());
    std::thread::scope(|scope| {
        for _ in 0..options.threads.max(1) {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    let Some(job) = jobs.get(number) else { return };
                    let result = work(job);
                    results.lock().expect("no job panics while it holds the results")[number] = Some(result);
                    bar.inc(1);
                }
            });
        }
    });

    bar.finish_and_clear();
    let results = results.into_inner().expect("no job has panicked");
    results.into_iter().map(|result| result.expect("every job was done")).collect()
}

/// The value below which `percent` of the sorted values lie.
fn percentile(sorted: &[Duration], percent: usize) -> Option<Duration> {
    let rank = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(rank).copied()
}

fn seconds(duration: Option<Duration>) -> String {
    duration.map_or("-".to_owned(), |duration| format!("{:.2} s", duration.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_for_an_unknown_experiment_contains_the_valid_names() {
        let error = run("nothing", &Options::default()).expect_err("the name is unknown");
        assert!(error.to_string().contains("lifeguard, rapid, detection"));
    }

    #[test]
    fn parallel_results_keep_job_order() {
        let options = Options { threads: 3, progress: false, ..Options::default() };
        assert_eq!(in_parallel(&[5, 3, 9], &options, "test", |job| job * 2), [10, 6, 18]);
    }

    #[test]
    fn percentile_uses_nearest_rank() {
        let values: Vec<Duration> = (1..=100).map(Duration::from_secs).collect();
        assert_eq!(percentile(&values, 50), Some(Duration::from_secs(50)));
        assert_eq!(percentile(&values, 99), Some(Duration::from_secs(99)));
        assert_eq!(percentile(&[], 50), None);
    }

    #[test]
    #[ignore = "long"]
    fn experiments_are_deterministic_across_thread_counts() {
        for (name, _) in NAMES {
            let options = Options { one_in: 1_000, members: Some(12), progress: false, ..Options::default() };
            let first = run(name, &options).expect("the experiment exists");
            assert_eq!(
                first,
                run(name, &Options { threads: 2, ..options }).expect("the experiment exists"),
                "{name}"
            );
            assert_eq!(first.figure.is_some(), WITH_FIGURE.contains(&name));
            assert_eq!(first.numbers.is_some(), WITH_JSON.contains(&name));
            assert!(first.text.lines().count() >= 5, "{}", first.text);
        }
    }
}
