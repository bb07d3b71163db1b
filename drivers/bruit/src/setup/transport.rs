//! Binds the socket of the chosen transport.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::error::StartError;
use crate::platform::runtime::Runtime;
use crate::setup::Setup;
use crate::socket::NodeSocket;

fn unusable(reason: &str) -> StartError {
    StartError::system("use the transport", io::Error::other(reason))
}

impl Setup {
    pub(super) fn bind_socket(&self, addr: SocketAddr) -> Result<NodeSocket, StartError> {
        if !self.transport.has_connections() {
            return NodeSocket::bind(addr).map_err(|source| StartError::Bind { addr, source });
        }
        if self.group().is_some() {
            return Err(unusable("multicast works only with UDP alone; replace it with seeds first"));
        }
        self.bind_listener(addr)
    }

    /// Binds `port` on all local addresses.
    pub(super) fn bind_socket_anywhere(&self, port: u16) -> Result<NodeSocket, StartError> {
        if !self.transport.has_connections() {
            let socket = NodeSocket::bind_anywhere(port, self.group());
            return socket.map_err(|(addr, source)| StartError::Bind { addr, source });
        }

        let bind = |ip: IpAddr| self.bind_socket((ip, port).into());
        match bind(Ipv6Addr::UNSPECIFIED.into()) {
            Err(StartError::Bind { .. }) => bind(Ipv4Addr::UNSPECIFIED.into()),
            bound => bound.map(NodeSocket::preferring_v4),
        }
    }

    #[cfg(feature = "tcp")]
    fn bind_listener(&self, addr: SocketAddr) -> Result<NodeSocket, StartError> {
        let config = &self.settings.config;
        let socket = crate::connections::StreamSocket::bind(addr, self.advertise, &self.transport, config)?;
        NodeSocket::with_connections(std::sync::Arc::new(socket))
            .map_err(|source| StartError::Bind { addr, source })
    }

    #[cfg(not(feature = "tcp"))]
    fn bind_listener(&self, _: SocketAddr) -> Result<NodeSocket, StartError> {
        let feature = if self.transport.tls_files.is_some() { "tls" } else { "tcp" };
        Err(unusable(&format!("this program was built without the feature `{feature}`")))
    }

    /// Fails if the application's own socket would replace TCP or TLS. Only the simulator ignores the
    /// transport.
    pub(super) fn check_transport(
        &self,
        socket: &NodeSocket,
        runtime: Option<&dyn Runtime>,
    ) -> Result<(), StartError> {
        let is_simulated = runtime.and_then(Runtime::as_bruit_simulator).is_some();
        if self.transport.has_connections() && socket.connections().is_none() && !is_simulated {
            return Err(unusable(
                "a `Host`, a custom socket and a custom runtime send their datagrams themselves",
            ));
        }
        Ok(())
    }
}
