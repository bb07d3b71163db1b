//! A counter under a lock: each client reads a register with the lock's fence, adds one, and writes it back.
//!
//! The clients ignore the loss of the lock, and their writes have no precondition. Only the fence protects
//! the counter.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use serde_json::{Value, json};

use super::context::{Context, lock, open_log};
use super::control;
use super::random::Random;
use crate::oracle::{AgentId, Check, CounterValue, Event, Outcome};

/// The name of both the lock and the register.
const NAME: &str = "counter";
/// Every second write also sets this register, which is too long for a datagram.
const COPY: &str = "counter/copy";
const COPY_PADDING: usize = 3_000;
/// The time after which a holder starts no further increment.
const HOLD_TIME: Duration = Duration::from_millis(300);
/// The time between a read and its write. Faults can strike there, and it limits the load.
const WORK_TIME: Duration = Duration::from_millis(100);

static NEXT_WRITE: AtomicU64 = AtomicU64::new(0);

/// Takes the lock, and increments the counter a few times.
pub(super) fn increment_under_lock(context: &Context, agent: AgentId, random: &mut Random) -> io::Result<()> {
    let request = json!({"do": "lock", "name": NAME, "try": false});
    let mut connection = control::send(context, agent, &request, Some(context.limits.progress))?;
    let fence = loop {
        if let Some(locked) = connection.read()?.get("locked") {
            break json!({"lock": NAME, "token": locked["token"]});
        }
    };

    let held = increment_for_hold_time(context, agent, &fence);
    let late_read = (held.is_ok() && random.one_in(4)).then(|| read(context, agent, &fence));
    // The release fails if the agent has restarted, which makes the late write more interesting.
    let _ = connection.send(&json!({"do": "release_lock"}));

    // Imitate a holder that was paused between its read and its write.
    if let Some(Ok(number)) = late_read {
        thread::sleep(random.duration(Duration::ZERO..WORK_TIME * 2));
        write(context, agent, &fence, number + 1)?;
    }
    while connection.read()?.get("done").is_none() {}
    held
}

fn increment_for_hold_time(context: &Context, agent: AgentId, fence: &Value) -> io::Result<()> {
    let end = context.now() + HOLD_TIME;
    while context.now() < end {
        let number = read(context, agent, fence)?;
        thread::sleep(WORK_TIME);
        write(context, agent, fence, number + 1)?;
    }
    Ok(())
}

/// Reads the counter without the lock, as the first snapshot of a watch.
pub(super) fn read_unfenced(context: &Context, agent: AgentId) -> io::Result<u64> {
    let started = context.now();
    let mut connection = connect(context, agent)?;
    connection.send(&json!({"do": "register_watch", "prefix": NAME}))?;
    connection.read()?;
    record_snapshot(context, agent, &connection.read_any()?, started)
}

fn read(context: &Context, agent: AgentId, fence: &Value) -> io::Result<u64> {
    let started = context.now();
    let mut connection = connect(context, agent)?;
    connection.send(&json!({"do": "register_list", "prefix": NAME, "limit": 2, "fence": fence}))?;
    record_snapshot(context, agent, &connection.read_any()?, started)
}

/// Checks that the counter and its copy are from one write, if that had both. Returns the count.
fn record_snapshot(
    context: &Context,
    agent: AgentId,
    response: &Value,
    started: Duration,
) -> io::Result<u64> {
    let Some(rows) = response["ok"]["registers"].as_array() else {
        return Err(log_refusal(context, agent, response));
    };
    let value_at = |index: usize| parse(rows.get(index)?["value"]["text"].as_str()?.trim_end());

    let value = value_at(0);
    if !rows.is_empty() && value.is_none_or(|value| has_copy(value) && value_at(1) != Some(value)) {
        context.add_finding(Check::CorruptData, format!("{agent} returned a corrupt counter: {response}"));
        return Err(log_refusal(context, agent, response));
    }

    context.record(Event::CounterRead { agent, value, started });
    Ok(value.map_or(0, |value| value.number))
}

const fn has_copy(value: CounterValue) -> bool {
    value.write % 2 == 1
}

/// Writes the counter, and fails unless the write is acknowledged.
fn write(context: &Context, agent: AgentId, fence: &Value, number: u64) -> io::Result<()> {
    let mut connection = connect(context, agent)?;
    let value = CounterValue { number, write: NEXT_WRITE.fetch_add(1, Ordering::Relaxed) };
    let text = format!("{number} {}", value.write);
    let request = if has_copy(value) {
        // If the deletion of the prefix were visible on its own, the counter would start again.
        let writes = json!([
            {"key": NAME, "prefix": true, "value": null},
            {"key": "absent", "check": true, "expect": ""},
            {"key": NAME, "value": {"text": text}},
            {"key": COPY, "value": {"text": format!("{text:COPY_PADDING$}")}},
        ]);
        json!({"do": "register_write", "writes": writes, "fence": fence})
    } else {
        json!({"do": "register_put", "key": NAME, "value": {"text": text}, "fence": fence})
    };

    lock(&context.increments).begin()?;
    context.record(Event::IncrementStarted(value));
    let response = connection.send(&request).and_then(|()| connection.read_any()).unwrap_or_default();
    let outcome = match response["code"].as_str() {
        None if response["ok"].get("register_written").is_some() => Outcome::Acknowledged,
        None | Some("outcome_unknown") => Outcome::Unknown,
        Some("fenced") => Outcome::Fenced,
        Some(_) => Outcome::Refused,
    };
    context.record(Event::IncrementEnded { agent, value, outcome });
    lock(&context.increments).in_flight -= 1;

    if outcome == Outcome::Acknowledged { Ok(()) } else { Err(log_refusal(context, agent, &response)) }
}

/// Opens a connection on which refusals have codes.
fn connect(context: &Context, agent: AgentId) -> io::Result<control::Connection> {
    let mut connection =
        control::send(context, agent, &json!({"do": "hello"}), Some(context.limits.progress))?;
    connection.read()?;
    Ok(connection)
}

fn parse(text: &str) -> Option<CounterValue> {
    let (number, write) = text.split_once(' ')?;
    Some(CounterValue { number: number.parse().ok()?, write: write.parse().ok()? })
}

/// Logs a refusal, which may later explain a lack of progress, and returns it as an error.
fn log_refusal(context: &Context, agent: AgentId, response: &Value) -> io::Error {
    let line = format!("{:7.1}s  {agent} {response}\n", context.now().as_secs_f64());
    let _ = open_log(&context.dir.join("counter.log")).and_then(|mut log| log.write_all(line.as_bytes()));
    io::Error::other(line)
}
