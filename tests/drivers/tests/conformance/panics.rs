//! A panic of the core stops the member, whichever thread or task was running the node.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bruit::core::election::Leadership;
use bruit::core::{Event, Write};
use bruit::diagnostics::Command;
use bruit::errors::Rejected;

use crate::locks::Lock;
use crate::support::{DriverKind, Node, Options, TIMEOUT, on_either, until};

/// A lease so long that no fencing token expires during a test.
const LEASE: Duration = Duration::from_secs(600);

/// Checks that `trigger_panic` stops a member completely: its leadership, its lock, a waiting caller and its
/// subscriptions must all end.
fn assert_panic_stops_member(kind: DriverKind, trigger_panic: impl FnOnce(&Node)) {
    let dir = tempfile::tempdir().expect("a directory");
    let restart = Options { state_dir: Some(dir.path().to_owned()), ..Options::default() };
    let options = Options { voters: Some((vec!["a"], LEASE)), new_cluster: true, ..restart.clone() };
    let node = kind.start_with("a", options);
    node.start().expect("the node starts");

    let held = Arc::new(Lock::new(&node).expect("accepted"));
    assert!(held.wait(TIMEOUT).is_some());
    let holder = Arc::clone(&held);
    let waiter = Lock::new(&node).expect("accepted");
    let mut notices = node.notices();
    let mut views = node.views();
    let threads = [
        thread::spawn(move || holder.lost()),
        thread::spawn(move || assert_eq!(waiter.wait(LEASE), None)),
        thread::spawn(move || while notices.next().is_some() {}),
        thread::spawn(move || while views.next().is_some() {}),
    ];

    trigger_panic(&node);

    for thread in threads {
        until("each reader and waiter ends", || thread.is_finished());
        thread.join().expect("the thread does not panic");
    }
    assert!(on_either!(&node, bruit => bruit.has_panicked()));
    assert_eq!(held.wait(Duration::ZERO), None);
    assert_eq!(on_either!(&node, bruit => bruit.token()), None);
    assert_eq!(on_either!(&node, bruit => bruit.leadership()), Leadership::Vacant);
    assert_eq!(node.command(Command::Stand), Err(Rejected::Stopped));
    until("the state directory is released", || kind.start_at("127.0.0.1:0", "a", restart.clone()).is_ok());
}

pub(crate) fn panic_on_caller_thread_stops_the_member(kinds: [DriverKind; 3]) {
    assert_panic_stops_member(kinds[0], |node| {
        on_either!(node, bruit => bruit.inject_panic(|event| matches!(event, Event::Command(Command::Stand))));
        assert!(catch_unwind(AssertUnwindSafe(|| node.command(Command::Stand))).is_err());
    });
}

pub(crate) fn panic_in_event_loop_stops_the_member(kinds: [DriverKind; 3]) {
    assert_panic_stops_member(kinds[0], |node| {
        on_either!(node, bruit => bruit.inject_panic(|event| matches!(event, Event::Tick)));
    });
}

pub(crate) fn panic_on_disk_thread_stops_the_member(kinds: [DriverKind; 3]) {
    assert_panic_stops_member(kinds[0], |node| {
        on_either!(node, bruit => bruit.inject_panic(|event| matches!(event, Event::Stored { .. })));
        // An earlier write may already have stopped the node.
        let _ = node.command(Command::Kv(vec![Write::put("key", "value")]));
    });
}
