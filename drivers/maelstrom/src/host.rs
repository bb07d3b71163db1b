//! Maelstrom's protocol as a sans-IO state machine: each call takes a line and a time, and returns lines.
//!
//! The call that handles a request also produces its response, unless the request needs the registers. Other
//! messages get no response.

use bruit_core::{ConfigError, ElectionMode, Node, Time};

use crate::lin_kv::{Backend, Server};
use crate::member::Member;
use crate::message::{self, Code, DATAGRAM, Message, RequestError, Response};
use crate::output::Output;
use crate::settings::Settings;
use crate::workload::Workload;

/// A Maelstrom node as a state machine.
///
/// ```
/// use bruit_core::Time;
/// use bruit_maelstrom::{Host, Output, Preset, Settings, Workload};
///
/// let config = Preset::Latency.config();
/// let workload = Workload::Broadcast;
/// let mut host = Host::new(Settings { config, workload, epoch: 1, seed: [7; 32] })?;
/// let mut out = Output::default();
/// let init = br#"{"src":"c0","dest":"n0",
///     "body":{"type":"init","msg_id":1,"node_id":"n0","node_ids":["n0"]}}"#;
/// host.on_line(init, Time::ZERO, &mut out);
/// assert_eq!(out.lines, [r#"{"src":"n0","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}"#]);
/// # Ok::<(), bruit_core::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Host {
    settings: Settings,
    /// The member that this host runs, or `None` until `init` is received.
    member: Option<Box<Member>>,
    /// The server of all client requests, if the workload is `lin-kv`.
    lin_kv: Option<Server>,
}

impl Host {
    /// Creates a node that waits for `init`.
    ///
    /// # Errors
    ///
    /// Fails if the settings are contradictory or out of range.
    pub fn new(settings: Settings) -> Result<Self, ConfigError> {
        settings.config.validate()?;
        Ok(Self { settings, member: None, lin_kv: None })
    }

    /// Creates a node that serves the [`lin-kv`](crate::lin_kv) workload instead of `settings.workload`. All
    /// nodes are voters that grant leases. They have no disks, so they must not restart.
    ///
    /// # Errors
    ///
    /// Fails if the settings are contradictory or out of range.
    pub fn lin_kv(mut settings: Settings, backend: Backend) -> Result<Self, ConfigError> {
        settings.config.election.mode = ElectionMode::Lease;
        Ok(Self { lin_kv: Some(Server::new(backend)), ..Self::new(settings)? })
    }

    /// Handles one input line, with or without its line terminator.
    ///
    /// Any bytes are accepted: a malformed line is logged, and an unknown request gets an error response.
    pub fn on_line(&mut self, line: &[u8], now: Time, out: &mut Output) {
        if line.trim_ascii().is_empty() {
            return;
        }

        match Message::parse(line) {
            Ok(message) => self.on_message(&message, now, out),
            Err(reason) => out.log.push(format!("a line is not a message: {reason}")),
        }
        self.resume_requests(now, out);
    }

    /// Runs the timers that are due. Call it at [`next_wake`](Self::next_wake). Late and extra calls are
    /// harmless.
    pub fn on_tick(&mut self, now: Time, out: &mut Output) {
        if let Some(member) = &mut self.member {
            member.on_tick(now, out);
        }
        self.resume_requests(now, out);
    }

    /// Returns the time of the next tick, or `None` if none is scheduled.
    #[must_use]
    pub fn next_wake(&self) -> Option<Time> {
        self.member.as_ref().and_then(|member| member.next_wake())
    }

    /// Returns the bruit node, or `None` before `init`.
    #[must_use]
    pub fn node(&self) -> Option<&Node> {
        self.member.as_ref().map(|member| member.node())
    }

    /// Continues the client requests that were waiting for the node.
    fn resume_requests(&mut self, now: Time, out: &mut Output) {
        let Some(member) = &mut self.member else { return };
        match &mut self.lin_kv {
            Some(server) => server.poll(member, now, out),
            None => member.submit_waiting(now, out),
        }
    }

    fn on_message(&mut self, message: &Message<'_>, now: Time, out: &mut Output) {
        let kind: Option<String> = message.field("type");
        if message.is_reply(kind.as_deref()) {
            return out.log.push(format!("{} sent a reply, but nothing was asked", message.src));
        }

        let response = match (kind.as_deref(), &mut self.member) {
            (Some("init"), _) => self.on_init(message, now, out),
            (Some(kind), Some(member)) => {
                member.start(now, out);
                if member.is_node(&message.src) {
                    return Self::on_peer(member, kind, message, now, out);
                }
                if let Some(server) = &mut self.lin_kv {
                    return server.on_request(member, kind, message, now, out);
                }
                Self::on_request(member, self.settings.workload, kind, message, now, out)
            }
            // Drop a datagram that arrives before this node's `init`. The sender will retransmit it.
            (Some(DATAGRAM), None) => return,
            (None, _) => Err(RequestError::malformed("the body has no type")),
            (Some(_), None) => Err(RequestError::new(Code::TemporarilyUnavailable, "init must come first")),
        };
        self.reply(message, response, out);
    }

