//! The non-blocking methods of shard sets and shards.

/// Defines a driver's non-blocking shard methods. The argument selects the type that gets them:
///
/// - `@open`: the handle.
/// - `@set`: `Shards`, whose field `inner` must hold a `ShardsUse`.
/// - `@requests`: the same types as `@set`. The async driver also passes `async await`. The functions
///   `response`, which waits for a `RequestCall`, and `serving` must be in scope.
/// - `@shard`: `Shard`, whose field `inner` must hold a `ShardUse`.
macro_rules! shard_methods {
    (@open) => {
        /// Opens a shard set, so that this member takes its share of the shards. The returned handle yields
        /// each shard that this member gains.
        ///
        /// Shards need [voters](super::Builder::voters), as locks do. A set can be opened before the join.
        ///
        /// Keep taking shards from the handle, because the member also owns those that you have not taken.
        /// Drop each shard when its work has stopped: keeping it stalls the hand-over, and an early drop
        /// counts as a failure.
        ///
        /// # Errors
        ///
        /// Fails with [`Rejected::ShardsOpen`](crate::errors::Rejected::ShardsOpen) if the set is already open; clone
        /// its handle instead. Also fails if a setting of the set exceeds its limit, or if the node is
        /// leaving or has stopped.
        #[doc(alias = "sharding", alias = "partitioning")]
        pub fn shards(&self, set: bruit_core::shards::ShardSet) -> Result<Shards, bruit_core::Rejected> {
            crate::handle::shards::ShardsUse::open(std::sync::Arc::clone(&self.shared), set).map(Shards::new)
        }
    };
    (@set) => {
        /// Returns the shard of a key. The result depends only on the key and the number of shards, in every
        /// release.
        #[must_use]
        pub fn shard_of(&self, key: impl AsRef<[u8]>) -> u16 {
            self.inner.options().shard_of(key)
        }

        /// Returns the member to which requests for a key should be sent. See [`owner_of`](Self::owner_of).
        #[must_use]
        pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<bruit_core::Member<'static>> {
            self.owner_of(self.shard_of(key))
        }

        /// Returns the member that has published its ownership of a shard, even if that member is marked
        /// down.
        ///
        /// This is a hint for routing, and can be outdated. The receiver must check its [`token`](Self::token).
        #[must_use]
        pub fn owner_of(&self, shard: u16) -> Option<bruit_core::Member<'static>> {
            self.inner.owner_of(shard)
        }

        /// Returns the fencing token if this member owns the shard now, and need not hand it over. Check it when
        /// your own RPC delivers a request.
        #[must_use]
        pub fn token(&self, shard: u16) -> Option<u64> {
            self.inner.token(shard)
        }

        /// Changes this member's weight, to which its share of the shards is proportional. Weight 0 drains
        /// the member.
        ///
        /// # Errors
        ///
        /// Fails if the set is closed, or if the node is leaving or has stopped.
        pub fn set_weight(&self, weight: u16) -> Result<(), bruit_core::Rejected> {
            self.inner.set_weight(weight)
        }

        /// Returns whether every shard of the set has a live owner, as far as this member knows.
        ///
        /// A member is [ready](super::Bruit::readiness) without that, because a rollout must be able to proceed
        /// while shards move.
        #[must_use]
        pub fn is_serving(&self) -> bool {
            self.inner.is_serving(&self.inner.shared().lock())
        }

        /// Returns the state of the set on this member, which explains why it gains no shards.
        #[must_use]
        pub fn state(&self) -> bruit_core::shards::ShardsState {
            self.inner.state(&self.inner.shared().lock())
        }
    };
    (@requests $($async:tt $await:tt)?) => {
        /// Waits up to `within` until the set [is serving](Self::is_serving). Returns `false` on timeout, or if the
        /// node stops.
        pub $($async)? fn serving(&self, within: std::time::Duration) -> bool {
            serving(&self.inner, within)$(.$await)?
        }

        /// Sends a request to the task that owns a key, and returns its response. The task receives it from
        /// [`Shard::next_request`](super::Shard::next_request).
        ///
        /// The request waits up to ten seconds, also through a hand-over, and is **handled at most once**. The
        /// key and the payload together have at most 64 KiB, and so has the response. Concurrent requests are
        /// unordered. If a future is dropped, its request is [cancelled](crate::Request::is_cancelled), but a task
        /// may already have taken it.
        ///
        /// Outgoing requests, incoming requests, responses and partial messages each have 16 MiB of memory,
        /// of which one shard or peer gets at most half. With `Config::small`, each has 32 KiB, and a request
        /// or response has at most 4 KiB. All requests to one owner share a path, so a burst of large
        /// payloads can delay the others or make them fail as `Overloaded`.
        ///
        /// An owner's `next_request` waits while the expected responses to the requests that it has taken
        /// fill one more such budget.
        ///
        /// # Errors
        ///
        /// After [`Unknown`](crate::errors::RequestError::Unknown), **the request may have been handled**, so repeat
        /// it only if it is idempotent. [`Unavailable`](crate::errors::RequestError::Unavailable),
        /// [`Overloaded`](crate::errors::RequestError::Overloaded) and [`Rejected`](crate::errors::RequestError::Rejected)
        /// mean that no task has seen it.
        #[doc(alias = "rpc", alias = "route")]
        pub $($async)? fn request(
            &self,
            key: impl AsRef<[u8]>,
            payload: impl AsRef<[u8]>,
        ) -> Result<Vec<u8>, crate::error::RequestError> {
            self.request_within(key, payload, crate::handle::request::REQUEST_TIMEOUT)$(.$await)?
        }

        /// Sends a request like [`request`](Self::request), and waits up to `within`.
        ///
        /// `Unavailable` is reported at 90% of that time. Another member keeps a request for at most an hour.
        ///
        /// # Errors
        ///
        /// Fails like `request`.
        pub $($async)? fn request_within(
            &self,
            key: impl AsRef<[u8]>,
            payload: impl AsRef<[u8]>,
            within: std::time::Duration,
        ) -> Result<Vec<u8>, crate::error::RequestError> {
            let (call, cancellation) = self.inner.start_cancellable_request(key.as_ref(), payload.as_ref(), within);
            let result = response(call)$(.$await)?;
            cancellation.disarm();
            result
        }

        /// Sends a request like [`request`](Self::request), with the payload and the response in JSON.
        ///
        /// # Errors
        ///
        /// Fails like `request`, or if a value cannot be converted.
        pub $($async)? fn request_json<T: serde::de::DeserializeOwned>(
            &self,
            key: impl AsRef<[u8]>,
            payload: &(impl serde::Serialize + ?Sized),
        ) -> Result<T, crate::error::RequestError> {
            self.request_json_within(key, payload, crate::handle::request::REQUEST_TIMEOUT)$(.$await)?
        }

        /// Sends a request like [`request_json`](Self::request_json), and waits up to `within`.
        ///
        /// # Errors
        ///
        /// Fails like `request_json`.
        pub $($async)? fn request_json_within<T: serde::de::DeserializeOwned>(
            &self,
            key: impl AsRef<[u8]>,
            payload: &(impl serde::Serialize + ?Sized),
            within: std::time::Duration,
        ) -> Result<T, crate::error::RequestError> {
            let invalid = |error: crate::error::ValueError| crate::error::RequestError::Json(error.to_string());
            let payload = crate::error::json::to_json(&payload).map_err(invalid)?;
            crate::error::json::from_json(&self.request_within(key, payload, within)$(.$await)??).map_err(invalid)
        }
    };
    (@shard) => {
        /// Returns the number of the shard, from 0.
        #[must_use]
        pub const fn number(&self) -> u16 {
            self.inner.number()
        }

        /// Returns the fencing token while the application should work on the shard. Returns `None` once the
        /// shard must move or is lost, even directly after a pause of the process.
        ///
        /// Call this before each unit of work, and pass the token to the protected resource.
        #[doc(alias = "fencing token")]
        #[must_use]
        pub fn token(&self) -> Option<u64> {
            self.inner.token(&self.inner.shared().lock())
        }

        /// Returns a handle to the registers that is fenced with this shard's token.
        ///
        /// Read the shard's checkpoint through it first: from then on, earlier owners cannot write. The
        /// handle keeps working while the shard must move, until the next owner has used the registers.
        #[doc(alias = "checkpoint")]
        #[must_use]
        pub fn registers(&self) -> Registers {
            Registers::new(self.inner.registers())
        }

        /// Returns the fencing token like [`token`](Self::token), but also while the shard must move. Use it
        /// for the last writes before you drop the shard. Returns `None` if the shard is lost.
        #[must_use]
        pub fn final_token(&self) -> Option<u64> {
            self.inner.final_token(&self.inner.shared().lock())
        }
    };
}
