use super::queue::{OVERTAKES_MAX, RETRY_DELAY, RETRY_DELAY_MAX};
use super::*;
use bruit_core::{Destination, Generation, NodeId};
use std::sync::mpsc::channel;

fn replacing(slot: Slot, serial: u64, bytes: &[u8]) -> SlotWrite {
    SlotWrite::replacing(slot, serial, bytes.to_vec())
}

#[cfg(unix)]
fn content_of(path: std::path::PathBuf, slot: Slot) -> Vec<u8> {
    bruit_core::state_file::read(slot, std::fs::read(path).expect("the file exists"))
        .expect("it is intact")
        .content
}

/// Dequeues the next write, and returns its slot.
fn next(pending: &mut PendingWrites, now: Instant) -> Option<Slot> {
    pending.take(now).map(|write| write.slot)
}

#[test]
fn urgent_state_files_are_written_first() {
    let now = Instant::now();
    let mut pending = PendingWrites::default();
    for slot in [Slot::Map, Slot::SeenSet, Slot::Epoch, Slot::Roster, Slot::Ballot] {
        pending.add(replacing(slot, 1, &[]));
    }
    let order: Vec<Slot> = std::iter::from_fn(|| next(&mut pending, now)).collect();
    assert_eq!(order, [Slot::Ballot, Slot::Roster, Slot::Epoch, Slot::SeenSet, Slot::Map]);
}

#[test]
fn a_constantly_changing_file_does_not_starve_other_files() {
    let now = Instant::now();
    for busy in [Slot::SeenSet, Slot::Map, Slot::Ballot] {
        let others = [Slot::Epoch, Slot::SeenSet, Slot::Map, Slot::Roster, Slot::Ballot];
        for other in others.into_iter().filter(|other| *other != busy) {
            let mut pending = PendingWrites::default();
            pending.add(replacing(busy, 0, &[]));
            pending.add(replacing(other, 0, &[]));

            let turns = (1..=OVERTAKES_MAX + 2).take_while(|serial| {
                let dequeued = next(&mut pending, now);
                pending.add(replacing(busy, *serial, &[]));
                dequeued != Some(other)
            });
            let passed = turns.count() as u64;
            assert!(passed <= OVERTAKES_MAX + 1, "{other:?} still waits beside {busy:?}");
        }
    }
}

#[test]
fn an_election_ballot_is_written_before_constantly_changing_files() {
    let now = Instant::now();
    let mut pending = PendingWrites::default();
    for serial in 0..100 {
        pending.add(replacing(Slot::SeenSet, serial, &[]));
        pending.add(replacing(Slot::Map, serial, &[]));
        std::assert_matches!(next(&mut pending, now), Some(Slot::SeenSet | Slot::Map));
        pending.add(replacing(Slot::Ballot, serial, &[]));
        assert_eq!(next(&mut pending, now), Some(Slot::Ballot), "ballot {serial}");
    }
}

#[cfg(unix)]
#[test]
fn a_register_commit_does_not_wait_for_a_kv_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    // Opening a FIFO blocks until it has a reader.
    let fifo = dir.path().join("kv.new");
    assert!(std::process::Command::new("mkfifo").arg(&fifo).status().expect("it runs").success());

    store.write(replacing(Slot::Kv, 1, b"value"));
    for serial in 1..=2 * OVERTAKES_MAX {
        store.write(replacing(Slot::RegistersLog, serial, b"commit"));
        assert_eq!(results.recv_timeout(30 * RETRY_DELAY), Ok((Slot::RegistersLog, Ok(()))));
    }
    std::fs::read(&fifo).expect("readable");
}

#[cfg(unix)]
#[test]
fn a_backup_includes_the_write_that_was_queued_before_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    for content in [b"1", b"2", b"3", b"4"] {
        store.write(replacing(Slot::RegistersLog, 1, content));
        if content == b"3" {
            store.archive(ArchiveTag::ReplacedRegisters);
        }
        assert_eq!(results.recv(), Ok((Slot::RegistersLog, Ok(()))));
    }

    assert_eq!(content_of(dir.path().join("registers-log.replaced-1.slot"), Slot::RegistersLog), b"3");
}

