//! The settings of the quorum.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::check_at_most;
use crate::api::error::ConfigError;

/// Settings for the quorum. The voters are listed in the [`Roster`](crate::quorum::Roster), which all members
/// share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default = "QuorumConfig::standard", deny_unknown_fields)]
#[non_exhaustive]
pub struct QuorumConfig {
    /// The grace period after a node loses its quorum, before its state becomes `NotInQuorum`. Above zero, at
    /// most one day.
    ///
    /// Default 1 minute, as in libopenstorage/gossip. Set it above the longest partition that the application
    /// can tolerate, so that shorter partitions have no effect.
    ///
    /// It is also how long [named voters](crate::Command::NameVoters) wait for the first roster before
    /// another voter creates it.
    pub timeout: Duration,
    /// The domain timeout: how long nodes in an unreachable domain stay suspected before they count as down.
    /// A domain is a group of roster nodes, such as a data centre. The timeout restarts while this node has
    /// no quorum. Above zero, at most one day.
    ///
    /// Default 1 minute, as in libopenstorage/gossip.
    pub probation: Duration,
}

impl QuorumConfig {
    pub(super) const fn standard() -> Self {
        Self {
            timeout: Duration::from_secs(60),   // libopenstorage/gossip
            probation: Duration::from_secs(60), // libopenstorage/gossip
        }
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        for (field, value) in [("quorum.timeout", self.timeout), ("quorum.probation", self.probation)] {
            check_at_most("one millisecond", Duration::from_millis(1), field, value)?;
            check_at_most(field, value, "one day", Duration::from_secs(24 * 3_600))?;
        }
        Ok(())
    }
}
