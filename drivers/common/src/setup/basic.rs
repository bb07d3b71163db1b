//! The released form of [`NodeSetup`], which is exhaustive and therefore cannot gain fields.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bruit_core::{Config, ExtendedConfig, Layers};

use crate::driver::Settings;
use crate::error::StartError;
use crate::options::Transport;
use crate::platform::runtime::{Runtime, Socket};
use crate::setup::env_choices::EnvChoices;
use crate::setup::{NodeSetup, Opened};
use crate::socket::multicast::Multicast;

/// A [`NodeSetup`] with the default [`ExtendedConfig`].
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

impl From<Setup> for NodeSetup {
    fn from(setup: Setup) -> Self {
        Self::with_layers(Layers::ALL, setup)
    }
}

impl NodeSetup {
    /// Completes the settings of a node that runs these layers.
    #[must_use]
    pub fn with_layers(layers: Layers, Setup { settings, advertise, peers_file, multicast }: Setup) -> Self {
        Self {
            settings,
            layers,
            extended: ExtendedConfig::default(),
            durable_tokens: None,
            has_persistent_voters: false,
            advertise,
            transport: Transport::udp(),
            peers_file,
            multicast,
            interface_lookup: None,
            bind: String::new(),
            seeds: Vec::new(),
            has_joined_group: false,
            has_chosen_notices_max: false,
            env: EnvChoices::default(),
        }
    }
}

impl Setup {
    /// Creates the settings for a node with this name and configuration.
    pub fn new(name: impl Into<String>, config: Config) -> Self {
        let unbound = SocketAddr::from(([0, 0, 0, 0], 0));
        let settings = Settings::new(name, unbound, config);
        Self { settings, advertise: None, peers_file: None, multicast: None }
    }

    #[doc(hidden)]
    pub const fn choose_notices_max(&mut self, max: usize) {
        self.settings.notices_max = max;
    }

    /// Creates the node on an address.
    ///
    /// # Errors
    /// See [`NodeSetup::open`].
    pub fn open(self, addr: &str) -> Result<Opened, StartError> {
        NodeSetup::from(self).open(addr)
    }

    /// Creates the node on a free port.
    ///
    /// # Errors
    /// See [`NodeSetup::open_anywhere`].
    pub fn open_anywhere(self) -> Result<Opened, StartError> {
        NodeSetup::from(self).open_anywhere()
    }

    /// Creates the node on a port.
    ///
    /// # Errors
    /// See [`NodeSetup::open_on_port`].
    pub fn open_on_port(self, port: u16) -> Result<Opened, StartError> {
        NodeSetup::from(self).open_on_port(port)
    }

    /// Creates the node in a custom runtime.
    ///
    /// # Errors
    /// See [`NodeSetup::open_in`].
    pub fn open_in(self, runtime: Arc<dyn Runtime>, socket: Arc<dyn Socket>) -> Result<Opened, StartError> {
        NodeSetup::from(self).open_in(runtime, socket)
    }

    /// Creates the node on a custom socket.
    ///
    /// # Errors
    /// See [`NodeSetup::open_custom`].
    pub fn open_custom(
        self,
        socket: Arc<dyn Socket>,
        addr: &str,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        NodeSetup::from(self).open_custom(socket, addr, runtime)
    }
}
