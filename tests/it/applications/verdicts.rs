//! The verdicts of an application test. Each option must reject its smallest wrong application, and pass a right one.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::Arc;

use bruit_core::{Node, Notice, Write};
use bruit_sim::faults::Kind;
use bruit_sim::testing::{DEPLOYMENT_FAULTS, Situation, Summary, Test};
use bruit_sim::{App, Cluster, Context, Port, Process, Random, check, check_with};

use crate::support::{millis, secs};

#[derive(Debug, Default)]
struct Empty;

impl App for Empty {}

/// Returns a test of one seed on one member, without faults or shrinking.
fn calm<A: App>(new: fn() -> A) -> Test<A> {
    check(new).nodes(1..=1).seeds(0..1).faults([]).without_aimed_runs().shrink_for(Duration::ZERO)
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

/// Works only on request.
#[derive(Debug, Default)]
struct Server {
    served: u64,
}

impl App for Server {}

fn served(test: Test<Server>) -> Test<Server> {
    test.within(secs(5)).progress("requests are served", |run| run.apps().map(|app| app.served).sum())
}

#[test]
fn progress_sends_requests_until_the_count_increases() {
    let test = served(calm(Server::default)).workload(|server, _| server.served += 1);
    test.run_bytes(&[]);
    test.run();

    let text = failure_text(&served(calm(Server::default)).workload(|_, _| {}));
    assert!(text.contains("still false 5s after the requests resumed"), "{text}");
}

#[test]
fn the_requests_of_progress_cannot_repair_a_finally_property() {
    let test = served(calm(Server::default)).workload(|server, _| server.served += 1);

    // The first evaluation is at the healing, so only a later request makes the property true.
    let at_healing = std::sync::OnceLock::new();
    let test = test.finally("repaired", move |run| {
        let served: u64 = run.apps().map(|app| app.served).sum();
        served > *at_healing.get_or_init(|| served)
    });
    assert!(failure_text(&test).contains("fails: repaired still false 5s after all faults healed"));
}

/// Answers some notices with a write or a broadcast of its own.
#[derive(Debug)]
struct Echo(fn(&Notice<'_>, &mut Context<'_>));

impl App for Echo {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        self.0(&notice, cx);
    }
}

