//! The behaviour of a simulated host, and the messages for a service that misbehaves.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Barrier, Mutex};
use std::time::Duration;

use bruit::tokio::{Bruit, Config, NodeId};
use bruit_sim::checks::timeline::{Detail, Line, Timeline};
use bruit_sim::faults::Kind;
use bruit_sim::testing::DEPLOYMENT_FAULTS;
use bruit_sim::tokio::{Host, Test, check};
use bruit_sim::{Index, Status};
use tokio::time::sleep;

use crate::support::{millis, secs};

async fn start(host: &Host) -> Bruit {
    let builder = Bruit::builder(host.name(), Config::local("hosts")).voters(["n1", "n2", "n3"]);
    let (bruit, _) = builder.state_dir("/dev/null/state").start(host.addr()).await.unwrap();
    bruit.join(host.seeds()).unwrap();
    bruit
}

fn failure_of<S: 'static>(test: Test<S>) -> String {
    test.shrink_for(Duration::ZERO).try_run().expect_err("the test fails").to_string()
}

/// Runs a test that passes, and returns the timelines of all its runs.
fn timeline_of<S: 'static>(test: Test<S>) -> Vec<Line> {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&lines);
    let timeline = move || {
        let sink = Arc::clone(&sink);
        Timeline::new(Detail::Verdicts, move |line| sink.lock().unwrap().push(line))
    };

    test.check(timeline).run();
    lines.lock().unwrap().clone()
}

