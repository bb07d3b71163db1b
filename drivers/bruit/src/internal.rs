//! What the agent, the simulator and the fuzz targets need from the drivers. It may change in any release.

pub use crate::base::oneshot::Call;
pub use crate::base::path::anchored;
pub use crate::base::seed::{BadSeed, Seed, split_list};
pub use crate::base::waiters::{KeySpace, Topic};
pub use crate::base::{clock, text};
#[cfg(feature = "tcp")]
pub use crate::connections::{check_certificates, frames::fuzz as fuzz_frames};
pub use crate::disk::journal::{self, Journal, JournalError};
pub use crate::disk::keyring::{KeyFileError, Keys};
pub use crate::disk::state::{self, StateDir, StateError};
pub use crate::monitoring::{health, lock_wait, log, metrics};
pub use crate::platform::simulator;
pub use crate::socket::membership::InterfaceLookup;
pub use crate::subscriptions::follow::{Follower, Follows, KvFollower};
pub use crate::subscriptions::notices::{NOTICES_BYTES_MAX, NOTICES_MAX, QueueLimits};
pub use crate::subscriptions::readers::Readers;

/// The defaults, parsers and rules that the agent shares with `Builder::from_env`.
pub mod options {
    pub use crate::options::*;
}

/// The steps of a schedule, which the agent runs for its clients.
pub mod schedule {
    pub use crate::schedule::*;
}
