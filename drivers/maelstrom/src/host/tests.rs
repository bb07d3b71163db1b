//! Tests of the protocol, line by line.

use super::*;
use crate::preset::Preset;

fn host(workload: Workload) -> Host {
    Host::new(Settings { config: Preset::Latency.config(), workload, epoch: 1, seed: [7; 32] })
        .expect("a preset is valid")
}

/// A host with a manually advanced clock.
struct Harness {
    host: Host,
    now: Time,
}

impl Harness {
    fn new() -> Self {
        Self::with_workload(Workload::Broadcast)
    }

    fn with_workload(workload: Workload) -> Self {
        Self { host: host(workload), now: Time::ZERO }
    }

    /// Returns a host that is initialised as the first of `nodes`.
    fn initialised(nodes: &[&str]) -> Self {
        Self::new().init(nodes)
    }

    fn init(mut self, nodes: &[&str]) -> Self {
        let nodes: Vec<String> = nodes.iter().map(|name| message::quote(name)).collect();
        let init =
            format!(r#""type":"init","msg_id":1,"node_id":{},"node_ids":[{}]"#, nodes[0], nodes.join(","));
        let output = self.request(&init);
        assert!(output[0].contains(r#""type":"init_ok","in_reply_to":1"#), "{output:?}");
        self
    }

    fn feed_line(&mut self, line: impl AsRef<[u8]>) -> Vec<String> {
        let mut out = Output::default();
        self.host.on_line(line.as_ref(), self.now, &mut out);
        out.lines
    }

    /// Sends a request with these body fields and returns the output lines.
    fn request(&mut self, fields: &str) -> Vec<String> {
        self.feed_line(format!(r#"{{"src":"c1","dest":"n0","body":{{{fields}}}}}"#))
    }

    /// Sends a request and returns the body of its single response.
    #[track_caller]
    fn response(&mut self, fields: &str) -> String {
        let output = self.request(fields);
        let [line] = output.as_slice() else { panic!("{fields}: {output:?}") };
        let body =
            line.strip_prefix(r#"{"src":"n0","dest":"c1","body":"#).and_then(|rest| rest.strip_suffix('}'));
        body.unwrap_or_else(|| panic!("{line}")).to_owned()
    }
}

#[test]
fn the_host_responds_to_echo_topology_and_generate_requests() {
    let mut harness = Harness::initialised(&["n0"]);
    assert_eq!(
        harness.response(r#""type":"echo","msg_id":2,"echo":{"a":[1,null]}"#),
        r#"{"type":"echo_ok","in_reply_to":2,"echo":{"a":[1,null]}}"#
    );
    assert_eq!(
        harness.response(r#""type":"topology","msg_id":3,"topology":{"n0":[]}"#),
        r#"{"type":"topology_ok","in_reply_to":3}"#
    );

    let ids = [4, 5].map(|id| harness.response(&format!(r#""type":"generate","msg_id":{id}"#)));
    assert!(ids[0].starts_with(r#"{"type":"generate_ok","in_reply_to":4,"id":"n0-"#), "{ids:?}");
    assert_ne!(ids[0][40..], ids[1][40..]);
}

#[test]
fn additions_to_a_set_or_a_counter_can_be_read_back() {
    let read = |harness: &mut Harness| harness.response(r#""type":"read","msg_id":9"#);
    let value = |value: &str| format!(r#"{{"type":"read_ok","in_reply_to":9,"value":{value}}}"#);

    let mut set = Harness::with_workload(Workload::GSet).init(&["n0"]);
    assert_eq!(read(&mut set), value("[]"));
    for element in ["7", r#""a b""#, "7"] {
        let response = set.response(&format!(r#""type":"add","msg_id":2,"element":{element}"#));
        assert_eq!(response, r#"{"type":"add_ok","in_reply_to":2}"#);
    }
    assert_eq!(read(&mut set), value(r#"["a b",7]"#));

    let long = format!(r#""type":"add","msg_id":2,"element":"{}""#, "x".repeat(300));
    assert!(set.response(&long).contains("and may have 247"));

    let mut counter = Harness::with_workload(Workload::PnCounter).init(&["n0"]);
    assert_eq!(read(&mut counter), value("0"));
    for delta in [5, -8, 1] {
        counter.response(&format!(r#""type":"add","msg_id":2,"delta":{delta}"#));
    }
    assert_eq!(read(&mut counter), value("-2"));

    let mut grow_only = Harness::with_workload(Workload::GCounter).init(&["n0"]);
    for invalid in ["-1", "1.5", "\"1\""] {
        let response = grow_only.response(&format!(r#""type":"add","msg_id":2,"delta":{invalid}"#));
        assert!(response.contains(r#""code":12"#), "{response}");
    }

    let response = Harness::initialised(&["n0"]).response(r#""type":"add","msg_id":2,"element":1"#);
    assert!(response.contains("--workload g-set"), "{response}");
}

#[test]
fn broadcast_values_are_returned_verbatim() {
    let mut harness = Harness::initialised(&["n0"]);
    let values = [
        "1000",
        "0.10",
        "12345678901234567890123",
        r#"{"b":1,"a":[]}"#,
        "null",
        r#""\n\u00e9""#,
        "-0",
        "[ 1 ]",
    ];

    for (id, value) in values.iter().enumerate() {
        assert_eq!(
            harness.response(&format!(r#""message":{value},"type":"broadcast","msg_id":{id}"#)),
            format!(r#"{{"type":"broadcast_ok","in_reply_to":{id}}}"#)
        );
    }

    assert_eq!(
        harness.response(r#""type":"read","msg_id":9"#),
        format!(r#"{{"type":"read_ok","in_reply_to":9,"messages":[{}]}}"#, values.join(","))
    );
}

#[test]
fn a_read_on_a_new_node_returns_an_empty_list() {
    let mut harness = Harness::initialised(&["n0"]);
    assert_eq!(
        harness.response(r#""type":"read","msg_id":0"#),
        r#"{"type":"read_ok","in_reply_to":0,"messages":[]}"#
    );
}

#[test]
fn a_broadcast_value_is_readable_before_the_node_has_joined() {
    let mut harness = Harness::initialised(&["n0", "n1"]);
    let output = harness.request(r#""type":"broadcast","msg_id":2,"message":7"#);
    assert!(output.last().is_some_and(|line| line.contains("broadcast_ok")), "{output:?}");
    assert_eq!(output.len(), 2, "the answer, and a join");
    assert!(
        output[0].starts_with(r#"{"src":"n0","dest":"n1","body":{"type":"bruit","says":"join "#),
        "{output:?}"
    );
    assert!(harness.response(r#""type":"read","msg_id":3"#).ends_with(r#""messages":[7]}"#));
}

#[test]
fn a_node_does_not_contact_its_peers_during_init() {
    let mut harness = Harness::new();
    let output = harness.request(r#""type":"init","msg_id":1,"node_id":"n0","node_ids":["n0","n1","n2"]"#);
    assert_eq!(output.len(), 1, "{output:?}");
    assert_eq!(harness.host.next_wake(), None);
    let output = harness.request(r#""type":"topology","msg_id":2,"topology":{}"#);
    assert_eq!(output.iter().filter(|line| line.contains(r#""type":"bruit""#)).count(), 1, "{output:?}");
}

#[test]
fn errors_have_maelstroms_codes() {
    let mut harness = Harness::initialised(&["n0"]);
    let mut check = |fields: &str, code: u16, id: &str| {
        let body = harness.response(fields);
        let expected = format!(r#"{{"type":"error"{id},"code":{code},"text":"#);
        assert!(body.starts_with(&expected), "{fields}: {body}");
    };

    check(r#""type":"cas","msg_id":2"#, 10, r#","in_reply_to":2"#);
    check(r#""type":"cas\"","msg_id":2"#, 10, r#","in_reply_to":2"#);
    check(r#""msg_id":3"#, 12, r#","in_reply_to":3"#);
    check(r#""type":4,"msg_id":3"#, 12, r#","in_reply_to":3"#);
    check(r#""type":"broadcast","msg_id":5"#, 12, r#","in_reply_to":5"#);
    check(r#""type":"echo","msg_id":5"#, 12, r#","in_reply_to":5"#);
    check(r#""type":"init","msg_id":5,"node_id":"n1","node_ids":[]"#, 12, r#","in_reply_to":5"#);
    check(r#""type":"init","msg_id":5,"node_id":7"#, 12, r#","in_reply_to":5"#);
    check("", 12, "");
    check(r#""type":"cas","msg_id":null,"in_reply_to":null"#, 10, "");
    let long = format!(r#""type":"broadcast","msg_id":6,"message":"{}""#, "x".repeat(70_000));
    check(&long, 12, r#","in_reply_to":6"#);
}

#[test]
fn requests_are_served_only_after_init() {
    let mut harness = Harness::new();
    assert!(harness.response(r#""type":"read","msg_id":1"#).contains(r#""code":11"#));
    let mut harness = Harness::initialised(&["n0"]);
    let again = harness.response(r#""type":"init","msg_id":8,"node_id":"n0","node_ids":["n0"]"#);
    assert_eq!(again, r#"{"type":"init_ok","in_reply_to":8}"#);
}

#[test]
fn an_id_field_outside_the_message_body_is_ignored() {
    let mut harness = Harness::initialised(&["n0"]);
    let output =
        harness.feed_line(r#"{"id":44,"src":"c1","dest":"n0","body":{"type":"echo","echo":1,"msg_id":2}}"#);
    assert_eq!(output, [r#"{"src":"n0","dest":"c1","body":{"type":"echo_ok","in_reply_to":2,"echo":1}}"#]);
}

#[test]
fn malformed_lines_get_no_response() {
    let deep = "[".repeat(100_000);
    let truncated = r#"{"src":"c1","dest":"n0","body":{"type":"read""#;
    let lines =
        ["", "  ", "x", "null", "[]", "\"\"", "{}", "{\"body\":{}}", truncated, deep.as_str(), "\u{0}", "\r"];

    for mut harness in [Harness::new(), Harness::initialised(&["n0", "n1"])] {
        for line in lines {
            assert_eq!(harness.feed_line(line), [""; 0], "{line:.40}");
        }
        assert_eq!(harness.feed_line([0xff, 0xfe, b'{']), [""; 0]);
        let nested =
            format!(r#"{{"src":"c1","dest":"n0","body":{{"type":"echo","msg_id":1,"echo":{deep}}}}}"#);
        assert_eq!(harness.feed_line(nested), [""; 0]);
    }
}

#[test]
fn replies_and_peer_messages_get_no_response() {
    let mut harness = Harness::initialised(&["n0", "n1"]);
    harness.request(r#""type":"topology","msg_id":1,"topology":{}"#);
    assert_eq!(harness.request(r#""type":"read","in_reply_to":1"#), [""; 0]);
    assert_eq!(harness.request(r#""type":"error","code":10,"text":"""#), [""; 0]);

    for body in [
        r#""type":"bruit""#,
        r#""type":"bruit","data":7"#,
        r#""type":"bruit","data":"*""#,
        r#""type":"bruit","data":"Zm9v""#,
        r#""type":"cas","msg_id":3"#,
    ] {
        let line = format!(r#"{{"src":"n1","dest":"n0","body":{{{body}}}}}"#);
        assert_eq!(harness.feed_line(line), [""; 0], "{body}");
    }
}

#[test]
fn datagram_before_init_is_ignored() {
    let mut late = Harness::new();
    let datagrams =
        Harness::initialised(&["n1", "n0"]).request(r#""type":"topology","msg_id":2,"topology":{}"#);
    let datagram =
        datagrams.iter().find(|line| line.contains(r#""dest":"n0""#)).expect("n1 sends a join to n0");
    assert_eq!(late.feed_line(datagram), [""; 0]);
    assert!(late.init(&["n0", "n1"]).host.node().is_some(), "init still works");
}

#[test]
fn a_value_is_replicated_between_two_hosts() {
    let names = ["n0", "n1"];
    let mut nodes = [Harness::initialised(&["n0", "n1"]), Harness::initialised(&["n1", "n0"])];
    let mut lines = nodes[1].request(r#""type":"broadcast","msg_id":2,"message":[true]"#);

    for round in 1..40 {
        let now = Time::from_millis(100 * round);
        for line in std::mem::take(&mut lines) {
            let to = names.iter().position(|name| line.contains(&format!(r#""dest":"{name}""#)));
            if let Some(to) = to {
                lines.extend(nodes[to].feed_line(line));
            }
        }

        for harness in &mut nodes {
            harness.now = now;
            let mut out = Output::default();
            harness.host.on_tick(now, &mut out);
            lines.extend(out.lines);
        }
    }

    for mut harness in nodes {
        assert_eq!(harness.host.node().map(Node::member_count), Some(2));
        let read = harness.request(r#""type":"read","msg_id":9"#).concat();
        assert!(read.ends_with(r#""messages":[[true]]}}"#), "{read}");
    }
}

#[test]
fn corrupt_lines_never_produce_invalid_output() {
    let mut random = bruit_test::Random::new(1, 0, 0);
    let mut harness = Harness::initialised(&["n0", "n1", "n2"]);
    let mut corpus = harness.request(r#""type":"topology","msg_id":2,"topology":{"n0":["n1"]}"#);
    let node = &corpus[0].replace("\"n0\"", "\"nx\"").replace("\"n1\"", "\"n0\"").replace("\"nx\"", "\"n1\"");
    corpus.push(node.clone());
    for fields in [
        r#""type":"broadcast","msg_id":3,"message":{"a":["\u00e9",1e5]}"#,
        r#""type":"init","msg_id":4,"node_id":"n0","node_ids":["n0","n1"]"#,
        r#""type":"echo","msg_id":5,"echo":"x""#,
    ] {
        corpus.push(format!(r#"{{"id":1,"src":"c1","dest":"n0","body":{{{fields}}}}}"#));
    }

    for _ in 0..20_000 {
        let mut line = corpus[random.position(corpus.len())].clone().into_bytes();
        for _ in 0..=random.below(3) {
            let index = random.position(line.len());
            let other = random.position(line.len());
            match random.below(4) {
                0 => line[index] = random.next_u64().to_le_bytes()[0],
                1 => line.swap(index, other),
                2 => line.truncate(index.max(1)),
                _ => line.insert(index, br#"{}[]",:\1"#[random.position(9)]),
            }
        }

        for output in harness.feed_line(&line) {
            let output: serde_json::Value = serde_json::from_str(&output).expect("the output is JSON");
            assert_eq!(output["src"], "n0");
        }
    }

    assert!(harness.response(r#""type":"read","msg_id":9"#).starts_with(r#"{"type":"read_ok""#));
}
