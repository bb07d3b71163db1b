//! Slow disks. A preloaded library delays `fsync`, which needs no privileges and works with any release.

use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use super::context::Context;
use crate::oracle::{AgentId, Change, Event};

const LIBRARY: &str = "slow_fsync.so";
const LOG: &str = "fsync.log";
const DELAY_FILE_EXTENSION: &str = "fsync-delay";
/// The number of `fsync` calls per write: one for the file, and one for its directory.
const FSYNCS_PER_WRITE: u32 = 2;

pub(super) fn compile_library(context: &Context) -> io::Result<()> {
    let source = context.dir.join("slow_fsync.c");
    fs::write(&source, include_str!("slow_fsync.c"))?;

    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(context.dir.join(LIBRARY)).arg(source);
    context.children.run(&mut compiler)
}

/// Makes a command subject to the disk faults of a host.
pub(super) fn attach(context: &Context, host: AgentId, command: &mut Command) {
    command.env("LD_PRELOAD", context.dir.join(LIBRARY));
    command.env("CHAOS_FSYNC_DELAY", context.path(host, DELAY_FILE_EXTENSION));
    command.env("CHAOS_FSYNC_LOG", context.dir.join(LOG));
}

/// Makes each write on the `slow` hosts take `write_time`, and restores the other disks.
pub(super) fn set(context: &Context, slow: &[AgentId], write_time: Duration) -> io::Result<()> {
    context.record(Event::Changed(Change::SlowDisks(write_time)));
    for host in context.agent_ids() {
        let delay = if slow.contains(&host) { write_time / FSYNCS_PER_WRITE } else { Duration::ZERO };
        fs::write(context.path(host, DELAY_FILE_EXTENSION), delay.as_millis().to_string())?;
    }
    Ok(())
}

/// Returns the number of `fsync` calls that have been delayed, which shows whether slow-disk faults had any
/// effect.
pub(super) fn delayed_fsyncs(context: &Context) -> u64 {
    fs::metadata(context.dir.join(LOG)).map_or(0, |log| log.len())
}