fn write_key(cx: &mut Context<'_>) {
    _ = cx.kv([Write::put("count", "1")]);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_loop_of_notices_fails_with_the_repeated_notice() {
    type NewEcho = fn() -> Echo;
    let loops: [(&str, NewEcho); 3] = [
        ("KvChanged", || Echo(|notice, cx| _ = matches!(notice, Notice::KvChanged).then(|| write_key(cx)))),
        ("StoreChanged", || {
            Echo(|notice, cx| {
                let value = cx.random().next_u64().to_string();
                _ = matches!(notice, Notice::StoreChanged).then(|| cx.put("key", value));
            })
        }),
        ("Delivered", || {
            Echo(|notice, cx| {
                _ = matches!(notice, Notice::Delivered { .. }).then(|| cx.broadcast("echo", ""))
            })
        }),
    ];

    for (notice, new) in loops {
        let test = calm(new).nodes(2..=2).workload(|_, cx| {
            write_key(cx);
            _ = cx.put("key", "");
            _ = cx.broadcast("echo", "");
        });
        let text = failure_text(&test);
        assert!(text.starts_with("seed 0 fails: time advances"), "{text}");
        assert!(text.contains(&format!("`Notice::{notice}` still repeats")), "{text}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_loop_of_notices_fails_a_fuzzers_input() {
    let failure = calm(|| Echo(|_, cx| write_key(cx))).try_run_bytes(&[]).expect_err("the application loops");
    assert_eq!(failure.violation.check, "time advances");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_large_burst_of_notices_is_no_loop() {
    /// Answers each change that a request has made with a write of its own.
    #[derive(Debug, Default)]
    struct Importer {
        unanswered: u32,
        answered: u32,
    }
    impl App for Importer {
        fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
            if matches!(notice, Notice::KvChanged) && self.unanswered > 0 {
                self.unanswered -= 1;
                self.answered += 1;
                write_key(cx);
            }
        }
    }

    const BURST: u32 = 30_000;
    let test = calm(Importer::default).workload(|importer, cx| {
        if importer.answered == 0 {
            importer.unanswered = BURST;
            (0..BURST).for_each(|_| write_key(cx));
        }
    });
    test.finally("all notices arrive", |run| run.apps().all(|app| app.answered == BURST)).run();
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
#[cfg(any(clippy, not(debug_assertions)))]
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
#[cfg(any(clippy, not(debug_assertions)))]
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

#[test]
fn a_timeline_shows_the_datagram_and_the_member_of_a_panic() {
    #[derive(Debug)]
    struct Fragile;
    impl App for Fragile {
        fn datagram(&mut self, _: SocketAddr, _: Port, _: &[u8], cx: &mut Context<'_>) {
            cx.note("parsing");
            panic!("an unexpected answer");
        }
    }

    // The nodes carry a datagram to another member. One to the sender itself takes the application's port.
    for receiver in ["n1", "n2"] {
        let test = calm(|| Fragile).nodes(2..=2).workload(move |_, cx| {
            let member = cx.node().live_members().find(|member| member.id.to_string() == receiver);
            if let Some(addr) = member.map(|member| member.addr).filter(|_| cx.index().0 == 0) {
                cx.send(Port(1), addr, format!("ask\u{1b}{}", "7".repeat(96)).as_bytes());
            }
        });

        let text = failure_text(&test);
        let datagram =
            format!("receives a datagram from n1: \"ask\\u{{1b}}{}\" .. (100 bytes)", "7".repeat(36));
        for line in [datagram.as_str(), "notes: parsing", "panic fails"] {
            assert!(text.contains(&format!("{receiver} {line}")), "{line}: {text}");
        }
    }
}

#[test]
fn the_text_and_the_report_show_the_state_at_the_failure() {
    #[derive(Debug)]
    struct Holder(Arc<AtomicU64>);
    impl App for Holder {}

    let test =
        check_with(Arc::default, Holder).nodes(2..=2).seeds(0..1).faults([]).shrink_for(Duration::ZERO);
    let failure = test
        .workload(|holder, _| holder.0.store(7, Ordering::Relaxed))
        .always("unchanged", |run| run.shared::<Arc<AtomicU64>>().load(Ordering::Relaxed) == 0)
        .try_run()
        .expect_err("a request changes the state");
    assert_eq!(failure.to_string().matches("Holder(7)").count(), 2, "{failure}");

    let page = std::fs::read_to_string(failure.report.expect("the report was written"));
    assert!(page.is_ok_and(|page| page.contains("Holder(7)")));
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_lost_member_is_no_restart_and_has_no_final_view() {
    let test = calm(Empty::default).nodes(3..=3).seeds(0..10).lose_a_member();
    let summary = test.try_run_with_summary().expect("it has no property");
    assert!(summary.runs_with(Situation::LostMember) > 0);
    assert_eq!(summary.runs_with(Situation::Restart), 0);

    // A member that is lost during a partition has marked the others down.
    let test =
        test.faults([Kind::Isolation]).within(secs(1)).finally("all run", |run| run.apps().count() == 3);
    for failure in (0..40).filter_map(|seed| test.clone().seeds(seed..seed + 1).try_run().err()) {
        let lost =
            failure.story.iter().find(|line| line.text.contains("never returns")).expect("a member is lost");
        assert!(!failure.story.iter().any(|line| line.kind == "view" && line.node == lost.node), "{failure}");
    }
}

/// Caches one key of the KV store.
#[derive(Debug, Default)]
struct Cache(Option<Vec<u8>>);

impl App for Cache {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(1));
    }

    fn notice(&mut self, _: Notice<'_>, cx: &mut Context<'_>) {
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
#[cfg(any(clippy, not(debug_assertions)))]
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
#[cfg(any(clippy, not(debug_assertions)))]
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
