//! Tests whether the service returns after an ordinary event.
//!
//! A seed selects a [deployment], some [loads](load) and one or two [events](event). The [oracle] runs them
//! as a [service], and the result may be [compared](compare) with that of an earlier release.

mod apps;
mod compare;
mod deployment;
mod event;
mod known;
mod load;
mod meter;
mod oracle;
mod outcome;
mod service;
mod situation;
mod symptom;
mod waste;
mod worker;

use core::num::NonZeroUsize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, fs, io, thread};

use compare::Finding;
use outcome::{Outcome, Verdict};
use service::Variation;
use situation::Situation;
pub(crate) use worker::serve;
use worker::{Job, Worker};

/// A recovery that takes longer than this many seconds is printed.
const SLOW_RECOVERY: f64 = 120.0;
/// The progress is printed after this many situations.
const PROGRESS_INTERVAL: usize = 100;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Seeds (7), ranges of seeds (0..300), or files with one situation in each line
    #[arg(required = true)]
    situations: Vec<String>,
    /// Compare with this build of the program, which also calibrates the loads. The script `compare` sets it
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Keep the results of each build in this directory, and reuse them
    #[arg(long, value_name = "DIRECTORY")]
    cache: Option<PathBuf>,
    /// Print every situation, instead of the remarkable ones
    #[arg(long)]
    all: bool,
    /// Print each calibrated situation as a line of JSON, instead of its result
    #[arg(long)]
    json: bool,
    /// Print the state every five seconds
    #[arg(long)]
    trace: bool,
    /// Keep each situation, but give its members and links other random numbers
    #[arg(long, value_name = "N", default_value_t = 0)]
    member_seed: u64,
    /// The number of situations that run at a time [default: one for each core]
    #[arg(long, short, value_name = "N")]
    jobs: Option<NonZeroUsize>,
}

/// What is known about one situation.
struct Report {
    situation: Situation,
    outcome: Outcome,
    baseline: Option<Verdict>,
    was_repeated: bool,
    finding: Option<Finding>,
}

impl Report {
    fn known_cause(&self) -> Option<&'static str> {
        known::cause_of(self.situation.seed, &self.outcome.subjects)
            .filter(|_| self.outcome.verdict == Verdict::Stuck)
    }

    /// Beside a baseline, only a regression or a panic fails. An older fault is listed, but is not this
    /// change's.
    fn has_failed(&self) -> bool {
        match self.baseline {
            Some(_) => self.finding.is_some() || self.outcome.verdict == Verdict::Panicked,
            None => self.outcome.verdict.is_failure() && self.known_cause().is_none(),
        }
    }

    /// Returns the report's row in the summary.
    fn label(&self) -> String {
        match (&self.finding, self.known_cause()) {
            (Some(finding), _) => finding.regression.label().to_owned(),
            (None, Some(cause)) => format!("known failure: {cause}"),
            (None, None) => self.outcome.verdict.label().to_owned(),
        }
    }

    fn print(&self, options: &Options) {
        let Self { situation, outcome, .. } = self;
        if options.json {
            return println!("{}", serde_json::to_string(situation).expect("a situation is plain data"));
        }
        if !options.all && self.finding.is_none() && outcome.verdict.time() <= SLOW_RECOVERY {
            return;
        }

        let mut text = format!("{:>6}  {outcome}\n        {situation}", situation.seed);
        if let Some(cause) = self.known_cause() {
            text += &format!("\n        known failure: {cause}");
        }
        if let Some(verdict) = self.baseline {
            text += &format!("\n        with the baseline: {verdict}");
        }
        if let Some(finding) = &self.finding {
            text += &format!("\n        {finding}");
        }
        println!("{text}");
    }
}

