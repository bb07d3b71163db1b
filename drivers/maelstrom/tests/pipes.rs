//! Runs several processes of the binary in real time. Like Maelstrom, the test routes lines between their
//! pipes.
#![expect(clippy::std_instead_of_core, reason = "a test is built on std, and one spelling reads better")]

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// The timeout for each wait. It is generous because the host may be busy.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The processes n0, n1 and so on, and the lines that they write.
struct Cluster {
    nodes: Vec<(Child, Option<ChildStdin>)>,
    output: Receiver<Value>,
    msg_id: u64,
}

impl Cluster {
    fn start(count: usize, args: &[&str]) -> Self {
        let (sender, output) = mpsc::channel();
        let nodes = (0..count).map(|_| spawn(args, sender.clone())).collect();
        let mut cluster = Self { nodes, output, msg_id: 0 };

        let names: Vec<String> = (0..count).map(|node| format!("n{node}")).collect();
        for (node, name) in names.iter().enumerate() {
            let response = cluster.request(node, json!({"type": "init", "node_id": name, "node_ids": names}));
            assert_eq!(response["type"], "init_ok");
        }
        cluster
    }

    fn write(&mut self, node: usize, line: &str) {
        let (_, stdin) = &mut self.nodes[node];
        let stdin = stdin.as_mut().expect("stdin is open");
        writeln!(stdin, "{line}").expect("the process reads stdin");
    }

    /// Sends a request, and routes lines between the nodes until the response arrives.
    fn request(&mut self, node: usize, mut body: Value) -> Value {
        self.msg_id += 1;
        body["msg_id"] = json!(self.msg_id);
        let request = json!({"id": self.msg_id, "src": "c1", "dest": format!("n{node}"), "body": body});
        self.write(node, &request.to_string());

        let deadline = Instant::now() + TIMEOUT;
        loop {
            let message = self.output.recv_timeout(deadline - Instant::now()).expect("an answer");
            if let Some(body) = self.route(&message) {
                assert_eq!(body["in_reply_to"], json!(self.msg_id), "{message}");
                return body;
            }
        }
    }

    /// Forwards a message to its node, or returns its body if it is addressed to the client.
    fn route(&mut self, message: &Value) -> Option<Value> {
        let dest = message["dest"].as_str().expect("a name");
        if dest == "c1" {
            return Some(message["body"].clone());
        }
        let node = dest.strip_prefix('n').and_then(|number| number.parse().ok()).expect("a node");
        self.write(node, &message.to_string());
        None
    }

    /// Closes the stdin of all processes and returns their exit statuses.
    fn shut_down(mut self) -> Vec<ExitStatus> {
        for (_, stdin) in &mut self.nodes {
            drop(stdin.take());
        }
        self.nodes.iter_mut().map(|(child, _)| child.wait().expect("the process exits")).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (child, _) in &mut self.nodes {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn spawn(args: &[&str], output: Sender<Value>) -> (Child, Option<ChildStdin>) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_bruit-maelstrom"))
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("the node starts");

    let stdout = child.stdout.take().expect("stdout is piped");
    thread::spawn(move || {
        for line in BufReader::new(stdout).lines() {
            let line = line.expect("the output is UTF-8");
            assert!(line.len() < 1 << 16, "a line of {} bytes", line.len());
            let message = serde_json::from_str(&line).expect("the output is JSON");
            if output.send(message).is_err() {
                return;
            }
        }
    });

    let stdin = child.stdin.take();
    (child, stdin)
}

#[test]
#[ignore = "long"]
fn three_processes_replicate_values_over_pipes() {
    let mut cluster = Cluster::start(3, &["--preset", "latency"]);
    for node in 0..3 {
        let response = cluster.request(node, json!({"type": "topology", "topology": {}}));
        assert_eq!(response["type"], "topology_ok");
    }

    let values = [json!(1), json!({"two": [2.5]}), json!("three")];
    for (node, value) in values.iter().enumerate() {
        let response = cluster.request(node, json!({"type": "broadcast", "message": value}));
        assert_eq!(response["type"], "broadcast_ok");
    }

    let deadline = Instant::now() + TIMEOUT;
    for node in 0..3 {
        loop {
            let response = cluster.request(node, json!({"type": "read"}));
            let read = response["messages"].as_array().expect("a list").clone();
            assert!(read.iter().all(|value| values.contains(value)), "{response}");
            if read.len() == 3 {
                break;
            }
            assert!(Instant::now() < deadline, "n{node} has only {response}");
            thread::sleep(Duration::from_millis(20));
        }
    }

    assert!(cluster.shut_down().iter().all(ExitStatus::success));
}

#[test]
fn three_processes_serve_lin_kv_over_pipes() {
    // The long lease keeps requests from timing out on a busy host.
    let mut cluster = Cluster::start(3, &["--workload", "lin-kv", "--set", "election.lease=60s"]);
    let error = |code: u8| json!({"type": "error", "code": code});
    let exchanges = [
        (json!({"type": "read", "key": 0}), error(20)),
        (json!({"type": "cas", "key": 0, "from": 1, "to": 2}), error(20)),
        (json!({"type": "write", "key": 0, "value": 1}), json!({"type": "write_ok"})),
        (json!({"type": "cas", "key": 0, "from": 3, "to": 4}), error(22)),
        (json!({"type": "cas", "key": 0, "from": 1, "to": [2]}), json!({"type": "cas_ok"})),
        (json!({"type": "read", "key": 0}), json!({"type": "read_ok", "value": [2]})),
        (json!({"type": "read", "key": "0"}), error(20)),
        (json!({"type": "write", "key": 0}), error(12)),
        (json!({"type": "write", "key": 0, "value": "x".repeat(65 << 10)}), error(12)),
        (json!({"type": "txn"}), error(10)),
    ];

    for (index, (request, expected)) in exchanges.into_iter().enumerate() {
        let response = cluster.request(index % 3, request.clone());
        for field in ["type", "code", "value"] {
            assert_eq!(response[field], expected[field], "{request} returned {response}");
        }
    }
    assert!(cluster.shut_down().iter().all(ExitStatus::success));
}

#[test]
fn malformed_lines_do_not_affect_later_requests() {
    let mut cluster = Cluster::start(1, &["--preset", "bandwidth"]);
    for line in ["", "x", "{}", "[[[[", r#"{"src":"c1"}"#] {
        if line.contains("src") {
            cluster.msg_id += 1;
        }
        cluster.write(0, line);
    }
    let response = cluster.output.recv_timeout(TIMEOUT).expect("an answer");
    assert_eq!(response["body"]["code"], 12, "{response}");

    let response = cluster.request(0, json!({"type": "echo", "echo": {"nested": [null, 1e9]}}));
    assert_eq!(response["echo"], json!({"nested": [null, 1e9]}));
    let ids: Vec<Value> =
        (0..2).map(|_| cluster.request(0, json!({"type": "generate"}))["id"].take()).collect();
    assert_ne!(ids[0], ids[1]);
    assert!(cluster.shut_down().iter().all(ExitStatus::success));
}

#[test]
fn invalid_option_exits_with_usage_error() {
    let status = Command::new(env!("CARGO_BIN_EXE_bruit-maelstrom"))
        .args(["--workload", "lin-kv", "--preset", "relay"])
        .stderr(Stdio::null())
        .status()
        .expect("the node starts");
    assert_eq!(status.code(), Some(3));
}
