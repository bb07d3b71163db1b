//! The operational faults that put KV data at risk: slow DNS, rolling replacements, and hosts that disappear
//! (rules D12, D15 and D16).

use core::time::Duration;

use super::{Then, Wide};
use crate::base::{Index, Purpose, Random};
use crate::faults::Kind;
use crate::kernel::Op;
use crate::network::{InFlight, Partition};

/// The number of the random stream for the kinds of fault.
const KINDS: u64 = 30;

/// The start of a process that is told of other members, and of no address.
const LATE: Op = Op::Spawn { count: 1, through: None, seeds: 0 };

/// Draws the kinds of a plan: one or two.
pub(super) fn kinds(seed: u64) -> Vec<Kind> {
    let mut random = Random::of(seed, Purpose::Wide, KINDS);
    let mut kinds = vec![
        Kind::STORE[random.position(Kind::STORE.len())],
        Kind::STORE[random.position(Kind::STORE.len())],
    ];
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

impl Wide {
    /// Processes start, and are told an address of a member only later. Until then one writes its defaults.
    pub(super) fn late_names(&mut self) {
        for _ in 0..self.number(1, 3) {
            let Some((member, at)) = self.drawing.idle(Duration::from_secs(4)) else { continue };
            self.birth(at, LATE, Then::Meet(member));
        }
    }

    /// Members write a key and crash permanently, less than a second after other hosts have disappeared.
    pub(super) fn last_writes(&mut self) {
        for _ in 0..self.number(1, 2) {
            let Some((writer, at)) = self.victim(Duration::from_secs(6)) else { continue };
            let (write, lasts) = (at + self.millis(0, 1_000), self.millis(2_000, 9_000));
            let mut gone: Vec<Index> = self.drawing.some();
            gone.retain(|node| *node != writer);
            gone.truncate(self.plan.nodes as usize / 2);
            let cut = Partition::Isolate { nodes: gone };
            let (in_flight, lasts) = (InFlight::Drop, Some(lasts));
            self.act(at, Op::Cut { cut, in_flight, flap: None, lasts, gray: None });
            let key = self.number(0, 9);
            self.act(write, Op::Kv { node: writer, key, count: 1, bytes: 40, ttl: None, if_absent: false });
            let crash = write + self.millis(1, 60);
            self.act(crash, Op::Crash { node: writer });
            self.drawing.stay_down.push(writer);
        }
    }
}
