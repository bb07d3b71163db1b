//! The methods of the handle to the registers.

/// Defines the methods that the blocking and the async `Registers` share. The async driver passes `async
/// await`.
///
/// The type must have a field `client: Arc<RegisterClient<_>>`. The functions `wait` and `wait_timeout`
/// must be in scope, and so must the types in the signatures.
macro_rules! register_methods {
    ($($async:tt $await:tt)?) => {
        /// Returns a handle whose requests fail once the leader or the registers know a higher token of the
        /// same lock. Each request records its token, so even a read stops all earlier holders from writing.
        ///
        /// [`Lock::registers`](super::Lock::registers) and [`Shard::registers`](super::Shard::registers)
        /// choose the fence for you. Requests without a fence are never checked.
        ///
        /// A request can take longer than the lock's time to stop, so check the token again afterwards.
        ///
        /// The registers record the tokens of 16,384 locks, and then drop the oldest fence of a free lock. A
        /// holder with a lower token that has not used the registers yet then gets `Fenced`, and loses its
        /// lock.
        #[must_use]
        pub fn fenced(&self, fence: Fence) -> Self {
            Self::new(self.client.fenced(fence))
        }

        /// Returns a handle whose calls each end within `timeout`, even an [update](Self::update) with several
        /// requests. It cannot extend `registers.timeout`.
        ///
        /// Use it instead of abandoning a call, so that the leader does not work for callers that have given up. A
        /// write that cannot be sent in time is withdrawn, and fails as `Unavailable`: it was not applied. Under
        /// overload that happens early, so that the other writes still succeed. A sent write without a result fails
        /// as `Unknown`.
        #[must_use]
        #[doc(alias("timeout", "deadline"))]
        pub fn within(&self, timeout: ::core::time::Duration) -> Self {
            Self::new(self.client.within(timeout))
        }

        /// Reads a register. The result reflects every write that has succeeded before this call, on any
        /// member.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn get(&self, key: impl Into<String>) -> Result<Option<Register>, RegisterError> {
            let RegisterResponse::Value(register) = self.request(RegisterRequest::get(key))$(.$await)?? else {
                return Err(RegisterErrorKind::Unknown.into());
            };
            Ok(register)
        }

        /// Reads a register like [`get`](Self::get), and deserialises it from JSON.
        ///
        /// # Errors
        ///
        /// Fails like `get`, or if the value is not valid JSON for `T`.
        pub $($async)? fn get_json<T: serde::de::DeserializeOwned>(
            &self,
            key: impl Into<String>,
        ) -> Result<Option<T>, crate::error::ValueError> {
            self.get(key)$(.$await)??.map(|register| crate::error::json::from_json(&register.value)).transpose()
        }

        /// Serialises a value as JSON, and writes it like [`put`](Self::put).
        ///
        /// If the value depends on the current one, use [`update_json`](Self::update_json). Otherwise a write
        /// between your read and this call is lost.
        ///
        /// # Errors
        ///
        /// Fails like `put`, or if the value cannot be serialised.
        pub $($async)? fn put_json(
            &self,
            key: impl Into<String>,
            value: &impl serde::Serialize,
        ) -> Result<Version, crate::error::ValueError> {
            let bytes = crate::error::json::to_json(value)?;
            Ok(self.put(key, bytes)$(.$await)??)
        }

        /// Reads registers like [`list`](Self::list), and deserialises each from JSON.
        ///
        /// # Errors
        ///
        /// Fails like `list`, or if a value is not valid JSON for `T`.
        pub $($async)? fn list_json<T: serde::de::DeserializeOwned>(
            &self,
            prefix: impl Into<String>,
        ) -> Result<std::collections::BTreeMap<String, T>, crate::error::ValueError> {
            let registers = self.list(prefix)$(.$await)??;
            registers.into_iter().map(|(key, register)| Ok((key, crate::error::json::from_json(&register.value)?))).collect()
        }

        /// Reads all registers that start with `prefix`, as one atomic snapshot.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn list(
            &self,
            prefix: impl Into<String>,
        ) -> Result<std::collections::BTreeMap<String, Register>, RegisterError> {
            Ok(self.snapshot(prefix)$(.$await)??.to_map())
        }

        /// Reads like [`list`](Self::list), without a copy of each register. That suits a large prefix.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn snapshot(
            &self,
            prefix: impl Into<String>,
        ) -> Result<bruit_core::registers::RegisterSnapshot, RegisterError> {
            self.shared_rows(RegisterRequest::snapshot(prefix))$(.$await)?
        }

        /// Reads like [`list`](Self::list), but only the `count` registers with the lowest keys.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        #[doc(alias("limit", "queue"))]
        pub $($async)? fn list_first(
            &self,
            prefix: impl Into<String>,
            count: usize,
        ) -> Result<std::collections::BTreeMap<String, Register>, RegisterError> {
            self.rows(RegisterRequest::list_first(prefix, count))$(.$await)?
        }

        /// Reads like [`list_first`](Self::list_first), from the first key after `after`. That is the last key of the
        /// previous page. Each page is atomic, but writes can fall between two.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        #[doc(alias("page", "paginate"))]
        pub $($async)? fn list_after(
            &self,
            prefix: impl Into<String>,
            after: impl Into<String>,
            count: usize,
        ) -> Result<std::collections::BTreeMap<String, Register>, RegisterError> {
            self.rows(RegisterRequest::list_after(prefix, after, count))$(.$await)?
        }

        /// Watches like [`watch`](Self::watch), and deserialises each register from JSON when it changes.
        #[must_use]
        pub fn watch_json<T: serde::de::DeserializeOwned>(&self, prefix: impl Into<String>) -> JsonWatch<T> {
            JsonWatch { watch: self.watch(prefix), values: crate::handle::json_values::JsonValues::new() }
        }

        /// Watches the registers that start with `prefix`: yields their current values, and then those after each
        /// change. The watch has neither this handle's fence nor its timeout.
        ///
        /// Each item is an atomic snapshot, and is later than the previous one unless the registers were recovered.
        /// States can be skipped. **An error means that the last snapshot may be stale.** The watch continues, and yields
        /// the next snapshot even if nothing has changed.
        ///
        /// Only the changes are transferred, and [`changed`](crate::data::RegisterSnapshot::changed) names those since
        /// this watch's previous snapshot. A member can watch 64 prefixes.
        #[must_use]
        pub fn watch(&self, prefix: impl Into<String>) -> RegisterWatch {
            RegisterWatch::new(self.client.watch(prefix.into()))
        }

        /// Reads like [`list`](Self::list), for monitoring or a backup. Unlike any other request, it leaves
        /// [unused registers](RegisterRequest::inspect) unused.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn inspect(
            &self,
            prefix: impl Into<String>,
        ) -> Result<std::collections::BTreeMap<String, Register>, RegisterError> {
            let request = RegisterRequest::snapshot(prefix).expect(RegisterRequest::inspect("").expect);
            Ok(self.shared_rows(request)$(.$await)??.to_map())
        }

        $($async)? fn shared_rows(
            &self,
            request: RegisterRequest,
        ) -> Result<bruit_core::registers::RegisterSnapshot, RegisterError> {
            let RegisterResponse::Snapshot(rows) = self.request(request)$(.$await)?? else {
                return Err(RegisterErrorKind::Unknown.into());
            };
            Ok(rows)
        }

        $($async)? fn rows(
            &self,
            request: RegisterRequest,
        ) -> Result<std::collections::BTreeMap<String, Register>, RegisterError> {
            let RegisterResponse::List(rows) = self.request(request)$(.$await)?? else {
                return Err(RegisterErrorKind::Unknown.into());
            };
            Ok(rows.into_iter().collect())
        }

        /// Writes a register, and returns its new version once a majority of the voters has stored it.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn put(
            &self,
            key: impl Into<String>,
            value: impl Into<Vec<u8>>,
        ) -> Result<Version, RegisterError> {
            self.version(RegisterRequest::put(key, value))$(.$await)?
        }

        /// Writes a register only if it has the expected version, or no value (compare-and-set).
        ///
        /// # Errors
        ///
        /// Fails with [`Conflict`](RegisterErrorKind::Conflict) if the condition does not hold, and for the
        /// same reasons as [`request`](Self::request).
        #[doc(alias("cas", "compare-and-set", "compare-and-swap"))]
        pub $($async)? fn put_if(
            &self,
            key: impl Into<String>,
            value: impl Into<Vec<u8>>,
            expect: Expect,
        ) -> Result<Version, RegisterError> {
            self.version(RegisterRequest::put(key, value).expect(expect))$(.$await)?
        }

        /// Changes several registers atomically, and returns the version that all of them get.
        ///
        /// Either all conditions hold and all changes happen, or nothing changes. The conditions see the earlier
        /// state, and the last write to a key wins. [`Write::check`](bruit_core::Write::check) and
        /// [`check_prefix`](bruit_core::Write::check_prefix) add conditions on keys that the write does not change.
        ///
        /// # Errors
        ///
        /// Fails with [`Conflict`](RegisterErrorKind::Conflict) if a condition does not hold, and
        /// [`failed_key`](RegisterError::failed_key) then names it. Fails with [`Rejected`](RegisterErrorKind::Rejected)
        /// if nothing would change, or a write has a TTL. Also fails for the same reasons as [`request`](Self::request).
        #[doc(alias("transaction", "txn"))]
        pub $($async)? fn write(&self, writes: impl IntoIterator<Item = bruit_core::Write>) -> Result<Version, RegisterError> {
            self.version(RegisterRequest::write(writes))$(.$await)?
        }

        /// Deletes a register. Deleting a missing register succeeds.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn delete(&self, key: impl Into<String>) -> Result<(), RegisterError> {
            self.delete_if(key, Expect::Anything)$(.$await)?
        }

        /// Deletes all registers that start with `prefix`, atomically. An empty prefix deletes all of them.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`request`](Self::request).
        pub $($async)? fn delete_prefix(&self, prefix: impl Into<String>) -> Result<(), RegisterError> {
            self.version(RegisterRequest::delete_prefix(prefix))$(.$await)?.map(drop)
        }

        /// Deletes a register only if it has the expected version.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`put_if`](Self::put_if).
        pub $($async)? fn delete_if(&self, key: impl Into<String>, expect: Expect) -> Result<(), RegisterError> {
            self.version(RegisterRequest::delete(key).expect(expect))$(.$await)?.map(drop)
        }

        /// Atomically replaces the value of a register with `change(current)`, and returns the new value.
        ///
        /// One member's concurrent updates of a key take turns. Those with equal fences apply their changes one after
        /// the other, and share one read and one write. An update waits for its turn for at most `registers.timeout`.
        /// With [`within`](Self::within), it ends at its own deadline, and the others continue.
        ///
        /// If another write intervenes, the update starts again after a random delay. `change` can therefore
        /// run several times, also on a value that is never stored, and should have no side effects. The update
        /// gives up at the first conflict that comes `registers.timeout` after its first one.
        ///
        /// # Errors
        ///
        /// Fails with [`Conflict`](RegisterErrorKind::Conflict), without a change, if every attempt has a
        /// conflict. Also fails for the same reasons as [`request`](Self::request). A write with an
        /// [unknown outcome](RegisterErrorKind::Unknown) is not retried, because it could take effect twice.
        pub $($async)? fn update<V: AsRef<[u8]>>(
            &self,
            key: impl Into<String>,
            mut change: impl FnMut(Option<&[u8]>) -> V,
        ) -> Result<V, RegisterError> {
            self.try_update(key, |current| Ok(change(current)))$(.$await)?
        }

        /// Like [`update`](Self::update), for a value that is stored as JSON.
        ///
        /// # Errors
        ///
        /// Fails like `update`. Fails without writing if the current or the new value is not valid JSON for `T`.
        pub $($async)? fn update_json<T: serde::Serialize + serde::de::DeserializeOwned>(
            &self,
            key: impl Into<String>,
            mut change: impl FnMut(Option<T>) -> T,
        ) -> Result<T, crate::error::ValueError> {
            use crate::error::json::{RoundTrip, from_json};

            let change_bytes = move |current: Option<&[u8]>| RoundTrip::new(change(current.map(from_json).transpose()?));
            Ok(self.try_update(key, change_bytes)$(.$await)??.decoded)
        }

        /// Like [`update`](Self::update), for a function that can fail, such as one that parses the value.
        ///
        /// # Errors
        ///
        /// Returns the error of `change` without writing, or fails like [`update`](Self::update).
        pub $($async)? fn try_update<V: AsRef<[u8]>, E: From<RegisterError>>(
            &self,
            key: impl Into<String>,
            mut change: impl FnMut(Option<&[u8]>) -> Result<V, E>,
        ) -> Result<V, E> {
            use crate::handle::update::Next;

            let mut update = self.client.update(&key.into())?;
            loop {
                let offer = match update.next_step()? {
                    Next::Change(offer) => offer,
                    Next::Wait(call) => {
                        update.on_progress(wait(call)$(.$await)?)?;
                        continue;
                    }
                };

                // An error is not kept during the wait, because that would require `E: Send`.
                let value = match change(offer.value.as_deref()).and_then(|value| update.check(value)) {
                    Ok(value) => Some(value),
                    Err(error) if offer.is_confirmed() => return Err(error),
                    Err(_) => None,
                };

                let Some(call) = update.propose(&offer, value.as_ref().map(AsRef::as_ref)) else { continue };
                if update.on_progress(wait(call)$(.$await)?)? {
                    match value {
                        Some(value) => return Ok(value),
                        // The commit has confirmed the value on which the change has failed.
                        None => drop(update.check::<V, E>(change(offer.value.as_deref())?)?),
                    }
                }
            }
        }

        /// Runs any request. If this handle has a fence, that fence replaces the request's.
        ///
        /// A request waits for at most `registers.timeout`. If 64 or more requests are in flight, it may
        /// first wait up to that long in a queue. A fenced read with an unknown outcome is repeated once.
        ///
        /// A write fails as `Unavailable` once it has waited for half of the timeout behind this member's
        /// earlier writes to its key.
        ///
        /// # Errors
        ///
        /// | [Kind](RegisterError::kind) | Cause |
        /// |---|---|
        /// | [`Conflict`](RegisterErrorKind::Conflict) | The condition of a write does not hold. |
        /// | [`Fenced`](RegisterErrorKind::Fenced) | The lock has a later holder. |
        /// | [`Rejected`](RegisterErrorKind::Rejected) | A limit, no voters, or a stopped node. |
        /// | [`Unavailable`](RegisterErrorKind::Unavailable) | A timeout or an overload, without any effect. |
        /// | [`Unknown`](RegisterErrorKind::Unknown) | **The request may have taken effect.** Read the key. |
        pub $($async)? fn request(&self, request: RegisterRequest) -> Result<RegisterResponse, RegisterError> {
            wait(self.client.start(request))$(.$await)?
        }

        /// Returns whether the registers serve this member, and if not, why.
        ///
        /// If they are in use, this method tests them with a read, for at most a second. It never creates
        /// them.
        #[must_use]
        pub $($async)? fn state(&self) -> RegisterState {
            let Some(probe) = self.client.start_probe() else { return self.client.state_after_probe(None) };
            let result = wait_timeout(probe, crate::handle::registers::REGISTER_PROBE_TIMEOUT)$(.$await)?;
            self.client.state_after_probe(result.as_ref())
        }

        $($async)? fn version(&self, request: RegisterRequest) -> Result<Version, RegisterError> {
            // The kind of response comes from the leader, so a mismatch must not cause a panic.
            let RegisterResponse::Written(version) = self.request(request)$(.$await)?? else {
                return Err(RegisterErrorKind::Unknown.into());
            };
            Ok(version)
        }
    };
}
