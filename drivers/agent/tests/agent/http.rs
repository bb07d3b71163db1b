//! Tests of the agent's HTTP endpoint.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::support::{Agent, bruit, wait_until};

fn free_addr() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port")
}

/// Sends a request, and returns the status, the headers and the body of the response.
fn http_request(addr: SocketAddr, request: &str) -> Option<(u16, String, String)> {
    let mut stream = TcpStream::connect(addr).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(30))).ok()?;
    write!(stream, "{request} HTTP/1.1\r\nHost: here\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, head.to_lowercase(), body.to_owned()))
}

#[test]
fn http_server_provides_its_read_only_endpoints() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = free_addr();
    let a = Agent::start_with(dir.path(), "a", &[], &["--http", &addr.to_string()], "");
    a.wait_member("up", "a");
    let health = || http_request(addr, "GET /health").filter(|(status, ..)| *status == 200);
    assert_eq!(wait_until("it is healthy", health).2, "healthy: this is the only member\n");

    let (status, head, body) = http_request(addr, "GET /metrics").expect("a response");
    assert!(status == 200 && head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    let names = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.starts_with("# TYPE")).map(str::to_owned).collect()
    };
    assert_eq!(names(&body), names(&a.cli_ok(&["stats", "--format", "prometheus"])));

    for (path, command) in [("members", "members"), ("leader", "leader")] {
        let (_, head, body) = http_request(addr, &format!("GET /{path}")).expect("a response");
        let from_http: Value = serde_json::from_str(&body).expect("JSON");
        let from_cli: Value = serde_json::from_str(&a.cli_ok(&[command, "--json"])).expect("JSON");
        assert_eq!(
            from_http.as_object().map(|object| object.keys().cloned().collect::<Vec<_>>()),
            Some(vec![path.to_owned()])
        );
        assert_eq!(from_http[path][0]["name"], from_cli[path][0]["name"]);
        assert!(head.contains("content-type: application/json"), "{head}");
    }

    let (status, head, body) = http_request(addr, "HEAD /health").expect("a response");
    assert_eq!((status, body.as_str(), head.contains("content-length: 33")), (200, "", true), "{head}");
    let (status, head, _) = http_request(addr, "POST /members").expect("a response");
    assert!(status == 405 && head.contains("allow: get, head, options"), "{head}");
    let (status, _, body) = http_request(addr, "GET /member").expect("a response");
    assert!(status == 404 && body.contains("/members"), "{body}");

    let second = bruit()
        .args(["agent", "--cluster", "other", "--bind", "127.0.0.1:0", "--http", &addr.to_string()])
        .arg("--control")
        .arg(dir.path().join("other.sock"))
        .output()
        .expect("the process runs");
    let message = String::from_utf8_lossy(&second.stderr);
    assert!(
        second.status.code() == Some(1) && message.contains("is already in use; choose a different port"),
        "{message}"
    );
}

#[test]
#[ignore = "long"]
fn idle_http_clients_are_disconnected_after_a_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = free_addr();
    let a = Agent::start_with(dir.path(), "a", &[], &["--http", &addr.to_string()], "");
    a.wait_member("up", "a");
    let idle: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(addr).expect("connected")).collect();
    a.cli_ok(&["members"]);
    wait_until("there is room again", || {
        http_request(addr, "GET /health").filter(|(status, ..)| *status == 200)
    });
    drop(idle);
}

#[test]
fn half_closed_client_gets_its_response() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = free_addr();
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev", "--http", &addr.to_string()]);

    // Suspend the agent, so that it sees the request and the end of the stream at the same time.
    agent.signal("STOP");
    let mut stream = TcpStream::connect(addr).expect("connected");
    stream.write_all(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n").expect("sent");
    stream.shutdown(Shutdown::Write).expect("closed");
    agent.signal("CONT");

    assert!(std::io::read_to_string(stream).expect("read").starts_with("HTTP/1.1 200"));
}

#[test]
#[cfg(target_os = "linux")]
fn encrypted_member_on_a_wildcard_address_lists_the_members_to_nobody() {
    const SCRIPT: &str = r#"
        ip link set lo up && ip addr add 192.0.2.1/32 dev lo || exit
        echo created
        BRUIT_KEYRING_TEXT=$("$0" keygen) "$0" agent --dev --http 0.0.0.0:7980 --control "$1/a.sock" >/dev/null &
        status() { exec 3<>"/dev/tcp/$1/7980" && printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3 && head -n 1 <&3 | cut -d' ' -f2; }
        for _ in $(seq 300); do (status 127.0.0.1 /) >/dev/null 2>&1 && break; sleep 0.1; done
        status 127.0.0.1 /members; status 192.0.2.1 /members; status 192.0.2.1 /leader"#;

    let dir = tempfile::tempdir().expect("a directory");
    let mut unshare = crate::support::command("unshare");
    unshare
        .args(["-Urnpf", "--kill-child", "bash", "-c", SCRIPT, env!("CARGO_BIN_EXE_bruit")])
        .arg(dir.path());
    let output = unshare.output().map(|output| output.stdout).unwrap_or_default();

    match output.strip_prefix(b"created\n") {
        Some(statuses) => assert_eq!(String::from_utf8_lossy(statuses), "403\n403\n200\n"),
        None => crate::support::skip("this user cannot create a network namespace"),
    }
}
