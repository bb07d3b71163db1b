//! Named voters and locks.

use std::thread;
use std::time::{Duration, Instant};

use bruit_tokio::{AcquireError, Rejected, StartError};
use tokio::runtime;

use crate::support::{Kind, Node, Options, SOON, on_either, three_with, until};

const LEASE: Duration = Duration::from_millis(600);

/// A lock on either driver.
pub(crate) enum Lock {
    Udp(bruit_udp::Lock),
    Tokio(bruit_tokio::Lock, runtime::Handle),
}

impl Lock {
    pub(crate) fn new(node: &Node) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.lock("job").map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.lock("job").map(|it| Self::Tokio(it, host.handle.clone()))
            }
        }
    }

    fn acquire(node: &Node, within: Duration) -> Result<Self, AcquireError> {
        match node {
            Node::Udp { bruit, .. } => bruit.acquire("job", within).map(Self::Udp),
            Node::Tokio { bruit, host, .. } => host
                .handle
                .block_on(bruit.acquire("job", within))
                .map(|it| Self::Tokio(it, host.handle.clone())),
        }
    }

    fn with_ttl(node: &Node, ttl: Duration) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.lock_for("job", ttl).map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.lock_for("job", ttl).map(|it| Self::Tokio(it, host.handle.clone()))
            }
        }
    }

    pub(crate) fn wait(&self, within: Duration) -> Option<u64> {
        match self {
            Self::Udp(lock) => lock.wait(within),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.wait(within)),
        }
    }

    pub(crate) fn lost(&self) {
        match self {
            Self::Udp(lock) => lock.lost(),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.lost()),
        }
    }
}

fn new_cluster(voters: &[&'static str], lease: Duration) -> Options {
    Options { voters: Some((voters.to_vec(), lease)), new_cluster: true, ..Options::default() }
}

/// Three members that have a roster with these voters.
fn cluster(kinds: [Kind; 3], voters: &[&'static str]) -> [Node; 3] {
    let nodes = three_with(kinds, &new_cluster(voters, LEASE));
    until("a roster", || nodes.iter().all(|node| node.read(|node| node.quorum().roster().is_some())));
    nodes
}

fn request(node: &Node) -> Lock {
    Lock::new(node).expect("the voters grant leases")
}

pub(crate) fn named_voters_grant_a_lock_to_one_handle_at_a_time(kinds: [Kind; 3]) {
    let [a, b, _c] = cluster(kinds, &["a", "b", "c"]);
    let first = request(&a);
    let first_token = first.wait(SOON).expect("it is free");
    let (remote, local) = (request(&b), request(&a));
    assert_eq!((remote.wait(LEASE / 4), local.wait(Duration::ZERO)), (None, None));
    drop(first);
    let remote_token = remote.wait(SOON).expect("it has waited longest");
    drop(remote);
    let local_token = local.wait(SOON).expect("it is the last in the queue");
    assert!(first_token < remote_token && remote_token < local_token);
}

pub(crate) fn a_leave_keeps_a_lock_until_its_handle_is_dropped(kinds: [Kind; 3]) {
    let [_a, b, c] = cluster(kinds, &["a"]);
    let held = request(&b);
    held.wait(SOON).expect("it is free");
    let next = request(&c);
    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| b.leave(SOON).expect("it runs"));
        held.lost();
        // A busy machine can use up the time to stop.
        assert!(next.wait(LEASE / 3).is_none() || started.elapsed() >= LEASE, "the work has not stopped");
        drop(held);
    });
    next.wait(SOON).expect("it is released");
}

pub(crate) fn a_lost_lock_blocks_its_name_only_for_its_time_to_stop(kinds: [Kind; 3]) {
    let [a, b, _c] = cluster(kinds, &["a"]);
    let lost = request(&b);
    let first_token = lost.wait(SOON).expect("it is free");
    let other = request(&b);
    on_either!(&a, bruit => bruit.resign()).expect("it leads");
    lost.lost();
    on_either!(&a, bruit => bruit.stand()).expect("it votes");
    let second_token = other.wait(SOON).expect("the lost handle does not block its name");
    assert_eq!(lost.wait(Duration::ZERO), None);
    drop(other);
    let third_token = lost.wait(SOON).expect("a lost lock can be waited for again");
    assert!(first_token < second_token && second_token < third_token);
}

pub(crate) fn each_local_user_of_a_name_has_its_own_ttl(kinds: [Kind; 3]) {
    let [_a, b, _c] = cluster(kinds, &["a"]);
    let ttl = || b.read(|node| node.locks().ttl("job"));
    let first = request(&b);
    for wrong in [Duration::from_millis(1), LEASE * 4] {
        assert!(matches!(Lock::with_ttl(&b, wrong), Err(Rejected::LockTtl { .. })), "{wrong:?}");
    }
    let second = Lock::with_ttl(&b, LEASE * 2).expect("it is in range");
    first.wait(SOON).expect("it is free");
    assert_eq!(ttl(), Some(LEASE * 3));
    drop(first);
    second.wait(SOON).expect("it is next");
    assert_eq!(ttl(), Some(LEASE * 2));
}

pub(crate) fn a_stop_sends_the_release_of_a_dropped_lock(kinds: [Kind; 3]) {
    // With this lease, no wait of the test outlasts a reservation.
    let [a, b, c] = three_with(kinds, &new_cluster(&["a"], SOON));
    let held = request(&b);
    held.wait(SOON).expect("it is free");
    let next = request(&c);
    // The leader cannot confirm the lock while it is being read.
    a.read(|_| {
        drop(held);
        drop(b);
    });
    next.wait(SOON).expect("it is released");
}

pub(crate) fn a_restart_cannot_declare_a_new_cluster([kind, ..]: [Kind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options { state_dir: Some(dir.path().to_owned()), ..new_cluster(&["a"], SOON) };
    let node = kind.start_with("a", options.clone());
    node.join([""; 0]).expect("it starts a cluster");
    request(&node).wait(SOON).expect("a new cluster does not wait for earlier locks");
    node.leave(SOON).expect("it runs");
    drop(node);
    assert!(matches!(kind.start_at("127.0.0.1:0", "a", options), Err(StartError::NotNew)));
}

pub(crate) fn acquire_returns_a_held_lock_or_the_reason(kinds: [Kind; 3]) {
    let [a, b, _c] = three_with(kinds, &new_cluster(&["a"], SOON));
    let held = Lock::acquire(&a, SOON).expect("it is free");
    assert_eq!(Lock::acquire(&b, LEASE / 4).err(), Some(AcquireError::TimedOut));

    thread::scope(|scope| {
        scope.spawn(|| a.stop());
        assert_eq!(Lock::acquire(&a, SOON).err(), Some(Rejected::Stopped.into()));
    });
    held.lost();
    assert_eq!(held.wait(SOON), None);
}
