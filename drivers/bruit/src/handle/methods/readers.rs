//! The handle's methods that create subscriptions, each with a separate queue.

/// Defines the subscription and query methods of a driver's handle. An optional argument selects one group of
/// methods.
///
/// The types `Notices`, `Messages` and `Responses` must be in scope, and convertible from this crate's types.
macro_rules! reader_methods {
    () => {
        reader_methods!(@notices);
        reader_methods!(@messages);
        reader_methods!(@queries);
    };
    (@notices) => {
        /// Subscribes to all future notices.
        ///
        /// Each subscriber has a separate queue, so a slow subscriber does not affect the others. If its
        /// queue overflows, it receives [`DriverNotice::Lagged`](crate::DriverNotice::Lagged).
        #[must_use]
        pub fn notices(&self) -> Notices {
            Notices::from(self.shared.lock().notices())
        }
    };
    (@messages) => {
        /// Subscribes to future broadcasts on a topic.
        ///
        /// Subscribe before you join, so that you miss none. [`recent`](Self::recent) returns earlier
        /// broadcasts.
        #[doc(alias = "subscribe")]
        #[must_use]
        pub fn messages(&self, topic: impl Into<String>) -> Messages {
            Messages::from(self.shared.lock().messages(topic.into()))
        }
    };
    (@queries) => {
        /// Sends a query to all members or to a subset. This member can also be a recipient. Responses are
        /// yielded as they arrive.
        ///
        /// To avoid a burst at the requester, members delay their responses by up to 5 ms times the cluster
        /// size.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`broadcast`](Self::broadcast), if the name or the payload is too
        /// long, or if too many queries are open.
        pub fn query(&self, query: bruit_core::Query) -> Result<Responses, bruit_core::Rejected> {
            self.start_query(bruit_core::Command::Query(query))
        }

        /// Sends a query directly to the named members, and to no others. With one member, this is a request
        /// and its response.
        ///
        /// The query is retransmitted to each member until it responds, fails or restarts, or until the
        /// timeout. Each member runs it at most once. See [`Command::QueryTo`](crate::diagnostics::Command::QueryTo).
        ///
        /// A member that does not match the query's zone or tags is skipped, and is not reported as silent.
        /// If you drop the responses, the query continues until a new query needs its slot, of which there
        /// are 16.
        ///
        /// # Errors
        ///
        /// Fails if a member is unknown, if there are more than 64, if the name and the payload together
        /// exceed 1,024 bytes, if too many queries are open, or if the node has not joined or has stopped.
        #[doc(alias = "request", alias = "rpc", alias = "unicast")]
        pub fn query_to(
            &self,
            members: impl IntoIterator<Item = bruit_core::NodeId>,
            query: bruit_core::Query,
        ) -> Result<Responses, bruit_core::Rejected> {
            self.start_query(bruit_core::Command::QueryTo { members: members.into_iter().collect(), query })
        }

        fn start_query(&self, command: bruit_core::Command) -> Result<Responses, bruit_core::Rejected> {
            self.shared.start_query(command).map(Responses::from)
        }

        /// Responds to a query that arrived as a [`Notice::Query`](crate::Notice::Query).
        ///
        /// The response can be a `&str`, bytes, an `Option` of bytes or a [`Reply`](crate::messaging::Reply). If you
        /// have no response, pass `None` so that the sender does not wait for the timeout.
        ///
        /// # Errors
        ///
        /// Fails if the response or the failure reason is too long, if the query has expired, or if this
        /// member has already responded.
        pub fn respond(
            &self,
            query: bruit_core::MessageId,
            response: impl Into<bruit_core::Reply>,
        ) -> Result<(), bruit_core::Rejected> {
            let response = response.into();
            self.command(bruit_core::Command::Respond { query, response }).map(drop)
        }
    };
}
