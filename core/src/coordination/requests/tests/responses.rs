//! The memory for the responses of a task that takes many requests at a time (rule J6).

use super::*;
use crate::coordination::requests::budget;

/// Returns a cluster whose owner has sent one response of this size.
fn after_response(config: &Config, bytes: usize) -> Cluster {
    let mut cluster = Cluster::with(config);
    assert!(cluster.call(SENDER, pattern(bytes)).is_ok());
    cluster.run(10);
    Cluster { echoes: false, results: SortedMap::new(), ..cluster }
}

/// Takes all that the node offers, and then responds to all of it.
fn serve_burst(cluster: &mut Cluster, bytes: usize) {
    let mut taken = Vec::new();
    while cluster.lan.nodes[&OWNER].requests().has_request(SET, 0) {
        taken.extend(cluster.take(OWNER));
    }
    for request in taken {
        cluster.reply(OWNER, request.id, RequestReply::Response(vec![7; bytes]));
    }
}

fn assert_all_arrive_within_the_budget(config: &Config, count: usize, bytes: usize) {
    let mut cluster = after_response(config, bytes);
    for _ in 0..count {
        cluster.send(SENDER, "");
    }
    cluster.run(100);

    let mut peak = 0;
    let mut ended = 0;
    while ended < count {
        serve_burst(&mut cluster, bytes);
        peak = peak.max(cluster.lan.nodes[&OWNER].requests().bytes());
        cluster.run(1);

        for result in core::mem::take(&mut cluster.results).into_values() {
            assert_eq!(result.map(|response| response.len()), Ok(bytes));
            ended += 1;
        }
    }

    assert!(peak <= 2 * budget::free(0, config), "{peak} bytes");
}

#[test]
fn takes_of_a_small_device_wait_for_room_for_their_responses() {
    assert_all_arrive_within_the_budget(&Config::small("test"), 50, 4_000);
}

#[test]
#[ignore = "long"]
fn many_takes_wait_for_room_for_their_responses() {
    assert_all_arrive_within_the_budget(&Config::lan("test"), 5_000, 65_000);
}

#[test]
fn peer_that_acknowledges_nothing_pauses_a_shard_only_briefly() {
    let mut cluster = after_response(&Config::small("test"), 4_000);
    for _ in 0..10 {
        cluster.send(STANDBY, "");
    }
    cluster.run(20);
    cluster.lan.nodes.remove(&STANDBY);
    serve_burst(&mut cluster, 4_000);

    let other = cluster.send(SENDER, "order");
    cluster.echoes = true;
    cluster.run(1_010);
    assert_eq!(cluster.results.get(&other), Some(&Ok(b"order".into())));
}
