//! The extra runs of an application test: which bugs they find, and that they raise no false alarm.

mod apps;
mod services;

use core::ops::Range;
use core::time::Duration;

use bruit::tokio::Builder;
use bruit_core::{Rejected, Time};
use bruit_sim::faults::Kind;
use bruit_sim::testing::{ExtraRun, Failure, Test};
use bruit_sim::{App, Happening, Op, RareResult, check};

use crate::applications::aimed::bugs::Version;
use crate::support::{millis, secs};

/// Runs some seeds of one version of an application, without shrinking.
type Search = fn(Version, Range<u64>) -> Result<(), Box<Failure>>;

macro_rules! searches {
    ($($module:ident::$bug:ident),*) => {
        [$((stringify!($bug), |version, seeds| {
            $module::$bug(version).seeds(seeds).shrink_for(Duration::ZERO).try_run()
        })),*]
    };
}

const BUGS: [(&str, Search); 10] = searches![
    apps::journal_emptied_early,
    apps::skipped_map_changes,
    apps::skipped_kv_changes,
    apps::unknown_taken_for_failure,
    apps::ignored_back_pressure,
    apps::default_on_empty_replica,
    apps::lossy_compaction,
    services::outbox_emptied_early,
    services::overload_taken_for_queueing,
    services::merged_snapshot
];

