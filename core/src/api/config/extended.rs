//! The settings that are not part of [`Config`]. Every new setting belongs here.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Config, ElectionConfig, check_at_most};
use crate::api::error::ConfigError;
use crate::base::limits::REGISTERS_QUOTA_MAX;

/// How often a leader renews its lease within `election.lease_term`.
pub(crate) const TERM_RENEWALS: u32 = 10;
/// The default `election.lease_term` of persistent voters is the lease divided by this.
const TERMS_PER_LEASE: u32 = 5;

/// Further settings of a node, in addition to its [`Config`].
///
/// Applications may write `Config` as a struct literal, so it cannot gain fields. This struct can. Its
/// defaults suit every preset. In configuration files and scenarios, both structs share the same sections.
///
/// ```
/// use std::time::Duration;
/// use bruit_core::{Boot, Config, ExtendedConfig, Node, NodeId, Time};
///
/// let mut extended = ExtendedConfig::default();
/// extended.election.lease_term = Some(Duration::from_secs(1));
///
/// let boot = Boot::new(NodeId::from_name("web-1"), "web-1", "127.0.0.1:7000".parse()?, 1, [7; 32]);
/// let node = Node::new_extended(boot, Config::lan("shop"), extended, Time::ZERO)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtendedConfig {
    /// Settings for leader election.
    pub election: ExtendedElectionConfig,
    /// Settings for registers.
    pub registers: RegistersConfig,
}

/// Further settings for leader election, in addition to [`ElectionConfig`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtendedElectionConfig {
    /// A shorter duration for this node's lease renewals, so that failover after its crash takes about one
    /// term instead of one `election.lease`. From `election.patience` to `election.lease`.
    ///
    /// Default `None` in every preset: each renewal lasts a whole lease. One second suits `lan` (measured).
    /// The cost is that a leader that pauses for about one term loses its role, and that the leader renews
    /// ten times per term.
    ///
    /// The leader lengthens the term on slow links and after delayed renewals, and uses the whole lease
    /// with fewer than three voters. Lock TTLs do not depend on the term.
    ///
    /// Just after an election or a roster change, a failover takes up to a whole lease. With a shorter term,
    /// work without fencing overlaps sooner. The metric `lease_term_ms` shows the term in use.
    ///
    /// Members may use different values. Voters of releases before 0.1.3 always grant a whole lease, so set
    /// the term after upgrading all voters.
    #[doc(alias = "failover")]
    pub lease_term: Option<Duration>,
    /// Whether a member that starts without a roster abstains until a majority of the voters has confirmed
    /// the roster that it finds. A voter that has lost its disk then cannot cause a second leader.
    ///
    /// Default `false` in every preset, because it costs availability. With one of three voters wiped and
    /// another down, there is no leader. If half or more of the voters are wiped, an operator must force the
    /// roster.
    ///
    /// Set it on all members, and give the voters state directories. A majority of the voters must be running
    /// when a roster is created or forced.
    pub confirm_roster: bool,
    /// Whether this voter relies on its state directory to skip the start-up waits, in a new cluster and after a
    /// graceful stop. It has no effect without `election.durable`.
    ///
    /// Default `false` in every preset, because it narrows the guarantees. **A lock can have two holders if a
    /// majority of the voters loses its directories while other members run, or if a voter starts with an outdated
    /// `locks.slot`.** Set it only if the directory outlives the process and its container.
    pub trust_disk: bool,
}

