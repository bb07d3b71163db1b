//! Atomic writes and watches of the registers, and locks without a wait, in both handles.

use std::time::Duration;

use bruit::data::Write;
use bruit::errors::RegisterErrorKind;
use bruit::{Bruit, Expect};

use crate::support::{DriverKind, Node, Options, TIMEOUT};
use crate::transport::join_all;

/// Returns a blocking voter, and a Tokio member.
fn cluster() -> [Node; 2] {
    let options = |new_cluster| Options {
        voters: Some((vec!["a"], Duration::from_secs(2))),
        new_cluster,
        register_timeout: Some(TIMEOUT),
        ..Options::default()
    };
    let nodes = [
        DriverKind::Udp.start_with("a", options(true)),
        DriverKind::TokioMany.start_with("b", options(false)),
    ];
    join_all(&nodes);
    nodes
}

fn handles(nodes: &[Node; 2]) -> (&Bruit, &bruit::tokio::Bruit, &tokio::runtime::Handle) {
    let [Node::Udp { bruit: voter, .. }, Node::Tokio { bruit, host, .. }] = nodes else { unreachable!() };
    (voter, bruit, &host.handle)
}

#[test]
fn both_handles_watch_atomic_writes() {
    let nodes = cluster();
    let (voter, member, runtime) = handles(&nodes);
    let (mut blocking, mut stream) = (voter.registers().watch("c/"), member.registers().watch("c/"));
    let mut next = || {
        [blocking.next(), runtime.block_on(stream.next())].map(|item| item.expect("runs").expect("current"))
    };
    assert!(next().iter().all(|rows| rows.is_empty()));

    let writes = [Write::put("c/long", vec![1; 64 << 10]), Write::put("c/short", "1")];
    let version = runtime.block_on(member.registers().write(writes)).expect("written");
    for rows in next() {
        assert_eq!(rows.values().map(|row| row.version).collect::<Vec<_>>(), [version; 2]);
    }

    let error =
        voter.registers().write([Write::delete("c/long"), Write::delete("c/short").expect(Expect::Nothing)]);
    let error = error.expect_err("a conflict");
    assert_eq!(
        (error.kind(), error.failed_key()),
        (&RegisterErrorKind::Conflict { version: Some(version) }, Some("c/short"))
    );
    assert_eq!(runtime.block_on(member.registers().list_first("c/", 1)).expect("listed").len(), 1);
}

#[test]
fn both_handles_watch_json_and_continue_after_an_invalid_value() {
    let nodes = cluster();
    let (voter, member, runtime) = handles(&nodes);
    let registers = voter.registers();
    registers.write([Write::put_json("n/a", &1).expect("encoded")]).expect("written");

    let (mut blocking, mut stream) =
        (registers.watch_json::<u32>("n/"), member.registers().watch_json::<u32>("n/"));
    let mut assert_next = |expected: &str| {
        for item in [blocking.next(), runtime.block_on(stream.next())] {
            let text =
                item.expect("runs").map_or_else(|error| error.to_string(), |values| format!("{values:?}"));
            assert!(text.contains(expected), "{text}");
        }
    };
    assert_next(r#"{"n/a": 1}"#);

    registers.write([Write::put("n/b", "2"), Write::put("n/c", "text")]).expect("written");
    assert_next("n/c");
    registers.write([Write::delete("n/a"), Write::put("n/c", "3")]).expect("written");
    assert_next(r#"{"n/b": 2, "n/c": 3}"#);

    let page = runtime.block_on(member.registers().list_after("n/", "n/b", 9)).expect("listed");
    assert_eq!(page.values().map(|register| register.json().expect("valid")).collect::<Vec<u32>>(), [3]);
    registers.delete_prefix("n/").expect("deleted");
    assert_next("{}");
}

#[test]
fn a_further_reader_of_a_prefix_starts_with_the_current_values() {
    let nodes = cluster();
    let registers = handles(&nodes).0.registers();
    registers.put("c/0", "").expect("written");
    let mut first = registers.watch("c/");

    for count in 2..10 {
        registers.put(format!("c/{count}"), "").expect("written");
        assert_eq!(registers.watch("c/").next().expect("runs").expect("current").len(), count);
    }
    let snapshot = first.next().expect("runs").expect("current");
    assert_eq!(
        [snapshot.len(), snapshot.changed().count()],
        [9, 9],
        "this reader has skipped the earlier ones"
    );

    registers.watch("c/").next().expect("runs").expect("current");
    assert_eq!(first.next_within(Duration::from_millis(50)), None);
    nodes[0].stop();
    assert!(first.all(|item| item.is_err()));
}

#[test]
fn a_lock_can_be_tried_and_its_holder_is_known() {
    let nodes = cluster();
    let (voter, member, runtime) = handles(&nodes);
    let _first = runtime.block_on(member.acquire("first", TIMEOUT)).expect("granted");
    assert_eq!(voter.holder("job"), Ok(None));

    let lock = voter.try_acquire("job").expect("decided").expect("free");
    assert!(voter.try_acquire("job").expect("decided").is_none());
    assert!(runtime.block_on(member.try_acquire("job")).expect("decided").is_none());

    let holder = runtime.block_on(member.holder("job")).expect("answered").expect("held");
    assert_eq!((holder.member, Some(holder.token)), (voter.id(), lock.token()));
    assert_eq!(voter.holder("jo"), Ok(None));

    drop(lock);
    assert!(voter.try_acquire("job").expect("decided").is_some());
}
