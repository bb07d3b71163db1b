//! A chaos test with real processes: it runs `bruit` agents under load and a seeded schedule of faults, and
//! checks what a user can observe.
//!
//! `harness` runs the agents, the load and the faults, and records events. `oracle` checks those events.

#![allow(clippy::std_instead_of_core, reason = "this program needs an operating system")]

#[cfg(target_os = "linux")]
mod harness;
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
mod options;
#[cfg(target_os = "linux")]
mod oracle;

use std::process::ExitCode;

use clap::Parser;

use crate::options::Options;

fn main() -> ExitCode {
    run(Options::parse()).unwrap_or_else(|error| {
        eprintln!("bruit-chaos: {error}");
        ExitCode::from(2)
    })
}

#[cfg(target_os = "linux")]
use harness::run;

#[cfg(not(target_os = "linux"))]
fn run(_: Options) -> std::io::Result<ExitCode> {
    Err(std::io::Error::other("unsupported operating system: the chaos test needs Linux"))
}
