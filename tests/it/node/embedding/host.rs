//! Hosts in a loop without sockets.

use core::net::SocketAddr;
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::time::Instant;
use std::{fs, panic, thread};

use bruit::errors::{StartError, StopReason};
use bruit::host::{App, BRUIT_PORT, Context, Host, Port};
use bruit::{Builder, Config, Notice, ShardSet};
use bruit_core::requests::ShardRequest;
use bruit_core::{Command, Node, virtual_addr};

/// Records its callbacks.
#[derive(Debug, Default)]
struct Recorder(Vec<String>);

impl App for Recorder {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        self.0.push(format!("{notice:?}"));
    }

    fn wake(&mut self, _: &mut Context<'_>) {
        self.0.push("woken".to_owned());
    }

    fn datagram(&mut self, _: SocketAddr, port: Port, bytes: &[u8], _: &mut Context<'_>) {
        self.0.push(format!("{port:?} {bytes:?}"));
    }

    fn written(&mut self, file: &str, _: &mut Context<'_>) {
        self.0.push(format!("written {file}"));
    }
}

fn builder(name: &str) -> Builder {
    Builder::new(name, Config::local("host"))
}

fn try_start(builder: Builder, addr: SocketAddr) -> Result<Host<Recorder>, StartError> {
    let event_loop = thread::current();
    builder.host(Recorder::default(), addr, move || event_loop.unpark())
}

fn start(builder: Builder) -> Host<Recorder> {
    try_start(builder, virtual_addr(1)).expect("the host starts")
}

fn count(host: &Host<Recorder>, part: &str) -> usize {
    host.app().0.iter().filter(|line| line.contains(part)).count()
}

#[track_caller]
fn run_until(hosts: &mut [Host<Recorder>], is_done: impl Fn(&[Host<Recorder>]) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done(hosts) {
        assert!(Instant::now() < deadline, "timed out: {:?}", hosts[0].app());
        thread::park_timeout(hosts.iter_mut().filter_map(Host::poll_timeout).min().unwrap_or_default());
        for index in 0..hosts.len() {
            hosts[index].handle_timeout();
            let from = hosts[index].read(Node::addr);
            while let Some(transmit) = hosts[index].poll_transmit() {
                let receiver = hosts.iter_mut().find(|host| host.read(Node::addr) == transmit.to);
                receiver.expect("a member").handle_datagram(transmit.port, from, &transmit.bytes);
            }
        }
    }
}

#[test]
fn hosts_join_exchange_datagrams_and_leave() {
    let second = try_start(builder("b").seeds([virtual_addr(1)]), virtual_addr(2)).expect("the host starts");
    let mut hosts = [start(builder("a")), second];
    run_until(&mut hosts, |hosts| hosts.iter().all(|host| host.read(Node::member_count) == 2));

    hosts[1].call(|_, cx| {
        cx.send(Port(7), virtual_addr(1), &[1, 2]);
        cx.wake_in(Duration::from_millis(1));
    });
    run_until(&mut hosts, |hosts| count(&hosts[0], "Port(7) [1, 2]") == 1 && count(&hosts[1], "woken") == 1);

    hosts[1].shutdown();
    run_until(&mut hosts, |hosts| hosts[1].stop_reason() == Some(StopReason::Requested));
    assert_eq!(count(&hosts[0], "change: Left"), 1);
}

#[test]
fn a_taken_request_names_its_shard_and_reports_its_cancellation() {
    let set = ShardSet::new("set", 4);
    let key = (0..).map(|byte| [byte]).find(|key| set.shard_of(key) == 3).expect("a key");
    let mut hosts = [start(builder("a").voters(["a"]).new_cluster().notices_max(1))];
    hosts[0].call(|_, cx| cx.open_shards(set)).expect("the set is valid");
    run_until(&mut hosts, |hosts| count(&hosts[0], "Gained") == 4);

    hosts[0].call(|_, cx| cx.request(ShardRequest::new("set", key, ""))).expect("the set is open");
    run_until(&mut hosts, |hosts| count(&hosts[0], "RequestWaiting") == 1);
    let request = hosts[0].call(|_, cx| cx.take_request("set", 3)).expect("a request waits");
    assert_eq!((&*request.set, request.shard, count(&hosts[0], "RequestTaken")), ("set", 3, 0));

    let remaining = hosts[0].call(|_, cx| request.remaining(cx.now()));
    assert!(!remaining.is_zero() && remaining <= ShardRequest::TIMEOUT);
    hosts[0].call(|_, cx| cx.cancel_request(request.id));
    run_until(&mut hosts, |hosts| count(&hosts[0], "RequestCancelled") == 1);

    // A write without a state directory stops the member, which ends its tokens.
    hosts[0].call(|_, cx| cx.write("file", "content"));
    assert_eq!(hosts[0].stop_reason(), Some(StopReason::NoStateDir("file".to_owned())));
    assert_eq!(hosts[0].call(|_, cx| cx.shard_token("set", 3)), None);
}

