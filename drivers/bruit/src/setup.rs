//! Node startup: binds the sockets, persists the epoch and creates the node.

#[macro_use]
mod custom;
#[macro_use]
pub(crate) mod env;
mod env_choices;
#[macro_use]
mod setters;
mod transport;

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bruit_core::{Command, ConfigError, Event, Keyring, Layers, NodeId, Outbox, broadcast::FirstPhase};

use crate::base::path::anchored;
use crate::base::seed::{BadSeed, Seed, look_up};
use crate::disk::keyring::{KeyFile, Keys};
use crate::driver::{Settings, Started};
use crate::error::StartError;
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::stats::Status;
use crate::options::{DEFAULT_PORT, Spelling, Transport, full_bind_address, lease_warning};
use crate::platform::runtime::{Runtime, Socket, look_up as look_up_in};
use crate::setup::env_choices::EnvChoices;
use crate::socket::membership::InterfaceLookup;
use crate::socket::multicast::Multicast;
use crate::socket::{NodeSocket, canonical};
use crate::subscriptions::notices::Notices;

/// The settings that a driver's builder collects. `builder_methods!` defines the setters.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeSetup {
    /// The node's settings. `addr` is filled in when the socket is bound.
    pub settings: Settings,
    /// The layers that the node runs.
    pub layers: Layers,
    /// Overrides `election.durable`, which a state directory otherwise enables.
    pub durable_tokens: Option<bool>,
    /// Whether the settings for voters that keep their state directories apply.
    pub has_persistent_voters: bool,
    /// The advertised address, if it differs from the bound address.
    pub advertise: Option<SocketAddr>,
    /// How the datagrams travel.
    pub transport: Transport,
    /// A file with one `host:port` per line, reloaded when it changes.
    pub peers_file: Option<PathBuf>,
    /// The multicast group to listen on.
    pub multicast: Option<Multicast>,
    /// Finds the interface of the multicast group again, if the application has chosen it by its name.
    pub interface_lookup: Option<InterfaceLookup>,
    /// The address that `connect` binds, or an empty string for the default port on all interfaces.
    pub bind: String,
    /// The seeds through which `connect` joins.
    pub seeds: Vec<String>,
    pub(crate) env: EnvChoices,
    /// Whether the event loop of a host has joined the multicast group itself.
    pub(crate) has_joined_group: bool,
}

impl NodeSetup {
    /// Creates the settings for a node that runs these layers.
    pub fn new(layers: Layers, name: impl Into<String>, config: bruit_core::Config) -> Self {
        Self {
            settings: Settings::new(name, SocketAddr::from(([0, 0, 0, 0], 0)), config),
            layers,
            durable_tokens: None,
            has_persistent_voters: false,
            advertise: None,
            transport: Transport::udp(),
            peers_file: None,
            multicast: None,
            interface_lookup: None,
            bind: String::new(),
            seeds: Vec::new(),
            has_joined_group: false,
            env: EnvChoices::default(),
        }
    }

    /// Returns the address that `connect` binds, or `None` for the default port on all interfaces.
    #[must_use]
    pub fn bind_address(&self) -> Option<String> {
        full_bind_address(&self.bind, self.multicast.map(|multicast| multicast.group))
    }

    /// Resolves the address that the event loop of a host should bind.
    ///
    /// # Errors
    /// The address is not `host:port`, or the host does not exist.
    pub fn resolve_bind_address(&self) -> Result<SocketAddr, StartError> {
        let Some(addr) = self.bind_address() else { return Ok(([0, 0, 0, 0], DEFAULT_PORT).into()) };

        let first = look_up(addr.trim())
            .and_then(|found| found.into_iter().next().ok_or(io::ErrorKind::NotFound.into()));
        first.map_err(|source| StartError::Address { addr, source })
    }

    /// Returns the seeds through which `connect` joins, including the multicast group.
    #[must_use]
    pub fn contacts(&self) -> Vec<String> {
        self.seeds.iter().cloned().chain(self.group().map(|group| group.to_string())).collect()
    }

    /// Binds the first usable address of `addr` (`host:port`) and creates the node. May block on DNS and the
    /// disk.
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound, a setting is out of range, or a directory is unusable.
    pub fn open(self, addr: &str) -> Result<Opened, StartError> {
        let socket = bind(addr, |addr| self.bind_socket(addr))?;
        self.open_on(socket, None)
    }

    /// Binds a free port on all local addresses, and creates the node.
    ///
    /// # Errors
    /// See [`open_on_port`](Self::open_on_port).
    pub fn open_anywhere(self) -> Result<Opened, StartError> {
        self.open_on_port(0)
    }

    /// Binds `port` on all local addresses, and creates the node. Port 0 selects a free port.
    ///
    /// On systems other than Linux, a node with an IPv4 multicast group binds only the IPv4 addresses.
    ///
    /// # Errors
    /// See [`open`](Self::open).
    pub fn open_on_port(self, port: u16) -> Result<Opened, StartError> {
        let socket = self.bind_socket_anywhere(port)?;
        self.open_on(socket, None)
    }

