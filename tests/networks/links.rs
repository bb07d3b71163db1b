//! Carries datagrams through the bottlenecks, the outage, the loss and the delay of a network.

use core::ops::Range;

use crate::random::Random;
use crate::topology::{Discipline, Noise};

/// The capacity of one direction of a link.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) rate: f64,
    pub(crate) discipline: Discipline,
}

/// The fixed properties of a network.
pub(crate) trait Layout {
    fn members(&self) -> usize;

    /// Returns the limited link on which a datagram leaves its sender, with the index of that link. A
    /// member's own uplink has the member's index. Shared uplinks follow those, and are at most as many.
    fn uplink(&self, from: usize, to: usize) -> Option<(usize, Limit)>;

    fn downlink(&self, member: usize) -> Option<Limit>;

    fn round_trip(&self, one: usize, other: usize, has_changed_route: bool) -> f64;

    fn noise(&self, from: usize, to: usize) -> Noise;
}

/// One direction of a member's link.
#[derive(Clone, Copy, Default)]
pub(crate) struct Link {
    /// When the queue is empty, or the bucket is full.
    idle_at: f64,
    pub(crate) offered_bytes: f64,
    pub(crate) dropped_bytes: f64,
    /// The time that the admitted datagrams have taken at the link's rate.
    pub(crate) busy_time: f64,
}

impl Link {
    /// Returns when a datagram has passed the link, or `None` if the link drops it.
    fn pass(&mut self, limit: Limit, bytes: f64, now: f64) -> Option<f64> {
        let idle_at = self.idle_at.max(now) + bytes / limit.rate;
        let (is_admitted, passed_at) = match limit.discipline {
            Discipline::Queue(length) => (self.idle_at <= now + length, idle_at),
            Discipline::Policer(bucket) => (idle_at <= now + bucket, now),
        };

        self.offered_bytes += bytes;
        if is_admitted {
            self.idle_at = idle_at;
            self.busy_time += bytes / limit.rate;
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
    sent_bytes: f64,
}

pub(crate) struct Links<'a> {
    layout: &'a dyn Layout,
    random: Random,
    pub(crate) uplinks: Vec<Link>,
    pub(crate) downlinks: Vec<Link>,
    paths: Vec<Path>,
    /// Whether the bottlenecks apply. They do not while the cluster forms.
    pub(crate) is_limited: bool,
    pub(crate) has_changed_route: bool,
    /// When the last member's link drops everything.
    pub(crate) outage: Range<f64>,
    /// The members that a partition separates from the others.
    pub(crate) minority: Vec<usize>,
}

impl<'a> Links<'a> {
    pub(crate) fn new(layout: &'a dyn Layout, seed: u64) -> Self {
        let members = layout.members();
        Self {
            layout,
            random: Random::new(!seed),
            uplinks: vec![Link::default(); members * 2],
            downlinks: vec![Link::default(); members],
            paths: vec![Path::default(); members * members],
            is_limited: false,
            has_changed_route: false,
            outage: 0.0..0.0,
            minority: Vec::new(),
        }
    }

    const fn last(&self) -> usize {
        self.downlinks.len() - 1
    }

    /// Returns the bytes from one member that have reached another member's link.
    pub(crate) fn bytes_between(&self, from: usize, to: usize) -> f64 {
        self.paths[from * self.downlinks.len() + to].sent_bytes
    }

    fn is_down(&self, member: usize, now: f64) -> bool {
        self.outage.contains(&now) && member == self.last()
    }

    /// Returns when a datagram reaches the receiver's link, or `None` if it is lost before.
    pub(crate) fn send(&mut self, from: usize, to: usize, bytes: f64, now: f64) -> Option<f64> {
        if self.is_down(from, now) {
            return None;
        }

        let departure = match self.layout.uplink(from, to).filter(|_| self.is_limited) {
            Some((index, limit)) => self.uplinks[index].pass(limit, bytes, now)?,
            None => now,
        };
        if self.minority.contains(&from) != self.minority.contains(&to) {
            return None;
        }
        let mut arrival = departure + self.layout.round_trip(from, to, self.has_changed_route) / 2.0;

        let noise = self.layout.noise(from, to);
        let is_noisy = noise.is_everywhere || [from, to].contains(&self.last());
        let path = &mut self.paths[from * self.downlinks.len() + to];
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
        path.sent_bytes += bytes;
        Some(arrival)
    }

    /// Returns when a datagram has passed the receiver's link, or `None` if that link drops it.
    pub(crate) fn receive(&mut self, to: usize, bytes: f64, now: f64) -> Option<f64> {
        if self.is_down(to, now) {
            return None;
        }

        match self.layout.downlink(to).filter(|_| self.is_limited) {
            Some(limit) => self.downlinks[to].pass(limit, bytes, now),
            None => Some(now),
        }
    }
}
