//! Tokio-specific behaviour: status watches, streams, cancellation and runtime shutdown.

use std::future::{Future, poll_fn};
use std::net::{SocketAddr, UdpSocket};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bruit::diagnostics::{Command, Phase};
use bruit::errors::Rejected;
use bruit::membership::MemberChange;
use bruit::tokio::{Bruit, Builder, Notices};
use bruit::{Config, DriverNotice, NodeId, Notice};
use futures_core::Stream;
use tokio::runtime::Runtime;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);
const NO_SEEDS: [SocketAddr; 0] = [];

async fn start(name: &str) -> (Bruit, Notices) {
    let builder = Builder::new(name, Config::local("tasks")).shared_runtime();
    builder.start("127.0.0.1:0").await.expect("the node starts")
}

/// Starts two members that know each other.
async fn cluster_of_two() -> [(Bruit, Notices); 2] {
    let a = start("a").await;
    let b = start("b").await;
    a.0.join([b.0.local_addr()]).expect("joins");
    b.0.join([a.0.local_addr()]).expect("joins");
    assert!(a.0.joined(TIMEOUT).await && b.0.joined(TIMEOUT).await);
    [a, b]
}

#[tokio::test]
async fn a_status_watch_reports_changes_until_the_node_stops() {
    let (a, _a_notices) = start("a").await;
    let mut watch = a.watch();
    assert_eq!((watch.latest().phase, watch.latest().members), (Phase::Idle, 0));

    a.join(NO_SEEDS).expect("joins");
    let joined = timeout(TIMEOUT, watch.changed()).await.expect("in time").expect("the node is running");
    assert_eq!((joined.phase, joined.joined, joined.addr), (Phase::Running, false, a.local_addr()));

    let (b, _b_notices) = start("b").await;
    b.join([a.local_addr()]).expect("joins");
    let both = timeout(TIMEOUT, watch.wait_for(|status| status.members == 2)).await.expect("in time");
    assert!(both.is_some_and(|status| status.joined && status.notices_sent > joined.notices_sent));
    let member = |bruit: &Bruit| bruit.members().iter().any(|member| member.id == b.id());
    assert!(member(&a), "a change that the watch announces can be read");

    b.leave(TIMEOUT).await.expect("the leave is accepted");
    timeout(TIMEOUT, watch.wait_for(|status| status.members == 1))
        .await
        .expect("in time")
        .expect("the node is running");

    a.stop().await;
    assert!(timeout(TIMEOUT, watch.wait_for(|status| status.stopped)).await.expect("in time").is_some());
    assert_eq!(timeout(TIMEOUT, watch.changed()).await, Ok(None));
    assert_eq!(timeout(TIMEOUT, watch.wait_for(|_| false)).await, Ok(None));
    assert_eq!(timeout(TIMEOUT, a.watch().changed()).await, Ok(None), "a late watch does not wait");
}

#[tokio::test]
async fn a_status_watch_is_usable_inside_a_read_closure() {
    let (a, _notices) = start("a").await;
    let watch = a.watch();
    a.join(NO_SEEDS).expect("joins");

    let phases = a.read(|_| [watch.latest().phase, a.watch().latest().phase]);
    assert_eq!(phases, [Phase::Running; 2]);
}

#[tokio::test]
async fn notices_are_a_stream() {
    let [(a, mut notices), (b, _b_notices)] = cluster_of_two().await;
    let mut next = async || timeout(TIMEOUT, poll_fn(|cx| Pin::new(&mut notices).poll_next(cx))).await;
    let up = |notice: &DriverNotice| matches!(notice, DriverNotice::Node(Notice::Member { change: MemberChange::Up, member }) if member.id == b.id());
    while !next().await.expect("in time").as_ref().is_some_and(up) {}
    a.stop().await;
    while next().await.expect("in time").is_some() {}
}

