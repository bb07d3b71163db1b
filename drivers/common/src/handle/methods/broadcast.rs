//! The handle's broadcast methods.

/// Defines the broadcast methods of a driver's handle.
#[doc(hidden)]
#[macro_export]
macro_rules! broadcast_methods {
    () => {
        /// Broadcasts a message to all members, including this one.
        ///
        /// The `broadcast.first` setting selects how the message is initially disseminated. Anti-entropy then
        /// delivers it to members that missed it.
        ///
        /// # Errors
        ///
        /// Fails if the node has not contacted another member yet, if the send queue is full, if the payload
        /// or the topic is too long, or if the topic is reserved.
        #[doc(alias = "anti-entropy", alias = "publish", alias = "gossip")]
        pub fn broadcast(
            &self,
            topic: impl Into<String>,
            payload: impl Into<Vec<u8>>,
        ) -> Result<$crate::core::MessageId, $crate::core::Rejected> {
            self.submit($crate::core::Broadcast::new(topic, payload))
        }

        /// Broadcasts a message with options, such as delivery reports or a different method of initial
        /// dissemination ([`FirstPhase`](crate::FirstPhase)).
        ///
        /// A report counts only the members that were alive when the message was sent. At most 64 reports can
        /// be pending.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`broadcast`](Self::broadcast), or if too many delivery reports are
        /// pending.
        pub fn submit(
            &self,
            broadcast: $crate::core::Broadcast,
        ) -> Result<$crate::core::MessageId, $crate::core::Rejected> {
            match self.command($crate::core::Command::Broadcast(broadcast))? {
                $crate::core::Answer::Sent(id) => Ok(id),
                other => unreachable!("a broadcast is answered with its id, not with {other:?}"),
            }
        }

        /// Returns the cached broadcasts of a topic, newest first. Use it to catch up after missing notices
        /// or subscribing late.
        #[must_use]
        pub fn recent(&self, topic: &str) -> Vec<($crate::core::MessageId, Vec<u8>)> {
            self.read(|node| node.recent(topic).map(|(id, payload)| (id, payload.to_vec())).collect())
        }

        /// Returns the size of this member's broadcast send queue.
        ///
        /// When the queue is full, broadcasts are rejected with [`Rejected::Busy`](crate::Rejected::Busy).
        /// After `stop`, the result shows what was never sent.
        #[must_use]
        pub fn pending(&self) -> $crate::core::broadcast::Pending {
            self.read($crate::core::Node::pending)
        }
    };
}
