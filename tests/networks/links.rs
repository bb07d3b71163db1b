//! Carries datagrams through the bottlenecks, the outage, the loss and the delay of a network.

use core::ops::Range;

use crate::random::Random;
use crate::topology::{Bottleneck, Discipline, Place, SENDER, Topology};

/// One direction of a member's link.
#[derive(Clone, Copy, Default)]
pub(crate) struct Link {
    /// When the queue is empty, or the bucket is full.
    idle_at: f64,
    pub(crate) offered_bytes: f64,
    pub(crate) dropped_bytes: f64,
}

impl Link {
    /// Returns when a datagram has passed the link, or `None` if the link drops it.
    fn pass(&mut self, bottleneck: Bottleneck, bytes: f64, now: f64) -> Option<f64> {
        let idle_at = self.idle_at.max(now) + bytes / bottleneck.rate;
        let (is_admitted, passed_at) = match bottleneck.discipline {
            Discipline::Queue(length) => (self.idle_at <= now + length, idle_at),
            Discipline::Policer(bucket) => (idle_at <= now + bucket, now),
        };

        self.offered_bytes += bytes;
        if is_admitted {
            self.idle_at = idle_at;
        } else {
            self.dropped_bytes += bytes;
        }
        is_admitted.then_some(passed_at)
    }
}

/// The state of the path from one member to another.
#[derive(Clone, Copy, Default)]
struct Path {
    is_in_burst: bool,
    last_arrival: f64,
}

pub(crate) struct Links<'a> {
    topology: &'a Topology,
    random: Random,
    pub(crate) uplinks: Vec<Link>,
    pub(crate) downlinks: Vec<Link>,
    paths: Vec<Path>,
    /// Whether the bottlenecks apply. They do not while the cluster forms.
    pub(crate) is_limited: bool,
    pub(crate) has_changed_route: bool,
    /// When the last member's link drops everything.
    pub(crate) outage: Range<f64>,
}

impl<'a> Links<'a> {
    pub(crate) fn new(topology: &'a Topology, seed: u64) -> Self {
        let members = topology.members();
        Self {
            topology,
            random: Random::new(!seed),
            uplinks: vec![Link::default(); members],
            downlinks: vec![Link::default(); members],
            paths: vec![Path::default(); members * members],
            is_limited: false,
            has_changed_route: false,
            outage: 0.0..0.0,
        }
    }

    fn bottleneck_of(&self, member: usize) -> Option<Bottleneck> {
        let has_member = |bottleneck: &Bottleneck| match bottleneck.place {
            Place::Sender => member == SENDER,
            Place::LastMember => member == self.topology.last(),
            Place::AllMembers => true,
        };
        self.topology.bottleneck.filter(has_member).filter(|_| self.is_limited)
    }

    fn uplink_of(&self, member: usize) -> Option<Bottleneck> {
        let bottleneck = self.bottleneck_of(member)?;
        let rate = self.topology.uplink_rate.filter(|_| member == self.topology.last());
        Some(Bottleneck { rate: rate.unwrap_or(bottleneck.rate), ..bottleneck })
    }

    fn is_down(&self, member: usize, now: f64) -> bool {
        self.outage.contains(&now) && member == self.topology.last()
    }

    /// Returns when a datagram reaches the receiver's link, or `None` if it is lost before.
    pub(crate) fn send(&mut self, from: usize, to: usize, bytes: f64, now: f64) -> Option<f64> {
        if self.is_down(from, now) {
            return None;
        }

        let departure = match self.uplink_of(from) {
            Some(bottleneck) => self.uplinks[from].pass(bottleneck, bytes, now)?,
            None => now,
        };
        let mut arrival = departure + self.topology.round_trip(from, to, self.has_changed_route) / 2.0;

        let noise = self.topology.noise;
        let path = &mut self.paths[from * self.topology.members() + to];
        let is_noisy = noise.is_everywhere || [from, to].contains(&self.topology.last());
        if is_noisy {
            // The Gilbert model: bursts have a geometric length, and together make up the loss rate.
            let start = noise.loss / (1.0 - noise.loss) / noise.burst;
            path.is_in_burst =
                self.random.chance(if path.is_in_burst { 1.0 - 1.0 / noise.burst } else { start });
            if path.is_in_burst {
                return None;
            }
            arrival += noise.jitter * self.random.fraction();
        }

        if noise.keeps_order {
            arrival = arrival.max(path.last_arrival);
        }
        path.last_arrival = arrival;
        Some(arrival)
    }

    /// Returns when a datagram has passed the receiver's link, or `None` if that link drops it.
    pub(crate) fn receive(&mut self, to: usize, bytes: f64, now: f64) -> Option<f64> {
        if self.is_down(to, now) {
            return None;
        }

        match self.bottleneck_of(to) {
            Some(bottleneck) => self.downlinks[to].pass(bottleneck, bytes, now),
            None => Some(now),
        }
    }
}
