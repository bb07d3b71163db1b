//! The builder of the blocking API and of a [`Host`]. The module `udp` adds the methods that need a socket.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::error::StartError;
use crate::host::{App, Host};
use crate::platform::runtime::Runtime;
use crate::setup::Setup;

/// Configures and starts a node.
///
/// A service uses [`from_env`](Self::from_env) and [`connect`](Self::connect).
/// To set everything in code, use [`new`](Self::new) and [`start`](Self::start).
#[derive(Clone, Debug)]
#[must_use = "it does nothing until it is started"]
pub struct Builder {
    pub(crate) setup: Setup,
}

impl Builder {
    const fn of(setup: Setup) -> Self {
        Self { setup }
    }

    /// The blocking driver always runs on the operating system.
    const fn ambient_runtime() -> Option<Arc<dyn Runtime>> {
        None
    }

    builder_methods!();
}

/// # Your own event loop
impl Builder {
    /// Returns the address that the loop of a [`host`](Self::host) should bind: that of [`bind`](Self::bind) or
    /// `BRUIT_BIND`, or else `0.0.0.0:7946`.
    ///
    /// Unlike [`connect`](Self::connect), the default covers only IPv4. For IPv6 members, set
    /// `BRUIT_BIND=[::]:7946`.
    ///
    /// # Errors
    ///
    /// Fails if the address is not `host:port`, or cannot be resolved.
    pub fn bind_addr(&self) -> Result<SocketAddr, StartError> {
        self.setup.resolve_bind_address()
    }

    /// Starts a member that runs `app` in your own event loop, and joins through the [`seeds`](Self::seeds).
    ///
    /// `local` is the address of the loop's socket. Other threads call `waker` to end the loop's current or next sleep.
    /// It must neither block nor use the host. This call waits for the disk, but not for the network.
    ///
    /// With a [`multicast`](Self::multicast) group, the loop must join that group, and pass its datagrams to
    /// port 0.
    ///
    /// # Errors
    ///
    /// Fails if a setting or a seed is invalid, or if a directory is unusable. The loop owns the transport, so a
    /// [`socket`](Self::socket) is an error too.
    #[doc(alias = "sans-IO", alias = "embed", alias = "mio")]
    pub fn host<A: App>(
        self,
        app: A,
        local: SocketAddr,
        waker: impl Fn() + Send + Sync + 'static,
    ) -> Result<Host<A>, StartError> {
        Host::start(self.setup, app, local, Box::new(waker))
    }
}
