//! The load: for each agent, one thread for each kind of operation.
//!
//! Faults make requests fail all the time, so a thread ignores errors and tries again. The oracle's time
//! limits detect an operation that keeps failing.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use serde_json::{Value, json};

use super::context::{Context, lock, open_log};
use super::random::Random;
use super::{control, counter, payload};
use crate::oracle::{AgentId, Check, Event, SHARED_LOCKS, Table, Time, WriteKind};

const TIMEOUT: Duration = Duration::from_secs(25);
const QUERY_WITHIN_MS: u64 = 10_000;
/// The size of the messages that fill the broadcast caches. It is smaller than the longest KV value, so that
/// caching such a value must evict several messages.
const FLOOD_MESSAGE_BYTES: usize = 8 * 1024;
/// The number of replicated keys above which the load generator overwrites and deletes the oldest keys.
const LIVE_KEYS_TARGET: usize = 60;
/// The exit code of `bruit lock` after it has lost the lock.
const LOCK_LOST: i32 = 143;

static NEXT_WRITE: AtomicU64 = AtomicU64::new(0);

struct Worker {
    context: Arc<Context>,
    agent: AgentId,
    random: Random,
}

type Operation = fn(&mut Worker) -> io::Result<()>;

/// The operations of the load generator, each with the mean pause between its runs in milliseconds.
const OPERATIONS: [(Operation, u64); 11] = [
    (Worker::write, 2000),
    (Worker::list, 3000),
    (Worker::check_health, 3000),
    (Worker::broadcast, 700),
    (Worker::listen, 200),
    (Worker::query, 4000),
    (|worker| worker.contend(SHARED_LOCKS[0]), 300),
    (|worker| worker.contend(SHARED_LOCKS[1]), 300),
    (Worker::hold_private_lock, 500),
    (|worker| counter::increment_under_lock(&worker.context, worker.agent, &mut worker.random), 300),
    (Worker::read_counter, 1000),
];

/// Starts the threads. They run until the process exits.
pub(super) fn start(context: &Arc<Context>) {
    let flood = (flooder(context), (Worker::flood as Operation, 15));
    let workers = context.agent_ids().flat_map(|agent| OPERATIONS.map(|operation| (agent, operation)));

    for (stream, (agent, (operation, pause_ms))) in (1..).zip(workers.chain([flood])) {
        let mut worker =
            Worker { context: Arc::clone(context), agent, random: Random::new(context.seed, stream) };
        let pause = Duration::from_millis(pause_ms);
        thread::spawn(move || {
            loop {
                thread::sleep(worker.random.duration(pause / 2..pause * 3 / 2));
                let _ = operation(&mut worker);
            }
        });
    }
}

/// Returns the agent that sends bulk messages to fill the broadcast caches. Its messages are exempt from the
/// exactly-once check, because a full cache protects only the last messages of each sender.
fn flooder(context: &Context) -> AgentId {
    AgentId(context.agents - 1)
}

impl Worker {
    fn call(&self, request: &Value) -> io::Result<Value> {
        control::call(&self.context, self.agent, request, TIMEOUT)
    }

    fn agent_named(&self, name: &Value) -> Option<AgentId> {
        self.context.agent_ids().find(|agent| name.as_str() == Some(&agent.to_string()))
    }

    fn report_corruption(&self, kind: &str, content: &Value) {
        let content = content.to_string();
        self.context.add_finding(
            Check::CorruptData,
            format!("{} returned a corrupt {kind}: {content:.200}", self.agent),
        );
    }

    fn write(&mut self) -> io::Result<()> {
        // Check that the agent responds, so that the oracle does not accumulate writes that cannot succeed.
        self.call(&json!({"do": "pending"}))?;
        if !self.context.writes_enabled.load(Ordering::Relaxed) {
            return Ok(());
        }

        let (key, write, kind) = self.begin_write();
        let value = (kind == WriteKind::Put).then(|| json!({"text": payload::encode(write)}));
        let started = self.context.now();
        self.call(&json!({"do": "kv_write", "writes": [{"key": key.to_string(), "value": value}]}))?;
        self.context.record(Event::WriteConfirmed { agent: self.agent, key, write, started });
        Ok(())
    }

