//! The time and traffic bounds of the checks, computed from the configuration alone.
//!
//! Every liveness guarantee holds "without process faults and below the declared loss" (rule G7), so the
//! bounds start when the last fault heals. They are worst-case bounds, not estimates. They assume that every
//! observer has the worst local health, that the observer that detects a failure is last in the round-robin
//! order, and that packet loss is as bad as the declared rate makes it once in a million cases.

mod broadcast;

use core::time::Duration;

use bruit_core::{AdmissionPolicy, Config, Estimate, Hearsay};

pub use broadcast::BroadcastBounds;

/// The time and traffic bounds that the checks enforce, for one configuration and cluster size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The minimum and maximum suspicion timeout (Lifeguard).
    pub suspicion: (Duration, Duration),
    /// The longest protocol period, which is the probe interval of a node with the worst local health
    /// (Lifeguard): `probe_interval` × `health_max`.
    pub period: Duration,
    /// The time for an update to reach all members.
    ///
    /// Gossip takes `retransmit_mult` · ⌈log₂(n + 1)⌉ gossip intervals for n members. Anti-entropy then takes
    /// ⌈log₂(n + 1)⌉ times `period` to update the members that gossip missed. It finds them by the hash of
    /// the member table that each ping carries.
    pub spread: Duration,
    /// How long a node that suspects its own isolation waits before it marks other members down. This is the
    /// maximum suspicion timeout, or zero if `isolation_periods` is 0 (rule B6).
    pub freeze: Duration,
    /// The time after a fault ends in which a member may still be marked Down because of that fault (check
    /// CM2).
    ///
    /// If nodes send a final ping before they mark a member Down, the bound is one `period` plus a round
    /// trip. Otherwise it also includes the maximum suspicion timeout and `freeze`. With `Hearsay::Believe`,
    /// the bound also includes the time to receive and refute Down reports from the other side of a healed
    /// partition.
    pub doubt: Duration,
    /// The time from a crash until all members consider the member down (check CM1).
    ///
    /// For n members, the last observer probes the crashed member after at most (2n − 1) times `period`, and
    /// the failed probe takes one more `period`. The bound adds the maximum suspicion timeout, `freeze` and
    /// `spread`.
    pub completeness: Duration,
    /// The time from a false suspicion until all members consider the suspect alive again: one `spread` for
    /// the suspicion and one for the refutation (check CM6).
    pub refutation: Duration,
    /// The time from `Join` until the new member and all other members know each other (check CM10).
    ///
    /// The new member retries every `join_interval` until the four-datagram handshake succeeds. The bound
    /// adds one `spread`, the wait for admission, and the transfer of the member table. The transfer moves
    /// `reconcile_credit` bytes per `reconcile_interval` and round trip.
    pub join: Duration,
    /// The time from healing a partition until both sides know each other (check CM10).
    ///
    /// A member retries every `heal_interval` (plus 50 % jitter) until it reaches the other side. The bound
    /// adds twice `spread`, and the suspicion timeout that a Down report from another member starts (rule
    /// B1).
    pub merge: Duration,
    /// The time for two members that consider each other down to reconnect (check CM12). It runs from the end
    /// of the fault until either member sees the other alive, and holds even if other members remain
    /// unreachable.
    ///
    /// Each member may first contact every other member, one per `heal_interval` (plus 10 % jitter). The
    /// remaining terms are the same as in `merge`.
    pub reunion: Duration,
    /// The time from healing the last fault until all members have the same set of live members and the same
    /// member table hash. This is the longer of `completeness` and `merge`, plus `refutation` (check CM7).
    pub agreement: Duration,
    /// The median time from healing the last fault to convergence. It covers two probes, which detect that
    /// the member tables differ, and twice the expected time for an update to spread (check CM7).
    pub soon: Duration,
    /// The 95th percentile of the time from healing the last fault to convergence. It covers one attempt to
    /// contact a down member, the minimum suspicion timeout, and twice the expected time for an update to
    /// spread (check CM7).
    pub usual: Duration,
    /// The time from `Leave` until all members see the member as Left: one `spread` (check CM8).
    pub leave: Duration,
    /// The time from first contact between two processes with the same id until one of them stops: twice
    /// `refutation` (check CM13).
    pub conflict: Duration,
    /// The time in which each member pings every other member: two probe rounds at the longest period (check
    /// CM15).
    pub contact: Duration,
    /// How long a reachable member may still be suspected after the last change: 20 times `period` (check
    /// CM16).
    pub doubts: Duration,
    /// The number of times that one node may transmit an update (check CM9).
    pub transmissions: u32,
    /// The bytes per second that a node may send in the steady state (check CM9).
    ///
    /// The bound is twice the estimated traffic, because a node may be pinged twice in a period. Some probes
    /// fail at the declared loss rate; each failure adds its retries, and four datagrams per indirect probe.
    /// In each `heal_interval`, the node may also send one request about its own id, and forward such
    /// requests for other members.
    pub settled_bytes_per_second: u64,
    /// The bounds for broadcasts.
    pub broadcast: BroadcastBounds,
}

