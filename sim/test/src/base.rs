//! Utilities for all other modules: process indices, seeded randomness, the trace hash, and parsing and
//! formatting of durations and process groups.

mod hash;
mod lookup;
pub mod names;
pub mod panics;
mod random;
pub mod span;

pub use hash::TraceHash;
pub use names::Index;
pub use random::{MILLION, Random};

pub use bruit_core::app::mixing::mix;
pub(crate) use bruit_core::app::mixing::scale;
pub use hash::hash_bytes;
pub use lookup::Lookup;
pub use random::Purpose;
pub(crate) use random::Streams;

/// For how many probe intervals the flag of a bad link outlasts the last incident (rule B29).
#[doc(hidden)]
pub const FLAG_PERIODS: u32 = 140;
