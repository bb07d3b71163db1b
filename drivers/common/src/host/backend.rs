//! Performs the I/O of an application's callback on a real driver.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use bruit_core::app::{Backend, Context, Index, NodeSlot, Port, Random};
use bruit_core::{Answer, Command, Event, Notice, Outbox, Rejected, Time};

use super::files::Files;
use super::outlet::Outlet;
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
}

impl Resources {
    /// Lends the driver's node to a context, and calls `f` with it.
    pub(super) fn with_context<R>(
        &mut self,
        driver: &mut Driver,
        out: &mut Outbox,
        wake: &mut Option<Time>,
        f: impl FnOnce(&mut Context<'_>) -> R,
    ) -> R {
        let now = driver.clock().now();
        let mut node = driver.node.0.take();
        let mut backend = HostBackend { driver, out, resources: self, failure: None };
        let mut cx = Context::new(&mut node, &mut backend, Index(0), now, wake);
        let result = panic::catch_unwind(AssertUnwindSafe(|| f(&mut cx)));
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

    fn send(&mut self, port: Port, to: SocketAddr, bytes: &[u8]) {
        if self.resources.outlet.send(port, to, bytes).is_err() {
            tracing::warn!(target: "bruit::app", %to, "datagram dropped: the queue is full; call `poll_transmit`");
        }
    }

    fn write(&mut self, file: String, bytes: Vec<u8>) {
        match &self.resources.files {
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

    fn note(&mut self, text: String) {
        tracing::info!(target: "bruit::app", "{}", harmless(&text));
    }
}
