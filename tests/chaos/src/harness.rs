//! Runs the agents, the load and the faults, and feeds the oracle.

mod agent;
mod context;
mod control;
mod counter;
mod disks;
mod job;
mod load;
mod network;
mod payload;
mod processes;
mod random;
mod roster;
mod runner;
mod schedule;
mod settings;
mod transport;
mod worker;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use self::context::Context;
use self::network::Network;
use self::runner::Runner;
use crate::options::{Internal, Options};

pub(crate) fn run(options: Options) -> io::Result<ExitCode> {
    match &options.internal {
        Some(Internal::Job(job)) => job::run(job).map(|()| ExitCode::SUCCESS),
        Some(Internal::Worker(options)) => worker::run(options)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| io::Error::other(error.to_string())),
        Some(Internal::Exec { program, args }) => {
            Err(processes::exec_with_parent_death_signal(program, args))
        }
        None => test(&options),
    }
}

fn test(options: &Options) -> io::Result<ExitCode> {
    let default = std::env::current_exe()?.with_file_name("bruit");
    let bruit = find_binary(options.bruit.as_ref().unwrap_or(&default))?;
    let other = options.other.as_deref().map(find_binary).transpose()?;

    let wall_clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seed = options.seed.unwrap_or(wall_clock.as_secs());
    let dir = tempfile::Builder::new().prefix("bruit-chaos-").tempdir()?;
    let context = Arc::new(Context::new(options, seed, dir.path(), bruit, other)?);

    let cleanup = processes::Cleanup::new(Arc::clone(&context))?;
    let network = if options.loopback || !rustix::process::geteuid().is_root() {
        Network::loopback(context.agents)?
    } else {
        Network::namespaces(&context)?
    };

    let agents = context.agents;
    transport::prepare(&options.transport, &context.dir)?;
    let preset = options.preset.name();
    let path = dir.path().display();
    context.log(&format!(
        "seed {seed}, {agents} agents {network}, preset {preset}, {}, logs in {path}",
        options.transport
    ));
    context.log(&context.settings.to_string());
    let outcome = Runner::new(Arc::clone(&context), network, options.duration).and_then(Runner::run);
    drop(cleanup);

    let findings = context.oracle().report.total_findings();
    context.log(&format!("summary of seed {seed}\n{}", context.oracle().report.to_string().trim_end()));
    let error = if context.is_interrupted() { None } else { outcome.err() };
    if findings > 0 || error.is_some() || options.keep {
        context.log(&format!("logs and state directories are kept in {}", dir.keep().display()));
    }

    match error {
        Some(error) => Err(error),
        None if findings > 0 => Ok(ExitCode::FAILURE),
        None if context.is_interrupted() => Ok(ExitCode::from(130)),
        None => Ok(ExitCode::SUCCESS),
    }
}

fn find_binary(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize().map_err(|error| {
        let remedy = "build the agent with `cargo build -p bruit-agent`, or check --bruit and --other";
        io::Error::other(format!("binary not found: {}: {error}; {remedy}", path.display()))
    })
}
