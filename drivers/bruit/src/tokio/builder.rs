//! The builder, which configures and starts a node.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use bruit_core::Config;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;

use crate::base::waiters::Topic;
use crate::driver::IfBlocked;
use crate::driver::{Driver, FETCH_WAIT};
use crate::error::StartError;
use crate::handle::turn::Turn;
use crate::platform::runtime::Runtime;
use crate::setup::env::{JOIN_WAIT, has_started, start_result};
use crate::setup::{self, BindTarget, Opened, Setup};
use crate::tokio::event_loop::{EventLoop, Receivers};
use crate::tokio::handle::Bruit;
use crate::tokio::notices::Notices;
use crate::tokio::wake::{Executor, TaskWakeUp, until, wait};
use crate::tokio::{runtime, stopping};

/// Configures and starts a node.
///
/// A service uses [`from_env`](Self::from_env) and [`connect`](Self::connect).
/// To set everything in code, use [`Bruit::builder`] and [`start`](Self::start). Either way, the node runs on
/// a dedicated thread, so it keeps its locks and shards even if a task blocks the application's runtime.
///
/// The node outlives that runtime, until its last handle is dropped. A custom [`Runtime`] gets no such thread. A
/// [custom socket](Self::socket) that uses the application's runtime still stalls when that runtime is blocked, so
/// give its tasks a runtime of their own.
#[derive(Clone, Debug)]
#[must_use = "it does nothing until it is started"]
pub struct Builder {
    setup: Setup,
    runtime: Option<Arc<dyn Runtime>>,
    executor: Executor,
    if_blocked: IfBlocked,
}

/// # Creating a node
///
/// Start a member with [`Builder::from_env`] and [`Builder::connect`]. Use the methods below only if the program
/// chooses all settings itself, or needs the notices from before the join.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let bruit = bruit::tokio::Builder::from_env()?.tag("role", "web").connect().await?;
/// # Ok(())
/// # }
/// ```
impl Bruit {
    /// Creates a node bound to `addr` (`host:port`; port 0 picks a free port). The node sends nothing until
    /// you call [`join`](Self::join) or [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound or a setting is out of range. The node has no key, so the address must
    /// be loopback. For any other, use [`builder`](Self::builder) with [`Builder::keyring`].
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime, or if the runtime has I/O or time disabled.
    pub async fn bind(
        addr: impl ToString,
        name: impl Into<String>,
        config: Config,
    ) -> Result<(Self, Notices), StartError> {
        Builder::new(name, config).start(addr).await
    }

    /// Returns a builder for further options, such as a state directory, encryption or voters.
    pub fn builder(name: impl Into<String>, config: Config) -> Builder {
        Builder::new(name, config)
    }
}

impl Builder {
    const fn of(setup: Setup) -> Self {
        Self { setup, runtime: None, executor: Executor::Dedicated, if_blocked: IfBlocked::Warn }
    }

    fn ambient_runtime() -> Option<Arc<dyn Runtime>> {
        runtime::thread_runtime()
    }

    builder_methods!();

    /// Starts the node, joins the cluster, and waits until the node has checked that its name is free.
    ///
    /// If a synced member responds, this also waits for its KV keys and the member maps, for at most 10 s. After
    /// that, it logs a warning, and [`Kv::complete`](super::Kv::complete) waits for the rest.
    ///
    /// The node keeps trying its seeds in the background, so this also succeeds if none responds. Use
    /// [`Bruit::readiness`] to learn when the member has joined and is in sync.
    ///
    /// # Errors
    ///
    /// Fails like [`start`](Self::start) and [`Bruit::join`], or if another process uses this member's name
    /// for longer than `membership.name_wait`.
    pub async fn connect(self) -> Result<Bruit, StartError> {
        self.setup.check_voters()?;

        let seeds = self.setup.contacts();
        let has_seeds = !seeds.is_empty() || self.setup.peers_file.is_some();
        let target = self.setup.connect_target();
        let (bruit, _) = self.start_at(target).await?;

        bruit.join(seeds).map_err(StartError::Join)?;
        until(&bruit.shared, Topic::Status, has_started).await;
        start_result(&bruit.shared.lock())?;

        if has_seeds {
            bruit.joined(JOIN_WAIT).await;
        }

        bruit.shared.lock().begin_fetch_wait();
        wait(&bruit.shared, Topic::Status, FETCH_WAIT, Driver::has_fetched_data).await;
        bruit.shared.end_fetch_wait();
        Ok(bruit)
    }

    /// Runs the node as a task of the current runtime, which saves a thread. The node stops with that runtime.
    ///
    /// **One task that blocks can then starve the node**, even on a multi-thread runtime. The member is suspected,
    /// and loses its locks and shards.
    pub const fn shared_runtime(mut self) -> Self {
        self.executor = Executor::Application;
        self
    }

    /// Sets whether this member gives up the work of [`spawn_shards`](Bruit::spawn_shards) and
    /// [`spawn_singleton`](Bruit::spawn_singleton) if their runtime has run no task for one lock TTL (15 s in `lan`).
    /// The default is `false`.
    ///
    /// A node on a dedicated thread otherwise keeps that work for as long as the runtime is
    /// blocked, and only warns. With this setting the tokens end, and other members take over after the time to stop.
    /// This member takes its share again once the runtime runs.
    pub const fn give_up_if_blocked(mut self, enabled: bool) -> Self {
        self.if_blocked = if enabled { IfBlocked::GiveUp } else { IfBlocked::Warn };
        self
    }

