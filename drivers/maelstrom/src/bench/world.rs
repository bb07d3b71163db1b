//! Runs the nodes in the simulator, with Maelstrom's JSON lines as datagrams. A line is dropped if its sender
//! and receiver are partitioned at its arrival time.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bruit_core::{Config, ConfigError, Time, wire};
use bruit_sim::{Delay, Index, Input, Io, Join, Link, NetworkConfig, Port, Process, Sim, Spawn};
use serde::{Deserialize, Serialize};

use super::nemesis::DropMatrix;
use super::options::{LatencyDist, Options};
use crate::host::Host;
use crate::message;
use crate::output::Output;
use crate::settings::Settings;

/// The message counts of one category.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Count {
    /// The number of messages sent.
    pub send_count: u64,
    /// The number of messages received. Partitions can make it lower than the number sent.
    pub recv_count: u64,
    /// The number of distinct messages. This bench sends each message once.
    pub msg_count: u64,
}

/// The message counts, by type of endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NetStats {
    /// All messages.
    pub all: Count,
    /// The messages from or to a client.
    pub clients: Count,
    /// The messages between nodes.
    pub servers: Count,
}

impl NetStats {
    fn sent(&mut self, is_client: bool) {
        for count in [&mut self.all, if is_client { &mut self.clients } else { &mut self.servers }] {
            count.send_count += 1;
            count.msg_count += 1;
        }
    }

    fn received(&mut self, is_client: bool) {
        for count in [&mut self.all, if is_client { &mut self.clients } else { &mut self.servers }] {
            count.recv_count += 1;
        }
    }
}

/// The sender and the receiver of a line.
#[derive(Deserialize)]
struct Endpoints<'a> {
    src: &'a str,
    dest: &'a str,
}

/// The port on which the nodes receive lines.
const LINE_PORT: Port = Port(1);

/// Adapts a [`Host`] to the simulator's process interface.
struct HostProcess {
    host: Host,
    router: Arc<Mutex<Router>>,
}

impl Process for HostProcess {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        let mut router = lock(&self.router);
        match input {
            Input::Datagram { from, .. } if router.drops(from, io.me()) => return,
            Input::Datagram { bytes, .. } => {
                router.stats.received(false);
                self.host.on_line(bytes, now, &mut router.out);
            }
            Input::Tick => self.host.on_tick(now, &mut router.out),
            Input::Start | Input::Command(_) | Input::Stored { .. } => return,
        }
        router.send(now, io);
    }

    fn next_wake(&self) -> Option<Time> {
        self.host.next_wake()
    }
}

/// The state that all nodes share: the current partition, message statistics and logs.
#[derive(Debug, Default)]
pub(super) struct Router {
    /// The addresses of the nodes, in ascending order.
    addresses: Vec<SocketAddr>,
    drop_matrix: DropMatrix,
    out: Output,
    /// The responses to clients that the bench has not taken yet.
    replies: Vec<String>,
    pub(super) stats: NetStats,
    /// The lines that Maelstrom would reject: invalid JSON, or a wrong sender or receiver.
    pub(super) refused: Vec<String>,
    /// The lines that the nodes log, if they are kept.
    pub(super) log: Option<Vec<String>>,
    /// For each message kind, the number of datagrams that contained it. `None` if counting is off.
    pub(super) kinds: Option<BTreeMap<&'static str, u64>>,
}

impl Router {
    /// Returns whether the current partition drops messages from `from` to `to`.
    fn drops(&self, from: SocketAddr, to: Index) -> bool {
        let from = self.addresses.binary_search(&from).expect("only nodes send datagrams");
        self.drop_matrix.drops(from, to.get())
    }

    /// Sends the lines that a node has written.
    fn send(&mut self, now: Time, io: &mut Io<'_>) {
        let from = io.me().get();
        for line in mem::take(&mut self.out.lines) {
            let Some(to) = self.receiver(from, &line) else {
                self.refused.push(line);
                continue;
            };

            self.stats.sent(to.is_none());
            match to {
                None => {
                    self.stats.received(true);
                    self.replies.push(line);
                }
                Some(to) => {
                    self.count_kinds(&line);
                    io.send(LINE_PORT, self.addresses[to], line.as_bytes());
                }
            }
        }

        if let Some(log) = &mut self.log {
            log.extend(self.out.log.iter().map(|text| format!("{now} n{from}: {text}")));
        }
        self.out.log.clear();
    }

    fn count_kinds(&mut self, line: &str) {
        let (Some(counts), Some(bytes)) = (&mut self.kinds, message::extract_datagram(line)) else { return };
        let Ok(described) = wire::describe(&bytes) else { return };

        let kinds: BTreeSet<&str> = described.kinds().map(wire::Kind::name).collect();
        for kind in kinds {
            *counts.entry(kind).or_default() += 1;
        }
        *counts.entry("bytes").or_default() += bytes.len() as u64;
    }

