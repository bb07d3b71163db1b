//! Starts on copies of a state directory, on the real file system.

use std::fs;
use std::path::Path;

use bruit_core::Slot;

use super::{open_as, start};
use crate::base::trouble::Trouble;
use crate::disk::state::Restored;

/// The size of a register log without entries, and the place of its flag `may_be_rolled_back`.
const LOG_BYTES: usize = 65;
const ROLLED_BACK_AT: usize = 8;

/// Returns a directory with a register log, saved votes and remembered members, unless this file system has no
/// birth times.
fn used_directory() -> Option<tempfile::TempDir> {
    let dir = tempfile::tempdir().expect("a directory");
    fs::metadata(dir.path()).expect("it exists").created().ok()?;
    start(dir.path(), "orders", "a").expect("the node starts");

    let state = open_as(dir.path(), "a");
    for slot in [Slot::RegistersLog, Slot::Locks, Slot::Members] {
        state.write(slot, &[0; LOG_BYTES]).expect("written");
    }
    Some(dir)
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
    assert_eq!([Slot::Locks, Slot::Members].map(|slot| content(slot).is_some()), [is_trusted; 2]);
    (is_trusted, damaged.iter().any(|trouble| matches!(trouble, Trouble::Copied { .. })))
}

#[test]
fn original_is_trusted_after_restarts_and_under_another_path() {
    let Some(dir) = used_directory() else { return };
    assert_eq!([verdict(dir.path()), verdict(dir.path())], [(true, false); 2]);

    let parent = tempfile::tempdir().expect("a directory");
    let moved = parent.path().join("moved");
    fs::rename(dir.path(), &moved).expect("moved");
    assert_eq!(verdict(&moved), (true, false));
}

#[test]
fn copy_is_reported_once_and_stays_distrusted() {
    let Some(dir) = used_directory() else { return };
    let backup = backup_of(dir.path());

    assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true), (false, false)]);
    assert_eq!(verdict(dir.path()), (true, false));
}

#[test]
fn backup_that_overwrites_the_files_in_place_is_a_copy() {
    let Some(dir) = used_directory() else { return };
    let backup = backup_of(dir.path());
    assert_eq!(verdict(dir.path()), (true, false));

    copy(backup.path(), dir.path());
    assert_eq!(verdict(dir.path()), (false, true));
}

#[test]
fn copy_stays_a_copy_until_its_marked_log_and_a_new_identity_are_written() {
    for blocked in ["registers-log.new", "identity.new"] {
        let Some(dir) = used_directory() else { return };
        let backup = backup_of(dir.path());

        fs::create_dir(backup.path().join(blocked)).expect("created");
        assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true); 2], "{blocked}");

        fs::remove_dir(backup.path().join(blocked)).expect("removed");
        assert_eq!([verdict(backup.path()), verdict(backup.path())], [(false, true), (false, false)]);
    }
}

#[test]
fn running_member_rewrites_a_missing_identity() {
    let Some(dir) = used_directory() else { return };
    fs::remove_file(dir.path().join("identity")).expect("removed");

    open_as(dir.path(), "a").ensure_identity().expect("written");
    assert_eq!(verdict(backup_of(dir.path()).path()), (false, true));
}