#[cfg(unix)]
#[test]
fn appends_and_drafts_survive_the_deletion_of_their_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    let slot = Slot::RegistersLog;
    let path = dir.path().join(slot.file_name());
    let append = |to, offset, bytes: &[u8]| {
        store.write(SlotWrite::appending(slot, 1, to, offset, bytes.to_vec()));
        results.iter().map_while(|(_, result)| result.err()).collect::<Vec<_>>()
    };
    append(Destination::CompleteDraft, 0, b"1");
    append(Destination::Slot, 1, b"2");
    append(Destination::Draft, 0, b"a");

    for file in [path.clone(), dir.path().join("registers-log.slot.draft")] {
        std::fs::remove_file(file).expect("removed");
    }
    std::assert_matches!(&append(Destination::Slot, 2, b"3")[..], [error] if error.contains("lost registers-log.slot"));
    assert_eq!(content_of(path.clone(), slot), b"123");

    assert!(append(Destination::CompleteDraft, 1, b"b").is_empty());
    assert_eq!(content_of(path, slot), b"ab");
}

#[cfg(unix)]
#[test]
fn an_append_leaves_the_archive_of_its_slot_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    store.write(replacing(Slot::Kv, 1, b"old"));
    assert_eq!(results.recv(), Ok((Slot::Kv, Ok(()))));

    store.archive(ArchiveTag::Generation(Generation(1)));
    store.write(SlotWrite::appending(Slot::Kv, 2, Destination::Slot, 3, b"er".to_vec()));
    assert_eq!(results.recv(), Ok((Slot::Kv, Ok(()))));
    let contents =
        ["kv.life-0000000000000001.slot", "kv.slot"].map(|name| content_of(dir.path().join(name), Slot::Kv));
    assert_eq!(contents, [&b"old"[..], b"older"]);
}

#[cfg(unix)]
#[test]
fn a_register_commit_is_confirmed_only_after_its_retry_succeeds() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    let obstacle = dir.path().join("registers-log.new");
    std::fs::create_dir(&obstacle).expect("created");

    store.write(replacing(Slot::RegistersLog, 1, b"commit"));
    std::assert_matches!(results.recv(), Ok((Slot::RegistersLog, Err(_))));
    std::fs::remove_dir(&obstacle).expect("removed");
    assert_eq!(results.recv(), Ok((Slot::RegistersLog, Ok(()))));
    assert!(dir.path().join("registers-log.slot").exists());
}

#[cfg(unix)]
#[test]
fn register_files_survive_a_new_generation_and_are_backed_up_when_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, results) = store_in(dir.path());
    let write = |slots: &[Slot], content: &[u8]| {
        for slot in slots {
            store.write(replacing(*slot, 1, content));
            assert_eq!(results.recv(), Ok((*slot, Ok(()))));
        }
    };

    write(&REGISTER_SLOTS, b"old");
    store.archive(ArchiveTag::Generation(Generation(1 << 16)));
    write(&[Slot::Roster], b"roster");
    store.archive(ArchiveTag::ReplacedRegisters);
    write(&REGISTER_SLOTS, b"new");

    for slot in REGISTER_SLOTS {
        assert_eq!(
            content_of(dir.path().join(slot.file_name()).with_extension("replaced-1.slot"), slot),
            b"old"
        );
    }
}

#[test]
fn a_failed_write_is_not_retried_before_its_retry_delay() {
    let now = Instant::now();
    let mut pending = PendingWrites::default();
    pending.add(replacing(Slot::Ballot, 1, &[]));
    assert_eq!(next(&mut pending, now), Some(Slot::Ballot));

    pending.requeue(replacing(Slot::Ballot, 1, &[]), now);
    assert_eq!(next(&mut pending, now), None, "the slot is backing off");

    pending.add(replacing(Slot::Ballot, 2, &[]));
    assert_eq!(next(&mut pending, now), None, "the backoff also applies to a newer write");

    pending.add(replacing(Slot::Map, 1, &[]));
    let later = now + RETRY_DELAY;
    assert_eq!(next(&mut pending, later), Some(Slot::Ballot), "the backoff has expired");
    assert_eq!(next(&mut pending, later), Some(Slot::Map));
}

#[test]
fn failed_member_map_writes_are_retried_with_backoff() {
    let start = Instant::now();
    let mut pending = PendingWrites::default();
    pending.add(replacing(Slot::Map, 1, &[0; 100]));

    let mut now = start;
    let mut tries = 0;
    while now < start + 10 * RETRY_DELAY_MAX {
        let write = pending.take(now).expect("the backoff has expired");
        pending.requeue(write, now);
        now = pending.next_retry().expect("a retry is scheduled");
        tries += 1;
    }
    assert!((10..20).contains(&tries), "{tries} tries in ten minutes");

    pending.add(replacing(Slot::Map, 2, &[0; 100]));
    let failed_at = now - RETRY_DELAY_MAX;
    assert_eq!(
        next(&mut pending, failed_at + RETRY_DELAY),
        None,
        "a newer write of the same size keeps the backoff"
    );

    pending.add(replacing(Slot::Map, 3, &[0; 99]));
    assert_eq!(next(&mut pending, failed_at + RETRY_DELAY), Some(Slot::Map));
}

