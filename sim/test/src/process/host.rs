//! The host of a process: its status, clock, address, disk and inbox, independent of the process type.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bruit_core::sorted::SortedMap;
use bruit_core::state_file::LogFile;
use bruit_core::{ArchiveTag, Boot, Destination, MemorySlots, NodeId, Slot, SlotWrite, Time, virtual_addr};
use serde::{Deserialize, Serialize};

use super::clock::Clock;
use super::files::Files;
use super::spawn::Join;
use super::wall::WallClock;
use super::writer::Writer;
use crate::base::Random;
use crate::network::{AddressNumber, DatagramId, Datagrams};

/// How a simulated operator responds when a node asks whether to admit another member to its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answers {
    /// The operator never responds.
    Silence,
    /// Each member is admitted.
    Accept,
    /// Each member is refused.
    Veto,
    /// A third of the members are refused, a third are admitted, and a third get no response.
    Mixed,
}

/// The status of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// The process is running.
    Running,
    /// The process is paused. It handles no input until it is resumed, while its clock keeps running and its
    /// inbox fills.
    Paused,
    /// The process has crashed; it may be restarted.
    Crashed,
}

/// The progress of a process's shutdown. The next start clears it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// The process has received the signal, and is killed at this time.
    Requested { deadline: Time },
    /// The process has asked to exit.
    Exited,
}

/// The machine that a process runs on.
///
/// In a large cluster, nearly every event causes a CPU cache miss on its host. The fields that every event
/// needs therefore come first, and share one cache line.
#[derive(Clone, Debug)]
#[repr(C, align(64))]
#[doc(hidden)]
pub struct Host {
    /// The simulator time at which the queued wake-up fires.
    pub(crate) scheduled: Time,
    /// The simulator time at which the process asked to be woken. It is earlier than `scheduled` if the
    /// simulator delays ticks.
    pub(crate) requested_wake: Time,
    /// The simulator time of the tick that the process requested after its latest input, or `Time::MAX`.
    pub(crate) next_wake: Time,
    /// The number of entries that this process has added to the queue.
    pub(crate) scheduled_event_count: u64,
    pub(crate) clock: Clock,
    pub(crate) address: AddressNumber,
    pub status: Status,
    // The remaining fields are rarely accessed.
    pub tick_delay_max: Duration,
    /// The last time at which a tick has requested another one immediately, and how often it has done so then.
    pub(crate) repeated_ticks: (Time, u32),
    /// How often the process was started; 1 in its first boot.
    pub(crate) boots: u32,
    /// The simulator time of the latest start.
    pub(crate) started: Time,
    pub(crate) shutdown: Option<Shutdown>,
    /// The boot number of the previous node, and the simulator time at which its process ended.
    pub(crate) predecessor: Option<(u64, Time)>,
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) meta: Vec<u8>,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) join: Join,
    /// The seed addresses that the process was given after its start, as if by a slow DNS lookup.
    pub(crate) resolved: Vec<core::net::SocketAddr>,
    pub disk: Disk,
    pub writer: Writer,
    /// The writes that became durable during a pause. The process is notified when it resumes.
    pub(crate) confirmed: Vec<(Slot, u64)>,
    pub(crate) inbox: Inbox,
    /// The simulated entropy source of the operating system, which reseeds the node's random generator.
    pub(crate) entropy: Random,
    pub(crate) wall: WallClock,
    /// The operator's admission policy and response delay, or `None` if the operator never responds.
    pub(crate) answers: Option<(Answers, Duration)>,
    pub(crate) saved: Option<Snapshot>,
    /// The files of the application.
    pub(crate) files: Files,
    /// The random numbers of the application.
    pub(crate) random: Option<Box<Random>>,
    pub(crate) rare_results: super::RareResults,
    #[cfg_attr(not(feature = "tokio"), allow(dead_code, reason = "only the requests of a service can wait"))]
    pub(crate) request_delay_max: Duration,
}

const _: () = assert!(core::mem::offset_of!(Host, tick_delay_max) <= 64);

/// A snapshot of a process and its disk, like that of a virtual machine.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) process: Vec<u8>,
    /// The boot count at the time of the snapshot.
    pub(crate) boots: u32,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    /// The writes that were pending.
    pub(crate) writes: Vec<SlotWrite>,
    /// The completed writes of which a paused process had not been notified.
    pub(crate) confirmed: Vec<(Slot, u64)>,
}

impl Host {
    /// Cancels the queued wake-up. Its entry stays in the queue, and is ignored when it is due.
    pub(crate) const fn unschedule(&mut self) {
        self.scheduled = Time::MAX;
        self.requested_wake = Time::MAX;
    }
}

