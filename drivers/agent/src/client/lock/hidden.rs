//! Finds the descendants that `/proc` hides.
//!
//! With the mount option `hidepid`, a process of the same user is hidden if it has a file capability or is
//! not dumpable. It can still be signalled, and its parent's `children` file still lists it. That file is
//! unreadable if the parent is hidden too. Such a process is found once this subreaper has adopted it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, test_kill_process, waitid};

use crate::base::process::ProcessStat;

/// Returns whether all descendants can be found. If `/proc` hides processes, finding them requires the
/// kernel's `children` files (`CONFIG_PROC_CHILDREN`).
pub(super) fn is_discovery_supported() -> bool {
    let has_hidepid = |mount: &str| mount.contains(" /proc ") && mount.contains("hidepid=");
    Path::new("/proc/thread-self/children").exists()
        || !fs::read_to_string("/proc/self/mounts").unwrap_or_default().lines().any(has_hidepid)
}

/// Returns the descendants that `/proc` hides. A hidden process is found only if its parent is this process
/// or a visible descendant.
pub(super) fn descendants() -> BTreeMap<i32, ProcessStat> {
    let own_pid = std::process::id().cast_signed();
    let mut hidden = BTreeMap::new();
    let mut seen = BTreeSet::new();

    let mut parents = vec![own_pid];
    while let Some(parent) = parents.pop() {
        for child in children(parent).into_iter().filter(|child| seen.insert(*child)) {
            if ProcessStat::of(child).is_some() {
                parents.push(child);
            } else {
                hidden.insert(child, ProcessStat { parent, is_running: may_run(child) });
            }
        }
    }

    // If a descendant exited during the search, this process has adopted its children. Report these orphans
    // as running, so that the caller searches again and finds their children too.
    for orphan in children(own_pid) {
        if !seen.contains(&orphan) && ProcessStat::of(orphan).is_none() {
            hidden.insert(orphan, ProcessStat { parent: own_pid, is_running: true });
        }
    }
    hidden
}

/// Returns the children of all threads of a process.
fn children(parent: i32) -> Vec<i32> {
    let mut children = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten() {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(list.split_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
    }
    children
}

/// Returns whether a process exists and is not known to be a zombie. Only the parent can detect a zombie.
fn may_run(pid: i32) -> bool {
    let Some(pid) = Pid::from_raw(pid) else { return false };
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    match waitid(WaitId::Pid(pid), options) {
        Ok(exit) => exit.is_none(),
        Err(_) => test_kill_process(pid) != Err(Errno::SRCH),
    }
}