#[test]
fn a_failed_write_is_retried_once_at_shutdown() {
    let now = Instant::now();
    let mut pending = PendingWrites::default();
    pending.requeue(replacing(Slot::Map, 1, &[]), now);
    assert_eq!(next(&mut pending, now), None);

    pending.closed = true;
    assert_eq!(next(&mut pending, now), Some(Slot::Map), "closing cancels the backoff");
    pending.requeue(replacing(Slot::Map, 1, &[]), now);
    assert_eq!(next(&mut pending, now), None, "that was the last try");
}

#[test]
fn a_write_that_failed_at_startup_is_retried_silently() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    state.write_later(Slot::Epoch, b"epoch");
    let store = Store::start(state, |slot, _, _| assert_eq!(slot, Slot::Ballot)).expect("a thread");
    store.write(replacing(Slot::Ballot, 1, b"ballot"));

    let path = dir.path().join("epoch.slot");
    let end = Instant::now() + 30 * RETRY_DELAY;
    while !path.exists() && Instant::now() < end {
        thread::sleep(Duration::from_millis(10));
    }
    assert!(path.exists());
}

#[test]
fn a_failing_member_map_write_does_not_block_ballot_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    std::fs::create_dir(dir.path().join("map.new")).expect("created");
    let (sender, results) = channel();
    let on_result = move |slot, _, written: Result<(), _>| {
        sender.send((slot, written.is_ok())).expect("the test listens");
    };
    let store = Store::start(state, on_result).expect("a thread");

    store.write(replacing(Slot::Map, 1, b"map"));
    assert_eq!(results.recv(), Ok((Slot::Map, false)), "the failed write is reported");
    store.write(replacing(Slot::Map, 2, b"map"));
    store.write(replacing(Slot::Ballot, 1, b"ballot"));
    assert_eq!(results.recv_timeout(30 * RETRY_DELAY), Ok((Slot::Ballot, true)));
}

#[test]
fn dropping_the_store_flushes_the_latest_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    let store = Store::start(state, |_, _, written| written.expect("written")).expect("a thread");
    for serial in 1..=100_u64 {
        store.write(replacing(Slot::Ballot, serial, &serial.to_le_bytes()));
    }
    drop(store);

    let state = StateDir::open(dir.path(), NodeId(1)).expect("the lock is released");
    assert_eq!(state.restore().expect("readable"), vec![(Slot::Ballot, 100_u64.to_le_bytes().to_vec())]);
}

#[test]
fn failed_write_is_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    // A directory at the path of the temporary file makes the write fail.
    let obstacle = dir.path().join("seen-set.new");
    std::fs::create_dir(&obstacle).expect("created");
    let (sender, results) = channel();
    let on_result = move |_, serial, written: Result<(), _>| {
        sender.send((serial, written.is_ok())).expect("the test listens");
    };
    let store = Store::start(state, on_result).expect("a thread");

    store.write(replacing(Slot::SeenSet, 1, b"one"));
    assert_eq!(results.recv(), Ok((1, false)));

    store.write(replacing(Slot::SeenSet, 2, b"two"));
    std::fs::remove_dir(&obstacle).expect("removed");
    assert_eq!(results.recv(), Ok((2, true)), "the newer content is written, the older one dropped");

    std::fs::create_dir(&obstacle).expect("created");
    store.write(replacing(Slot::SeenSet, 3, b"three"));
    assert_eq!(results.recv(), Ok((3, false)));
    drop(store);
    assert!(results.recv().is_err(), "the drop does not wait for the disk");
}

/// A slot and the result of writing it.
#[cfg(unix)]
type WriteResult = (Slot, Result<(), String>);

/// Starts a store on a directory with an owner and an epoch. Also returns a receiver of the write
/// results.
#[cfg(unix)]
fn store_in(dir: &std::path::Path) -> (Store, std::sync::mpsc::Receiver<WriteResult>) {
    let state = StateDir::open(dir, NodeId(1)).expect("opens");
    for slot in [Slot::Generations, Slot::Epoch] {
        state.write(slot, b"old").expect("written");
    }
    let (sender, results) = channel();
    let on_result = move |slot, _, written: Result<(), StateError>| {
        let _ = sender.send((slot, written.map_err(|error| error.to_string())));
    };
    (Store::start(state, on_result).expect("a thread"), results)
}

