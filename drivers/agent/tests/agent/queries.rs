//! End-to-end tests of queries, query handlers and event handlers.

use std::process::Stdio;

use crate::support::{Agent, KillOnDrop, bruit, start_trio, wait_until};

#[test]
fn query_is_answered_by_a_handler_or_the_answer_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let echo = "text=cat; echo \" for $BRUIT_FROM\"";
    let [a, b, _c] =
        start_trio(dir.path(), &["--on-query", echo, "--on-query", "fails=echo secret >&2; exit 3"], "");

    let output = a.cli(&["query", "text", "$(id) `id`", "--within", "30s"]);
    let out = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let mut lines: Vec<&str> = out.lines().collect();
    lines.sort_unstable();
    let expected = ["a", "b", "c"].map(|name| format!("{name}: $(id) `id` for a"));
    assert_eq!(
        (lines, output.status.code()),
        (expected.iter().map(String::as_str).collect(), Some(0)),
        "{stderr}"
    );
    assert_eq!(stderr, "3 of 3 members responded\n");

    let unhandled = a.cli(&["query", "txet", "--within", "1s"]);
    assert_eq!((unhandled.status.code(), unhandled.stdout.len()), (Some(1), 0));
    assert!(
        String::from_utf8_lossy(&unhandled.stderr).contains("no member has a handler for the query \"txet\"")
    );

    let failed = a.cli(&["query", "fails", "--within", "30s"]);
    let stderr = String::from_utf8_lossy(&failed.stderr);
    let mut lines: Vec<&str> = stderr.lines().collect();
    assert_eq!(lines.pop(), Some("bruit: 0 of 3 members responded; failed: a, b, c"));
    lines.sort_unstable();
    let expected = ["a", "b", "c"].map(|name| format!("{name}: the handler failed (exit status 3)"));
    assert_eq!(lines, expected);
    assert_eq!((failed.status.code(), failed.stdout.len()), (Some(1), 0), "failures go to standard error");
    let logged = b.wait("a failed command", |line| line["event"] == "command");
    assert_eq!(logged["text"], "exit status 3: secret", "only the agent's operator reads the errors");

    let long = "head -c 2000 /dev/zero";
    let mut answer = bruit();
    answer.args(["answer", "long", "--exec", long, "--control"]).arg(&b.control).stdout(Stdio::null());
    let _answer = KillOnDrop(answer.spawn().expect("the process runs"));
    wait_until("the caller's command fails", || {
        let output = a.cli(&["--json", "query", "long", "--within", "1s"]);
        let out = String::from_utf8_lossy(&output.stdout);
        let reason = "\"failed\":\"output too large: 2000 bytes, maximum 1024\"";
        (out.contains(reason) && out.contains("\"failed\":[\"b\"]")).then_some(())
    });
    assert_eq!(a.cli(&["query", "text", "--zone", "moon", "--within", "1s"]).status.code(), Some(1));

    let mut answer = bruit();
    answer.args(["answer", "--once", "job", "me", "--control"]).arg(&b.control).stdout(Stdio::null());
    let mut answer = answer.spawn().expect("the process runs");
    wait_until("the caller answers", || {
        let output = a.cli(&["query", "job", "--within", "1s"]);
        (output.stdout == b"b: me\n").then_some(())
    });
    assert_eq!(answer.wait().expect("the process exits").code(), Some(0));
}

#[test]
fn event_handler_receives_each_event_verbatim() {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("events");
    let command = format!(
        "printf '%s %s%s ' \"$BRUIT_EVENT\" \"$BRUIT_MEMBER\" \"$BRUIT_TOPIC\" >> '{0}'; head -c 40 | tr -d '\\n' >> '{0}'; echo >> '{0}'",
        out.display()
    );
    let a = Agent::start_with(dir.path(), "a", &[], &["--on-event", &command, "--elect", "bully"], "");
    a.wait_member("up", "a");

    a.cli_ok(&["broadcast", "--topic", "news", "$(id); rm -r x"]);
    let seen = wait_until("all events", || {
        let text = std::fs::read_to_string(&out).unwrap_or_default();
        let is_complete = text.contains("delivered") && text.contains("leader  {\"leader\":\"a\"");
        is_complete.then_some(text).filter(|text| text.ends_with('\n'))
    });

    let lines: Vec<&str> = seen.lines().collect();
    assert!(lines[0].starts_with("up a {\"id\":\"n"), "{seen}");
    assert!(lines.contains(&"delivered news $(id); rm -r x"), "{seen}");
}

