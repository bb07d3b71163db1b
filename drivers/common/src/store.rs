//! Writes durable slots on a thread of its own, because flushing a disk takes milliseconds. At most one
//! content for each slot waits: a newer one replaces it.
//!
//! What this member has promised to others is written first, because they wait for it: a ballot that is not
//! on the disk is a vote that is not given. Every other slot has its turn after a bounded number of writes.
//!
//! A write that the disk refuses is retried, because the node asks for it only once and may wait for it.
//! Meanwhile the other slots are written.
//!
//! Files that somebody removes meanwhile are written again: before the next write, and every few seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

use bruit_core::{Life, Slot};

use crate::state::{StateDir, StateError, WrittenFiles};
use crate::trouble::Trouble;

/// The pause before a refused write is retried.
const RETRY: Duration = Duration::from_secs(1);
/// The longest pause. Only those of the map and of the cluster's keys grow, because they are long and nobody waits for them.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The slots that other members may wait for, the most urgent one first. They are short and rarely written.
const PROMISES: [Slot; 4] = [Slot::Ballot, Slot::Life, Slot::Roster, Slot::Epoch];
/// The number of writes that a slot lets pass if it is no promise, or if the disk has refused it.
const PATIENCE: u64 = 8;
/// The pause between two looks at whether the files are still there.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The serial of a content that the node does not know of, so that it is not confirmed.
const UNASKED: u64 = 0;
/// The longest time that a stop waits for one write.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(10);

/// A content that waits for the disk.
#[derive(Debug)]
struct Content {
    serial: u64,
    bytes: Vec<u8>,
    /// The place in the queue: the smallest is written first.
    place: u64,
}

/// A slot that the disk has refused, and has not taken since.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    at: Instant,
    pause: Duration,
    /// The length of the refused content.
    len: usize,
}

impl Refusal {
    /// The end of the pause for the next content, which has this length.
    fn ends(&self, len: usize) -> Instant {
        // A shorter one may have room.
        self.at + if len < self.len { RETRY } else { self.pause }
    }
}

#[derive(Debug, Default)]
struct Waiting {
    slots: BTreeMap<Slot, Content>,
    refused: BTreeMap<Slot, Refusal>,
    /// The number of contents that were taken to be written.
    taken: u64,
    last_taken: Option<Slot>,
    /// The lives whose roster and map are copied before anything else is written.
    left: Vec<Life>,
    closed: bool,
    /// Whether the thread has released the directory.
    has_ended: bool,
}

impl Waiting {
    /// Adds a content. One that replaces an older content takes over its place, so that a slot that changes
    /// all the time is not put off.
    fn add(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>) {
        let patience = if PROMISES.contains(&slot) { 0 } else { PATIENCE };
        let place = self.slots.get(&slot).map_or(self.taken + patience, |older| older.place);
        self.slots.insert(slot, Content { serial, bytes, place });
    }

    /// The end of the pause of a content, if the disk has refused its slot.
    fn pause_ends(&self, slot: Slot, content: &Content) -> Option<Instant> {
        self.refused.get(&slot).map(|refusal| refusal.ends(content.bytes.len()))
    }

    /// Takes the content that is to be written next, if one may be written at this time.
    fn take(&mut self, now: Instant) -> Option<(Slot, u64, Vec<u8>)> {
        let may_be_written = |slot, content| {
            // Nobody waits for the end of a pause once the queue is closed.
            self.closed || self.pause_ends(slot, content).is_none_or(|end| end <= now)
        };
        let ready = self.slots.iter().filter(|(slot, content)| may_be_written(**slot, content));
        let urgency = |slot| PROMISES.iter().position(|promise| *promise == slot).unwrap_or(PROMISES.len());
        let (slot, _) = ready.min_by_key(|(slot, content)| (content.place, urgency(**slot)))?;
        let slot = *slot;
        self.taken += 1;
        self.last_taken = Some(slot);
        self.slots.remove(&slot).map(|content| (slot, content.serial, content.bytes))
    }

