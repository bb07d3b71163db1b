//! Echoes payloads through bruit's requests and through gRPC, alternately, and prints the medians.
//!
//! Each system has a server process and this client, each with one application thread. bruit's members come from
//! the default builder, so each also has its dedicated thread. It runs only on Linux.

mod grpc;
mod measure;
mod raw;
mod secrets;
mod shards;

use std::error::Error;
use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{self, Child, Command, Stdio};
use std::{env, thread};

use measure::{Load, Sample};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const USAGE: &str = "Usage: bruit-requests [ROUNDS]\n\nEach round takes about 25 s. The default is 3.";
const LOADS: [Load; 5] = [
    Load { bytes: 100, callers: 1 },
    Load { bytes: 100, callers: 64 },
    Load { bytes: 100, callers: 1_000 },
    Load { bytes: 65_000, callers: 1 },
    Load { bytes: 65_000, callers: 64 },
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match env::args().nth(1).as_deref() {
        Some("serve-bruit") => shards::serve(announce).await,
        Some("serve-grpc") => grpc::serve(announce).await,
        rounds => match rounds.map_or(Ok(3), str::parse) {
            Ok(rounds @ 1..) => compare(rounds).await,
            _ => {
                eprintln!("{USAGE}");
                process::exit(2)
            }
        },
    }
}

/// Tells the client a server's address, and ends the server when the client has gone.
fn announce(addr: SocketAddr) {
    println!("{addr}");
    thread::spawn(|| {
        let _ = io::stdin().read_line(&mut String::new());
        process::exit(0)
    });
}

fn start_server(role: &str) -> Result<(Child, SocketAddr)> {
    let mut child =
        Command::new(env::current_exe()?).arg(role).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().ok_or("the server has no output")?).read_line(&mut line)?;
    Ok((child, line.trim().parse()?))
}

async fn compare(rounds: usize) -> Result<()> {
    // The servers inherit this directory, which holds the certificate and the members' state.
    let directory = tempfile::tempdir()?;
    env::set_current_dir(&directory)?;
    secrets::create_certificate(&[Ipv4Addr::LOCALHOST])?;

    let (bruit_server, bruit_addr) = start_server("serve-bruit")?;
    let (grpc_server, grpc_addr) = start_server("serve-grpc")?;
    let bruit = shards::Client::connect(bruit_addr).await?;
    let grpc = grpc::Client::connect(grpc_addr).await?;

    println!("bytes  callers  bruit/s  gRPC/s  ratio  bruit p99 µs  gRPC p99 µs  bruit CPU µs  gRPC CPU µs");
    for load in LOADS {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..rounds {
            ours.push(measure::run(&bruit, load, bruit_server.id()).await?);
            theirs.push(measure::run(&grpc, load, grpc_server.id()).await?);
        }

        let [ours, theirs] = [ours, theirs].map(Sample::median);
        println!(
            "{:>5}  {:>7}  {:>7.0}  {:>6.0}  {:>5.2}  {:>12}  {:>11}  {:>12.1}  {:>11.1}",
            load.bytes,
            load.callers,
            ours.rate,
            theirs.rate,
            ours.rate / theirs.rate,
            ours.p99.as_micros(),
            theirs.p99.as_micros(),
            ours.cpu_micros,
            theirs.cpu_micros,
        );
    }
    Ok(())
}
