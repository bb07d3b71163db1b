//! Utilities for all other modules: process indices, seeded randomness, the trace hash, and parsing and
//! formatting of durations and process groups.

mod exponential;
mod hash;
mod lookup;
pub(crate) mod names;
pub(crate) mod panics;
mod random;
pub mod span;

pub use hash::TraceHash;
pub use names::Index;
pub use random::{MILLION, Random};

pub(crate) use hash::{hash_bytes, mix};
pub(crate) use lookup::Lookup;
pub(crate) use random::{Purpose, Streams, scale};
