//! Agents beside those of serf and etcd. Both clusters run at the same time, on loopback and with their default settings.
//! bruit and serf have a key.

use std::error::Error;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use data_encoding::BASE64;
use tempfile::TempDir;

use crate::process::cpu;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The time in which a cluster finds itself, and says all that there is to say of that.
const SETTLING: Duration = Duration::from_secs(20);
const IDLE: Duration = Duration::from_secs(60);
/// A key that protects nothing. bruit and serf use the same format.
const KEY: &str = "YmVuY2htYXJrcyBvZiBicnVpdCwgbm90IHNlY3JldCE=";
const WRITES: u32 = 4_000;
const WRITE_EVERY: Duration = Duration::from_millis(5);

/// Processes that end with their handle, and their files.
struct Cluster {
    program: &'static str,
    members: Vec<Child>,
    dir: TempDir,
}

impl Cluster {
    /// Starts processes in a directory of their own. `words` has the arguments of each, with blanks between them.
    fn start(program: &'static str, count: usize, words: impl Fn(usize) -> String) -> Result<Self> {
        // The temporary directory of the system may lie in memory.
        let dir = tempfile::tempdir_in(".")?;
        let mut cluster = Self { program, members: Vec::new(), dir };
        for member in 0..count {
            let mut command = Command::new(program);
            command.args(words(member).split(' ')).current_dir(&cluster.dir).env("BRUIT_KEYRING_TEXT", KEY);
            let started = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            cluster.members.push(started.map_err(|error| format!("{program}: {error}"))?);
        }
        Ok(cluster)
    }

    fn of_bruit(count: usize) -> Result<Self> {
        let addrs = free_addrs(count)?;
        Self::start("bruit", count, |n| {
            let (bind, join) = (&addrs[n], &addrs[0]);
            format!(
                "agent --cluster c --name n{n} --bind {bind} --join {join} --state n{n} --control {n}.sock"
            )
        })
    }

    /// The processor time of all members.
    fn cpu(&mut self) -> Result<Duration> {
        let mut all = Duration::ZERO;
        for member in &mut self.members {
            if let Some(status) = member.try_wait()? {
                return Err(format!("a process of {} has ended: {status}", self.program).into());
            }
            all += cpu(member.id())?;
        }
        Ok(all)
    }

    /// The sum of a figure that Linux has of each member.
    fn sum(&self, file: &str, name: &str) -> Result<f64> {
        let of = |member: &Child| -> Result<f64> {
            let text = fs::read_to_string(format!("/proc/{}/{file}", member.id()))?;
            let figure = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
            Ok(figure.ok_or(format!("{file} has no {name}"))?.parse()?)
        };
        self.members.iter().map(of).sum()
    }

