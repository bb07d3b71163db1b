//! Utilities for all other modules: process indices, seeded randomness, the trace hash, and parsing and
//! formatting of durations and process groups.

mod hash;
mod lookup;
pub(crate) mod names;
pub(crate) mod panics;
mod random;
pub mod span;

pub use hash::TraceHash;
pub use names::Index;
pub use random::{MILLION, Random};

pub(crate) use bruit_core::app::mixing::{mix, scale};
pub(crate) use hash::hash_bytes;
pub(crate) use lookup::Lookup;
pub(crate) use random::{Purpose, Streams};

/// For how many probe intervals the flag of a bad link outlasts the last incident (rule B29).
pub(crate) const FLAG_PERIODS: u32 = 140;
