//! Performs the I/O of an application's callback on a real driver.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use bruit_core::app::{AppState, Backend, Context, Index, NodeSlot, Port, Random};
use bruit_core::{Answer, Command, Event, NodeId, Notice, Outbox, Rejected, Time};

use super::files::Files;
use super::outlet::{APP_TRANSMITS_MAX, Outlet, Transmit};
use crate::base::clock::calendar_nanos;
use crate::base::text::harmless;
use crate::driver::Driver;
use crate::monitoring::stop::StopReason;

/// What the application uses besides its node.
#[derive(Debug)]
pub(super) struct Resources {
    pub(super) outlet: Arc<Outlet>,
    /// `None` if the member has no state directory.
    pub(super) files: Option<Files>,
    pub(super) random: Random,
    /// The datagrams to this member's own address. They wait for the next turn, so that an echo cannot block
    /// the loop.
    pub(super) loopback: VecDeque<Transmit>,
    /// The datagrams of the current call that were shed.
    pub(super) dropped: usize,
}

impl Resources {
    /// Lends the driver's node to a context, and calls `f` with it.
    pub(super) fn with_context<R>(
        &mut self,
        driver: &mut Driver,
        out: &mut Outbox,
        state: &mut AppState,
        f: impl FnOnce(&mut Context<'_>) -> R,
    ) -> R {
        let now = driver.clock().now();
        let mut node = driver.node.0.take();
        let mut backend = HostBackend { driver, out, resources: self, failure: None, carried: 0 };
        let result = panic::catch_unwind(AssertUnwindSafe(|| {
            f(&mut Context::new(&mut node, &mut backend, Index(0), now, state))
        }));
        let failure = if result.is_err() { Some(StopReason::AppPanicked) } else { backend.failure };

        // The driver needs its node to stop, even after a panic. It already has a node that has panicked itself.
        if node.is_some() {
            driver.node.0 = node;
        }
        if failure.is_some() {
            driver.monitoring.stop_reason = failure;
            driver.persist_and_halt(out);
        }
        result.unwrap_or_else(|cause| panic::resume_unwind(cause))
    }
}

struct HostBackend<'a> {
    driver: &'a mut Driver,
    out: &'a mut Outbox,
    resources: &'a mut Resources,
    /// Why the member must stop after this callback.
    failure: Option<StopReason>,
    /// The datagrams that this call has given to the node. They reach the outlet only afterwards.
    carried: usize,
}

impl Backend for HostBackend<'_> {
    fn command(&mut self, node: &mut NodeSlot, command: Command) -> Result<Answer, Rejected> {
        self.driver.node.0 = node.take();
        let answer = self.driver.step(Event::Command(command), self.out);
        *node = self.driver.node.0.take();
        answer.expect("every command returns a result, even after a stop")
    }

    fn notices(&mut self) -> &mut VecDeque<Notice<'static>> {
        self.driver.app_notices.get_or_insert_default()
    }

    fn token_time(&self) -> Option<Time> {
        (!self.driver.is_stopped()).then(|| self.driver.clock().now())
    }

    fn wall_nanos(&self) -> u64 {
        calendar_nanos()
    }

    fn send(
        &mut self,
        node: &mut NodeSlot,
        port: Port,
        to: SocketAddr,
        member: Option<NodeId>,
        bytes: &[u8],
    ) {
        let queued = self.resources.outlet.transmits().len() + self.resources.loopback.len() + self.carried;
        let is_sent = match member {
            _ if queued >= APP_TRANSMITS_MAX => {
                tracing::warn!(target: "bruit::app", %to, "datagram dropped: the queue is full; call `poll_transmit`");
                false
            }
            Some(id) if node.as_ref().is_some_and(|node| node.id() == id) => {
                self.resources.loopback.push_back(Transmit { port, to, bytes: bytes.to_vec() });
                true
            }
            Some(id) => {
                self.carried += 1;
                self.command(node, Command::SendDatagram { to: id, port: port.0, bytes: bytes.to_vec() })
                    .is_ok()
            }
            None => self.resources.outlet.send(port, to, bytes).is_ok(),
        };
        self.resources.dropped += usize::from(!is_sent);
    }

    fn write(&mut self, file: String, bytes: Vec<u8>) {
        match &mut self.resources.files {
            Some(files) => files.write(file, bytes),
            // The application would otherwise wait for `written` forever.
            None => self.failure = Some(StopReason::NoStateDir(file)),
        }
    }

    fn read(&self, file: &str) -> Option<&[u8]> {
        self.resources.files.as_ref()?.read(file)
    }

    fn random(&mut self) -> &mut Random {
        &mut self.resources.random
    }

    fn warn(&mut self, text: String) {
        tracing::warn!(target: "bruit::app", "{}", harmless(&text));
    }

    fn note(&mut self, text: String) {
        tracing::info!(target: "bruit::app", "{}", harmless(&text));
    }
}
