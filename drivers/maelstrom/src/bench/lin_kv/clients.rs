//! The clients: they send random requests, and record the responses as a history for each key.

use std::collections::BTreeMap;

use bruit_sim::Random;
use serde_json::{Value, json};

use super::checker::{Effect, NEVER, OPERATIONS_MAX, Operation};
use crate::bench::world::World;

/// The number of clients of each node, as with Maelstrom's `--concurrency 4n`.
const CLIENTS_PER_NODE: usize = 4;
/// The number of keys in use at a time. With several keys, each stays in use long enough to span a failover.
const ACTIVE_KEYS: usize = 4;
/// The number of distinct values. It is small, so that a compare-and-set often succeeds.
const VALUES: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct History {
    /// For each key, the operations that have or may have taken effect.
    pub(super) keys: BTreeMap<usize, Vec<Operation>>,
    pub(super) invoked: usize,
    pub(super) unavailable: usize,
    pub(super) unknown: usize,
    /// Descriptions of missing, repeated and malformed responses.
    pub(super) errors: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Read,
    Write(u64),
    Cas { from: u64, to: u64 },
}

#[derive(Debug)]
struct Request {
    client: usize,
    key: usize,
    call: Call,
}

#[derive(Debug)]
pub(super) struct Clients {
    idle: Vec<usize>,
    /// The requests without a response, by message id. The id is also the logical time of the request.
    pending: BTreeMap<u64, Request>,
    /// A logical clock, which advances with each request and response.
    clock: u64,
    history: History,
}

impl Clients {
    /// Sends `init` to every node.
    pub(super) fn start(world: &mut World, node_count: usize) -> Self {
        let mut history = History::default();
        let names: Vec<String> = (0..node_count).map(|node| format!("n{node}")).collect();
        for (node, name) in names.iter().enumerate() {
            let init = json!({"type": "init", "msg_id": 0, "node_id": name, "node_ids": names});
            let lines = world.request(node, node, &init.to_string());
            if !matches!(lines.as_slice(), [line] if parse_body(line)["type"] == "init_ok") {
                history.errors.push(format!("unexpected response to init: {lines:?}"));
            }
        }

        let idle = (0..node_count * CLIENTS_PER_NODE).collect();
        Self { idle, pending: BTreeMap::new(), clock: 0, history }
    }

    /// Sends a random request from an idle client, if there is one.
    pub(super) fn send_request(&mut self, world: &mut World, random: &mut Random) {
        // Record the earlier responses first, so that the logical clock has the order of virtual time.
        self.on_responses(&world.take_replies());
        if self.idle.is_empty() {
            return;
        }

        let client = self.idle.swap_remove(random.position(self.idle.len()));
        let first_active_key = self.history.invoked / (ACTIVE_KEYS * OPERATIONS_MAX) * ACTIVE_KEYS;
        let key = first_active_key + self.history.invoked % ACTIVE_KEYS;
        let from = random.below(VALUES);
        let to = random.below(VALUES);
        let (call, mut body) = match random.below(3) {
            0 => (Call::Read, json!({"type": "read", "key": key})),
            1 => (Call::Write(to), json!({"type": "write", "key": key, "value": to})),
            _ => (Call::Cas { from, to }, json!({"type": "cas", "key": key, "from": from, "to": to})),
        };

        self.clock += 1;
        self.history.invoked += 1;
        self.pending.insert(self.clock, Request { client, key, call });
        body["msg_id"] = json!(self.clock);
        let node = client / CLIENTS_PER_NODE;
        self.on_responses(&world.request(node, node, &body.to_string()));
    }

    pub(super) fn finish(mut self, world: &World) -> History {
        self.on_responses(&world.take_replies());
        for request in self.pending.values() {
            self.history.errors.push(format!("no response to {request:?}"));
        }
        self.history
    }

    fn on_responses(&mut self, lines: &[String]) {
        for line in lines {
            if self.record(&parse_body(line)).is_none() {
                self.history.errors.push(format!("unexpected response: {line}"));
            }
        }
    }

    /// Records a response. Returns `None` if it fits no pending request.
    fn record(&mut self, body: &Value) -> Option<()> {
        let invoked = body["in_reply_to"].as_u64()?;
        let Request { client, key, call } = self.pending.remove(&invoked)?;
        self.idle.push(client);
        self.clock += 1;

        let (effect, completed) = match (call, body["type"].as_str()?, body["code"].as_u64()) {
            (Call::Read, "read_ok", _) => (Effect::Read(Some(body["value"].as_u64()?)), self.clock),
            (Call::Write(to), "write_ok", _) => (Effect::Write(to), self.clock),
            (Call::Cas { from, to }, "cas_ok", _) => (Effect::Cas { from, to }, self.clock),
            (Call::Read | Call::Cas { .. }, "error", Some(20)) => (Effect::Read(None), self.clock),
            (Call::Cas { from, .. }, "error", Some(22)) => (Effect::Mismatch(from), self.clock),
            (Call::Write(to), "error", Some(0)) => (Effect::Write(to), NEVER),
            (Call::Cas { from, to }, "error", Some(0)) => (Effect::Cas { from, to }, NEVER),
            (_, "error", Some(11)) => {
                self.history.unavailable += 1;
                return Some(());
            }
            _ => return None,
        };

        self.history.unknown += usize::from(completed == NEVER);
        self.history.keys.entry(key).or_default().push(Operation { effect, invoked, completed });
        Some(())
    }
}

fn parse_body(line: &str) -> Value {
    serde_json::from_str::<Value>(line).unwrap_or_default()["body"].clone()
}