/// Returns whether a seed of a range finds a bug, and passes its correction. Single seeds stop at the first
/// failure.
fn is_found(search: Search, range: u64) -> bool {
    let seeds = range * 100..range * 100 + 100;
    let failing = seeds.map(|seed| seed..seed + 1).find(|seed| search(Version::Buggy, seed.clone()).is_err());
    failing.is_some_and(|seed| search(Version::Correct, seed).is_ok())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_default_seeds_find_each_bug() {
    for (name, search) in BUGS {
        assert!(is_found(search, 0), "{name} is not found");
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_default_seeds_pass_each_correction() {
    for (name, search) in BUGS {
        search(Version::Correct, 0..100).unwrap_or_else(|failure| panic!("{name}: {failure}"));
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn nine_of_ten_ranges_of_seeds_find_each_bug() {
    let finds = BUGS.map(|(name, search)| (name, (0..10).filter(|range| is_found(search, *range)).count()));
    println!("{finds:?}");
    assert!(finds.iter().all(|(_, ranges)| *ranges >= 9));
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_failure_names_its_rare_result_shrinks_repeats_and_can_be_turned_off() {
    let test = apps::ignored_back_pressure(Version::Buggy).seeds(0..20);
    test.clone().without_extra_runs(ExtraRun::RareResults).run();
    test.clone().faults([Kind::Loss]).run();

    let failure = test.try_run().expect_err("a broadcast is rejected");
    let text = failure.to_string();
    assert_eq!(failure.extra_runs, [ExtraRun::RareResults]);
    assert!(text.contains("gets `Busy`") && text.contains("ExtraRun::RareResults)"), "{text}");
    assert_eq!(failure.shrunk.after.operations, 3, "two requests and the result: {text}");

    let only_busy = |op: &Op| matches!(op, Op::RareResults { results, .. } if *results == [RareResult::Busy]);
    assert!(failure.shrunk.smallest.acts.iter().any(|act| only_busy(&act.op)));

    let again = test.seeds(failure.seed..failure.seed + 1).try_run().expect_err("the seed repeats it");
    assert_eq!(again.shrunk.smallest, failure.shrunk.smallest);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_manuals_deposit_takes_effect_exactly_once() {
    services::deposits().seeds(0..12).run();
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_service_that_exits_with_a_rare_result_is_restarted() {
    let service = |host: bruit_sim::tokio::Host, ()| async move {
        let bruit = Builder::from_env()?.connect().await?;
        loop {
            match bruit.broadcast("tick", "") {
                Err(busy @ Rejected::Busy { .. }) => {
                    host.note("exits");
                    return services::Outcome::Err(busy.into());
                }
                Ok(_) | Err(_) => tokio::time::sleep(millis(500)).await,
            }
        }
    };

    let test = bruit_sim::tokio::check(|| (), service).warm_up(secs(1)).seeds(4..10);
    test.clone().finally("all run", |run| run.nodes().count() == run.len()).run();
    let exit = test.shrink_for(Duration::ZERO).always("none exits", |run| run.notes().is_empty()).try_run();
    assert_eq!(exit.expect_err("a broadcast is rejected").extra_runs, [ExtraRun::RareResults]);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_rare_result_excuses_no_exit_long_after_the_healing() {
    let service = |_, ()| async move {
        let bruit = Builder::from_env()?.connect().await?;
        while !matches!(bruit.broadcast("tick", ""), Err(Rejected::Busy { .. })) {
            tokio::time::sleep(millis(500)).await;
        }
        tokio::time::sleep(secs(55)).await;
        services::Outcome::Err("a later error".into())
    };

    let test = bruit_sim::tokio::check(|| (), service).warm_up(secs(1)).seeds(4..10).within(secs(200));
    let test = test.finally("time has passed", |run| run.now() > Time::from_secs(120));
    let failure = test.shrink_for(Duration::ZERO).try_run().expect_err("the error is not excused");
    assert_eq!(failure.violation.check, "the service returns no error");
}

#[derive(Debug, Default)]
struct Sender {
    broadcasts: u32,
}

impl App for Sender {}

fn senders() -> Test<Sender> {
    check(Sender::default).nodes(1..=1).seeds(0..8).shrink_for(Duration::ZERO).workload(|sender, cx| match cx
        .broadcast("topic", "")
    {
        Ok(_) => sender.broadcasts += 1,
        Err(Rejected::Busy { .. }) => assert!(sender.broadcasts > 0, "the first broadcast is rejected"),
        Err(_) => {}
    })
}

/// Returns the failure of a test in which this event must not occur.
fn first_with(test: Test<Sender>, is_event: fn(&Happening<'_>, Time) -> bool) -> Option<Box<Failure>> {
    test.whenever(
        "no such event",
        secs(0),
        move |event, run| is_event(event, run.now()).then_some(()),
        |_, _| false,
    )
    .try_run()
    .err()
}

#[test]
fn rare_results_spare_the_first_broadcast_and_end_with_the_faults() {
    let is_injected =
        |event: &Happening<'_>, _| matches!(event, Happening::Injected { result: RareResult::Busy, .. });
    let failure = first_with(senders(), is_injected).expect("a later broadcast is rejected");
    assert!(failure.violation.text.ends_with("n1 gets `Busy` for a broadcast or a KV delete"), "{failure}");

    // The count needs requests until long after the last fault.
    let late = senders().progress("time passes", |run| u64::from(run.now() > Time::from_secs(50)));
    let is_late =
        |event: &Happening<'_>, now| matches!(event, Happening::Injected { .. }) && now > Time::from_secs(41);
    assert!(first_with(late.without(Kind::Crashes).without(Kind::Pauses), is_late).is_none());
}

#[test]
fn extra_runs_add_no_restart_and_no_member_to_a_test_without_crashes() {
    let is_new_process = |event: &Happening<'_>, now| {
        matches!(event, Happening::Restarted { .. } | Happening::Started { .. }) && now > Time::ZERO
    };
    let growing = || senders().nodes(1..=2).seeds(0..24);
    assert!(first_with(growing().without(Kind::Crashes), is_new_process).is_none());

    let is_late_join =
        |event: &Happening<'_>, now| matches!(event, Happening::Started { .. }) && now > Time::ZERO;
    let failure = first_with(growing(), is_late_join).expect("a member joins late");
    assert_eq!(failure.extra_runs, [ExtraRun::Deployment]);
    assert!(first_with(growing().without(Kind::LateJoins), is_late_join).is_none());
    assert!(first_with(growing().nodes(1..=1), is_late_join).is_none());
}
