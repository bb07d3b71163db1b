//! Services that start from the environment, and let the library run their tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bruit::errors::RequestError;
use bruit::tokio::{Builder, Shard, ShardSet, TaskResult};
use bruit_sim::faults::Kind;
use bruit_sim::testing::ExtraRun;
use bruit_sim::tokio::{Host, Test, check};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Seen {
    handled: BTreeMap<u64, u32>,
    /// The requests whose error promises that they are never handled.
    refused: BTreeSet<u64>,
    responses: u64,
    requests: u64,
    singleton_tokens: Vec<u64>,
}

type State = Arc<Mutex<Seen>>;

async fn serve(shard: Shard, state: State) -> TaskResult {
    while let Some(request) = shard.next_request().await {
        let number: u64 = request.json()?;
        *state.lock().unwrap().handled.entry(number).or_default() += 1;
        sleep(SECOND / 20).await;
        request.respond_json(&number);
    }
    Ok(())
}

async fn member(host: Host, state: State) -> Result<(), Box<dyn Error>> {
    let shutdown = host.shutdown();
    let bruit = Builder::from_env()?.connect().await?;
    let shared = Arc::clone(&state);
    let shards =
        bruit.spawn_shards(ShardSet::new("work", 4), move |shard| serve(shard, Arc::clone(&shared)))?;

    let shared = Arc::clone(&state);
    bruit.spawn_singleton("job", move |lock| {
        shared.lock().unwrap().singleton_tokens.extend(lock.token());
        async move {
            lock.ended().await;
            Ok(())
        }
    })?;

    tokio::spawn(async move {
        loop {
            sleep(SECOND / 3).await;
            state.lock().unwrap().requests += 1;
            let number = state.lock().unwrap().requests;
            match shards.request_json::<u64>(number.to_string(), &number).await {
                Ok(response) => {
                    assert_eq!(response, number);
                    state.lock().unwrap().responses += 1;
                }
                Err(RequestError::Unknown) => {}
                Err(_) => _ = state.lock().unwrap().refused.insert(number),
            }
        }
    });

    shutdown.await;
    bruit.leave(5 * SECOND).await?;
    Ok(())
}

fn requests_test() -> Test<State> {
    let is_once =
        |seen: &Seen| seen.handled.iter().all(|(id, count)| *count == 1 && !seen.refused.contains(id));
    check(State::default, member)
        .env("BRUIT_PRESET", "local")
        .always("singleton tokens increase", |run| run.state().lock().unwrap().singleton_tokens.is_sorted())
        .finally("the singleton has run", |run| !run.state().lock().unwrap().singleton_tokens.is_empty())
        .finally("a request is handled at most once", move |run| is_once(&run.state().lock().unwrap()))
        .progress("requests get responses", |run| run.state().lock().unwrap().responses)
}

#[test]
#[ignore = "long"]
fn requests_are_handled_at_most_once_during_rolling_restarts() {
    requests_test().nodes(3..=3).faults([Kind::Leaves]).seeds(0..1).run();
}

#[test]
#[ignore = "deep"]
fn requests_are_handled_at_most_once_under_all_faults() {
    requests_test().seeds(0..100).run();
}

/// Counts under a lock. It checks its token directly before each write, and fences the write only if told to.
async fn counter(is_fenced: bool, written: Arc<Mutex<Vec<u64>>>) -> Result<(), Box<dyn Error>> {
    let bruit = Builder::from_env()?.connect().await?;
    loop {
        sleep(SECOND).await;
        let Ok(lock) = bruit.acquire("counter", Duration::MAX).await else { continue };
        let registers = if is_fenced { lock.registers() } else { bruit.registers() };
        let Ok(count) = registers.get_json::<u64>("count").await else { continue };

        let mut count = count.unwrap_or(0);
        while lock.token().is_some() && registers.put_json("count", &(count + 1)).await.is_ok() {
            count += 1;
            written.lock().unwrap().push(count);
            sleep(SECOND / 10).await;
        }
    }
}

#[test]
#[ignore = "long"]
fn delayed_requests_expose_a_write_that_checks_its_token_but_is_not_fenced() {
    let test = |is_fenced| {
        check(Arc::<Mutex<Vec<u64>>>::default, move |_, written| counter(is_fenced, written))
            .env("BRUIT_PRESET", "local")
            .faults([Kind::Pauses])
            .seeds(0..12)
            .shrink_for(Duration::ZERO)
            .always("no count is written twice", |run| {
                // A holder can be paused before it records a successful write, so the order proves nothing.
                run.state().lock().unwrap().split_last().is_none_or(|(last, earlier)| !earlier.contains(last))
            })
    };

    let failure = test(false).delay_requests(SECOND / 2).try_run().unwrap_err();
    assert_eq!(failure.violation.check, "no count is written twice");
    test(true).delay_requests(SECOND / 2).run();
}

#[test]
#[ignore = "long"]
fn default_test_finds_a_write_that_is_not_fenced_and_its_report_shows_the_requests() {
    let test = |is_fenced| {
        check(Arc::<Mutex<Vec<u64>>>::default, move |_, written| counter(is_fenced, written))
            .env("BRUIT_PRESET", "local")
            .seeds(0..1)
            .shrink_for(Duration::ZERO)
            .always("no count is written twice", |run| {
                run.state().lock().unwrap().split_last().is_none_or(|(last, earlier)| !earlier.contains(last))
            })
    };

    let failure = test(false).try_run().unwrap_err();
    assert_eq!(failure.extra_runs, [ExtraRun::DelayedRequests]);
    let is_success = |text: &str| text.contains("count") && text.contains("completes");
    assert!(failure.story.iter().any(|line| is_success(&line.text)), "{failure}");
    test(true).run();
}

/// Sends an email whenever its clock has passed the time of the last one.
async fn rate_limited(host: Host, sent: Arc<Mutex<Vec<SystemTime>>>) -> Result<(), Box<dyn Error>> {
    let _bruit = Builder::from_env()?.connect().await?;
    loop {
        sleep(SECOND).await;
        let mut sent = sent.lock().unwrap();
        if sent.last().is_none_or(|last| *last < host.wall_clock()) {
            sent.push(host.wall_clock());
        }
    }
}

#[test]
#[ignore = "long"]
fn clock_that_steps_hours_ahead_exposes_a_timestamp_from_the_future() {
    let test = check(Arc::default, rate_limited).env("BRUIT_PRESET", "local").faults([Kind::ClockSteps]);
    let test = test.progress("emails are sent", |run| run.state().lock().unwrap().len() as u64);
    let failure = test.within(90 * SECOND).shrink_for(Duration::ZERO).try_run().unwrap_err();
    assert_eq!(failure.violation.check, "emails are sent");
}