    /// Runs a command of the cluster's program, and counts the members that it lists as alive.
    fn alive(&self, words: &str) -> Result<usize> {
        let output = Command::new(self.program).args(words.split(' ')).current_dir(&self.dir).output()?;
        Ok(String::from_utf8(output.stdout)?.lines().filter(|line| line.contains(" alive")).count())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

fn free_addrs(count: usize) -> Result<Vec<String>> {
    let taken: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    taken.into_iter().map(|listener| Ok(listener?.local_addr()?.to_string())).collect()
}

pub(crate) fn idle() -> Result<()> {
    const MEMBERS: usize = 10;
    let addrs = free_addrs(2 * MEMBERS)?;
    let serf = Cluster::start("serf", MEMBERS, |n| {
        let (bind, rpc, join) = (&addrs[n], &addrs[MEMBERS + n], &addrs[0]);
        format!(
            "agent -node n{n} -bind {bind} -rpc-addr {rpc} -retry-join {join} -retry-interval 1s -encrypt {KEY}"
        )
    })?;
    let mut clusters = [Cluster::of_bruit(MEMBERS)?, serf];
    eprintln!("this takes {} s", (SETTLING + IDLE).as_secs());
    sleep(SETTLING);
    let asks = ["--control ./0.sock members".to_owned(), format!("members -rpc-addr {}", addrs[MEMBERS])];
    let before = [clusters[0].cpu()?, clusters[1].cpu()?];
    sleep(IDLE);
    println!(
        "{:<8} {:>6} {:>18} {:>13} {:>9}",
        "each of", "alive", "processor, ms/s", "resident, MB", "own, MB"
    );
    for ((cluster, before), ask) in clusters.iter_mut().zip(before).zip(asks) {
        let millis = (cluster.cpu()? - before).as_secs_f64() * 1e3 / IDLE.as_secs_f64() / MEMBERS as f64;
        let megabytes = |name| cluster.sum("smaps_rollup", name).map(|kb| kb * 1.024e-3 / MEMBERS as f64);
        let (resident, own) = (megabytes("Rss:")?, megabytes("Anonymous:")?);
        let (program, alive) = (cluster.program, cluster.alive(&ask)?);
        println!("{program:<8} {alive:>6} {millis:>18.2} {resident:>13.1} {own:>9.1}");
    }
    Ok(())
}

pub(crate) fn writes() -> Result<()> {
    const MEMBERS: usize = 3;
    let urls: Vec<_> = free_addrs(2 * MEMBERS)?.iter().map(|addr| format!("http://{addr}")).collect();
    let all = (0..MEMBERS).map(|n| format!("n{n}={}", urls[n])).collect::<Vec<_>>().join(",");
    let mut etcd = Cluster::start("etcd", MEMBERS, |n| {
        let (peer, client) = (&urls[n], &urls[MEMBERS + n]);
        format!(
            "--name n{n} --initial-cluster {all} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
             --listen-client-urls {client} --advertise-client-urls {client}"
        )
    })?;
    let mut bruit = Cluster::of_bruit(MEMBERS)?;
    eprintln!("this takes {} s", (SETTLING + WRITE_EVERY * WRITES * 2).as_secs());
    sleep(SETTLING);
    let value = "v".repeat(100);
    println!(
        "{:<8} {:>10} {:>16} {:>10} {:>15}",
        "a write", "writes/s", "processor, µs", "disks, kB", "confirmed, ms"
    );
    let mut socket = BufReader::new(UnixStream::connect(bruit.dir.path().join("0.sock"))?);
    measure(&mut bruit, |key| {
        let request =
            format!(r#"{{"do":"kv_write","writes":[{{"key":"{key}","value":{{"text":"{value}"}}}}]}}"#);
        socket.get_mut().write_all((request + "\n").as_bytes())?;
        let mut answer = String::new();
        socket.read_line(&mut answer)?;
        if answer.starts_with(r#"{"ok""#) { Ok(()) } else { Err(answer.into()) }
    })?;
    let client: ureq::Agent = ureq::Agent::config_builder().proxy(None).build().into();
    measure(&mut etcd, |key| {
        let [key, value] = [key, &value].map(|text| BASE64.encode(text.as_bytes()));
        let request = client.post(format!("{}/v3/kv/put", urls[MEMBERS]));
        request.send(format!(r#"{{"key":"{key}","value":"{value}"}}"#))?.body_mut().read_to_string()?;
        Ok(())
    })
}

/// Writes a thousand keys over and over, and prints what one write costs all members together.
fn measure(cluster: &mut Cluster, mut write: impl FnMut(&str) -> Result<()>) -> Result<()> {
    let (cpu, disks) = (cluster.cpu()?, cluster.sum("io", "write_bytes:")?);
    let (started, mut waits) = (Instant::now(), Vec::new());
    for number in 0..WRITES {
        sleep((WRITE_EVERY * number).saturating_sub(started.elapsed()));
        let asked = Instant::now();
        write(&format!("key/{}", number % 1_000))?;
        waits.push(asked.elapsed());
    }
    let rate = f64::from(WRITES) / started.elapsed().as_secs_f64();
    let micros = (cluster.cpu()? - cpu).as_secs_f64() * 1e6 / f64::from(WRITES);
    let kilobytes = (cluster.sum("io", "write_bytes:")? - disks) / 1e3 / f64::from(WRITES);
    waits.sort_unstable();
    let median = waits[waits.len() / 2].as_secs_f64() * 1e3;
    println!("{:<8} {rate:>10.0} {micros:>16.0} {kilobytes:>10.1} {median:>15.2}", cluster.program);
    Ok(())
}
