//! End-to-end tests of membership (crashes, leaves and restarts), the basic commands and journal replay.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::{
    Agent, JsonLines, agent_command, bruit, cluster_name, silent_socket, start_pair,
    start_pair_without_config,
};

#[test]
fn each_change_of_a_members_state_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut b = Agent::start(dir.path(), "b", &[&a.addr]);
    let mut c = Agent::start(dir.path(), "c", &[&a.addr]);
    a.wait_member("up", "b");
    a.wait_member("up", "c");
    b.wait_member("up", "c");

    c.signal("KILL");
    assert_eq!(c.wait_exit(), None);
    a.wait_member("down", "c");
    b.wait_member("down", "c");
    let why = a.cli_ok(&["why", "c"]);
    assert!(why.contains("declared down"), "{why}");

    let restarted = Agent::start(dir.path(), "c", &[&b.addr]);
    assert!(restarted.epoch > c.epoch);
    let up = a.wait_member("up", "c");
    let incarnation = up["member"]["incarnation"].as_str().expect("a string");
    assert!(
        incarnation.starts_with(&format!("{}.", restarted.epoch)),
        "{incarnation} of {}",
        restarted.epoch
    );
    b.wait_member("up", "c");

    b.signal("INT");
    assert_eq!(b.wait_exit(), Some(0));
    b.wait("departed", |line| line["event"] == "departed" && line["acknowledged"] == true);
    a.wait_member("left", "b");
    restarted.wait_member("left", "b");
    assert!(!b.control.exists());
}

#[test]
fn basic_commands_print_the_expected_output_and_exit_codes() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut b = Agent::start(dir.path(), "b", &[]);
    assert_eq!(a.cli_ok(&["join", &b.addr, "--wait", "30s"]), format!("reached    {}: b\n", b.addr));
    a.wait_member("up", "b");

    // The route to a member is unknown until the member has responded to a probe.
    let probed = (0..200).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        !a.cli_ok(&["members"]).contains("not known yet")
    });
    assert!(probed, "b answers");

    let members = a.cli_ok(&["members"]);
    assert!(members.starts_with("NAME  STATE  ADDRESS") && members.contains("this agent"), "{members}");
    assert!(members.lines().all(|line| line.chars().count() <= 60), "{members}");
    assert!(a.cli_ok(&["members", "--long"]).contains("INCARNATION"));
    let json: Value = serde_json::from_str(&a.cli_ok(&["members", "--json"])).expect("JSON");
    assert_eq!(json["members"].as_array().map(Vec::len), Some(2));
    assert!(members.contains("REACHED\n") && members.trim_end().ends_with("direct"), "{members}");
    assert_eq!(
        (&json["members"][0]["route"], &json["members"][1]["route"]),
        (&Value::Null, &"direct".into())
    );

    assert!(a.cli_ok(&["ping", "b"]).contains("responded in"));
    assert_eq!(a.cli_ok(&["peers", "add", &b.addr]), "");
    assert!(a.cli_ok(&["peers", "list"]).contains(&b.addr));
    assert!(a.cli_ok(&["stats"]).contains("datagrams_sent"));
    assert!(
        a.cli_ok(&["stats", "--format", "prometheus"])
            .contains(&format!("bruit_members_alive{{cluster=\"{}\",node=\"a\"}} 2", cluster_name()))
    );
    let json: Value = serde_json::from_str(&a.cli_ok(&["stats", "--format", "json"])).expect("JSON");
    assert_eq!(json["stats"]["name"], "a");

    let refused = a.cli(&["ping", "nobody"]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("nobody"));
    assert_eq!(a.cli(&["why", "b"]).status.code(), Some(1));
    assert_eq!(a.cli(&["join", "nonsense"]).status.code(), Some(1));

    assert_eq!(b.cli_ok(&["leave"]), "left; acknowledged by the other members\n");
    assert_eq!(b.wait_exit(), Some(0));
    a.wait_member("left", "b");
    assert_eq!(b.cli(&["members"]).status.code(), Some(2));
    let members = a.cli_ok(&["members", "--status", "left"]);
    assert!(members.contains("s ago") && !members.contains("never"), "{members}");
}

