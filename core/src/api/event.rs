//! The events that go into a node. Plain data.

use core::net::SocketAddr;

use crate::api::command::Command;
use crate::base::id::Slot;

/// An input to the node, passed to [`Node::handle_into`](crate::Node::handle_into).
///
/// The enum is deliberately exhaustive: a driver must be able to produce every variant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// A datagram has arrived. Any bytes from any source are safe to pass: the node validates them, counts
    /// what it drops in [`Stats`](crate::Stats), and never panics.
    Datagram {
        /// The source address that the socket reported.
        from: SocketAddr,
        /// The whole payload of the datagram.
        bytes: &'a [u8],
    },
    /// Time has passed. A tick fires all timers that are due. No other event fires timers. Late and spurious
    /// ticks are allowed.
    Tick,
    /// A command from the application. The same call produces exactly one
    /// [`Action::Answer`](crate::Action::Answer).
    Command(Command),
    /// The write requested by an [`Action::Store`](crate::Action::Store) is now durable. A driver without a
    /// disk never sends this event.
    ///
    /// ```
    /// use bruit_core::broadcast::PersistSeen;
    /// use bruit_core::{Action, Boot, Broadcast, Command, Config, Event, Node, NodeId, Notice, Time};
    ///
    /// let mut config = Config::lan("docs");
    /// config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    /// let boot = Boot::new(NodeId::from_name("web-1"), "web-1", "127.0.0.1:7000".parse()?, 1, [7; 32]);
    /// let mut node = Node::new(boot, config, Time::ZERO)?;
    /// node.handle(Event::Command(Command::Join { seeds: vec![] }), Time::ZERO);
    ///
    /// // The node delivers the message locally only after its seen set is durable.
    /// let message = Broadcast::new("news", "hello");
    /// let actions = node.handle(Event::Command(Command::Broadcast(message)), Time::ZERO);
    /// let stored = actions.into_iter().find_map(|action| match action {
    ///     Action::Store { slot, serial, bytes } => {
    ///         assert!(!bytes.is_empty()); // write and sync them here
    ///         Some(Event::Stored { slot, serial })
    ///     }
    ///     _ => None,
    /// });
    /// let actions = node.handle(stored.expect("the node writes its seen set"), Time::from_millis(5));
    /// let is_delivery = |action: &Action<'_>| matches!(action, Action::Notify(Notice::Delivered { .. }));
    /// assert!(actions.iter().any(is_delivery));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    Stored {
        /// The slot that was written.
        slot: Slot,
        /// The serial number from the action.
        serial: u64,
    },
    /// Fresh randomness from the operating system, in response to [`Action::Reseed`](crate::Action::Reseed).
    ///
    /// A driver that resumes a serialised node **must** send this before any other event, because another
    /// process may have been resumed from the same snapshot. The node then picks a new random boot number and
    /// a new [epoch](crate::Incarnation), which distinguish it from such a process (rule A2c).
    Seed([u8; 32]),
}
