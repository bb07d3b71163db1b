//! The constructors and setters that the builders of both drivers share.

/// Defines them in a builder that has a field `setup`, a constructor `of(setup)`, and a function `ambient_runtime`.
macro_rules! builder_methods {
    () => {
        /// Creates a builder from the agent's environment variables, with the agent's defaults. Finish with
        /// [`connect`](Self::connect).
        ///
        /// | Variable | Meaning | Default |
        /// |---|---|---|
        /// | `BRUIT_CLUSTER` | The name of the cluster | required |
        /// | `BRUIT_JOIN` | The seeds, as `host:port`, separated by commas | none: a new cluster |
        /// | `BRUIT_VOTERS` | The names of the voters, for locks, shards and registers | none |
        /// | `BRUIT_NAME` | The unique name of this member | the host name and the port |
        /// | `BRUIT_BIND` | The address to bind | port 7946 on all interfaces |
        /// | `BRUIT_STATE` | The [state directory](Self::state_dir), which voters need | none |
        /// | `BRUIT_KEYRING` | The [key file](Self::keyring) | no encryption |
        /// | `BRUIT_DEV=1` | Runs a temporary cluster of one member, on loopback. With `3`, the processes that start in one directory are its three voters | off |
        ///
        /// The other options of a member work too, such as `BRUIT_PRESET`, `BRUIT_TRANSPORT`, `BRUIT_TAG` and
        /// `BRUIT_KEYRING_TEXT`. The builder's setters override the variables. In a test with
        /// `bruit_test::tokio::check`, the simulated host supplies them.
        ///
        /// # Errors
        ///
        /// Fails if a variable is invalid, if the key file is unusable, or if only the agent supports a
        /// variable that is set, such as `BRUIT_CONFIG` or `BRUIT_HTTP`. A path with quotes, a comment or a
        /// control character is invalid unless it exists. Such a voter list never creates the first roster.
        #[doc(alias = "environment")]
        pub fn from_env() -> Result<Self, crate::error::StartError> {
            Self::from_env_or([("", ""); 0])
        }

        /// Creates a builder like [`from_env`](Self::from_env), with default values for variables that are
        /// unset or empty, such as `[("BRUIT_CLUSTER", "shop")]`. An empty variable for keys remains an error.
        ///
        /// # Errors
        ///
        /// Fails like `from_env`, or if a default names no variable.
        pub fn from_env_or(
            defaults: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        ) -> Result<Self, crate::error::StartError> {
            Self::from_env_with_layers(bruit_core::Layers::ALL, defaults)
        }

        /// Creates a builder like [`from_env_or`](Self::from_env_or), for a node that runs only these
        /// [layers](Self::with_layers). Without coordination, it ignores `BRUIT_VOTERS` unless that names it.
        ///
        /// # Errors
        ///
        /// Fails like `from_env_or`.
        pub fn from_env_with_layers(
            layers: bruit_core::Layers,
            defaults: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        ) -> Result<Self, crate::error::StartError> {
            let defaults = defaults.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
            crate::setup::Setup::from_env(layers, defaults, Self::ambient_runtime().as_deref()).map(Self::of)
        }

        /// Passes the flaws that the agent has found in its options.
        #[doc(hidden)]
        pub fn spelling(mut self, spelling: crate::options::Spelling) -> Self {
            self.setup.env.spelling = spelling;
            self
        }

        /// Changes the settings, for example those of the preset that [`from_env`](Self::from_env) has chosen.
        pub fn configure(mut self, change: impl FnOnce(&mut bruit_core::Config)) -> Self {
            change(&mut self.setup.settings.config);
            self
        }

        /// Sets the address that [`connect`](Self::connect) binds, as `host:port`.
        pub fn bind(mut self, addr: impl ToString) -> Self {
            self.setup.bind = addr.to_string();
            self
        }

        /// Sets the seeds through which [`connect`](Self::connect) joins. See [`Bruit::join`](super::Bruit::join).
        pub fn seeds(mut self, seeds: impl IntoIterator<Item = impl ToString>) -> Self {
            self.setup.seeds = seeds.into_iter().map(|seed| seed.to_string()).collect();
            self
        }

        /// Creates a builder for a node with this name and configuration.
        pub fn new(name: impl Into<String>, config: bruit_core::Config) -> Self {
            Self::with_layers(bruit_core::Layers::ALL, name, config)
        }

        /// Creates a builder for a node that runs only these [layers](crate::Layers).
        ///
        /// The choice is part of the constructor, because the linker drops a layer only if no part of the program
        /// names it. The methods of an omitted layer fail with
        /// [`MissingLayer`](crate::errors::Rejected::MissingLayer), and readiness does not wait for that layer.
        ///
        /// The node refuses a state directory that contains data of an omitted layer.
        pub fn with_layers(
            layers: bruit_core::Layers,
            name: impl Into<String>,
            config: bruit_core::Config,
        ) -> Self {
            Self::of(crate::setup::Setup::new(layers, name, config))
        }

        /// Encrypts all traffic with the keys in this file. Create the file with `bruit keygen --add FILE`.
        ///
        /// An attacker without a key can neither read nor forge datagrams. The file is reloaded when it
        /// changes. If it is missing or invalid, the node fails to start; it never falls back to unencrypted
        /// traffic.
        #[doc(alias = "encryption")]
        pub fn keyring(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.setup.keys = Some(crate::disk::keyring::Keys::File(path.into()));
            self
        }

        /// Encrypts all traffic with these keys. To replace them later, use
        /// [`Command::SetKeyring`](crate::diagnostics::Command::SetKeyring).
        pub fn keys(mut self, keyring: bruit_core::Keyring) -> Self {
            self.setup.keys = Some(crate::disk::keyring::Keys::Given(keyring));
            self
        }

        /// Sets the member id. By default, the id is derived from the name.
        pub const fn id(mut self, id: bruit_core::NodeId) -> Self {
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
        /// [`Tags`](crate::membership::Tags) for the limits.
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
            interface: Option<crate::socket::membership::Interface>,
        ) -> Self {
            self.setup.multicast = Some(crate::socket::multicast::Multicast { group, interface });
            self
        }

        /// Lets the group follow an interface whose address or index can change. For the agent.
        #[doc(hidden)]
        pub fn interface_lookup(mut self, lookup: crate::socket::membership::InterfaceLookup) -> Self {
            self.setup.interface_lookup = Some(lookup);
            self
        }

        /// Persists state across restarts in this directory, which is created if it is missing. A relative
        /// path is resolved at the start, like those of the journal, the key file and the peers file.
        ///
        /// A [voter](Self::voters) needs one, for its votes and its copy of the registers.
        pub fn state_dir(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.setup.settings.state_dir = Some(path.into());
            self
        }

        /// Records every event in a journal, for deterministic replay.
        pub fn journal(mut self, settings: crate::disk::journal::JournalSettings) -> Self {
            self.setup.settings.journal = Some(settings);
            self
        }

        /// Reads seed addresses from this file, one `host:port` per line. The file is reloaded when it
        /// changes.
        pub fn peers_file(mut self, path: impl Into<std::path::PathBuf>) -> Self {
            self.setup.peers_file = Some(path.into());
            self
        }

        /// Limits each notice queue to this many notices of any kind, and to 16 MiB of broadcasts. When the
        /// queue is full, the oldest notices are dropped.
        ///
        /// By default, a queue holds 4,096 other notices, and as many broadcasts as fit into 16 MiB or into
        /// `broadcast.cache_bytes_max`.
        pub const fn notices_max(mut self, max: usize) -> Self {
            self.setup.settings.notices_max = Some(max);
            self
        }

        /// Sets the initial voters, and enables leader election with [leases](crate::settings::ElectionMode::Lease) and
        /// locks.
        ///
        /// Pass the same names in the same order on all members, and do not create the first roster manually.
        /// The [roster](crate::coordination::Roster) is the cluster's replicated list of voters. If no roster exists and
        /// all voters have run for [a while](crate::Config::first_roster_delay), the first in `names` creates it. If it
        /// has not done so after `quorum.timeout`, another voter does.
        ///
        /// Each voter needs a [state directory](Self::state_dir). An existing roster takes precedence over `names`.
        /// To change the roster, use
        /// [`change_roster`](super::Admin::change_roster).
        pub fn voters(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
            if self.setup.settings.layers.has_coordination() {
                self.setup.settings.config.election.mode = bruit_core::ElectionMode::Lease;
            }
            self.setup.voters = Some(names.into_iter().map(Into::into).collect());
            self
        }

        /// Sets whether a voter needs a [state directory](Self::state_dir). The default is `true`: a member without
        /// one can neither start as one of its [`voters`](Self::voters), nor be given a vote. A member with a custom
        /// socket or runtime never needs one.
        ///
        /// With `false`, such a voter counts as wiped at each start. **The registers are then lost once all voters
        /// restart**, and fencing tokens depend on the wall clocks.
        pub const fn persistent_voters(mut self, are_required: bool) -> Self {
            self.setup.settings.votes_only_with_disk = are_required;
            self
        }

        /// Declares that no process of this cluster has run before, which skips the start-up waits. **Use it
        /// only in tests.**
        ///
        /// Call it on every member at its first start. The first lock is then granted as soon as all
        /// [`voters`](Self::voters) run, instead of after five lease durations. A member without seeds
        /// accepts conditional KV writes immediately.
        ///
        /// **Using it at a restart can give a lock two holders.** The start fails with
        /// [`StartError::NotNew`](crate::errors::StartError::NotNew) if the state directory contains a roster or a
        /// ballot. Without a state directory, a restart cannot be detected.
        pub const fn new_cluster(mut self) -> Self {
            self.setup.is_new_cluster = true;
            self
        }

        /// Sets whether the node may send datagrams in batches, with UDP generic segmentation offload (GSO).
        ///
        /// GSO is enabled by default on Linux 4.18 and later. When a member misses a retransmission, the node
        /// sends single datagrams to that member for ten seconds. If you know that a network device or a
        /// tunnel drops batches, disable GSO to avoid the retransmissions.
        pub const fn gso(mut self, enabled: bool) -> Self {
            self.setup.has_gso = enabled;
            self
        }

        /// Selects TCP or mutual TLS instead of UDP. All members of a cluster need the same transport.
        ///
        /// With TCP or TLS, the start fails if the transport's feature is missing, or beside multicast, a
        /// custom [`socket`](Self::socket), a custom runtime or a `Host`. A simulated test ignores the
        /// transport.
        #[doc(alias = "TCP", alias = "TLS")]
        pub fn transport(mut self, transport: crate::options::Transport) -> Self {
            self.setup.transport = transport;
            self
        }

        /// Sends and receives through this socket instead of UDP: your own transport, or a socket of a
        /// [`MemoryNetwork`](crate::transport::MemoryNetwork). [`Socket`](crate::transport::Socket) states the requirements.
        ///
        /// The clock, randomness, DNS, the state directory and the key file work as usual. Each node needs
        /// its own socket, and all members of a cluster must use the same kind of transport.
        ///
        /// Finish with [`start_anywhere`](Self::start_anywhere), which then binds nothing. The other `start`
        /// methods fail if the socket does not have the given address or port. All of them fail if a
        /// multicast group is configured. [`gso`](Self::gso) has no effect.
        pub fn socket(mut self, socket: std::sync::Arc<dyn crate::platform::runtime::Socket>) -> Self {
            self.setup.socket = Some(socket);
            self
        }
    };
}
