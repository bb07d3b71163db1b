//! The member settings that plans vary, each within the range that the core accepts.

use core::fmt;
use core::time::Duration;

use bruit_core::{AdmissionPolicy, Config, ElectionMode};
use serde::{Deserialize, Serialize};

use crate::base::{Purpose, Random};

/// A setting and its value in a plan. Durations are in milliseconds; 0 and 1 mean off and on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    /// The setting.
    pub field: Field,
    /// Its value.
    pub value: u64,
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.field.name(), self.value, self.field.unit())
    }
}

macro_rules! fields {
    ($($field:ident = $name:literal, $low:literal..=$high:literal $unit:literal,
       |$config:ident, $value:ident| $apply:expr;)*) => {
        /// A configuration setting, identified by its path.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Field {
            $(#[doc = concat!("`", $name, "`, picked at random from ", stringify!($low), " to ", stringify!($high), ".")]
              #[serde(rename = $name)]
              $field,)*
        }

        impl Field {
            /// All settings that plans change, in a fixed order.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$field),*];

            /// Returns the path of the setting in the configuration.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$field => $name,)* }
            }

            const fn unit(self) -> &'static str {
                match self { $(Self::$field => $unit,)* }
            }

            const fn range(self) -> (u64, u64) {
                match self { $(Self::$field => ($low, $high),)* }
            }
        }

        impl Setting {
            /// Applies the setting to a configuration. A value that is too large for the setting's type is
            /// clamped.
            pub fn apply(self, config: &mut Config) {
                match self.field {
                    $(Field::$field => {
                        let $config = config;
                        let $value = self.value;
                        $apply;
                    })*
                }
            }
        }
    };
}

fields! {
    Mtu = "mtu", 1200..=9000 "", |config, value| config.mtu = clamp_u16(value);
    ProbeInterval = "membership.probe_interval", 300..=1_500 "ms",
        |config, value| config.membership.probe_interval = Duration::from_millis(value);
    ProbeTimeout = "membership.probe_timeout", 60..=300 "ms",
        |config, value| config.membership.probe_timeout = Duration::from_millis(value);
    IndirectProbes = "membership.indirect_probes", 0..=6 "",
        |config, value| config.membership.indirect_probes = clamp_u8(value);
    ProbeRetries = "membership.probe_retries", 0..=6 "",
        |config, value| config.membership.probe_retries = clamp_u8(value);
    RingProbes = "membership.ring_probes", 0..=6 "",
        |config, value| config.membership.ring_probes = clamp_u8(value);
    SuspicionMult = "membership.suspicion_mult", 1..=5 "",
        |config, value| config.membership.suspicion_mult = clamp_u8(value);
    SuspicionMaxMult = "membership.suspicion_max_mult", 1..=8 "",
        |config, value| config.membership.suspicion_max_mult = clamp_u8(value);
    SuspicionConfirmations = "membership.suspicion_confirmations", 0..=4 "",
        |config, value| config.membership.suspicion_confirmations = clamp_u8(value);
    HealthMax = "membership.health_max", 1..=10 "",
        |config, value| config.membership.health_max = clamp_u8(value);
    Buddy = "membership.buddy", 0..=1 "", |config, value| config.membership.buddy = value > 0;
    IsolationPeriods = "membership.isolation_periods", 0..=8 "",
        |config, value| config.membership.isolation_periods = clamp_u8(value);
    ProbationReturns = "membership.probation_returns", 0..=3 "",
        |config, value| config.membership.probation_returns = clamp_u8(value);
    LateSlack = "membership.late_slack", 20..=2_000 "ms",
        |config, value| config.membership.late_slack = Duration::from_millis(value);
    GossipInterval = "membership.gossip_interval", 50..=500 "ms",
        |config, value| config.membership.gossip_interval = Duration::from_millis(value);
    GossipFanout = "membership.gossip_fanout", 1..=6 "",
        |config, value| config.membership.gossip_fanout = clamp_u8(value);
    RetransmitMult = "membership.retransmit_mult", 1..=6 "",
        |config, value| config.membership.retransmit_mult = clamp_u8(value);
    ReconcileInterval = "membership.reconcile_interval", 20..=500 "ms",
        |config, value| config.membership.reconcile_interval = Duration::from_millis(value);
    ReconcileCredit = "membership.reconcile_credit", 1_024..=65_536 "",
        |config, value| config.membership.reconcile_credit = clamp_u32(value);
    HealInterval = "membership.heal_interval", 1_000..=20_000 "ms",
        |config, value| config.membership.heal_interval = Duration::from_millis(value);
    JoinInterval = "membership.join_interval", 100..=2_000 "ms",
        |config, value| config.membership.join_interval = Duration::from_millis(value);
    ForgetAfter = "membership.forget_after", 60_000..=120_000 "ms",
        |config, value| config.membership.forget_after = Duration::from_millis(value);
    // This range counts only spare entries in the member table. The generator adds the plan's member count.
    MembersMax = "membership.members_max", 0..=2 "",
        |config, value| config.membership.members_max = clamp_u32(value);
    TombstonesMax = "membership.tombstones_max", 1..=6 "",
        |config, value| config.membership.tombstones_max = clamp_u32(value);
    LeaveAcks = "membership.leave_acks", 1..=6 "",
        |config, value| config.membership.leave_acks = clamp_u8(value);
    Admission = "membership.admission", 500..=5_000 "ms",
        |config, value| config.membership.admission = AdmissionPolicy::Ask(Duration::from_millis(value));
    CacheBytesMax = "broadcast.cache_bytes_max", 262_144..=524_288 "",
        |config, value| {
            let broadcast = &mut config.broadcast;
            broadcast.cache_bytes_max = clamp_u32(value);
            broadcast.pending_bytes_max = broadcast.pending_bytes_max.min(clamp_u32(value) / 2);
        };
    PendingBytesMax = "broadcast.pending_bytes_max", 1_000..=100_000 "",
        |config, value| config.broadcast.pending_bytes_max = clamp_u32(value);
    RateBytesMax = "broadcast.rate_bytes_max", 65_536..=262_144 "",
        |config, value| config.broadcast.rate_bytes_max = clamp_u32(value);
    LostPeers = "broadcast.lost_peers", 1..=64 "",
        |config, value| config.broadcast.lost_peers = clamp_u8(value);
    RequestTimeout = "broadcast.request_timeout", 60..=1_000 "ms",
        |config, value| config.broadcast.request_timeout = Duration::from_millis(value);
    AckTimeout = "broadcast.ack_timeout", 60..=1_000 "ms",
        |config, value| config.broadcast.ack_timeout = Duration::from_millis(value);
    Grace = "store.grace", 1_000..=20_000 "ms",
        |config, value| config.store.grace = Duration::from_millis(value);
    KeepLeft = "store.keep_left", 0..=1 "", |config, value| config.store.keep_left = value > 0;
    Election = "election.mode", 0..=2 "",
        |config, value| {
            config.election.mode = match value {
                0 => ElectionMode::Off,
                1 => ElectionMode::Bully,
                _ => ElectionMode::Lease,
            };
        };
    Patience = "election.patience", 20..=1_000 "ms",
        |config, value| config.election.patience = Duration::from_millis(value);
    NeedsQuorum = "election.needs_quorum", 0..=1 "",
        |config, value| config.election.needs_quorum = value > 0;
    Lease = "election.lease", 2_000..=6_000 "ms",
        |config, value| config.election.lease = Duration::from_millis(value);
    // The lower bound covers the simulated clocks, which run up to 20 000 ppm too fast or too slow.
    DriftPpm = "election.drift_ppm", 20_000..=40_000 "",
        |config, value| config.election.drift_ppm = clamp_u32(value);
}

