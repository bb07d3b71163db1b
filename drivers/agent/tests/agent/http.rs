//! The agent's answers by HTTP.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::support::{Agent, bruit, until};

fn spare_addr() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port")
}

/// Sends a request, and returns the status, the headers and the body of the response.
fn ask(addr: SocketAddr, request: &str) -> Option<(u16, String, String)> {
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
fn probes_and_scrapers_read_and_nobody_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = spare_addr();
    let a = Agent::start_with(dir.path(), "a", &[], &["--http", &addr.to_string()], "");
    a.wait_member("up", "a");
    let health = || ask(addr, "GET /health").filter(|(status, ..)| *status == 200);
    assert_eq!(until("it is healthy", health).2, "healthy: this is the only member\n");

    let (status, head, body) = ask(addr, "GET /metrics").expect("an answer");
    assert!(status == 200 && head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    let names = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.starts_with("# TYPE")).map(str::to_owned).collect()
    };
    assert_eq!(names(&body), names(&a.ask_ok(&["stats", "--format", "prometheus"])));

    for (path, command) in [("members", "members"), ("leader", "leader")] {
        let (_, head, body) = ask(addr, &format!("GET /{path}")).expect("an answer");
        let read: Value = serde_json::from_str(&body).expect("JSON");
        let told: Value = serde_json::from_str(&a.ask_ok(&[command, "--json"])).expect("JSON");
        assert_eq!(
            read.as_object().map(|it| it.keys().cloned().collect::<Vec<_>>()),
            Some(vec![path.to_owned()])
        );
        assert_eq!(read[path][0]["name"], told[path][0]["name"]);
        assert!(head.contains("content-type: application/json"), "{head}");
    }

    let (status, head, body) = ask(addr, "HEAD /health").expect("an answer");
    assert_eq!((status, body.as_str(), head.contains("content-length: 33")), (200, "", true), "{head}");
    let (status, head, _) = ask(addr, "POST /members").expect("an answer");
    assert!(status == 405 && head.contains("allow: get, head, options"), "{head}");
    let (status, _, body) = ask(addr, "GET /member").expect("an answer");
    assert!(status == 404 && body.contains("/members"), "{body}");

    let second = bruit()
        .args(["agent", "--cluster", "other", "--bind", "127.0.0.1:0", "--http", &addr.to_string()])
        .arg("--control")
        .arg(dir.path().join("other.sock"))
        .output()
        .expect("it runs");
    let told = String::from_utf8_lossy(&second.stderr);
    assert!(
        second.status.code() == Some(1) && told.contains("is already in use; choose a different port"),
        "{told}"
    );
}

#[test]
#[ignore = "long"]
fn clients_that_say_nothing_harm_nobody_for_long() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = spare_addr();
    let a = Agent::start_with(dir.path(), "a", &[], &["--http", &addr.to_string()], "");
    a.wait_member("up", "a");
    let idle: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(addr).expect("taken")).collect();
    a.ask_ok(&["members"]);
    until("there is room again", || ask(addr, "GET /health").filter(|(status, ..)| *status == 200));
    drop(idle);
}

#[test]
fn a_client_that_half_closes_gets_its_response() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = spare_addr();
    let agent = Agent::start_as(dir.path(), "a", &[], &["--dev", "--http", &addr.to_string()]);

    // The pause makes the request and the end of the stream arrive together.
    agent.signal("STOP");
    let mut stream = TcpStream::connect(addr).expect("connected");
    stream.write_all(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n").expect("sent");
    stream.shutdown(Shutdown::Write).expect("closed");
    agent.signal("CONT");

    assert!(std::io::read_to_string(stream).expect("read").starts_with("HTTP/1.1 200"));
}
