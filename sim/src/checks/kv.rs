//! The checks of the KV store: CK4 to CK8.

mod durable;
mod last;
mod progress;
mod shared;
mod told;

pub(super) use durable::Durability;
pub(super) use last::LastWrite;
pub(super) use progress::WriteProgress;
pub(super) use shared::Shared;
pub(super) use told::KvWatched;
