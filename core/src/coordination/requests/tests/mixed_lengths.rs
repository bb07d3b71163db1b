//! Short requests beside long ones, on a link without a rate limit (rules C16 and J5).

use super::*;

/// Sends an echo of 60,000 bytes every two seconds, and short ones in between. Returns all failures.
fn failures(mut cluster: Cluster, seconds: u64, short_timeout: Duration) -> Vec<RequestFailure> {
    for number in 0..seconds * 40 {
        if number % 80 == 0 {
            cluster.send(SENDER, vec![7; 60_000]);
        }
        cluster.send_within(SENDER, [7; 100], short_timeout);
        cluster.run(25);
    }

    cluster.run(10_000);
    cluster.results.into_values().filter_map(Result::err).collect()
}

#[test]
fn long_response_on_a_distant_link_gets_no_short_request_refused() {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(15);
    assert_eq!(failures(cluster, 4, Duration::from_millis(250)), []);
}

#[test]
#[ignore = "deep"]
fn random_loss_on_an_idle_link_gets_no_request_refused() {
    for loss in [5, 10, 15] {
        let mut cluster = Cluster::new();
        cluster.lan.loss = loss;
        assert_eq!(failures(cluster, 120, ShardRequest::TIMEOUT), [], "{loss} % loss");
    }
}
