//! Three real processes that vote, under a constant load of orders.
#![cfg(unix)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Cluster {
    dir: PathBuf,
    /// The addresses of each member: for the other members, and for clients.
    addrs: [[SocketAddr; 2]; 3],
    members: [Option<Child>; 3],
    client: UdpSocket,
    tickets: BTreeSet<String>,
}

impl Cluster {
    fn new() -> Self {
        let bind = || UdpSocket::bind("127.0.0.1:0").unwrap();
        let client = bind();
        client.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let addrs =
            NAMES.map(|_| [bind(), bind()]).map(|pair| pair.map(|socket| socket.local_addr().unwrap()));
        let dir = std::env::temp_dir().join(format!("tickets-{}", std::process::id()));
        Self { dir, addrs, members: Default::default(), client, tickets: BTreeSet::new() }
    }

    /// Starts the members that are not running.
    fn start(&mut self) {
        let seeds = self.addrs.map(|[addr, _]| addr.to_string()).join(",");
        for ((member, name), [addr, clients]) in self.members.iter_mut().zip(NAMES).zip(self.addrs) {
            let mut command = Command::new(env!("CARGO_BIN_EXE_tickets"));
            command
                .arg(clients.to_string())
                .envs([("BRUIT_CLUSTER", "tickets"), ("BRUIT_NAME", name), ("BRUIT_JOIN", &seeds)])
                .env("BRUIT_VOTERS", "a,b,c")
                .env("BRUIT_BIND", addr.to_string())
                .env("BRUIT_STATE", self.dir.join(name))
                .stdout(Stdio::null());
            member.get_or_insert_with(|| command.spawn().unwrap());
        }
    }

    /// Signals members while orders are in flight, and waits for their exit.
    fn stop(&mut self, indices: &[usize], signal: &str) {
        self.order();
        let children: Vec<_> = indices.iter().map(|index| self.members[*index].take().unwrap()).collect();
        let ids = children.iter().map(|child| child.id().to_string());
        assert!(Command::new("kill").arg(signal).args(ids).status().unwrap().success());
        for mut child in children {
            assert_eq!(child.wait().unwrap().success(), signal == "-TERM");
        }
        self.collect();
    }

    fn order(&self) {
        let running = self.addrs.iter().zip(&self.members).filter(|(_, member)| member.is_some());
        for (key, ([_, clients], _)) in (0..16).zip(running.cycle()) {
            self.client.send_to(&[key, 2], clients).unwrap();
        }
    }

    /// Reads the waiting responses, and returns the time of each counter's first one.
    fn collect(&mut self) -> BTreeMap<u8, Instant> {
        let mut counters = BTreeMap::new();
        let mut buffer = [0; 1_024];
        while let Ok(len) = self.client.recv(&mut buffer) {
            let response = String::from_utf8_lossy(&buffer[..len]);
            for ticket in response.split(' ').filter(|_| !response.starts_with("error")) {
                assert!(self.tickets.insert(ticket.to_owned()), "ticket {ticket} was issued twice");
                counters.entry(buffer[0]).or_insert_with(Instant::now);
            }
        }
        counters
    }

    /// Waits until a member sells a ticket. A separate socket keeps the responses to earlier orders apart.
    fn await_member(&mut self, index: usize) {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(self.client.read_timeout().unwrap()).unwrap();
        let earlier = std::mem::replace(&mut self.client, socket);

        let has_sold = (0..2_000).any(|_| {
            self.client.send_to(&[0, 1], self.addrs[index][1]).unwrap();
            !self.collect().is_empty()
        });
        assert!(has_sold, "{} does not serve after its restart", NAMES[index]);
        self.client = earlier;
    }

    fn await_all_counters(&mut self, after: &str) {
        let started = Instant::now();
        let mut counters = BTreeMap::new();
        while counters.len() < 4 {
            assert!(started.elapsed() < Duration::from_secs(120), "a counter is still closed after {after}");
            self.order();
            counters = self.collect().into_iter().chain(counters).collect();
        }

        let time = *counters.values().max().unwrap() - started;
        println!("all counters serve {time:.1?} after {after}; {} tickets", self.tickets.len());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.members.iter_mut().flatten() {
            _ = child.kill();
            _ = child.wait();
        }
        _ = std::fs::remove_dir_all(&self.dir);
    }
}

#[test]
fn no_ticket_is_issued_twice_across_crashes_leaves_and_restarts() {
    let mut cluster = Cluster::new();
    cluster.start();
    cluster.await_all_counters("the first start");

    for (index, signal) in [(0, "-KILL"), (1, "-TERM")] {
        cluster.stop(&[index], signal);
        cluster.await_all_counters(&format!("kill {signal} of one member"));
        cluster.start();
        cluster.await_member(index);
    }

    for signal in ["-TERM", "-KILL"] {
        cluster.stop(&[0, 1, 2], signal);
        cluster.start();
        cluster.await_all_counters(&format!("kill {signal} and a start of all"));
    }
}
