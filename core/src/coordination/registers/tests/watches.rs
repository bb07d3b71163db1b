//! Watches of the registers.

use super::*;
use crate::api::error::Rejected;
use crate::api::write::Write;
use crate::base::limits::REGISTER_WATCHES_MAX;
use crate::coordination::registers::RegisterSnapshot;

/// Returns the items of member 4 since the last call: the number of rows, or `None` for an error.
fn items(cluster: &mut Cluster) -> Vec<Option<usize>> {
    let notices =
        cluster.lan.notices.extract_if(.., |(_, notice)| matches!(notice, Notice::RegistersChanged { .. }));
    let item = |(_, notice)| {
        if let Notice::RegistersChanged { result: Ok(rows), .. } = notice { Some(rows.len()) } else { None }
    };
    notices.map(item).collect()
}

fn watching() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.lan.command(4, Command::WatchRegisters("k".into()));
    cluster.lan.run(200);
    assert_eq!(items(&mut cluster), [Some(1)]);
    cluster
}

// Rule I18.
#[test]
fn watch_reports_each_change_of_its_prefix_soon() {
    let mut cluster = watching();
    for (request, expected) in [
        (RegisterRequest::put("k2", ""), &[Some(2)][..]),
        (RegisterRequest::put("other", ""), &[]),
        (RegisterRequest::delete("key"), &[Some(1)]),
        (RegisterRequest::delete("key"), &[]),
    ] {
        cluster.submit(1, Command::Register(request));
        cluster.lan.run(30);
        assert_eq!(items(&mut cluster), expected);
        cluster.lan.run(7_300);
    }

    cluster.lan.command(4, Command::UnwatchRegisters("k".into()));
    cluster.put("later");
    assert_eq!(items(&mut cluster), []);
}

// Rule I18.
#[test]
fn watch_without_a_majority_reports_one_error_and_then_the_unchanged_snapshot() {
    let mut cluster = watching();
    cluster.crash(2);
    cluster.crash(3);
    cluster.lan.run(20_000);
    assert_eq!(items(&mut cluster), [None]);

    cluster.restart(&[2, 3]);
    assert_eq!(items(&mut cluster), [Some(1)]);
}

// Rule I18.
#[test]
fn busy_prefix_is_read_at_most_fifty_times_a_second() {
    let mut cluster = watching();
    for number in 0..1_000 {
        cluster.submit(1, Command::Register(RegisterRequest::put(format!("k{}", number % 20), "")));
        cluster.lan.run(1);
    }
    // The read that was already held is answered at once, and fifty further ones follow.
    let in_one_second = items(&mut cluster);
    assert!((10..=1 + 50).contains(&in_one_second.len()), "{} items", in_one_second.len());

    cluster.lan.run(100);
    assert_eq!([in_one_second, items(&mut cluster)].concat().last(), Some(&Some(21)));
}

#[test]
fn repeated_command_reports_again_and_takes_no_further_room() {
    let mut cluster = watching();
    for number in 1..REGISTER_WATCHES_MAX {
        cluster.lan.command(4, Command::WatchRegisters(format!("{number}")));
    }
    cluster.lan.command(4, Command::WatchRegisters("k".into()));
    core::assert_matches!(
        cluster.lan.refused(4, Command::WatchRegisters("x".into())),
        Rejected::TooMany { .. }
    );

    cluster.lan.run(2_000);
    assert_eq!(items(&mut cluster).len(), REGISTER_WATCHES_MAX);
}

/// Returns the snapshots of member 4 since the last call.
fn snapshots(cluster: &mut Cluster) -> Vec<RegisterSnapshot> {
    let snapshot = |(_, notice)| {
        if let Notice::RegistersChanged { result, .. } = notice {
            Some(result.expect("no error"))
        } else {
            None
        }
    };
    cluster.lan.notices.drain(..).filter_map(snapshot).collect()
}

/// Returns a cluster whose member 4 watches 2,001 registers.
fn watching_many() -> Cluster {
    let mut cluster = Cluster::new();
    for hundred in 0..20 {
        let writes = (0..100).map(|number| Write::put(format!("k/{hundred}/{number}"), [0; 100]));
        cluster.execute(3, Command::Register(RegisterRequest::write(writes))).expect("written");
    }
    cluster.lan.command(4, Command::WatchRegisters("k".into()));
    cluster.lan.run(1_000);
    assert_eq!(items(&mut cluster), [Some(2_001)]);
    cluster
}

fn bytes_sent(cluster: &Cluster) -> usize {
    cluster.lan.sent_bytes.values().sum()
}

// Rule I18.
#[test]
fn change_costs_its_own_size_and_is_named() {
    let mut cluster = watching_many();
    let before = bytes_sent(&cluster);
    let change =
        RegisterRequest::write([Write::put("k/0/0", "new"), Write::delete("k/7/7"), Write::put("x", "")]);
    let written = cluster.execute(3, Command::Register(change));
    assert!(bytes_sent(&cluster) - before < 3_000, "{} bytes", bytes_sent(&cluster) - before);

    let [snapshot] = &snapshots(&mut cluster)[..] else { panic!("one change is one item") };
    let changed = snapshot.changed().map(|(key, new)| (key.as_str(), new.map(|new| &new.value[..])));
    assert_eq!(changed.collect::<Vec<_>>(), [("k/0/0", Some(&b"new"[..])), ("k/7/7", None)]);
    assert_eq!(written, Ok(RegisterResponse::Written(snapshot.version())));
    assert_eq!(snapshot.len(), 2_000);
}

// Rule I18.
#[test]
fn watch_continues_at_the_next_leader_without_a_list() {
    let mut cluster = watching_many();
    let before = bytes_sent(&cluster);
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(2_000);
    cluster.put_on(1, "second");
    cluster.lan.run(6_000);

    assert_ne!(cluster.leader(), 3);
    assert_eq!(items(&mut cluster), [Some(2_001)]);
    assert!(bytes_sent(&cluster) - before < 100_000, "{} bytes", bytes_sent(&cluster) - before);
}

// Rule I18.
#[test]
fn watch_shows_no_write_before_its_commit() {
    let mut cluster = watching();
    cluster.lan.stalled_register_disks = vec![1, 2];
    cluster.submit(3, Command::Register(RegisterRequest::put("k2", "")));
    cluster.lan.run(3_000);
    assert_eq!(items(&mut cluster), []);
}

// Rule I18.
#[test]
fn watch_learns_of_a_delete_that_the_leader_has_forgotten() {
    let mut cluster = watching();
    cluster.lan.inbound_blocked.push(4);
    cluster.execute(3, Command::Register(RegisterRequest::delete("key"))).expect("deleted");
    for round in 0..12 {
        let keys = || (0..200).map(|number| format!("x{round}/{number:0240}"));
        for writes in
            [keys().map(|key| Write::put(key, "")).collect::<Vec<_>>(), keys().map(Write::delete).collect()]
        {
            cluster.submit(3, Command::Register(RegisterRequest::write(writes)));
        }
    }
    cluster.lan.run(500);
    cluster.lan.inbound_blocked.clear();

    cluster.lan.run(6_000);
    assert_eq!(items(&mut cluster), [Some(0)]);
}
