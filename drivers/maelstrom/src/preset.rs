//! The presets: the settings that nodes can run with. All nodes of a test get the same preset.

use std::time::Duration;

use bruit_core::{
    BroadcastConfig, Config, MembershipConfig,
    broadcast::{FirstPhase, History, Ratio, Repair, Rounds},
};

use crate::workload::Workload;

/// A named configuration for Maelstrom's network, whose links are slow (100 ms) and lose messages only during
/// a partition. Maelstrom counts messages, not bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Preset {
    /// Sends each value directly to every node, for the lowest latency.
    Latency,
    /// Batches values for one second and sends them directly to every node.
    Bandwidth,
    /// One node batches all values for 160 ms and forwards them, for few messages and low latency.
    Collected,
    /// The core's `bimodal`: sends directly to every node, and repairs in rounds of anti-entropy.
    Bimodal,
    /// The core's `push_ack`: each node forwards a value to three others, which acknowledge it.
    PushAck,
    /// The core's `pull`: sends a value only to nodes that request it.
    Pull,
    /// The core's `relay`: each node forwards a value to an arc of the ring, and responds once those nodes
    /// have it.
    Relay,
}

impl Preset {
    /// Returns the preset's settings for a workload. Sets and counters rely on anti-entropy to repair missed
    /// updates, so it runs more often for them.
    #[must_use]
    pub fn config_for(self, workload: Workload) -> Config {
        let mut config = self.config();
        if workload.is_counter() || workload == Workload::GSet {
            config.broadcast.quiet_after = ms(1_000);
            config.membership.probe_interval = ms(1_500);
        }
        config
    }

    /// Returns the preset's settings.
    #[must_use]
    pub fn config(self) -> Config {
        let broadcast = match self {
            Self::Latency => latency(),
            Self::Bandwidth => bandwidth(),
            Self::Bimodal => BroadcastConfig::bimodal(),
            Self::PushAck => BroadcastConfig::push_ack(),
            Self::Pull => BroadcastConfig::pull(),
            Self::Relay => BroadcastConfig::relay(),
            Self::Collected => collected(),
        };

        // A partition may delay a node's join by seconds, and the node must still receive the earlier values.
        let mut broadcast = broadcast;
        broadcast.history = History::Cached;
        let mut config = Config::lan("maelstrom");
        config.mtu = MTU;
        config.membership = membership();
        config.broadcast = broadcast;
        config
    }
}

/// Up to Ethernet's MTU, the core keeps digests short enough for tunnels, and splits that of 25 nodes in two.
/// Maelstrom's network limits no message, and counts each one.
const MTU: u16 = 1_536;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The failure detector of all presets. It is slow and cheap, because a round trip takes 200 ms and nodes do
/// not crash.
///
/// The gossip interval is short, because gossip sends nothing unless the membership changes, which is rare.
fn membership() -> MembershipConfig {
    let mut config = Config::lan("maelstrom").membership;
    config.probe_interval = ms(5_000);
    config.probe_timeout = ms(1_000);
    config.gossip_interval = ms(200);
    config.reconcile_interval = ms(500);
    config.heal_interval = ms(2_000);
    config.join_interval = ms(1_000);
    config
}

/// The `latency` preset. A node batches values for 80 ms and sends each batch directly to the 24 other nodes.
/// About one value in seven then shares a batch.
const fn latency() -> BroadcastConfig {
    let mut config = tuned_base();
    config.batch = ms(80);
    config
}

/// The `bandwidth` preset. A node sends at most one batch per second, so two of three values share a batch.
const fn bandwidth() -> BroadcastConfig {
    let mut config = tuned_base();
    config.batch = ms(1_000);
    config
}

/// The `collected` preset. A longer interval saves messages but adds delay. At 160 ms, the median latency is
/// 265 ms.
const fn collected() -> BroadcastConfig {
    let mut config = tuned_base();
    config.first = FirstPhase::Collect { every: ms(160) };
    config.ack_timeout = ms(400);
    config
}

/// The settings that the `latency`, `bandwidth` and `collected` presets share. Cached payloads do not expire.
///
/// Every second, a node pulls missed values from one peer. Maelstrom's final reads come ten seconds after a
/// partition heals, and pulling every two seconds would not spread a value to all nodes by then.
const fn tuned_base() -> BroadcastConfig {
    let mut config = BroadcastConfig::relay();
    config.first = FirstPhase::Multicast { group: None };
    config.repair = Repair::Ask(Rounds {
        fanout: 1,
        beta: Ratio { of: 0, out_of: 1 },
        fanout_max: 1,
        period: ms(1_000),
        rounds: 10,
    });
    config.request_delay = ms(400);
    config.request_timeout = ms(500);

    // After this idle time, nodes compare which broadcasts they have received. Under load, no node is
    // idle for so long, so the comparison repairs only what the periodic pulls have missed.
    config.quiet_after = ms(5_000);
    config
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn every_preset_is_a_valid_config_with_a_small_mtu() {
        for preset in Preset::value_variants() {
            let config = preset.config();
            assert_eq!(config.validate(), Ok(()), "{preset:?}");
            assert!(config.mtu <= 1_536, "the README states this size of a datagram");
        }
    }
}
