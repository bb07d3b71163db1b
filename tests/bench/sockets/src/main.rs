//! What a broadcast over real sockets costs:
//! `cargo run --profile shipped --manifest-path tests/bench/sockets/Cargo.toml -- --help`.
//!
//! Each member is a process, so that its processor time is known. After each run a bare loop of `sendto` and `recvfrom` has its turn, with
//! the same payload in datagrams of the same length, so that both see the same load of the machine. The commands `idle` and `writes`
//! measure agents beside those of serf and etcd.

mod agents;
mod bare;
mod member;
mod process;

use std::error::Error;
use std::time::Duration;

use clap::{Parser, Subcommand};

use process::{Child, Spent};

#[derive(Debug, Parser)]
#[command(about = "Measures broadcasts over loopback sockets beside a bare loop of `sendto`")]
#[command(
    after_help = "\"not received\" is what is missing after half a minute. \"twice\" is what has come again, and was not delivered again."
)]
struct Options {
    #[command(subcommand)]
    role: Option<Role>,
    /// The members, with the one that sends
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(2..))]
    members: u32,
    /// The length of a message
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(8..=65_536))]
    bytes: u32,
    /// The time for which messages are sent, in each run
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The runs of each kind
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Lets one receiver work only a tenth of the time
    #[arg(long)]
    slow: bool,
    /// Messages a second; as many as are taken if it is not given
    #[arg(long)]
    rate: Option<f64>,
    /// The greatest rate of a member in bytes a second, if it is not the default
    #[arg(long)]
    bytes_max: Option<u32>,
}

/// What a process of a run does.
#[derive(Clone, Copy, Debug, Subcommand)]
enum Role {
    /// Ten idle agents beside ten of serf; `bruit` and `serf` must be on the PATH
    Idle,
    /// Writes to three agents beside three members of etcd; `bruit` and `etcd` must be on the PATH
    Writes,
    #[command(hide = true)]
    Member,
    #[command(hide = true)]
    Bare,
}

fn main() -> Result<(), Box<dyn Error>> {
    let options = Options::parse();
    match options.role {
        Some(Role::Idle) => return agents::idle(),
        Some(Role::Writes) => return agents::writes(),
        Some(Role::Member) => return member::run(&options),
        Some(Role::Bare) => return bare::run(&options),
        None => {}
    }
    println!("{} bytes to {} others", options.bytes, options.members - 1);
    println!(
        "{:<8} {:>10} {:>14} {:>18} {:>12} {:>7}",
        "", "messages/s", "sender, µs", "each receiver, µs", "not received", "twice"
    );
    for _ in 0..options.rounds {
        measure("bruit", "member")?;
        measure("bare", "bare")?;
    }
    Ok(())
}

/// Runs one sender and its receivers, and prints the processor time of a message at each.
fn measure(name: &str, role: &str) -> Result<(), Box<dyn Error>> {
    let options = Options::parse();
    let mut receivers = Vec::new();
    for _ in 1..options.members {
        receivers.push(Child::start(role, options.slow && receivers.is_empty())?);
    }
    let mut addrs = Vec::new();
    for receiver in &mut receivers {
        addrs.push(receiver.ask("")?);
    }
    let mut sender = Child::start(role, false)?;
    sender.ask("")?;
    sender.ask(&addrs.join(" "))?;
    for receiver in &mut receivers {
        receiver.ask("begin")?;
    }
    let sent: Spent = sender.ask("send")?.parse()?;
    let mut all = Vec::new();
    for receiver in &mut receivers {
        all.push(receiver.ask(&sent.messages.to_string())?.parse::<Spent>()?);
    }
    let end: Spent = sender.ask("end")?.parse()?;
    let others = all.len() as f64;
    let got: u64 = all.iter().map(|spent| spent.messages).sum();
    let each = all.iter().map(Spent::micros).sum::<f64>() / others;
    let repeated: u64 = all.iter().map(|spent| spent.repeated).sum();
    let repeated = 100.0 * repeated as f64 / got as f64;
    let missing = 100.0 * (1.0 - got as f64 / (sent.messages as f64 * others));
    println!(
        "{name:<8} {:>10.0} {:>14.2} {each:>18.2} {missing:>10.1} % {repeated:>5.1} %",
        sent.messages as f64 / sent.took.as_secs_f64().max(Duration::from_millis(1).as_secs_f64()),
        end.micros(),
    );
    Ok(())
}
