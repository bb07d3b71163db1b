//! Executes one run: interleaves the client operations and the nemesis in virtual time.

use std::time::Duration;

use bruit_core::Time;
use bruit_sim::Random;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::history::{Add, Delta, History, Moment, Read, Total};
use super::options::{LatencyDist, Options};
use super::report::Report;
use super::schedule::{Partitioner, RandomStream, client_pause, random};
use super::world::World;
use crate::host::Host;
use crate::overrides;
use crate::workload::Workload;

/// The time between healing the last partition and the final reads.
const RECOVERY_PERIOD: Duration = Duration::from_secs(10);

/// A client request.
#[derive(Clone, Copy, Debug)]
enum Call {
    /// Broadcasts a new element, or adds it to the set.
    Element(u64),
    Delta(i64),
    Read {
        is_final: bool,
    },
    Echo(u64),
    Generate,
}

/// The fields of a response that a client reads.
#[derive(Deserialize)]
struct Reply<'a> {
    #[serde(borrow)]
    body: Body<'a>,
}

#[derive(Deserialize)]
struct Body<'a> {
    r#type: String,
    in_reply_to: Option<u64>,
    #[serde(borrow)]
    messages: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(borrow)]
    echo: Option<&'a RawValue>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
}

struct Run<'a> {
    options: &'a Options,
    world: World,
    history: History,
    client_random: Random,
    partitioner: Partitioner<'a>,
    /// The client that sends the next request.
    next_client: usize,
    next_element: u64,
    msg_id: u64,
}

/// Runs the test in virtual time.
///
/// # Errors
///
/// Fails if an override names an unknown setting or has an invalid value.
///
/// # Panics
///
/// Panics on a bug in this library: a node requests two ticks at the same instant, or the core returns no
/// result for a command.
pub fn run(options: &Options) -> Result<Report, String> {
    let config = overrides::apply(&options.preset.config_for(options.workload), &options.overrides)?;
    let mut run = Run {
        options,
        world: World::new(options, config, Host::new)?,
        history: History::default(),
        client_random: random(options.seed, RandomStream::Clients),
        partitioner: Partitioner::new(options),
        next_client: 0,
        next_element: 0,
        msg_id: 0,
    };

    run.set_up();
    run.run_clients();
    run.finish();

    let Run { world, history, partitioner, .. } = run;
    Ok(Report::new(options, &history, &world.router(), partitioner.cuts))
}

