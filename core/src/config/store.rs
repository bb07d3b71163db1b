//! The settings of the key-value store.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{at_most, range};
use crate::error::ConfigError;

/// The seconds of a day.
const DAY: u64 = 24 * 3_600;

/// The settings of the store. How fast it spreads and repairs follows from those of the broadcast and of membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreConfig {
    /// The most bytes of one member's map: keys, values, and 32 bytes for each key. Deleted keys count until they are forgotten.
    /// The keys of the cluster may have as much again, once for all members; there deleted ones do not count.
    /// 1 KiB to 1 GiB. **Shared.**
    ///
    /// Default 16 MiB (a guess). Every member keeps the maps of all members, so the memory that the store can take is this times the
    /// number of members. A write that exceeds it is refused.
    pub quota_bytes: u32,
    /// For how long the owner of a map remembers at least which keys it has deleted. One second to 40 days. **Shared.**
    ///
    /// Default 1 hour (a guess). A member that was away for longer gets the whole map instead of what has changed; a deleted key never
    /// comes back, however short it is.
    pub grace: Duration,
    /// The own map is written to the slot [`Slot::Map`](crate::Slot) at this time after a change, and the keys of the cluster to
    /// [`Slot::Kv`](crate::Slot), so that they are there again after a restart. Zero writes nothing.
    ///
    /// Default 1 second (a guess). Each write contains the whole member map. Changes since the last write to disk are
    /// lost if the process fails before they have replicated.
    pub persist_after: Duration,
    /// For how long it is remembered that a key of the cluster was deleted, or that its value has ended. One second to 400 days. It
    /// counts where the key is deleted, and only while members run.
    ///
    /// Default 30 days (a guess). A member that was stopped or cut off for longer, and still has the value, brings it back to all;
    /// [`Notice::KvReturned`](crate::Notice::KvReturned) tells that.
    #[serde(default = "kv_grace")]
    pub kv_grace: Duration,
    /// Whether the map of a member that has left stays readable until the member is forgotten, like that of a member that has failed.
    ///
    /// Default `false`: a member that leaves takes its map with it.
    pub keep_left: bool,
}

const fn kv_grace() -> Duration {
    Duration::from_secs(30 * DAY) // a guess
}

impl StoreConfig {
    pub(super) const fn standard() -> Self {
        Self {
            quota_bytes: 16 * 1_024 * 1_024,       // a guess
            grace: Duration::from_secs(3_600),     // a guess
            persist_after: Duration::from_secs(1), // a guess
            kv_grace: kv_grace(),
            keep_left: false,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        range("store.quota_bytes", self.quota_bytes.into(), 1_024, 1 << 30)?;
        at_most("one second", Duration::from_secs(1), "store.grace", self.grace)?;
        at_most("store.grace", self.grace, "40 days", Duration::from_secs(40 * DAY))?;
        at_most("one second", Duration::from_secs(1), "store.kv_grace", self.kv_grace)?;
        at_most("store.kv_grace", self.kv_grace, "400 days", Duration::from_secs(400 * DAY))?;
        at_most("store.persist_after", self.persist_after, "one day", Duration::from_secs(DAY))
    }
}
