//! Restarts: a member persists the set of delivered broadcasts (the seen set), so that it never delivers a
//! broadcast twice, including its own. It also persists its map.

use std::fs;
use std::path::Path;
use std::time::Duration;

use bruit::core::BroadcastConfig;
use bruit::core::broadcast::{History, PersistSeen};
use bruit::errors::StartError;

use crate::broadcast::{delivered_so_far, deliveries, wait_for_convergence};
use crate::support::{DriverKind, Node, Options, TIMEOUT, config, on_either, until};

const PERSIST_PERIODICALLY: PersistSeen = PersistSeen::Every(Duration::from_millis(10));

/// How each boot ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Crash,
    Leave,
}

/// Settings with which a restarted member soon finds the broadcasts of earlier boots.
fn fast_repair() -> BroadcastConfig {
    // `History::Cached` lets a restarted member fetch the broadcasts that were sent before its restart.
    let mut config = config().broadcast;
    config.quiet_after = Duration::from_millis(50);
    config.history = History::Cached;
    config
}

fn settings(persist_seen: PersistSeen, dir: &Path) -> Options {
    let mut broadcast = fast_repair();
    broadcast.persist_seen = persist_seen;
    Options { broadcast: Some(broadcast), state_dir: Some(dir.to_owned()), ..Options::default() }
}

/// Runs member `b` three times while `a` keeps running, and returns the payloads that `b` delivers in each
/// run. Both members broadcast once per run.
///
/// `wait_persisted` must wait until `b` has saved the ids of its delivered broadcasts. It receives the
/// previously saved ids for comparison.
fn deliveries_per_boot(
    kinds: [DriverKind; 3],
    options: &Options,
    end: Exit,
    wait_persisted: impl Fn(Option<Vec<u8>>),
) -> Vec<Vec<String>> {
    let a = kinds[0].start_with("a", Options { broadcast: Some(fast_repair()), ..Options::default() });
    a.join([a.local_addr()]).expect("joins");

    let mut deliveries_per_boot = Vec::new();
    for (number, kind) in (1..).zip(kinds) {
        let mut b = kind.start_with("b", options.clone());
        b.join([a.local_addr()]).expect("joins");
        assert!(b.joined(TIMEOUT));
        until("a sees this boot of b", || {
            let id = b.id();
            let epoch = b.status().incarnation.epoch;
            a.read(|node| node.member(id).is_some_and(|member| member.incarnation.epoch == epoch))
        });
        wait_for_convergence(&[&a, &b]);
        let earlier = delivered_so_far(&mut b);

        let before = options.state_dir.as_deref().and_then(read_seen_set);
        a.broadcast("t", format!("a{number}")).expect("accepted");
        let from_a = deliveries(&mut b, 1);
        wait_persisted(before);

        let before = options.state_dir.as_deref().and_then(read_seen_set);
        b.broadcast("t", format!("b{number}")).expect("accepted");
        let from_b = deliveries(&mut b, 1);
        if end == Exit::Crash {
            wait_persisted(before);
        }

        wait_for_convergence(&[&a, &b]);
        let later = delivered_so_far(&mut b);
        let all = [earlier, from_a, from_b, later].concat();
        deliveries_per_boot
            .push(all.into_iter().map(|(_, _, payload)| String::from_utf8_lossy(&payload).into()).collect());

        match end {
            Exit::Crash => b.stop(),
            Exit::Leave => assert_eq!(b.leave(TIMEOUT), Ok(true)),
        }
    }
    deliveries_per_boot
}

/// Reads the persisted seen set, which records the broadcasts that the member has delivered.
fn read_seen_set(dir: &Path) -> Option<Vec<u8>> {
    fs::read(dir.join("seen-set.slot")).ok()
}

const DELIVERED_ONCE: [[&str; 2]; 3] = [["a1", "b1"], ["a2", "b2"], ["a3", "b3"]];

pub(crate) fn saving_broadcast_ids_periodically_prevents_duplicates_after_a_crash(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let wait_persisted = |before| until("the seen set is persisted", || read_seen_set(dir.path()) != before);
    assert_eq!(
        deliveries_per_boot(kinds, &settings(PERSIST_PERIODICALLY, dir.path()), Exit::Crash, wait_persisted),
        DELIVERED_ONCE
    );
}

pub(crate) fn leaving_persists_the_ids_of_delivered_broadcasts(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let hourly = PersistSeen::Every(Duration::from_secs(3_600));
    assert_eq!(
        deliveries_per_boot(kinds, &settings(hourly, dir.path()), Exit::Leave, |_| {}),
        DELIVERED_ONCE
    );
}

pub(crate) fn saving_broadcast_ids_before_delivery_prevents_duplicates_after_a_crash(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = settings(PersistSeen::BeforeDelivery, dir.path());
    assert_eq!(deliveries_per_boot(kinds, &options, Exit::Crash, |_| {}), DELIVERED_ONCE);
}

pub(crate) fn without_persistence_a_restarted_member_delivers_broadcasts_again(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let deliveries_per_boot =
        deliveries_per_boot(kinds, &settings(PersistSeen::Never, dir.path()), Exit::Crash, |_| {});
    let sorted = |boot: &[String]| {
        let mut sorted = boot.to_vec();
        sorted.sort();
        sorted
    };
    assert_eq!(sorted(&deliveries_per_boot[1]), ["a1", "a2", "b1", "b2"]);
    assert_eq!(sorted(&deliveries_per_boot[2]), ["a1", "a2", "a3", "b1", "b2", "b3"]);
}

pub(crate) fn persisting_the_ids_of_delivered_broadcasts_requires_a_state_directory(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    for kind in kinds {
        let options = Options { state_dir: None, ..settings(PersistSeen::BeforeDelivery, dir.path()) };
        let error = kind.start_at("127.0.0.1:0", "b", options).err().expect("the start fails");
        std::assert_matches!(error, StartError::NoStateDir, "{error}");
    }
}

pub(crate) fn a_flush_stores_the_map_before_it_returns([kind, ..]: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = kind.start_with("a", Options { state_dir: Some(dir.path().to_owned()), ..Options::default() });
    node.start().expect("starts");

    on_either!(&node, bruit => bruit.put("state", "drained")).expect("accepted");
    node.flush_map().expect("the disk works");

    let stored = fs::read(dir.path().join("map.slot")).expect("the map is stored");
    assert!(stored.windows(7).any(|bytes| bytes == b"drained"));
}
