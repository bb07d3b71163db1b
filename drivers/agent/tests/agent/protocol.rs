//! The stable control protocol, as an application in another language uses it.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::locks::lock;
use crate::support::{Agent, DOCS, bruit, wait_until};

const MEMBERS: &str = r#"{"do":"members"}"#;
const GET: &str = r#"{"do":"kv_get","key":"k"}"#;
const WATCH: &str = r#"{"do":"kv_watch","prefix":""}"#;
pub(crate) const LOCK: &str = r#"{"do":"lock","name":"job","try":false}"#;

pub(crate) struct Client(BufReader<UnixStream>);

impl Client {
    pub(crate) fn connect(socket: &std::path::Path) -> Self {
        let stream = UnixStream::connect(socket).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
        Self(BufReader::new(stream))
    }

    fn with_codes(agent: &Agent) -> Self {
        let mut client = Self::connect(&agent.control);
        assert_eq!(client.request(r#"{"do":"hello"}"#)["ok"]["hello"]["protocol"], 5);
        client
    }

    pub(crate) fn send(&mut self, request: &str) {
        writeln!(self.0.get_mut(), "{request}").expect("sent");
    }

    /// Reads the next response, skipping replies of these kinds.
    pub(crate) fn read_except(&mut self, skipped: &[&str]) -> Value {
        let lines = (&mut self.0).lines().map(|line| line.expect("a response in time"));
        let mut responses = lines.map(|line| serde_json::from_str::<Value>(&line).expect("JSON"));
        responses
            .find(|response| skipped.iter().all(|kind| response["ok"][kind].is_null()))
            .expect("an open connection")
    }

    /// Reads the next response, skipping the lock status replies, whose number depends on timing.
    fn read(&mut self) -> Value {
        self.read_except(&["lock_waits", "lock_holds"])
    }

    pub(crate) fn request(&mut self, request: &str) -> Value {
        self.send(request);
        self.read()
    }
}

pub(crate) fn dev_agent() -> (TempDir, Agent) {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    (dir, agent)
}

/// Whether `actual` has every field of `example`, with the same type.
fn has_shape(actual: &Value, example: &Value) -> bool {
    match (actual, example) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, expected)| has_shape(&actual[name], expected))
        }
        (Value::Array(_), Value::Array(items)) => {
            items.iter().all(|expected| has_shape(&actual[0], expected))
        }
        _ => std::mem::discriminant(actual) == std::mem::discriminant(example),
    }
}

#[test]
fn responses_match_the_documented_examples() {
    let (_dir, agent) = dev_agent();
    let page = fs::read_to_string(format!("{DOCS}/control-protocol.md")).expect("read");
    let examples: Vec<_> = page.split("```").filter_map(|block| block.strip_prefix("text\n")).collect();
    assert!(!examples.is_empty());

    for example in examples {
        let mut client = Client::connect(&agent.control);
        for (direction, json) in example.lines().map(|line| line.split_at(2)) {
            if direction == "> " {
                client.send(json);
                continue;
            }
            let actual = if json.contains("lock_holds") { client.read_except(&[]) } else { client.read() };
            assert!(has_shape(&actual, &serde_json::from_str(json).expect("JSON")), "{actual} is not {json}");
        }
    }
}