/// The disk of a process.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Disk {
    contents: MemorySlots,
    histories: SortedMap<Slot, History>,
    fails: bool,
    /// The latest failed write of each slot.
    refused: Vec<SlotWrite>,
    /// The copies that the node has requested, oldest first.
    pub archives: Vec<Archive>,
}

/// The reason for an archive, and the content of its slots.
pub type Archive = (ArchiveTag, SortedMap<Slot, Vec<u8>>);

/// What the disk remembers of the latest write of a slot (a named piece of durable state).
#[derive(Clone, Debug)]
struct History {
    /// The boot and the serial number of the write.
    version: (u32, u64),
    previous: Previous,
}

/// The content of a slot before its latest write.
#[derive(Clone, Debug)]
enum Previous {
    Missing,
    Replaced(Vec<u8>),
    /// The present content up to this length.
    Prefix(usize),
}

impl Disk {
    /// Whether the disk refuses all writes.
    #[doc(hidden)]
    pub const fn fails(&self) -> bool {
        self.fails
    }

    /// Makes all writes fail, or succeed again. On recovery, returns the writes to retry.
    pub(crate) fn set_fails(&mut self, fails: bool) -> Vec<SlotWrite> {
        self.fails = fails;
        if fails { Vec::new() } else { core::mem::take(&mut self.refused) }
    }

    /// Keeps a failed write for a retry. As in the drivers, a newer write to the same slot replaces it.
    pub(crate) fn refuse(&mut self, write: SlotWrite) {
        self.refused.retain(|other| other.slot != write.slot || other.serial > write.serial);
        if self.refused.iter().all(|other| other.slot != write.slot) {
            self.refused.push(write);
        }
    }

    pub(crate) fn refused(&self) -> &[SlotWrite] {
        &self.refused
    }

    #[cfg(feature = "tokio")]
    pub(crate) const fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Discards the pending retries after a crash.
    pub(crate) fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// Makes a write durable. As in the drivers, a write that is older than the slot's contents is ignored.
    pub(crate) fn write(&mut self, boot: u32, write: SlotWrite) {
        let (slot, version) = (write.slot, (boot, write.serial));
        if self.histories.get(&slot).is_some_and(|history| history.version >= version) {
            return;
        }

        let contents = &mut self.contents.slots;
        let previous = match write.append {
            Some((Destination::Draft, _)) => return self.contents.write(write),
            Some((Destination::Slot, _)) => Previous::Prefix(contents.get(&slot).map_or(0, Vec::len)),
            Some((Destination::CompleteDraft, _)) | None => {
                contents.remove(&slot).map_or(Previous::Missing, Previous::Replaced)
            }
        };
        self.histories.insert(slot, History { version, previous });
        self.contents.write(write);
    }

    /// Leaves half of an append in its file, and keeps what a start reads from that.
    pub(crate) fn tear(&mut self, write: &SlotWrite) {
        let Some(content) = self.contents.slots.get_mut(&write.slot) else { return };

        let (mut log, mut file) = LogFile::create(NodeId(1), write.slot, u64::MAX / 3, content);
        let mut writes = log.append(&[]);
        let (offset, mut record) = log.append(&write.bytes).swap_remove(0);

        // A sector has whole words. A write that follows this one waits for its flush.
        record.truncate((write.bytes.len() / 2 + 1).next_multiple_of(8));
        writes.push((offset, record));
        for (offset, bytes) in writes {
            file.resize(file.len().max(offset + bytes.len()), 0);
            file[offset..][..bytes.len()].copy_from_slice(&bytes);
        }

        let mut boot = Boot::new(NodeId(1), "reader", virtual_addr(1), 1, [0; 32]);
        boot.restore_file(write.slot, Some(&file)).expect("a torn append is no damage");
        *content = boot.slot(write.slot).unwrap_or_default().to_vec();
    }

    #[doc(hidden)]
    pub fn latest(&self) -> Vec<(Slot, Vec<u8>)> {
        self.contents.slots.iter().map(|(slot, content)| (*slot, content.clone())).collect()
    }

    /// Copies the slots of an archive as they are once the `queued` writes and the retries have completed.
    pub(crate) fn archive(&mut self, tag: ArchiveTag, queued: impl Iterator<Item = SlotWrite>) {
        let mut unwritten: Vec<_> = queued.chain(self.refused.iter().cloned()).collect();
        unwritten.sort_by_key(|write| write.serial);

        let mut copy = self.contents.clone();
        for write in unwritten {
            copy.write(write);
        }
        copy.slots.retain(|slot, _| tag.slots().contains(slot));
        self.archives.push((tag, copy.slots));
    }

