//! End-to-end tests of broadcasts, listeners and delivery reports.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::process::{Child, Output, Stdio};

use serde_json::{Value, json};

use crate::support::{
    Agent, JsonLines, bruit, cluster_name, signal, silent_socket, skip, start_trio, wait_until,
};

/// A running `bruit listen` process.
struct Listener {
    child: Child,
    lines: JsonLines,
}

impl Listener {
    fn start(agent: &Agent, args: &[&str]) -> Self {
        let mut command = bruit();
        command.args(["listen", "--json"]).args(args).arg("--control").arg(&agent.control);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the process starts");
        let lines = JsonLines::of(&mut child);
        lines.wait("listening", |line| line.get("listening").is_some());
        Self { child, lines }
    }

    #[track_caller]
    fn delivered(&self) -> Value {
        self.lines.wait("a delivery", |line| line.get("delivered").is_some())["delivered"].clone()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn cli_with_input(agent: &Agent, args: &[&str], input: &[u8]) -> Output {
    let mut command = bruit();
    command.args(args).arg("--control").arg(&agent.control);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the process starts");
    let mut stdin = child.stdin.take().expect("piped");
    // A payload that is too long is not read to its end, so the write may fail.
    let _ = stdin.write_all(input);
    drop(stdin);
    child.wait_with_output().expect("the process exits")
}

#[track_caller]
fn assert_refused(output: &Output, code: i32, part: &str) {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(part), "{text}");
}

#[test]
fn broadcast_is_delivered_to_every_listener_of_its_topic() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = start_trio(dir.path(), &[], "");
    let all = Listener::start(&b, &[]);
    let news = Listener::start(&c, &["--topic", "news"]);

    let sent = a.cli_ok(&["broadcast", "--topic", "weather", "rain\nlater"]);
    let id = sent.trim_end().strip_prefix("sent       ").expect("a message id").to_owned();
    let delivery = all.delivered();
    assert_eq!((delivery["id"].as_str(), delivery["name"].as_str()), (Some(id.as_str()), Some("a")));
    assert_eq!(
        (&delivery["topic"], &delivery["payload"]["text"]),
        (&"weather".into(), &"rain\nlater".into())
    );
    c.wait("the first", |line| line["event"] == "delivered" && line["message"]["topic"] == "weather");

    let bytes = cli_with_input(&a, &["broadcast", "--topic", "news", "-"], b"\xff\x00\n");
    assert_eq!(bytes.status.code(), Some(0));
    assert_eq!(all.delivered()["payload"]["hex"], "ff000a");
    assert_eq!(news.delivered()["payload"]["hex"], "ff000a", "other topics are filtered out");
    a.wait("its own", |line| line["event"] == "delivered" && line["message"]["topic"] == "news");

    let table = c.cli_ok(&["messages"]);
    assert!(
        table.starts_with("FROM") && table.contains("rain\\nlater") && table.contains("\\xff"),
        "{table}"
    );

    let json =
        |args: &[&str]| serde_json::from_str::<Value>(&c.cli_ok(args)).expect("JSON")["messages"].clone();
    let messages = json(&["messages", "--json"]);
    assert_eq!((&messages[0]["topic"], &messages[1]["topic"]), (&"news".into(), &"weather".into()));
    assert_eq!(json(&["messages", "--json", "-n", "1"]).as_array().map(Vec::len), Some(1));
    assert_eq!(json(&["messages", "--json", "--topic", "weather"])[0]["id"], id);
    assert_eq!(json(&["messages", "--json", "--topic", "none"]).as_array().map(Vec::len), Some(0));
}

#[test]
fn listener_exits_on_ctrl_c_or_when_the_agent_leaves() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut listener = Listener::start(&a, &[]);
    signal(&listener.child, "INT");
    assert_eq!(listener.child.wait().expect("the process exits").code(), Some(0));

    let mut listener = Listener::start(&a, &[]);
    a.cli_ok(&["leave"]);
    assert_eq!(listener.child.wait().expect("the process exits").code(), Some(2));
}

