//! Tests of `bruit_sim::check`: which application bugs it finds, and how it reports them.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicU32, Ordering};
use core::time::Duration;
use std::sync::Arc;

use bruit_core::{Command, Config, Node, Notice, Time, Write};
use bruit_sim::explain;
use bruit_sim::faults::Kind;
use bruit_sim::testing::{Situation, Test};
use bruit_sim::{App, Context, Happening, Hosted, Index, Memory, Port, Sim, check, check_with};

use crate::support::{Checked, millis, secs};

/// Counts the votes that it receives, without persisting the count.
#[derive(Debug, Default)]
struct Voter {
    votes: usize,
}

impl App for Voter {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        self.votes += usize::from(matches!(notice, Notice::Delivered { .. }));
    }
}

fn vote<A>(_: &mut A, cx: &mut Context<'_>) {
    if cx.broadcast("vote", "yes").is_ok() {
        cx.note("voted");
    }
}

fn votes() -> Test<Voter> {
    check(Voter::default).seeds(0..40).workload(vote).finally("all votes are counted", |cluster| {
        cluster.apps().all(|voter| voter.votes == cluster.notes().len())
    })
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn failing_run_is_shrunk_to_the_fault_that_caused_it() {
    let run = || votes().try_run();
    let failure = run().expect_err("a voter that crashes forgets the votes");
    let text = failure.to_string();
    assert_eq!(failure.violation.check, "all votes are counted");

    let page = std::fs::read_to_string(failure.report.as_ref().expect("the report was written"));
    assert!(page.is_ok_and(|page| page.starts_with("<!doctype html>") && page.contains("BRUIT_SEED=")));

    assert!(failure.shrunk.complete, "{text}");
    assert!(failure.shrunk.after.members <= 2, "{text}");
    assert!(failure.shrunk.after.operations <= 2, "a vote and a crash: {text}");
    let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains(" crashes") && unwrapped.contains("but restarted at"), "{text}");

    let command = format!(
        "BRUIT_SEED={} cargo test testing::failing_run_is_shrunk_to_the_fault_that_caused_it",
        failure.seed
    );
    assert!(text.trim_end_matches(" --release").ends_with(&command), "{text}");
    let story = explain::print(&failure.story);
    assert!(story.lines().all(|line| line.chars().count() <= 80), "{story}");

    let again = run().expect_err("the failure is reproducible");
    assert_eq!(again.seed, failure.seed);
    assert_eq!(again.shrunk.smallest, failure.shrunk.smallest);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_buggy_application_passes_without_the_triggering_fault() {
    votes().without(Kind::Crashes).run();
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn aged_test_passes_more_names_than_the_nodes_remember() {
    let test = check(Voter::default).seeds(0..1).faults([]).workload(vote).aged();
    test.finally("the nodes have forgotten most voters", |cluster| {
        cluster.apps().all(|voter| voter.votes > 100)
            && cluster.nodes().all(|(_, node)| node.stats().tombstones_evicted > 50)
    })
    .run();
}

#[test]
fn link_rate_delays_a_message_by_its_transmission_time() {
    /// Records the longest time that a broadcast took to arrive.
    #[derive(Debug, Default)]
    struct Stopwatch(Duration);
    impl App for Stopwatch {
        fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
            if let Notice::Delivered { topic, .. } = notice {
                let sent = millis(topic.parse().expect("the topic is a time"));
                self.0 = self.0.max(cx.wall_clock().saturating_sub(sent));
            }
        }
    }

    // 1,000 bytes take 125 ms at 64 kbit/s, and 1 ms at 8,000 kbit/s.
    for (kbit, is_slow) in [(64, true), (8_000, false)] {
        let test = check(Stopwatch::default).seeds(0..1).faults([]).link_rate(kbit);
        test.workload(|_, cx| drop(cx.broadcast(cx.wall_clock().as_millis().to_string(), vec![0; 1_000])))
            .finally("the delay matches the rate", move |cluster| {
                cluster.apps().any(|watch| watch.0 >= millis(125)) == is_slow
            })
            .run();
    }
}

#[test]
fn application_panic_is_reported_with_location() {
    #[derive(Debug)]
    struct Panicking;
    impl App for Panicking {
        fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
            assert!(!matches!(notice, Notice::Delivered { .. }), "a message came");
        }
    }

    let failure =
        check(|| Panicking).seeds(0..3).workload(vote).try_run().expect_err("the application panics");
    assert_eq!(failure.violation.check, "panic");
    assert!(failure.violation.text.contains("testing.rs:"), "{failure}");
    assert!(failure.violation.text.ends_with("a message came"), "{failure}");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn invariant_is_checked_after_every_event() {
    let test = check(Voter::default).seeds(0..3).workload(vote);
    let failure =
        test.clone().always("nobody counts two", |cluster| cluster.apps().all(|voter| voter.votes < 2));
    let failure = failure.try_run().expect_err("a member counts two votes");
    assert_eq!(failure.violation.check, "nobody counts two");
    assert_eq!(failure.shrunk.after.operations, 2, "two votes: {failure}");
    test.always("votes are counted", |cluster| cluster.apps().all(|voter| voter.votes < 1_000)).run();
}

/// Confirms each received message after five seconds.
#[derive(Debug, Default)]
struct SlowConfirmer {
    pending: usize,
    confirmed: usize,
}

impl App for SlowConfirmer {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        if let Notice::Delivered { .. } = notice {
            self.pending += 1;
            cx.wake_in(secs(5));
        }
    }

    fn wake(&mut self, _: &mut Context<'_>) {
        self.confirmed += core::mem::take(&mut self.pending);
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn liveness_deadline_starts_when_faults_end() {
    let within = |bound: Duration| {
        let test =
            check(SlowConfirmer::default).seeds(0..10).nodes(2..=3).without(Kind::Crashes).workload(vote);
        test.whenever(
            "a vote is confirmed by all",
            bound,
            |happening, cluster| matches!(happening, Happening::Noted { .. }).then(|| cluster.notes().len()),
            |count, cluster| cluster.apps().all(|app| app.confirmed >= *count),
        )
    };

    within(secs(60)).run();
    let failure = within(secs(1)).try_run().expect_err("the confirmation takes 5 s");
    assert!(failure.violation.text.starts_with("not within 1s"), "{failure}");
}

/// Persists one number.
#[derive(Debug, Default)]
struct PersistentNumber {
    value: u8,
    durable: u8,
}

impl App for PersistentNumber {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.value = cx.read("number").map_or(0, |bytes| bytes[0]);
    }

    fn written(&mut self, _: &str, _: &mut Context<'_>) {
        self.durable += 1;
    }
}

#[test]
fn crash_loses_only_writes_that_are_not_durable() -> Checked {
    let mut sim = Sim::new(1, |boot| {
        let node = Node::new(boot, Config::lan("files"), Time::ZERO).expect("a preset is valid");
        Hosted::new(PersistentNumber::default(), node)
    });
    sim.spawn_many(1)?;

    let write = |sim: &mut Sim<Hosted<PersistentNumber>>, number: u8| {
        sim.at(Index(0), |_, _, io| io.write("number", [number]))
    };
    let restart = |sim: &mut Sim<Hosted<PersistentNumber>>, memory| -> Result<u8, bruit_sim::Violation> {
        sim.crash(Index(0))?;
        sim.restart(Index(0), memory)?;
        Ok(sim.cluster().app(Index(0)).expect("the node is running").value)
    };

    for number in [1, 2] {
        write(&mut sim, number)?;
        sim.run_for(millis(10))?;
    }
    assert_eq!(sim.cluster().app(Index(0)).map(|app| app.durable), Some(2));

    write(&mut sim, 3)?;
    assert_eq!(restart(&mut sim, Memory::Disk)?, 2);
    assert_eq!(restart(&mut sim, Memory::StaleDisk)?, 1);
    assert_eq!(restart(&mut sim, Memory::Amnesia)?, 0);

    // A write to a failing disk completes when the disk recovers.
    sim.set_disk_fails(Index(0), true)?;
    write(&mut sim, 9)?;
    sim.run_for(secs(1))?;
    sim.set_disk_fails(Index(0), false)?;
    sim.run_for(secs(1))?;
    assert_eq!(restart(&mut sim, Memory::Disk)?, 9);
    Ok(())
}

/// Counts received datagrams. The workload sends each datagram once, without retries.
#[derive(Debug, Default)]
struct DatagramCounter {
    received: usize,
}

impl App for DatagramCounter {
    fn datagram(&mut self, _: SocketAddr, _: Port, _: &[u8], _: &mut Context<'_>) {
        self.received += 1;
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn report_identifies_the_lost_datagram_that_caused_the_failure() {
    let send_once = |_: &mut DatagramCounter, cx: &mut Context<'_>| {
        let local_id = cx.id();
        let peer = cx.node().live_members().find(|member| member.id != local_id).map(|member| member.addr);
        if let Some(peer) = peer {
            cx.send(Port(1), peer, b"are you there?");
            cx.note("asked");
        }
    };

    let test =
        check(DatagramCounter::default).seeds(0..20).nodes(2..=4).faults([Kind::Loss]).workload(send_once);
    let test = test.finally("every question is heard", |cluster| {
        cluster.apps().map(|app| app.received).sum::<usize>() == cluster.notes().len()
    });
    let test = test.within(secs(5)).shrink_for(secs(45));

    let failure = test.try_run().expect_err("a datagram is lost");
    let after = failure.shrunk.after;
    assert_eq!((after.members, after.operations, after.lost), (2, 1, Some(1)), "{failure}");
    assert!(failure.shrunk.complete, "{failure}");

    let report = failure.to_string();
    let (from, to) = if report.contains("n1    notes: asked") { (1, 2) } else { (2, 1) };
    let lost = format!("n{from}    loses its datagram to n{to}: app-datagram port 1, 14 bytes");
    assert!(report.contains(&lost), "{report}");
}

#[test]
fn nondeterministic_application_is_reported() {
    #[derive(Debug, Default)]
    struct NondeterministicApp;
    impl App for NondeterministicApp {
        fn start(&mut self, cx: &mut Context<'_>) {
            static RUNS: AtomicU32 = AtomicU32::new(0);
            if RUNS.fetch_add(1, Ordering::Relaxed).is_multiple_of(7) {
                cx.note("odd");
            }
        }
    }

    let test = check(NondeterministicApp::default).nodes(1..=1).seeds(0..20);
    let failure = test
        .always("never odd", |cluster| cluster.notes().is_empty())
        .try_run()
        .expect_err("the check fails");

    assert_eq!(failure.violation.check, "the same again");
    let text = failure.to_string();
    assert!(text.contains("NondeterministicApp is not deterministic") && text.contains("HashMap"), "{text}");
}

#[test]
fn zero_delay_wake_up_loop_is_reported() {
    #[derive(Debug, Default)]
    struct BusyLoopApp;
    impl App for BusyLoopApp {
        fn start(&mut self, cx: &mut Context<'_>) {
            cx.wake_in(Duration::ZERO);
        }
        fn wake(&mut self, cx: &mut Context<'_>) {
            cx.wake_in(Duration::ZERO);
        }
    }

    let failure =
        check(BusyLoopApp::default).nodes(1..=1).seeds(0..1).try_run().expect_err("the loop is detected");
    assert!(
        failure.violation.text.contains("BusyLoopApp keeps requesting an immediate wake-up"),
        "{failure}"
    );
}

/// Caches a flag from the KV store. Its deliberate bug is that it ignores deletions.
#[derive(Debug, Default)]
struct Flag(Option<String>);

impl App for Flag {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        if let (Notice::KvChanged, Some(value)) = (notice, cx.node().kv().get("flag")) {
            self.0 = Some(String::from_utf8_lossy(value).into_owned());
        }
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn report_shows_which_member_received_deletion() {
    let test = check(Flag::default).nodes(2..=3).seeds(0..20).workload(|_, cx| {
        let write = if cx.random().below(2) == 0 { Write::put("flag", "on") } else { Write::delete("flag") };
        let _ = cx.kv([write]);
    });
    let test = test.finally("the applications know the flag", |cluster| {
        cluster.nodes().all(|(index, node)| {
            let cached = cluster.app(index).and_then(|app| app.0.as_deref()).map(str::as_bytes);
            cached == node.kv().get("flag")
        })
    });

    let text = test.try_run().expect_err("a delete is ignored").to_string();
    assert!(text.contains("has flag deleted") && !text.contains("suspects"), "{text}");
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        text.contains("has flag deleted at ") && text.contains("its application did not react"),
        "{text}"
    );
}

/// Works while it holds a lock. With `ignores_lock_loss`, it keeps working after it has lost the lock.
#[derive(Debug)]
struct Worker {
    ignores_lock_loss: bool,
    is_working: bool,
}

impl App for Worker {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(millis(500));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        if cx.node().locks().state("job").is_none() {
            let _ = cx.lock("job");
        }
        self.is_working = cx.token("job").is_some() || self.ignores_lock_loss && self.is_working;
        cx.wake_in(millis(500));
    }
}

// Rule E17: a stale disk cannot change a running cluster.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn cluster_started_with_named_voters_grants_a_lock() {
    for voters in [3, 2] {
        let test = check(|| Worker { ignores_lock_loss: false, is_working: false }).voters(voters);
        test.nodes(3..=6)
            .config(Config::local("named"))
            .finally("all have the same roster", |cluster| {
                let mut rosters =
                    cluster.nodes().map(|(_, node)| node.quorum().roster().map(|_| node.quorum().version()));
                let first = rosters.next().flatten();
                first.is_some() && rosters.all(|other| other == first)
            })
            .finally("one works", |cluster| cluster.apps().filter(|worker| worker.is_working).count() == 1)
            .run();
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_failure_report_identifies_concurrent_lock_holders() {
    let test = check(|| Worker { ignores_lock_loss: true, is_working: false }).voters(3).seeds(0..400);
    let test = test.config(Config::local("careless")).shrink_for(secs(5));
    let test =
        test.always("one works", |cluster| cluster.apps().filter(|worker| worker.is_working).count() <= 1);
    let text = test.try_run().expect_err("two members work concurrently").to_string();
    assert!(text.contains("has requested the lock \"job\", but does not hold it yet"), "{text}");
    assert!(text.matches("holds the lock \"job\"").count() > 1 && !text.contains("Tally"), "{text}");
}

/// An application that counts its shutdowns, and takes a second to finish its work before it leaves.
#[derive(Debug)]
struct Draining(Arc<AtomicU32>);

impl App for Draining {
    fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(1));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
        cx.command(Command::Leave { within: secs(1) }).expect("the node runs");
    }
}

