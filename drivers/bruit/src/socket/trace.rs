//! Datagram tracing: an application callback receives the datagrams that contain selected message kinds. The
//! callback runs outside the node's mutex.

use std::fmt;
use std::net::SocketAddr;

use bruit_core::Time;
use bruit_core::wire::{Described, Kind, describe};

/// The direction of a traced datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The node received it.
    In,
    /// The node sent it.
    Out,
}

/// A sent or received datagram that contains at least one message of a traced kind.
#[derive(Clone, Copy, Debug)]
pub struct Traced<'a> {
    /// The time on the node's clock.
    pub at: Time,
    /// The direction.
    pub direction: Direction,
    /// The destination or source address.
    pub peer: SocketAddr,
    /// The bytes of the datagram.
    pub bytes: &'a [u8],
    /// The decoded messages.
    pub described: Described<'a>,
}

impl fmt::Display for Traced<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = match self.direction {
            Direction::In => "<-",
            Direction::Out => "->",
        };
        write!(f, "{arrow} {} {}", self.peer, self.described)
    }
}

type Callback = Box<dyn Fn(&Traced<'_>) + Send + Sync>;

/// The application's callback, and the message kinds that it traces.
pub(crate) struct Tracer {
    kinds: Vec<Kind>,
    callback: Callback,
}

impl Tracer {
    pub(crate) fn new(kinds: Vec<Kind>, callback: Callback) -> Self {
        Self { kinds, callback }
    }

    /// Passes a datagram to the callback if it contains a traced kind. `plain` is its unencrypted form.
    pub(crate) fn on_datagram(
        &self,
        at: Time,
        direction: Direction,
        peer: SocketAddr,
        bytes: &[u8],
        plain: &[u8],
    ) {
        let Ok(described) = describe(plain) else { return };
        if described.kinds().any(|kind| self.kinds.contains(&kind)) {
            (self.callback)(&Traced { at, direction, peer, bytes, described });
        }
    }
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("kinds", &self.kinds).finish_non_exhaustive()
    }
}
