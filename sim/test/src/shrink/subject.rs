//! The shrinker's interface to fault plans and scenarios.

use core::time::Duration;

use super::renumber::IndexMapping;
use super::simpler;
use crate::base::Index;
use crate::faults::{Act, Plan};
use crate::network::{Loss, NetworkConfig};

/// A description of a run that can be shrunk.
#[doc(hidden)]
pub trait Subject: Clone + PartialEq {
    /// The number of initial members.
    fn members(&self) -> u32;
    /// The operations, with their times.
    fn acts(&self) -> &[Act];
    fn set_acts(&mut self, acts: Vec<Act>);
    fn network(&self) -> &NetworkConfig;
    fn set_network(&mut self, network: NetworkConfig);
    fn seed(&self) -> u64;
    fn set_seed(&mut self, seed: u64);
    /// The end of the phase in which operations are applied.
    fn end(&self) -> Duration;
    fn set_end(&mut self, end: Duration);
    /// Removes the members that are not in `map` and renumbers the others. Does not change the operations.
    fn renumber(&mut self, members: u32, map: &IndexMapping);
    /// Returns one candidate for each non-default setting, with that setting reset. Excludes the network.
    fn with_fewer_settings(&self) -> Vec<Self>;

    /// The number of non-default settings.
    fn settings(&self) -> usize {
        self.with_fewer_settings().len()
    }

    /// Whether links lose datagrams at random.
    fn has_random_loss(&self) -> bool {
        let network = self.network();
        let zones = network.zones.iter().map(|zone| &zone.link);
        let links = network.links.iter().map(|pair| &pair.link);
        core::iter::once(&network.link).chain(zones).chain(links).any(|link| link.loss != Loss::None)
    }
}

#[doc(hidden)]
pub fn map_all(nodes: &mut Vec<Index>, map: &IndexMapping) {
    *nodes = nodes.iter().filter_map(|node| map.get(*node)).collect();
}

impl Subject for Plan {
    fn members(&self) -> u32 {
        self.nodes
    }

    fn acts(&self) -> &[Act] {
        &self.acts
    }

    fn set_acts(&mut self, acts: Vec<Act>) {
        self.acts = acts;
    }

    fn network(&self) -> &NetworkConfig {
        &self.network
    }

    fn set_network(&mut self, network: NetworkConfig) {
        self.network = network;
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn end(&self) -> Duration {
        self.safety
    }

    fn set_end(&mut self, end: Duration) {
        self.safety = end;
    }

    fn renumber(&mut self, members: u32, map: &IndexMapping) {
        self.nodes = members;
        map_all(&mut self.stay_down, map);
    }

    fn with_fewer_settings(&self) -> Vec<Self> {
        simpler::plan(self)
    }
}
