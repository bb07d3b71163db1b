//! The names of the core's presets in scenarios and plans.

use bruit_core::{BroadcastConfig, Config};
use serde::{Deserialize, Serialize};

/// A configuration preset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Preset {
    /// `Config::local`: all members on one host.
    Local,
    /// `Config::lan`: one data centre.
    #[default]
    Lan,
    /// `Config::fast`: `lan` with a shorter lease.
    Fast,
    /// `Config::wan`: across continents.
    Wan,
    /// `Config::memberlist_lan`: the settings of hashicorp/memberlist for one data centre.
    MemberlistLan,
    /// `Config::memberlist_wan`: the settings of hashicorp/memberlist across continents.
    MemberlistWan,
}

impl Preset {
    /// Returns this preset's configuration for a cluster with this name.
    #[must_use]
    pub fn config(self, cluster: &str) -> Config {
        match self {
            Self::Local => Config::local(cluster),
            Self::Lan => Config::lan(cluster),
            Self::Fast => Config::fast(cluster),
            Self::Wan => Config::wan(cluster),
            Self::MemberlistLan => Config::memberlist_lan(cluster),
            Self::MemberlistWan => Config::memberlist_wan(cluster),
        }
    }
}

/// A preset for broadcasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BroadcastPreset {
    /// The broadcast settings of the configuration preset.
    #[default]
    AsConfigured,
    /// `BroadcastConfig::bimodal`: unreliable multicast, then anti-entropy.
    Bimodal,
    /// `BroadcastConfig::push_ack`: push with acknowledgements.
    PushAck,
    /// `BroadcastConfig::pull`: members request the messages that they are missing.
    Pull,
    /// `BroadcastConfig::collected`: small messages are batched.
    Collected,
    /// `BroadcastConfig::relay`: each receiver relays a message to a range of the member ring.
    Relay,
}

impl BroadcastPreset {
    /// Replaces the broadcast settings of a configuration with those of this preset.
    pub fn apply(self, config: &mut Config) {
        config.broadcast = match self {
            Self::AsConfigured => return,
            Self::Bimodal => BroadcastConfig::bimodal(),
            Self::PushAck => BroadcastConfig::push_ack(),
            Self::Pull => BroadcastConfig::pull(),
            Self::Collected => BroadcastConfig::collected(),
            Self::Relay => BroadcastConfig::relay(),
        };
    }
}
