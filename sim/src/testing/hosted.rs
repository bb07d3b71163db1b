//! An application with its node, as a process of the simulator.

use core::any::type_name;
use core::fmt;
use core::ops::Deref;
use core::time::Duration;
use std::sync::Arc;

use bruit_core::{Event, Node, Phase, Time};

use super::app::{App, Context};
use crate::base::{Index, Purpose, Random};
use crate::faults::app::FILLER_TOPIC;
use crate::kernel::Cluster;
use crate::process::{Heard, Input, Io, Process};

/// An application may be woken so often in a moment.
const WAKES_MAX: u32 = 10_000;
const MOMENT: Duration = Duration::from_millis(1);
/// What is said of one that wants more.
pub(super) const RESTLESS: &str = "keeps requesting an immediate wake-up";

/// What a client asks of an application.
pub(super) type Workload<A> = Arc<dyn Fn(&mut A, &mut Context<'_>) + Send + Sync>;

/// A [`Process`] that combines an application with its node. `Hosted` dereferences to the application.
pub struct Hosted<A> {
    app: A,
    node: Node,
    heard: Heard,
    /// The time at which the application wants to be woken.
    wake: Option<Time>,
    /// A moment, and how often it was woken in it.
    woken: (Time, u32),
    workload: Option<Workload<A>>,
}

impl<A> Hosted<A> {
    /// Combines an application with a node.
    pub fn new(app: A, node: Node) -> Self {
        Self { app, node, heard: Heard::default(), wake: None, woken: (Time::ZERO, 0), workload: None }
    }

    pub(super) fn with(self, workload: Option<Workload<A>>) -> Self {
        Self { workload, ..self }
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
    /// Calls the application, and then lets it hear what its node has said.
    fn call(&mut self, now: Time, io: &mut Io<'_>, f: impl FnOnce(&mut A, &mut Context<'_>)) {
        let Self { app, node, heard, wake, .. } = self;
        let mut cx = Context { node, io: io.reborrow(), now, heard, wake };
        f(app, &mut cx);
        while let Some(notice) = cx.heard.notices.pop_front() {
            if !matches!(&notice, bruit_core::Notice::Delivered { topic, .. } if topic == FILLER_TOPIC) {
                app.notice(notice, &mut cx);
            }
        }

        let has_left = matches!(self.node.phase(), Phase::Idle | Phase::Left | Phase::Ended);
        if has_left && io.host.shutdown.is_some() && !io.is_writing() {
            io.exit();
        }
    }

    /// Ends a run that would go on without end, because time does not.
    fn count_wake(&mut self, now: Time) {
        if now.since(self.woken.0) >= MOMENT {
            self.woken = (now, 0);
        }
        self.woken.1 += 1;
        assert!(
            self.woken.1 <= WAKES_MAX,
            "{} {RESTLESS}: {WAKES_MAX} times in {MOMENT:?} (`Context::wake_in`)",
            type_name::<A>()
        );
    }

    fn tick(&mut self, now: Time, io: &mut Io<'_>) {
        io.drive_for(&mut self.node, Event::Tick, now, Some(&mut self.heard));
        if self.wake.is_none_or(|wake| wake > now) {
            return self.call(now, io, |_, _| {});
        }
        self.wake = None;
        self.count_wake(now);
        self.call(now, io, A::wake);
    }
}

impl<A: App> Process for Hosted<A> {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        match input {
            Input::Start => self.call(now, io, A::start),
            Input::Tick => self.tick(now, io),
            Input::Datagram { from, port, bytes } if port != crate::BRUIT_PORT => {
                self.call(now, io, |app, cx| app.datagram(from, port, bytes, cx));
            }
            Input::Datagram { .. } | Input::Command(_) | Input::Stored { .. } => {
                let event = input.into_event().expect("the others are for the node");
                io.drive_for(&mut self.node, event, now, Some(&mut self.heard));
                self.call(now, io, |_, _| {});
            }
        }
    }

    fn next_wake(&self) -> Option<Time> {
        self.node.next_wake().into_iter().chain(self.wake).min()
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.node)
    }

    fn request(&mut self, number: u64, now: Time, io: &mut Io<'_>) {
        let Some(workload) = self.workload.clone() else { return };
        // A request draws the same numbers whatever happened before, so that a plan can leave others out.
        let own = Random::of(io.seed, Purpose::Request, number);
        let before = io.host.random.replace(Box::new(own));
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
