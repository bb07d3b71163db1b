//! The settings of the key-value store.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{check_at_most, check_range};
use crate::api::error::ConfigError;

const SECONDS_PER_DAY: u64 = 24 * 3_600;

/// Settings for the KV store and the member maps. Replication speed depends on the broadcast and membership
/// settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default = "StoreConfig::standard", deny_unknown_fields)]
#[non_exhaustive]
pub struct StoreConfig {
    /// The size limit in bytes for each member map, and separately for the KV store. 1 KiB to 1 GiB.
    /// **Shared.**
    ///
    /// Keys, values and 32 bytes per key count towards the limit. Tombstones count in a member map, but not
    /// in the KV store. A write that would exceed the limit is rejected.
    ///
    /// Default 16 MiB (not benchmarked). Every member replicates all member maps, so the maps can use up to
    /// this limit times the number of members in memory.
    pub quota_bytes: u32,
    /// The minimum time for which a member map keeps tombstones of deleted keys. One second to 40 days.
    /// **Shared.**
    ///
    /// Default 1 hour (not benchmarked). A member that was away for longer receives the whole map instead of
    /// a delta. Deleted keys never reappear, however short this time is.
    pub grace: Duration,
    /// The delay between a change to the local member map or the KV store and its write to disk. Zero
    /// disables persistence. The data goes to the map and KV [slots](crate::Slot).
    ///
    /// Default 1 second (not benchmarked). Each write contains the whole member map. Changes since the last
    /// write to disk are lost if the process fails before they have replicated.
    pub persist_after: Duration,
    /// How long the KV store keeps tombstones of deleted and expired keys. One second to 400 days. The
    /// setting of the member that deletes the key applies. Time counts only while members are running.
    ///
    /// Default 30 days (not benchmarked). If a member is stopped or partitioned for longer and still has a
    /// deleted value, that value is resurrected on all members.
    /// [`Notice::KvReturned`](crate::Notice::KvReturned) reports this.
    #[serde(default = "kv_grace")]
    pub kv_grace: Duration,
    /// Whether the map of a member that has left stays readable until the member is forgotten. The map of a
    /// failed member always stays readable until then.
    ///
    /// Default `false`, so a member's map is removed when the member leaves.
    pub keep_left: bool,
}

const fn kv_grace() -> Duration {
    Duration::from_secs(30 * SECONDS_PER_DAY) // not benchmarked
}

impl StoreConfig {
    /// Returns how long changes wait for an unconfirmed write of a whole table or map, which they would have to repeat.
    /// That write may keep failing on a full disk, where a later and smaller one fits.
    pub(crate) fn snapshot_patience(&self) -> Duration {
        self.persist_after.saturating_mul(10)
    }

    pub(super) const fn standard() -> Self {
        Self {
            quota_bytes: 16 * 1_024 * 1_024,       // not benchmarked
            grace: Duration::from_secs(3_600),     // not benchmarked
            persist_after: Duration::from_secs(1), // not benchmarked
            kv_grace: kv_grace(),
            keep_left: false,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        check_range("store.quota_bytes", self.quota_bytes.into(), 1_024, 1 << 30)?;

        check_at_most("one second", Duration::from_secs(1), "store.grace", self.grace)?;
        check_at_most("store.grace", self.grace, "40 days", Duration::from_secs(40 * SECONDS_PER_DAY))?;

        check_at_most("one second", Duration::from_secs(1), "store.kv_grace", self.kv_grace)?;
        check_at_most(
            "store.kv_grace",
            self.kv_grace,
            "400 days",
            Duration::from_secs(400 * SECONDS_PER_DAY),
        )?;
        check_at_most(
            "store.persist_after",
            self.persist_after,
            "one day",
            Duration::from_secs(SECONDS_PER_DAY),
        )
    }
}
