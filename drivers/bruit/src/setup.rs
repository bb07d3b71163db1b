//! Node startup: binds the sockets, persists the epoch and creates the node.

mod custom;
pub(crate) mod env;
mod env_choices;
#[macro_use]
mod setters;
mod transport;

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bruit_core::{Command, ConfigError, Event, Keyring, Layers, NodeId, Outbox, broadcast::FirstPhase};

use crate::base::path::anchored;
use crate::base::seed::{BadSeed, Seed, look_up};
use crate::disk::keyring::{KeyFile, Keys};
use crate::driver::{Driver, Settings, Started};
use crate::error::StartError;
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::stats::Status;
use crate::options::{DEFAULT_PORT, DevSeat, Transport, full_bind_address, lease_warning};
use crate::platform::runtime::{Runtime, Socket, look_up as look_up_in};
use crate::setup::env_choices::EnvChoices;
use crate::socket::membership::InterfaceLookup;
use crate::socket::multicast::Multicast;
use crate::socket::{NodeSocket, canonical, gso};
use crate::subscriptions::notices::Notices;

/// The address that a node should bind.
#[derive(Clone, Debug)]
pub(crate) enum BindTarget {
    /// `host:port`.
    Addr(String),
    /// This port on all interfaces. Port 0 selects a free port.
    Port(u16),
}

/// The choices that a driver's builder collects. `builder_methods!` defines the setters.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// The node's settings. `addr` is filled in when the socket is bound.
    pub(crate) settings: Settings,
    pub(crate) keys: Option<Keys>,
    /// The names of the first voters.
    pub(crate) voters: Option<Vec<String>>,
    /// Whether no process of the cluster has run before.
    pub(crate) is_new_cluster: bool,
    /// Whether datagrams may be sent in batches.
    pub(crate) has_gso: bool,
    /// The application's socket, which replaces UDP.
    pub(crate) socket: Option<Arc<dyn Socket>>,
    /// The advertised address, if it differs from the bound address.
    pub(crate) advertise: Option<SocketAddr>,
    /// How the datagrams travel.
    pub(crate) transport: Transport,
    /// A file with one `host:port` per line, reloaded when it changes.
    pub(crate) peers_file: Option<PathBuf>,
    /// The multicast group to listen on.
    pub(crate) multicast: Option<Multicast>,
    /// Finds the interface of the multicast group again, if the application has chosen it by its name.
    pub(crate) interface_lookup: Option<InterfaceLookup>,
    /// The address that `connect` binds, or an empty string for the default port on all interfaces.
    pub(crate) bind: String,
    /// The seeds through which `connect` joins.
    pub(crate) seeds: Vec<String>,
    pub(crate) env: EnvChoices,
    /// Whether the node runs in a host, whose loop joins the multicast group and whose application gets the notices.
    pub(crate) is_hosted: bool,
}

impl Setup {
    /// Creates the settings for a node that runs these layers.
    pub(crate) fn new(layers: Layers, name: impl Into<String>, config: bruit_core::Config) -> Self {
        Self {
            settings: Settings {
                layers,
                votes_only_with_disk: true,
                ..Settings::new(name, SocketAddr::from(([0, 0, 0, 0], 0)), config)
            },
            keys: None,
            voters: None,
            is_new_cluster: false,
            has_gso: true,
            socket: None,
            advertise: None,
            transport: Transport::udp(),
            peers_file: None,
            multicast: None,
            interface_lookup: None,
            bind: String::new(),
            seeds: Vec::new(),
            is_hosted: false,
            env: EnvChoices::default(),
        }
    }

    /// Returns the address that `connect` binds, or `None` for the default port on all interfaces.
    #[must_use]
    pub(crate) fn bind_address(&self) -> Option<String> {
        full_bind_address(&self.bind, self.multicast.map(|multicast| multicast.group))
    }

    /// Returns what `connect` binds. A custom socket has its address already.
    pub(crate) fn connect_target(&self) -> BindTarget {
        let port = if self.socket.is_some() { 0 } else { DEFAULT_PORT };
        self.bind_address().map_or(BindTarget::Port(port), BindTarget::Addr)
    }

