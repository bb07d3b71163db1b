//! Measures how a cluster of 20 members ages while a new name joins every two seconds. See `../README.md`.

mod bruit;
mod chitchat_;
#[expect(dead_code, reason = "this benchmark reads only the size of the heap")]
#[path = "../../peers/src/count.rs"]
mod count;
mod experiment;
mod foca_;
mod network;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use experiment::{Cluster, Experiment, Figures};
use network::Network;

const USAGE: &str = "usage: bruit-churn bruit|bruit-with-data|chitchat|foca [DIVISOR [MINUTES]]";
const NAMES: u32 = 60_000;
/// Vectors grow in steps and timers have jitter, so a smaller rise does not count as growth.
const GROWTH_MAX: f64 = 1.05;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let number = |index: usize, default| args.get(index).map_or(Ok(default), |text| text.parse::<u32>());
    let (Some(library), Ok(divisor @ 1..=100), Ok(minutes)) = (args.first(), number(1, 1), number(2, 120))
    else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };

    let cluster: Box<dyn Cluster> = match library.as_str() {
        "bruit" => Box::new(Network::<bruit::Member>::new(bruit::Settings { divisor, has_data: false })),
        "bruit-with-data" => {
            Box::new(Network::<bruit::Member>::new(bruit::Settings { divisor, has_data: true }))
        }
        "chitchat" => Box::new(chitchat_::Members::new()),
        "foca" => Box::new(Network::<foca_::Member>::new(())),
        bruit::REPLAY => {
            bruit::replay();
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };

    let deadline = Instant::now() + Duration::from_secs(60) * minutes;
    match run(Experiment::new(cluster), NAMES / divisor, deadline).and_then(|rows| judge(&rows)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{library}: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Prints the figures of the new cluster, and those after each third of the names.
fn run(mut experiment: Experiment, names: u32, deadline: Instant) -> Result<Vec<Figures>, String> {
    println!(
        "| names | heap | idle bytes/s | idle instructions/s | join | detection | healing | bytes/s under churn |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|---:|");

    let mut rows = Vec::new();
    for third in 0..=3 {
        let churn_rate = if third > 0 { Some(experiment.churn(names / 3, deadline)?) } else { None };
        let figures = experiment.measure()?;

        let optional = |value: Option<f64>| value.map_or("-".to_owned(), |value| format!("{value:.0}"));
        println!(
            "| {} | {:.0} kB | {:.0} | {} | {} | {} |",
            names / 3 * third,
            figures.heap / 1e3,
            figures.idle_bytes,
            optional(figures.idle_instructions),
            figures.times.map(|time| format!("{:.2} s", time.as_secs_f64())).join(" | "),
            optional(churn_rate),
        );
        rows.push(figures);
    }
    Ok(rows)
}

/// Fails if a cost grows in the last third, or if a time exceeds a new cluster's by a second and a factor of two.
fn judge(rows: &[Figures]) -> Result<(), String> {
    let costs = |row: &Figures| [row.heap, row.idle_bytes, row.idle_instructions.unwrap_or(0.0)];
    if costs(&rows[3]).into_iter().zip(costs(&rows[2])).any(|(last, before)| last > before * GROWTH_MAX) {
        return Err("a cost still grows in the last third".to_owned());
    }

    let limits = rows[0].times.map(|new| new + new.max(Duration::from_secs(1)));
    if rows.iter().any(|row| row.times.into_iter().zip(limits).any(|(time, limit)| time > limit)) {
        return Err("the aged cluster is slower than the new one".to_owned());
    }
    Ok(())
}
