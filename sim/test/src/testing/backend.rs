//! Performs the I/O of an application's callback in the simulator.

use core::net::SocketAddr;
use std::collections::VecDeque;

use bruit_core::app::{Backend, NodeSlot, Port, Random};
use bruit_core::{Answer, Command, Event, NodeId, Notice, Rejected, Time};

use super::busy_loops::Effects;
use crate::process::engine::Output;
use crate::process::{Io, NodeOutputs};

const UNDELIVERABLE: &str = "a host would not deliver a datagram that this test has sent to a member's address: it \
                             was too long, or the sender did not know that member yet; see `Context::send`";

pub(super) struct SimBackend<'a> {
    pub(super) io: Io<'a>,
    pub(super) now: Time,
    /// The node's outputs that have not yet been delivered to the application.
    pub(super) outputs: &'a mut NodeOutputs,
    pub(super) effects: &'a Effects,
    /// False while commands of `App::start` wait for the join. They have their ids, which only the node can
    /// honour.
    pub(super) may_intercept: bool,
}

impl SimBackend<'_> {
    pub(super) fn drive(&mut self, node: &mut NodeSlot, event: Event<'_>) {
        let node = node.as_mut().expect("the simulator never takes the node");
        let queued = self.outputs.notices.len();
        self.io.drive_collecting(node, event, self.now, Some(self.outputs));
        self.effects.add_notices(self.outputs.notices.len() - queued);

        for notice in self.outputs.notices.range_mut(queued..) {
            if let Some((result, rare)) = self.io.host.rare_results.replace(notice, node) {
                self.io.report_injection(result);
                *notice = rare;
            }
        }

        // The application responds to its queries itself, as it does in production.
        self.io.engine.delivered_queries.clear();
    }

    /// Answers a command with a rare result, if one is due.
    fn intercept(&mut self, command: &Command, node: &NodeSlot) -> Option<Result<Answer, Rejected>> {
        let node = node.as_deref().filter(|_| self.may_intercept)?;
        let rare = self.io.host.rare_results.intercept(command, node)?;
        self.io.report_injection(rare.result);

        self.effects.add_notices(rare.notice.iter().len());
        self.outputs.notices.extend(rare.notice);
        Some(rare.answer)
    }
}

impl Backend for SimBackend<'_> {
    fn command(&mut self, node: &mut NodeSlot, command: Command) -> Result<Answer, Rejected> {
        if let Some(answer) = self.intercept(&command, node) {
            return answer;
        }

        if let Command::Register(request) | Command::RegisterWithin { request, .. } = &command {
            self.io.engine.outputs.record(|| Output::RegisterRequested(request.clone()));
        }
        let is_broadcast = matches!(command, Command::Broadcast(_));
        self.drive(node, Event::Command(command));

        let result = self.outputs.answer.take().expect("every command has an immediate result");
        if is_broadcast && matches!(result, Err(Rejected::Busy { .. })) {
            self.effects.add_back_pressure();
        }
        result
    }

    fn notices(&mut self) -> &mut VecDeque<Notice<'static>> {
        &mut self.outputs.notices
    }

    fn token_time(&self) -> Option<Time> {
        Some(self.now)
    }

    fn wall_nanos(&self) -> u64 {
        self.io.host.wall.nanos(self.io.now, self.io.host.boots)
    }

    fn warn(&mut self, text: String) {
        self.io.engine.app_warnings.insert(text);
    }

    fn send(
        &mut self,
        node: &mut NodeSlot,
        port: Port,
        to: SocketAddr,
        member: Option<NodeId>,
        bytes: &[u8],
    ) {
        if let Some(id) = member.filter(|id| node.as_ref().is_some_and(|node| node.id() != *id)) {
            // A congested node sheds the datagram, which the application experiences as a loss.
            let _ = self.command(node, Command::SendDatagram { to: id, port: port.0, bytes: bytes.to_vec() });
            return;
        }

        if member.is_none() && self.io.network.owner(to, self.io.addresses).is_some() {
            self.warn(UNDELIVERABLE.to_owned());
        }
        self.io.send(port, to, bytes);
    }

    fn write(&mut self, file: String, bytes: Vec<u8>) {
        self.io.write(file, bytes);
    }

    fn read(&self, file: &str) -> Option<&[u8]> {
        self.io.read(file)
    }

    fn random(&mut self) -> &mut Random {
        self.io.random()
    }

    fn note(&mut self, text: String) {
        self.io.note(text);
    }
}
