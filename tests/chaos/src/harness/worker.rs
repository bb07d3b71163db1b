//! Runs a sharded service as a separate member on each agent's host.

mod audit;
pub(super) mod requests;
pub(super) mod scheduled;
mod service;

use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{fs, io, thread};

use bruit::{Bruit, Config, ShardSet};
use rustix::process::Signal;
use signal_hook::consts::SIGTERM;

use super::context::{Context, monotonic, open_log};
use super::disks;
use super::job::ShardFlockGuard;
use super::network::Network;
use super::processes::signal;
use super::settings::KEY_FILE;
use crate::options::{Preset, WorkerOptions};
use crate::oracle::{AgentId, Check, Launch, SHARDS, Time, VOTERS};

const STATE: &str = "worker-state";
/// The number of threads that send requests.
const SENDERS: usize = 2;

/// Runs the service in this process until SIGTERM.
pub(super) fn run(options: &WorkerOptions) -> Result<(), Box<dyn std::error::Error>> {
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, Arc::clone(&stop))?;
    let agent = AgentId(options.agent);
    let dir = &options.dir;
    let config = match options.preset {
        Preset::Local => Config::local("chaos"),
        Preset::Lan => Config::lan("chaos"),
        Preset::Fast => Config::fast("chaos"),
    };
    let ttl = config.election.lock_ttl();

    let mut builder = Bruit::builder(format!("w{}", agent.0), config)
        .voters((0..VOTERS).map(|voter| AgentId(voter).to_string()))
        .transport(super::transport::of_worker(dir))
        .state_dir(dir.join(format!("{agent}.{STATE}")));
    if dir.join(KEY_FILE).exists() {
        builder = builder.keyring(dir.join(KEY_FILE));
    } else {
        builder = builder.keys("unsealed".parse()?);
    }
    let (bruit, notices) = builder.start(options.bind)?;
    let shards = bruit.shards(ShardSet::new(audit::SET, SHARDS))?;
    bruit.join(&options.seeds)?;
    scheduled::spawn(&bruit, dir)?;

    let audited = bruit.clone();
    let log_dir = dir.clone();
    thread::spawn(move || or_exit(audit::run(&audited, &log_dir, agent)));

    let witness = Arc::new(requests::Witness::open(dir)?);
    for _ in 0..SENDERS {
        let witness = Arc::clone(&witness);
        let shards = shards.clone();
        let stop = Arc::clone(&stop);
        thread::spawn(move || or_exit(witness.send(&shards, &stop)));
    }

    let on_request = |request| or_exit(witness.handle(request));
    service::run(&bruit, notices, &shards, &stop, on_request, |shard, token| {
        // Record the time, and then check the fencing token again. The service has already checked it, but
        // the process may have been paused since.
        let launch = Launch { at: monotonic(), ttl };
        let is_valid = audit::valid_token(&bruit, shard) == Some(token);
        is_valid.then(|| or_exit(ShardFlockGuard::start(dir, agent, shard, token, launch)))
    })
}

/// Exits the process on an error, so that the test notices when shard monitoring fails.
fn or_exit<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        eprintln!("the worker or its witness has failed: {error}");
        std::process::exit(2)
    })
}

/// The worker process of one host. Every fault of the host's agent also applies to the worker.
#[derive(Debug)]
pub(super) struct Worker {
    context: Arc<Context>,
    agent: AgentId,
    child: Option<Child>,
    /// The deadline for the process to exit, if it has received SIGTERM.
    deadline: Option<Time>,
}

impl Worker {
    pub(super) fn new(context: Arc<Context>, agent: AgentId) -> Self {
        Self { context, agent, child: None, deadline: None }
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Starts a process unless one is running or still draining.
    pub(super) fn start(&mut self, network: &Network) -> io::Result<()> {
        if self.child.is_some() {
            return Ok(());
        }

        let context = &self.context;
        let agent = self.agent;
        fs::create_dir_all(context.dir.join(scheduled::FOLDER))?;

        let log = open_log(&context.path(agent, "worker.log"))?;
        let mut command = network.command(context, agent, context.program.as_os_str());
        command.arg("worker").arg(&context.dir).args([&agent.0.to_string(), context.preset.name()]);
        command.arg(network.worker_addrs[agent.0].to_string());
        command.args(network.addrs.iter().map(ToString::to_string));
        disks::attach(context, agent, &mut command);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(context.children.spawn(&mut command)?);
        Ok(())
    }

    /// Reports a process that has failed, or that does not exit.
    pub(super) fn poll(&mut self) -> io::Result<()> {
        let Some(child) = &mut self.child else { return Ok(()) };
        let failure = match (child.try_wait()?, self.deadline) {
            (None, Some(deadline)) if self.context.now() > deadline => {
                "did not exit after SIGTERM".to_owned()
            }
            (None, _) => return Ok(()),
            // Death by SIGTERM is not a failure, because a process that has only just started has no signal
            // handler yet.
            (Some(status), Some(_)) if status.success() || status.signal() == Some(SIGTERM) => {
                return self.kill();
            }
            (Some(status), _) => format!("failed ({status})"),
        };

        self.context.add_finding(
            Check::AgentExit,
            format!("the worker on {0} {failure}; see {0}.worker.log", self.agent),
        );
        self.kill()
    }

    pub(super) fn stop(&mut self) {
        signal(self.pid(), Signal::TERM);
        self.deadline = self.pid().map(|_| self.context.now() + self.context.limits.progress);
    }

    pub(super) fn on_pause(&mut self, duration: Duration) {
        self.deadline = self.deadline.map(|deadline| deadline + duration);
    }

    pub(super) fn kill(&mut self) -> io::Result<()> {
        self.deadline = None;
        self.child.take().map_or(Ok(()), |mut child| child.kill().and_then(|()| child.wait()).map(drop))
    }

    pub(super) fn wipe(&self) -> io::Result<()> {
        let state = self.context.path(self.agent, STATE);
        if state.exists() { fs::remove_dir_all(state) } else { Ok(()) }
    }
}
