//! The tasks that the library runs for shards and singletons.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bruit::transport::MemoryNetwork;
use bruit::{ShardSet, TaskResult};

use crate::support::{DriverKind, Node, Options, TIMEOUT, on_either, until};
use crate::transport::{join_all, start_on};

pub(crate) const LEASE: Duration = Duration::from_secs(1);

/// Starts three members. The last member is the only voter.
pub(crate) fn cluster(kinds: [DriverKind; 3], network: &MemoryNetwork) -> [Node; 3] {
    let options = Options { voters: Some((vec!["c"], LEASE)), new_cluster: true, ..Options::default() };
    let nodes = [0, 1, 2].map(|i| start_on(kinds[i], ["a", "b", "c"][i], network.socket(), options.clone()));
    join_all(&nodes);
    nodes
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What a task does when it is told to finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Behaviour {
    Returns,
    Fails,
    Panics,
    /// The task keeps waiting for something else.
    Ignores,
    /// The task keeps its thread, even on Tokio.
    Blocks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    HandOver,
    Loss,
    Leave,
}

/// A shard or a singleton.
type Subject = (&'static str, Behaviour);

/// A task of the first owner.
struct First {
    token: u64,
    /// Reads the current token. It keeps the task's handle alive, which must not delay the release.
    current_token: Box<dyn Fn() -> Option<u64> + Send>,
    has_ended: bool,
}

/// What the successor's task has found at its start.
#[derive(Debug)]
struct Takeover {
    has_higher_token: bool,
    first_token: Option<u64>,
    has_first_ended: bool,
    checkpoint: Option<String>,
}

#[derive(Default)]
struct Observed {
    first: BTreeMap<Subject, First>,
    takeovers: BTreeMap<Subject, Takeover>,
    is_test_over: bool,
}

type Shared = Arc<Mutex<Observed>>;

/// Records the end of a task, even if the task panics or is cancelled.
struct Running(Shared, Subject);

impl Running {
    fn block(&self) {
        while !locked(&self.0).is_test_over {
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        locked(&self.0).first.entry(self.1).and_modify(|first| first.has_ended = true);
    }
}

/// Defines the first owner's task, for a shard or a singleton of either driver.
macro_rules! first_task {
    ($handle:ident, $subject:expr, $shared:ident, $ignore:expr $(, $await:tt)?) => {{
        let subject: Subject = $subject;
        let handle = Arc::new($handle);
        let kept = Arc::clone(&handle);
        let token = handle.token().ok_or("lost before the start")?;
        let first = First { token, current_token: Box::new(move || kept.token()), has_ended: false };
        locked(&$shared).first.insert(subject, first);
        let running = Running($shared, subject);

        handle.ended()$(.$await)?;
        match subject.1 {
            Behaviour::Returns => _ = handle.registers().put_json(format!("{subject:?}"), &"last")$(.$await)??,
            Behaviour::Fails => return Err("a planned failure".into()),
            Behaviour::Panics => std::panic::resume_unwind(Box::new("a planned panic")),
            Behaviour::Ignores => $ignore(&running)$(.$await)?,
            Behaviour::Blocks => running.block(),
        }
        Ok(())
    }};
}

/// The handles that start a hand-over.
type HandOvers = Vec<Box<dyn FnOnce() + Send>>;

fn set(behaviours: &[Behaviour]) -> ShardSet {
    let count = u16::try_from(behaviours.len()).expect("there are few behaviours");
    ShardSet::new("work", count).release_within(LEASE).rebalance_after(TIMEOUT * 4)
}

fn spawn_on_threads(bruit: &bruit::Bruit, behaviours: &'static [Behaviour], observed: &Shared) -> HandOvers {
    let shared = Arc::clone(observed);
    let shards = bruit.spawn_shards(set(behaviours), move |shard| {
        let shared = Arc::clone(&shared);
        first_task!(shard, ("shard", behaviours[usize::from(shard.number())]), shared, Running::block)
    });
    let shards = shards.expect("the set opens");
    let mut hand_overs: HandOvers = vec![Box::new(move || shards.stop())];

    for &behaviour in behaviours {
        let shared = Arc::clone(observed);
        let singleton = bruit.spawn_singleton(format!("{behaviour:?}"), move |lock| {
            let shared = Arc::clone(&shared);
            first_task!(lock, ("singleton", behaviour), shared, Running::block)
        });
        let singleton = singleton.expect("the name is valid");
        hand_overs.push(Box::new(move || singleton.stop()));
    }
    hand_overs
}

fn spawn_on_tokio(
    bruit: &bruit::tokio::Bruit,
    behaviours: &'static [Behaviour],
    observed: &Shared,
) -> HandOvers {
    fn ignore(_: &Running) -> std::future::Pending<()> {
        std::future::pending()
    }

    let shared = Arc::clone(observed);
    let shards = bruit.spawn_shards(set(behaviours), move |shard| {
        let shared = Arc::clone(&shared);
        async move {
            first_task!(shard, ("shard", behaviours[usize::from(shard.number())]), shared, ignore, await)
        }
    });
    let shards = shards.expect("the set opens");
    let runtime = tokio::runtime::Handle::current();
    let mut hand_overs: HandOvers = vec![Box::new(move || runtime.block_on(shards.stop()))];

    for &behaviour in behaviours {
        let shared = Arc::clone(observed);
        let singleton = bruit.spawn_singleton(format!("{behaviour:?}"), move |lock| {
            let shared = Arc::clone(&shared);
            async move { first_task!(lock, ("singleton", behaviour), shared, ignore, await) }
        });
        let singleton = singleton.expect("the name is valid");
        let runtime = tokio::runtime::Handle::current();
        hand_overs.push(Box::new(move || runtime.block_on(singleton.stop())));
    }
    hand_overs
}

fn take_over(
    subject: Subject,
    token: Option<u64>,
    registers: &bruit::Registers,
    shared: &Shared,
) -> TaskResult {
    let observed = locked(shared);
    let first = &observed.first[&subject];
    let mut takeover = Takeover {
        has_higher_token: token > Some(first.token),
        first_token: (first.current_token)(),
        has_first_ended: first.has_ended,
        checkpoint: None,
    };
    drop(observed);

    takeover.checkpoint = registers.get_json(format!("{subject:?}"))?;
    locked(shared).takeovers.entry(subject).or_insert(takeover);
    Ok(())
}

/// Starts the successor's tasks. It drops their handles, which must not stop them.
fn spawn_successors(bruit: &bruit::Bruit, behaviours: &'static [Behaviour], observed: &Shared) {
    let shared = Arc::clone(observed);
    let shards = bruit.spawn_shards(set(behaviours), move |shard| {
        let subject = ("shard", behaviours[usize::from(shard.number())]);
        take_over(subject, shard.token(), &shard.registers(), &shared).map(|()| shard.ended())
    });
    shards.expect("the set opens");

    for &behaviour in behaviours {
        let shared = Arc::clone(observed);
        let singleton = bruit.spawn_singleton(format!("{behaviour:?}"), move |lock| {
            take_over(("singleton", behaviour), lock.token(), &lock.registers(), &shared)
                .map(|()| lock.ended())
        });
        singleton.expect("the name is valid");
    }
}

/// Ends the ownerships of a member that runs one shard and one singleton with each behaviour.
fn tasks_end(kind: DriverKind, behaviours: &'static [Behaviour], cause: Cause) {
    let network = MemoryNetwork::new();
    let [a, b, _c] = cluster([kind, DriverKind::Udp, DriverKind::Udp], &network);
    let Node::Udp { bruit: successor, .. } = &b else { unreachable!("b runs on the blocking driver") };
    until("the registers exist", || successor.registers().put("created", "").is_ok());

    let observed = Shared::default();
    let hand_overs = match &a {
        Node::Udp { bruit, .. } => spawn_on_threads(bruit, behaviours, &observed),
        Node::Tokio { bruit, host, .. } => {
            host.handle.block_on(async { spawn_on_tokio(bruit, behaviours, &observed) })
        }
    };
    until("all tasks run", || locked(&observed).first.len() == 2 * behaviours.len());
    spawn_successors(successor, behaviours, &observed);

    match cause {
        Cause::HandOver => hand_overs.into_iter().for_each(|start| drop(thread::spawn(start))),
        Cause::Loss => network.partition([a.local_addr()]),
        // A blocked runtime cannot wait for the leave, so the test only starts it.
        Cause::Leave => {
            _ = a.command(bruit::diagnostics::Command::Leave { within: LEASE * 4 }).expect("accepted")
        }
    }
    let started = Instant::now();
    while locked(&observed).takeovers.len() < 2 * behaviours.len() && started.elapsed() < TIMEOUT {
        thread::sleep(Duration::from_millis(5));
    }

    let mut observed = locked(&observed);
    observed.is_test_over = true;
    assert_eq!(observed.takeovers.len(), 2 * behaviours.len(), "{:?}", observed.takeovers);
    for (subject @ (_, behaviour), takeover) in &observed.takeovers {
        assert!(takeover.has_higher_token && takeover.first_token.is_none(), "{subject:?}: {takeover:?}");

        // After a loss, a thread's last write waits for the registers. A Tokio task is cancelled instead.
        let is_thread = matches!(kind, DriverKind::Udp);
        let is_stuck = match behaviour {
            Behaviour::Returns => is_thread && cause == Cause::Loss,
            Behaviour::Fails | Behaviour::Panics => false,
            Behaviour::Ignores => is_thread,
            Behaviour::Blocks => true,
        };
        assert!(takeover.has_first_ended || is_stuck, "{subject:?}: {takeover:?}");

        let has_checkpoint = *behaviour == Behaviour::Returns && cause != Cause::Loss;
        assert_eq!(takeover.checkpoint.is_some(), has_checkpoint, "{subject:?}");
    }
}

/// Defines a test for each cause of an ownership's end.
macro_rules! ends {
    ($($name:ident: $kind:ident [$($behaviour:ident),*],)*) => {$(
        mod $name {
            use super::{Behaviour, Cause, DriverKind, tasks_end};

            const BEHAVIOURS: &[Behaviour] = &[$(Behaviour::$behaviour),*];

            #[test]
            fn tasks_end_at_a_hand_over() {
                tasks_end(DriverKind::$kind, BEHAVIOURS, Cause::HandOver);
            }

            #[test]
            fn tasks_end_at_a_loss() {
                tasks_end(DriverKind::$kind, BEHAVIOURS, Cause::Loss);
            }

            #[test]
            fn tasks_end_at_a_leave() {
                tasks_end(DriverKind::$kind, BEHAVIOURS, Cause::Leave);
            }
        }
    )*};
}

// A task that blocks stops its whole runtime, so on Tokio it runs apart from the others.
ends! {
    threads: Udp [Returns, Fails, Panics, Ignores, Blocks],
    shared_runtime: TokioOne [Returns, Fails, Panics, Ignores],
    many_threads: TokioMany [Returns, Fails, Panics, Ignores],
    blocked_runtime: TokioDedicated [Blocks],
}

pub(crate) fn a_task_that_returns_early_is_restarted_with_a_backoff(kinds: [DriverKind; 3]) {
    let [a, _b, _c] = cluster(kinds, &MemoryNetwork::new());
    let starts = Arc::new([Mutex::new(Vec::new()), Mutex::new(Vec::new())]);
    let task = |index: usize| {
        let starts = Arc::clone(&starts);
        move || -> TaskResult {
            locked(&starts[index]).push(Instant::now());
            Ok(())
        }
    };

    let (shard_task, singleton_task) = (task(0), task(1));
    match &a {
        Node::Udp { bruit, .. } => {
            bruit.spawn_shards(ShardSet::new("work", 1), move |_| shard_task()).expect("the set opens");
            bruit.spawn_singleton("job", move |_| singleton_task()).expect("the name is valid");
        }
        Node::Tokio { bruit, host, .. } => {
            let _runtime = host.handle.enter();
            let ready = std::future::ready;
            bruit
                .spawn_shards(ShardSet::new("work", 1), move |_| ready(shard_task()))
                .expect("the set opens");
            bruit.spawn_singleton("job", move |_| ready(singleton_task())).expect("the name is valid");
        }
    }

    until("each task has started three times", || starts.iter().all(|starts| locked(starts).len() >= 3));
    for starts in starts.iter().map(locked) {
        assert!(starts[1] - starts[0] >= LEASE / 5 && starts[2] - starts[1] >= LEASE / 5 * 2, "{starts:?}");
    }
    assert!(on_either!(&a, bruit => bruit.metrics()).get("task_failures") >= Some(4));
}