#[test]
fn members_command_lists_the_matching_members_in_name_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let a =
        Agent::start_with(dir.path(), "a", &[], &["--tag", "role=db", "--tag", "dc=eu", "--zone", "r1"], "");
    let c = Agent::start_with(dir.path(), "c", &[&a.addr], &["--tag", "role=web", "--zone", "r2"], "");
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &["--zone", "r1"], "");
    for (agent, others) in [(&a, ["b", "c"]), (&b, ["a", "c"])] {
        agent.wait_up(&others);
    }

    let names = |args: &[&str]| -> Vec<String> {
        let json: Value = serde_json::from_str(&b.cli_ok(&[args, &["--json"]].concat())).expect("JSON");
        let members = json["members"].as_array().expect("members");
        members.iter().map(|member| member["name"].as_str().expect("a name").to_owned()).collect()
    };
    assert_eq!(names(&["members"]), ["a", "b", "c"]);
    assert_eq!(names(&["members", "--zone", "r1"]), ["a", "b"]);
    assert_eq!(names(&["members", "--tag", "role"]), ["a", "c"]);
    assert_eq!(names(&["members", "--tag", "role=db", "--tag", "dc"]), ["a"]);
    assert_eq!(names(&["members", "--status", "down,suspect"]), [""; 0]);
    assert_eq!(names(&["members", "--status", "alive", "--zone", "r2"]), ["c"]);

    assert_eq!(c.cli_ok(&["tags", "set", "role=db", "v=1=2"]), "");
    let updated = b.wait("new tags", |line| line["event"] == "updated" && line["member"]["name"] == "c");
    assert_eq!(updated["member"]["tags"], serde_json::json!({ "role": "db", "v": "1=2" }));
    c.wait_member("updated", "c");
    assert_eq!(b.cli_ok(&["tags", "list", "c"]), "role=db\nv=1=2\n");
    assert_eq!(c.cli_ok(&["tags", "unset", "role"]), "");
    assert_eq!(c.cli_ok(&["tags"]), "v=1=2\n");

    assert_eq!(c.cli(&["tags", "unset", "role"]).status.code(), Some(1));
    assert_eq!(c.cli(&["tags", "set", "role"]).status.code(), Some(3));
    let refused = c.cli(&["tags", "set", &format!("k={}", "x".repeat(190))]);
    assert_eq!(refused.status.code(), Some(1));
    let reason = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(reason.contains("tags: 199 bytes, but the limit is 192"), "{reason}");
    assert!(a.cli_ok(&["members"]).contains("dc=eu,role=db"));
}

#[test]
#[ignore = "long"]
fn cause_of_a_failed_join_is_logged() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    // Keeping the socket open ensures that no other process responds at this address.
    let (_socket, silent_addr) = silent_socket();
    let other = ["--cluster", "other"];
    let mut b = Agent::start_with(dir.path(), "b", &[&a.addr, &silent_addr], &other, "");

    b.wait("another cluster", |line| line["event"] == "no-member" && line["addr"] == a.addr.as_str());
    let warning = b.wait("silence", |line| line["event"] == "no-answer");
    assert_eq!(warning["addr"], silent_addr.as_str());
    assert!(warning["tries"].as_u64().is_some_and(|tries| tries > 3), "{warning}");

    b.signal("TERM");
    assert_eq!(b.wait_exit(), Some(0));
    b.wait("departed", |line| line["event"] == "departed" && line["alone"] == true);
}

#[test]
fn agent_without_a_config_file_leaves_on_sighup() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b] = start_pair_without_config(dir.path());
    b.signal("HUP");
    assert_eq!(b.wait_exit(), Some(0));
    a.wait_member("left", "b");
}

#[test]
fn text_log_lines_have_a_timestamp_and_an_escaped_agent_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let evil = "e\u{1b}[31mvil\nup two";
    let a = Agent::start(dir.path(), "a", &[]);
    let mut b = agent_command(evil);
    b.args(["--join", &a.addr, "--control"]).arg(dir.path().join("b.sock"));
    let mut child = b.stdout(Stdio::piped()).spawn().expect("the process starts");

    a.wait_member("up", evil);
    let escaped = "e\\u{1b}[31mvil\\nup two";
    assert!(a.cli_ok(&["members"]).contains(escaped));

    crate::support::signal(&child, "INT");
    let mut printed = String::new();
    let mut out = child.stdout.take().expect("piped");
    std::io::Read::read_to_string(&mut out, &mut printed).expect("valid UTF-8");
    child.wait().expect("the process exits");

    assert!(printed.lines().count() > 3, "{printed}");
    for line in printed.lines() {
        let (time, rest) = line.split_once(' ').expect("a time");
        assert!(time.len() == 24 && time.ends_with('Z') && time.as_bytes()[10] == b'T', "{line}");
        let level = if line.contains("--name: ") { "warn" } else { "info" };
        assert!(rest.starts_with(&format!("{level}  {escaped}")), "{line}");
    }
}

