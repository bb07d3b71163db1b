//! A client of the agent's control socket.

use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::Value;

use super::context::Context;
use crate::oracle::AgentId;

#[derive(Debug)]
pub(super) struct Connection(BufReader<UnixStream>);

/// Sends a request on a new connection. `timeout` limits the wait for each response.
pub(super) fn send(
    context: &Context,
    agent: AgentId,
    request: &Value,
    timeout: Option<Duration>,
) -> io::Result<Connection> {
    let stream = UnixStream::connect(context.path(agent, "sock"))?;
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;

    let mut connection = Connection(BufReader::new(stream));
    connection.send(request)?;
    Ok(connection)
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

impl Connection {
    pub(super) fn send(&mut self, request: &Value) -> io::Result<()> {
        self.0.get_mut().write_all(format!("{request}\n").as_bytes())
    }

    /// Returns the content of the next response. A refusal and a closed connection are errors.
    pub(super) fn read(&mut self) -> io::Result<Value> {
        let mut response = self.read_any()?;
        response.get_mut("ok").map(Value::take).ok_or_else(|| io::Error::other(response.to_string()))
    }

    /// Returns the whole next response, even if it is a refusal.
    pub(super) fn read_any(&mut self) -> io::Result<Value> {
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line)?;

            // An administrative request reports what it waits for.
            let response: Value = serde_json::from_str(&line)?;
            if response["ok"]["note"].is_null() {
                return Ok(response);
            }
        }
    }
}