    /// Puts a refused content behind the others, unless a newer one has come: then that one goes there. Once
    /// the queue is closed, each content has one last try, so that a full disk cannot keep the process from
    /// ending.
    fn put_back(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>, now: Instant) {
        if self.closed {
            return;
        }
        let pause = match self.refused.get(&slot) {
            Some(before) if matches!(slot, Slot::Map | Slot::Kv) => RETRY_MAX.min(before.pause * 2),
            _ => RETRY,
        };
        self.refused.insert(slot, Refusal { at: now, pause, len: bytes.len() });
        let place = self.taken + PATIENCE;
        let refused = Content { serial, bytes, place };
        self.slots.entry(slot).or_insert(refused).place = place;
    }

    /// The end of the first pause.
    fn next_retry(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|(slot, content)| self.pause_ends(*slot, content)).min()
    }
}

/// The slots whose latest write has failed. The record outlives the [`Store`], so it covers the last writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unwritten(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    slots: BTreeSet<Slot>,
    /// Whether the directory is taken, or removed files cannot be restored. This counts as [`Slot::Life`].
    directory: bool,
}

impl Unwritten {
    fn lock(&self) -> MutexGuard<'_, Failures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn slots(&self) -> BTreeSet<Slot> {
        let failures = self.lock();
        failures.slots.iter().copied().chain(failures.directory.then_some(Slot::Life)).collect()
    }
}