#[test]
fn link_delay_postpones_the_first_contact() {
    let service = |host: Host, first_contact: Arc<AtomicU64>| async move {
        let started = tokio::time::Instant::now();
        let bruit = start(&host).await;
        while bruit.members().len() < 2 {
            sleep(millis(1)).await;
        }

        first_contact.fetch_max(started.elapsed().as_millis().try_into().unwrap(), Relaxed);
        pending::<()>().await;
    };

    let test = check(Arc::default, service).nodes(2..=2).seeds(0..1).faults([]).link_delay(millis(150));
    test.finally("a join takes a round trip", |run| run.state().load(Relaxed) >= 300).run();
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn aged_service_outlives_many_hosts() {
    let service = |host: Host, ()| async move {
        let _bruit = start(&host).await;
        host.shutdown().await;
    };

    let test = check(|| (), service).nodes(3..=3).seeds(0..1).faults([]).aged();
    test.finally("only the first hosts remain", |run| {
        run.nodes().all(|(_, node)| node.member_count() == 3 && node.members().count() > 100)
    })
    .run();
}

#[test]
fn a_panic_in_a_detached_task_fails_the_run() {
    let service = |host: Host, ()| async move {
        tokio::spawn(async move {
            host.note("last note");
            panic!("out of ink");
        });
        pending::<()>().await;
    };

    let text = failure_of(check(|| (), service));
    assert!(
        text.contains("hosts.rs:") && text.contains(": out of ink") && text.contains("last note"),
        "{text}"
    );
}

#[test]
fn the_test_fails_if_a_task_never_yields() {
    static RELEASE: Barrier = Barrier::new(2);
    let service = |_, ()| async {
        RELEASE.wait();
        Err("released")
    };

    let text = failure_of(check(|| (), service).nodes(1..=1).seeds(7..8).step_limit(millis(300)));
    RELEASE.wait();
    assert!(text.starts_with("seed 7 fails: time advances") && text.contains("a task of n1"), "{text}");
}

#[test]
fn a_failure_report_suggests_the_tokio_unstable_flag_if_it_is_missing() {
    let service = |host: Host, ()| async move {
        for _ in 0..64 {
            host.note(tokio::select! { () = async {} => "heads", () = async {} => "tails" });
        }
        Err("out of coins")
    };

    let text = failure_of(check(|| (), service));
    assert!(text.contains("out of coins"), "{text}");
    assert_eq!(
        text.contains(r#"RUSTFLAGS="--cfg tokio_unstable" cargo test"#),
        !cfg!(tokio_unstable),
        "{text}"
    );
}

#[test]
fn the_error_explains_a_wrong_bind_or_seed_address() {
    for (bind, seed, expected) in [
        ("127.0.0.1:7569", "n1:7569", "bind `host.addr()` or 0.0.0.0"),
        ("0.0.0.0:7000", "n1:7569", "has bound port 7000"),
        ("0.0.0.0:7000", "db.invalid:7000", "the simulated hosts are n1, n2"),
        // With matching ports, the members join.
        ("0.0.0.0:7000", "n1:7000", "joined: true"),
    ] {
        let service = move |host: Host, ()| async move {
            let (bruit, _) = Bruit::bind(bind, host.name(), Config::local("hosts")).await?;
            bruit.join([seed])?;
            Err::<(), Box<dyn std::error::Error>>(format!("joined: {}", bruit.joined(secs(1)).await).into())
        };

        let text = failure_of(check(|| (), service));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
#[should_panic = "cannot inject the faults [Thieves]"]
fn an_unsupported_fault_fails_the_test() {
    check(|| (), |_, ()| async {}).faults([Kind::Loss, Kind::Thieves]).run();
}

#[test]
fn a_write_before_a_graceful_stop_is_restored_at_the_next_boot() {
    let service = |host: Host, ()| async move {
        let bruit = start(&host).await;
        if bruit.kv().get("key").is_some() {
            return Err("restored");
        }

        bruit.kv().put("key", "value").unwrap();
        let written = host.wall_clock();
        bruit.leave(Duration::ZERO).await.unwrap();
        assert!(host.wall_clock() > written);
        Ok(())
    };

    let text = failure_of(check(|| (), service).nodes(1..=1).faults([]));
    assert!(text.contains("restored") && text.contains("exits") && !text.contains("crashes"), "{text}");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_crash_runs_no_destructor() {
    struct Guard(Arc<AtomicU64>);
    impl Drop for Guard {
        fn drop(&mut self) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    let service = |host: Host, drops| async move {
        let _held = (start(&host).await, Guard(drops));
        pending::<()>().await;
    };
    let test = check(Arc::default, service).nodes(1..=1).seeds(0..8).faults([Kind::Crashes]);
    let test = test.always("nothing is dropped", |run| run.state().load(Relaxed) == 0);
    assert!(timeline_of(test).iter().any(|line| line.kind == "crash"));
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn deployment_faults_are_injected_after_the_warm_up() {
    let service = |host: Host, ()| async move {
        host.shutdown().await;
        pending::<()>().await;
    };
    let test = check(|| (), service).nodes(2..=2).seeds(0..16).faults([]).with(DEPLOYMENT_FAULTS);
    let mut lines = timeline_of(test.warm_up(secs(10)));

    lines.retain(|line| line.at.as_nanos() > 0);
    assert!(lines.iter().all(|line| line.at >= bruit::diagnostics::Time::from_secs(10)));
    assert!(lines.iter().any(|line| line.text == "is killed after its grace period"));

    let kinds: BTreeSet<&str> = lines.iter().map(|line| line.kind).collect();
    assert!(kinds.is_superset(&["signal", "start", "restart", "disk", "clock", "limit"].into()), "{kinds:?}");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_fault_can_target_the_leader_of_a_simulated_service() {
    // A fault aimed at the leader falls back to n1 if the simulator finds no leader. To tell the two cases
    // apart, n1 starts last and so does not lead. The delay also makes each node start later than its
    // process.
    let service = |host: Host, ()| async move {
        sleep(secs(if host.index() == Index(0) { 9 } else { 3 })).await;
        let bruit = start(&host).await;
        let _lock = bruit.acquire("job", Duration::MAX).await;
        pending::<()>().await;
    };
    let test = check(|| (), service).nodes(3..=3).faults([Kind::Elections]).warm_up(secs(22));
    let test = test.always("n2 and n3 run", |run| {
        [1, 2].map(|n| run.len() <= n || run.status(Index::new(n)) == Status::Running) == [true; 2]
    });

    let failure = test.shrink_for(Duration::ZERO).try_run().expect_err("a fault hits the leader");
    let text = failure.to_string();
    assert!(text.contains("leads, with token") && text.contains("holds the lock"), "{text}");

    let report = std::fs::read_to_string(failure.report.unwrap()).unwrap();
    for id in ["n1", "n2", "n3"].map(|name| NodeId::from_name(name).to_string()) {
        assert!(!text.contains(&id) && !report.contains(&id), "{text}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn work_done_before_the_faults_end_does_not_count_as_progress() {
    let service = |host: Host, ()| async move {
        host.note("worked once");
        pending::<()>().await;
    };
    let test = check(|| (), service).nodes(1..=1).faults([]).warm_up(secs(1)).within(secs(1));

    let text = failure_of(test.progress("it works", |run| run.notes().len() as u64));
    assert!(text.starts_with("seed 0 fails: it works"), "{text}");
}

#[test]
fn task_panic_fails_the_seed_after_the_panic_hook_was_replaced() {
    // The hook is global, so the test repeats itself in a process of its own.
    if std::env::var_os("BRUIT_TEST_CHILD").is_none() {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child.arg("after_the_panic_hook_was_replaced").env("BRUIT_TEST_CHILD", "1");
        let text = String::from_utf8(child.output().unwrap().stdout).unwrap();
        assert!(text.contains("ok. 1 passed"), "{text}");
        return;
    }

    let service = |_, ()| async {
        std::panic::set_hook(Box::new(|_| {}));
        sleep(secs(1)).await;
        let _ = tokio::spawn(async { panic!("out of ink") }).await;
        pending::<()>().await;
    };
    assert!(failure_of(check(|| (), service).seeds(0..1)).contains("out of ink"));
}