    /// Returns the receiving node, `Some(None)` for a client, or `None` if Maelstrom would reject the line.
    fn receiver(&self, from: usize, line: &str) -> Option<Option<usize>> {
        let endpoints: Endpoints<'_> = serde_json::from_str(line).ok()?;
        if line.contains('\n') || parse_index(endpoints.src, 'n')? != from {
            return None;
        }

        match parse_index(endpoints.dest, 'n') {
            Some(node) if node < self.addresses.len() => Some(Some(node)),
            Some(_) => None,
            None => {
                parse_index(endpoints.dest, 'c').filter(|client| *client < self.addresses.len()).map(|_| None)
            }
        }
    }
}

/// The simulator and the shared state of its nodes.
#[derive(Debug)]
pub(super) struct World {
    sim: Sim<HostProcess>,
    router: Arc<Mutex<Router>>,
}

/// The panic message for a failed simulator call. It states the rule that a node must have broken.
const TICK_PANIC_MESSAGE: &str = "a node never requests two ticks at the same instant";

impl World {
    pub(super) fn new(
        options: &Options,
        config: Config,
        new_host: impl Fn(Settings) -> Result<Host, ConfigError> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let settings = Settings { config, workload: options.workload, epoch: 1, seed: [0; 32] };
        new_host(settings.clone()).map_err(|error| error.to_string())?;

        let router = Arc::new(Mutex::new(Router {
            drop_matrix: DropMatrix::none(options.node_count),
            log: options.log.then(Vec::new),
            kinds: options.kinds.then(BTreeMap::new),
            ..Router::default()
        }));

        let shared = Arc::clone(&router);
        let mut sim = Sim::new(options.seed, move |boot| {
            let settings = Settings { seed: boot.seed, ..settings.clone() };
            HostProcess {
                host: new_host(settings).expect("the config is valid"),
                router: Arc::clone(&shared),
            }
        });

        let mean = options.latency;
        let delay = match options.latency_dist {
            LatencyDist::Constant => Delay::Constant(mean),
            LatencyDist::Uniform => Delay::Uniform { min: Duration::ZERO, max: 2 * mean },
            LatencyDist::Exponential => Delay::Exponential { floor: Duration::ZERO, mean },
        };
        let link = Link { mtu: u32::MAX, ..Link::with_delay(delay) };
        sim.set_network(NetworkConfig::uniform(link)).expect(TICK_PANIC_MESSAGE);

        for _ in 0..options.node_count {
            let index = sim.spawn(Spawn::new().join(Join::Never)).expect(TICK_PANIC_MESSAGE);
            lock(&router).addresses.push(sim.cluster().addr(index));
        }
        Ok(Self { sim, router })
    }

    pub(super) const fn now(&self) -> Time {
        self.sim.now()
    }

    pub(super) fn router(&self) -> MutexGuard<'_, Router> {
        lock(&self.router)
    }

    /// Replaces the current partition.
    pub(super) fn set_partition(&self, drop_matrix: DropMatrix) {
        self.router().drop_matrix = drop_matrix;
    }

    /// Runs the nodes until the given time.
    pub(super) fn run_until(&mut self, until: Time) {
        self.sim.run_for(until.since(self.now())).expect(TICK_PANIC_MESSAGE);
    }

    /// Returns the responses that the nodes have sent to clients since the last call or request.
    pub(super) fn take_replies(&self) -> Vec<String> {
        mem::take(&mut self.router().replies)
    }

    /// Delivers a client request, and returns the immediate responses. Clients have no latency.
    pub(super) fn request(&mut self, client: usize, node: usize, body: &str) -> Vec<String> {
        let handled = self.sim.at(Index::new(node), |process, now, io| {
            let mut router = lock(&process.router);
            router.stats.sent(true);
            router.stats.received(true);

            let id = router.stats.all.msg_count;
            let line = format!(r#"{{"id":{id},"src":"c{client}","dest":"n{node}","body":{body}}}"#);
            process.host.on_line(line.as_bytes(), now, &mut router.out);
            router.send(now, io);
            mem::take(&mut router.replies)
        });
        handled.expect(TICK_PANIC_MESSAGE)
    }
}

/// Locks the shared state. There is no contention, because all nodes of a run use one thread.
fn lock(router: &Mutex<Router>) -> MutexGuard<'_, Router> {
    router.lock().expect("a panic ends the run")
}

/// Parses the index in a name such as `n7`.
fn parse_index(name: &str, prefix: char) -> Option<usize> {
    name.strip_prefix(prefix)?.parse().ok()
}