/// What the thread does next.
enum Next {
    Write(Slot, u64, Vec<u8>),
    /// Looks whether the files are still there.
    Look,
    End,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next content to write, or for the time of the next look. The end comes once the queue is
    /// closed and empty.
    fn next(&self, look: Instant) -> Next {
        let mut waiting = self.lock();
        loop {
            let now = Instant::now();
            if let Some((slot, serial, bytes)) = waiting.take(now) {
                // A stop waits for as long as there is progress.
                self.changed.notify_all();
                return Next::Write(slot, serial, bytes);
            }
            if waiting.closed {
                return Next::End;
            }
            if look <= now {
                return Next::Look;
            }
            let end = waiting.next_retry().map_or(look, |retry| retry.min(look));
            let waited = self.changed.wait_timeout(waiting, end.saturating_duration_since(now));
            waiting = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// The directory, and what was written there last.
struct Files {
    dir: StateDir,
    kept: WrittenFiles,
    /// Whether it was told why a removed file cannot be written again.
    is_told: bool,
}

impl Files {
    /// Writes a slot. A directory that another process has taken since is left alone.
    fn write(&mut self, slot: Slot, bytes: &[u8]) -> Result<(), StateError> {
        self.dir.hold()?;
        self.dir.write(slot, bytes)?;
        self.kept.renew(&self.dir, slot);
        Ok(())
    }

    /// Writes again what somebody has removed. Returns what there is to tell of it.
    fn look(&mut self) -> Result<(), StateError> {
        match self.dir.hold().and_then(|()| self.dir.mend(&mut self.kept)) {
            Err(error) if !matches!(error, StateError::Removed { .. }) => {
                if std::mem::replace(&mut self.is_told, true) { Ok(()) } else { Err(error) }
            }
            looked => {
                self.is_told = false;
                looked
            }
        }
    }
}

/// The sending end of the queue. Dropping it waits until the queued slots are written and the directory is
/// released.
#[derive(Debug)]
pub(crate) struct Store {
    queue: Arc<Queue>,
    thread: Option<JoinHandle<()>>,
    pub(crate) unwritten: Unwritten,
}

impl Store {
    /// Starts the thread. It calls `done` after each successful write of a slot, and after the first of
    /// several failed writes in a row.
    pub(crate) fn start(
        mut dir: StateDir,
        mut done: impl FnMut(Slot, u64, Result<(), StateError>) + Send + 'static,
    ) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let waiting = Arc::clone(&queue);
        let mut refused = BTreeSet::new();
        for (slot, bytes) in dir.take_unwritten() {
            refused.insert(slot);
            queue.lock().put_back(slot, UNASKED, bytes, Instant::now());
        }
        let unwritten = Unwritten::default();
        unwritten.lock().slots.clone_from(&refused);
        let failures = unwritten.clone();
        let work = move || {
            let mut files = Files { kept: WrittenFiles::all(&dir), dir, is_told: false };
            let mut look = Instant::now() + LOOK_EVERY;
            loop {
                let next = waiting.next(look);
                let looked = files.look();
                failures.lock().directory = files.is_told;
                if let Err(error) = looked {
                    done(Slot::Life, UNASKED, Err(error));
                }
                look = Instant::now() + LOOK_EVERY;
                let (slot, serial, bytes) = match next {
                    Next::Write(slot, serial, bytes) => (slot, serial, bytes),
                    Next::Look => continue,
                    Next::End => return,
                };
                let left = std::mem::take(&mut waiting.lock().left);
                let copied = left.into_iter().try_for_each(|life| files.dir.leave_aside(life));
                if let Err(error) = copied {
                    done(slot, UNASKED, Err(error));
                }
                match files.write(slot, &bytes) {
                    Ok(()) => {
                        refused.remove(&slot);
                        failures.lock().slots.remove(&slot);
                        waiting.lock().refused.remove(&slot);
                        if serial != UNASKED {
                            done(slot, serial, Ok(()));
                        }
                    }
                    Err(error) => {
                        failures.lock().slots.insert(slot);
                        let may_pass = matches!(error, StateError::Io { .. } | StateError::Locked(_));
                        // The look has told it.
                        let is_told = matches!(error, StateError::Locked(_));
                        if !is_told && refused.insert(slot) {
                            done(slot, serial, Err(error));
                        }
                        if may_pass {
                            waiting.lock().put_back(slot, serial, bytes, Instant::now());
                        }
                    }
                }
            }
        };

        let end = EndOfWriter(Arc::clone(&queue));
        let thread = thread::Builder::new().name("bruit-store".to_owned()).spawn(move || {
            work();
            drop(end);
        })?;
        Ok(Self { queue, thread: Some(thread), unwritten })
    }

    /// Keeps copies of the roster and the map on the disk, which belong to this life, before they are overwritten.
    pub(crate) fn leave_aside(&self, life: Life) {
        self.queue.lock().left.push(life);
    }

    pub(crate) fn write(&self, slot: Slot, serial: u64, bytes: &[u8]) {
        self.queue.lock().add(slot, serial, bytes.to_vec());
        self.queue.changed.notify_one();
    }

    /// Waits until the queued slots are written. Returns `false` if no write has completed for `stall_max`.
    /// The thread then keeps the directory locked, so that its late write cannot overwrite a successor's.
    pub(crate) fn close(&mut self, stall_max: Duration) -> bool {
        let mut waiting = self.queue.lock();
        waiting.closed = true;
        self.queue.changed.notify_one();

        // The thread itself may drop the last handle, in its callback. It must not wait for itself.
        if self.thread.take().is_none_or(|thread| thread.thread().id() == thread::current().id()) {
            return true;
        }

        while !waiting.has_ended {
            let taken = waiting.taken;
            let is_stalled = |waiting: &mut Waiting| !waiting.has_ended && waiting.taken == taken;
            let waited = self.queue.changed.wait_timeout_while(waiting, stall_max, is_stalled);
            waiting = waited.unwrap_or_else(PoisonError::into_inner).0;
            if is_stalled(&mut waiting) {
                self.unwritten.lock().slots.extend(waiting.slots.keys().chain(&waiting.last_taken));
                return false;
            }
        }
        true
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if !self.close(STALL_MAX) {
            tracing::warn!(target: "bruit::driver", "{}", Trouble::DiskHung { waited: STALL_MAX });
        }
    }
}

/// Reports the end of the writing thread, also after a panic.
struct EndOfWriter(Arc<Queue>);

impl Drop for EndOfWriter {
    fn drop(&mut self) {
        self.0.lock().has_ended = true;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::NodeId;
    use std::sync::mpsc::channel;

    /// Takes the next slot, and says which it is.
    fn next(waiting: &mut Waiting, now: Instant) -> Option<Slot> {
        waiting.take(now).map(|(slot, ..)| slot)
    }

    #[test]
    fn promises_are_written_first() {
        let now = Instant::now();
        let mut waiting = Waiting::default();
        for slot in [Slot::Map, Slot::SeenSet, Slot::Epoch, Slot::Roster, Slot::Ballot] {
            waiting.add(slot, 1, vec![]);
        }
        let order: Vec<Slot> = std::iter::from_fn(|| next(&mut waiting, now)).collect();
        assert_eq!(order, [Slot::Ballot, Slot::Roster, Slot::Epoch, Slot::SeenSet, Slot::Map]);
    }

    #[test]
    fn a_slot_that_always_waits_again_does_not_starve_another() {
        let now = Instant::now();
        for busy in [Slot::SeenSet, Slot::Map, Slot::Ballot] {
            let others = [Slot::Epoch, Slot::SeenSet, Slot::Map, Slot::Roster, Slot::Ballot];
            for other in others.into_iter().filter(|other| *other != busy) {
                let mut waiting = Waiting::default();
                waiting.add(busy, 0, vec![]);
                waiting.add(other, 0, vec![]);
                let turns = (1..=PATIENCE + 2).take_while(|serial| {
                    let taken = next(&mut waiting, now);
                    waiting.add(busy, *serial, vec![]);
                    taken != Some(other)
                });
                let passed = turns.count() as u64;
                assert!(passed <= PATIENCE + 1, "{other:?} still waits beside {busy:?}");
            }
        }
    }

    #[test]
    fn a_ballot_waits_for_no_busy_slot() {
        let now = Instant::now();
        let mut waiting = Waiting::default();
        for serial in 0..100 {
            waiting.add(Slot::SeenSet, serial, vec![]);
            waiting.add(Slot::Map, serial, vec![]);
            assert!(matches!(next(&mut waiting, now), Some(Slot::SeenSet | Slot::Map)));
            waiting.add(Slot::Ballot, serial, vec![]);
            assert_eq!(next(&mut waiting, now), Some(Slot::Ballot), "ballot {serial}");
        }
    }

    #[test]
    fn a_refused_slot_pauses_while_the_others_are_written() {
        let now = Instant::now();
        let mut waiting = Waiting::default();
        waiting.add(Slot::Ballot, 1, vec![]);
        assert_eq!(next(&mut waiting, now), Some(Slot::Ballot));
        waiting.put_back(Slot::Ballot, 1, vec![], now);
        assert_eq!(next(&mut waiting, now), None, "it pauses");
        waiting.add(Slot::Ballot, 2, vec![]);
        assert_eq!(
            next(&mut waiting, now),
            None,
            "the disk refuses the slot, so a newer content pauses as well"
        );
        waiting.add(Slot::Map, 1, vec![]);
        let later = now + RETRY;
        assert_eq!(next(&mut waiting, later), Some(Slot::Ballot), "the pause is over");
        assert_eq!(next(&mut waiting, later), Some(Slot::Map));
    }

    #[test]
    fn the_pause_of_a_map_that_does_not_fit_grows_until_a_shorter_one_comes() {
        let start = Instant::now();
        let mut waiting = Waiting::default();
        waiting.add(Slot::Map, 1, vec![0; 100]);
        let (mut now, mut tries) = (start, 0);
        while now < start + 10 * RETRY_MAX {
            let (slot, serial, bytes) = waiting.take(now).expect("the pause is over");
            waiting.put_back(slot, serial, bytes, now);
            now = waiting.next_retry().expect("it is tried again");
            tries += 1;
        }
        assert!((10..20).contains(&tries), "{tries} tries in ten minutes");
        waiting.add(Slot::Map, 2, vec![0; 100]);
        let refused = now - RETRY_MAX;
        assert_eq!(
            next(&mut waiting, refused + RETRY),
            None,
            "a newer one of the same length does not fit either"
        );
        waiting.add(Slot::Map, 3, vec![0; 99]);
        assert_eq!(next(&mut waiting, refused + RETRY), Some(Slot::Map));
    }

    #[test]
    fn the_end_of_the_process_does_not_wait_for_the_end_of_a_pause() {
        let now = Instant::now();
        let mut waiting = Waiting::default();
        waiting.put_back(Slot::Map, 1, vec![], now);
        assert_eq!(next(&mut waiting, now), None);
        waiting.closed = true;
        assert_eq!(next(&mut waiting, now), Some(Slot::Map), "there may be room again");
        waiting.put_back(Slot::Map, 1, vec![], now);
        assert_eq!(next(&mut waiting, now), None, "that was the last try");
    }

    #[test]
    fn what_was_not_written_at_the_start_is_written_without_being_asked_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        state.write_later(Slot::Epoch, b"epoch");
        let store = Store::start(state, |slot, _, _| assert_eq!(slot, Slot::Ballot)).expect("a thread");
        store.write(Slot::Ballot, 1, b"ballot");
        let path = dir.path().join("epoch.slot");
        let end = Instant::now() + 30 * RETRY;
        while !path.exists() && Instant::now() < end {
            thread::sleep(Duration::from_millis(10));
        }
        assert!(path.exists());
    }

    #[test]
    fn a_refused_map_does_not_hold_up_a_ballot() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        std::fs::create_dir(dir.path().join("map.new")).expect("made");
        let (told, tells) = channel();
        let done = move |slot, _, written: Result<(), _>| {
            told.send((slot, written.is_ok())).expect("the test listens");
        };
        let store = Store::start(state, done).expect("a thread");
        store.write(Slot::Map, 1, b"map");
        assert_eq!(tells.recv(), Ok((Slot::Map, false)), "a refused write is told");
        store.write(Slot::Map, 2, b"map");
        store.write(Slot::Ballot, 1, b"ballot");
        assert_eq!(tells.recv_timeout(30 * RETRY), Ok((Slot::Ballot, true)));
    }

    #[test]
    fn the_latest_content_is_durable_once_the_store_is_dropped() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        let store = Store::start(state, |_, _, written| written.expect("written")).expect("a thread");
        for serial in 1..=100 {
            store.write(Slot::Ballot, serial, &serial.to_le_bytes());
        }
        drop(store);
        let state = StateDir::open(dir.path(), NodeId(1)).expect("the lock is released");
        assert_eq!(state.restore().expect("readable"), vec![(Slot::Ballot, 100_u64.to_le_bytes().to_vec())]);
    }

