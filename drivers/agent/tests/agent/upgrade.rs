//! State directories of earlier releases. Each fixture is the directory of the voter `a` after a crash, with
//! the output of that release's `bruit kv export`.

use std::fs;
use std::path::Path;

use crate::support::{Agent, wait_until};

/// Starts an agent on the state directory of an earlier release. Checks that the restored KV store and one
/// member map entry replicate to a new member.
fn assert_restores(release: &str, (key, value): (&str, &str)) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(release);
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("a");
    fs::create_dir(&state).expect("created");
    for file in fs::read_dir(fixture.join("state-a")).expect("listed").flatten() {
        fs::copy(file.path(), state.join(file.file_name())).expect("copied");
    }

    let a = Agent::start_with(dir.path(), "a", &[], &["--cluster", "fixture"], "");
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &["--cluster", "fixture"], "");

    let export = fs::read(fixture.join("kv-export.jsonl")).expect("read");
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
