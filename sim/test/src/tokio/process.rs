//! One boot of a Tokio service.
//!
//! Each input is a step: the process returns the node to its driver, runs the tasks until they are idle,
//! takes the node for the checks, and performs the I/O that the tasks have queued.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use core::{fmt, iter, mem};
use std::sync::{Arc, Mutex};

use bruit::errors::Trouble;
use bruit::internal::simulator::SimulatedNode;
use bruit_core::sorted::SortedMap;
use bruit_core::{Action, Boot, Node, Slot, Time};

use super::environment::HostSettings;
use super::executor::{Executor, Main, Task};
use super::host::Host;
use super::logs::CURRENT_STEP;
use super::machine::{Machine, NodeState, Output, Signal, lock};
use super::warnings::Warnings;
use super::watchdog::{CurrentStep, Step};
use crate::base::{Index, Purpose, Random, hash_bytes, panics};
use crate::kernel::{Check, Cluster, Happening, SharedState, Violation};
use crate::network::BRUIT_PORT;
use crate::process::{Input, Io, Process};

/// The resolution of Tokio's timers, which round deadlines up to whole milliseconds.
const TIMER_NANOS: u64 = 1_000_000;

const THREAD_WARNING: &str = "the service uses `spawn_blocking` or `tokio::fs`, whose threads are not simulated. \
    Seconds of simulated time pass meanwhile, and runs can differ. In the test, replace that work with a fake";

pub(super) type NewMain = Arc<dyn Fn(Host, &SharedState) -> Main + Send + Sync>;
/// Creates the task of a client request, if the service has exposed its entry point.
pub(super) type Workload = Arc<dyn Fn(Host, &SharedState) -> Option<Task> + Send + Sync>;

/// The state that the processes of one run share.
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) members: u32,
    pub(super) state: SharedState,
    pub(super) new_main: NewMain,
    pub(super) workload: Option<Workload>,
    pub(super) step: Arc<CurrentStep>,
    /// The port that each node has bound. The simulated network has only one port per host.
    pub(super) ports: Mutex<SortedMap<IpAddr, u16>>,
    pub(super) settings: HostSettings,
    pub(super) warnings: Arc<Warnings>,
}

/// A [`Process`] that runs a Tokio service; see [`check`](super::check).
pub struct Service {
    world: Arc<World>,
    machine: Arc<Machine>,
    /// The service's executor. It is `None` before the start, and after the service has returned.
    executor: Option<Executor>,
    driver: Option<Arc<dyn SimulatedNode>>,
    /// The driver's node, which is kept here while the service's code is not running.
    node: Option<Box<Node>>,
    node_wake: Option<Time>,
    /// The local time of the latest step.
    now: Time,
    last_step: Step,
    is_disk_failure_reported: bool,
    violation: Option<Violation>,
}

impl Service {
    pub(super) fn new(world: Arc<World>, boot: Boot) -> Self {
        let random = Random::of(hash_bytes(&boot.seed), Purpose::App, 0);
        let slots = Slot::ALL.iter().filter_map(|&slot| Some((slot, boot.slot(slot)?.to_vec()))).collect();
        Self {
            last_step: Step { seed: world.seed, node: Index(0), at: Time::ZERO, age: Duration::ZERO },
            world,
            machine: Arc::new(Machine::new(boot.addr, slots, random)),
            executor: None,
            driver: None,
            node: None,
            node_wake: None,
            now: Time::ZERO,
            is_disk_failure_reported: false,
            violation: None,
        }
    }

    fn host(&self, index: Index) -> Host {
        Host { index, members: self.world.members, machine: Arc::clone(&self.machine), request_random: None }
    }

    fn fail(&mut self, check: &'static str, text: String) {
        let Step { at, node, .. } = self.last_step;
        self.violation.get_or_insert_with(|| Violation::new(check, at, text).at_node(node));
    }

    /// Calls `f` in the environment that the service's code needs, and records a panic as a violation.
    fn enter(&mut self, f: impl FnOnce(&mut Self)) {
        let _runtime = self.machine.enter(self.now);
        if let Some((driver, node)) = self.driver.as_ref().zip(self.node.take()) {
            driver.give_back(node);
        }

        *lock(&self.world.step) = Some(self.last_step);
        CURRENT_STEP.set((self.last_step.node, self.last_step.at));
        let panic = panics::first_in(self.world.settings.expected_panic, || f(self));
        *lock(&self.world.step) = None;

        if let Some(text) = panic {
            self.fail("panic", explain_panic(text));
        }
    }