    #[test]
    fn a_write_that_the_disk_refuses_is_retried() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        // A directory stands where the new content would be written.
        let in_the_way = dir.path().join("seen-set.new");
        std::fs::create_dir(&in_the_way).expect("made");
        let (told, tells) = channel();
        let done = move |_, serial, written: Result<(), _>| {
            told.send((serial, written.is_ok())).expect("the test listens");
        };
        let store = Store::start(state, done).expect("a thread");
        store.write(Slot::SeenSet, 1, b"one");
        assert_eq!(tells.recv(), Ok((1, false)));
        store.write(Slot::SeenSet, 2, b"two");
        std::fs::remove_dir(&in_the_way).expect("removed");
        assert_eq!(tells.recv(), Ok((2, true)), "the newer content is written, the older one dropped");
        std::fs::create_dir(&in_the_way).expect("made");
        store.write(Slot::SeenSet, 3, b"three");
        assert_eq!(tells.recv(), Ok((3, false)));
        drop(store);
        assert!(tells.recv().is_err(), "the drop does not wait for the disk");
    }

    /// A slot, and whether it was written.
    #[cfg(unix)]
    type Told = (Slot, Result<(), String>);

    /// A store of a member whose directory has its owner and its epoch, and what it tells.
    #[cfg(unix)]
    fn store_in(dir: &std::path::Path) -> (Store, std::sync::mpsc::Receiver<Told>) {
        let state = StateDir::open(dir, NodeId(1)).expect("opens");
        for slot in [Slot::Life, Slot::Epoch] {
            state.write(slot, b"old").expect("written");
        }
        let (told, tells) = channel();
        let done = move |slot, _, written: Result<(), StateError>| {
            let _ = told.send((slot, written.map_err(|error| error.to_string())));
        };
        (Store::start(state, done).expect("a thread"), tells)
    }

    #[cfg(unix)]
    #[test]
    fn files_that_are_removed_while_the_member_runs_are_written_again_and_told_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state");
        let (store, tells) = store_in(&path);
        store.write(Slot::Ballot, 1, b"ballot");
        assert_eq!(tells.recv(), Ok((Slot::Ballot, Ok(()))));

        std::fs::remove_dir_all(&path).expect("removed");
        store.write(Slot::Roster, 1, b"roster");
        let (_, told) = tells.recv().expect("it is told");
        let told = told.expect_err("files were lost");
        assert!(told.contains("lost life.slot, epoch.slot, ballot.slot while"), "{told}");
        assert_eq!(tells.recv(), Ok((Slot::Roster, Ok(()))));
        assert!(StateDir::open(&path, NodeId(1)).is_err(), "it is locked again");
        drop(store);
        assert!(tells.recv().is_err(), "it is told once");
        let slots = StateDir::open(&path, NodeId(1)).and_then(|state| state.restore()).expect("readable");
        let slots: Vec<_> = slots.iter().map(|(slot, bytes)| (*slot, bytes.as_slice())).collect();
        let expected: [(_, &[u8]); 4] = [
            (Slot::Epoch, b"old"),
            (Slot::Roster, b"roster"),
            (Slot::Ballot, b"ballot"),
            (Slot::Life, b"old"),
        ];
        assert_eq!(slots, expected);
    }

    #[cfg(unix)]
    #[test]
    fn a_directory_that_another_process_has_taken_since_is_left_alone() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state");
        let (store, tells) = store_in(&path);
        std::fs::remove_dir_all(&path).expect("removed");
        let other = StateDir::open(&path, NodeId(1)).expect("it is free");
        store.write(Slot::Ballot, 1, b"ballot");
        let (_, told) = tells.recv().expect("it is told");
        assert!(told.expect_err("refused").contains("in use by another process"));
        assert_eq!(other.restore().expect("readable"), vec![]);

        drop(other);
        let other = StateDir::open(&path, NodeId(2)).expect("it is free");
        other.write(Slot::Life, &bruit_core::Lives::default().bytes()).expect("written");
        drop(other);
        drop(store);
        assert!(tells.recv().is_err(), "it is told once");
        let slots = StateDir::open(&path, NodeId(2)).and_then(|state| state.restore()).expect("readable");
        assert_eq!(slots.len(), 1, "it is the directory of another member");
    }

    #[test]
    fn what_a_node_leaves_aside_is_copied_before_it_is_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        state.write(Slot::Roster, b"old").expect("written");
        let (done, written) = channel();
        let store = Store::start(state, move |slot, serial, result| {
            done.send((slot, serial, result.is_ok())).expect("the test waits");
        });
        let store = store.expect("a thread");
        let life = Life(0xABCD << 16);
        store.leave_aside(life);
        store.write(Slot::Roster, 1, b"new");
        assert_eq!(written.recv(), Ok((Slot::Roster, 1, true)));
        store.leave_aside(life);
        store.write(Slot::Roster, 2, b"newer");
        assert_eq!(written.recv(), Ok((Slot::Roster, 2, true)));
        drop(store);
        let kept = std::fs::read(dir.path().join("roster.life-00000000abcd0000.slot")).expect("kept");
        assert!(kept.windows(3).any(|bytes| bytes == b"old"), "the first copy stays");
    }

    #[test]
    fn a_hung_writer_delays_the_stop_briefly_and_keeps_the_directory_locked() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || StateDir::open(dir.path(), NodeId(1));
        let (_release, hung) = channel::<()>();
        let mut store =
            Store::start(open().expect("it is free"), move |_, _, _| _ = hung.recv()).expect("a thread");
        store.write(Slot::Kv, 1, b"value");

        assert!(!store.close(Duration::from_millis(50)));
        assert!(matches!(open(), Err(StateError::Locked(_))));
    }
}
