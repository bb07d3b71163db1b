//! The loads of a situation. Times are in seconds.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::situation::{rounded, whole};
use crate::random::Random;

/// The keys that a load rewrites take at most this many bytes.
const WORKING_SET_BYTES_MAX: usize = 1_000_000;
/// A measurement must cover several batches.
const BATCH_PERIOD_MAX: f64 = 2.0;
/// The members that update one key take turns, so each one adds to the latency of all.
const UPDATING_MEMBERS_MAX: usize = 3;
/// These rates of large requests, and of the bytes of long values, only bound the CPU time.
const LARGE_REQUEST_RATE_MAX: f64 = 20.0;
const LONG_BYTES_RATE_MAX: f64 = 300_000.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LoadKind {
    Kv,
    Maps,
    Broadcasts,
    /// Requests to the owners of shards.
    Requests,
    Registers,
    /// Locks for which the members compete, and which they release immediately.
    Locks,
    /// Locks that one member holds permanently.
    HeldLocks,
}

impl LoadKind {
    pub(super) const ALL: [Self; 7] = [
        Self::Kv,
        Self::Maps,
        Self::Broadcasts,
        Self::Requests,
        Self::Registers,
        Self::Locks,
        Self::HeldLocks,
    ];

    pub(super) const fn needs_voters(self) -> bool {
        !self.reaches_all_members()
    }

    pub(super) const fn reaches_all_members(self) -> bool {
        matches!(self, Self::Kv | Self::Maps | Self::Broadcasts)
    }

    /// Returns the highest rate that is generated. It only bounds the CPU time.
    fn rate_max(self, members: usize, bytes: usize) -> f64 {
        match self {
            Self::Kv | Self::Maps | Self::Broadcasts => 2_500.0 / (members * bytes.div_ceil(1_200)) as f64,
            Self::Requests | Self::Registers => 400.0,
            Self::Locks => 40.0,
            Self::HeldLocks => 3_000.0,
        }
    }
}

/// How the callers use the registers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Usage {
    /// Each task writes its own key, and skips its turns until it has succeeded.
    #[default]
    Writes,
    /// Writes arrive whatever has become of the earlier ones, and are tried once.
    Arrivals,
    /// Each member reads all its keys at once, in each period.
    ReadBatches,
    /// All members update one key.
    Updates,
    /// Each task reads one shared key, and tries a conditional write once.
    SingleAttempts,
    /// Like `Writes`, but a write is complete once the member's watch of a large prefix shows it.
    Watches,
    /// Each task reads its own long value, while the first member keeps listing a large prefix.
    ReadsBesideLists,
}

/// One load. Each kind uses only the fields that apply to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Load {
    pub(super) kind: LoadKind,
    /// The operations per second of the whole cluster, or the number of held locks.
    pub(super) rate: f64,
    pub(super) bytes: usize,
    /// The number of keys that are rewritten, of registers at rest, or of shards.
    pub(super) keys: usize,
    /// The share of the writes that delete their key.
    pub(super) deletes: f64,
    /// The time between two operations of a task, for registers and locks. A longer one means more tasks.
    pub(super) period: f64,
    /// How long a caller waits for a result, unless it uses the default.
    pub(super) timeout: Option<f64>,
    /// The mean pause before a failed operation is repeated.
    pub(super) retry_delay: f64,
    /// The members that submit the operations.
    pub(super) members: Vec<usize>,
    #[serde(default)]
    pub(super) usage: Usage,
}

impl Load {
    /// Generates one main load, which is often heavy, and a subset of the others.
    pub(super) fn generate_all(random: &mut Random, members: usize) -> Vec<Self> {
        let main = random.pick(&LoadKind::ALL);
        let is_heavy = random.chance(0.6);
        let share_of_others = random.pick(&[0.0, 0.25, 0.25, 0.6]);

        let mut loads = Vec::new();
        for kind in LoadKind::ALL {
            if kind != main && !random.chance(share_of_others) {
                continue;
            }

            let mut load = Self::generate(random, kind, members);
            if kind == main && is_heavy {
                load.rate = rounded(kind.rate_max(members, load.bytes) * random.log_uniform(0.33, 1.0));
            }
            loads.push(load);
        }
        loads
    }

