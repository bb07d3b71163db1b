//! Slow, hung and full disks. A preloaded library delays or fails `fsync`, which needs no privileges and
//! works with any release.

use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use super::context::Context;
use crate::oracle::{AgentId, Change, Event};

const LIBRARY: &str = "slow_fsync.so";
const LOG: &str = "fsync.log";
const FULL_LOG: &str = "disk-full.log";
const FULL_MARKER_EXTENSION: &str = "disk-full";
const HUNG_MARKER_EXTENSION: &str = "disk-hung";
const DELAY_FILE_EXTENSION: &str = "fsync-delay";
/// The number of `fsync` calls per write: one for the file, and one for its directory.
const FSYNCS_PER_WRITE: u32 = 2;

/// A fault under which an agent completes no write.
#[derive(Clone, Copy, Debug)]
pub(super) enum DiskFailure {
    Full,
    Hung,
}

impl DiskFailure {
    pub(super) fn start(self, context: &Context, agent: AgentId) -> io::Result<()> {
        context.record(Event::Changed(Change::FailedDisk(Some(agent))));
        fs::write(context.path(agent, self.marker_extension()), "")
    }

    pub(super) fn end(self, context: &Context, agent: AgentId) -> io::Result<()> {
        context.record(Event::Changed(Change::FailedDisk(None)));
        fs::remove_file(context.path(agent, self.marker_extension()))
    }

    fn marker_extension(self) -> &'static str {
        match self {
            Self::Full => FULL_MARKER_EXTENSION,
            Self::Hung => HUNG_MARKER_EXTENSION,
        }
    }
}

pub(super) fn compile_library(context: &Context) -> io::Result<()> {
    let source = context.dir.join("slow_fsync.c");
    fs::write(&source, include_str!("slow_fsync.c"))?;

    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(context.dir.join(LIBRARY)).arg(source);
    context.children.run(&mut compiler)
}

/// Makes a command subject to the slow disk of a host.
pub(super) fn attach(context: &Context, host: AgentId, command: &mut Command) {
    command.env("LD_PRELOAD", context.dir.join(LIBRARY));
    command.env("CHAOS_FSYNC_DELAY", context.path(host, DELAY_FILE_EXTENSION));
    command.env("CHAOS_FSYNC_LOG", context.dir.join(LOG));
}

/// Makes an agent subject to the slow and the full disk of its host. Workers are exempt from full disks: a
/// first start must write, and the test cannot tell when a worker has completed it.
pub(super) fn attach_agent(context: &Context, host: AgentId, command: &mut Command) {
    attach(context, host, command);
    command.env("CHAOS_DISK_FULL", context.path(host, FULL_MARKER_EXTENSION));
    command.env("CHAOS_DISK_HUNG", context.path(host, HUNG_MARKER_EXTENSION));
    command.env("CHAOS_DISK_FULL_LOG", context.dir.join(FULL_LOG));
}

/// Makes each write of these agents fail until the next call of [`set`].
pub(super) fn fill(context: &Context, agents: &[AgentId]) -> io::Result<()> {
    context.record(Event::Changed(Change::SlowDisks(Duration::MAX)));
    agents.iter().try_for_each(|&agent| fs::write(context.path(agent, FULL_MARKER_EXTENSION), ""))
}

pub(super) fn is_full(context: &Context, agent: AgentId) -> bool {
    context.path(agent, FULL_MARKER_EXTENSION).exists()
}

/// Makes each write on the `slow` hosts take `write_time`, and restores the other disks.
pub(super) fn set(context: &Context, slow: &[AgentId], write_time: Duration) -> io::Result<()> {
    context.record(Event::Changed(Change::SlowDisks(write_time)));
    for host in context.agent_ids() {
        let delay = if slow.contains(&host) { write_time / FSYNCS_PER_WRITE } else { Duration::ZERO };
        fs::write(context.path(host, DELAY_FILE_EXTENSION), delay.as_millis().to_string())?;
        if is_full(context, host) {
            fs::remove_file(context.path(host, FULL_MARKER_EXTENSION))?;
        }
    }
    Ok(())
}

/// Describes how many `fsync` calls were delayed or failed, which shows whether the faults had any effect.
pub(super) fn summary(context: &Context) -> String {
    let count = |log| fs::metadata(context.dir.join(log)).map_or(0, |log| log.len());
    format!("delayed fsyncs: {}, failed fsyncs: {}", count(LOG), count(FULL_LOG))
}
