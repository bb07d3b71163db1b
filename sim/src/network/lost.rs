//! Losses by name, so that a plan can leave out a single one. The name of a datagram is its link and the time at which it is
//! sent: that stays the same when others are sent before or not.

use core::time::Duration;
use std::collections::BTreeSet;

use bruit_core::Time;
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

/// The datagrams that are lost at random.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// Those to be lost; `None` if they are drawn.
    chosen: Option<BTreeSet<Lost>>,
    lost: BTreeSet<Lost>,
}

impl Ledger {
    /// Whether a datagram is lost. `drawn` says what chance decides.
    pub(super) fn judge(&mut self, now: Time, from: Index, to: Index, drawn: bool) -> bool {
        let name = Lost { at: now.since(Time::ZERO), from, to };
        let is_lost = self.chosen.as_ref().map_or(drawn, |chosen| chosen.contains(&name));
        if is_lost {
            self.lost.insert(name);
        }
        is_lost
    }

    pub(super) fn choose(&mut self, datagrams: &[Lost]) {
        self.chosen.insert(BTreeSet::new()).extend(datagrams);
    }

    pub(super) fn losses(&self) -> Vec<Lost> {
        self.lost.iter().copied().collect()
    }
}
