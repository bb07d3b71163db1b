//! Crashes at a chosen disk write. A crash at a chosen time rarely falls between two writes of one procedure.

use bruit_core::Slot;

use super::sim::CrashPoint;
use super::{Memory, Op, Sim, Violation};
use crate::base::Index;
use crate::process::{Process, Status};

/// A load writes these slots all the time, so counting them would hide the writes of the voters' procedures.
const UNCOUNTED_SLOTS: [Slot; 4] = [Slot::SeenSet, Slot::Map, Slot::Kv, Slot::Members];

impl<P: Process> Sim<P> {
    /// Counts a write that is about to complete. Returns the crash point if this write reaches it.
    pub(super) fn count_write(&mut self, writer: Index, slot: Slot) -> Option<CrashPoint> {
        let point = self.crash_point.as_mut()?;
        if self.cluster.now > point.until || !point.nodes.contains(&writer) || UNCOUNTED_SLOTS.contains(&slot)
        {
            return None;
        }

        if point.skip == 0 {
            return self.crash_point.take();
        }
        point.skip -= 1;
        None
    }

    pub(super) fn crash_at(&mut self, point: &CrashPoint, writer: Index) -> Result<(), Violation> {
        self.applied.crashes_at_writes += 1;

        for node in (0..self.cluster.len()).map(Index::new) {
            // If a process is already down, another fault crashed it, and that fault will restart it.
            let is_hit = node == writer || point.crashes_all && point.nodes.contains(&node);
            if is_hit && self.cluster.status(node) != Status::Crashed {
                self.schedule(self.cluster.now + point.down, Op::Restart { node, memory: Memory::Disk });
                self.crash(node)?;
            }
        }
        Ok(())
    }
}
