//! Protocol-independent types and utilities, which all other modules may use.

pub(crate) mod backoff;
pub(crate) mod changes;
pub(crate) mod collections;
pub(crate) mod deadlines;
pub(crate) mod id;
pub(crate) mod key;
pub(crate) mod key_id;
pub mod limits;
pub(crate) mod logarithm;
pub(crate) mod response_limit;
pub(crate) mod rng;
pub(crate) mod round_trip;
#[doc(hidden)]
pub mod sorted;
pub(crate) mod tags;
pub mod text;
pub(crate) mod time;
