//! One situation: a deployment, its loads and its events. Times are in seconds.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::deployment::Deployment;
use super::event::Event;
use super::load::{Load, LoadKind};
use crate::random::Random;

/// The size of each value of the data at rest.
pub(super) const STOCK_VALUE_BYTES: usize = 1_000;
/// No link needs longer than this to transfer the data at rest of one store.
const STOCK_TRANSFER_TIME_MAX: f64 = 10.0;

/// Each part of a situation has its own random numbers, so that a change of one generator leaves the others
/// alone.
#[derive(Clone, Copy)]
pub(super) enum Stream {
    Deployment = 1,
    Loads,
    Stock,
    Events,
    Calibration,
    Applications,
    Callers,
    Sizes,
}

impl Stream {
    pub(super) fn of(self, seed: u64) -> Random {
        Random::with_stream(seed, self as u64)
    }
}

/// The data at rest, in keys.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Stock {
    pub(super) kv: usize,
    pub(super) each_map: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Situation {
    pub(super) seed: u64,
    pub(super) events: Vec<Event>,
    pub(super) loads: Vec<Load>,
    pub(super) stock: Stock,
    pub(super) deployment: Deployment,
}

impl Situation {
    pub(super) fn generate(seed: u64) -> Self {
        let mut deployment = Deployment::generate(&mut Stream::Deployment.of(seed));
        let members = deployment.links.len();
        let mut events = Event::generate_all(&mut Stream::Events.of(seed), &deployment);
        if events.iter().any(Event::needs_disks) && deployment.disk_delays.is_empty() {
            deployment.add_fast_disks();
        }

        let random = &mut Stream::Stock.of(seed);
        let keys_max = (10_000.0 / members as f64).min(1_500.0);
        let mut keys = || if random.chance(0.5) { whole(random.log_uniform(0.2, 1.0) * keys_max) } else { 0 };
        let stock = Stock { kv: keys(), each_map: keys() / members };

        let mut loads = Load::generate_all(&mut Stream::Loads.of(seed), members);
        if let Some(load) = loads.iter_mut().find(|load| load.kind == LoadKind::Registers) {
            let random = &mut Stream::Callers.of(seed);
            load.vary_callers(random);
            if let Some(event) = Event::generate_for_callers(random, load) {
                events = vec![event];
            } else if let sizes = &mut Stream::Sizes.of(seed)
                && sizes.chance(0.4)
            {
                load.vary_sizes(sizes);
            }
        }
        Self { seed, events, loads, stock, deployment }.with_links_times(1.0)
    }

    pub(super) const fn members(&self) -> usize {
        self.deployment.links.len()
    }

    pub(super) fn load(&self, kind: LoadKind) -> Option<&Load> {
        self.loads.iter().find(|load| load.kind == kind)
    }

    pub(super) fn has_voters(&self) -> bool {
        self.loads.iter().any(|load| load.kind.needs_voters())
    }

    /// Returns the members that run before the events.
    pub(super) fn initial_members(&self) -> Vec<usize> {
        (0..self.members()).filter(|member| !self.events.iter().any(|event| event.adds(*member))).collect()
    }

    /// Returns the members that run after the events.
    pub(super) fn final_members(&self) -> Vec<usize> {
        (0..self.members()).filter(|member| !self.events.iter().any(|event| event.removes(*member))).collect()
    }

    /// Scales the rates of all links, and reduces the data at rest to what they can transfer.
    pub(super) fn with_links_times(mut self, factor: f64) -> Self {
        self.deployment.scale_links(factor);

        let members = self.members();
        let keys = |rate: f64| whole(rate * STOCK_TRANSFER_TIME_MAX) / STOCK_VALUE_BYTES;
        let downlink = keys(self.deployment.thinnest_downlink());
        let uplink = |member| keys(self.deployment.uplink_rate(member)) / (members.min(6) - 1);
        let thinnest_uplink = (0..members).map(uplink).min().unwrap_or(0);

        self.stock.kv = self.stock.kv.min(downlink).min(uplink(0));
        self.stock.each_map = self.stock.each_map.min(downlink / members).min(thinnest_uplink);
        self
    }

    pub(super) fn with_loads_times(mut self, factor: f64) -> Self {
        for load in &mut self.loads {
            load.rate = rounded(load.rate * factor);
        }
        self
    }
}

impl fmt::Display for Situation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events: Vec<String> = self.events.iter().map(Event::to_string).collect();
        write!(f, "{}; {}", events.join(", then "), self.deployment)?;
        for load in &self.loads {
            write!(f, "; {load}")?;
        }
        write!(f, "; at rest {} + {} kB", self.stock.kv, self.stock.each_map * self.members())
    }
}

/// Rounds to three significant digits. Such a number is short in JSON, and is read back exactly.
pub(super) fn rounded(number: f64) -> f64 {
    format!("{number:.2e}").parse().expect("a float was printed")
}

#[expect(clippy::cast_possible_truncation, reason = "the fraction is meant to be dropped")]
pub(super) const fn whole(number: f64) -> usize {
    number as usize
}