pub(crate) fn run(options: &Options) -> io::Result<ExitCode> {
    let mut jobs = Vec::new();
    for source in &options.situations {
        jobs.extend(read_jobs(source)?);
    }

    let cache = options.cache.as_deref();
    let current = Worker::new(env::current_exe()?, cache)?;
    let baseline = options.baseline.clone().map(|program| Worker::new(program, cache)).transpose()?;
    let threads = options.jobs.or(thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);

    let numbered: Vec<(usize, &Job)> = (1..).zip(&jobs).collect();
    let reports = worker::in_parallel(&numbered, threads, |(number, job)| {
        let report = examine(job, &current, baseline.as_ref(), options)?;
        report.print(options);
        if number.is_multiple_of(PROGRESS_INTERVAL) {
            eprintln!("{number} of {} situations", jobs.len());
        }
        Ok(report)
    })?;

    if !options.json {
        print_summary(&reports);
    }
    Ok(ExitCode::from(u8::from(reports.iter().any(Report::has_failed))))
}

fn read_jobs(source: &str) -> io::Result<Vec<Job>> {
    let seeds = source.parse::<u64>().ok().map(|seed| seed..seed.saturating_add(1));
    if let Some(seeds) = seeds.or_else(|| crate::parse_seeds(source).ok()) {
        return Ok(seeds.map(|seed| Job::Calibrate(Situation::generate(seed))).collect());
    }

    let invalid = |error: &dyn core::error::Error| {
        io::Error::other(format!("{source} is no seed, range of seeds or file of situations: {error}"))
    };
    let text = fs::read_to_string(source).map_err(|error| invalid(&error))?;
    let situations = serde_json::Deserializer::from_str(&text).into_iter();
    situations
        .map(|situation| Ok(Job::Run(situation.map_err(|error| invalid(&error))?, Variation::default())))
        .collect()
}

fn examine(job: &Job, current: &Worker, baseline: Option<&Worker>, options: &Options) -> io::Result<Report> {
    // The baseline calibrates, or a build that carries less would simply get lighter loads.
    let (situation, first) = baseline.unwrap_or(current).run(job)?;

    let variation = Variation { member_seed: options.member_seed, favourite: None, is_traced: options.trace };
    let outcome = if baseline.is_none() && variation == Variation::default() {
        first.clone()
    } else {
        current.run(&Job::Run(situation.clone(), variation))?.1
    };

    let mut report = Report { situation, outcome, baseline: None, was_repeated: false, finding: None };
    if let Some(baseline) = baseline {
        report.baseline = Some(first.verdict);
        report.was_repeated = compare::is_outlier(&first, &report.outcome);
        if report.was_repeated {
            report.finding = compare::repeat(&report.situation, baseline, current)?;
        }
    }
    Ok(report)
}

fn print_summary(reports: &[Report]) {
    let mut seeds_by_label: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for report in reports {
        seeds_by_label.entry(report.label()).or_default().push(report.situation.seed);
    }

    println!("\n{} situations:", reports.len());
    for (label, mut seeds) in seeds_by_label {
        seeds.sort_unstable();
        let list =
            if label == Verdict::Recovered(0.0).label() { String::new() } else { format!(" {seeds:?}") };
        println!("{:>6}  {label}{list}", seeds.len());
    }

    print_times("This build", reports.iter().map(|report| report.outcome.verdict));
    if reports.iter().any(|report| report.baseline.is_some()) {
        print_times("The baseline", reports.iter().filter_map(|report| report.baseline));
        println!("{} outliers were repeated.", reports.iter().filter(|report| report.was_repeated).count());
    }
}

fn print_times(build: &str, verdicts: impl Iterator<Item = Verdict>) {
    let mut times: Vec<f64> = verdicts.map(Verdict::time).filter(|time| time.is_finite()).collect();
    times.sort_by(f64::total_cmp);

    if !times.is_empty() {
        let [median, most, nearly_all] = [50, 90, 99].map(|percent| times[times.len() * percent / 100]);
        println!(
            "{build} recovers in {}: median {median:.1} s, 90 % within {most:.1} s, 99 % within {nearly_all:.1} s.",
            times.len()
        );
    }
}
