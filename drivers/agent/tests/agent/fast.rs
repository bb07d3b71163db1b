//! The preset `fast` with real agents.

use std::thread;
use std::time::{Duration, Instant};

use bruit::{Bruit, Config, ShardSet};

use crate::support::{Agent, cluster_name, wait_until};
use crate::warnings::await_warning;

#[test]
fn worker_with_another_preset_is_told() {
    let dir = tempfile::tempdir().expect("a directory");
    let voter = Agent::start_with_args(dir.path(), "a", &[], &["--voters", "a", "--preset", "fast"]);
    let worker =
        Agent::start_with_args(dir.path(), "w", &[&voter.addr], &["--voters", "a", "--preset", "lan"]);

    await_warning(&worker, "leases-differ", true);
    let settings = voter.cli_ok(&["config"]);
    let (_, registers) = settings.split_once("[registers]").expect("the section exists");
    assert!(registers.contains("\ntimeout = \"10s\""), "{registers}");
}

/// Runs for `BRUIT_SECONDS`, or for 20 s.
#[test]
#[ignore = "deep"]
fn register_writers_cost_no_shard() {
    const SHARDS: u16 = 4_096;
    const WRITERS: usize = 64;
    let seconds = std::env::var("BRUIT_SECONDS").map_or(20, |text| text.parse().expect("a number"));

    let dir = tempfile::tempdir().expect("a directory");
    let options = ["--voters", "a,b,c", "--lease-term", "500ms", "--preset", "fast"];
    let first = Agent::start_with_args(dir.path(), "a", &[], &options);
    let _others = ["b", "c"].map(|name| Agent::start_with_args(dir.path(), name, &[&first.addr], &options));
    first.cli_ok(&["can-stop", "--wait", "1m"]);

    let workers = ["w1", "w2"].map(|name| {
        let builder = Bruit::builder(name, Config::fast(cluster_name())).voters(["a", "b", "c"]);
        let (worker, _) = builder.start("127.0.0.1:0").expect("the worker starts");
        worker.join([&first.addr]).expect("the seed is valid");
        worker
    });
    let set = ShardSet::new("work", SHARDS).min_members(2);
    let _sets = workers.each_ref().map(|worker| worker.shards(set.clone()).expect("the set opens"));
    let total = |metric| workers.iter().filter_map(|worker| worker.metrics().get(metric)).sum::<u64>();
    wait_until("all shards are owned", || (total("shards_owned") == u64::from(SHARDS)).then_some(()));

    let end = Instant::now() + Duration::from_secs(seconds);
    thread::scope(|scope| {
        for (number, worker) in workers.iter().cycle().take(WRITERS).enumerate() {
            scope.spawn(move || {
                let mut has_written = false;
                while Instant::now() < end {
                    has_written |= worker.registers().put(format!("key-{number}"), "value").is_ok();
                }
                assert!(has_written);
            });
        }
    });
    assert_eq!((total("shards_lost"), total("shards_owned")), (0, u64::from(SHARDS)));
}