/// Settings for [registers](crate::registers).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RegistersConfig {
    /// How long a request waits for its result. From one millisecond to one hour.
    ///
    /// Default `None` in every preset: twice `election.lease`, so that a request outlasts a failover. With a
    /// shorter timeout, more writes end with an unknown outcome.
    pub timeout: Option<Duration>,
    /// The maximum size of all keys and values, plus 24 bytes per register. The leader's value applies.
    ///
    /// Default 4 MiB in every preset, which is also the maximum, because larger snapshots slow down each
    /// commit (measured). Lower it for voters with little memory. Only writes that need more space fail.
    pub quota_bytes: u32,
    /// Whether this voter counts towards a majority as soon as it restarts with its register files.
    ///
    /// Default `true` in every preset, as in Raft. Missing and damaged files are always detected, but old files
    /// are not, and can lose acknowledged writes. Turn this off if the disk may be rolled back, for example to a
    /// volume snapshot. A restarted voter then counts only after the others have admitted it, so the registers
    /// stop if one of three voters is down and another restarts.
    pub trust_disk: bool,
}

impl Default for RegistersConfig {
    fn default() -> Self {
        Self { timeout: None, quota_bytes: REGISTERS_QUOTA_MAX, trust_disk: true }
    }
}

impl RegistersConfig {
    /// Returns the timeout of a request, with the default applied.
    #[must_use]
    pub fn effective_timeout(&self, config: &Config) -> Duration {
        self.timeout.unwrap_or(config.election.lease.saturating_mul(2))
    }

    fn validate(&self) -> Result<(), ConfigError> {
        if let Some(timeout) = self.timeout {
            check_at_most("one millisecond", Duration::from_millis(1), "registers.timeout", timeout)?;
            check_at_most("registers.timeout", timeout, "one hour", Duration::from_secs(3_600))?;
        }

        if self.quota_bytes > REGISTERS_QUOTA_MAX {
            let value = self.quota_bytes.into();
            let max = REGISTERS_QUOTA_MAX.into();
            return Err(ConfigError::OutOfRange { field: "registers.quota_bytes", value, min: 0, max });
        }
        Ok(())
    }
}

impl ExtendedConfig {
    /// Turns on the settings for voters that keep their state directories, which start and fail over within seconds.
    ///
    /// They are `election.confirm_roster`, `election.trust_disk` unless `registers.trust_disk` is off, and an
    /// `election.lease_term` of a fifth of the lease unless a term is set.
    #[must_use]
    pub fn with_persistent_voters(mut self, config: &Config) -> Self {
        let ElectionConfig { lease, patience, .. } = config.election;

        self.election.confirm_roster = true;
        self.election.trust_disk |= self.registers.trust_disk;
        self.election.lease_term.get_or_insert(patience.max(lease / TERMS_PER_LEASE));
        self
    }

    /// Checks the range of every setting, which may depend on `config`. `Node::new_extended` calls this.
    ///
    /// # Errors
    /// Returns the first invalid setting, with its value and the limit that it violates.
    pub fn validate(&self, config: &Config) -> Result<(), ConfigError> {
        self.election.validate(&config.election)?;
        self.registers.validate()
    }
}

impl ExtendedElectionConfig {
    fn validate(&self, election: &ElectionConfig) -> Result<(), ConfigError> {
        if let Some(term) = self.lease_term {
            check_at_most("election.patience", election.patience, "election.lease_term", term)?;
            check_at_most("election.lease_term", term, "election.lease", election.lease)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Time;
    use crate::node::Node;
    use crate::tests::lan::boot;

    #[test]
    fn lease_term_outside_its_allowed_range_is_rejected() {
        let config = Config::lan("test");
        let ElectionConfig { patience, lease, .. } = config.election;
        let start = |lease_term| {
            let mut extended = ExtendedConfig::default();
            extended.election.lease_term = lease_term;
            let node = Node::new_extended(boot(1, 1), config.clone(), extended, Time::ZERO);
            node.map(|node| node.extended_config().election.lease_term)
        };

        for term in [None, Some(patience), Some(lease)] {
            assert_eq!(start(term), Ok(term));
        }

        let step = Duration::from_nanos(1);
        for term in [Duration::ZERO, patience.saturating_sub(step), lease + step, Duration::MAX] {
            let error = start(Some(term)).expect_err("out of range");
            assert!(format!("{error}").contains("election.lease_term"), "{error}");
        }
    }
}