    /// Creates the node with a custom runtime and one of that runtime's sockets. The driver's loop reads the
    /// socket itself, so there are no [receivers](Opened::take_receivers).
    ///
    /// # Errors
    /// See [`open`](Self::open). A custom runtime does not support multicast.
    pub fn open_in(self, runtime: Arc<dyn Runtime>, socket: Arc<dyn Socket>) -> Result<Opened, StartError> {
        let socket = NodeSocket::custom(socket);
        self.open_on(socket.map_err(|source| StartError::system("use the socket", source))?, Some(runtime))
    }

    pub(crate) fn open_on(
        mut self,
        mut socket: NodeSocket,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        self.check_transport(&socket, runtime.as_deref())?;
        self.apply_env_choices()?;
        if let Some(warning) = lease_warning(&self.settings.config) {
            tracing::warn!(target: "bruit::driver", "{warning}");
        }

        let bound = socket.local();
        let mut addr = canonical(self.advertise.unwrap_or(bound));
        if addr.port() == 0 {
            addr.set_port(bound.port());
        }

        let mut receivers = Vec::new();
        if socket.is_os_socket() {
            receivers
                .push(socket.receiver().map_err(|source| StartError::system("clone the socket", source))?);
        }
        if let Some(multicast) = self.multicast.or_else(|| self.configured_group()) {
            let joined = if self.has_joined_group {
                multicast.validate().map(|()| None)
            } else {
                multicast.join(self.interface_lookup.take(), &mut socket)
            };
            let group = multicast.group;
            receivers.extend(joined.map_err(|source| StartError::Multicast { group, source })?);
        }

        self.settings.addr = socket.sender(addr);
        let may_vote = !self.has_persistent_voters || self.settings.state_dir.is_some();
        Settings::apply_state_dir(&mut self.settings.config, self.settings.state_dir.as_deref());
        let election = &mut self.settings.config.election;
        election.durable = self.durable_tokens.unwrap_or(election.durable);

        let started = self.settings.start_with_layers(self.layers, runtime)?;
        Ok(Opened {
            socket,
            receivers,
            started,
            peers_file: self.peers_file,
            keys: None,
            spelling: self.env.spelling,
            may_vote,
        })
    }

    fn group(&self) -> Option<SocketAddr> {
        self.multicast.or_else(|| self.configured_group()).map(|multicast| multicast.group)
    }

    /// Returns the multicast group in `broadcast.first`. Every member must join it to receive broadcasts.
    fn configured_group(&self) -> Option<Multicast> {
        match self.settings.config.broadcast.first {
            FirstPhase::Multicast { group: Some(group) } => Some(Multicast { group, interface: None }),
            FirstPhase::Multicast { group: None }
            | FirstPhase::None
            | FirstPhase::Push { .. }
            | FirstPhase::Collect { .. }
            | FirstPhase::Relay { .. } => None,
        }
    }
}

/// A node that is ready to run, with its sockets bound. Dropping it releases the sockets and directories.
#[derive(Debug)]
pub struct Opened {
    socket: NodeSocket,
    receivers: Vec<UdpSocket>,
    pub(crate) started: Started,
    peers_file: Option<PathBuf>,
    /// The keys, and the file that they came from.
    keys: Option<(Option<KeyFile>, Keyring)>,
    spelling: Spelling,
    /// False if the voters are declared persistent, but this member has no state directory.
    may_vote: bool,
}

impl Opened {
    /// Encrypts all datagrams with these keys.
    ///
    /// # Errors
    /// The key file is missing or invalid.
    pub fn with_keys(mut self, keys: Option<Keys>) -> Result<Self, StartError> {
        let Some(keys) = keys else { return Ok(self) };
        let keyring = keys.read()?;
        self.started.driver.set_keyring(keyring.clone(), &mut Outbox::new());
        let file = if let Keys::File(path) = keys { Some(KeyFile::new(anchored(&path))) } else { None };
        self.keys = Some((file, keyring));
        Ok(self)
    }

    /// Sets the initial voters. All members must use the same list.
    #[must_use]
    pub fn with_voters(mut self, names: Option<Vec<String>>) -> Self {
        let driver = &mut self.started.driver;
        match names {
            Some(names) if self.spelling.voters_error(&names).is_some() => driver.await_roster_of(names),
            Some(names) => driver.name_voters(names),
            None => {}
        }
        self
    }

    /// Works like [`with_voters`](Self::with_voters), but first checks this member's disk.
    ///
    /// # Errors
    /// The voters include this member, but it has no coordination layer, or they are declared persistent and it has
    /// no state directory.
    pub fn try_with_voters(self, names: Option<Vec<String>>) -> Result<Self, StartError> {
        let node = self.started.driver.node();
        let is_voter = names.iter().flatten().any(|name| NodeId::from_name(name) == node.id());

        // A member that cannot vote ignores the list, so that all members can share their variables.
        if !node.layers().has_coordination() {
            return if is_voter {
                Err(ConfigError::MissingLayer { setting: "a voter" }.into())
            } else {
                Ok(self)
            };
        }
        if is_voter && !self.may_vote {
            return Err(StartError::DisklessVoter);
        }
        Ok(self.with_voters(names))
    }

