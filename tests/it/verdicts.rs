//! The verdicts of an application test. Each option must reject its smallest wrong application, and pass a right one.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use bruit_core::{Node, Write};
use bruit_sim::faults::Kind;
use bruit_sim::testing::{DEPLOYMENT_FAULTS, Situation, Summary, Test};
use bruit_sim::{App, Cluster, Context, Process, Random, check};

use crate::support::{millis, secs};

#[derive(Debug, Default)]
struct Empty;

impl App for Empty {}

/// Returns a test of one seed on one member, without faults or shrinking.
fn calm<A: App>(new: fn() -> A) -> Test<A> {
    check(new).nodes(1..=1).seeds(0..1).faults([]).shrink_for(Duration::ZERO)
}

/// Returns the failure of a test, with single spaces between its words.
fn failure_text<A: App>(test: &Test<A>) -> String {
    let failure = test.try_run().expect_err("the application is wrong");
    failure.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Is wrong for one microsecond of each second, without any notice or datagram.
#[derive(Debug, Default)]
struct Blinker {
    is_wrong: bool,
}

impl App for Blinker {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(millis(333));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.is_wrong = !self.is_wrong;
        cx.wake_in(if self.is_wrong { Duration::from_micros(1) } else { secs(1) });
    }
}

#[test]
fn finally_rejects_a_property_that_is_false_for_a_moment_of_each_second() {
    let test =
        calm(Blinker::default).within(secs(5)).finally("right", |run| run.apps().all(|app| !app.is_wrong));
    assert!(failure_text(&test).contains("fails: right flapped: it became false"));
    assert!(test.try_run_bytes(&[]).is_err());
}

#[test]
fn always_rejects_a_property_that_is_false_for_a_moment() {
    let test = calm(Blinker::default).always("right", |run| run.apps().all(|app| !app.is_wrong));
    assert!(failure_text(&test).contains("the condition is false"));
    assert!(test.try_run_bytes(&[]).is_err());
}

/// Completes one piece of work each second, and stops after five.
#[derive(Debug, Default)]
struct Quitter {
    done: u64,
}

impl App for Quitter {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(1));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.done += 1;
        if self.done < 5 {
            cx.wake_in(secs(1));
        }
    }
}

#[test]
fn progress_rejects_work_that_ended_before_the_healing() {
    let test =
        calm(Quitter::default).within(secs(5)).progress("work", |run| run.apps().map(|app| app.done).sum());
    assert!(failure_text(&test).contains("still false 5s after all faults healed"));
}

#[test]
fn a_write_that_depends_on_earlier_runs_is_reported_as_nondeterminism() {
    static RUNS: AtomicU64 = AtomicU64::new(10);
    let write = |_: &mut Empty, cx: &mut Context<'_>| {
        _ = cx.kv([Write::put("key", (RUNS.fetch_add(1, Ordering::Relaxed) % 89 + 10).to_string())]);
    };

    let summary =
        calm(Empty::default).nodes(2..=2).workload(write).try_run_with_summary().expect("it only warns");
    assert!(summary.warnings().concat().contains("is not deterministic"), "{:?}", summary.warnings());
}

#[test]
fn a_lock_that_no_fault_has_touched_is_reported_as_untested() {
    let test = calm(Empty::default).voters(1).workload(|_, cx| _ = cx.lock("job"));
    let warnings = test.try_run_with_summary().expect("it only warns").warnings();
    assert!(warnings.concat().contains("untested: the application uses locks"), "{warnings:?}");
}

/// The leader assigns a job once. Without `fails_over`, it never checks that the worker is still live.
#[derive(Debug)]
struct Assigner {
    fails_over: bool,
}

impl App for Assigner {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(1));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        let is_assigned =
            if self.fails_over { has_live_worker(cx.node()) } else { cx.node().kv().get("worker").is_some() };
        if cx.leader_token().is_some() && !is_assigned {
            let worker = cx.node().live_members().last().expect("the leader is live").id.to_string();
            _ = cx.kv([Write::put("worker", worker)]);
        }
        cx.wake_in(secs(1));
    }
}

fn has_live_worker(node: &Node) -> bool {
    node.live_members().any(|member| node.kv().get("worker") == Some(member.id.to_string().as_bytes()))
}

/// Its property is true in every view until the loss of the worker is noticed.
fn assigner(fails_over: bool) -> Test<Assigner> {
    let test = check(move || Assigner { fails_over }).nodes(3..=3).voters(3).faults([]).seeds(0..30);
    test.shrink_for(Duration::ZERO)
        .finally("a worker", |run| run.nodes().all(|(_, node)| has_live_worker(node)))
}