#[cfg(unix)]
#[test]
fn deleted_files_are_rewritten() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("state");
    let (store, results) = store_in(&path);
    store.write(replacing(Slot::Ballot, 1, b"ballot"));
    assert_eq!(results.recv(), Ok((Slot::Ballot, Ok(()))));

    std::fs::remove_dir_all(&path).expect("removed");
    store.write(replacing(Slot::Roster, 1, b"roster"));
    let (_, result) = results.recv().expect("a report");
    let error = result.expect_err("files were lost");
    assert!(error.contains("lost life.slot, epoch.slot, ballot.slot while"), "{error}");
    assert_eq!(results.recv(), Ok((Slot::Roster, Ok(()))));
    assert!(StateDir::open(&path, NodeId(1)).is_err(), "the directory is locked again");

    drop(store);
    assert!(results.recv().is_err(), "reported only once");
    let slots = StateDir::open(&path, NodeId(1)).and_then(|state| state.restore()).expect("readable");
    let slots: Vec<_> = slots.iter().map(|(slot, bytes)| (*slot, bytes.as_slice())).collect();
    let expected: [(_, &[u8]); 4] = [
        (Slot::Epoch, b"old"),
        (Slot::Roster, b"roster"),
        (Slot::Ballot, b"ballot"),
        (Slot::Generations, b"old"),
    ];
    assert_eq!(slots, expected);
}

#[cfg(unix)]
#[test]
fn directory_taken_over_by_another_process_is_not_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("state");
    let (store, results) = store_in(&path);

    std::fs::remove_dir_all(&path).expect("removed");
    let other = StateDir::open(&path, NodeId(1)).expect("the lock is free");
    store.write(replacing(Slot::Ballot, 1, b"ballot"));
    let (_, result) = results.recv().expect("a report");
    assert!(result.expect_err("refused").contains("in use by another process"));
    assert_eq!(other.restore().expect("readable"), vec![]);

    drop(other);
    let other = StateDir::open(&path, NodeId(2)).expect("the lock is free");
    other.write(Slot::Generations, &bruit_core::Generations::default().bytes()).expect("written");
    drop(other);
    drop(store);
    assert!(results.recv().is_err(), "reported only once");
    let slots = StateDir::open(&path, NodeId(2)).and_then(|state| state.restore()).expect("readable");
    assert_eq!(slots.len(), 1, "the other member's directory is unchanged");
}

#[test]
fn the_previous_generations_files_are_archived_before_being_overwritten() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    state.write(Slot::Roster, b"old").expect("written");
    let (on_result, written) = channel();
    let store = Store::start(state, move |slot, serial, result| {
        on_result.send((slot, serial, result.is_ok())).expect("the test waits");
    });
    let store = store.expect("a thread");

    let generation = Generation(0xABCD << 16);
    store.archive(ArchiveTag::Generation(generation));
    store.write(replacing(Slot::Roster, 1, b"new"));
    assert_eq!(written.recv(), Ok((Slot::Roster, 1, true)));

    store.archive(ArchiveTag::Generation(generation));
    store.write(replacing(Slot::Roster, 2, b"newer"));
    assert_eq!(written.recv(), Ok((Slot::Roster, 2, true)));
    drop(store);

    let archive = std::fs::read(dir.path().join("roster.life-00000000abcd0000.slot")).expect("kept");
    assert!(archive.windows(3).any(|bytes| bytes == b"old"), "the first copy stays");
}

#[test]
fn a_slot_is_not_overwritten_while_its_archive_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
    state.write(Slot::Roster, b"old").expect("written");
    let (on_result, written) = channel();
    let store =
        Store::start(state, move |slot, serial, result| _ = on_result.send((slot, serial, result.is_ok())));
    let store = store.expect("a thread");

    // A directory can be neither linked nor read.
    let obstacle = dir.path().join(Slot::Map.file_name());
    std::fs::create_dir(&obstacle).expect("created");
    store.archive(ArchiveTag::Generation(Generation(1 << 16)));
    store.write(replacing(Slot::Roster, 1, b"new"));
    assert_eq!(written.recv(), Ok((Slot::Roster, 1, false)));

    store.write(replacing(Slot::Ballot, 1, b"promise"));
    assert_eq!(written.recv(), Ok((Slot::Ballot, 1, true)), "other slots do not wait");

    std::fs::remove_dir(&obstacle).expect("removed");
    assert_eq!(written.recv(), Ok((Slot::Roster, 1, true)));
}

#[test]
fn a_hung_write_keeps_the_state_directory_locked() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = || StateDir::open(dir.path(), NodeId(1));
    let (_release, hung) = channel::<()>();
    let mut store =
        Store::start(open().expect("the lock is free"), move |_, _, _| _ = hung.recv()).expect("a thread");
    store.write(replacing(Slot::Kv, 1, b"value"));

    assert!(!store.close(Duration::from_millis(50)));
    std::assert_matches!(open(), Err(StateError::Locked(_)));
}
