//! The simulator of bruit beside madsim and turmoil on the same load, in one run. It prints the rows of the
//! page on performance: `tests/bench/simulators/run [PROCESSES...]`.
//!
//! Each process sends 64 bytes to a random one every 200 ms, over links that take 10 to 50 ms and lose nothing,
//! as in `bruit-sim bench`. A run simulates 10 seconds and includes the set-up. Each simulator repeats it until
//! it has used a second of CPU time. All have their usual settings: `bruit-sim` hashes its trace, and nobody
//! subscribes to what madsim and turmoil would log.

#[cfg(not(madsim))]
compile_error!("madsim only simulates with `--cfg madsim`: use tests/bench/simulators/run");

mod bruit;
mod madsim_;
mod turmoil_;

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

/// The simulated time of a run.
const SIMULATED: Duration = Duration::from_secs(10);
/// The time between two datagrams of a process.
const INTERVAL: Duration = Duration::from_millis(200);
/// The least and the greatest delay of a datagram.
const DELAY: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(50));
const PORT: u16 = 9_000;
const PAYLOAD: [u8; 64] = [0x5a; 64];

/// Runs the load with so many processes. Returns the number of datagrams that have arrived.
type Load = fn(u32) -> u64;

/// The simulators, and the most processes that each is asked for. The time of turmoil grows much faster than
/// their number: with 1 000 of them, a run is not done after three minutes of CPU time.
const LOADS: [(&str, Load, u32); 3] = [
    ("`bruit-sim`", bruit::run, u32::MAX),
    ("madsim", madsim_::run, u32::MAX),
    ("turmoil", turmoil_::run, 100),
];

/// The CPU time of this thread as Linux reports it, or else the time since the start.
fn cpu(start: Instant) -> Duration {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = schedstat.and_then(|text| text.split_whitespace().next()?.parse().ok());
    nanos.map_or_else(|| start.elapsed(), Duration::from_nanos)
}

/// Returns the datagrams that arrive in a second of CPU time.
fn measure(name: &str, load: Load, processes: u32) -> f64 {
    // Five datagrams a second and process, but for the first moments and for those under way at the end.
    let expected = f64::from(processes) * SIMULATED.div_duration_f64(INTERVAL);
    let start = Instant::now();
    let before = cpu(start);
    let mut all = 0;
    loop {
        let arrived = load(processes);
        let share = arrived as f64 / expected;
        assert!((0.95..=1.0).contains(&share), "{name}: {arrived} of {expected} datagrams have arrived");
        all += arrived;
        let took = cpu(start) - before;
        if took >= Duration::from_secs(1) {
            return all as f64 / took.as_secs_f64();
        }
    }
}

fn main() {
    let number = |text: String| text.parse::<NonZeroU32>().expect("a number of processes").get();
    let asked: Vec<u32> = std::env::args().skip(1).map(number).collect();
    let sizes = if asked.is_empty() { vec![32, 1_000] } else { asked };
    let heads: String = sizes.iter().map(|processes| format!(" {processes} processes |")).collect();
    println!("| datagrams in a second of CPU time |{heads}\n|---|{}", "---:|".repeat(sizes.len()));
    for (name, load, most) in LOADS {
        let rates = sizes.iter().map(|processes| match *processes {
            processes if processes <= most => format!(" {:.0} |", measure(name, load, processes)),
            _ => " not measured |".to_owned(),
        });
        println!("| {name} |{}", rates.collect::<String>());
    }
}
