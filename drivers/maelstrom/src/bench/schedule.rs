//! The timing that all workloads share: when clients send requests, and when the network is partitioned.

use std::time::Duration;

use bruit_core::Time;
use bruit_sim::Random;

use super::nemesis::{DropMatrix, PartitionShape};
use super::options::{Nemesis, Options};
use super::report::Cut;
use super::world::World;

/// The random streams that a run uses in addition to the simulator's. Changing a discriminant changes the run
/// of every seed.
#[derive(Clone, Copy, Debug)]
pub(super) enum RandomStream {
    Clients = 104,
    Nemesis = 105,
    Start = 106,
}

pub(super) fn random(seed: u64, stream: RandomStream) -> Random {
    Random::new(seed, stream as u64, 0)
}

/// Samples the delay before the next operation. As in Jepsen, it is uniform between zero and twice the mean.
pub(super) fn client_pause(options: &Options, random: &mut Random) -> Duration {
    let mean = 1_000_000_000 / u64::from(options.rate);
    Duration::from_nanos(random.below(2 * mean))
}

/// Alternately partitions and heals the network.
pub(super) struct Partitioner<'a> {
    options: &'a Options,
    random: Random,
    /// When to call [`toggle`](Self::toggle) next. `Time::MAX` in a run without partitions.
    pub(super) due: Time,
    pub(super) cuts: Vec<Cut>,
}

impl<'a> Partitioner<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        let mut random = random(options.seed, RandomStream::Nemesis);
        // The first delay is short, because Jepsen starts its nemesis with the clients.
        let due = match options.nemesis {
            Some(Nemesis::Partition) => Time::ZERO + Duration::from_millis(random.between(100, 600)),
            None => Time::MAX,
        };
        Self { options, random, due, cuts: Vec::new() }
    }

    /// Heals the current partition, or starts a partition if there is none.
    pub(super) fn toggle(&mut self, world: &World) {
        if self.cuts.last().is_some_and(|cut| cut.healed.is_none()) {
            self.heal(world);
        } else {
            let target = PartitionShape::random(&mut self.random);
            world.set_partition(target.partition(self.options.node_count, &mut self.random));
            self.cuts.push(Cut { target: target.name(), made: world.now(), healed: None });
        }

        let mean = u64::try_from(self.options.nemesis_interval.as_nanos()).unwrap_or(u64::MAX / 2);
        self.due = self.due + Duration::from_nanos(self.random.below(mean.saturating_mul(2)));
    }

    pub(super) fn heal(&mut self, world: &World) {
        world.set_partition(DropMatrix::none(self.options.node_count));
        if let Some(cut) = self.cuts.last_mut() {
            cut.healed.get_or_insert(world.now());
        }
    }
}
