use super::*;
use crate::faults::trial;

/// Sends the requests to a new playground and returns the last response.
fn last_response(requests: &[&str]) -> serde_json::Value {
    let mut playground = Playground::default();
    let responses = requests.iter().map(|request| playground.ask(request));
    serde_json::from_str(&responses.last().expect("a request")).expect("the response is JSON")
}

#[test]
fn loading_the_url_reproduces_an_interactive_run() {
    let clicked = last_response(&[
        "open nodes=8&seed=7",
        "run 9007",
        "click cut:n1..n3",
        "click say:n8:a%26b",
        "run 20000",
        "click heal",
        "click write:n1:colour:blue",
        "run 20011",
        "run 31000",
    ]);

    let address = clicked["address"].as_str().expect("the address is a string");
    let at = "9008ms=cut:n1..n3&9009ms=say:n8:a%26b&20001ms=heal&20002ms=write:n1:colour:blue";
    assert_eq!(address, format!("nodes=8&seed=7&{at}"));
    assert_eq!(clicked, last_response(&[&format!("open file:///playground.html#{address}"), "run 31000"]));
}

#[test]
fn click_after_rewind_discards_later_actions() {
    let open = "open nodes=5&seed=3&8s=crash:n2&20s=start:n2";
    let replaced = last_response(&[open, "run 25000", "run 10000", "click crash:n3", "run 15000"]);
    assert_eq!(replaced["address"], "nodes=5&seed=3&8s=crash:n2&10001ms=crash:n3");
    assert_eq!(replaced, last_response(&["open nodes=5&seed=3&8s=crash:n2&10001ms=crash:n3", "run 15000"]));
}

#[test]
fn frame_contains_the_current_state_of_the_cluster() {
    let open = "open nodes=5&seed=3&10s=lock:n1:door&10100ms=lock:n2:door&11s=say:n3:hello&12s=crash:n4";
    let frame = last_response(&[open, "run 30000"]);

    assert_eq!(frame["views"], serde_json::json!(["00020", "00020", "00020", "", "00020"]));
    assert_eq!(frame["leads"], serde_json::json!([5]));
    assert_eq!(frame["leaders"], serde_json::json!([5, 5, 5, 0, 5]));
    let news = |position: usize| [&frame["news"][position]["text"], &frame["news"][position]["has"]];
    assert_eq!(news(0), ["hello", "111-1"]);
    assert_eq!(news(1), ["door", "120-0"]);
}

#[test]
fn plan_built_from_a_url_produces_the_same_trace_as_the_page() {
    let text = "nodes=5&seed=9&9s=cut:n4,n5&12s=say:n1:one&15s=lock:n5:door&16s=write:n2:k:v&30s=heal&32s=crash:n1&until=40s";
    let address: Address = text.parse().expect("an address");
    let outcome = Run::from(address).run(Vec::new());
    assert_eq!(outcome.verdict, trial::Verdict::Passed);
    let frame = last_response(&[&format!("open {text}"), "run 40000"]);
    assert_eq!(frame["trace"], trial::hash_text(outcome.trace.seconds()[39]));
}

#[test]
#[ignore = "long"]
fn shards_are_reassigned_when_the_available_members_change() {
    let text = "nodes=5&seed=2&shards=12&13s=join&26s=weight:n1:0&30s=crash:n2&30s=cut:n6&until=65s";
    let mut playground = Playground::start(text.parse().expect("a run"));

    let mut frame = serde_json::Value::Null;
    for (second, expected) in
        [(15, [0, 2, 2, 2, 3, 3]), (25, [2; 6]), (29, [0, 2, 2, 2, 3, 3]), (65, [0, 0, 0, 4, 4, 4])]
    {
        frame =
            serde_json::from_str(&playground.ask(&format!("run {second}000"))).expect("the response is JSON");
        let owned = |member: usize| frame["shares"][member]["owns"].as_array().expect("a list").len();
        let mut shares = [0, 1, 2, 3, 4, 5].map(owned);
        shares.sort_unstable();
        assert_eq!(shares, expected, "at {second} s");
    }

    assert_eq!(playground.run.to_string(), text);
    let outcome = playground.run.run(Vec::new());
    assert_eq!(outcome.verdict, trial::Verdict::Passed);
    assert_eq!(frame["trace"], trial::hash_text(outcome.trace.seconds()[64]));
    assert!(text.parse::<Address>().is_err_and(|error| error.contains("`Run`")));
}

