//! End-to-end tests of encryption key rotation.

use std::fs;

use crate::keyring::{keygen, keys, start};
use crate::support::{Agent, wait_until};

#[test]
#[ignore = "long"]
fn rotation_distributes_a_new_key_to_all_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, old) = keygen(dir.path(), "a.keyring");
    let files = ["b", "c"].map(|name| dir.path().join(format!("{name}.keyring")));
    for file in &files {
        fs::copy(&first, file).expect("copied");
    }

    let a = start(dir.path(), "a", &[], &first);
    let b = start(dir.path(), "b", &[&a.addr], &files[0]);
    let mut c = start(dir.path(), "c", &[&a.addr], &files[1]);
    for (agent, other) in [(&a, "b"), (&a, "c"), (&b, "c")] {
        agent.wait_member("up", other);
    }
    c.signal("KILL");
    c.wait_exit();
    a.wait_member("down", "c");

    let text = b.cli_ok(&["keyring", "rotate"]);
    let new = text.split([' ', ',']).nth(1).expect("generated ID").to_owned();
    assert!(text.contains(&format!("which replaces {old}\n2 of 2 live members have it\n")), "{text}");
    let line = fs::read_to_string(&first).expect("read");
    assert!(line.contains(&format!("  replaces {old} since 20")), "the others write it into their files");

    // `c` was down during the rotation. It rejoins with the old key, and receives the new key.
    let restarted = start(dir.path(), "c", &[&a.addr], &files[1]);
    restarted.wait_member("up", "a");
    wait_until("all have the new key", || (keys(&a) == [(new.clone(), 3), (old.clone(), 3)]).then_some(()));
}

#[test]
fn rotation_without_a_key_file_is_refused_with_a_remedy() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let refused = a.cli(&["keyring", "rotate"]);
    assert_eq!(refused.status.code(), Some(1));
    let text = String::from_utf8(refused.stderr).expect("valid UTF-8");
    assert!(text.contains("has no key file") && text.contains("bruit keygen --add"), "{text}");
}