#[test]
fn files_survive_a_restart_and_damage_fails_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let with_disk = || builder("a").state_dir(dir.path().join("state"));
    let names = ["total", "Total", "../total", "epoch.slot", ""];

    let mut host = start(with_disk());
    assert!(try_start(with_disk(), virtual_addr(2)).is_err(), "the directory is locked");
    for name in names {
        host.call(|_, cx| cx.write(name, name));
    }
    drop(host);
    assert_eq!(fs::read_dir(&dir).expect("a directory").count(), 1);

    let mut host = start(with_disk());
    assert!(host.call(|_, cx| names.iter().all(|name| cx.read(name) == Some(name.as_bytes()))));
    drop(host);

    fs::write(dir.path().join("state/app-total.file"), "damaged content").expect("written");
    let error = try_start(with_disk(), virtual_addr(1)).expect_err("a file is damaged");
    assert!(format!("{error:?}").contains("app-total.file is damaged"), "{error:?}");
}

#[test]
fn a_failed_write_is_reported_and_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let obstacle = dir.path().join("app-total.new");
    fs::create_dir(&obstacle).expect("created");
    let mut hosts = [start(builder("a").state_dir(dir.path()))];

    for content in ["1", "2", "3"] {
        hosts[0].call(|_, cx| cx.write("total", content));
    }
    run_until(&mut hosts, |hosts| format!("{:?}", hosts[0].metrics()).contains("app-total.file"));
    assert!(hosts[0].call(|_, cx| cx.read("total").is_none()));

    fs::remove_dir(obstacle).expect("removed");
    run_until(&mut hosts, |hosts| count(&hosts[0], "written total") == 3);
    assert!(hosts[0].call(|_, cx| cx.read("total") == Some(b"3")));
}

#[test]
fn a_completed_write_wakes_a_sleeping_loop() {
    let dir = tempfile::tempdir().expect("a directory");
    let (waker, woken) = std::sync::mpsc::channel();
    let host = builder("a")
        .state_dir(dir.path())
        .host(Recorder::default(), virtual_addr(1), move || _ = waker.send(()));
    let mut host = host.expect("the host starts");

    host.call(|_, cx| cx.write("file", ""));
    while count(&host, "written") == 0 {
        if host.poll_timeout() != Some(Duration::ZERO) {
            woken.recv_timeout(Duration::from_secs(60)).expect("the writer wakes the loop");
        }
        host.handle_timeout();
    }
}

#[test]
fn a_flood_is_read_in_batches() {
    let mut host = start(builder("a"));
    host.receive(BRUIT_PORT, |_| Ok((1, virtual_addr(2)))).expect("the socket works");
    assert_eq!(host.poll_timeout(), Some(Duration::ZERO));
}

#[test]
fn a_panic_of_the_application_stops_the_member() {
    let mut host = start(builder("a"));
    let call = AssertUnwindSafe(|| host.call(|_, cx| cx.command(Command::Resign).expect("no election")));
    assert!(panic::catch_unwind(call).is_err());
    assert_eq!(host.stop_reason(), Some(StopReason::AppPanicked));
}

#[test]
fn earlier_timer_wakes_a_sleeping_loop() {
    let (waker, wakes) = std::sync::mpsc::channel();
    let host = builder("a").host(Recorder::default(), virtual_addr(1), move || _ = waker.send(()));
    let mut host = host.expect("the host starts");

    host.poll_timeout();
    host.call(|_, cx| cx.wake_in(Duration::from_millis(1)));
    assert_eq!(wakes.try_iter().count(), 1);
}

#[test]
fn socket_errors_are_counted_and_only_lasting_ones_are_returned() {
    let mut host = start(builder("a"));
    let failure = || std::io::Error::other("the network was reset");
    host.report_send(Err::<(), _>(failure()));
    assert!(
        host.metrics()
            .to_prometheus()
            .lines()
            .any(|line| line.contains("send_errors") && line.ends_with(" 1"))
    );

    assert!(host.receive(BRUIT_PORT, |_| Err(failure())).is_ok());
    thread::sleep(Duration::from_secs(1));
    assert!(host.receive(Port(1), |_| Err(failure())).is_ok());
    assert!(host.receive(BRUIT_PORT, |_| Err(failure())).is_err());
}

/// Rule G10.
#[test]
fn flood_of_datagrams_leaves_room_for_the_node() {
    let second = try_start(builder("b").seeds([virtual_addr(1)]), virtual_addr(2)).expect("the host starts");
    let mut hosts = [start(builder("a")), second];
    run_until(&mut hosts, |hosts| hosts.iter().all(|host| host.read(Node::member_count) == 2));

    let id = hosts[1].read(Node::id);
    hosts[0].call(|_, cx| (0..25_000).for_each(|_| cx.send(Port(1), virtual_addr(9), &[])));
    hosts[0].call(|_, cx| cx.command(Command::Ping { id, addr: virtual_addr(2) })).expect("the node runs");
    let last = core::iter::from_fn(|| hosts[0].poll_transmit()).last();
    assert_eq!(last.map(|transmit| transmit.port), Some(BRUIT_PORT));
}
