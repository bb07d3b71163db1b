//! End-to-end tests of encryption: key files, enabling and disabling encryption, and key errors.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::support::{Agent, bruit, wait_until};

/// Creates a key file, and returns its path and the id of its key.
pub(crate) fn keygen(dir: &Path, name: &str) -> (PathBuf, String) {
    let path = dir.join(name);
    let output = bruit().args(["keygen", "--add"]).arg(&path).output().expect("the process runs");
    let text = String::from_utf8(output.stdout).expect("valid UTF-8");
    let id = text.split(' ').nth(1).expect("added ID to FILE").to_owned();
    assert_eq!(text, format!("added {id} to {}\n", path.display()));
    (path, id)
}

pub(crate) fn start(dir: &Path, name: &str, join: &[&str], keyring: &Path) -> Agent {
    Agent::start_with(dir, name, join, &["--keyring", keyring.to_str().expect("valid UTF-8")], "")
}

/// The keys as `bruit keyring --json` lists them: the key, and the number of members that have it.
pub(crate) fn keys(agent: &Agent) -> Vec<(String, u64)> {
    let json: Value = serde_json::from_str(&agent.cli_ok(&["keyring", "--json"])).expect("JSON");
    let row = |key: &Value| {
        (key["key"].as_str().expect("an id").to_owned(), key["members"].as_u64().expect("a number"))
    };
    json["keyring"].as_array().expect("keys").iter().map(row).collect()
}

#[test]
fn only_members_with_the_encryption_key_can_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, id) = keygen(dir.path(), "keyring");
    let a = start(dir.path(), "a", &[], &file);
    let b = start(dir.path(), "b", &[&a.addr], &file);
    a.wait_member("up", "b");
    b.wait_member("up", "a");

    let members = a.cli_ok(&["members"]);
    assert!(
        members.lines().next().is_some_and(|head| head.ends_with("KEY")) && members.contains(&id),
        "{members}"
    );
    assert_eq!(a.cli_ok(&["keyring"]), format!("KEY       MEMBERS\n{id}  2 of 2\n"));

    let (other, other_id) = keygen(dir.path(), "other");
    let wrong_key = start(dir.path(), "c", &[&a.addr], &other);
    let unencrypted = Agent::start(dir.path(), "d", &[&a.addr]);
    let unknown = a.wait("another key", |line| line["event"] == "unknown-key");
    assert_eq!(unknown["key"], other_id.as_str());
    a.wait("no key", |line| line["event"] == "unsealed");
    assert_eq!(keys(&a), [(id, 2)]);

    let shown = a.cli_ok(&["keyring"]);
    let row = |addr: &str, key: &str| {
        let is_match = |line: &&str| line.starts_with(addr) && line.contains(key) && line.contains(" ago");
        shown.lines().filter(is_match).count()
    };
    assert_eq!((row(&wrong_key.addr, &other_id), row(&unencrypted.addr, "unsealed")), (1, 1), "{shown}");
    let json: Value = serde_json::from_str(&a.cli_ok(&["keyring", "--json"])).expect("JSON");
    let listed = json["strangers"].as_array().expect("a list");
    assert!(
        listed
            .iter()
            .any(|sender| sender["addr"] == wrong_key.addr.as_str() && sender["key"] == other_id.as_str())
    );

    // Once `c` has the right key, it is no longer listed as an unknown sender.
    fs::copy(&file, &other).expect("copied");
    a.wait_member("up", "c");
    assert!(!a.cli_ok(&["keyring"]).contains(&other_id));
}

