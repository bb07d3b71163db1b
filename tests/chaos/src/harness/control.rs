//! A client of the agent's control socket.

use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::Value;

use super::context::Context;
use crate::oracle::AgentId;

#[derive(Debug)]
pub(super) struct Responses(BufReader<UnixStream>);

/// Sends a request on a new connection. `timeout` limits the wait for each response.
pub(super) fn send(
    context: &Context,
    agent: AgentId,
    request: &Value,
    timeout: Option<Duration>,
) -> io::Result<Responses> {
    let mut stream = UnixStream::connect(context.path(agent, "sock"))?;
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    Ok(Responses(BufReader::new(stream)))
}

/// Sends a request and returns the first response.
pub(super) fn call(
    context: &Context,
    agent: AgentId,
    request: &Value,
    timeout: Duration,
) -> io::Result<Value> {
    send(context, agent, request, Some(timeout))?.read()
}

impl Responses {
    /// Returns the content of the next response. A refusal and a closed connection are errors.
    pub(super) fn read(&mut self) -> io::Result<Value> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let mut response: Value = serde_json::from_str(&line)?;
        response.get_mut("ok").map(Value::take).ok_or_else(|| io::Error::other(line))
    }
}
