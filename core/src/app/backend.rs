//! What a [`Context`](super::Context) needs from the host or the simulator. This is not a stable API.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::ids::Port;
use super::random::Random;
use crate::api::command::{Answer, Command};
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::node::Node;

/// The node of a context. A backend may take it during a command, because a driver must own the node that it steps.
///
/// The context holds the node itself, because `Context::node` is a `const fn` and cannot call the backend.
pub type NodeSlot = Option<Box<Node>>;

/// Performs the I/O of an application.
pub trait Backend: Send + Sync {
    /// Passes a command to the node, and performs the resulting actions.
    fn command(&mut self, node: &mut NodeSlot, command: Command) -> Result<Answer, Rejected>;

    /// Returns the notices that the application has not received, oldest first.
    fn notices(&mut self) -> &mut VecDeque<Notice<'static>>;

    /// Reads the clock for the check of a token, because a real process can pause within a callback. Returns `None`
    /// if the node has stopped, which ends all tokens.
    fn token_time(&self) -> Option<Time>;

    /// Reads the wall clock, in nanoseconds since 1970.
    fn wall_nanos(&self) -> u64;

    /// Sends a datagram of the application. `member` is the member at `to`, if the nodes can carry the
    /// datagram.
    fn send(&mut self, node: &mut NodeSlot, port: Port, to: SocketAddr, member: Option<NodeId>, bytes: &[u8]);

    /// Starts to write a file.
    fn write(&mut self, file: String, bytes: Vec<u8>);

    /// Returns the durable content of a file.
    fn read(&self, file: &str) -> Option<&[u8]>;

    /// Returns the application's random numbers.
    fn random(&mut self) -> &mut Random;

    /// Records a line of text.
    fn note(&mut self, text: String);

    /// Reports a mistake of the application that no result can.
    fn warn(&mut self, text: String);
}
