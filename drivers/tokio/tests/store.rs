//! The member maps and the KV store through the handles of both drivers: JSON values and prefix watches.
#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

use std::time::Duration;

use bruit_tokio::{KvUpdate, Rejected, StoreUpdate, Write};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

const SOON: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Job {
    name: String,
    retries: u32,
}

/// The update as a text: the number of all values, or a key and whether it has one.
fn told(update: Option<StoreUpdate>) -> String {
    match update {
        Some(StoreUpdate::All(values)) => format!("{} values", values.len()),
        Some(StoreUpdate::Changed(change)) => format!("{} {}", change.key, change.value.is_some()),
        None => "the end".to_owned(),
    }
}

#[tokio::test]
async fn what_a_member_writes_is_followed_by_a_task_and_by_a_thread() {
    let config = bruit_tokio::Config::local("follow");
    let (writer, _notices) =
        bruit_tokio::Bruit::bind("127.0.0.1:0", "writer", config.clone()).await.expect("starts");
    let (reader, _notices) = bruit_udp::Bruit::bind("127.0.0.1:0", "reader", config).expect("starts");
    writer.join([""; 0]).expect("joins");
    reader.join([writer.local_addr()]).expect("joins");
    let job = Job { name: "tidy".to_owned(), retries: 3 };
    writer.put_json("job/1", &job).expect("written");
    writer.put("other", b"x".to_vec()).expect("written");
    let (mut here, there) = (writer.follow("job/"), reader.follow("job/"));
    assert_eq!(told(here.next().await), "1 values");

    let (tell, mut heard) = tokio::sync::mpsc::unbounded_channel();
    let thread = std::thread::spawn(move || there.for_each(|update| drop(tell.send(told(Some(update))))));
    let mut first = timeout(SOON, heard.recv()).await.expect("in time");
    if first.as_deref() == Some("0 values") {
        first = timeout(SOON, heard.recv()).await.expect("in time");
    }
    assert!(matches!(first.as_deref(), Some("1 values" | "job/1 true")), "{first:?}");
    assert_eq!(reader.get_json(writer.id(), "job/1").expect("a job"), Some(job));
    writer.delete("job/1").expect("deleted");
    assert_eq!(told(here.next().await), "job/1 false");
    assert_eq!(timeout(SOON, heard.recv()).await.expect("in time").as_deref(), Some("job/1 false"));
    reader.stop();
    assert_eq!(timeout(SOON, heard.recv()).await, Ok(None), "it ends with its node");
    thread.join().expect("no panic");
    let wrong = writer.put("other", "no number").and(Ok(writer.get_json::<u32>(writer.id(), "other")));
    assert!(wrong.expect("written").is_err(), "it is no number");
    writer.stop().await;
    assert_eq!(told(here.next().await), "the end");
}

/// The same for the KV store.
fn kv_told(update: Option<KvUpdate>) -> String {
    match update {
        Some(KvUpdate::All(entries)) => format!("{} values", entries.len()),
        Some(KvUpdate::Changed(change)) => format!("{} {}", change.key, change.value.is_some()),
        None => "the end".to_owned(),
    }
}

#[tokio::test]
async fn a_key_of_the_cluster_is_written_and_deleted_by_anybody_and_survives_its_writer() {
    let config = bruit_tokio::Config::local("keys");
    let (task, _notices) =
        bruit_tokio::Bruit::bind("127.0.0.1:0", "task", config.clone()).await.expect("starts");
    let (thread, _notices) = bruit_udp::Bruit::bind("127.0.0.1:0", "thread", config).expect("starts");
    task.start().expect("starts");
    thread.join([task.local_addr()]).expect("joins");
    let (here, there) = (task.kv(), thread.kv());
    let mut watch = here.watch("flags/");
    assert_eq!(kv_told(watch.next().await), "0 values");
    let absent = || [Write::put("flags/dark", "off").expect(None::<bruit_tokio::KvEntry<'_>>.into())];
    assert_eq!(there.write(absent()), Err(Rejected::Incomplete), "it may lack keys");

    let job = Job { name: "tidy".to_owned(), retries: 3 };
    let version = there.put_json("flags/dark", &job).expect("written");
    assert_eq!(timeout(SOON, watch.next()).await.map(kv_told).as_deref(), Ok("flags/dark true"));
    assert_eq!(here.get_json("flags/dark").expect("a job"), Some(job));
    assert_eq!(here.entry("flags/dark").map(|entry| entry.version), Some(version));
    assert_eq!(here.list("flags/").into_keys().collect::<Vec<_>>(), ["flags/dark"]);

    thread.leave(Duration::from_secs(1)).expect("it leaves");
    assert!(here.complete(SOON).await, "it is alone");
    assert!(matches!(here.write(absent()), Err(Rejected::Conflict { .. })));
    let seen = here.entry("flags/dark");
    here.write([Write::put("flags/dark", "on").expect(seen.into())]).expect("nobody has changed it");
    assert_eq!(kv_told(watch.next().await), "flags/dark true");
    assert_eq!((here.delete("flags/dark"), here.delete("flags/dark")), (Ok(true), Ok(false)));
    assert_eq!(kv_told(watch.next().await), "flags/dark false");
    task.stop().await;
}

#[test]
fn the_handle_of_a_thread_waits_for_all_keys_and_follows_them() {
    let (bruit, _notices) =
        bruit_udp::Bruit::bind("127.0.0.1:0", "alone", bruit_udp::Config::local("keys")).expect("starts");
    bruit.start().expect("starts");
    let kv = bruit.kv();
    assert!(!kv.complete(Duration::ZERO) && kv.complete(SOON));
    let mut watch = kv.watch("");
    assert_eq!(kv_told(watch.next()), "0 values");
    kv.put("k", "v").expect("written");
    assert_eq!(kv_told(watch.next_within(SOON)), "k true");
    bruit.stop();
    assert_eq!((kv_told(watch.next()), kv.get("k")), ("the end".to_owned(), Some(b"v".to_vec())));
}