#[test]
fn refusals_have_error_codes_with_or_without_a_greeting() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start(dir.path(), "a", &[]);
    let mut plain = Client::connect(&agent.control);
    let mut coded = Client::with_codes(&agent);
    let long_topic = json!({ "do": "broadcast", "topic": "t".repeat(65), "payload": { "text": "" } });

    for (request, code) in [
        (GET, "not_found"),
        (LOCK, "no_voters"),
        ("{", "invalid_request"),
        (r#"{"do":"kv_write","writes":[{"key":"k","value":{"hex":"z"}}]}"#, "invalid_request"),
        (r#"{"do":"kv_write","writes":[{"key":"k","value":null,"expect":"1.1"}]}"#, "conflict"),
        (&long_topic.to_string(), "too_large"),
        (r#"{"do":"roster"}"#, "failed"),
    ] {
        let refusal = coded.request(request);
        assert_eq!(refusal["code"], code, "{refusal}");
        assert_eq!(plain.request(request), refusal);
    }
}

#[test]
fn reading_an_oversized_name_is_refused() {
    let (_dir, agent) = dev_agent();
    let get = |len| json!({ "do": "kv_get", "key": "k".repeat(len) }).to_string();
    let listen = |len| json!({ "do": "listen", "topic": "t".repeat(len) }).to_string();

    let mut coded = Client::with_codes(&agent);
    assert_eq!(coded.request(&get(256))["code"], "too_large");
    assert_eq!(coded.request(&get(255))["code"], "not_found");
    assert_eq!(coded.request(&listen(65))["code"], "too_large");
    assert!(coded.request(&listen(64))["ok"]["listening"].is_object());
}

#[test]
fn write_with_only_a_ttl_does_not_delete_the_key() {
    let (_dir, agent) = dev_agent();
    let mut client = Client::with_codes(&agent);
    agent.cli_ok(&["kv", "put", "k", "v"]);

    let renewal = client.request(r#"{"do":"kv_write","writes":[{"key":"k","ttl_ms":1000}]}"#);
    assert_eq!(renewal["code"], "invalid_request");
    assert!(client.request(GET)["ok"]["kv_entry"].is_object());

    client.request(r#"{"do":"kv_write","writes":[{"key":"k"}]}"#);
    assert_eq!(client.request(GET)["code"], "not_found");
}

#[test]
fn lock_is_kept_when_another_request_on_its_connection_is_refused() {
    let (_dir, agent) = dev_agent();
    let mut client = Client::with_codes(&agent);
    assert!(client.request(LOCK)["ok"]["locked"].is_object());

    for request in [GET, LOCK, "", &"x".repeat(20_000)] {
        assert_eq!(client.request(request)["code"], "connection_busy");
    }
    assert_eq!(lock(&agent, &["job", "--try", "--", "true"]).status.code(), Some(124));

    assert!(client.request(r#"{"do":"release_lock"}"#)["ok"]["done"].is_object());
    assert_eq!(client.request(GET)["code"], "not_found");
}

#[test]
fn watch_continues_when_another_request_on_its_connection_is_refused() {
    let (_dir, agent) = dev_agent();
    let mut client = Client::with_codes(&agent);

    assert!(client.request(&format!("{WATCH}\n{GET}"))["ok"]["listening"].is_object());
    assert_eq!(client.read()["code"], "connection_busy");
    assert_eq!(client.request(MEMBERS)["code"], "connection_busy");

    agent.cli_ok(&["kv", "put", "k", "v"]);
    assert_eq!(client.read()["ok"]["kv_changed"]["key"], "k");
}

#[test]
fn request_without_a_trailing_newline_is_refused() {
    let (_dir, agent) = dev_agent();
    for (request, code) in [(MEMBERS, "invalid_request"), (&" ".repeat(1 << 20), "too_large")] {
        let mut client = Client::with_codes(&agent);
        client.0.get_mut().write_all(request.as_bytes()).expect("sent");
        let _ = client.0.get_ref().shutdown(Shutdown::Write);
        assert_eq!(client.read()["code"], code);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more than 256 open files")]
fn commands_still_work_at_the_subscription_limit() {
    let (_dir, agent) = dev_agent();
    let watch = || {
        let mut client = Client::with_codes(&agent);
        client.request(WATCH)["ok"]["listening"].is_object().then_some(client)
    };
    let mut watchers: Vec<_> = (0..256).map(|_| watch().expect("subscribed")).collect();
    assert_eq!(Client::with_codes(&agent).request(WATCH)["code"], "overloaded");

    agent.cli_ok(&["locks"]);
    agent.cli_ok(&["broadcast", "--report", "10s", "hello"]);
    agent.cli_ok(&["kv", "put", "k", "v"]);
    assert!(lock(&agent, &["job", "--", "true"]).status.success());
    for watcher in &mut watchers {
        assert_eq!(watcher.read()["ok"]["kv_changed"]["key"], "k");
    }

    watchers.pop();
    wait_until("a closed watch makes room", watch);
    drop(watchers);

    let _idle: Vec<_> = (0..256).map(|_| Client::with_codes(&agent)).collect();
    assert_eq!(Client::connect(&agent.control).request(r#"{"do":"hello"}"#)["code"], "overloaded");

    // If each of these waited for a slot in turn, the last one would exceed the client's timeout.
    let mut queued: Vec<_> = (0..120).map(|_| Client::connect(&agent.control)).collect();
    let refusal = queued.last_mut().expect("a client").read();
    assert!(refusal["refused"].as_str().is_some_and(|text| text.contains("too many connections")));
}

#[test]
fn control_group_option_grants_access_to_the_socket() {
    let dir = tempfile::tempdir().expect("a directory");
    // Only root may choose a group that it is not in.
    let group =
        if rustix::process::geteuid().is_root() { 7_946 } else { rustix::process::getegid().as_raw() };
    let agent =
        Agent::start_with_args(dir.path(), "a", &[], &["--dev", "--control-group", &group.to_string()]);
    let socket = fs::metadata(&agent.control).expect("present");
    assert_eq!((socket.gid(), socket.mode() & 0o777), (group, 0o660));

    for (extra, reason) in [(&[][..], "needs --control"), (&["--control", "b.sock"], "unknown group")] {
        let args = ["agent", "--dev", "--control-group", "no-such-group"];
        let output = bruit().current_dir(&dir).args(args).args(extra).output().expect("the process runs");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    }
}

#[test]
fn published_value_ends_with_its_connection_and_replaces_no_permanent_one() {
    let (_dir, agent) = dev_agent();
    let publish = |key| format!(r#"{{"do":"publish","key":"{key}","value":{{"text":"up"}}}}"#);
    agent.cli_ok(&["put", "svc/kept", "1"]);
    assert_eq!(Client::connect(&agent.control).request(&publish("svc/kept"))["code"], "conflict");

    let mut publisher = Client::connect(&agent.control);
    assert!(publisher.request(&publish("svc/api"))["ok"]["published"].is_object());
    let mut reader = Client::connect(&agent.control);
    reader.request(r#"{"do":"live_views","prefix":"svc/"}"#);
    assert!(reader.read().to_string().contains("svc/api"));

    drop(publisher);
    let view = reader.read().to_string();
    assert!(view.contains("svc/kept") && !view.contains("svc/api"), "{view}");
}

#[test]
fn end_of_a_publication_keeps_a_later_permanent_value() {
    let (_dir, agent) = dev_agent();
    let mut publisher = Client::connect(&agent.control);
    publisher.request(r#"{"do":"publish","key":"svc/api","value":{"text":"up"}}"#);
    agent.cli_ok(&["put", "svc/api", "kept"]);

    // The agent responds to the end of the connection only after it has withdrawn the value.
    publisher.0.get_ref().shutdown(Shutdown::Write).expect("the socket is open");
    assert!(publisher.read()["refused"].is_string());
    assert_eq!(agent.cli_ok(&["get", "svc/api"]).trim(), "kept");
}

#[test]
fn publication_with_a_ttl_ends_only_if_its_client_stops_reading() {
    let (_dir, agent) = dev_agent();
    let [mut frozen, mut running] = ["frozen", "running"].map(|key| {
        let mut client = Client::connect(&agent.control);
        client.request(&format!(r#"{{"do":"publish","key":"{key}","value":{{"text":"up"}},"ttl_ms":1000}}"#));
        client
    });

    for _ in 0..60 {
        assert!(running.read()["ok"]["publication_holds"].is_object());
    }
    assert_eq!(agent.cli_ok(&["keys"]), "running\n");
    assert!(frozen.read_except(&["publication_holds"])["ok"]["ended"].is_object());
}

#[test]
fn watch_of_one_prefix_too_many_is_refused() {
    let (_dir, agent) = dev_agent();
    let watch = |number| {
        let mut client = Client::connect(&agent.control);
        let response = client.request(&format!(r#"{{"do":"register_watch","prefix":"{number}/"}}"#));
        (client, response)
    };

    let open = Vec::from_iter((0..bruit::core::limits::REGISTER_WATCHES_MAX).map(watch));
    assert!(open.iter().all(|(_, response)| response["ok"]["listening"].is_object()));
    assert_eq!(watch(open.len()).1["code"], "overloaded");
}

#[test]
fn a_condition_without_a_value_deletes_nothing() {
    let (_dir, agent) = dev_agent();
    let mut client = Client::with_codes(&agent);

    for (store, written) in [("register", "register_written"), ("kv", "kv_written")] {
        let mut write = |write: Value| {
            client.request(&json!({ "do": format!("{store}_write"), "writes": [write] }).to_string())
        };
        let version =
            write(json!({ "key": "k", "value": { "text": "v" } }))["ok"][written]["version"].clone();

        assert_eq!(write(json!({ "key": "k", "expect": version }))["code"], "invalid_request");
        assert_eq!(agent.cli_ok(&[store, "get", "k"]), "v\n");

        write(json!({ "key": "k", "expect": version, "value": null }));
        assert_eq!(agent.cli(&[store, "get", "k"]).status.code(), Some(1));
    }

    let unconditional = client.request(r#"{"do":"register_write","writes":[{"key":"k"}]}"#);
    assert_eq!(unconditional["code"], "invalid_request");
}
