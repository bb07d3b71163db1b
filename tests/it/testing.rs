//! Applications under `bruit_sim::check`: what a test finds, and what it tells about it.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicU32, Ordering};
use core::time::Duration;
use std::sync::Arc;

use bruit_core::{Command, Config, Node, Notice, Time, Write};
use bruit_sim::explain;
use bruit_sim::faults::Kind;
use bruit_sim::testing::Test;
use bruit_sim::{App, Context, Happening, Hosted, Index, Memory, Port, Sim, check, check_with};

use crate::support::{Checked, millis, secs};

/// Counts the votes that it hears of, in memory alone.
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
fn a_bug_is_shrunk_to_the_fault_that_shows_it() {
    let failure = votes().try_run().expect_err("a voter that crashes forgets the votes");
    let text = failure.to_string();
    assert_eq!(failure.violation.check, "all votes are counted");
    let page = std::fs::read_to_string(failure.report.as_ref().expect("it was written"));
    assert!(page.is_ok_and(|page| page.starts_with("<!doctype html>") && page.contains("BRUIT_SEED=")));
    assert!(failure.shrunk.complete, "{text}");
    assert!(failure.shrunk.after.members <= 2, "{text}");
    assert!(failure.shrunk.after.operations <= 2, "a vote and a crash: {text}");
    let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains(" crashes") && unwrapped.contains("but restarted at"), "{text}");
    let command =
        format!("BRUIT_SEED={} cargo test testing::a_bug_is_shrunk_to_the_fault_that_shows_it", failure.seed);
    assert!(text.ends_with(&command), "{text}");
    let story = explain::print(&failure.story);
    assert!(story.lines().all(|line| line.chars().count() <= 80), "{story}");
    let again = votes().try_run().expect_err("it is the same test");
    assert_eq!(again.seed, failure.seed);
    assert_eq!(again.shrunk.smallest, failure.shrunk.smallest);
}

#[test]
#[ignore = "long"]
fn without_the_fault_that_shows_the_bug_the_test_holds() {
    votes().without(Kind::Crashes).run();
}

#[test]
fn a_panic_of_the_application_is_a_failure_with_its_place() {
    #[derive(Debug)]
    struct Picky;
    impl App for Picky {
        fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
            assert!(!matches!(notice, Notice::Delivered { .. }), "a message came");
        }
    }
    let failure = check(|| Picky).seeds(0..3).workload(vote).try_run().expect_err("it panics");
    assert_eq!(failure.violation.check, "panic");
    assert!(failure.violation.text.contains("testing.rs:"), "{failure}");
    assert!(failure.violation.text.ends_with("a message came"), "{failure}");
}

#[test]
#[ignore = "long"]
fn what_is_always_demanded_is_looked_at_after_everything_that_happens() {
    let test = check(Voter::default).seeds(0..3).workload(vote);
    let failure =
        test.clone().always("nobody counts two", |cluster| cluster.apps().all(|voter| voter.votes < 2));
    let failure = failure.try_run().expect_err("somebody counts two");
    assert_eq!(failure.violation.check, "nobody counts two");
    assert_eq!(failure.shrunk.after.operations, 2, "two votes: {failure}");
    test.always("votes are counted", |cluster| cluster.apps().all(|voter| voter.votes < 1_000)).run();
}

/// Confirms each message of others some seconds after it came.
#[derive(Debug, Default)]
struct Slow {
    waits: usize,
    confirmed: usize,
}

impl App for Slow {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        if let Notice::Delivered { .. } = notice {
            self.waits += 1;
            cx.wake_in(secs(5));
        }
    }

    fn wake(&mut self, _: &mut Context<'_>) {
        self.confirmed += core::mem::take(&mut self.waits);
    }
}