#[test]
#[ignore = "long"]
fn only_a_test_that_loses_a_member_finds_a_missing_failover() {
    let summary = assigner(false).try_run_with_summary().expect("every member returns");
    assert!(summary.to_string().contains("no member stayed away; `lose_a_member`"), "{summary}");
    assert!(!summary.warnings().concat().contains("stayed away"));

    assert!(failure_text(&assigner(false).lose_a_member()).contains("n3 crashes, and never returns"));
    assert!(assigner(false).lose_a_member().try_run_bytes(&[0x09, 64, 0x2e, 255]).is_err());

    let summary = assigner(true).lose_a_member().try_run_with_summary().expect("the job moves");
    assert!(summary.runs_with(Situation::LostMember) > 5 && !summary.to_string().contains("stayed away"));
}

#[test]
#[ignore = "long"]
fn no_run_loses_a_voter_that_the_majority_needs() {
    let test = check(Empty::default).nodes(2..=2).voters(2).faults([]).seeds(0..10).lose_a_member();
    let summary = test.finally("a leader", |run| run.leaders().count() == 1).try_run_with_summary();
    assert_eq!(summary.expect("both voters remain").runs_with(Situation::LostMember), 0);
}

#[test]
fn a_timeline_shows_a_map_write_once_and_escapes_the_applications_text() {
    let test = calm(Empty::default).nodes(2..=2).within(secs(1)).workload(|_, cx| {
        if cx.index().0 == 0 && cx.node().store().get(cx.id(), "load").is_none() {
            cx.put("load", "7").expect("the map has room");
            cx.kv([Write::put("a\u{1b}[2J\nb", "")]).expect("the store has room");
            cx.note("\u{1b}[2J");
        }
    });

    let text = failure_text(&test.finally_ok("never", |_| Err("\u{1b}[2J".to_owned())));
    assert_eq!(text.matches("has load \"7\" in its map").count(), 1, "{text}");
    assert!(!text.contains("has version") && !text.contains('\u{1b}') && text.contains("[2J\\nb"), "{text}");
}

/// Caches one key of the KV store.
#[derive(Debug, Default)]
struct Cache(Option<Vec<u8>>);

impl App for Cache {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(1));
    }

    fn notice(&mut self, _: bruit_core::Notice<'_>, cx: &mut Context<'_>) {
        self.0 = cx.node().kv().get("cached").map(<[u8]>::to_vec);
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        _ = cx.kv([Write::put(if self.0.is_none() { "cached" } else { "unrelated" }, "")]);
        cx.wake_in(secs(5));
    }
}

#[test]
fn a_timeline_blames_no_key_to_which_the_application_has_never_reacted() {
    let text = failure_text(&calm(Cache::default).within(secs(1)).finally("never", |_| false));
    assert!(text.contains("has unrelated") && !text.contains("did not react"), "{text}");
}

fn is_everyone_live<P: Process>(run: &Cluster<P>) -> bool {
    run.nodes().all(|(_, node)| node.live_members().count() == run.nodes().count())
}

#[test]
#[ignore = "long"]
fn the_deadline_waits_for_a_member_that_is_hidden_for_its_bad_link() {
    let mut config = bruit_core::Config::lan("test");
    config.election.lease = secs(10);

    // The third member is isolated for half of every 35 s.
    let input = [0x2c, 50, 0x09, 110].repeat(4);
    let test = check(Empty::default).config(config).faults([Kind::Isolation]).shrink_for(Duration::ZERO);
    test.clone().finally("all are live", is_everyone_live).run_bytes(&input);

    let is_hidden = |run: &Cluster<_>| {
        run.nodes().any(|(_, node)| node.damped_members().any(|member| node.has_bad_link(member.id)))
    };
    let failure = test.always("nobody is hidden", move |run| !is_hidden(run)).try_run_bytes(&input);
    let text =
        failure.expect_err("the link is bad").to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("hides n3: it reports a bad link") && text.contains("n3 hidden since"), "{text}");
}

#[test]
#[ignore = "deep"]
fn an_empty_application_passes_with_and_without_voters() {
    for voters in [0, 3] {
        let test = check(Empty::default).voters(voters).finally("all are live", is_everyone_live);
        test.clone().run();

        let test = test.with(DEPLOYMENT_FAULTS).lose_a_member();
        let mut random = Random::new(1, 0, voters.into());
        for _ in 0..100 {
            test.run_bytes(&random.bytes(128));
        }
        assert_eq!(test.try_run_with_summary().as_ref().map(Summary::runs).ok(), Some(100));
    }
}
