//! The note in the lock file, as the writer threads maintain it on a disk that fails or hangs.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use bruit_core::{NodeId, Slot};

use super::fake_disk::FakeDisk;
use super::open;
use crate::disk::state::{StateDir, StateError};
use crate::disk::writer::{STALL_MAX, Store};

/// Opens a directory for boot 1.
fn start(disk: &FakeDisk, path: &Path) -> StateDir {
    let state = StateDir::open_on(Arc::new(disk.clone()), path.to_owned(), NodeId(7)).expect("opened");
    state.succeed_predecessor(1);
    state
}

fn noted_boot(path: &Path) -> Option<u64> {
    open(path).succeed_predecessor(9).map(|predecessor| predecessor.boot)
}

#[test]
fn hung_stop_note_neither_blocks_the_stop_nor_counts_as_a_failed_slot() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = FakeDisk::default();
    let mut store = Store::start(start(&disk, dir.path()), |_, _, _| {}).expect("threads");
    let (_thaw, frozen) = channel();
    disk.state().note_hangs_until = Some(frozen);
    store.write(bruit_core::SlotWrite::replacing(Slot::Locks, 1, b"votes".to_vec()));

    let unwritten = store.unwritten.clone();
    let (done, result) = channel();
    thread::spawn(move || {
        let has_closed = store.close(Duration::from_secs(1));
        drop(store);
        done.send(has_closed)
    });

    assert_eq!(result.recv_timeout(STALL_MAX), Ok(false));
    assert!(unwritten.slots().is_empty());
    std::assert_matches!(StateDir::open(dir.path(), NodeId(7)), Err(StateError::Locked(_)));
}

#[test]
fn member_without_saved_votes_stops_without_a_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = FakeDisk::default();
    let store = Store::start(start(&disk, dir.path()), |_, _, _| {}).expect("threads");

    let operations = disk.state().operations;
    drop(store);
    assert_eq!(disk.state().operations, operations);
    assert_eq!(noted_boot(dir.path()), Some(1));
}

// Rule E28.
#[test]
fn withdrawn_note_returns_only_if_the_last_boot_has_left() {
    for (last_boot, expected) in [(1, Some(1)), (2, None)] {
        let dir = tempfile::tempdir().expect("a directory");
        let state = start(&FakeDisk::default(), dir.path());
        state.request_withdrawal();
        state.withdraw_note_if_due().expect("withdrawn");
        state.on_votes_saved();

        state.set_boot(last_boot);
        state.ensure_locked().expect("locked");
        state.close();
        assert_eq!(noted_boot(dir.path()), expected);
    }
}

#[test]
fn failed_withdrawal_does_not_count_until_a_retry_succeeds() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = FakeDisk::default();
    let state = start(&disk, dir.path());
    state.request_withdrawal();

    disk.state().is_read_only = true;
    assert!(state.withdraw_note_if_due().is_err() && !state.is_note_withdrawn());
    disk.state().is_read_only = false;
    assert!(state.withdraw_note_if_due().is_ok() && state.is_note_withdrawn());
}

#[test]
fn note_that_was_never_written_needs_no_disk_for_its_withdrawal() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = FakeDisk::default();
    disk.state().is_read_only = true;
    let state = start(&disk, dir.path());

    state.request_withdrawal();
    assert!(state.withdraw_note_if_due().is_ok() && state.is_note_withdrawn());
}
