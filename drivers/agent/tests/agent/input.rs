//! Oversized input, non-Latin text, and inherited signal dispositions.

use crate::support::{Agent, bruit};

#[test]
fn oversized_input_gets_a_short_refusal() {
    let dir = tempfile::tempdir().expect("a directory");
    let line = dir.path().join("line.toml");
    std::fs::write(&line, "x".repeat(100_000)).expect("written");

    for (args, reason) in [
        (["config", "--check", "/dev/zero"], "input too large"),
        (["roster", "set", "/dev/zero"], "input too large"),
        (["kv", "import", "/dev/zero"], "line too long"),
        (["config", "--check", line.to_str().expect("valid UTF-8")], "characters omitted"),
    ] {
        let output = bruit()
            .args(args)
            .arg("--control")
            .arg(dir.path().join("none"))
            .output()
            .expect("the process runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(3) && text.contains(reason) && text.len() < 4_000,
            "{args:?}: {text}"
        );
    }
}

#[test]
fn escaping_of_output_preserves_unicode_combining_marks() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_socket, seed) = crate::support::silent_socket();
    let a = Agent::start_with_args(dir.path(), "a", &[&seed], &["--voters", "मुंबई,\u{1b}[31m"]);
    let status = a.cli_ok(&["status"]);
    assert!(status.contains("मुंबई, \\u{1b}[31m"), "{status}");
    let refusal = String::from_utf8(a.cli(&["delete", "मुंबई\u{1b}"]).stderr).expect("valid UTF-8");
    assert!(refusal.contains("\"मुंबई\\u{1b}\""), "{refusal}");
}

#[test]
#[cfg(target_os = "linux")]
fn query_handler_works_when_the_agent_inherits_an_ignored_sigchld() {
    use std::process::Stdio;

    use crate::support::{JsonLines, KillOnDrop, command};

    let dir = tempfile::tempdir().expect("a directory");
    let control = dir.path().join("a.sock");
    let mut shell = command("bash");
    shell.args(["-c", "trap '' CHLD; exec \"$@\"", "bash", env!("CARGO_BIN_EXE_bruit"), "agent", "--json"]);
    shell.args(["--cluster", "test", "--bind", "127.0.0.1:0", "--on-query", "ping=echo pong", "--control"]);
    let mut agent =
        KillOnDrop(shell.arg(&control).stdout(Stdio::piped()).spawn().expect("the process starts"));
    let lines = JsonLines::of(&mut agent.0);
    lines.wait("the start", |line| line["event"] == "up");

    let output =
        bruit().args(["query", "ping", "--control"]).arg(&control).output().expect("the process runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("pong"), "{output:?}");
}

#[test]
#[ignore = "long"]
fn oversized_passphrase_is_truncated_with_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("passphrase");
    let [fitting, long] = [4_096, 4_097].map(|len| {
        std::fs::write(&path, "x".repeat(len) + "\n").expect("written");
        let input = std::fs::File::open(&path).expect("opened");
        bruit()
            .args(["keygen", "--passphrase", "--cluster", "test"])
            .stdin(input)
            .output()
            .expect("the process runs")
    });

    assert!(long.status.success() && long.stdout == fitting.stdout, "{long:?}");
    assert!(String::from_utf8_lossy(&long.stderr).contains("passphrase truncated"));
    assert!(!String::from_utf8_lossy(&fitting.stderr).contains("passphrase truncated"));
}
