//! The process type that combines an application with its node.

use core::any::type_name;
use core::fmt;
use core::ops::Deref;
use std::sync::Arc;

use bruit_core::app::{App, AppState, Context, NodeSlot};
use bruit_core::{Event, Node, Notice, Phase, Time};

use super::backend::SimBackend;
use super::busy_loops::{Effects, Reactions, Wakes};
use crate::base::{Index, Purpose, Random};
use crate::faults::app::FILLER_TOPIC;
use crate::faults::fuzzed::Scripts;
use crate::kernel::Cluster;
use crate::process::{Input, Io, NodeOutputs, Process};

/// The function that simulates a client request.
pub(super) type Workload<A> = Arc<dyn Fn(&mut A, &mut Context<'_>) + Send + Sync>;

/// A [`Process`] that combines an application with its node. `Hosted` dereferences to the application.
pub struct Hosted<A> {
    app: A,
    node: NodeSlot,
    outputs: NodeOutputs,
    state: AppState,
    wakes: Wakes,
    workload: Option<Workload<A>>,
    scripts: Arc<Scripts>,
}

impl<A> Hosted<A> {
    /// Combines an application with a node.
    pub fn new(app: A, node: Node) -> Self {
        Self {
            app,
            node: Some(Box::new(node)),
            outputs: NodeOutputs::default(),
            state: AppState::default(),
            wakes: Wakes::NONE,
            workload: None,
            scripts: Arc::default(),
        }
    }

    pub(super) fn with(self, workload: Option<Workload<A>>, scripts: Arc<Scripts>) -> Self {
        Self { workload, scripts, ..self }
    }

    /// Queues the notices that the node has emitted before this application existed.
    pub(super) fn with_notices(mut self, notices: &[Notice<'static>]) -> Self {
        self.outputs.notices.extend(notices.iter().cloned());
        self
    }

    fn drive(&mut self, event: Event<'_>, now: Time, io: &mut Io<'_>) {
        let effects = &Effects::default();
        SimBackend { io: io.reborrow(), now, outputs: &mut self.outputs, effects, may_intercept: false }
            .drive(&mut self.node, event);
    }
}

impl<A: fmt::Debug> fmt::Debug for Hosted<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.app.fmt(f)
    }
}

impl<A> Deref for Hosted<A> {
    type Target = A;

    fn deref(&self) -> &A {
        &self.app
    }
}

impl<A: App> Hosted<A> {
    /// Calls the application, and then delivers the node's pending notices to it.
    fn call(&mut self, now: Time, io: &mut Io<'_>, f: impl FnOnce(&mut A, &mut Context<'_>)) {
        let Self { app, node, outputs, state, .. } = self;
        let index = io.me();
        let effects = &Effects::default();
        effects.add_notices(outputs.notices.len());

        let may_intercept = !state.has_deferred_commands();
        let mut backend = SimBackend { io: io.reborrow(), now, outputs, effects, may_intercept };
        let mut cx = Context::new(node, &mut backend, index, now, state);
        f(app, &mut cx);

        let mut reactions = Reactions::new(effects);
        while let Some(notice) = cx.next_notice() {
            reactions.watch(type_name::<A>(), notice, |notice| {
                if !matches!(&notice, Notice::Delivered { topic, .. } if topic == FILLER_TOPIC) {
                    cx.deliver(notice, app);
                }
            });
        }

        let has_left = matches!(cx.node().phase(), Phase::Idle | Phase::Left | Phase::Ended);
        if has_left && io.host.shutdown.is_some() && !io.is_writing() {
            io.exit();
        }
    }

    fn tick(&mut self, now: Time, io: &mut Io<'_>) {
        self.drive(Event::Tick, now, io);
        if self.state.wake.is_none_or(|wake| wake > now) {
            return self.call(now, io, |_, _| {});
        }

        self.state.wake = None;
        self.wakes.count(now, type_name::<A>());
        self.call(now, io, A::wake);
    }
}

impl<A: App> Process for Hosted<A> {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        match input {
            Input::Start => self.call(now, io, |app, cx| cx.start(app)),
            Input::Tick => self.tick(now, io),
            Input::Datagram { from, port, bytes } if port != crate::network::BRUIT_PORT => {
                self.call(now, io, |app, cx| app.datagram(from, port, bytes, cx));
            }
            Input::Datagram { .. } | Input::Command(_) | Input::Stored { .. } => {
                let event = input.into_event().expect("these inputs are events of the node");
                self.drive(event, now, io);
                self.call(now, io, |_, _| {});
            }
        }
    }

    fn next_wake(&self) -> Option<Time> {
        self.node.as_ref()?.next_wake().into_iter().chain(self.state.wake).min()
    }

    fn node(&self) -> Option<&Node> {
        self.node.as_deref()
    }

    fn as_debug(&self) -> &dyn fmt::Debug {
        self
    }

    fn request(&mut self, number: u64, now: Time, io: &mut Io<'_>) {
        let Some(workload) = self.workload.clone() else { return };

        // Give each request its own random stream. The request then gets the same random numbers even if the
        // shrinker removes other requests.
        let script = self.scripts.get(&number).map_or(&[][..], Vec::as_slice);
        let random = Random::of(io.seed, Purpose::Request, number).with_script(script);
        let before = io.host.random.replace(Box::new(random));
        self.call(now, io, |app, cx| workload(app, cx));
        io.host.random = before;
    }

    fn on_shutdown_signal(&mut self, now: Time, io: &mut Io<'_>) {
        self.call(now, io, A::on_shutdown);
    }

    fn written(&mut self, file: &str, now: Time, io: &mut Io<'_>) {
        self.call(now, io, |app, cx| app.written(file, cx));
    }
}

impl<A: App> Cluster<Hosted<A>> {
    /// Returns the applications of the running and paused processes.
    pub fn apps(&self) -> impl Iterator<Item = &A> {
        self.indices().filter_map(|index| self.app(index))
    }

    /// Returns the application of a process, or `None` while the process is crashed.
    #[must_use]
    pub fn app(&self, index: Index) -> Option<&A> {
        self.process(index).map(|hosted| &**hosted)
    }
}
