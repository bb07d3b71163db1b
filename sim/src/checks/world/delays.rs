//! The round trips and disk delays of a run over time.

use core::time::Duration;

use bruit_core::sorted::SortedMap;
use bruit_core::{Slot, Time};

use crate::base::Index;
use crate::checks::nodes::Nodes;
use crate::kernel::Happening;

const REGISTER_SLOTS: [Slot; 3] = [Slot::Registers, Slot::RegistersLog, Slot::RegisterUse];

/// The longest round trip of any link, and the longest write of any slow disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    pub(crate) round_trip: Duration,
    pub(crate) write: Duration,
}

impl Delays {
    /// Returns the time of two round trips and one write, which is the minimum for acquiring a lease.
    pub(crate) const fn exchange(self) -> Duration {
        self.round_trip.saturating_mul(2).saturating_add(self.write)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct DelayHistory {
    disks: SortedMap<Index, Duration>,
    /// The processes with an incomplete write of the registers, each with the delay of its disk at the start.
    register_writes: SortedMap<Index, Duration>,
    /// The incomplete writes of all slots, each with its start.
    writes: SortedMap<(Index, Slot), Time>,
    /// For each disk, the start of its latest series of writes without a gap, and its latest completion.
    busy: SortedMap<Index, (Time, Time)>,
    current: Delays,
    /// The earlier delays, each with the completion time of the last datagram or write that it affected.
    past: Vec<(Delays, Time)>,
}

impl DelayHistory {
    pub(super) fn observe(&mut self, at: Time, event: &Happening<'_>, nodes: &dyn Nodes) {
        self.track_writes(at, event);

        match *event {
            Happening::DiskDelayed { node, delay } => _ = self.disks.insert(node, delay),
            Happening::NetworkChanged | Happening::Started { .. } => {}
            _ => return,
        }

        let write = self.disks.values().copied().max().unwrap_or_default();
        let before =
            core::mem::replace(&mut self.current, Delays { round_trip: nodes.round_trips().1, write });
        if before != self.current {
            self.past.push((before, at + before.round_trip.max(before.write)));
        }
    }

    fn track_writes(&mut self, at: Time, event: &Happening<'_>) {
        match *event {
            Happening::Storing { node, slot, .. } => {
                let (since, completed_at) = self.busy.entry(node).or_default();
                if *completed_at != at && self.writes.keys().all(|(writer, _)| *writer != node) {
                    *since = at;
                }
                self.writes.entry((node, slot)).or_insert(at);
                if REGISTER_SLOTS.contains(&slot) {
                    self.register_writes.insert(node, self.disk_delay(node));
                }
            }
            Happening::Durable { node, slot, .. } => {
                self.busy.entry(node).or_default().1 = at;
                self.writes.remove(&(node, slot));
                if REGISTER_SLOTS.contains(&slot) {
                    self.register_writes.remove(&node);
                }
            }
            Happening::Crashed { node } => {
                self.writes.retain(|(writer, _), _| *writer != node);
                self.register_writes.remove(&node);
            }
            _ => {}
        }
    }

    pub(crate) fn busy_since(&self, node: Index) -> Time {
        self.busy.get(&node).map_or(Time::ZERO, |(since, _)| *since)
    }

    fn disk_delay(&self, node: Index) -> Duration {
        self.disks.get(&node).copied().unwrap_or_default()
    }

    /// Returns whether a register write of `node` is waiting for a disk that is slower than that of `other`.
    ///
    /// A delayed disk is also slower if its queue holds a write back for more than four writes of `other`.
    /// After a wipe, for example, a process must write all its slots.
    pub(crate) fn awaits_slower_disk(&self, node: Index, other: Index, now: Time) -> bool {
        let other_delay = self.disk_delay(other);
        let mut own_writes = self.writes.iter().filter(|((writer, _), _)| *writer == node);
        let has_backlog = own_writes.any(|(_, since)| now.since(*since) > other_delay * 4);

        self.register_writes
            .get(&node)
            .is_some_and(|delay| *delay > other_delay || !delay.is_zero() && has_backlog)
    }

    /// Returns the longest delays that have had an effect since this time.
    pub(crate) fn worst_since(&self, since: Time) -> Delays {
        let mut worst = self.current;
        for (delays, _) in self.past.iter().filter(|(_, until)| *until > since) {
            worst.round_trip = worst.round_trip.max(delays.round_trip);
            worst.write = worst.write.max(delays.write);
        }
        worst
    }
}
