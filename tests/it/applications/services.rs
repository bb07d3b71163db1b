//! Tokio services under `bruit_sim::tokio::check`.

#![expect(clippy::std_instead_of_core, clippy::unwrap_used, reason = "these are written like applications")]

mod diagnostics;
mod hosts;
mod invoices;
#[cfg(any(clippy, not(debug_assertions)))]
mod planted_bugs;
#[expect(unreachable_pub, reason = "the file is a library that knows nothing of the simulator")]
mod scheduler;
#[cfg(any(clippy, not(debug_assertions)))]
mod schedules;
#[cfg(any(clippy, not(debug_assertions)))]
mod tasks;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use bruit_sim::tokio::{Service, Test, check};
use bruit_sim::{Check, Cluster, Happening, Violation};
use scheduler::{Db, Options};

fn scheduler_test(abort_workers: bool) -> Test<Db> {
    check(Db::default, move |host, db| {
        let (name, bind, seeds) = (host.name(), host.addr(), host.seeds());
        let options =
            Options { name, bind, seeds, state: Some("state".into()), period_ms: 500, abort_workers };
        scheduler::run(options, db, host.shutdown())
    })
    .always("no job is skipped", |run| run.state().0.lock().unwrap().skipped == 0)
    .progress("jobs run", |run| run.state().0.lock().unwrap().rows.iter().map(|row| row.last).min().unwrap())
}

/// Prints a hash of all datagrams of a run, their times, and the database calls.
#[derive(Default)]
struct PrintTrace(DefaultHasher);

impl Check<Cluster<Service>> for PrintTrace {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Service>) -> Result<(), Violation> {
        if let Happening::Sent { bytes, .. } = happening {
            self.0.write_u64(cluster.now().as_nanos());
            self.0.write(bytes);
        }
        Ok(())
    }

    fn conclude(&mut self, cluster: &Cluster<Service>) -> Result<(), Violation> {
        cluster.shared::<Db>().0.lock().unwrap().log.hash(&mut self.0);
        println!("trace {:016x} {}", self.0.finish(), cluster.now());
        Ok(())
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_scheduler_skips_no_job() {
    scheduler_test(false).seeds(0..2).without_aimed_runs().check(PrintTrace::default).run();
}

/// Runs the scheduler test in a new process, and returns the distinct trace hashes that it prints.
fn traces_of_a_process(seeds: usize) -> Vec<String> {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--show-output", "--exact", "applications::services::the_scheduler_skips_no_job"])
        .env("BRUIT_SEED", format!("0..{seeds}"))
        .env_remove("RUST_TEST_NOCAPTURE")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");

    let mut traces: Vec<String> =
        text.lines().filter(|line| line.starts_with("trace ")).map(String::from).collect();
    traces.sort();
    traces.dedup();
    assert_eq!(traces.len(), seeds, "{text}");
    traces
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn two_processes_give_the_same_traces() {
    assert_eq!(traces_of_a_process(1), traces_of_a_process(1));
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn two_processes_give_the_same_traces_for_300_seeds() {
    assert_eq!(traces_of_a_process(300), traces_of_a_process(300));
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn singletons_and_shards_return_in_a_fifth_of_the_default_runs() {
    use bruit::tokio::{Builder, ShardSet, TaskResult};
    use bruit_sim::testing::Situation;

    let service = |_, ()| async {
        let bruit = Builder::from_env().unwrap().connect().await.unwrap();
        let _job = bruit.spawn_singleton("job", |_| std::future::pending::<TaskResult>()).unwrap();
        let work = |shard: bruit::tokio::Shard| async move {
            shard.ended().await;
            TaskResult::Ok(())
        };
        let _shards = bruit.spawn_shards(ShardSet::new("set", 4), work).unwrap();
        bruit.stopped().await;
    };
    let summary = check(|| (), service).seeds(0..20).try_run_with_summary().unwrap();
    for situation in [Situation::ReturnedLock, Situation::ReturnedShard] {
        assert!(summary.runs_with(situation) * 5 >= summary.runs(), "{summary}");
    }
}
