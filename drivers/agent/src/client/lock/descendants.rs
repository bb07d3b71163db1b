//! Finds and signals the descendants of this process. As a subreaper, it is the parent of all their orphans.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use super::hidden;
use crate::base::process::Stat;

/// Sends `signals` to all descendants, except those in `spared` and below them. Returns the ones that ran.
///
/// The newest process comes first and is signalled immediately, to catch one that forks and exits in a loop.
pub(super) fn signal(signals: &[Signal], spared: &BTreeSet<i32>) -> BTreeSet<i32> {
    // The search precedes all signals, so that a cleanup command that a handler starts is not signalled.
    let hidden = hidden::descendants();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<i32> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    others.extend(hidden.keys());
    others.retain(|pid| !spared.contains(pid));
    others.sort_unstable_by(|one, other| other.cmp(one));
    others.dedup();

    let mut family = BTreeSet::from([std::process::id().cast_signed()]);
    let mut running = BTreeSet::new();
    // Returns whether a process is not known to be a descendant.
    let mut visit = |pid: i32, stat: Stat| {
        if !family.contains(&stat.parent) {
            return true;
        }
        family.insert(pid);
        running.extend(stat.runs.then_some(pid));
        for (pid, signal) in Pid::from_raw(pid).into_iter().cycle().zip(signals) {
            let _ = kill_process(pid, *signal);
        }
        false
    };

    let stat = |pid| Stat::of(pid).or_else(|| hidden.get(&pid).copied());
    let read = others.into_iter().filter_map(|pid| Some((pid, stat(pid)?)));
    let mut rest: Vec<_> = read.filter(|(pid, stat)| visit(*pid, *stat)).collect();
    // Parents usually have lower ids, so one pass in ascending order finds most of the tree.
    rest.reverse();
    loop {
        let before = rest.len();
        rest.retain(|(pid, stat)| visit(*pid, *stat));
        if rest.len() == before {
            return running;
        }
    }
}