    /// Declares a [new cluster](Command::NewCluster) if `is_new` is `Some(true)`.
    ///
    /// # Errors
    /// The state directory shows that this member has run before.
    pub fn with_new_cluster(mut self, is_new: Option<bool>) -> Result<Self, StartError> {
        if is_new == Some(true) {
            let result = self.started.driver.step(Event::Command(Command::NewCluster), &mut Outbox::new());
            result.transpose().map_err(|_| StartError::NotNew)?;
        }
        Ok(self)
    }

    /// Disables UDP generic segmentation offload if `gso` is `Some(false)`.
    #[must_use]
    pub const fn with_gso(mut self, gso: Option<bool>) -> Self {
        if matches!(gso, Some(false)) {
            self.socket.disable_gso();
        }
        self
    }

    /// Takes the sockets that the driver's loop must read: the node's own socket, and a second one if the
    /// multicast group needs it. They are in non-blocking mode.
    #[must_use]
    pub fn take_receivers(&mut self) -> Vec<UdpSocket> {
        std::mem::take(&mut self.receivers)
    }

    /// Returns the socket of a TCP or TLS transport, which the driver's loop must read like a custom one.
    #[must_use]
    pub fn transport_socket(&self) -> Option<Arc<dyn Socket>> {
        self.socket.connections().map(|socket| Arc::clone(socket) as Arc<dyn Socket>)
    }

    /// Returns the status before the first event.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(&self.started.driver)
    }

    /// Starts the background threads, after which the node accepts commands. It receives datagrams once the
    /// driver's loop runs.
    ///
    /// # Errors
    /// A thread could not be started.
    pub fn run<W: WakeUp>(self, wake_up: W) -> Result<(Arc<Shared<W>>, Notices), StartError> {
        let spawn_error = |source| StartError::system("start a thread", source);
        let Started { driver, notices, state } = self.started;
        let shared = Arc::new_cyclic(|weak| Shared::new(driver, self.socket, wake_up, Weak::clone(weak)));

        let runtime = shared.lock().runtime().cloned();
        if let Some(simulator) = runtime.as_deref().and_then(Runtime::as_bruit_simulator) {
            if self.peers_file.is_some() {
                let source = io::Error::other("it is not simulated; pass `host.seeds()` to `join` instead");
                return Err(StartError::system("read the peers file", source));
            }
            simulator.attach(Arc::<Shared<W>>::clone(&shared));
            return Ok((shared, notices));
        }

        if let Some(state) = state {
            let weak = Arc::downgrade(&shared);
            let done = move |slot, serial, written| {
                if let Some(shared) = weak.upgrade() {
                    shared.on_stored(slot, serial, written);
                }
            };
            shared.lock().keep_slots_in(state, done).map_err(spawn_error)?;
        }

        if let Some((file, keyring)) = self.keys {
            shared.watch_keys(file, keyring).map_err(spawn_error)?;
        }
        if let Some(path) = self.peers_file {
            shared.read_peers_file(path).map_err(spawn_error)?;
        }

        tracing::info!(target: "bruit::driver", addr = %shared.local_addr(), "the node has started");
        Ok((shared, notices))
    }
}

/// Resolves `addr` (`host:port`) in a custom runtime.
///
/// # Errors
/// The host does not exist, or `addr` is not `host:port`.
pub(crate) fn addresses(addr: &str, runtime: &dyn Runtime) -> Result<Vec<SocketAddr>, StartError> {
    let unusable = |source| StartError::Address { addr: addr.to_owned(), source };
    look_up_in(addr.trim(), runtime).map_err(unusable)
}

/// Calls `bind_socket` with each address of a name, until one can be bound.
fn bind(
    addr: &str,
    bind_socket: impl Fn(SocketAddr) -> Result<NodeSocket, StartError>,
) -> Result<NodeSocket, StartError> {
    let addr = addr.trim();
    let unusable = |source| StartError::Address { addr: addr.to_owned(), source };
    let found = look_up(addr).map_err(|error| match addr.parse::<Seed>() {
        // Port 0 is invalid for a seed, but valid here.
        Err(BadSeed { reason, .. }) if !addr.ends_with(":0") => {
            unusable(io::Error::new(io::ErrorKind::InvalidInput, reason))
        }
        Ok(_) | Err(_) => unusable(error),
    })?;

    let mut last_error = unusable(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
    for addr in found {
        match bind_socket(addr) {
            Err(error @ StartError::Bind { .. }) => last_error = error,
            result => return result,
        }
    }
    Err(last_error)
}