    fn previous(&self, slot: Slot) -> Option<Vec<u8>> {
        match &self.histories.get(&slot)?.previous {
            Previous::Missing => None,
            Previous::Replaced(content) => Some(content.clone()),
            Previous::Prefix(len) => Some(self.contents.slots.get(&slot)?[..*len].to_vec()),
        }
    }

    /// Undoes the latest write of these slots.
    pub(crate) fn roll_back(&mut self, slots: &[Slot]) {
        for slot in slots {
            match self.previous(*slot) {
                Some(previous) => _ = self.contents.slots.insert(*slot, previous),
                None => _ = self.contents.slots.remove(slot),
            }
        }
    }

    /// The content of each slot before its latest write. Slots that were written only once are missing.
    pub(crate) fn stale(&self) -> Vec<(Slot, Vec<u8>)> {
        self.histories.keys().filter_map(|slot| Some((*slot, self.previous(*slot)?))).collect()
    }

    pub(crate) fn wipe(&mut self) {
        self.contents = MemorySlots::default();
        self.histories.clear();
        self.archives.clear();
    }

    /// Replaces all slots. Only writes from boots after `boot` can overwrite the new contents.
    pub(crate) fn replace(&mut self, content: &[(Slot, Vec<u8>)], boot: u32) {
        self.wipe();
        for (slot, bytes) in content {
            self.write(boot, SlotWrite::replacing(*slot, u64::MAX, bytes.clone()));
        }
    }
}

/// The datagrams that arrive while a process is paused or busy. Like a socket buffer, it drops what does not
/// fit.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    datagrams: VecDeque<DatagramId>,
    bytes: usize,
    capacity: usize,
}

/// The default capacity of an inbox, which equals the default socket buffer size on Linux.
pub(crate) const INBOX_BYTES: u32 = 212_992;

impl Default for Inbox {
    fn default() -> Self {
        Self { datagrams: VecDeque::new(), bytes: 0, capacity: INBOX_BYTES as usize }
    }
}

impl Inbox {
    pub(crate) const fn set_capacity(&mut self, bytes: usize) {
        self.capacity = bytes;
    }

    /// Adds a datagram of `len` bytes. Returns false if it does not fit.
    pub(crate) fn push(&mut self, datagram: DatagramId, len: usize) -> bool {
        if self.bytes + len > self.capacity {
            return false;
        }
        self.bytes += len;
        self.datagrams.push_back(datagram);
        true
    }

    pub(crate) fn pop(&mut self, pool: &Datagrams) -> Option<DatagramId> {
        let id = self.datagrams.pop_front()?;
        self.bytes -= pool.get(id).bytes.len();
        Some(id)
    }

    pub(crate) fn drain(&mut self) -> Vec<DatagramId> {
        self.bytes = 0;
        self.datagrams.drain(..).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inbox_drops_datagram_that_does_not_fit() {
        let mut inbox = Inbox::default();
        inbox.set_capacity(100);
        assert!(inbox.push(DatagramId(0), 60));
        assert!(!inbox.push(DatagramId(1), 41));
        assert!(inbox.push(DatagramId(2), 40));
        assert_eq!(inbox.drain(), [DatagramId(0), DatagramId(2)]);
        assert!(inbox.push(DatagramId(3), 100));
    }

    #[test]
    fn latest_failed_write_of_each_slot_is_retried_when_the_disk_recovers() {
        let mut disk = Disk::default();
        assert!(disk.set_fails(true).is_empty());
        disk.refuse(SlotWrite::replacing(Slot::Epoch, 1, vec![1]));
        disk.refuse(SlotWrite::replacing(Slot::SeenSet, 1, vec![7]));
        disk.refuse(SlotWrite::replacing(Slot::Epoch, 2, vec![2]));
        assert_eq!(
            disk.set_fails(false),
            [SlotWrite::replacing(Slot::SeenSet, 1, vec![7]), SlotWrite::replacing(Slot::Epoch, 2, vec![2])]
        );
        assert!(disk.set_fails(false).is_empty());
    }

    #[test]
    fn stale_disk_has_the_contents_from_before_the_latest_write() {
        let mut disk = Disk::default();
        disk.write(1, SlotWrite::replacing(Slot::Epoch, 1, vec![1]));
        assert!(disk.stale().is_empty());
        disk.write(1, SlotWrite::replacing(Slot::Epoch, 3, vec![2]));
        disk.write(1, SlotWrite::replacing(Slot::Epoch, 2, vec![3]));
        assert_eq!(disk.stale(), [(Slot::Epoch, vec![1])]);
        assert_eq!(disk.latest(), [(Slot::Epoch, vec![2])]);
    }
}
