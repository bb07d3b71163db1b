//! The operational faults that put KV data at risk: slow DNS, rolling replacements, and hosts that disappear
//! (rules D12, D15 and D16).

use core::time::Duration;

use super::{ExtraFaultsBuilder, FollowUp};
use crate::base::{Index, Purpose, Random};
use crate::faults::Kind;
use crate::kernel::Op;
use crate::network::{InFlight, Partition};

/// The id of the random stream that selects the fault kinds.
const FAULT_SELECTION_RNG_ID: u64 = 30;

/// Spawns a process that expects other members but has no seed address.
const SPAWN_WITHOUT_SEEDS: Op = Op::Spawn { count: 1, through: None, seeds: 0 };

/// Picks one or two kinds of store fault.
pub(super) fn kinds(seed: u64) -> Vec<Kind> {
    let mut random = Random::of(seed, Purpose::Wide, FAULT_SELECTION_RNG_ID);
    let mut kinds = vec![
        Kind::STORE[random.position(Kind::STORE.len())],
        Kind::STORE[random.position(Kind::STORE.len())],
    ];
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

impl ExtraFaultsBuilder {
    /// Spawns processes that learn a member's address only later, and write a default value around that time.
    pub(super) fn delayed_seeds(&mut self) {
        for _ in 0..self.number(1, 3) {
            let Some((member, at)) = self.builder.reserve_any(Duration::from_secs(4)) else { continue };
            self.spawn(at, SPAWN_WITHOUT_SEEDS, FollowUp::IntroduceLate(member));
        }
    }

    /// Members write a key and crash permanently, less than a second after other hosts have disappeared.
    pub(super) fn last_writes(&mut self) {
        for _ in 0..self.number(1, 2) {
            let Some((writer, at)) = self.reserve_victim(Duration::from_secs(6)) else { continue };
            let write = at + self.millis(0, 1_000);
            let lasts = self.millis(2_000, 9_000);

            let mut gone: Vec<Index> = self.builder.random_group();
            gone.retain(|node| *node != writer);
            gone.truncate(self.plan.nodes as usize / 2);
            let cut = Partition::Isolate { nodes: gone };
            let in_flight = InFlight::Drop;
            let lasts = Some(lasts);
            self.act(at, Op::Partition { cut, in_flight, flap: None, lasts, gray: None });

            let key = self.number(0, 9);
            self.act(write, Op::Kv { node: writer, key, count: 1, bytes: 40, ttl: None, if_absent: false });
            let crash = write + self.millis(1, 60);
            self.act(crash, Op::Crash { node: writer });
            self.builder.stay_down.push(writer);
        }
    }
}