#[cfg(target_os = "linux")]
#[test]
fn listener_exits_when_its_pipe_closes_on_a_quiet_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut command = bruit();
    command.args(["listen", "--json", "--control"]).arg(&a.control).stdout(Stdio::piped());

    let mut child = command.spawn().expect("the process starts");
    BufReader::new(child.stdout.take().expect("a pipe")).read_line(&mut String::new()).expect("a line");

    let child = std::cell::RefCell::new(child);
    assert!(wait_until("the exit", || child.borrow_mut().try_wait().expect("a status")).success());
}

#[test]
#[ignore = "long"]
fn paused_listener_does_not_block_senders() {
    // Send twice as much as the listener's 16 MiB queue holds, because the listener keeps reading for a
    // moment after the stop signal.
    const MESSAGE_COUNT: u64 = 512;
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let listener = Listener::start(&a, &[]);
    signal(&listener.child, "STOP");

    let mut stream = UnixStream::connect(&a.control).expect("connected");
    let mut responses = BufReader::new(stream.try_clone().expect("cloned")).lines();
    for _ in 0..MESSAGE_COUNT {
        let request = json!({ "do": "broadcast", "topic": "", "payload": { "text": "x".repeat(65_536) } });
        writeln!(stream, "{request}").expect("sent");
        let response = responses.next().expect("a response").expect("a line");
        assert!(response.contains("sent"), "{response}");
    }
    a.cli_ok(&["broadcast", "the last"]);

    signal(&listener.child, "CONT");
    let mut delivered = 0;
    let mut missed = 0;
    loop {
        let line = listener.lines.wait("a line", |_| true);
        missed += line["missed"]["notices"].as_u64().unwrap_or_default();
        delivered += u64::from(line.get("delivered").is_some());
        if line["delivered"]["payload"]["text"] == "the last" {
            break;
        }
    }

    assert!(missed > 0, "{delivered} delivered");
    assert_eq!(missed + delivered, MESSAGE_COUNT + 1);
}

#[test]
fn delivery_report_lists_the_members_that_did_not_acknowledge() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b, mut c] = start_trio(dir.path(), &[], "");
    let text = a.cli_ok(&["broadcast", "--report", "30s", "hello"]);
    let stages: Vec<_> =
        text.lines().map(|line| line.split_whitespace().next().unwrap_or_default()).collect();
    assert_eq!(stages, ["sent", "majority", "all"], "{text}");

    let json = a.cli_ok(&["broadcast", "--report", "30s", "--json", "hello"]);
    let last: Value = serde_json::from_str(json.lines().last().expect("a line")).expect("JSON");
    assert_eq!(last["all"]["without"].as_array().map(Vec::len), Some(0), "{json}");

    c.signal("STOP");
    let late = wait_until("only c has not acknowledged it", || {
        let late = a.cli(&["broadcast", "--report", "100ms", "hello"]);
        let text = String::from_utf8_lossy(&late.stdout);
        (text.contains("timed-out") && text.contains("not acknowledged by: c")).then_some(late)
    });
    assert_refused(&late, 1, "in time");
    c.signal("KILL");
    c.wait_exit();
}

#[test]
fn refusal_of_a_broadcast_states_the_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_socket, silent_addr) = silent_socket();
    let alone = Agent::start(dir.path(), "alone", &[&silent_addr]);
    assert_refused(&alone.cli(&["broadcast", "hello"]), 1, "no member has been contacted yet");

    let a = Agent::start(dir.path(), "a", &[]);
    assert_refused(&a.cli(&["broadcast", "--topic", "bruit.x", "hello"]), 1, "reserved");
    assert_refused(&a.cli(&["broadcast", "--topic", &"t".repeat(65), "hello"]), 1, "the limit is 64");
    assert_refused(&cli_with_input(&a, &["broadcast", "-"], &[1; 65_537]), 1, "the limit is 65536");
    assert_refused(
        &cli_with_input(&a, &["broadcast", "-"], &[1; 1 << 20]),
        1,
        "the maximum for any configuration",
    );
    assert_eq!(cli_with_input(&a, &["broadcast", "-"], &[1; 65_536]).status.code(), Some(0));
    assert_refused(&a.cli(&["broadcast"]), 3, "TEXT");
    assert_refused(&a.cli(&["broadcast", "--report", "soon", "hello"]), 3, "soon");
}