    /// Chooses a write and records it while holding the oracle's mutex, so that no other thread chooses the
    /// same key.
    fn begin_write(&mut self) -> (u64, u64, WriteKind) {
        let mut oracle = self.context.oracle();
        let write = NEXT_WRITE.fetch_add(1, Ordering::Relaxed);

        // Some keys are never written again, and must survive the whole run.
        let keys: Vec<_> =
            oracle.ledger.replicated_keys(self.context.agents).filter(|key| key % 16 != 1).collect();
        let (key, kind) = match self.random.pick(0..4) {
            0 | 1 if keys.len() > LIVE_KEYS_TARGET => (keys[0], WriteKind::Delete),
            2 if keys.len() > LIVE_KEYS_TARGET => (keys[0], WriteKind::Put),
            _ => (write, WriteKind::Put),
        };

        oracle.record(self.context.now(), Event::WriteStarted { key, write, kind });
        (key, write, kind)
    }

    fn list(&mut self) -> io::Result<()> {
        let started = self.context.now();
        let response = self.call(&json!({"do": "kv_list", "prefix": ""}))?;
        let entries = response["kv_entries"].as_array().ok_or(io::ErrorKind::InvalidData)?;

        let decode = |entry: &Value| {
            Some((entry["key"].as_str()?.parse().ok()?, payload::decode(entry["value"]["text"].as_str()?)?))
        };
        match entries.iter().map(|entry| decode(entry).ok_or(entry)).collect::<Result<Table, _>>() {
            Ok(table) => self.context.record(Event::Listed { agent: self.agent, table, started }),
            Err(entry) => self.report_corruption("KV entry", entry),
        }
        Ok(())
    }

    fn read_counter(&mut self) -> io::Result<()> {
        counter::read_unfenced(&self.context, self.agent)?;
        Ok(())
    }

    fn check_health(&mut self) -> io::Result<()> {
        if self.call(&json!({"do": "health"}))?["health"]["healthy"] == true {
            self.context.record(Event::Healthy(self.agent));
        }
        Ok(())
    }

    fn broadcast(&mut self) -> io::Result<()> {
        let micros = self.context.now().as_micros().try_into().map_err(io::Error::other)?;
        self.call(
            &json!({"do": "broadcast", "topic": "checked", "payload": {"text": payload::encode(micros)}}),
        )?;
        if self.agent != flooder(&self.context) {
            self.context.record(Event::Sent { sender: self.agent, message: Time::from_micros(micros) });
        }
        Ok(())
    }

    fn flood(&mut self) -> io::Result<()> {
        if *lock(&self.context.flood_bytes) > 0 {
            let payload = json!({"text": "x".repeat(FLOOD_MESSAGE_BYTES)});
            self.call(&json!({"do": "broadcast", "topic": "flood", "payload": payload}))?;
            self.context.oracle().report.count("broadcasts of 8 KiB that fill the caches");
            let mut remaining = lock(&self.context.flood_bytes);
            *remaining = remaining.saturating_sub(FLOOD_MESSAGE_BYTES);
        }
        Ok(())
    }

    fn listen(&mut self) -> io::Result<()> {
        let request = json!({"do": "listen", "topic": "checked"});
        let mut responses = control::send(&self.context, self.agent, &request, None)?;

        loop {
            let response = responses.read()?;
            if response.get("listening").or(response.get("missed")).is_some() {
                self.context.record(Event::Listening(self.agent));
            }

            let Some(delivered) = response.get("delivered") else { continue };
            let number = delivered["payload"]["text"].as_str().and_then(payload::decode);
            match (number.map(Time::from_micros), self.agent_named(&delivered["name"])) {
                (Some(message), Some(sender)) => {
                    self.context.record(Event::Delivered { sender, receiver: self.agent, message });
                }
                // The sender's name is not known yet, so the delivery cannot be attributed. Record a new
                // subscription, so that the oracle does not report the message as missing.
                (Some(_), None) => self.context.record(Event::Listening(self.agent)),
                (None, _) => self.report_corruption("broadcast", delivered),
            }
        }
    }

