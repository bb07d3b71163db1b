//! The checks of the KV store: CK4, CK5, CK7 and CK8.

mod durable;
mod last_write;
mod progress;
mod shared;

pub(super) use durable::Durability;
pub(super) use last_write::LastWrite;
pub(super) use progress::WriteProgress;
pub(super) use shared::Shared;
