//! Starts, signals and cleans up processes. Only descendants of this process are ever signalled.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::{CommandExt, parent_id};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{self, Pid, Signal, WaitOptions};
use rustix::time::{ClockId, clock_gettime};

use super::context::{Context, lock};

/// Replaces this process with a command that the kernel kills when the parent exits, even by SIGKILL.
pub(super) fn exec_with_parent_death_signal(program: &OsStr, args: &[OsString]) -> io::Error {
    match process::set_parent_process_death_signal(Some(Signal::KILL)) {
        Ok(()) => Command::new(program).args(args).exec(),
        Err(error) => error.into(),
    }
}

fn to_pid(pid: u32) -> Option<Pid> {
    Pid::from_raw(pid.try_into().ok()?)
}

pub(super) fn signal(pids: impl IntoIterator<Item = u32>, signal: Signal) {
    for pid in pids.into_iter().filter_map(to_pid) {
        // The process may have exited.
        let _ = process::kill_process(pid, signal);
    }
}

/// Returns the id and the parent id of every process.
fn process_table() -> Vec<(u32, u32)> {
    let entry = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        Some((pid, stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(entry).collect()
}

/// Returns how long ago the parent of this process started, rounded down.
pub(super) fn parent_age() -> Option<Duration> {
    // The unit of times in proc_pid_stat(5).
    const TICK_MS: u64 = 10;

    let now: Duration = clock_gettime(ClockId::Boottime).try_into().ok()?;
    let stat = fs::read_to_string(format!("/proc/{}/stat", parent_id())).ok()?;
    let started: u64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    Some(now.saturating_sub(Duration::from_millis((started + 1) * TICK_MS)))
}

fn children_of(parents: &BTreeSet<u32>) -> Vec<u32> {
    process_table().into_iter().filter(|(_, parent)| parents.contains(parent)).map(|(pid, _)| pid).collect()
}

fn direct_children() -> Vec<u32> {
    children_of(&BTreeSet::from([std::process::id()]))
}

/// Stops the processes and their descendants, parents first so that none can fork unnoticed.
pub(super) fn freeze(mut generation: Vec<u32>) -> BTreeSet<u32> {
    let mut frozen = BTreeSet::new();
    while !generation.is_empty() {
        signal(generation.iter().copied(), Signal::STOP);
        frozen.extend(generation);
        generation = children_of(&frozen);
        generation.retain(|pid| !frozen.contains(pid));
    }
    frozen
}

fn reap(pid: u32) {
    if let Some(pid) = to_pid(pid) {
        let _ = process::waitpid(Some(pid), WaitOptions::NOHANG);
    }
}

/// The children that the test started itself, as opposed to the orphans that it adopted.
#[derive(Debug, Default)]
pub(super) struct Children(Mutex<Registry>);

#[derive(Debug, Default)]
struct Registry {
    pids: BTreeSet<u32>,
    closed: bool,
}

impl Children {
    /// Starts a command in its own process group, so that Ctrl-C reaches only the test.
    pub(super) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        // Inherited `BRUIT_*` variables would change the agents' configuration.
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"BRUIT_"))
        {
            command.env_remove(name);
        }

        let mut registry = lock(&self.0);
        if registry.closed {
            return Err(io::Error::other("the test has ended"));
        }
        let child = command.process_group(0).spawn();
        let child = child
            .map_err(|error| io::Error::other(format!("cannot run {:?}: {error}", command.get_program())))?;
        registry.pids.insert(child.id());
        Ok(child)
    }

    /// Runs a command to completion, and fails unless it succeeds.
    pub(super) fn run(&self, command: &mut Command) -> io::Result<()> {
        let status = self.spawn(command)?.wait()?;
        if !status.success() {
            return Err(io::Error::other(format!("{:?} failed: {status}", command.get_program())));
        }
        Ok(())
    }

    /// Reaps the adopted orphans that have exited.
    pub(super) fn reap_orphans(&self) {
        let mut registry = lock(&self.0);
        let children = direct_children();
        registry.pids.retain(|pid| children.contains(pid));
        for pid in children {
            if !registry.pids.contains(&pid) {
                reap(pid);
            }
        }
    }
}

/// Kills all descendants when it is dropped. The network namespaces disappear with their processes.
#[derive(Debug)]
pub(super) struct Cleanup(Arc<Context>);

impl Cleanup {
    pub(super) fn new(context: Arc<Context>) -> io::Result<Self> {
        // A subreaper adopts orphans, so no descendant can escape.
        process::set_child_subreaper(Some(process::getpid()))?;
        Ok(Self(context))
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        lock(&self.0.children.0).closed = true;
        loop {
            let descendants = freeze(direct_children());
            if descendants.is_empty() {
                return;
            }
            signal(descendants.iter().copied(), Signal::KILL);
            thread::sleep(Duration::from_millis(20));
            for pid in descendants {
                reap(pid);
            }
        }
    }
}
