//! The time bounds of the broadcast checks.

use core::time::Duration;

use bruit_core::{
    Config, Estimate,
    broadcast::{FirstPhase, Order, Repair},
};

use super::attempts;

/// The broadcast bounds for one configuration and cluster size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BroadcastBounds {
    /// The time from when a member learns that a message exists until the member receives it. This is the
    /// delay before the first request, plus one `request_timeout` per attempt until a request and its
    /// response both arrive.
    pub ask: Duration,
    /// The time in which anti-entropy moves a message from one member to the next.
    ///
    /// First, the sender of the message is idle for `quiet_after`. A ping then shows that the two members
    /// have different root hashes (fingerprints of their state). After updates have had time to spread, a
    /// second ping confirms the difference. Finally, the members compare high-water marks to find the missing
    /// message, and a request fetches it.
    pub hop: Duration,
    /// The time from the submission of a broadcast until all fault-free members have the message (check CB6).
    ///
    /// For relay, batch and multicast, the bound assumes no loss, and allows one unresponsive relaying member
    /// per relay step. Push and pull can miss a member by chance, so they have the bound of anti-entropy:
    /// ⌈log₂(n + 1)⌉ hops at the normal probe interval.
    pub everywhere: Duration,
    /// The time from the last fault until all members have the message: membership convergence, plus
    /// ⌈log₂(n + 1)⌉ hops at the longest probe interval (check CB4).
    pub repair: Duration,
    /// The time from the last fault or submission until broadcast traffic stops. By then repair has
    /// completed, remaining gaps are reported as lost, and the periodic exchange of message digests has
    /// stopped (check CB10).
    pub quiet: Duration,
    /// How long a member spends requesting a missing message from all other members before it reports the
    /// message as lost (check CB3).
    pub poll: Duration,
    /// The minimum payload bytes per second that a node sends while it has a backlog.
    pub bytes_per_second: u64,
}

impl BroadcastBounds {
    pub(super) fn new(
        config: &Config,
        members: u32,
        round_trip: Duration,
        loss_ppm: u32,
        agreement: Duration,
    ) -> Self {
        let settings = &config.broadcast;
        let membership = &config.membership;
        let log2_members = u32::BITS - members.leading_zeros();
        let attempts = attempts(loss_ppm, 2);

        let ask =
            settings.request_delay + settings.batch + (settings.request_timeout + round_trip) * attempts;
        let compare = (membership.reconcile_interval + round_trip * 4) * attempts;
        let spread = Estimate::new(config, members).spread + membership.gossip_interval * 2;
        // Members reconcile only after their root hashes have differed twice: once to start a timer, and
        // again after the gossip time `spread`.
        let detect_mismatch = |period: Duration| (period + round_trip) * attempts * 2 + spread;
        let hop_at = |period: Duration| settings.quiet_after + detect_mismatch(period) + compare + ask;
        let healthy_period = membership.probe_interval;
        let worst_period = membership.probe_interval * u32::from(membership.health_max);
        let repair = agreement + hop_at(worst_period) * log2_members;

        // A member tries an unresponsive relay three times, and each attempt takes at most four round trips.
        let step = settings.batch + round_trip * 12 * attempts;
        let everywhere = match settings.first {
            FirstPhase::Relay { .. } => step * log2_members,
            FirstPhase::Multicast { .. } => step,
            FirstPhase::Collect { every } => every * 2 + settings.ack_timeout + step * (log2_members + 1),
            FirstPhase::Push { .. } | FirstPhase::None => hop_at(healthy_period) * log2_members,
        };

        // With per-origin order, the first messages of an epoch wait for the last messages of the previous
        // epoch.
        let everywhere = match settings.order {
            Order::Arrival => everywhere,
            Order::Origin => everywhere + settings.request_timeout * 3,
        };

        let rounds = match settings.repair {
            Repair::None => Duration::ZERO,
            Repair::Tell(rounds) | Repair::Ask(rounds) => rounds.period * (u32::from(rounds.rounds) + 1),
        };
        // A member asks its peers for a missing message before it reports the message as lost. After that,
        // the members compare their highest sequence numbers for the sender once more.
        let poll =
            (settings.request_timeout + round_trip) * members.min(settings.lost_peers.into()) * attempts;
        let quiet = repair
            + settings.lost_after
            + poll
            + settings.ack_timeout
            + rounds * log2_members
            + hop_at(worst_period);

        let bytes_per_second = settings.served_rate().into();
        Self { ask, hop: hop_at(worst_period), everywhere, repair, quiet, poll, bytes_per_second }
    }

    /// Returns the time to transfer this many bytes over ⌈log₂(n + 1)⌉ hops at the minimum rate.
    #[must_use]
    pub fn transfer(&self, bytes: u64, members: u32) -> Duration {
        let log2_members = u64::from(u32::BITS - members.leading_zeros());
        let nanos = u128::from(bytes) * u128::from(log2_members) * 1_000_000_000
            / u128::from(self.bytes_per_second.max(1));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{BroadcastConfig, Config};

    use crate::checks::bounds::Bounds;

    #[test]
    fn time_bounds_depend_on_the_configuration() {
        let bounds = |broadcast: BroadcastConfig, members, loss| {
            let mut config = Config::lan("bounds");
            config.broadcast = broadcast;
            Bounds::new(&config, members, Duration::from_millis(20), loss).broadcast
        };

        let relay = bounds(BroadcastConfig::relay(), 10, 0);
        assert!(relay.everywhere < relay.repair && relay.repair < relay.quiet);
        assert!(relay.everywhere < bounds(BroadcastConfig::relay(), 100, 0).everywhere);
        assert!(relay.ask < bounds(BroadcastConfig::relay(), 10, 100_000).ask);

        let mut late_repair = BroadcastConfig::relay();
        late_repair.quiet_after = Duration::from_secs(9);
        assert!(relay.repair < bounds(late_repair, 10, 0).repair);
        let mut slow = BroadcastConfig::relay();
        slow.rate_bytes_max = 1 << 16;
        assert_eq!(bounds(slow, 3, 0).transfer(1 << 15, 3), Duration::from_secs(4));
    }
}