#[test]
fn a_voter_that_crashed_at_the_start_completes_the_cluster_when_it_restarts() {
    let frame = last_response(&["open nodes=6&seed=7&1ms=crash:n1&3s=start:n1", "run 50000"]);
    assert_eq!(frame["leads"].as_array().map(Vec::len), Some(1), "{frame}");
}

#[test]
fn a_new_cluster_reports_that_it_waits_for_all_voters() {
    for fault in ["1ms=crash:n1", "1ms=crash:n5", "1ms=cut:n1", "shards=6&1ms=crash:n1"] {
        let frame = last_response(&[&format!("open nodes=6&seed=7&{fault}"), "run 5000"]);
        assert_eq!(frame["leads"], serde_json::json!([]), "{fault}");
        assert_eq!(frame["wait"]["for"], "voters", "{fault}");
    }
}

#[test]
fn a_lost_majority_is_not_reported_as_the_wait_of_a_new_cluster() {
    let frame = last_response(&["open nodes=5&seed=7&3s=crash:n1&3s=crash:n2&3s=crash:n3", "run 6000"]);
    assert_eq!(frame["wait"], serde_json::Value::Null);
}

#[test]
fn a_shard_set_reports_that_it_waits_for_members() {
    let frame = last_response(&["open nodes=6&seed=7&shards=6&1ms=crash:n6", "run 15000"]);
    assert_eq!(frame["wait"], serde_json::json!({ "for": "members", "have": 5, "need": 6 }));
}

#[test]
fn invalid_url_is_rejected_with_reason() {
    for (text, part) in [
        ("nodes=101", "`nodes` is 101, and must be 1 to 100"),
        ("seed=x", "below 2^64"),
        ("until=2h", "a time up to 1h"),
        ("color=red", "nodes=, seed=, until="),
        ("9s=fly:n1", "use crash:n4"),
        ("9s=crash:x", "`x` is not a member"),
        ("9s=cut:", "is not a group"),
        ("9s=say:n1:%+1", "two hexadecimal digits"),
        ("9s=say:n1:%ff", "not UTF-8"),
        ("9s=say:n1:", "has 0 bytes"),
        ("shards=257", "expected 0 to 256"),
        ("9s=weight:n1:0", "needs a shard set"),
        ("shards=8&9s=weight:n1", "such as weight:n4:0"),
        ("nodes=100&9s=join", "limited to 100 members"),
        ("9s=join&9s=crash:n9", "there is no n9"),
        ("9s=crash:n9", "there is no n9, only n1 to n8"),
    ] {
        let error = text.parse::<Address>().expect_err(text);
        assert!(error.contains(part), "{text}: {error}");
        assert_eq!(last_response(&[&format!("open {text}")])["error"], error);
    }
}

#[test]
fn invalid_request_leaves_run_unchanged() {
    let mut playground = Playground::default();
    let before = playground.ask("run 2000");
    for (request, part) in [
        ("click crash:n9", "there is no n9"),
        ("run 3600001", "a run is limited to 60 minutes"),
        ("run x", "not a request"),
        ("fly", "not a request"),
    ] {
        let error = playground.ask(request);
        assert!(error.starts_with("{\"error\"") && error.contains(part), "{request}: {error}");
        assert_eq!(playground.ask("run 2000"), before, "{request}");
    }
}
