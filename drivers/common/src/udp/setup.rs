//! Node startup: binds the sockets, persists the epoch and creates the node.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bruit_core::{Command, Config, Event, Keyring, Outbox, broadcast::FirstPhase};

use crate::driver::{Settings, Started};
use crate::error::StartError;
use crate::keyring::{KeyFile, Keys};
use crate::names::{BadSeed, Seed, look_up};
use crate::notices::Notices;
use crate::runtime::{Runtime, Socket, look_up as look_up_in};
use crate::udp::multicast::Multicast;
use crate::udp::shared::{Shared, WakeUp};
use crate::udp::socket::{NodeSocket, plain};
use crate::udp::stats::Status;

/// The settings that a driver's builder collects. `builder_methods!` defines the setters.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The node's settings. `addr` is filled in when the socket is bound.
    pub settings: Settings,
    /// The advertised address, if it differs from the bound address.
    pub advertise: Option<SocketAddr>,
    /// A file with one `host:port` per line, reloaded when it changes.
    pub peers_file: Option<PathBuf>,
    /// The multicast group to listen on.
    pub multicast: Option<Multicast>,
}

impl Setup {
    /// Creates the settings for a node with this name and configuration.
    pub fn new(name: impl Into<String>, config: Config) -> Self {
        let unbound = SocketAddr::from(([0, 0, 0, 0], 0));
        let settings = Settings::new(name, unbound, config);
        Self { settings, advertise: None, peers_file: None, multicast: None }
    }

    /// Binds the first usable address of `addr` (`host:port`) and creates the node. May block on DNS and the
    /// disk.
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound, a setting is out of range, or a directory is unusable.
    pub fn open(self, addr: &str) -> Result<Opened, StartError> {
        let socket = bind(addr)?;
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
        let group = self.multicast.or_else(|| self.configured_group()).map(|multicast| multicast.group);
        let socket = NodeSocket::bind_anywhere(port, group);
        self.open_on(socket.map_err(|(addr, source)| StartError::Bind { addr, source })?, None)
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

    pub(super) fn open_on(
        mut self,
        mut socket: NodeSocket,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        let bound = socket.local();
        let mut addr = plain(self.advertise.unwrap_or(bound));
        if addr.port() == 0 {
            addr.set_port(bound.port());
        }
        let mut receivers = Vec::new();
        if socket.is_of_system() {
            receivers
                .push(socket.receiver().map_err(|source| StartError::system("clone the socket", source))?);
        }
        if let Some(multicast) = self.multicast.or_else(|| self.configured_group()) {
            let joined = multicast.join(&mut socket);
            let group = multicast.group;
            receivers.extend(joined.map_err(|source| StartError::Multicast { group, source })?);
        }
        self.settings.addr = socket.sender(addr);
        let started = self.settings.start_in(runtime)?;
        Ok(Opened { socket, receivers, started, peers_file: self.peers_file, keys: None })
    }

    /// The group that `broadcast.first` sends to. Every member receives from it, or the broadcasts would not arrive.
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
    started: Started,
    peers_file: Option<PathBuf>,
    /// The keys, and the file that they came from.
    keys: Option<(Option<KeyFile>, Keyring)>,
}

impl Opened {
    /// Encrypts datagrams with these keys, from the first one on.
    ///
    /// # Errors
    /// The key file is missing or wrong.
    pub fn with_keys(mut self, keys: Option<Keys>) -> Result<Self, StartError> {
        let Some(keys) = keys else { return Ok(self) };
        let keyring = keys.read()?;
        self.started.driver.set_keyring(keyring.clone(), &mut Outbox::new());
        let file = if let Keys::File(path) = keys { Some(KeyFile::new(path)) } else { None };
        self.keys = Some((file, keyring));
        Ok(self)
    }

    /// Sets the initial voters. All members must use the same list.
    #[must_use]
    pub fn with_voters(mut self, names: Option<Vec<String>>) -> Self {
        names.into_iter().for_each(|names| self.started.driver.name_voters(names));
        self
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

    /// Takes the sockets that the driver's loop must read: the node's own socket, and a second one if the multicast
    /// group needs it. They are in non-blocking mode.
    #[must_use]
    pub fn take_receivers(&mut self) -> Vec<UdpSocket> {
        std::mem::take(&mut self.receivers)
    }

    /// The status before the first event.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(&self.started.driver)
    }