impl Run<'_> {
    /// Sends `init` to every node. In a broadcast workload where all nodes join at once, also sends
    /// `topology`, which makes them join.
    fn set_up(&mut self) {
        let count = self.options.node_count;
        let names: Vec<String> = (0..count).map(|node| format!("\"n{node}\"")).collect();
        let names = names.join(",");
        for node in 0..count {
            let body = format!(r#""type":"init","node_id":"n{node}","node_ids":[{names}]"#);
            self.rpc(node, &body, "init_ok");
        }

        if self.options.workload == Workload::Broadcast && !self.has_staggered_start() {
            for node in 0..count {
                self.send_topology(node);
            }
        }
    }

    /// Sends a `topology` message. It lists no neighbours, because the node would ignore them.
    fn send_topology(&mut self, node: usize) {
        self.rpc(node, r#""type":"topology","topology":{}"#, "topology_ok");
    }

    /// Returns whether the nodes join at different times. A node joins when it receives `topology`.
    fn has_staggered_start(&self) -> bool {
        self.options.latency_dist != LatencyDist::Constant
    }

    /// Returns the time at which each node joins, latest first. The list is empty if the joins are not
    /// staggered.
    fn staggered_starts(&self) -> Vec<(Time, usize)> {
        let Options { workload, latency, latency_dist, node_count, seed, .. } = *self.options;
        if workload != Workload::Broadcast || !self.has_staggered_start() {
            return Vec::new();
        }

        let mut random = random(seed, RandomStream::Start);
        let start = |node| (self.world.now() + sample_latency(latency, latency_dist, &mut random), node);
        let mut starts: Vec<_> = (0..node_count).map(start).collect();
        starts.sort_unstable_by(|a, b| b.cmp(a));
        starts
    }

    /// Runs the clients and the nemesis until the time limit.
    fn run_clients(&mut self) {
        let end = Time::ZERO + self.options.time_limit;
        let mut client_at = self.world.now() + client_pause(self.options, &mut self.client_random);
        let mut starts = self.staggered_starts();

        loop {
            let start_at = starts.last().map_or(Time::MAX, |(time, _)| *time);
            let next = client_at.min(self.partitioner.due).min(start_at);
            if next >= end {
                return self.world.run_until(end);
            }

            self.world.run_until(next);
            if next == start_at {
                let (_, node) = starts.pop().expect("a start is due");
                self.send_topology(node);
            } else if next == self.partitioner.due {
                self.partitioner.toggle(&self.world);
            } else {
                self.run_next_operation();
                client_at = client_at + client_pause(self.options, &mut self.client_random);
            }
        }
    }

    /// Heals the network, waits, and reads at every node if the workload has reads.
    fn finish(&mut self) {
        self.partitioner.heal(&self.world);
        if self.options.workload.is_set() || self.options.workload.is_counter() {
            self.world.run_until(self.world.now() + RECOVERY_PERIOD);
            for node in 0..self.options.node_count {
                self.call(node, Call::Read { is_final: true });
            }
        }
    }

    /// Sends a request from the next client, round-robin as in Jepsen. No client is ever busy, because a node
    /// responds either immediately or never.
    fn run_next_operation(&mut self) {
        let client = self.next_client;
        self.next_client = (client + 1) % self.options.node_count;

        let call = match self.options.workload {
            Workload::Broadcast | Workload::GSet if self.client_random.below(2) == 0 => {
                self.next_element += 1;
                Call::Element(self.next_element - 1)
            }
            Workload::GCounter if self.client_random.below(2) == 0 => Call::Delta(self.random_below(5)),
            Workload::PnCounter if self.client_random.below(2) == 0 => Call::Delta(self.random_below(10) - 5),
            Workload::Broadcast | Workload::GSet | Workload::GCounter | Workload::PnCounter => {
                Call::Read { is_final: false }
            }
            Workload::Echo => Call::Echo(self.client_random.below(128)),
            Workload::UniqueIds => Call::Generate,
        };
        self.call(client, call);
    }

    /// Returns a random number below `bound`.
    fn random_below(&mut self, bound: u32) -> i64 {
        i64::try_from(self.client_random.below(bound.into())).expect("a small number")
    }

    fn call(&mut self, node: usize, call: Call) {
        let invoked = self.history.moment(self.world.now());
        self.history.invoked += 1;

        let (body, expected) = match call {
            Call::Element(element) => {
                self.history.adds.push(Add { element, invoked, ok: None });
                if self.options.workload == Workload::GSet {
                    (format!(r#""type":"add","element":{element}"#), "add_ok")
                } else {
                    (format!(r#""type":"broadcast","message":{element}"#), "broadcast_ok")
                }
            }
            Call::Delta(number) => {
                self.history.deltas.push(Delta { number, is_ok: false });
                (format!(r#""type":"add","delta":{number}"#), "add_ok")
            }
            Call::Read { .. } => (r#""type":"read""#.to_owned(), "read_ok"),
            Call::Echo(number) => (format!(r#""type":"echo","echo":"Please echo {number}""#), "echo_ok"),
            Call::Generate => (r#""type":"generate""#.to_owned(), "generate_ok"),
        };

        if let Some(line) = self.rpc(node, &body, expected) {
            let ok = self.history.moment(self.world.now());
            self.history.ok += 1;
            self.on_ok(node, call, invoked, ok, &line);
        }
    }

    fn on_ok(&mut self, node: usize, call: Call, invoked: Moment, ok: Moment, line: &str) {
        let reply: Reply<'_> = serde_json::from_str(line).expect("`rpc` has parsed the line");
        let text = |raw: Option<&RawValue>| raw.map_or("", RawValue::get).to_owned();

        match call {
            Call::Element(_) => {
                self.history.adds.last_mut().expect("`call` recorded the invocation").ok = Some(ok);
            }
            Call::Delta(_) => {
                self.history.deltas.last_mut().expect("`call` recorded the invocation").is_ok = true
            }
            Call::Read { is_final } if self.options.workload.is_counter() => {
                let value = text(reply.body.value).parse().ok();
                self.history.totals.push(Total { node, value, is_final });
            }
            Call::Read { is_final } => {
                let elements = reply.body.messages.or(reply.body.value);
                let read = Read::new(node, invoked, ok, is_final, &text(elements));
                self.history.reads.push(read);
            }
            Call::Echo(number) => {
                if text(reply.body.echo) != format!("\"Please echo {number}\"") {
                    self.history.wrong_echoes.push(line.to_owned());
                }
            }
            Call::Generate => self.history.ids.push(text(reply.body.id)),
        }
    }

    /// Sends a request and returns the response if it has the expected type. Records any other outcome as an
    /// error.
    fn rpc(&mut self, node: usize, body: &str, expected: &str) -> Option<String> {
        self.msg_id += 1;
        let body = format!(r#"{{{body},"msg_id":{}}}"#, self.msg_id);
        let lines = self.world.request(node, node, &body);

        let is_response = |line: &&String| {
            serde_json::from_str::<Reply<'_>>(line).is_ok_and(|reply| {
                reply.body.in_reply_to == Some(self.msg_id) && reply.body.r#type == expected
            })
        };
        if let ([_], Some(line)) = (lines.as_slice(), lines.iter().find(is_response)) {
            return Some(line.clone());
        }

        self.history.errors.push(format!("n{node} was asked {body:.80} and answered {lines:?}"));
        None
    }
}

/// Samples the latency of one message.
fn sample_latency(mean: Duration, dist: LatencyDist, random: &mut Random) -> Duration {
    let nanos = u64::try_from(mean.as_nanos()).expect("a latency of less than a century");
    match dist {
        LatencyDist::Constant => mean,
        LatencyDist::Uniform => Duration::from_nanos(random.between(0, 2 * nanos)),
        LatencyDist::Exponential => Duration::from_nanos(random.exponential(nanos)),
    }
}
