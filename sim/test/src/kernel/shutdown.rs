//! The service manager of an application test. It sends shutdown signals, kills a process that ignores one,
//! and restarts each process that exits.

use core::time::Duration;

use super::{Cluster, Happening, Memory, Op, Sim, Violation};
use crate::base::{Index, mix};
use crate::process::host::Shutdown;
use crate::process::queue::Due;
use crate::process::{Process, Status};

/// The retry interval for a shutdown signal that had to be postponed.
const SIGNAL_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The range of the time from an exit to the restart, in milliseconds.
const DOWNTIME_MS_MIN: u64 = 100;
const DOWNTIME_MS_MAX: u64 = 3_000;

/// How long a run waits for its remaining processes to restart. This is longer than the shutdown grace period
/// and than any fault that targets the leader.
const RESTARTS_TIMEOUT: Duration = Duration::from_secs(40);

impl<P: Process> Sim<P> {
    /// Applies an operation in a test of a user's application. The application controls its own node, so
    /// [`Op::Leave`] sends it a shutdown signal with a grace period instead of a leave command.
    pub(crate) fn apply_managed(&mut self, op: Op) -> Result<(), Violation> {
        if let Op::Depart { node, within } = op
            && !within.is_zero()
            && self.cluster.status(node) == Status::Running
        {
            self.cluster.departed.insert(node);
            return self.signal(node, within);
        }
        let Op::Leave { node, within } = op else { return self.apply(op) };

        // Postpone the signal until this process is running and the previous process has restarted, as a
        // rolling restart does.
        if self.cluster.status(node) != Status::Running || self.cluster.is_shutdown_in_progress() {
            self.schedule(self.cluster.now + SIGNAL_RETRY_INTERVAL, op);
            return Ok(());
        }
        self.signal(node, within)
    }

    fn signal(&mut self, node: Index, within: Duration) -> Result<(), Violation> {
        let deadline = self.cluster.now + within;
        self.cluster.entries[node.get()].host.shutdown = Some(Shutdown::Requested { deadline });
        self.schedule_for(node, deadline, Due::Exit(node));

        self.observe(&Happening::Signalled { node })?;
        self.with_process(node, 6, Process::on_shutdown_signal);
        self.after_input(node)
    }

    pub(super) fn exit_if_due(&mut self, node: Index) -> Result<(), Violation> {
        let host = &self.cluster.entries[node.get()].host;
        if host.status == Status::Crashed {
            return Ok(());
        }

        let was_killed = match host.shutdown {
            Some(Shutdown::Exited) => false,
            Some(Shutdown::Requested { deadline }) if deadline <= self.cluster.now => true,
            // Ignore an exit event that was queued for an earlier boot.
            Some(Shutdown::Requested { .. }) | None => return Ok(()),
        };

        let hash = mix(self.seed, mix(node.0.into(), host.boots.into()));
        let down = Duration::from_millis(DOWNTIME_MS_MIN + hash % (DOWNTIME_MS_MAX - DOWNTIME_MS_MIN));
        self.schedule(self.cluster.now + down, Op::Restart { node, memory: Memory::Disk });

        self.observe(&Happening::Exited { node, was_killed })?;
        self.crash(node)
    }

    /// Cancels the remaining signals, and runs until every process has been restarted.
    pub(crate) fn finish_restarts(&mut self) -> Result<(), Violation> {
        self.applier = |sim, op| if matches!(op, Op::Leave { .. }) { Ok(()) } else { sim.apply(op) };

        let all_run = |cluster: &Cluster<P>| {
            cluster.running().count() == cluster.len() - cluster.departed.len()
                && !cluster.is_shutdown_in_progress()
        };
        self.run_until(RESTARTS_TIMEOUT, all_run).map(drop)
    }
}

impl<P> Cluster<P> {
    fn is_shutdown_in_progress(&self) -> bool {
        let mut entries = self.entries.iter().enumerate();
        entries.any(|(index, entry)| {
            entry.host.shutdown.is_some() && !self.departed.contains(&Index::new(index))
        })
    }
}
