//! The lifecycle of one agent process.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, mem};

use rustix::process::Signal;

use super::context::{Context, lock, open_log};
use super::disks;
use super::network::Network;
use super::processes::{freeze, signal};
use super::worker::Worker;
use crate::oracle::{AgentId, Change, Check, Event, Scope, Time, VOTERS};

#[derive(Debug)]
enum State {
    Down { until: Time },
    Running(Child),
    Paused { child: Child, pids: BTreeSet<u32>, until: Time },
    Stopping { child: Child, deadline: Time, downtime: Duration },
}

#[derive(Debug)]
pub(super) struct Agent {
    context: Arc<Context>,
    id: AgentId,
    binary: PathBuf,
    state: State,
    worker: Worker,
}

impl Agent {
    /// Returns an agent that starts at the first [`poll`](Self::poll).
    pub(super) fn new(context: Arc<Context>, id: AgentId) -> Self {
        let binary = context.bruit.clone();
        let worker = Worker::new(Arc::clone(&context), id);
        let mut agent = Self { context, id, binary, state: State::Down { until: Time::ZERO }, worker };
        agent.switch_binary();
        agent
    }

    /// Selects the binary for the agent's next start. With `--other`, every second agent alternates between
    /// that binary and the binary under test. With `--other-voters`, no agent changes its binary.
    pub(super) fn switch_binary(&mut self) {
        let Some(other) = &self.context.other else { return };
        if self.context.other_voters.contains(&self.id) {
            self.binary.clone_from(other);
        } else if self.context.other_voters.is_empty() && self.id.0 % 2 == 1 {
            self.binary = if self.binary == *other { &self.context.bruit } else { other }.clone();
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    fn record(&self, change: Change) {
        self.context.record(Event::Changed(change));
    }

    fn take_state(&mut self) -> State {
        mem::replace(&mut self.state, State::Down { until: self.context.now() })
    }

    /// Takes the agent's process in order to inject a fault. Returns `None` unless the agent is running, so
    /// that only one fault affects an agent at a time.
    fn take_running(&mut self) -> Option<Child> {
        match self.take_state() {
            State::Running(child) => return Some(child),
            state @ (State::Down { .. } | State::Paused { .. } | State::Stopping { .. }) => {
                self.state = state
            }
        }
        None
    }

    /// Ends an expired fault, and reports unexpected exits.
    pub(super) fn poll(&mut self, network: &Network) -> io::Result<()> {
        let now = self.context.now();
        self.state = match self.take_state() {
            State::Down { until } if now >= until => State::Running(self.start(network)?),
            State::Paused { child, pids, until } if now >= until => {
                // Record `Resumed` before sending SIGCONT. Otherwise the oracle could mistake a newly
                // launched job for a paused job, and tolerate its violations.
                self.record(Change::Resumed(self.id));
                signal(pids, Signal::CONT);
                lock(&self.context.clients[self.id.0]).binary = Some(self.binary.clone());
                State::Running(child)
            }
            State::Running(mut child) => match child.try_wait()? {
                None => State::Running(child),
                Some(status) => self.on_failure(&format!("exited unexpectedly ({status})")),
            },
            State::Stopping { mut child, deadline, downtime } => match child.try_wait()? {
                None if now < deadline => State::Stopping { child, deadline, downtime },
                None => {
                    child.kill()?;
                    child.wait()?;
                    self.on_failure("did not exit after SIGTERM")
                }
                Some(status) if status.success() => {
                    self.record(Change::Stopped(self.id));
                    State::Down { until: now + downtime }
                }
                Some(status) => self.on_failure(&format!("failed to stop gracefully ({status})")),
            },
            state @ (State::Down { .. } | State::Paused { .. }) => state,
        };

        self.worker.poll()?;
        if self.is_running() { self.worker.start(network) } else { Ok(()) }
    }

    fn on_failure(&mut self, reason: &str) -> State {
        self.worker.stop();
        self.context.add_finding(Check::AgentExit, format!("{0} {reason}; see {0}.log", self.id));
        self.record(Change::Killed(self.id));
        State::Down { until: self.context.now() + self.context.limits.lease }
    }

    fn start(&self, network: &Network) -> io::Result<Child> {
        let context = &self.context;
        let id = self.id;
        let voters: Vec<_> = (0..VOTERS).map(|voter| AgentId(voter).to_string()).collect();
        let seeds: Vec<_> = network.addrs.iter().map(ToString::to_string).collect();
        let log = open_log(&context.path(id, "log"))?;

        let mut command = network.command(context, id, self.binary.as_os_str());
        command.args(["agent", "--cluster", "chaos", "--name", &id.to_string()]);
        command.args(["--preset", context.preset.name(), "--on-query", "echo=cat"]);
        super::transport::configure_agent(&mut command, &context.dir);
        command.args(["--bind", &seeds[id.0], "--join", &seeds.join(","), "--voters", &voters.join(",")]);
        command.arg("--state").arg(context.path(id, "state")).arg("--control").arg(context.path(id, "sock"));
        context.settings.configure(context, &mut command);
        disks::attach_agent(context, id, &mut command);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);

        let child = context.children.spawn(&mut command)?;
        self.record(Change::Started(id));
        lock(&context.clients[id.0]).binary = Some(self.binary.clone());
        Ok(child)
    }

    /// Stops all processes in `scope` with SIGSTOP, and keeps new clients from starting.
    fn freeze(&self, child: &Child, scope: Scope) -> BTreeSet<u32> {
        let mut clients = lock(&self.context.clients[self.id.0]);
        clients.binary = None;

        let mut roots = vec![child.id()];
        roots.extend(self.worker.pid());
        if scope == Scope::Host {
            roots.extend(&clients.pids);
        }
        freeze(roots)
    }

    pub(super) fn pause(&mut self, scope: Scope, duration: Duration) {
        let Some(child) = self.take_running() else { return };
        self.record(Change::Paused(self.id, scope));
        let pids = self.freeze(&child, scope);
        self.worker.on_pause(duration);
        self.state = State::Paused { child, pids, until: self.context.now() + duration };
    }

    pub(super) fn kill(&mut self, scope: Scope, downtime: Duration) -> io::Result<()> {
        let Some(mut child) = self.take_running() else { return Ok(()) };

        // Record the kill in two steps: `Stopping` before any request can fail, and `Killed` once the agent
        // can no longer respond.
        self.record(Change::Stopping(self.id));
        signal(self.freeze(&child, scope), Signal::KILL);
        child.wait()?;
        self.worker.kill()?;
        self.record(Change::Killed(self.id));
        self.state = State::Down { until: self.context.now() + downtime };
        Ok(())
    }

    /// Kills the host and deletes its state directory.
    pub(super) fn wipe(&mut self, downtime: Duration) -> io::Result<()> {
        if !self.is_running() {
            return Ok(());
        }

        self.kill(Scope::Host, downtime)?;
        self.record(Change::Wiped(self.id));
        self.worker.wipe()?;
        let state = self.context.path(self.id, "state");
        if state.exists() { fs::remove_dir_all(state) } else { Ok(()) }
    }

    /// Kills the host and replaces its state directory with a copy. The copy has every write, so it excuses no loss.
    pub(super) fn restore(&mut self, downtime: Duration) -> io::Result<()> {
        let state = self.context.path(self.id, "state");
        if !self.is_running() || !state.exists() {
            return Ok(());
        }
        self.kill(Scope::Host, downtime)?;

        let copy = self.context.path(self.id, "copy");
        fs::create_dir(&copy)?;
        for file in fs::read_dir(&state)? {
            let file = file?;
            fs::copy(file.path(), copy.join(file.file_name()))?;
        }
        fs::remove_dir_all(&state)?;
        fs::rename(copy, state)
    }

    pub(super) fn stop(&mut self, downtime: Duration) {
        // Check that the agent responds, because an agent that has only just started has no signal handler
        // yet.
        let request = serde_json::json!({"do": "pending"});
        if !self.is_running()
            || super::control::call(&self.context, self.id, &request, Duration::from_secs(1)).is_err()
        {
            return;
        }

        let Some(child) = self.take_running() else { return };
        self.record(Change::Stopping(self.id));
        lock(&self.context.clients[self.id.0]).binary = None;
        signal([child.id()], Signal::TERM);
        self.worker.stop();
        self.state =
            State::Stopping { child, deadline: self.context.now() + self.context.limits.progress, downtime };
    }
}
