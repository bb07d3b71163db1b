//! One probe application gets the same results in a host, in the simulator and in a fuzzer.
//!
//! The probe leaves out what `bruit_core::app` lists as a difference.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use bruit::host::{App, BRUIT_PORT, Context, Host, Port};
use bruit::{Builder, Config, Notice, ShardSet};
use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::requests::{RequestReply, ShardRequest};
use bruit_core::shards::ShardChange;
use bruit_core::{Command, MessageId, Node, Time, Write, virtual_addr};
use bruit_sim::testing::{Hosted, Test};
use bruit_sim::{Index, Partition, Sim, Violation};

const PORT: Port = Port(7);
const SET: &str = "set";
const CALLBACKS: [&str; 6] = ["start", "wake", "notice", "datagram", "written", "call"];
const EFFECTS: [&str; 10] = [
    "delivered",
    "registered",
    "locked",
    "tagged",
    "mapped",
    "changed",
    "stored",
    "answered",
    "echoed",
    "looped",
];

/// What has been observed, as pairs of a callback and an effect of its calls.
type Results = Arc<Mutex<BTreeSet<(String, &'static str)>>>;

/// The first member makes the calls. The second only echoes datagrams.
#[derive(Debug, Default)]
struct Probe {
    results: Results,
    is_first: bool,
    probed: BTreeSet<&'static str>,
    broadcasts: BTreeMap<MessageId, &'static str>,
    writes: BTreeMap<RequestId, &'static str>,
}

fn peer(cx: &Context<'_>) -> Option<SocketAddr> {
    cx.node().live_members().find(|member| member.id != cx.id()).map(|member| member.addr)
}

impl Probe {
    fn record(&self, callback: impl AsRef<[u8]>, effect: &'static str) {
        let callback = String::from_utf8_lossy(callback.as_ref()).into_owned();
        if self.is_first {
            self.results.lock().expect("no probe panics").insert((callback, effect));
        }
    }

    /// Uses the whole context, once for each callback. All but the start wait until the cluster has formed.
    fn probe(&mut self, callback: &'static str, cx: &mut Context<'_>) {
        let has_formed = peer(cx).is_some() && cx.leader_token().is_some();
        if !self.is_first || !(has_formed || callback == "start") || !self.probed.insert(callback) {
            return;
        }

        self.broadcasts.insert(cx.broadcast("topic", callback).expect(callback), callback);
        self.writes.insert(cx.register(RegisterRequest::put(callback, "")).expect(callback), callback);
        cx.broadcast("bruit.reserved", "").expect_err(callback);
        cx.put(callback, "").expect(callback);
        cx.kv([Write::put(callback, "")]).expect(callback);
        let tags = self.probed.iter().map(|name| ((*name).to_owned(), "yes".to_owned())).collect();
        cx.command(Command::SetTags(tags)).expect(callback);

        cx.lock(callback).expect(callback);
        assert!(cx.lock("").is_err() && cx.lock_for("brief", Duration::ZERO).is_err(), "{callback}");
        cx.lock_for("withdrawn", Duration::from_secs(5)).expect(callback);
        cx.unlock("withdrawn").expect(callback);

        cx.open_shards(ShardSet::new(SET, 1)).expect(callback);
        cx.release_shard(SET, 0, 0);
        cx.request(ShardRequest::new(SET, "key", callback)).expect(callback);
        let cancelled = cx.request(ShardRequest::new(SET, "key", "cancelled")).expect(callback);
        cx.cancel_request(cancelled);

        assert_eq!(cx.read(callback), None);
        cx.write(callback, callback);
        cx.send(PORT, cx.node().addr(), format!("={callback}").as_bytes());
        if let Some(peer) = peer(cx).filter(|_| callback != "start") {
            cx.send(PORT, peer, format!("?{callback}").as_bytes());
        }

        assert!(cx.wall_clock() > cx.now().since(Time::ZERO) && cx.random().below(3) < 3);
        cx.note(callback);
        self.observe(cx);
    }

    fn observe(&self, cx: &mut Context<'_>) {
        for change in cx.kv_changes().expect("there are few changes") {
            self.record(&*change.key, "changed");
        }
        while let Some(request) = cx.take_request(SET, 0) {
            assert!(cx.shard_token(SET, 0).is_some() && cx.shard_fence(SET, 0).is_some());
            cx.reply(request.id, RequestReply::Response(request.payload));
        }

        for name in CALLBACKS.into_iter().chain(["withdrawn"]) {
            let is_tagged = cx.node().member(cx.id()).is_some_and(|member| member.tags.get(name).is_some());
            let is_mapped = cx.node().store().get(cx.id(), name).is_some();
            for (effect, holds) in
                [("locked", cx.token(name).is_some()), ("tagged", is_tagged), ("mapped", is_mapped)]
            {
                if holds {
                    self.record(name, effect);
                }
            }
        }
        cx.wake_in(Duration::from_millis(20));
    }
}

impl App for Probe {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.is_first &= cx.index().0 == 0;
        self.probe("start", cx);
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.probe("wake", cx);
        self.observe(cx);
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        self.probe("notice", cx);
        assert!(!matches!(
            notice,
            Notice::Datagram { .. } | Notice::Shard { change: ShardChange::Lost { .. }, .. }
        ));

        if let Notice::Delivered { id, .. } = notice {
            self.record(self.broadcasts.get(&id).unwrap_or(&"unknown"), "delivered");
        } else if let Notice::Register { id, result: Ok(_) } = notice {
            self.record(self.writes[&id], "registered");
        } else if let Notice::RequestEnded { result: Ok(response), .. } = notice {
            self.record(response, "answered");
        }
    }

    fn datagram(&mut self, from: SocketAddr, port: Port, bytes: &[u8], cx: &mut Context<'_>) {
        self.probe("datagram", cx);
        assert_eq!(port, PORT);
        match bytes {
            [b'?', callback @ ..] => cx.send(port, from, callback),
            [b'=', callback @ ..] => self.record(callback, "looped"),
            callback => self.record(callback, "echoed"),
        }
    }

    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        self.probe("written", cx);
        self.record(cx.read(file).expect("the file is durable"), "stored");
    }

    fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        self.probe("call", cx);
    }
}

