//! What a test of a service prints about common mistakes.

use std::error::Error;
use std::future::pending;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bruit::tokio::{Builder, ShardSet};
use bruit_sim::faults::Kind;
use bruit_sim::tokio::{Exit, Host, Test, check};
use tokio::time::{sleep, timeout};

type Outcome = Result<(), Box<dyn Error>>;

/// Creates a short test without faults.
fn quick<F: Future<Output: Exit> + 'static>(service: impl Fn(Host) -> F + Send + Sync + 'static) -> Test<()> {
    let test = check(|| (), move |host, ()| service(host)).env("BRUIT_PRESET", "local");
    test.nodes(3..=3).faults([]).seeds(0..1).within(Duration::from_secs(1)).shrink_for(Duration::ZERO)
}

/// Runs an ignored test of this module in a new process, because warnings bypass the harness's capture.
fn stderr_of(test: &str) -> String {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", &format!("applications::services::diagnostics::{test}")])
        .env_remove("BRUIT_SEED")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_failure_names_missing_voters() {
    let service = async |_| -> Outcome {
        let _bruit = Builder::from_env()?.voters(["a", "b", "c"]).connect().await?;
        pending().await
    };
    let failure = quick(service).finally("never", |_| false).try_run().unwrap_err();
    assert!(failure.violation.text.contains("the cluster has no voters"), "{failure}");
}

#[test]
fn a_socket_of_the_operating_system_is_explained() {
    let service = async |_| tokio::net::UdpSocket::bind("127.0.0.1:0").await.map(drop);
    let text = quick(service).try_run().unwrap_err().to_string();
    assert!(text.contains("which the simulator does not have") && !text.contains("enable_io"), "{text}");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_failure_shows_owners_and_warnings_and_admits_that_it_was_not_shrunk() {
    let service = async |_| -> Outcome {
        let bruit = Builder::from_env()?.connect().await?;
        bruit.spawn_shards(ShardSet::new("work", 2), |_| async { Err("no database".into()) })?;
        pending().await
    };
    let name = format!("partition {} advances", 1);
    let text = quick(service).progress(name, |_| 0).try_run().unwrap_err().to_string();

    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "partition 1 advances",
        "failed: no database",
        "shards of \"work\" are: 0=",
        "`shrink_for` allows more",
    ] {
        assert!(words.contains(expected), "{expected}: {text}");
    }
    assert!(!text.contains("smallest") && !text.contains("'s map"), "{text}");
}

#[test]
fn a_finer_timer_resolution_orders_close_timers_as_tokio_does() {
    let service = async |host: Host| {
        for _ in 0..5 {
            assert!(timeout(Duration::from_millis(101), sleep(Duration::from_millis(109))).await.is_err());
        }
        host.note("done");
        pending::<()>().await;
    };
    let test = quick(service).nodes(1..=1).warm_up(Duration::ZERO);
    let test = test.finally("the timers have fired", |run| !run.notes().is_empty());

    assert!(test.try_run().is_err());
    test.timer_resolution(Duration::from_millis(1)).run();
}

#[test]
#[ignore = "run by another test"]
fn service_with_mistakes() {
    let service = async |host: Host| -> Outcome {
        let shutdown = host.shutdown();
        tokio::task::spawn_blocking(|| ());
        let bruit = Builder::from_env()?.connect().await?;
        bruit.spawn_shards(ShardSet::new("work", 3), |_| pending())?;
        shutdown.await;
        bruit.leave(Duration::from_secs(5)).await?;
        Ok(())
    };
    quick(service).faults([Kind::Leaves]).seeds(0..1_000).budget(Duration::ZERO).run();
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_passing_test_reports_failed_hand_overs_threads_and_its_budget() {
    let text = stderr_of("service_with_mistakes");
    for expected in ["failed hand-over", "`spawn_blocking`", "allowed 1 of 1000 seeds"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_service_whose_property_flaps_fails() {
    async fn count_half_seconds(_: Host, count: Arc<AtomicU64>) {
        loop {
            sleep(Duration::from_millis(500)).await;
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    let test = check(Arc::default, count_half_seconds).warm_up(Duration::ZERO);
    let test = test.nodes(1..=1).faults([]).seeds(0..1).shrink_for(Duration::ZERO);
    let test = test.finally("even", |run| run.state().load(Ordering::Relaxed) % 2 == 0);
    assert!(
        test.try_run().expect_err("the count is odd half of the time").violation.text.starts_with("flapped")
    );
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn an_idle_service_passes_with_and_without_voters() {
    async fn idle(host: Host, (): ()) -> Outcome {
        let bruit = Builder::from_env()?.connect().await?;
        host.shutdown().await;
        bruit.leave(Duration::from_secs(5)).await?;
        Ok(())
    }

    for voters in ["", "n1,n2,n3"] {
        let test =
            check(|| (), idle).env("BRUIT_VOTERS", voters).timer_resolution(Duration::from_millis(100));
        let test = test.lose_a_member().finally("all are live", |run| {
            run.nodes().all(|(_, node)| node.live_members().count() == run.running().count())
        });
        test.run();
    }
}
