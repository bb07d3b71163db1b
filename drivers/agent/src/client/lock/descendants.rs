//! Finds and signals the descendants of this process. As a subreaper, it is the parent of all their orphans.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use super::hidden;
use crate::base::process::ProcessStat;

/// Sends `signals` to all descendants, except the subtrees rooted at `excluded`. Returns the ids of the
/// descendants that were running.
///
/// The newest process is signalled first and without delay. Otherwise a process could escape by repeatedly
/// forking and exiting.
pub(super) fn signal(signals: &[Signal], excluded: &BTreeSet<i32>) -> BTreeSet<i32> {
    // List the processes before sending any signal, so that cleanup commands started by the job's signal
    // handlers are not signalled.
    let hidden = hidden::descendants();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut candidates: Vec<i32> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    candidates.extend(hidden.keys());
    candidates.retain(|pid| !excluded.contains(pid));
    candidates.sort_unstable_by(|a, b| b.cmp(a));
    candidates.dedup();

    let mut tree = BTreeSet::from([std::process::id().cast_signed()]);
    let mut running = BTreeSet::new();
    // Signals a process if its parent is already in `tree`. Otherwise returns `true`, so that the process is
    // visited again.
    let mut visit = |pid: i32, stat: ProcessStat| {
        if !tree.contains(&stat.parent) {
            return true;
        }
        tree.insert(pid);
        if stat.is_running {
            running.insert(pid);
        }
        for (pid, signal) in Pid::from_raw(pid).into_iter().cycle().zip(signals) {
            let _ = kill_process(pid, *signal);
        }
        false
    };

    let stat = |pid| ProcessStat::of(pid).or_else(|| hidden.get(&pid).copied());
    let read = candidates.into_iter().filter_map(|pid| Some((pid, stat(pid)?)));
    let mut unresolved: Vec<_> = read.filter(|(pid, stat)| visit(*pid, *stat)).collect();

    // Parents usually have lower ids, so one pass in ascending order finds most of the tree.
    unresolved.reverse();
    loop {
        let before = unresolved.len();
        unresolved.retain(|(pid, stat)| visit(*pid, *stat));
        if unresolved.len() == before {
            return running;
        }
    }
}