    /// Makes the node take commands. It receives datagrams as soon as the driver's loop runs.
    ///
    /// # Errors
    /// A thread could not be started.
    pub fn run<W: WakeUp>(self, wake_up: W) -> Result<(Arc<Shared<W>>, Notices), StartError> {
        let failed = |source| StartError::system("start a thread", source);
        let Started { driver, notices, state } = self.started;
        let shared = Arc::new_cyclic(|weak| Shared::new(driver, self.socket, wake_up, Weak::clone(weak)));
        if let Some(state) = state {
            let weak = Arc::downgrade(&shared);
            let done = move |slot, serial, written| {
                if let Some(shared) = weak.upgrade() {
                    shared.on_stored(slot, serial, written);
                }
            };
            shared.lock().keep_slots_in(state, done).map_err(failed)?;
        }
        if let Some((file, keyring)) = self.keys {
            shared.watch_keys(file, keyring).map_err(failed)?;
        }
        if let Some(path) = self.peers_file {
            shared.read_peers_file(path).map_err(failed)?;
        }
        tracing::info!(target: "bruit::driver", addr = %shared.local_addr(), "the node is ready");
        Ok((shared, notices))
    }
}

/// The addresses that `addr` (`host:port`) stands for in a runtime.
///
/// # Errors
/// There is no such host, or the text has another form.
pub fn addresses(addr: &str, runtime: &dyn Runtime) -> Result<Vec<SocketAddr>, StartError> {
    let unusable = |source| StartError::Address { addr: addr.to_owned(), source };
    look_up_in(addr.trim(), runtime).map_err(unusable)
}

fn bind(addr: &str) -> Result<NodeSocket, StartError> {
    let addr = addr.trim();
    let unusable = |source| StartError::Address { addr: addr.to_owned(), source };
    let found = look_up(addr).map_err(|error| match addr.parse::<Seed>() {
        // Port 0 is invalid for a seed, but valid here.
        Err(BadSeed { reason, .. }) if !addr.ends_with(":0") => {
            unusable(io::Error::new(io::ErrorKind::InvalidInput, reason))
        }
        Ok(_) | Err(_) => unusable(error),
    })?;
    let mut last = unusable(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
    for addr in found {
        match NodeSocket::bind(addr) {
            Ok(socket) => return Ok(socket),
            Err(source) => last = StartError::Bind { addr, source },
        }
    }
    Err(last)
}

/// Defines the methods `voters` and `new_cluster` of a driver's builder, which must have fields of these names.
#[doc(hidden)]
#[macro_export]
macro_rules! voters_method {
    () => {
        /// Sets the initial voters, and enables leader election with [leases](crate::ElectionMode::Lease) and
        /// locks.
        ///
        /// Pass the same names in the same order on all members, and do not create the first roster manually.
        /// The [roster](crate::Roster) is the cluster's replicated list of voters. If no roster exists and a
        /// majority of the voters is running, the first running voter in `names` creates the roster.
        ///
        /// An existing roster takes precedence over `names`. To change the roster, use
        /// [`change_roster`](crate::Bruit::change_roster).
        pub fn voters(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
            self.setup.settings.config.election.mode = $crate::core::ElectionMode::Lease;
            self.voters = Some(names.into_iter().map(Into::into).collect());
            self
        }

        /// Declares that no process of this cluster has run before, which skips the start-up waits. **Use it
        /// only in tests.**
        ///
        /// Call it on every member at its first start. The first lock is then granted as soon as all
        /// [`voters`](Self::voters) run, instead of after five lease durations. A member without seeds accepts
        /// conditional KV writes immediately.
        ///
        /// **Using it at a restart can give a lock two holders.** The start fails with
        /// [`StartError::NotNew`](crate::StartError::NotNew) if the state directory contains a roster or a
        /// ballot. Without a state directory, a restart cannot be detected.
        pub const fn new_cluster(mut self) -> Self {
            self.new_cluster = Some(true);
            self
        }
    };
}

/// Defines the method of a driver's builder that disables GSO. The builder has a field `gso`.
#[doc(hidden)]
#[macro_export]
macro_rules! gso_method {
    () => {
        /// Sets whether the node may send datagrams in batches, with UDP generic segmentation offload (GSO).
        ///
        /// GSO is enabled by default on Linux 4.18 and later. When a member misses a retransmission, the node
        /// sends single datagrams to that member for ten seconds. If you know that a network device or a
        /// tunnel drops batches, disable GSO to avoid the retransmissions.
        pub const fn gso(mut self, enabled: bool) -> Self {
            self.gso = Some(enabled);
            self
        }
    };
}

/// Defines the constructor and the setters of a driver's builder. The builder must have a field `setup`.
#[doc(hidden)]
#[macro_export]
macro_rules! builder_methods {
    () => {
        /// Creates a builder for a node with this name and configuration.
        pub fn new(name: impl Into<String>, config: $crate::core::Config) -> Self {
            Self { setup: $crate::udp::Setup::new(name, config) }
        }

        $crate::builder_methods!(@settings);
    };
    // For a builder with a field `keys`, which it gives to `Opened::with_keys`, and other fields that may be `None`.
    (keys $(, $other:ident)*) => {
        /// Creates a builder for a node with this name and configuration.
        pub fn new(name: impl Into<String>, config: $crate::core::Config) -> Self {
            Self { setup: $crate::udp::Setup::new(name, config), keys: None $(, $other: None)* }
        }

        /// Encrypts all traffic with the keys in this file. Create the file with `bruit keygen --add FILE`.
        ///
        /// An attacker without a key can neither read nor forge datagrams. The file is reloaded when it
        /// changes. If it is missing or invalid, the node fails to start; it never falls back to unencrypted
        /// traffic.
        #[doc(alias = "encryption")]
        pub fn keyring(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.keys = Some($crate::Keys::File(path.into()));
            self
        }

        /// Encrypts all traffic with these keys. To replace them later, use
        /// [`Command::SetKeyring`](crate::Command::SetKeyring).
        pub fn keys(mut self, keyring: $crate::core::Keyring) -> Self {
            self.keys = Some($crate::Keys::Given(keyring));
            self
        }

        $crate::builder_methods!(@settings);
    };
    (@settings) => {
        /// Sets the member id. By default, the id is derived from the name.
        pub const fn id(mut self, id: $crate::core::NodeId) -> Self {
            self.setup.settings.id = id;
            self
        }

        /// Sets the failure zone: a label of at most 32 bytes for members that can fail together, such as a
        /// rack.
        pub fn zone(mut self, zone: impl Into<String>) -> Self {
            self.setup.settings.zone = zone.into();
            self
        }

        /// Sets application metadata: at most 512 bytes, visible to all members.
        pub fn meta(mut self, meta: impl Into<Vec<u8>>) -> Self {
            self.setup.settings.meta = meta.into();
            self
        }

        /// Adds a tag, such as `role` with the value `db`, that is visible to all members. See
        /// [`Tags`](crate::Tags) for the limits.
        pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
            self.setup.settings.tags.insert(key.into(), value.into());
            self
        }

        /// Sets the address to advertise, if it differs from the bound address. Port 0 means the bound port.
        #[doc(alias = "NAT")]
        pub const fn advertise(mut self, addr: std::net::SocketAddr) -> Self {
            self.setup.advertise = Some(addr);
            self
        }

        /// Listens on this multicast group. Datagrams to the group are sent on `interface`, with a hop limit
        /// of 1.
        ///
        /// By default, the node listens on the group in `broadcast.first`, if any. To discover members
        /// without knowing their addresses, pass the group to `join` as a seed.
        ///
        /// If `interface` is `None`, an IPv4 group uses the interface of the bound address, and an IPv6 group
        /// uses its scope. If neither identifies an interface, the operating system chooses one.
        ///
        /// The group can use a separate port that all members share. If the node is bound to a wildcard
        /// address, the group can also use the node's own port. The node fails to start if the group or the
        /// interface is unusable.
        pub const fn multicast(
            mut self,
            group: std::net::SocketAddr,
            interface: Option<$crate::udp::Interface>,
        ) -> Self {
            self.setup.multicast = Some($crate::udp::Multicast { group, interface });
            self
        }

        /// Persists state across restarts in this directory, which is created if it is missing.
        pub fn state_dir(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.setup.settings.state_dir = Some(path.into());
            self
        }

        /// Records every event in a journal, for deterministic replay.
        pub fn journal(mut self, settings: $crate::JournalSettings) -> Self {
            self.setup.settings.journal = Some(settings);
            self
        }

        /// Reads seed addresses from this file, one `host:port` per line. The file is reloaded when it
        /// changes.
        pub fn peers_file(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.setup.peers_file = Some(path.into());
            self
        }

        /// Sets the capacity of a notice queue (default: 4,096). When the queue is full, the oldest notices
        /// are dropped. A queue also holds at most 16 MiB of broadcasts.
        pub const fn notices_max(mut self, max: usize) -> Self {
            self.setup.settings.notices_max = max;
            self
        }
    };
}
