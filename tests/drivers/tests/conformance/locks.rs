//! Named voters and locks.

use std::thread;
use std::time::{Duration, Instant};

use bruit::errors::{AcquireError, Rejected, StartError};
use bruit_core::locks::LockState;
use bruit_core::quorum::{RosterChange, Rule, Seat};
use bruit_core::{Command, Phase};
use tokio::runtime;

use crate::support::{DriverKind, Node, Options, TIMEOUT, cluster_of_three_with, on_either, until};

const LEASE: Duration = Duration::from_millis(600);

/// A lock of the blocking driver or of the Tokio driver.
pub(crate) enum Lock {
    Udp(bruit::Lock),
    Tokio(bruit::tokio::Lock, runtime::Handle),
}

impl Lock {
    pub(crate) fn new(node: &Node) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.lock("job").map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.lock("job").map(|lock| Self::Tokio(lock, host.handle.clone()))
            }
        }
    }

    fn acquire(node: &Node, within: Duration) -> Result<Self, AcquireError> {
        match node {
            Node::Udp { bruit, .. } => bruit.acquire("job", within).map(Self::Udp),
            Node::Tokio { bruit, host, .. } => host
                .handle
                .block_on(bruit.acquire("job", within))
                .map(|lock| Self::Tokio(lock, host.handle.clone())),
        }
    }

    fn with_ttl(node: &Node, ttl: Duration) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.lock_for("job", ttl).map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.lock_for("job", ttl).map(|lock| Self::Tokio(lock, host.handle.clone()))
            }
        }
    }

    pub(crate) fn wait(&self, within: Duration) -> Option<u64> {
        match self {
            Self::Udp(lock) => lock.wait(within),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.wait(within)),
        }
    }

    fn release(self) -> bool {
        match self {
            Self::Udp(lock) => lock.release(),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.release()),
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

/// Starts three members whose roster lists these voters.
fn cluster(kinds: [DriverKind; 3], voters: &[&'static str]) -> [Node; 3] {
    let nodes = cluster_of_three_with(kinds, &new_cluster(voters, LEASE));
    until("a roster", || nodes.iter().all(|node| node.read(|node| node.quorum().roster().is_some())));
    nodes
}

fn request(node: &Node) -> Lock {
    Lock::new(node).expect("the voters grant leases")
}

pub(crate) fn a_lock_has_only_one_holder_at_a_time(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &["a", "b", "c"]);
    let first = request(&a);
    let first_token = first.wait(TIMEOUT).expect("the lock is free");
    let remote = request(&b);
    let local = request(&a);
    assert_eq!((remote.wait(LEASE / 4), local.wait(Duration::ZERO)), (None, None));

    drop(first);
    let remote_token = remote.wait(TIMEOUT).expect("the oldest waiter is next");
    drop(remote);
    let local_token = local.wait(TIMEOUT).expect("the last waiter gets the lock");
    assert!(first_token < remote_token && remote_token < local_token);
}

pub(crate) fn a_lock_waiter_requests_again_after_its_domain_was_inactive(kinds: [DriverKind; 3]) {
    let [voter, worker, _c] = cluster(kinds, &["a"]);
    let change = |change: RosterChange| {
        until("a roster change", || voter.command(Command::ChangeRoster(change.clone())).is_ok());
    };
    let mut roster = voter.read(|node| node.quorum().roster().cloned()).expect("the roster exists");
    roster.rule = Rule::ActiveDomains;
    roster.nodes.insert(voter.id(), Seat::voter("a").domain("west").addr(voter.local_addr()));
    roster.nodes.insert(worker.id(), Seat::new("b").domain("east").addr(worker.local_addr()));
    change(RosterChange::Replace(roster));

    let held = Lock::acquire(&voter, TIMEOUT).expect("the lock is free");
    let lock = request(&worker);
    let waiter = thread::spawn(move || lock.wait(TIMEOUT * 2));

    for (active, phase) in [(false, Phase::Left), (true, Phase::Running)] {
        change(RosterChange::SetActive { domain: "east".into(), active });
        until("the next phase", || worker.read(|node| node.phase() == phase));
    }
    drop(held);
    assert!(waiter.join().expect("the waiter does not panic").is_some());
}

pub(crate) fn a_lock_waiter_that_gives_up_leaves_its_turn_to_the_next_local_one(kinds: [DriverKind; 3]) {
    let [a, b, c] = cluster(kinds, &["a"]);
    let held = request(&a);
    held.wait(TIMEOUT).expect("the lock is free");

    let [impatient, patient, later] = [&b, &b, &c].map(|node| {
        let lock = request(node);
        until("the leader has queued the request", || {
            node.read(|node| {
                matches!(node.locks().state("job"), Some(LockState::Waiting { holder: Some(_) }))
            })
        });
        lock
    });

    drop(impatient);
    assert_eq!(patient.wait(LEASE / 4), None);
    drop(held);
    patient.wait(TIMEOUT).expect("the oldest waiter is next");
    assert_eq!(later.wait(Duration::ZERO), None);
}

pub(crate) fn a_leaving_member_keeps_a_lock_until_the_lock_handle_is_dropped(kinds: [DriverKind; 3]) {
    let [_a, b, c] = cluster(kinds, &["a"]);
    let held = request(&b);
    held.wait(TIMEOUT).expect("the lock is free");
    let next = request(&c);

    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| b.leave(TIMEOUT).expect("the node is running"));
        held.lost();
        // `c` must not get the lock while `b` has time left to stop its work. On a busy host, that time may
        // already be up.
        assert!(next.wait(LEASE / 3).is_none() || started.elapsed() >= LEASE, "the work has not stopped");
        drop(held);
    });
    next.wait(TIMEOUT).expect("the lock is released");
}