    /// Resolves the address that the event loop of a host should bind.
    ///
    /// # Errors
    /// The address is not `host:port`, or the host does not exist.
    pub(crate) fn resolve_bind_address(&self) -> Result<SocketAddr, StartError> {
        let Some(addr) = self.bind_address() else { return Ok(([0, 0, 0, 0], DEFAULT_PORT).into()) };

        let first = look_up(addr.trim())
            .and_then(|found| found.into_iter().next().ok_or(io::ErrorKind::NotFound.into()));
        first.map_err(|source| StartError::Address { addr, source })
    }

    /// Returns the seeds through which `connect` joins, including the multicast group.
    #[must_use]
    pub(crate) fn contacts(&self) -> Vec<String> {
        self.seeds.iter().cloned().chain(self.group().map(|group| group.to_string())).collect()
    }

    /// Binds the first usable address of `target`, unless there is a custom socket, and creates the node. Without a
    /// runtime, this may block on DNS and the disk.
    pub(crate) fn open(
        self,
        target: &BindTarget,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        let socket = match (&self.socket, target) {
            (Some(socket), _) => custom::socket_at(Arc::clone(socket), target, runtime.as_deref())?,
            (None, BindTarget::Addr(addr)) => bind(addr, |addr| self.bind_socket(addr))?,
            (None, BindTarget::Port(port)) => self.bind_socket_anywhere(*port)?,
        };
        self.open_on(socket, runtime)
    }

    fn open_on(
        mut self,
        mut socket: NodeSocket,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        self.check_transport(&socket, runtime.as_deref())?;
        self.check_protection(socket.local(), runtime.is_some())?;
        self.apply_env_choices()?;
        self.check_voter_disk(runtime.is_some())?;
        if let Some(warning) = lease_warning(&self.settings.config) {
            tracing::warn!(target: "bruit::driver", "{warning}");
        }

        let receivers = self.receivers(&mut socket)?;
        if !self.has_gso {
            socket.disable_gso();
        }
        self.settings.forbids_fragmentation = socket.forbid_fragmentation_above(self.settings.config.mtu);

        let bound = socket.local();
        let mut addr = canonical(self.advertise.unwrap_or(bound));
        if addr.port() == 0 {
            addr.set_port(bound.port());
        }
        self.settings.addr = socket.sender(addr);

        let mut started = self.settings.clone().start(runtime)?;
        if self.is_hosted {
            started.driver.app_notices = Some(VecDeque::new());
        }
        let keys = self.keys.take().map(|keys| set_keys(&mut started.driver, keys)).transpose()?;
        if self.is_new_cluster {
            let result = started.driver.step(Event::Command(Command::NewCluster), &mut Outbox::new());
            result.transpose().map_err(|_| StartError::NotNew)?;
        }
        self.name_voters(&mut started.driver)?;

        Ok(Opened {
            socket,
            receivers,
            started,
            peers_file: self.peers_file,
            keys,
            dev_seat: self.env.dev_seat,
        })
    }

    /// Joins the multicast group, and returns the sockets that the loop must read.
    fn receivers(&mut self, socket: &mut NodeSocket) -> Result<Receivers, StartError> {
        let mut sockets = Vec::new();
        if socket.is_os_socket() {
            sockets.push(socket.receiver().map_err(|source| StartError::system("clone the socket", source))?);
        }

        if let Some(multicast) = self.multicast.or_else(|| self.configured_group()) {
            let joined = if self.is_hosted {
                multicast.validate().map(|()| None)
            } else {
                multicast.join(self.interface_lookup.take(), socket)
            };
            let group = multicast.group;
            sockets.extend(joined.map_err(|source| StartError::Multicast { group, source })?);
        }

        let connections = socket.connections().map(|socket| Arc::clone(socket) as Arc<dyn Socket>);
        Ok(self.socket.take().or(connections).map_or(Receivers::System(sockets), Receivers::Custom))
    }

    /// Checks that the member does not serve other hosts without a key.
    fn check_protection(&self, bound: SocketAddr, has_custom_runtime: bool) -> Result<(), StartError> {
        // The addresses of another network say nothing about who can reach it. A host's loop uses the real one,
        // unless its address is virtual.
        let has_own_transport = if self.is_hosted { is_virtual(bound) } else { self.socket.is_some() };
        let has_custom_network = has_custom_runtime || has_own_transport;
        if has_custom_network || self.keys.is_some() {
            return Ok(());
        }
        self.transport.check_without_keys([Some(bound), self.advertise, self.group()])
    }

