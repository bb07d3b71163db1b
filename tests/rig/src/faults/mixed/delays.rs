//! The phase of a mixed plan with slow disks and long round trips.

use core::time::Duration;

use super::Builder;
use crate::base::Index;
use crate::faults::{DELAY, Kind};
use crate::kernel::{LeaderFault, Op};
use crate::network::{Delay, Link, NetworkConfig};

impl Builder {
    /// Appends a phase in which the delays rise and the leader then fails.
    pub(super) fn slow_phase(&mut self) {
        let lease = self.lease();
        let (round_trip, write) = self.delays();

        // Most plans disable loss here, because the availability check (CE10) requires progress only on
        // lossless links.
        let is_lossless = self.random.chance(850_000);
        let link = if is_lossless { Link::with_delay(DELAY) } else { self.plan.network.link.clone() };
        self.act(self.plan.safety, Op::Network { network: NetworkConfig::uniform(link.clone()) });

        let start = self.plan.safety + lease * 2;
        if !write.is_zero() {
            self.slow_disks(start, write);
        }
        if !round_trip.is_zero() {
            self.slow_links(start, round_trip, &link);
        }
        self.plan.safety = start + lease * 3;

        if self.has_leases() {
            self.slow_failovers();
        }
    }

    /// Picks a round-trip time and a disk write time; zero means no change. In most plans, two round trips
    /// and one write take less than half a lease. The other plans are checked only for safety and recovery.
    fn delays(&mut self) -> (Duration, Duration) {
        let lease = self.lease();
        let total = if self.random.chance(800_000) {
            // Leave 50 ms for the ordinary delays.
            self.duration(lease / 6, lease / 2 - Duration::from_millis(50))
        } else {
            self.duration(lease / 2, lease * 2)
        };

        let write = match self.random.below(5) {
            0..2 => total,
            2..4 => Duration::ZERO,
            _ => self.duration(total / 4, total * 3 / 4),
        };
        ((total - write) / 2, write)
    }

    /// Slows down all disks or about half of them, at `start` or for the whole run.
    fn slow_disks(&mut self, start: Duration, delay: Duration) {
        let at = if self.random.chance(250_000) { Duration::ZERO } else { start };
        let are_all_slow = self.random.chance(600_000);
        for node in (0..self.plan.nodes).map(Index) {
            if are_all_slow || node == Index(0) || self.random.chance(500_000) {
                self.act(at, Op::DiskDelay { node, delay });
            }
        }
    }

    /// Raises the round trip of all links, in up to three steps.
    fn slow_links(&mut self, start: Duration, round_trip: Duration, link: &Link) {
        let steps = self.number(1, 3);
        for step in 1..=steps {
            let max = round_trip / 2 * step / steps;
            let min = self.duration(max * 3 / 4, max);
            let network = NetworkConfig::uniform(Link { delay: Delay::Uniform { min, max }, ..link.clone() });
            self.act(start + self.lease() / 2 * (step - 1), Op::Network { network });
        }
    }

    /// Stops one or two leaders while members hold locks. A voter restarts before the second election, so
    /// that election must write new ballots to disk.
    fn slow_failovers(&mut self) {
        let lease = self.lease();
        if self.plan.kinds.contains(&Kind::Locks) {
            self.lock_ring("slow", self.plan.safety - lease * 2);
        }

        if self.random.chance(600_000) {
            let lasts = self.duration(lease / 4, lease);
            self.stop_leader(lasts);
            self.plan.safety += lease * 3;
        }

        // The phase must outlast the time limit of the availability check (CE10). Otherwise, an election that
        // never completes would pass.
        let lasts = self.duration(lease, lease * 6);
        self.stop_leader(lasts);
        self.plan.safety += lease * 8;
    }

    fn stop_leader(&mut self, lasts: Duration) {
        let fault = if self.random.chance(600_000) {
            Op::Leader { fault: LeaderFault::Crash, lasts }
        } else {
            Op::HandOver { leaves: true, lasts }
        };
        self.act(self.plan.safety, Op::AwaitLeader { within: self.lease(), then: Box::new(fault) });
    }
}
