//! One interface for application logic that runs in production, in the simulator and in a fuzzer.
//!
//! An [`App`] reacts to callbacks, and does everything through their [`Context`]. `bruit::host::Host` runs it in any
//! event loop, and `bruit_test::check` runs a cluster of it under faults.
//!
//! # Differences between the environments
//!
//! - [`Context::index`] is 0 in a host. Ids, addresses, clocks and random numbers are those of the environment.
//! - In a fuzzer, the node has already joined at the first [`App::start`], so it also accepts queries and pings.
//! - The simulator delivers any datagram to a member's address, and never sheds one. The test warns of a datagram
//!   that a host [cannot deliver](Context::send).
//! - A host without a state directory stops at [`Context::write`].

mod backend;
mod context;
mod deferred;
mod exponential;
mod ids;
#[doc(hidden)]
pub mod mixing;
mod random;
mod state;

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use crate::api::command::Command;
use crate::api::notice::Notice;

#[doc(hidden)]
pub use backend::{Backend, NodeSlot};
pub use context::Context;
pub use ids::{BRUIT_PORT, Index, Port};
pub use random::Random;
#[doc(hidden)]
pub use state::AppState;

/// The logic of an application, without sockets, clocks or threads.
///
/// A host or the simulator drives the node. The application receives every notice of the node, and uses [`Context`]
/// for everything else. A callback may pass any command, and must not block. Every method has a default, so implement
/// only those that you need.
pub trait App: fmt::Debug + 'static {
    /// Called when the process starts or restarts. The application is a new instance; use [`Context::read`]
    /// to load the files that an earlier instance wrote.
    ///
    /// The call precedes the join, so it may set keys or declare a new cluster. Up to 64 locks, broadcasts,
    /// register requests and changes of tags or metadata are accepted too, and take effect after the join.
    /// Their timeouts start only then. The id of such a broadcast is provisional, because the join can raise
    /// the member's epoch. Queries and pings must wait.
    fn start(&mut self, cx: &mut Context<'_>) {
        let _ = cx;
    }

    /// Called for each notice from the node, such as a delivered message or a membership change.
    ///
    /// This member's own writes and broadcasts cause notices too. An application that answers each of them
    /// with another write or broadcast never returns to its event loop.
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let _ = (notice, cx);
    }

    /// Called when the timer set with [`Context::wake_in`] fires.
    fn wake(&mut self, cx: &mut Context<'_>) {
        let _ = cx;
    }

    /// Called when a datagram from a client or another member's application arrives; see [`Context::send`].
    fn datagram(&mut self, from: SocketAddr, port: Port, bytes: &[u8], cx: &mut Context<'_>) {
        let _ = (from, port, bytes, cx);
    }

    /// Called when a file written with [`Context::write`] is durable and will survive a crash.
    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        let _ = (file, cx);
    }

    /// Called for the shutdown signal: `Host::shutdown`, or a simulated rolling restart.
    ///
    /// Finish your work and send [`Command::Leave`], now or later. The member stops when it has left, or
    /// without a leave after 30 s. The default starts a leave of at most 5 s. A held lock delays the leave, so
    /// stop its work and call [`Context::unlock`] first.
    fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        // Ignore a rejection, which means that the node is not running or is already leaving.
        drop(cx.command(Command::Leave { within: Duration::from_secs(5) }));
    }
}
