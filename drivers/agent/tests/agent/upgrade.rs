//! State directories of earlier releases. Each fixture has the directory of the voter `a` after a crash, with
//! the output of that release's `bruit kv export`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{Agent, wait_until};

fn fixture(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(release)
}

/// Returns a temporary directory in which the member `name` has a copy of a fixture's state.
fn copy_state(release: &str, source: &str, name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join(name);
    fs::create_dir(&state).expect("created");

    for file in fs::read_dir(fixture(release).join(source)).expect("listed").flatten() {
        fs::copy(file.path(), state.join(file.file_name())).expect("copied");
    }
    dir
}

/// Starts an agent on the state directory of an earlier release. Checks that the restored KV store and one
/// member map entry replicate to a new member.
fn assert_restores(release: &str, (key, value): (&str, &str)) {
    let dir = copy_state(release, "state-a", "a");
    let a = Agent::start_with(dir.path(), "a", &[], &["--cluster", "fixture"], "");
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &["--cluster", "fixture"], "");

    let export = fs::read(fixture(release).join("kv-export.jsonl")).expect("read");
    wait_until("the KV store", || (b.cli(&["kv", "export"]).stdout == export).then_some(()));
    wait_until("the map", || (b.cli(&["get", key]).stdout.trim_ascii() == value.as_bytes()).then_some(()));
    assert!(b.cli_ok(&["roster", "show"]).contains("[nodes.c]"), "only the stored roster names c");
}

#[test]
fn kv_store_is_restored_from_the_single_file_format() {
    assert_restores("1d98d4a", ("key-20", "value 20"));
}

#[test]
fn kv_store_is_restored_from_the_three_file_format() {
    assert_restores("2e71a09", ("role", "db"));
}

#[test]
fn state_with_stored_member_addresses_is_restored() {
    assert_restores("44b95e9", ("role", "db"));
}

#[test]
fn sole_voter_of_an_earlier_release_continues_its_lock_tokens() {
    let dir = copy_state("44b95e9", "state-sole", "s");
    let voter = Agent::start_with(dir.path(), "s", &[], &["--cluster", "sole", "--voters", "s"], "");

    let token = voter.cli_ok(&["lock", "job", "--", "sh", "-c", "echo $BRUIT_TOKEN"]);
    assert!(token.trim().parse::<u64>().expect("a token") > 1_798_404_643_731_013_633);
    assert_eq!(voter.cli_ok(&["kv", "get", "only"]).trim(), "here");
}