#[test]
fn force_leave_makes_the_removed_agent_exit_with_1() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b] = start_pair(dir.path());
    let refused = a.cli(&["force-leave", "b"]);
    assert_eq!(refused.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("add --yes"));
    a.cli_ok(&["force-leave", "b", "--yes"]);
    b.wait("removed", |line| line["event"] == "removed");
    assert_eq!(b.wait_exit(), Some(1));
}

#[test]
fn failed_start_reports_its_reason_and_exit_code() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let agent = |extra: &[&str]| {
        bruit().args(["agent", "--cluster", "test"]).args(extra).output().expect("the process runs")
    };
    let socket = dir.path().join("other.sock").display().to_string();

    let in_use = agent(&["--bind", &a.addr, "--control", &socket]);
    assert_eq!(in_use.status.code(), Some(1));
    let text = String::from_utf8_lossy(&in_use.stderr).into_owned();
    assert!(text.contains(&a.addr) && text.contains("in use"), "{text}");

    let live = agent(&["--bind", "127.0.0.1:0", "--control", &a.control.display().to_string()]);
    assert_eq!(live.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&live.stderr).contains("already listening at"));

    let wrong_config = dir.path().join("wrong.toml");
    std::fs::write(&wrong_config, "mtu = 9").expect("written");
    let wrong = agent(&[
        "--bind",
        "127.0.0.1:0",
        "--control",
        &socket,
        "--config",
        &wrong_config.display().to_string(),
    ]);
    assert_eq!(wrong.status.code(), Some(3));
    let text = String::from_utf8_lossy(&wrong.stderr).into_owned();
    assert!(text.contains("mtu is 9") && text.contains("1200"), "{text}");

    for args in [
        &["agent", "--trace", "pong"][..],
        &["nonsense"],
        &["agent", "--bind", "127.0.0.1:0"],
        &["leave", "--within", "5"],
    ] {
        assert_eq!(bruit().args(args).output().expect("the process runs").status.code(), Some(3), "{args:?}");
    }
    assert_eq!(bruit().arg("--help").output().expect("the process runs").status.code(), Some(0));
    let alone = bruit().args(["members", "--control", &socket]).output().expect("the process runs");
    assert_eq!(alone.status.code(), Some(2));
}

#[test]
fn control_socket_is_private_to_its_owner() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("a directory");
    let mut a = Agent::start(dir.path(), "a", &[]);
    let mode = std::fs::metadata(&a.control).expect("the socket exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    a.signal("KILL");
    a.wait_exit();
    assert!(a.control.exists(), "left behind");

    let again = Agent::start(dir.path(), "a", &[]);
    assert!(again.epoch > a.epoch);
    again.cli_ok(&["members"]);
}

#[test]
fn offline_commands_need_no_agent() {
    let output = bruit().args(["estimate", "--nodes", "128", "--json"]).output().expect("the process runs");
    assert_eq!(output.status.code(), Some(0));
    let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(json["known_by_all_ms"].as_u64().is_some_and(|ms| ms > 0), "{json}");

    let dir = tempfile::tempdir().expect("a directory");
    let journal = dir.path().join("journal");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut command = bruit();
    command.args([
        "agent",
        "--cluster",
        &cluster_name(),
        "--preset",
        "local",
        "--bind",
        "127.0.0.1:0",
        "--json",
        "--name",
        "b",
    ]);
    command
        .args(["--join", &a.addr, "--journal"])
        .arg(&journal)
        .arg("--control")
        .arg(dir.path().join("b.sock"));
    let mut child =
        command.args(["--trace", "ping,join"]).stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut child);
    let control = dir.path().join("b.sock");
    let b = Agent { name: "b".to_owned(), child, lines, addr: String::new(), epoch: 0, control };

    b.wait("a traced ping", |line| {
        line["event"] == "trace" && line["text"].as_str().is_some_and(|text| text.contains("ping"))
    });
    b.cli_ok(&["leave"]);

    let output = bruit().arg("replay").arg(&journal).arg("--events").output().expect("the process runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text} {}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("replayed with identical actions") && text.contains("Leave"), "{text}");
}

