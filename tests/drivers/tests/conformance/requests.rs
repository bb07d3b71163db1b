//! Requests to the owners of shards.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use bruit::coordination::ShardsState;
use bruit::errors::{Rejected, RequestError};
use bruit::transport::MemoryNetwork;
use bruit::{Request, ShardSet};
use bruit_core::limits::REQUEST_BYTES_MAX;

use crate::support::{DriverKind, Node, TIMEOUT, until};
use crate::tasks::{LEASE, cluster, locked};

/// The tasks of a shard set, on either driver.
enum Tasks {
    Udp(bruit::ShardTasks),
    Tokio(bruit::tokio::ShardTasks, tokio::runtime::Handle),
}

impl Tasks {
    /// Runs tasks that pass each request to `handle`.
    fn spawn(node: &Node, weight: u16, handle: impl Fn(Request) + Clone + Send + Sync + 'static) -> Self {
        let set = ShardSet::new("work", 4).weight(weight).rebalance_after(Duration::ZERO);
        let spawned = match node {
            Node::Udp { bruit, .. } => bruit
                .spawn_shards(set, move |shard| {
                    while let Some(request) = shard.next_request() {
                        handle(request);
                    }
                    Ok(())
                })
                .map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                let _runtime = host.handle.enter();
                let spawned = bruit.spawn_shards(set, move |shard| {
                    let handle = handle.clone();
                    async move {
                        while let Some(request) = shard.next_request().await {
                            handle(request);
                        }
                        Ok(())
                    }
                });
                spawned.map(|tasks| Self::Tokio(tasks, host.handle.clone()))
            }
        };
        spawned.expect("the set opens")
    }

    fn request(&self, key: &str, payload: &[u8], within: Duration) -> Result<Vec<u8>, RequestError> {
        match self {
            Self::Udp(tasks) => tasks.request_within(key, payload, within),
            Self::Tokio(tasks, runtime) => runtime.block_on(tasks.request_within(key, payload, within)),
        }
    }

    fn request_json(&self, within: Duration) -> Result<u64, RequestError> {
        match self {
            Self::Udp(tasks) => tasks.request_json_within("key", &1, within),
            Self::Tokio(tasks, runtime) => runtime.block_on(tasks.request_json_within("key", &1, within)),
        }
    }

    fn set_weight(&self, weight: u16) {
        let result = match self {
            Self::Udp(tasks) => tasks.set_weight(weight),
            Self::Tokio(tasks, _) => tasks.set_weight(weight),
        };
        result.expect("the set is open");
    }

    fn state(&self) -> ShardsState {
        match self {
            Self::Udp(tasks) => tasks.state(),
            Self::Tokio(tasks, _) => tasks.state(),
        }
    }
}

fn echo(request: Request) {
    let key = request.key().to_vec();
    request.respond(key);
}

pub(crate) fn concurrent_requests_are_in_flight_together(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let held = Arc::new(Mutex::new(Vec::new()));
    let inbox = Arc::clone(&held);
    let _owner = Tasks::spawn(&a, 1, move |request| locked(&inbox).push(request));
    let client = &Tasks::spawn(&b, 0, echo);

    thread::scope(|scope| {
        let ask = |number: u32| move || (number, client.request(&number.to_string(), b"", TIMEOUT));
        let callers: Vec<_> = (0..32).map(|number| scope.spawn(ask(number))).collect();

        until("all requests have arrived", || locked(&held).len() == callers.len());
        std::mem::take(&mut *locked(&held)).into_iter().for_each(echo);

        for (number, result) in callers.into_iter().map(|caller| caller.join().expect("no panic")) {
            assert_eq!(result, Ok(number.to_string().into_bytes()));
        }
    });
}

