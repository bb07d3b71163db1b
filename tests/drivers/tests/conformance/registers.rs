//! Registers.

use std::pin::Pin;
use std::task::{Context, Waker};
use std::thread;
use std::time::{Duration, Instant};

use bruit::core::limits::REGISTER_REQUESTS_MAX;
use bruit::data::{Fence, RegisterRequest, RegisterState};
use bruit::errors::{RegisterErrorKind, Rejected};
use bruit::internal::journal;
use bruit::settings::JournalSettings;
use bruit::transport::MemoryNetwork;
use bruit::{Expect, ShardSet};

use crate::support::{DriverKind, Node, Options, TIMEOUT, on_either, until};
use crate::transport::{join_all, start_on};

/// The number of concurrent requests at which most of them wait in the driver's queue.
const MANY_REQUESTS: usize = 3 * REGISTER_REQUESTS_MAX;

/// Calls a method of a node's registers, and waits for the result.
macro_rules! call {
    ($node:expr, $($method:tt)*) => {
        match &$node {
            Node::Udp { bruit, .. } => bruit.registers().$($method)*,
            Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.registers().$($method)*),
        }
    };
}

fn options(voters: &[&'static str]) -> Options {
    Options {
        voters: Some((voters.to_vec(), Duration::from_secs(2))),
        new_cluster: true,
        register_timeout: Some(TIMEOUT),
        notices_max: Some(1),
        ..Options::default()
    }
}

fn cluster(kinds: [DriverKind; 3], options: &Options) -> [Node; 3] {
    let network = MemoryNetwork::new();
    let nodes = [0, 1, 2].map(|i| start_on(kinds[i], ["a", "b", "c"][i], network.socket(), options.clone()));
    join_all(&nodes);
    nodes
}

fn start_alone(kind: DriverKind, options: Options) -> Node {
    let node = kind.start_with("a", options);
    node.start().expect("starts");
    node
}

fn increment(count: Option<&[u8]>) -> [u8; 1] {
    [count.map_or(1, |count| count[0] + 1)]
}

/// Starts many writes of different keys. Dropping the result abandons them.
fn start_many_writes(node: &Node) -> Vec<Pin<Box<dyn Future<Output = bool>>>> {
    let start = |key: usize| -> Pin<Box<dyn Future<Output = bool>>> {
        let request = RegisterRequest::put(key.to_string(), "v");
        match node {
            Node::Udp { bruit, .. } => {
                let call = bruit.registers().start(request);
                Box::pin(async { call.await.is_ok() })
            }
            Node::Tokio { bruit, .. } => {
                let registers = bruit.registers();
                Box::pin(async move { registers.request(request).await.is_ok() })
            }
        }
    };

    let mut writes: Vec<_> = (0..MANY_REQUESTS).map(start).collect();
    for write in &mut writes {
        _ = write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    }
    writes
}

pub(crate) fn concurrent_register_updates_lose_no_increment(kinds: [DriverKind; 3]) {
    let nodes = cluster(kinds, &options(&["a", "b", "c"]));
    thread::scope(|scope| {
        for node in &nodes {
            scope.spawn(move || {
                for _ in 0..10 {
                    call!(node, update("count", increment)).expect("updated");
                }
            });
        }
    });

    let count = call!(nodes[0], get("count")).expect("read").expect("a value");
    assert_eq!(count.value, [30]);
    let conflict = call!(nodes[1], delete_if("count", Expect::Nothing)).expect_err("there is a value");
    assert_eq!(*conflict.kind(), RegisterErrorKind::Conflict { version: Some(count.version) });
    assert_eq!(call!(nodes[2], state()), RegisterState::Serving);
}

pub(crate) fn an_update_that_always_conflicts_ends_without_a_change([kind, ..]: [DriverKind; 3]) {
    let register_timeout = Some(Duration::from_millis(300));
    let a = start_alone(kind, Options { register_timeout, ..options(&["a"]) });
    let interfere = || until("a write", || call!(a, put("k", "other")).is_ok());
    interfere();

    let mut attempts = 0;
    let change = |_: Option<&[u8]>| {
        attempts += 1;
        assert!(attempts < 40, "the update does not end");
        // A thread that runs a future cannot block on another one.
        thread::scope(|scope| drop(scope.spawn(interfere)));
        "updated"
    };
    let error = call!(a, update("k", change)).expect_err("every attempt conflicts");

    assert!(matches!(error.kind(), RegisterErrorKind::Conflict { .. }) && attempts > 1, "{error}");
    assert_eq!(call!(a, get("k")).expect("read").expect("a value").value, b"other");
}

pub(crate) fn register_writes_beyond_the_limit_take_effect(kinds: [DriverKind; 3]) {
    let [a, _b, _c] = cluster(kinds, &options(&["c"]));
    let _writes = start_many_writes(&a);
    until("all keys are written", || call!(a, list("")).expect("listed").len() == MANY_REQUESTS);
}

pub(crate) fn dropped_register_writes_are_withdrawn_from_the_queue(kinds: [DriverKind; 3]) {
    let network = MemoryNetwork::new();
    let nodes = [0, 1].map(|i| start_on(kinds[i], ["a", "b"][i], network.socket(), options(&["a", "b"])));
    drop(start_many_writes(&nodes[0]));
    join_all(&nodes);

    // The queue keeps its order, so no write waits there after this one.
    until("a write", || call!(nodes[0], put("last", "")).is_ok());
    let keys = call!(nodes[0], list("")).expect("listed").len();
    assert!(keys <= REGISTER_REQUESTS_MAX + 1, "{keys} keys");
}

pub(crate) fn a_queued_register_request_times_out_without_a_leader(kinds: [DriverKind; 3]) {
    let register_timeout = Some(Duration::from_millis(100));
    let a = start_alone(kinds[0], Options { register_timeout, ..options(&["a", "absent"]) });
    let _writes = start_many_writes(&a);

    let error = call!(a, put("k", "v")).expect_err("there is no leader");
    assert_eq!(*error.kind(), RegisterErrorKind::Unavailable(RegisterState::NoLeader));
}

pub(crate) fn a_register_handle_shortens_the_timeout_of_a_queued_request(kinds: [DriverKind; 3]) {
    let a = start_alone(kinds[0], options(&["a", "absent"]));
    let started = Instant::now();
    let _writes = start_many_writes(&a);

    let error = call!(a, within(Duration::from_millis(100)).put("k", "v")).expect_err("there is no leader");
    assert_eq!(*error.kind(), RegisterErrorKind::Unavailable(RegisterState::NoLeader));
    assert!(started.elapsed() < TIMEOUT, "the request has waited for the member's timeout");
}

pub(crate) fn stopping_fails_the_waiting_register_requests(kinds: [DriverKind; 3]) {
    let a = start_alone(kinds[0], options(&["a", "absent"]));
    let stopped = RegisterErrorKind::Rejected(Rejected::Stopped);

    thread::scope(|scope| {
        let read = scope.spawn(|| call!(a, get("k")).expect_err("stopped"));
        let write = scope.spawn(|| call!(a, put("k", "v")).expect_err("stopped"));
        until("both are in flight", || a.read(|node| node.registers().pending()) == 2);
        a.stop();

        assert_eq!(*read.join().expect("no panic").kind(), stopped);
        assert_eq!(*write.join().expect("no panic").kind(), RegisterErrorKind::Unknown);
    });
    assert_eq!(*call!(a, put("k", "v")).expect_err("stopped").kind(), stopped);
}

pub(crate) fn registers_are_restored_from_the_state_directory_and_the_journal(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let durable = Options {
        state_dir: Some(dir.path().join("state")),
        journal: Some(JournalSettings::new(dir.path().join("journal"))),
        voters: Some((vec!["a"], Duration::from_millis(600))),
        ..options(&[])
    };
    let a = start_alone(kinds[0], durable.clone());
    let version = call!(a, put("k", "v")).expect("written");
    a.stop();

    let a = start_alone(kinds[1], Options { new_cluster: false, ..durable });
    assert_eq!(call!(a, get("k")).expect("read").map(|register| register.version), Some(version));
    a.stop();

    let mut keys = 0;
    let report = journal::replay(&dir.path().join("journal"), |step| keys = step.node.registers().keys());
    assert_eq!((report.expect("the actions match").boots, keys), (2, 1));
}

#[test]
fn a_fenced_read_with_an_unknown_outcome_is_repeated_under_the_next_leader() {
    let mut nodes = cluster([DriverKind::Udp; 3], &options(&["a", "b", "c"]));
    call!(nodes[0], put("k", "v")).expect("written");
    nodes.sort_by_key(|node| on_either!(node, bruit => bruit.token()));
    let [follower, _other, leader] = nodes;
    let fence = Fence::lock("job", on_either!(&leader, bruit => bruit.token()).expect("a leader"));

    // After this read, the follower sends its next request to the same leader without asking first.
    call!(follower, get("k")).expect("read");
    leader.stop();
    assert!(call!(follower, fenced(fence).get("k")).expect("repeated").is_some());
}

#[test]
fn only_the_latest_holder_of_a_lock_can_write_through_it() {
    let Node::Udp { bruit, .. } = start_alone(DriverKind::Udp, options(&["a"])) else { unreachable!() };
    let earlier = bruit.acquire("job", TIMEOUT).expect("acquired").registers();
    let holder = bruit.acquire("job", TIMEOUT).expect("acquired");
    let waiting = bruit.lock("job").expect("queued").registers();

    for registers in [earlier, waiting] {
        let error = registers.put("k", "stale").expect_err("fenced");
        std::assert_matches!(error.kind(), RegisterErrorKind::Fenced { .. }, "{error}");
    }
    holder.registers().put("k", "current").expect("written");
}

#[test]
fn a_shard_can_save_its_checkpoint_while_its_member_leaves() {
    let [a, b, _c] = cluster([DriverKind::TokioMany, DriverKind::Udp, DriverKind::Udp], &options(&["c"]));
    let Node::Tokio { bruit, host, .. } = &a else { unreachable!() };
    let mut shards =
        bruit.shards(ShardSet::new("orders", 1).rebalance_after(Duration::ZERO)).expect("opened");
    let shard = host.handle.block_on(shards.next()).expect("gained");

    let worker = host.handle.spawn(async move {
        shard.ended().await;
        shard.registers().update("offset", increment).await
    });
    a.leave(TIMEOUT).expect("leaves");

    assert_eq!(host.handle.block_on(worker).expect("no panic"), Ok([1]));
    assert!(call!(b, get("offset")).expect("read").is_some());
}