pub(crate) fn a_lost_lock_eventually_passes_to_the_next_local_waiter(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &["a"]);
    let lost = request(&b);
    let first_token = lost.wait(TIMEOUT).expect("the lock is free");
    let other = request(&b);

    on_either!(&a, bruit => bruit.resign()).expect("a is the leader");
    lost.lost();
    on_either!(&a, bruit => bruit.stand()).expect("elections are enabled");
    let second_token = other.wait(TIMEOUT).expect("the lost handle does not block its name");

    assert_eq!(lost.wait(Duration::ZERO), None);
    drop(other);
    let third_token = lost.wait(TIMEOUT).expect("a lost lock can be waited for again");
    assert!(first_token < second_token && second_token < third_token);
}

pub(crate) fn each_local_lock_user_has_its_own_ttl(kinds: [DriverKind; 3]) {
    let [_a, b, _c] = cluster(kinds, &["a"]);
    let ttl = || b.read(|node| node.locks().ttl("job"));
    let first = request(&b);
    for invalid in [Duration::from_millis(1), LEASE * 4] {
        assert!(matches!(Lock::with_ttl(&b, invalid), Err(Rejected::LockTtl { .. })), "{invalid:?}");
    }

    let second = Lock::with_ttl(&b, LEASE * 2).expect("the TTL is in range");
    first.wait(TIMEOUT).expect("the lock is free");
    assert_eq!(ttl(), Some(LEASE * 3));

    drop(first);
    second.wait(TIMEOUT).expect("the second user is next");
    assert_eq!(ttl(), Some(LEASE * 2));
}

pub(crate) fn the_time_to_stop_follows_a_shorter_lease_of_the_voters(kinds: [DriverKind; 3]) {
    let voter = kinds[0].start_with("a", new_cluster(&["a"], LEASE));
    let worker = kinds[1].start_with("b", new_cluster(&["a"], LEASE * 4));
    for node in [&voter, &worker] {
        node.join([voter.local_addr()]).expect("joins");
    }
    until("a roster", || worker.read(|node| node.quorum().roster().is_some()));

    let time_to_stop = match Lock::acquire(&worker, TIMEOUT).expect("the lock is free") {
        Lock::Udp(lock) => lock.time_to_stop(),
        Lock::Tokio(lock, _) => lock.time_to_stop(),
    };
    assert_eq!(time_to_stop, LEASE);
}

pub(crate) fn a_pending_lock_release_is_sent_when_the_node_stops(kinds: [DriverKind; 3]) {
    // With this long lease, the lock cannot expire during the test, so only a release can free it.
    let [a, b, c] = cluster_of_three_with(kinds, &new_cluster(&["a"], TIMEOUT));
    let held = request(&b);
    held.wait(TIMEOUT).expect("the lock is free");
    let next = request(&c);

    // Block the leader, so that it cannot confirm `b`'s lock while `b` drops the lock and stops.
    a.read(|_| {
        drop(held);
        drop(b);
    });
    next.wait(TIMEOUT).expect("the lock is released");
}

pub(crate) fn the_new_cluster_option_is_rejected_after_a_restart([kind, ..]: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options { state_dir: Some(dir.path().to_owned()), ..new_cluster(&["a"], TIMEOUT) };
    let node = kind.start_with("a", options.clone());
    node.join([""; 0]).expect("the cluster starts");
    request(&node).wait(TIMEOUT).expect("a new cluster does not wait for earlier locks");
    node.leave(TIMEOUT).expect("the node is running");
    drop(node);

    assert!(matches!(kind.start_at("127.0.0.1:0", "a", options), Err(StartError::NotNew)));
}

pub(crate) fn lock_is_free_on_every_member_once_its_release_returns(kinds: [DriverKind; 3]) {
    let [_a, b, c] = cluster_of_three_with(kinds, &new_cluster(&["a"], TIMEOUT));
    let try_acquire = |node: &Node| match node {
        Node::Udp { bruit, .. } => bruit.try_acquire("job").map(|lock| lock.map(Lock::Udp)),
        Node::Tokio { bruit, host, .. } => {
            let attempt = host.handle.block_on(bruit.try_acquire("job"));
            attempt.map(|lock| lock.map(|lock| Lock::Tokio(lock, host.handle.clone())))
        }
    };

    let mut held = Lock::acquire(&b, TIMEOUT).expect("the lock is free");
    for next in [&c, &b].repeat(20) {
        assert!(held.release());
        held = try_acquire(next).expect("the leader decides").expect("the lock is free");
    }
}

pub(crate) fn acquire_succeeds_only_once_the_lock_is_held(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster_of_three_with(kinds, &new_cluster(&["a"], TIMEOUT));
    let held = Lock::acquire(&a, TIMEOUT).expect("the lock is free");
    let error = Lock::acquire(&b, LEASE / 4).err();
    assert!(
        matches!(&error, Some(AcquireError::TimedOut(wait)) if wait.reason() == "a holds it"),
        "{error:?}"
    );

    thread::scope(|scope| {
        scope.spawn(|| a.stop());
        assert_eq!(Lock::acquire(&a, TIMEOUT).err(), Some(Rejected::Stopped.into()));
    });
    held.lost();
    assert_eq!(held.wait(TIMEOUT), None);
}
