//! The generators of fault plans that test bruit itself, and the trials that run a plan with all checks.
//!
//! [`bruit_test::faults`] explains what a plan is.

mod age;
pub mod coverage;
mod generator;
pub mod graded;
mod keys;
mod kv;
mod layers;
mod limits;
mod locks;
mod mixed;
mod oracle;
mod queries;
mod register_probe;
mod replacement;
mod rosters;
mod shrink;
pub mod trial;
mod vote_removal;
mod wide;
mod writes;

pub use bruit_test::faults::{Act, BroadcastPreset, DELAY, Field, Kind, Plan, Preset, Setting};
pub(crate) use bruit_test::internal::faults::*;
pub use generator::Generator;
pub use shrink::shrink;

#[cfg(test)]
mod tests;
