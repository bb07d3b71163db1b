//! Starts a node of the blocking API.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bruit_core::Config;
use mio::net::UdpSocket;
use mio::{Interest, Poll, Token, Waker};

use crate::base::waiters::Topic;
use crate::builder::Builder;
use crate::driver::{Driver, FETCH_WAIT};
use crate::error::StartError;
use crate::handle::turn::Turn;
use crate::setup::env::{JOIN_WAIT, has_started, start_result};
use crate::setup::{self, BindTarget, Opened};
use crate::subscriptions::notices::Notices;
use crate::udp::event_loop::{EventLoop, Receivers};
use crate::udp::handle::Bruit;
use crate::udp::wake::{PollWaker, ThreadWakeUp, wait};

/// The poller token that identifies the waker. Each socket uses its index as its poller token.
const WAKER: Token = Token(usize::MAX);

/// # Creating a node
///
/// Start a member with [`Builder::from_env`] and [`Builder::connect`]. Use the methods below only if the program
/// chooses all settings itself, or needs the notices from before the join.
///
/// ```no_run
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let bruit = bruit::Builder::from_env()?.tag("role", "web").connect()?;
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
    pub fn bind(
        addr: impl ToString,
        name: impl Into<String>,
        config: Config,
    ) -> Result<(Self, Notices), StartError> {
        Builder::new(name, config).start(addr)
    }

    /// Returns a builder for further options, such as a state directory, encryption or voters.
    pub fn builder(name: impl Into<String>, config: Config) -> Builder {
        Builder::new(name, config)
    }
}

/// # Starting a node
impl Builder {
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
    pub fn connect(self) -> Result<Bruit, StartError> {
        self.setup.check_voters()?;

        let seeds = self.setup.contacts();
        let has_seeds = !seeds.is_empty() || self.setup.peers_file.is_some();
        let target = self.setup.connect_target();
        let (bruit, _) = self.start_at(&target)?;

        bruit.join(seeds).map_err(StartError::Join)?;
        start_result(&wait(&bruit.shared, Topic::Status, Duration::MAX, has_started))?;

        if has_seeds {
            _ = bruit.joined(JOIN_WAIT);
        }

        bruit.shared.lock().begin_fetch_wait();
        drop(wait(&bruit.shared, Topic::Status, FETCH_WAIT, Driver::has_fetched_data));
        bruit.shared.end_fetch_wait();
        Ok(bruit)
    }

    /// Binds `addr` (`host:port`; port 0 picks a free port) and spawns the node's thread. The node sends
    /// nothing until you call [`Bruit::join`] or [`Bruit::start`].
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound, a setting is out of range, or a directory is unusable. No thread
    /// is left running.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "callers pass an address or a string, without a reference"
    )]
    pub fn start(self, addr: impl ToString) -> Result<(Bruit, Notices), StartError> {
        self.start_at(&BindTarget::Addr(addr.to_string()))
    }

    /// Binds a free port on all interfaces, unless there is a [custom socket](Self::socket), and spawns the
    /// node's thread.
    ///
    /// # Errors
    ///
    /// See [`start`](Self::start).
    pub fn start_anywhere(self) -> Result<(Bruit, Notices), StartError> {
        self.start_on_port(0)
    }

    /// Binds this port on all interfaces, dual-stack where available, and spawns the node's thread.
    ///
    /// For a DNS name with both IPv4 and IPv6 addresses, the node uses IPv4, so that members bound to
    /// `0.0.0.0` can reach it.
    ///
    /// # Errors
    ///
    /// See [`start`](Self::start).
    pub fn start_on_port(self, port: u16) -> Result<(Bruit, Notices), StartError> {
        self.start_at(&BindTarget::Port(port))
    }

    fn start_at(self, target: &BindTarget) -> Result<(Bruit, Notices), StartError> {
        run(self.setup.open(target, None)?)
    }
}

fn run(mut opened: Opened) -> Result<(Bruit, Notices), StartError> {
    let poll = Poll::new().map_err(|source| StartError::system("create a poller", source))?;
    let waker =
        Waker::new(poll.registry(), WAKER).map_err(|source| StartError::system("create a waker", source))?;

    let waker = Arc::new(PollWaker(waker));
    let sockets = match opened.take_receivers() {
        setup::Receivers::Custom(socket) => Receivers::Custom(socket, Arc::clone(&waker).into()),
        setup::Receivers::System(sockets) => {
            let mut sockets: Vec<_> = sockets.into_iter().map(UdpSocket::from_std).collect();
            for (i, socket) in sockets.iter_mut().enumerate() {
                poll.registry()
                    .register(socket, Token(i), Interest::READABLE)
                    .map_err(|source| StartError::system("watch the socket", source))?;
            }
            Receivers::System(sockets)
        }
    };

    let (shared, notices) = opened.run(ThreadWakeUp::new(waker))?;
    let event_loop = EventLoop::new(Turn::new(Arc::clone(&shared)), sockets, poll);
    let thread = thread::Builder::new()
        .name("bruit-udp".to_owned())
        .spawn(move || event_loop.run())
        .map_err(|source| StartError::system("start a thread", source))?;
    Ok((Bruit::new(shared, thread.thread().id()), notices))
}
