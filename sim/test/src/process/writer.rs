//! The write queue of a slow disk. It follows the drivers' writer thread: one write runs at a time, a newer
//! write replaces a waiting one of the same slot, and the slots that other members wait for go first.

use core::time::Duration;

use bruit_core::Slot;

/// The storage slots that are written first, because other members may be waiting for them. The most urgent
/// slot comes first.
const URGENT_SLOTS: [Slot; 7] = [
    Slot::Ballot,
    Slot::Generations,
    Slot::RegisterUse,
    Slot::Founders,
    Slot::Roster,
    Slot::Lease,
    Slot::Epoch,
];

/// The slots that register commits wait for. They follow the urgent slots, and precede all others.
const REGISTER_SLOTS: [Slot; 2] = [Slot::Registers, Slot::RegistersLog];

/// The maximum number of urgent writes that may overtake a waiting non-urgent write.
const OVERTAKES_MAX: u64 = 8;

/// The queue of one disk. It refers to writes by their numbers in the engine.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Writer {
    /// The duration of one write, or zero if the disk is not slow.
    pub delay: Duration,
    running: Option<u32>,
    waiting: Vec<QueuedWrite>,
    started: u64,
    last_started: Option<Slot>,
}

#[derive(Clone, Copy, Debug)]
struct QueuedWrite {
    slot: Slot,
    number: u32,
    /// The write with the lowest position starts first.
    position: u64,
}

impl Writer {
    /// Returns whether a new write must queue. This remains true after a slow disk recovers, until its
    /// backlog is written.
    pub(crate) const fn is_in_use(&self) -> bool {
        !self.delay.is_zero() || self.running.is_some()
    }

    /// Queues a write. If an older write to the same slot is still waiting, replaces it and returns its
    /// number.
    pub(crate) fn add(&mut self, slot: Slot, number: u32) -> Option<u32> {
        if let Some(older) = self.waiting.iter_mut().find(|write| write.slot == slot) {
            return Some(core::mem::replace(&mut older.number, number));
        }

        let is_awaited = URGENT_SLOTS.contains(&slot) || REGISTER_SLOTS.contains(&slot);
        let overtakes = if is_awaited { 0 } else { OVERTAKES_MAX };
        self.waiting.push(QueuedWrite { slot, number, position: self.started + overtakes });
        None
    }

    /// Starts the next write if the disk is idle, and returns it.
    pub(crate) fn start_next(&mut self) -> Option<u32> {
        if self.running.is_some() {
            return None;
        }

        let urgency =
            |slot| URGENT_SLOTS.iter().position(|urgent| *urgent == slot).unwrap_or(URGENT_SLOTS.len());
        self.waiting.sort_unstable_by_key(|write| (write.position, urgency(write.slot), write.slot));
        let next = self.choose();
        self.last_started = Some(self.waiting.get(next)?.slot);

        self.started += 1;
        self.running = Some(self.waiting.remove(next).number);
        self.running
    }

    /// Returns the index of the next write in the sorted queue. While a register commit waits, other data
    /// gets a turn only directly after the previous commit.
    fn choose(&self) -> usize {
        let first_of = |slots: &[Slot]| self.waiting.iter().position(|write| slots.contains(&write.slot));
        let Some(commit) = first_of(&REGISTER_SLOTS) else { return 0 };
        let urgent = first_of(&URGENT_SLOTS).unwrap_or(commit);

        match self.last_started {
            Some(Slot::RegistersLog) => 0,
            Some(last) if URGENT_SLOTS.contains(&last) => urgent.min(commit),
            Some(_) | None => urgent,
        }
    }

    /// Marks the disk idle and returns true if write `number` is in progress. Otherwise returns false.
    pub(crate) fn finish(&mut self, number: u32) -> bool {
        self.running.take_if(|running| *running == number).is_some()
    }

    /// Empties the queue after a crash, and returns the writes that had not started.
    pub(crate) fn clear(&mut self) -> impl Iterator<Item = u32> {
        self.running = None;
        self.waiting.drain(..).map(|write| write.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn register_write_follows_promises_and_precedes_kv_writes() {
        let mut writer = Writer::default();
        for (slot, number) in [(Slot::Kv, 3), (Slot::RegistersLog, 2), (Slot::Ballot, 1)] {
            writer.add(slot, number);
        }

        for number in 1..=3 {
            assert_eq!(writer.start_next(), Some(number));
            assert!(writer.finish(number));
        }
    }

    #[test]
    fn urgent_disk_write_overtakes_other_queued_writes() {
        let mut writer = Writer::default();
        writer.add(Slot::Kv, 1);
        assert_eq!(writer.start_next(), Some(1));

        assert_eq!(writer.add(Slot::Kv, 2), None);
        assert_eq!(writer.add(Slot::Ballot, 3), None);
        assert_eq!(writer.add(Slot::Ballot, 4), Some(3));
        assert_eq!(writer.start_next(), None);

        for (finished, next) in [(1, Some(4)), (4, Some(2)), (2, None)] {
            assert!(writer.finish(finished));
            assert_eq!(writer.start_next(), next);
        }
    }
}