/// Lists the results that are missing or unexpected.
fn differences(results: &Results) -> Vec<(String, &'static str)> {
    let all = CALLBACKS.into_iter().flat_map(|callback| EFFECTS.map(|effect| (callback.to_owned(), effect)));

    // No other member is known at the start.
    let expected: BTreeSet<_> =
        all.filter(|(callback, effect)| (&**callback, *effect) != ("start", "echoed")).collect();
    expected.symmetric_difference(&results.lock().expect("no probe panics")).cloned().collect()
}

fn simulated(results: &Results) -> Test<Probe> {
    let shared = Arc::clone(results);
    let test =
        bruit_sim::check(move || Probe { results: Arc::clone(&shared), is_first: true, ..Probe::default() });
    test.nodes(2..=2).voters(1).seeds(0..1).faults([]).without_aimed_runs().workload(Probe::on_shutdown)
}

#[test]
fn probe_has_all_effects_in_the_simulator() {
    let results = Results::default();
    let summary = simulated(&results).try_run_with_summary().expect("no call fails");
    assert_eq!(differences(&results), []);
    assert!(!summary.warnings().concat().contains("a host would not"));
}

#[test]
fn probe_has_all_effects_in_a_fuzzer() {
    let results = Results::default();
    simulated(&results).run_bytes(&[0, 0]);
    assert_eq!(differences(&results), []);
}