    /// Creates the runtime. Its tasks do not run until the first tick, so that the checks see the start event
    /// before any output.
    fn start(&mut self, index: Index) {
        let world = Arc::clone(&self.world);
        let host = self.host(index);
        let mut state = self.machine.state();
        state.variables = world.settings.environment(&host);
        let seed = state.random.seed();
        drop(state);

        // The user's closure may already spawn tasks, so it must run inside the runtime.
        let main = async move { (world.new_main)(host, &world.state).await };
        self.executor = Some(Executor::new(seed, Box::pin(main)));
    }

    const fn set_time(&mut self, now: Time, io: &Io<'_>) {
        self.now = now;
        self.last_step = Step { node: io.me, at: io.now, ..self.last_step };
    }

    /// Calls `prepare`, runs the tasks until they are idle, and performs their I/O.
    fn step(&mut self, now: Time, io: &mut Io<'_>, prepare: impl FnOnce(&mut Self)) {
        self.set_time(now, io);
        let mut state = self.machine.state();
        state.wall_nanos =
            io.host.wall.nanos(io.now, io.host.boots).saturating_add(self.world.settings.wall_offset_nanos);
        state.request_delay_max = self.world.settings.request_delay_max.max(io.host.request_delay_max);
        state.update_disk(|| io.is_writing());
        mem::swap(&mut state.rare_results, &mut io.host.rare_results);
        drop(state);

        self.enter(|service| {
            prepare(service);
            service.run_tasks(io);
        });
        mem::swap(&mut self.machine.state().rare_results, &mut io.host.rare_results);
        if let Some(driver) = &self.driver {
            let (node, wake) = driver.lend();
            self.node = Some(node);
            self.node_wake = wake;
        }

        self.perform_outputs(io);
        if self.executor.is_none() && !io.is_writing() {
            io.exit();
        }
    }

    fn apply(&self, input: Input<'_>) {
        match (input, &self.driver) {
            (Input::Datagram { mut from, bytes, .. }, Some(_)) => {
                if let Some(port) = lock(&self.world.ports).get(&from.ip()) {
                    from.set_port(*port);
                }
                self.machine.state().receive(from, bytes);
            }
            (Input::Stored { slot, serial }, Some(driver)) => driver.confirm_write(slot, serial),
            _ => {}
        }
    }

    fn run_tasks(&mut self, io: &mut Io<'_>) {
        let result = self.executor.as_mut().and_then(|executor| executor.run(self.now));
        if self.executor.as_ref().is_some_and(Executor::take_started_thread) {
            self.world.warnings.add("thread", self.world.seed, THREAD_WARNING.to_owned());
        }
        if self.driver.is_none() {
            self.adopt_node(io);
        }
        self.report_disk_failure(io);

        if let Some(result) = result {
            // Exiting is a valid way to handle a rare result, and a service may wrap the error in any way.
            let state = self.machine.state();
            let is_excused = state.has_had_rare_result && state.rare_results.can_explain_exit(io.now);
            drop(state);

            if let Err(error) = result
                && !is_excused
            {
                self.fail("the service returns no error", error);
            }
            self.drop_tasks();
        }
    }

    /// Takes over the driver if the service has started its node.
    fn adopt_node(&mut self, io: &mut Io<'_>) {
        let mut state = self.machine.state();
        let NodeState::Started(driver) = &state.node else { return };

        let (node, _) = driver.lend();
        io.host.id = node.id();
        lock(&self.world.ports).insert(state.addr.ip(), state.addr.port());

        // Persist the epoch before the first datagram is sent, as a real driver does.
        if state.has_state_dir && !io.host.disk.fails() {
            let epoch = node.incarnation().epoch.to_le_bytes();
            io.host
                .disk
                .write(io.host.boots, bruit_core::SlotWrite::replacing(Slot::Epoch, 0, epoch.to_vec()));
        }

        driver.give_back(node);
        self.driver = Some(Arc::clone(driver));
        state.node = NodeState::Taken;
    }

    /// Reports a failed disk write. Like the driver's writer thread, it reports only the first of consecutive
    /// failures.
    fn report_disk_failure(&mut self, io: &Io<'_>) {
        let has_failed = io.host.disk.has_refused();
        let was_reported = mem::replace(&mut self.is_disk_failure_reported, has_failed);
        if has_failed
            && !was_reported
            && let Some(driver) = &self.driver
        {
            driver.report(Trouble::Store { error: "the simulated disk has failed".to_owned() });
        }
    }

    /// Stops the node, and then drops all tasks. Tokio would use an arbitrary order. Stopping the node first
    /// is reproducible, and is the worst case for the tasks' destructors.
    fn drop_tasks(&mut self) {
        if let Some(driver) = &self.driver {
            driver.stop();
        }
        if let Some(executor) = self.executor.take() {
            executor.shut_down();
        }

        let entry_point = self.machine.state().entry_point.take();
        drop(entry_point);
    }

