//! The handle's methods for the member maps.

/// Defines the member map methods of a driver's handle.
macro_rules! store_methods {
    () => {
        /// Writes a key to **this member's map** and returns the map's new version.
        ///
        /// The value replicates asynchronously, and is removed when this member is removed. For data that
        /// must outlive the member, use [`Kv::put`](super::Kv::put), as in `bruit.kv().put(key, value)`.
        ///
        /// If this member writes faster than a reader can receive, that reader sees no updates to the map
        /// until the writes slow down.
        ///
        /// # Errors
        ///
        /// Fails if the key or the value is too long, if the map is full, or if the node has stopped.
        #[doc(alias = "member map")]
        pub fn put(
            &self,
            key: impl Into<String>,
            value: impl Into<Vec<u8>>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.write([bruit_core::Write::put(key, value)])
        }

        /// Deletes a key from this member's map. For the KV store, use [`Kv::delete`](super::Kv::delete).
        ///
        /// # Errors
        ///
        /// Fails if the node has stopped.
        pub fn delete(&self, key: impl Into<String>) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.write([bruit_core::Write::delete(key)])
        }

        /// Applies several writes to this member's map atomically. Other members see all of them or none.
        ///
        /// A write can have a [TTL](crate::data::Write::ttl). For the KV store, use
        /// [`Kv::write`](super::Kv::write).
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`put`](Self::put), or if a condition is not met.
        pub fn write(
            &self,
            writes: impl IntoIterator<Item = bruit_core::Write>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.run_write(bruit_core::Command::Write(writes.into_iter().collect()))
        }

        /// Like [`write`](Self::write), but skips each write that would change nothing. A skipped key keeps
        /// its version, is not sent and is not reported to watchers. The returned version is the map's, so a
        /// skipped key can have a lower one.
        ///
        /// A write is never skipped if it or the current value has a TTL. See
        /// [`Command::WriteIfChanged`](crate::diagnostics::Command::WriteIfChanged).
        ///
        /// # Errors
        ///
        /// Fails for the same reasons as [`write`](Self::write). Only the changed keys count towards the size
        /// limit.
        pub fn write_if_changed(
            &self,
            writes: impl IntoIterator<Item = bruit_core::Write>,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            self.run_write(bruit_core::Command::WriteIfChanged(writes.into_iter().collect()))
        }

        fn run_write(
            &self,
            command: bruit_core::Command,
        ) -> Result<bruit_core::Version, bruit_core::Rejected> {
            match self.command(command)? {
                bruit_core::Answer::Written(version) => Ok(version),
                other => unreachable!("a write is answered with a version, not with {other:?}"),
            }
        }

        /// Serialises a value as JSON and writes it to this member's map.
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

        /// Reads a key from the map of the member `owner`.
        ///
        /// To read across all maps, use [`latest`](Self::latest). For the KV store, use
        /// [`Kv::get`](super::Kv::get).
        #[must_use]
        pub fn get(&self, owner: bruit_core::NodeId, key: &str) -> Option<Vec<u8>> {
            self.read(|node| node.store().get(owner, key).map(|value| value.bytes.into_owned()))
        }

        /// Reads a key from the map of the member `owner` and deserialises it from JSON.
        ///
        /// # Errors
        ///
        /// Fails if the value is not valid JSON for `T`.
        pub fn get_json<T: serde::de::DeserializeOwned>(
            &self,
            owner: bruit_core::NodeId,
            key: &str,
        ) -> Result<Option<T>, crate::error::ValueError> {
            self.get(owner, key).map(|bytes| crate::error::json::from_json(&bytes)).transpose()
        }

        /// Returns the most recently written value of a key across all member maps.
        ///
        /// A write is always ordered after the values that its writer had seen, regardless of wall clocks.
        #[must_use]
        pub fn latest(&self, key: &str) -> Option<bruit_core::store::Value<'static>> {
            self.read(|node| node.store().latest(key).map(bruit_core::store::Value::into_owned))
        }

        /// Returns each member's value for a key, with the member's state, ordered by id.
        ///
        /// A member with an empty map is listed without a value. A member that has only other keys is
        /// omitted.
        #[must_use]
        pub fn get_all(&self, key: &str) -> Vec<bruit_core::store::Holding<'static>> {
            self.read(|node| node.store().get_all(key).map(bruit_core::store::Holding::into_owned).collect())
        }

        /// Returns the keys that start with `prefix` in any member map, sorted.
        #[must_use]
        pub fn keys(&self, prefix: &str) -> Vec<String> {
            self.read(|node| node.store().keys(prefix).into_iter().map(str::to_owned).collect())
        }

        /// Returns a copy of all member maps, indexed by member id.
        #[must_use]
        pub fn snapshot(&self) -> bruit_core::store::Snapshot {
            self.read(|node| node.store().snapshot())
        }

        /// Watches the keys that start with `prefix` in all member maps: yields their current values, then
        /// each change. For the KV store, use [`Kv::watch`](super::Kv::watch).
        #[must_use]
        pub fn follow(&self, prefix: impl Into<String>) -> Follow {
            Follow::new(std::sync::Arc::clone(&self.shared), prefix.into())
        }

        /// Subscribes to the live members with their maps: yields the current state, then the latest state
        /// after each change. The maps contain the keys that start with `prefix`.
        ///
        /// Unlike [`get`](Self::get) and [`follow`](Self::follow), this never shows a restarted member with
        /// the map of its previous process. A restored value appears once the new process writes it, also with
        /// [`write_if_changed`](Self::write_if_changed). See [`LiveView`](crate::membership::LiveView).
        #[doc(alias = "live_nodes_watcher")]
        #[must_use]
        pub fn live_views(&self, prefix: impl Into<String>) -> LiveViews {
            LiveViews::new(std::sync::Arc::clone(&self.shared), prefix.into())
        }
    };
}
