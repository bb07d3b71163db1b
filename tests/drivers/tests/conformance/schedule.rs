//! A schedule on the blocking driver.

use std::sync::mpsc::channel;
use std::time::Duration;

use bruit::{Bruit, Config, Schedule};

#[test]
fn each_run_continues_where_the_last_success_ended() {
    let builder =
        Bruit::builder("a", Config::local("test")).voters(["a"]).persistent_voters(false).new_cluster();
    let (bruit, _notices) = builder.start("127.0.0.1:0").expect("it starts");
    bruit.start().expect("it starts");

    let (sender, runs) = channel();
    let schedule =
        Schedule::every(format!("a \"job\"{}", "x".repeat(233)), Duration::from_secs(1)).expect("valid");
    let task = bruit.spawn_schedule(schedule, move |run| Ok(sender.send((run.since(), run.due()))?));
    let [first, second] = [(); 2].map(|()| runs.recv_timeout(Duration::from_secs(30)).expect("a run"));

    assert_eq!([first.0, second.0], [None, Some(first.1)]);
    assert!(bruit.metrics().to_prometheus().contains(r#"schedule="a \"job\"xx"#));

    task.expect("spawned").stop();
    assert_eq!(bruit.schedules().expect("listed")[0].member, "a");
}
