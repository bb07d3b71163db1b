//! The member maps and the KV store through the handles of both drivers: JSON values and prefix watches.

use std::time::Duration;

use bruit::data::{KvUpdate, StoreUpdate, Write};
use bruit::errors::Rejected;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Job {
    name: String,
    retries: u32,
}

/// Formats an update: the size of a snapshot, or the changed key and whether it has a value.
fn describe(update: Option<StoreUpdate>) -> String {
    match update {
        Some(StoreUpdate::All(values)) => format!("{} values", values.len()),
        Some(StoreUpdate::Changed(change)) => format!("{} {}", change.key, change.value.is_some()),
        None => "the end".to_owned(),
    }
}

#[tokio::test]
async fn a_write_to_a_member_map_is_seen_by_async_and_blocking_watches() {
    let config = bruit::Config::local("follow");
    let (writer, _notices) =
        bruit::tokio::Bruit::bind("127.0.0.1:0", "writer", config.clone()).await.expect("starts");
    let (reader, _notices) = bruit::Bruit::bind("127.0.0.1:0", "reader", config).expect("starts");
    writer.join([""; 0]).expect("joins");
    reader.join([writer.local_addr()]).expect("joins");

    let job = Job { name: "tidy".to_owned(), retries: 3 };
    writer.put_json("job/1", &job).expect("written");
    writer.put("other", b"x".to_vec()).expect("written");
    let mut local = writer.follow("job/");
    let remote = reader.follow("job/");
    assert_eq!(describe(local.next().await), "1 values");

    let (sender, mut updates) = tokio::sync::mpsc::unbounded_channel();
    let thread = std::thread::spawn(move || {
        for update in remote {
            drop(sender.send(describe(Some(update))));
        }
    });
    let mut first = timeout(TIMEOUT, updates.recv()).await.expect("in time");
    if first.as_deref() == Some("0 values") {
        first = timeout(TIMEOUT, updates.recv()).await.expect("in time");
    }
    std::assert_matches!(first.as_deref(), Some("1 values" | "job/1 true"), "{first:?}");
    assert_eq!(reader.get_json(writer.id(), "job/1").expect("a job"), Some(job));

    writer.delete("job/1").expect("deleted");
    assert_eq!(describe(local.next().await), "job/1 false");
    assert_eq!(timeout(TIMEOUT, updates.recv()).await.expect("in time").as_deref(), Some("job/1 false"));

    reader.stop();
    assert_eq!(timeout(TIMEOUT, updates.recv()).await, Ok(None), "the reader ends with its node");
    thread.join().expect("no panic");

    let mistyped = writer.put("other", "no number").and(Ok(writer.get_json::<u32>(writer.id(), "other")));
    assert!(mistyped.expect("written").is_err(), "the value is not a number");

    writer.stop().await;
    assert_eq!(describe(local.next().await), "the end");
}

/// Like [`describe`], for the KV store.
fn describe_kv(update: Option<KvUpdate>) -> String {
    match update {
        Some(KvUpdate::All(entries)) => format!("{} values", entries.len()),
        Some(KvUpdate::Changed(change)) => format!("{} {}", change.key, change.value.is_some()),
        None => "the end".to_owned(),
    }
}

#[tokio::test]
async fn a_kv_key_outlives_its_writer() {
    let config = bruit::Config::local("keys");
    let (task, _notices) =
        bruit::tokio::Bruit::bind("127.0.0.1:0", "task", config.clone()).await.expect("starts");
    let (thread, _notices) = bruit::Bruit::bind("127.0.0.1:0", "thread", config).expect("starts");
    task.start().expect("starts");
    thread.join([task.local_addr()]).expect("joins");

    let local = task.kv();
    let remote = thread.kv();
    let mut watch = local.watch("flags/");
    assert_eq!(describe_kv(watch.next().await), "0 values");
    let put_if_absent = || [Write::put("flags/dark", "off").expect(None::<bruit::data::KvEntry<'_>>.into())];
    assert_eq!(remote.write(put_if_absent()), Err(Rejected::Incomplete), "the initial sync is incomplete");

    let job = Job { name: "tidy".to_owned(), retries: 3 };
    let version = remote.put_json("flags/dark", &job).expect("written");
    assert_eq!(timeout(TIMEOUT, watch.next()).await.map(describe_kv).as_deref(), Ok("flags/dark true"));
    assert_eq!(local.get_json("flags/dark").expect("a job"), Some(job));
    assert_eq!(local.entry("flags/dark").map(|entry| entry.version), Some(version));
    assert_eq!(local.list("flags/").into_keys().collect::<Vec<_>>(), ["flags/dark"]);

    thread.leave(Duration::from_secs(1)).expect("the leave is accepted");
    assert!(local.complete(TIMEOUT).await, "a single member completes the sync");
    std::assert_matches!(local.write(put_if_absent()), Err(Rejected::Conflict { .. }));
    let seen = local.entry("flags/dark");
    local.write([Write::put("flags/dark", "on").expect(seen.into())]).expect("the key is unchanged");
    assert_eq!(describe_kv(watch.next().await), "flags/dark true");
    assert_eq!((local.delete("flags/dark"), local.delete("flags/dark")), (Ok(true), Ok(false)));
    assert_eq!(describe_kv(watch.next().await), "flags/dark false");
    task.stop().await;
}

#[test]
fn the_blocking_kv_handle_can_wait_for_the_initial_sync() {
    let (bruit, _notices) =
        bruit::Bruit::bind("127.0.0.1:0", "alone", bruit::Config::local("keys")).expect("starts");
    bruit.start().expect("starts");
    let kv = bruit.kv();
    assert!(!kv.complete(Duration::ZERO) && kv.complete(TIMEOUT));

    let mut watch = kv.watch("");
    assert_eq!(describe_kv(watch.next()), "0 values");
    kv.put("k", "v").expect("written");
    assert_eq!(describe_kv(watch.next_within(TIMEOUT)), "k true");

    bruit.stop();
    assert_eq!((describe_kv(watch.next()), kv.get("k")), ("the end".to_owned(), Some(b"v".to_vec())));
}