/// Runs `bruit replay`, and returns its exit code, its output lines and its standard error.
fn replay(dir: &Path, args: &[&str]) -> (Option<i32>, Vec<String>, String) {
    let output = bruit().arg("replay").arg(dir).args(args).output().expect("the process runs");
    let lines = String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect();
    (output.status.code(), lines, String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn old_journal_is_listed_with_the_commit_that_can_replay_it() {
    for (version, commit) in [
        ("0.1.2", "44b95e9"),
        ("0.1.3", "ba185bb"),
        ("0.1.4", "79abdd6"),
        ("0.1.5", "6a0ba5b"),
        ("0.1.6", "714179a"),
        ("0.1.7", "21a4de4"),
        ("0.1.8", "93b9ac2"),
        ("0.1.9", "33a2d63"),
        ("0.1.10", "e35868b"),
        ("0.2.0", "c49e410"),
    ] {
        let journal = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/{commit}/journal"));
        let (code, lines, error) = replay(&journal, &["--events"]);
        assert_eq!(code, Some(0), "{error}");

        let (last, events) = lines.split_last().expect("lines");
        assert!(!events.is_empty() && events.iter().all(|line| !line.contains("unreadable")), "{events:?}");
        assert!(
            last.ends_with(&format!("written by bruit {version}: replay it with commit {commit}")),
            "{last}"
        );
    }
}

#[test]
fn journal_of_another_release_is_listed_without_being_replayed() {
    let journal = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/7517a0c/journal");
    let reason = "written by bruit 0.1.0: replay it with commit 7517a0c";

    let (code, lines, error) = replay(&journal, &[]);
    assert_eq!((code, lines.len()), (Some(1), 0), "{error}");
    assert!(error.contains(reason), "{error}");

    let (code, lines, error) = replay(&journal, &["--events"]);
    assert_eq!((code, error.as_str()), (Some(0), ""));
    let (last, events) = lines.split_last().expect("lines");
    assert_eq!(events.len(), 271);
    assert!(events[0].starts_with("1/1  ") && events.iter().any(|line| line.contains("<- 127.0.0.1:")));
    assert!(events.iter().all(|line| !line.contains("unreadable")), "{events:?}");
    assert!(last.starts_with("271 events listed but not replayed: ") && last.ends_with(reason), "{last}");

    let (code, lines, _) = replay(&journal, &["--events", "--json"]);
    let lines: Vec<Value> = lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let (last, events) = lines.split_last().expect("lines");
    assert_eq!((code, events.len()), (Some(0), 271));
    assert!(events.iter().all(|event| event["at_ms"].is_u64() && event["event"].is_string()));
    assert_eq!(last["events"], 0, "nothing was replayed");
    let listed = &last["not_replayed"][0];
    assert_eq!((&listed["version"], &listed["events"]), (&"0.1.0".into(), &271.into()));
    assert_eq!(listed["hash"], "2b824cf93da27a38");
    assert!(listed["reason"].as_str().is_some_and(|text| text.ends_with(reason)), "{listed}");
}

#[test]
fn joining_a_silent_seed_is_an_error_only_if_wait_is_set() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let (_socket, addr) = silent_socket();
    assert!(a.cli_ok(&["join", &addr]).starts_with(&format!("pending    {addr}")));
    let waited = a.cli(&["join", &addr, &a.addr, "--wait", "50ms", "--json"]);
    let json: Value = serde_json::from_slice(&waited.stdout).expect("JSON");
    assert_eq!((waited.status.code(), &json["done"]["seeds"][0]["seed"]), (Some(1), &addr.into()));
}

#[test]
fn commands_refuse_a_default_directory_that_others_can_write() {
    use std::os::unix::fs::PermissionsExt as _;

    let runtime = tempfile::tempdir().expect("a directory");
    let dir = runtime.path().join("bruit");
    let members = |args: &[&str]| {
        bruit()
            .arg("members")
            .args(args)
            .env("XDG_RUNTIME_DIR", runtime.path())
            .output()
            .expect("the command runs")
    };
    assert!(!members(&[]).status.success() && !dir.exists());

    std::fs::create_dir(&dir).expect("a directory");
    let agent = Agent::start(&dir, "test-a", &[]);
    for (mode, is_trusted) in [(0o700, true), (0o777, false)] {
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(mode)).expect("the directory exists");
        for args in [&[][..], &["--control", "a"]] {
            let output = members(args);
            assert_eq!(output.status.success(), is_trusted);
            assert_eq!(
                String::from_utf8_lossy(&output.stderr).contains("cannot trust the sockets"),
                !is_trusted
            );
        }
        agent.cli_ok(&["members"]);
    }
}
