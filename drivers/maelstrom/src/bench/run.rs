//! One run: Maelstrom's clients and its nemesis act in turn on the clock of the world.

use std::time::Duration;

use bruit_core::Time;
use bruit_sim::Random;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::history::{Add, Delta, History, Moment, Read, Total};
use super::nemesis::{Grudges, Target};
use super::options::{LatencyDist, Nemesis, Options};
use super::report::{Cut, Report};
use super::world::World;
use crate::workload::Workload;

/// The time between the last healing and the final reads.
const RECOVERY: Duration = Duration::from_secs(10);

/// The streams of random numbers of a run, beside those of the simulator. Changing a number changes the run of every seed.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Clients = 104,
    Nemesis = 105,
    Start = 106,
}

fn random(seed: u64, purpose: Purpose) -> Random {
    Random::new(seed, purpose as u64, 0)
}

/// A request of a client.
#[derive(Clone, Copy, Debug)]
enum Call {
    /// A new element of the set: it is broadcast, or added.
    Element(u64),
    Delta(i64),
    Read {
        is_final: bool,
    },
    Echo(u64),
    Generate,
}

/// The parts of an answer that a client reads.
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
    clients: Random,
    nemesis: Random,
    /// The client that operates next.
    turn: usize,
    next_element: u64,
    msg_id: u64,
    cuts: Vec<Cut>,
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
    let mut run = Run {
        options,
        world: World::new(options)?,
        history: History::default(),
        clients: random(options.seed, Purpose::Clients),
        nemesis: random(options.seed, Purpose::Nemesis),
        turn: 0,
        next_element: 0,
        msg_id: 0,
        cuts: Vec::new(),
    };
    run.set_up();
    run.run_clients();
    run.wind_up();
    let Run { world, history, cuts, .. } = run;
    Ok(Report::new(options, &history, &world.exchange(), cuts))
}