    /// Checks that a named voter has a state directory, without which it would forget acknowledged writes.
    fn check_voter_disk(&mut self, has_custom_runtime: bool) -> Result<(), StartError> {
        // Tests on another network or runtime have no directories, and neither has a member for development.
        let is_exempt = has_custom_runtime || self.socket.is_some() || self.env.dev_cluster.is_some();
        self.settings.votes_only_with_disk &= !is_exempt;

        let Settings { votes_only_with_disk, state_dir, layers, .. } = &self.settings;
        if *votes_only_with_disk && state_dir.is_none() && layers.has_coordination() && self.is_named_voter()
        {
            return Err(StartError::DisklessVoter);
        }
        Ok(())
    }

    fn is_named_voter(&self) -> bool {
        self.voters.iter().flatten().any(|name| NodeId::from_name(name) == self.settings.id)
    }

    /// Passes the first voters to the node. Fails if they include this member, but it has no coordination layer.
    fn name_voters(&mut self, driver: &mut Driver) -> Result<(), StartError> {
        let is_voter = self.is_named_voter();
        let Some(names) = self.voters.take() else { return Ok(()) };

        // A member that cannot vote ignores the list, so that all members can share their variables.
        if !self.settings.layers.has_coordination() {
            return if is_voter {
                Err(ConfigError::MissingLayer { setting: "a voter" }.into())
            } else {
                Ok(())
            };
        }

        if self.env.spelling.voters_error(&names).is_some() {
            driver.await_roster_of(names);
        } else {
            driver.name_voters(names);
        }
        Ok(())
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

/// Returns whether an address is in the block of [`bruit_core::virtual_addr`].
fn is_virtual(addr: SocketAddr) -> bool {
    let IpAddr::V6(ip) = addr.ip() else { return false };
    let number = ip.octets().last_chunk().copied().map_or(0, u64::from_be_bytes);
    addr == bruit_core::virtual_addr(number)
}

/// The keys of a node, and the file that they came from.
type LoadedKeys = (Option<KeyFile>, Keyring);

fn set_keys(driver: &mut Driver, keys: Keys) -> Result<LoadedKeys, StartError> {
    let keyring = keys.read()?;
    driver.set_keyring(keyring.clone(), &mut Outbox::new());

    let file = if let Keys::File(path) = keys { Some(KeyFile::new(anchored(&path))) } else { None };
    Ok((file, keyring))
}

/// The sockets that a driver's loop must read.
#[derive(Debug)]
pub(crate) enum Receivers {
    /// The node's own socket, and a second one if the multicast group needs it. They are in non-blocking mode.
    System(Vec<UdpSocket>),
    /// The socket of the application, or of a TCP or TLS transport.
    Custom(Arc<dyn Socket>),
}

/// A node that is ready to run, with its sockets bound. Dropping it releases the sockets and directories.
#[derive(Debug)]
pub(crate) struct Opened {
    socket: NodeSocket,
    receivers: Receivers,
    started: Started,
    peers_file: Option<PathBuf>,
    keys: Option<LoadedKeys>,
    dev_seat: Option<Arc<DevSeat>>,
}

impl Opened {
    pub(crate) fn take_receivers(&mut self) -> Receivers {
        let receivers = std::mem::replace(&mut self.receivers, Receivers::System(Vec::new()));
        if let Receivers::System(sockets) = &receivers {
            sockets.iter().for_each(gso::accept);
        }
        receivers
    }

    /// Returns the status before the first event.
    #[must_use]
    pub(crate) fn status(&self) -> Status {
        Status::of(&self.started.driver)
    }

    /// Starts the background threads, after which the node accepts commands. It receives datagrams once the
    /// driver's loop runs.
    ///
    /// # Errors
    /// A thread could not be started.
    pub(crate) fn run<W: WakeUp>(self, wake_up: W) -> Result<(Arc<Shared<W>>, Notices), StartError> {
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
                // The seat stays taken for as long as its state directory is in use.
                let _seat = &self.dev_seat;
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
