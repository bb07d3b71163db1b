//! Named voters and locks.

use std::thread;
use std::time::{Duration, Instant};

use bruit_tokio::Rejected;
use tokio::runtime;

use crate::support::{Kind, Node, Options, SOON, on_either, three_with, until};

const LEASE: Duration = Duration::from_millis(600);

/// A lock on either driver.
enum Lock {
    Udp(bruit_udp::Lock),
    Tokio(bruit_tokio::Lock, runtime::Handle),
}

impl Lock {
    fn new(node: &Node) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.lock("job").map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.lock("job").map(|it| Self::Tokio(it, host.handle.clone()))
            }
        }
    }

    fn wait(&self, within: Duration) -> Option<u64> {
        match self {
            Self::Udp(lock) => lock.wait(within),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.wait(within)),
        }
    }

    fn lost(&self) {
        match self {
            Self::Udp(lock) => lock.lost(),
            Self::Tokio(lock, runtime) => runtime.block_on(lock.lost()),
        }
    }
}

/// Three members that have a roster with these voters.
fn cluster(kinds: [Kind; 3], voters: &[&'static str]) -> [Node; 3] {
    let nodes = three_with(kinds, &Options { voters: Some((voters.to_vec(), LEASE)), ..Options::default() });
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
