//! `export` and `import`, which follow the same rules for the KV store and the registers.

use std::fs;
use std::process::Output;

use serde_json::json;

use crate::protocol::dev_agent;
use crate::registers::assert_outcome;
use crate::support::{Agent, wait_until};

fn import(agent: &Agent, store: &str, backup: &str, options: &[&str]) -> Output {
    let file = agent.control.with_extension("jsonl");
    fs::write(&file, backup).expect("written");
    agent.cli(&[&[store, "import", file.to_str().expect("a UTF-8 path")], options].concat())
}

/// Returns a backup of 100 keys with this prefix, each with `bytes` in its key and value together.
fn entries(prefix: char, bytes: usize) -> String {
    let line = |number| json!({ "key": format!("{prefix}{number:02}"), "value": "x".repeat(bytes - 3) });
    (0..100).map(|number| line(number).to_string() + "\n").collect()
}

#[test]
fn every_exported_key_can_be_imported_and_deleted() {
    let (_dir, agent) = dev_agent();
    let keys = ["", "\0\r\n", "\u{feff}\u{2028}", &"\u{1}".repeat(255)];
    let backup = keys.map(|key| json!({ "key": key, "value": key }).to_string()).join("\n");

    for store in ["kv", "register"] {
        assert_outcome(&import(&agent, store, &backup, &[]), 0, "4 keys");
        assert_outcome(&import(&agent, store, &agent.cli_ok(&[store, "export"]), &[]), 0, "4 keys");

        assert_outcome(&agent.cli(&[store, "delete", "", "--prefix"]), 3, "the key is empty");
        agent.cli_ok(&[store, "delete", ""]);
        assert_outcome(&agent.cli(&[store, "delete", "\u{1}", "--prefix"]), 0, "deleted");
        assert_eq!(agent.cli_ok(&[store, "export"]).lines().count(), 2);
    }
}

#[test]
fn an_import_fills_the_quota_exactly_or_writes_nothing() {
    // Both quotas hold 200 entries of 450 bytes. Only the leader has the smaller register quota.
    let dir = tempfile::tempdir().expect("a directory");
    let shared = "[election]\nlease = '1s'\npatience = '125ms'\n[store]\nquota_bytes = 96400\n[registers]\ntimeout = '20s'\n";
    let leader =
        Agent::start_with(dir.path(), "a", &[], &["--voters", "a"], &format!("{shared}quota_bytes = 94800"));
    let agent =
        Agent::start_with(dir.path(), "b", &[&leader.addr], &["--voters", "a", "--priority", "0"], shared);
    wait_until("the registers serve", || {
        agent.cli(&["register", "delete", "k"]).status.success().then_some(())
    });

    for store in ["kv", "register"] {
        assert_outcome(&import(&agent, store, &entries('z', 800), &[]), 0, "100 keys");
        assert_outcome(&import(&agent, store, &entries('a', 101), &[]), 1, "import too large");

        // This file fits only if its last keys shrink first.
        let swapped = entries('a', 800) + &entries('z', 100);
        assert_outcome(&import(&agent, store, &swapped, &["--if-absent"]), 1, "import too large");
        assert_eq!(agent.cli_ok(&[store, "export", "a"]), "");
        assert_outcome(&import(&agent, store, &swapped, &[]), 0, "200 keys");
        assert_outcome(&import(&agent, store, &agent.cli_ok(&[store, "export"]), &[]), 0, "200 keys");
    }
    assert_outcome(&leader.cli(&["health"]), 0, "registers nearly full: 94800 bytes");
    assert_outcome(&agent.cli(&["health"]), 0, "of at most 96400 bytes in the KV store");
}
