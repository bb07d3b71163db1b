//! Schedules under faults. The jobs check the guarantee themselves, against a log that all processes share.

mod defects;
mod first_run;
mod jobs;

use std::error::Error;
use std::time::Duration;

use bruit::tokio::{Builder, Schedule};
use bruit_sim::faults::Kind;
use bruit_sim::tokio::{Host, Test, check};
use defects::Defect;
use jobs::{Attempt, Job, Log};

/// The due time of the nightly jobs, from the start of a run. The faults begin after 30 s.
const NIGHTLY_DUE: Duration = Duration::from_secs(45);

async fn member(host: Host, log: Log, defect: Option<Defect>) -> Result<(), Box<dyn Error>> {
    let shutdown = host.shutdown();
    let bruit = Builder::from_env()?.connect().await?;

    for job in Job::all(&host, &log) {
        if let Some(defect) = defect {
            defects::spawn(&bruit, job, defect)?;
            continue;
        }
        bruit.spawn_schedule(job.schedule.clone(), move |run| {
            let attempt = Attempt { due: run.due(), number: run.attempt(), since: run.since() };
            job.clone().run(attempt, move || run.token())
        })?;
    }

    let reader = bruit.clone();
    let observed = log.clone();
    let observer = tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            observed.observe(reader.schedules().await.unwrap_or_default());
        }
    });

    shutdown.await;
    observer.abort();
    log.count_leave();
    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}

fn test(defect: Option<Defect>) -> Test<Log> {
    let mut test = check(Log::default, move |host, log| member(host, log, defect))
        .due_after(&Schedule::cron("nightly", jobs::NIGHTLY, jobs::ZONE).unwrap(), NIGHTLY_DUE)
        .timer_resolution(Duration::from_millis(100))
        .delay_requests(Duration::from_millis(100))
        .within(Duration::from_secs(120))
        .expect_panic(jobs::PANIC)
        .always_ok("no run is lost silently", |run| run.state().silent_loss().map_or(Ok(()), Err))
        .always_ok("the guarantee holds", |run| run.state().first_violation().map_or(Ok(()), Err))
        .finally("the nightly job has succeeded, or has used its attempts", |run| {
            run.state()
                .of("nightly", |history| history.recorded_success > 0 || history.recorded_attempts == 3)
        });
    for name in ["often", "long", "punctual"] {
        test = test.progress(name, move |run| run.state().of(name, |history| history.recorded_success));
    }
    test
}

#[test]
#[ignore = "long"]
fn schedules_keep_their_guarantee() {
    test(None).seeds(0..10).run();
}

#[test]
#[ignore = "long"]
fn schedules_keep_their_guarantee_with_a_lease_term() {
    test(None).env("BRUIT_LEASE_TERM", "1s").seeds(10..20).run();
}

#[test]
#[ignore = "long"]
fn without_faults_a_nightly_job_starts_once_within_100_ms() {
    test(None)
        .faults([])
        .timer_resolution(Duration::from_millis(10))
        .delay_requests(Duration::ZERO)
        .link_delay(Duration::from_millis(2))
        .always("the start is punctual", |run| {
            run.state().of("nightly", |history| history.delay_max <= Duration::from_millis(100))
        })
        .seeds(0..2)
        .run();
}

#[test]
#[ignore = "long"]
fn a_rolling_restart_loses_no_nightly_run() {
    test(None)
        .faults([Kind::Leaves])
        .finally("the jobs have completed", |run| {
            ["nightly", "backup", "panicking"]
                .iter()
                .all(|name| run.state().of(name, |history| !history.completed.is_empty()))
        })
        .seeds(0..10)
        .run();
}

#[test]
#[ignore = "deep"]
fn no_run_is_lost_silently_in_deployments_with_crashes_and_clock_steps() {
    test(None).faults([Kind::Leaves, Kind::Crashes, Kind::ClockSteps]).seeds(100..400).run();
}

#[test]
#[ignore = "long"]
fn a_job_that_panics_unexpectedly_fails_the_test() {
    let result =
        test(None).expect_panic("another panic").faults([]).shrink_for(Duration::ZERO).seeds(0..1).try_run();
    assert!(result.is_err_and(|failure| failure.to_string().contains(jobs::PANIC)));
}

#[test]
#[ignore = "long"]
fn runs_continue_beside_a_clock_that_is_a_year_behind() {
    test(Some(Defect::SlowClock)).seeds(0..8).run();
}

#[test]
#[ignore = "long"]
fn the_checks_catch_a_holder_without_a_fence_a_claim_or_a_stored_due_time() {
    for (defect, property) in [
        (Defect::NoFence, "the guarantee holds"),
        (Defect::NoClaim, "the guarantee holds"),
        (Defect::NoStoredNext, "the nightly job has succeeded"),
    ] {
        let test = test(Some(defect)).faults([Kind::Pauses, Kind::Elections, Kind::Crashes]);
        let result = test.delay_requests(Duration::from_millis(500)).shrink_for(Duration::ZERO).try_run();
        let failure = result.err().unwrap_or_else(|| panic!("{defect:?} is not caught")).to_string();
        assert!(failure.lines().next().unwrap().contains(property), "{defect:?}: {failure}");
    }
}
