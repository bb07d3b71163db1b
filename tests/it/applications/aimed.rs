//! The aimed runs of an application test: which bugs they find, and which conditions they keep.

pub(crate) mod bugs;

use core::ops::Range;
use core::time::Duration;

use bruit_core::Time;
use bruit_sim::faults::Kind;
use bruit_sim::testing::{Failure, Test};
use bruit_sim::{App, Context, Happening, check};

use crate::support::{millis, secs};
use bugs::Version;

/// Runs some seeds of one version of an application, without shrinking.
type Search = fn(Version, Range<u64>) -> Result<(), Box<Failure>>;

macro_rules! searches {
    ($($bug:ident),*) => {
        [$((stringify!($bug), |version, seeds| {
            bugs::$bug(version).seeds(seeds).shrink_for(Duration::ZERO).try_run()
        })),*]
    };
}

const BUGS: [(&str, Search); 8] = searches![
    dual_write,
    early_acknowledgement,
    wrong_write_order,
    lost_update,
    repeated_side_effect,
    check_then_act,
    slow_read,
    interrupted_transfer
];

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_default_seeds_find_each_bug_and_pass_its_correction() {
    for (name, search) in BUGS {
        assert!(search(Version::Buggy, 0..100).is_err(), "{name} is not found");
        search(Version::Correct, 0..100).unwrap_or_else(|failure| panic!("{name}: {failure}"));
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn nine_of_ten_ranges_of_seeds_find_each_bug() {
    let finds = BUGS.map(|(name, search)| {
        // To save time, this tries only the seeds that have aimed runs, and stops at the first failure.
        let fails = |seed: u64| {
            search(Version::Buggy, seed..seed + 1).is_err()
                && search(Version::Correct, seed..seed + 1).is_ok()
        };
        let is_found = |range: &u64| (range * 100..range * 100 + 100).step_by(4).any(fails);
        (name, (0..10).filter(is_found).count())
    });
    println!("{finds:?}");
    assert!(finds.iter().all(|(_, ranges)| *ranges >= 9));
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn an_aimed_failure_names_its_step_shrinks_and_repeats() {
    let test = bugs::early_acknowledgement(Version::Buggy).faults([Kind::Crashes]).seeds(0..20);
    test.clone().without_aimed_runs().run();

    let failure = test.try_run().expect_err("a crash follows an acknowledgement");
    assert_eq!(failure.shrunk.after.operations, 2, "a request and a crash: {failure}");
    assert!(failure.to_string().contains("Found by an aimed run: a crash directly "), "{failure}");

    let again = test.seeds(failure.seed..failure.seed + 1).try_run().expect_err("the seed repeats it");
    assert_eq!((again.aim, again.shrunk.smallest), (failure.aim, failure.shrunk.smallest));
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_failure_of_a_seed_precedes_that_of_an_earlier_aimed_run() {
    let test = bugs::lost_update(Version::Buggy).shrink_for(Duration::ZERO).seeds(0..1_000);
    let unaimed = test.clone().without_aimed_runs().try_run().expect_err("a rare seed finds the bug");
    let earlier = test.clone().seeds(0..unaimed.seed).try_run().expect_err("an aimed run finds it sooner");
    assert!(earlier.aim.is_some());

    let failure = test.try_run().expect_err("both kinds of run fail");
    assert_eq!((failure.seed, failure.aim), (unaimed.seed, None));
}

/// Takes a visible step every half second.
#[derive(Debug, Default)]
struct Ticker {
    ticks: u32,
}

impl App for Ticker {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(millis(500));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.ticks += 1;
        cx.wake_in(millis(500));
    }
}

fn one_seed<A: App>(new: fn() -> A) -> Test<A> {
    check(new).nodes(1..=1).seeds(0..1).shrink_for(Duration::ZERO)
}

#[test]
fn an_aimed_run_keeps_the_warm_up_the_kinds_of_fault_and_the_deadline() {
    let is_forbidden = |event: &Happening<'_>, now| {
        let is_early = matches!(event, Happening::Paused { .. }) && now < Time::from_secs(8);
        is_early || matches!(event, Happening::Crashed { .. } | Happening::CutMade { .. })
    };

    // Every seed has at least 15 s of faults, so a property may take that long.
    let test = one_seed(Ticker::default).faults([Kind::Pauses]).warm_up(secs(5)).within(secs(1));
    let summary = test
        .whenever(
            "no other fault",
            secs(0),
            move |event, run| is_forbidden(event, run.now()).then_some(()),
            |_, _| false,
        )
        .finally("a slow start completes", |run| run.now() >= Time::from_secs(20))
        .try_run_with_summary();
    assert_eq!(summary.unwrap_or_else(|failure| panic!("{failure}")).aimed_runs(), 5);
}

#[test]
fn the_summary_says_why_a_test_has_no_aimed_runs() {
    #[derive(Debug)]
    struct Opaque;
    impl App for Opaque {}

    let summary = |test: Test<Opaque>| test.try_run_with_summary().expect("it has no property").to_string();
    let test = one_seed(|| Opaque);
    assert!(summary(test.clone()).contains("no aimed runs: no step was visible"));

    let test = test.workload(|_, _| {});
    assert!(summary(test.clone()).contains("passed aimed runs: 5"));
    assert!(summary(test.clone().budget(Duration::ZERO)).contains("no aimed runs: the budget"));
    assert!(summary(test.without_aimed_runs()).contains("no aimed runs: they are turned off"));
}