impl Run<'_> {
    /// Sends `init` to every node, and `topology` to those that do not get it later.
    fn set_up(&mut self) {
        let count = self.options.node_count;
        let names: Vec<String> = (0..count).map(|node| format!("\"n{node}\"")).collect();
        let names = names.join(",");
        for node in 0..count {
            let body = format!(r#""type":"init","node_id":"n{node}","node_ids":[{names}]"#);
            self.rpc(node, &body, "init_ok");
        }
        if self.options.workload == Workload::Broadcast && !self.starts_apart() {
            for node in 0..count {
                self.tell_topology(node);
            }
        }
    }

    /// Sends `topology`, without the neighbours, because the nodes ignore them.
    fn tell_topology(&mut self, node: usize) {
        self.rpc(node, r#""type":"topology","topology":{}"#, "topology_ok");
    }

    /// With a latency that varies each node gets `topology`, and so joins, at a moment of its own.
    fn starts_apart(&self) -> bool {
        self.options.latency_dist != LatencyDist::Constant
    }

    /// The nodes that get `topology` while the clients already act, the last one first.
    fn late_starts(&self) -> Vec<(Time, usize)> {
        let Options { workload, latency, latency_dist, node_count, seed, .. } = *self.options;
        if workload != Workload::Broadcast || !self.starts_apart() {
            return Vec::new();
        }
        let mut random = random(seed, Purpose::Start);
        let start = |node| (self.world.now() + draw_latency(latency, latency_dist, &mut random), node);
        let mut starts: Vec<_> = (0..node_count).map(start).collect();
        starts.sort_unstable_by(|one, other| other.cmp(one));
        starts
    }

    /// Lets the clients and the nemesis act until the time limit.
    fn run_clients(&mut self) {
        let end = Time::ZERO + self.options.time_limit;
        let mut client_at = self.world.now() + self.client_pause();
        let mut nemesis_at = match self.options.nemesis {
            Some(Nemesis::Partition) => self.world.now() + self.first_pause(),
            None => Time::MAX,
        };
        let mut starts = self.late_starts();
        loop {
            let start_at = starts.last().map_or(Time::MAX, |(time, _)| *time);
            let next = client_at.min(nemesis_at).min(start_at);
            if next >= end {
                return self.world.run_until(end);
            }
            self.world.run_until(next);
            if next == start_at {
                let (_, node) = starts.pop().expect("it is the last of the list");
                self.tell_topology(node);
            } else if next == nemesis_at {
                self.flip();
                nemesis_at = nemesis_at + self.nemesis_pause();
            } else {
                self.operate();
                client_at = client_at + self.client_pause();
            }
        }
    }

    /// Heals the network, waits, and reads at every node if the workload has reads.
    fn wind_up(&mut self) {
        self.heal();
        if self.options.workload.is_set() || self.options.workload.is_counter() {
            self.world.run_until(self.world.now() + RECOVERY);
            for node in 0..self.options.node_count {
                self.call(node, Call::Read { is_final: true });
            }
        }
    }

    /// Draws the pause before the next operation, uniform up to twice the mean, as Jepsen does.
    fn client_pause(&mut self) -> Duration {
        let mean = 1_000_000_000 / u64::from(self.options.rate);
        Duration::from_nanos(self.clients.below(2 * mean))
    }

    /// Draws the time of the first cut: Jepsen's nemesis begins as soon as the clients do.
    fn first_pause(&mut self) -> Duration {
        Duration::from_millis(self.nemesis.between(100, 600))
    }

    fn nemesis_pause(&mut self) -> Duration {
        let mean = u64::try_from(self.options.nemesis_interval.as_nanos()).unwrap_or(u64::MAX / 2);
        Duration::from_nanos(self.nemesis.below(mean.saturating_mul(2)))
    }

    /// Heals the network if it is cut, and else cuts it.
    fn flip(&mut self) {
        if self.cuts.last().is_some_and(|cut| cut.healed.is_none()) {
            return self.heal();
        }
        let target = Target::draw(&mut self.nemesis);
        self.world.cut(target.cut(self.options.node_count, &mut self.nemesis));
        self.cuts.push(Cut { target: target.name(), made: self.world.now(), healed: None });
    }

    fn heal(&mut self) {
        self.world.cut(Grudges::none(self.options.node_count));
        if let Some(cut) = self.cuts.last_mut() {
            cut.healed.get_or_insert(self.world.now());
        }
    }

    /// Starts an operation of the client whose turn it is, as Jepsen hands them out. Every client is free, because a node
    /// answers at once or never.
    fn operate(&mut self) {
        let client = self.turn;
        self.turn = (client + 1) % self.options.node_count;
        let call = match self.options.workload {
            Workload::Broadcast | Workload::GSet if self.clients.below(2) == 0 => {
                self.next_element += 1;
                Call::Element(self.next_element - 1)
            }
            Workload::GCounter if self.clients.below(2) == 0 => Call::Delta(self.number(5)),
            Workload::PnCounter if self.clients.below(2) == 0 => Call::Delta(self.number(10) - 5),
            Workload::Broadcast | Workload::GSet | Workload::GCounter | Workload::PnCounter => {
                Call::Read { is_final: false }
            }
            Workload::Echo => Call::Echo(self.clients.below(128)),
            Workload::UniqueIds => Call::Generate,
        };
        self.call(client, call);
    }

    /// Draws a number from 0 to `most` − 1.
    fn number(&mut self, most: u32) -> i64 {
        i64::try_from(self.clients.below(most.into())).expect("a small number")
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
        let reply: Reply<'_> = serde_json::from_str(line).expect("it was read before");
        let text = |raw: Option<&RawValue>| raw.map_or("", RawValue::get).to_owned();
        match call {
            Call::Element(_) => {
                self.history.adds.last_mut().expect("it was just invoked").ok = Some(ok);
            }
            Call::Delta(_) => self.history.deltas.last_mut().expect("it was just invoked").is_ok = true,
            Call::Read { is_final } if self.options.workload.is_counter() => {
                let value = text(reply.body.value).parse().ok();
                self.history.totals.push(Total { node, value, is_final });
            }
            Call::Read { is_final } => {
                let shown = reply.body.messages.or(reply.body.value);
                let read = Read::new(node, invoked, ok, is_final, &text(shown));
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

    /// Sends a request and returns its answer if it has the expected type. Any other result is noted as an error.
    fn rpc(&mut self, node: usize, body: &str, expected: &str) -> Option<String> {
        self.msg_id += 1;
        let body = format!(r#"{{{body},"msg_id":{}}}"#, self.msg_id);
        let lines = self.world.request(node, node, &body);
        let is_answer = |line: &&String| {
            serde_json::from_str::<Reply<'_>>(line).is_ok_and(|reply| {
                reply.body.in_reply_to == Some(self.msg_id) && reply.body.r#type == expected
            })
        };
        if let ([_], Some(line)) = (lines.as_slice(), lines.iter().find(is_answer)) {
            return Some(line.clone());
        }
        self.history.errors.push(format!("n{node} was asked {body:.80} and answered {lines:?}"));
        None
    }
}

/// Draws the time that a message takes.
fn draw_latency(mean: Duration, dist: LatencyDist, random: &mut Random) -> Duration {
    let nanos = u64::try_from(mean.as_nanos()).expect("a latency of less than a century");
    match dist {
        LatencyDist::Constant => mean,
        LatencyDist::Uniform => Duration::from_nanos(random.between(0, 2 * nanos)),
        LatencyDist::Exponential => Duration::from_nanos(random.exponential(nanos)),
    }
}