/// Starts the hosts `a` and `b`, of which the first is the only voter.
fn start_hosts<A: App>(config: &Config, dir: &Path, new: impl Fn(&str) -> A) -> [Host<A>; 2] {
    [("a", virtual_addr(1)), ("b", virtual_addr(2))].map(|(name, addr)| {
        let builder = Builder::new(name, config.clone()).voters(["a"]).new_cluster();
        let builder = builder.seeds([virtual_addr(1), virtual_addr(2)]).state_dir(dir.join(name));
        builder.host(new(name), addr, || {}).expect("the host starts")
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Link {
    Up,
    Down,
}

/// Runs one turn of both hosts' event loops.
fn turn<A: App>(hosts: &mut [Host<A>; 2], link: Link) {
    let addrs = [virtual_addr(1), virtual_addr(2)];
    thread::sleep(Duration::from_millis(2));
    for index in 0..2 {
        hosts[index].handle_timeout();

        // Whichever socket sends to a member's address, the datagram arrives at that member's own socket.
        while let Some(transmit) = hosts[index].poll_transmit() {
            if link == Link::Up {
                let receiver = &mut hosts[usize::from(transmit.to == addrs[1])];
                receiver.handle_datagram(BRUIT_PORT, addrs[index], &transmit.bytes);
            }
        }
    }
}

#[test]
fn probe_has_all_effects_in_a_host() {
    let results = Results::default();
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let mut hosts = start_hosts(&Config::lan("probe"), dir.path(), |name| Probe {
        results: Arc::clone(&results),
        is_first: name == "a",
        ..Probe::default()
    });

    let deadline = Instant::now() + Duration::from_secs(30);
    while !differences(&results).is_empty() && Instant::now() < deadline {
        turn(&mut hosts, Link::Up);
        if hosts[0].app().probed.contains("wake") {
            hosts[0].shutdown();
        }
    }
    assert_eq!(differences(&results), []);
}

const BURST_DATAGRAMS: usize = 50;
/// Long enough for several failed probes.
const OUTAGE: Duration = Duration::from_secs(3);

/// Sends a burst of datagrams to the other member when the KV store gets a key, and counts those that it receives.
#[derive(Debug, Default)]
struct Burst {
    received: usize,
}

impl App for Burst {
    fn datagram(&mut self, _: SocketAddr, _: Port, _: &[u8], _: &mut Context<'_>) {
        self.received += 1;
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        if notice != Notice::KvChanged || cx.node().kv().get("burst").is_none() {
            return;
        }

        let peer =
            cx.node().members().find(|member| member.id != cx.id()).expect("the members have met").addr;
        for _ in 0..BURST_DATAGRAMS {
            cx.send(PORT, peer, b"x");
        }
    }
}

#[test]
fn datagrams_arrive_directly_after_an_outage_in_a_host() {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let mut hosts = start_hosts(&Config::lan("burst"), dir.path(), |_| Burst::default());
    while hosts.iter().any(|host| host.read(|node| node.member_count()) < 2) {
        turn(&mut hosts, Link::Up);
    }

    let started = Instant::now();
    while started.elapsed() < OUTAGE {
        turn(&mut hosts, Link::Down);
    }
    hosts[0].call(|_, cx| cx.kv([Write::put("burst", "")])).expect("the write is accepted");
    turn(&mut hosts, Link::Up);
    assert_eq!(hosts[1].app().received, BURST_DATAGRAMS);
}

#[test]
fn datagrams_arrive_directly_after_an_outage_in_the_simulator() -> Result<(), Violation> {
    let mut sim = Sim::new(1, |boot| {
        Hosted::new(Burst::default(), Node::new(boot, Config::lan("burst"), Time::ZERO).expect("it is valid"))
    });
    sim.spawn_many(2)?;
    sim.run_for(OUTAGE)?;

    let outage = sim.partition(&Partition::Isolate { nodes: vec![Index(0)] })?;
    sim.run_for(OUTAGE)?;
    sim.heal(outage)?;
    sim.command(Index(0), Command::Kv(vec![Write::put("burst", "")]))?;
    sim.run_for(Duration::from_millis(100))?;
    assert_eq!(sim.cluster().app(Index(1)).map(|app| app.received), Some(BURST_DATAGRAMS));
    Ok(())
}

#[test]
fn test_warns_of_a_datagram_that_a_host_cannot_deliver() {
    let test = bruit_sim::check(Probe::default).nodes(2..=2).seeds(0..1).faults([]).without_aimed_runs();
    let test = test.workload(|_, cx| peer(cx).into_iter().for_each(|peer| cx.send(PORT, peer, &[0; 1_400])));
    let warnings = test.try_run_with_summary().expect("a warning is no failure").warnings();
    assert!(warnings.concat().contains("a host would not deliver"), "{warnings:?}");
}
