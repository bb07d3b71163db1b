//! Starts on copies of a state directory, on the real file system.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::quorum::Roster;
use bruit_core::{NodeId, Slot};

use super::fake_disk::FakeDisk;
use super::{open_as, start};
use crate::base::trouble::Trouble;
use crate::disk::state::{Restored, StateDir};

/// The size of a register log without entries, and the place of its flag `may_be_rolled_back`.
const LOG_BYTES: usize = 65;
const ROLLED_BACK_AT: usize = 8;

/// Where the roster slot has the mark of a copy.
const COPY_MARK_AT: usize = 4;

/// Returns a directory with a register log, a roster, and the slots that a copy discards.
fn used_directory() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    start(dir.path(), "orders", "a").expect("the node starts");
    assert!(dir.path().join("identity").exists(), "these tests need a TMPDIR with birth times");

    let state = open_as(dir.path(), "a");
    for slot in [Slot::RegistersLog, Slot::Locks, Slot::Members, Slot::Founders] {
        state.write(slot, &[0; LOG_BYTES]).expect("written");
    }
    state
        .write(Slot::Roster, &[&[0, 16, 0, 0], &*Roster::of_voters(["a"]).bytes()].concat())
        .expect("written");
    dir
}

/// Replaces one file as `rsync -a` does: with a new one that has the former modification time.
fn restore_file(path: &Path) {
    let modified = fs::metadata(path).and_then(|file| file.modified()).expect("it exists");
    let temp = path.with_extension("restored");

    // File times advance only with the kernel's tick.
    std::thread::sleep(Duration::from_millis(20));
    fs::copy(path, &temp).expect("copied");
    fs::File::options().write(true).open(&temp).and_then(|file| file.set_modified(modified)).expect("set");
    fs::rename(temp, path).expect("renamed");
}

/// Copies the files, and overwrites existing ones in place.
fn copy(from: &Path, to: &Path) {
    for file in fs::read_dir(from).expect("listed").map(|file| file.expect("a file")) {
        fs::copy(file.path(), to.join(file.file_name())).expect("copied");
    }
}

fn backup_of(dir: &Path) -> tempfile::TempDir {
    let backup = tempfile::tempdir().expect("a directory");
    copy(dir, backup.path());
    backup
}

/// Starts a member, and returns whether it trusts its state and whether it has reported a copy.
fn verdict(dir: &Path) -> (bool, bool) {
    let Restored { slots, damaged, .. } = start(dir, "orders", "a").expect("the node starts");
    let content = |wanted| slots.iter().find(|(slot, _)| *slot == wanted).map(|(_, content)| content);

    let is_trusted = content(Slot::RegistersLog).expect("the log stays")[ROLLED_BACK_AT] == 0;
    assert_eq!(content(Slot::Roster).expect("the roster stays")[COPY_MARK_AT] == 0, is_trusted);
    assert_eq!(
        [Slot::Locks, Slot::Members, Slot::Founders].map(|slot| content(slot).is_some()),
        [is_trusted; 3]
    );
    (is_trusted, damaged.iter().any(|trouble| matches!(trouble, Trouble::Copied { .. })))
}

#[test]
fn original_is_trusted_after_restarts_and_under_another_path() {
    let dir = used_directory();
    assert_eq!([verdict(dir.path()), verdict(dir.path())], [(true, false); 2]);

    let parent = tempfile::tempdir().expect("a directory");
    let moved = parent.path().join("moved");
    fs::rename(dir.path(), &moved).expect("moved");
    assert_eq!(verdict(&moved), (true, false));
}

#[test]
fn copy_is_reported_once_and_stays_distrusted() {
    let dir = used_directory();
    let backup = backup_of(dir.path());

    assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true), (false, false)]);
    assert_eq!(verdict(dir.path()), (true, false));
}

#[test]
fn backup_that_overwrites_the_files_in_place_is_a_copy() {
    let dir = used_directory();
    let backup = backup_of(dir.path());
    assert_eq!(verdict(dir.path()), (true, false));

    copy(backup.path(), dir.path());
    assert_eq!(verdict(dir.path()), (false, true));
}

#[test]
fn copy_stays_a_copy_until_its_marks_and_a_new_identity_are_written() {
    for blocked in ["registers-log.new", "roster.new", "identity.new"] {
        let dir = used_directory();
        let backup = backup_of(dir.path());

        fs::create_dir(backup.path().join(blocked)).expect("created");
        assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true); 2], "{blocked}");

        fs::remove_dir(backup.path().join(blocked)).expect("removed");
        assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true), (false, false)]);
    }
}

#[test]
fn running_member_rewrites_a_missing_identity() {
    let dir = used_directory();
    fs::remove_file(dir.path().join("identity")).expect("removed");

    open_as(dir.path(), "a").ensure_identity().expect("written");
    assert_eq!(verdict(backup_of(dir.path()).path()), (false, true));
}

#[test]
fn one_restored_file_marks_a_copy_and_only_once() {
    for slot in [Slot::RegistersLog, Slot::Roster] {
        let dir = used_directory();
        restore_file(&dir.path().join(slot.file_name()));
        assert_eq!([verdict(dir.path()), verdict(dir.path())], [(false, true), (false, false)], "{slot:?}");
    }
}

#[test]
fn restored_file_that_is_never_rewritten_counts_only_once() {
    let dir = used_directory();
    open_as(dir.path(), "a").write(Slot::Ballot, &[0; 8]).expect("written");
    restore_file(&dir.path().join(Slot::Ballot.file_name()));

    assert_eq!([verdict(dir.path()), verdict(dir.path())], [(false, true), (false, false)]);
}

#[test]
fn backup_of_a_running_member_that_overwrites_its_later_writes_is_a_copy() {
    let dir = used_directory();
    let mut state = open_as(dir.path(), "a");
    state.take_over("orders", "a").expect("the directory is usable");
    let backup = backup_of(dir.path());

    state.write(Slot::RegistersLog, &[0; LOG_BYTES + 1]).expect("written");
    state.close();
    copy(backup.path(), dir.path());
    assert_eq!(verdict(dir.path()), (false, true));
}

#[test]
fn only_a_file_system_without_birth_times_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_reported = |mut state: StateDir| {
        state.take_over("orders", "a").expect("the directory is usable");
        state.cannot_recognise_copies()
    };

    let without = StateDir::open_on(Arc::new(FakeDisk::default()), dir.path().into(), NodeId(7));
    assert!(is_reported(without.expect("it opens")));
    assert!(!is_reported(open_as(dir.path(), "a")));
}

#[test]
fn file_that_is_restored_under_a_running_member_marks_a_copy() {
    let dir = used_directory();
    let mut state = open_as(dir.path(), "a");
    state.take_over("orders", "a").expect("the directory is usable");

    state.write(Slot::Ballot, &[0; 8]).expect("written");
    restore_file(&dir.path().join(Slot::Ballot.file_name()));
    state.close();
    assert_eq!(verdict(dir.path()), (false, true));
}
