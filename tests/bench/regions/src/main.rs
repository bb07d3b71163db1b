//! Measures the register writes of bruit and the writes of etcd, with three members that are 80 ms apart.

mod counter;
mod etcd;
mod loopback;
mod network;
#[path = "../../requests/src/raw.rs"]
mod raw;
#[path = "../../requests/src/secrets.rs"]
mod secrets;

use std::env;
use std::error::Error;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bruit::coordination::Leadership;
use bruit::core::Config;
use bruit::tokio::{Bruit, Builder};
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const MEMBERS: [u8; 3] = [1, 2, 3];
const PORT: u16 = 7946;
const VALUE: &[u8] = &[1; 500];
/// The number of writers, and the packets of a thousand that are lost.
const RUNS: [(usize, u32); 3] = [(1, 0), (1_000, 0), (1_000, 5)];
const START_TIME: Duration = Duration::from_secs(20);
/// The windows of both systems grow during the first period, and the second one counts.
const PERIOD: Duration = Duration::from_secs(8);

trait Writer: Clone + Send + 'static {
    fn put(&mut self, key: &str, value: &[u8]) -> impl Future<Output = Result<()>> + Send;
}

impl Writer for Bruit {
    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.registers().put(key, value).await?;
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    if env::args().nth(1).as_deref() != Some("in-namespace") {
        return Err(Command::new("unshare")
            .arg("--net")
            .arg(env::current_exe()?)
            .arg("in-namespace")
            .args(env::args().skip(1))
            .exec()
            .into());
    }

    network::start()?;
    let directory = tempfile::tempdir_in(env::current_dir()?)?;
    env::set_current_dir(&directory)?;
    let addresses = [network::local_address, network::remote_address, etcd::client_address];
    secrets::create_certificate(addresses.map(|address| MEMBERS.map(address)).as_flattened())?;

    let mut members = Vec::new();
    let mut etcd_members = Vec::new();
    for member in MEMBERS {
        members.push(start_member(member).await?);
        etcd_members.push(etcd::start(member)?);
    }
    tokio::time::sleep(START_TIME).await;
    members[0].registers().put("first", VALUE).await?;

    if network::is_loopback() {
        return loopback::compare(&members).await;
    }
    if env::args().all(|argument| argument != "counter") {
        compare_writes(&members).await?;
    }
    counter::compare(&members).await
}

async fn compare_writes(members: &[Bruit]) -> Result<()> {
    println!("| Writers | Loss | bruit: writes per second, median | etcd |\n|--:|--:|--:|--:|");
    for (writers, loss) in RUNS {
        network::LOSS_PER_THOUSAND.store(loss, Ordering::Relaxed);
        let leader = members.iter().find(|member| leads(member)).ok_or("bruit has no leader")?;
        let bruit = measure(leader, writers).await?;
        let etcd = measure(&etcd::Client::of_leader().await?, writers).await?;
        println!("| {writers} | {}% | {bruit} | {etcd} |", f64::from(loss) / 10.0);
    }
    Ok(())
}

async fn start_member(member: u8) -> Result<Bruit> {
    let remote = |member| SocketAddr::from((network::remote_address(member), PORT));
    let builder = Builder::new(format!("m{member}"), Config::lan("regions"))
        .keys(secrets::KEY.parse()?)
        .bind(SocketAddr::from((network::local_address(member), PORT)))
        .advertise(remote(member))
        .seeds(MEMBERS.map(remote))
        .voters(MEMBERS.map(|voter| format!("m{voter}")))
        .state_dir(format!("m{member}.bruit"));
    Ok(builder.connect().await?)
}

fn leads(member: &Bruit) -> bool {
    matches!(member.leadership(), Leadership::Leading { .. })
}

/// Runs writers that each write their own key without a pause. Fails if a write does.
async fn measure(writer: &impl Writer, writers: usize) -> Result<String> {
    let counts_from = Instant::now() + PERIOD;
    let mut tasks = JoinSet::new();
    for number in 0..writers {
        tasks.spawn(write_repeatedly(writer.clone(), number.to_string(), counts_from));
    }

    let mut latencies = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat();
    latencies.sort_unstable();
    let median = latencies.get(latencies.len() / 2).ok_or("no write has finished")?;
    Ok(format!("{:.0}, {} ms", latencies.len() as f64 / PERIOD.as_secs_f64(), median.as_millis()))
}

/// Returns the latencies of the writes that end in the period after `counts_from`.
async fn write_repeatedly(
    mut writer: impl Writer,
    key: String,
    counts_from: Instant,
) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    loop {
        let started = Instant::now();
        writer.put(&key, VALUE).await?;

        match Instant::now().checked_duration_since(counts_from) {
            Some(elapsed) if elapsed > PERIOD => return Ok(latencies),
            Some(_) => latencies.push(started.elapsed()),
            None => {}
        }
    }
}
