//! A closed loop: each caller sends its next request when the previous one has returned.

use std::time::{Duration, Instant};
use std::{fs, process};

use tokio::task::JoinSet;

use crate::Result;

const WARM_UP: Duration = Duration::from_millis(300);
const MEASURED: Duration = Duration::from_secs(2);

pub(crate) trait Echo: Clone + Send + 'static {
    /// Sends a payload, and returns the length of the response.
    fn call(&mut self, caller: usize, payload: Vec<u8>) -> impl Future<Output = Result<usize>> + Send;
}

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) bytes: usize,
    pub(crate) callers: usize,
}

#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) rate: f64,
    pub(crate) p99: Duration,
    /// The CPU time of the client and the server together, for each request.
    pub(crate) cpu_micros: f64,
}

impl Sample {
    /// Returns the sample with the median rate.
    pub(crate) fn median(mut samples: Vec<Self>) -> Self {
        samples.sort_by(|one, other| one.rate.total_cmp(&other.rate));
        samples[samples.len() / 2]
    }
}

pub(crate) async fn run(client: &impl Echo, load: Load, server: u32) -> Result<Sample> {
    latencies(client, load, WARM_UP).await?;

    let started = Instant::now();
    let cpu_before = cpu_time(process::id())? + cpu_time(server)?;
    let mut latencies = latencies(client, load, MEASURED).await?;
    let cpu = cpu_time(process::id())? + cpu_time(server)? - cpu_before;
    let elapsed = started.elapsed();

    latencies.sort_unstable();
    let count = latencies.len() as f64;
    let p99 = latencies[latencies.len() * 99 / 100];
    Ok(Sample { rate: count / elapsed.as_secs_f64(), p99, cpu_micros: cpu.as_secs_f64() * 1e6 / count })
}

async fn latencies(client: &impl Echo, load: Load, duration: Duration) -> Result<Vec<Duration>> {
    let end = Instant::now() + duration;
    let mut callers = JoinSet::new();

    for caller in 0..load.callers {
        let mut client = client.clone();
        callers.spawn(async move {
            let mut latencies = Vec::new();
            while Instant::now() < end {
                let started = Instant::now();
                assert_eq!(client.call(caller, vec![7; load.bytes]).await?, load.bytes);
                latencies.push(started.elapsed());
            }
            Result::Ok(latencies)
        });
    }
    Ok(callers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat())
}

/// Returns the CPU time of all threads of a process.
fn cpu_time(pid: u32) -> Result<Duration> {
    let mut total = Duration::ZERO;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let statistics = fs::read_to_string(thread?.path().join("schedstat"))?;
        total += Duration::from_nanos(statistics.split(' ').next().unwrap_or_default().parse()?);
    }
    Ok(total)
}
