//! The [`Process`] trait, the host of a process, and its [`Io`] interface.
//!
//! A bare [`Node`] is a process. An application that contains a node can also be one: it forwards the node's
//! inputs with [`Io::drive`], and sends its own datagrams on separate ports.

pub(crate) mod clock;
pub(crate) mod digest;
pub(crate) mod engine;
mod files;
pub mod foreign;
pub(crate) mod host;
mod io;
pub(crate) mod queue;
mod rare_results;
pub(crate) mod register_clients;
pub(crate) mod resources;
mod spawn;
mod transmit;
mod wall;
pub(crate) mod writer;

use core::any::Any;
use core::fmt;
use core::net::SocketAddr;

use bruit_core::{Command, Event, Keyring, Node, Slot, Time};

use crate::network::{BRUIT_PORT, Port};

pub(crate) use files::Files;
pub use host::{Answers, Status};
pub(crate) use io::NodeOutputs;
#[cfg(test)]
pub(crate) use io::is_same;
pub use io::{Io, Note};
pub use rare_results::RareResult;
pub(crate) use rare_results::RareResults;
pub use spawn::{Join, Spawn};
pub use wall::ZERO_OFFSET_SEED;
pub use wall::{Epochs, WallClock};

/// An input of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<'a> {
    /// The process has started or restarted. If it is configured to join, the join command follows.
    Start,
    /// A datagram arrived. It may come from any address and contain any bytes.
    Datagram {
        /// The source address, as a socket would report it.
        from: SocketAddr,
        /// The port on which the datagram arrived.
        port: Port,
        /// The payload.
        bytes: &'a [u8],
    },
    /// The time returned by [`Process::next_wake`] was reached. A tick may also be late or spurious.
    Tick,
    /// The scenario sends the node a command.
    Command(Command),
    /// A write that the node requested is durable.
    Stored {
        /// The slot (a named piece of durable state) that was written.
        slot: Slot,
        /// The serial number of the write.
        serial: u64,
    },
}

impl<'a> Input<'a> {
    /// Converts this input to an event for the node. Returns `None` for [`Input::Start`], and for datagrams
    /// on the application's own ports.
    #[must_use]
    pub fn into_event(self) -> Option<Event<'a>> {
        match self {
            Self::Datagram { from, port: BRUIT_PORT, bytes } => Some(Event::Datagram { from, bytes }),
            Self::Start | Self::Datagram { .. } => None,
            Self::Tick => Some(Event::Tick),
            Self::Command(command) => Some(Event::Command(command)),
            Self::Stored { slot, serial } => Some(Event::Stored { slot, serial }),
        }
    }
}

/// A simulated process: a deterministic state machine, driven only by its inputs and its local time.
pub trait Process: Any {
    /// Handles one input. `now` is the local clock of the process, which may run fast or slow.
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>);

    /// Returns the local time at which the process needs its next tick, if any.
    ///
    /// The simulator calls this method after each input. The returned time may be the current one, but a process
    /// that never lets time advance fails the run.
    fn next_wake(&self) -> Option<Time>;

    /// Returns the node of the process, if it has one, so that checks can inspect it.
    fn node(&self) -> Option<&Node> {
        None
    }

    /// Returns a copy of the node, with which the simulator can try out inputs without affecting the
    /// original.
    #[doc(hidden)]
    fn copy_of_node(&self) -> Option<Node> {
        self.node().cloned()
    }

    /// Returns what the explanation of a failure shows of this process.
    #[doc(hidden)]
    fn as_debug(&self) -> &dyn fmt::Debug {
        &"a process"
    }

    /// Handles a client request, identified by its sequence number in the run. Plans send requests with
    /// [`Op::Request`](crate::Op::Request).
    fn request(&mut self, number: u64, now: Time, io: &mut Io<'_>) {
        let _ = (number, now, io);
    }

    /// Called when a file written with [`Io::write`] is durable.
    fn written(&mut self, file: &str, now: Time, io: &mut Io<'_>) {
        let _ = (file, now, io);
    }

    /// Handles the shutdown signal of a rolling restart in [`check`](crate::check).
    #[doc(hidden)]
    fn on_shutdown_signal(&mut self, now: Time, io: &mut Io<'_>) {
        let _ = now;
        io.exit();
    }

    /// Serialises the whole process, like a snapshot of a virtual machine.
    ///
    /// The default returns `None`, which means that snapshots are not supported. Operations that need a
    /// snapshot then do nothing.
    fn save(&self) -> Option<Vec<u8>> {
        None
    }

    /// Supplies the encryption keys to a restored process, because a serialised node contains only the ids of
    /// its keys.
    fn unlock(&mut self, keys: &Keyring) {
        let _ = keys;
    }

    /// Restores a process from the output of [`save`](Self::save), or returns `None` if that is not possible.
    fn resume(bytes: &[u8]) -> Option<Self>
    where
        Self: Sized,
    {
        let _ = bytes;
        None
    }
}

impl Process for Node {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        if let Some(event) = input.into_event() {
            io.drive(self, event, now);
        }
    }

    fn next_wake(&self) -> Option<Time> {
        Self::next_wake(self)
    }

    fn node(&self) -> Option<&Node> {
        Some(self)
    }

    fn save(&self) -> Option<Vec<u8>> {
        Some(self.to_bytes())
    }

    #[cfg(any(test, feature = "replay"))]
    fn resume(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes)
    }

    #[cfg(not(any(test, feature = "replay")))]
    fn resume(_: &[u8]) -> Option<Self> {
        panic!("a node cannot be resumed from its snapshot; enable the feature `replay` of bruit-test");
    }

    fn unlock(&mut self, keys: &Keyring) {
        Self::restore_keys(self, keys).expect("the keyring has every key of the run");
    }
}

/// Stands for a process whose type the simulator's own code does not need. The tests of all applications therefore
/// share one simulator, which is compiled with this crate.
#[derive(Debug)]
pub(crate) enum Untyped {}

impl Process for Untyped {
    fn handle(&mut self, _: Input<'_>, _: Time, _: &mut Io<'_>) {
        match *self {}
    }

    fn next_wake(&self) -> Option<Time> {
        match *self {}
    }
}

impl fmt::Debug for dyn Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_debug().fmt(f)
    }
}
