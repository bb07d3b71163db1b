//! Tokio services with a bug that needs a second fault or a rare result.

use core::error::Error;
use core::future::pending;
use std::collections::{BTreeMap, BTreeSet};

use bruit::data::KvUpdate;
use bruit::errors::{RegisterErrorKind, RequestError, ValueError};
use bruit::tokio::{Bruit, Builder, Registers, Shard, ShardTasks, Singleton};
use bruit::{ShardSet, TaskResult};
use bruit_sim::tokio::{Host, Test, check};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::applications::aimed::bugs::{Fake, Version};
use crate::support::{millis, secs};

pub(super) type Outcome = Result<(), Box<dyn Error>>;

#[derive(Debug, Default)]
pub(super) struct Jobs {
    accepted: BTreeSet<u64>,
    outbox: BTreeSet<u64>,
    done: BTreeSet<u64>,
}

async fn send(jobs: &Fake<Jobs>, job: u64) {
    sleep(millis(30)).await;
    let mut jobs = jobs.get();
    jobs.outbox.remove(&job);
    jobs.done.insert(job);
}

/// Sends a job every second. The buggy version takes the jobs that it inherits out of the outbox before it
/// sends them.
async fn relay(version: Version, lock: Singleton, jobs: Fake<Jobs>) -> TaskResult {
    let inherited = jobs.get().outbox.clone();
    if version == Version::Buggy {
        jobs.get().outbox.clear();
    }
    for job in inherited {
        send(&jobs, job).await;
    }

    while timeout(secs(1), lock.ended()).await.is_err() {
        let job = jobs.get().accepted.len() as u64;
        jobs.get().accepted.insert(job);
        jobs.get().outbox.insert(job);
        send(&jobs, job).await;
    }
    Ok(())
}

pub(super) fn outbox_emptied_early(version: Version) -> Test<Fake<Jobs>> {
    let member = move |_, jobs: Fake<Jobs>| async move {
        let bruit = Builder::from_env()?.connect().await?;
        bruit.spawn_singleton("outbox", move |lock| relay(version, lock, jobs.clone()))?;
        pending::<Outcome>().await
    };
    check(Fake::default, member).env("BRUIT_PRESET", "local").finally("no job is lost", |run| {
        let jobs = run.state().get();
        jobs.done.union(&jobs.outbox).eq(&jobs.accepted)
    })
}

async fn work(shard: Shard, jobs: Fake<Jobs>) -> TaskResult {
    while let Some(request) = shard.next_request().await {
        jobs.get().done.insert(request.json()?);
        request.respond_json(&());
    }
    Ok(())
}

/// Forwards each job to its shard. The buggy version takes `Overloaded` to mean that the job waits in a
/// queue.
pub(super) fn overload_taken_for_queueing(version: Version) -> Test<Fake<Jobs>> {
    let member = |host: Host, jobs: Fake<Jobs>| async move {
        let bruit = Builder::from_env()?.connect().await?;
        host.expose(bruit.spawn_shards(ShardSet::new("jobs", 2), move |shard| work(shard, jobs.clone()))?);
        pending::<Outcome>().await
    };
    let client = move |shards: ShardTasks, host: Host, jobs: Fake<Jobs>| async move {
        let job = host.random();
        let result = shards.request_json::<()>(job.to_string(), &job).await;
        if result.is_ok() || version == Version::Buggy && result == Err(RequestError::Overloaded) {
            jobs.get().accepted.insert(job);
        }
    };

    check(Fake::default, member).env("BRUIT_PRESET", "local").workload(client).finally(
        "each accepted job is done",
        |run| {
            let jobs = run.state().get();
            jobs.accepted.is_subset(&jobs.done)
        },
    )
}

/// The routes that each member uses, by its index.
type Routes = Fake<BTreeMap<usize, BTreeSet<String>>>;

/// Mirrors the keys of the KV store. The buggy version merges a snapshot into its mirror, and so keeps
/// deleted keys.
async fn mirror(version: Version, host: Host, routes: Routes) -> Outcome {
    let member = host.index().get();
    routes.get().insert(member, BTreeSet::new());
    let bruit = Builder::from_env()?.connect().await?;
    host.expose(bruit.clone());

    let mut watch = bruit.kv().watch("");
    while let Some(update) = watch.next().await {
        let mut routes = routes.get();
        let routes = routes.entry(member).or_default();
        match update {
            KvUpdate::All(entries) => {
                routes.retain(|_| version == Version::Buggy);
                routes.extend(entries.into_iter().map(|entry| entry.key.into_owned()));
            }
            KvUpdate::Changed(change) if change.value.is_some() => _ = routes.insert(change.key.into_owned()),
            KvUpdate::Changed(change) => _ = routes.remove(&*change.key),
        }
    }
    Ok(())
}

pub(super) fn merged_snapshot(version: Version) -> Test<Routes> {
    let toggle = |bruit: Bruit, host: Host, _| async move {
        let key = format!("route/{}", host.random() % 3);
        if bruit.kv().delete(key.clone()) == Ok(false) {
            drop(bruit.kv().put(key, "up"));
        }
    };

    let test = check(Fake::default, move |host, routes| mirror(version, host, routes));
    test.env("BRUIT_PRESET", "local").warm_up(secs(1)).workload(toggle).finally(
        "each mirror is current",
        |run| {
            let routes = run.state().get();
            run.nodes().all(|(index, node)| {
                node.kv().list("").map(|entry| entry.key).eq(routes[&index.get()].iter().cloned())
            })
        },
    )
}

// The manual shows this type and the next function.
#[derive(Default, Serialize, Deserialize)]
struct Account {
    balance: u64,
    /// The id of each caller's latest deposit.
    latest: BTreeMap<String, u64>,
}

/// Adds `amount` exactly once. A caller makes one deposit at a time, and gives each a random `id`.
async fn deposit(registers: &Registers, caller: &str, id: u64, amount: u64) -> Result<(), ValueError> {
    let add_once = |account: Option<Account>| {
        let mut account = account.unwrap_or_default();
        if account.latest.insert(caller.to_owned(), id) != Some(id) {
            account.balance += amount;
        }
        account
    };

    loop {
        use RegisterErrorKind::{Conflict, Unavailable, Unknown};
        match registers.update_json("account", add_once).await {
            Err(ValueError::Register(error))
                if matches!(error.kind(), Unknown | Unavailable(_) | Conflict { .. }) => {}
            result => return result.map(drop),
        }
        sleep(core::time::Duration::from_millis(200)).await;
    }
}

#[derive(Debug, Default)]
pub(super) struct Deposits {
    started: u64,
    completed: u64,
}

/// Each member makes deposits, and compares the balance with those of all members.
async fn save(host: Host, deposits: Fake<Deposits>) -> Outcome {
    let bruit = Builder::from_env()?.connect().await?;
    loop {
        deposits.get().started += 1;
        deposit(&bruit.registers(), &host.name(), host.random(), 1).await?;
        deposits.get().completed += 1;

        let completed = deposits.get().completed;
        if let Ok(Some(Account { balance, .. })) = bruit.registers().get_json("account").await {
            assert!((completed..=deposits.get().started).contains(&balance), "a deposit is lost or repeated");
        }
        sleep(secs(2)).await;
    }
}

pub(super) fn deposits() -> Test<Fake<Deposits>> {
    check(Fake::default, save)
        .env("BRUIT_PRESET", "local")
        .progress("deposits complete", |run| run.state().get().completed)
}