#[tokio::test]
async fn ping_recv_and_leave_are_cancel_safe() {
    let [(a, mut notices), (b, _b_notices)] = cluster_of_two().await;
    while notices.try_recv().is_some() {}

    let unused_addr = "127.0.0.1:9".parse().expect("an address");
    for _ in 0..10 {
        assert!(timeout(Duration::ZERO, a.ping(NodeId(77), unused_addr)).await.is_err());
        assert!(timeout(Duration::ZERO, notices.recv()).await.is_err());
    }

    let wanted = |notice: &DriverNotice| matches!(notice, DriverNotice::Node(Notice::PingFailed { .. }));
    let mut failed = 0;
    while failed < 10 {
        let notice = timeout(TIMEOUT, notices.recv()).await.expect("in time").expect("the node is running");
        failed += u32::from(wanted(&notice));
    }
    assert!(timeout(TIMEOUT, a.ping(b.id(), b.local_addr())).await.is_ok_and(|end| end.is_ok()));

    // A leave continues after its future is dropped.
    let first_poll = poll_fn(|cx| Poll::Ready(pin!(a.leave(TIMEOUT)).poll(cx))).await;
    assert_eq!(first_poll, Poll::Pending);
    let mut watch = a.watch();
    let left = watch.wait_for(|status| status.phase == Phase::Left);
    assert!(timeout(TIMEOUT, left).await.expect("in time").is_some_and(|status| !status.stopped));
}

#[tokio::test]
async fn datagram_flood_does_not_starve_other_tasks() {
    let (a, _notices) = start("a").await;
    a.join(NO_SEEDS).expect("joins");

    let target = a.local_addr();
    let flooding = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&flooding);
    let flood = std::thread::spawn(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("bound");
        while flag.load(Ordering::Relaxed) {
            let _ = socket.send_to(&[0x5a; 1_200], target);
        }
    });

    while a.stats().dropped_version < 10_000 {
        tokio::task::yield_now().await;
    }
    timeout(TIMEOUT, a.stop()).await.expect("the node stops during the flood");
    flooding.store(false, Ordering::Relaxed);
    flood.join().expect("no panic");
}

#[tokio::test]
async fn dropping_the_last_handle_stops_the_node() {
    let [(a, mut a_notices), (b, _b_notices)] = cluster_of_two().await;
    let other = a.clone();
    drop(a);
    assert!(!other.is_stopped());

    let addr = other.local_addr();
    let mut watch = other.watch();
    drop(other);
    assert!(timeout(TIMEOUT, watch.wait_for(|status| status.stopped)).await.expect("in time").is_some());
    while timeout(TIMEOUT, a_notices.recv()).await.expect("in time").is_some() {}

    let rebound = async {
        while UdpSocket::bind(addr).is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, rebound).await.expect("the address is free");
    assert!(!b.is_stopped());
}

#[test]
fn a_node_outlives_the_runtime_that_has_started_it() {
    let runtime = Runtime::new().expect("a runtime");
    let (a, _) =
        runtime.block_on(Bruit::bind("127.0.0.1:0", "a", Config::local("tasks"))).expect("the node starts");

    drop(runtime);
    a.join(NO_SEEDS).expect("joins");
    assert!(!a.is_stopped());
}

#[test]
fn shutdown_of_a_shared_runtime_stops_the_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let runtime = Runtime::new().expect("a runtime");
    let builder = Builder::new("a", Config::local("tasks")).state_dir(dir.path()).shared_runtime();
    let (a, mut notices) = runtime.block_on(builder.clone().start("127.0.0.1:0")).expect("the node starts");
    a.join(NO_SEEDS).expect("joins");

    drop(runtime);
    assert!(a.is_stopped());
    assert_eq!(a.command(Command::SetMeta(vec![])), Err(Rejected::Stopped));

    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(async {
        assert!(!a.joined(TIMEOUT).await);
        assert_eq!(a.leave(TIMEOUT).await, Err(Rejected::Stopped));
        a.stop().await;
        while timeout(TIMEOUT, notices.recv()).await.expect("in time").is_some() {}
        builder.start("127.0.0.1:0").await.expect("the state directory is free");
    });
}

#[tokio::test]
async fn a_restart_directly_after_a_drop_gets_the_port_and_the_state_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = Bruit::builder("a", Config::local("restart")).state_dir(dir.path());
    let mut addr = "127.0.0.1:0".to_owned();

    for _ in 0..20 {
        let bruit = builder.clone().bind(&addr).connect().await.expect("the previous node has stopped");
        addr = bruit.local_addr().to_string();
    }
}

#[test]
fn a_shard_set_closes_when_the_runtime_of_its_tasks_shuts_down() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (_bruit, tasks) = runtime.block_on(async {
        let builder = Bruit::builder("a", Config::local("orphans")).voters(["a"]).persistent_voters(false);
        let bruit = builder.bind("127.0.0.1:0").connect().await.expect("the node starts");
        let tasks = bruit.spawn_shards(bruit::ShardSet::new("work", 1), |_| std::future::pending());
        (bruit, tasks.expect("the set opens"))
    });

    drop(runtime);
    assert_eq!(tasks.state(), bruit::coordination::ShardsState::Closed);
}

