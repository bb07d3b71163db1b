//! `bruit shards` through the real binary.

use std::time::Duration;

use bruit::{Bruit, Config, ShardSet};
use serde_json::{Value, json};

use crate::metrics::await_metrics;
use crate::protocol::Client;
use crate::support::{Agent, DOCS, cluster_name, command, wait_until};

/// A member of the agent's cluster. The member `a` is the only voter.
fn member(agent: &Agent, name: &str) -> Bruit {
    let builder = Bruit::builder(name, Config::local(cluster_name()))
        .voters(["a"])
        .persistent_voters(false)
        .new_cluster();
    let (bruit, _notices) = builder.start("127.0.0.1:0").expect("the process starts");
    bruit.join([&agent.addr]).expect("the join starts");
    bruit
}

#[test]
fn shards_command_shows_how_shards_are_distributed() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "viewer", &[], &[]);
    assert_eq!(agent.cli_ok(&["shards"]), "no member has a shard set open\n");
    let unknown = agent.cli(&["shards", "orders"]);
    assert!(
        !unknown.status.success() && String::from_utf8_lossy(&unknown.stderr).contains("unknown shard set")
    );
    assert!(String::from_utf8_lossy(&agent.cli(&["shards", "--key", "apple"]).stderr).contains("<NAME>"));

    let [a, b] = ["a", "b"].map(|name| member(&agent, name));
    let orders = a.shards(ShardSet::new("orders", 8).weight(3)).expect("the set opens");
    let _idle = a.shards(ShardSet::new("id\x1ble", 4).weight(0)).expect("the set opens");
    let _taken = orders.next_within(Duration::from_secs(30)).expect("a shard");
    let _other = b.shards(ShardSet::new("orders", 16)).expect("the set opens");

    let expected = "orders: 8 shards, all owned\n\
        MEMBER  STATE  WEIGHT  SHARDS  SHARE  NOTE\n\
        a       alive  3       8       100%\n\
        b       alive  1       0       0%     different shard count: 16\n";
    let all = wait_until("the records arrive", || {
        Some(agent.cli_ok(&["shards"])).filter(|output| output.ends_with(expected))
    });
    assert!(all.contains(": 4 shards, 4 without a live owner: 0-3\n") && !all.contains('\x1b'), "{all}");
    await_metrics(&agent, &["shards_unowned"], 4);

    let owner = agent.cli_ok(&["shards", "orders", "--key", "beech"]);
    assert_eq!(owner, format!("shard {}: a (alive)\n", orders.shard_of("beech")));
    let reply: Value = serde_json::from_str(&agent.cli_ok(&["shards", "orders", "--json"])).expect("JSON");
    assert_eq!(reply["shards"][0]["participants"][0]["owned"], json!([0, 1, 2, 3, 4, 5, 6, 7]));
}

#[test]
fn client_of_the_socket_gets_the_response_of_a_shard_owner() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "router", &[], &[]);
    let owner = member(&agent, "a");
    let _tasks = owner.spawn_shards(ShardSet::new("orders", 4), |shard| {
        while let Some(request) = shard.next_request() {
            match request.payload() {
                b"bad" => request.fail("no such order"),
                payload => {
                    let response = [request.key(), b"=", payload].concat();
                    request.respond(response);
                }
            }
        }
        Ok(())
    });
    wait_until("owners", || agent.cli_ok(&["shards"]).contains("all owned").then_some(()));

    let request = |set: &str, payload: &str| {
        let request = json!({ "do": "shard_request", "set": set, "key": { "text": "7" }, "payload": { "text": payload } });
        Client::connect(&agent.control).request(&request.to_string())
    };
    assert_eq!(request("orders", "paid")["ok"]["shard_response"]["payload"]["text"], "7=paid");
    assert_eq!(request("orders", "bad"), json!({ "code": "task_failed", "refused": "no such order" }));
    assert_eq!(request("invoices", "")["code"], "not_found");

    let program =
        "import bruit, sys; print(bruit.Agent(sys.argv[1]).request('orders', b'8', b'sent').decode())";
    let mut python = command("python3");
    python
        .args(["-B", "-c", program])
        .arg(&agent.control)
        .env("PYTHONPATH", format!("{DOCS}/../drivers/python/src"));
    match python.output() {
        Ok(output) => assert_eq!(String::from_utf8_lossy(&output.stdout), "8=sent\n", "{output:?}"),
        Err(_) => crate::support::skip("python3 is not installed"),
    }
}
