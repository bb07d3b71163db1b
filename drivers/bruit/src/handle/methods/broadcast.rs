//! The handle's broadcast methods.

/// Defines the broadcast methods of a driver's handle.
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
        ) -> Result<bruit_core::MessageId, bruit_core::Rejected> {
            self.submit(bruit_core::Broadcast::new(topic, payload))
        }

        /// Broadcasts a message with options, such as delivery reports or a different method of initial
        /// dissemination ([`FirstPhase`](crate::settings::FirstPhase)).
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
            broadcast: bruit_core::Broadcast,
        ) -> Result<bruit_core::MessageId, bruit_core::Rejected> {
            match self.command(bruit_core::Command::Broadcast(broadcast))? {
                bruit_core::Answer::Sent(id) => Ok(id),
                other => unreachable!("a broadcast is answered with its id, not with {other:?}"),
            }
        }

        /// Returns the cached broadcasts of a topic, newest first. Use it to catch up after missing notices
        /// or subscribing late.
        #[must_use]
        pub fn recent(&self, topic: &str) -> Vec<(bruit_core::MessageId, Vec<u8>)> {
            self.read(|node| node.recent(topic).map(|(id, payload)| (id, payload.to_vec())).collect())
        }

        /// Returns the size of this member's broadcast send queue.
        ///
        /// When the queue is full, broadcasts are rejected with [`Rejected::Busy`](crate::errors::Rejected::Busy).
        /// After `stop`, the result shows what was never sent.
        #[must_use]
        pub fn pending(&self) -> bruit_core::broadcast::Pending {
            self.read(bruit_core::Node::pending)
        }
    };
}