#[tokio::test]
async fn a_member_can_broadcast_as_soon_as_it_is_connected() {
    let builder = |name: &str| Bruit::builder(name, Config::local("connected")).bind("127.0.0.1:0");
    let seed = builder("seed").connect().await.expect("the node starts");

    for name in ["a", "b", "c"] {
        let bruit = builder(name).seeds([seed.local_addr()]).connect().await.expect("the node starts");
        bruit.broadcast("news", "hello").expect("the member has joined");
    }
}

#[tokio::test]
async fn connect_fails_if_another_process_has_the_name() {
    let builder = Bruit::builder("a", Config::local("twins")).bind("127.0.0.1:0");
    let builder = builder.configure(|config| config.membership.name_wait = Duration::from_secs(2));
    let first = builder.clone().connect().await.expect("the name is free");

    let second = builder.seeds([first.local_addr()]).connect().await;
    std::assert_matches!(second, Err(bruit::errors::StartError::Stopped { .. }));
}

/// Starts a sole voter with a lease of 600 ms on its own thread. Its locks have a TTL of 1.8 s.
async fn sole_voter(gives_up_if_blocked: bool) -> Bruit {
    let mut config = Config::local("supervision");
    config.election.lease = Duration::from_millis(600);
    config.election.patience = Duration::from_millis(75);

    let builder = Bruit::builder("a", config).voters(["a"]).persistent_voters(false).new_cluster();
    builder
        .give_up_if_blocked(gives_up_if_blocked)
        .bind("127.0.0.1:0")
        .connect()
        .await
        .expect("the node starts")
}

/// Blocks the calling thread, and with it a single-threaded runtime, until the condition holds.
#[track_caller]
fn block_until(holds: impl Fn() -> bool) {
    let started = std::time::Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT, "the condition never holds");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[tokio::test]
async fn a_blocked_runtime_gives_up_its_shards_only_on_request() {
    for gives_up in [false, true] {
        let bruit = sole_voter(gives_up).await;
        let tasks = bruit.spawn_shards(bruit::ShardSet::new("work", 1), |_| std::future::pending());
        let tasks = tasks.expect("the set opens");
        assert!(tasks.serving(TIMEOUT).await);

        block_until(|| bruit.metrics().get("runtime_blocked_seconds") >= Some(2));
        assert!(bruit.metrics().warnings.iter().any(|warning| warning.kind == "runtime"));
        let owned = bruit.read(|node| node.shards("work").map(|set| set.owned().count()));
        assert_eq!(owned, Some(usize::from(!gives_up)));

        assert!(tasks.serving(TIMEOUT).await, "the set serves again once the runtime runs");
        while bruit.metrics().get("runtime_blocked_seconds") != Some(0) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(bruit.metrics().get("runtime_stall_seconds") >= Some(2), "a later scrape shows the block");
    }
}

#[tokio::test]
async fn a_failing_task_raises_a_warning() {
    let bruit = sole_voter(false).await;
    bruit.spawn_singleton("job", |_| async { Err("a planned failure".into()) }).expect("the name is valid");

    let warning = async {
        loop {
            if let Some(warning) =
                bruit.metrics().warnings.into_iter().find(|warning| warning.kind == "tasks")
            {
                return warning;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let warning = timeout(TIMEOUT, warning).await.expect("the failure is reported");
    assert!(warning.text.contains("a planned failure"), "{warning:?}");
}

#[tokio::test]
async fn a_member_with_only_membership_ignores_the_voters_unless_it_is_one() {
    let builder = |name| {
        let builder = Builder::with_layers(bruit::Layers::MEMBERSHIP, name, Config::local("ring"));
        builder.voters(["voter"]).bind("127.0.0.1:0")
    };
    let a = builder("a").connect().await.expect("the node starts");
    let b = builder("b").seeds([a.local_addr()]).connect().await.expect("the node starts");

    let is_ready = async {
        while !b.readiness().is_ready() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, is_ready).await.expect("no KV store must be synchronised");
    assert_eq!(b.command(Command::Lock("x".into())), Err(Rejected::MissingLayer));

    let error = builder("voter").connect().await.expect_err("a voter needs all layers");
    assert!(error.to_string().contains("missing layer"), "{error}");
}
