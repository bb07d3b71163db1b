//! Node startup on a socket that the application supplies.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::base::seed::look_up;
use crate::error::StartError;
use crate::platform::runtime::{Runtime, Socket};
use crate::setup::{NodeSetup, Opened, addresses};
use crate::socket::{NodeSocket, canonical};

impl NodeSetup {
    /// Creates the node on a custom socket, which must have the address `addr` (`host:port`). Without a
    /// runtime, it may block on DNS and the disk. The driver's loop reads the socket itself, so there are no
    /// [receivers](Opened::take_receivers).
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open). Also fails if the socket has another address, or multicast is configured.
    pub fn open_custom(
        self,
        socket: Arc<dyn Socket>,
        addr: &str,
        runtime: Option<Arc<dyn Runtime>>,
    ) -> Result<Opened, StartError> {
        let socket =
            NodeSocket::custom(socket).map_err(|source| StartError::system("use the socket", source))?;
        let unusable = |source| StartError::Address { addr: addr.to_owned(), source };
        let requested = match &runtime {
            Some(runtime) => addresses(addr, &**runtime)?,
            None => look_up(addr.trim()).map_err(unusable)?,
        };

        let local = socket.local();
        if requested.iter().any(|addr| matches_request(canonical(*addr), local)) {
            return self.open_on(socket, runtime);
        }

        let text = format!("the custom socket has the address {local}; pass that, or call `start_anywhere`");
        let source = io::Error::new(io::ErrorKind::InvalidInput, text);
        Err(match requested.first() {
            Some(&addr) => StartError::Bind { addr, source },
            None => unusable(source),
        })
    }
}

/// Returns whether `local` matches the requested address. An unspecified IP address and port 0 are wildcards.
fn matches_request(requested: SocketAddr, local: SocketAddr) -> bool {
    (requested.ip().is_unspecified() || requested.ip() == local.ip())
        && (requested.port() == 0 || requested.port() == local.port())
}

/// Defines the methods `transport` and `socket` of a driver's builder. The builder must have a field
/// `socket`.
macro_rules! socket_method {
    () => {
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
            self.socket = Some(socket);
            self
        }
    };
}