    fn on_init(
        &mut self,
        message: &Message<'_>,
        now: Time,
        out: &mut Output,
    ) -> Result<Response, RequestError> {
        let name: Option<String> = message.field("node_id");
        let name = name.ok_or_else(|| RequestError::malformed("init needs node_id, a string"))?;
        let nodes: Option<Vec<String>> = message.field("node_ids");
        let nodes = nodes.ok_or_else(|| RequestError::malformed("init needs node_ids, a list of strings"))?;

        match &self.member {
            None => {
                let member = Member::new(&self.settings, name, &nodes, now);
                let mut member = member.map_err(|error| RequestError::malformed(error.to_string()))?;
                if self.lin_kv.is_some() {
                    member.name_voters(&nodes, now, out)?;
                }
                self.member = Some(Box::new(member));
                Ok(("init_ok", None))
            }
            Some(member) if member.name() == name => Ok(("init_ok", None)),
            Some(member) => Err(RequestError::malformed(format!("this node is already {}", member.name()))),
        }
    }

    /// Handles a message from another node. Anything other than a datagram is only logged. Sends no Maelstrom
    /// reply.
    fn on_peer(member: &mut Member, kind: &str, message: &Message<'_>, now: Time, out: &mut Output) {
        let data: Option<String> = message.field("data");
        match data {
            Some(data) if kind == DATAGRAM => member.on_datagram(&message.src, &data, now, out),
            _ => out.log.push(format!("{} sent {kind:?}, which nodes do not send", message.src)),
        }
    }

    fn on_request(
        member: &mut Member,
        workload: Workload,
        kind: &str,
        message: &Message<'_>,
        now: Time,
        out: &mut Output,
    ) -> Result<Response, RequestError> {
        let required =
            |key| message.raw(key).ok_or_else(|| RequestError::malformed(format!("{kind} has no {key}")));

        match kind {
            "echo" => Ok(("echo_ok", Some(("echo", required("echo")?.to_owned())))),
            "generate" => Ok(("generate_ok", Some(("id", message::quote(&member.unique_id()))))),
            // The core chooses its own neighbours, so the topology is not needed.
            "topology" => Ok(("topology_ok", None)),
            "broadcast" => {
                member.broadcast(required("message")?, now, out)?;
                Ok(("broadcast_ok", None))
            }
            "add" if workload == Workload::GSet => {
                member.add_element(required("element")?, now, out)?;
                Ok(("add_ok", None))
            }
            "add" if workload.is_counter() => {
                let delta = required("delta")?.parse::<i64>().ok();
                let delta = delta.filter(|delta| *delta >= 0 || workload == Workload::PnCounter);
                let delta =
                    delta.ok_or_else(|| RequestError::malformed("delta is no number for this counter"))?;
                member.add_delta(delta, now, out)?;
                Ok(("add_ok", None))
            }
            "add" => Err(RequestError::new(
                Code::NotSupported,
                "start the node with --workload g-set, g-counter or pn-counter",
            )),
            "write" | "cas" => {
                Err(RequestError::new(Code::NotSupported, "start the node with --workload lin-kv"))
            }
            "read" => Ok(("read_ok", Some(read(member, workload)))),
            other => Err(RequestError::new(
                Code::NotSupported,
                format!("this node does not know {}", message::quote(other)),
            )),
        }
    }

    fn reply(&self, message: &Message<'_>, response: Result<Response, RequestError>, out: &mut Output) {
        let local_name = self.member.as_ref().map(|member| member.name()).or(message.dest.as_deref());
        let Some(local_name) = local_name else {
            return out.log.push(format!(
                "{} sent a request without dest before init; it cannot be answered",
                message.src
            ));
        };

        out.lines.push(message.caller().reply(local_name, &response));
    }
}

/// Returns the field name and the JSON value of a read response.
fn read(member: &Member, workload: Workload) -> (&'static str, String) {
    match workload {
        Workload::GSet => ("value", member.elements()),
        Workload::GCounter | Workload::PnCounter => ("value", member.total().to_string()),
        Workload::Broadcast | Workload::Echo | Workload::UniqueIds => ("messages", member.values()),
    }
}

#[cfg(test)]
mod tests;