#[test]
fn a_demand_with_a_bound_in_time_begins_when_faults_have_ended() {
    let within = |bound: Duration| {
        let test = check(Slow::default).seeds(0..10).nodes(2..=3).without(Kind::Crashes).workload(vote);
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

/// Keeps a number on its disk.
#[derive(Debug, Default)]
struct Keeper {
    kept: u8,
    durable: u8,
}

impl App for Keeper {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.kept = cx.read("number").map_or(0, |bytes| bytes[0]);
    }

    fn written(&mut self, _: &str, _: &mut Context<'_>) {
        self.durable += 1;
    }
}

#[test]
fn a_crash_loses_what_is_not_durable_yet_and_nothing_else() -> Checked {
    let mut sim = Sim::new(1, |boot| {
        let node = Node::new(boot, Config::lan("files"), Time::ZERO).expect("a preset is valid");
        Hosted::new(Keeper::default(), node)
    });
    sim.spawn_many(1)?;
    let write =
        |sim: &mut Sim<Hosted<Keeper>>, number: u8| sim.at(Index(0), |_, _, io| io.write("number", [number]));
    let restart = |sim: &mut Sim<Hosted<Keeper>>, memory| -> Result<u8, bruit_sim::Violation> {
        sim.crash(Index(0))?;
        sim.restart(Index(0), memory)?;
        Ok(sim.cluster().app(Index(0)).expect("it runs").kept)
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
    // A disk that fails takes the write when it works again.
    sim.set_disk_fails(Index(0), true)?;
    write(&mut sim, 9)?;
    sim.run_for(secs(1))?;
    sim.set_disk_fails(Index(0), false)?;
    sim.run_for(secs(1))?;
    assert_eq!(restart(&mut sim, Memory::Disk)?, 9);
    Ok(())
}

/// Asks another member once, and never again.
#[derive(Debug, Default)]
struct Hasty {
    heard: usize,
}

impl App for Hasty {
    fn datagram(&mut self, _: SocketAddr, _: Port, _: &[u8], _: &mut Context<'_>) {
        self.heard += 1;
    }
}

#[test]
#[ignore = "deep"]
fn the_lost_datagram_that_a_failure_needs_is_named() {
    let ask = |_: &mut Hasty, cx: &mut Context<'_>| {
        let me = cx.id();
        let peer = cx.node().live_members().find(|member| member.id != me).map(|member| member.addr);
        if let Some(peer) = peer {
            cx.send(Port(1), peer, b"are you there?");
            cx.note("asked");
        }
    };
    let test = check(Hasty::default).seeds(0..20).nodes(2..=4).faults([Kind::Loss]).workload(ask);
    let test = test.finally("every question is heard", |cluster| {
        cluster.apps().map(|app| app.heard).sum::<usize>() == cluster.notes().len()
    });
    let test = test.within(secs(5)).shrink_for(secs(45));
    let failure = test.try_run().expect_err("a question is lost");
    let after = failure.shrunk.after;
    assert_eq!((after.members, after.operations, after.lost), (2, 1, Some(1)), "{failure}");
    assert!(failure.to_string().contains("loses its datagram to n2: 14 bytes"), "{failure}");
}

#[test]
fn an_application_that_changes_from_run_to_run_is_named() {
    #[derive(Debug, Default)]
    struct Fickle;
    impl App for Fickle {
        fn start(&mut self, cx: &mut Context<'_>) {
            static RUNS: AtomicU32 = AtomicU32::new(0);
            if RUNS.fetch_add(1, Ordering::Relaxed).is_multiple_of(7) {
                cx.note("odd");
            }
        }
    }
    let test = check(Fickle::default).nodes(1..=1).seeds(0..20);
    let failure =
        test.always("never odd", |cluster| cluster.notes().is_empty()).try_run().expect_err("it fails");
    assert_eq!(failure.violation.check, "the same again");
    let text = failure.to_string();
    assert!(text.contains("Fickle is not deterministic") && text.contains("HashMap"), "{text}");
}

#[test]
fn an_application_that_is_woken_again_after_no_time_is_named() {
    #[derive(Debug, Default)]
    struct Restless;
    impl App for Restless {
        fn start(&mut self, cx: &mut Context<'_>) {
            cx.wake_in(Duration::ZERO);
        }
        fn wake(&mut self, cx: &mut Context<'_>) {
            cx.wake_in(Duration::ZERO);
        }
    }
    let failure = check(Restless::default).nodes(1..=1).seeds(0..1).try_run().expect_err("it would not end");
    assert!(failure.violation.text.contains("Restless keeps requesting an immediate wake-up"), "{failure}");
}

/// Follows a flag of the cluster, and does not know that a flag can be deleted.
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
fn the_story_tells_who_has_heard_of_a_delete() {
    let test = check(Flag::default).nodes(2..=3).seeds(0..20).workload(|_, cx| {
        let write = if cx.random().below(2) == 0 { Write::put("flag", "on") } else { Write::delete("flag") };
        let _ = cx.kv([write]);
    });
    let test = test.finally("the applications know the flag", |cluster| {
        cluster.nodes().all(|(index, node)| {
            let own = cluster.app(index).and_then(|app| app.0.as_deref()).map(str::as_bytes);
            own == node.kv().get("flag")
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

/// A member that does nothing but wait for a lock, and forgets to ask whether it still has it if it is `careless`.
#[derive(Debug)]
struct Worker {
    is_careless: bool,
    works: bool,
}

impl App for Worker {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(millis(500));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        if cx.node().locks().state("job").is_none() {
            let _ = cx.lock("job");
        }
        self.works = cx.token("job").is_some() || self.is_careless && self.works;
        cx.wake_in(millis(500));
    }
}

// Rule E17.
#[test]
#[ignore = "deep"]
fn voters_that_all_machines_name_alike_get_one_roster_and_give_out_a_lock() {
    for voters in [3, 2] {
        let test = check(|| Worker { is_careless: false, works: false }).voters(voters);
        test.nodes(3..=6)
            .config(Config::local("named"))
            .finally("all have the same roster", |cluster| {
                let mut rosters =
                    cluster.nodes().map(|(_, node)| node.quorum().roster().map(|_| node.quorum().version()));
                let first = rosters.next().flatten();
                first.is_some() && rosters.all(|other| other == first)
            })
            .finally("one works", |cluster| cluster.apps().filter(|worker| worker.works).count() == 1)
            .run();
    }
}

#[test]
#[ignore = "deep"]
fn the_story_of_work_without_a_lock_tells_who_has_got_it() {
    let test = check(|| Worker { is_careless: true, works: false }).voters(3).seeds(0..400);
    let test = test.config(Config::local("careless")).shrink_for(secs(5));
    let test = test.always("one works", |cluster| cluster.apps().filter(|worker| worker.works).count() <= 1);
    let text = test.try_run().expect_err("two work").to_string();
    assert!(text.contains("has requested the lock \"job\", but does not hold it yet"), "{text}");
    assert!(text.matches("holds the lock \"job\"").count() > 1 && !text.contains("Tally"), "{text}");
}

/// Counts the shutdowns of a run, and drains for a second before it leaves.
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
fn a_rolling_restart_waits_for_each_application_and_keeps_the_shared_state() {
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
    struct NotesEpoch;
    impl App for NotesEpoch {
        fn start(&mut self, cx: &mut Context<'_>) {
            cx.note(cx.node().incarnation().epoch.to_string());
        }
    }

    let test = check(|| NotesEpoch).nodes(1..=1).seeds(0..10).faults([Kind::Crashes]);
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