#[test]
fn failed_handler_causes_a_health_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start_with(dir.path(), "a", &[], &["--on-event", "exit 3"], "");
    let _ = a.cli_ok(&["broadcast", "news"]);
    for args in [["health"], ["status"], ["info"]] {
        let has_warning = || String::from_utf8_lossy(&a.cli(&args).stdout).contains("--on-event \"exit 3\"");
        wait_until("the warning", || has_warning().then_some(()));
    }
}

#[test]
fn member_events_are_handled_before_queued_broadcasts() {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("events");
    let gate = dir.path().join("gate");
    // The handler blocks on a broadcast until the file `gate` exists, so that later events queue up.
    let command = format!(
        "printf '%s %s ' \"$BRUIT_EVENT\" \"$BRUIT_TIME\" >> '{out}'; head -n 1 | tr -d '\\n' >> '{out}'; echo >> '{out}'
         while test \"$BRUIT_EVENT\" = delivered && test -e '{out}' && ! test -e '{gate}'; do sleep 0.02; done",
        out = out.display(),
        gate = gate.display()
    );
    let mut a = Agent::start_with(dir.path(), "a", &[], &["--on-event", &command], "");
    let mut b = Agent::start_with(dir.path(), "b", &[&a.addr], &[], "");
    a.wait_member("up", "b");
    let lines = || std::fs::read_to_string(&out).unwrap_or_default();
    wait_until("both are up", || (lines().matches("up ").count() >= 2).then_some(()));

    for number in 0..5 {
        a.cli_ok(&["broadcast", &format!("message {number}")]);
    }
    wait_until("a broadcast blocks the others", || lines().contains("message 0").then_some(()));
    b.child.kill().expect("the process runs");
    b.wait_exit();
    let down = a.wait_member("down", "b");

    std::fs::write(&gate, "").expect("written");
    let text = wait_until("all have run", || Some(lines()).filter(|text| text.contains("message 4\n")));
    let position = |needle: &str| text.find(needle).unwrap_or_else(|| panic!("{needle}: {text}"));
    assert!(position("message 0") < position("down ") && position("down ") < position("message 1"), "{text}");

    let fields: Vec<&str> =
        text[position("down ")..].lines().next().expect("a line").splitn(3, ' ').collect();
    let member: serde_json::Value = serde_json::from_str(fields[2]).expect("JSON");
    assert_eq!((&member["name"], member["time_ms"].to_string().as_str()), (&"b".into(), fields[1]));
    let event_time = member["time_ms"].as_u64().expect("a time");
    let log_time = down["time_ms"].as_u64().expect("a time");
    assert!(event_time.abs_diff(log_time) < 10_000, "{event_time} and {log_time}");

    std::fs::remove_file(&gate).expect("removed");
    for number in 5..9 {
        a.cli_ok(&["broadcast", &format!("message {number}")]);
    }
    wait_until("a broadcast blocks the others", || lines().contains("message 5").then_some(()));
    a.signal("TERM");
    let dropped = a.wait("dropped events", |line| line["event"] == "command");
    // Creating the file unblocks the handler that is still running.
    std::fs::write(&gate, "").expect("written");

    let text = dropped["text"].as_str().expect("a string");
    let count = text.strip_prefix("events dropped at shutdown because the handler was busy: ");
    // The agent's own leave is an event as well.
    let count: u64 = count.and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{text}"));
    assert!((3..6).contains(&count), "{text}");
    assert_eq!(a.wait_exit(), Some(0));
}

#[test]
fn direct_query_reaches_only_the_named_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b, _c] = start_trio(dir.path(), &["--on-query", "text=cat"], "");
    let run = |args: &[&str]| {
        let output = a.cli(args);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let query = |to: &[&str]| run(&[&["query", "text", "hi", "--within", "30s"], to].concat());

    assert_eq!(query(&["--to", "b"]), (Some(0), "b: hi\n".into(), "1 of 1 members responded\n".into()));
    assert_eq!(query(&["--to", "a", "--to", "c"]).2, "2 of 2 members responded\n");
    for (to, reason) in [
        (vec!["--to", "b", "--to", "nobody"], "\"nobody\" is neither a member name nor an id"),
        (vec!["--to", "n7"], "n7 is not a known member"),
        (["--to", "b"].repeat(65), "members named in the query: 65, but the limit is 64"),
    ] {
        let (code, out, stderr) = query(&to);
        assert!(code == Some(1) && out.is_empty() && stderr.contains(reason), "{code:?} {stderr}");
    }

    for put in [&["put"][..], &["kv", "put"]] {
        let version = |value| run(&[put, &["--if-changed", "k", value]].concat()).1;
        let first = version("1");
        assert!(!first.is_empty() && version("1") == first && version("2") != first, "{put:?}");
    }
}