impl Bounds {
    /// Computes the bounds for `config` and a cluster of `members`, on links with a round-trip time of at
    /// most `round_trip` and a loss rate of at most `loss_ppm`.
    #[must_use]
    pub fn new(config: &Config, members: u32, round_trip: Duration, loss_ppm: u32) -> Self {
        let settings = &config.membership;
        let estimate = Estimate::new(config, members);
        let log2_members = u32::BITS - members.leading_zeros();

        let period = settings.probe_interval * u32::from(settings.health_max);
        let spread = settings.gossip_interval * u32::from(settings.retransmit_mult) * log2_members
            + (period + round_trip) * log2_members;
        let freeze = if settings.isolation_periods == 0 { Duration::ZERO } else { estimate.suspicion_max };
        let suspicion_wait =
            if settings.last_word { Duration::ZERO } else { estimate.suspicion_max + freeze };
        let completeness =
            period * members.saturating_mul(2) + estimate.suspicion_max + freeze + spread + round_trip;
        let refutation = spread * 2 + round_trip;

        let attempts = attempts(loss_ppm, 4);
        let fetch_rounds = (members * 256).div_ceil(settings.reconcile_credit.max(1));
        let fetch = (settings.reconcile_interval + round_trip * 4) * (fetch_rounds + 1) * attempts;
        let admission_wait = match settings.admission {
            AdmissionPolicy::Ask(wait) => wait,
            AdmissionPolicy::Open => Duration::ZERO,
        };
        let join = (settings.join_interval + round_trip * 2) * attempts + spread + fetch + admission_wait;

        let merge = settings.heal_interval * 3 / 2 * attempts + estimate.suspicion_max + spread * 2 + fetch;
        let hearsay = match settings.hearsay {
            Hearsay::Believe => merge + refutation,
            _ => Duration::ZERO,
        };
        let doubt = period + round_trip + suspicion_wait + hearsay;
        let reunion = settings.heal_interval * 11 / 10 * members * attempts
            + estimate.suspicion_max
            + spread * 2
            + fetch;

        let extra_datagrams = u64::from(settings.probe_retries) + 4 * u64::from(settings.indirect_probes);
        let agreement = completeness.max(merge) + refutation;
        let broadcast = BroadcastBounds::new(config, members, round_trip, loss_ppm, agreement);

        Self {
            suspicion: (estimate.suspicion_min, estimate.suspicion_max),
            period,
            spread,
            freeze,
            doubt,
            completeness,
            refutation,
            join,
            merge,
            reunion,
            agreement,
            soon: settings.probe_interval * 2 + estimate.spread * 2 + round_trip * 4,
            usual: settings.heal_interval * 3 / 2 + estimate.suspicion_min + estimate.spread * 2,
            leave: spread + round_trip,
            conflict: refutation * 2,
            contact: period * members.saturating_mul(2) * (u32::from(settings.ring_probes) + 1) + round_trip,
            doubts: period * 20,
            transmissions: estimate.transmissions,
            settled_bytes_per_second: estimate.settled_bytes_per_second
                * (2 * MILLION + extra_datagrams * failure_ppm(loss_ppm, 2))
                / MILLION
                + (4 * ID_REQUEST_BYTES).div_ceil(settings.heal_interval.as_secs().max(5)),
            broadcast,
        }
    }
}

const MILLION: u64 = 1_000_000;

/// The size of a datagram with an Ask or a Claim message. Members use these to learn whether an id is in use.
const ID_REQUEST_BYTES: u64 = 100;

/// Returns the probability that an exchange of this many datagrams fails, in parts per million.
fn failure_ppm(loss_ppm: u32, datagrams: u32) -> u64 {
    let passes =
        (0..datagrams).fold(MILLION, |all, _| all * (MILLION - u64::from(loss_ppm).min(MILLION)) / MILLION);
    MILLION - passes.min(MILLION)
}

/// Returns how often an exchange of this many datagrams must be attempted, so that the probability that all
/// attempts fail is at most one in a million.
fn attempts(loss_ppm: u32, datagrams: u32) -> u32 {
    let fails = failure_ppm(loss_ppm, datagrams);
    let mut all_failed_ppm = fails;
    let mut attempts = 1;

    while all_failed_ppm > 1 && attempts < 200 {
        all_failed_ppm = all_failed_ppm * fails / MILLION;
        attempts += 1;
    }
    attempts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempt_count_grows_with_loss() {
        assert_eq!(attempts(0, 4), 1);
        assert!((2..=10).contains(&attempts(10_000, 4)), "{}", attempts(10_000, 4));
        assert!(attempts(250_000, 4) > attempts(50_000, 4));
        assert_eq!(attempts(1_000_000, 4), 200);
    }

    #[test]
    fn time_limits_are_longer_in_larger_or_lossier_clusters() {
        let config = Config::lan("bounds");
        let bounds = |members, loss| Bounds::new(&config, members, Duration::from_millis(30), loss);
        assert!(bounds(10, 0).completeness < bounds(100, 0).completeness);
        assert!(bounds(10, 0).join < bounds(10, 100_000).join);
        assert!(bounds(10, 0).merge < bounds(10, 100_000).merge);

        let memberlist = Config::memberlist_lan("bounds");
        assert_eq!(Bounds::new(&memberlist, 10, Duration::ZERO, 0).freeze, Duration::ZERO);
    }
}
