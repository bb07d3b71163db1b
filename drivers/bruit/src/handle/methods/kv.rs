//! The methods of the KV store's handle.

/// Defines the non-blocking methods of a driver's `Kv`. The type must have a field `shared: Arc<Shared<_>>`,
/// and a type `KvWatch` must be in scope.
macro_rules! kv_methods {
    () => {
        /// Writes a key to the KV store and returns the value's version.
        ///
        /// The value replicates asynchronously, typically within milliseconds, and outlives this member. To
        /// set a TTL, use [`write`](Self::write). [`Bruit::put`](super::Bruit::put) writes to a different
        /// store: this member's map.
        ///
        /// Each key costs every member about 250 bytes of memory, plus the key and the value. A write of 64
        /// bytes costs every member about 300 bytes of traffic. Congestion never blocks or fails a write,
        /// because only the last write of each key stays queued.
        ///
        /// A write from a wall clock that is ahead raises the timestamps of all members. Until real time
        /// catches up, concurrent writes are not ordered by time. After a start with a clock that is behind,
        /// writes can lose to older ones until the initial sync completes.
        ///
        /// # Errors
        ///
        /// Fails if the key or the value is too long, if the KV store is full, or if the node has stopped.
        pub fn put(
            &self,
            key: impl Into<String>,
            value: impl Into<Vec<u8>>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.write([bruit_core::Write::put(key, value)])
        }

        /// Deletes a key, regardless of which member wrote it. Returns whether the local replica had a value
        /// for it.
        ///
        /// # Errors
        ///
        /// Fails if the key is too long or the node has stopped.
        pub fn delete(&self, key: impl Into<String>) -> Result<bool, bruit_core::Rejected> {
            let (_, replaced) =
                self.run_write(bruit_core::Command::Kv(vec![bruit_core::Write::delete(key)]))?;
            Ok(replaced > 0)
        }

        /// Applies several writes atomically, and returns the new version of the first key.
        ///
        /// A write can have a TTL ([`Write::ttl`](crate::data::Write::ttl)) and a condition
        /// ([`Write::expect`](crate::data::Write::expect)). Conditions are checked against the *local* replica
        /// only. A condition prevents you from overwriting a value that has already replicated to this
        /// member. It does not provide mutual exclusion: concurrent writes on two members can both succeed.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`put`](Self::put), or if a condition is not met. Conditional writes
        /// also fail until the initial sync is [complete](Self::complete).
        #[doc(alias = "TTL", alias = "compare-and-swap")]
        pub fn write(
            &self,
            writes: impl IntoIterator<Item = bruit_core::Write>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.run_write(bruit_core::Command::Kv(writes.into_iter().collect())).map(|(version, _)| version)
        }

        /// Like [`write`](Self::write), but skips each write that would not change the local replica.
        ///
        /// A write is never skipped if it or the current value has a TTL, or during the initial sync. A
        /// skipped write does not supersede another member's write that has not arrived yet.
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`write`](Self::write). Only the changed keys count towards the size
        /// limit.
        pub fn write_if_changed(
            &self,
            writes: impl IntoIterator<Item = bruit_core::Write>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            let command = bruit_core::Command::KvIfChanged(writes.into_iter().collect());
            self.run_write(command).map(|(version, _)| version)
        }

        fn run_write(
            &self,
            command: bruit_core::Command,
        ) -> Result<(bruit_core::Version, usize), bruit_core::Rejected> {
            match self.shared.command(command)? {
                bruit_core::Answer::Kv { version, replaced } => Ok((version, replaced)),
                other => unreachable!("a write is answered with a version, not with {other:?}"),
            }
        }

        /// Serialises a value as JSON and writes it to the KV store.
        ///
        /// # Errors
        ///
        /// Fails if the value cannot be serialised, or for the same reasons as [`put`](Self::put).
        pub fn put_json(
            &self,
            key: impl Into<String>,
            value: &impl serde::Serialize,
        ) -> Result<bruit_core::Version, crate::error::ValueError> {
            Ok(self.put(key, crate::error::json::to_json(value)?)?)
        }

        /// Reads a key from the local replica. The value may be stale.
        #[must_use]
        pub fn get(&self, key: &str) -> Option<Vec<u8>> {
            self.shared.read(|node| node.kv().get(key).map(<[u8]>::to_vec))
        }

        /// Reads a key from the local replica and deserialises it from JSON.
        ///
        /// # Errors
        ///
        /// Fails if the value is not valid JSON for `T`.
        pub fn get_json<T: serde::de::DeserializeOwned>(
            &self,
            key: &str,
        ) -> Result<Option<T>, crate::error::ValueError> {
            self.get(key).map(|bytes| crate::error::json::from_json(&bytes)).transpose()
        }

        /// Returns a key's value, version and remaining TTL.
        ///
        /// For a conditional write, pass the result as `seen` in `Write::put(key, new).expect(seen.into())`.
        /// The write is rejected if the key has changed in the local replica since you read it.
        #[must_use]
        pub fn entry(&self, key: &str) -> Option<bruit_core::kv::Entry<'static>> {
            self.shared.read(|node| node.kv().entry(key).map(bruit_core::kv::Entry::into_owned))
        }

        /// Returns all keys that start with `prefix`, with their values.
        #[must_use]
        pub fn list(&self, prefix: &str) -> std::collections::BTreeMap<String, Vec<u8>> {
            let pair = |entry: bruit_core::kv::Entry<'_>| (entry.key.into_owned(), entry.bytes.into_owned());
            self.shared.read(|node| node.kv().list(prefix).map(pair).collect())
        }

        /// Watches the keys that start with `prefix`: yields their current values, then each change.
        #[must_use]
        pub fn watch(&self, prefix: impl Into<String>) -> KvWatch {
            KvWatch::new(std::sync::Arc::clone(&self.shared), prefix.into())
        }
    };
}