#[test]
fn encryption_is_enabled_and_disabled_without_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = ["a", "b"].map(|name| dir.path().join(format!("{name}.keyring")));
    let write = |text: &str| {
        for file in &files {
            fs::write(file, text).expect("written");
            fs::set_permissions(file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("set");
        }
    };

    write("unsealed\n");
    let a = start(dir.path(), "a", &[], &files[0]);
    let b = start(dir.path(), "b", &[&a.addr], &files[1]);
    // `c` has no key, and can take part while the other members accept unencrypted traffic.
    let mut c = Agent::start(dir.path(), "c", &[&a.addr]);
    for (agent, other) in [(&a, "b"), (&a, "c"), (&b, "c")] {
        agent.wait_member("up", other);
    }
    assert_eq!(keys(&a), [("unsealed".to_owned(), 3)]);

    let (generated, id) = keygen(dir.path(), "made");
    let key = fs::read_to_string(generated).expect("read");
    write(&format!("{key}unsealed\n"));
    let listed = |agent: &Agent, expected: &[(&str, u64)]| {
        let expected: Vec<_> = expected.iter().map(|(key, members)| ((*key).to_owned(), *members)).collect();
        wait_until("the keys are listed", || (keys(agent) == expected).then_some(()));
    };
    listed(&a, &[(&id, 2), ("unsealed", 3)]);
    listed(&b, &[(&id, 2), ("unsealed", 3)]);
    assert!(a.cli_ok(&["keyring"]).contains("missing on: c"));

    assert!(c.cli_ok(&["leave"]).starts_with("left"));
    assert_eq!(c.wait_exit(), Some(0));
    a.wait_member("left", "c");
    assert!(a.cli_ok(&["keyring"]).contains("delete this line"));

    write(&key);
    listed(&a, &[(&id, 2)]);
    listed(&b, &[(&id, 2)]);

    // The agents reload at different times, so both must accept unencrypted traffic before one drops the key.
    write(&format!("{key}unsealed\n"));
    listed(&a, &[(&id, 2), ("unsealed", 2)]);
    listed(&b, &[(&id, 2), ("unsealed", 2)]);

    write("unsealed\n");
    listed(&a, &[("unsealed", 2)]);
    assert!(a.cli_ok(&["ping", "b"]).contains("responded in"));

    a.signal("INT");
    b.wait("the end", |line| {
        assert_ne!(line["event"], "down", "a member was marked down: {line}");
        line["event"] == "left" && line["member"]["name"] == "a"
    });
}

#[test]
fn invalid_key_file_is_fatal_only_at_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, id) = keygen(dir.path(), "keyring");
    let refused = |path: &Path| {
        let mut command = bruit();
        command.args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0"]).env("BRUIT_KEYRING", path);
        let output = command.output().expect("the process runs");
        assert_eq!(output.status.code(), Some(if path.exists() { 3 } else { 1 }), "a file may appear later");
        String::from_utf8(output.stderr).expect("valid UTF-8")
    };

    assert!(refused(&dir.path().join("missing")).contains("cannot read"));
    let set =
        |mode| fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(mode)).expect("set");
    set(0o644);
    assert!(refused(&file).contains("by every user: chmod 600"));
    set(0o600);

    let a = start(dir.path(), "a", &[], &file);
    fs::write(&file, "too short").expect("written");
    let warning = a.wait("the trouble", |line| line["event"] == "trouble");
    let text = warning["text"].as_str().expect("a string");
    assert!(
        text.ends_with(
            "line 1: a key has 44 characters of base64, this one has 9; the previous keys stay in use"
        ),
        "{text}"
    );
    assert_eq!(keys(&a), [(id, 1)]);
}

// A journal contains no encryption keys (rule F7).
#[test]
fn encrypted_journal_replays_only_with_its_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, id) = keygen(dir.path(), "keyring");
    let journal = dir.path().join("journal");
    let journal = journal.to_str().expect("valid UTF-8");
    let file = file.to_str().expect("valid UTF-8");
    let mut a = Agent::start_with(dir.path(), "a", &[], &["--keyring", file, "--journal", journal], "");
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &["--keyring", file], "");
    a.wait_member("up", "b");
    b.wait_member("up", "a");
    a.signal("INT");
    assert_eq!(a.wait_exit(), Some(0));

    let replay =
        |more: &[&str]| bruit().args(["replay", journal]).args(more).output().expect("the process runs");
    let without = replay(&[]);
    assert_eq!(without.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&without.stderr).contains(&id));

    let with = replay(&["--events", "--keyring", file]);
    let text = String::from_utf8(with.stdout).expect("valid UTF-8");
    assert!(text.contains("replayed with identical actions") && text.contains(": join "), "{text}");
}
