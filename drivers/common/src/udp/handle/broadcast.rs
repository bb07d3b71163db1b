//! The methods of the handle for broadcasts.

/// A part of [`handle_methods!`](crate::handle_methods).
#[doc(hidden)]
#[macro_export]
macro_rules! broadcast_methods {
    () => {
        /// Sends a broadcast to every member, this one included, in the way that `broadcast.first` says.
        ///
        /// # Errors
        /// The node refuses: it has not been in contact with a member yet, too much waits to be sent, the
        /// payload or the topic is too long, or the topic is reserved.
        pub fn broadcast(
            &self,
            topic: impl Into<String>,
            payload: impl Into<Vec<u8>>,
        ) -> Result<$crate::core::MessageId, $crate::core::Rejected> {
            self.submit($crate::core::Broadcast::new(topic, payload))
        }

        /// Sends a broadcast with options: delivery reports, or a first phase of its own.
        ///
        /// # Errors
        /// The node refuses as for [`broadcast`](Self::broadcast), or because too many reports are open.
        pub fn submit(
            &self,
            broadcast: $crate::core::Broadcast,
        ) -> Result<$crate::core::MessageId, $crate::core::Rejected> {
            match self.command($crate::core::Command::Broadcast(broadcast))? {
                $crate::core::Answer::Sent(id) => Ok(id),
                other => unreachable!("a broadcast is answered with its id, not with {other:?}"),
            }
        }

        /// The broadcasts of a topic that this node still keeps, the newest first. It is for a reader that
        /// has missed notices, or that comes late.
        #[must_use]
        pub fn recent(&self, topic: &str) -> Vec<($crate::core::MessageId, Vec<u8>)> {
            self.read(|node| node.recent(topic).map(|(id, payload)| (id, payload.to_vec())).collect())
        }

        /// The own broadcasts that wait to be sent. Above a limit, further ones are refused as
        /// [`Rejected::Busy`](crate::Rejected::Busy). After `stop` it stays at what was left unsent.
        #[must_use]
        pub fn pending(&self) -> $crate::core::broadcast::Pending {
            self.read($crate::core::Node::pending)
        }
    };
}
