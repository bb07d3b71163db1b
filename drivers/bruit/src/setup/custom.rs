//! A socket that the application supplies.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::base::seed::look_up;
use crate::error::StartError;
use crate::platform::runtime::{Runtime, Socket};
use crate::setup::{BindTarget, addresses};
use crate::socket::{NodeSocket, canonical};

/// Wraps a custom socket, which must have the address `target`.
pub(super) fn socket_at(
    socket: Arc<dyn Socket>,
    target: &BindTarget,
    runtime: Option<&dyn Runtime>,
) -> Result<NodeSocket, StartError> {
    let socket = NodeSocket::custom(socket).map_err(|source| StartError::system("use the socket", source))?;
    let addr = match target {
        BindTarget::Addr(addr) => addr.clone(),
        BindTarget::Port(port) => format!("0.0.0.0:{port}"),
    };

    let unusable = |source| StartError::Address { addr: addr.clone(), source };
    let requested = match runtime {
        Some(runtime) => addresses(&addr, runtime)?,
        None => look_up(addr.trim()).map_err(unusable)?,
    };
    let local = socket.local();
    if requested.iter().any(|addr| matches_request(canonical(*addr), local)) {
        return Ok(socket);
    }

    let text = format!("the custom socket has the address {local}; pass that, or call `start_anywhere`");
    let source = io::Error::new(io::ErrorKind::InvalidInput, text);
    Err(match requested.first() {
        Some(&addr) => StartError::Bind { addr, source },
        None => unusable(source),
    })
}

/// Returns whether `local` matches the requested address. An unspecified IP address and port 0 are wildcards.
fn matches_request(requested: SocketAddr, local: SocketAddr) -> bool {
    (requested.ip().is_unspecified() || requested.ip() == local.ip())
        && (requested.port() == 0 || requested.port() == local.port())
}