    /// Runs the node in a custom [`Runtime`], such as a simulation, instead of on the operating system.
    ///
    /// [`use_runtime`](super::use_runtime) sets the runtime for all nodes that a thread starts. The state
    /// directory, journal, key file and peers file still use the real file system and separate threads, so
    /// runs that use them are not deterministic.
    ///
    /// A [custom socket](Self::socket) takes precedence over the runtime's sockets.
    pub fn runtime(mut self, runtime: Arc<dyn Runtime>) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Binds `addr` (`host:port`; port 0 picks a free port) and starts the node. The node sends
    /// nothing until you call [`Bruit::join`] or [`Bruit::start`].
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound, a setting is out of range, or a directory is unusable. Nothing
    /// is left running.
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime, or if the runtime has I/O or time disabled.
    pub async fn start(self, addr: impl ToString) -> Result<(Bruit, Notices), StartError> {
        self.start_at(BindTarget::Addr(addr.to_string())).await
    }

    /// Binds a free port on all interfaces, unless there is a [custom socket](Self::socket), and starts the
    /// node.
    ///
    /// # Errors
    ///
    /// See [`start`](Self::start).
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime, or if the runtime has I/O or time disabled.
    pub async fn start_anywhere(self) -> Result<(Bruit, Notices), StartError> {
        self.start_on_port(0).await
    }

    async fn start_at(mut self, target: BindTarget) -> Result<(Bruit, Notices), StartError> {
        // If the runtime has timers disabled, panic here in the caller instead of later in the node's task.
        drop(tokio::time::sleep(Duration::ZERO));

        self.runtime = self.runtime.or_else(runtime::thread_runtime);
        if self.runtime.is_none() {
            stopping::wait_for_all().await;
        }
        if self.executor == Executor::Dedicated && self.runtime.is_none() {
            return self.start_thread(target).await;
        }

        let (handles, event_loop) = self.create(target, Executor::Application).await?;
        tokio::spawn(event_loop.run());
        Ok(handles)
    }

    /// Creates the node on a new thread, whose runtime then owns the sockets and the timer.
    async fn start_thread(self, target: BindTarget) -> Result<(Bruit, Notices), StartError> {
        let spawn_error = |source| StartError::system("start a thread", source);
        let (sender, started) = oneshot::channel();
        let work = move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(spawn_error);
            match runtime.and_then(|runtime| {
                Ok((runtime.block_on(self.create(target, Executor::Dedicated))?, runtime))
            }) {
                Ok(((handles, event_loop), runtime)) => {
                    // If the start was cancelled, this drops the last handle, and the loop ends immediately.
                    drop(sender.send(Ok(handles)));
                    runtime.block_on(event_loop.run());
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        };

        thread::Builder::new().name("bruit-tokio".to_owned()).spawn(work).map_err(spawn_error)?;
        started.await.map_err(|panicked| spawn_error(io::Error::other(panicked)))?
    }

    async fn create(
        self,
        target: BindTarget,
        executor: Executor,
    ) -> Result<((Bruit, Notices), EventLoop), StartError> {
        let if_blocked = self.if_blocked;
        let (opened, sockets) = self.open(target).await?;
        let wake_up = TaskWakeUp::new(executor, if_blocked, opened.status());
        let (shared, notices) = opened.run(wake_up)?;
        let event_loop = EventLoop::new(Turn::new(Arc::clone(&shared)), sockets);
        Ok(((Bruit::new(shared), notices.into()), event_loop))
    }

    async fn open(self, target: BindTarget) -> Result<(Opened, Receivers), StartError> {
        let Self { setup, runtime, .. } = self;
        let mut opened = match runtime {
            // A simulation must not wait for another thread.
            Some(runtime) => runtime::open(setup, &target, runtime).await?,
            None => open(move || setup.open(&target, None)).await?,
        };

        let receivers = match opened.take_receivers() {
            setup::Receivers::Custom(socket) => Receivers::Custom(socket),
            setup::Receivers::System(sockets) => {
                let sockets: io::Result<_> = sockets.into_iter().map(UdpSocket::from_std).collect();
                Receivers::System(sockets.map_err(|source| StartError::system("watch the socket", source))?)
            }
        };
        Ok((opened, receivers))
    }

    /// Binds this port on all interfaces, dual-stack where available, and starts the node.
    ///
    /// For a DNS name with both IPv4 and IPv6 addresses, the node uses IPv4, so that members bound to
    /// `0.0.0.0` can reach it.
    ///
    /// # Errors
    ///
    /// See [`start`](Self::start).
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime, or if the runtime has I/O or time disabled.
    pub async fn start_on_port(self, port: u16) -> Result<(Bruit, Notices), StartError> {
        self.start_at(BindTarget::Port(port)).await
    }
}

/// Opens the node on Tokio's blocking pool, because opening blocks on DNS and on the disk.
async fn open(
    open: impl FnOnce() -> Result<Opened, StartError> + Send + 'static,
) -> Result<Opened, StartError> {
    match tokio::task::spawn_blocking(open).await {
        Ok(opened) => opened,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(error) => {
                Err(StartError::system("start on a runtime that is shutting down", io::Error::other(error)))
            }
        },
    }
}