impl Field {
    /// Returns whether a fault kind controls this setting, so that it is not varied independently.
    const fn is_set_by_fault(self) -> bool {
        matches!(self, Self::Admission) || self as u8 >= Self::Election as u8
    }

    /// Picks a random value for this setting.
    #[doc(hidden)]
    pub fn draw(self, random: &mut Random) -> Setting {
        let (low, high) = self.range();
        Setting { field: self, value: random.between(low, high) }
    }
}

fn clamp_u8(value: u64) -> u8 {
    u8::try_from(value).unwrap_or(u8::MAX)
}

fn clamp_u16(value: u64) -> u16 {
    u16::try_from(value).unwrap_or(u16::MAX)
}

fn clamp_u32(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// The maximum number of settings that a plan changes.
const SETTINGS_MAX: usize = 8;

/// Picks the settings of a plan with at most `members` members. Half of the plans keep the defaults.
#[doc(hidden)]
pub fn generate(seed: u64, members: u32) -> Vec<Setting> {
    let mut random = Random::of(seed, Purpose::Settings, 0);
    if random.chance(500_000) {
        return Vec::new();
    }

    let mut fields: Vec<Field> = Field::ALL.into_iter().filter(|field| !field.is_set_by_fault()).collect();
    random.shuffle(&mut fields);
    fields.truncate(1 + random.position(SETTINGS_MAX));
    fields.sort_unstable();

    let mut draw = |field: Field| {
        let (low, high) = field.range();
        let offset = if field == Field::MembersMax { u64::from(members) } else { 0 };
        Setting { field, value: offset + random.between(low, high) }
    };
    fields.into_iter().map(&mut draw).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{BroadcastPreset, Preset};

    #[test]
    fn setting_ranges_are_valid_in_every_preset() {
        for preset in [Preset::Local, Preset::Lan] {
            for field in Field::ALL {
                let (low, high) = field.range();
                for value in [low, high] {
                    let setting = Setting { field, value };
                    let mut config = preset.config("x");
                    BroadcastPreset::Relay.apply(&mut config);
                    // `MembersMax` is only the spare capacity, so add the member count as a plan does.
                    Setting { value: value + u64::from(field == Field::MembersMax), ..setting }
                        .apply(&mut config);
                    assert_eq!(config.validate(), Ok(()), "{setting} in {preset:?}");
                }
            }
        }
    }

    #[test]
    fn every_setting_changes_the_config() {
        for field in Field::ALL {
            let differs = |value| {
                let mut config = Preset::Lan.config("x");
                Setting { field, value }.apply(&mut config);
                config != Preset::Lan.config("x")
            };
            let (low, high) = field.range();
            assert!(differs(low) || differs(high), "{}", field.name());
        }
    }
}
