//! Values that an environment file, a template or an editor has changed on their way to the agent.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::locks::lock;
use crate::support::{Agent, JsonLines, KillOnDrop, bruit, wait_until};

/// Returns the command for an agent that runs in `dir`, with these variables.
fn agent_in(dir: &Path, variables: &[(&str, &str)]) -> Command {
    let mut command = bruit();
    command.args(["agent", "--bind", "127.0.0.1:0", "--json", "--control"]).arg(dir.join("a.sock"));
    command.envs([("BRUIT_CLUSTER", "test"), ("BRUIT_NAME", "a")]).envs(variables.iter().copied());
    command.current_dir(dir).stdout(Stdio::piped());
    command
}

/// Returns the error of an agent that must refuse to start.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let mut child = KillOnDrop(command.stderr(Stdio::piped()).spawn().expect("the process starts"));
    let log = std::io::BufReader::new(child.0.stdout.take().expect("piped"));
    assert!(std::io::BufRead::lines(log).next().is_none(), "the agent has started: {command:?}");

    assert_eq!(child.0.wait().expect("the process exits").code(), Some(3), "{command:?}");
    std::io::read_to_string(child.0.stderr.take().expect("piped")).expect("valid UTF-8")
}

fn start(command: &mut Command) -> (KillOnDrop, JsonLines) {
    let mut child = command.spawn().expect("the process starts");
    let lines = JsonLines::of(&mut child);
    (KillOnDrop(child), lines)
}

#[track_caller]
fn wait_for_warning(lines: &JsonLines, source: &str) {
    lines.wait(source, |line| {
        line["level"] == "warn" && line["text"].as_str().is_some_and(|text| text.starts_with(source))
    });
}

#[test]
fn a_mistyped_path_is_refused_before_anything_is_created() {
    let dir = tempfile::tempdir().expect("a directory");
    for variable in ["BRUIT_STATE", "BRUIT_JOURNAL", "BRUIT_PEERS_FILE", "BRUIT_KEYRING", "BRUIT_CONFIG"] {
        for path in ["\"data\"", "data\r"] {
            let error = refusal(&mut agent_in(dir.path(), &[(variable, path)]));
            assert!(error.starts_with(&format!("bruit: {variable}: ")) && !error.contains('\r'), "{error}");
        }
    }

    let error = refusal(agent_in(dir.path(), &[]).arg("--state=~/data"));
    assert!(error.starts_with("bruit: --state: "), "{error}");
    assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 0);
}

#[test]
fn a_mistyped_path_that_exists_stays_in_use_with_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("\"data\"");
    fs::create_dir(&state).expect("created");

    let (_agent, lines) = start(&mut agent_in(dir.path(), &[("BRUIT_STATE", "\"data\"")]));
    wait_for_warning(&lines, "BRUIT_STATE: ");
    assert!(state.join("epoch.slot").exists());
}

#[test]
fn mistyped_labels_are_kept_with_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let variables = [
        ("BRUIT_CLUSTER", "shop  # checked"),
        ("BRUIT_NAME", "\"a\""),
        ("BRUIT_ZONE", "“eu”"),
        ("BRUIT_TAG", "role='db'"),
    ];

    let (_agent, lines) = start(&mut agent_in(dir.path(), &variables));
    assert_eq!(lines.wait("listening", |line| line["event"] == "listening")["name"], "\"a\"");
    for (variable, _) in variables {
        wait_for_warning(&lines, variable);
    }
}

#[test]
fn whitespace_around_a_number_or_a_keyword_is_ignored() {
    let dir = tempfile::tempdir().expect("a directory");
    let variables = [
        ("BRUIT_PRIORITY", "3 "),
        ("BRUIT_ELECT", "bully\r"),
        ("BRUIT_PRESET", " local"),
        ("BRUIT_ID", "7\n"),
        ("BRUIT_LOG_LEVEL", "info\r"),
    ];

    let (_agent, lines) = start(&mut agent_in(dir.path(), &variables));
    assert_eq!(lines.wait("listening", |line| line["event"] == "listening")["id"], "n7");
}

#[test]
fn a_mistyped_voter_list_cannot_start_a_new_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    for voters in ["\"a,b,c\"", "[a b c]", "a,b,c # voters"] {
        let error = refusal(&mut agent_in(dir.path(), &[("BRUIT_VOTERS", voters)]));
        assert!(error.starts_with("bruit: BRUIT_VOTERS: "), "{error}");
    }
}

const SHORT_LEASE: &str = "[election]\nlease = '600ms'\npatience = '75ms'\n";

#[test]
fn a_mistyped_voter_list_works_with_a_stored_or_received_roster() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = |name, join: &[&str], voters| {
        Agent::start_with(dir.path(), name, join, &["--voters", voters], SHORT_LEASE)
    };
    let first_run = start("a", &[], "a");
    assert!(lock(&first_run, &["job", "--", "true"]).status.success());
    drop(first_run);

    let a = start("a", &[], "\"a\"");
    let b = start("b", &[&a.addr], "\"a\"");
    for agent in [&a, &b] {
        wait_for_warning(&agent.lines, "--voters: ");
        assert!(lock(agent, &["job", "--", "true"]).status.success());
    }
}

#[test]
fn a_job_can_reach_its_agent_after_changing_the_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let _agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);

    let job = ["sh", "-c", "cd / && \"$0\" members", env!("CARGO_BIN_EXE_bruit")];
    let mut command = bruit();
    command.current_dir(dir.path()).args(["lock", "--control", "a.sock", "job", "--"]).args(job);
    let output = command.output().expect("the process runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_mistyped_voter_list_never_creates_the_first_roster() {
    let dir = tempfile::tempdir().expect("a directory");
    let seedless = Agent::start_with(dir.path(), "seed", &[], &["--elect", "lease"], SHORT_LEASE);
    let start = |name, voters| {
        Agent::start_with(dir.path(), name, &[&seedless.addr], &["--voters", voters], SHORT_LEASE)
    };

    // These two are a majority of their list, and would create its roster while the request waits.
    let mistyped = ["a", "b"].map(|name| start(name, "a,b,c\""));
    assert_eq!(lock(&mistyped[0], &["job", "--wait", "3s", "--", "true"]).status.code(), Some(125));
    let _correct = start("c", "c,a,b");

    let roster = wait_until("the roster", || {
        Some(mistyped[0].cli(&["roster", "show"])).filter(|output| output.status.success())
    });
    assert!(String::from_utf8_lossy(&roster.stdout).contains("[nodes.c]"), "{roster:?}");
}