    /// Generates a light load.
    fn generate(random: &mut Random, kind: LoadKind, members: usize) -> Self {
        let submitters = if kind.reaches_all_members() {
            random.log_uniform(1.0, members as f64 + 1.0)
        } else {
            (members as f64 * (0.3 + random.fraction())).ceil().max(2.0)
        };
        let mut submitters = random.sample(0..members, whole(submitters));
        submitters.sort_unstable();

        let bytes =
            whole(random.log_uniform(50.0, if kind == LoadKind::Registers { 900.0 } else { 4_000.0 }));
        let keys = match kind {
            LoadKind::Requests => whole(random.log_uniform(8.0, 512.0)),
            LoadKind::Kv | LoadKind::Maps => whole(random.log_uniform(1.0, 2_000.0)),
            LoadKind::Broadcasts | LoadKind::Registers | LoadKind::Locks | LoadKind::HeldLocks => 0,
        };

        Self {
            kind,
            rate: rounded(random.log_uniform(3.0, (kind.rate_max(members, bytes) / 6.0).max(6.0))),
            bytes,
            keys: keys.min(WORKING_SET_BYTES_MAX / bytes),
            deletes: random.pick(&[0.0, 0.1, 0.4]),
            period: rounded(random.log_uniform(1.0, 8.0)),
            timeout: random.pick(&[None, Some(1.0), Some(1.0), Some(3.0)]),
            retry_delay: random.pick(&[0.1, 0.2, 1.0]),
            members: submitters,
            usage: Usage::Writes,
        }
    }

    /// Gives a load of registers one of the other kinds of callers.
    pub(super) fn vary_callers(&mut self, random: &mut Random) {
        self.usage =
            random.pick(&[Usage::Writes, Usage::Writes, Usage::Arrivals, Usage::ReadBatches, Usage::Updates]);
        match self.usage {
            Usage::Writes | Usage::Arrivals if random.chance(0.4) => {
                self.bytes = whole(random.log_uniform(1.0, 50.0))
            }
            Usage::Writes | Usage::Arrivals => {}
            Usage::ReadBatches => {
                self.bytes = whole(random.log_uniform(400.0, 900.0));
                self.period = self.period.min(BATCH_PERIOD_MAX);
            }
            Usage::Updates | Usage::SingleAttempts | Usage::Watches | Usage::ReadsBesideLists => {
                self.use_few_members(random)
            }
        }
    }

    /// Gives a load of registers long values, a large prefix, or conditional writes that are not repeated.
    pub(super) fn vary_sizes(&mut self, random: &mut Random) {
        self.usage =
            random.pick(&[Usage::Writes, Usage::ReadsBesideLists, Usage::Watches, Usage::SingleAttempts]);
        self.use_few_members(random);
        self.rate = self.rate.min(LARGE_REQUEST_RATE_MAX);

        if matches!(self.usage, Usage::Writes | Usage::ReadsBesideLists) {
            self.bytes = whole(random.log_uniform(2_000.0, 65_536.0));
            self.rate = rounded(self.rate.min(LONG_BYTES_RATE_MAX / self.bytes as f64));
        }
        if matches!(self.usage, Usage::Watches | Usage::ReadsBesideLists) {
            self.keys = whole(random.log_uniform(500.0, 5_000.0));
        }
    }

    fn use_few_members(&mut self, random: &mut Random) {
        self.members = random.sample(self.members.iter().copied(), UPDATING_MEMBERS_MAX);
    }

    pub(super) fn rate_per_member(&self) -> f64 {
        self.rate / self.members.len() as f64
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, rate, bytes, .. } = self;
        match kind {
            LoadKind::HeldLocks => write!(f, "{rate:.0} {kind:?}")?,
            LoadKind::Locks => write!(f, "{kind:?} {rate}/s")?,
            LoadKind::Kv
            | LoadKind::Maps
            | LoadKind::Broadcasts
            | LoadKind::Requests
            | LoadKind::Registers => {
                write!(f, "{kind:?} {rate}/s x {bytes} B")?;
            }
        }

        if self.usage != Usage::Writes {
            write!(f, " as {:?}", self.usage)?;
        }
        match self.members[..] {
            [member] => write!(f, " from m{member}")?,
            _ => write!(f, " from {}", self.members.len())?,
        }
        match self.timeout.filter(|_| matches!(kind, LoadKind::Requests | LoadKind::Registers)) {
            Some(timeout) => write!(f, " within {timeout} s"),
            None => Ok(()),
        }
    }
}
