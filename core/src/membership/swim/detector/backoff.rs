//! Slows down membership traffic while acks arrive late (rule B27).
//!
//! Local health counts missing acks, which can mean loss or a crash. A *late* ack can only mean delay.
//! Suspicions, gossip and reconciliation would add to the queues that cause it, and so sustain themselves.

use alloc::collections::VecDeque;

use serde::Serialize;

use crate::api::config::MembershipConfig;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// The number of overdue probes whose acks are still recognised.
const OVERDUE_PROBES_MAX: usize = 16;

/// A probe that was not acknowledged within its timeout.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Overdue {
    target: NodeId,
    seq: u32,
    sent: Time,
    /// When the retries end. The first ack before this time does not count as delayed, because it may answer
    /// a retry, which has the same sequence number.
    retries_until: Time,
}

/// The factor by which periodic traffic slows down while acks are delayed, and the probe history from which
/// it is computed.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct ProbeBackoff {
    overdue: VecDeque<Overdue>,
    factor: u32,
    /// The send time of the latest ping that was acknowledged within the probe timeout.
    last_timely_ping_at: Time,
}

impl ProbeBackoff {
    pub(in crate::membership::swim) fn factor(&self) -> u32 {
        self.factor.max(1)
    }

    /// Notes that the probe whose first ping was sent at `sent` is retried until `retries_until`.
    pub(super) fn on_overdue(&mut self, target: NodeId, seq: u32, sent: Time, retries_until: Time) {
        self.overdue.truncate(OVERDUE_PROBES_MAX - 1);
        self.overdue.push_front(Overdue { target, seq, sent, retries_until });
    }

    pub(super) fn forget_overdue(&mut self) {
        self.overdue.clear();
    }

    /// Handles a repeated ack, or an ack for a retried or finished probe. If the first ping was lost, only
    /// the retry is acknowledged. An ack therefore proves a delay only if it is the second one or arrives
    /// after the probe has ended.
    pub(super) fn on_overdue_ack(
        &mut self,
        author: NodeId,
        seq: u32,
        settings: &MembershipConfig,
        now: Time,
    ) {
        let Some(index) = self.overdue.iter().position(|probe| (probe.target, probe.seq) == (author, seq))
        else {
            return;
        };
        if now < core::mem::take(&mut self.overdue[index].retries_until) {
            return;
        }

        self.measure(self.overdue[index].sent, settings, now);
        self.overdue.remove(index);
    }

    /// Adjusts the backoff factor to the round trip of a ping. The factor rises quickly and falls slowly.
    pub(super) fn measure(&mut self, sent: Time, settings: &MembershipConfig, now: Time) {
        let round_trip = now.since(sent);
        let current = self.factor();
        if round_trip < settings.probe_timeout {
            self.factor = current * 3 / 4;
            self.last_timely_ping_at = sent;
            return;
        }

        // If a later ping was acknowledged promptly, the network is fine. Only this ping's target was slow or
        // paused.
        if sent < self.last_timely_ping_at {
            return;
        }

        let timeouts = round_trip.as_nanos() / settings.probe_timeout.as_nanos();
        let wanted = u32::try_from(timeouts * 2).unwrap_or(u32::MAX);
        self.factor = wanted.clamp(current * 3 / 4, current * 4).min(settings.health_max.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::config::Config;

    // Rule B27.
    #[test]
    fn backoff_factor_is_raised_only_while_acks_are_delayed() {
        let settings = Config::lan("test").membership;
        let late = Time::ZERO + settings.probe_timeout * 2;
        let mut backoff = ProbeBackoff::default();

        backoff.on_overdue(NodeId(2), 7, Time::ZERO, Time::ZERO + settings.probe_interval);
        backoff.on_overdue_ack(NodeId(2), 7, &settings, late);
        assert_eq!(backoff.factor(), 1, "the first ping may have been lost");

        backoff.on_overdue_ack(NodeId(2), 7, &settings, late);
        assert_eq!(backoff.factor(), 4);

        for factor in [3, 2, 1] {
            backoff.measure(late, &settings, late);
            assert_eq!(backoff.factor(), factor);
        }

        backoff.measure(Time::ZERO, &settings, late);
        assert_eq!(backoff.factor(), 1, "other members have responded promptly since");
    }
}
