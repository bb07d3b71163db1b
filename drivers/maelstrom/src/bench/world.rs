//! The nodes in the simulator, with Maelstrom's lines as their datagrams. Each line waits for its latency, and is dropped
//! if a cut separates its ends at the moment when it would arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bruit_core::{Time, wire};
use bruit_sim::{Delay, Index, Input, Io, Join, Link, NetworkConfig, Port, Process, Sim, Spawn};
use serde::{Deserialize, Serialize};

use super::nemesis::Grudges;
use super::options::{LatencyDist, Options};
use crate::host::Host;
use crate::output::Output;
use crate::settings::Settings;
use crate::{message, overrides};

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
struct Ends<'a> {
    src: &'a str,
    dest: &'a str,
}

/// The port on which the nodes receive lines.
const LINES: Port = Port(1);

/// A node as a process of the simulator.
struct Station {
    host: Host,
    exchange: Arc<Mutex<Exchange>>,
}

impl Process for Station {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        let mut exchange = lock(&self.exchange);
        match input {
            Input::Datagram { from, .. } if exchange.drops(from, io.me()) => return,
            Input::Datagram { bytes, .. } => {
                exchange.stats.received(false);
                self.host.on_line(bytes, now, &mut exchange.out);
            }
            Input::Tick => self.host.on_tick(now, &mut exchange.out),
            Input::Start | Input::Command(_) | Input::Stored { .. } => return,
        }
        exchange.send(now, io);
    }

    fn next_wake(&self) -> Option<Time> {
        self.host.next_wake()
    }
}

/// What all nodes share: the cuts, and the records of their lines.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    /// The addresses of the nodes, in ascending order.
    addresses: Vec<SocketAddr>,
    grudges: Grudges,
    out: Output,
    /// The lines for clients, until `request` returns them.
    replies: Vec<String>,
    pub(super) stats: NetStats,
    /// The lines that Maelstrom would have refused, because they are not JSON or have a wrong sender or receiver.
    pub(super) refused: Vec<String>,
    /// The lines that the nodes log, if they are kept.
    pub(super) log: Option<Vec<String>>,
    /// The number of datagrams with a message of each kind, if they are counted.
    pub(super) kinds: Option<BTreeMap<&'static str, u64>>,
}

impl Exchange {
    /// True if a cut separates the ends of a line that arrives now.
    fn drops(&self, from: SocketAddr, to: Index) -> bool {
        let from = self.addresses.binary_search(&from).expect("only nodes send datagrams");
        self.grudges.drops(from, to.get())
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
                    io.send(LINES, self.addresses[to], line.as_bytes());
                }
            }
        }
        if let Some(log) = &mut self.log {
            log.extend(self.out.log.iter().map(|text| format!("{now} n{from}: {text}")));
        }
        self.out.log.clear();
    }

    fn count_kinds(&mut self, line: &str) {
        let (Some(counts), Some(bytes)) = (&mut self.kinds, message::carried(line)) else { return };
        let Ok(described) = wire::describe(&bytes) else { return };
        let kinds: BTreeSet<&str> = described.kinds().map(wire::Kind::name).collect();
        for kind in kinds {
            *counts.entry(kind).or_default() += 1;
        }
        *counts.entry("bytes").or_default() += bytes.len() as u64;
    }

    /// The receiver of a line: a node, or `Some(None)` for a client. `None` if Maelstrom would refuse the line.
    fn receiver(&self, from: usize, line: &str) -> Option<Option<usize>> {
        let ends: Ends<'_> = serde_json::from_str(line).ok()?;
        if line.contains('\n') || number(ends.src, 'n')? != from {
            return None;
        }
        match number(ends.dest, 'n') {
            Some(node) if node < self.addresses.len() => Some(Some(node)),
            Some(_) => None,
            None => number(ends.dest, 'c').filter(|client| *client < self.addresses.len()).map(|_| None),
        }
    }
}

/// The simulator with the nodes, and what they share.
#[derive(Debug)]
pub(super) struct World {
    sim: Sim<Station>,
    exchange: Arc<Mutex<Exchange>>,
}

/// The reason why the simulator never objects.
const CONTRACT: &str = "no node wants another tick right after a tick";

impl World {
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let config = overrides::apply(&options.preset.config_for(options.workload), &options.overrides)?;
        let exchange = Arc::new(Mutex::new(Exchange {
            grudges: Grudges::none(options.node_count),
            log: options.log.then(Vec::new),
            kinds: options.kinds.then(BTreeMap::new),
            ..Exchange::default()
        }));
        let (workload, shared) = (options.workload, Arc::clone(&exchange));
        let mut sim = Sim::new(options.seed, move |boot| {
            let settings = Settings { config: config.clone(), workload, epoch: 1, seed: boot.seed };
            Station { host: Host::new(settings).expect("it was validated"), exchange: Arc::clone(&shared) }
        });
        let mean = options.latency;
        let delay = match options.latency_dist {
            LatencyDist::Constant => Delay::Constant(mean),
            LatencyDist::Uniform => Delay::Uniform { min: Duration::ZERO, max: 2 * mean },
            LatencyDist::Exponential => Delay::Exponential { floor: Duration::ZERO, mean },
        };
        let link = Link { mtu: u32::MAX, ..Link::with_delay(delay) };
        sim.set_network(NetworkConfig::uniform(link)).expect(CONTRACT);
        for _ in 0..options.node_count {
            let index = sim.spawn(Spawn::new().join(Join::Never)).expect(CONTRACT);
            lock(&exchange).addresses.push(sim.cluster().addr(index));
        }
        Ok(Self { sim, exchange })
    }

    pub(super) const fn now(&self) -> Time {
        self.sim.now()
    }

    pub(super) fn exchange(&self) -> MutexGuard<'_, Exchange> {
        lock(&self.exchange)
    }

    /// Replaces the cuts of the network.
    pub(super) fn cut(&self, grudges: Grudges) {
        self.exchange().grudges = grudges;
    }

    /// Runs the nodes until the given time.
    pub(super) fn run_until(&mut self, until: Time) {
        self.sim.run_for(until.since(self.now())).expect(CONTRACT);
    }

    /// Delivers a client's request and returns the answers. They come at once, because clients have no latency.
    pub(super) fn request(&mut self, client: usize, node: usize, body: &str) -> Vec<String> {
        let handled = self.sim.at(Index::new(node), |station, now, io| {
            let mut exchange = lock(&station.exchange);
            exchange.stats.sent(true);
            exchange.stats.received(true);
            let id = exchange.stats.all.msg_count;
            let line = format!(r#"{{"id":{id},"src":"c{client}","dest":"n{node}","body":{body}}}"#);
            station.host.on_line(line.as_bytes(), now, &mut exchange.out);
            exchange.send(now, io);
            mem::take(&mut exchange.replies)
        });
        handled.expect(CONTRACT)
    }
}

/// The nodes of a run share one thread, so that nobody waits here.
fn lock(exchange: &Mutex<Exchange>) -> MutexGuard<'_, Exchange> {
    exchange.lock().expect("a panic ends the run")
}

/// The number in a name such as `n7`.
fn number(name: &str, prefix: char) -> Option<usize> {
    name.strip_prefix(prefix)?.parse().ok()
}