#[test]
fn a_rolling_restart_waits_for_each_application_to_shut_down() {
    let test =
        check_with(Arc::default, Draining).nodes(2..=2).faults([Kind::Leaves]).shrink_for(Duration::ZERO);
    let test =
        test.always("one drains", |cluster| cluster.shared::<Arc<AtomicU32>>().load(Ordering::Relaxed) < 2);

    let failure = test.try_run().expect_err("both drain");
    let kinds = failure.story.iter().map(|line| line.kind);
    let steps = kinds.filter(|kind| ["signal", "exit", "crash", "restart"].contains(kind));
    assert!(steps.eq(["signal", "exit", "restart", "signal"]), "{failure}");
    assert!(failure.to_string().contains("shared: 2"), "{failure}");
}

#[test]
fn the_wall_clock_continues_across_a_restart() {
    #[derive(Debug)]
    struct EpochRecorder;
    impl App for EpochRecorder {
        fn start(&mut self, cx: &mut Context<'_>) {
            cx.note(cx.node().incarnation().epoch.to_string());
        }
    }

    let test = check(|| EpochRecorder).nodes(1..=1).seeds(0..10).faults([Kind::Crashes]);
    test.finally("epochs follow the true time", |cluster| {
        let origin = |note: &bruit_sim::Note| {
            note.text.parse::<i128>().expect("an epoch") - i128::from(note.at.as_nanos())
        };
        cluster
            .notes()
            .windows(2)
            .all(|pair| origin(&pair[0]).abs_diff(origin(&pair[1])) < secs(1).as_nanos())
    })
    .run();
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_lock_returns_in_a_fifth_of_the_default_runs() {
    let test = check(|| Worker { ignores_lock_loss: false, is_working: false }).voters(3).seeds(0..20);
    let summary = test.try_run_with_summary().expect("the worker is correct");
    assert!(summary.runs_with(Situation::ReturnedLock) * 5 >= summary.runs(), "{summary}");
}

#[test]
fn the_simulator_responds_to_no_query_of_an_application() {
    #[derive(Debug)]
    struct Silent;
    impl App for Silent {
        fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
            assert!(!matches!(notice, Notice::Response { .. }));
        }
    }

    let query = || Command::Query(bruit_core::Query::new("load", ""));
    check(|| Silent).workload(move |_, cx| assert!(cx.command(query()).is_ok())).run_bytes(&[5, 0]);
}
