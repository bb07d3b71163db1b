//! The log events that an application's `tracing` subscriber receives.

#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use bruit::core::Config;
use bruit::{Bruit, Builder, ShardSet};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// An event: its level, its target, and its fields as text.
type LoggedEvent = (Level, String, String);

/// A subscriber that records events and calls into a member for each event. The call would deadlock if the
/// event were emitted under the driver's mutex.
#[derive(Clone, Default)]
struct Recorder {
    events: Arc<Mutex<Vec<LoggedEvent>>>,
    member: Arc<OnceLock<Bruit>>,
}

struct Fields(String);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0 += &format!("{field}={value:?} ");
    }
}

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.member.get().map(Bruit::live_members);
        let mut fields = Fields(String::new());
        event.record(&mut fields);
        let metadata = event.metadata();
        self.events.lock().expect("not poisoned").push((
            *metadata.level(),
            metadata.target().to_owned(),
            fields.0,
        ));
    }
}

impl Recorder {
    #[track_caller]
    fn wait(&self, level: Level, target: &str, parts: &[&str]) {
        let start = Instant::now();
        let is_match = |(event_level, event_target, fields): &LoggedEvent| {
            *event_level == level && event_target == target && parts.iter().all(|part| fields.contains(part))
        };
        while !self.events.lock().expect("not poisoned").iter().any(is_match) {
            assert!(start.elapsed() < Duration::from_secs(30), "{target} {parts:?}: {:?}", self.events);
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn a_log_subscriber_can_call_the_handle_without_deadlock() {
    let recorder = Recorder::default();
    tracing_subscriber::registry().with(recorder.clone()).init();

    let start = |name: &str| {
        Builder::new(name, Config::local("log")).start("127.0.0.1:0").expect("the node starts").0
    };
    let one = start("one");
    let two = start("two");
    recorder.member.set(one.clone()).expect("set only once");
    recorder.wait(Level::INFO, "bruit::driver", &["the node has started", &one.local_addr().to_string()]);

    one.start().expect("the cluster starts");
    two.join([one.local_addr()]).expect("joins");
    recorder.wait(Level::INFO, "bruit::membership", &["node=\"one\"", "member=\"two\"", "up: two at"]);

    one.broadcast("news", "hello").expect("the broadcast is accepted");
    recorder.wait(Level::DEBUG, "bruit::broadcast", &["node=\"two\"", "member=\"one\"", "5 bytes", "news"]);

    two.leave(Duration::from_secs(5)).expect("the leave is accepted");
    recorder.wait(Level::INFO, "bruit::membership", &["node=\"one\"", "left: two at"]);

    // A process has only one global subscriber, so the other cases run in this test.
    a_missing_roster_is_explained(&recorder, &one);
    a_lock_that_ends_with_a_leave_causes_no_warning(&recorder);
    only_a_member_without_a_disk_warns_of_lost_keys(&recorder);
}

fn a_missing_roster_is_explained(recorder: &Recorder, member: &Bruit) {
    let _shards = member.shards(ShardSet::new("work", 1)).expect("the set opens");
    recorder.wait(Level::INFO, "bruit::election", &["no leader", "BRUIT_VOTERS"]);
}

fn a_lock_that_ends_with_a_leave_causes_no_warning(recorder: &Recorder) {
    let builder =
        Builder::new("solo", Config::local("leave")).voters(["solo"]).persistent_voters(false).new_cluster();
    let solo = builder.bind("127.0.0.1:0").connect().expect("the node starts");
    let task = solo.spawn_singleton("report", |lock| {
        lock.ended_within(Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(200));
        Ok(())
    });
    task.expect("the name is valid");
    recorder.wait(Level::INFO, "bruit::election", &["this member holds report"]);

    solo.leave(Duration::from_secs(5)).expect("the leave is accepted");
    recorder.wait(Level::INFO, "bruit::election", &["the lock report ends, because this member is leaving"]);
}

fn only_a_member_without_a_disk_warns_of_lost_keys(recorder: &Recorder) {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = |name| Builder::new(name, Config::local("keys")).bind("127.0.0.1:0");
    for builder in [builder("saver").state_dir(dir.path()), builder("diskless")] {
        let member = builder.connect().expect("the node starts");
        member.kv().put("key", "value").expect("the write is accepted");
        member.leave(Duration::from_secs(5)).expect("the leave is accepted");
    }

    recorder.wait(Level::WARN, "bruit::store", &["kv-left", "diskless"]);
    let events = recorder.events.lock().expect("not poisoned");
    assert_eq!(events.iter().filter(|(.., fields)| fields.contains("kv-left")).count(), 1);
}