    fn query(&mut self) -> io::Result<()> {
        let started = self.context.now();
        let payload = json!({"text": started.as_micros().to_string()});
        let mut request =
            json!({"name": "echo", "payload": payload, "zone": "", "tags": {}, "within_ms": QUERY_WITHIN_MS});

        // Half of the queries are direct queries.
        if started.as_micros().is_multiple_of(2) {
            let members: Vec<String> = self.context.agent_ids().map(|agent| agent.to_string()).collect();
            request = json!({"do": "query_to", "members": members, "query": request});
        } else {
            request["do"] = json!("query");
        }

        let mut responses = control::send(&self.context, self.agent, &request, Some(TIMEOUT))?;
        let mut responders = BTreeSet::new();
        loop {
            let response = responses.read()?;
            if response.get("query_ended").is_some() {
                self.context.record(Event::QueryEnded { requester: self.agent, responders, started });
                return Ok(());
            }

            match response["answered"].get("answer") {
                Some(answer) if *answer == payload => {
                    responders.extend(self.agent_named(&response["answered"]["member"]))
                }
                Some(_) => self.report_corruption("query response", &response),
                None => {}
            }
        }
    }

    fn contend(&mut self, name: &str) -> io::Result<()> {
        let hold = self.random.duration(Duration::from_millis(200)..Duration::from_millis(1500));
        // After a failover, the new leader keeps an existing lock reserved for a whole number of lease
        // durations. These TTLs make that number one, two and three.
        let tenths = [7, 14, 21][self.random.pick(0..3)];
        let ttl = self.random.one_in(2).then_some(self.context.limits.lease * tenths / 10);
        self.run_job(name, hold, ttl.map(|ttl| ttl.max(self.context.preset.ttl_min())))
    }

    /// Holds a lock for long enough that it must be renewed.
    fn hold_private_lock(&mut self) -> io::Result<()> {
        self.run_job(&format!("private-{}", self.agent), self.context.limits.lease * 10, None)
    }

    fn run_job(&mut self, name: &str, hold: Duration, ttl: Option<Duration>) -> io::Result<()> {
        let context = &self.context;
        let agent = self.agent;
        if context.other_voters.contains(&agent) {
            return Ok(());
        }

        let mut clients = lock(&context.clients[agent.0]);
        let Some(binary) = &clients.binary else { return Ok(()) };

        let mut command = Command::new(binary);
        command.args(["lock", name, "--control"]).arg(context.path(agent, "sock"));
        command.args(ttl.map(|ttl| format!("--ttl={}ms", ttl.as_millis())));
        command.arg("--").arg(&context.program).arg("job").arg(&context.dir);
        command.args([agent.0.to_string(), hold.as_millis().to_string()]);
        command.arg(ttl.unwrap_or(context.limits.default_ttl()).as_millis().to_string());
        if self.random.one_in(2) {
            command.arg("--ignore-sigterm");
        }
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(open_log(&context.path(agent, "locks.log"))?);

        let mut child = context.children.spawn(&mut command)?;
        clients.pids.push(child.id());
        drop(clients);

        let status = child.wait();
        lock(&context.clients[agent.0]).pids.retain(|&pid| pid != child.id());
        let code = status?.code();

        if ttl.is_some() && code == Some(0) {
            context.oracle().report.count("jobs that completed with a short TTL");
        }
        if code == Some(LOCK_LOST) {
            context.record(Event::LockLost { agent, lock: name.to_owned() });
        }
        Ok(())
    }
}