    fn perform_outputs(&mut self, io: &mut Io<'_>) {
        let outputs = mem::take(&mut self.machine.state().outputs);
        for output in outputs {
            match output {
                Output::Action(Action::Send { to, bytes }) => self.send(to, &bytes, io),
                Output::Action(action) => _ = io.act(BRUIT_PORT, iter::once(action)),
                Output::Note(text) => io.note(text),
                Output::Injected(result) => io.report_injection(result),
                Output::Requested(request) => io.report_request(request),
            }
        }
    }

    fn send(&mut self, to: SocketAddr, bytes: &[u8], io: &mut Io<'_>) {
        // Fail if the destination port is wrong. With wrong seed addresses, no cluster would form and every
        // safety property would hold trivially.
        let bound = lock(&self.world.ports).get(&to.ip()).copied();
        if let Some(port) = bound.filter(|port| *port != to.port()) {
            let text = format!(
                "the node sends to {to}, but that host has bound port {port}; bind `host.addr()`, or join \
                 through addresses such as `n1:{port}`"
            );
            return self.fail("the seeds are reachable", text);
        }

        io.send(BRUIT_PORT, SocketAddr::new(to.ip(), io.addr().port()), bytes);
    }
}

/// Replaces the advice in Tokio's own panics, which a simulated service cannot follow.
fn explain_panic(text: String) -> String {
    let explanation = if text.contains("enable_io") || text.contains("signal driver") {
        "the service uses a socket or a signal of the operating system, which the simulator does not have. Do \
         that in `main`, outside the function that the test calls; `host.shutdown()` replaces the signal"
    } else if text.contains("can call blocking only when running on the multi-threaded runtime") {
        "the service uses `block_in_place`, which needs threads that the simulator does not have. In the test, \
         replace that work with a fake"
    } else {
        return text;
    };

    let location = text.split_once(": ").map_or("", |(location, _)| location);
    format!("{location}: {explanation}")
}

impl Process for Service {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        if matches!(input, Input::Start) {
            self.set_time(now, io);
            return self.start(io.me);
        }
        self.step(now, io, |service| service.apply(input));
    }

    fn request(&mut self, number: u64, now: Time, io: &mut Io<'_>) {
        let random = Random::of(io.seed, Purpose::Request, number);
        let host = Host { request_random: Some(Arc::new(Mutex::new(random))), ..self.host(io.me) };

        self.step(now, io, |Self { world, executor, .. }| {
            if let Some((executor, workload)) = executor.as_ref().zip(world.workload.as_ref()) {
                executor.spawn(|| workload(host, &world.state));
            }
        });
    }

    fn next_wake(&self) -> Option<Time> {
        let soonest = self.now.as_nanos() + 1;
        let resolution = u64::try_from(self.world.settings.timer_resolution.as_nanos()).unwrap_or(u64::MAX);
        let poll = soonest.next_multiple_of(resolution.clamp(TIMER_NANOS, 1_000 * TIMER_NANOS));
        let wake = self.node_wake.map_or(poll, |wake| wake.as_nanos().clamp(soonest, poll));
        Some(Time::from_nanos(wake.next_multiple_of(TIMER_NANOS)))
    }

    fn node(&self) -> Option<&Node> {
        self.node.as_deref()
    }

    fn as_debug(&self) -> &dyn fmt::Debug {
        self
    }

    fn on_shutdown_signal(&mut self, now: Time, io: &mut Io<'_>) {
        if mem::replace(&mut self.machine.state().signal, Signal::Received) == Signal::Unhandled {
            return io.exit();
        }

        self.machine.signalled.notify_waiters();
        self.handle(Input::Tick, now, io);
    }
}

/// A service is dropped only after the run has ended, even if its process crashed earlier.
impl Drop for Service {
    fn drop(&mut self) {
        self.enter(Self::drop_tasks);

        // If the service panicked just after starting its node, the machine and the driver still refer to
        // each other. Break that cycle, so that both are freed.
        let unadopted = mem::replace(&mut self.machine.state().node, NodeState::Taken);
        drop(unadopted);
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Service({})", self.last_step.node)
    }
}

/// Fails the run if a service has panicked or returned an error. The service's last outputs are reported
/// before the failure.
pub(super) struct NoServiceFails;

impl Check<Cluster<Service>> for NoServiceFails {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Service>) -> Result<(), Violation> {
        let Happening::Handled { node } = happening else { return Ok(()) };
        cluster.process(*node).and_then(|service| service.violation.clone()).map_or(Ok(()), Err)
    }
}
