//! Individually identified losses, so that a plan can omit a single loss. A datagram is identified by its
//! link and its send time, which do not depend on how many datagrams were sent before it.

use core::time::Duration;

use bruit_core::Time;
use bruit_core::sorted::SortedSet;
use serde::{Deserialize, Serialize};

use crate::base::Index;

/// Identifies a lost datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lost {
    /// The global time at which the datagram is sent, measured from the start of the run.
    #[serde(with = "crate::base::span")]
    pub at: Duration,
    /// The sender.
    pub from: Index,
    /// The receiver.
    pub to: Index,
}

/// Records which datagrams are lost at random. It can also replace the random losses with a fixed list.
#[derive(Clone, Debug, Default)]
pub(super) struct LossLog {
    /// The datagrams to drop, or `None` if losses are random.
    scripted: Option<SortedSet<Lost>>,
    lost: SortedSet<Lost>,
}

impl LossLog {
    /// Returns whether a datagram is lost, and records the loss. If a fixed list of losses is set, the list
    /// decides. Otherwise `lost_by_chance` does.
    pub(super) fn decide(&mut self, now: Time, from: Index, to: Index, lost_by_chance: bool) -> bool {
        let datagram = Lost { at: now.since(Time::ZERO), from, to };
        let is_lost = self.scripted.as_ref().map_or(lost_by_chance, |scripted| scripted.contains(&datagram));
        if is_lost {
            self.lost.insert(datagram);
        }
        is_lost
    }

    pub(super) fn script(&mut self, datagrams: &[Lost]) {
        self.scripted.insert(SortedSet::new()).extend(datagrams);
    }

    pub(super) fn losses(&self) -> Vec<Lost> {
        self.lost.iter().copied().collect()
    }
}