#[test]
fn broadcast_is_refused_when_the_send_queue_is_full() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = "[broadcast]\nrate_bytes_max = 65536\npending_bytes_max = 65536\n";
    let [a, _b, _c] = start_trio(dir.path(), &[], settings);

    let mut busy = None;
    for _ in 0..20 {
        let output = cli_with_input(&a, &["broadcast", "-"], &[b'x'; 60_000]);
        if output.status.code() != Some(0) {
            busy = Some(output);
            break;
        }
    }
    assert_refused(&busy.expect("the queue fills up"), 1, "retry later");

    let pending = a.cli_ok(&["pending"]);
    assert!(pending.contains("pending_bytes") && pending.contains("65536"), "{pending}");
    let json: Value = serde_json::from_str(&a.cli_ok(&["pending", "--json"])).expect("JSON");
    let level = |name: &str| {
        let levels = json["pending"].as_array().expect("a list");
        levels.iter().find(|level| level["name"] == name).cloned().unwrap_or_default()
    };
    assert!(level("broadcasts_cached")["value"].as_u64() > Some(0), "{json}");

    let prometheus = a.cli_ok(&["stats", "--format", "prometheus"]);
    let counter = format!("bruit_broadcasts_submitted_total{{cluster=\"{}\",node=\"a\"}} ", cluster_name());
    assert!(
        prometheus.contains(&counter) && prometheus.contains("# TYPE bruit_broadcasts_cached_bytes gauge")
    );
    assert!(a.cli_ok(&["stats"]).contains("broadcasts_delivered"));
}

#[test]
fn agent_does_not_start_with_inconsistent_broadcast_options() {
    let agent = |settings: &str, extra: &[&str]| {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("config.toml");
        std::fs::write(&file, settings).expect("written");
        let mut command = bruit();
        command.args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0", "--config"]).arg(&file);
        command
            .arg("--control")
            .arg(dir.path().join("socket"))
            .args(extra)
            .env("BRUIT_KEYRING_TEXT", "unsealed")
            .output()
            .expect("the process runs")
    };

    assert_refused(&agent("[broadcast]\npersist_seen = 'before-delivery'", &[]), 3, "--state");
    assert_refused(&agent("", &["--interface", "127.0.0.1"]), 3, "needs a multicast group");
    assert_refused(&agent("", &["--multicast", "10.0.0.1:7000"]), 1, "10.0.0.1:7000");
    assert_refused(
        &agent("", &["--multicast", "239.1.2.3:7000", "--interface", "nosuch0"]),
        1,
        "no interface nosuch0",
    );
}

#[test]
fn broadcast_is_delivered_by_multicast() {
    let ip = Ipv4Addr::new(239, 255, 66, 118);
    let socket = UdpSocket::bind("0.0.0.0:0").expect("bound");
    if let Err(error) = socket.join_multicast_v4(&ip, &Ipv4Addr::LOCALHOST) {
        return skip(&format!("this host cannot join a multicast group: {error}"));
    }
    let group = SocketAddr::from((ip, socket.local_addr().expect("a local address").port())).to_string();
    drop(socket);

    let dir = tempfile::tempdir().expect("a directory");
    let extra = ["--multicast", &group, "--interface", "127.0.0.1", "--trace", "publish"];
    let [a, b, c] = start_trio(dir.path(), &extra, "[broadcast]\npreset = 'bimodal'\n");

    a.cli_ok(&["broadcast", "hello"]);
    for node in [&b, &c] {
        node.wait("the broadcast", |line| {
            line["event"] == "delivered" && line["message"]["payload"]["text"] == "hello"
        });
    }

    let to_group = format!("-> {group} ");
    a.wait("the datagram to the group", |line| {
        line["event"] == "trace" && line["text"].as_str().is_some_and(|text| text.contains(&to_group))
    });
}