pub(crate) fn each_request_is_handled_once_during_hand_overs(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let handled = Arc::new(Mutex::new(Vec::new()));
    let [on_a, on_b] = [(&a, 1), (&b, 0)].map(|(node, weight)| {
        let handled = Arc::clone(&handled);
        Tasks::spawn(node, weight, move |request| {
            locked(&handled).push(request.key().to_vec());
            echo(request);
        })
    });

    let is_over = AtomicBool::new(false);
    let send_until_over = |tasks: &Tasks, client: &str| {
        let keys = (0..).map(|number| format!("{client}{number}"));
        let send = |key: &String| {
            assert_eq!(tasks.request(key, b"", TIMEOUT), Ok(key.clone().into_bytes()));
            thread::sleep(Duration::from_millis(2));
        };
        keys.take_while(|_| !is_over.load(Ordering::Relaxed)).inspect(send).count()
    };
    let sent: usize = thread::scope(|scope| {
        let clients =
            [scope.spawn(|| send_until_over(&on_a, "a")), scope.spawn(|| send_until_over(&on_b, "b"))];
        until("requests are handled", || locked(&handled).len() > 10);

        for (from, to) in [(&on_a, &on_b), (&on_b, &on_a)] {
            to.set_weight(1);
            from.set_weight(0);
            until("all shards have moved", || from.state() == ShardsState::Drained);
        }
        is_over.store(true, Ordering::Relaxed);
        clients.map(|client| client.join().expect("all requests succeed")).iter().sum()
    });

    let handled = locked(&handled);
    assert_eq!((handled.len(), handled.iter().collect::<BTreeSet<_>>().len()), (sent, sent));
}

pub(crate) fn a_failed_request_tells_whether_it_may_have_been_handled(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let client = Tasks::spawn(&b, 0, echo);
    assert_eq!(client.request("no owner", b"", LEASE / 10), Err(RequestError::Unavailable));

    let _owner = Tasks::spawn(&a, 1, |request| match request.key() {
        b"fail" => request.fail("no such account"),
        b"long" => request.respond(vec![0; REQUEST_BYTES_MAX + 1]),
        b"drop" => drop(request),
        _ => echo(request),
    });
    let ask = |key| client.request(key, b"", TIMEOUT);
    assert_eq!(ask("fail"), Err(RequestError::Failed("no such account".to_owned())));
    std::assert_matches!(ask("long"), Err(RequestError::Failed(reason)) if reason.starts_with("response too long"));
    assert_eq!(ask("drop"), Err(RequestError::Unknown));

    assert_eq!(client.request("k", &vec![0; REQUEST_BYTES_MAX - 1], TIMEOUT), Ok(b"k".to_vec()));
    let too_long = client.request("k", &vec![0; REQUEST_BYTES_MAX], TIMEOUT);
    std::assert_matches!(too_long, Err(RequestError::Rejected(Rejected::Oversized { .. })));
    b.stop();
    assert_eq!(ask("k"), Err(RequestError::Rejected(Rejected::Stopped)));
}

pub(crate) fn a_task_learns_the_deadline_and_the_end_of_its_request(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let (inbox, taken) = mpsc::channel();
    let _owner = Tasks::spawn(&a, 1, move |request| drop(inbox.send(request)));
    let client = Tasks::spawn(&b, 0, echo);
    let short = Duration::from_secs(2);

    thread::scope(|scope| {
        let callers = scope.spawn(|| [TIMEOUT, short].map(|within| client.request_json(within)));

        let patient = taken.recv_timeout(TIMEOUT).expect("the request arrives");
        assert!(!patient.blocking_cancelled(Duration::from_millis(1)));
        assert!(!patient.remaining().is_zero());
        patient.respond_json(&2);

        let hasty = taken.recv_timeout(TIMEOUT).expect("the request arrives");
        assert!(hasty.remaining() <= short);
        let waiter =
            thread::spawn(move || hasty.blocking_cancelled(Duration::MAX) && hasty.remaining().is_zero());
        until("the task is woken", || waiter.is_finished());

        assert!(waiter.join().expect("no panic"));
        assert_eq!(callers.join().expect("no panic"), [Ok(2), Err(RequestError::Unknown)]);
    });
}
