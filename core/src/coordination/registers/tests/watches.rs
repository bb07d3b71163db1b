//! Watches of the registers.

use super::*;
use crate::api::error::Rejected;
use crate::base::limits::REGISTER_WATCHES_MAX;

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
fn busy_prefix_is_listed_at_most_fifty_times_a_second() {
    let mut cluster = watching();
    for number in 0..1_000 {
        cluster.submit(1, Command::Register(RegisterRequest::put(format!("k{}", number % 20), "")));
        cluster.lan.run(1);
    }
    cluster.lan.run(100);

    let items = items(&mut cluster);
    assert!((10..=50).contains(&items.len()) && items.last() == Some(&Some(21)), "{items:?}");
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
