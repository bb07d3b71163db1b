//! The run that is due before a schedule has its first record.

use std::error::Error;
use std::time::Duration;

use bruit::coordination::{Roster, RosterChange};
use bruit::tokio::{Builder, Schedule};
use bruit_sim::tokio::{Host, Run, Test, check};
use tokio::time::sleep;

use crate::support::secs;

/// What the members do besides running the schedule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Story {
    Plain,
    /// The registers cannot be created until the third voter starts, long after the due time.
    LateVoter,
    /// The holder deletes the record after the run, and then stops its schedule or keeps it.
    Deleted {
        is_stopped: bool,
    },
}

fn daily() -> Schedule {
    Schedule::every("job", secs(86_400)).expect("the schedule is valid")
}

async fn member(host: Host, schedule: Schedule, story: Story) -> Result<(), Box<dyn Error>> {
    if story == Story::LateVoter && host.name() == "n3" {
        sleep(secs(35)).await;
    }

    let bruit = Builder::from_env()?.connect().await?;
    if story == Story::LateVoter && host.name() == "n1" {
        // Without the third voter, only an operator creates the first roster.
        let roster = Roster::of_voters(["n1", "n2", "n3"]);
        sleep(secs(2)).await;
        bruit.admin().change_roster(RosterChange::Replace(roster)).await?;
    }

    let (has_run, mut runs) = tokio::sync::mpsc::unbounded_channel();
    let task = bruit.spawn_schedule(schedule, move |_| {
        host.note("runs");
        core::future::ready(has_run.send(()).map_err(Into::into))
    })?;

    if let Story::Deleted { is_stopped } = story {
        runs.recv().await;
        sleep(secs(2)).await;
        bruit.registers().delete("bruit.schedule/job").await?;
        if is_stopped {
            task.stop().await;
        }
    }
    core::future::pending().await
}

/// Checks the number of runs that a cluster without faults has started after two minutes.
fn assert_runs(schedule: Schedule, due: Duration, story: Story, expected: usize) {
    let test: Test<()> = check(|| (), move |host, ()| member(host, schedule.clone(), story));
    let is_over = |run: &Run<'_, ()>| run.now().since(bruit_core::Time::ZERO) > secs(120);

    test.env("BRUIT_PRESET", "local")
        .nodes(3..=3)
        .faults([])
        .without_aimed_runs()
        .seeds(0..2)
        .timer_resolution(Duration::from_millis(100))
        .within(secs(150))
        .due_after(&daily(), due)
        .always("no run is repeated", move |run| run.notes().len() <= expected)
        .finally("each run has started", move |run| is_over(run) && run.notes().len() == expected)
        .run();
}

#[test]
#[ignore = "long"]
fn a_run_that_is_due_before_the_first_record_is_made_up() {
    // A new cluster grants its first lock after about thirteen seconds.
    assert_runs(daily(), secs(6), Story::Plain, 1);
    assert_runs(daily(), secs(25), Story::LateVoter, 1);
    assert_runs(daily().start_within(secs(3)), secs(25), Story::LateVoter, 0);
}

#[test]
#[ignore = "long"]
fn neither_the_holder_nor_a_standby_repeats_a_run_after_the_record_is_deleted() {
    for is_stopped in [false, true] {
        assert_runs(daily(), secs(20), Story::Deleted { is_stopped }, 1);
    }
}
